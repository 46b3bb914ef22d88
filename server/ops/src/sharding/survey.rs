//! Finds the *heavy* slots of a placed cluster: those that are large or hot.
//!
//! While no slots move, the Root's leader periodically asks all nodes for the sizes and request rates of their slots. That is a *survey*.
//! [`weights`] then decides whether moving slots would even out the Regions.
//!
//! The results are only in memory. A new leader starts from scratch, and the weights in the map stay valid meanwhile.

use std::time::{Duration, Instant};

use node::health::report::{Reports, Topic};
use node::services::Shared;
use storage::ids::RegionId;
use storage::proto::shard::Heavy;
use storage::shard::Shard;

use super::weights::{self, Amounts, Measured};

/// Slots move only after this many surveys in a row have found the Regions uneven, so that a short burst of load moves nothing.
const SURVEYS: u32 = 3;
/// The timeout for the reports. A node may have to scan all its keys.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Runs the periodic surveys.
pub(super) struct Surveyor {
    last: Instant,
    /// How many surveys in a row have found the Regions uneven.
    uneven_surveys: u32,
}

impl Default for Surveyor {
    fn default() -> Self {
        Self {
            last: Instant::now(),
            uneven_surveys: 0,
        }
    }
}

impl Surveyor {
    /// Runs a survey if one is due. Returns the new list of heavy slots if the map should change. Turning surveys off empties that list.
    pub(super) async fn check(
        &mut self,
        shared: &Shared,
        root: &Shard,
        regions: &[RegionId],
    ) -> Option<Vec<Heavy>> {
        let interval = Duration::from_secs(shared.store.config.load().shard_weigh_interval_seconds);
        if interval.is_zero() {
            return (!root.map().heavy.is_empty()).then(Vec::new);
        }
        if self.last.elapsed() < interval {
            return None;
        }
        let reports = Reports::within(TIMEOUT, Topic::Weights, shared).await;
        let better =
            measured(&reports, regions).and_then(|it| weights::improve(root, regions, &it));
        self.last = Instant::now();
        self.uneven_surveys = if better.is_some() {
            self.uneven_surveys + 1
        } else {
            0
        };
        better.filter(|_| self.uneven_surveys >= SURVEYS)
    }
}

/// Combines the reports into sizes and request rates. `None` if the report of a node or a Region is missing.
fn measured(reports: &Reports, regions: &[RegionId]) -> Option<Measured> {
    let mut bytes = Amounts::default();
    for region in regions {
        let replicas = reports.answered.iter().flat_map(|report| &report.regions);
        let sizes = replicas
            .filter(|it| it.id == region.get())
            .find_map(|it| it.sizes.as_ref())?;
        bytes.total += sizes.bytes;
        bytes.of_slots.extend(&sizes.largest);
    }
    let hot = reports.hot_spots();
    let rate = |requests: u64| requests * 1000 / hot.duration_ms.max(1);
    let of_slots = hot.slots.iter().filter_map(|load| {
        Some((
            str::from_utf8(&load.name).ok()?.parse().ok()?,
            rate(load.requests),
        ))
    });
    let rates = Amounts {
        total: rate(hot.total.as_ref()?.requests),
        of_slots: of_slots.collect(),
    };
    reports
        .missing
        .is_empty()
        .then_some(Measured { bytes, rates })
}
