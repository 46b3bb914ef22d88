//! Top-K in RDB's encoding: k, width, depth, decay, the cells, the heap, and the item of each entry with a zero byte after it.
//!
//! An entry is six words of 32 bits there: the fingerprint, the item's length, two for a pointer, the count, and padding.

use commands::error::CommandResult;
use keyspace::types::codec::module::{ModuleReader, ModuleType, Writer};
use keyspace::types::paged::Format;

use super::TYPE;
use super::heap::{self, Entry};
use super::keeper::{Keeper, new_slot};
use crate::sketch::{Draft, MAX_BYTES, rdb};

const MODULE_TYPE: ModuleType = ModuleType::new(b"TopK-TYPE", 0);
const ENTRY_WORDS: usize = 6;

pub(crate) static FORMAT: Format = Format {
    kind: TYPE.kind,
    module_types: &[MODULE_TYPE],
    write: |value, out| rdb::encode(MODULE_TYPE, value, out, save),
    read: |input, value| rdb::decode(input, value, load),
    import: None,
    digest: None,
    relations: None,
};

fn save(draft: &mut Draft<'_>, writer: &mut Writer<'_>) -> CommandResult {
    let keeper = Keeper::of(draft.fields);
    for number in [keeper.k, keeper.grid.width, keeper.grid.depth] {
        writer.unsigned(number);
    }
    writer.double(keeper.decay);
    draft.save(keeper.grid_start(), keeper.grid.bytes(), writer)?;
    let (entries, mut heap) = (heap::entries(draft, keeper.k)?, Vec::new());
    for entry in &entries {
        let words = [entry.fingerprint, entry.len, 0, 0, entry.count, 0];
        heap.extend_from_slice(words.map(u32::to_le_bytes).as_flattened());
    }
    writer.string(&heap);
    for entry in entries {
        let mut item = entry.item(draft)?;
        item.push(0);
        writer.string(&item);
    }
    Ok(())
}

fn load(draft: &mut Draft<'_>, reader: &mut ModuleReader<'_, '_>) -> Option<()> {
    draft.fields = Keeper::plan(
        reader.unsigned()?,
        reader.unsigned()?,
        reader.unsigned()?,
        reader.double()?,
    )?;
    let keeper = Keeper::of(draft.fields);
    draft.load(keeper.grid_start(), keeper.grid.bytes(), reader)?;
    let len = keeper.k as usize * size_of::<[u32; ENTRY_WORDS]>();
    let heap = reader.string().filter(|heap| heap.len() == len)?;
    for (index, words) in (0..).zip(heap.as_chunks().0.as_chunks::<ENTRY_WORDS>().0) {
        // Redis cuts an item at its first zero byte, so the length in the entry may be wrong.
        let [fingerprint, _, _, _, count, _] = words.map(u32::from_le_bytes);
        let text = reader.string()?;
        let item = text
            .strip_suffix(&[0])
            .filter(|it| it.len() as u64 <= MAX_BYTES)?;
        if (fingerprint, count, item.len()) != (0, 0, 0) {
            let mut entry = Entry {
                fingerprint,
                count,
                slot: new_slot(draft),
                len: 0,
            };
            entry.set_item(draft, item).ok()?;
            entry.put(draft, index).ok()?;
        }
    }
    Some(())
}
