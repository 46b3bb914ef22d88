//! The directives `search-*`, as searches see them.

use std::sync::{PoisonError, RwLock};

/// A process is one node, and all its Regions have the same settings. No entry's effect depends on them.
static IN_FORCE: RwLock<Settings> = RwLock::new(Settings::DEFAULT);

/// The settings that searches depend on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The dialect of a query without DIALECT.
    pub dialect: usize,
    /// The name of the scorer of a query without SCORER.
    pub scorer: &'static str,
    /// The time of a search without TIMEOUT; 0 for no limit.
    pub timeout_ms: u64,
    /// A shorter prefix, suffix or part of a word finds nothing.
    pub min_prefix: usize,
    /// A shorter word of a document is not found by its stem.
    pub min_stem_length: usize,
    /// A shorter word of a document is not found by its sound.
    pub min_phonetic_length: usize,
    /// The most words or tags that one pattern may stand for. More are an error.
    pub max_expansions: usize,
    /// The most rows of FT.SEARCH.
    pub max_search_rows: usize,
    /// The most rows of FT.AGGREGATE.
    pub max_aggregate_rows: usize,
    /// The distance in words between two values of one text field.
    pub multi_text_slop: usize,
    /// The scorer `BM25STD.TANH` first divides scores by this.
    pub tanh_factor: usize,
    /// The longest time for which a cursor may stay unread.
    pub cursor_max_idle_ms: u64,
    /// The most cursors of one index on a node.
    pub cursors_of_index: usize,
}

impl Settings {
    /// The settings of a node without any directive.
    pub const DEFAULT: Self = Self {
        dialect: 1,
        scorer: "BM25STD",
        // Below the time for which a node waits for the answer of another.
        timeout_ms: 5000,
        min_prefix: 1,
        min_stem_length: 4,
        min_phonetic_length: 3,
        max_expansions: u32::MAX as usize,
        max_search_rows: crate::request::MAX_ROWS,
        max_aggregate_rows: crate::request::MAX_ROWS,
        multi_text_slop: 100,
        tanh_factor: 4,
        cursor_max_idle_ms: 300_000,
        cursors_of_index: 128,
    };

    /// The values of [`Self::scorer`].
    pub const SCORERS: [&str; 9] = [
        "BM25STD",
        "BM25STD.TANH",
        "BM25STD.NORM",
        "BM25",
        "TFIDF",
        "TFIDF.DOCNORM",
        "DISMAX",
        "DOCSCORE",
        "HAMMING",
    ];

    /// The settings of this node.
    pub fn in_force() -> Self {
        IN_FORCE
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Makes these the settings of this node. A search that has begun keeps its own.
    pub fn put_in_force(&self) {
        IN_FORCE
            .write()
            .unwrap_or_else(PoisonError::into_inner)
            .clone_from(self);
    }
}
