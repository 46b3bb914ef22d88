//! The Region's system records: what the data set knows besides its keys. Written by every checkpoint.
//!
//! | name | value |
//! |---|---|
//! | `d` | format, then the physical database of each logical one, then per physical database: `flushed_at`, keys that expire; then the same of the staging databases, once they were used |
//! | `r` | Primary; absent without REPLICAOF |
//! | `n` db:u8 chunk:u8 | keys per slot of 128 slots; absent when all are 0 |
//! | `w` | the newest changes, so that all replicas decide alike whether a watched key has changed; from level 6 on |
//! | `k` | pins of watched keys: their end, then fingerprint and entry of each; absent without any |
//! | `s` digest:20 | a script: its number among the evictable scripts (from 1), or 0 if it was loaded; then the source |
//! | `l` name | a library of functions: its source |
//! | `L` hash:16 | a library whose `l` name is too long for a key: the length of that name, the name, the source |
//! | `u` | version:u64 of the users, then the lines of those without a record of their own; absent until the first change |
//! | `u` hash:16 | the line of the user whose name has this hash; from level 17 on |
//! | `i` | IndexDefinitions; absent without any |
//! | `v` WordChange | nothing; the name has one word of a dictionary or of a group of synonyms |
//! | `x` db:u8 digest | a key with its labels: see [`crate::dataset::memory::labels`] |
//! | `y` db:u8 digest | a blessed key: see [`crate::dataset::memory::blessed`] |
//! | `c` | ClusterSettings; absent until the first change |
//! | `m` | ShardState; absent in a cluster that never was sharded |
//! | `t` | CommitRecord; absent until the first cross-Region transaction |
//! | `o` | ChangeState; absent without rules for change streams |
//! | `h` | Pause; absent until the first CLIENT PAUSE or UNPAUSE |
//! | `p` | unfinished uploads, each id:u64 slot:u16 db:u8 incarnation:u64 length:u64 time:u64; absent without any |
//! | `g` slot:u16 db:u8 incarnation:u64 | a large collection that is gone; its elements are to be deleted |

use bytes::Bytes;
use prost::Message;
use storage::ids::ALL_DB_COUNT;
use storage::proto::changes::ChangeState;
use storage::proto::shard::{CommitRecord, IndexDefinitions, ShardState};
use storage::proto::store::{ClusterSettings, Pause, Primary};
use storage::shard::Shard;
use storage::shard::commit::CommitState;
use storage::{Error, Result, keys, level};

use super::record::PhysicalDb;
use crate::dataset::Dataset;
use crate::dataset::catalog::programs::{LIBRARY, LONG_LIBRARY, SCRIPT};
use crate::dataset::catalog::users::USERS;
use crate::dataset::catalog::vocabulary::WORD;
use crate::dataset::checkpoint::cleanup;
use crate::dataset::checkpoint::uploads;
use crate::dataset::memory::blessed::BLESSED;
use crate::dataset::memory::labels::LABELS;
use crate::dataset::watch::RecentChanges;
use crate::dataset::watch::pins::Pins;

pub(crate) const STATE: &[u8] = b"d";
const COUNTS: u8 = b'n';
const INDEXES: &[u8] = b"i";
const PINS: &[u8] = b"k";
const UPLOADS: &[u8] = b"p";
const PAUSE: &[u8] = b"h";
const PRIMARY: &[u8] = b"r";
const SETTINGS: &[u8] = b"c";
const SHARD: &[u8] = b"m";
const COMMITS: &[u8] = b"t";
const CHANGES: &[u8] = b"o";
const RECENT: &[u8] = b"w";

/// The system records that the next checkpoint writes, as key and value. A value of `None` deletes the record.
pub(crate) fn records(dataset: &mut Dataset) -> Vec<(Bytes, Option<Bytes>)> {
    let region = dataset.region;
    let mut records = Vec::new();
    let mut put = |name: &[u8], value: Option<Bytes>| {
        records.push((keys::system_record(region, name), value))
    };
    put(STATE, Some(dataset.databases.encode()));
    // Nobody reads the changes and the counts of a partial checkpoint, and they would be most of it.
    let is_full = !dataset.applied.is_partial;
    if is_full && dataset.level() >= level::TRANSACTIONS {
        put(RECENT, Some(dataset.watches.recent.encode().into()));
    }
    put(PINS, dataset.watches.pins.encode().map(Bytes::from));
    put(UPLOADS, uploads::encode(&dataset.uploads));
    let primary = dataset.primary.as_ref();
    put(PRIMARY, primary.map(|it| it.encode_to_vec().into()));
    if let Some(shard) = dataset.shard.record() {
        put(SHARD, Some(shard));
    }
    let record = dataset.commits.record().encode_to_vec();
    put(COMMITS, (!record.is_empty()).then(|| record.into()));
    let record = dataset.changes.state.encode_to_vec();
    put(CHANGES, (!record.is_empty()).then(|| record.into()));
    let (pause, settings) = (dataset.catalog.pause(), dataset.catalog.settings());
    if pause.version > 0 {
        put(PAUSE, Some(pause.encode_to_vec().into()));
    }
    if settings.version > 0 {
        put(SETTINGS, Some(settings.encode_to_vec().into()));
    }
    let is_split = dataset.level() >= level::BOUNDED_CATALOG;
    dataset.catalog.users.take_changed(is_split, &mut put);
    if let Some(indexes) = dataset.databases.take_new_definitions() {
        let record = IndexDefinitions { indexes }.encode_to_vec();
        put(INDEXES, (!record.is_empty()).then(|| record.into()));
    }
    for (name, value) in dataset.catalog.programs.take_changed() {
        put(&name, value);
    }
    for (name, exists) in dataset.catalog.vocabulary.take_changed() {
        put(&name, exists.then(Bytes::new));
    }
    for (number, database) in (0..).zip(dataset.databases.iter_mut()) {
        let dead = std::mem::take(&mut database.dead);
        for place in &dead {
            put(&cleanup::name(*place), Some(Bytes::new()));
        }
        dataset.cleaning.note(dead);
        let db = (PhysicalDb(number), database.flushed_at);
        database.labels.take_changed(&dataset.hasher, db, &mut put);
        database.blessed.take_changed(&dataset.hasher, db, &mut put);
        for (chunk, counts) in is_full
            .then(|| database.counts.take_changed())
            .into_iter()
            .flatten()
        {
            put(&[COUNTS, number, chunk], counts.map(Bytes::from));
        }
    }
    records
}

/// Loads the records that [`records`] produced, except the labels, which only queries need. A new Region has no records.
pub(crate) fn load(dataset: &mut Dataset) -> Result<()> {
    let engine = std::sync::Arc::clone(&dataset.engine);
    let region = dataset.region;
    let (start, end) = keys::system_records(region);
    let [labels, after] = [LABELS, LABELS + 1].map(|it| keys::system_record(region, &[it]));
    for record in engine
        .scan(&start, &labels)
        .chain(engine.scan(&after, &end))
    {
        let (key, value) = record?;
        match key.strip_prefix(&*start) {
            Some(STATE) => dataset.databases.load(&value)?,
            Some([USERS, name @ ..]) => {
                let loaded = dataset.catalog.users.load(name, &value);
                loaded.ok_or_else(|| Error::corrupt("users", "no version"))?;
            }
            Some(INDEXES) => {
                let record = IndexDefinitions::decode(value)
                    .map_err(|error| Error::corrupt("search indexes", error.to_string()))?;
                dataset.databases.load_definitions(&record.indexes);
            }
            Some(SETTINGS) => {
                let settings = ClusterSettings::decode(value)
                    .map_err(|error| Error::corrupt("settings", error.to_string()))?;
                dataset.set_settings(settings);
            }
            Some(SHARD) => {
                let state = ShardState::decode(value)
                    .map_err(|error| Error::corrupt("slots", error.to_string()))?;
                dataset.shard = Shard::of(region, state).into();
            }
            Some(COMMITS) => {
                let record = CommitRecord::decode(value)
                    .map_err(|error| Error::corrupt("transactions", error.to_string()))?;
                dataset.commits = CommitState::of(record).into();
            }
            Some(CHANGES) => {
                dataset.changes.state = ChangeState::decode(value)
                    .map_err(|error| Error::corrupt("change streams", error.to_string()))?;
            }
            Some(PAUSE) => {
                dataset.catalog.pause = Pause::decode(value)
                    .map_err(|error| Error::corrupt("pause", error.to_string()))?;
            }
            Some(PRIMARY) => {
                let primary = Primary::decode(value)
                    .map_err(|error| Error::corrupt("primary", error.to_string()))?;
                dataset.set_primary(Some(primary));
            }
            Some(UPLOADS) => {
                dataset.uploads = uploads::decode(&value)
                    .ok_or_else(|| Error::corrupt("uploads", format!("{value:02x?}")))?;
            }
            Some(RECENT) => {
                dataset.watches.recent = RecentChanges::decode(&value).ok_or_else(|| {
                    Error::corrupt("newest changes", format!("{} bytes", value.len()))
                })?;
            }
            Some(PINS) => {
                dataset.watches.pins = Pins::decode(&value)
                    .ok_or_else(|| Error::corrupt("pins", format!("{} bytes", value.len())))?;
            }
            Some(program @ [SCRIPT | LIBRARY | LONG_LIBRARY, ..]) => {
                let loaded = dataset.catalog.programs.load(program, &value);
                loaded.ok_or_else(|| Error::corrupt("script", format!("{program:02x?}")))?;
            }
            Some(&[COUNTS, db, chunk]) if db < ALL_DB_COUNT => dataset
                .database_mut(PhysicalDb(db))
                .counts
                .load_chunk(chunk, &value)
                .ok_or_else(|| {
                    Error::corrupt(
                        "slot counts",
                        format!("database {db}, chunk {chunk}: {value:02x?}"),
                    )
                })?,
            Some(&[BLESSED, db, ..]) if db < ALL_DB_COUNT => {
                let database = dataset.databases.of_mut(PhysicalDb(db));
                let loaded = (database.blessed).load(&dataset.hasher, database.flushed_at, &value);
                loaded.ok_or_else(|| Error::corrupt("blessed key", format!("key {key:02x?}")))?;
            }
            Some([WORD, name @ ..]) if dataset.catalog.vocabulary.load(name).is_some() => {}
            Some(note) if dataset.cleaning.load(note).is_some() => {}
            _ => {
                return Err(Error::corrupt(
                    "system record",
                    format!("unknown name in key {key:02x?}"),
                ));
            }
        }
    }
    dataset
        .catalog
        .vocabulary
        .forget_recent(dataset.shard.catalog());
    dataset.forget_catalog_items();
    Ok(())
}
