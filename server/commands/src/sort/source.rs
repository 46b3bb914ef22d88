//! The values that SORT looks up in other keys for each element.

use storage::dataset::{Object, Txn, View};

use super::super::error::CommandResult;
use super::options::Pattern;
use crate::budget::Budget;

/// What the place of a value takes, in a reply or among results.
const PLACE_BYTES: usize = 16;

/// Where keys are looked up.
pub(super) enum Source<'s, 'a> {
    /// By a read.
    View(&'s View<'a>),
    /// Within an entry.
    Txn(&'s mut Txn<'a>),
}

impl Source<'_, '_> {
    /// Gives `visit` what each element stands for by each pattern; `None` if there is no such thing.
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

    /// Appends the string at `key`, or a field of the hash there. False if there is no such thing.
    fn append(
        &mut self,
        key: &[u8],
        field: Option<&[u8]>,
        budget: Budget,
        out: &mut Vec<u8>,
    ) -> CommandResult<bool> {
        let mut append = |view: &View<'_>, object: Option<Object<'_>>| {
            let object = object?;
            match field {
                None if 2 * object.string_ref()?.len() > budget.bytes() => {
                    return Some(Err(budget.exceeded()));
                }
                None => out.extend_from_slice(&object.string()?),
                Some(field) => {
                    let value = object.hash()?.get(field, |it| view.element_hash(it))?;
                    out.extend_from_slice(value.bytes(&mut itoa::Buffer::new()));
                }
            }
            Some(Ok(()))
        };
        let appended = match self {
            Self::View(view) => append(view, view.lookup(key)?),
            Self::Txn(txn) => {
                // Removes it if it has expired, and brings it into memory otherwise.
                txn.lookup(key)?;
                let view = txn.view();
                append(&view, view.peek(key)?)
            }
        };
        Ok(appended.transpose()?.is_some())
    }
}
