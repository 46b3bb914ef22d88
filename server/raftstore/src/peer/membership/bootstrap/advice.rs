//! Tells the operator why a node is not admitted, and what to do.

use os::logging::list;

use super::Bootstrap;
use crate::shared::gate::BootstrapWait;

/// A wait is logged after this many ticks with the same cause, and again whenever that time has doubled.
const LOG_TICKS: u32 = 128;

impl Bootstrap {
    /// Why this node is not admitted.
    pub(super) fn wait(&self) -> Option<BootstrapWait> {
        (!self.is_admitted()).then(|| BootstrapWait {
            text: self.advice(),
            is_barred: self.is_barred(),
        })
    }

    /// Called once a tick. `is_new`: the cause has just changed.
    pub(super) fn log_wait(&mut self, wait: &BootstrapWait, is_new: bool) {
        self.waited_ticks = match is_new {
            true => 0,
            false => self.waited_ticks.saturating_add(1),
        };
        if self.waited_ticks >= LOG_TICKS && self.waited_ticks.is_power_of_two() {
            tracing::warn!("{wait}");
        }
    }

    fn advice(&self) -> String {
        let me = self.me;
        if self.state.bootstrapped {
            return format!(
                "the cluster exists, and {} of the nodes {} have acknowledged this node, which is too few. Start the others, or look \
                 in the log for why they are unreachable. If they have been replaced, send RAFT.NODE REMOVE {me} to a current member, \
                 and restart this node with --join and that member's host:port",
                self.knowing().count(),
                list(&self.others)
            );
        }
        if self.barred_by.contains(&me) {
            return "it must not bootstrap one, because it knows of an existing cluster, or allow-bootstrap is no. Its log has the \
                    details. Start the members of the existing cluster, and let this node join it"
                .to_owned();
        }
        if let Some(other) = self.barred_by.first() {
            return format!(
                "node {other} answers with another cluster secret, so it may belong to an existing cluster. Give both nodes the same \
                 secret, or stop node {other}"
            );
        }
        if let Some(hold) = self.hold.as_ref().filter(|_| self.is_held()) {
            return hold.clone();
        }
        if let Some((other, _)) = self.heard.iter().find(|(_, it)| it.bootstrapped) {
            return format!(
                "node {other} does not agree to bootstrap one. Its log and its errors say what to do"
            );
        }
        let others = self.others.iter();
        let silent: Vec<_> = others.filter(|it| !self.heard.contains_key(it)).collect();
        if silent.is_empty() {
            return "too few nodes of cluster-peers have acknowledged its data directory. Look in the logs of the others".to_owned();
        }
        format!(
            "it waits for these nodes of cluster-peers, which may have the cluster's data: {}. Start them, or look in the log for why \
             they are unreachable. Only if the cluster is new, start a majority and send RAFT.CLUSTER INIT to bootstrap it without them",
            list(silent)
        )
    }
}
