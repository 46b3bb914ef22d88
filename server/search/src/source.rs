//! What an index needs of its owner: documents, and limits.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use crate::error::{Error, Result};

/// The most values of one field of a JSON document, elements of arrays included. A document with more is not indexed.
pub const MAX_VALUES: usize = 1 << 20;

/// Work is reported in amounts of at least this many nanoseconds.
const REPORTED_NS: u64 = 50_000;
/// The most work between two reports that a query and one value may cause.
const LONGEST_STEP_NS: u64 = 300_000_000;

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

    /// The same for a reply: the first match, or with `all_matches` a JSON array of all.
    fn text(&self, path: &[u8], all_matches: bool) -> Result<Option<Bytes>>;

    /// Calls `visit` with the name and value of each field. A JSON document has one, named `$`.
    fn for_each_field(
        &self,
        all_matches: bool,
        visit: &mut dyn FnMut(&[u8], Bytes) -> Result,
    ) -> Result;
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

    /// Allows work that takes about `ns` nanoseconds, or ends the search.
    fn spend(&mut self, ns: u64) -> Result;

    /// The most memory that one search may take.
    fn max_bytes(&self) -> usize;
}

/// Counts the work and the memory of one search.
pub(crate) struct Meter<'s> {
    pub(crate) source: &'s mut dyn Source,
    unreported_ns: u64,
    held_bytes: usize,
}

impl<'s> Meter<'s> {
    pub(crate) fn new(source: &'s mut dyn Source) -> Self {
        Self {
            source,
            unreported_ns: 0,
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

    pub(crate) fn release(&mut self, bytes: usize) {
        self.held_bytes = self.held_bytes.saturating_sub(bytes);
    }

    /// Reads a document, and returns what `read` makes of it.
    pub(crate) fn read<T: Default>(
        &mut self,
        key: &[u8],
        is_use: bool,
        mut read: impl FnMut(&dyn Document) -> Result<T>,
    ) -> Result<T> {
        self.spend(1, 1500)?;
        let mut result = T::default();
        self.source.read(key, is_use, &mut |document| {
            read(document).map(|it| result = it)
        })?;
        Ok(result)
    }
}
