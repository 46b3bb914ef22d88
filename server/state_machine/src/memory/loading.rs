//! Loads a large collection while other clients work on it: see [`keyspace::dataset::CollectionLoad`].

use std::time::Instant;

use base::stats::LatencyEvent;
use keyspace::dataset::{CollectionLoad, LoadOutcome};

use crate::Machine;
use crate::memory::clearing::Clearing;

impl Machine {
    /// Reads the collection while other clients change it, then catches up with their changes. Returns `None` if it stays on disk.
    /// Otherwise the result gives the room for a reply that holds the whole collection.
    pub fn load(&self, load: CollectionLoad) -> storage::Result<Option<Clearing<'_>>> {
        let (id, started) = (load.id(), Instant::now());
        let loaded = self.read_and_install(load);
        self.stats
            .events
            .record(LatencyEvent::Loading, started.elapsed());
        if loaded.is_err() {
            self.change().end_load(id);
        }
        loaded
    }

    fn read_and_install(&self, load: CollectionLoad) -> storage::Result<Option<Clearing<'_>>> {
        let (id, mut clearing) = (load.id(), Clearing::new(self));
        // Room for a reply would push out other values in use, whose loads would then push out this one.
        let fits = load.fits_free_memory();
        let progress = |read| match fits {
            true => clearing.reserve(read),
            false => clearing.has_read(read),
        };
        let Some(mut loaded) = load.read(progress)? else {
            self.change().end_load(id);
            return Ok(None);
        };
        loop {
            let admission = self.change().install_loaded(loaded)?;
            match admission {
                LoadOutcome::Behind(behind, changes) => {
                    loaded = *behind;
                    loaded.catch_up(&changes)?;
                }
                LoadOutcome::Installed => return Ok(Some(clearing)),
                LoadOutcome::Left => return Ok(None),
            }
        }
    }
}
