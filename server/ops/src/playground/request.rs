//! Parses `--playground`, `--chaos` and `--standby`, and refuses options that cannot go to all nodes.

use std::ffi::OsString;

use anyhow::{Context, bail, ensure};
use base::config::{Settings, directives};

use super::plan::{ALL_ADDRESSES, HOST};

const DEFAULT_NODES: u16 = 3;

/// More nodes are refused: each takes 100 MB of disk and a dozen threads.
const MAX_NODES: u16 = 15;

/// With fewer nodes or replicas, every kill would destroy the majority.
const LEAST_FOR_CHAOS: u16 = 3;

/// Directives that the playground refuses, and why.
const REFUSED: &[(&[&str], &str)] = &[
    (&["dir"], "keeps its data in a temporary folder in TMPDIR"),
    (
        &["logfile"],
        "writes the log of each node to its temporary folder",
    ),
    (&["pidfile"], "prints the process ids of its nodes"),
    (&["unixsocket"], "listens on TCP ports only"),
    (
        &["node-id", "cluster-peers", "join", "site"],
        "bootstraps a cluster of its own",
    ),
    (
        &[
            "cluster-announce-port",
            "cluster-announce-tls-port",
            "cluster-announce-bus-port",
        ],
        "announces the ports on which its nodes listen",
    ),
    (
        &["aclfile"],
        "adds a user of its own, and takes other users only from --user",
    ),
];

/// The parsed `--playground [NODES] [--chaos] [--standby]`.
#[derive(Debug)]
pub struct PlaygroundArgs {
    /// At each site.
    pub(super) nodes: u16,
    pub(super) has_chaos: bool,
    pub(super) has_standby: bool,
    has_bind: bool,
    /// The remaining options, which go to all nodes.
    pub(super) options: Vec<OsString>,
}

impl PlaygroundArgs {
    /// Removes the playground's options from the program's arguments, at any position. `None` if there are none.
    pub fn take(args: &mut Vec<OsString>) -> anyhow::Result<Option<Self>> {
        let nodes = take_option(args, "--playground");
        let has_chaos = take_flag(args, "--chaos", nodes.is_some())?;
        let has_standby = take_flag(args, "--standby", nodes.is_some())?;
        let Some(nodes) = nodes else {
            return Ok(None);
        };
        let nodes = nodes.map_or(Ok(DEFAULT_NODES), |text| {
            let nodes = text.parse().ok().filter(|it| (1..=MAX_NODES).contains(it));
            nodes.with_context(|| {
                format!("--playground: '{text}' is not a number of nodes: give 1 to {MAX_NODES}")
            })
        })?;
        let mut has_bind = false;
        for arg in args.iter().filter_map(|arg| arg.to_str()) {
            ensure!(
                arg != "-",
                "the playground reads no directives from standard input: use --include FILE"
            );
            let name = arg
                .strip_prefix("--")
                .and_then(|it| it.split(['=', ' ']).next());
            let is = |other: &str| name.is_some_and(|name| name.eq_ignore_ascii_case(other));
            refuse(is)?;
            has_bind |= is("bind");
        }
        let mut options = args.clone();
        if options.first().is_some_and(is_value) {
            // CONFIG REWRITE of a node must not write into the user's file.
            options.insert(0, "--include".into());
        }
        Ok(Some(Self {
            nodes,
            has_chaos,
            has_standby,
            has_bind,
            options,
        }))
    }

    /// The address to listen on. It must include [`HOST`], where the nodes reach each other.
    pub(super) fn bind(&self, settings: &Settings) -> anyhow::Result<&'static str> {
        match settings.bind.join(" ").as_str() {
            _ if !self.has_bind && settings.bind == Settings::default().bind => Ok(HOST),
            HOST => Ok(HOST),
            ALL_ADDRESSES | "*" => Ok(ALL_ADDRESSES),
            _ => bail!(
                "the playground listens on {HOST} or on all addresses: leave out the directive bind, or give --bind {ALL_ADDRESSES}"
            ),
        }
    }

    /// Checks the settings that result from the remaining options and their files.
    pub(super) fn check(&self, settings: &Settings) -> anyhow::Result<()> {
        let defaults = Settings::default();
        refuse(|name| {
            directives::lookup(name)
                .is_some_and(|row| row.kind.get(settings) != row.kind.get(&defaults))
        })?;
        ensure!(
            settings.port != 0,
            "the playground needs a port without TLS: give --port a number above 0"
        );
        ensure!(
            settings.shard_replicas == 0 || settings.sharding,
            "--shard-replicas places the Regions of a sharded cluster: add --sharding yes"
        );
        ensure!(
            !self.has_standby || (2..=MAX_NODES / 2).contains(&self.nodes),
            "--standby starts this many nodes at each of two sites: give --playground 2 to {}",
            MAX_NODES / 2
        );
        if self.has_chaos {
            ensure!(
                self.nodes >= LEAST_FOR_CHAOS,
                "--chaos needs a majority that survives a kill: give --playground {LEAST_FOR_CHAOS} or more"
            );
            ensure!(
                !(1..LEAST_FOR_CHAOS.into()).contains(&settings.shard_replicas),
                "--chaos needs a majority that survives a kill: give --shard-replicas {LEAST_FOR_CHAOS} or more"
            );
        }
        Ok(())
    }
}

fn is_value(arg: &OsString) -> bool {
    !arg.as_encoded_bytes().starts_with(b"-")
}

/// Removes `name`, `name value` or `name=value`, and returns the value if there is one.
fn take_option(args: &mut Vec<OsString>, name: &str) -> Option<Option<String>> {
    let is_it = |arg: &OsString| arg.to_string_lossy().split('=').next() == Some(name);
    let at = args.iter().position(is_it)?;
    if let Some((_, value)) = args.remove(at).to_string_lossy().split_once('=') {
        return Some(Some(value.to_owned()));
    }
    let has_value = args.get(at).is_some_and(is_value);
    Some(has_value.then(|| args.remove(at).to_string_lossy().into_owned()))
}

/// Removes an option without a value, and returns whether it was there.
fn take_flag(args: &mut Vec<OsString>, name: &str, is_playground: bool) -> anyhow::Result<bool> {
    match take_option(args, name) {
        Some(_) if !is_playground => bail!("{name} works only in a playground: add --playground"),
        Some(Some(value)) => bail!(
            "{name} takes no value: remove '{value}'. The number of nodes follows --playground"
        ),
        flag => Ok(flag.is_some()),
    }
}

fn refuse(is_given: impl Fn(&str) -> bool) -> anyhow::Result<()> {
    for (names, reason) in REFUSED {
        if let Some(name) = names.iter().find(|name| is_given(name)) {
            bail!("the playground {reason}: leave out the directive {name}");
        }
    }
    Ok(())
}
