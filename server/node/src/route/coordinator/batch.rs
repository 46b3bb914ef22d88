//! One batch: holds its slots, runs its transactions, and commits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use futures_util::future::join_all;
use keyspace::dataset::{HeldSource, PageCache};
use resp::Writer;
use state_machine::{Machine, PrivateOutcome, RunEffects};
use storage::ids::{LogIndex, RegionId, Slot, Term};
use storage::level::{Level, PREVIOUS};
use storage::proto::command::commit_step::Step;
use storage::proto::command::{
    Commit, CommittedReplies, Hold, Lack, RaftCmdResponse, Request, RequestHeader, StepResult,
    Transaction,
};
use storage::proto::remote::{HeldQueries, HeldQuery};
use storage::proto::shard::{BatchPart, ChangeSet, SlotRange};
use storage::shard::commit::{COORDINATOR_SLOT, are_of_one_generation};
use storage::shard::{Owners, Slots, slot_of};

use super::member::{Member, try_later};
use super::node::{CoordinatorNode, result_of, step_request};
use super::{Coordinator, MIN_GRANT_TIMEOUT, Running};
use crate::region::batch::response_of;
use crate::region::eviction::large_values;
use crate::region::failure::{AGAIN, Failure, Refusal};
use crate::route::sender::NodeView;
use crate::route::{RouteResult, routed_command};

/// After this many runs, a batch keeps only the transactions before the first that misses a slot, or else only that one.
const RUNS_TOGETHER: usize = 4;

/// After this many runs, further holds leave a batch its time. Otherwise a key that is named after the time would never be held.
const RUNS_WITH_NEW_TIME: usize = 2;

/// After this many runs, a transaction gets all slots.
const MOST_RUNS: usize = 8;

/// A participant may take this many times as long for a hold as for its last release, up to [`MAX_GRANT_TIMEOUT`]. Its disk may be slow.
const GRANT_TIMEOUT_FACTOR: u32 = 4;
const MAX_GRANT_TIMEOUT: Duration = Duration::from_secs(2);

/// The delay after a failed attempt to begin a generation.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// A node's leadership of the coordinator.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Leadership {
    region: RegionId,
    term: Term,
}

impl Leadership {
    /// A step for the coordinator's own log. It is appended only in this term, and counts only while the Region serves slot 0.
    fn request(self, step: Step) -> Request {
        Request {
            made_for: Some(Box::new(RequestHeader {
                term: self.term.get(),
                ..RequestHeader::default()
            })),
            ..step_request(self.region, vec![SlotRange::of(COORDINATOR_SLOT)], step)
        }
    }

    /// Begins a generation above `floor`. Returns the id before its first, or else the result for the waiting requests.
    #[expect(clippy::result_large_err, reason = "it runs once for each leadership")]
    async fn begin(self, node: &impl CoordinatorNode, floor: u64) -> Result<u64, RouteResult> {
        match node.propose(self.request(Step::Begin(floor))).await {
            Ok(response) if response.elsewhere.is_some() => Err(Ok(response)),
            Ok(response) => Ok(result_of(&response, node).batch),
            Err(Failure::Unknown) => Err(Err(AGAIN)),
            failed => Err(failed),
        }
    }
}

/// Runs one batch after the other.
pub(super) async fn run_all(coordinator: &Coordinator, node: &impl CoordinatorNode) -> ! {
    // The last id, and the leadership that has begun its generation.
    let mut last: Option<(Leadership, u64)> = None;
    loop {
        let mut members = coordinator.next_members().await;
        let Some((leadership, machine)) = admit(coordinator, node, &mut members) else {
            continue;
        };
        let goes_on = last
            .take()
            .filter(|(of, id)| *of == leadership && are_of_one_generation(*id, id + 1));
        let before = match goes_on {
            Some((_, id)) => Ok(id),
            None => leadership.begin(node, 0).await,
        };
        let id = match before {
            Ok(id) => id + 1,
            Err(result) => {
                members.into_iter().for_each(|it| it.answer(result.clone()));
                continue;
            }
        };
        let mut batch = Batch::new(coordinator, node, (leadership, machine), id, members);
        let run = batch.hold_and_run().await;
        let is_committed = batch.commit(run).await;
        *coordinator.running.lock() = None;
        last = match is_committed && batch.floor < id {
            true => Some(id),
            false => batch.end_generation().await,
        }
        .map(|id| (leadership, id));
        let took = Duration::from_nanos(node.view().now_ns() - batch.began_ns);
        coordinator.gather(node, batch.clients, took).await;
    }
}

/// Refuses the members that this node cannot run now. `None` if that leaves no member.
fn admit(
    coordinator: &Coordinator,
    node: &impl CoordinatorNode,
    members: &mut Vec<Member>,
) -> Option<(Leadership, Machine)> {
    let region = members.first()?.region();
    let Some((term, machine)) = node.term_as_leader(region).zip(node.machine(region)) else {
        members.drain(..).for_each(|it| it.answer(Err(AGAIN)));
        return None;
    };
    let (shard, owners, silent) = (
        machine.shard(),
        node.view().owners(),
        coordinator.state.lock().silent.clone(),
    );
    let needs_silent = |member: &Member| {
        !silent.is_empty()
            && (member.needs_all
                || member
                    .slots()
                    .any(|slot| silent.contains(&RegionId(owners.of(slot).region))))
    };
    for member in std::mem::take(members) {
        if ![0, term.get()].contains(&member.term)
            || Level(member.request.needs_level).max(PREVIOUS) > machine.level()
        {
            member.answer(Err(AGAIN));
        } else if !shard.is_sharded() || !shard.serves(COORDINATOR_SLOT) || needs_silent(&member) {
            let elsewhere = Some(shard.refusal(&member.request));
            member.answer(Ok(RaftCmdResponse {
                elsewhere,
                ..RaftCmdResponse::default()
            }));
        } else {
            members.push(member);
        }
    }
    (!members.is_empty()).then_some((Leadership { region, term }, machine))
}

/// A run that has used only held slots.
struct Run {
    outcomes: Vec<PrivateOutcome>,
    effects: RunEffects,
}

/// The hold that a participant is asked for.
#[derive(Default)]
struct Demand {
    slots: Vec<SlotRange>,
    watches: Vec<Transaction>,
    /// The position of each watch's member.
    watchers: Vec<usize>,
}

struct Batch<'c, N> {
    coordinator: &'c Coordinator,
    node: &'c N,
    leadership: Leadership,
    machine: Machine,
    id: u64,
    members: Vec<Member>,
    /// Fixed for the batch. A Region that grants a slot keeps it until the release.
    owners: Arc<Owners>,
    held: Slots,
    /// The Regions that were asked for a hold, with the resource that each is short of.
    participants: BTreeMap<RegionId, Lack>,
    /// The seed of the first hold, and the rest of the latest.
    latest: Option<RequestHeader>,
    /// The header of the runs: `latest` as it was before the holds of `held_later`.
    header: Option<RequestHeader>,
    held_later: Slots,
    began_ns: u64,
    /// The newest batch that a participant has released. It is above `id` only after RAFT.RECOVER.
    floor: u64,
    cache: Arc<PageCache>,
    /// The members and the waiting requests, at the commit.
    clients: usize,
}

impl<'c, N: CoordinatorNode> Batch<'c, N> {
    fn new(
        coordinator: &'c Coordinator,
        node: &'c N,
        (leadership, machine): (Leadership, Machine),
        id: u64,
        members: Vec<Member>,
    ) -> Self {
        Self {
            coordinator,
            node,
            leadership,
            machine,
            id,
            members,
            owners: node.view().owners(),
            held: Slots::default(),
            participants: BTreeMap::new(),
            latest: None,
            header: None,
            held_later: Slots::default(),
            began_ns: node.view().now_ns(),
            floor: 0,
            cache: Arc::default(),
            clients: 0,
        }
    }

    fn region_of(&self, slot: Slot) -> RegionId {
        RegionId(self.owners.of(slot).region)
    }

    /// Holds and runs until a run counts. `None` if no member is left.
    async fn hold_and_run(&mut self) -> Option<Run> {
        let mut needs_later_time = false;
        for runs in 1.. {
            let asked_ns = self.node.view().now_ns();
            self.hold(runs == 1).await;
            // Where rounds are slow, a short run would leave most members, and most of the holds, to the next batch.
            let hold_time = Duration::from_nanos(self.node.view().now_ns() - asked_ns);
            if runs <= RUNS_WITH_NEW_TIME
                || needs_later_time
                || self.members.iter().any(|it| it.needs_all)
            {
                (self.header, self.held_later) = (self.latest.clone(), Slots::default());
            }
            let header = self.header.clone().filter(|_| !self.members.is_empty());
            let (outcomes, effects) = match self.run(header?, N::RUN_TIME.max(hold_time)).await {
                Ok(ran) => ran,
                Err(error) => {
                    tracing::debug!("a batch of cross-Region transactions was aborted: {error}");
                    break;
                }
            };
            self.keep_first(outcomes.len());
            needs_later_time = outcomes.iter().any(|it| it.missing.later_time);
            let first_missing = outcomes.iter().position(|it| !it.missing.is_empty());
            let is_too_large = effects.is_none() && outcomes.len() == 1;
            // A program that needs only one slot at a time must not fail at a limit that an entry does not have.
            let need_not_cross = self.members.iter().zip(&outcomes).position(
                |(member, PrivateOutcome { missing, .. })| {
                    (is_too_large || missing.is_used_up) && member.need_not_cross(missing)
                },
            );
            if let Some(at) = need_not_cross.filter(|_| first_missing.is_none()) {
                self.members
                    .remove(at)
                    .answer(Err(Failure::Refused(Refusal::NeedNotCross)));
                continue;
            }
            if let Some(effects) = effects {
                return Some(Run { outcomes, effects });
            }
            for (member, outcome) in self.members.iter_mut().zip(outcomes) {
                member.learn(outcome.missing);
            }
            match (first_missing, self.members.len()) {
                (None, 1) => self.answer_all(&Err(Failure::Refused(Refusal::TooLargeToCross))),
                (None, count) => self.keep_first(count / 2),
                (Some(_), 1) => self.members[0].needs_all |= runs >= MOST_RUNS,
                (Some(at), _) if runs >= RUNS_TOGETHER => self.keep_first(at.max(1)),
                (Some(_), _) => {}
            }
        }
        self.answer_all(&try_later());
        None
    }

    fn keep_first(&mut self, count: usize) {
        self.coordinator.put_back(self.members.split_off(count));
    }

    fn answer_all(&mut self, result: &RouteResult) {
        self.members
            .drain(..)
            .for_each(|it| it.answer(result.clone()));
    }

    /// Holds the slots that the members still miss, and answers the members that cannot run.
    async fn hold(&mut self, is_first: bool) {
        let (demands, mut changed) = (self.demands(is_first), BTreeSet::new());
        let results = join_all(
            demands
                .iter()
                .map(|(region, demand)| self.ask(*region, demand)),
        )
        .await;
        for ((region, demand), result) in demands.into_iter().zip(results) {
            self.participants.insert(region, result.lack());
            self.floor = self.floor.max(result.batch);
            let Some(header) = result.header.filter(|_| result.took_effect) else {
                continue;
            };
            for range in demand.slots {
                self.held.insert(range);
                self.held_later.insert(range);
            }
            changed.extend(
                demand
                    .watchers
                    .into_iter()
                    .zip(result.changed)
                    .filter_map(|(at, is)| is.then_some(at)),
            );
            let known = self.latest.get_or_insert_with(|| header.clone());
            if header.now_ms > known.now_ms {
                *known = RequestHeader {
                    seed: known.seed,
                    ..header
                };
            }
        }
        for (at, mut member) in std::mem::take(&mut self.members).into_iter().enumerate() {
            match self.refusal_of(&mut member, changed.contains(&at)) {
                Some(result) => member.answer(result),
                None => self.members.push(member),
            }
        }
    }

    fn demands(&self, is_first: bool) -> BTreeMap<RegionId, Demand> {
        let mut demands = BTreeMap::<_, Demand>::new();
        let wanted: Vec<_> = match self.members.iter().any(|it| it.needs_all) {
            true => self.owners.ranges().iter().map(|it| it.range()).collect(),
            false => BTreeSet::from_iter(self.members.iter().flat_map(Member::slots))
                .into_iter()
                .map(SlotRange::of)
                .collect(),
        };
        for range in wanted.into_iter().filter(|it| !self.held.has_all(&[*it])) {
            demands
                .entry(self.region_of(Slot(range.first as u16)))
                .or_default()
                .slots
                .push(range);
        }
        for (at, member) in self.members.iter().enumerate().filter(|_| is_first) {
            let transaction = member.request.transaction.as_deref();
            for watch in transaction.into_iter().flat_map(routed_command::watches) {
                // A key that has moved goes to its new Region, where it counts as changed.
                let region_of = |key: &[u8]| self.region_of(slot_of(key));
                for keys in watch
                    .watched
                    .chunk_by(|a, b| region_of(&a.key) == region_of(&b.key))
                {
                    let demand = demands.entry(region_of(&keys[0].key)).or_default();
                    demand.watchers.push(at);
                    demand.watches.push(Transaction {
                        watched: keys.to_vec(),
                        unchanged_up_to: watch.unchanged_up_to,
                        last_commit: watch.last_commit,
                        ..Transaction::default()
                    });
                }
            }
        }
        if is_first && demands.is_empty() {
            // A run needs the time and the seed of an entry.
            demands.insert(self.leadership.region, Demand::default());
        }
        demands
    }

    /// Asks a participant for a hold, and prepares the reads of its slots.
    async fn ask(&self, region: RegionId, demand: &Demand) -> StepResult {
        let grant_timeout = {
            let state = self.coordinator.state.lock();
            let usual = state
                .release_times
                .get(&region)
                .copied()
                .unwrap_or_default();
            (!state.silent.contains(&region))
                .then(|| (usual * GRANT_TIMEOUT_FACTOR).clamp(MIN_GRANT_TIMEOUT, MAX_GRANT_TIMEOUT))
        };
        let Some(grant_timeout) = grant_timeout else {
            return StepResult::default();
        };
        let hold = Hold {
            batch: self.id,
            level: self.machine.level().0,
            watches: demand.watches.clone(),
        };
        let response = tokio::select! {
            biased;
            response = self.node.send(step_request(region, demand.slots.clone(), Step::Hold(hold))) => response.ok(),
            () = self.node.sleep(grant_timeout) => None,
        };
        let Some(result) = response.map(|it| result_of(&it, self.node)) else {
            self.coordinator.state.lock().silent.insert(region);
            return StepResult::default();
        };
        match result.header.as_ref().filter(|_| result.took_effect) {
            Some(header) if self.node.machine(region).is_some() => {
                self.node
                    .catch_up(region, LogIndex(result.index), Term(header.term))
                    .await
            }
            Some(_) => self.prefetch(region).await,
            None => {}
        }
        result
    }

    /// Reads the known keys of a remote Region with one question.
    async fn prefetch(&self, region: RegionId) {
        let keys = self.members.iter().flat_map(|it| &it.keys);
        let new = keys.filter(|(_, key)| {
            self.region_of(slot_of(key)) == region && !self.held.has(slot_of(key))
        });
        let queries = BTreeSet::from_iter(new)
            .into_iter()
            .map(|(db, key)| HeldQuery::of_key(*db, key.clone()));
        let queries = HeldQueries {
            batch: self.id,
            queries: queries.collect(),
        };
        if queries.queries.len() > 1 {
            let pages = self.node.read_held(region, queries.clone()).await.pages;
            for (query, page) in queries.queries.iter().zip(pages) {
                self.cache.insert(query, &Arc::new(page));
            }
        }
    }

    /// The result of a member that is not to run. Otherwise tells its scripts what its Regions are short of.
    fn refusal_of(&self, member: &mut Member, has_changed: bool) -> Option<RouteResult> {
        if has_changed {
            let mut reply = BytesMut::new();
            Writer::new(&mut reply, state_machine::protocol(member.request.protocol)).null_array();
            return Some(Ok(response_of(reply.freeze())));
        }
        let is_held = match member.needs_all {
            true => self.held.has_all(&[SlotRange::ALL]),
            false => member.slots().all(|slot| self.held.has(slot)),
        };
        if !is_held || self.latest.is_none() {
            return Some(try_later());
        }
        let lacks = member
            .slots()
            .filter_map(|slot| self.participants.get(&self.region_of(slot)).copied());
        let lack = { lacks }
            .find(|it| *it != Lack::Nothing)
            .unwrap_or_default();
        member.request.set_lack(match (member.own_lack, lack) {
            (Lack::Replicas, _) | (_, Lack::Nothing) => member.own_lack,
            _ => lack,
        });
        let is_too_large = |region: &RegionId| {
            let own = self.node.machine(*region);
            large_values::is_too_large(own.as_ref().unwrap_or(&self.machine), &member.request)
        };
        let is_cache = self.machine.pressure().room_of_any_value() < u64::MAX;
        let refusal = match Refusal::of_lack(lack) {
            _ if !member.needs_memory => return None,
            None if is_cache && self.participants.keys().any(is_too_large) => {
                Refusal::TooLargeToCache
            }
            refusal => refusal?,
        };
        Some(Err(Failure::Refused(refusal)))
    }

    /// Runs the first members, as many as fit into `run_time`. There are no effects if a slot was missing, or the changes are too large.
    async fn run(
        &self,
        header: RequestHeader,
        run_time: Duration,
    ) -> storage::Result<(Vec<PrivateOutcome>, Option<RunEffects>)> {
        self.machine.stats().metrics.add("cross_region_runs", 1);
        let participants = self.node.participants(self.id);
        let source = HeldSource::new(
            Arc::clone(&self.owners),
            self.held.clone(),
            participants,
            Arc::clone(&self.cache),
        )
        .with_held_later(self.held_later.clone());
        let machine = self.machine.clone();
        let (running, began_ns) = (Arc::clone(&self.coordinator.running), self.began_ns);
        let requests: Arc<[_]> = self.members.iter().map(|it| it.request.clone()).collect();
        let work = move || {
            let (mut run, mut outcomes) = (machine.private_run(source, header)?, Vec::new());
            let mut first_ended = None;
            for (at, request) in requests.iter().enumerate() {
                *running.lock() = Some(Running {
                    began_ns,
                    requests: Arc::clone(&requests),
                    at,
                });
                outcomes.push(run.execute(request)?);
                // The first transaction may have waited for remote reads of hot keys, which the others find in the cache.
                let first_ended = first_ended.get_or_insert_with(Instant::now);
                if run.is_full() || first_ended.elapsed() > run_time {
                    break;
                }
            }
            let effects = match outcomes.iter().all(|it| it.missing.is_empty()) {
                true => run.finish()?,
                false => None,
            };
            Ok((outcomes, effects))
        };
        self.node.run_apart(work).await
    }

    /// Decides the batch, answers its members, and begins its releases. Returns whether the commit counts.
    ///
    /// A batch that only reads needs the entry too. It proves that no hold was aborted, so all were in force at the same time.
    async fn commit(&mut self, run: Option<Run>) -> bool {
        let (outcomes, effects) = run.map(|it| (it.outcomes, it.effects)).unwrap_or_default();
        let RunEffects {
            changes,
            messages,
            local,
        } = effects;
        let writers = || {
            self.members
                .iter()
                .zip(&outcomes)
                .filter(|(_, it)| it.has_effect)
        };
        let clients = BTreeSet::from_iter(writers().map(|(it, _)| it.request.client));
        let writer = clients
            .first()
            .copied()
            .filter(|_| clients.len() == 1)
            .unwrap_or(0);
        let mut change_sets = changes.change_sets;
        change_sets.iter_mut().for_each(|(region, it)| {
            *it = self.named(
                *region,
                ChangeSet {
                    writer,
                    ..std::mem::take(it)
                },
            )
        });
        let replies = writers().filter_map(|(member, outcome)| {
            Some(CommittedReplies {
                origin: Some(*member.request.origin.clone()?),
                replies: outcome.response.replies.clone(),
            })
        });
        let commit = Commit {
            batch: self.id,
            change_sets: change_sets.values().cloned().collect(),
            messages,
            replies: replies.collect(),
            scripts: changes.scripts,
            released: std::mem::take(&mut self.coordinator.state.lock().released),
        };
        let request = Request {
            respects_pause: Some(writers().any(|(it, _)| it.request.respects_pause())),
            after: writers()
                .filter(|_| !commit.messages.is_empty())
                .flat_map(|(it, _)| it.request.after.clone())
                .collect(),
            ..self.leadership.request(Step::Commit(commit))
        };
        let decided = self.node.propose(request).await;
        let committed = decided
            .as_ref()
            .ok()
            .map(|it| (it.events_index, result_of(it, self.node)))
            .filter(|(_, it)| it.took_effect);
        // After an unknown outcome, only the coordinator's log can end the holds.
        if decided != Err(Failure::Unknown) {
            let release = |region: &RegionId| {
                let own = change_sets.remove(region).filter(|_| committed.is_some());
                Arc::new(own.unwrap_or_else(|| self.named(*region, ChangeSet::default())))
            };
            self.coordinator
                .release(self.participants.keys().map(release));
        } else {
            self.coordinator.state.lock().silent.clear();
        }
        let Some((events_index, StepResult { index, .. })) = committed else {
            for (member, outcome) in self.members.drain(..).zip(outcomes) {
                member.answer(match &decided {
                    Err(Failure::Unknown) if !outcome.has_effect => Err(AGAIN),
                    Ok(response) if response.pause.is_none() && response.elsewhere.is_none() => {
                        try_later()
                    }
                    refused => refused.clone(),
                });
            }
            return false;
        };
        // The stages of a write are those of the commit. The holds and runs before it count as its time in the queue.
        let times = decided.ok().and_then(|it| it.times);
        self.machine.finish_private_run(local);
        let metrics = &self.machine.stats().metrics;
        self.coordinator.count(&self.members, metrics);
        self.clients = self.members.len() + self.coordinator.state.lock().waiting.len();
        for (member, outcome) in self.members.drain(..).zip(outcomes) {
            let times = times.filter(|_| member.is_write || outcome.has_effect);
            member.answer(Ok(RaftCmdResponse {
                events_index,
                times,
                index,
                ..outcome.response
            }));
        }
        true
    }

    fn named(&self, region: RegionId, changes: ChangeSet) -> ChangeSet {
        ChangeSet {
            part: Some(BatchPart {
                batch: self.id,
                region: region.get(),
            }),
            at_ms: self.header.as_ref().map_or(0, |it| it.now_ms),
            ..changes
        }
    }

    /// Begins another generation, because participants wait for ever for a batch that its leader may still commit.
    /// Returns the id before its first. `None` if this node coordinates no more, which ends the generation too.
    async fn end_generation(&self) -> Option<u64> {
        let Leadership { region, term } = self.leadership;
        while self.node.term_as_leader(region) == Some(term)
            && self.machine.shard().slots().has(COORDINATOR_SLOT)
        {
            match self.leadership.begin(self.node, self.floor).await {
                Ok(id) => return Some(id),
                Err(result) => {
                    let waiting = std::mem::take(&mut self.coordinator.state.lock().waiting);
                    waiting.into_iter().for_each(|it| it.answer(result.clone()));
                }
            }
            self.node.sleep(RETRY_INTERVAL).await;
        }
        None
    }
}
