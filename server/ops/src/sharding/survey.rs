//! The Root's leader measures the slots of a placed cluster at rest, for [`weights`].
//!
//! The results are only in memory. A new leader starts from scratch, and the weights in the map stay valid meanwhile.

use std::time::{Duration, Instant};

use node::health::report::{Reports, Topic};
use node::services::Shared;
use storage::ids::RegionId;
use storage::proto::shard::Heavy;
use storage::shard::Shard;

use super::weights::{self, Amounts, Measured};

/// This many surveys in a row must ask for moves. A burst of load is over before its slots would have moved.
const SURVEYS: u32 = 3;
/// The timeout for the reports. A node may have to scan all its keys.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Runs the periodic surveys.
pub(super) struct Surveyor {
    last: Instant,
    /// The surveys in a row that have asked for moves.
    in_favour: u32,
}

impl Default for Surveyor {
    fn default() -> Self {
        Self {
            last: Instant::now(),
            in_favour: 0,
        }
    }
}

impl Surveyor {
    /// A new list of heavy slots for the map, if one is due.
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
        self.in_favour = if better.is_some() {
            self.in_favour + 1
        } else {
            0
        };
        better.filter(|_| self.in_favour >= SURVEYS)
    }
}

/// `None` if the report of a node or a Region is missing.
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
