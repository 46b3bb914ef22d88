//! Blocking commands: BLPOP and related commands, XREAD and XREADGROUP with BLOCK.
//!
//! The clients of all nodes wait in one queue at the leader ([`state_machine::waits`]). So they are served in order of arrival, and a
//! client's command usually shares a log entry with the write that supplied its data. After a leader change, the client's node resends
//! the request with the time already waited. If the leader does not answer, the log shows the outcome, as for any forwarded write.
//!
//! No element is popped twice. If a client can no longer receive its element, the client's node puts it back (`put_back`). That includes
//! a client that was told that its outcome is unknown (`unknown`). Only that node knows whether the client has received the element. So if
//! the node dies, the elements that were on their way to it are lost.

mod across;
mod departure;
mod put_back;
mod trailing;
mod unknown;

use std::borrow::Cow;
use std::cell::Cell;
use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use raftstore::clock::monotonic_ns;
use storage::proto::command::{RaftCmdResponse, Request};
use tokio::time::{sleep, timeout};

pub(super) use self::departure::RemoteWaiters;
pub(super) use self::put_back::takes_only_copy;
pub use self::trailing::TrailingWrites;
use super::driver::{Sender, replica_of};
use super::sender::{Action, Event, Forwarded, Purpose, RENEWAL_INTERVAL, SentRequest};
use super::{Regions, RemoteRegion, RouteResult, Target, routed_command};
use crate::region::Served;
use crate::region::batch::CommandBatch;
use crate::region::failure::{AGAIN, Failure, Refusal};
use crate::rpc::remote::give_up;

impl Regions {
    /// Runs the only command of a batch when it finds something. `None` if that does not happen within `limit`, or before the client is
    /// `released`. The future must be polled to its end: an element that is popped for a dropped future is lost.
    ///
    /// While the version of the users is `unconfirmed`, each attempt asks the leader to check it, and may fail with
    /// `Failure::unconfirmed_users`. A wait in several Regions fails so at once.
    ///
    /// The response also has the replies of those `trailing` writes that were executed.
    pub fn wait(
        &self,
        batch: &CommandBatch,
        trailing: Option<&TrailingWrites>,
        limit: Option<Duration>,
        released: &impl AsyncFn(),
        unconfirmed: &Cell<Option<u64>>,
    ) -> impl Future<Output = Served> {
        let began_ns = monotonic_ns();
        // An `async fn` would keep its arguments twice.
        async move {
            let in_slot = async {
                let (purpose, to) = (Purpose::Blocking(limit), self.destination_of(batch)?);
                let mut sender = Sender::new(Cow::Borrowed(batch), purpose, to, self);
                self.wait_in_slot(&mut sender, trailing, released, unconfirmed)
                    .await
            };
            match in_slot.await {
                Err(Failure::Elsewhere)
                    if routed_command::slot_of_only(batch, self) == Err(Failure::Elsewhere) => {}
                served => return served,
            }
            if unconfirmed.get().is_some() {
                return Err(Failure::unconfirmed_users());
            }
            Box::pin(self.wait_across(batch, limit, began_ns, released)).await
        }
    }

    /// Drives the wait in one queue to its end.
    async fn wait_in_slot(
        &self,
        sender: &mut Sender<'_>,
        trailing: Option<&TrailingWrites>,
        released: &impl AsyncFn(),
        unconfirmed: &Cell<Option<u64>>,
    ) -> Served {
        let (mut event, mut is_first, mut permit) = (Event::Ready, true, None);
        let mut unsent = trailing;
        loop {
            ask_for_check(sender, unconfirmed.get());
            // Each step is boxed, so that the client holds only the memory of its present one.
            let step: Option<LocalBoxFuture<'_, Event>> = match sender.handle(event, self) {
                Action::Prepare => {
                    trailing.inspect(|it| it.take_back());
                    None
                }
                Action::RunHere => Some(Box::pin(
                    self.wait_here(sender, unsent.take(), released)
                        .map(Event::Answer),
                )),
                Action::Forward(attempt, mut request) => {
                    unsent.take().inspect(|it| it.add_to(&mut request));
                    let answer = self.wait_at_leader(sender, attempt, request, released);
                    Some(Box::pin(answer.map(Event::Answer)))
                }
                Action::Done(answer) => return answer.map(|it| (!it.still_waits).then_some(it)),
                wait => {
                    permit.take();
                    Some(Box::pin(self.delay(wait, sender)))
                }
            };
            if let Some(step) = step {
                event = step.await;
                continue;
            }
            if !std::mem::take(&mut is_first) && released().now_or_never().is_some() {
                return Ok(None);
            }
            permit.take();
            if let Target::Remote(_) = sender.route() {
                let left = sender.blocked_times(self).left;
                permit = tokio::select! {
                    biased;
                    permit = Box::pin(self.permit()) => Some(permit.ok_or(Failure::Refused(Refusal::NoMember))?),
                    () = Box::pin(released()) => return Ok(None),
                    () = Box::pin(sleep(left.unwrap_or(Duration::MAX))) => return Ok(None),
                };
            }
            event = Event::Ready;
        }
    }

    /// Waits in this node's queue.
    async fn wait_here(
        &self,
        sender: &Sender<'_>,
        trailing: Option<&TrailingWrites>,
        released: &impl AsyncFn(),
    ) -> RouteResult {
        let (mut attempt, mut request) = sender.bind_here(self)?;
        if !replica_of(sender).check_users(&mut request) {
            return Err(Failure::unconfirmed_users());
        }
        trailing.inspect(|it| it.add_to(&mut request));
        let (commands, released) = (request.commands.clone(), pin!(released()));
        let served = replica_of(sender).wait(
            sender.batch(),
            Box::new(request),
            sender.blocked_times(self),
            released,
        );
        let answer = served.await.map(|it| it.unwrap_or_else(still_waiting));
        let answer = Box::pin(self.ask_log_if_unknown(&mut attempt, answer)).await;
        self.put_back_if_unknown(attempt, || with_commands(sender, commands), &answer);
        answer
    }

    /// Waits in the queue of another node.
    fn wait_at_leader(
        &self,
        sender: &Sender<'_>,
        mut attempt: Forwarded<Target>,
        request: Request,
        released: &impl AsyncFn(),
    ) -> impl Future<Output = RouteResult> {
        // An `async fn` would keep room for the request, and for the attempt twice.
        let (transport, sent) = (self.store.transport(), &attempt.sent);
        let commands = request.commands.clone();
        let answer = transport.map(|it| it.forward_waiting(sent.leader, request));
        let route = sent.route.clone();
        async move {
            let (answer, released) = (answer.ok_or(AGAIN)?, pin!(released()));
            let renewal = async {
                match &route {
                    Target::Remote(remote) => Box::pin(self.until_renewal(remote)).await,
                    Target::Replica(_) => pending().await,
                }
            };
            let answer = self.drive(&mut attempt, answer, released, renewal).await;
            self.put_back_if_unknown(attempt, || with_commands(sender, commands), &answer);
            answer
        }
    }

    /// Ready when the client should be sent again: see [`RENEWAL_INTERVAL`]. New replicas are a reason too, and so is this node's removal.
    async fn until_renewal(&self, remote: &Arc<RemoteRegion>) {
        let (before, mut changes) = (remote.placement(), self.subscribe());
        let moved = async {
            let stays = || remote.placement().taken().eq(before.taken()) && !self.departs();
            while stays() && changes.changed().await.is_ok() {}
        };
        let _ = timeout(RENEWAL_INTERVAL, moved).await;
        // So the next attempt begins at a recent entry.
        let _ = Box::pin(self.confirm(remote, false)).await;
    }

    /// Asks the leader to take a blocked client out of its queue. True if it has.
    pub(super) async fn dismiss(&self, sent: &SentRequest<Target>) -> bool {
        if sent.leader == self.store.id {
            // A wait in this node's queue has ended before the log is asked.
            return true;
        }
        let dismissal = give_up(sent.route.id(), sent.origin.unwrap_or_default());
        if dismissal.call(&self.store, sent.leader).await.is_ok() {
            return true;
        }
        // Another leader ends the wait too, and its announcement may be lost.
        self.find_leader(&sent.route);
        false
    }
}

/// The sender's request with the commands that an attempt has carried.
fn with_commands(sender: &Sender<'_>, commands: Bytes) -> Request {
    Request {
        commands,
        ..sender.batch().request.clone()
    }
}

/// Makes the next attempts ask the leader to check this version of the users, or not ask.
fn ask_for_check(sender: &mut Sender<'_>, unconfirmed: Option<u64>) {
    if sender.batch().request.checks_users != unconfirmed.is_some() {
        let request = sender.request_mut();
        request.checks_users = unconfirmed.is_some();
        request.users_version = unconfirmed.unwrap_or(request.users_version);
    }
}

/// The response for a blocked client that has left the queue without an element.
pub(super) fn still_waiting() -> RaftCmdResponse {
    RaftCmdResponse {
        still_waits: true,
        ..RaftCmdResponse::default()
    }
}
