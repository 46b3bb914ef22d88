//! The other nodes: their ids, their addresses and the links to them. It changes with the membership.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use storage::ids::StoreId;
use tokio::time::Duration;
use tracing::info;

use crate::auth::{LinkPurpose, ProcessId};
use crate::control_link::ControlLink;
use crate::forward::ForwardLink;
use crate::link::{self, RemoteNode, TransportContext};
use crate::raft_link::RaftLink;

/// The links from this node to one other node.
#[derive(Clone)]
pub(crate) struct PeerLinks {
    pub(crate) remote: Arc<RemoteNode>,
    pub(crate) raft: Arc<RaftLink>,
    pub(crate) control: Arc<ControlLink>,
    pub(crate) forward: Arc<ForwardLink>,
}

/// The links, by node.
#[derive(Default)]
pub(crate) struct LinkDirectory {
    /// Ascending by node id. There are few, so they are searched linearly.
    links: ArcSwap<Vec<PeerLinks>>,
    /// Held while the links change.
    changing: Mutex<()>,
    /// Ids from here on were never given to a node, as far as this one knows.
    next_store: AtomicU64,
    /// A member has refused this node as a non-member, and no member has accepted it since.
    expelled: AtomicBool,
    /// This node was removed, and has ended its links.
    left: AtomicBool,
}

impl LinkDirectory {
    /// The links to a node.
    pub(crate) fn get(&self, store: StoreId) -> Option<PeerLinks> {
        self.with(store, PeerLinks::clone)
    }

    /// Uses the links to a node without cloning them.
    pub(crate) fn with<T>(&self, store: StoreId, call: impl FnOnce(&PeerLinks) -> T) -> Option<T> {
        let links = self.links.load();
        links.iter().find(|it| it.remote.store == store).map(call)
    }

    /// All links, ascending by node id.
    pub(crate) fn all(&self) -> Arc<Vec<PeerLinks>> {
        self.links.load_full()
    }

    /// Whether a node may connect: it is a member, or its id is too new for this node to know. Any other id belongs to a removed member.
    pub(crate) fn admits(&self, store: StoreId) -> bool {
        store.get() >= self.next_store.load(Ordering::Relaxed) || self.get(store).is_some()
    }

    /// The address of another live process of `store`, if there is one. Finding out takes up to `limit`, because the links to a process
    /// that has vanished still look open.
    pub(crate) async fn twin_of(
        &self,
        store: StoreId,
        process: ProcessId,
        limit: Duration,
    ) -> Option<String> {
        let remote = self.get(store)?.remote;
        if !remote.pulse.outlives(process, limit).await {
            return None;
        }
        if remote.is_at_configured_address() {
            return Some(remote.reached_at.lock().clone());
        }
        // That process is at an address that only it has announced. The process at the address that the members know has priority.
        remote.recheck();
        None
    }

    pub(crate) fn note_expulsion(&self, expelled: bool) {
        self.expelled.store(expelled, Ordering::Relaxed);
    }

    pub(crate) fn is_expelled(&self) -> bool {
        self.expelled.load(Ordering::Relaxed)
    }

    /// Ends all links, because this node was removed.
    pub(crate) fn leave(context: &Arc<TransportContext>) {
        context.directory.left.store(true, Ordering::Relaxed);
        Self::set(context, &[], StoreId(0));
        context.directory.note_expulsion(true);
    }

    /// Whether this node has left. It then closes every connection, but must not refuse the caller as a non-member. A member that executes
    /// the removal later than this node reconnects meanwhile, and would conclude that it was removed itself.
    pub(crate) fn has_left(&self) -> bool {
        self.left.load(Ordering::Relaxed)
    }

    /// Sets the other nodes. Links to new nodes begin, and links to unlisted nodes end.
    pub(crate) fn set(
        context: &Arc<TransportContext>,
        peers: &[(StoreId, String)],
        next_store: StoreId,
    ) {
        let directory = &context.directory;
        let changing = directory.changing.lock();
        let known = directory.all();
        let mut links: Vec<PeerLinks> = Vec::with_capacity(peers.len());
        for (store, addresses) in addresses_by_store(peers) {
            if store == context.identity.store_id {
                continue;
            }
            match known.iter().find(|links| links.remote.store == store) {
                Some(there) => {
                    there.remote.set_addresses(&addresses);
                    links.push(there.clone());
                }
                None => links.push(PeerLinks::start(context, store, addresses)),
            }
        }
        for gone in known.iter() {
            let store = gone.remote.store;
            if links.iter().all(|links| links.remote.store != store) {
                info!("node {store} is no longer a member: closing its links");
                gone.remote.remove();
            }
        }
        directory.links.store(Arc::new(links));
        // Do this last: until there is a link to a member, its id must count as new, so that it may connect.
        let next = next_store.get();
        directory.next_store.fetch_max(next, Ordering::Relaxed);
        drop(changing);
    }

    /// Records the address that a node has announced. The node may be unknown so far, or have moved.
    pub(crate) fn introduce(context: &Arc<TransportContext>, store: StoreId, address: &str) {
        let directory = &context.directory;
        if store == context.identity.store_id || !directory.admits(store) {
            return;
        }
        if let Some(links) = directory.get(store) {
            links.remote.add_address(address);
            return;
        }
        let changing = directory.changing.lock();
        let mut links = directory.all().to_vec();
        if links.iter().all(|links| links.remote.store != store) {
            links.push(PeerLinks::start(context, store, vec![address.to_owned()]));
            links.sort_by_key(|links| links.remote.store);
            directory.links.store(Arc::new(links));
        }
        drop(changing);
    }
}

/// The addresses of each node, in their order, without repetitions.
fn addresses_by_store(peers: &[(StoreId, String)]) -> BTreeMap<StoreId, Vec<String>> {
    let mut by_store: BTreeMap<StoreId, Vec<String>> = BTreeMap::new();
    for (store, address) in peers {
        let addresses = by_store.entry(*store).or_default();
        if !addresses.contains(address) {
            addresses.push(address.clone());
        }
    }
    by_store
}

impl PeerLinks {
    fn start(context: &Arc<TransportContext>, store: StoreId, addresses: Vec<String>) -> Self {
        let options = &context.options;
        let remote = Arc::new(RemoteNode::new(store, addresses));
        let raft = Arc::new(RaftLink::new(store, LinkPurpose::Raft, options));
        let forward = Arc::new(ForwardLink::new(store, options.clone()));
        context.tasks.spawn(link::keep(
            Arc::clone(context),
            Arc::clone(&remote),
            Arc::clone(&raft),
        ));
        context.tasks.spawn(link::keep(
            Arc::clone(context),
            Arc::clone(&remote),
            Arc::clone(&forward),
        ));
        Self {
            control: Arc::new(ControlLink::new(&remote, options)),
            remote,
            raft,
            forward,
        }
    }
}
