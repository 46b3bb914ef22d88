//! The index from [labels](crate::types::relations) to the keys of one database.
//!
//! It changes together with a key's record, and covers cold keys too. So it is complete at every entry, and the same on all replicas.
//! Checkpoints write a system record for each labelled key, so a start reads only those, and no data.
//!
//! | name | value |
//! |---|---|
//! | `x` db:u8 digest of the key | the database's `flushed_at` as varint, kind:u8, the key's length as varint, the key, its labels |
//!
//! A flush deletes no record. It raises `flushed_at`, and compactions drop the records that have a lower one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use hashbrown::HashTable;
use storage::ids::{ALL_DB_COUNT, DB_COUNT, DbIndex, LogIndex};
use storage::{Error, Result, keys};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::blessed::BLESSED;
use crate::dataset::Dataset;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{PhysicalDb, put_varint, take_varint};
use crate::types::relations::Relations;
use crate::types::{KeyHasher, Kind};

/// The first byte of the name of a record.
pub(crate) const LABELS: u8 = b'x';

/// The memory of a key besides its name and labels, of its place in a label's set, and of such a set.
const KEY_BYTES: usize = 96;
const MEMBER_BYTES: usize = 18;
const SET_BYTES: usize = 150;

/// A database, some of its keys, and the mean memory of one in the index.
type Sample = (DbIndex, Vec<Box<[u8]>>, u64);

/// A key with its labels.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LabelledKey {
    key: Box<[u8]>,
    labels: Box<[u8]>,
    at: Position,
    kind: u8,
}

impl LabelledKey {
    fn bytes(&self) -> usize {
        KEY_BYTES + self.key.len() + self.labels.len()
    }

    fn each_hash(&self, visit: &mut dyn FnMut(u64)) {
        if let Some(relations) = Kind::from_code(self.kind).and_then(Relations::of) {
            (relations.each_label)(&self.labels, &mut |name, value| visit(hash_of(name, value)));
        }
    }
}

fn hash_of(name: &[u8], value: &[u8]) -> u64 {
    xxh3_64_with_seed(value, xxh3_64(name))
}

/// The table uses both ends of a hash.
fn table_hash(at: Position) -> u64 {
    u64::from(at.hash) << 32 | u64::from(at.hash)
}

#[derive(Default)]
pub(crate) struct LabelIndex {
    keys: HashTable<Arc<LabelledKey>>,
    /// By the hash of a label's name and value. No set is empty.
    sets: BTreeMap<u64, BTreeSet<Arc<LabelledKey>>>,
    /// The keys whose records are out of date.
    changed: BTreeSet<Box<[u8]>>,
    bytes: usize,
}

impl LabelIndex {
    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes + self.sets.len() * SET_BYTES
    }

    /// Notes that a key is gone, or has a value of a type without labels.
    #[inline]
    pub(crate) fn forget(&mut self, at: Position, key: &[u8]) {
        if !self.keys.is_empty() {
            self.remove(at, key);
        }
    }

    /// Notes that a key has a value with this header.
    pub(crate) fn note(&mut self, at: Position, key: &[u8], relations: &Relations, header: &[u8]) {
        let labels = (relations.labels)(header);
        if labels.is_empty() {
            self.forget(at, key);
        } else if self.find(at, key).is_none_or(|it| *it.labels != *labels) {
            self.remove(at, key);
            self.insert(at, key, relations.kind.code(), labels);
            self.changed.insert(key.into());
        }
    }

    pub(crate) fn find(&self, at: Position, key: &[u8]) -> Option<&Arc<LabelledKey>> {
        self.keys.find(table_hash(at), |it| *it.key == *key)
    }

    fn insert(&mut self, at: Position, key: &[u8], kind: u8, labels: &[u8]) {
        let (key, labels) = (key.into(), labels.into());
        self.add(Arc::new(LabelledKey {
            key,
            labels,
            at,
            kind,
        }));
    }

    /// Adds a key that the index does not have.
    pub(crate) fn add(&mut self, new: Arc<LabelledKey>) {
        self.bytes += new.bytes();
        new.each_hash(&mut |hash| {
            self.bytes += MEMBER_BYTES;
            self.sets.entry(hash).or_default().insert(Arc::clone(&new));
        });
        self.keys
            .insert_unique(table_hash(new.at), new, |it| table_hash(it.at));
    }

    #[inline(never)]
    fn remove(&mut self, at: Position, key: &[u8]) {
        let Ok(entry) = self.keys.find_entry(table_hash(at), |it| *it.key == *key) else {
            return;
        };
        let (old, _) = entry.remove();
        self.bytes -= old.bytes();
        old.each_hash(&mut |hash| {
            self.bytes -= MEMBER_BYTES;
            if self
                .sets
                .get_mut(&hash)
                .is_some_and(|set| set.remove(&old) && set.is_empty())
            {
                self.sets.remove(&hash);
            }
        });
        self.changed.insert(key.into());
        if self.keys.is_empty() {
            self.keys = HashTable::new();
        }
    }

    /// Gives `put` the records that have changed since the last call.
    pub(crate) fn take_changed(
        &mut self,
        hasher: &KeyHasher,
        (db, flushed_at): (PhysicalDb, LogIndex),
        put: &mut impl FnMut(&[u8], Option<Bytes>),
    ) {
        for key in std::mem::take(&mut self.changed) {
            let value = self.find(hasher.position(&key), &key).map(|it| {
                let mut head = Vec::new();
                put_varint(&mut head, flushed_at.get());
                head.push(it.kind);
                put_varint(&mut head, key.len() as u64);
                [&head[..], &key, &it.labels].concat().into()
            });
            put(&[&[LABELS, db.0][..], &hasher.digest(&key)].concat(), value);
        }
    }
}

/// The database of a record of the index or of a blessed key, and its last flush at that time. `None` for any other record.
pub(crate) fn written_after(key: &[u8], mut value: &[u8]) -> Option<(PhysicalDb, LogIndex)> {
    match *keys::name_of_system_record(key)? {
        [LABELS | BLESSED, db, ..] if db < ALL_DB_COUNT => {
            Some((PhysicalDb(db), LogIndex(take_varint(&mut value)?)))
        }
        _ => None,
    }
}

impl Dataset {
    /// Reads the indexes of all databases. The other system records must be loaded.
    pub(crate) fn load_labels(&mut self) -> Result<()> {
        let [start, end] = [LABELS, LABELS + 1].map(|it| keys::system_record(self.region, &[it]));
        let engine = Arc::clone(&self.engine);
        for record in engine.scan(&start, &end) {
            let (key, value) = record?;
            let loaded = self.load_labelled_key(&key, &value);
            loaded.ok_or_else(|| Error::corrupt("labels", format!("key {key:02x?}")))?;
        }
        Ok(())
    }

    fn load_labelled_key(&mut self, engine_key: &[u8], mut value: &[u8]) -> Option<()> {
        let database = self.databases.of_mut(written_after(engine_key, value)?.0);
        if take_varint(&mut value)? >= database.flushed_at.get() {
            let (kind, len) = (*value.split_off_first()?, take_varint(&mut value)?);
            let (key, labels) = value.split_at_checked(usize::try_from(len).ok()?)?;
            database
                .labels
                .insert(self.hasher.position(key), key, kind, labels);
        }
        Some(())
    }

    /// The memory of the indexes of labels. It counts with that of the search indexes, because it cannot go to the disk either.
    pub fn label_bytes(&self) -> u64 {
        self.databases
            .iter()
            .map(|it| it.labels.memory_bytes() as u64)
            .sum()
    }

    /// Whether `key` has labels.
    pub fn has_labels(&self, db: DbIndex, key: &[u8]) -> bool {
        self.database(self.physical(db))
            .labels
            .find(self.hasher.position(key), key)
            .is_some()
    }

    /// For eviction: up to `count` keys of the largest index.
    pub fn sample_labelled(&self, count: usize, random: u64) -> Option<Sample> {
        let all = (0..DB_COUNT)
            .map(DbIndex)
            .map(|db| (db, &self.database(self.physical(db)).labels));
        let (db, index) = all.max_by_key(|(_, index)| index.memory_bytes())?;
        let (len, buckets) = (index.keys.len(), index.keys.num_buckets());
        let first = (random as usize).checked_rem(buckets)?;
        let found = (first..buckets)
            .chain(0..first)
            .filter_map(|at| index.keys.get_bucket(at));
        let keys = found.take(count).map(|it| it.key.clone()).collect();
        Some((db, keys, index.memory_bytes().checked_div(len)? as u64))
    }

    fn labelled_set(
        &self,
        db: DbIndex,
        name: &[u8],
        value: &[u8],
    ) -> Option<&BTreeSet<Arc<LabelledKey>>> {
        self.database(self.physical(db))
            .labels
            .sets
            .get(&hash_of(name, value))
    }

    /// How many keys [`Self::labelled`] visits.
    pub fn count_labelled(&self, db: DbIndex, name: &[u8], value: &[u8]) -> usize {
        self.labelled_set(db, name, value).map_or(0, BTreeSet::len)
    }

    /// The Region's keys that have a label, in order, each with its encoded labels. Some may have expired, or have only a label with the
    /// same hash. In an entry, call [`Txn::settle_indexes`](crate::dataset::Txn::settle_indexes) first.
    pub fn labelled<'d>(
        &'d self,
        db: DbIndex,
        name: &[u8],
        value: &[u8],
    ) -> impl Iterator<Item = (&'d [u8], &'d [u8])> + use<'d> {
        let all = self.labelled_set(db, name, value).into_iter().flatten();
        all.filter(|it| self.owns(it.at.slot))
            .map(|it| (&*it.key, &*it.labels))
    }

    /// Like [`Self::labelled`], for the keys with any label. Their order differs between replicas.
    pub fn all_labelled(&self, db: DbIndex) -> impl Iterator<Item = (&[u8], &[u8])> {
        let all = self.database(self.physical(db)).labels.keys.iter();
        all.filter(|it| self.owns(it.at.slot))
            .map(|it| (&*it.key, &*it.labels))
    }
}
