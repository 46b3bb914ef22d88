//! Search indexes, for the `FT.*` commands. This crate knows no storage, socket, thread or clock.
//!
//! **Indexing.** An [`Index`] has a [`Schema`]. Its owner [puts](Index::put) each [`Document`] into it whenever that may have changed.
//! The index keeps only what finds and ranks documents. It reads their values from a [`Source`], which also limits its work.
//!
//! **Searching** has two stages, because the keys may be spread over several indexes of one schema:
//!
//! 1. Each index [runs](Index::run) the [`Request`], and returns a [`Part`] with its best rows.
//! 2. [`Request::finish`] merges the parts, and runs the steps of an aggregation.
//!
//! Scores of text depend on how many documents have a word. So with several indexes, a first round sums their [`Statistics`].
//!
//! No result depends on the order in which documents were put, except for the neighbours that an HNSW graph finds. Ties go by key.
//!
//! | module | what it holds |
//! |---|---|
//! | `schema`, `request`, `query` | the parsers: of FT.CREATE, of the commands that search, and of their queries |
//! | `index` | documents, words, tags and numbers; plans, matching, scoring and loading |
//! | `vector` | 8-bit codes of vectors, their scan, the graph and its saved form; [`hnsw`], which vector sets share |
//! | `aggregate` | the steps of FT.AGGREGATE, and their expressions |
//! | `text`, `excerpt`, `point`, `shape` | words, stems and sounds; highlights and summaries; the values of GEO and GEOSHAPE |
//! | `source`, `settings`, `value`, `part`, `profile` | what goes in, and what comes out |

mod aggregate;
mod args;
mod error;
mod excerpt;
mod index;
mod part;
mod point;
mod profile;
mod query;
mod request;
mod schema;
mod settings;
mod shape;
mod source;
mod summary;
mod text;
mod value;
mod vector;

pub use aggregate::Condition;
pub use error::{Error, Result};
pub use index::{Index, SavedGraphs};
pub use part::{Found, Part, Row, Statistics};
pub use profile::{Profile, ProfiledClause};
pub use request::{Columns, Cursor, Request, Stage, Verb};
pub use schema::{Field, FieldKind, Graph, KeyType, Metric, Schema, VectorSpec, VectorType};
pub use settings::Settings;
pub use shape::CoordinateSystem;
pub use source::{Content, Document, Form, MAX_VALUES, Source, SynonymGroup, Words, Work};
pub use summary::{FieldSummary, Summary};
pub use text::lower_case;
pub use value::{Value, number_text};
pub use vector::{differing_bits, float_product, hnsw, product, warm_all, warm_cache};
