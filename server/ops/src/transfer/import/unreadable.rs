//! Keys of a file that cannot be read: those of modules, and damaged ones.
//!
//! They end an import, unless they are to be left out. Before it ends, the rest of the file is scanned, so that the operator knows what
//! would be left out.

use std::collections::BTreeMap;

use anyhow::bail;
use os::logging::list;

/// The most keys that are named in the log. Others are only counted.
const NAMED: u64 = 100;

/// The unreadable keys found so far.
pub(super) struct Unreadable {
    leave_out: bool,
    count: u64,
    first: Option<Vec<u8>>,
    /// Counts by kind of value.
    kinds: BTreeMap<String, u64>,
}

impl Unreadable {
    /// An empty record. `leave_out`: the import goes on without such keys.
    pub(super) fn new(leave_out: bool) -> Self {
        Self {
            leave_out,
            count: 0,
            first: None,
            kinds: BTreeMap::new(),
        }
    }

    /// Whether an import goes on without them.
    pub(super) fn are_left_out(&self) -> bool {
        self.leave_out
    }

    /// Whether there is one, and the import must end for it.
    pub(super) fn ends_import(&self) -> bool {
        self.count > 0 && !self.leave_out
    }

    /// Records an unreadable key. `what` describes its value.
    pub(super) fn meet(&mut self, key: &[u8], what: String) {
        if self.leave_out && self.count < NAMED {
            tracing::warn!("import: key \"{}\" is left out: {what}", key.escape_ascii());
        }
        self.count += 1;
        self.first.get_or_insert_with(|| key.to_vec());
        *self.kinds.entry(what).or_default() += 1;
    }

    /// At the end of the file: returns how many keys were left out. Fails with a summary if leaving them out is not allowed.
    pub(super) fn settle(&self) -> anyhow::Result<u64> {
        let kinds = self.kinds.iter();
        let kinds = list(kinds.map(|(what, count)| format!("{count} with {what}")));
        if self.ends_import() {
            bail!(
                "{} keys cannot be read: {kinds}. The first is \"{}\". To leave them out, add --import-skip-unreadable yes",
                self.count,
                self.first.as_deref().unwrap_or_default().escape_ascii()
            );
        }
        if self.count > 0 {
            tracing::warn!("import: {} keys were left out: {kinds}", self.count);
        }
        Ok(self.count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreadable_keys_are_counted_by_type() {
        for leave_out in [false, true] {
            let mut unreadable = Unreadable::new(leave_out);
            assert!(!unreadable.ends_import());
            for (key, what) in [("a", "x"), ("b", "y"), ("c", "x")] {
                unreadable.meet(key.as_bytes(), what.to_owned());
            }
            assert_eq!(unreadable.ends_import(), !leave_out);
            match unreadable.settle() {
                Ok(count) => assert_eq!((count, leave_out), (3, true)),
                Err(error) => {
                    let text = error.to_string();
                    let message = "3 keys cannot be read: 2 with x, 1 with y. The first is \"a\"";
                    assert!(text.starts_with(message), "{text}");
                }
            }
        }
    }
}
