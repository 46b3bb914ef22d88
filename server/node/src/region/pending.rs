//! A future result from the store thread or the apply worker.

use std::pin::Pin;
use std::task::{Context, Poll};

use raftstore::{Error, Result};
use tokio::sync::oneshot;

/// The result of an operation that is under way. The operation runs whether or not this is awaited.
#[must_use]
pub struct ResponseFuture<T> {
    answer: oneshot::Receiver<Result<T>>,
    /// The error to return if the responding thread is gone.
    lost: Error,
}

impl<T: Send + 'static> ResponseFuture<T> {
    /// Starts an operation. `ask` gets the callback that delivers the result.
    pub(super) fn of(lost: Error, ask: impl FnOnce(Box<dyn FnOnce(Result<T>) + Send>)) -> Self {
        let (done, answer) = oneshot::channel();
        ask(Box::new(move |result| drop(done.send(result))));
        Self { answer, lost }
    }

    /// Blocks until the result arrives. For a thread without a runtime.
    pub fn wait(self) -> Result<T> {
        self.answer.blocking_recv().unwrap_or(Err(self.lost))
    }
}

impl<T> Future for ResponseFuture<T> {
    type Output = Result<T>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<T>> {
        let answer = Pin::new(&mut self.answer).poll(context);
        answer.map(|answer| answer.unwrap_or_else(|_| Err(self.lost.clone())))
    }
}
