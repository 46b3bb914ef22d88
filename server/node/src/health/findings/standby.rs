//! A standby site that could not take over, and nodes whose directive `site` has no effect.

use raftstore::DEFAULT_SITE;
use storage::ids::StoreId;
use storage::proto::stats::Finding;

use super::finding;
use crate::health::report::Reports;
use crate::services::Shared;
use crate::services::standby::{StandbyFigures, StandbyStatus};

pub(super) fn of_standby(shared: &Shared) -> Vec<Finding> {
    let figures = StandbyFigures::of(shared).filter(|it| it.needs_attention());
    let found = figures.map(|figures| match figures.status {
        StandbyStatus::Unreachable => finding(
            "No majority of the standby site answers, so it may be impossible to promote it.",
            "Check its nodes, and the link between the sites.",
        ),
        StandbyStatus::Copying => finding(
            "The standby site has no whole copy, so it cannot be promoted.",
            "Wait while its nodes copy the data: RAFT.INFO on the leader shows their progress. A copy never ends if the link is \
             slower than the writes.",
        ),
        StandbyStatus::Ok => finding(
            format!("The standby site is {} s behind.", figures.lag_ms / 1000),
            "A promotion would lose the writes of that time. Check its nodes, and whether the link between the sites is slower than \
             the writes.",
        ),
    });
    found.into_iter().collect()
}

/// A node's site is fixed when it joins, and all initial members form one site.
pub(super) fn of_sites(shared: &Shared, reports: &Reports) -> Vec<Finding> {
    let members = shared.regions.root().members();
    let named = || reports.answered.iter().filter(|it| !it.site.is_empty());
    let first = named().next().map_or(DEFAULT_SITE, |it| &it.site);
    let wrong = named().filter_map(|report| {
        let joined = Some(members.site_of(StoreId(report.store_id))).filter(|it| !it.is_empty());
        let joined = joined.unwrap_or(first);
        (report.site != joined).then(|| {
            finding(
                format!("Node {} has site {}, but belongs to the site {joined}.", report.store_id, report.site),
                "The directive decides only when a node joins. Correct it. To move the node to another site, remove it with RAFT.NODE \
                 REMOVE, and start it with an empty dir and --join.",
            )
        })
    });
    wrong.collect()
}
