//! The keys that a connection watches. `route::watch` begins a watch, and checks it at EXEC.

use keyspace::dataset;
use storage::ids::{LogIndex, RegionId, StoreId};
use storage::proto::command::WatchedKey;
use tokio::sync::oneshot;

/// A connection's WATCH: a watch in each Region that had any of the keys. It ends when it is dropped.
#[derive(Default)]
pub struct SessionWatch(pub Vec<RegionWatch>);

/// The watched keys of one Region.
pub enum RegionWatch {
    /// This node's replica watches the keys.
    Here(dataset::Watch),
    /// Another node's replica watches the keys.
    RemoteWatch(Box<RemoteWatch>),
}

/// A remote watch, in a Region that this node lacks.
pub struct RemoteWatch {
    /// The Region that had the keys.
    pub region: RegionId,
    /// The node that watches the keys.
    pub host: StoreId,
    /// The id of the watch on that node.
    pub id: u64,
    /// The keys, as they were when watched.
    pub keys: Vec<WatchedKey>,
    /// The Region's newest move when the first key was watched.
    pub last_commit: u64,
    /// The entry up to which the host has found the keys unchanged. `None` if one has changed, or the host has lost the watch.
    pub unchanged_up_to: Option<LogIndex>,
    /// Dropping this notifies the host.
    pub end: oneshot::Sender<()>,
}

impl SessionWatch {
    /// The keys, as they were when watched.
    pub fn keys(&self) -> impl Iterator<Item = WatchedKey> {
        self.0.iter().flat_map(RegionWatch::keys)
    }

    /// How many keys it watches.
    pub fn key_count(&self) -> usize {
        self.0.iter().map(RegionWatch::key_count).sum()
    }

    /// The memory that the watch takes on this node.
    pub fn memory_bytes(&self) -> usize {
        self.0.iter().map(RegionWatch::memory_bytes).sum()
    }
}

impl RegionWatch {
    /// The Region that had the keys.
    pub fn region(&self) -> RegionId {
        match self {
            Self::Here(watch) => watch.region(),
            Self::RemoteWatch(watch) => watch.region,
        }
    }

    /// The keys, as they were when watched.
    pub fn keys(&self) -> Vec<WatchedKey> {
        match self {
            Self::Here(watch) => watch.keys(),
            Self::RemoteWatch(watch) => watch.keys.clone(),
        }
    }

    /// The newest move of their Region when the first key was watched.
    pub fn last_commit(&self) -> u64 {
        match self {
            Self::Here(watch) => watch.last_commit,
            Self::RemoteWatch(watch) => watch.last_commit,
        }
    }

    fn key_count(&self) -> usize {
        match self {
            Self::Here(watch) => watch.key_count(),
            Self::RemoteWatch(watch) => watch.keys.len(),
        }
    }

    fn memory_bytes(&self) -> usize {
        match self {
            Self::Here(watch) => watch.memory_bytes(),
            Self::RemoteWatch(watch) => {
                let bytes = |watched: &WatchedKey| size_of::<WatchedKey>() + watched.key.len();
                watch.keys.iter().map(bytes).sum()
            }
        }
    }
}
