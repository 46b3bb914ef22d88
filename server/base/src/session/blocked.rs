//! Whether a client waits in a command, and whether another one has released it (CLIENT UNBLOCK).

use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

const RUNS: u8 = 0;
const WAITS: u8 = 1;
const RELEASED: u8 = 2;
const RELEASED_WITH_ERROR: u8 = 3;

/// The blocking state of one client.
#[derive(Debug, Default)]
pub struct Blocked {
    state: AtomicU8,
    has_timeout: AtomicBool,
}

impl Blocked {
    /// Marks the client as blocked until the result is dropped.
    pub fn begin(&self, has_timeout: bool) -> BlockedGuard<'_> {
        self.has_timeout.store(has_timeout, Ordering::Relaxed);
        self.state.store(WAITS, Ordering::Release);
        BlockedGuard(self)
    }

    /// Whether the client waits.
    pub fn is(&self) -> bool {
        self.state.load(Ordering::Acquire) != RUNS
    }

    /// Whether it waits for a limited time.
    pub fn has_timeout(&self) -> bool {
        self.is() && self.has_timeout.load(Ordering::Relaxed)
    }

    /// Releases the client, as if by a timeout or with an error. False if it is not blocked.
    pub(super) fn release(&self, with_error: bool) -> bool {
        let new = if with_error {
            RELEASED_WITH_ERROR
        } else {
            RELEASED
        };
        let ordering = Ordering::AcqRel;
        self.state
            .compare_exchange(WAITS, new, ordering, Ordering::Acquire)
            .is_ok()
    }

    /// Whether the client was released, and has not noticed yet.
    pub(super) fn is_released(&self) -> bool {
        self.state.load(Ordering::Acquire) >= RELEASED
    }

    /// Whether it was released with an error.
    pub fn has_error(&self) -> bool {
        self.state.load(Ordering::Acquire) == RELEASED_WITH_ERROR
    }
}

/// The guard that [`Blocked::begin`] returns. The client is blocked until it is dropped.
pub struct BlockedGuard<'b>(&'b Blocked);

impl Drop for BlockedGuard<'_> {
    fn drop(&mut self) {
        self.0.state.store(RUNS, Ordering::Release);
    }
}
