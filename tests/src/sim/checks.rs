//! The invariants that are checked after every entry, for every consistent cut, when a Peer is deleted, and on the clients' history.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use keyspace::dataset::Dataset;
use prost::Message;
use raft::eraftpb::Entry;
use raftstore::Members;
use raftstore::cut::Cutting;
use state_machine::Machine;
use storage::ids::{LogIndex, RegionId, Slot, StoreId};
use storage::peer_storage::is_stub;
use storage::peer_storage::read::stored_entries;
use storage::proto::command::RaftCmdRequest;
use storage::proto::command::commit_step::Step;
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{Catalog, CommitRecord, ShardState};
use storage::proto::standby::Point;
use storage::proto::store::ClusterSettings;
use storage::shard::commit::step_of;
use storage::shard::{Shard, slot_of};

use super::Sabotage;
use super::clients::request_of;
use super::replica::Running;
use super::scene::Scene;
use super::serve::read;
use super::store::Store;

/// The database that holds only the [`fixed_keys`].
pub(super) const FIXED_DB: u32 = 1;

/// Keys that are written before sharding, and never again. No power cut may lose them, except with their Region's memory.
pub(super) fn fixed_keys() -> impl Iterator<Item = String> {
    (0..12).map(|number| format!("fixed:{number}"))
}

/// The log entries that make up a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "they are the actions of shard.proto")]
pub enum MoveStep {
    Plan,
    Begin,
    Purge,
    Expect,
    Chunk,
    Hold,
    LastChunk,
    Commit,
    Release,
    Finish,
}

impl MoveStep {
    /// All of them, in order.
    pub const ALL: [Self; 10] = [
        Self::Plan,
        Self::Begin,
        Self::Purge,
        Self::Expect,
        Self::Chunk,
        Self::Hold,
        Self::LastChunk,
        Self::Commit,
        Self::Release,
        Self::Finish,
    ];

    fn of(action: &Action) -> Option<Self> {
        Some(match action {
            Action::Plan(_) => Self::Plan,
            Action::Begin(_) => Self::Begin,
            Action::Purge(_) => Self::Purge,
            Action::Expect(_) => Self::Expect,
            Action::Chunk(chunk) if chunk.total_keys.is_some() => Self::LastChunk,
            Action::Chunk(_) => Self::Chunk,
            Action::Hold(_) => Self::Hold,
            Action::Commit(_) => Self::Commit,
            Action::Release(_) => Self::Release,
            Action::Finish(_) => Self::Finish,
            _ => return None,
        })
    }
}

/// The log entries that commit a batch of cross-Region transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "they are the steps of command.proto")]
pub enum CommitStep {
    Hold,
    Commit,
    Release,
}

impl CommitStep {
    /// All of them, in order.
    pub const ALL: [Self; 3] = [Self::Hold, Self::Commit, Self::Release];

    /// `None` also for a commit or a release that changes nothing.
    fn of(step: &Step) -> Option<Self> {
        match step {
            Step::Hold(_) => Some(Self::Hold),
            Step::Commit(commit) if !commit.change_sets.is_empty() => Some(Self::Commit),
            Step::Release(changes) if !changes.keys.is_empty() => Some(Self::Release),
            _ => None,
        }
    }
}

struct Committed {
    term: u64,
    /// `None` while only its stub was seen.
    data: Option<Bytes>,
    /// When its newest request was sent.
    sent_ns: u64,
    /// When a replica first executed it.
    executed_ns: u64,
    /// With `memory-only`, the state after it that does not depend on keys.
    control: Option<ControlState>,
}

/// A record of everything that any replica has executed.
#[derive(Default)]
pub(super) struct Record {
    entries: BTreeMap<(RegionId, u64), Committed>,
    /// Each Region as of the newest entry that has changed its slots.
    shards: BTreeMap<RegionId, (LogIndex, Arc<Shard>)>,
    /// The newest members of each Region.
    members: BTreeMap<RegionId, Arc<Members>>,
    /// The entries of moves that were executed since a test last cleared this list.
    pub(super) steps: Vec<MoveStep>,
    /// The same for cross-Region transactions.
    pub(super) commit_steps: Vec<CommitStep>,
}

impl Record {
    /// Unsynced entries may be lost. Changes of slots and members may not.
    pub(super) fn accept_loss(&mut self) {
        self.entries.clear();
    }

    /// Forgets what has happened after a point. Returns the lost entries that have requests of clients.
    pub(super) fn go_back_to(&mut self, point: &Point) -> BTreeMap<(RegionId, u64), Bytes> {
        (self.shards, self.members) = Default::default();
        let is_later = |(region, index): &(RegionId, u64), _: &mut Committed| {
            point
                .marks
                .get(&region.get())
                .is_none_or(|it| *index > it.index)
        };
        let lost = self.entries.extract_if(.., is_later);
        let lost =
            lost.filter_map(|(place, it)| Some((place, it.data.filter(|_| it.sent_ns > 0)?)));
        lost.collect()
    }

    /// The data of an executed entry.
    pub(super) fn data_at(&self, place: (RegionId, u64)) -> Option<Bytes> {
        self.entries.get(&place)?.data.clone()
    }
}

/// Finds a slot that `shard` owns and for which `claims` is true. `None` if `other` is the same Region.
fn common_slot(shard: &Shard, other: &Shard, claims: impl Fn(Slot) -> bool) -> Option<Slot> {
    let mut starts = [shard, other]
        .into_iter()
        .flat_map(|it| it.owners().ranges())
        .map(|owner| Slot(owner.first as u16));
    starts
        .find(|slot| shard.region() != other.region() && shard.slots().has(*slot) && claims(*slot))
}

fn assert_apart(shard: &Shard, other: &Shard) {
    let common = common_slot(shard, other, |slot| other.slots().has(slot));
    assert_eq!(
        common,
        None,
        "a slot has two owners: Regions {} and {}",
        shard.region(),
        other.region()
    );
}

/// The state that a Region keeps when it loses its keys.
#[derive(Debug, PartialEq)]
struct ControlState {
    shard: ShardState,
    commits: CommitRecord,
    settings: ClusterSettings,
    definitions: Catalog,
}

impl ControlState {
    fn of(dataset: &Dataset) -> Self {
        let mut shard = dataset.shard().to_state();
        if let Some(open) = &mut shard.open {
            (open.chunks, open.lacks_keys) = (0, false);
        }
        if let Some(map) = &mut shard.map {
            map.since_ms = 0;
        }
        Self {
            shard,
            commits: dataset.commits().record(),
            settings: dataset.catalog().settings().clone(),
            definitions: dataset.definitions(),
        }
    }
}

impl Scene {
    /// Panics unless DBSIZE counts exactly the Region's own keys. Keys that are moving in or out must not count.
    pub(super) fn assert_counts_own_keys(&self, machine: &Machine) {
        let shard = machine.shard();
        let is_there = |key: &String| {
            shard.slots().has(slot_of(key.as_bytes())) && !self.was_lost_since(key, 0)
        };
        let counted = read(
            &machine.dataset().read(),
            &request_of(FIXED_DB, &["DBSIZE".to_owned()]),
        );
        assert_eq!(
            counted,
            format!(":{}\r\n", fixed_keys().filter(is_there).count()),
            "Region {} counts other keys than its own",
            shard.region()
        );
    }

    /// Checks that all replicas of a Region have the same control state after the entry at `index`, even if they have lost their keys.
    fn check_control_state(&self, machine: &Machine, index: LogIndex) {
        let (dataset, mut record) = (machine.dataset().read(), self.record.borrow_mut());
        let (region, state) = (dataset.region(), ControlState::of(&dataset));
        let committed = record.entries.get_mut(&(region, index.get()));
        match &mut committed.expect("it was checked before").control {
            Some(known) => assert_eq!(
                *known, state,
                "replicas of Region {region} differ in their control state at {index}"
            ),
            none => *none = Some(state),
        }
    }

    /// Checks that all replicas of a Region apply the same entry at each index.
    fn check_entry(&self, region: RegionId, entry: &Entry) {
        let (mut record, index, term) = (self.record.borrow_mut(), entry.index, entry.term);
        let data = (!is_stub(entry)).then(|| entry.data.clone());
        if let Some(known) = record.entries.get_mut(&(region, index)) {
            let is_same = data.is_none_or(|it| *known.data.get_or_insert_with(|| it.clone()) == it);
            return assert!(
                is_same && known.term == term,
                "index {index} of Region {region} was committed in term {} and, with another entry, in term {term}",
                known.term
            );
        }
        // Only sharding has steps and cuts.
        let decoded = data
            .clone()
            .filter(|_| self.options.may_shard)
            .map(RaftCmdRequest::decode);
        let requests = decoded.and_then(Result::ok).unwrap_or_default().requests;
        for action in requests
            .iter()
            .filter_map(|it| it.shard_command.as_ref()?.action.as_ref())
        {
            tracing::info!(target: "sim", "Region {region} executes at {index}: {:.120}", format!("{action:?}"));
            record.steps.extend(MoveStep::of(action));
        }
        for step in requests.iter().filter_map(step_of) {
            tracing::info!(target: "sim", "Region {region} executes at {index}: {:.120}", format!("{step:?}"));
            record.commit_steps.extend(CommitStep::of(step));
        }
        let sent_ns = requests.iter().map(|it| it.client).max().unwrap_or(0);
        record.entries.insert(
            (region, index),
            Committed {
                control: None,
                term,
                data,
                sent_ns,
                executed_ns: self.tasks.time_ns(),
            },
        );
    }

    /// Checks after the entry at `index` that no other Region owns a slot of this Region, or would still answer a read of such a slot.
    fn check_slots(&self, machine: &Machine, index: LogIndex) {
        let (mut record, shard) = (self.record.borrow_mut(), machine.shard());
        let (since, before) = record
            .shards
            .entry(shard.region())
            .or_insert_with(|| (index, Arc::clone(&shard)));
        if index <= *since || before.last_commit() == shard.last_commit() {
            return;
        }
        self.summary.borrow_mut().moved += u64::from(shard.slots().len() > before.slots().len());
        (*since, *before) = (index, Arc::clone(&shard));
        record
            .shards
            .values()
            .for_each(|(_, other)| assert_apart(&shard, other));
        for store in self.running().iter().filter(|it| !it.is_foreign()) {
            for (region, replica) in store
                .replicas
                .borrow()
                .iter()
                .filter(|(region, _)| store.has_lease(**region))
            {
                let other = replica.machine.shard();
                let common = common_slot(&shard, &other, |slot| other.serves(slot));
                assert_eq!(
                    common,
                    None,
                    "a slot has two servers: Region {}, and Region {region} at {}",
                    shard.region(),
                    store.id
                );
            }
        }
        if !machine.memory_only().is_witness() {
            self.assert_counts_own_keys(machine);
        }
    }

    /// The node `at` has applied the entry at `index`, so a read under another node's lease must see it too. Faults that break leases
    /// are left for the history check to find.
    fn check_leases(&self, region: RegionId, at: StoreId, index: LogIndex) {
        if self.options.sabotage != Sabotage::None || self.options.pauses_stop_clocks {
            return;
        }
        let stores = self.running();
        for other in stores
            .iter()
            .filter(|it| it.id != at && it.has_lease(region) && !it.is_foreign())
        {
            assert!(
                other.inspect(region, Running::executed) >= Some(index),
                "{at} has executed entry {index} of Region {region} before {}, which holds a lease",
                other.id
            );
        }
    }

    /// Records the members that a replica has.
    fn note_members(&self, region: RegionId, members: Arc<Members>) {
        let mut record = self.record.borrow_mut();
        let newest = record.members.entry(region).or_default();
        if members.conf_ver > newest.conf_ver {
            *newest = members;
        }
    }

    /// Checks that no node deletes a Peer whose vote the Region still counts on.
    pub(super) fn check_deletion(&self, region: RegionId, store: StoreId, replica_id: u64) {
        let record = self.record.borrow();
        let member = record.members.get(&region).and_then(|it| it.get(store));
        assert!(
            !member.is_some_and(|it| it.voter && it.replica_id == replica_id),
            "{store} deletes a voter of Region {region}"
        );
    }

    /// Checks that no request inside a cut was sent after an entry outside the cut had been executed.
    pub(super) fn check_cut(&self, cutting: &Cutting) {
        let entries = &self.record.borrow().entries;
        let inside = cutting
            .marks()
            .flat_map(|(region, mark)| entries.range((region, 0)..=(region, mark.index.get())));
        let sent_ns = inside.map(|(_, it)| it.sent_ns).max().unwrap_or(0);
        for (region, mark) in cutting.marks() {
            let index = mark.index;
            let next = entries.get(&(region, index.get() + 1));
            assert!(
                next.is_none_or(|it| it.executed_ns >= sent_ns),
                "a cut lacks a possible cause: entry {} of Region {region}",
                index.next()
            );
        }
        self.summary.borrow_mut().cuts += 1;
    }
}

impl Store {
    /// Checks an entry that a replica executes.
    pub(super) fn check_entry(&self, region: RegionId, entry: &Entry) {
        // A promoted site executes the old cluster's changes of members as empty entries.
        let is_replaced = entry.data.is_empty()
            && self
                .members(region)
                .is_some_and(|it| entry.index < it.promoted_at.get());
        if !self.is_foreign() && !is_replaced {
            self.scene.check_entry(region, entry);
        }
    }

    /// Runs the checkers on a replica that has just executed entries.
    pub(super) fn check_executed(&self, region: RegionId) -> Option<()> {
        let (scene, machine) = (&self.scene, self.machine(region)?);
        let index = self.inspect(region, Running::executed)?;
        self.inspect(region, |it| it.checked.set(index));
        assert!(
            machine.dataset().read().level() <= self.node().executes,
            "{} is to execute what its version does not know",
            self.id
        );
        (!self.is_foreign()).then_some(())?;
        scene.note_members(region, self.members(region)?);
        scene.note_losses(&machine);
        if scene.options.memory_only && scene.options.may_shard {
            scene.check_control_state(&machine, index);
        }
        scene.check_slots(&machine, index);
        scene.check_leases(region, self.id, index);
        Some(())
    }

    /// Checks the entries that the driver has executed itself.
    pub(super) fn check_entries_of_driver(&self, region: RegionId) -> Option<()> {
        let (from, to) = self.inspect(region, |it| {
            let saved = it.machine.dataset().read().checkpoint_index();
            (it.checked.get().max(saved).next(), it.executed().next())
        })?;
        (from < to).then_some(())?;
        let raft = Arc::clone(&self.node().raft);
        for entry in stored_entries(&*raft, region, from, to) {
            self.check_entry(region, &entry.expect("the engine works"));
        }
        self.checkpoint_at_random(region);
        self.check_executed(region)
    }
}
