//! What the Root's leader knows of the nodes for [`placement`](super::placement): whether they answer, and their zones.
//!
//! This state is only in memory. A new leader starts from scratch, so an election delays the replacement of an absent node.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use node::health::report::{Reports, Topic};
use node::services::Shared;
use storage::ids::StoreId;

use super::placement::{NodeHealth, NodeInfo, NodeInfos};

/// Between two rounds of reports. A zone may change at any time.
const ASK_INTERVAL: Duration = Duration::from_secs(5);
/// A node that is silent for this time is [`NodeHealth::LongAway`].
const LONG_AWAY: Duration = Duration::from_secs(30);

/// Tracks the zone of each node, and since when it has been silent.
#[derive(Default)]
pub(super) struct NodeWatcher {
    zones: BTreeMap<StoreId, String>,
    asked_at: Option<Instant>,
    silent_since: BTreeMap<StoreId, Instant>,
}

impl NodeWatcher {
    /// The current state of the nodes.
    pub(super) async fn check(&mut self, shared: &Shared) -> NodeInfos {
        let status = shared.regions.root().status();
        let mut joined = status.peers;
        joined.retain(|peer| peer.voter || peer.observer);
        let is_new = joined
            .iter()
            .any(|it| it.active && !self.zones.contains_key(&it.store));
        if is_new || self.asked_at.is_none_or(|at| at.elapsed() >= ASK_INTERVAL) {
            let reports = Reports::on(Topic::State, shared).await.answered;
            self.zones.extend(
                reports
                    .into_iter()
                    .map(|it| (StoreId(it.store_id), it.zone)),
            );
            self.asked_at = Some(Instant::now());
        }
        self.zones
            .retain(|store, _| joined.binary_search_by_key(store, |it| it.store).is_ok());
        let limit = Duration::from_secs(shared.store.config.load().shard_replace_after_seconds);
        let (mut nodes, before) = (NodeInfos::new(), std::mem::take(&mut self.silent_since));
        for peer in joined {
            let zone = self.zones.get(&peer.store).cloned();
            let mut health = NodeHealth::Up;
            if !peer.active || zone.is_none() {
                let since = before
                    .get(&peer.store)
                    .copied()
                    .unwrap_or_else(Instant::now);
                self.silent_since.insert(peer.store, since);
                health = match since.elapsed() {
                    silence if silence >= limit => NodeHealth::Lost,
                    silence if silence >= LONG_AWAY => NodeHealth::LongAway,
                    _ => NodeHealth::Away,
                };
            }
            nodes.insert(
                peer.store,
                NodeInfo {
                    zone: zone.unwrap_or_default(),
                    health,
                    is_standby: status.members.is_standby(peer.store),
                },
            );
        }
        nodes
    }
}
