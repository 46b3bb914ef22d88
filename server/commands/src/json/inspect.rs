//! Facts about values: JSON.TYPE JSON.STRLEN JSON.ARRLEN JSON.ARRINDEX JSON.OBJLEN JSON.OBJKEYS.
//!
//! A path with `$` returns an array with a fact for each match, or null where the type is wrong. A legacy path returns the fact of its
//! first match. In each command, Redis has its own replies for a missing key, a missing value and a wrong type: see [`MissingReplies`].

use keyspace::types::json::{Json, JsonValue, Number, Shape};
use resp::{Protocol, Writer};

use super::found::{Found, only_path};
use super::path::{self, NOT_A_PATH, Query, clamp};
use super::{NO_KEY, NO_PATH, NOT_A_STRING_VALUE, NOT_AN_ARRAY, Rules, integer, refusal};
use crate::args::Args;
use crate::context::ReadContext;
use crate::error::{CommandError, CommandResult};

const NOT_AN_OBJECT: CommandError =
    CommandError::of_text("ERR Path does not exist or not an object");

/// The errors of a command. `None` stands for the reply null.
struct MissingReplies {
    /// The key is missing: for a path with `$`, and for a legacy path.
    key: [Option<CommandError>; 2],
    /// A legacy path matches nothing.
    value: Option<CommandError>,
    /// The match of a legacy path has the wrong type.
    right_type: CommandError,
}

/// The values that a command asks about.
struct Question<'a> {
    key: &'a [u8],
    path: &'a [u8],
    /// The command reads the whole contents of each match.
    reads_contents: bool,
    /// The command refuses a projection in the legacy form even if the key is missing.
    checks_legacy_first: bool,
}

impl<'a> Question<'a> {
    /// key [path]
    fn parse(ctx: &ReadContext<'_>, args: &mut Args<'a>) -> CommandResult<Self> {
        let (key, path) = Rules::of_read(ctx).key_and_path(args)?;
        Ok(Self {
            key,
            path,
            reads_contents: false,
            checks_legacy_first: false,
        })
    }
}

/// Writes the reply. `write` writes the fact of one value, unless the value has the wrong type.
fn answer(
    ctx: &ReadContext<'_>,
    question: Question<'_>,
    lacks: MissingReplies,
    out: &mut Writer<'_>,
    write: impl Fn(Json<'_>, &mut Writer<'_>) -> Option<()>,
) -> CommandResult {
    let Question { key, path, .. } = question;
    let refuse = |error: Option<CommandError>, out: &mut Writer<'_>| match error {
        Some(error) => Err(error),
        None => {
            out.null();
            Ok(())
        }
    };
    let rules = Rules::of_read(ctx);
    let Some(object) = ctx.view.lookup(key)? else {
        let [newer, legacy] = lacks.key;
        let is_projection = || match Query::parse(path, &rules) {
            Ok(Query::Projection(_)) => true,
            Ok(Query::Either(..)) => rules.is_unambiguous,
            _ => false,
        };
        return match path::is_legacy(path, &rules) {
            true if question.checks_legacy_first && is_projection() => Err(NOT_A_PATH),
            true => refuse(legacy, out),
            false => refuse(newer, out),
        };
    };
    let Some(found) = Found::of_only(ctx, &rules, &object, (only_path, path))? else {
        return Ok(());
    };
    if found.is_legacy {
        return match found.first() {
            Some(first) => write(first, out).ok_or(lacks.right_type),
            None => refuse(lacks.value, out),
        };
    }
    if question.reads_contents {
        found.pay_for_contents(&rules)?;
    }
    found.write_each(&rules, out, |value, out| {
        write(value, out).unwrap_or_else(|| out.null())
    })
}

/// JSON.TYPE key [path]
pub(super) fn type_of(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let lacks = MissingReplies {
        key: [None, None],
        value: None,
        right_type: NO_PATH,
    };
    // Redis wraps the reply once more in RESP3.
    if out.protocol() == Protocol::Resp3 {
        out.array(1);
    }
    let mut question = Question::parse(ctx, args)?;
    question.checks_legacy_first = true;
    answer(ctx, question, lacks, out, |value, out| {
        out.bulk(match value.shape() {
            Shape::Null => b"null",
            Shape::Boolean(_) => b"boolean",
            Shape::Number(Number::Float(_)) => b"number",
            Shape::Number(Number::Integer(_) | Number::Unsigned(_)) => b"integer",
            Shape::String(_) => b"string",
            Shape::Array => b"array",
            Shape::Object => b"object",
        });
        Some(())
    })
}

/// JSON.STRLEN key [path]
pub(super) fn strlen(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let lacks = MissingReplies {
        key: [Some(NO_KEY), None],
        value: Some(NO_PATH),
        right_type: NOT_A_STRING_VALUE,
    };
    let question = Question::parse(ctx, args)?;
    answer(ctx, question, lacks, out, |value, out| {
        let Shape::String(text) = value.shape() else {
            return None;
        };
        out.integer(text.len() as i64);
        Some(())
    })
}

/// JSON.ARRLEN key [path]
pub(super) fn arrlen(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let lacks = MissingReplies {
        key: [Some(NO_KEY), None],
        value: Some(NO_PATH),
        right_type: NOT_AN_ARRAY,
    };
    let question = Question::parse(ctx, args)?;
    answer(ctx, question, lacks, out, |value, out| {
        (value.shape() == Shape::Array).then(|| out.integer(value.len() as i64))
    })
}

/// JSON.ARRINDEX key path value [start [stop]]
pub(super) fn arrindex(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, path, wanted) = (
        args.bytes()?,
        args.bytes()?,
        JsonValue::parse(args.bytes()?, None).map_err(refusal)?,
    );
    let (start, stop) = match args.rest() {
        [] => (0, 0),
        [start] => (integer(start)?, 0),
        [start, stop] => (integer(start)?, integer(stop)?),
        _ => return Err(CommandError::arity("json.arrindex")),
    };
    let lacks = MissingReplies {
        key: [Some(NO_PATH), Some(NO_PATH)],
        value: Some(NO_PATH),
        right_type: CommandError::of_text("WRONGTYPE wrong type of path value - expected array"),
    };
    let question = Question {
        key,
        path,
        reads_contents: true,
        checks_legacy_first: false,
    };
    answer(ctx, question, lacks, out, |array, out| {
        (array.shape() == Shape::Array).then(|| {
            // A start beyond the end means the last element. The stop is exclusive, and 0 means the end.
            let len = array.len();
            let first = clamp(start, len).min(len.saturating_sub(1));
            let end = if stop == 0 { len } else { clamp(stop, len) };
            let mut searched = (first..end).zip(array.children_from(first));
            let found = searched.find(|(_, (_, element))| wanted.json() == *element);
            out.integer(found.map_or(-1, |(nth, _)| nth as i64));
        })
    })
}

/// JSON.OBJLEN key [path]
pub(super) fn objlen(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let lacks = MissingReplies {
        key: [Some(NOT_AN_OBJECT), None],
        value: None,
        right_type: CommandError::of_text("WRONGTYPE wrong type of path value - expected object"),
    };
    let question = Question::parse(ctx, args)?;
    answer(ctx, question, lacks, out, |value, out| {
        (value.shape() == Shape::Object).then(|| out.integer(value.len() as i64))
    })
}

/// JSON.OBJKEYS key [path]
pub(super) fn objkeys(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let lacks = MissingReplies {
        key: [Some(NO_KEY), None],
        value: None,
        right_type: NOT_AN_OBJECT,
    };
    let mut question = Question::parse(ctx, args)?;
    question.checks_legacy_first = true;
    answer(ctx, question, lacks, out, |value, out| {
        (value.shape() == Shape::Object).then(|| {
            out.array(value.len());
            value.children().for_each(|(name, _)| out.bulk(name));
        })
    })
}
