//! Bitmaps: strings, bit by bit. Bit 0 is the highest bit of the first byte.

mod count;
mod docs;
mod field;
mod needs;
mod op;
mod overflow;
mod single;

use keyspace::dataset::Object;
use keyspace::types::StringRef;
use storage::level::REDIS_8_12;

use super::args::Args;
use super::cost::{self, Cost};
use super::effects::rules;
use super::error::{CommandError, CommandResult};
use super::key_specs::{MODIFY, OVERWRITE, READ};
use super::number;
use super::spec::{DataCommand, Group};
use super::string::{MAX_STRING_BYTES, string};
use super::work::Work;

const BITMAP: Group = Group::Bitmap;

/// The bitmap commands.
pub static COMMANDS: &[DataCommand] = &[
    DataCommand::read(docs::GETBIT, 3, BITMAP, &[READ], single::getbit)
        .selecting(needs::bit)
        .fast(),
    DataCommand::read(docs::BITCOUNT, -2, BITMAP, &[READ], count::bitcount)
        .cost(Cost::Of(cost::bitcount)),
    DataCommand::read(docs::BITPOS, -3, BITMAP, &[READ], count::bitpos)
        .cost(Cost::Of(cost::bitpos)),
    DataCommand::read(
        docs::BITRANGEINTARRAY,
        -4,
        BITMAP,
        &[READ],
        count::bitrangeintarray,
    )
    .cost(Cost::Of(cost::bitcount))
    .selecting(needs::span)
    .since(REDIS_8_12),
    DataCommand::read(docs::BITFIELD_RO, -2, BITMAP, &[READ], field::bitfield_ro)
        .selecting(needs::fields)
        .fast(),
    DataCommand::write(docs::SETBIT, 4, BITMAP, &[MODIFY], single::setbit)
        .effects(rules::same)
        .cost(Cost::Grows)
        .selecting(needs::bit)
        .deny_oom(),
    DataCommand::write(
        docs::BITOP,
        -4,
        BITMAP,
        &[OVERWRITE.at(2), READ.from(3)],
        op::bitop,
    )
    .effects(rules::first_key)
    .cost(Cost::Of(cost::bitop))
    .work(Work::All)
    .overwrites(0)
    .deny_oom(),
    DataCommand::write(docs::BITFIELD, -2, BITMAP, &[field::KEY], field::bitfield)
        .effects(rules::same)
        .cost(Cost::Grows)
        .selecting(needs::fields)
        .deny_oom(),
];

/// The string of an object that may be missing; another type is refused.
fn bits<'o>(object: Option<&'o Object<'_>>) -> CommandResult<StringRef<'o>> {
    object.map_or(Ok(StringRef::Flat(b"")), string)
}

/// Parses a bit offset. If `bits` is given, `#n` means `n` fields of that width.
fn offset(arg: &[u8], bits: Option<u32>) -> CommandResult<usize> {
    let (digits, unit) = match (arg, bits) {
        ([b'#', digits @ ..], Some(bits)) => (digits, i64::from(bits)),
        (digits, _) => (digits, 1),
    };
    number::parse_i64(digits)
        .and_then(|number| number.checked_mul(unit))
        .and_then(|offset| usize::try_from(offset).ok())
        .filter(|offset| offset / 8 < MAX_STRING_BYTES)
        .ok_or(CommandError::BIT_OFFSET)
}

/// Takes `BYTE` or `BIT`; true for bits.
fn unit(args: &mut Args<'_>) -> CommandResult<bool> {
    if args.is_empty() || args.flag("BYTE") {
        Ok(false)
    } else if args.flag("BIT") {
        Ok(true)
    } else {
        Err(CommandError::SYNTAX)
    }
}

/// The bit at `offset`; 0 beyond the end.
fn bit_at(bytes: StringRef<'_>, offset: usize) -> bool {
    let byte = bytes.byte(offset / 8).unwrap_or(0);
    byte & mask(offset) != 0
}

/// The place of a bit in its byte.
fn mask(offset: usize) -> u8 {
    0x80 >> (offset % 8)
}
