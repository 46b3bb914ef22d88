//! What the leader of a Region does for change streams: it runs a [`relay`] for each outbox that has records.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use node::region::Region;
use node::route::relay::relay;
use node::services::Shared;

/// Runs as long as the Region.
pub(super) async fn run(shared: &Shared, region: Arc<Region>) {
    let (mut undelivered, mut leaders) = (
        region.machine().undelivered_rules(),
        region.subscribe_leader(),
    );
    let (mut relays, mut running, source) = (FuturesUnordered::new(), BTreeSet::new(), region.id());
    loop {
        let rules = undelivered.borrow_and_update().clone();
        for rule in rules {
            if region.leads() && running.insert(rule) {
                relays.push(async move {
                    relay(&shared.regions, source, rule).await;
                    // A relay may end without waiting, for example while the Region is being removed.
                    tokio::task::yield_now().await;
                    rule
                });
            }
        }
        tokio::select! {
            Some(rule) = relays.next() => {
                running.remove(&rule);
            }
            Ok(()) = undelivered.changed() => {}
            Ok(()) = leaders.changed() => {}
        }
    }
}
