//! The leader's side of blocking commands: the clients of all nodes wait in this node's queue.

use std::ops::ControlFlow::{self, Break, Continue};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use commands::waiting::Ready;
use raftstore::clock::monotonic_ns;
use raftstore::{Error, Proposal};
use state_machine::framing;
use state_machine::waits::{self, Pop, WaitHandle, Waited};
use storage::ids::StoreId;
use storage::level::{Level, TRAILING_WRITES};
use storage::proto::command::{Lack, Origin, RaftCmdResponse, Request, RequestHeader, Waiting};
use tokio::time::{Instant, sleep_until, timeout};
use transport::ForwardError;

use super::batch::{BatchProperties, CommandBatch, response_of};
use super::failure::{AGAIN, Failure};
use super::{Region, ResponseFuture, gather, header_of, obstacle};
use crate::store::unreadable;

/// The longest wait for another node's client to leave the queue.
const DISMISSAL_LIMIT: Duration = Duration::from_secs(5);

/// How a wait ends: with the response, or `None` if nothing was found.
pub type Served = Result<Option<RaftCmdResponse>, Failure>;

/// The times of a blocked client.
#[derive(Clone, Copy)]
pub struct WaitTimes {
    /// How long the client has waited so far.
    pub waited: Duration,
    /// It has been in a queue before.
    pub goes_on: bool,
    /// How long it waits from now on; `None` is for ever.
    pub left: Option<Duration>,
}

impl WaitTimes {
    /// When the client began to wait, in milliseconds of a clock that shows `now_ns`.
    pub fn since_ms(self, now_ns: u64) -> i64 {
        (now_ns / 1_000_000) as i64 - self.waited.as_millis() as i64
    }

    /// Converts the times for forwarding.
    pub fn to_message(self) -> Waiting {
        let whole_ms = |time: Duration| time.as_millis() as u64;
        Waiting {
            waited_ms: whole_ms(self.waited),
            // 0 is for ever.
            left_ms: self.left.map_or(0, |left| whole_ms(left).max(1)),
            goes_on: self.goes_on,
        }
    }

    /// The times of a forwarded request.
    pub fn of_message(message: &Waiting) -> Self {
        Self {
            waited: Duration::from_millis(message.waited_ms),
            goes_on: message.goes_on,
            left: (message.left_ms > 0).then(|| Duration::from_millis(message.left_ms)),
        }
    }
}

impl Region {
    /// Waits in the queue of this node, which should lead, until the batch's first command finds data, times out, or the client is
    /// `released`. The future must be polled to its end: an element that is popped for a dropped future is lost.
    ///
    /// `bound` is the request of the batch, bound to the term of this attempt. It may have [trailing writes](state_machine::waits).
    pub async fn wait(
        self: &Arc<Self>,
        batch: &CommandBatch,
        bound: Box<Request>,
        wait: WaitTimes,
        released: impl Future<Output = ()>,
    ) -> Served {
        let mut leaders = self.router.subscribe_leader();
        if *leaders.borrow_and_update() != Some(self.store.id) {
            return Err(AGAIN);
        }
        // Boxed like the request, so that a waiting client holds little memory.
        let entered = Box::pin(self.enter_queue(bound, batch.properties, wait));
        let (mut waiting, at_once) = match entered.await? {
            Continue(entered) => entered,
            Break(response) => return Ok(response),
        };
        let deadline = wait.left.map(|left| Instant::now() + left);
        let lost = async {
            let mut shards = self.subscribe_shard();
            tokio::select! {
                _ = leaders.wait_for(|leader| *leader != Some(self.store.id)) => {}
                // The next attempt learns where the slot goes.
                _ = shards.wait_for(|shard| !shard.accepts(&batch.request)) => {}
            }
        };
        let (mut released, mut lost) = (pin!(released), pin!(lost));
        let (mut is_released, mut is_late, mut is_lost) = (false, false, false);
        loop {
            tokio::select! {
                biased;
                waited = waiting.ended() => return match waited {
                    Waited::Served(response) => Ok(Some(RaftCmdResponse { at_once, ..response })),
                    Waited::Left => Ok(None),
                    Waited::Lost => Err(AGAIN),
                    Waited::Unknown => Err(Failure::Unknown),
                },
                () = &mut released, if !is_released => {
                    is_released = true;
                    waiting.leave();
                }
                () = at(deadline), if !is_late => {
                    is_late = true;
                    waiting.leave();
                }
                () = &mut lost, if !is_lost => {
                    is_lost = true;
                    waiting.lose();
                }
            }
        }
    }

    /// Returns the client's place in the queue, and whether its pop is proposed at once. Breaks with the outcome if it need not wait.
    async fn enter_queue(
        self: &Arc<Self>,
        mut request: Box<Request>,
        mut properties: BatchProperties,
        wait: WaitTimes,
    ) -> Result<ControlFlow<Option<RaftCmdResponse>, (WaitHandle, bool)>, Failure> {
        let header = header_of(&mut request);
        obstacle::until_released(self, &request).await?;
        let (first, mut whole) = (framing::first(&request.commands), None);
        if first.len() < request.commands.len() {
            whole = self
                .admit_trailing_writes(&request)
                .filter(|_| !wait.goes_on);
            request.commands = first;
            properties = BatchProperties::of(&request).unwrap_or(properties);
        }
        let entered = {
            let dataset = self.memory();
            if !dataset.shard().accepts(&request) {
                return Err(Failure::Elsewhere);
            }
            if waits::is_revoked(&request, &self.store.users, &self.store.users.newest()) {
                return Ok(Break(None));
            }
            let ready = waits::ready(&dataset, self.store.time.now_ms(), &request)
                .unwrap_or_else(unreadable);
            // Only a newly arrived client gets an error. And a read needs no log entry.
            let runs_now = (ready == Ready::Wrong && !wait.goes_on)
                || (ready != Ready::Nothing && !properties.writes);
            if request.only_looks && (runs_now || ready == Ready::Something) {
                return Ok(Break(Some(RaftCmdResponse::default())));
            }
            (!runs_now).then(|| {
                request.waiting = Some(Waiting::default());
                let is_ready = ready == Ready::Something;
                let waits = self.machine.waits();
                waits.enter(
                    &dataset,
                    Request::clone(&request),
                    header.clone(),
                    wait.since_ms(monotonic_ns()),
                    is_ready,
                )
            })
        };
        let Some((waiting, pop)) = entered else {
            let batch = CommandBatch {
                request: *request,
                properties,
            };
            let response = Box::pin(self.run_now(batch, header)).await?;
            // If nothing was found, another client was faster.
            let found = !waits::is_nothing(&response.replies);
            return found.then_some(Break(Some(response))).ok_or(AGAIN);
        };
        let at_once = pop.is_some() && !wait.goes_on;
        if let Some(mut pop) = pop {
            if let Some(whole) = whole {
                (pop.request.commands, properties) = whole;
            }
            self.propose_pop(properties, pop);
        }
        Ok(Continue((waiting, at_once)))
    }

    /// All commands of a request with trailing writes, and their properties. `None` if the blocking command must run alone, because they
    /// might delay it, fail, or overtake a blocked client.
    fn admit_trailing_writes(
        self: &Arc<Self>,
        request: &Request,
    ) -> Option<(Bytes, BatchProperties)> {
        let (properties, users) = (BatchProperties::of(request).ok()?, &self.store.users);
        let is_admitted = self
            .machine
            .has_level(TRAILING_WRITES.max(Level(request.needs_level)))
            && self.lack() == Lack::Nothing
            && obstacle::may_propose(self, properties, request)
            && !waits::is_revoked(request, users, &users.newest())
            && !self.machine.waits().compete_with_trailing_writes(request);
        is_admitted.then(|| (request.commands.clone(), properties))
    }

    /// Removes another node's client from the queue. Ready when it has left.
    pub async fn dismiss(&self, origin: Origin) -> Result<(), ForwardError> {
        let gone = timeout(DISMISSAL_LIMIT, self.machine.waits().dismiss(&origin)).await;
        gone.map_err(|_| ForwardError::Busy)
    }

    /// Ends the waits of another node's clients: an element that was popped for them now might never arrive.
    pub fn send_back(&self, store: StoreId) {
        let waits = Arc::clone(self.machine.waits());
        // Runs after the requests that have already arrived, as in `dismiss`.
        self.store
            .background
            .spawn(async move { waits.send_back(store) });
    }

    /// Runs a command that need not wait, like an ordinary command.
    async fn run_now(
        self: &Arc<Self>,
        mut batch: CommandBatch,
        header: Option<Box<RequestHeader>>,
    ) -> Result<RaftCmdResponse, Error> {
        batch.request.waiting = None;
        if batch.reads_only() {
            return self.read(&batch, None).await.map(response_of);
        }
        let proposal = |callback| Proposal::new(header, batch.request, callback);
        let submit = |callback| self.submit(batch.properties, proposal(callback));
        ResponseFuture::of(Error::StaleCommand, submit).await
    }

    /// Proposes a blocked client's pop. The client stays in the queue meanwhile, and cannot leave.
    fn propose_pop(self: &Arc<Self>, properties: BatchProperties, pop: Pop) {
        let proposal = Proposal::of_pop(pop, self.machine.waits());
        let origin = proposal.request.origin.as_deref();
        let is_own = origin.is_some_and(|it| it.store_id == self.store.id.get());
        if is_own && obstacle::may_propose(self, properties, &proposal.request) {
            // The client belongs to this thread, so its pop shares an entry with other writes.
            gather::propose(&self.router, proposal, properties.commands);
        } else {
            self.submit(properties, proposal);
        }
    }
}

/// Ready at the deadline, if there is one.
async fn at(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

/// Proposes the pops of blocked clients for which entries have brought data. Runs as long as the Region.
///
/// The pops follow their entry at once, without admission, because the reply to its write waits for them.
pub(super) async fn serve_due(region: Arc<Region>) {
    let waits = region.machine.waits();
    loop {
        let due = waits
            .take_due(|| region.memory(), || region.store.time.now_ms())
            .await;
        let due = due.unwrap_or_else(unreadable);
        let proposals = due.into_iter().map(|pop| Proposal::of_pop(pop, waits));
        region.router.propose_all(proposals.collect());
    }
}
