//! Tells the event loop that it has work.

use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Waker;

use os::notifier::Notifier;
use parking_lot::Mutex;

/// The reasons for the next round that other threads have given.
pub(crate) struct Wakeups {
    is_due: AtomicBool,
    /// The duration of a background sync that has ended.
    synced_ns: Mutex<Option<u64>>,
    waker: Waker,
}

impl Wakeups {
    /// `waker` ends the sleep of the thread that runs the loop.
    pub(crate) fn new(waker: Waker) -> Self {
        Self {
            is_due: AtomicBool::new(false),
            synced_ns: Mutex::default(),
            waker,
        }
    }

    /// Whether a round is due.
    pub(crate) fn is_due(&self) -> bool {
        self.is_due.load(Ordering::SeqCst)
    }

    /// Reports that the log was made durable in the background.
    pub(crate) fn report_synced(&self, took_ns: u64) {
        *self.synced_ns.lock() = Some(took_ns);
        self.notify();
    }

    /// Called at the start of a round. Returns the report of [`Self::report_synced`], if there is one.
    pub(crate) fn take(&self) -> Option<u64> {
        self.is_due.store(false, Ordering::SeqCst);
        self.synced_ns.lock().take()
    }
}

impl Notifier for Wakeups {
    fn notify(&self) {
        self.is_due.store(true, Ordering::SeqCst);
        self.waker.wake_by_ref();
    }
}
