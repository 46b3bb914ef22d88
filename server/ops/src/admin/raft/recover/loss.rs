//! Whether a placed Region has lost its majority, and what is left of it.

use std::time::Duration;

use futures_util::future::join_all;
use node::rpc::remote::get_replica_state;
use node::services::Shared;
use storage::ids::{RegionId, StoreId};
use storage::proto::remote::ReplicaState;
use storage::proto::shard::Empty;
use storage::shard::Shard;
use tokio::time::timeout;

/// The timeout for a replica to read the end of its log.
const TIMEOUT: Duration = Duration::from_secs(10);

/// A Region without a majority.
pub(super) struct LostRegion {
    pub(super) region: RegionId,
    /// The nodes that have a replica and do not answer.
    pub(super) silent: Vec<u64>,
    /// The replica with the newest log.
    pub(super) best: Option<(StoreId, ReplicaState)>,
}

impl LostRegion {
    /// Asks all replicas. The error says why there is nothing to recover.
    pub(super) async fn of(shared: &Shared, region: RegionId) -> Result<Self, String> {
        let root = shared.regions.root().shard();
        let placement = root.map().placement(region).ok_or_else(|| {
            match root.map().has(region) {
                true => format!("Region {region} is on every node, so it can only be recovered with the whole cluster. For that, send \
                    RAFT.RECOVER without arguments"),
                false => format!("there is no Region {region}, or it was recovered already. RAFT.SHARD STATUS lists the Regions"),
            }
        })?;
        let ask = async |store| (store, replica_state(shared, store, region).await);
        let (mut silent, mut replicas) = (Vec::new(), Vec::new());
        for (store, replica_state) in join_all(placement.stores().map(ask)).await {
            let replica = placement.replica_of(store).map(|replica| replica.id);
            match replica_state.filter(|it| Some(it.replica_id) == replica) {
                // A learner never forgets its last leader.
                Some(ReplicaState { leader, voters, .. })
                    if leader > 0 && voters.contains(&store.get()) =>
                {
                    return Err(format!(
                        "node {leader} leads Region {region}, so no majority is lost"
                    ));
                }
                Some(replica_state) => replicas.push((store, replica_state)),
                None if placement.taken().any(|it| it == store) && shared.store.reaches(store) => {
                    return Err(format!(
                        "node {store} runs, but its copy of Region {region} is not ready. Wait, and read its log. To recover \
                         without that copy, stop the node"
                    ));
                }
                None => silent.push(store.get()),
            }
        }
        silent.sort_unstable();
        let best = replicas
            .iter()
            .max_by_key(|(_, it)| (it.last_term, it.last_index))
            .cloned();
        let voters = best.as_ref().map_or(&[][..], |(_, it)| &it.voters);
        let answering = replicas
            .iter()
            .filter(|(it, _)| voters.contains(&it.get()))
            .count();
        if answering > voters.len() / 2 {
            return Err(format!(
                "{answering} of the {} voters of Region {region} answer, which is a majority: it elects a leader by itself",
                voters.len()
            ));
        }
        Ok(Self {
            region,
            silent,
            best,
        })
    }

    /// The shard state, as the best replica has it.
    pub(super) fn shard(&self) -> Shard {
        let state = self.best.as_ref().and_then(|(_, it)| it.state.clone());
        state.map_or_else(|| Shard::new(self.region), |it| Shard::of(self.region, it))
    }
}

async fn replica_state(shared: &Shared, store: StoreId, region: RegionId) -> Option<ReplicaState> {
    if store == shared.store.id {
        return shared.regions.get(region)?.replica_state().await;
    }
    let question = get_replica_state(region, Empty {});
    let asked = question.call(&shared.store, store);
    timeout(TIMEOUT, asked).await.ok()?.ok()
}
