//! SCRIPT LOAD, EXISTS, SHOW, FLUSH, DEBUG and HELP.

use resp::Writer;
use storage::level::{REDIS_8, TRANSACTIONS};

use super::compiled::{Compiled, digest};
use super::{docs, edition, limits, parse_digest};
use crate::args::Args;
use crate::budget;
use crate::context::{ReadContext, WriteContext};
use crate::docs::Doc;
use crate::effects::{NeedsEffects, rules};
use crate::error::{CommandError, CommandResult};
use crate::reply::help_lines;
use crate::spec::{DataCommand, DataHandler, Flags, Group, WriteFn};
use crate::spread::Spread;
use crate::unchanged::{Probe, Unchanged};

/// The subcommands.
pub(super) static SCRIPT: &[DataCommand] = &[
    DataCommand::free(docs::SCRIPT_DEBUG, 3, Group::Scripting, debug).flags(Flags::NOSCRIPT),
    DataCommand::free(docs::SCRIPT_EXISTS, -3, Group::Scripting, exists)
        .flags(Flags::NOSCRIPT)
        .finds_scripts(),
    unkeyed(docs::SCRIPT_FLUSH, -2, flush)
        .effects(rules::nothing)
        .flags(Flags::NOSCRIPT),
    DataCommand::free(docs::SCRIPT_HELP, 2, Group::Scripting, help)
        .flags(Flags::LOADING.with(Flags::STALE)),
    unkeyed(docs::SCRIPT_LOAD, 3, load)
        .effects(rules::nothing)
        .probe(Probe::new(3, is_loaded))
        .flags(Flags::NOSCRIPT.with(Flags::STALE)),
    DataCommand::free(docs::SCRIPT_SHOW, 3, Group::Scripting, show)
        .flags(Flags::NOSCRIPT.with(Flags::STALE))
        .finds_scripts()
        .since(REDIS_8),
];

/// A command that changes the Region's scripts or libraries, but no key.
pub(super) const fn unkeyed(doc: &'static Doc, arity: i32, handler: WriteFn) -> NeedsEffects {
    let row = DataCommand::documented(doc, arity, Group::Scripting, DataHandler::Write(handler));
    NeedsEffects(row.since(TRANSACTIONS).spread(Spread::Catalog))
}

/// SCRIPT LOAD script
fn load(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let source = args.bytes()?;
    let digest = digest(source);
    let known = ctx.txn.dataset().programs().script(&digest).is_some();
    if !known {
        budget::reserve_script(ctx.txn, source)?;
    }
    if !ctx.txn.dataset().programs().is_loaded(&digest) {
        limits::check_new_script(ctx.txn.dataset(), source)?;
    }
    let compiled = (!known)
        .then(|| Compiled::new(source, edition(ctx.txn.level())))
        .transpose()?;
    let program = ctx.txn.keep_script(digest, source, true);
    if let Some(compiled) = compiled {
        compiled.keep_in(&program);
    }
    out.bulk(hex::encode(digest).as_bytes());
    Ok(())
}

/// The probe of SCRIPT LOAD. In a sharded cluster, the command also has to bring the script to the other Regions.
fn is_loaded(ctx: &ReadContext<'_>, args: &[&[u8]]) -> storage::Result<Option<Unchanged>> {
    let (dataset, digest) = (ctx.view.dataset(), digest(args[2]));
    let is_loaded = !dataset.shard().is_sharded() && dataset.programs().is_loaded(&digest);
    Ok(is_loaded.then_some(Unchanged::Digest(digest)))
}

/// SCRIPT EXISTS sha1 [sha1 ...]
fn exists(ctx: &ReadContext<'_>, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let programs = ctx.view.dataset().programs();
    let digests = args.rest();
    out.array(digests.len());
    for text in digests {
        let found = parse_digest(text).and_then(|digest| programs.script(&digest));
        out.integer(found.is_some().into());
    }
    Ok(())
}

/// SCRIPT SHOW sha1
fn show(ctx: &ReadContext<'_>, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let programs = ctx.view.dataset().programs();
    let found = parse_digest(args.bytes()?).and_then(|digest| programs.script(&digest));
    let program = found.ok_or(CommandError::reply("NOSCRIPT No matching script."))?;
    out.bulk(&program.source);
    Ok(())
}

/// SCRIPT FLUSH [ASYNC | SYNC]: the mode makes no difference.
fn flush(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    if !is_flush_mode(args) {
        let text = "ERR SCRIPT FLUSH only support SYNC|ASYNC option";
        return Err(CommandError::reply(text));
    }
    ctx.txn.forget_scripts();
    out.ok();
    Ok(())
}

/// Whether the rest of the arguments is ASYNC, SYNC or nothing.
pub(super) fn is_flush_mode(args: &mut Args<'_>) -> bool {
    (args.is_empty() || args.flag("ASYNC") || args.flag("SYNC")) && args.is_empty()
}

/// SCRIPT DEBUG YES | SYNC | NO: there is no debugger.
fn debug(_: &ReadContext<'_>, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    if args.flag("NO") {
        out.ok();
        return Ok(());
    }
    if args.flag("YES") || args.flag("SYNC") {
        let text = "ERR scripts can't be debugged here: use redis-server for that";
        return Err(CommandError::reply(text));
    }
    Err(CommandError::reply("ERR Use SCRIPT DEBUG YES/SYNC/NO"))
}

/// SCRIPT HELP
fn help(_: &ReadContext<'_>, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    help_lines(
        "SCRIPT",
        &[
            ("DEBUG NO", "There is no debugger."),
            (
                "EXISTS <sha1> [<sha1> ...]",
                "Tell which scripts are known.",
            ),
            ("FLUSH [ASYNC|SYNC]", "Forget all scripts, on all nodes."),
            (
                "KILL",
                "End the script that runs, if it has written nothing.",
            ),
            (
                "LOAD <script>",
                "Keep a script without running it, on all nodes.",
            ),
            ("SHOW <sha1>", "Return the source of a script."),
        ],
        out,
    );
    Ok(())
}
