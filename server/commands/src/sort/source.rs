//! The values that SORT looks up in other keys for each element.

use keyspace::dataset::{KeyNeed, Object, Selection, Txn, View};

use super::super::error::CommandResult;
use super::options::Pattern;
use crate::budget::Budget;

/// The overhead of one value, in a reply or among results.
const PLACE_BYTES: usize = 16;

/// Where keys are looked up.
pub(super) enum Source<'s, 'a> {
    /// In a read.
    View(&'s View<'a>),
    /// Within an entry.
    Txn(&'s mut Txn<'a>),
}

impl Source<'_, '_> {
    /// Calls `visit` with the value of each pattern for each element, or with `None` if the value is missing.
    pub(super) fn for_each_value<'e>(
        &mut self,
        elements: impl Iterator<Item = &'e [u8]>,
        patterns: &[Pattern<'_>],
        mut visit: impl FnMut(Option<&[u8]>) -> CommandResult,
    ) -> CommandResult {
        let (mut key, mut value) = (Vec::new(), Vec::new());
        let budget = match self {
            Self::View(view) => Budget::of(view),
            Self::Txn(txn) => Budget::of_txn(txn),
        };
        let mut copied_bytes = 0;
        for element in elements {
            for pattern in patterns {
                let found = match *pattern {
                    Pattern::Element => Some(element),
                    Pattern::Nothing => None,
                    Pattern::Key {
                        before,
                        after,
                        field,
                    } => {
                        key.clear();
                        for part in [before, element, after] {
                            key.extend_from_slice(part);
                        }
                        copied_bytes += key.len();
                        value.clear();
                        self.append(&key, field, budget, &mut value)?
                            .then_some(&value[..])
                    }
                };
                copied_bytes += PLACE_BYTES + found.map_or(0, <[u8]>::len);
                budget.check(copied_bytes)?;
                visit(found)?;
            }
        }
        Ok(())
    }

    /// Appends the string at `key`, or a field of the hash there. Returns false if it is missing.
    fn append(
        &mut self,
        key: &[u8],
        field: Option<&[u8]>,
        budget: Budget,
        out: &mut Vec<u8>,
    ) -> CommandResult<bool> {
        if let Some(field) = field {
            let found = self.read_part(KeyNeed::new(key, [field]), |view, object| {
                let value = object.hash()?.get(field, |it| view.element_hash(it))?;
                out.extend_from_slice(value.bytes(&mut itoa::Buffer::new()));
                Some(())
            })?;
            return Ok(found.is_some());
        }
        // A long string is read only once its length is known to fit.
        let found = self.read_part(KeyNeed::new(key, []), |_, object| {
            let (len, is_flat) = (object.string_ref()?.len(), object.large_len().is_none());
            if is_flat {
                out.extend_from_slice(&object.string()?);
            }
            Some((len, is_flat))
        })?;
        let Some((len, is_flat)) = found else {
            return Ok(false);
        };
        budget.check(2 * len)?;
        if !is_flat {
            let selection = Selection::String;
            self.read_part(KeyNeed { key, selection }, |_, object| {
                object.string().map(|string| out.extend_from_slice(&string))
            })?;
        }
        Ok(true)
    }

    /// Calls `read` with the value at a key. For a large cold collection, only the part that `need` names is read.
    fn read_part<R>(
        &mut self,
        need: KeyNeed<'_>,
        read: impl FnOnce(&View<'_>, Object<'_>) -> Option<R>,
    ) -> storage::Result<Option<R>> {
        let txn = match self {
            Self::View(view) => return Ok(view.lookup_part(need)?.and_then(|it| read(view, it))),
            Self::Txn(txn) => txn,
        };
        let key = need.key;
        if !txn.is_complete() {
            txn.focus([need]);
        }
        // Removes the key if it has expired.
        txn.lookup(key)?;
        let found = {
            let view = txn.view();
            view.peek(key)?.and_then(|it| read(&view, it))
        };
        txn.unfocus();
        Ok(found)
    }
}
