//! Surveys a Redis Cluster: each node is asked about itself. Every call blocks.

use anyhow::{Context, anyhow, ensure};
use bytes::BytesMut;
use node::services::Shared;
use storage::ids::SLOT_COUNT;
use storage::proto::shard::{Address, Master};
use storage::shard::Slots;

use super::functions::Functions;
use super::nodes::{RedisNode, RedisNodes};
use super::source::{PrimaryConnection, Refused};

pub(crate) use super::functions::replace as replace_functions;

/// The most nodes that are asked for another node's address. If none knows it, that node keeps the address at which it answered.
const MAX_WITNESSES: usize = 3;

#[derive(Debug, thiserror::Error)]
#[error("the server is not a node of a Redis Cluster")]
pub(crate) struct NoCluster;

/// The facts that REPLICAOF needs to begin.
pub(crate) struct ClusterSurvey {
    /// The masters in slot order, with no Regions assigned.
    pub(crate) masters: Vec<Master>,
    /// The commands for [`replace_functions`].
    pub(crate) functions: BytesMut,
}

/// Surveys the cluster of the node at `address`.
pub(crate) fn survey(shared: &Shared, address: Address) -> anyhow::Result<ClusterSurvey> {
    let listed = with_own_address(shared, listed(shared, &[address])?);
    let mut sources = reach_masters(shared, &listed);
    let nodes = sources.iter_mut().map(|it| Ok(it.nodes()?.own));
    let nodes = nodes.collect::<anyhow::Result<Vec<_>>>()?;
    let with_replicas = |master: &RedisNode| {
        let replicas = listed
            .all()
            .filter(|it| it.master.as_ref() == Some(&master.id));
        let all = std::iter::once(master).chain(replicas);
        Master {
            region: 0,
            slots: master.slots.ranges(),
            nodes: all.flat_map(RedisNode::addresses).cloned().collect(),
        }
    };
    Ok(ClusterSurvey {
        masters: masters(&nodes)?.into_iter().map(with_replicas).collect(),
        functions: functions(&mut sources)?,
    })
}

/// The addresses at which [`survey`] finds the masters, in slot order.
pub(crate) fn addresses_of_masters(shared: &Shared, listed: RedisNodes) -> Vec<Address> {
    let sources = reach_masters(shared, &with_own_address(shared, listed)).into_iter();
    sources.map(|it| it.address).collect()
}

/// One [`PrimaryConnection`] for each master, in slot order.
fn reach_masters<'a>(shared: &'a Shared, listed: &RedisNodes) -> Vec<PrimaryConnection<'a>> {
    let mut masters: Vec<_> = listed.all().filter(|it| !it.slots.is_empty()).collect();
    masters.sort_by_key(|it| it.slots.iter().next());
    masters
        .iter()
        .map(|it| PrimaryConnection::of_node(shared, it))
        .collect()
}

/// Asks the other nodes for the address of the answering node. The operator may have named a load balancer, which leads to any node.
fn with_own_address(shared: &Shared, mut listed: RedisNodes) -> RedisNodes {
    let witnesses = listed.others.iter().filter(|it| !it.has_failed);
    let found = witnesses.take(MAX_WITNESSES).find_map(|witness| {
        let others = PrimaryConnection::of_node(shared, witness)
            .nodes()
            .ok()?
            .others;
        others.into_iter().find(|it| it.id == listed.own.id)
    });
    if let Some(found) = found {
        (listed.own.address, listed.own.by_name) = (found.address, found.by_name);
    }
    listed
}

/// CLUSTER NODES from the first of `seeds` that answers.
pub(super) fn listed(shared: &Shared, seeds: &[Address]) -> anyhow::Result<RedisNodes> {
    let mut listed = Err(anyhow!("no node of the source is known"));
    for seed in seeds {
        listed = listed.or_else(|_| PrimaryConnection::of_cluster(shared, seed).nodes());
    }
    listed.map_err(|error| match error.downcast_ref::<Refused>() {
        Some(refused) if refused.is_of_plain_server() => anyhow!(NoCluster),
        _ => error,
    })
}

/// The nodes that have slots, in slot order. Fails unless each slot has exactly one master, and no slot is migrating.
pub(super) fn masters(nodes: &[RedisNode]) -> anyhow::Result<Vec<&RedisNode>> {
    let (mut masters, mut all) = (Vec::new(), Slots::default());
    for node in nodes {
        node.check_slots(&node.slots)
            .context("wait until the resharding has finished")?;
        node.slots
            .ranges()
            .into_iter()
            .for_each(|it| all.insert(it));
        masters.extend(node.slots.iter().next().map(|first| (first, node)));
    }
    let claimed: usize = nodes.iter().map(|it| it.slots.len()).sum();
    ensure!(
        [all.len(), claimed] == [usize::from(SLOT_COUNT); 2],
        "the masters of the source have {claimed} slots, and {} different ones, instead of {SLOT_COUNT}. Try again when \
         redis-cli --cluster check finds no fault",
        all.len()
    );
    masters.sort_unstable_by_key(|(first, _)| *first);
    Ok(masters.into_iter().map(|(_, node)| node).collect())
}

/// Commands that load the functions of all these masters.
pub(super) fn functions<'a, 's: 'a>(
    masters: impl IntoIterator<Item = &'a mut PrimaryConnection<'s>>,
) -> anyhow::Result<BytesMut> {
    let mut functions = Functions::default();
    for master in masters {
        for library in master.libraries()? {
            functions.add(&library)?;
        }
    }
    functions.merged()
}
