//! Loads large collections in the background, when no client waits for them.

use keyspace::dataset::CollectionLoad;
use state_machine::Machine;

use crate::apply::host::WorkerHost;

/// Loads `first`, and then the further collections that wait. Returns `None` if no thread can be started.
pub(crate) fn begin<H: WorkerHost>(
    host: &H,
    machine: &Machine,
    first: CollectionLoad,
) -> Option<H::Background> {
    let (own, id, mut next) = (machine.clone(), first.id(), Some(first));
    let step = move || {
        next = next.take().and_then(|it| load(&own, it));
        next.is_some()
    };
    let started = host.spawn("loader", Box::new(step)).inspect_err(|error| {
        machine.change().end_load(id);
        tracing::debug!("cannot load a large collection, so it stays on disk: {error}");
    });
    started.ok()
}

/// Loads a collection, and returns the next one.
fn load(machine: &Machine, load: CollectionLoad) -> Option<CollectionLoad> {
    if let Err(error) = machine.load(load) {
        // Commands can still read it from disk. If the disk is faulty, one of them will report that.
        tracing::debug!("cannot load a large collection, so it stays on disk: {error}");
    }
    let mut dataset = machine.change();
    machine.note_cold(&dataset);
    dataset.next_load().unwrap_or_else(|error| {
        tracing::debug!("cannot load large collections, so they stay on disk: {error}");
        None
    })
}
