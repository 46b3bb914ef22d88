//! The samples of the metrics that have labels.

use std::fmt::Display;

use base::stats::{LatencyEvent, STAGES};
use raftstore::PeerProgress;

use super::exposition::{Exposition, label};
use super::facts::Facts;
use super::regions::RegionFacts;

/// A sample for each member whose progress this node knows.
pub(super) fn members<T: Display>(
    facts: &Facts<'_>,
    page: &mut Exposition,
    value: impl Fn(&PeerProgress) -> T,
) {
    if facts.reports_others() {
        let peers = facts.raft().peers.iter();
        page.by("store", peers.map(|peer| (peer.store, value(peer))));
    }
}

pub(super) fn clocks(facts: &Facts<'_>, page: &mut Exposition) {
    if facts.reports_others() {
        let clocks = facts.raft().clocks.iter();
        page.by(
            "store",
            clocks.map(|it| (it.peer, it.ahead_ms as f64 / 1e3)),
        );
    }
}

/// A sample for each Region of this node.
pub(super) fn regions(facts: &Facts<'_>, page: &mut Exposition, value: fn(&RegionFacts) -> u64) {
    let regions = facts.regions().iter();
    page.by("region", regions.map(|region| (region.id, value(region))));
}

pub(super) fn write_stages(facts: &Facts<'_>, page: &mut Exposition) {
    for (stage, histogram) in STAGES.iter().zip(&facts.latencies().stages) {
        page.durations(&label("stage", stage.name), histogram);
    }
}

pub(super) fn events(facts: &Facts<'_>, page: &mut Exposition) {
    for event in LatencyEvent::ALL {
        if !matches!(event, LatencyEvent::Command | LatencyEvent::FastCommand) {
            let histogram = facts.stats().events.histogram(event);
            page.durations(&label("event", event.name()), &histogram);
        }
    }
}
