//! The status of this node's RDB imports through the log. One import runs at a time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

/// The status of this node's imports.
#[derive(Debug, Default)]
pub struct Imports {
    facts: Mutex<ImportsFacts>,
    /// Clients wait for the end of the import.
    blocks_clients: AtomicBool,
}

/// The status of imports, for INFO.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImportsFacts {
    /// The import under way.
    pub current: Option<ImportProgress>,
    /// The result of the last import; `None` before the first one.
    pub last: Option<Result<ImportTotals, String>>,
}

/// The progress of an import.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImportProgress {
    /// The file.
    pub file: String,
    /// Bytes of the file.
    pub total_bytes: u64,
    /// Bytes of the file whose keys are imported.
    pub loaded_bytes: u64,
    /// Keys imported so far.
    pub commands: u64,
}

/// The result of importing a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ImportTotals {
    /// Keys that were imported.
    pub keys: u64,
    /// Keys that had expired, and were left out.
    pub expired: u64,
    /// Data that modules wrote besides keys. It is not imported.
    pub skipped: u64,
    /// Keys that could not be read, and were left out on request.
    pub unreadable: u64,
}

/// An import under way. If it is dropped without [`Importing::end`], it has failed.
#[derive(Debug)]
pub struct Importing {
    imports: Arc<Imports>,
    result: Result<ImportTotals, String>,
}

impl Imports {
    /// Begins an import. Returns `None` while another one is under way.
    pub fn begin(self: &Arc<Self>, file: &str) -> Option<Importing> {
        let mut facts = self.facts.lock();
        if facts.current.is_some() {
            return None;
        }
        facts.current = Some(ImportProgress {
            file: file.to_owned(),
            ..ImportProgress::default()
        });
        Some(Importing {
            imports: Arc::clone(self),
            result: Err("it was interrupted".to_owned()),
        })
    }

    /// Sets whether clients must wait for the import under way: see [`Self::progress`].
    pub fn block_clients(&self, held: bool) {
        self.blocks_clients.store(held, Ordering::Relaxed);
    }

    /// The message for clients that must wait for an import; `None` if they need not wait.
    #[inline]
    pub fn progress(&self) -> Option<String> {
        let is_held = self.blocks_clients.load(Ordering::Relaxed);
        is_held.then(|| {
            let progress = self.facts().current.unwrap_or_default();
            let percent = 100 * progress.loaded_bytes / progress.total_bytes.max(1);
            format!("{} is being imported, {percent} % done", progress.file)
        })
    }

    /// Returns the current status.
    pub fn facts(&self) -> ImportsFacts {
        self.facts.lock().clone()
    }
}

impl Importing {
    /// Records the size of the file.
    pub fn begin(&self, total_bytes: u64) {
        if let Some(progress) = &mut self.imports.facts.lock().current {
            progress.total_bytes = total_bytes;
        }
    }

    /// Records that the file is imported up to `loaded_bytes`, with `commands` more keys. Returns the total number of keys.
    pub fn advance(&self, loaded_bytes: u64, commands: u64) -> u64 {
        match &mut self.imports.facts.lock().current {
            Some(progress) => {
                progress.loaded_bytes = loaded_bytes;
                progress.commands += commands;
                progress.commands
            }
            None => commands,
        }
    }

    /// Records the result.
    pub fn end(mut self, result: &anyhow::Result<ImportTotals>) {
        let result = result.as_ref();
        self.result = result.copied().map_err(|error| format!("{error:#}"));
    }
}

impl Drop for Importing {
    fn drop(&mut self) {
        let mut facts = self.imports.facts.lock();
        (facts.current, facts.last) = (None, Some(self.result.clone()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_import_at_a_time() {
        let imports = Arc::new(Imports::default());
        assert_eq!(imports.facts(), ImportsFacts::default());
        let importing = imports.begin("dump.rdb").expect("none is under way");
        assert!(imports.begin("other.rdb").is_none());
        importing.begin(100);
        assert_eq!(importing.advance(50, 3), 3);
        assert_eq!(importing.advance(60, 4), 7);
        let progress = imports.facts().current.expect("it is under way");
        assert_eq!((progress.loaded_bytes, progress.total_bytes), (60, 100));
        let totals = ImportTotals {
            keys: 7,
            ..ImportTotals::default()
        };
        importing.end(&Ok(totals));
        let facts = imports.facts();
        assert_eq!((facts.current, facts.last), (None, Some(Ok(totals))));
        drop(imports.begin("dump.rdb").expect("the other one has ended"));
        assert!(matches!(imports.facts().last, Some(Err(_))));
    }
}
