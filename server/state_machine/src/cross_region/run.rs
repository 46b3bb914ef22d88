//! Runs cross-Region transactions on a private data set, each as an entry of its own.
//!
//! A run may be thrown away. So its messages, its events and the statistics of its scripts are only collected.

use std::sync::Arc;

use base::notify::pubsub::Space;
use keyspace::dataset::{HeldSource, KeyEvent, MISSED, Missing, PrivateChanges, PrivateDataset};
use keyspace::skew::ClockSkew;
use keyspace::types::Limits;
use storage::ids::{LogIndex, Term};
use storage::proto::command::{Published, RaftCmdRequest, RaftCmdResponse, Request, RequestHeader};
use storage::random;

use crate::request::{framing, unix_time};
use crate::script::called::Called;
use crate::{FULL_BYTES, Machine, RegionEvent};

/// A change set is in memory about this often: in the export, in its entry, and in the log's engine.
const COPIES: usize = 3;

/// One run of a batch.
pub struct PrivateRun {
    machine: Machine,
    data: PrivateDataset,
    header: RequestHeader,
    events: Vec<KeyEvent>,
    messages: Vec<Published>,
    reply_bytes: usize,
    /// There were too many events to keep.
    has_gap: bool,
}

/// The outcome of one request.
pub struct PrivateOutcome {
    /// Its response.
    pub response: RaftCmdResponse,
    /// What it has used without a hold.
    pub missing: Missing,
    /// It has changed a record, or published a message.
    pub has_effect: bool,
}

/// All effects of a run.
#[derive(Default)]
pub struct RunEffects {
    /// The changes of the Regions.
    pub changes: PrivateChanges,
    /// The published messages, in order.
    pub messages: Vec<Published>,
    /// The effects on this node.
    pub local: PrivateEffects,
}

/// The effects of a run that stay on its node.
#[derive(Default)]
pub struct PrivateEffects {
    called: Vec<Called>,
    missed: Vec<KeyEvent>,
    lookups: (u64, u64),
}

impl Machine {
    /// Begins a run with the scripts, functions and users of this Region. `header` gives it time, seed and limits.
    pub fn private_run(
        &self,
        source: HeldSource,
        header: RequestHeader,
    ) -> storage::Result<PrivateRun> {
        let data = PrivateDataset::new(&self.dataset, source)?;
        let machine = Self {
            events: Arc::new(self.events.private(most_bytes(&header))),
            called: Arc::new(self.called.deferring()),
            long_run: Arc::clone(&self.long_run),
            users: Arc::clone(&self.users),
            applied_users: Arc::clone(&self.applied_users),
            ..Self::new(Arc::clone(data.dataset()))
        };
        Ok(PrivateRun {
            machine,
            data,
            // Only this node runs the scripts.
            header: RequestHeader {
                may_run_again: false,
                ..header
            },
            events: Vec::new(),
            messages: Vec::new(),
            reply_bytes: 0,
            has_gap: false,
        })
    }

    /// Carries out the local effects of a run that is committed.
    pub fn finish_private_run(&self, effects: PrivateEffects) {
        self.dataset.read().count_lookups(effects.lookups);
        for called in effects.called {
            self.called.add(called, &self.users.log);
        }
        self.events.keep(effects.missed);
    }
}

impl PrivateRun {
    /// Executes a request. The Regions must have found its watched keys unchanged. An error if a Region has not answered.
    pub fn execute(&mut self, request: &Request) -> storage::Result<PrivateOutcome> {
        let header = RequestHeader {
            seed: random::next(&mut self.header.seed),
            ..self.header.clone()
        };
        let entry = RaftCmdRequest {
            requests: vec![for_entry(request, &header)],
            header: Some(header),
            ..RaftCmdRequest::default()
        };
        let (before, mut response) = (
            (self.data.writes(), self.messages.len()),
            RaftCmdResponse::default(),
        );
        self.data.list_script_reads(request.tracks_reads);
        {
            let dataset = &mut *self.machine.dataset.write();
            let index = LogIndex(dataset.apply_state().applied_index).next();
            self.machine.execute(
                dataset,
                index,
                Term(0),
                &entry,
                Some(&mut |it| response = it),
            )?;
            self.machine.events.gather(dataset);
        }
        self.collect_events();
        response.script_reads = self.data.list_script_reads(false).map(Box::new);
        self.reply_bytes += response.replies.len();
        Ok(PrivateOutcome {
            response,
            missing: self.data.take_missing()?,
            has_effect: (self.data.writes(), self.messages.len()) != before,
        })
    }

    /// Whether further requests should wait for the next batch, like those of a full entry.
    pub fn is_full(&self) -> bool {
        self.machine.reserved_bytes() + self.reply_bytes >= FULL_BYTES
    }

    /// The effects of all requests. `None` if they are too large for one write.
    pub fn finish(self) -> storage::Result<Option<RunEffects>> {
        let (missed, events) = self.events.into_iter().partition(|it| it.kind == MISSED);
        let Some(changes) = self
            .data
            .into_changes(events, most_bytes(&self.header))?
            .filter(|_| !self.has_gap)
        else {
            return Ok(None);
        };
        let local = PrivateEffects {
            called: self.machine.called.take_deferred(),
            missed,
            lookups: changes.lookups,
        };
        Ok(Some(RunEffects {
            changes,
            messages: self.messages,
            local,
        }))
    }

    fn collect_events(&mut self) {
        for (_, event) in self.machine.events.take().events {
            match event {
                RegionEvent::Event(event, _) => self.events.push(event),
                RegionEvent::Message {
                    space,
                    channel,
                    text,
                } => self.messages.push(Published {
                    before: 0,
                    is_sharded: space == Space::ShardChannels,
                    channel: channel.into(),
                    text: text.into(),
                }),
                RegionEvent::Gap(_) => self.has_gap = true,
                RegionEvent::After(_) | RegionEvent::Moved { .. } => {}
            }
        }
    }
}

/// The most bytes of changes, and of events.
fn most_bytes(header: &RequestHeader) -> usize {
    Limits::of(header).command_max_bytes.min(framing::MAX_BYTES) / COPIES
}

/// A request as the private data set takes it. That has all slots, and its own log indexes.
fn for_entry(request: &Request, header: &RequestHeader) -> Request {
    let skew = ClockSkew::new(header.now_ms, header.ahead_ms);
    let converted = skew
        .is_some()
        .then(|| unix_time::in_region_time(&request.commands, skew));
    let mut request = Request {
        commands: converted
            .flatten()
            .unwrap_or_else(|| request.commands.clone()),
        region: 0,
        slots: Vec::new(),
        tracks_reads: false,
        ..request.clone()
    };
    if let Some(transaction) = &mut request.transaction {
        let further = std::mem::take(&mut transaction.further_watches);
        transaction
            .watched
            .extend(further.into_iter().flat_map(|it| it.watched));
        transaction.unchanged_up_to = PrivateDataset::FIRST_INDEX.get();
    }
    request
}
