//! Connects the bootstrap with the rest of the node, which holds it back, orders it, and reports why it waits.

use std::fmt;

use parking_lot::Mutex;

/// Shared by a node and its Peers. The Root's Peer reads and updates it at each tick until it is admitted. Nothing here survives a
/// restart.
#[derive(Debug, Default)]
pub struct BootstrapGate(Mutex<GateState>);

#[derive(Debug, Default)]
struct GateState {
    hold: Option<String>,
    is_ordered: bool,
    wait: Option<BootstrapWait>,
}

/// Why a node does not take part in a cluster yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BootstrapWait {
    /// The cause, and what the operator can do.
    pub text: String,
    /// An order would not help, because a cluster may exist or bootstrapping is forbidden.
    pub is_barred: bool,
}

impl fmt::Display for BootstrapWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "This node is not part of a cluster yet: {}", self.text)
    }
}

impl BootstrapGate {
    /// Keeps this node from bootstrapping without an order. `reason` is for the operator. Call it before the Root's Peer starts.
    pub fn hold(&self, reason: String) {
        self.0.lock().hold = Some(reason);
    }

    /// Replaces the reason for the hold, or ends the hold with `None`. Returns whether the hold lasts: admission ends it too.
    pub fn revise_hold(&self, reason: Option<String>) -> bool {
        let hold = &mut self.0.lock().hold;
        *hold = hold.take().and(reason);
        hold.is_some()
    }

    /// RAFT.CLUSTER INIT: bootstraps despite a hold, and without the initial members that do not answer.
    pub fn order(&self) {
        self.0.lock().is_ordered = true;
    }

    /// `None` once this node takes part in a cluster.
    pub fn wait(&self) -> Option<BootstrapWait> {
        self.0.lock().wait.clone()
    }

    pub(crate) fn is_held(&self) -> bool {
        self.0.lock().hold.is_some()
    }

    /// The reason for the hold, and whether there is an order.
    pub(crate) fn read(&self) -> (Option<String>, bool) {
        let state = self.0.lock();
        (state.hold.clone(), state.is_ordered)
    }

    /// `None` means that the node is admitted.
    pub(crate) fn publish(&self, wait: Option<BootstrapWait>) {
        let mut state = self.0.lock();
        if wait.is_none() {
            state.hold = None;
        }
        state.wait = wait;
    }
}
