//! Suggestions in RDB's encoding: their number, and for each its string, score and payload. Strings and payloads end with a zero byte.

use super::{DecodedSuggestion, MAX_TEXT_BYTES, Suggestions};
use crate::types::codec::Sink;
use crate::types::codec::module::{ModuleReader, ModuleType, Writer};

/// Older versions of Redis's module read only this one.
pub(super) const PLAIN: ModuleType = ModuleType::new(b"trietype0", 1);
/// A count of documents follows each payload. It is 0 for suggestions.
pub(super) const WITH_COUNTS: ModuleType = ModuleType::new(b"trietype0", 2);

/// The oldest comes first, so a copy breaks ties alike.
pub(super) fn write(all: &Suggestions, out: &mut dyn Sink) {
    let mut all = Vec::from_iter(all.iter());
    all.sort_unstable_by_key(|it| it.serial);
    Writer::value(PLAIN, out, |writer| {
        writer.unsigned(all.len() as u64);
        for it in all {
            writer.string(&[it.text, &[0]].concat());
            writer.double(it.score.into());
            writer.string(&[it.payload, &[0]].concat());
        }
    });
}

/// `None` if the value is another module's, or is damaged.
pub(super) fn read(mut reader: ModuleReader<'_, '_>) -> Option<Vec<DecodedSuggestion>> {
    if !matches!(reader.module_type, PLAIN | WITH_COUNTS) {
        return None;
    }
    let mut all = Vec::new();
    for _ in 0..reader.unsigned()? {
        let text = terminated(&mut reader).filter(|it| (1..=MAX_TEXT_BYTES).contains(&it.len()))?;
        let score = reader.double().filter(|it| !it.is_nan())?;
        all.push((text, score as f32, terminated(&mut reader)?));
        if reader.module_type == WITH_COUNTS {
            reader.unsigned()?;
        }
    }
    reader.end().map(|()| all)
}

fn terminated(reader: &mut ModuleReader<'_, '_>) -> Option<Vec<u8>> {
    let mut bytes = reader.string()?;
    bytes.pop().map(|_| bytes)
}
