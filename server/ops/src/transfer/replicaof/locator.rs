//! Finds the current master of a set of slots in a Redis Cluster. Every call blocks.
//!
//! The locator keeps polling while the link runs, because the stream does not show everything. A frozen master does not announce its
//! successor, and a slot that migrates away shows only as deletions.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use node::services::Shared;
use storage::proto::shard::{Address, Master};
use storage::proto::store::Primary;
use storage::shard::Slots;

use super::Stuck;
use super::entries::EntryProposer;
use super::nodes::{RedisNode, RedisNodes};
use super::source::PrimaryConnection;

/// The poll interval while the link runs.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Locator<'a> {
    shared: &'a Shared,
    slots: Slots,
    /// The nodes to ask, the last known master first.
    seeds: Vec<Address>,
    /// The node that has answered last.
    asked: Option<PrimaryConnection<'a>>,
}

impl<'a> Locator<'a> {
    pub(super) fn new(shared: &'a Shared, master: &Master, last: &Primary) -> Self {
        let root = shared.regions.root().shard();
        let others = root.map().masters().iter().flat_map(|it| &it.nodes);
        let mut locator = Self {
            shared,
            slots: Slots::of(&master.slots),
            seeds: Vec::new(),
            asked: None,
        };
        let last = Some(address_of(last)).filter(|it| !it.host.is_empty());
        locator.prefer(last.iter().chain(&master.nodes).chain(others));
        locator
    }

    /// Runs one connection to the current master, until it fails or the master changes.
    pub(super) fn run_link(
        &mut self,
        entries: &mut EntryProposer<'_>,
        is_wanted: &(dyn Fn() -> bool + Sync),
    ) -> anyhow::Result<!> {
        let located = self.locate();
        if located.as_ref().is_err_and(anyhow::Error::is::<Stuck>) {
            // Only the newest link may record a stop, so become that link.
            entries.connect()?;
        }
        let master = located?;
        (entries.primary.host, entries.primary.port) = (master.host.clone(), master.port);
        let has_ended = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let watcher = scope.spawn(|| self.watch(&master, &has_ended));
            let Err(error) = super::run_link(entries, &|| !watcher.is_finished() && is_wanted());
            has_ended.store(true, Ordering::Relaxed);
            watcher.thread().unpark();
            match watcher.join() {
                Ok(Some(objection)) if !error.is::<Stuck>() => Err(objection),
                _ => Err(error),
            }
        })
    }

    /// Polls until the link to `master` has ended, or must end. A silent source does not end it: the link has its own timeout.
    fn watch(&mut self, master: &Address, has_ended: &AtomicBool) -> Option<anyhow::Error> {
        loop {
            std::thread::park_timeout(WATCH_INTERVAL);
            if has_ended.load(Ordering::Relaxed) {
                return None;
            }
            match self.locate() {
                Ok(now) if now != *master => {
                    return Some(anyhow!("{} {} is the master now", now.host, now.port));
                }
                Err(error) if error.is::<Stuck>() => return Some(error),
                _ => {}
            }
        }
    }

    /// Finds the master. [`Stuck`] if its slots have changed.
    fn locate(&mut self) -> anyhow::Result<Address> {
        let (mut silent, mut first_error) = (Vec::new(), None);
        for seed in self.seeds.clone() {
            match self.master_by(&seed, &mut silent) {
                Ok(nodes) => {
                    nodes.own.check_slots(&self.slots).map_err(Stuck::at)?;
                    self.prefer(nodes.all().flat_map(RedisNode::addresses));
                    return Ok(nodes.own.address);
                }
                Err(error) => drop(first_error.get_or_insert(error)),
            }
        }
        Err(first_error.unwrap_or_else(|| anyhow!("no node of the source is known")))
    }

    /// Asks `seed` for the master of the first slot. Returns that master's CLUSTER NODES, if it confirms that it has the slot.
    fn master_by(
        &mut self,
        seed: &Address,
        silent: &mut Vec<Address>,
    ) -> anyhow::Result<RedisNodes> {
        let first = self
            .slots
            .iter()
            .next()
            .context("the master has no slots")?;
        let mut nodes = self.ask(seed, silent)?;
        if let Some(owner) = nodes.others.iter().find(|it| it.slots.has(first)) {
            let by_name = owner
                .by_name
                .as_ref()
                .and_then(|it| self.ask(it, silent).ok());
            nodes = match by_name.filter(|it| it.own.id == owner.id) {
                Some(nodes) => nodes,
                None => self.ask(&owner.address, silent)?,
            };
        }
        ensure!(
            nodes.own.slots.has(first),
            "no master of the source has slot {}",
            first.get()
        );
        Ok(nodes)
    }

    /// A node that fails is added to `silent`, and not waited for twice.
    fn ask(&mut self, address: &Address, silent: &mut Vec<Address>) -> anyhow::Result<RedisNodes> {
        ensure!(
            !silent.contains(address),
            "{} {} does not answer",
            address.host,
            address.port
        );
        let known = self.asked.take().filter(|it| it.address == *address);
        let source = known.unwrap_or_else(|| PrimaryConnection::of_cluster(self.shared, address));
        let nodes = self.asked.insert(source).nodes();
        nodes.inspect_err(|_| silent.push(address.clone()))
    }

    fn prefer<'s>(&mut self, seeds: impl Iterator<Item = &'s Address>) {
        self.seeds.clear();
        for seed in seeds {
            if !self.seeds.contains(seed) {
                self.seeds.push(seed.clone());
            }
        }
    }
}

/// The address to which a link last connected.
pub(super) fn address_of(primary: &Primary) -> Address {
    Address {
        host: primary.host.clone(),
        port: primary.port,
    }
}
