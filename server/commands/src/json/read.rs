//! Reading values: JSON.GET JSON.MGET JSON.RESP JSON.DEBUG.

use std::collections::BTreeSet;

use resp::{Protocol, Writer};
use smallvec::SmallVec;
use storage::dataset::Object;
use storage::types::json::{self, Json, Number, Printer, Shape, Style};

use super::path::{self, Path};
use super::{MAX_REPLY_BYTES, NO_PATH, ROOT, document, find, path_or_root};
use crate::args::Args;
use crate::context::ReadContext;
use crate::error::{CommandError, CommandResult};

/// How JSON.GET answers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Format {
    /// One text.
    Text,
    /// Scalars as RESP3's types, arrays and objects as text.
    Scalars,
    /// Everything as RESP3's types.
    Expanded,
}

/// The arguments of JSON.GET behind the key.
pub(super) struct Options<'a> {
    style: Style<'a>,
    format: Format,
    /// At least one.
    pub(super) paths: SmallVec<[&'a [u8]; 2]>,
}

impl<'a> Options<'a> {
    pub(super) fn parse(args: &mut Args<'a>, protocol: Protocol) -> CommandResult<Self> {
        let (mut style, mut format, mut paths) = (Style::default(), Format::Text, SmallVec::new());
        let value = |args: &mut Args<'a>| args.bytes().map_err(|_| CommandError::arity("json.get"));
        while !args.is_empty() {
            if args.flag("INDENT") {
                style.indent = value(args)?;
            } else if args.flag("NEWLINE") {
                style.newline = value(args)?;
            } else if args.flag("SPACE") {
                style.space = value(args)?;
            } else if args.flag("FORMAT") {
                if protocol == Protocol::Resp2 {
                    return Err(CommandError::reply(
                        "ERR FORMAT argument is not supported on RESP2",
                    ));
                }
                format = match &value(args)?.to_ascii_uppercase()[..] {
                    b"STRING" => Format::Text,
                    b"EXPAND1" => Format::Scalars,
                    b"EXPAND" => Format::Expanded,
                    _ => return Err(CommandError::reply("ERR wrong reply format")),
                };
            } else if !args.flag("NOESCAPE") {
                paths.push(args.bytes()?);
            }
        }
        if paths.is_empty() {
            paths.push(ROOT);
        }
        Ok(Self {
            style,
            format,
            paths,
        })
    }
}

/// JSON.GET key [INDENT indent] [NEWLINE newline] [SPACE space] [path ...]
pub(super) fn get(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    let options = Options::parse(args, out.protocol())?;
    let Some(object) = ctx.view.lookup(key)? else {
        out.null();
        return Ok(());
    };
    let mut matches = SmallVec::<[_; 1]>::new();
    let mut bytes = 0;
    for text in &options.paths {
        let Some(values) = find(ctx, &object, &Path::parse(text)?)? else {
            return Ok(());
        };
        // Matches take memory, whatever is printed of them.
        bytes += values.len() * size_of::<Json<'_>>();
        if bytes > MAX_REPLY_BYTES {
            return Err(CommandError::REPLY_TOO_LONG);
        }
        matches.push(values);
    }
    if options.format != Format::Text {
        return write_expanded(&matches, options.format, out);
    }
    // One path in the newer form makes all answer in that form.
    let is_legacy = options.paths.iter().all(|text| path::is_legacy(text));
    if is_legacy && matches.iter().any(|values| values.is_empty()) {
        return Err(NO_PATH);
    }
    let mut printer = Printer::new(options.style, MAX_REPLY_BYTES);
    match &matches[..] {
        [values] => print(&mut printer, values, is_legacy),
        _ => {
            let mut seen = BTreeSet::new();
            let members = options.paths.iter().copied().zip(&matches);
            let members = members.filter(|(path, _)| seen.insert(*path));
            printer.object(members, |printer, values| print(printer, values, is_legacy));
        }
    }
    out.bulk(&printer.finish().ok_or(CommandError::REPLY_TOO_LONG)?);
    Ok(())
}

/// The first match of a path in the older form, or else an array of all.
fn print(printer: &mut Printer<'_>, values: &[Json<'_>], is_legacy: bool) {
    match values {
        [first, ..] if is_legacy => printer.value(*first),
        _ => printer.array(values.iter().copied(), Printer::value),
    }
}

fn write_expanded(
    matches: &[SmallVec<[Json<'_>; 2]>],
    format: Format,
    out: &mut Writer<'_>,
) -> CommandResult {
    fn expand(value: Json<'_>, format: Format, out: &mut Writer<'_>) {
        match value.shape() {
            Shape::Boolean(is_true) => out.boolean(is_true),
            Shape::Array | Shape::Object if format == Format::Scalars => {
                out.bulk(&json::text(value))
            }
            Shape::Array => {
                out.array(value.len());
                value
                    .children()
                    .for_each(|(_, child)| expand(child, format, out));
            }
            Shape::Object => {
                out.map(value.len());
                for (name, child) in value.children() {
                    out.bulk(name);
                    expand(child, format, out);
                }
            }
            Shape::Null | Shape::Number(_) | Shape::String(_) => write_resp(value, out),
        }
    }
    let start = out.mark();
    out.array(matches.len());
    for values in matches {
        out.array(values.len());
        for value in values {
            expand(*value, format, out);
            super::check_reply(out, start)?;
        }
    }
    Ok(())
}

/// JSON.MGET key [key ...] path
pub(super) fn mget(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let keys = args.several(args.remaining() - 1)?;
    // As in Redis, a wrong path and a key of another type give null.
    let path = Path::parse(args.bytes()?).ok();
    let start = out.mark();
    out.array(keys.len());
    for key in keys {
        let object = ctx
            .view
            .lookup(key)?
            .filter(|object| object.json().is_some());
        let (Some(object), Some(path)) = (object, &path) else {
            out.null();
            continue;
        };
        let Some(values) = find(ctx, &object, path)? else {
            return Ok(());
        };
        if path.is_legacy && values.is_empty() {
            out.null();
            continue;
        }
        let mut printer = Printer::new(Style::default(), MAX_REPLY_BYTES);
        print(&mut printer, &values, path.is_legacy);
        out.bulk(&printer.finish().ok_or(CommandError::REPLY_TOO_LONG)?);
        super::check_reply(out, start)?;
    }
    Ok(())
}

/// Answers for each match, or for the first one of a path in the older form.
fn write_each(
    ctx: &ReadContext<'_>,
    object: &Object<'_>,
    path: &[u8],
    out: &mut Writer<'_>,
    write: fn(Json<'_>, &mut Writer<'_>),
) -> CommandResult {
    document(object)?;
    let path = Path::parse(path)?;
    let Some(values) = find(ctx, object, &path)? else {
        return Ok(());
    };
    if path.is_legacy {
        write(*values.first().ok_or(NO_PATH)?, out);
        return Ok(());
    }
    let start = out.mark();
    out.array(values.len());
    values.into_iter().try_for_each(|value| {
        write(value, out);
        super::check_reply(out, start)
    })
}

/// JSON.RESP key [path]
pub(super) fn resp(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    match ctx.view.lookup(args.bytes()?)? {
        Some(object) => write_each(ctx, &object, path_or_root(args), out, write_resp)?,
        None => out.null(),
    }
    Ok(())
}

fn write_resp(value: Json<'_>, out: &mut Writer<'_>) {
    match value.shape() {
        Shape::Null => out.null(),
        Shape::Boolean(is_true) => out.simple(if is_true { "true" } else { "false" }),
        Shape::Number(number) => write_number(number, out),
        Shape::String(text) => out.bulk(text),
        Shape::Array => {
            out.array(1 + value.len());
            out.simple("[");
            value
                .children()
                .for_each(|(_, child)| write_resp(child, out));
        }
        Shape::Object => {
            out.array(1 + 2 * value.len());
            out.simple("{");
            for (name, child) in value.children() {
                out.bulk(name);
                write_resp(child, out);
            }
        }
    }
}

/// A number as one of the protocol's.
pub(super) fn write_number(number: Number, out: &mut Writer<'_>) {
    match number {
        Number::Integer(number) => out.integer(number),
        Number::Unsigned(number) => out.big_number(itoa::Buffer::new().format(number)),
        Number::Float(number) => out.double(number),
    }
}

/// JSON.DEBUG MEMORY key [path], and JSON.DEBUG HELP
pub(super) fn debug(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    if args.flag("HELP") {
        out.array(2);
        out.bulk(b"MEMORY <key> [path] - reports memory usage");
        out.bulk(b"HELP                - this message");
        return Ok(());
    }
    if !args.flag("MEMORY") {
        return Err(CommandError::reply(
            "ERR unknown subcommand - try `JSON.DEBUG HELP`",
        ));
    }
    let key = args
        .bytes()
        .map_err(|_| CommandError::arity("json.debug"))?;
    let path = path_or_root(args);
    match ctx.view.lookup(key)? {
        Some(object) => write_each(ctx, &object, path, out, |value, out| {
            out.integer(value.bytes() as i64)
        })?,
        None if path::is_legacy(path) => out.integer(0),
        None => out.array(0),
    }
    Ok(())
}
