//! What a write adds to the indexes. Many fields and indexes may name one value, so that can be a million times its size.
//!
//! The leader refuses a command or transaction whose arguments show that it does not fit. Other ways to a document, such as a script or RENAME, do not
//! show it. So each replica also looks at the room before it [puts](super::contents) a document, and else leaves the index incomplete.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use keyspace::dataset::{Dataset, IndexRoom, SearchIndex};
use keyspace::types::json::JsonValue;
use parking_lot::RwLock;
use search::{Content, Document, FieldKind, Form, Index, KeyType, Schema, Value};
use storage::ids::DbIndex;

use super::contents;
use super::document::KeyDocument;
use crate::args::is_one_of;

/// An estimate up to this always fits while indexes may grow. Estimates are far too high for usual texts.
const ALWAYS_FITS: usize = 32 << 20;

/// A shape can grow this many times more than a text: four bytes may spell an edge of 1 KB.
const WEIGHT_OF_SHAPE: usize = 3;

/// A sample has one of this many commands. A prime, because bulk loads repeat a short sequence of commands.
const SAMPLE_STEP: usize = 17;

/// The largest estimate that fits, as long as indexes may grow at all.
fn allowance(dataset: &Dataset) -> usize {
    let (bytes, limit) = dataset.index_memory();
    ALWAYS_FITS.max((limit / 4 * 3).saturating_sub(bytes) as usize)
}

/// The largest estimate of one document. It is indexed in one step under the Region's lock, so the limit of one command applies.
pub(super) fn most_of_document(dataset: &Dataset) -> usize {
    ALWAYS_FITS.max(dataset.limits().command_max_bytes)
}

/// Whether the indexes may take a document with this estimate.
pub(super) fn fits(dataset: &Dataset, bytes: usize) -> bool {
    dataset.index_room() != IndexRoom::None && (bytes <= ALWAYS_FITS || bytes <= allowance(dataset))
}

/// False if arguments of this size certainly fit into indexes with this many fields.
#[inline]
pub fn may_be_too_large(bytes: usize, fields: usize) -> bool {
    bytes.saturating_mul(fields * Schema::MOST_GROWTH_OF_BYTE) > ALWAYS_FITS
}

/// The most that a command with these keys and this many `bytes` of arguments adds to the indexes. A rough bound, which takes no parsing.
pub fn at_most<'k>(
    indexes: &[Arc<SearchIndex>],
    keys: impl Iterator<Item = &'k [u8]>,
    bytes: usize,
) -> usize {
    let keys = Vec::from_iter(keys);
    let covering = indexes
        .iter()
        .filter(|it| keys.iter().any(|key| it.covers(key)));
    let fields = covering.flat_map(|it| &contents::of(it).schema.fields);
    let weights = fields.map(|field| match field.kind {
        FieldKind::Shape(_) => WEIGHT_OF_SHAPE,
        _ => 1,
    });
    bytes.saturating_mul(weights.sum::<usize>() * Schema::MOST_GROWTH_OF_BYTE)
}

/// Whether the values in a command would add more to the indexes than fits, or than `command-max-memory` allows.
///
/// That may take long, so it holds the lock for one index at most.
pub fn is_too_large(lock: &RwLock<Dataset>, db: DbIndex, args: &[&[u8]]) -> bool {
    let dataset = lock.read();
    let mut left = allowance(&dataset).min(most_of_document(&dataset));
    drop(dataset);
    any_document(lock, db, args, &mut |index, key, document| {
        let bytes = contents::of(index).schema.growth(document, left);
        left = bytes.map_or(0, |it| left.saturating_sub(key.len() + it));
        left == 0
    })
}

/// Whether the values in the commands of a transaction would add more than `free_bytes` to the indexes.
///
/// Estimates are too high to refuse a transaction by their sum. So this builds temporary indexes, of at most that size. For many commands
/// it tries a sample first, which usually shows that there is ample room.
pub fn exceed(lock: &RwLock<Dataset>, commands: &[(DbIndex, &[&[u8]])], free_bytes: usize) -> bool {
    let largest = most_of_document(&lock.read()).min(ALWAYS_FITS.max(free_bytes));
    let exceeds = |step: usize, most_bytes: usize| {
        let (mut built, mut bytes) = (HashMap::new(), 0_usize);
        commands.iter().step_by(step).any(|&(db, args)| {
            any_document(lock, db, args, &mut |stored, key, document| {
                let new = || Index::new(Arc::clone(&contents::of(stored).schema));
                let index = built
                    .entry((db.get(), stored.name.clone()))
                    .or_insert_with(new);
                if !index
                    .growth(key, document, largest)
                    .is_ok_and(|it| it <= largest)
                {
                    return true;
                }
                let before = index.bytes();
                index.put(key, document, None);
                bytes = (bytes + index.bytes()).saturating_sub(before);
                bytes > most_bytes
            })
        })
    };
    let is_sampled = commands.len() >= SAMPLE_STEP * SAMPLE_STEP;
    (!is_sampled || exceeds(SAMPLE_STEP, free_bytes / SAMPLE_STEP / 2)) && exceeds(1, free_bytes)
}

/// Tests a document, given its index and its key.
type DocumentTest<'t> = &'t mut dyn FnMut(&SearchIndex, &[u8], &dyn Document) -> bool;

/// Whether a document in the arguments of a command passes `test` with one of its indexes.
fn any_document(
    lock: &RwLock<Dataset>,
    db: DbIndex,
    args: &[&[u8]],
    test: DocumentTest<'_>,
) -> bool {
    let indexes = lock.read().indexes(db).all().to_vec();
    let is_for = |index: &SearchIndex, key: &[u8], key_type| {
        index.covers(key) && contents::of(index).schema.key_type == key_type
    };
    if is_one_of(args[0], &["JSON.SET", "JSON.MSET", "JSON.MERGE"]) {
        return args[1..].as_chunks().0.iter().any(|[key, path, text]| {
            let mut covering = indexes.iter().filter(|it| is_for(it, key, KeyType::Json));
            is_one_of(path, &["$", "."])
                && JsonValue::parse(text, None).is_ok_and(|value| {
                    covering.any(|index| {
                        let dataset = lock.read();
                        let view = dataset.view(db, dataset.now_ms());
                        test(index, key, &KeyDocument::of_json(&view, value.json()))
                    })
                })
        });
    }
    let (key, rest) = match args {
        [name, key, rest @ ..] if is_one_of(name, &["HSET", "HMSET", "HSETNX", "HSETEX"]) => {
            (key, rest)
        }
        [name, _, key, rest @ ..] if is_one_of(name, &["FT.ADD", "FT.SAFEADD"]) => (key, rest),
        _ => return false,
    };
    // The pairs come last. Options before them look like further small fields.
    let pairs = rest
        .as_rchunks()
        .1
        .iter()
        .map(|[name, value]| (*name, *value));
    let fields = Fields(pairs.collect());
    let mut covering = indexes.iter().filter(|it| is_for(it, key, KeyType::Hash));
    covering.any(|index| test(index, key, &fields))
}

/// The fields that a command sets in a hash.
struct Fields<'a>(HashMap<&'a [u8], &'a [u8]>);

impl Document for Fields<'_> {
    fn contents(&self, path: &[u8]) -> search::Result<Vec<Content<'_>>> {
        Ok(Vec::from_iter(
            self.0.get(path).map(|it| Content::Bytes((*it).into())),
        ))
    }

    fn value(&self, path: &[u8], _: Form) -> search::Result<Option<Value>> {
        Ok(self
            .0
            .get(path)
            .map(|it| Value::Text(Bytes::copy_from_slice(it))))
    }

    fn for_each_field(
        &self,
        _: Form,
        visit: &mut dyn FnMut(&[u8], Value) -> search::Result,
    ) -> search::Result {
        self.0
            .iter()
            .try_for_each(|(name, value)| visit(name, Value::Text(Bytes::copy_from_slice(value))))
    }
}
