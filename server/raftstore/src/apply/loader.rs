//! A background thread that loads large collections when no client waits for them.

use std::thread::JoinHandle;

use keyspace::dataset::CollectionLoad;
use state_machine::Machine;

use crate::threads::spawn;

/// Runs one background load at a time.
#[derive(Default)]
pub(crate) struct Loader {
    thread: Option<JoinHandle<()>>,
}

impl Loader {
    /// Whether the loader is free for a new load.
    pub(crate) fn is_idle(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }

    /// Starts the thread with `load`.
    pub(crate) fn begin(&mut self, machine: &Machine, load: CollectionLoad) {
        let (own, id) = (machine.clone(), load.id());
        match spawn("loader", move || run(&own, load)) {
            Ok(thread) => self.thread = Some(thread),
            Err(error) => {
                machine.change().end_load(id);
                tracing::debug!("cannot load a large collection, so it stays on disk: {error}");
            }
        }
    }
}

/// Loads collections one after the other, until no more are waiting.
fn run(machine: &Machine, first: CollectionLoad) {
    let mut next = Some(first);
    while let Some(load) = next {
        if let Err(error) = machine.load(load) {
            // Commands can still read it from disk. If the disk is faulty, one of them will report that.
            tracing::debug!("cannot load a large collection, so it stays on disk: {error}");
        }
        let mut dataset = machine.change();
        machine.note_cold(&dataset);
        next = dataset.next_load().unwrap_or_else(|error| {
            tracing::debug!("cannot load large collections, so they stay on disk: {error}");
            None
        });
    }
}
