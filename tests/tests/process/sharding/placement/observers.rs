//! Clusters with more nodes than `root-voters`.

use tests::process::{Client, Load, free_port, until};

use super::super::say;
use super::{Placed, status};
use crate::metrics::ask;

/// Five nodes, of which three vote.
fn start(more: &[&str]) -> Placed {
    let cluster = Placed::start(5, &[&["--root-voters", "3"], more].concat());
    until_voters(&mut cluster.client(1), |voters| voters.len() == 3);
    cluster
}

/// The members of the Root that vote, or else those that do not.
fn members(client: &mut Client, vote: bool) -> Vec<u64> {
    let end = format!("voter={}", u8::from(vote));
    let id = |line: &str| {
        let (_, rest) = line.strip_prefix("raft_member")?.split_once(":node=")?;
        rest.split(',').next()?.parse().ok()
    };
    let info = say(client, "INFO raft");
    let lines = info.lines().filter(|it| it.ends_with(&end));
    lines.filter_map(id).collect()
}

fn until_voters(client: &mut Client, are_right: impl Fn(&[u64]) -> bool) -> Vec<u64> {
    until("the right nodes vote", || {
        Some(members(client, true)).filter(|voters| are_right(voters))
    })
}

fn observer(cluster: &Placed) -> u64 {
    members(&mut cluster.client(1), false)[0]
}

#[test]
fn an_observer_is_a_full_node() {
    let mut cluster = start(&[]);
    let (id, port) = (observer(&cluster), free_port());
    cluster.node(id).kill();
    cluster
        .node(id)
        .add_options(&["--metrics-port", &port.to_string()]);
    cluster.restart(id);
    until("it is ready", || ask(port, "/readyz").0.then_some(()));
    let mut client = cluster.client(id);
    let fields = ["raft_role", "raft_is_voting", "raft_observers"];
    assert_eq!(
        fields.map(|it| client.info("raft", it)),
        ["follower", "no", "2"]
    );
    let regions = cluster.until_balanced();
    assert_eq!(
        regions.iter().filter(|it| it.nodes.contains(&id)).count(),
        3
    );
    assert!(status(&mut client).contains("vote in the Root"));

    assert_eq!(say(&mut client, "ACL SETUSER app on >secret +get ~*"), "OK");
    assert_eq!(
        say(&mut client, "RAFT.CLUSTER SET shard-replace-after 900"),
        "OK"
    );
    for mut other in cluster.nodes.keys().map(|id| cluster.client(*id)) {
        assert_eq!(
            other.lines(&["CONFIG", "GET", "shard-replace-after"])[1],
            "900"
        );
        assert_eq!(say(&mut other, "AUTH app secret"), "OK");
    }
    assert_eq!(say(&mut client, "RAFT.TRANSFER_LEADER"), "OK");
}

#[test]
fn observers_take_the_votes_of_nodes_that_stay_away_or_are_removed() {
    let mut cluster = start(&["--shard-replace-after", "1"]);
    let observers = members(&mut cluster.client(1), false);
    let (voters, mut client) = (
        members(&mut cluster.client(1), true),
        cluster.client(observers[0]),
    );
    let load = Load::start(2, &[cluster.nodes[&observers[0]].port()], 7);
    load.wait_for(500);
    cluster.node(voters[0]).kill();
    until_voters(&mut client, |now| {
        now.len() == 3 && !now.contains(&voters[0])
    });
    cluster.restart(voters[0]);
    cluster.until_balanced();
    cluster.remove(voters[1]);
    until_voters(&mut client, |now| {
        now.len() == 3 && !now.contains(&voters[1])
    });
    load.wait_for(500);
    let verdict = load.stop(7);
    verdict.check_undisturbed();
    verdict.check(&mut client);
}

#[test]
fn an_observer_with_the_highest_priority_comes_to_lead() {
    let cluster = start(&[]);
    let id = observer(&cluster);
    let mut client = cluster.client(id);
    client.wait_for_info("raft", "raft_is_voting", "no");
    let refusal = say(&mut client, &format!("RAFT.TRANSFER_LEADER {id}"));
    assert!(refusal.contains("leader-priority"), "{refusal}");
    assert_eq!(say(&mut client, "CONFIG SET leader-priority 90"), "OK");
    client.wait_for_info("raft", "raft_role", "leader");
    until_voters(&mut client, |voters| voters.len() == 3);
}

#[test]
fn an_observer_serves_its_regions_while_the_root_has_no_majority() {
    let mut cluster = start(&[]);
    let (id, voters) = (observer(&cluster), members(&mut cluster.client(1), true));
    let (mut client, regions) = (cluster.client(id), cluster.until_balanced());
    let region = regions.iter().find(|it| it.nodes.contains(&id));
    let region = region.expect("it has Regions");
    let kept = region.nodes.iter().find(|it| **it != id);
    for voter in voters.iter().filter(|it| Some(*it) != kept) {
        cluster.node(*voter).kill();
    }
    client.wait_for_info("raft", "raft_leader_id", "0");
    assert_eq!(say(&mut client, &format!("INCR {}", region.tag())), "1");
}

/// It would get the replicas of the former node, and vote in their Regions without their logs.
#[test]
fn an_empty_node_does_not_get_the_id_of_an_observer_that_a_new_leader_has_not_heard() {
    let mut cluster = start(&[]);
    let id = observer(&cluster);
    let mut client = cluster.client(members(&mut cluster.client(1), true)[0]);
    cluster.node(id).kill();
    assert_eq!(say(&mut client, "RAFT.TRANSFER_LEADER"), "OK");
    let add = format!("RAFT.NODE ADD 0 127.0.0.1:{}", cluster.node(id).port());
    let reply = say(&mut client, &add);
    assert!(reply.contains(&format!("RAFT.NODE REMOVE {id}")), "{reply}");
}

#[test]
fn without_sharding_all_nodes_vote_again_including_one_that_was_down() {
    let mut cluster = start(&[]);
    let id = observer(&cluster);
    let voter = members(&mut cluster.client(1), true)[0];
    let mut client = cluster.client(voter);
    cluster.node(id).kill();
    assert_eq!(say(&mut client, "RAFT.SHARD OFF"), "OK");
    client.wait_for_info("raft", "raft_sharding", "off");
    cluster.restart(id);
    until_voters(&mut client, |voters| voters.len() == 5);
}
