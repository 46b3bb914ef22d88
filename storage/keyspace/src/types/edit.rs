//! The context for changing a collection: it supplies limits, the hash and the time, and receives the changed records.

use std::ops::Range;
use std::sync::Arc;

use super::hasher::KeyHasher;
use super::limits::Limits;
use super::{Large, RecordChanges};

/// Given to every method that changes a collection: thresholds, the hash of elements, time, and where changed records go.
pub struct Edit<'e> {
    limits: &'e Limits,
    hasher: &'e KeyHasher,
    now_ms: u64,
    expiry_ms: u64,
    records: &'e mut dyn Records,
    changed: bool,
    /// Whether [`Records::former`] may want records.
    saves_former: bool,
    discards: Vec<Discard>,
}

/// Tests the value of a record.
pub(crate) type ValueTest = Arc<dyn Fn(&[u8]) -> bool + Send + Sync>;

/// Records that a part deletes without holding them.
pub(crate) struct Discard {
    /// Their keys: hash and rest.
    pub(crate) keys: Range<Vec<u8>>,
    /// If it is set, only the records that pass it are deleted.
    pub(crate) only: Option<ValueTest>,
    /// About how many they are.
    pub(crate) records: usize,
}

/// Where the records of a large collection's elements go.
pub(crate) trait Records {
    /// The collection has no records yet, or only obsolete ones: a new incarnation begins.
    fn begin(&mut self);
    /// An element's record. Its engine key is the incarnation, `hash` (big endian), `rest`. With `is_new`, it certainly does not exist.
    fn put(&mut self, hash: u32, rest: &[u8], value: &[&[u8]], is_new: bool);
    /// Prefetches records: see [`Edit::warm`].
    fn warm(&self, _keys: &mut dyn Iterator<Item = (u32, &[u8])>) {}
    /// See [`Edit::overwrites`].
    fn overwrites(&mut self, _string: &[u8], _range: Range<usize>) {}
    /// Collects the former records for a savepoint or a snapshot, if nothing else has them. See [`Edit::save_former`].
    fn former(&mut self) -> Option<&mut RecordChanges> {
        None
    }
    /// As [`Self::put`], of bytes that are shared instead of copied: `rest` is empty.
    fn put_shared(&mut self, hash: u32, value: &Arc<Vec<u8>>);
    /// The element is gone.
    fn delete(&mut self, hash: u32, rest: &[u8]);
    /// A member's record, which is its score; `old` is its previous score. On disk the member is also indexed by score.
    fn put_score(&mut self, hash: u32, member: &[u8], score: f64, old: Option<f64>);
    /// The member, which had a score, is gone.
    fn delete_score(&mut self, hash: u32, member: &[u8], old: f64);
    /// Records when the element expires, in an additional record that is ordered by time.
    fn put_expiry(&mut self, at_ms: u64, hash: u32, rest: &[u8]);
    /// The element does not expire at that time any more.
    fn delete_expiry(&mut self, at_ms: u64, hash: u32, rest: &[u8]);
    /// The collection is flat again: all its records are obsolete.
    fn end(&mut self);
}

impl<'e> Edit<'e> {
    #[inline]
    pub(crate) fn new(
        limits: &'e Limits,
        hasher: &'e KeyHasher,
        now_ms: u64,
        records: &'e mut dyn Records,
    ) -> Self {
        Self {
            limits,
            hasher,
            now_ms,
            expiry_ms: now_ms,
            saves_former: records.former().is_some(),
            records,
            changed: false,
            discards: Vec::new(),
        }
    }

    /// The thresholds at which a flat collection becomes large.
    pub fn limits(&self) -> &'e Limits {
        self.limits
    }

    /// The keyed hash of an element, the same on all replicas.
    #[inline]
    pub fn hash(&self, element: &[u8]) -> u32 {
        self.hasher.hash(element)
    }

    /// The entry's time by the wall clock, for the ids of stream entries. See [`crate::dataset::Txn::unix_now_ms`].
    pub fn now_ms(&self) -> u64 {
        self.now_ms
    }

    /// The time by which fields expire. See [`crate::dataset::Txn::expiry_ms`].
    pub fn expiry_ms(&self) -> u64 {
        self.expiry_ms
    }

    pub(crate) fn with_expiry_ms(self, expiry_ms: u64) -> Self {
        Self { expiry_ms, ..self }
    }

    /// True when something changed.
    pub fn is_changed(&self) -> bool {
        self.changed
    }

    /// Records that the flat representation or the result of [`super::Large::meta`] has changed.
    pub(crate) fn changed(&mut self) {
        self.changed = true;
    }

    /// Announces that this range of a flat string is about to be overwritten or dropped. A savepoint keeps only those bytes.
    #[inline]
    pub(crate) fn overwrites(&mut self, string: &[u8], range: Range<usize>) {
        self.records.overwrites(string, range);
    }

    /// The former records that a savepoint has collected so far, if it needs any.
    #[inline]
    pub(crate) fn former(&mut self) -> Option<&mut RecordChanges> {
        self.saves_former.then(|| self.records.former()).flatten()
    }

    /// Call it before elements change. If a savepoint needs their present records, `write` must put those that exist, and delete those
    /// that do not. Scores, and elements that are put as new, are saved without a call.
    #[inline]
    pub(crate) fn save_former(&mut self, write: impl FnOnce(&mut Edit<'_>)) {
        let (limits, hasher, now_ms) = (self.limits, self.hasher, self.now_ms);
        if let Some(former) = self.former() {
            write(&mut Edit::new(limits, hasher, now_ms, former));
        }
    }

    /// Call it before a large structure is dropped, because the value becomes flat or is replaced.
    pub(crate) fn save_whole(&mut self, large: &impl Large) {
        self.save_former(|former| large.write_all(former));
        if let Some(former) = self.former() {
            former.is_whole = true;
        }
    }

    #[inline]
    fn save_score(&mut self, hash: u32, member: &[u8], old: Option<f64>) {
        if let Some(former) = self.former() {
            match old {
                Some(score) => former.put_score(hash, member, score, None),
                None => former.delete(hash, member),
            }
        }
    }

    /// The collection becomes large; call [`Self::put`] for every element next.
    pub(crate) fn begin(&mut self) {
        self.changed = true;
        self.records.begin();
    }

    /// The record of an element becomes `value`, its parts concatenated.
    #[inline]
    pub(crate) fn put(&mut self, hash: u32, rest: &[u8], value: &[&[u8]]) {
        self.put_element(hash, rest, value, false);
    }

    /// [`Self::put`] for elements that often come and go. If one `is_new`, and is deleted before the next checkpoint, it costs no record.
    #[inline]
    pub(crate) fn put_element(&mut self, hash: u32, rest: &[u8], value: &[&[u8]], is_new: bool) {
        self.changed = true;
        if is_new && let Some(former) = self.former() {
            former.delete(hash, rest);
        }
        self.records.put(hash, rest, value, is_new);
    }

    /// The record of an element becomes `value`, which must not change while others hold it.
    #[inline]
    pub(crate) fn put_shared(&mut self, hash: u32, value: &Arc<Vec<u8>>) {
        self.changed = true;
        self.records.put_shared(hash, value);
    }

    /// Prefetches the records that are about to be put with these hashes and rests.
    #[inline]
    pub(crate) fn warm<'k>(&self, mut keys: impl Iterator<Item = (u32, &'k [u8])>) {
        self.records.warm(&mut keys);
    }

    /// Deletes the record of an element.
    #[inline]
    pub(crate) fn delete(&mut self, hash: u32, rest: &[u8]) {
        self.changed = true;
        self.records.delete(hash, rest);
    }

    /// Deletes records that the part does not hold. The ranges of one edit must not overlap.
    pub(crate) fn discard(&mut self, discard: Discard) {
        self.changed = true;
        self.discards.push(discard);
    }

    /// The deletions that the caller must still carry out. Only a part has any.
    pub(crate) fn into_discards(self) -> Vec<Discard> {
        self.discards
    }

    /// The score of a member becomes `score`; it was `old`.
    #[inline]
    pub(crate) fn put_score(&mut self, hash: u32, member: &[u8], score: f64, old: Option<f64>) {
        self.changed = true;
        self.save_score(hash, member, old);
        self.records.put_score(hash, member, score, old);
    }

    /// Deletes a member that had the score `old`.
    #[inline]
    pub(crate) fn delete_score(&mut self, hash: u32, member: &[u8], old: f64) {
        self.changed = true;
        self.save_score(hash, member, Some(old));
        self.records.delete_score(hash, member, old);
    }

    /// Changes or removes the expiry of an element.
    #[inline]
    pub(crate) fn expire(&mut self, hash: u32, rest: &[u8], old: Option<u64>, new: Option<u64>) {
        if old == new {
            return;
        }
        if let Some(at_ms) = old {
            self.records.delete_expiry(at_ms, hash, rest);
        }
        if let Some(at_ms) = new {
            self.records.put_expiry(at_ms, hash, rest);
        }
    }

    /// The collection becomes flat: all its records are obsolete.
    pub(crate) fn end(&mut self) {
        self.changed = true;
        self.records.end();
    }
}

/// Keeps records as a disk would, for tests of types.
#[cfg(test)]
pub(crate) struct TestRecorder {
    hasher: KeyHasher,
    records: std::collections::BTreeMap<Vec<u8>, Vec<u8>>,
    /// When elements expire, with their hashes.
    pub(crate) expiries: std::collections::BTreeSet<(u64, u32, Vec<u8>)>,
}

#[cfg(test)]
impl TestRecorder {
    pub(crate) fn new() -> Self {
        Self {
            hasher: KeyHasher::new(&[9; 16]),
            records: std::collections::BTreeMap::new(),
            expiries: std::collections::BTreeSet::new(),
        }
    }

    /// Runs a change.
    pub(crate) fn edit<R>(
        &mut self,
        limits: &Limits,
        change: impl FnOnce(&mut Edit<'_>) -> R,
    ) -> R {
        self.edit_at(limits, 0, change)
    }

    /// Runs a change at a time.
    pub(crate) fn edit_at<R>(
        &mut self,
        limits: &Limits,
        now_ms: u64,
        change: impl FnOnce(&mut Edit<'_>) -> R,
    ) -> R {
        let hasher = self.hasher.clone();
        change(&mut Edit::new(limits, &hasher, now_ms, self))
    }

    /// The keyed hash of an element.
    pub(crate) fn hash(&self, element: &[u8]) -> u32 {
        self.hasher.hash(element)
    }

    /// What a load would read: keys without the incarnation, and values.
    pub(crate) fn records(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        let pairs = self.records.iter();
        pairs
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect()
    }

    /// Builds a structure from the records as they are.
    pub(crate) fn load<L: super::Large>(&self, meta: &[u8]) -> storage::Result<L> {
        let mut elements = self
            .records()
            .into_iter()
            .map(|(key, value)| Ok((key.into(), value.into())));
        L::load(meta, &mut elements)
    }
}

/// A collection that was loaded once, and from then on applies changed records.
#[cfg(test)]
pub(crate) struct Follower<L> {
    object: Option<L>,
    seen: std::collections::BTreeMap<Vec<u8>, Vec<u8>>,
}

#[cfg(test)]
impl<L: super::Large> Follower<L> {
    pub(crate) fn new() -> Self {
        Self {
            object: None,
            seen: std::collections::BTreeMap::new(),
        }
    }

    /// Applies the records that have changed since the last call, and some unchanged ones. The result must equal a full load.
    pub(crate) fn catch_up(&mut self, recorder: &TestRecorder, meta: &[u8]) -> &L {
        let loaded: L = recorder.load(meta).expect("sound");
        let before = std::mem::replace(&mut self.seen, recorder.records.clone());
        let Some(mut object) = self.object.take() else {
            return self.object.insert(loaded);
        };
        let gone = before.keys().rev();
        for key in gone.filter(|key| !self.seen.contains_key(*key)) {
            object.set_record(key, None).expect("sound");
        }
        for (nth, (key, value)) in self.seen.iter().enumerate() {
            if nth % 3 == 0 || before.get(key) != Some(value) {
                object.set_record(key, Some(value)).expect("sound");
            }
        }
        object.finish(meta).expect("sound");
        let mut own_meta = Vec::new();
        object.meta(&mut own_meta);
        assert_eq!(own_meta, meta);
        assert_eq!(object.digest(), loaded.digest());
        self.object.insert(object)
    }
}

#[cfg(test)]
impl Records for TestRecorder {
    fn begin(&mut self) {
        self.end();
    }

    fn put(&mut self, hash: u32, rest: &[u8], value: &[&[u8]], is_new: bool) {
        let key = [&hash.to_be_bytes()[..], rest].concat();
        let was = self.records.insert(key, value.concat());
        assert!(was.is_none() || !is_new, "a new element has no record");
    }

    fn put_shared(&mut self, hash: u32, value: &Arc<Vec<u8>>) {
        self.put(hash, &[], &[value], false);
    }

    fn delete(&mut self, hash: u32, rest: &[u8]) {
        let gone = self
            .records
            .remove(&[&hash.to_be_bytes()[..], rest].concat());
        assert!(gone.is_some(), "only what was put is deleted");
    }

    fn put_score(&mut self, hash: u32, member: &[u8], score: f64, old: Option<f64>) {
        let key = [&hash.to_be_bytes()[..], member].concat();
        let was = self.records.insert(key, score.to_le_bytes().to_vec());
        assert_eq!(
            was,
            old.map(|old| old.to_le_bytes().to_vec()),
            "the score before is known"
        );
    }

    fn delete_score(&mut self, hash: u32, member: &[u8], old: f64) {
        let was = self
            .records
            .remove(&[&hash.to_be_bytes()[..], member].concat());
        assert_eq!(
            was,
            Some(old.to_le_bytes().to_vec()),
            "the score before is known"
        );
    }

    fn put_expiry(&mut self, at_ms: u64, hash: u32, rest: &[u8]) {
        let is_new = self.expiries.insert((at_ms, hash, rest.to_vec()));
        assert!(is_new, "what is there is not put");
    }

    fn delete_expiry(&mut self, at_ms: u64, hash: u32, rest: &[u8]) {
        let was_there = self.expiries.remove(&(at_ms, hash, rest.to_vec()));
        assert!(was_there, "only what was put is deleted");
    }

    fn end(&mut self) {
        self.records.clear();
        self.expiries.clear();
    }
}
