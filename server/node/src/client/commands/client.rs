//! The CLIENT subcommands that affect only the caller's connection. Subcommands that reach other clients are in `admin::clients`.
//!
//! | file | what it holds |
//! |---|---|
//! | `tracking` | CLIENT TRACKING and what belongs to it |

mod tracking;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base::session::{Reads, ReplyMode, Session};
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use commands::spec::{Flags, Group};
use resp::Writer;

use crate::services::clients::line;
use crate::services::{SessionCommand, SessionHandler, Shared};

const ANY_TIME: Flags = Flags::LOADING.with(Flags::STALE);
const OWN: Flags = ANY_TIME.with(Flags::NOSCRIPT);

/// The command table of this file.
pub static COMMANDS: &[SessionCommand] = &[row("client", -2, help).subcommands(&[
    row("client|caching", 3, tracking::caching).flags(OWN),
    row("client|capa", -3, capa).flags(OWN),
    row("client|getname", 2, getname).flags(OWN),
    row("client|getredir", 2, tracking::getredir).flags(OWN),
    row("client|help", 2, help).flags(ANY_TIME),
    row("client|id", 2, id).flags(OWN),
    row("client|import-source", 3, import_source).flags(OWN),
    row("client|info", 2, info).flags(OWN),
    row("client|no-evict", 3, no_evict).flags(OWN.with(Flags::ADMIN)),
    row("client|no-touch", 3, no_touch).flags(OWN),
    row("client|reply", 3, reply).flags(OWN),
    row("client|setinfo", 4, setinfo).flags(OWN),
    row("client|setname", 3, setname).flags(OWN),
    row("client|staleness", 3, staleness).flags(OWN),
    row("client|tracking", -3, tracking::tracking)
        .flags(OWN)
        .tracks(),
    row("client|trackinginfo", 2, tracking::trackinginfo).flags(OWN),
])];

const fn row(name: &'static str, arity: i32, handler: SessionHandler) -> SessionCommand {
    SessionCommand::new(name, arity, Group::Connection, handler)
}

/// CLIENT CAPA capability [capability ...], as in Valkey. Unknown capabilities are ignored.
fn capa(
    session: &mut Session,
    _: &Shared,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    if args
        .rest()
        .iter()
        .any(|it| it.eq_ignore_ascii_case(b"redirect"))
    {
        session.client.redirects.store(true, Ordering::Relaxed);
    }
    out.ok();
    Ok(())
}

/// CLIENT STALENESS milliseconds | OFF: reads use this node's own memory. They are refused unless the memory is proven to have every write
/// that was acknowledged more than `milliseconds` ago.
fn staleness(
    session: &mut Session,
    _: &Shared,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    session.reads = if args.flag("OFF") {
        Reads::Leader
    } else {
        let bound_ms = u64::try_from(args.int()?).ok().filter(|bound| *bound > 0);
        let bound_ms = bound_ms.ok_or(CommandError::reply(
            "ERR the staleness must be a positive number of milliseconds, or OFF",
        ))?;
        Reads::Stale(Duration::from_millis(bound_ms))
    };
    out.ok();
    Ok(())
}

/// CLIENT GETNAME
fn getname(
    session: &mut Session,
    _: &Shared,
    _: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    match session.client.names.read().name.as_str() {
        "" => out.null(),
        name => out.bulk(name.as_bytes()),
    }
    Ok(())
}

/// CLIENT ID
fn id(session: &mut Session, _: &Shared, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    out.integer(session.client.id as i64);
    Ok(())
}

/// CLIENT INFO
fn info(
    session: &mut Session,
    shared: &Shared,
    _: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let line = line::of(&session.client, shared);
    out.verbatim("txt", format!("{line}\n").as_bytes());
    Ok(())
}

/// CLIENT IMPORT-SOURCE ON | OFF: whether its writes see expired keys, as those of a primary do on its replica.
fn import_source(
    session: &mut Session,
    shared: &Shared,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    if !shared.store.config.load().import_mode && args.flag("ON") {
        return Err(CommandError::reply("ERR Server is not in import mode"));
    }
    switch(&session.client.imports, args, out)
}

/// CLIENT NO-EVICT ON | OFF: whether `maxmemory-clients` may close it.
fn no_evict(
    session: &mut Session,
    _: &Shared,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    switch(&session.client.no_evict, args, out)
}

/// CLIENT NO-TOUCH ON | OFF
fn no_touch(
    session: &mut Session,
    _: &Shared,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    switch(&session.client.no_touch, args, out)
}

fn switch(flag: &AtomicBool, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let on = args.flag("ON");
    if !on && !args.flag("OFF") {
        return Err(CommandError::SYNTAX);
    }
    flag.store(on, Ordering::Relaxed);
    out.ok();
    Ok(())
}

/// CLIENT REPLY ON | OFF | SKIP: only ON is answered.
fn reply(
    session: &mut Session,
    _: &Shared,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    if args.flag("ON") {
        session.reply = ReplyMode::On;
        out.ok();
    } else if args.flag("OFF") {
        session.reply = ReplyMode::Off;
    } else if args.flag("SKIP") {
        if session.reply != ReplyMode::Off {
            session.reply = ReplyMode::SkipNext;
        }
    } else {
        return Err(CommandError::SYNTAX);
    }
    Ok(())
}

/// CLIENT SETINFO LIB-NAME libname | LIB-VER libver
fn setinfo(
    session: &mut Session,
    _: &Shared,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (option, value) = (args.bytes()?, args.bytes()?);
    let is_name = option.eq_ignore_ascii_case(b"lib-name");
    let option = String::from_utf8_lossy(option);
    if !is_name && !option.eq_ignore_ascii_case("lib-ver") {
        return Err(CommandError::reply(format!(
            "ERR Unrecognized option '{option}'"
        )));
    }
    let value = word(value).ok_or_else(|| {
        CommandError::reply(format!(
            "ERR {option} cannot contain spaces, newlines or special characters."
        ))
    })?;
    let mut names = session.client.names.write();
    if is_name {
        names.library = value;
    } else {
        names.library_version = value;
    }
    out.ok();
    Ok(())
}

/// CLIENT SETNAME name; an empty name removes the name.
fn setname(
    session: &mut Session,
    _: &Shared,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let name = name(args.bytes()?)?;
    session.client.names.write().name = name;
    out.ok();
    Ok(())
}

/// A client's name, if its characters are allowed.
pub(super) fn name(name: &[u8]) -> CommandResult<String> {
    word(name).ok_or(CommandError::reply(
        "ERR Client names cannot contain spaces, newlines or special characters.",
    ))
}

/// The text, if CLIENT LIST can show it without breaking its line format.
fn word(text: &[u8]) -> Option<String> {
    let allowed = text.iter().all(|byte| (b'!'..=b'~').contains(byte));
    allowed.then(|| String::from_utf8_lossy(text).into_owned())
}

/// CLIENT HELP
fn help(_: &mut Session, _: &Shared, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    const LINES: &[&str] = &[
        "CLIENT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
        "CACHING (YES|NO)",
        "    Turn tracking on or off for the next command, in OPTIN or OPTOUT mode.",
        "CAPA <capability> [<capability> ...]",
        "    Declare what this client can do. REDIRECT: it follows redirects to the leader.",
        "GETNAME",
        "    Return the name of this connection.",
        "GETREDIR",
        "    Return the id of the client that receives this connection's invalidations.",
        "ID",
        "    Return the id of this connection.",
        "INFO",
        "    Return the state of this connection.",
        "KILL <ip:port>",
        "    Close the connection from this address.",
        "KILL <filter> <value> [<filter> <value> [...]]",
        "    Close the connections that match all filters. NOT- before a filter negates it, except for IDLE, MAXAGE and SKIPME.",
        "    * ADDR (<ip:port>|<unixsocket>:0), IP <ip>",
        "      They come from this address.",
        "    * CAPA <letters>, FLAGS <letters>",
        "      They have all of these capabilities, or flags.",
        "    * DB <db>",
        "      They have selected this database.",
        "    * ID <client-id> [<client-id> ...]",
        "      They have one of these ids.",
        "    * IDLE <seconds>, MAXAGE <seconds>",
        "      They have been idle, or connected, for at least this long.",
        "    * LADDR (<ip:port>|<unixsocket>:0)",
        "      They were made to this address.",
        "    * NAME <name>, LIB-NAME <name>, LIB-VER <version>",
        "      They have this name, or this client library.",
        "    * SKIPME (YES|NO)",
        "      Whether this connection is left out (default: yes for KILL, no for LIST).",
        "    * TYPE (NORMAL|MASTER|PRIMARY|REPLICA|PUBSUB)",
        "      They are of this type.",
        "    * USER <username>",
        "      They are authenticated as this user.",
        "LIST [<filter> <value> [...]]",
        "    Return the state of all connections, or of those that match the filters of KILL.",
        "IMPORT-SOURCE (ON|OFF)",
        "    With import-mode: whether the writes of this connection see keys that have expired.",
        "NO-EVICT (ON|OFF)",
        "    Whether this connection is spared when clients are closed because of maxmemory-clients.",
        "NO-TOUCH (ON|OFF)",
        "    Whether the commands of this connection leave the LRU and LFU data of keys unchanged.",
        "PAUSE <timeout> [WRITE|ALL]",
        "    Suspend all commands, or only writes, for <timeout> milliseconds.",
        "REPLY (ON|OFF|SKIP)",
        "    Turn the replies to this connection on or off, or leave out the next one.",
        "SETINFO (LIB-NAME|LIB-VER) <value>",
        "    Set the name or the version of the client library.",
        "SETNAME <name>",
        "    Name this connection.",
        "STALENESS (<milliseconds>|OFF)",
        "    Read from this node's own memory, if it is at most <milliseconds> out of date.",
        "TRACKING (ON|OFF) [REDIRECT <id>] [BCAST] [PREFIX <prefix> [...]] [OPTIN] [OPTOUT] [NOLOOP]",
        "    Send invalidations for the keys that this connection has read, or that have a prefix.",
        "TRACKINGINFO",
        "    Return the tracking settings of this connection.",
        "UNPAUSE",
        "    End the pause.",
        "HELP",
        "    Print this help.",
    ];
    out.array(LINES.len());
    for line in LINES {
        out.simple(line);
    }
    Ok(())
}
