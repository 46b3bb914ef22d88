//! Client-side caching (CLIENT TRACKING): clients cache the values that they read, and the server invalidates these copies.
//!
//! A client gets invalidations from the node that it is connected to. That node executes every entry, so it sees every change. It records
//! the keys that its own clients have read. This state is neither sent to other nodes nor saved on disk.
//!
//! | module | what it holds |
//! |---|---|
//! | [`copies`] | which client may have a copy of which key |
//! | [`audience`] | one client's options, and the delivery of its invalidations |
//!
//! # No copy stays stale
//!
//! Reading a key, recording the read and sending an invalidation all happen under the lock of the Region's memory, or in log order:
//!
//! - A client's reads run on this node's memory, after a ReadIndex round if the node is not the leader. They run and are recorded under the
//!   same shared lock.
//! - Some reads go through the log: after writes of the same pipeline, or in a transaction. They are recorded when their entry is executed
//!   here. So entries identify the client ([`storage::proto::command::Request::client`]).
//! - An invalidation is sent while its entry is executed. A client that tracks gets the replies to its own writes only then.
//!
//! Any key may have changed when a snapshot replaces the data or databases are swapped. So all copies of all clients are invalidated then.
//! A node that is cut off disconnects its tracking clients (`services::pubsub`).
//!
//! All Regions of a node report to one table. The commit of a move invalidates the copies of its slots. For a Region that this node lacks,
//! a read is recorded before it is sent, and a feed brings the changes (`services::feeds`).
//!
//! One case differs from Redis: a NOLOOP client that wrote a key itself still gets an invalidation when another client changes the key.

pub mod audience;
pub mod copies;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, ThreadId};

use keyspace::dataset::{Changed, Dataset};
use parking_lot::Mutex;
use smallvec::SmallVec;
use storage::shard::Slots;

use crate::config::Settings;
use audience::{Invalidation, TrackingListener};
use copies::TrackedKeys;

pub use audience::{Redirect, TrackingMode, TrackingOptions};

/// This node's tracking clients, and the keys that they cache.
#[derive(Debug, Default)]
pub struct Tracking {
    /// The number of tracking clients. It is nearly always zero, and then nothing else is checked.
    clients: AtomicUsize,
    /// See [`Self::has_unannounced`].
    has_unannounced: AtomicBool,
    state: Mutex<TrackingState>,
}

#[derive(Debug, Default)]
struct TrackingState {
    listeners: HashMap<u64, TrackingListener>,
    copies: TrackedKeys,
    /// The BCAST clients by prefix. They get invalidations for all keys with that prefix, read or not.
    prefixes: BTreeMap<Box<[u8]>, Vec<u64>>,
    /// The present request's changes, for BCAST clients. Keyed by the executing thread, because Regions run in parallel.
    unannounced: HashMap<ThreadId, Vec<Changed>>,
    output: crate::config::OutputLimits,
}

/// Figures for INFO.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// Clients that track.
    pub clients: usize,
    /// Keys of which clients may have copies.
    pub keys: usize,
    /// Copies that they may have.
    pub items: usize,
    /// Prefixes that any client tracks.
    pub prefixes: usize,
}

impl Tracking {
    /// Applies `tracking-table-max-keys` and `client-output-buffer-limit`.
    pub fn apply_settings(&self, settings: &Settings) {
        let state = &mut *self.state.lock();
        state.output = settings.client_output_buffer_limit;
        state.copies.limit(settings.tracking_table_max_keys);
        state.shrink();
    }

    /// Whether any client tracks.
    #[inline]
    pub fn is_any(&self) -> bool {
        self.clients.load(Ordering::Acquire) > 0
    }

    /// Turns tracking on for a client, with these options. New prefixes are added to its existing ones.
    pub fn begin(&self, client: u64, options: TrackingOptions) {
        let state = &mut *self.state.lock();
        for prefix in &options.prefixes {
            let clients = state.prefixes.entry(prefix.clone()).or_default();
            if !clients.contains(&client) {
                clients.push(client);
            }
        }
        match state.listeners.get_mut(&client) {
            Some(listener) => listener.change(options),
            None => {
                state
                    .listeners
                    .insert(client, TrackingListener::new(options));
                self.clients.fetch_add(1, Ordering::Release);
            }
        }
    }

    /// Turns tracking off for a client.
    pub fn end(&self, client: u64) {
        if !self.is_any() {
            return;
        }
        let state = &mut *self.state.lock();
        let Some(listener) = state.listeners.remove(&client) else {
            return;
        };
        for prefix in &listener.options.prefixes {
            if let Some(clients) = state.prefixes.get_mut(prefix) {
                clients.retain(|other| *other != client);
                if clients.is_empty() {
                    state.prefixes.remove(prefix);
                }
            }
        }
        if self.clients.fetch_sub(1, Ordering::Release) == 1 {
            state.copies.clear();
        }
    }

    /// A client's options, and whether the target of its redirection is gone. `None` if it does not track.
    pub fn options(&self, client: u64) -> Option<(TrackingOptions, bool)> {
        let state = self.state.lock();
        let listener = state.listeners.get(&client)?;
        Some((listener.options.clone(), listener.is_broken))
    }

    /// All clients that track.
    pub fn all(&self) -> Vec<u64> {
        match self.is_any() {
            true => self.state.lock().listeners.keys().copied().collect(),
            false => Vec::new(),
        }
    }

    /// Figures for INFO.
    pub fn figures(&self) -> Figures {
        let state = self.state.lock();
        Figures {
            clients: state.listeners.len(),
            keys: state.copies.keys(),
            items: state.copies.items(),
            prefixes: state.prefixes.len(),
        }
    }

    /// Call before an entry is executed. Makes the data set record changes if this node or another one needs them.
    #[inline]
    pub fn prepare(&self, dataset: &mut Dataset, is_wanted_elsewhere: bool) {
        let wanted = is_wanted_elsewhere || self.is_any();
        dataset.observers_mut().record_changes(wanted);
    }

    /// False if [`Self::announce`] has nothing to do.
    #[inline]
    pub fn has_unannounced(&self) -> bool {
        self.has_unannounced.load(Ordering::Relaxed)
    }

    /// Sends invalidations for the changes of one command, or of expiry. `writer` is the command's client; 0 if it is not known.
    pub fn changed(&self, changes: Vec<Changed>, writer: u64) {
        if changes.is_empty() {
            return;
        }
        let state = &mut *self.state.lock();
        for change in &changes {
            match change {
                Changed::Key(key) => state.forget_key(key, writer),
                Changed::Expired(key) => state.forget_key(key, 0),
                Changed::All => state.forget_all(),
                Changed::Slots(slots) => state.forget_slots(slots),
            }
        }
        if !state.prefixes.is_empty() {
            state
                .unannounced
                .entry(thread::current().id())
                .or_default()
                .extend(changes);
            self.has_unannounced.store(true, Ordering::Relaxed);
        }
    }

    /// Sends all changes of one request to the BCAST clients whose prefixes match.
    pub fn announce(&self, writer: u64) {
        let state = &mut *self.state.lock();
        let Some(changes) = state.unannounced.remove(&thread::current().id()) else {
            return;
        };
        self.has_unannounced
            .store(!state.unannounced.is_empty(), Ordering::Relaxed);
        for (prefix, clients) in &state.prefixes {
            let begins = |key: &&[u8]| key.starts_with(prefix);
            let expired = changes.iter().filter_map(|change| match change {
                Changed::Expired(key) => Some(&**key),
                Changed::Key(_) | Changed::All | Changed::Slots(_) => None,
            });
            let all = changes.iter().filter_map(|change| match change {
                Changed::Key(key) | Changed::Expired(key) => Some(&**key),
                Changed::All | Changed::Slots(_) => None,
            });
            let all = distinct(all.filter(begins));
            if all.is_empty() {
                continue;
            }
            let (mut to_all, mut to_writer) = (Invalidation::of(Some(&all)), None);
            let expired = distinct(expired.filter(begins));
            for client in clients {
                let Some(listener) = state.listeners.get_mut(client) else {
                    continue;
                };
                let forget = match listener.options.no_loop && *client == writer {
                    true => to_writer.get_or_insert_with(|| Invalidation::of(Some(&expired))),
                    false => &mut to_all,
                };
                listener.notify(forget, &state.output);
            }
        }
    }

    /// Invalidates everything after the data was replaced, because any key may have changed.
    pub fn replaced(&self) {
        if self.is_any() {
            self.state.lock().forget_all();
        }
    }

    /// Tells one client to forget these keys, or all. They were read where no change of them was watched.
    pub fn forget(&self, client: u64, keys: Option<&[&[u8]]>) {
        let state = &mut *self.state.lock();
        if let Some(listener) = state
            .listeners
            .get_mut(&client)
            .filter(|_| keys.is_none_or(|it| !it.is_empty()))
        {
            listener.notify(&mut Invalidation::of(keys), &state.output);
        }
    }

    /// Records that a client may cache these keys. Call it under the same lock as the read.
    pub fn has_read<'k>(&self, client: u64, keys: impl Iterator<Item = &'k [u8]>) {
        let state = &mut *self.state.lock();
        if state.listeners.contains_key(&client) {
            keys.for_each(|key| state.copies.add(key, client));
            state.shrink();
        }
    }
}

/// Each key once.
fn distinct<'k>(keys: impl Iterator<Item = &'k [u8]>) -> SmallVec<&'k [u8], 4> {
    let mut keys: SmallVec<&[u8], 4> = keys.collect();
    keys.sort_unstable();
    keys.dedup();
    keys
}

impl TrackingState {
    fn forget_key(&mut self, key: &[u8], writer: u64) {
        let Some(clients) = self.copies.take(key) else {
            return;
        };
        let keys = [key];
        let mut forget = Invalidation::of(Some(&keys));
        for client in clients {
            let Some(listener) = self.listeners.get_mut(&client) else {
                continue;
            };
            if listener.options.mode == TrackingMode::Prefixes {
                continue;
            }
            if listener.options.no_loop && client == writer {
                // The writer's copy is the value that it wrote. It stays tracked until another client writes.
                self.copies.add(key, client);
                continue;
            }
            listener.notify(&mut forget, &self.output);
        }
    }

    fn forget_slots(&mut self, slots: &Slots) {
        for key in self.copies.keys_in(slots) {
            self.forget_key(&key, 0);
        }
    }

    fn forget_all(&mut self) {
        self.copies.clear();
        let mut forget = Invalidation::of(None);
        for listener in self.listeners.values_mut() {
            listener.notify(&mut forget, &self.output);
        }
    }

    /// Invalidates random keys until the table is within its limit.
    fn shrink(&mut self) {
        while let Some(key) = self.copies.excess() {
            self.forget_key(&key, 0);
        }
    }
}

/// The client whose commands are executed, if it caches the keys that they read.
#[derive(Clone, Debug, Default)]
pub struct TrackingClient(Option<(Arc<Tracking>, u64)>);

impl TrackingClient {
    /// No client caches the reads.
    pub const NOBODY: Self = Self(None);

    /// A client that caches its reads.
    pub fn new(tracking: &Arc<Tracking>, client: u64) -> Self {
        Self(Some((Arc::clone(tracking), client)))
    }

    /// Whether a client caches the reads.
    #[inline]
    pub fn is_any(&self) -> bool {
        self.0.is_some()
    }

    /// Records that the client has read these keys.
    pub fn has_read<'k>(&self, keys: impl Iterator<Item = &'k [u8]>) {
        if let Some((tracking, client)) = &self.0 {
            tracking.has_read(*client, keys);
        }
    }
}

#[cfg(test)]
mod tests;
