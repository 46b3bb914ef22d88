//! Finds and copies what the source has changed without replicating it, so that RAFT.SWITCH leaves nothing outdated.
//!
//! Redis replicates every creation and deletion of a key or an element. But it does not replicate a VADD that updates an element
//! ([`vectors`]), nor the redelivery of a stream's entry ([`streams`]). So the copy knows which keys to compare, and a source without such
//! keys is asked nothing. The comparison needs a source whose writers are stopped. Each correction is one command that is right by
//! itself, so a switch that fails halfway leaves a valid copy.
//!
//! [`indexes`] compares the names of the search indexes.

pub(super) mod indexes;
mod streams;
mod vectors;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use anyhow::{Context, bail, ensure};
use base::session::Reads;
use bytes::{Bytes, BytesMut};
use node::region::batch::CommandBatch;
use node::services::Shared;
use resp::{Frame, FrameDecoder};
use state_machine::framing;
use storage::ids::{DB_COUNT, RegionId};
use storage::proto::command::Request;
use storage::proto::shard::Master;
use storage::proto::store::Primary;
use storage::shard::{Slots, slot_of};

use super::entries;
use super::fences::Fences;
use super::source::{Command, PrimaryConnection, field, is_of_missing_stream};
use super::switch::{LOG_WAIT, NOT_WANTED, in_time};

/// The keys that one SCAN examines.
const SCAN_COUNT: &str = "10000";

/// The most corrections in one log entry.
const CORRECTIONS_OF_ENTRY: usize = 64;

/// The statistics of the commands that can give a key a consumer group or a vector set.
const CREATING: [&str; 10] = [
    "cmdstat_xgroup",
    "cmdstat_xgroup|create",
    "cmdstat_vadd",
    "cmdstat_restore",
    "cmdstat_rename",
    "cmdstat_renamenx",
    "cmdstat_copy",
    "cmdstat_move",
    "cmdstat_swapdb",
    "cmdstat_restore-asking",
];

const ALLOW: &str = "The switch compares consumer groups and vector sets. Give masteruser %R~* +select +xinfo +xpending +vemb +vgetattr \
    +dump, and set replica-serve-stale-data yes";

/// The source's statistics of the [`CREATING`] commands. `None` if it does not report them.
type Creations = Option<Vec<String>>;

/// The keys that may differ from the source's, by type and database.
pub(super) struct Suspects {
    keys: BTreeMap<(Suspect, u32), BTreeSet<Bytes>>,
    /// As of a moment before the keys were listed.
    creations: Creations,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Suspect {
    Stream,
    VectorSet,
}

impl Suspects {
    pub(super) fn count_creations(fences: &mut Fences<'_>) -> Creations {
        let mut counts = Vec::new();
        for (_, source) in fences.sources() {
            let info = source.ask(&["INFO", "commandstats"], ALLOW).ok()?;
            field(&info, "cmdstat_info")?;
            let lines = info.as_str()?.lines().map(str::to_ascii_lowercase);
            let creates = |line: &String| {
                line.split_once(':')
                    .is_some_and(|(name, _)| CREATING.contains(&name))
            };
            counts.extend(lines.filter(creates));
        }
        Some(counts)
    }
}

/// Compares the copy with its source.
pub(super) struct Verifier<'a> {
    pub(super) shared: &'a Shared,
    pub(super) primary: &'a Primary,
    /// The end of the source's pause. No correction is proposed after it, because the source may soon accept writes again.
    pub(super) deadline: Option<Instant>,
    pub(super) is_wanted: &'a dyn Fn() -> bool,
}

impl Verifier<'_> {
    /// Lists the copy's streams and vector sets. The copy must have executed all commands that `creations` counts.
    pub(super) async fn find(&self, creations: Creations) -> anyhow::Result<Suspects> {
        let mut keys = BTreeMap::new();
        for db in 0..if self.primary.is_of_cluster() {
            1
        } else {
            DB_COUNT.into()
        } {
            for (suspect, name) in [
                (Suspect::Stream, "stream"),
                (Suspect::VectorSet, "vectorset"),
            ] {
                keys.insert((suspect, db), self.scan(db, name).await?);
            }
        }
        Ok(Suspects { keys, creations })
    }

    /// Lists the keys again, unless the source cannot have created any since. That spares most sources a scan during their pause.
    pub(super) async fn refresh(
        &self,
        known: Suspects,
        fences: &mut Fences<'_>,
    ) -> anyhow::Result<Suspects> {
        match Suspects::count_creations(fences) {
            now @ Some(_) if now == known.creations => Ok(known),
            now => self.find(now).await,
        }
    }

    /// Makes the keys equal to those of the source, whose writers are stopped. For a Redis Cluster, `masters` has the copied masters.
    pub(super) async fn amend(
        &self,
        suspects: &Suspects,
        fences: &mut Fences<'_>,
        masters: &[Master],
    ) -> anyhow::Result<()> {
        let mut corrections = 0;
        for (region, source) in fences.sources() {
            let master = masters.iter().find(|it| it.region == region.get());
            let slots = master.map(|it| Slots::of(&it.slots));
            let is_its = |key: &&Bytes| slots.as_ref().is_none_or(|it| it.has(slot_of(key)));
            for (&(suspect, db), keys) in &suspects.keys {
                let keys = Vec::from_iter(keys.iter().filter(is_its).cloned());
                let mut sides = Sides {
                    verifier: self,
                    source,
                    region,
                    db,
                    corrections: 0,
                };
                match suspect {
                    Suspect::Stream => streams::amend(&mut sides, &keys).await?,
                    Suspect::VectorSet => vectors::amend(&mut sides, &keys).await?,
                }
                corrections += sides.corrections;
            }
        }
        if corrections > 0 {
            tracing::info!(
                "RAFT.SWITCH: {corrections} changes that the source had not replicated are copied"
            );
        }
        Ok(())
    }

    async fn scan(&self, db: u32, kind: &str) -> anyhow::Result<BTreeSet<Bytes>> {
        let (mut keys, mut cursor) = (BTreeSet::new(), Bytes::from("0"));
        loop {
            self.check_time()?;
            let scan = command(&[
                b"SCAN",
                &cursor,
                b"COUNT",
                SCAN_COUNT.as_bytes(),
                b"TYPE",
                kind.as_bytes(),
            ]);
            let replies = read_here(self.shared, db, &[scan]).await?;
            let [next, found] = items(&replies[0]) else {
                bail!("SCAN has no cursor");
            };
            keys.extend(items(found).iter().map(text));
            cursor = text(next);
            if cursor == "0" {
                return Ok(keys);
            }
        }
    }

    fn check_time(&self) -> anyhow::Result<()> {
        ensure!((self.is_wanted)(), NOT_WANTED);
        ensure!(
            self.deadline
                .is_none_or(|deadline| Instant::now() < deadline),
            "the pause is too short to compare the consumer groups and vector sets. Try again with a longer TIMEOUT. Or stop all writers \
             yourself and send RAFT.SWITCH WRITERS-STOPPED, which has no time limit"
        );
        Ok(())
    }
}

/// One database of one master, and its copy.
struct Sides<'a, 's> {
    verifier: &'a Verifier<'a>,
    source: &'a mut PrimaryConnection<'s>,
    region: RegionId,
    db: u32,
    corrections: usize,
}

impl Sides<'_, '_> {
    async fn here(&self, commands: &[Command]) -> anyhow::Result<Vec<Frame>> {
        self.verifier.check_time()?;
        read_here(self.verifier.shared, self.db, commands).await
    }

    fn there(&mut self, commands: &[Command]) -> anyhow::Result<Vec<Frame>> {
        match commands {
            [] => Ok(Vec::new()),
            _ => self.source.read_all(self.db, commands, ALLOW),
        }
    }

    /// The source's and the copy's reply to each command.
    async fn both(&mut self, commands: &[Command]) -> anyhow::Result<Vec<(Frame, Frame)>> {
        let here = self.here(commands).await?;
        Ok(self.there(commands)?.into_iter().zip(here).collect())
    }

    /// Executes writes in the copy.
    async fn correct(&mut self, writes: &[Command]) -> anyhow::Result<()> {
        let Verifier {
            shared, primary, ..
        } = self.verifier;
        for writes in writes.chunks(CORRECTIONS_OF_ENTRY) {
            self.verifier.check_time()?;
            let select = command(&[b"SELECT", self.db.to_string().as_bytes()]);
            let commands = framed([&select].into_iter().chain(writes));
            let executed = entries::execute(shared, primary, self.region, commands);
            let executed = in_time(LOG_WAIT, async { Ok(executed.await) }).await?;
            executed.context("a change that the source has not replicated cannot be copied")?;
            self.corrections += writes.len();
        }
        Ok(())
    }
}

/// Runs reads in this cluster. Like [`PrimaryConnection::read_all`], it returns one reply for each.
async fn read_here(shared: &Shared, db: u32, commands: &[Command]) -> anyhow::Result<Vec<Frame>> {
    if commands.is_empty() {
        return Ok(Vec::new());
    }
    let batch = CommandBatch::own(Request {
        db,
        protocol: 2,
        commands: framed(commands).freeze(),
        ..Request::default()
    });
    let response = in_time(LOG_WAIT, shared.regions.run(&batch, Reads::Leader)).await?;
    let mut decoder = FrameDecoder::new();
    decoder.push(&response.replies);
    let reply_to = |command: &Command| match decoder.next_frame()?.context("a reply is missing")? {
        Frame::Error(error) if is_of_missing_stream(&error) => Ok(Frame::Null),
        Frame::Error(error) => bail!(
            "{} fails here with \"{}\"",
            command[0].escape_ascii(),
            error.escape_ascii()
        ),
        reply => Ok(reply),
    };
    commands.iter().map(reply_to).collect()
}

fn framed<'c>(commands: impl IntoIterator<Item = &'c Command>) -> BytesMut {
    let mut framed = BytesMut::new();
    for command in commands {
        framing::push(
            &mut framed,
            &Vec::from_iter(command.iter().map(|it| &it[..])),
        );
    }
    framed
}

fn command(args: &[&[u8]]) -> Command {
    args.iter().copied().map(Bytes::copy_from_slice).collect()
}

/// The elements of an array. A null has none.
fn items(reply: &Frame) -> &[Frame] {
    reply.as_slice().unwrap_or_default()
}

/// A string or an integer as an argument. A null is empty.
fn text(reply: &Frame) -> Bytes {
    match reply.as_integer() {
        Some(number) => number.to_string().into(),
        None => Bytes::copy_from_slice(reply.as_bytes().unwrap_or_default()),
    }
}

/// The [`text`] of a value in an array of names and values.
fn value_of(reply: &Frame, name: &str) -> Bytes {
    let mut pairs = items(reply).as_chunks().0.iter();
    let found = pairs.find(|[key, _]| key.as_str() == Some(name));
    found.map(|[_, value]| text(value)).unwrap_or_default()
}
