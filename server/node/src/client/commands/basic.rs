//! PING ECHO HELLO AUTH SELECT QUIT RESET.

use base::acl::{AclRefusal, DEFAULT_USER};
use base::process::version;
use base::session::Session;
use commands::args::Args;
use commands::databases::DbUse;
use commands::error::{CommandError, CommandResult};
use commands::key::db_index;
use commands::number::parse_i64;
use commands::spec::{Flags, Group};
use resp::{Protocol, Writer};
use storage::ids::DbIndex;

use super::client;
use crate::services::{SessionCommand, Shared, users};

const ANY_TIME: Flags = Flags::LOADING.with(Flags::STALE).with(Flags::FAST);
const BEFORE_AUTH: Flags = ANY_TIME
    .with(Flags::NOSCRIPT)
    .with(Flags::NO_AUTH)
    .with(Flags::ALLOW_BUSY);

/// The command table of this file.
pub static COMMANDS: &[SessionCommand] = &[
    SessionCommand::new("ping", -1, Group::Connection, ping)
        .flags(Flags::FAST)
        .while_subscribed(),
    SessionCommand::new("echo", 2, Group::Connection, echo).flags(ANY_TIME),
    SessionCommand::new("hello", -1, Group::Connection, hello).flags(BEFORE_AUTH),
    SessionCommand::new("auth", -2, Group::Connection, auth).flags(BEFORE_AUTH),
    SessionCommand::new("select", 2, Group::Connection, select)
        .flags(ANY_TIME)
        .databases(&DbUse::SELECT)
        .selects(),
    SessionCommand::new("quit", -1, Group::Connection, quit)
        .flags(BEFORE_AUTH)
        .never_waits()
        .while_subscribed(),
    SessionCommand::new("reset", 1, Group::Connection, reset)
        .flags(BEFORE_AUTH)
        .never_waits()
        .while_subscribed(),
];

/// PING [message]: with RESP2 a subscriber is answered with an array, as messages are.
fn ping(
    session: &mut Session,
    _: &Shared,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    match args.rest() {
        rest @ ([] | [_]) if session.only_subscribes() => {
            out.array(2);
            out.bulk(b"pong");
            out.bulk(rest.first().copied().unwrap_or_default());
        }
        [] => out.simple("PONG"),
        [message] => out.bulk(message),
        _ => return Err(CommandError::arity("ping")),
    }
    Ok(())
}

/// ECHO message
fn echo(_: &mut Session, _: &Shared, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    out.bulk(args.bytes()?);
    Ok(())
}

/// HELLO [protover [AUTH username password] [SETNAME clientname]]
fn hello(
    session: &mut Session,
    shared: &Shared,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let protocol = match args.is_empty() {
        true => None,
        false => Some(protocol(args.bytes()?)?),
    };
    let (mut credentials, mut name) = (None, None);
    while !args.is_empty() {
        if args.remaining() > 2 && args.flag("AUTH") {
            credentials = Some((args.bytes()?, args.bytes()?));
        } else if args.remaining() > 1 && args.flag("SETNAME") {
            name = Some(client::name(args.bytes()?)?);
        } else {
            let option = String::from_utf8_lossy(args.bytes()?).into_owned();
            return Err(CommandError::reply(format!(
                "ERR Syntax error in HELLO option '{option}'"
            )));
        }
    }
    if let Some((user, password)) = credentials {
        authenticate(session, shared, args.all()[0], user, password)?;
    }
    if !session.authenticated {
        return Err(CommandError::reply(
            "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> \
             <pass> option can be used to authenticate the client and select the RESP protocol version at the same time",
        ));
    }
    if let Some(name) = name {
        session.client.names.write().name = name;
    }
    if let Some(protocol) = protocol {
        session.set_protocol(protocol);
        out.set_protocol(protocol);
    }
    greet(session, shared, out);
    Ok(())
}

fn protocol(version: &[u8]) -> CommandResult<Protocol> {
    match parse_i64(version) {
        Some(2) => Ok(Protocol::Resp2),
        Some(3) => Ok(Protocol::Resp3),
        Some(_) => Err(CommandError::reply("NOPROTO unsupported protocol version")),
        None => Err(CommandError::reply(
            "ERR Protocol version is not an integer or out of range",
        )),
    }
}

fn greet(session: &Session, shared: &Shared, out: &mut Writer<'_>) {
    let level = shared.regions.root().level();
    out.map(if session.is_sentinel { 6 } else { 7 });
    out.field("server").bulk(b"redis");
    out.field("version")
        .bulk(version::redis_version(level).as_bytes());
    out.field("proto")
        .integer(session.protocol.version().into());
    out.field("id").integer(session.client.id as i64);
    out.field("mode").bulk(if session.is_sentinel {
        b"sentinel"
    } else if shared.store.cluster_enabled {
        b"cluster"
    } else {
        b"standalone"
    });
    if !session.is_sentinel {
        out.field("role").bulk(if shared.says_replica() {
            b"replica"
        } else {
            b"master"
        });
    }
    out.bulk(b"modules");
    match session.is_sentinel {
        true => out.array(0),
        false => version::write_modules(out),
    }
}

/// AUTH [username] password
fn auth(
    session: &mut Session,
    shared: &Shared,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (user, password) = match args.rest() {
        [password] => {
            let (users, requirepass) = users::logins(shared, session.is_sentinel);
            let default = users.with_requirepass(users.default_user(), requirepass.expose());
            if default.passwords().is_none() {
                return Err(CommandError::reply(
                    "ERR AUTH <password> called without any password configured for the default user. Are you sure your \
                     configuration is correct?",
                ));
            }
            (DEFAULT_USER, *password)
        }
        [user, password] => (*user, *password),
        _ => return Err(CommandError::SYNTAX),
    };
    authenticate(session, shared, args.all()[0], user, password)?;
    out.ok();
    Ok(())
}

fn authenticate(
    session: &mut Session,
    shared: &Shared,
    command: &[u8],
    user: &[u8],
    password: &[u8],
) -> CommandResult {
    let (users, requirepass) = users::logins(shared, session.is_sentinel);
    if session.log_in(&users, requirepass.expose(), user, Some(password)) {
        return Ok(());
    }
    users::log(shared, session, AclRefusal::of_login(command, user));
    Err(CommandError::reply(
        "WRONGPASS invalid username-password pair or user is disabled.",
    ))
}

/// SELECT index
fn select(
    session: &mut Session,
    shared: &Shared,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    shared.store.databases.check(&DbUse::SELECT, args.all())?;
    let db = db_index(args)?;
    if shared.store.cluster_enabled && db != DbIndex(0) {
        return Err(CommandError::reply(
            "ERR SELECT is not allowed in cluster mode",
        ));
    }
    session.select(db);
    out.ok();
    Ok(())
}

/// QUIT
fn quit(
    session: &mut Session,
    _: &Shared,
    _: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    session.closing = true;
    out.ok();
    Ok(())
}

/// RESET
fn reset(
    session: &mut Session,
    shared: &Shared,
    _: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    shared.store.tracking.end(session.client.id);
    let (users, requirepass) = users::logins(shared, session.is_sentinel);
    session.reset(&users, requirepass.expose());
    out.set_protocol(session.protocol);
    out.simple("RESET");
    Ok(())
}
