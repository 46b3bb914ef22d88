//! The machines of a cluster, with a supervisor that restarts their servers, and an operator.

use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use rustix::process::Signal;
use tests::process::{Client, Server, free_port, peer_list, until};

use super::{Options, files, supervise};
use crate::torture::shards;
use crate::torture::stage::{call, text};

/// The nodes, in the order of their lines in `cluster-peers`.
pub(super) struct Site {
    nodes: Vec<Server>,
    ports: Vec<u16>,
    secret: String,
    /// The directives of the mode.
    mode: Vec<&'static str>,
    is_sharded: bool,
    is_placed: bool,
    is_memory_only: bool,
}

/// The text of a reply. `None` for an error, or if there is no reply.
pub(super) fn ask(node: SocketAddr, command: &str) -> Option<String> {
    let reply = call(&mut Client::connect_to(node).ok()?, command).ok()?;
    Some(text(&reply).to_owned())
}

fn field(info: &str, name: &str) -> Option<String> {
    let mut lines = info.lines();
    lines.find_map(|line| Some(line.strip_prefix(name)?.strip_prefix(':')?.to_owned()))
}

impl Site {
    pub(super) fn start(dir: &Path, options: &Options) -> Self {
        let count = if options.placed { 5 } else { 3 };
        let mut mode: Vec<_> = shards::options(options.sharded, options.placed).collect();
        if options.memory_only {
            mode.extend(["--memory-only", "yes"]);
        }
        if options.sharded {
            mode.extend(["--sharding", "yes"]);
        }
        let mut site = Self {
            nodes: Vec::new(),
            ports: (0..count).map(|_| free_port()).collect(),
            secret: "the first secret of the torture".to_owned(),
            mode,
            is_sharded: options.sharded,
            is_placed: options.placed,
            is_memory_only: options.memory_only,
        };
        for place in 0..count {
            let data = dir.join(format!("node-{}", place + 1));
            site.nodes
                .push(site.launch_elsewhere(place, site.ports[place], &data));
        }
        site.wait_until_whole();
        // A node that is damaged before it has recorded the cluster's identity cannot repair itself.
        for node in &site.nodes {
            until("the node has recorded the identity", || {
                let members = std::fs::read_to_string(node.dir().join("members")).ok()?;
                (!members.contains("identity none")).then_some(())
            });
        }
        site
    }

    /// Starts a server with the configuration of the node at `place`, but with this port and directory.
    pub(super) fn launch_elsewhere(&self, place: usize, port: u16, dir: &Path) -> Server {
        let mut ports = self.ports.clone();
        ports[place] = port;
        let log = dir.with_extension("log").display().to_string();
        let (id, peers) = ((place + 1).to_string(), peer_list(&ports));
        let options = [
            ["--node-id", &id],
            ["--cluster-peers", &peers],
            ["--cluster-secret", &self.secret],
            ["--self-repair", "yes"],
            ["--enable-debug-command", "yes"],
            // So that the engines have several tables.
            ["--checkpoint-interval-ms", "500"],
            ["--logfile", &log],
        ];
        Server::start_under(
            port,
            dir,
            &[options.as_flattened(), &self.mode].concat(),
            &[],
        )
    }

    pub(super) fn count(&self) -> usize {
        self.ports.len()
    }

    pub(super) fn node(&mut self, place: usize) -> &mut Server {
        &mut self.nodes[place]
    }

    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        let address = |port: &u16| (Ipv4Addr::LOCALHOST, *port).into();
        self.ports.iter().map(address).collect()
    }

    fn other_than(&self, place: usize) -> SocketAddr {
        self.addresses()[(place + 1) % self.count()]
    }

    pub(super) fn id(&self, place: usize) -> String {
        until("a node tells its id", || {
            field(&ask(self.addresses()[place], "INFO raft")?, "raft_node_id")
        })
    }

    /// A snapshot of the volume of a running node.
    pub(super) fn copy_of(&self, place: usize) -> PathBuf {
        let node = &self.nodes[place];
        let copy = node.dir().with_file_name("copy");
        node.pause();
        files::copy(node.dir(), &copy);
        node.go_on();
        copy
    }

    /// Starts the node at `place` up to three times, and kills it in between.
    pub(super) fn restart_repeatedly(&mut self, place: usize, random: &mut ChaCha8Rng) {
        for _ in 0..random.random_range(1..=3) {
            self.nodes[place].kill();
            self.nodes[place].start_again();
            std::thread::sleep(Duration::from_millis(random.random_range(0..600)));
        }
    }

    pub(super) fn stop(&mut self, place: usize) {
        self.nodes[place].stop();
    }

    pub(super) fn stop_all(&mut self) {
        self.nodes.iter().for_each(|node| node.signal(Signal::TERM));
        for node in &mut self.nodes {
            assert!(node.wait().success());
        }
    }

    /// Starts all nodes, and the one at `place` repeatedly.
    pub(super) fn start_all(&mut self, place: usize, random: &mut ChaCha8Rng) {
        self.nodes.iter_mut().for_each(Server::start_again);
        self.restart_repeatedly(place, random);
    }

    /// Takes effect at each node's next start.
    pub(super) fn change_secret(&mut self, number: u64) {
        self.secret = format!("secret {number} of the torture");
        for node in &mut self.nodes {
            node.set_option("--cluster-secret", &self.secret);
        }
    }

    /// Gives stopped nodes new ports. Each node gets the new list at its next start.
    pub(super) fn move_nodes(&mut self, places: Range<usize>) {
        for place in places {
            self.ports[place] = free_port();
            self.nodes[place].move_to(self.ports[place]);
        }
        for node in &mut self.nodes {
            node.set_option("--cluster-peers", &peer_list(&self.ports));
        }
    }

    /// Removes the member that was at `place`.
    pub(super) fn remove(&mut self, id: &str, place: usize) {
        let other = self.other_than(place);
        until("the lost member is removed", || {
            self.nodes.iter_mut().for_each(supervise);
            ask(other, &format!("RAFT.NODE REMOVE {id}"));
            let info = ask(other, "INFO raft")?;
            (!info.contains(&format!(":node={id},address="))).then_some(())
        });
    }

    /// DBSIZE needs a leader in each Region, and without the node at `place` that leader has brought a majority up to date.
    pub(super) fn wait_until_others_have_everything(&self, place: usize) {
        until("the others serve", || ask(self.other_than(place), "DBSIZE"));
    }

    /// Restarts the servers that exit, until every node is a full member and serves.
    pub(super) fn wait_until_whole(&mut self) {
        let (addresses, count) = (self.addresses(), self.count());
        let is_memory_only = self.is_memory_only;
        let is_whole = |node: &SocketAddr| {
            let info = ask(*node, "INFO raft persistence")?;
            let number = |name| field(&info, name)?.parse::<usize>().ok();
            let has_keys = !is_memory_only || field(&info, "memory_only_keys")? == "memory";
            let is_member = number("raft_members")? == count
                && number("raft_voters")? + number("raft_observers")? == count;
            let knows_all = addresses
                .iter()
                .all(|it| info.contains(&format!("address={it},")));
            (has_keys && is_member && knows_all).then(|| ask(*node, "DBSIZE"))?
        };
        until("the cluster is whole", || {
            self.nodes.iter_mut().for_each(supervise);
            addresses
                .iter()
                .all(|node| is_whole(node).is_some())
                .then_some(())
        });
        if self.is_sharded {
            shards::wait_until_balanced(&addresses);
        }
    }

    pub(super) fn wait_for_equal_replicas(&self) {
        shards::wait_for_equal_replicas(&self.addresses(), self.is_placed);
    }

    /// Prepares the next cycle: allows another repair, and deletes the keys.
    pub(super) fn clean_up(&self) {
        for node in &self.nodes {
            files::remove(&node.dir().join("damaged"));
        }
        until("the keys are deleted", || {
            ask(self.addresses()[0], "FLUSHALL")
        });
    }
}
