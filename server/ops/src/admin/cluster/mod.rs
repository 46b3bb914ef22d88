//! CLUSTER: the cluster as Redis Cluster would describe it. The leader is a master that serves all slots, and every other node is its
//! replica. In a sharded cluster, each node is the master of the slots that it leads, and there are no replicas. No slot is ever open.
//! Without sharding, commands that describe the cluster wait for a leader as long as any request does (`election-hold-ms`). So a client
//! that asks during an election gets the new leader, not a cluster that serves nothing. Commands that change a Redis Cluster do not exist:
//! other commands change the members, and move slots.

mod describe;
mod keys;
mod layout;
mod scan;

use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use commands::spec::{Flags, Group};
use node::client::commands::dialect::CLUSTER_DISABLED;
use node::services::members::{self, Topology};
use node::services::{AdminCall, AdminCommand, AdminFuture, AdminHandler};
use resp::Writer;
use storage::ids::FIRST_REGION;
use storage::shard::slot_of;

use self::layout::ClusterLayout;
use super::ANY_TIME;
use super::answer::{self, subcommand_now, try_encode};

const OPERATORS: Flags = Flags::ADMIN.with(ANY_TIME);

/// CLUSTER with its subcommands, and CLUSTERSCAN.
pub static COMMANDS: &[AdminCommand] = &[
    row("cluster", -2, |call| at_once(call, help)).subcommands(&[
        row("cluster|count-failure-reports", 3, |call| {
            described(call, failure_reports)
        })
        .flags(OPERATORS),
        row("cluster|countkeysinslot", 3, |call| {
            Box::pin(keys::count(call))
        })
        .flags(Flags::STALE),
        row("cluster|getkeysinslot", 4, |call| Box::pin(keys::get(call))).flags(Flags::STALE),
        row("cluster|help", 2, |call| at_once(call, help)).flags(ANY_TIME),
        row("cluster|info", 2, |call| described(call, info)).flags(ANY_TIME),
        row("cluster|keyslot", 3, |call| at_once(call, keyslot)).flags(ANY_TIME),
        row("cluster|myid", 2, |call| at_once(call, myid)).flags(ANY_TIME),
        row("cluster|myshardid", 2, |call| at_once(call, myshardid)).flags(ANY_TIME),
        row("cluster|nodes", 2, |call| described(call, nodes)).flags(ANY_TIME),
        row("cluster|replicas", 3, |call| described(call, replicas)).flags(OPERATORS),
        row("cluster|shards", 2, |call| described(call, shards)).flags(ANY_TIME),
        row("cluster|slaves", 3, |call| described(call, replicas)).flags(OPERATORS),
        row("cluster|slot-stats", -4, |call| Box::pin(keys::stats(call))).flags(ANY_TIME),
        row("cluster|slots", 2, |call| described(call, slots)).flags(ANY_TIME),
    ]),
    row("clusterscan", -2, |call| Box::pin(scan::clusterscan(call))).flags(Flags::READONLY),
];

const fn row(name: &'static str, arity: i32, handler: AdminHandler) -> AdminCommand {
    AdminCommand::new(name, arity, Group::Cluster, handler)
}

fn enabled(call: &AdminCall) -> CommandResult {
    if call.shared.store.cluster_enabled {
        Ok(())
    } else {
        Err(CommandError::reply(CLUSTER_DISABLED))
    }
}

type Write = fn(&AdminCall, &mut Args<'_>, &mut Writer<'_>) -> CommandResult;

/// Runs a subcommand that does not need the cluster's layout.
fn at_once(call: AdminCall, write: Write) -> AdminFuture {
    subcommand_now(call, move |call, args, out| {
        enabled(call)?;
        write(call, args, out)
    })
}

type Describe = fn(&ClusterLayout, &mut Args<'_>, &mut Writer<'_>) -> CommandResult;

/// Runs a subcommand that describes the cluster's layout.
fn described(call: AdminCall, write: Describe) -> AdminFuture {
    Box::pin(async move {
        enabled(&call)?;
        let layout = ClusterLayout::with_leaders(&call.shared, call.is_tls).await;
        let slices = call.slices();
        try_encode(&call, |out| {
            write(&layout, &mut Args::of_subcommand(&slices), out)
        })
    })
}

/// CLUSTER KEYSLOT key
fn keyslot(_: &AdminCall, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    out.integer(slot_of(args.bytes()?).get().into());
    Ok(())
}

/// CLUSTER MYID
fn myid(call: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let name = members::name(&call.shared, "node", call.shared.store.id.get());
    out.bulk(name.as_bytes());
    Ok(())
}

/// CLUSTER MYSHARDID
fn myshardid(call: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let name = match call.shared.regions.is_sharded() {
        true => members::name(&call.shared, "shard of node", call.shared.store.id.get()),
        false => members::name(&call.shared, "shard", FIRST_REGION.get()),
    };
    out.bulk(name.as_bytes());
    Ok(())
}

/// CLUSTER INFO
fn info(layout: &ClusterLayout, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    out.verbatim("txt", describe::info(layout).as_bytes());
    Ok(())
}

/// CLUSTER NODES
fn nodes(layout: &ClusterLayout, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let lines: Vec<String> = layout
        .members
        .all
        .iter()
        .map(|member| describe::line(member, layout) + "\n")
        .collect();
    out.verbatim("txt", lines.concat().as_bytes());
    Ok(())
}

/// CLUSTER SLOTS
fn slots(layout: &ClusterLayout, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    describe::slots(layout, out);
    Ok(())
}

/// CLUSTER SHARDS
fn shards(layout: &ClusterLayout, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    describe::shards(layout, out);
    Ok(())
}

fn named<'m>(members: &'m Topology, name: &[u8]) -> CommandResult<&'m members::MemberInfo> {
    let mut all = members.all.iter();
    all.find(|member| member.name.as_bytes() == name)
        .ok_or_else(|| {
            let name = String::from_utf8_lossy(name);
            CommandError::reply(format!("ERR Unknown node {name}"))
        })
}

/// CLUSTER REPLICAS node-id, CLUSTER SLAVES node-id
fn replicas(layout: &ClusterLayout, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let master = named(&layout.members, args.bytes()?)?;
    if !layout.is_master(master) {
        return Err(CommandError::reply(
            "ERR The specified node is not a master",
        ));
    }
    out.array(layout.replicas().count());
    for replica in layout.replicas() {
        out.bulk(describe::line(replica, layout).as_bytes());
    }
    Ok(())
}

/// CLUSTER COUNT-FAILURE-REPORTS node-id: no node reports on another one; the leader alone says who answers.
fn failure_reports(
    layout: &ClusterLayout,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let member = named(&layout.members, args.bytes()?)?;
    out.integer(member.is_lost.into());
    Ok(())
}

/// CLUSTER HELP
fn help(_: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    const LINES: &[(&str, &str)] = &[
        (
            "COUNT-FAILURE-REPORTS <node-id>",
            "Count the failure reports about a node.",
        ),
        ("COUNTKEYSINSLOT <slot>", "Count the keys of a slot."),
        (
            "GETKEYSINSLOT <slot> <count>",
            "Return up to <count> keys of a slot.",
        ),
        ("INFO", "Return the state of the cluster."),
        ("KEYSLOT <key>", "Return the slot of a key."),
        ("MYID", "Return the id of this node."),
        ("MYSHARDID", "Return the id of this node's shard."),
        ("NODES", "Describe every node in a line."),
        ("REPLICAS <node-id>", "Describe the replicas of a node."),
        ("SHARDS", "Show which nodes serve which slots, by shard."),
        (
            "SLOT-STATS SLOTSRANGE <first> <last> | ORDERBY KEY-COUNT [LIMIT <count>] [ASC|DESC]",
            "Count the keys of this node's slots.",
        ),
        ("SLOTS", "Show which nodes serve which slots."),
    ];
    answer::help("CLUSTER", LINES, out);
    Ok(())
}
