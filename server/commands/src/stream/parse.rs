//! Ids and options that several commands take.

use std::ops::RangeInclusive;

use keyspace::types::Limits;
use keyspace::types::stream::{IdRequest, Keep, References, StreamId};
use storage::level::{Level, NEWEST, REDIS_8};

use super::super::args::Args;
use super::super::error::{CommandError, CommandResult};
use super::super::number::{parse_i64, parse_wrapping_u64};
use super::idmp::Message;

const INVALID_ID: CommandError = CommandError::Reply(std::borrow::Cow::Borrowed(
    b"ERR Invalid stream ID specified as stream command argument",
));

/// The longest argument that is accepted as an id.
const MAX_ID_LEN: usize = 127;

/// The nodes that an approximate trim checks without LIMIT.
const NODES_PER_TRIM: usize = 100;
const ENTRIES_PER_TRIM: usize = 10_000;
const MAX_ENTRIES_PER_TRIM: usize = 1_000_000;

/// Parses a number as leniently as Redis's `strtoull`: white space and a sign may precede it.
fn number(text: &[u8]) -> Option<u64> {
    let blank = |byte: &u8| !matches!(byte, b' ' | b'\t'..=b'\r');
    let from = text.iter().position(blank)?;
    // A minus can only follow white space: elsewhere it separates the parts of an id.
    parse_wrapping_u64(&text[from..])
}

fn parts(arg: &[u8]) -> (&[u8], Option<&[u8]>) {
    match arg.iter().position(|&byte| byte == b'-') {
        Some(at) => (&arg[..at], Some(&arg[at + 1..])),
        None => (arg, None),
    }
}

/// Parses an id, `ms` or `ms-seq`. `seq` is the default sequence number.
pub(super) fn id(arg: &[u8], seq: u64) -> CommandResult<StreamId> {
    if arg.len() > MAX_ID_LEN {
        return Err(INVALID_ID);
    }
    // Redis's string ends at a zero byte.
    let arg = arg.split(|byte| *byte == 0).next().unwrap_or_default();
    let parsed = match parts(arg) {
        (ms, None) => number(ms).map(|ms| StreamId { ms, seq }),
        (ms, Some(seq)) => number(ms)
            .zip(number(seq))
            .map(|(ms, seq)| StreamId { ms, seq }),
    };
    parsed.ok_or(INVALID_ID)
}

/// An id, or `-` or `+` for the least and greatest.
pub(super) fn id_or_end(arg: &[u8], seq: u64) -> CommandResult<StreamId> {
    match arg {
        b"-" => Ok(StreamId::MIN),
        b"+" => Ok(StreamId::MAX),
        _ => id(arg, seq),
    }
}

/// The start of an interval: inclusive, or exclusive after `(`.
pub(super) fn start(arg: &[u8]) -> CommandResult<StreamId> {
    match arg {
        [b'(', rest @ ..] if !rest.is_empty() => id(rest, 0)?
            .next()
            .ok_or(CommandError::reply("ERR invalid start ID for the interval")),
        _ => id_or_end(arg, 0),
    }
}

/// The end of an interval: inclusive, or exclusive after `(`.
pub(super) fn end(arg: &[u8]) -> CommandResult<StreamId> {
    match arg {
        [b'(', rest @ ..] if !rest.is_empty() => id(rest, u64::MAX)?
            .previous()
            .ok_or(CommandError::reply("ERR invalid end ID for the interval")),
        _ => id_or_end(arg, u64::MAX),
    }
}

/// Takes both ends of an interval. If it is read `backwards`, its end comes first.
pub(super) fn interval(
    args: &mut Args<'_>,
    backwards: bool,
) -> CommandResult<RangeInclusive<StreamId>> {
    let (first, second) = (args.bytes()?, args.bytes()?);
    Ok(match backwards {
        true => start(second)?..=end(first)?,
        false => start(first)?..=end(second)?,
    })
}

/// Each argument as an id.
pub(super) fn ids(args: &[&[u8]]) -> CommandResult<Vec<StreamId>> {
    args.iter().map(|arg| id(arg, 0)).collect()
}

/// Takes a count up to `most`, and that many arguments. The two errors are for an invalid count, and for too few arguments.
pub(super) fn counted<'a>(
    args: &mut Args<'a>,
    most: i64,
    no_count: &'static str,
    too_few: &'static str,
) -> CommandResult<&'a [&'a [u8]]> {
    let count = parse_i64(args.bytes()?).filter(|count| (1..=most).contains(count));
    let count = count.ok_or(CommandError::reply(no_count))?;
    args.several(count as usize)
        .map_err(|_| CommandError::reply(too_few))
}

/// Takes KEEPREF, DELREF or ACKED into `chosen`, unless that is already set. Returns whether it took one.
pub(super) fn references(args: &mut Args<'_>, chosen: &mut Option<References>) -> bool {
    if chosen.is_some() {
        return false;
    }
    *chosen = args.choice(&[
        ("KEEPREF", References::Keep),
        ("DELREF", References::Delete),
        ("ACKED", References::Acked),
    ]);
    chosen.is_some()
}

/// Which options XADD or XTRIM takes.
#[derive(Clone, Copy)]
pub(super) struct Syntax {
    pub(super) is_add: bool,
    pub(super) level: Level,
    /// The command comes from a primary, so IDMP may have an explicit id.
    pub(super) is_replayed: bool,
}

impl Syntax {
    /// The syntax of a client's command.
    pub(super) fn at(level: Level, is_add: bool) -> Self {
        Self {
            is_add,
            level,
            is_replayed: false,
        }
    }

    /// The widest syntax that a handler may accept.
    pub(super) fn widest(is_add: bool) -> Self {
        Self {
            is_replayed: true,
            ..Self::at(NEWEST, is_add)
        }
    }
}

/// The options of XADD and XTRIM before the id.
pub(super) struct AddOptions<'a> {
    pub(super) keep: Option<Keep>,
    /// Only whole nodes are removed.
    pub(super) approximate: bool,
    /// The most entries to remove; 0 for no limit.
    pub(super) limit: usize,
    pub(super) references: Option<References>,
    pub(super) message: Option<Message<'a>>,
    pub(super) must_exist: bool,
    /// Only for XADD.
    pub(super) id: IdRequest,
}

/// Takes the options of XADD and the id, or those of XTRIM to the end.
pub(super) fn options<'a>(
    args: &mut Args<'a>,
    syntax: Syntax,
    limits: &Limits,
) -> CommandResult<AddOptions<'a>> {
    let (is_add, is_newer) = (syntax.is_add, syntax.level >= REDIS_8);
    let mut options = AddOptions {
        keep: None,
        approximate: false,
        limit: 0,
        references: None,
        message: None,
        must_exist: false,
        id: IdRequest::Auto,
    };
    let mut limit = None;
    while !args.is_empty() {
        let more = args.remaining() > 1;
        if is_add && args.peek() == Some(b"*") {
            args.bytes()?;
            break;
        } else if more && args.flag("MAXLEN") {
            options.threshold(args)?;
            let len = args.int()?;
            let len = usize::try_from(len)
                .map_err(|_| CommandError::reply("ERR The MAXLEN argument must be >= 0."))?;
            options.keep = Some(Keep::Last(len));
        } else if more && args.flag("MINID") {
            options.threshold(args)?;
            options.keep = Some(Keep::From(id(args.bytes()?, 0)?));
        } else if more && args.flag("LIMIT") {
            let number = args.int()?;
            let number = usize::try_from(number)
                .map_err(|_| CommandError::reply("ERR The LIMIT argument must be >= 0."))?;
            limit = Some(number);
        } else if is_add && args.flag("NOMKSTREAM") {
            options.must_exist = true;
        } else if is_newer
            && (references(args, &mut options.references)
                || is_add && Message::parse(args, &mut options.message)?)
        {
            continue;
        } else if is_add {
            options.id = request(args.bytes()?)?;
            if options.message.is_some() && !syntax.is_replayed {
                return Err(CommandError::reply(
                    "ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs",
                ));
            }
            break;
        } else {
            return Err(CommandError::SYNTAX);
        }
    }
    options.check(limit, is_add)?;
    options.limit = match limit {
        Some(limit) => limit,
        None if options.approximate => match NODES_PER_TRIM * limits.stream_node_max_entries {
            0 => ENTRIES_PER_TRIM,
            entries => entries.min(MAX_ENTRIES_PER_TRIM),
        },
        None => 0,
    };
    Ok(options)
}

impl AddOptions<'_> {
    /// Whether it trims with DELREF or ACKED.
    pub(super) fn looks_at_groups(&self) -> bool {
        self.keep.is_some() && self.references.unwrap_or_default() != References::Keep
    }

    /// Takes `~` or `=` before a threshold.
    fn threshold(&mut self, args: &mut Args<'_>) -> CommandResult {
        if self.keep.is_some() {
            return Err(CommandError::reply(
                "ERR syntax error, MAXLEN and MINID options at the same time are not compatible",
            ));
        }
        let more = args.remaining() > 1;
        self.approximate = more && args.flag("~");
        if more && !self.approximate {
            args.flag("=");
        }
        Ok(())
    }

    fn check(&self, limit: Option<usize>, is_add: bool) -> CommandResult {
        if limit.is_some_and(|limit| limit > 0) && self.keep.is_none() {
            return Err(CommandError::reply(
                "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy",
            ));
        }
        if !is_add && self.keep.is_none() {
            return Err(CommandError::reply(
                "ERR syntax error, XTRIM must be called with a trimming strategy",
            ));
        }
        if limit.is_some() && !self.approximate {
            return Err(CommandError::reply(
                "ERR syntax error, LIMIT cannot be used without the special ~ option",
            ));
        }
        Ok(())
    }
}

/// The id of XADD: complete, or with `*` for the sequence number.
fn request(arg: &[u8]) -> CommandResult<IdRequest> {
    match parts(arg) {
        (ms, Some(b"*")) => number(ms).map(IdRequest::AutoSeq).ok_or(INVALID_ID),
        _ => id(arg, 0).map(IdRequest::Exact),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_and_intervals() {
        let at = |ms, seq| StreamId { ms, seq };
        assert_eq!(id(b"5", 7).unwrap(), at(5, 7));
        assert_eq!(id(b"5-3", 7).unwrap(), at(5, 3));
        assert_eq!(
            id(b"18446744073709551615-18446744073709551615", 0).unwrap(),
            StreamId::MAX
        );
        for wrong in [
            "",
            "-",
            "+",
            "5-",
            "-5",
            "a",
            "5-a",
            "5-3-1",
            "18446744073709551616",
            "5 ",
        ] {
            assert!(id(wrong.as_bytes(), 0).is_err(), "{wrong}");
        }
        assert_eq!(
            (id_or_end(b"-", 0).unwrap(), id_or_end(b"+", 0).unwrap()),
            (StreamId::MIN, StreamId::MAX)
        );
        assert_eq!(
            (start(b"(5-3").unwrap(), end(b"(5-3").unwrap()),
            (at(5, 4), at(5, 2))
        );
        assert_eq!(
            (start(b"(5").unwrap(), end(b"(5").unwrap()),
            (at(5, 1), at(5, u64::MAX - 1))
        );
        assert!(start(b"(18446744073709551615-18446744073709551615").is_err());
        assert!(end(b"(0-0").is_err());
        assert!(matches!(request(b"7-*").unwrap(), IdRequest::AutoSeq(7)));
        assert!(request(b"*-7").is_err());
    }
}
