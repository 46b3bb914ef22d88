//! What a write adds to the indexes. Many fields and indexes may name one value, so that can be a million times its size.
//!
//! The leader refuses a command whose arguments show that it does not fit. Other ways to a document, such as a script or RENAME, do not
//! show it. So each replica also looks at the room before it [puts](super::contents) a document, and else leaves the index incomplete.

use std::collections::HashMap;

use bytes::Bytes;
use parking_lot::RwLock;
use search::{Content, Document, Form, KeyType, Schema, Value};
use storage::dataset::{Dataset, IndexRoom};
use storage::ids::DbIndex;
use storage::types::json::JsonValue;

use super::contents;
use super::document::KeyDocument;
use crate::args::is_one_of;

/// An estimate up to this always fits while indexes may grow. Estimates are far too high for usual texts.
const ALWAYS_FITS: usize = 32 << 20;

/// The largest estimate that fits, as long as indexes may grow at all.
fn allowance(dataset: &Dataset) -> usize {
    let (bytes, limit) = dataset.index_memory();
    ALWAYS_FITS.max((limit / 4 * 3).saturating_sub(bytes) as usize)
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

/// Whether the values in a command would add more to the indexes than fits, or than `command-max-memory` allows.
///
/// That may take long, so it holds the lock for one index at most.
pub fn is_too_large(lock: &RwLock<Dataset>, db: DbIndex, args: &[&[u8]]) -> bool {
    let dataset = lock.read();
    let mut left = allowance(&dataset).min(dataset.limits().command_max_bytes.max(ALWAYS_FITS));
    let indexes = dataset.indexes(db).all().to_vec();
    drop(dataset);
    let mut exceeds = |key: &[u8], key_type, growth: &dyn Fn(&Schema) -> usize| {
        let schemas = indexes
            .iter()
            .filter(|it| it.covers(key))
            .map(|it| &contents::of(it).schema);
        schemas.filter(|it| it.key_type == key_type).any(|schema| {
            left = left.saturating_sub(key.len() + growth(schema));
            left == 0
        })
    };
    let of_json = |schema: &Schema, value: &JsonValue| {
        let dataset = lock.read();
        schema.growth(&KeyDocument::of_json(
            &dataset.view(db, dataset.now_ms()),
            value.json(),
        ))
    };
    if is_one_of(args[0], &["JSON.SET", "JSON.MSET", "JSON.MERGE"]) {
        return args[1..].as_chunks().0.iter().any(|[key, path, text]| {
            is_one_of(path, &["$", "."])
                && JsonValue::parse(text, None)
                    .is_ok_and(|value| exceeds(key, KeyType::Json, &|it| of_json(it, &value)))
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
    exceeds(key, KeyType::Hash, &|it| it.growth(&fields))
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
