//! Clusters with `shard-replicas`, in which each Region is on some of the nodes.

mod backups;
mod clients;
mod health;
mod listeners;
mod maxdisk;
mod memory_only;
mod nodes;
mod observers;
mod recover;
mod weights;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use storage::shard::slot_of;
use tests::process::{Client, Cluster, Server, until};

use super::say;

const OPTIONS: [&str; 4] = ["--regions-per-node", "1", "--shard-replicas", "3"];

/// A sharded cluster whose Regions have three replicas.
struct Placed {
    /// By id.
    nodes: BTreeMap<u64, Server>,
    options: Vec<String>,
    dir: tempfile::TempDir,
    /// Keeps the directories of the initial members.
    _initial_members: Cluster,
}

/// A Region, as RAFT.SHARD STATUS tells it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Region {
    id: u64,
    leader: u64,
    nodes: Vec<u64>,
    slots: Vec<RangeInclusive<u16>>,
}

impl Placed {
    /// This many nodes, at rest.
    fn start(nodes: usize, more: &[&str]) -> Self {
        let placed = Self::unsharded(nodes, more);
        assert_eq!(say(&mut placed.client(1), "RAFT.SHARD ON"), "OK");
        placed.until_balanced();
        placed
    }

    /// This many nodes, before RAFT.SHARD ON.
    fn unsharded(nodes: usize, more: &[&str]) -> Self {
        let options = [&OPTIONS, more].concat();
        let mut initial_members = Cluster::start(&options);
        let mut placed = Self {
            nodes: (1..)
                .zip(std::mem::take(&mut initial_members.nodes))
                .collect(),
            options: options.iter().map(ToString::to_string).collect(),
            dir: tempfile::tempdir().expect("a directory"),
            _initial_members: initial_members,
        };
        for _ in 3..nodes {
            placed.join(&[]);
        }
        placed
    }

    /// Starts another node, and waits until it has joined the Root. Returns its id.
    fn join(&mut self, more: &[&str]) -> u64 {
        let (_, member) = self.nodes.first_key_value().expect("a node");
        let through = format!("127.0.0.1:{}", member.port());
        let mut options = vec![
            "--cluster-secret",
            "secret of the tests",
            "--join",
            &through,
        ];
        options.extend(
            self.options
                .iter()
                .map(String::as_str)
                .chain(more.iter().copied()),
        );
        let dir = tempfile::tempdir_in(&self.dir).expect("a directory").keep();
        let node = Server::start(&dir, &options);
        let mut client = node.client();
        client.wait_for_info("raft", "raft_role", "follower");
        let id = client.info_number("raft", "raft_node_id");
        self.nodes.insert(id, node);
        id
    }

    fn node(&mut self, id: u64) -> &mut Server {
        self.nodes.get_mut(&id).expect("a node")
    }

    fn client(&self, id: u64) -> Client {
        self.nodes[&id].client()
    }

    fn restart(&mut self, id: u64) {
        self.node(id).restart();
    }

    /// Removes a node through another one, and stops it.
    fn remove(&mut self, id: u64) {
        let node = self.nodes.remove(&id).expect("a node");
        let (_, other) = self.nodes.first_key_value().expect("a node");
        assert_eq!(
            say(&mut other.client(), &format!("RAFT.NODE REMOVE {id}")),
            "OK"
        );
        drop(node);
    }

    /// Waits until all nodes say that the cluster is at rest, with a Region for each node. Returns the Regions.
    fn until_balanced(&self) -> Vec<Region> {
        let mut clients: Vec<_> = self.nodes.values().map(Server::client).collect();
        until("the cluster is balanced", || {
            let is_balanced = clients
                .iter_mut()
                .all(|it| it.info("raft", "raft_sharding") == "balanced");
            let regions = regions(&mut clients[0]);
            let are_led = regions.iter().all(|region| region.leader > 0);
            (is_balanced && are_led && regions.len() == self.nodes.len()).then_some(regions)
        })
    }

    /// A node that lacks a Region, that Region, and the hash tag of one of its slots.
    fn remote(&self) -> (u64, Region, String) {
        let region = self.until_balanced().remove(0);
        let lacks = self.nodes.keys().find(|id| !region.nodes.contains(id));
        (
            *lacks.expect("more than three nodes"),
            region.clone(),
            region.tag(),
        )
    }
}

impl Region {
    /// The hash tag of one of its slots, in braces.
    fn tag(&self) -> String {
        let is_own = |tag: &String| {
            self.slots
                .iter()
                .any(|it| it.contains(&slot_of(tag.as_bytes()).get()))
        };
        (0..)
            .map(|number| format!("{{{number}}}"))
            .find(is_own)
            .expect("it has slots")
    }
}

fn status(client: &mut Client) -> String {
    say(client, "RAFT.SHARD STATUS")
}

/// The placed Regions.
fn regions(client: &mut Client) -> Vec<Region> {
    let numbers = |text: &str| -> Vec<u64> {
        text.split(|it: char| !it.is_ascii_digit())
            .filter_map(|it| it.parse().ok())
            .collect()
    };
    let (text, mut regions) = (status(client), BTreeMap::<u64, Region>::new());
    for line in text.lines() {
        let words: Vec<_> = line.split_whitespace().collect();
        if let (Some(Ok(id)), Some(leader)) = (words.first().map(|it| it.parse()), words.get(1)) {
            let range = |text: &str| {
                let ends = numbers(text);
                Some(*ends.first()? as u16..=*ends.last()? as u16)
            };
            let region = regions.entry(id).or_default();
            region.id = id;
            region.leader = leader.parse().unwrap_or(0);
            region.slots = words[6..]
                .iter()
                .flat_map(|it| it.split(','))
                .filter_map(range)
                .collect();
        } else if line.contains(" is on nodes ") {
            let ids = numbers(line);
            regions.entry(ids[0]).or_default().nodes = ids[1..].to_vec();
        }
    }
    regions
        .into_values()
        .filter(|region| !region.nodes.is_empty())
        .collect()
}
