//! The tables of a database's entries, one for each slot, and walks over them that can resume.

use smallvec::SmallVec;

use super::entry::Entry;
use crate::dataset::format::position::Position;
use crate::types::table::Table;

/// The hash table of one slot's entries.
pub(crate) type SlotTable = Table<Entry>;

/// What a key counts for in the budget of a walk, besides its bytes.
const KEY_BYTES: usize = 256;

/// Visits the entries from `from` on in order, until they have about `budget_bytes`. Returns the position at which to resume, or `None` at
/// the end.
pub(crate) fn visit_some<'s>(
    slots: &'s [SlotTable],
    from: Position,
    budget_bytes: usize,
    mut visit: impl FnMut(Position, &'s Entry),
) -> Option<Position> {
    let (mut bytes, mut last) = (0, None);
    for (slot, table) in (0..).zip(slots).skip(from.slot.into()) {
        let first = if slot == from.slot { from.hash } else { 0 };
        for segment in table.segments_from(first) {
            let ahead = segment.hashed().filter(|(hash, _)| *hash >= first);
            let mut entries: SmallVec<(u32, &Entry), 64> = ahead.collect();
            entries.iter().for_each(|(_, entry)| entry.warm_cache());
            entries.sort_unstable_by_key(|(hash, _)| *hash);
            for (hash, entry) in entries {
                let at = Position { slot, hash };
                // Keys of the same position go together, or the next call would not know where to resume.
                if last.replace(at).is_some_and(|last| last != at) && bytes >= budget_bytes {
                    return Some(at);
                }
                bytes += KEY_BYTES;
                if !entry.has_element_records() {
                    bytes += entry.allocated_bytes();
                }
                visit(at, entry);
            }
        }
    }
    None
}
