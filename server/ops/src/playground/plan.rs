//! The ports and the arguments of each node.
//!
//! The first node gets each configured port, and the other nodes count up from it.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use base::acl::PasswordHash;
use base::config::Settings;
use base::config::peers::BUS_PORT_OFFSET;

use super::group::ProcessGroup;
use super::node::ChildNode;
use super::request::PlaygroundArgs;
use super::sites;
use crate::cluster::identity::random_hex;
use crate::temporary::TemporaryDirectory;

/// Where all nodes are reached.
pub(super) const HOST: &str = "127.0.0.1";

/// A container must listen here, or its published ports lead nowhere.
pub(super) const ALL_ADDRESSES: &str = "0.0.0.0";

/// The user of the status page and of the playground's own clients.
pub(super) const USER: &str = "playground";
const RULES: &str = "on +info +slowlog|stages +hotkeys|get +get +set ~playground:*";

const SECRET_FILE: &str = "cluster-secret";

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
    /// The initial members first, in the order of their ids.
    pub(super) ports: Vec<Ports>,
    /// The number of initial members.
    pub(super) per_site: usize,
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
        let nodes = request.nodes * (1 + u16::from(request.has_standby));
        let ports = (0..nodes).map(|at| Ports::of_node(at, settings));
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
            per_site: request.nodes.into(),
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

    /// The name of the site of the node at this index. `None` without a standby site.
    pub(super) fn site(&self, at: usize) -> Option<&'static str> {
        (self.ports.len() > self.per_site).then(|| sites::name(at, self.per_site))
    }

    /// The cluster secret, as a word for a shell.
    pub(super) fn secret_word(&self, folder: &Path) -> String {
        match self.has_secret {
            true => "YOUR-SECRET".to_owned(),
            false => format!("\"$(cat '{}')\"", folder.join(SECRET_FILE).display()),
        }
    }

    /// Writes the files that all nodes read, and adds the options that they share.
    pub(super) fn prepare(&mut self, folder: &TemporaryDirectory) -> anyhow::Result<()> {
        let hash = PasswordHash::of(self.password.as_bytes());
        let hash = format!("#{}", String::from_utf8_lossy(hash.as_bytes()));
        let common = &mut self.options;
        let words = ["--bind", self.bind, "--user", USER, &hash];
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
            add_file("--cluster-secret-file", SECRET_FILE, random_hex()?)?;
        }
        if self.sets_requirepass {
            add_file(
                "--include",
                "password.conf",
                format!("requirepass {}", self.password),
            )?;
        }
        Ok(())
    }

    /// Starts the node with this id at the index `at`, with an empty directory.
    pub(super) fn start_node(
        &self,
        (at, id): (usize, usize),
        folder: &TemporaryDirectory,
        group: &ProcessGroup,
    ) -> anyhow::Result<ChildNode> {
        let (ports, mut args) = (&self.ports[at], self.options.clone());
        let mut add = |option: &str, value: String| args.extend([option.into(), value.into()]);
        for (option, port) in ports.options() {
            add(option, port.to_string());
        }
        if id <= self.per_site {
            let peer = |(id, ports): (usize, &Ports)| {
                format!("{id}@{HOST}:{}@{}", ports.client, ports.bus)
            };
            let peers: Vec<_> = (1..=self.per_site).zip(&self.ports).map(peer).collect();
            add("--cluster-peers", peers.join(","));
            add("--node-id", id.to_string());
        } else {
            let other_site = &self.ports[(at + self.per_site) % self.ports.len()];
            add("--join", format!("{HOST}:{}", other_site.client));
        }
        if let Some(site) = self.site(at) {
            add("--site", site.to_owned());
        }
        if self.has_import && id > 1 {
            // The other nodes get the keys from the log.
            args.push("--import=".into());
        }
        args.extend(["--dir".into(), data_dir(folder, id).into()]);
        ChildNode::spawn(id, (ports.client, ports.metrics), &args, folder, group)
            .with_context(|| format!("cannot start node {id}"))
    }
}

pub(super) fn data_dir(folder: &TemporaryDirectory, id: usize) -> PathBuf {
    folder.path().join(format!("node-{id}"))
}
