//! The server's driver of a [`RequestSender`]: sockets, timers and replicas. It decides nothing.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use base::session::Reads;
use futures_util::future::{BoxFuture, OptionFuture};
use raftstore::Status;
use raftstore::clock::monotonic_ns;
use state_machine::RequestKind;
use state_machine::{Call, framing};
use storage::ids::{FIRST_REGION, RegionId, StoreId};
use storage::proto::command::Request;
use storage::proto::shard::Owner;
use storage::proto::store::Pause;
use storage::shard::Owners;
use tokio::time::{sleep, timeout};
use transport::{ForwardResult, Transport};

use super::sender::{
    Action, Destination, Event, ForwardEvent, Forwarded, LeaderRetry, Listen, NodeView, Purpose,
    RequestSender, Route, SentRequest,
};
use super::{Regions, RouteResult, Target, wait};
use crate::region::Region;
use crate::region::batch::{self, CommandBatch};
use crate::region::failure::{AGAIN, Failure, Refusal};
use crate::store::{StopMode, pause};

/// The delay between two attempts of a write while the pause is over by this node's clock, but not yet by the leader's.
const PAUSE_RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// The delay after a failed read barrier.
const BARRIER_RETRY_INTERVAL: Duration = Duration::from_millis(25);

pub(super) type Sender<'s> = RequestSender<'s, Target>;

impl NodeView for Regions {
    type Route = Target;

    fn id(&self) -> StoreId {
        self.store.id
    }

    fn now_ns(&self) -> u64 {
        monotonic_ns()
    }

    fn election_hold(&self) -> Duration {
        self.store.election_hold()
    }

    fn was_removed(&self) -> bool {
        Self::was_removed(self)
    }

    fn owners(&self) -> Arc<Owners> {
        Self::owners(self)
    }

    fn learn(&self, owners: &[Owner]) {
        Self::learn(self, owners);
    }

    fn is_sharded(&self) -> bool {
        Self::is_sharded(self)
    }

    fn may_cross_regions(&self) -> bool {
        !self.store.cluster_enabled && !self.root.has_primary()
    }

    fn may_stray(&self, script: Call<'_>) -> bool {
        self.may_cross_regions() && !self.keeps_to_its_slot(script)
    }

    fn may_be_undone(&self, script: Call<'_>) -> bool {
        self.is_in_doubt(script)
    }

    fn note_script_run(&self, script: Call<'_>, was_undone: bool) {
        self.note_run(script, was_undone);
    }

    fn learn_batch(&self, batch: u64) -> u64 {
        self.coordinator.learn_batch(batch, monotonic_ns)
    }

    fn status(&self, route: &Target) -> Option<Status> {
        route.replica().map(|region| region.status())
    }

    fn route(&self, region: RegionId) -> Option<Target> {
        match region == FIRST_REGION && !self.is_sharded() {
            true => Some(self.to_root.clone()),
            false => self.target(region),
        }
    }
}

impl Regions {
    /// Drives a client's commands to their result.
    pub(super) async fn send_commands(&self, sender: &mut Sender<'_>, reads: Reads) -> RouteResult {
        let mut event = Event::Ready;
        loop {
            event = match sender.handle(event, self) {
                Action::Prepare if sender.is_retry() => Event::Ready,
                Action::Prepare => self
                    .prepare(sender, reads)
                    .await
                    .unwrap_or_else(|failure| Event::Answer(Err(failure))),
                Action::RunHere if sender.batch().request.crosses_regions => {
                    self.track_remote_reads(sender);
                    let answer = Box::pin(self.coordinate_here(sender)).await;
                    self.track_remote_reads(sender);
                    Event::Answer(answer)
                }
                Action::RunHere => Event::Answer(run_here(sender).await),
                Action::Forward(mut attempt, request) => {
                    // Track the keys before the read, or a change could be missed. And after it: an older change may have untracked them.
                    self.track_remote_reads(sender);
                    let answer = self.forward(&mut attempt, request, Transport::forward_gathered);
                    let answer = answer.await;
                    if pops_across(sender.batch()) {
                        self.put_back_if_unknown(
                            attempt,
                            || sender.batch().request.clone(),
                            &answer,
                        );
                    }
                    self.track_remote_reads(sender);
                    Event::Answer(answer)
                }
                Action::Done(answer) => {
                    if sender.batch().request.tracks_reads && sender.batch().request.crosses_regions
                    {
                        self.invalidate_undeclared_reads(&sender.batch().request, &answer);
                    }
                    return answer;
                }
                wait => Box::pin(self.delay(wait, sender)).await,
            };
        }
    }

    /// Runs cross-Region transactions while this node leads the coordinator.
    async fn coordinate_here(&self, sender: &Sender<'_>) -> RouteResult {
        let batch = sender.batch();
        if !pops_across(batch) {
            return self.coordinator.run_request(batch.clone()).await;
        }
        let (mut attempt, request) = sender.bind_here(self)?;
        let bound = CommandBatch { request, ..*batch };
        let answer = self.coordinator.run_request(bound).await;
        let answer = self.ask_log_if_unknown(&mut attempt, answer).await;
        self.put_back_if_unknown(attempt, || batch.request.clone(), &answer);
        answer
    }

    /// Puts a request without data commands into a Region's log. Boxed, so that the crates above do not compile it again.
    pub(super) fn send_internal(
        &self,
        region: RegionId,
        mut request: Request,
    ) -> BoxFuture<'_, RouteResult> {
        if region != FIRST_REGION {
            request.region = region.get();
        }
        let needs_floor = RequestKind::of(&request).needs_floor();
        let (batch, to) = (CommandBatch::admin(request), Destination::Region(region));
        let mut sender = Sender::new(Cow::Owned(batch), Purpose::Internal, to, self);
        Box::pin(async move {
            if needs_floor {
                self.until_floor().await?;
            }
            let mut event = Event::Ready;
            loop {
                event = match sender.handle(event, self) {
                    Action::Prepare => Event::Ready,
                    Action::RunHere => {
                        let proposed = replica_of(&sender).propose(sender.batch().request.clone());
                        Event::Answer(proposed.await.map_err(Failure::from))
                    }
                    Action::Forward(mut attempt, request) => Event::Answer(
                        self.forward(&mut attempt, request, Transport::forward)
                            .await,
                    ),
                    Action::Done(answer) => return answer,
                    wait => self.delay(wait, &sender).await,
                };
            }
        })
    }

    /// Repeats a question until a Region's leader answers it, for `election-hold-ms` at most. The question must be safe to ask twice.
    /// [`Failure::Elsewhere`] if the Region has another route by now.
    pub(crate) async fn retry_at_leader<T, F: Future<Output = Result<T, Failure>>>(
        &self,
        target: &Target,
        attempt: impl Fn(Option<StoreId>) -> F,
    ) -> Result<T, Failure> {
        let mut retry = LeaderRetry::default();
        loop {
            let leader = target.leader();
            retry.begin(leader.is_some() || target.remote().is_some(), self);
            let failure = match attempt(leader).await {
                Ok(response) => return Ok(response),
                Err(failure) => failure,
            };
            if self.is_outdated(target) {
                return Err(Failure::Elsewhere);
            }
            let delay = retry.fail(failure, true, self)?;
            self.wait_for_leader(target, leader, delay).await;
        }
    }

    /// Answers reads from this node's replica, or brings the Region what a script or a transaction needs. Usually there is nothing
    /// to do, so each step is boxed.
    #[inline]
    async fn prepare(&self, sender: &mut Sender<'_>, reads: Reads) -> Result<Event, Failure> {
        let (target, batch) = (sender.route(), sender.batch());
        let (request, properties) = (&batch.request, batch.properties);
        let is_addressed = request.region != 0;
        if is_addressed && (properties.runs_script || properties.finds_scripts) {
            let brought = Box::pin(self.bring_scripts(target, request)).await;
            // SCRIPT EXISTS answers without the Regions that are down.
            if properties.runs_script {
                brought?;
            }
        }
        if let (Reads::Stale(bound), Target::Replica(region)) = (reads, target)
            && batch.reads_only()
            && !request.crosses_regions
            && !region.has_lease()
            && !region.is_witness()
        {
            // A part of a divided read must not be older than the transactions that its other parts may show.
            let since_ns = match request.known_batch {
                0 => 0,
                _ => self.coordinator.learned_ns(),
            };
            let replies = Box::pin(region.read_stale(request, bound, since_ns)).await;
            let replies = replies.ok_or(Failure::Refused(Refusal::TooStale(bound)))??;
            return Ok(Event::Answer(
                Ok(region.response_to_reads(request, replies)),
            ));
        }
        if let Some(region) = target.replica().filter(|it| it.may_read_as_follower(batch))
            && let Some(replies) = Box::pin(region.read_as_follower(batch)).await
        {
            return Ok(Event::Answer(
                Ok(region.response_to_reads(request, replies)),
            ));
        }
        if is_addressed && may_publish(batch) {
            let after = self.root.events().newest_of_all().numbers();
            if !after.is_empty() {
                sender.request_mut().after = after;
            }
        }
        Ok(Event::Ready)
    }

    /// Sends a request to the leader with `send`, and drives the attempt to its end.
    pub(super) async fn forward<'s, F: Future<Output = ForwardResult>>(
        &'s self,
        attempt: &mut Forwarded<Target>,
        request: Request,
        send: fn(&'s Transport, StoreId, Request) -> F,
    ) -> RouteResult {
        if attempt.sent.origin.is_some() && batch::may_be_too_long(&request) {
            // It would not fit a frame.
            Box::pin(batch::check_length(&request)).await?;
        }
        let answer = send(
            self.store.transport().ok_or(AGAIN)?,
            attempt.sent.leader,
            request,
        );
        self.drive(
            attempt,
            answer,
            std::future::pending(),
            std::future::pending(),
        )
        .await
    }

    /// Drives a forwarded attempt to its end. Only a blocked client is ever `released`, or due for a `renewal`.
    pub(super) async fn drive(
        &self,
        attempt: &mut Forwarded<Target>,
        answer: impl Future<Output = ForwardResult>,
        released: impl Future<Output = ()>,
        renewal: impl Future<Output = ()>,
    ) -> RouteResult {
        let (mut answer, mut released, mut renewal) = (pin!(answer), pin!(released), pin!(renewal));
        let (sent, mut question, mut asked) = (attempt.sent.clone(), None, None);
        loop {
            let listen = attempt.listen(self);
            // Other events must not cancel a question whose answer is on its way.
            if std::mem::replace(&mut question, listen.replicas) != question {
                let ask = |(remote, question)| Box::pin(self.ask_for_outcome(remote, question));
                asked = sent.route.remote().map(Arc::as_ref).zip(question).map(ask);
            }
            let has_rare = !listen.answer || listen.dismissal.is_some();
            let event = tokio::select! {
                biased;
                answer = &mut answer, if listen.answer => ForwardEvent::Answer(answer.map_err(Failure::from)),
                outcome = attempt.next_outcome(), if listen.own_log => ForwardEvent::Outcome(outcome),
                Some(outcome) = OptionFuture::from(asked.as_mut()) => ForwardEvent::Outcome(outcome),
                () = sent.route.until_replaced(sent.leader, sent.term), if listen.successor => ForwardEvent::Successor,
                () = &mut released, if listen.release => ForwardEvent::Released,
                () = &mut renewal, if listen.renewal => ForwardEvent::Renewal,
                // Boxed, so that the future of the usual attempt stays small.
                event = async { Box::pin(self.next_rare_event(&sent, &listen)).await }, if has_rare => event,
            };
            if let Some(answer) = attempt.handle(event, self).break_value() {
                if answer.as_ref().is_ok_and(|it| it.elsewhere.is_some()) && !self.is_sharded() {
                    Box::pin(self.catch_up_with_sharding()).await?;
                }
                return answer;
            }
        }
    }

    /// Waits for a barrier, a dismissal or a timeout. Few attempts need them.
    async fn next_rare_event(&self, sent: &SentRequest<Target>, listen: &Listen) -> ForwardEvent {
        let target = &sent.route;
        let barrier = async {
            let region = target.replica().filter(|_| listen.barrier)?;
            while region.barrier().await.is_err() {
                sleep(BARRIER_RETRY_INTERVAL).await;
            }
            Some(ForwardEvent::Barrier)
        };
        let dismissed = async {
            let delay = listen.dismissal?;
            if !delay.is_zero() {
                sleep(delay).await;
            }
            Some(ForwardEvent::Dismissed(self.dismiss(sent).await))
        };
        tokio::select! {
            biased;
            Some(event) = barrier => event,
            Some(event) = dismissed => event,
            () = sleep(listen.timeout.unwrap_or(Duration::MAX)) => ForwardEvent::Timeout,
        }
    }

    /// Carries out one of the actions that only wait.
    pub(super) async fn delay(&self, action: Action<Target>, sender: &Sender<'_>) -> Event {
        match action {
            Action::WaitForLeader(tried, delay) => {
                self.wait_for_leader(sender.route(), tried, delay).await
            }
            Action::WaitForOwners(delay) => self.wait_for_owners(delay).await,
            Action::WaitForUnpause(met) if !self.wait_for_unpause(&met).await => {
                return Event::Answer(Err(Failure::Refused(Refusal::Stopping)));
            }
            Action::WaitForUnpause(_) => {}
            _ => unreachable!("the caller carries out the other actions"),
        }
        Event::Ready
    }

    async fn wait_for_leader(&self, target: &Target, tried: Option<StoreId>, delay: Duration) {
        let mut changes = self.subscribe();
        if self.is_outdated(target) {
            return;
        }
        self.find_leader(target);
        tokio::select! {
            () = target.until_other_leader(tried) => {}
            _ = changes.changed(), if target.id() != FIRST_REGION => {}
            () = sleep(delay) => {}
        }
    }

    /// Ready when this node's Regions or the owners of the slots change, or after `delay`.
    pub(super) async fn wait_for_owners(&self, delay: Duration) {
        if !delay.is_zero() {
            let _ = timeout(delay, self.subscribe().changed()).await;
        }
    }

    /// False if this node stops before the pause ends.
    async fn wait_for_unpause(&self, met: &Pause) -> bool {
        pause::learn(&self.store, met);
        let over = async {
            sleep(PAUSE_RETRY_INTERVAL).await;
            self.store.pause.all_over().await;
        };
        let mut stop = self.store.stop.subscribe();
        tokio::select! {
            () = over => true,
            _ = stop.wait_for(|stop| *stop != StopMode::No) => false,
        }
    }

    /// A key that a cross-Region script has not declared may have changed before this node hears of the read. So the client keeps no copy.
    #[cold]
    fn invalidate_undeclared_reads(&self, request: &Request, answer: &RouteResult) {
        let commands: Vec<_> = framing::iter(&request.commands).flatten().collect();
        let scripts: Vec<_> = commands
            .iter()
            .filter_map(|args| Call::find(args))
            .filter(|it| it.runs_script())
            .collect();
        if let Ok(response) = answer
            && response.elsewhere.is_none()
            && !scripts.is_empty()
        {
            let declared: BTreeSet<_> = scripts.iter().flat_map(|it| it.keys()).collect();
            let read = response
                .script_reads
                .as_ref()
                .map(|it| it.keys.iter().map(|key| &key[..]));
            let undeclared =
                read.map(|keys| Vec::from_iter(keys.filter(|key| !declared.contains(key))));
            self.store
                .tracking
                .forget(request.client, undeclared.as_deref());
        }
    }

    /// Records the keys that a tracking client reads in a remote Region, or across Regions. Of a script, those are the declared keys.
    #[inline]
    fn track_remote_reads(&self, sender: &Sender<'_>) {
        let request = &sender.batch().request;
        if !request.tracks_reads || (sender.route().replica().is_some() && !request.crosses_regions)
        {
            return;
        }
        for args in framing::iter(&request.commands).flatten() {
            if let Some(call) = Call::find(&args).filter(|it| it.is_tracked() || it.runs_script()) {
                self.store.tracking.has_read(request.client, call.keys());
            }
        }
    }
}

async fn run_here(sender: &Sender<'_>) -> RouteResult {
    let (region, batch) = (replica_of(sender), sender.batch());
    if batch.request.checks_users {
        return match region.write_checking_users(batch.clone()).await {
            Some(written) => Ok(written?),
            None => Err(Failure::unconfirmed_users()),
        };
    }
    Ok(match batch.reads_only() {
        true => region.response_to_reads(&batch.request, region.read(batch, None).await?),
        false => region.write(batch).await?,
    })
}

/// Whether a batch is the pop of a client that has blocked on keys of several slots.
#[inline]
fn pops_across(batch: &CommandBatch) -> bool {
    let request = &batch.request;
    request.crosses_regions
        && request.transaction.is_none()
        && !batch.has_several()
        && wait::takes_only_copy(request)
}

/// The replica for [`Action::RunHere`].
pub(super) fn replica_of<'s>(sender: &'s Sender<'_>) -> &'s Arc<Region> {
    let replica = sender.route().replica();
    replica.expect("only a replica runs requests")
}

/// Whether a batch may publish messages. They must not overtake earlier ones in other Regions.
pub(super) fn may_publish(batch: &CommandBatch) -> bool {
    let transaction = batch.request.transaction.as_ref();
    batch.properties.runs_script || transaction.is_some_and(|it| !it.begins)
}
