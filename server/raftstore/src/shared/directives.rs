//! Directives that CONFIG SET changes while the Peers run.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

/// This node's priority, as the operator last set it. Clones share the value.
#[derive(Clone, Debug, Default)]
pub struct SharedPriority(Arc<AtomicI64>);

impl SharedPriority {
    /// Creates the shared value.
    pub fn new(priority: i64) -> Self {
        Self(Arc::new(AtomicI64::new(priority)))
    }

    /// Changes the priority.
    pub fn set(&self, priority: i64) {
        self.0.store(priority, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> i64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The directive `hold-upgrade`. Clones share the value.
#[derive(Clone, Debug, Default)]
pub struct UpgradeHold(Arc<AtomicBool>);

impl UpgradeHold {
    /// Creates the shared value.
    pub fn new(is_on: bool) -> Self {
        Self(Arc::new(AtomicBool::new(is_on)))
    }

    /// Begins or ends the hold. The leader learns of it with the next heartbeat response.
    pub fn set(&self, is_on: bool) {
        self.0.store(is_on, Ordering::Relaxed);
    }

    pub(crate) fn is_on(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}
