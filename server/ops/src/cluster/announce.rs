//! Announces this node's configured address when the cluster knows a different one, as after a restart at a new address. While there is no
//! leader, the node sends its address to every member.
//!
//! The address for clients is announced in the same way, once all members can store it.

use std::sync::Arc;
use std::time::Duration;

use node::services::Shared;
use os::beat;
use storage::ids::FIRST_REGION;
use storage::proto::command::{MemberAction, MemberStep, MembershipChange, RaftMessage, Request};
use storage::proto::store::StoreAddress;

use super::identity::root_peer;

/// Time between two checks.
const INTERVAL: Duration = Duration::from_secs(1);

/// Checks the address periodically, because the leader may be unreachable and a change may be lost.
pub async fn keep_address(shared: &Arc<Shared>) -> ! {
    loop {
        beat::next(INTERVAL).await;
        if shared.regions.root().leader().is_none() {
            introduce(shared);
            continue;
        }
        if let Some(address) = unknown_address(shared) {
            tracing::info!(
                "announcing to the cluster that this node is at {}:{}",
                address.host,
                address.port
            );
            report(shared, address).await;
        }
    }
}

/// Sends this node's address to all members that it reaches. A leader may still use the old address, and a node that does not vote has no
/// other reason to send a message.
fn introduce(shared: &Shared) {
    let own = shared.store.config.load().advertised(shared.store.id);
    let (Some(transport), Some(own)) = (shared.store.transport(), own) else {
        return;
    };
    for link in transport.links() {
        let message = RaftMessage {
            region_id: FIRST_REGION.get(),
            from_peer: Some(root_peer(shared.store.id)),
            to_peer: Some(root_peer(link.store)),
            from_address: Some(own.clone()),
            ..RaftMessage::default()
        };
        transport.send(link.store, message);
    }
}

/// This node's address, if the cluster knows a different one. An address that is not needed yet is not announced.
fn unknown_address(shared: &Shared) -> Option<StoreAddress> {
    shared.store.transport()?;
    let (settings, root) = (shared.store.config.load(), shared.regions.root());
    let status = root.status();
    let known = status.members.get(shared.store.id)?;
    // A node that listens on all interfaces keeps the host that it had when it joined.
    let mut own = settings
        .advertised(shared.store.id)
        .unwrap_or_else(|| StoreAddress {
            store_id: shared.store.id.get(),
            host: known.host.clone(),
            port: settings.announced_port().into(),
            tls_port: settings.announced_tls_port().into(),
            bus_port: known.bus_port.into(),
            announced: None,
        });
    own.announced = settings
        .announced(&own.host)
        .filter(|_| !shared.regions.is_below_floor());
    let ports = [known.port, known.tls_port, known.bus_port].map(u32::from);
    let same = (&known.host, &known.announced) == (&own.host, &own.announced)
        && ports == [own.port, own.tls_port, own.bus_port];
    (!same && !known.host.is_empty()).then_some(own)
}

/// Proposes the address. The next check shows whether that worked.
async fn report(shared: &Arc<Shared>, address: StoreAddress) {
    let request = membership_request(MemberAction::SetAddress, address);
    let leader = shared.regions.root().leader();
    if let Err(failure) = shared.regions.propose_at(leader, request).await {
        tracing::debug!("cannot announce this node's address: {failure:?}");
    }
}

/// The request for one change of the Root's members.
pub(crate) fn membership_request(action: MemberAction, address: StoreAddress) -> Request {
    let step = MemberStep {
        action: action.into(),
        store: Some(address),
        replica_id: 0,
    };
    Request {
        membership: Some(Box::new(MembershipChange {
            steps: vec![step],
            ..MembershipChange::default()
        })),
        ..Request::default()
    }
}
