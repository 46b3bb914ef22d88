//! A background thread that ends with its owner.

use std::io;
use std::thread::{Builder, JoinHandle};

/// A thread, and the sender of its channel. Dropping it closes the channel, and then waits for the thread to end.
pub(super) struct Background<S> {
    /// Fields are dropped in order, so this one must come first.
    pub(super) sender: S,
    _thread: JoinOnDrop,
}

impl<S> Background<S> {
    /// Starts the thread. `run` must return when the channel is closed.
    pub(super) fn spawn(
        name: &str,
        sender: S,
        run: impl FnOnce() + Send + 'static,
    ) -> io::Result<Self> {
        let thread = Builder::new().name(name.to_owned()).spawn(run)?;
        Ok(Self {
            sender,
            _thread: JoinOnDrop(Some(thread)),
        })
    }
}

struct JoinOnDrop(Option<JoinHandle<()>>);

impl Drop for JoinOnDrop {
    fn drop(&mut self) {
        if let Some(thread) = self.0.take() {
            // A panic of the thread was reported when it happened.
            let _ = thread.join();
        }
    }
}
