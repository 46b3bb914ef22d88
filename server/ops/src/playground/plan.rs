//! The ports and the arguments of each node.
//!
//! The first node gets each configured port, and the other nodes count up from it.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::TcpListener;

use anyhow::{Context, bail};
use base::acl::PasswordHash;
use base::config::Settings;
use base::config::peers::BUS_PORT_OFFSET;

use super::group::ProcessGroup;
use super::node::ChildNode;
use super::request::PlaygroundArgs;
use crate::cluster::identity::random_hex;
use crate::temporary::TemporaryDirectory;

/// Where all nodes are reached.
pub(super) const HOST: &str = "127.0.0.1";

/// A container must listen here, or its published ports lead nowhere.
pub(super) const ALL_ADDRESSES: &str = "0.0.0.0";

/// The user of the status page and of the playground's own clients.
pub(super) const USER: &str = "playground";
const RULES: &str = "on +info +slowlog|stages +hotkeys|get +get +set ~playground:*";

/// 80 bits, and the link still fits a line.
const PASSWORD_DIGITS: usize = 20;

/// The default distance from `port` to `metrics-port`. It is relative, so that a second playground needs only `--port`.
const METRICS_PORT_OFFSET: u16 = BUS_PORT_OFFSET + 100;

pub(super) struct Ports {
    pub(super) client: u16,
    bus: u16,
    pub(super) metrics: u16,
    /// 0 turns the port off, here and in `sentinel`.
    tls: u16,
    sentinel: u16,
}

impl Ports {
    /// `None` if a port would be above 65535.
    fn of_node(at: u16, settings: &Settings) -> Option<Self> {
        let given = |first: u16| match first {
            0 => Some(0),
            first => first.checked_add(at),
        };
        let client = given(settings.port)?;
        let given_or = |first, offset| match first {
            0 => client.checked_add(offset),
            first => given(first),
        };
        Some(Self {
            client,
            bus: given_or(settings.cluster_port, BUS_PORT_OFFSET)?,
            metrics: given_or(settings.metrics_port, METRICS_PORT_OFFSET)?,
            tls: given(settings.tls.port)?,
            sentinel: given(settings.sentinel_port)?,
        })
    }

    /// The ports that are in use, each with its option.
    fn options(&self) -> impl Iterator<Item = (&'static str, u16)> {
        let all = [
            ("--port", self.client),
            ("--cluster-port", self.bus),
            ("--metrics-port", self.metrics),
            ("--tls-port", self.tls),
            ("--sentinel-port", self.sentinel),
        ];
        all.into_iter().filter(|(_, port)| *port != 0)
    }
}

pub(super) struct PlaygroundPlan {
    /// In the order of the nodes' ids, which begin at 1.
    pub(super) ports: Vec<Ports>,
    /// The password of [`USER`].
    pub(super) password: String,
    /// Where the nodes and the link listen.
    pub(super) bind: &'static str,
    /// The user `default` gets the password too. Without one, protected mode would refuse the clients of a published port.
    sets_requirepass: bool,
    cli_options: String,
    options: Vec<OsString>,
    has_secret: bool,
    has_import: bool,
}

impl PlaygroundPlan {
    pub(super) fn new(request: &PlaygroundArgs, settings: &Settings) -> anyhow::Result<Self> {
        if request.nodes == 1 && settings.has_cluster_secret() {
            bail!(
                "a single node with a cluster secret would wait for RAFT.CLUSTER INIT: leave out the secret, or start more nodes"
            );
        }
        let ports = (0..request.nodes).map(|at| Ports::of_node(at, settings));
        let ports = ports.collect::<Option<_>>().with_context(|| {
            format!(
                "the nodes would need ports above 65535: give lower ones. They count up from each given port, and also use \
                 --port plus {BUS_PORT_OFFSET} and plus {METRICS_PORT_OFFSET}"
            )
        })?;
        let mut password = random_hex()?;
        password.truncate(PASSWORD_DIGITS);
        let bind = request.bind(settings)?;
        let is_open = settings.users.is_open(settings.requirepass.expose());
        let sets_requirepass = bind != HOST && is_open && settings.protected_mode;
        let mut cli_options = String::new();
        if settings.cluster_enabled {
            cli_options += " -c";
        }
        if sets_requirepass {
            cli_options += &format!(" -a {password}");
        } else if !is_open {
            cli_options += " --askpass";
        }
        Ok(Self {
            ports,
            password,
            bind,
            sets_requirepass,
            cli_options,
            options: request.options.clone(),
            has_secret: settings.has_cluster_secret(),
            has_import: !settings.import.is_empty(),
        })
    }

    /// The command that connects to the node at this index.
    pub(super) fn redis_cli(&self, at: usize) -> String {
        format!("redis-cli -p {}{}", self.ports[at].client, self.cli_options)
    }

    /// Whether a node will listen on the port.
    pub(super) fn uses(&self, port: u16) -> bool {
        self.ports
            .iter()
            .flat_map(Ports::options)
            .any(|(_, used)| used == port)
    }

    /// Fails if a node could not listen on one of its ports.
    pub(super) fn check_ports(&self) -> anyhow::Result<()> {
        let (bind, mut seen) = (self.bind, BTreeMap::new());
        for (id, ports) in (1..).zip(&self.ports) {
            for (option, port) in ports.options() {
                if let Some(other) = seen.insert(port, option) {
                    bail!(
                        "{other} and {option} both need port {port}, because the nodes count up from each: move them further apart"
                    );
                }
                if let Err(error) = TcpListener::bind((bind, port)) {
                    bail!(
                        "node {id} cannot listen on {bind}:{port}: {error}. Stop the program that uses the port, or give another \
                         {option}, with {} free in a row",
                        self.ports.len()
                    );
                }
            }
        }
        Ok(())
    }

    pub(super) fn start_nodes(
        &self,
        folder: &TemporaryDirectory,
        group: &ProcessGroup,
    ) -> anyhow::Result<Vec<ChildNode>> {
        let peer =
            |(id, ports): (usize, &Ports)| format!("{id}@{HOST}:{}@{}", ports.client, ports.bus);
        let peers: Vec<_> = (1..).zip(&self.ports).map(peer).collect();
        let hash = PasswordHash::of(self.password.as_bytes());
        let hash = format!("#{}", String::from_utf8_lossy(hash.as_bytes()));
        let mut common = self.options.clone();
        let words = [
            "--bind",
            self.bind,
            "--cluster-peers",
            &peers.join(","),
            "--user",
            USER,
            &hash,
        ];
        common.extend(
            words
                .into_iter()
                .chain(RULES.split(' '))
                .map(OsString::from),
        );
        let mut add_file = |option: &str, name: &str, text: String| {
            let file = folder.path().join(name);
            common.extend([option.into(), file.clone().into()]);
            std::fs::write(&file, text).with_context(|| format!("cannot write {}", file.display()))
        };
        if !self.has_secret && self.ports.len() > 1 {
            add_file("--cluster-secret-file", "cluster-secret", random_hex()?)?;
        }
        if self.sets_requirepass {
            add_file(
                "--include",
                "password.conf",
                format!("requirepass {}", self.password),
            )?;
        }
        let start = |(id, ports): (usize, &Ports)| {
            let mut args = common.clone();
            if self.has_import && id > 1 {
                // The other nodes get the keys from the log.
                args.push("--import=".into());
            }
            for (option, port) in ports.options() {
                args.extend([option.into(), port.to_string().into()]);
            }
            let dir = folder.path().join(format!("node-{id}"));
            args.extend([
                "--node-id".into(),
                id.to_string().into(),
                "--dir".into(),
                dir.into(),
            ]);
            ChildNode::spawn(id, (ports.client, ports.metrics), &args, folder, group)
                .with_context(|| format!("cannot start node {id}"))
        };
        (1..).zip(&self.ports).map(start).collect()
    }
}
