//! Findings about `memory-only`.

use state_machine::KeyState;
use storage::proto::stats::Finding;

use super::finding;
use crate::services::Shared;

/// A reset is reported for this many minutes.
const RESET_SHOWN_MINUTES: u64 = 60;

pub(super) fn of_memory_only(shared: &Shared) -> Vec<Finding> {
    let (root, mut found) = (shared.regions.root(), Vec::new());
    let (status, settings) = (shared.regions.memory_only(), shared.store.config.load());
    let minutes = shared.store.time.now_ms().saturating_sub(status.reset_ms) / 60_000;
    if status.resets > 0 && minutes < RESET_SHOWN_MINUTES {
        let problem = match shared.regions.is_sharded() {
            true => format!(
                "The keys of a Region were lost {minutes} min ago, because a majority of its replicas had lost its memory."
            ),
            false => format!(
                "All keys were lost {minutes} min ago, because a majority of the nodes had lost its memory."
            ),
        };
        found.push(finding(
            problem,
            "Find out why the nodes ended: SIGTERM and SHUTDOWN keep the keys.",
        ));
    }
    if status.is_on
        && shared
            .regions
            .any(|it| it.leader().is_none() && !it.shard().slots().is_empty())
    {
        found.push(finding("A node that is away may have the only complete copy of the keys.", "Start all nodes now. A majority without such a copy waits a minute at most, and then goes on empty."));
    }
    if status.keys == KeyState::Lost {
        found.push(finding(
            "This node has lost its keys, and waits for them.",
            "Wait for it before you stop another node.",
        ));
    } else if let Err(reason) = settings.check_memory_only() {
        found.push(finding(
            "This node keeps its keys on disk in spite of memory-only.",
            &format!("{reason}."),
        ));
    } else if settings.memory_only && !status.is_on && root.leader().is_some() {
        found.push(finding(
            "memory-only has no effect yet, so this node keeps its keys on disk.",
            "Start all nodes with memory-only yes. The cluster must not copy a primary. If it is sharded, its upgrade must be finalized.",
        ));
    } else if status.is_on
        && (shared.regions).any(|it| it.memory_only().keys == KeyState::Disk && it.may_be_cold())
    {
        found.push(finding(
            "This node keeps its keys on disk in spite of memory-only, because some are not in memory.",
            "That ends when they are loaded. If they do not fit, raise maxmemory or delete keys.",
        ));
    }
    found
}
