//! Unfinished upgrades. A hold is deliberate and may last for days, so it is no subject of alerts.

use base::process::version::{BELOW_FLOOR, rollback_version};
use os::logging::named;
use storage::proto::stats::Finding;

use super::finding;
use crate::health::report::Reports;
use crate::services::Shared;

/// Names the nodes that hold the upgrade, as long as a rollback is possible.
pub fn of_held_upgrade(shared: &Shared, reports: &Reports) -> Option<Finding> {
    let level = shared.regions.root().level();
    let version = rollback_version(level)?;
    let holding = reports.answered.iter().filter(|it| it.holds_upgrade);
    let ids: Vec<_> = holding.map(|it| it.store_id).collect();
    (!ids.is_empty()).then(|| {
        finding(
            format!(
                "The upgrade is held by {}. The cluster stays at feature level {level}, and can be rolled back to {version}.",
                named("node", &ids)
            ),
            "To finalize the upgrade, set hold-upgrade no on every node. That turns the new features on, and cannot be undone.",
        )
    })
}

/// The cluster waits for its last nodes of an older release.
pub(super) fn of_floor(shared: &Shared) -> Option<Finding> {
    shared.regions.is_of_older_release().then(|| {
        let [problem, advice] = BELOW_FLOOR;
        finding(problem, advice)
    })
}
