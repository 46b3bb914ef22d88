//! Committed entries on their way to the state machine, and their execution.

use std::time::Duration;

use keyspace::dataset::{Checked, Dataset};
use raft::eraftpb::Entry;
use state_machine::Machine;
use storage::ids::{LogIndex, StoreId, Term};
use storage::level::Level;
use storage::peer_storage::{SYNCED_CONTEXT, is_stub};
use storage::proto::command::{RaftCmdRequest, RaftCmdResponse, ResponseHeader};
use storage::proto::raft::ConfState;
use storage::proto::store::Region;

use crate::apply::timeline::Timeline;
use crate::error::{Error, Result};
use crate::time::clock::monotonic_ns;

/// Receives the outcome of a proposal, exactly once. It must not block: it runs on the store thread or the thread that applies the entry.
pub type Callback = Box<dyn FnOnce(Result<RaftCmdResponse>) + Send>;

/// Called exactly once, when a read may run or has failed. It runs on the store thread, so it must not block.
pub type ReadCallback = Box<dyn FnOnce(Result<()>) + Send>;

/// The configuration after a committed membership change.
#[derive(Clone, Debug)]
pub struct Configuration {
    /// Raft's part.
    pub conf_state: ConfState,
    /// Members and their addresses.
    pub region: Region,
    /// The first node that the change names, for the response.
    pub store: StoreId,
}

/// A committed entry, with the callbacks that wait for it on this node.
pub struct CommittedEntry {
    /// The entry.
    pub entry: Entry,
    /// One per request of the entry, if this node proposed it; empty elsewhere.
    pub callbacks: Vec<Callback>,
    /// When it passed each stage so far, if this node proposed it.
    pub timeline: Timeline,
    /// The new configuration, if the entry is a membership change.
    pub configuration: Option<Configuration>,
}

impl CommittedEntry {
    /// Whether executing it may take so long that the driver would miss heartbeats. The proposer marks such an entry with a non-empty
    /// context. A membership change has a context too.
    pub fn takes_long(&self) -> bool {
        !self.entry.context.is_empty()
    }

    /// `None` for an entry without commands.
    #[inline]
    fn decode(&self) -> storage::Result<Option<RaftCmdRequest>> {
        match self.configuration {
            Some(_) => Ok(None),
            None => state_machine::decode_entry(&self.entry.data),
        }
    }

    /// Executes the entry. Each request is answered at once, before the later ones are executed. An error is fatal: a replica must not skip
    /// an entry.
    fn execute(
        self,
        decoded: Option<&RaftCmdRequest>,
        dataset: &mut Dataset,
        machine: &Machine,
    ) -> storage::Result<Applied> {
        let takes_long = self.takes_long();
        let Self {
            entry,
            callbacks,
            timeline,
            configuration,
        } = self;
        let (index, term) = (LogIndex(entry.index), Term(entry.term));
        let (asked, mut answered) = (callbacks.len(), 0);
        let mut callbacks = callbacks.into_iter();
        let recorded = machine.events().prepare(dataset, index);
        machine.tracking().prepare(dataset, recorded.changes);
        machine.waits().prepare(dataset);
        let mut answer = |mut response| {
            answered += 1;
            if let Some(callback) = callbacks.next() {
                bind_resp_term(&mut response, term);
                response.times = Some(timeline.times(monotonic_ns()));
                callback(Ok(response));
            }
        };
        match configuration {
            Some(change) => {
                dataset.configure(index, term, change.conf_state, change.region);
                machine.note_shard(dataset);
                (0..asked).for_each(|_| answer(membership_response(change.store)));
            }
            // An earlier leadership's proposal may come back after this replica has lost its keys.
            None if is_stub(&entry) || (dataset.is_witness() && asked > 0) => {
                machine.skip(dataset, index, term, decoded)?;
                answered = callbacks
                    .map(|callback| callback(Err(Error::StaleCommand)))
                    .count();
            }
            None => {
                let answer = (asked > 0).then_some(&mut answer as &mut dyn FnMut(_));
                machine.apply_answering(dataset, index, term, decoded, answer)?;
            }
        }
        if answered != asked {
            let detail = format!("{answered} answers to {asked} requests at {index}");
            return Err(storage::Error::corrupt("Raft entry", detail));
        }
        if takes_long {
            // The copy of a large collection is not in memory at first.
            machine.note_cold(dataset);
        }
        machine.pressure().check(dataset);
        machine.waits().check(dataset)?;
        machine.events().gather(dataset);
        Ok(Applied::of(dataset, index))
    }
}

/// Committed entries in log order.
#[derive(Default)]
pub struct ApplyTask {
    /// The entries.
    pub entries: Vec<CommittedEntry>,
}

/// The Region's state after a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The last index executed.
    pub index: LogIndex,
    /// The Region's logical time there.
    pub now_ms: u64,
    /// The newest check of this replica.
    pub checked: Option<Checked>,
    /// The level that is in force from that index on.
    pub level: Level,
    /// Whether the Region serves any slot there.
    pub has_slots: bool,
}

impl Applied {
    /// The state of a data set that has executed the entries up to `index`.
    pub(super) fn of(dataset: &Dataset, index: LogIndex) -> Self {
        Self {
            index,
            now_ms: dataset.now_ms(),
            checked: dataset.checked(),
            level: dataset.level(),
            has_slots: !dataset.shard().slots().is_empty(),
        }
    }
}

impl ApplyTask {
    /// Bytes of the entries' data.
    pub fn size_bytes(&self) -> usize {
        self.entries
            .iter()
            .map(|committed| committed.entry.data.len())
            .sum()
    }

    /// The part of [`Self::size_bytes`] that the log stores even with `memory-only`.
    pub(crate) fn whole_bytes(&self) -> usize {
        let entries = self.entries.iter().map(|committed| &committed.entry);
        let whole = entries.filter(|entry| entry.context == SYNCED_CONTEXT);
        whole.map(|entry| entry.data.len()).sum()
    }

    /// Whether [`CommittedEntry::takes_long`] holds for any of the entries.
    pub fn takes_long(&self) -> bool {
        self.entries.iter().any(CommittedEntry::takes_long)
    }

    /// Executes the entries in order. `None` for an empty task. An error is fatal.
    pub fn execute(mut self, machine: &Machine) -> storage::Result<Option<Applied>> {
        self.execute_while(machine, |_| true)
    }

    /// Executes entries in order while `goes_on` returns true for the next index. The other entries stay in the task.
    pub(super) fn execute_while(
        &mut self,
        machine: &Machine,
        goes_on: impl Fn(LogIndex) -> bool,
    ) -> storage::Result<Option<Applied>> {
        let (mut applied, mut entries) = (None, std::mem::take(&mut self.entries).into_iter());
        while let [next, ..] = entries.as_slice()
            && goes_on(LogIndex(next.entry.index))
            && let Some(entry) = entries.next()
        {
            let decoded = entry.decode()?;
            let decoded = decoded.as_ref();
            // The leader has prepared its own entries.
            let unprepared = decoded.filter(|_| entry.takes_long() && entry.callbacks.is_empty());
            let _prepared = unprepared.map(|it| machine.prepare_entry(it)).transpose()?;
            // The lock is released after each entry, so that readers can run.
            let execute = |dataset: &mut Dataset| entry.execute(decoded, dataset, machine);
            applied = Some(machine.change_for_entry(decoded, execute)?);
        }
        self.entries.extend(entries);
        Ok(applied)
    }

    /// Executes the entries if the lock becomes free within `timeout`. Otherwise returns the task. For threads that must not wait long.
    pub fn try_execute(
        self,
        machine: &Machine,
        timeout: Duration,
    ) -> storage::Result<std::result::Result<Option<Applied>, Self>> {
        let Some(mut dataset) = machine.try_change(timeout) else {
            return Ok(Err(self));
        };
        let mut applied = None;
        for entry in self.entries {
            let decoded = entry.decode()?;
            applied = Some(entry.execute(decoded.as_ref(), &mut dataset, machine)?);
        }
        Ok(Ok(applied))
    }
}

/// The response to a membership change.
pub(crate) fn membership_response(store: StoreId) -> RaftCmdResponse {
    RaftCmdResponse {
        store_id: store.get(),
        ..RaftCmdResponse::default()
    }
}

/// Adds the term of execution to a response, so that a node that relays it can recognise a deposed leader's response.
pub(crate) fn bind_resp_term(response: &mut RaftCmdResponse, term: Term) {
    response
        .header
        .get_or_insert_with(ResponseHeader::default)
        .term = term.get();
}
