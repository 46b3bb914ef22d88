//! RAFT.SHARD: turns sharding on and off, and steers it. An order is an entry of the Root's log. The balancer carries it out later.
//!
//! | file | what it does |
//! |---|---|
//! | `bootstrap` | the directive `sharding` |
//! | `dry_run` | what ON or OFF would do |
//! | [`status`] | Regions, slots and moves, for people |

mod bootstrap;
mod dry_run;
pub mod status;

use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::BytesMut;
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use node::health::report::{Reports, Topic};
use node::services::{AdminCall, Shared};
use storage::ids::{FIRST_REGION, SLOT_COUNT};
use storage::level::PREVIOUS;
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{Empty, Owner};
use storage::proto::stats::Finding;
use tokio::time::{sleep, timeout};

use super::memory_fit::lack_of_memory;
use super::{ReplyFormat, text_reply};
use crate::admin::answer::{self, encode};

pub use bootstrap::at_bootstrap;

/// The longest wait for a node that answers to execute an order.
const SPREAD_LIMIT: Duration = Duration::from_secs(3);

/// Time between two checks whether all nodes know an order.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

const SHARDING_IS_OFF: &str = "Sharding is off: Region 1 has all slots. RAFT.SHARD ON DRYRUN shows what sharding would change.\n";

const HELP: &[(&str, &str)] = &[
    (
        "ON",
        "Spread the slots over several Regions, while the cluster serves.",
    ),
    (
        "ON DRYRUN [SAMPLE <seconds>] [TEXT]",
        "Watch the clients of all nodes, and report which commands would fail or change.",
    ),
    (
        "OFF [DRYRUN [TEXT]]",
        "Bring all slots back into one Region, or report what that would do.",
    ),
    (
        "STATUS [TEXT]",
        "Return the Regions, their slots and leaders, and how far the moves are.",
    ),
    ("PAUSE", "Stop moving slots and leaders."),
    ("RESUME", "Let slots move again."),
    (
        "MOVE <first>[-<last>] <region>|AUTO",
        "Pin slots to a Region. With AUTO, the cluster places them again.",
    ),
];

/// RAFT.SHARD subcommand [argument ...]
pub(super) async fn shard(call: AdminCall) -> CommandResult<BytesMut> {
    let (shared, slices) = (&call.shared, call.slices());
    let mut args = Args::of_subcommand(&slices);
    match (slices[1].to_ascii_lowercase().as_slice(), args.remaining()) {
        (b"on", 0) => turn_on(shared).await?,
        (b"off", 0) => turn_off(shared).await?,
        (b"on", _) if args.flag("DRYRUN") => {
            let (seconds, form) = (dry_run::seconds(&mut args)?, form(&mut args)?);
            return text_reply(&call, form, &dry_run::of_on(shared, seconds).await);
        }
        (b"off", _) if args.flag("DRYRUN") => {
            return text_reply(&call, form(&mut args)?, &dry_run::of_off(shared).await);
        }
        (b"status", _) => return text_reply(&call, form(&mut args)?, &status(shared).await),
        (b"pause", 0) => pause(shared, true).await?,
        (b"resume", 0) => pause(shared, false).await?,
        (b"move", 2) => pin(shared, &mut args).await?,
        (b"help", 0) => {
            return encode(&call, |out| answer::help("RAFT.SHARD", HELP, out));
        }
        _ => return Err(CommandError::wrong_subcommand("RAFT.SHARD", slices[1])),
    }
    let words = slices[1..].join(&b' ').to_ascii_uppercase();
    tracing::info!(
        "RAFT.SHARD {} by client {}",
        words.escape_ascii(),
        call.client_id
    );
    answer::ok(&call)
}

/// Takes the optional last argument TEXT of a subcommand that changes nothing.
fn form(args: &mut Args<'_>) -> CommandResult<ReplyFormat> {
    let form = ReplyFormat::asked(args);
    args.finish().map(|()| form)
}

async fn status(shared: &Shared) -> String {
    match status::Overview::of(shared, &Reports::collect(shared).await) {
        Some(overview) => overview.to_string(),
        None => SHARDING_IS_OFF.to_owned(),
    }
}

async fn turn_on(shared: &Shared) -> CommandResult {
    shared.regions.require(PREVIOUS).await?;
    catch_up(shared).await?;
    let reports = Reports::on(Topic::State, shared).await;
    if let Some(Finding { problem, advice }) = obstacles(shared, &reports).first() {
        return Err(CommandError::reply(format!("ERR {problem}. {advice}")));
    }
    let regions_per_node = shared.store.config.load().regions_per_node_here();
    order(shared, Action::TurnOn(regions_per_node)).await
}

/// Why the cluster cannot be sharded now.
fn obstacles(shared: &Shared, reports: &Reports) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut add = |problem: String, advice: &str| {
        found.push(Finding {
            problem,
            advice: advice.to_owned(),
        })
    };
    if shared.regions.root().has_primary() && !shared.regions.is_sharded() {
        add(
            "the cluster is replicating from a Redis server, which a sharded cluster cannot do"
                .to_owned(),
            "End that first, with RAFT.SWITCH or REPLICAOF NO ONE",
        );
    }
    for report in &reports.answered {
        let node = report.store_id;
        if report.redis_replicas > 0 {
            add(
                format!("a Redis replica follows node {node}, and cannot follow a sharded cluster"),
                "Send REPLICAOF NO ONE to that replica first. INFO replication on that node names it",
            );
        }
        if report.is_importing {
            add(
                format!("node {node} is importing a file"),
                "Wait until import_in_progress is 0 in its INFO",
            );
        }
    }
    found
}

async fn turn_off(shared: &Shared) -> CommandResult {
    catch_up(shared).await?;
    if !shared.regions.is_sharded() {
        return Ok(());
    }
    check_not_copying(shared)?;
    let reports = Reports::on(Topic::State, shared).await;
    if let Some(Finding { problem, advice }) = lack_of_memory(shared, &reports.answered, 1, 1) {
        return Err(CommandError::reply(format!("ERR {problem}. {advice}")));
    }
    order(shared, Action::TurnOff(Empty {})).await
}

async fn pause(shared: &Shared, is_paused: bool) -> CommandResult {
    catch_up(shared).await?;
    if !shared.regions.is_sharded() {
        return Err(not_sharded());
    }
    order(shared, Action::Pause(is_paused)).await
}

async fn pin(shared: &Shared, args: &mut Args<'_>) -> CommandResult {
    let slots = slot_range(args.bytes()?).ok_or(CommandError::reply(
        "ERR give a slot from 0 to 16383, or an ascending range such as 100-199",
    ))?;
    let region = if args.flag("AUTO") {
        None
    } else {
        Some(args.int()?)
    };
    catch_up(shared).await?;
    let shard = shared.regions.root().shard();
    if !shard.map().is_wanted {
        return Err(not_sharded());
    }
    check_not_copying(shared)?;
    let exists = |id: u64| shard.map().region_ids().any(|it| it.get() == id);
    if let Some(id) = region.filter(|id| !u64::try_from(*id).is_ok_and(exists)) {
        return Err(CommandError::reply(format!(
            "ERR there is no Region {id}. RAFT.SHARD STATUS lists the Regions"
        )));
    }
    let pin = Owner {
        first: (*slots.start()).into(),
        last: (*slots.end()).into(),
        region: region.map_or(0, i64::unsigned_abs),
        version: 0,
    };
    order(shared, Action::Pin(pin)).await
}

fn slot_range(text: &[u8]) -> Option<RangeInclusive<u16>> {
    let text = std::str::from_utf8(text).ok()?;
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let (first, last) = (first.parse().ok()?, last.parse().ok()?);
    (first <= last && last < SLOT_COUNT).then_some(first..=last)
}

fn check_not_copying(shared: &Shared) -> CommandResult {
    match shared.regions.root().has_primary() {
        true => Err(CommandError::reply(
            "ERR slots cannot move while a Redis Cluster is being copied. End that first, with RAFT.SWITCH or REPLICAOF NO ONE",
        )),
        false => Ok(()),
    }
}

fn not_sharded() -> CommandError {
    CommandError::reply("ERR sharding is off. RAFT.SHARD ON turns it on")
}

/// Brings this node's map up to date. Only the Root needs a leader for that.
async fn catch_up(shared: &Shared) -> CommandResult {
    Ok(shared.regions.catch_up_in(shared.regions.root()).await?)
}

/// Logs an order, and waits until every node that answers has executed it. So no node's INFO shows the earlier state.
async fn order(shared: &Shared, action: Action) -> CommandResult {
    let outcome = shared
        .regions
        .propose_idempotent(FIRST_REGION, action)
        .await?;
    if !outcome.took_effect {
        return Err(CommandError::reply(
            "ERR the cluster has changed meanwhile, and nothing was done. See RAFT.SHARD STATUS",
        ));
    }
    let revision = outcome
        .state
        .and_then(|state| state.map)
        .map_or(0, |map| map.revision);
    let spread = async {
        while Reports::on(Topic::State, shared)
            .await
            .answered
            .iter()
            .any(|report| report.map_revision < revision)
        {
            sleep(POLL_INTERVAL).await;
        }
    };
    // The order holds in any case.
    let _ = timeout(SPREAD_LIMIT, spread).await;
    Ok(())
}
