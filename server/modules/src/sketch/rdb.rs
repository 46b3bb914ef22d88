//! The frame around each sketch's items in RDB's encoding.

use commands::error::{CommandError, CommandResult};
use keyspace::types::codec::module::{ModuleReader, ModuleType, Writer};
use keyspace::types::codec::{COMMON, Sink};
use keyspace::types::paged::{Pages, PagesMut};

use super::Draft;

/// For [`Format::write`](keyspace::types::paged::Format::write).
pub(crate) fn encode(
    module_type: ModuleType,
    value: Pages<'_>,
    out: &mut dyn Sink,
    items: fn(&mut Draft<'_>, &mut Writer<'_>) -> CommandResult,
) -> storage::Result<u16> {
    match Writer::value(module_type, out, |writer| {
        items(&mut Draft::unlimited(Some(value)), writer)
    }) {
        Ok(()) => Ok(COMMON),
        Err(CommandError::Storage(error)) => Err(error),
        Err(CommandError::Reply(_)) => unreachable!("only a budget refuses a read"),
    }
}

/// For [`Format::read`](keyspace::types::paged::Format::read).
pub(crate) fn decode(
    input: &mut &[u8],
    value: &mut PagesMut<'_>,
    items: fn(&mut Draft<'_>, &mut ModuleReader<'_, '_>) -> Option<()>,
) -> Option<()> {
    let (mut draft, mut reader) = (Draft::unlimited(None), ModuleReader::new(input)?);
    items(&mut draft, &mut reader)?;
    reader.end()?;
    draft.finish().apply(value).ok()
}

impl Draft<'_> {
    /// Appends the `len` bytes from `at` on as a string.
    pub(crate) fn save(&mut self, at: u64, len: u64, writer: &mut Writer<'_>) -> CommandResult {
        const COPIED_BYTES: u64 = 16 << 10;
        let (mut part, mut copied) = (Vec::new(), Ok(()));
        writer.sparse_string(len as usize, &mut |emit| {
            for offset in (0..len).step_by(COPIED_BYTES as usize) {
                part.resize(COPIED_BYTES.min(len - offset) as usize, 0);
                if copied.is_ok() {
                    copied = self.copy(at + offset, &mut part);
                }
                emit(&part);
            }
        });
        Ok(copied?)
    }

    /// Takes what [`Self::save`] appends.
    pub(crate) fn load(
        &mut self,
        at: u64,
        len: u64,
        reader: &mut ModuleReader<'_, '_>,
    ) -> Option<()> {
        let bytes = reader.string().filter(|bytes| bytes.len() as u64 == len)?;
        self.write(at, &bytes).ok()
    }
}
