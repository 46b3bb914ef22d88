//! Pauses and fences the source for RAFT.SWITCH: the primary, or all nodes of a Redis Cluster. Every call blocks.
//!
//! A cluster's replicas are fenced too, so no failover can promote a writable master. An earlier failover is detected afterwards: with
//! all fences closed, each node must still have its original role and slots.

use std::time::Duration;

use anyhow::{Context, bail, ensure};
use bytes::BytesMut;
use node::services::{Shared, link};
use storage::ids::{FIRST_REGION, RegionId};
use storage::proto::shard::Master;
use storage::proto::store::Primary;
use storage::shard::Slots;

use super::cluster;
use super::fence::{Fence, FenceState, ReplicaOfNobody, TooFewReplicas};
use super::locator::address_of;
use super::nodes::RedisNode;
use super::source::{PrimaryConnection, Refused, ReplicationInfo};

pub(super) struct Fences<'a> {
    primary: &'a Primary,
    fence: &'static dyn Fence,
    servers: Vec<Server<'a>>,
}

struct Server<'a> {
    source: PrimaryConnection<'a>,
    /// The Region that copies this server; `None` for a replica.
    region: Option<RegionId>,
    /// Its cluster has marked it as failed. If it does not answer, it is left out.
    has_failed: bool,
    may_be_paused: bool,
    may_be_fenced: bool,
}

impl<'a> Server<'a> {
    fn new(source: PrimaryConnection<'a>, region: Option<RegionId>, has_failed: bool) -> Self {
        Self {
            source,
            region,
            has_failed,
            may_be_paused: false,
            may_be_fenced: false,
        }
    }
}

impl<'a> Fences<'a> {
    /// Finds the servers of the source that the Root's record names. [`Self::check`] later determines a cluster's masters.
    pub(super) fn find(shared: &'a Shared, primary: &'a Primary) -> anyhow::Result<Self> {
        let mut servers = Vec::new();
        let fence: &dyn Fence = if primary.is_of_cluster() {
            let masters = link::masters(shared);
            let linked = masters.iter().map(|(_, link)| address_of(link));
            let first = masters.iter().flat_map(|(master, _)| master.nodes.clone());
            let listed = cluster::listed(shared, &linked.chain(first).collect::<Vec<_>>())?;
            servers.extend(listed.all().map(|node| {
                Server::new(
                    PrimaryConnection::of_node(shared, node),
                    None,
                    node.has_failed,
                )
            }));
            &TooFewReplicas
        } else {
            let source = PrimaryConnection::plain(shared, address_of(primary));
            servers.push(Server::new(source, Some(FIRST_REGION), false));
            &ReplicaOfNobody
        };
        Ok(Self {
            primary,
            fence,
            servers,
        })
    }

    /// Drops the failed nodes, unless they still answer.
    pub(super) fn leave_out_dead(&mut self) {
        self.servers
            .retain_mut(|it| !it.has_failed || it.source.nodes().is_ok());
    }

    /// Refuses a source that would get writes after the switch. For a cluster, `masters` lists the copied masters.
    pub(super) fn check(&mut self, masters: &[Master]) -> anyhow::Result<()> {
        if !self.primary.is_of_cluster() {
            return check_plain(&mut self.servers[0].source);
        }
        let regions = self.regions(masters)?;
        for (server, region) in self.servers.iter_mut().zip(regions) {
            server.region = region;
        }
        Ok(())
    }

    /// Refuses a source that is fenced already.
    pub(super) fn check_open(&mut self) -> anyhow::Result<()> {
        for Server { source, .. } in &mut self.servers {
            ensure!(
                self.fence.state(source)? == FenceState::Open,
                "an earlier switch has left {} read-only: {}, and try again",
                source.name,
                link::how_to_unfence(self.primary)
            );
        }
        Ok(())
    }

    /// The Region that copies each node of a cluster, based on the slots that each node reports for itself.
    fn regions(&mut self, masters: &[Master]) -> anyhow::Result<Vec<Option<RegionId>>> {
        let nodes = self.servers.iter_mut().map(|it| Ok(it.source.nodes()?.own));
        let nodes = nodes.collect::<anyhow::Result<Vec<_>>>()?;
        cluster::masters(&nodes)?;
        let mut regions = vec![None; nodes.len()];
        for master in masters {
            let slots = Slots::of(&master.slots);
            let has_one =
                |it: &RedisNode| slots.iter().next().is_some_and(|first| it.slots.has(first));
            let at = nodes
                .iter()
                .position(has_one)
                .context("a master is missing")?;
            nodes[at].check_slots(&slots)?;
            regions[at] = Some(RegionId(master.region));
        }
        Ok(regions)
    }

    /// Fails if a cluster's masters have changed since [`Self::check`].
    pub(super) fn check_again(&mut self, masters: &[Master]) -> anyhow::Result<()> {
        if self.primary.is_of_cluster() {
            let now = self.regions(masters)?;
            let is_same = self.servers.iter().map(|it| it.region).eq(now);
            ensure!(
                is_same,
                "the source has had a failover meanwhile. Try again"
            );
        }
        Ok(())
    }

    /// Each master's replication position, with its Region.
    pub(super) fn standings(&mut self) -> anyhow::Result<Vec<(RegionId, ReplicationInfo)>> {
        self.sources()
            .map(|(region, it)| Ok((region, it.standing()?)))
            .collect()
    }

    /// The connection to each master, with its Region.
    pub(super) fn sources(
        &mut self,
    ) -> impl Iterator<Item = (RegionId, &mut PrimaryConnection<'a>)> {
        let servers = self.servers.iter_mut();
        servers.filter_map(|it| Some((it.region?, &mut it.source)))
    }

    /// Commands that load the functions of all masters.
    pub(super) fn functions(&mut self) -> anyhow::Result<BytesMut> {
        cluster::functions(self.masters().map(|it| &mut it.source))
    }

    /// Pauses the writers for at most `length`.
    pub(super) fn pause(&mut self, length: Duration) -> anyhow::Result<()> {
        self.masters().try_for_each(|server| {
            let paused = server.source.pause(length);
            server.may_be_paused = may_have_effect(&paused);
            paused
        })
    }

    /// Lifts the pauses that [`Self::pause`] has begun.
    pub(super) fn unpause(&mut self) {
        for server in &mut self.servers {
            if std::mem::take(&mut server.may_be_paused)
                && let Err(error) = server.source.unpause()
            {
                tracing::warn!(
                    "RAFT.SWITCH: cannot unpause the source, so its clients wait until the pause times out: {error:#}"
                );
            }
        }
    }

    /// Fences all servers. On success, none of them accepts writes.
    pub(super) fn close(&mut self) -> anyhow::Result<()> {
        for server in &mut self.servers {
            let fenced = self.fence.close(&mut server.source);
            server.may_be_fenced = may_have_effect(&fenced);
            fenced?;
            let name = server.source.name.clone();
            match self.fence.state(&mut server.source)? {
                FenceState::Closed => {}
                FenceState::Open => bail!("somebody has made {name} writable again"),
                FenceState::Leaks(how) => bail!("{name} would still take writes {how}"),
            }
        }
        Ok(())
    }

    /// Whether [`Self::close`] may have had an effect.
    pub(super) fn may_be_closed(&self) -> bool {
        self.servers.iter().any(|it| it.may_be_fenced)
    }

    /// Lifts all fences, also those that another node has closed, while `is_allowed` returns true. A failing server does not stop the rest.
    pub(super) async fn open(
        &mut self,
        is_allowed: impl AsyncFn() -> anyhow::Result<bool>,
    ) -> anyhow::Result<bool> {
        let mut outcome = Ok(true);
        for server in &mut self.servers {
            let lifted = match self.fence.state(&mut server.source) {
                Ok(FenceState::Open) => Ok(()),
                // Connecting may have taken long, so the fence may belong to a later switch.
                Ok(_) if !is_allowed().await? => return Ok(false),
                Ok(_) => self.fence.open(&mut server.source),
                Err(_) if server.has_failed => {
                    let name = &server.source.name;
                    tracing::warn!(
                        "RAFT.SWITCH: {name} has failed, and may have been left read-only. If it returns, check its min-replicas-to-write"
                    );
                    Ok(())
                }
                Err(error) => Err(error),
            };
            outcome = lifted.and(outcome);
        }
        outcome
    }

    fn masters(&mut self) -> impl Iterator<Item = &mut Server<'a>> {
        self.servers.iter_mut().filter(|it| it.region.is_some())
    }
}

fn check_plain(source: &mut PrimaryConnection<'_>) -> anyhow::Result<()> {
    let sentinels = source.sentinels()?;
    ensure!(
        sentinels == 0,
        "{sentinels} Sentinels watch the primary, and would undo the switch. Send SENTINEL REMOVE to each of them first"
    );
    ensure!(
        !source.standing()?.is_replica,
        "the primary is itself a replica. Send REPLICAOF here with the address of its master, and try again"
    );
    Ok(())
}

fn may_have_effect(result: &anyhow::Result<()>) -> bool {
    !result.as_ref().is_err_and(anyhow::Error::is::<Refused>)
}
