//! The page `/metrics`, for Prometheus: the rows of the table of statistics that have a metric name.
//!
//! Most values are read when Prometheus asks. So they add no cost to a command, and a gauge ends with the member that it describes.
//! `metrics-exporter-prometheus` takes no finished histograms, and cannot drop the series of a removed node.

use std::sync::Arc;

use anyhow::anyhow;
use base::stats::Stats;
use node::services::Shared;

use super::info::exposition::Exposition;
use super::info::facts::Facts;
use super::info::table;

/// Makes the macros of the `metrics` crate count for this node. A handle that was made earlier counts nowhere. Fails if it is called
/// twice in one process.
pub fn start_recording(stats: &Stats) -> anyhow::Result<()> {
    metrics::set_global_recorder(Arc::clone(&stats.metrics))
        .map_err(|_| anyhow!("a metrics recorder is already installed"))
}

/// The whole page. Waits for the Regions' locks and for the engines.
pub fn render(shared: &Shared) -> String {
    let (facts, mut page) = (Facts::of(shared), Exposition::default());
    table::rows().for_each(|row| row.write_metric(&facts, &mut page));
    page.text
}
