//! Starts named threads.

use std::thread::JoinHandle;

use storage::ids::{FIRST_REGION, RegionId};

use crate::logger::region_span;

/// Starts a thread that names its Region, unless that is the Root.
pub(crate) fn spawn_for(
    region: RegionId,
    name: &str,
    run: impl FnOnce() + Send + 'static,
) -> std::io::Result<JoinHandle<()>> {
    match region {
        FIRST_REGION => spawn(name, run),
        _ => spawn(&format!("{name}-{region}"), move || {
            region_span(region).in_scope(run)
        }),
    }
}

/// Starts a thread.
pub(crate) fn spawn(
    name: &str,
    run: impl FnOnce() + Send + 'static,
) -> std::io::Result<JoinHandle<()>> {
    std::thread::Builder::new()
        .name(name.to_string())
        .spawn(run)
}
