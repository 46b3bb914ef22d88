//! The values that SORT looks up in other keys for each element.

use storage::dataset::{KeyPattern, PatternReader, Txn, View};

use super::super::error::CommandResult;
use super::options::Pattern;

/// Where keys are looked up.
pub(super) enum Source<'s, 'a> {
    /// By a read.
    View(&'s View<'a>),
    /// Within an entry, or its rehearsal.
    Txn(&'s mut Txn<'a>),
}

impl Source<'_, '_> {
    /// Gives `visit` what each element stands for by each pattern; `None` if there is no such thing.
    pub(super) fn for_each_value<'e>(
        &mut self,
        elements: impl Iterator<Item = &'e [u8]>,
        patterns: &[Pattern],
        visit: impl FnMut(Option<&[u8]>) -> CommandResult,
    ) -> CommandResult {
        let view_of_txn;
        let view = match self {
            Self::View(view) => *view,
            Self::Txn(txn) if txn.dataset().reads_patterns_elsewhere() => {
                view_of_txn = txn.view();
                &view_of_txn
            }
            Self::Txn(txn) => {
                return visit_all(elements, patterns, visit, |pattern, key, out| {
                    // Removes it if it has expired, and brings it into memory otherwise.
                    txn.lookup(key)?;
                    let view = txn.view();
                    Ok(pattern.append(&view, view.peek(key)?.as_ref(), out))
                });
            }
        };
        let mut reader = PatternReader::new(view);
        visit_all(elements, patterns, visit, |pattern, key, out| {
            reader.append(pattern, key, out)
        })
    }
}

/// `append` adds what a pattern names at a key to a buffer, and tells whether there is such a thing.
fn visit_all<'e>(
    elements: impl Iterator<Item = &'e [u8]>,
    patterns: &[Pattern],
    mut visit: impl FnMut(Option<&[u8]>) -> CommandResult,
    mut append: impl FnMut(&KeyPattern, &[u8], &mut Vec<u8>) -> storage::Result<bool>,
) -> CommandResult {
    let (mut key, mut value) = (Vec::new(), Vec::new());
    for element in elements {
        for pattern in patterns {
            visit(match pattern {
                Pattern::Element => Some(element),
                Pattern::Nothing => None,
                Pattern::Key(pattern) => {
                    pattern.write_key(element, &mut key);
                    value.clear();
                    append(pattern, &key, &mut value)?.then_some(&value)
                }
            })?;
        }
    }
    Ok(())
}
