//! The first failure of an engine. Later operations are refused.

use std::sync::OnceLock;

use crate::{Error, Result};

/// Shared by everything that writes into one engine.
#[derive(Default)]
pub(super) struct EngineFailure {
    reason: OnceLock<String>,
}

impl EngineFailure {
    pub(super) fn check(&self) -> Result<()> {
        match self.reason.get() {
            Some(reason) => Err(Error::Engine(format!(
                "writes are refused after an earlier failure: {reason}"
            ))),
            None => Ok(()),
        }
    }

    /// Records the error as the reason, unless there is an earlier one.
    pub(super) fn record(&self, error: Error) -> Error {
        self.reason.get_or_init(|| error.to_string());
        error
    }
}
