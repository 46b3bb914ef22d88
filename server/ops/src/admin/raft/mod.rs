//! RAFT.*: the members of the cluster and its leadership. Names and forms are RedisRaft's where it has them.
//!
//! Any node accepts these commands. A membership change goes to the leader like a write, and is answered once it is in force.
//!
//! A reply for people is a single text, which redis-cli shows as text only with `-3`. With TEXT as the last argument, the reply is an array
//! of lines, which is readable in any client.

mod changes;
mod drain;
mod dry_run;
mod import;
mod members;
mod memory_fit;
mod recover;
mod report;
mod settings;
pub mod shard;
mod source;
pub mod status;

use std::time::Duration;

use bytes::BytesMut;
use commands::args::Args;
use commands::databases::DbUse;
use commands::error::{CommandError, CommandResult};
use commands::spec::{Flags, Group};
use node::health::report::Reports;
use node::services::{AdminCall, AdminCommand, AdminHandler, Shared};
use os::logging::printable;
use raftstore::Status;
use resp::Writer;
use storage::ids::StoreId;
use tokio::time::timeout;

use super::answer::{self, encode};
use super::settle::Whole;
use super::{ANY_TIME, info, settle};

/// How long RAFT.TRANSFER_LEADER waits for the new leader: longer than Raft itself goes on trying.
const TRANSFER_LIMIT: Duration = Duration::from_secs(5);

/// Time between two requests for the transfer: longer than Raft tries by itself.
const TRANSFER_INTERVAL: Duration = Duration::from_millis(500);

const OPERATOR: Flags = Flags::ADMIN.with(Flags::NOSCRIPT).with(Flags::NO_MULTI);

/// The RAFT.* commands.
pub static COMMANDS: &[AdminCommand] = &[
    row("raft.cluster", -2, |call| Box::pin(members::cluster(call))).flags(OPERATOR),
    row("raft.node", -2, |call| Box::pin(members::node(call))).flags(OPERATOR),
    row("raft.info", -1, |call| Box::pin(raft_info(call))).flags(ANY_TIME),
    row("raft.transfer_leader", -1, |call| {
        Box::pin(transfer_leader(call))
    })
    .flags(OPERATOR),
    row("raft.recover", -1, |call| Box::pin(recover::recover(call))).flags(OPERATOR.with(ANY_TIME)),
    row("raft.import", -2, |call| Box::pin(import::import(call)))
        .flags(OPERATOR)
        .databases(&DbUse::ALL),
    row("raft.source", -4, |call| Box::pin(source::source(call)))
        .flags(OPERATOR)
        .waits_on_purpose(),
    row("raft.shard", -2, |call| Box::pin(shard::shard(call)))
        .flags(OPERATOR)
        .waits_on_purpose(),
    row("raft.changes", -2, |call| Box::pin(changes::changes(call)))
        .flags(OPERATOR)
        .databases(&DbUse::ALL),
    row("raft.snapshot", 1, |call| Box::pin(snapshot(call))).flags(OPERATOR),
    row("raft.backup", -1, |call| Box::pin(backup(call)))
        .flags(OPERATOR)
        .waits_on_purpose(),
    row("raft.digest", -1, |call| Box::pin(digest(call))).flags(OPERATOR),
];

const fn row(name: &'static str, arity: i32, handler: AdminHandler) -> AdminCommand {
    AdminCommand::new(name, arity, Group::Cluster, handler)
}

/// RAFT.BACKUP \[ADOPT\]: answers when the backup is written and checked. ADOPT makes no backup, but takes over the disputed series.
async fn backup(call: AdminCall) -> CommandResult<BytesMut> {
    let slices = call.slices();
    let mut args = Args::new(&slices);
    let adopts = args.flag("ADOPT");
    args.finish()?;
    let failed = |error: anyhow::Error| CommandError::reply(format!("ERR {error:#}"));
    if adopts {
        let count = crate::transfer::backup::adopt(&call.shared)
            .await
            .map_err(failed)?;
        return encode(&call, |out| out.integer(count as i64));
    }
    let time = crate::transfer::backup::make_now(&call.shared)
        .await
        .map_err(failed)?;
    encode(&call, |out| out.bulk(time.as_bytes()))
}

/// RAFT.INFO [TEXT]: the section `raft` of INFO, without the prefix `raft_`, as in RedisRaft.
///
/// TEXT adds a table for people. It comes last, where a terminal shows it. Its lines are comments to programs that parse the fields.
async fn raft_info(call: AdminCall) -> CommandResult<BytesMut> {
    let slices = call.slices();
    let mut args = Args::new(&slices);
    let form = ReplyFormat::asked(&mut args);
    args.finish()?;
    let section = info::of(&call.shared, &["raft"]);
    let lines = section.split_inclusive("\r\n");
    let mut text: String = lines
        .map(|line| line.strip_prefix("raft_").unwrap_or(line))
        .collect();
    if form == ReplyFormat::Lines {
        let reports = Reports::collect(&call.shared).await;
        text += "#\n";
        for line in status::ClusterStatus::of(&call.shared, &reports).table() {
            text += &format!("# {}\n", line.trim_end());
        }
    }
    text_reply(&call, form, &text)
}

/// How a reply for people is given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReplyFormat {
    /// As one text, a verbatim string in RESP3.
    Whole,
    /// As an array of its lines.
    Lines,
}

impl ReplyFormat {
    /// Takes the optional last argument TEXT.
    fn asked(args: &mut Args<'_>) -> Self {
        if args.flag("TEXT") {
            Self::Lines
        } else {
            Self::Whole
        }
    }

    /// Takes TEXT only if `is_text` is true: for commands that return a text only in a dry run.
    fn asked_if(is_text: bool, args: &mut Args<'_>) -> Self {
        if is_text {
            Self::asked(args)
        } else {
            Self::Whole
        }
    }

    fn write(self, text: &str, out: &mut Writer<'_>) {
        let text = printable(text);
        if self == Self::Whole {
            out.verbatim("txt", text.as_bytes());
            return;
        }
        out.array(text.lines().count());
        for line in text.lines() {
            out.bulk(line.as_bytes());
        }
    }
}

/// RAFT.TRANSFER_LEADER [node-id] [DRYRUN [TEXT]]: replies when that node leads. Without an id, it picks any voter that is not behind. With
/// DRYRUN it only describes the effect.
async fn transfer_leader(call: AdminCall) -> CommandResult<BytesMut> {
    let slices = call.slices();
    let mut args = Args::new(&slices);
    let mut dry = args.flag("DRYRUN");
    let wanted = if args.is_empty() || dry {
        None
    } else {
        Some(node_id(args.int()?)?)
    };
    dry = dry || args.flag("DRYRUN");
    let form = ReplyFormat::asked_if(dry, &mut args);
    args.finish()?;
    let status = call.shared.regions.root().status();
    let to = successor(&status, call.shared.store.id, wanted)?;
    if dry {
        let text = dry_run::of_transfer(&call.shared, &status, to);
        return text_reply(&call, form, &text);
    }
    hand_over(&call.shared, to).await?;
    answer::ok(&call)
}

/// Transfers leadership, and returns when `to` leads. It repeats the request: a node with an unexecuted membership change refuses.
pub async fn hand_over(shared: &Shared, to: StoreId) -> CommandResult {
    let mut leaders = shared.regions.root().subscribe_leader();
    let arrived = async {
        loop {
            shared.regions.root().transfer_leader(to);
            let leads = leaders.wait_for(|leader| *leader == Some(to));
            if let Ok(leads) = timeout(TRANSFER_INTERVAL, leads).await {
                return leads.is_ok();
            }
        }
    };
    match timeout(TRANSFER_LIMIT, arrived).await {
        Ok(true) => Ok(()),
        _ => Err(CommandError::reply(format!(
            "ERR node {to} has not become the leader in {} s: check in RAFT.INFO that it is reachable and has caught up",
            TRANSFER_LIMIT.as_secs()
        ))),
    }
}

/// A reply for people.
fn text_reply(call: &AdminCall, form: ReplyFormat, text: &str) -> CommandResult<BytesMut> {
    encode(call, |out| form.write(text, out))
}

/// The node that takes over.
fn successor(status: &Status, own: StoreId, wanted: Option<StoreId>) -> CommandResult<StoreId> {
    let is_voter = |store: StoreId| status.members.get(store).is_some_and(|member| member.voter);
    let observes = |store: StoreId| status.members.get(store).is_some_and(|it| it.observer);
    let may_follow = |store: &StoreId| is_voter(*store) && status.leader != Some(*store);
    match wanted {
        Some(store) if status.members.is_standby(store) => Err(CommandError::reply(format!(
            "ERR node {store} belongs to the standby site. To let that site lead, send RAFT.SWITCH to one of its nodes"
        ))),
        Some(store) if observes(store) => Err(CommandError::reply(format!(
            "ERR node {store} observes the Root, and has no vote. To let it lead, give it the highest leader-priority"
        ))),
        Some(store) if !is_voter(store) => Err(CommandError::reply(format!(
            "ERR node {store} is not a voter of this cluster"
        ))),
        Some(store) => Ok(store),
        // A follower does not know the progress of the others, so it chooses itself.
        None if may_follow(&own) => Ok(own),
        None => {
            let is_live = || status.live_members.iter().copied().find(may_follow);
            status.successor().or_else(is_live).ok_or_else(|| {
                CommandError::reply("ERR no other voter is reachable, so no node can take over")
            })
        }
    }
}

fn node_id(number: i64) -> CommandResult<StoreId> {
    match u64::try_from(number) {
        Ok(id) if id > 0 => Ok(StoreId(id)),
        _ => Err(CommandError::reply(
            "ERR the node id must be a positive number",
        )),
    }
}

/// RAFT.SNAPSHOT: makes a checkpoint on this node, after which its log is compacted.
async fn snapshot(call: AdminCall) -> CommandResult<BytesMut> {
    settle::checkpoint(&call.shared).await?;
    answer::ok(&call)
}

/// RAFT.DIGEST \[region\]: a log index, and the digest of this node's data there; nodes agree at equal indexes. In a sharded cluster, both
/// are sums over all Regions unless one is named, and are comparable only while nothing is written.
async fn digest(call: AdminCall) -> CommandResult<BytesMut> {
    let slices = call.slices();
    let mut args = Args::new(&slices);
    let region = (!args.is_empty()).then(|| args.int()).transpose()?;
    args.finish()?;
    let read = |whole: &Whole<'_>| Ok((whole.applied_entries(), whole.digest()?));
    let (index, digest) = match region {
        Some(id) => Whole::read_region(&call.shared, id, read).await?,
        None => Whole::read(&call.shared, read).await?,
    };
    encode(&call, |out| {
        out.array(2);
        out.integer(index as i64);
        out.bulk(format!("{digest:040x}").as_bytes());
    })
}
