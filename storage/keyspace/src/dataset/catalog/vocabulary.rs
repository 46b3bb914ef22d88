//! The dictionaries of databases, and the synonyms of their search indexes. Both are named lists of words.
//!
//! They go wherever the definitions of indexes go. But they are far larger, so a change costs only its own words: each word has a system
//! record, and the Root keeps its recent changes for the other Regions. A Region that is further behind gets all words.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use storage::ids::{ALL_DB_COUNT, DB_COUNT, DbIndex};
use storage::proto::shard::{Catalog, WordChange};

use crate::dataset::Dataset;
use crate::dataset::format::record::PhysicalDb;

/// The first byte of the name of a word's system record.
pub(crate) const WORD: u8 = b'v';

/// The memory of a word of a dictionary, of a synonym, and of a list, besides their bytes.
const WORD_BYTES: usize = 80;
const SYNONYM_BYTES: usize = 200;
const LIST_BYTES: usize = 500;

/// The memory of a change that waits for a checkpoint, besides the name of its record.
const CHANGE_BYTES: usize = 128;

/// The memory of the changes that the Root keeps. Older ones are forgotten.
const MOST_RECENT_BYTES: usize = 4 << 20;

/// The dictionaries of a database, or the groups of synonyms of an index. No list is empty.
#[derive(Clone, Default)]
pub struct WordLists {
    by_name: BTreeMap<Bytes, Arc<BTreeSet<Bytes>>>,
    groups: BTreeMap<Bytes, Vec<Bytes>>,
}

impl WordLists {
    /// The words of each list.
    pub fn by_name(&self) -> &BTreeMap<Bytes, Arc<BTreeSet<Bytes>>> {
        &self.by_name
    }

    /// Each synonym, with the sorted names of its groups. Empty for dictionaries.
    pub fn groups(&self) -> &BTreeMap<Bytes, Vec<Bytes>> {
        &self.groups
    }
}

/// The most memory that a change adds.
pub fn word_change_bytes(change: &WordChange) -> usize {
    LIST_BYTES
        + change
            .words
            .iter()
            .map(|it| word_bytes(change, it))
            .sum::<usize>()
}

/// The names count for each word, because its record repeats them.
fn word_bytes(change: &WordChange, word: &[u8]) -> usize {
    let own = change
        .index
        .as_ref()
        .map_or(WORD_BYTES, |it| SYNONYM_BYTES + it.len());
    own + change.list.len() + word.len()
}

/// All lists of a Region. Its databases are physical ones.
#[derive(Default)]
pub(crate) struct Vocabulary {
    /// By database and index.
    lists: BTreeMap<(u32, Option<Bytes>), Arc<WordLists>>,
    bytes: BTreeMap<u32, usize>,
    /// The records that differ from the last checkpoint, and whether they exist now.
    changed: BTreeMap<Vec<u8>, bool>,
    unsaved_bytes: usize,
    /// All changes after the catalog's version `recent_after`, each with its version and its logical database.
    recent: VecDeque<(u64, WordChange)>,
    recent_after: u64,
    recent_bytes: usize,
    /// After a savepoint: the opposite of each change since, with its physical database.
    undo: Option<Vec<WordChange>>,
}

impl Vocabulary {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.values().sum::<usize>() + self.recent_bytes
    }

    pub(crate) fn unsaved_bytes(&self) -> usize {
        self.unsaved_bytes
    }

    /// Makes the next changes undoable.
    pub(crate) fn set_savepoint(&mut self) {
        self.undo = Some(Vec::new());
    }

    /// Keeps the changes since the savepoint.
    pub(crate) fn release_savepoint(&mut self) {
        self.undo = None;
    }

    /// Undoes the changes since the savepoint.
    pub(crate) fn roll_back(&mut self) {
        for change in self.undo.take().unwrap_or_default().iter().rev() {
            self.apply(PhysicalDb(change.db as u8), change);
        }
    }

    /// Returns how many words were added or removed.
    fn apply(&mut self, db: PhysicalDb, change: &WordChange) -> usize {
        // Copies, so that no word keeps its whole entry in memory.
        let (db, name) = (u32::from(db.0), Bytes::copy_from_slice(&change.list));
        let owner = (db, change.index.as_deref().map(Bytes::copy_from_slice));
        let lists = Arc::make_mut(self.lists.entry(owner.clone()).or_default());
        let list = Arc::make_mut(lists.by_name.entry(name.clone()).or_default());
        let (before, bytes) = (list.len(), self.bytes.entry(db).or_default());
        for word in change.words.iter().map(|it| Bytes::copy_from_slice(it)) {
            if change.removes && list.remove(&word) {
                *bytes -= word_bytes(change, &word);
                if let Some(groups) = lists.groups.get_mut(&word) {
                    groups.retain(|it| *it != name);
                    if groups.is_empty() {
                        lists.groups.remove(&word);
                    }
                }
            } else if !change.removes && list.insert(word.clone()) {
                *bytes += word_bytes(change, &word);
                if change.index.is_some() {
                    let groups = lists.groups.entry(word.clone()).or_default();
                    groups.reserve_exact(1);
                    groups.insert(groups.partition_point(|it| *it < name), name.clone());
                }
            } else {
                continue;
            }
            let mut record = vec![WORD];
            let addition = WordChange {
                db,
                index: owner.1.clone(),
                list: name.clone(),
                words: vec![word],
                removes: false,
            };
            addition.encode_raw(&mut record);
            if let Some(undo) = &mut self.undo {
                let removes = !change.removes;
                undo.push(WordChange {
                    removes,
                    ..addition
                });
            }
            // A second change undoes the first.
            if self.changed.remove(&record).is_some() {
                self.unsaved_bytes -= CHANGE_BYTES + record.len();
            } else {
                self.unsaved_bytes += CHANGE_BYTES + record.len();
                self.changed.insert(record, !change.removes);
            }
        }
        let after = list.len();
        *bytes = *bytes + LIST_BYTES * after.min(1) - LIST_BYTES * before.min(1);
        if after == 0 {
            lists.by_name.remove(&name);
        }
        if lists.by_name.is_empty() {
            self.lists.remove(&owner);
        }
        after.abs_diff(before)
    }

    /// The changes that add all lists of a database, or only those of one index.
    fn all(&self, db: PhysicalDb, only: Option<&[u8]>) -> Vec<WordChange> {
        let db = u32::from(db.0);
        let owners = self.lists.range((db, None)..(db + 1, None));
        owners
            .filter(|((_, index), _)| only.is_none() || index.as_deref() == only)
            .flat_map(|((_, index), lists)| {
                lists.by_name.iter().map(move |(name, words)| WordChange {
                    db,
                    index: index.clone(),
                    list: name.clone(),
                    words: words.iter().cloned().collect(),
                    removes: false,
                })
            })
            .collect()
    }

    /// Removes [`Self::all`] of these, and returns them.
    fn take(&mut self, db: PhysicalDb, only: Option<&[u8]>) -> Vec<WordChange> {
        let mut taken = self.all(db, only);
        for change in &mut taken {
            change.removes = true;
            self.apply(db, change);
            change.removes = false;
        }
        taken
    }

    /// Exchanges the lists of two databases.
    pub(crate) fn swap(&mut self, a: PhysicalDb, b: PhysicalDb) {
        for (db, changes) in [(b, self.take(a, None)), (a, self.take(b, None))] {
            for change in &changes {
                self.apply(db, change);
            }
        }
    }

    /// Makes each Region get all words, unless it has this version of the catalog.
    pub(crate) fn forget_recent(&mut self, version: u64) {
        (self.recent, self.recent_after, self.recent_bytes) = (VecDeque::new(), version, 0);
    }

    /// The names of the records that have changed since the last call, and whether they exist.
    pub(crate) fn take_changed(&mut self) -> BTreeMap<Vec<u8>, bool> {
        self.unsaved_bytes = 0;
        std::mem::take(&mut self.changed)
    }

    /// Loads a record, given its name after [`WORD`].
    pub(crate) fn load(&mut self, name: &[u8]) -> Option<()> {
        let change = WordChange::decode(name).ok()?;
        let db = u8::try_from(change.db)
            .ok()
            .filter(|it| *it < ALL_DB_COUNT)?;
        self.apply(PhysicalDb(db), &change);
        self.take_changed();
        Some(())
    }
}

impl Dataset {
    /// The synonyms of the index with this name, or without one the dictionaries. A change copies them while a clone exists.
    pub fn word_lists(&self, db: DbIndex, index: Option<&Bytes>) -> Option<&Arc<WordLists>> {
        let owner = (self.physical(db).0.into(), index.cloned());
        self.catalog.vocabulary.lists.get(&owner)
    }

    /// The memory of the synonyms and dictionaries of a database. It is the same on all replicas.
    pub fn word_bytes(&self, db: DbIndex) -> usize {
        let bytes = self
            .catalog
            .vocabulary
            .bytes
            .get(&self.physical(db).0.into());
        bytes.copied().unwrap_or(0)
    }

    /// Returns how many words were added or removed.
    pub(crate) fn change_words(&mut self, db: DbIndex, mut change: WordChange) -> usize {
        let physical = self.physical(db);
        let count = self.catalog.vocabulary.apply(physical, &change);
        if count == 0 {
            return 0;
        }
        self.count_catalog_change(false);
        let (version, vocabulary) = (self.shard.catalog(), &mut self.catalog.vocabulary);
        if !self.shard.is_sharded() {
            vocabulary.forget_recent(version);
            return count;
        }
        change.db = db.get().into();
        vocabulary.recent_bytes += word_change_bytes(&change);
        vocabulary.recent.push_back((version, change));
        while vocabulary.recent_bytes > MOST_RECENT_BYTES
            && let Some((version, oldest)) = vocabulary.recent.pop_front()
        {
            vocabulary.recent_after = version;
            vocabulary.recent_bytes -= word_change_bytes(&oldest);
        }
        count
    }

    /// Removes all lists of a database, or only those of one index.
    pub(crate) fn remove_words(&mut self, db: PhysicalDb, only: Option<&[u8]>) {
        if !self.catalog.vocabulary.take(db, only).is_empty() {
            self.count_catalog_change(false);
            self.catalog.vocabulary.forget_recent(self.shard.catalog());
        }
    }

    /// The changes for a copy of the catalog that has at least this version, and whether they replace all its words.
    pub(in crate::dataset) fn words_after(&self, version: u64) -> (Vec<WordChange>, bool) {
        let vocabulary = &self.catalog.vocabulary;
        if version > 0 && version >= vocabulary.recent_after {
            // A copy that has some of them ends the same, because the last change of a word decides.
            let first = vocabulary.recent.partition_point(|it| it.0 <= version);
            let later = vocabulary.recent.range(first..);
            return (later.map(|it| it.1.clone()).collect(), false);
        }
        let of = |db: u8| {
            let all = vocabulary.all(self.physical(DbIndex(db)), None).into_iter();
            all.map(move |it| WordChange {
                db: db.into(),
                ..it
            })
        };
        (
            (0..DB_COUNT).flat_map(of).collect(),
            self.level() >= storage::level::SEARCH_PAGES,
        )
    }

    /// Applies what [`Self::words_after`] has returned in the Root.
    pub(in crate::dataset) fn adopt_words(&mut self, catalog: &Catalog) {
        for number in 0..DB_COUNT {
            let db = self.physical(DbIndex(number));
            if catalog.replaces_words {
                self.catalog.vocabulary.take(db, None);
            }
            for change in catalog.words.iter().filter(|it| it.db == u32::from(number)) {
                self.catalog.vocabulary.apply(db, change);
            }
        }
    }
}
