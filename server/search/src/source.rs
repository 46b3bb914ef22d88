//! What an index needs of its owner: documents, and limits.

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use crate::error::{Error, Result};
use crate::value::Value;

/// Work is reported in amounts of at least this many nanoseconds.
const REPORTED_NS: u64 = 50_000;
/// The most work between two reports that a query and one value may cause.
const LONGEST_STEP_NS: u64 = 300_000_000;
/// The work that the first read of a search may take.
const FIRST_READ_NS: u64 = 500_000;

/// A value in a document.
#[derive(Clone, Debug, PartialEq)]
pub enum Content<'a> {
    /// The value of a hash's field, which may spell any type.
    Bytes(Cow<'a, [u8]>),
    /// A JSON string.
    String(&'a [u8]),
    /// A JSON number.
    Number(f64),
    /// `true` or `false`.
    Bool(bool),
    /// `null`.
    Null,
    /// A JSON array.
    Array(Vec<Content<'a>>),
    /// A JSON object.
    Object,
}

/// A hash or a JSON document.
pub trait Document {
    /// The value of a hash's field, or the matches of a JSON path.
    fn contents(&self, path: &[u8]) -> Result<Vec<Content<'_>>>;

    /// The same for a row. `None` if nothing matches.
    fn value(&self, path: &[u8], form: Form) -> Result<Option<Value>>;

    /// Calls `visit` with the name and value of each field. A JSON document has one, named `$`.
    fn for_each_field(&self, form: Form, visit: &mut dyn FnMut(&[u8], Value) -> Result) -> Result;

    /// The work of the other methods, if it counts that.
    fn work(&self) -> Option<&Work> {
        None
    }
}

/// How the matches of a JSON path become one value. The field of a hash is always a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// The first match. An array or an object becomes its JSON text.
    First,
    /// The same, but an array gives its first element.
    Element,
    /// A [`Value::Pair`] of that element, and the JSON text of an array of all matches.
    All,
    /// A pair of that element, and a list of all matches as lists and maps.
    Expanded,
}

/// Counts the work of reading one document. The default has no limit.
#[derive(Debug, Default)]
pub struct Work {
    spent_ns: Cell<u64>,
    max_ns: Cell<Option<u64>>,
}

impl Work {
    /// Counts work. Beyond the limit, the read is interrupted.
    pub fn spend(&self, ns: u64) -> Result {
        let is_allowed = ns <= self.left_ns();
        self.spent_ns.set(self.spent_ns().saturating_add(ns));
        is_allowed.then_some(()).ok_or(Error::Interrupted)
    }

    /// The work so far.
    pub fn spent_ns(&self) -> u64 {
        self.spent_ns.get()
    }

    /// The work that is still allowed.
    pub fn left_ns(&self) -> u64 {
        let max_ns = self.max_ns.get().unwrap_or(u64::MAX);
        max_ns.saturating_sub(self.spent_ns())
    }
}

/// The words of a dictionary, or of a group of synonyms.
pub type Words = Arc<BTreeSet<Bytes>>;

/// The id of a group of synonyms, and its words in lower case.
pub type SynonymGroup = (Bytes, Words);

/// The documents of an index, as they were put.
pub trait Source {
    /// Calls `visit` with a document of the index. `is_use` is true if the client gets its fields.
    fn read(
        &mut self,
        key: &[u8],
        is_use: bool,
        visit: &mut dyn FnMut(&dyn Document) -> Result,
    ) -> Result;

    /// A hint that this path of these documents is about to be read.
    fn expect(&mut self, _keys: &[&[u8]], _path: &[u8]) {}

    /// The index's groups of synonyms that have this word, which is in lower case.
    fn synonyms(&self, _word: &[u8]) -> Vec<SynonymGroup> {
        Vec::new()
    }

    /// The dictionary of this name.
    fn dictionary(&self, _name: &[u8]) -> Option<Words> {
        None
    }

    /// Whether a script in a log of level 15 searches. It sorts texts by other rules.
    fn has_old_order(&self) -> bool {
        false
    }

    /// Allows work that takes about `ns` nanoseconds, or ends the search.
    fn spend(&mut self, ns: u64) -> Result;

    /// The most memory that one search may take.
    fn max_bytes(&self) -> usize;
}

/// Counts the work and the memory of one search.
pub(crate) struct Meter<'s> {
    pub(crate) source: &'s mut dyn Source,
    unreported_ns: u64,
    /// The work of all reads so far.
    read_ns: u64,
    held_bytes: usize,
}

impl<'s> Meter<'s> {
    pub(crate) fn new(source: &'s mut dyn Source) -> Self {
        Self {
            source,
            unreported_ns: 0,
            read_ns: 0,
            held_bytes: 0,
        }
    }

    /// Counts `count` steps of `ns` nanoseconds each.
    #[inline]
    pub(crate) fn spend(&mut self, count: usize, ns: u64) -> Result {
        self.unreported_ns += count as u64 * ns;
        match self.unreported_ns >= REPORTED_NS {
            true => self.source.spend(std::mem::take(&mut self.unreported_ns)),
            false => Ok(()),
        }
    }

    /// Counts the comparison of a query with one value, which cannot be interrupted. So a long one is refused.
    pub(crate) fn spend_on_one_value(&mut self, ns: u64) -> Result {
        if ns > LONGEST_STEP_NS {
            return Err(Error::limit(
                "A phrase or pattern is too long for the length of an indexed value. Shorten it",
            ));
        }
        self.spend(1, ns)
    }

    /// Counts memory until [`Self::release`].
    pub(crate) fn hold(&mut self, bytes: usize) -> Result {
        self.held_bytes = self.held_bytes.saturating_add(bytes);
        if self.held_bytes > self.source.max_bytes() {
            return Err(Error::too_much_memory());
        }
        self.spend(bytes / 4, 1)
    }

    /// The memory that may still be held.
    pub(crate) fn room_bytes(&self) -> usize {
        self.source.max_bytes().saturating_sub(self.held_bytes)
    }

    pub(crate) fn release(&mut self, bytes: usize) {
        self.held_bytes = self.held_bytes.saturating_sub(bytes);
    }

    /// Reads a document, and returns what `read` makes of it.
    ///
    /// The source cannot end a search within a read. So a read may take only twice the work of all earlier ones. If it needs more, its
    /// work is reported, and `read` is called again.
    pub(crate) fn read<T: Default>(
        &mut self,
        key: &[u8],
        is_use: bool,
        mut read: impl FnMut(&dyn Document) -> Result<T>,
    ) -> Result<T> {
        loop {
            self.spend(1, 1500)?;
            let max_ns = FIRST_READ_NS.max(2 * self.read_ns);
            let (mut result, mut spent_ns) = (Ok(T::default()), 0);
            self.source.read(key, is_use, &mut |document| {
                if let Some(work) = document.work() {
                    work.spent_ns.set(0);
                    work.max_ns.set(Some(max_ns));
                }
                result = read(document);
                spent_ns = document.work().map_or(0, Work::spent_ns);
                Ok(())
            })?;
            self.read_ns += spent_ns.min(max_ns);
            self.spend(1, spent_ns.min(max_ns))?;
            if spent_ns <= max_ns {
                return result;
            }
        }
    }
}
