//! Proposes the replication entries of one link, in order.

use std::collections::VecDeque;

use anyhow::{Context, bail, ensure};
use bytes::{Bytes, BytesMut};
use commands::error::CommandError;
use node::region::{Region, ResponseFuture};
use node::services::Shared;
use state_machine::framing;
use storage::ids::RegionId;
use storage::level::{Level, PREVIOUS};
use storage::proto::command::{PrimaryAction, RaftCmdResponse, ReplicationEntry, Request};
use storage::proto::store::{Primary, StreamPosition};

use super::Stuck;
use crate::cluster::identity;

pub(super) struct EntryProposer<'a> {
    pub(super) shared: &'a Shared,
    pub(super) region: &'a Region,
    /// Only the fields that [identify](Primary::name) the primary.
    pub(super) primary: Primary,
    /// The previous link to this primary has failed during its full sync.
    pub(super) follows_failed_copy: bool,
    link: u64,
    proposed: u64,
    under_way: VecDeque<ResponseFuture<RaftCmdResponse>>,
}

impl<'a> EntryProposer<'a> {
    pub(super) fn new(shared: &'a Shared, region: &'a Region, primary: &Primary) -> Self {
        Self {
            shared,
            region,
            primary: primary.name(),
            follows_failed_copy: false,
            link: 0,
            proposed: 0,
            under_way: VecDeque::new(),
        }
    }

    /// Invalidates all earlier links. Returns the position that they have reached.
    pub(super) fn connect(&mut self) -> anyhow::Result<Option<StreamPosition>> {
        self.link = identity::random_u64()?.max(1);
        let reported = Primary {
            link: self.link,
            ..self.primary.name()
        };
        self.send(entry(PrimaryAction::Connect, reported), 0, Bytes::new());
        self.wait(0)?;
        let primary = super::wanted(self.shared, self.region).context("the link was cancelled")?;
        Ok(primary.position)
    }

    /// The level in force. No entry may hold a command that needs a higher one.
    pub(super) fn level(&self) -> Level {
        self.region.level().max(PREVIOUS)
    }

    /// Replicates why the link is down, if this node still can.
    pub(super) fn disconnect(self, error: String) {
        let reported = Primary {
            error,
            ..self.primary.name()
        };
        self.end(PrimaryAction::Disconnect, reported);
    }

    /// Replicates why the link must stay down.
    pub(super) fn stop(self, error: String) {
        let reported = Primary {
            link: self.link,
            error,
            ..Primary::default()
        };
        self.end(PrimaryAction::Stop, reported);
    }

    fn end(mut self, action: PrimaryAction, reported: Primary) {
        self.send(entry(action, reported), 0, Bytes::new());
        if let Some(answer) = self.under_way.pop_back() {
            let _executed_or_not = answer.wait();
        }
    }

    /// Whether this is still the current link, and this node leads in the term in which it connected.
    pub(super) fn are_wanted(&self) -> bool {
        let term = self.region.status().term.get();
        super::wanted(self.shared, self.region)
            .is_some_and(|primary| primary.link == self.link && primary.term >= term)
    }

    /// Proposes the next entry, whose commands begin in `db`.
    pub(super) fn propose(
        &mut self,
        action: PrimaryAction,
        reported: Primary,
        db: u32,
        commands: BytesMut,
    ) -> anyhow::Result<()> {
        self.propose_entry(entry(action, reported), db, commands.freeze())
    }

    /// Executes commands of the stream. They begin in `db` at the offsets `starts`, and lead to `end`. That may take several entries,
    /// because an entry stops early once it has changed much data.
    pub(super) fn stream(
        &mut self,
        mut db: u32,
        mut commands: Bytes,
        mut starts: &[u64],
        end: StreamPosition,
    ) -> anyhow::Result<()> {
        loop {
            let reported = Primary {
                position: Some(end.clone()),
                ..Primary::default()
            };
            let mut next = entry(PrimaryAction::Stream, reported);
            let ends = starts.iter().skip(1).chain([&end.offset]);
            let bytes = starts.iter().zip(ends).map(|(start, end)| end - start);
            next.stream_bytes = bytes.map(|bytes| bytes as u32).collect();
            self.propose_entry(next, db, commands.clone())?;
            self.wait(0)?;
            let primary = self.region.primary().filter(|it| it.link == self.link);
            let reached = primary.and_then(|it| it.position);
            let reached = reached.context("another link has taken over")?;
            if reached.offset == end.offset {
                return Ok(());
            }
            let executed = starts.partition_point(|start| *start < reached.offset);
            let done = framing::iter(&commands).flatten().take(executed);
            commands = commands.slice(done.map(|args| framing::size_bytes(&args)).sum::<usize>()..);
            (db, starts) = (reached.db, &starts[executed..]);
        }
    }

    fn propose_entry(
        &mut self,
        mut entry: ReplicationEntry,
        db: u32,
        commands: Bytes,
    ) -> anyhow::Result<()> {
        ensure!(!self.region.is_low_on_disk(), "the disk is nearly full");
        ensure!(
            commands.len() <= framing::MAX_BYTES,
            Stuck::at("a write is larger than 1 GB")
        );
        let reported = entry.reported.get_or_insert_default();
        (reported.link, reported.entries) = (self.link, self.proposed);
        self.proposed += 1;
        self.send(entry, db, commands);
        Ok(())
    }

    /// Waits until at most `left` entries are in flight. A failed command is [`Stuck`].
    pub(super) fn wait(&mut self, left: usize) -> anyhow::Result<()> {
        while self.under_way.len() > left
            && let Some(answer) = self.under_way.pop_front()
        {
            let response = answer.wait()?;
            match response.replies.trim_ascii_end() {
                b":1" => {}
                [b'-', error @ ..] => bail!(Stuck::at(String::from_utf8_lossy(error))),
                _ => bail!("another link has taken over"),
            }
        }
        Ok(())
    }

    fn send(&mut self, entry: ReplicationEntry, db: u32, commands: Bytes) {
        let request = Request {
            db,
            commands,
            takes_long: true,
            region: if self.primary.is_of_cluster() {
                self.region.id().get()
            } else {
                0
            },
            primary: Some(Box::new(entry)),
            ..Request::default()
        };
        let answer = self.region.propose(request);
        self.under_way.push_back(answer);
    }
}

/// Executes commands in a Region that copies `primary`, apart from its stream. They begin in database 0. Any node may call this.
pub(super) async fn execute(
    shared: &Shared,
    primary: &Primary,
    region: RegionId,
    commands: BytesMut,
) -> anyhow::Result<()> {
    let request = Request {
        region: if primary.is_of_cluster() {
            region.get()
        } else {
            0
        },
        commands: commands.freeze(),
        takes_long: true,
        primary: Some(Box::new(entry(PrimaryAction::Functions, primary.name()))),
        ..Request::default()
    };
    let response = shared.regions.log_in(region, request).await;
    let reply = response.map_err(CommandError::from)?.replies;
    ensure!(reply != ":0\r\n", "another command has changed the link");
    ensure!(
        reply == ":1\r\n",
        "{}",
        reply.trim_ascii_end().escape_ascii()
    );
    Ok(())
}

/// A replication entry with what it reports of the primary.
pub(crate) fn entry(action: PrimaryAction, reported: Primary) -> ReplicationEntry {
    ReplicationEntry {
        action: action.into(),
        reported: Some(reported),
        stream_bytes: Vec::new(),
    }
}
