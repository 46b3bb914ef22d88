//! FUNCTION LOAD, DELETE, FLUSH, LIST, DUMP, RESTORE and HELP.

use std::collections::BTreeSet;
use std::ops::Deref;

use bytes::{Bytes, BytesMut};
use keyspace::dataset::{Dataset, FunctionIndex, Program, Registered};
use keyspace::rdb;
use lua::{Edition, Host, Library, LogLevel, Stop};
use resp::Writer;

use super::compiled::with_lua;
use super::docs;
use super::editions::{self, edition};
use super::keep::{is_flush_mode, unkeyed};
use super::limits::LibraryQuota;
use crate::args::Args;
use crate::budget::{self, Budget};
use crate::context::{ReadContext, WriteContext};
use crate::effects::rules;
use crate::error::{CommandError, CommandResult};
use crate::glob;
use crate::reply::help_lines;
use crate::spec::{DataCommand, Flags, Group};

const WRITES: Flags = Flags::WRITE.with(Flags::NOSCRIPT);

/// The subcommands.
pub(super) static FUNCTION: &[DataCommand] = &[
    unkeyed(docs::FUNCTION_DELETE, 3, delete)
        .effects(rules::same)
        .flags(WRITES),
    DataCommand::free(docs::FUNCTION_DUMP, 2, Group::Scripting, dump).flags(Flags::NOSCRIPT),
    unkeyed(docs::FUNCTION_FLUSH, -2, flush)
        .effects(rules::same)
        .flags(WRITES),
    DataCommand::free(docs::FUNCTION_HELP, 2, Group::Scripting, help)
        .flags(Flags::LOADING.with(Flags::STALE)),
    DataCommand::free(docs::FUNCTION_LIST, -2, Group::Scripting, list).flags(Flags::NOSCRIPT),
    unkeyed(docs::FUNCTION_LOAD, -3, load)
        .effects(rules::same)
        .flags(WRITES)
        .deny_oom(),
    unkeyed(docs::FUNCTION_RESTORE, -3, restore)
        .effects(rules::restored_functions)
        .flags(WRITES)
        .deny_oom(),
];

/// A host that discards a loading library's log lines: every replica loads the library, and again after each start.
struct Mute {
    max_bytes: usize,
}

impl Host for Mute {
    fn call(&mut self, _: &[&[u8]], _: resp::Protocol, _: &mut BytesMut) -> Result<(), Stop> {
        Err(Stop)
    }

    fn max_bytes(&self) -> usize {
        self.max_bytes
    }

    fn log(&mut self, _: LogLevel, _: &[u8]) {}
}

fn compile(source: &[u8], edition: Edition, max_bytes: usize) -> CommandResult<Library> {
    with_lua(edition, |lua| {
        lua.load_library(source, &mut Mute { max_bytes })
    })
    .map_err(|error| CommandError::Reply(error.as_bytes().to_vec().into()))
}

/// The compiled form of a library that the Region keeps, for the edition in force.
pub fn library(program: &Program, edition: Edition) -> &Library {
    editions::compiled(program, edition, |source, edition| {
        compile(source, edition, usize::MAX)
    })
}

/// The index of the functions that the Region keeps. It holds a lock: drop it before the next call.
pub fn functions(dataset: &Dataset) -> impl Deref<Target = FunctionIndex> {
    let edition = edition(dataset.level());
    dataset.programs().functions(edition as u8, move |program| {
        let library = library(program, edition);
        let names = library.functions().iter();
        Registered {
            names: names
                .map(|it| it.name.to_ascii_lowercase().as_bytes().into())
                .collect(),
            text_bytes: text_bytes(library),
        }
    })
}

/// The bytes of the names and descriptions of a library's functions.
pub(super) fn text_bytes(library: &Library) -> usize {
    let bytes = |it: &lua::Function| it.name.len() + it.description.as_ref().map_or(0, Vec::len);
    library.functions().iter().map(bytes).sum()
}

/// A loaded library that the Region does not keep yet.
struct Loaded<'a> {
    name: &'a [u8],
    source: &'a [u8],
    library: Library,
}

impl<'a> Loaded<'a> {
    /// Loads a source, unless the name of one of its functions is taken.
    fn new(
        source: &'a [u8],
        edition: Edition,
        budget: Budget,
        is_taken: impl Fn(&str) -> bool,
    ) -> CommandResult<Self> {
        let name = name(source)?;
        // The compiled library is copied out of the Lua state, so it is in memory twice.
        let library = compile(source, edition, budget.bytes() / 2)?;
        if let Some(taken) = library.functions().iter().find(|it| is_taken(&it.name)) {
            let text = format!("ERR Function {} already exists", taken.name);
            return Err(CommandError::reply(text));
        }
        Ok(Self {
            name,
            source,
            library,
        })
    }

    fn keep(self, ctx: &mut WriteContext<'_, '_>) {
        let program = ctx.txn.set_library(self.name, self.source);
        editions::keep(&program, self.library.edition(), self.library);
    }
}

/// Whether a library that `stays` has a function of this name.
fn has_function(dataset: &Dataset, function: &str, stays: impl Fn(&[u8]) -> bool) -> bool {
    let index = functions(dataset);
    let libraries = index.libraries_of(function.as_bytes());
    libraries.iter().any(|it| stays(it))
}

/// The name in the first line: `#!lua name=mylib`.
fn name(source: &[u8]) -> CommandResult<&[u8]> {
    let refused = |what: &[u8], word: &[u8]| CommandError::quoting([b"ERR ", what, word]);
    if !source.starts_with(b"#!") {
        return Err(refused(b"Missing library metadata", b""));
    }
    let end = source.iter().position(|byte| *byte == b'\n');
    let line = &source[2..end.ok_or_else(|| refused(b"Invalid library metadata", b""))?];
    let mut words = line.split(u8::is_ascii_whitespace);
    let engine = words.next().unwrap_or_default();
    let mut name = None;
    for word in words.filter(|word| !word.is_empty()) {
        match word.split_at_checked(5) {
            Some((key, value)) if key.eq_ignore_ascii_case(b"name=") => {
                let quoted = value
                    .strip_prefix(b"\"")
                    .and_then(|value| value.strip_suffix(b"\""));
                if name.replace(quoted.unwrap_or(value)).is_some() {
                    let text = b"Invalid metadata value, name argument was given multiple times";
                    return Err(refused(text, b""));
                }
            }
            _ => return Err(refused(b"Invalid metadata value given: ", word)),
        }
    }
    let name = name.ok_or_else(|| refused(b"Library name was not given", b""))?;
    let is_letter = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
    if name.is_empty() || !name.iter().all(is_letter) {
        return Err(refused(
            b"Library names can only contain letters, numbers, or underscores(_) and must be at least one character long",
            b"",
        ));
    }
    if !engine.eq_ignore_ascii_case(b"lua") {
        return Err(CommandError::quoting([
            b"ERR Engine '",
            engine,
            b"' not found",
        ]));
    }
    Ok(name)
}

/// FUNCTION LOAD [REPLACE] function-code
fn load(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let mut replaces = false;
    while args.remaining() > 1 {
        if !args.flag("REPLACE") {
            let option = args.bytes()?;
            return Err(CommandError::quoting([
                b"ERR Unknown option given: ",
                option,
            ]));
        }
        replaces = true;
    }
    let source = args.bytes()?;
    let name = name(source)?;
    let dataset = ctx.txn.dataset();
    if !replaces && dataset.programs().library(name).is_some() {
        return Err(CommandError::quoting([
            b"ERR Library '",
            name,
            b"' already exists",
        ]));
    }
    let edition = edition(ctx.txn.level());
    let is_taken = |new: &str| has_function(dataset, new, |other| other != name);
    let loaded = Loaded::new(source, edition, Budget::of_txn(ctx.txn), is_taken)?;
    let mut quota = LibraryQuota::of(dataset);
    quota.remove(name);
    quota.add(name, source, &loaded.library)?;
    loaded.keep(ctx);
    out.bulk(name);
    Ok(())
}

/// FUNCTION DELETE library-name
fn delete(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    if !ctx.txn.remove_library(args.bytes()?) {
        return Err(CommandError::reply("ERR Library not found"));
    }
    out.ok();
    Ok(())
}

/// FUNCTION FLUSH [ASYNC | SYNC]
fn flush(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    if args.remaining() > 1 {
        return Err(CommandError::wrong_subcommand("FUNCTION", args.all()[1]));
    }
    if !is_flush_mode(args) {
        let text = "ERR FUNCTION FLUSH only supports SYNC|ASYNC option";
        return Err(CommandError::reply(text));
    }
    remove_all(ctx);
    out.ok();
    Ok(())
}

fn remove_all(ctx: &mut WriteContext<'_, '_>) {
    let programs = ctx.txn.dataset().programs();
    let names: Vec<Vec<u8>> = programs
        .libraries()
        .map(|(name, _)| name.to_vec())
        .collect();
    for name in names {
        ctx.txn.remove_library(&name);
    }
}

/// FUNCTION LIST [LIBRARYNAME pattern] [WITHCODE]
fn list(ctx: &ReadContext<'_>, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let (mut with_code, mut pattern) = (false, None);
    while !args.is_empty() {
        if !with_code && args.flag("WITHCODE") {
            with_code = true;
        } else if pattern.is_none() && args.flag("LIBRARYNAME") {
            let missing = "ERR library name argument was not given";
            pattern = Some(args.bytes().map_err(|_| CommandError::reply(missing))?);
        } else {
            let word = args.bytes()?;
            return Err(CommandError::quoting([b"ERR Unknown argument ", word]));
        }
    }
    let edition = edition(ctx.view.dataset().level());
    let mut found = 0;
    let start = out.mark();
    for (name, program) in ctx.view.dataset().programs().libraries() {
        if pattern.is_some_and(|pattern| !glob::matches_in_any_case(pattern, name)) {
            continue;
        }
        found += 1;
        out.map(3 + usize::from(with_code));
        out.field("library_name").bulk(name);
        out.field("engine").bulk(b"LUA");
        let functions = library(program, edition).functions();
        out.field("functions").array(functions.len());
        for function in functions {
            out.map(3);
            out.field("name").bulk(function.name.as_bytes());
            out.field("description")
                .bulk_or_null(function.description.as_ref());
            let flags = function.flags.names();
            out.field("flags").set(flags.len());
            flags.iter().for_each(|flag| out.simple(flag));
        }
        if with_code {
            out.field("library_code").bulk(&program.source);
        }
    }
    out.array_since(start, found);
    Ok(())
}

/// FUNCTION DUMP
fn dump(ctx: &ReadContext<'_>, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let libraries = ctx.view.dataset().programs().libraries();
    let sources = libraries.map(|(_, program)| &program.source[..]);
    out.bulk(&rdb::dump_functions(sources));
    Ok(())
}

/// FUNCTION RESTORE serialized-value [FLUSH | APPEND | REPLACE]
fn restore(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    if args.remaining() > 2 {
        return Err(CommandError::wrong_subcommand("FUNCTION", args.all()[1]));
    }
    let payload = args.bytes()?;
    let flushes = args.flag("FLUSH");
    let replaces = !flushes && args.flag("REPLACE");
    if !flushes && !replaces && !args.is_empty() && !args.flag("APPEND") {
        let text =
            "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.";
        return Err(CommandError::reply(text));
    }
    budget::reserve(
        ctx.txn,
        budget::to_build(Group::Scripting, 0, rdb::size(payload, 0).bytes),
    )?;
    let sources = rdb::restore_functions(payload, ctx.txn.level());
    let sources = sources.map_err(|error| CommandError::reply(error.to_string()))?;
    let edition = edition(ctx.txn.level());
    let mut restored: Vec<Loaded<'_>> = Vec::new();
    let dataset = ctx.txn.dataset();
    let names: BTreeSet<&[u8]> = sources.iter().filter_map(|it| name(it).ok()).collect();
    let mut quota = LibraryQuota::of(dataset);
    match flushes {
        true => quota.remove_all(),
        false => names.iter().for_each(|it| quota.remove(it)),
    }
    let (mut new_libraries, mut new_functions) = (BTreeSet::new(), BTreeSet::<String>::new());
    for source in &sources {
        let new = name(source)?;
        let is_kept = !flushes && dataset.programs().library(new).is_some();
        if !new_libraries.insert(new) || (is_kept && !replaces) {
            return Err(CommandError::quoting([
                b"ERR Library ",
                new,
                b" already exists",
            ]));
        }
        let loaded = Loaded::new(source, edition, Budget::of_txn(ctx.txn), |new| {
            new_functions.contains(&new.to_ascii_lowercase())
                || has_function(dataset, new, |it| !flushes && !names.contains(it))
        })?;
        quota.add(new, source, &loaded.library)?;
        let functions = loaded.library.functions().iter();
        new_functions.extend(functions.map(|function| function.name.to_ascii_lowercase()));
        restored.push(loaded);
    }
    if flushes {
        remove_all(ctx);
    }
    restored.into_iter().for_each(|loaded| loaded.keep(ctx));
    out.ok();
    Ok(())
}

/// Returns the success reply if LOAD, DELETE or RESTORE failed with the encoded `reply` only because its change was already made.
pub fn reply_if_done(dataset: &Dataset, args: &[&[u8]], reply: &[u8]) -> Option<Bytes> {
    let complaint = reply.strip_prefix(b"-ERR Library ")?.trim_ascii_end();
    let is_kept = |source: &[u8]| {
        let kept = name(source)
            .ok()
            .and_then(|it| dataset.programs().library(it));
        complaint.ends_with(b"already exists") && kept.is_some_and(|it| it.source == source)
    };
    let (verb, given) = (args.get(1)?.to_ascii_lowercase(), *args.get(2)?);
    let mut success = BytesMut::new();
    let mut out = Writer::new(&mut success, resp::Protocol::Resp2);
    match &verb[..] {
        b"load" if is_kept(given) => out.bulk(name(given).ok()?),
        b"delete" => out.ok(),
        b"restore" => {
            let sources = rdb::restore_functions(given, dataset.level()).ok()?;
            sources.iter().all(|it| is_kept(it)).then(|| out.ok())?;
        }
        _ => return None,
    }
    Some(success.freeze())
}

/// FUNCTION HELP
fn help(_: &ReadContext<'_>, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    help_lines(
        "FUNCTION",
        &[
            ("DELETE <LIBRARY NAME>", "Delete a library."),
            ("DUMP", "Tell all libraries as one payload for RESTORE."),
            ("FLUSH [ASYNC|SYNC]", "Delete all libraries."),
            (
                "KILL",
                "End the function that runs, if it has written nothing.",
            ),
            (
                "LIST [LIBRARYNAME <PATTERN>] [WITHCODE]",
                "Tell the libraries and their functions.",
            ),
            ("LOAD [REPLACE] <FUNCTION CODE>", "Keep a library."),
            (
                "RESTORE <PAYLOAD> [FLUSH|APPEND|REPLACE]",
                "Keep the libraries of a payload: instead of all, beside the others, or in place of those of their names.",
            ),
            (
                "STATS",
                "Tell the function that runs, and how many there are.",
            ),
        ],
        out,
    );
    Ok(())
}
