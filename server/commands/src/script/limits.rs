//! The limits of the scripts and libraries that a Region keeps, and of the cache of their compiled code.
//!
//! A command is rejected only if it adds to something that would then exceed its limit. So data above a limit can still be used, replaced
//! and deleted. All counts are the same on every replica.

use keyspace::dataset::{Dataset, NodeLimits};
use lua::Library;
use storage::level::BOUNDED_CATALOG;

use super::function::{functions, text_bytes};
use crate::error::{CommandError, CommandResult};

/// The most loaded scripts, and the most functions. Every library has a function, so this also limits libraries.
const MAX_COUNT: usize = 100_000;
/// The most bytes of loaded scripts, and of libraries. One entry carries all of them to a new Region.
pub(super) const MAX_BYTES: usize = 64 << 20;
/// The longest name of a library. It is part of a record's key.
const MAX_NAME_BYTES: usize = 1024;

/// Compiled code may take the node's memory divided by this, and [`MIN_COMPILED_BYTES`] in any case.
const COMPILED_PARTS: u64 = 8;
const MIN_COMPILED_BYTES: u64 = 16 << 20;

/// Sizes the cache of compiled code for a node with these limits.
pub fn limit_compiled_code(limits: &NodeLimits) {
    let memory = match limits.maxmemory_bytes {
        0 => limits.machine_bytes / 2,
        bytes => bytes,
    };
    lua::limit_compiled_code((memory / COMPILED_PARTS).max(MIN_COMPILED_BYTES) as usize);
}

/// Rejects one more loaded script if it would exceed a limit.
pub(super) fn check_new_script(dataset: &Dataset, source: &[u8]) -> CommandResult {
    let (count, bytes) = dataset.programs().loaded_scripts();
    let fits = count < MAX_COUNT && bytes + source.len() <= MAX_BYTES;
    if fits || dataset.level() < BOUNDED_CATALOG {
        return Ok(());
    }
    Err(CommandError::reply(format!(
        "ERR too many loaded scripts: the limit is {MAX_COUNT} scripts or {} MB. Pass values as arguments instead of in the source, and \
         remove the scripts with SCRIPT FLUSH",
        MAX_BYTES >> 20
    )))
}

/// A number of functions, and the bytes of their libraries' sources, names and descriptions.
#[derive(Clone, Copy, Default)]
struct Usage {
    functions: usize,
    bytes: usize,
}

/// Follows a command that loads libraries, and checks the limits.
pub(super) struct LibraryQuota<'d> {
    dataset: &'d Dataset,
    before: Usage,
    after: Usage,
}

impl<'d> LibraryQuota<'d> {
    pub(super) fn of(dataset: &'d Dataset) -> Self {
        let index = functions(dataset);
        let before = Usage {
            functions: index.functions(),
            bytes: index.text_bytes() + dataset.programs().library_totals().1,
        };
        Self {
            dataset,
            before,
            after: before,
        }
    }

    /// Notes that all libraries are deleted.
    pub(super) fn remove_all(&mut self) {
        self.after = Usage::default();
    }

    /// Notes that the library of this name is replaced, if there is one.
    pub(super) fn remove(&mut self, name: &[u8]) {
        if let Some(program) = self.dataset.programs().library(name)
            && let Some(registered) = functions(self.dataset).of_library(name)
        {
            self.after.functions -= registered.names.len();
            self.after.bytes -= registered.text_bytes + program.source.len();
        }
    }

    /// Adds a library, or rejects it. Call it after all removals.
    pub(super) fn add(&mut self, name: &[u8], source: &[u8], library: &Library) -> CommandResult {
        if self.dataset.level() < BOUNDED_CATALOG {
            return Ok(());
        }
        if name.len() > MAX_NAME_BYTES && self.dataset.programs().library(name).is_none() {
            return Err(CommandError::reply(format!(
                "ERR a library name may have {MAX_NAME_BYTES} bytes at most"
            )));
        }
        self.after.functions += library.functions().len();
        self.after.bytes += source.len() + text_bytes(library);
        if self.after.functions > MAX_COUNT.max(self.before.functions)
            || self.after.bytes > MAX_BYTES.max(self.before.bytes)
        {
            return Err(CommandError::reply(format!(
                "ERR too many functions: the limit is {MAX_COUNT} functions or {} MB of libraries. Remove some with FUNCTION DELETE",
                MAX_BYTES >> 20
            )));
        }
        Ok(())
    }
}
