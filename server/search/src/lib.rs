//! The search engine behind the `FT.*` commands: indexes, queries and aggregations.
//!
//! This crate depends on no other TinyKV crate, and uses no storage, socket, thread or clock. `commands` connects the indexes to the keys.
//!
//! **Indexing.** An [`Index`] has a [`Schema`]. The owner of the index [puts](Index::put) a [`Document`] into it whenever the document may
//! have changed. The index stores only the data that is needed to find and rank documents. It reads the values of documents from a
//! [`Source`], which also limits the work that the index may do.
//!
//! **Searching** has two stages, because the keys may be spread over several indexes with the same schema:
//!
//! 1. Each index [runs](Index::run) the [`Request`], and returns a [`Part`] with its best rows.
//! 2. [`Request::finish`] merges the parts, and runs the steps of an aggregation.
//!
//! Text scores depend on how many documents contain a word. A search over several indexes therefore begins with an extra round that sums
//! their [`Statistics`].
//!
//! Results do not depend on the order in which documents were indexed, except for the neighbours that an HNSW graph finds. Ties are broken
//! by key.
//!
//! | Module | Contents |
//! |---|---|
//! | `schema`, `request`, `query` | The parsers for FT.CREATE, for the search commands, and for the query language |
//! | `index` | The index of documents, words, tags and numbers; query planning, matching, scoring and loading |
//! | `vector` | Vectors quantised to 8 bits, their scan, and the graph with its saved form; [`hnsw`], which vector sets also use |
//! | `aggregate` | The steps of FT.AGGREGATE, and their expressions |
//! | `text`, `excerpt`, `point`, `shape` | Words, stemming and phonetic codes; highlights and summaries; GEO and GEOSHAPE values |
//! | `source`, `settings`, `value`, `part`, `profile` | The input and output types of the crate |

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
pub use args::Grammar;
pub use error::{Error, Result};
pub use index::{Index, SavedGraphs};
pub use part::{Found, Part, Row, Statistics};
pub use profile::{Profile, ProfiledClause};
pub use request::{Columns, Cursor, Request, Stage, Verb};
pub use schema::{Field, FieldKind, Graph, KeyType, Metric, Schema, VectorSpec, VectorType};
pub use settings::Settings;
pub use shape::CoordinateSystem;
pub use source::{Content, Document, Form, Source, SynonymGroup, Words, Work};
pub use summary::{FieldSummary, Summary};
pub use text::lower_case;
pub use value::{Value, number_text};
pub use vector::{differing_bits, float_product, hnsw, product, warm_all, warm_cache};
