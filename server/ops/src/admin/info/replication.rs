//! INFO's section Replication.
//!
//! As a rule the replicas are the other members, and offsets are log indexes. While the cluster copies a Redis server, or this node has
//! replicas of Redis, the section describes that instead, with offsets in bytes.

use node::services::members::Topology;
use node::services::{good_replicas, link};
use storage::proto::store::{LinkState, Primary};
use storage::shard::Slots;

use super::facts::Facts;
use super::text::Text;
use crate::admin::replicas::Replicas;

pub(super) fn write(facts: &Facts<'_>, text: &mut Text) {
    let (shared, backlog) = (facts.shared, facts.root().backlog().facts());
    // The leader's address, if this node reports itself as its replica. It is empty if the leader has just been lost.
    let master = shared.says_replica().then(|| {
        let members = Topology::of(shared);
        let leader = members.leader();
        leader.map_or_else(Default::default, |it| (it.host.clone(), it.port))
    });
    let mut id = format!("{:040x}", u128::from_be_bytes(shared.store.cluster_id));
    let mut offset = facts.raft().commit_index.get();
    let stream = backlog
        .as_ref()
        .filter(|stream| !stream.replicas.is_empty());
    match (facts.primary(), &master) {
        (Some(primary), _) => {
            offset = 0;
            if let Some(position) = &primary.position {
                (id, offset) = (position.id.clone(), position.offset);
            }
            as_replica(&primary.host, primary.port, primary.state(), offset, text);
            // The Sentinels of the server that is copied find this copy too. Only the operator switches over to it.
            standing(0, false, text);
            link(facts, primary, text);
        }
        (None, Some((host, port))) => {
            let state = if host.is_empty() {
                LinkState::Down
            } else {
                LinkState::Up
            };
            as_replica(
                host,
                (*port).into(),
                state,
                facts.raft().applied_index.get(),
                text,
            );
            // A follower forgets a leader that has been silent for an election timeout.
            text.field(
                "master_last_io_seconds_ago",
                if host.is_empty() { -1 } else { 0 },
            );
            standing(facts.settings.replication.priority, true, text);
        }
        (None, None) => text.field("role", "master"),
    }
    if let Some(stream) = stream {
        (id, offset) = (stream.id.clone(), stream.kept.end);
        text.field("connected_slaves", stream.replicas.len());
        for (number, replica) in stream.replicas.iter().enumerate() {
            let progress = replica
                .acknowledged
                .map_or((0, 0), |(offset, at)| (offset, at.elapsed().as_secs()));
            replica_line(
                number,
                (&replica.host, replica.port),
                replica.is_online,
                progress,
                text,
            );
        }
    } else if facts.primary().is_some() || master.is_some() {
        text.field("connected_slaves", 0);
    } else {
        members(&Replicas::listed(shared, facts.raft()), text);
    }
    if let Some(good) = good_replicas::count(shared) {
        text.field("min_slaves_good_slaves", good);
    }
    text.field("master_failover_state", "no-failover");
    text.field("master_replid", id);
    text.field("master_replid2", "0".repeat(40));
    text.field("master_repl_offset", offset);
    text.field("second_repl_offset", -1);
    let kept = backlog.as_ref().map(|stream| &stream.kept);
    text.flag("repl_backlog_active", kept.is_some());
    text.field(
        "repl_backlog_size",
        facts.settings.replication.backlog_bytes,
    );
    text.field(
        "repl_backlog_first_byte_offset",
        kept.map_or(0, |kept| kept.start + 1),
    );
    text.field(
        "repl_backlog_histlen",
        kept.map_or(0, |kept| kept.end - kept.start),
    );
}

/// The other voters, as replicas.
pub(super) fn members(replicas: &Replicas, text: &mut Text) {
    text.field("connected_slaves", replicas.connected);
    for (number, it) in replicas.online.iter().enumerate() {
        let progress = (it.matched.get(), 0);
        replica_line(number, (&it.host, it.port), !it.snapshot, progress, text);
    }
}

fn as_replica(host: &str, port: u32, state: LinkState, offset: u64, text: &mut Text) {
    text.field("role", "slave");
    text.field("master_host", host);
    text.field("master_port", port);
    text.field(
        "master_link_status",
        if state == LinkState::Up { "up" } else { "down" },
    );
    text.flag("master_sync_in_progress", state == LinkState::Copying);
    text.field("slave_read_repl_offset", offset);
    text.field("slave_repl_offset", offset);
}

/// Whether a Redis Sentinel may promote this replica, and offer it to readers.
fn standing(priority: u32, is_announced: bool, text: &mut Text) {
    text.field("slave_priority", priority);
    text.field("slave_read_only", 1);
    text.flag("replica_announced", is_announced);
}

fn link(facts: &Facts<'_>, primary: &Primary, text: &mut Text) {
    let now_ms = facts.unix_time_us / 1000 + facts.raft().time_skew_ms;
    let silent_seconds = match primary.heard_ms {
        0 => -1,
        heard_ms => (now_ms.saturating_sub(heard_ms) / 1000) as i64,
    };
    let is_up = primary.state() == LinkState::Up;
    text.field(
        "master_last_io_seconds_ago",
        if is_up { silent_seconds } else { -1 },
    );
    match primary.state() {
        LinkState::Up => {}
        LinkState::Copying => {
            let (read, total) = (primary.copied_bytes, primary.copy_bytes);
            text.field("master_sync_total_bytes", total);
            text.field("master_sync_read_bytes", read);
            text.field("master_sync_left_bytes", total.saturating_sub(read));
            let percent = 100.0 * read.min(total) as f64 / total.max(1) as f64;
            text.field("master_sync_perc", format!("{percent:.2}"));
            text.field("master_sync_last_io_seconds_ago", silent_seconds);
        }
        LinkState::Down => {
            text.field("master_link_down_since_seconds", silent_seconds);
            text.field("master_link_error", &primary.error);
        }
    }
    text.field("master_failed_commands", primary.failed_commands);
    for (number, (master, link)) in link::masters(facts.shared).iter().enumerate() {
        let status = match link.state() {
            LinkState::Down => "down",
            LinkState::Copying => "sync",
            LinkState::Up => "up",
        };
        let line = format!(
            "host={},port={},region={},slots={},link_status={status},offset={}",
            link.host,
            link.port,
            master.region,
            Slots::of(&master.slots).len(),
            link.position.as_ref().map_or(0, |it| it.offset)
        );
        text.field(&format!("master{number}"), line);
    }
}

fn replica_line(
    number: usize,
    (host, port): (&str, u16),
    is_online: bool,
    (offset, lag_seconds): (u64, u64),
    text: &mut Text,
) {
    let state = if is_online { "online" } else { "send_bulk" };
    let line = format!("ip={host},port={port},state={state},offset={offset},lag={lag_seconds}");
    text.field(&format!("slave{number}"), line);
}
