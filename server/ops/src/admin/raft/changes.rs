//! RAFT.CHANGES: the rules of change streams.

use std::time::{Duration, Instant};

use base::session::Reads;
use bytes::{Bytes, BytesMut};
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use keyspace::dataset::{ChangeOp, MAX_RULES, RuleConflict, first_batch};
use node::health::report::Reports;
use node::region::batch::CommandBatch;
use node::region::failure::Failure;
use node::route::relay;
use node::services::{AdminCall, Shared};
use resp::Writer;
use state_machine::framing;
use storage::ids::FIRST_REGION;
use storage::level::CHANGE_STREAMS;
use storage::proto::changes::{ChangeFigures, ChangeRule};
use storage::proto::command::Request;
use storage::proto::shard::shard_command::Action;
use tokio::time::sleep;

use crate::admin::answer::{self, encode};

/// The longest name of a stream, and the longest prefix. Every checkpoint and every Region carries all rules.
const MAX_NAME_BYTES: usize = 1024;

/// The time between two tries to append the first record.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

const DEFAULT_OPS: u32 = ChangeOp::Set.bit() | ChangeOp::Del.bit() | ChangeOp::Expired.bit();

const HELP: &[(&str, &str)] = &[
    (
        "ADD <stream> PREFIX <prefix> MAXLEN <count> [OPS <op>,...] [VALUES]",
        "Append the changes of the keys with this prefix to a stream. The ops are set, del, expired and evicted.",
    ),
    (
        "DEL <stream>",
        "Delete the rule of a stream. The stream itself stays.",
    ),
    (
        "LIST",
        "Return the rules of all databases, with the length of each stream and the lag of its consumers.",
    ),
];

/// RAFT.CHANGES subcommand [argument ...]
pub(super) async fn changes(call: AdminCall) -> CommandResult<BytesMut> {
    let (shared, slices) = (&call.shared, call.slices());
    let mut args = Args::of_subcommand(&slices);
    let of_stream = |stream: &[u8]| ChangeRule {
        db: call.db.get().into(),
        stream: Bytes::copy_from_slice(stream),
        ..ChangeRule::default()
    };
    match (slices[1].to_ascii_lowercase().as_slice(), args.remaining()) {
        (b"add", 1..) => {
            let rule = parse(of_stream(args.bytes()?), &mut args)?;
            add(shared, rule).await?;
            log(&call, "ADD");
            answer::ok(&call)
        }
        (b"del", 1) => {
            let existed = order(shared, Action::DeleteChangeRule(of_stream(args.bytes()?))).await?;
            log(&call, "DEL");
            encode(&call, |out| out.integer(existed.into()))
        }
        (b"list", 0) => {
            let rules = present_rules(shared).await?;
            let reports = Reports::collect(shared).await;
            encode(&call, |out| {
                out.array(rules.len());
                for rule in &rules {
                    write_rule(rule, &reports.changes_of(rule.id), out);
                }
            })
        }
        (b"help", 0) => encode(&call, |out| answer::help("RAFT.CHANGES", HELP, out)),
        _ => Err(CommandError::wrong_subcommand("RAFT.CHANGES", slices[1])),
    }
}

fn log(call: &AdminCall, subcommand: &str) {
    let (stream, db, client) = (call.args[2].escape_ascii(), call.db.get(), call.client_id);
    tracing::info!("RAFT.CHANGES {subcommand} \"{stream}\" in database {db} by client {client}");
}

fn parse(mut rule: ChangeRule, args: &mut Args<'_>) -> CommandResult<ChangeRule> {
    let (mut prefix, mut max_len, mut ops) = (None, None, None);
    while !args.is_empty() {
        if prefix.is_none() && args.flag("PREFIX") {
            prefix = Some(args.bytes()?);
        } else if max_len.is_none() && args.flag("MAXLEN") {
            max_len = Some(args.int()?);
        } else if ops.is_none() && args.flag("OPS") {
            ops = Some(parse_ops(args.bytes()?)?);
        } else if args.flag("VALUES") {
            rule.has_values = true;
        } else {
            return Err(CommandError::SYNTAX);
        }
    }
    let prefix = prefix.ok_or(CommandError::reply(
        "ERR PREFIX is required. An empty prefix matches all keys",
    ))?;
    let max_len = max_len.filter(|it| *it > 0).ok_or(CommandError::reply(
        "ERR MAXLEN is required, and must be positive: it is the number of records that the stream keeps",
    ))?;
    if rule.stream.len().max(prefix.len()) > MAX_NAME_BYTES {
        return Err(CommandError::reply(format!(
            "ERR the name of the stream and the prefix may have at most {MAX_NAME_BYTES} bytes each"
        )));
    }
    Ok(ChangeRule {
        prefix: Bytes::copy_from_slice(prefix),
        max_len: max_len.unsigned_abs(),
        ops: ops.unwrap_or(DEFAULT_OPS),
        ..rule
    })
}

fn parse_ops(list: &[u8]) -> CommandResult<u32> {
    let bit = |name: &[u8]| {
        let is_named =
            |op: &&ChangeOp| name.trim_ascii().eq_ignore_ascii_case(op.name().as_bytes());
        let op = ChangeOp::ALL.iter().find(is_named).ok_or(CommandError::reply(
            "ERR OPS takes some of set, del, expired and evicted, with commas between them. reset is always on",
        ))?;
        CommandResult::Ok(op.bit())
    };
    let mut names = list.split(|byte| *byte == b',');
    names.try_fold(0, |all, name| Ok(all | bit(name)?))
}

async fn add(shared: &Shared, rule: ChangeRule) -> CommandResult {
    shared.regions.require(CHANGE_STREAMS).await?;
    check_conflict(shared, &rule).await?;
    check_type(shared, &rule).await?;
    let is_added = order(shared, Action::AddChangeRule(rule.clone())).await?;
    let rules = present_rules(shared).await.map_err(|_| Failure::Unknown)?;
    let Some(added) = rules.iter().find(|it| is_added && it.has_stream_of(&rule)) else {
        check_conflict(shared, &rule).await?;
        return Err(CommandError::reply(
            "ERR another client has changed the rules at the same time: check RAFT.CHANGES LIST",
        ));
    };
    // All Regions have the rule now. Without sharding, its own entry has appended the first record.
    let deadline = Instant::now() + shared.store.election_hold();
    while shared.regions.is_sharded()
        && !relay::deliver(&shared.regions, first_batch(added.id)).await
    {
        if Instant::now() > deadline {
            return Err(Failure::Unknown.into());
        }
        sleep(RETRY_INTERVAL).await;
    }
    Ok(())
}

async fn check_conflict(shared: &Shared, rule: &ChangeRule) -> CommandResult {
    match RuleConflict::of(rule, &present_rules(shared).await?) {
        None => Ok(()),
        Some(RuleConflict::OtherRule) => Err(CommandError::reply(
            "ERR the stream has another rule, of which only MAXLEN can change. Use another stream, or send RAFT.CHANGES DEL first",
        )),
        Some(RuleConflict::TooMany) => Err(CommandError::reply(format!(
            "ERR a cluster can have at most {MAX_RULES} rules. Delete one, or use a shorter prefix for several kinds of keys"
        ))),
    }
}

/// Fails if the stream's key has another type.
async fn check_type(shared: &Shared, rule: &ChangeRule) -> CommandResult {
    let batch = CommandBatch::own(Request {
        db: rule.db,
        protocol: 2,
        commands: framing::of([[&b"XLEN"[..], &rule.stream]]),
        ..Request::default()
    });
    let replies = shared.regions.run(&batch, Reads::Leader).await?.replies;
    match replies.strip_prefix(b"-") {
        Some(error) => Err(CommandError::Reply(error.trim_ascii_end().to_vec().into())),
        None => Ok(()),
    }
}

/// Changes the rules in the Root, and then in all other Regions. Returns whether the command took effect.
async fn order(shared: &Shared, action: Action) -> CommandResult<bool> {
    let regions = &shared.regions;
    regions.require(CHANGE_STREAMS).await?;
    let outcome = regions.propose_shard_command(FIRST_REGION, action).await?;
    // Also without an effect: the command may repeat one whose outcome was unknown.
    regions
        .spread_catalog()
        .await
        .map_err(|_| Failure::Unknown)?;
    Ok(outcome.took_effect)
}

async fn present_rules(shared: &Shared) -> Result<Vec<ChangeRule>, Failure> {
    let root = shared.regions.root();
    shared.regions.catch_up_in(root).await?;
    Ok(root.settings().change_rules.clone())
}

fn write_rule(rule: &ChangeRule, figures: &ChangeFigures, out: &mut Writer<'_>) {
    let ops = ChangeOp::ALL.iter().filter(|it| rule.ops & it.bit() != 0);
    let ops = Vec::from_iter(ops.map(|it| it.name())).join(",");
    let texts = [
        ("stream", &rule.stream[..]),
        ("prefix", &rule.prefix),
        ("ops", ops.as_bytes()),
    ];
    // Null if no node with the stream has answered.
    let of_stream = |figure| figures.has_stream.then_some(figure);
    let numbers = [
        ("db", Some(rule.db.into())),
        ("maxlen", Some(rule.max_len)),
        ("values", Some(rule.has_values.into())),
        ("length", of_stream(figures.length)),
        ("groups", of_stream(figures.groups)),
        ("lag", of_stream(figures.lag)),
        ("trimmed-unread", of_stream(figures.trimmed_unread)),
        ("dropped", of_stream(figures.dropped)),
        ("outbox-bytes", Some(figures.outbox_bytes)),
    ];
    out.map(texts.len() + numbers.len());
    for (name, text) in texts {
        out.bulk(name.as_bytes());
        out.bulk(text);
    }
    for (name, number) in numbers {
        out.bulk(name.as_bytes());
        match number {
            Some(number) => out.integer(number as i64),
            None => out.null(),
        }
    }
}
