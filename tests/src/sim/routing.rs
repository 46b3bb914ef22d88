//! Drives the server's routing ([`BatchSplit`], [`Flush`], [`Sender`]) with this world's network and time.

use std::borrow::Cow;
use std::future::pending;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use base::session::Reads;

use commands::script::keeps_to_declared_keys;
use commands::spread::Cover;
use futures_util::future::join_all;
use node::region::batch::{CommandBatch, response_of};
use node::region::failure::{self, Failure};
use node::region::follower_reads;
use node::region::replica::Replica;
use node::route::RouteResult;
use node::route::flush::{self, Flush};
use node::route::sender::{
    Action, Destination, Event, ForwardEvent, Forwarded, Listen, NodeView, Purpose, Route,
    SentRequest,
};
use node::route::split::{BatchSplit, SplitAction};
use raftstore::Status;
use state_machine::Call;
use state_machine::Outcome;
use storage::ids::{FIRST_REGION, RegionId, StoreId};
use storage::proto::command::{RaftCmdResponse, Request};
use storage::proto::shard::Owner;
use storage::shard::Owners;
use transport::ForwardError;

use super::Sabotage;
use super::route::{HOLD, Sender, SimRoute, reported};
use super::serve;
use super::slow_path::SimReplica;
use super::store::Store;

impl NodeView for Store {
    type Route = SimRoute;

    fn id(&self) -> StoreId {
        self.id
    }

    fn now_ns(&self) -> u64 {
        self.now().monotonic_ns
    }

    fn election_hold(&self) -> Duration {
        HOLD
    }

    fn was_removed(&self) -> bool {
        false
    }

    fn owners(&self) -> Arc<Owners> {
        Arc::clone(&self.owners.borrow())
    }

    fn learn(&self, reported: &[Owner]) {
        if self.owners.borrow().lacks(reported) {
            Arc::make_mut(&mut self.owners.borrow_mut()).learn(reported);
        }
    }

    fn is_sharded(&self) -> bool {
        self.root().is_sharded()
    }

    fn may_cross_regions(&self) -> bool {
        true
    }

    fn may_stray(&self, script: Call<'_>) -> bool {
        !state_machine::have_one_hash_tag(script.keys())
            && !keeps_to_declared_keys(script.args[1], false)
    }

    fn learn_batch(&self, batch: u64) -> u64 {
        match self.breaks(Sabotage::ReadInPart) {
            true => u64::MAX,
            false => self.coordinator.learn_batch(batch, || self.now_ns()),
        }
    }

    fn status(&self, route: &SimRoute) -> Option<Status> {
        let own = self.inspect(route.region(), |it| it.peer().status());
        own.filter(|_| route.remote().is_none())
    }

    /// The route to a Region. A placed replica that is joining, is leaving or has no keys is used only if it leads.
    fn route(&self, region: RegionId) -> Option<SimRoute> {
        let root = self.root();
        let placement = root.map().placement(region);
        let is_witness = self
            .machine(region)
            .is_some_and(|it| it.memory_only().is_witness());
        let is_taken =
            placement.is_none_or(|it| !is_witness && it.taken().any(|store| store == self.id));
        let own = self.inspect(region, SimRoute::of);
        own.filter(|_| is_taken || self.leads(region))
            .or_else(|| placement.map(|_| SimRoute::Remote(self.remote(region))))
    }
}

impl Store {
    /// Runs a client's batch.
    pub(super) async fn run(self: &Rc<Self>, batch: &CommandBatch) -> RouteResult {
        if !self.root().is_sharded() {
            match self.run_in(FIRST_REGION, batch).await {
                Err(Failure::Elsewhere) => {}
                answer => return answer,
            }
        }
        let mut split = BatchSplit::new(batch, self.scene.any(0..4) == 0, &**self);
        loop {
            match split.next(&**self) {
                SplitAction::Done(response) => return Ok(response),
                SplitAction::WaitForOwners(delay) => self.wait_for_owners(delay).await,
                SplitAction::Parts(mut parts) => {
                    let committed = |region| Some(self.status(&self.route(region)?)?.applied_index);
                    parts.iter_mut().for_each(|part| part.begin(committed));
                    let run = parts
                        .iter()
                        .map(|part| self.run_in(part.region, &part.batch));
                    for (part, answer) in parts.iter().zip(join_all(run).await) {
                        split.answer(&part.items, answer);
                    }
                }
                SplitAction::Everywhere(Cover::Flush, part) => {
                    split.answer(&part.items, self.flush(&part.batch).await)
                }
                SplitAction::Everywhere(..) | SplitAction::Catalog(_) => {
                    unreachable!("all other commands of these clients have keys")
                }
            }
        }
    }

    async fn flush(self: &Rc<Self>, batch: &CommandBatch) -> RouteResult {
        let mut flush = Flush::new(batch, &**self);
        let is_careless = self.breaks(Sabotage::FlushWhileSlotsMove);
        loop {
            match flush.next(&**self) {
                flush::FlushAction::Done(reply) => return Ok(response_of(reply)),
                flush::FlushAction::WaitForOwners(delay) => self.wait_for_owners(delay).await,
                flush::FlushAction::ShardCommand(..) if is_careless => {
                    flush.answer_shard_command(Ok(Default::default()))
                }
                flush::FlushAction::ShardCommand(region, action) => {
                    let outcome = self.propose_shard_command(region, *action, 0).await;
                    flush.answer_shard_command(outcome.ok_or(failure::AGAIN));
                }
                flush::FlushAction::Parts(parts) => {
                    let run = parts.iter().map(async |part| {
                        let mut part = part.clone();
                        if is_careless {
                            (part.request.slots, part.request.names_all_slots) =
                                (Vec::new(), false);
                        }
                        self.run_in(RegionId(part.request.region), &part).await
                    });
                    for (part, answer) in parts.iter().zip(join_all(run).await) {
                        flush.answer_part(part, answer);
                    }
                }
            }
        }
    }

    /// Runs a batch at the leader of one Region.
    async fn run_in(self: &Rc<Self>, region: RegionId, batch: &CommandBatch) -> RouteResult {
        let (purpose, to) = (
            Purpose::Commands(Reads::Leader),
            Destination::Region(region),
        );
        self.send(&mut self.sender(batch.clone(), purpose, to), None)
            .await
    }

    /// Puts the server's own request into a Region's log.
    pub(super) async fn log_in(self: &Rc<Self>, region: RegionId, request: Request) -> RouteResult {
        let (batch, to) = (CommandBatch::admin(request), Destination::Region(region));
        self.send(&mut self.sender(batch, Purpose::Internal, to), None)
            .await
    }

    pub(super) fn sender(&self, batch: CommandBatch, purpose: Purpose, to: Destination) -> Sender {
        Sender::new(Cow::Owned(batch), purpose, to, self)
    }

    /// Drives a request to its result. For a blocked client, `released_ns` is the simulated time at which it is released.
    pub(super) async fn send(
        self: &Rc<Self>,
        sender: &mut Sender,
        released_ns: Option<u64>,
    ) -> RouteResult {
        let mut event = Event::Ready;
        loop {
            event = match sender.handle(event, &**self) {
                Action::Prepare => {
                    // The checker of cuts reads from the log when a request was sent.
                    sender.request_mut().client = self.scene.tasks.time_ns();
                    match self.read_as_follower(sender).await {
                        Some(response) => Event::Answer(Ok(response)),
                        None => Event::Ready,
                    }
                }
                Action::RunHere if sender.batch().request.crosses_regions => {
                    Event::Answer(self.coordinator.run_request(sender.batch().clone()).await)
                }
                Action::RunHere => {
                    let mut batch = sender.batch().clone();
                    batch.request.waiting =
                        released_ns.map(|_| sender.blocked_times(&**self).to_message());
                    let served = self.serve(sender.route().region(), batch, released_ns);
                    Event::Answer(served.await.map_err(Failure::from))
                }
                Action::Forward(attempt, request) => {
                    let properties = sender.batch().properties;
                    Event::Answer(
                        self.forward(
                            attempt,
                            CommandBatch {
                                request,
                                properties,
                            },
                            released_ns,
                        )
                        .await,
                    )
                }
                Action::WaitForLeader(tried, delay) => {
                    let route = sender.route();
                    self.find_leader(route);
                    let changed = self.until(|| self.leader_on(route) != tried);
                    self.scene.tasks.timeout(delay, changed).await;
                    Event::Ready
                }
                Action::WaitForOwners(delay) => {
                    self.wait_for_owners(delay).await;
                    Event::Ready
                }
                Action::WaitForUnpause(_) => unreachable!("no client of this world pauses"),
                Action::Done(answer) => return answer,
            };
        }
    }

    /// Answers reads from this node's replica, if it follows. `None` if they must go to the leader.
    async fn read_as_follower(self: &Rc<Self>, sender: &Sender) -> Option<RaftCmdResponse> {
        let (route, batch) = (sender.route(), sender.batch());
        let is_tried = route.remote().is_none() && !sender.is_retry();
        let follows = is_tried && !self.leads(route.region());
        let follower = SimReplica::of(self, route.region())
            .filter(|it| follows && follower_reads::may_read(it, batch))?;
        let replies = follower_reads::read(&follower, &batch.request).await?;
        Some(serve::response(follower.machine(), &batch.request, replies))
    }

    async fn forward(
        self: &Rc<Self>,
        mut attempt: Forwarded<SimRoute>,
        batch: CommandBatch,
        released_ns: Option<u64>,
    ) -> RouteResult {
        let (region, leader) = (attempt.sent.route.region(), attempt.sent.leader);
        // The link of a blocked client may break at any time, without the leader noticing.
        let limit = released_ns.map_or(self.silence(), |_| {
            Duration::from_millis(self.scene.any(20..1_000))
        });
        let on_the_way = Rc::new(());
        let arrival = Rc::downgrade(&on_the_way);
        let answer = async {
            let served = self.call_within(limit, leader, async move |leader| {
                drop(on_the_way);
                if batch.request.crosses_regions {
                    return Ok(leader.coordinator.run_request(batch).await?);
                }
                let served = leader.serve(region, batch, None).await;
                served.map_err(failure::to_forward_error)
            });
            let served = served.await.flatten();
            Ok(served.map_err(|error| reported(error, self.scene.options.sabotage))?)
        };
        let has_arrived = move || arrival.strong_count() == 0;
        let answer = self
            .drive_forwarded(&mut attempt, answer, released_ns, &has_arrived)
            .await;
        if attempt.is_unresolved() {
            // The server would put the element back. For the checker the outcome stays unknown.
            self.spawn(async move |store| {
                store
                    .drive_forwarded(&mut attempt, pending(), None, &has_arrived)
                    .await
            });
        }
        answer
    }

    /// Drives a forwarded attempt to its end. As on a real link, a dismissal never overtakes its request: it waits for `has_arrived`.
    async fn drive_forwarded(
        &self,
        attempt: &mut Forwarded<SimRoute>,
        answer: impl Future<Output = RouteResult>,
        released_ns: Option<u64>,
        has_arrived: &impl Fn() -> bool,
    ) -> RouteResult {
        let (mut answer, sent) = (pin!(answer), attempt.sent.clone());
        let mut renewal = pin!(self.scene.rest_ms(100..1_000));
        let is_replaced = || match sent.route.remote() {
            Some(remote) => remote.leadership().term > sent.term,
            None => self
                .leader_on(&sent.route)
                .is_some_and(|it| it != sent.leader),
        };
        loop {
            let (listen, tasks) = (attempt.listen(self), &self.scene.tasks);
            let event = tokio::select! {
                biased;
                answer = &mut answer, if listen.answer => ForwardEvent::Answer(answer),
                outcome = attempt.next_outcome(), if listen.own_log => ForwardEvent::Outcome(match outcome {
                    Outcome::Unknown if self.breaks(Sabotage::KeepPendingRequests) => Outcome::Lost,
                    outcome => outcome,
                }),
                () = self.until(is_replaced), if listen.successor => ForwardEvent::Successor,
                () = tasks.sleep_until(released_ns), if listen.release => ForwardEvent::Released,
                () = &mut renewal, if listen.renewal => ForwardEvent::Renewal,
                Some(event) = self.ask_replicas(&sent, &listen) => event,
                Some(event) = self.dismiss(&sent, &listen, has_arrived) => event,
                () = self.pass_barrier(sent.route.region()), if listen.barrier => ForwardEvent::Barrier,
                () = tasks.sleep(listen.timeout.unwrap_or_default()), if listen.timeout.is_some() => ForwardEvent::Timeout,
            };
            if let Some(answer) = attempt.handle(event, self).break_value() {
                return answer;
            }
        }
    }

    async fn ask_replicas(
        &self,
        sent: &SentRequest<SimRoute>,
        listen: &Listen,
    ) -> Option<ForwardEvent> {
        let outcome = self.ask_for_outcome(sent.route.region(), listen.replicas?);
        Some(ForwardEvent::Outcome(outcome.await))
    }

    async fn dismiss(
        &self,
        sent: &SentRequest<SimRoute>,
        listen: &Listen,
        has_arrived: &impl Fn() -> bool,
    ) -> Option<ForwardEvent> {
        let (region, origin) = (sent.route.region(), sent.origin?);
        self.scene.tasks.sleep(listen.dismissal?).await;
        if !listen.answer && self.breaks(Sabotage::SkipDismissal) {
            return Some(ForwardEvent::Dismissed(true));
        }
        while !has_arrived() {
            self.scene.rest_ms(1..10).await;
        }
        let dismissed = self.call(sent.leader, async move |leader| {
            leader.machine(region)?.waits().dismiss(&origin).await;
            Some(())
        });
        let is_dismissed = dismissed.await.is_ok();
        if !is_dismissed {
            self.find_leader(&sent.route);
        }
        Some(ForwardEvent::Dismissed(is_dismissed))
    }

    async fn pass_barrier(&self, region: RegionId) {
        while self.barrier(region).await.is_err() {
            self.scene.rest_ms(5..30).await;
        }
    }

    /// The leader that this node knows by now.
    fn leader_on(&self, route: &SimRoute) -> Option<StoreId> {
        match route.remote() {
            Some(remote) => remote.leadership().leader,
            None => self.inspect(route.region(), |it| it.peer().leader_store())?,
        }
    }

    async fn wait_for_owners(&self, delay: Duration) {
        self.scene.summary.borrow_mut().rerouted += 1;
        self.scene.tasks.sleep(delay).await;
    }

    /// A connection is given up after this silence. Under load it is short, so that late requests arrive after it.
    fn silence(&self) -> Duration {
        let is_short = self.scene.options.may_shard || self.scene.has_load.get();
        Duration::from_millis(if is_short { 200 } else { 1_000 })
    }

    /// Runs `work` in another node's process. The question or the answer may be late, or lost.
    pub(super) async fn call<F: Future + 'static>(
        &self,
        to: StoreId,
        work: impl FnOnce(Rc<Self>) -> F + 'static,
    ) -> Result<F::Output, ForwardError> {
        self.call_within(self.silence(), to, work).await
    }

    async fn call_within<F: Future + 'static>(
        &self,
        limit: Duration,
        to: StoreId,
        work: impl FnOnce(Rc<Self>) -> F + 'static,
    ) -> Result<F::Output, ForwardError> {
        let (scene, from) = (&self.scene, self.id);
        let other = scene
            .store(to)
            .filter(|it| {
                !scene.network.borrow().is_cut(from, to) && it.is_foreign() == self.is_foreign()
            })
            .ok_or(ForwardError::NotSent)?;
        let done = other.spawn(async move |other| {
            other.scene.travel(from, to).await?;
            Some(work(other).await)
        });
        let answer = async {
            let answer = done.await.ok()??;
            scene.travel(to, from).await.map(|()| answer)
        };
        let answer = scene.tasks.timeout(limit, answer).await;
        answer.flatten().ok_or(ForwardError::Unknown)
    }
}
