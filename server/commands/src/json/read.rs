//! Reading values: JSON.GET JSON.MGET JSON.RESP JSON.DEBUG.

use std::collections::BTreeSet;

use keyspace::types::json::{self, Json, Number, Printer, Shape, Style};
use resp::{Protocol, Writer};
use smallvec::SmallVec;

use super::found::{BYTES_OF_MATCH, Found, Parse, only_path};
use super::path::{self, Query};
use super::{NO_PATH, ROOT, Rules, document};
use crate::args::Args;
use crate::context::ReadContext;
use crate::error::{CommandError, CommandResult};
use crate::sample::MAX_REPLY_BYTES;

/// The reply format of JSON.GET.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Format {
    /// One text.
    Text,
    /// Scalars as RESP3's types, arrays and objects as text.
    Scalars,
    /// Everything as RESP3's types.
    Expanded,
}

/// The arguments of JSON.GET after the key.
pub(super) struct Options<'a> {
    style: Style<'a>,
    format: Format,
    /// At least one.
    pub(super) paths: SmallVec<&'a [u8], 2>,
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
    let rules = &Rules::of_read(ctx);
    if let Some(root) = object.json() {
        rules.meter.allow_for(root);
    }
    let (mut matches, mut count) = (SmallVec::<_, 1>::new(), 0);
    for text in &options.paths {
        let Some(found) = Found::of(ctx, rules, &object, (&Query::parse(text, rules)?, text))?
        else {
            return Ok(());
        };
        rules.meter.hold(found.memory_bytes())?;
        count += found.count;
        if count * BYTES_OF_MATCH > MAX_REPLY_BYTES {
            return Err(CommandError::REPLY_TOO_LONG);
        }
        matches.push((*text, found));
    }
    if options.format != Format::Text {
        return write_expanded(&matches, options.format, rules, out);
    }
    // If one path is not a legacy path, all paths get the reply form of `$`.
    let is_legacy = matches
        .iter()
        .all(|(text, found)| found.is_legacy || path::is_legacy(text, rules));
    let is_missing = |found: &Found<'_>| found.is_legacy && found.count == 0;
    if is_legacy && matches.iter().any(|(_, found)| is_missing(found)) {
        return Err(NO_PATH);
    }
    out.bulk(
        &Text {
            rules,
            style: options.style,
            is_legacy,
        }
        .of(&matches)?,
    );
    Ok(())
}

/// The text of a path, and its matches.
type OfPath<'d> = (&'d [u8], Found<'d>);

/// Formats matches as text.
struct Text<'a> {
    rules: &'a Rules,
    style: Style<'a>,
    /// Only the first match of each path counts. A projection has none, and is printed whole.
    is_legacy: bool,
}

impl Text<'_> {
    /// The matches of one path, or an object with those of each path.
    fn of(&self, matches: &[OfPath<'_>]) -> CommandResult<Vec<u8>> {
        let distinct = || {
            let mut seen = BTreeSet::new();
            matches
                .iter()
                .map(|(path, found)| (*path, found))
                .filter(move |(path, _)| seen.insert(*path))
        };
        let max_bytes = match matches {
            [(_, found)] if found.count <= 1 && self.style == Style::default() => MAX_REPLY_BYTES,
            _ => {
                self.check_size(distinct().map(|(_, found)| found))?;
                self.rules.meter.max_reply_bytes()
            }
        };
        let (mut printer, mut failure) = (Printer::new(self.style, max_bytes), None);
        let mut print = |printer: &mut Printer<'_>, found| {
            failure = self.print(printer, found).err().or(failure.take());
        };
        match matches {
            [(_, found)] => print(&mut printer, found),
            _ => printer.object(distinct(), print),
        }
        failure.map_or(Ok(()), Err)?;
        printer
            .finish()
            .ok_or_else(|| self.rules.meter.reply_too_long())
    }

    fn print(&self, printer: &mut Printer<'_>, found: &Found<'_>) -> CommandResult {
        match found.first() {
            Some(first) if self.is_legacy => {
                printer.value(first);
                Ok(())
            }
            _ => printer.array(|write| {
                found.for_each(self.rules, |value| {
                    write(value);
                    Ok(())
                })
            }),
        }
    }

    /// Refuses a long reply before it takes any memory. A text is about as long as its packed value.
    fn check_size<'f, 'd: 'f>(
        &self,
        mut matches: impl Iterator<Item = &'f Found<'d>>,
    ) -> CommandResult {
        let mut bytes = 0_usize;
        let mut add = |value: Json<'_>| {
            bytes = self
                .style
                .bytes_in(value, 0)
                .saturating_add(bytes + value.bytes());
            self.rules.meter.check_reply(bytes)
        };
        matches.try_for_each(|found| match found.first() {
            _ if !self.rules.meter.is_on => Ok(()),
            Some(first) if self.is_legacy => add(first),
            _ => found.for_each(self.rules, &mut add),
        })
    }
}

fn write_expanded(
    matches: &[OfPath<'_>],
    format: Format,
    rules: &Rules,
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
    for (_, found) in matches {
        found.pay_for_contents(rules)?;
        found.write_each(rules, out, |value, out| expand(value, format, out))?;
        rules.meter.check_reply(out.since(start).len())?;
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
    let (text, rules) = (args.bytes()?, &Rules::of_read(ctx));
    // As in Redis, a wrong path and a key of another type give null.
    let path = Query::parse(text, rules).ok();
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
        rules.meter.work(text.len())?;
        rules.meter.allow_for_key(key, document(&object)?);
        let Some(found) = Found::of(ctx, rules, &object, (path, text))? else {
            return Ok(());
        };
        if found.is_legacy && found.count == 0 {
            out.null();
            continue;
        }
        let form = Text {
            rules,
            style: Style::default(),
            is_legacy: found.is_legacy,
        };
        out.bulk(&form.of(&[(text, found)])?);
        rules.meter.check_reply(out.since(start).len())?;
    }
    Ok(())
}

/// Takes `key [path]`, and replies for each match, or for the first match of a legacy path. `write_missing` is told which it is.
fn write_each(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
    parse: Parse,
    write: fn(Json<'_>, &mut Writer<'_>),
    write_missing: fn(bool, &mut Writer<'_>),
) -> CommandResult {
    let rules = Rules::of_read(ctx);
    let (key, path) = rules.key_and_path(args)?;
    let Some(object) = ctx.view.lookup(key)? else {
        write_missing(path::is_legacy(path, &rules), out);
        return Ok(());
    };
    let Some(found) = Found::of_only(ctx, &rules, &object, (parse, path))? else {
        return Ok(());
    };
    if found.is_legacy {
        write(found.first().ok_or(NO_PATH)?, out);
        return Ok(());
    }
    found.pay_for_contents(&rules)?;
    found.write_each(&rules, out, write)
}

/// JSON.RESP key [path]
pub(super) fn resp(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let parse: Parse = |text, rules| Query::parse(text, rules);
    write_each(ctx, args, out, parse, write_resp, |_, out| out.null())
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

/// Writes a JSON number as a RESP number.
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
        Rules::of_read(ctx).finish(args)?;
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
    if args.is_empty() {
        return Err(CommandError::arity("json.debug"));
    }
    write_each(
        ctx,
        args,
        out,
        only_path,
        |value, out| out.integer(value.bytes() as i64),
        |is_legacy, out| match is_legacy {
            true => out.integer(0),
            false => out.array(0),
        },
    )
}
