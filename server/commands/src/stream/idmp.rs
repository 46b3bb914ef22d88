//! Idempotent messages, which are added only once however often they are sent: IDMP and IDMPAUTO of XADD, XCFGSET, XIDMPRECORD.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use keyspace::types::stream::IdmpWindow;
use resp::Writer;
use xxhash_rust::xxh3::xxh3_128;

use super::super::args::Args;
use super::super::context::WriteContext;
use super::super::error::{CommandError, CommandResult};
use super::{is_replayed, look, parse};

/// IDMP producer name, or IDMPAUTO producer.
#[derive(Clone, Copy)]
pub(super) struct Message<'a> {
    pub(super) producer: &'a [u8],
    name: Option<&'a [u8]>,
}

impl<'a> Message<'a> {
    /// Takes the option into `message`, if it is next. Returns whether it was.
    pub(super) fn parse(args: &mut Args<'a>, message: &mut Option<Self>) -> CommandResult<bool> {
        let is_named = args.remaining() > 2 && args.flag("IDMP");
        if !(is_named || args.remaining() > 1 && args.flag("IDMPAUTO")) {
            return Ok(false);
        }
        let producer = args.bytes()?;
        let name = is_named.then(|| args.bytes()).transpose()?;
        let refusal = match (message.replace(Self { producer, name }), producer, name) {
            (Some(_), ..) => "IDMP/IDMPAUTO specified multiple times",
            (_, [], None) => "IDMPAUTO requires a non-empty producer ID",
            (_, [], _) => "IDMP requires a non-empty producer ID",
            (.., Some([])) => "IDMP requires a non-empty idempotent ID",
            _ => return Ok(true),
        };
        Err(CommandError::reply(format!("ERR syntax error, {refusal}")))
    }

    /// The given name, or else a hash of the entry's fields and values.
    pub(super) fn name(&self, fields: &[&[u8]]) -> Cow<'a, [u8]> {
        let of_content = || content_hash(fields.as_chunks().0).to_vec().into();
        self.name.map_or_else(of_content, Cow::Borrowed)
    }
}

/// The hash that Redis uses, so that a retry is recognised after a migration. The order of the fields makes no difference.
fn content_hash(fields: &[[&[u8]; 2]]) -> [u8; 16] {
    let (mut sums, mut parities) = ([0_u64; 2], [0_u64; 2]);
    for &[name, value] in fields {
        let hash = xxh3_128(&[name, &(name.len() as u64).to_le_bytes(), value].concat());
        for (half, bits) in [hash as u64, (hash >> 64) as u64].into_iter().enumerate() {
            sums[half] = sums[half].wrapping_add(bits);
            parities[half] ^= bits;
        }
    }
    let [low, high] = [0, 1].map(|half| u128::from(sums[half] ^ parities[1 - half].rotate_left(1)));
    (high << 64 | low).to_le_bytes()
}

/// XCFGSET key [IDMP-DURATION seconds] [IDMP-MAXSIZE count]
pub(super) fn xcfgset(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    let before = look(ctx, key, |stream| stream.window())?.ok_or(CommandError::NO_SUCH_KEY)?;
    if args.is_empty() {
        return Err(CommandError::reply(
            "ERR At least one parameter must be specified",
        ));
    }
    let (mut duration_s, mut max_size) = (None, None);
    while !args.is_empty() {
        if !setting(
            args,
            "IDMP-DURATION",
            (IdmpWindow::DURATIONS, "seconds"),
            &mut duration_s,
        )? && !setting(
            args,
            "IDMP-MAXSIZE",
            (IdmpWindow::SIZES, "entries"),
            &mut max_size,
        )? {
            return Err(CommandError::SYNTAX);
        }
    }
    let window = IdmpWindow {
        duration_s: duration_s.unwrap_or(before.duration_s),
        max_size: max_size.unwrap_or(before.max_size),
    };
    if window != before {
        ctx.txn
            .edit_groups(key, |stream, edit| stream.set_window(window, edit))?;
    }
    out.ok();
    Ok(())
}

/// Takes the option `word` into `value`, if it is next. Returns whether it was.
fn setting(
    args: &mut Args<'_>,
    word: &str,
    (valid, unit): (RangeInclusive<u64>, &str),
    value: &mut Option<u64>,
) -> CommandResult<bool> {
    if args.remaining() < 2 || !args.flag(word) {
        return Ok(false);
    }
    if value.is_some() {
        return Err(CommandError::reply(format!(
            "ERR {word} specified multiple times"
        )));
    }
    *value = u64::try_from(args.int()?).ok();
    if !value.is_some_and(|value| valid.contains(&value)) {
        let (least, most) = valid.into_inner();
        return Err(CommandError::reply(format!(
            "ERR {word} must be between {least} and {most} {unit}"
        )));
    }
    Ok(true)
}

/// XIDMPRECORD key producer name id
pub(super) fn xidmprecord(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, producer, name) = (args.bytes()?, args.bytes()?, args.bytes()?);
    let id = parse::id(args.bytes()?, 0)?;
    if producer.is_empty() {
        return Err(CommandError::reply("ERR producer ID must be non-empty"));
    }
    if name.is_empty() {
        return Err(CommandError::reply("ERR idempotent ID must be non-empty"));
    }
    let found = look(ctx, key, |stream| {
        let known = stream.remembered(producer, name);
        (stream.entry(id).is_some(), known)
    })?;
    let (has_entry, known) = found.ok_or(CommandError::NO_SUCH_KEY)?;
    if !has_entry {
        return Err(CommandError::reply("ERR No such message in stream"));
    }
    if known != Some(id) {
        // A primary may have forgotten the earlier message a moment sooner.
        if known.is_some() && !is_replayed(ctx) {
            return Err(CommandError::reply(
                "ERR IID already exists for this producer with a different stream ID",
            ));
        }
        ctx.txn.edit_groups(key, |stream, edit| {
            stream.remember(producer, name, id, edit)
        })?;
    }
    out.ok();
    Ok(())
}

#[cfg(test)]
mod tests {
    /// The names in DUMP of Redis 8.8 after XADD with IDMPAUTO.
    #[test]
    fn content_hashes_match_redis() {
        let hash = |fields: &[[&[u8]; 2]]| u128::from_be_bytes(super::content_hash(fields));
        assert_eq!(hash(&[[b"f", b"v"]]), 0x6e95729ee727f0814aedffba55730079);
        let repeated: [[&[u8]; 2]; 3] = [[b"b", b"xyz"], [b"aa", b"1"], [b"b", b"xyz"]];
        assert_eq!(hash(&repeated), 0x932ce9d2542b61655b2208cc23057d81);
    }
}
