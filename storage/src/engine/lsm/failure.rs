//! The first failure of an engine. Later operations are refused.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use crate::{Error, Result};

/// Shared by everything that writes into one engine.
#[derive(Default)]
pub(super) struct EngineFailure {
    failed: AtomicBool,
    reason: Mutex<String>,
}

impl EngineFailure {
    pub(super) fn check(&self) -> Result<()> {
        if self.failed.load(Ordering::Acquire) {
            return Err(Error::Engine(format!(
                "writes are refused after: {}",
                self.reason.lock()
            )));
        }
        Ok(())
    }

    /// Records the error as the reason, unless there is an earlier one.
    pub(super) fn record(&self, error: Error) -> Error {
        let mut reason = self.reason.lock();
        if !self.failed.swap(true, Ordering::AcqRel) {
            *reason = error.to_string();
        }
        error
    }
}
