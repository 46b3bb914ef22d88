//! The tracking table: which clients may have cached which keys.

use indexmap::IndexMap;
use smallvec::SmallVec;
use storage::random;
use storage::shard::{Slots, slot_of};

/// Ids of clients; nearly always one.
pub type ClientIds = SmallVec<u64, 1>;

/// The clients by key name alone, as in Redis: a key of that name in another database counts too.
#[derive(Debug, Default)]
pub struct TrackedKeys {
    by_key: IndexMap<Box<[u8]>, ClientIds>,
    items: usize,
    /// `tracking-table-max-keys`; 0: no limit.
    most_keys: u64,
    random: u64,
}

impl TrackedKeys {
    /// Sets how many keys may be remembered; 0: no limit. See [`Self::excess`].
    pub fn limit(&mut self, most_keys: u64) {
        self.most_keys = most_keys;
    }

    /// Records that a client may have cached a key.
    pub fn add(&mut self, key: &[u8], client: u64) {
        let clients = match self.by_key.get_mut(key) {
            Some(clients) => clients,
            None => self.by_key.entry(key.into()).or_default(),
        };
        if !clients.contains(&client) {
            clients.push(client);
            self.items += 1;
        }
    }

    /// Forgets a key, and returns the clients that may have cached it.
    pub fn take(&mut self, key: &[u8]) -> Option<ClientIds> {
        let clients = self.by_key.swap_remove(key)?;
        self.items -= clients.len();
        Some(clients)
    }

    /// The keys of these slots.
    pub fn keys_in(&self, slots: &Slots) -> Vec<Box<[u8]>> {
        self.by_key
            .keys()
            .filter(|key| slots.has(slot_of(key)))
            .cloned()
            .collect()
    }

    /// One of the keys, chosen at random, if there are too many.
    pub fn excess(&mut self) -> Option<Box<[u8]>> {
        let keys = self.by_key.len();
        if self.most_keys == 0 || keys as u64 <= self.most_keys {
            return None;
        }
        let at = random::next(&mut self.random) as usize % keys;
        self.by_key.get_index(at).map(|(key, _)| key.clone())
    }

    /// Forgets everything.
    pub fn clear(&mut self) {
        self.by_key = IndexMap::new();
        self.items = 0;
    }

    /// The number of keys in the table.
    pub fn keys(&self) -> usize {
        self.by_key.len()
    }

    /// The number of pairs of key and client.
    pub fn items(&self) -> usize {
        self.items
    }
}
