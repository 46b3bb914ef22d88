//! Calls between nodes, about state that is not in the log. Each question carries the type of its answer.
//!
//! The caller makes an [`Rpc`], and sends it to one node, to several, or to a Region's leader (`Regions::ask_leader_of`). The other node
//! gets the question with the [`Method`] that encodes its answer, so both ends agree on the type.
//!
//! **A new kind** is a field of a `oneof` in `storage/proto/remote.proto`, and a row in [`remote`].

pub mod marks;
pub mod remote;

use std::marker::PhantomData;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use prost::Message;
use storage::ids::{RegionId, StoreId};
use storage::proto::command::{Origin, RaftCmdResponse, Request};
use tokio::time::{Instant, sleep, sleep_until};
use transport::ForwardError;

use self::marks::Mark;
use crate::store::Store;

/// How long a call without a timeout waits for a node that gives no sign of life.
pub const SILENCE_LIMIT: Duration = Duration::from_millis(1_100);

/// The time between two checks of that node's link, after [`SILENCE_LIMIT`].
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// How a change still reaches a node that does not confirm it.
#[derive(Clone, Copy)]
pub enum Fallback {
    /// Its lease ends within this time, and the change waits for that. Then the node asks the leader before its next data command.
    Lease(Duration),
    /// The change waits this long at most. The node gets it from the log later.
    Log(Duration),
}

/// Encodes the answer to a question.
pub struct Method<R>(PhantomData<fn(R)>);

impl<R: Message> Method<R> {
    /// The response that carries `answer`.
    pub fn respond(&self, answer: R) -> RaftCmdResponse {
        RaftCmdResponse {
            replies: answer.encode_to_vec().into(),
            ..RaftCmdResponse::default()
        }
    }
}

/// A question whose answer is an `R`.
pub struct Rpc<R> {
    region: RegionId,
    /// An encoded `Question`.
    question: Bytes,
    answer: PhantomData<fn() -> R>,
}

impl<R: Message + Default> Rpc<R> {
    /// Asks one node, once. An answer that does not decode counts as a refusal.
    pub async fn call(&self, store: &Store, to: StoreId) -> Result<R, ForwardError> {
        let transport = store.transport().ok_or(ForwardError::NotSent)?;
        let (request, mark) = marks::for_cluster(store, self.request(store.id));
        decode(transport.forward(to, request).await?, mark)
    }

    /// [`Self::call`] on an I/O thread: see [`transport::Transport::forward_gathered`].
    pub async fn call_gathered(&self, store: &Store, to: StoreId) -> Result<R, ForwardError> {
        let transport = store.transport().ok_or(ForwardError::NotSent)?;
        let (request, mark) = marks::for_cluster(store, self.request(store.id));
        decode(transport.forward_gathered(to, request).await?, mark)
    }

    /// Asks these nodes at the same time. Without a timeout, waits for slow but live nodes. A node without an answer may have got the
    /// question, or not.
    pub async fn call_each(
        &self,
        store: &Store,
        to: &[StoreId],
        timeout: Option<Duration>,
    ) -> Vec<(StoreId, Option<R>)> {
        let call = |to| async move {
            tokio::select! {
                biased;
                result = self.call(store, to) => (to, result.ok()),
                () = until_silent(store, to, timeout) => (to, None),
            }
        };
        join_all(to.iter().copied().map(call)).await
    }

    /// Announces a committed change. A node answers once it is in force there. Waits until each has answered or `fallback` covers it.
    pub async fn until_all_have(&self, store: &Store, fallback: Fallback) {
        let (Fallback::Lease(timeout) | Fallback::Log(timeout)) = fallback;
        let deadline = Instant::now() + timeout;
        let answers = self.call_each(store, &store.others(), Some(timeout)).await;
        if matches!(fallback, Fallback::Lease(_)) && answers.iter().any(|(_, it)| it.is_none()) {
            sleep_until(deadline).await;
        }
    }

    /// The request as the node `from` sends it.
    fn request(&self, from: StoreId) -> Request {
        let origin = Origin {
            store_id: from.get(),
            ..Origin::default()
        };
        Request {
            is_call: true,
            region: self.region.get(),
            origin: Some(Box::new(origin)),
            commands: self.question.clone(),
            ..Request::default()
        }
    }
}

fn decode<R: Message + Default>(
    response: RaftCmdResponse,
    mark: Option<Mark>,
) -> Result<R, ForwardError> {
    let answer = match mark {
        Some(mark) => mark.typed_answer(response),
        None => Some(response.replies),
    };
    let decoded = answer.and_then(|bytes| R::decode(bytes).ok());
    decoded.ok_or_else(|| ForwardError::Refused {
        reason: "its reply is malformed".to_owned(),
    })
}

async fn until_silent(store: &Store, to: StoreId, timeout: Option<Duration>) {
    sleep(timeout.unwrap_or(SILENCE_LIMIT)).await;
    while timeout.is_none() && store.transport().is_some_and(|it| !it.is_silent(to)) {
        sleep(CHECK_INTERVAL).await;
    }
}
