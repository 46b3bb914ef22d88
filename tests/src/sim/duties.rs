//! The nodes' background work: they carry out the decisions of [`Mover`] and [`Cutting`], and pass the catalog on.

use std::rc::Rc;

use node::route::sender::{NodeView, Route};
use node::route::shard_request;
use ops::sharding::mover::Mover;
use prost::Message;
use raftstore::cut::{self, Cutting, LogMark, STOP_LIMITS_MS, Validity};
use storage::ids::{FIRST_REGION, LogIndex, RegionId, Term};
use storage::proto::command::{Request, SettingChange};
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{Decision, Empty, Move, Owner, ShardCommandResult, ShardState};

use super::Sabotage;
use super::route::HOLD;
use super::store::Store;

/// About a dozen records, so that a move takes several chunks.
const CHUNK_BYTES: usize = 2_000;
const PURGE_KEYS: u32 = 8;

impl Store {
    /// Proposes a shard command to a Region, once.
    pub(super) async fn propose_shard_command_once(
        self: &Rc<Self>,
        region: RegionId,
        action: Action,
        revision: u64,
    ) -> Option<ShardCommandResult> {
        let response = self
            .log_in(region, shard_request(region, action, revision))
            .await
            .ok()?;
        let outcome = ShardCommandResult::decode(response.replies).expect("the outcome of a step");
        self.learn(outcome.state.as_ref().map_or(&[], |it| &it.owners));
        Some(outcome)
    }

    /// Proposes a shard command. On a bad network a duplicate may follow: at once, or long after its move has ended.
    pub(super) async fn propose_shard_command(
        self: &Rc<Self>,
        region: RegionId,
        action: Action,
        revision: u64,
    ) -> Option<ShardCommandResult> {
        if self.scene.any(0..100) < self.scene.network.borrow().faults.repeated_permille.into() {
            let (action, most_ms) = (action.clone(), 1 << self.scene.any(2..12));
            self.spawn(async move |store| {
                store.scene.rest_ms(0..most_ms).await;
                store
                    .propose_shard_command_once(region, action, revision)
                    .await
            });
        }
        // A shard command goes on even if its sender has timed out.
        self.spawn(async move |store| {
            store
                .propose_shard_command_once(region, action, revision)
                .await
        })
        .await
        .ok()?
    }

    /// Sets a cluster setting to an arbitrary value. Returns `None` if there is no answer.
    pub(super) async fn change_a_setting(self: Rc<Self>) -> Option<()> {
        let settings = vec![SettingChange {
            name: "timeout".to_owned(),
            value: Some(self.scene.any(0..1_000).to_string()),
        }];
        let request = Request {
            settings,
            ..Request::default()
        };
        self.log_in(FIRST_REGION, request).await.ok().map(drop)
    }

    /// Moves slots out of a Region. Runs as long as the replica exists.
    pub(super) async fn move_out_of(self: Rc<Self>, region: RegionId) -> Option<()> {
        let (machine, mut last_move) = (self.machine(region)?, 0);
        loop {
            self.scene.until_next_poll().await;
            if !self.inspect(region, |it| it.peer().is_leader())? {
                continue;
            }
            let (own, root) = (machine.shard(), self.root());
            let mut plans = own.outgoing().into_iter().chain(&root.map().moves);
            if let Some(plan) =
                plans.find(|plan| plan.source == region.get() && plan.id > last_move)
            {
                last_move = plan.id;
                self.carry_out(plan).await;
            } else if let Some(plan) = own
                .incoming()
                .filter(|_| own.is_held() && self.breaks(Sabotage::DropCopyAfterTimeout))
            {
                self.scene.rest_ms(50..51).await;
                self.propose_shard_command(
                    region,
                    Action::Release(Decision {
                        id: plan.id,
                        ..Decision::default()
                    }),
                    0,
                )
                .await;
            } else if machine.dataset().read().has_leftovers() {
                self.propose_shard_command(region, Action::Purge(PURGE_KEYS), 0)
                    .await;
            }
        }
    }

    async fn carry_out(self: &Rc<Self>, plan: &Move) -> Option<()> {
        let (source, mut mover) = (
            self.machine(RegionId(plan.source))?,
            Mover::new(plan.clone(), CHUNK_BYTES),
        );
        while self.root().map().last_move < plan.id || self.root().map().moves.contains(plan) {
            let (region, mut action) = mover.next_step(&source).expect("the engine works")?;
            if let Action::Chunk(chunk) = &mut action
                && self.breaks(Sabotage::MoveWithoutDecisions)
            {
                chunk.commits = None;
            }
            if matches!(action, Action::Expect(_)) {
                self.bring_catalog(region).await;
            }
            let outcome = match mover.timeout(self.now().monotonic_ns) {
                _ if matches!(action, Action::Commit(_))
                    && self.breaks(Sabotage::CommitOutsideTheLog) =>
                {
                    Some(made_up_commit(plan))
                }
                Some(timeout) => self
                    .scene
                    .tasks
                    .timeout(timeout, self.propose_shard_command(region, action, 0))
                    .await
                    .flatten(),
                None => self.propose_shard_command(region, action, 0).await,
            };
            if outcome.is_none() {
                self.scene.rest_ms(5..15).await;
            }
            mover.answer(outcome.as_ref(), self.now().monotonic_ns);
            if self.root().map().is_paused {
                mover.give_up("RAFT.SHARD PAUSE");
            }
        }
        Some(())
    }

    /// Brings a Region's catalog up to date. Only a replica knows what is missing, so a node without one asks the Region's leader.
    async fn bring_catalog(self: &Rc<Self>, region: RegionId) -> Option<ShardCommandResult> {
        let route = self.route(region)?;
        if route.remote().is_none() {
            return self.send_catalog(region).await;
        }
        let send = async move |leader: Rc<Self>| leader.send_catalog(region).await;
        self.call(route.leader()?, send).await.ok()?
    }

    /// Tries once to send the catalog, if the Region seems to lack part of it.
    pub(super) async fn send_catalog(
        self: &Rc<Self>,
        region: RegionId,
    ) -> Option<ShardCommandResult> {
        let level = self.machine(FIRST_REGION)?.level();
        let lags = |it: &state_machine::Machine| {
            it.shard().catalog() < self.root().catalog() || it.level() < level
        };
        self.inspect(region, |it| {
            it.peer().leader_store().filter(|_| lags(&it.machine))
        })??;
        let whole = self.machine(FIRST_REGION)?.dataset().read().whole_catalog();
        self.propose_shard_command(FIRST_REGION, Action::GetState(Empty {}), 0)
            .await?;
        let lacking = self.machine(region)?.dataset().read().lacking_of(&whole);
        self.propose_shard_command(region, Action::Catalog(lacking), 0)
            .await
    }

    /// Takes consistent cuts. Every node does, so some cuts overlap.
    pub(super) async fn take_cuts(self: Rc<Self>) {
        loop {
            self.scene.rest_ms(0..400 * self.scene.options.stores).await;
            if let Some(Some(cutting)) = self.scene.tasks.timeout(HOLD, self.cut()).await {
                self.scene.check_cut(&cutting);
            }
        }
    }

    pub(super) async fn cut(self: &Rc<Self>) -> Option<Cutting> {
        let layout = || {
            (
                self.root().map().region_ids().collect::<Vec<_>>(),
                self.root().map().last_region,
            )
        };
        let (regions, last_region) = Some(layout()).filter(|(regions, _)| regions.len() > 1)?;
        let asks_once = self.breaks(Sabotage::CutWithOneQuestion);
        let first = self
            .ask_marks(&regions, if asks_once { 0 } else { STOP_LIMITS_MS[0] })
            .await;
        let second = if asks_once {
            first.clone()
        } else {
            self.ask_marks(&regions, 0).await
        };
        let cutting = Cutting::new(&regions, &first, &second)?;
        for region in &regions {
            self.barrier(*region).await.ok()?;
        }
        loop {
            match cutting.validity(|region| self.executed(region)) {
                Validity::Counts => return (layout() == (regions, last_region)).then_some(cutting),
                Validity::Open => self.scene.rest_ms(2..10).await,
                Validity::Void => return None,
            }
        }
    }

    /// Asks the leaders for their log marks one after the other, so that much can happen in between.
    async fn ask_marks(&self, regions: &[RegionId], stop_ms: u32) -> Vec<Option<LogMark>> {
        let mut marks = Vec::new();
        for &region in regions {
            let ask = async {
                let leader = self.inspect(region, |it| it.peer().leader_store())??;
                let asked = self.call(leader, async move |leader| {
                    leader.propose(region, cut::question(region, stop_ms)).await
                });
                LogMark::of(&asked.await.ok()?.ok()?)
            };
            marks.push(ask.await);
        }
        marks
    }

    fn executed(&self, region: RegionId) -> Option<LogMark> {
        self.inspect(region, |it| {
            let dataset = it.machine.dataset().read();
            LogMark {
                index: LogIndex(dataset.apply_state().applied_index),
                term: Term(dataset.apply_state().applied_term),
            }
        })
    }
}

fn made_up_commit(plan: &Move) -> ShardCommandResult {
    let owners = vec![Owner {
        version: plan.id,
        ..Owner::default()
    }];
    ShardCommandResult {
        took_effect: true,
        state: Some(ShardState {
            owners,
            ..ShardState::default()
        }),
        ..ShardCommandResult::default()
    }
}
