//! Filters on their way to and from Redis: in RDB's encoding, and by CF.SCANDUMP and CF.LOADCHUNK.
//!
//! RDB has the seven fields of [`Filter`], and then the number of buckets and the bytes of each sub-filter.
//!
//! The first chunk is a header, and has the iterator 1. Each further one holds bytes of one sub-filter. Its iterator is 1 more than the
//! position of its end.

use commands::args::Args;
use commands::context::{ReadContext, WriteContext};
use commands::error::{CommandError, CommandResult};
use keyspace::types::codec::module::{self, ModuleReader, ModuleType};
use keyspace::types::paged::{CommandSink, Format, Pages};
use resp::Writer;

use super::filter::Filter;
use super::{EXISTS, TYPE};
use crate::sketch::{Draft, Fields, integer, is_zero, rdb, require};

const MODULE_TYPE: ModuleType = ModuleType::new(b"MBbloomCF", 4);
const RDB_FIELDS: usize = 7;

const CHUNK_BYTES: u64 = 1 << 20;

/// The numbers of the first chunk, little endian: the index of each among the fields, and its bytes.
const HEADER: [(usize, usize); 7] = [(2, 8), (1, 8), (3, 8), (0, 8), (4, 2), (5, 2), (6, 2)];

const BAD_POSITION: &str = "Invalid position";

pub(crate) static FORMAT: Format = Format {
    kind: TYPE.kind,
    module_types: &[MODULE_TYPE],
    write: |value, out| rdb::encode(MODULE_TYPE, value, out, save),
    read: |input, value| rdb::decode(input, value, load),
    import: Some(import),
    digest: None,
    relations: None,
};

fn save(draft: &mut Draft<'_>, writer: &mut module::Writer<'_>) -> CommandResult {
    for field in &draft.fields[..RDB_FIELDS] {
        writer.unsigned(*field);
    }
    for sub_filter in Filter::of(draft.fields).all() {
        writer.unsigned(sub_filter.buckets);
        draft.save(sub_filter.start, sub_filter.bytes(), writer)?;
    }
    Ok(())
}

fn load(draft: &mut Draft<'_>, reader: &mut ModuleReader<'_, '_>) -> Option<()> {
    for field in &mut draft.fields[..RDB_FIELDS] {
        *field = reader.unsigned()?;
    }
    let filter = Some(Filter::of(draft.fields)).filter(Filter::is_valid)?;
    for sub_filter in filter.all() {
        reader.unsigned().filter(|it| *it == sub_filter.buckets)?;
        draft.load(sub_filter.start, sub_filter.bytes(), reader)?;
    }
    Some(())
}

fn import(key: &[u8], value: Pages<'_>, sink: &mut CommandSink<'_>) -> Option<()> {
    let (mut draft, mut iterator) = (Draft::unlimited(Some(value)), 0);
    while let Some((next, data)) =
        chunk_after(&mut draft, iterator).expect("the value is in memory")
    {
        if !is_zero(&data) {
            sink(&[b"CF.LOADCHUNK", key, next.to_string().as_bytes(), &data])?;
        }
        iterator = next;
    }
    Some(())
}

/// The number of bytes from `at` to the end of its sub-filter. `None` beyond the last one.
fn rest_of_sub_filter(draft: &Draft<'_>, at: u64) -> Option<u64> {
    Some(
        Filter::of(draft.fields)
            .all()
            .find(|it| at < it.end())?
            .end()
            - at,
    )
}

/// The next chunk, with its iterator.
fn chunk_after(draft: &mut Draft<'_>, iterator: u64) -> CommandResult<Option<(u64, Vec<u8>)>> {
    let Some(at) = iterator.checked_sub(1) else {
        let mut header = Vec::new();
        for (index, len) in HEADER {
            header.extend_from_slice(&draft.fields[index].to_le_bytes()[..len]);
        }
        return Ok(Some((1, header)));
    };
    match rest_of_sub_filter(draft, at).map(|rest| rest.min(CHUNK_BYTES)) {
        Some(len) => Ok(Some((iterator + len, draft.bytes(at, len as usize)?))),
        None => Ok(None),
    }
}

fn parse_header(mut data: &[u8]) -> Option<Fields> {
    let mut fields = [[0; 8]; 8];
    for (index, len) in HEADER {
        fields[index][..len].copy_from_slice(data.split_off(..len)?);
    }
    data.is_empty().then(|| fields.map(u64::from_le_bytes))
}

/// CF.SCANDUMP key iterator: as in Redis, a filter without items has no chunks.
pub(super) fn scandump(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let iterator = integer(args.all()[2], BAD_POSITION)?;
    require(iterator >= 0, BAD_POSITION)?;
    TYPE.query(ctx, args.all(), &mut |draft| {
        let (next, data) = match Filter::of(draft.fields).items {
            0 => (None, None),
            _ => chunk_after(draft, iterator as u64)?.unzip(),
        };
        out.array(2);
        out.integer(next.unwrap_or(0) as i64);
        out.bulk_or_null(data);
        Ok(())
    })
}

/// CF.LOADCHUNK key iterator data
pub(super) fn loadchunk(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, iterator, data) = (
        args.bytes()?,
        integer(args.bytes()?, BAD_POSITION)?,
        args.bytes()?,
    );
    require(iterator != 0, BAD_POSITION)?;
    TYPE.change_or_create(ctx.txn, key, "cf.loadchunk", &mut |draft, _| {
        if iterator == 1 {
            require(!draft.exists(), EXISTS)?;
            draft.fields = parse_header(data).ok_or(CommandError::of_text("Invalid header"))?;
            return require(
                Filter::of(draft.fields).is_valid(),
                "Couldn't create filter!",
            );
        }
        require(draft.exists(), TYPE.missing)?;
        let len = data.len() as u64;
        let at = u64::try_from(iterator)
            .ok()
            .and_then(|it| it.checked_sub(len + 1));
        let at = at.filter(|at| len > 0 && rest_of_sub_filter(draft, *at) >= Some(len));
        draft.write(
            at.ok_or(CommandError::of_text("Couldn't load chunk!"))?,
            data,
        )
    })?;
    out.ok();
    Ok(())
}
