//! Calls between nodes, about state that is not in the log. Each question carries the type of its answer.
//!
//! A [`Method`] is a kind of question. The caller makes an [`Rpc`] of it, and sends that to one node, to several, or to a Region's leader
//! (`Regions::ask_leader_of`). The other node answers through the same method, so both ends agree on the type.
//!
//! **A new kind** is a field of the `oneof` in `storage/proto/remote.proto`, and a row in [`remote`]. `Request` gets no further marks.
//! [`marks`] has the older kinds, whose bytes must stay.

pub mod marks;
pub mod remote;

use std::time::Duration;

use bytes::BytesMut;
use futures_util::future::join_all;
use state_machine::framing;
use storage::ids::StoreId;
use storage::proto::command::{RaftCmdResponse, Request};
use tokio::time::{Instant, sleep, sleep_until};
use transport::ForwardError;

use crate::store::Store;

/// How long a call without a timeout waits for a node that gives no sign of life.
pub const SILENCE_LIMIT: Duration = Duration::from_millis(1_100);

/// The time between two checks of that node's link, after [`SILENCE_LIMIT`].
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Why a node has not answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoAnswer {
    /// It could not be reached, or did not answer in time: it may have got the question, or not.
    Silent,
    /// Its version does not know such questions.
    Older,
}

/// The answer of one of several nodes.
pub type Answer<R> = Result<R, NoAnswer>;

/// How a change still reaches a node that does not confirm it.
#[derive(Clone, Copy)]
pub enum Fallback {
    /// Its lease ends within this time, and the change waits for that. Then the node asks the leader before its next data command.
    Lease(Duration),
    /// The change waits this long at most. The node gets it from the log later.
    Log(Duration),
}

/// A kind of question, whose answer is an `R`.
pub struct Method<R> {
    /// Marks a request as this kind, sent by the given node.
    mark: fn(&mut Request, StoreId),
    encode: fn(R) -> RaftCmdResponse,
    decode: fn(RaftCmdResponse) -> Result<R, ForwardError>,
}

impl<R> Method<R> {
    /// A question of this kind.
    pub fn with(self, request: Request) -> Rpc<R> {
        Rpc {
            method: self,
            request,
        }
    }

    /// Encodes the answer.
    pub fn respond(&self, answer: R) -> RaftCmdResponse {
        (self.encode)(answer)
    }
}

/// A question whose answer is an `R`.
pub struct Rpc<R> {
    method: Method<R>,
    request: Request,
}

impl<R> Rpc<R> {
    /// Asks one node, once. An answer that does not decode counts as a refusal.
    pub async fn call(&self, store: &Store, to: StoreId) -> Result<R, ForwardError> {
        let transport = store.transport().ok_or(ForwardError::NotSent)?;
        (self.method.decode)(transport.forward(to, self.request(store.id)).await?)
    }

    /// [`Self::call`] on an I/O thread: see [`transport::Transport::forward_gathered`].
    pub async fn call_gathered(&self, store: &Store, to: StoreId) -> Result<R, ForwardError> {
        let transport = store.transport().ok_or(ForwardError::NotSent)?;
        let response = transport.forward_gathered(to, self.request(store.id));
        (self.method.decode)(response.await?)
    }

    /// Asks these nodes at the same time. A node that exceeds `timeout` counts as silent. Without a timeout, waits for slow but live nodes.
    pub async fn call_each(
        &self,
        store: &Store,
        to: &[StoreId],
        timeout: Option<Duration>,
    ) -> Vec<(StoreId, Answer<R>)> {
        let call = |to| async move {
            tokio::select! {
                biased;
                result = self.call(store, to) => (to, result.map_err(NoAnswer::from)),
                () = until_silent(store, to, timeout) => (to, Err(NoAnswer::Silent)),
            }
        };
        join_all(to.iter().copied().map(call)).await
    }

    /// Announces a committed change. A node answers once it is in force there. Waits until each has answered or `fallback` covers it.
    pub async fn until_all_have(&self, store: &Store, fallback: Fallback) {
        let (Fallback::Lease(timeout) | Fallback::Log(timeout)) = fallback;
        let deadline = Instant::now() + timeout;
        let answers = self.call_each(store, &store.others(), Some(timeout)).await;
        if matches!(fallback, Fallback::Lease(_)) && answers.iter().any(|(_, it)| it.is_err()) {
            sleep_until(deadline).await;
        }
    }

    /// The request as the node `from` sends it.
    pub(crate) fn request(&self, from: StoreId) -> Request {
        let mut request = self.request.clone();
        (self.method.mark)(&mut request, from);
        request
    }
}

/// Builds a request with these commands. The first must not be a data command, so that a version without the mark refuses it.
pub fn commands(commands: &[&[&[u8]]]) -> Request {
    let mut out = BytesMut::new();
    commands
        .iter()
        .for_each(|args| framing::push(&mut out, args));
    Request {
        commands: out.freeze(),
        ..Request::default()
    }
}

async fn until_silent(store: &Store, to: StoreId, timeout: Option<Duration>) {
    sleep(timeout.unwrap_or(SILENCE_LIMIT)).await;
    while timeout.is_none() && store.transport().is_some_and(|it| !it.is_silent(to)) {
        sleep(CHECK_INTERVAL).await;
    }
}

impl From<ForwardError> for NoAnswer {
    fn from(error: ForwardError) -> Self {
        match error {
            ForwardError::NotSent | ForwardError::Unknown | ForwardError::Busy => Self::Silent,
            // An older version refuses commands that it does not know, for one of these reasons.
            ForwardError::NotLeader { .. }
            | ForwardError::Full
            | ForwardError::OutOfMemory
            | ForwardError::Refused { .. } => Self::Older,
        }
    }
}
