//! The first failure of an engine. Later operations are refused.

use std::sync::OnceLock;

use crate::{Error, Result};

/// Shared by everything that uses one engine.
#[derive(Default)]
pub(super) struct EngineFailure {
    /// The text of the error, and whether it is about damaged files.
    reason: OnceLock<(String, bool)>,
}

impl EngineFailure {
    pub(super) fn check(&self) -> Result<()> {
        match self.reason.get() {
            Some((reason, is_damage)) => {
                let text = format!("writes are refused after an earlier failure: {reason}");
                Err(match is_damage {
                    true => Error::corrupt("database", text),
                    false => Error::Engine(text),
                })
            }
            None => Ok(()),
        }
    }

    /// Converts the error of a read. Damage fails the engine, because a reader such as a backup would only report it and continue.
    pub(super) fn of_read(&self, error: fjall::Error) -> Error {
        match super::engine_error(error) {
            damage @ Error::Corrupt { .. } => self.record(damage),
            other => other,
        }
    }

    /// Records the error as the reason, unless there is an earlier one.
    pub(super) fn record(&self, error: Error) -> Error {
        let is_damage = matches!(error, Error::Corrupt { .. });
        self.reason.get_or_init(|| (error.to_string(), is_damage));
        error
    }
}
