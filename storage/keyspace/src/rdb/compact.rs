//! The compact hashes of Redis 8.10, which store the names of their fields apart from the values. They become ordinary hashes.
//!
//! | type | where | value |
//! |---|---|---|
//! | 29 | a payload | the names; a listpack of a number, which has no meaning here, and the values |
//! | 30 | a file | a listpack of the template's id and the values |
//! | 31 | a payload | the names; the values, as strings |
//! | 32 | a file | the template's id, as a length; the values, as strings |
//!
//! The names are a length that gives their form, and then a listpack (0), or a count and as many strings (1). A *template* is a list of
//! names that a file defines before its keys. There is at least one name. Names ascend by length, and then by their bytes.

use std::ops::Range;

use crate::types::Item;
use crate::types::codec::{ExpiringField, VALKEY_VERSION, string};
use crate::types::listpack::ListpackRef;

pub(super) const PACKED: u8 = 29;
pub(super) const PACKED_OF_TEMPLATE: u8 = 30;
pub(super) const LISTED: u8 = 31;
pub(super) const LISTED_OF_TEMPLATE: u8 = 32;

/// The forms of the names.
pub(super) const NAMES_PACKED: usize = 0;
pub(super) const NAMES_LISTED: usize = 1;

/// The RDB versions that have these types. Valkey may use their numbers for other types.
pub(super) const VERSIONS: Range<u16> = 15..VALKEY_VERSION;

/// Whether a type is that of a compact hash which includes its names.
pub(super) fn has_names(kind: u8) -> bool {
    matches!(kind, PACKED | LISTED)
}

/// Whether the name `second` may follow `first`. Names that are in order are also distinct.
pub(super) fn are_in_order(first: &[u8], second: &[u8]) -> bool {
    (first.len(), first) < (second.len(), second)
}

/// Takes a listpack off the front. The result is valid.
pub(super) fn read_listpack(input: &mut &[u8]) -> Option<Vec<u8>> {
    let bytes = string::read(input)?;
    match ListpackRef::validate(&bytes) {
        Some(_) => Some(bytes),
        None => super::backlen::widen(&bytes),
    }
}

/// Takes the form of the names off the front, and returns their number. The input of a damaged value may hold fewer.
pub(super) fn count_names(input: &mut &[u8]) -> Option<usize> {
    match string::read_length(input)? {
        NAMES_PACKED => Some(ListpackRef::new(&read_listpack(input)?).len()),
        NAMES_LISTED => string::read_length(input),
        _ => None,
    }
}

/// Decodes a value that includes its names, and fills all of `input`.
pub(super) fn read(kind: u8, mut input: &[u8]) -> Option<Vec<ExpiringField>> {
    let input = &mut input;
    let names = read_names(input)?;
    let values: Vec<Vec<u8>> = match kind {
        PACKED => {
            let bytes = read_listpack(input)?;
            let listpack = ListpackRef::new(&bytes);
            let mut items = listpack.iter();
            // The memory that RESTORE has reserved depends on the number of names.
            (items.next()?.int().is_some() && listpack.len() == names.len() + 1).then_some(())?;
            items.map(Item::to_vec).collect()
        }
        LISTED => strings(names.len(), input)?,
        _ => return None,
    };
    let fields = names.into_iter().zip(values);
    input
        .is_empty()
        .then(|| fields.map(|(name, value)| (name, value, None)).collect())
}

fn read_names(input: &mut &[u8]) -> Option<Vec<Vec<u8>>> {
    let names: Vec<Vec<u8>> = match string::read_length(input)? {
        NAMES_PACKED => {
            let bytes = read_listpack(input)?;
            ListpackRef::new(&bytes).iter().map(Item::to_vec).collect()
        }
        NAMES_LISTED => strings(string::read_length(input)?, input)?,
        _ => return None,
    };
    let is_valid = !names.is_empty() && names.is_sorted_by(|a, b| are_in_order(a, b));
    is_valid.then_some(names)
}

fn strings(count: usize, input: &mut &[u8]) -> Option<Vec<Vec<u8>>> {
    (0..count).map(|_| string::read(input)).collect()
}
