//! The forms in which Redis Cluster describes nodes and slots.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use base::config::announce::EndpointType;
use node::services::members::MemberInfo;
use resp::Writer;
use storage::ids::SLOT_COUNT;

use super::layout::ClusterLayout;

/// The text of CLUSTER INFO.
pub(super) fn info(layout: &ClusterLayout) -> String {
    let (members, slots_ok) = (&layout.members, SLOT_COUNT - layout.failing_slots);
    // As with `cluster-require-full-coverage no`: some clients do not connect while it is `fail`.
    let state = if slots_ok > 0 { "ok" } else { "fail" };
    let serving = members
        .all
        .iter()
        .filter(|member| layout.slots_of(member).next().is_some());
    let fields: [(&str, String); 10] = [
        ("cluster_state", state.to_owned()),
        ("cluster_slots_assigned", SLOT_COUNT.to_string()),
        ("cluster_slots_ok", slots_ok.to_string()),
        ("cluster_slots_pfail", "0".to_owned()),
        ("cluster_slots_fail", (SLOT_COUNT - slots_ok).to_string()),
        ("cluster_known_nodes", members.all.len().to_string()),
        ("cluster_size", serving.count().max(1).to_string()),
        ("cluster_current_epoch", layout.epoch.to_string()),
        ("cluster_my_epoch", layout.epoch.to_string()),
        ("total_cluster_links_buffer_limit_exceeded", "0".to_owned()),
    ];
    fields
        .iter()
        .map(|(name, value)| format!("{name}:{value}\r\n"))
        .collect()
}

/// A node's line in CLUSTER NODES, without the newline.
pub(super) fn line(member: &MemberInfo, layout: &ClusterLayout) -> String {
    let leads = layout.is_master(member);
    let mut flags = Vec::new();
    if member.is_own {
        flags.push("myself");
    }
    flags.push(if leads { "master" } else { "slave" });
    if member.is_lost {
        flags.push("fail");
    }
    let master = match layout.members.leader() {
        Some(leader) if !leads => leader.name.as_str(),
        _ => "-",
    };
    let host = hostname(member).map_or(String::new(), |name| format!(",{name}"));
    let mut line = format!(
        "{} {}:{}@{}{host} {} {master} 0 0 {} {}",
        member.name,
        member.host,
        member.port,
        member.bus_port,
        flags.join(","),
        layout.epoch,
        if member.is_lost {
            "disconnected"
        } else {
            "connected"
        },
    );
    for slots in layout.slots_of(member) {
        line.push(' ');
        line.push_str(&range(slots));
    }
    line
}

/// `5-9`, or `5` for a single slot.
fn range(slots: &RangeInclusive<u16>) -> String {
    match (slots.start(), slots.end()) {
        (first, last) if first == last => first.to_string(),
        (first, last) => format!("{first}-{last}"),
    }
}

/// The announced host name, or else the host if it is not an IP address.
fn hostname(member: &MemberInfo) -> Option<&str> {
    if !member.hostname.is_empty() {
        return Some(&member.hostname);
    }
    let is_address = member.host.is_empty() || member.host.parse::<IpAddr>().is_ok();
    (!is_address).then_some(member.host.as_str())
}

/// CLUSTER SLOTS
pub(super) fn slots(layout: &ClusterLayout, out: &mut Writer<'_>) {
    out.array(layout.ranges.len());
    for (slots, master) in &layout.ranges {
        let master = layout
            .members
            .all
            .iter()
            .filter(|member| member.store == *master);
        let nodes: Vec<_> = master.chain(layout.stand_ins()).collect();
        out.array(2 + nodes.len());
        ends(slots, out);
        for member in nodes {
            slot_node(member, layout, out);
        }
    }
}

fn slot_node(member: &MemberInfo, layout: &ClusterLayout, out: &mut Writer<'_>) {
    out.array(4);
    out.bulk_or_null(layout.members.endpoint(member));
    out.integer(member.port.into());
    out.bulk(member.name.as_bytes());
    // The endpoints of the other types.
    let preferred = layout.members.endpoint_type;
    out.map_of(|map| {
        if preferred != EndpointType::Ip {
            map.text("ip", &member.host);
        }
        if preferred != EndpointType::Hostname && !member.hostname.is_empty() {
            map.text("hostname", &member.hostname);
        }
    });
}

fn ends(slots: &RangeInclusive<u16>, out: &mut Writer<'_>) {
    out.integer((*slots.start()).into());
    out.integer((*slots.end()).into());
}

/// CLUSTER SHARDS
pub(super) fn shards(layout: &ClusterLayout, out: &mut Writer<'_>) {
    let shards = layout.shards();
    out.array(shards.len());
    for members in shards {
        let ranges: Vec<_> = members
            .iter()
            .flat_map(|member| layout.slots_of(member))
            .collect();
        out.map(2);
        out.field("slots").array(2 * ranges.len());
        for slots in ranges {
            ends(slots, out);
        }
        out.field("nodes").array(members.len());
        for member in members {
            shard_node(member, layout, out);
        }
    }
}

fn shard_node(member: &MemberInfo, layout: &ClusterLayout, out: &mut Writer<'_>) {
    let endpoint = layout.members.endpoint(member);
    let is_master = layout.is_master(member);
    out.map_of(|map| {
        map.text("id", &member.name);
        for (name, port) in [("port", member.plain_port()), ("tls-port", member.tls_port)] {
            if port != 0 {
                map.number(name, port.into());
            }
        }
        map.text("ip", &member.host);
        map.text("endpoint", endpoint.unwrap_or_default());
        if let Some(name) = hostname(member) {
            map.text("hostname", name);
        }
        map.text("role", if is_master { "master" } else { "replica" });
        map.number("replication-offset", member.offset);
        map.text("health", if member.is_lost { "fail" } else { "online" });
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::cluster::layout::SlotMaster;
    use bytes::BytesMut;
    use node::services::members::Topology;
    use resp::Protocol;
    use storage::ids::StoreId;

    fn members() -> Topology {
        let member = |id: u64, host: &str| MemberInfo {
            store: StoreId(id),
            name: format!("{id:040x}"),
            host: host.to_owned(),
            hostname: String::new(),
            port: 7000,
            tls_port: 0,
            bus_port: 17000,
            is_own: id == 2,
            is_lost: id == 3,
            offset: id,
        };
        Topology {
            all: vec![member(1, "10.0.0.1"), member(2, "node-b"), member(3, "::3")],
            leader: Some(StoreId(1)),
            term: 5,
            endpoint_type: EndpointType::Ip,
        }
    }

    #[test]
    fn lines_of_nodes() {
        let layout = ClusterLayout::of_one_region(members());
        let lines: Vec<String> = layout
            .members
            .all
            .iter()
            .map(|member| line(member, &layout))
            .collect();
        let name = |id: u64| format!("{id:040x}");
        assert_eq!(
            lines,
            [
                format!(
                    "{} 10.0.0.1:7000@17000 master - 0 0 5 connected 0-16383",
                    name(1)
                ),
                format!(
                    "{} node-b:7000@17000,node-b myself,slave {} 0 0 5 connected",
                    name(2),
                    name(1)
                ),
                format!(
                    "{} ::3:7000@17000 slave,fail {} 0 0 5 disconnected",
                    name(3),
                    name(1)
                ),
            ]
        );
    }

    #[test]
    fn a_region_without_a_leader_leaves_no_hole() {
        let mut layout = ClusterLayout::of_one_region(members());
        let leaders = [
            (0..=9, Some(1)),
            (10..=99, Some(1)),
            (100..=100, None),
            (101..=16383, Some(1)),
        ];
        layout.divide(
            leaders
                .into_iter()
                .map(|(slots, leader)| (slots, leader.map(StoreId).map(SlotMaster::Leader))),
            StoreId(2),
        );
        let ends = [
            " master - 0 0 5 connected 0-99 101-16383",
            " myself,master - 0 0 5 connected 100",
            " master,fail - 0 0 5 disconnected",
        ];
        for (member, end) in layout.members.all.iter().zip(ends) {
            assert!(line(member, &layout).ends_with(end), "{end}");
        }
        assert!(info(&layout).starts_with("cluster_state:ok"));
        assert!(info(&layout).contains("cluster_slots_fail:1\r\n"));
    }

    #[test]
    fn a_lost_node_serves_no_slot() {
        let mut reply = BytesMut::new();
        slots(
            &ClusterLayout::of_one_region(members()),
            &mut Writer::new(&mut reply, Protocol::Resp2),
        );
        let text = String::from_utf8(reply.to_vec()).expect("text");
        assert!(text.starts_with("*1\r\n*4\r\n:0\r\n:16383\r\n*4\r\n$8\r\n10.0.0.1\r\n:7000\r\n"));
        assert!(text.contains("node-b") && !text.contains("::3"), "{text}");
    }

    #[test]
    fn without_a_leader_nothing_is_served() {
        let layout = ClusterLayout::of_one_region(Topology {
            leader: None,
            ..members()
        });
        let mut reply = BytesMut::new();
        slots(&layout, &mut Writer::new(&mut reply, Protocol::Resp2));
        assert_eq!(&reply[..], b"*0\r\n");
        assert!(
            info(&layout).starts_with("cluster_state:fail\r\ncluster_slots_assigned:16384\r\n")
        );
    }
}
