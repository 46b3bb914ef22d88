//! The data commands of Redis, such as GET, HSET and XADD: their metadata, handlers and documentation.
//!
//! This crate builds on `keyspace` for the data types, `resp` for replies, `lua` for scripts and `search` for search indexes.
//! `state_machine` runs the handlers, and `modules` adds more command families through [`Families`]. Connection commands are in `node`, and
//! admin commands are in `ops`.
//!
//! Each command family has its own module, such as [`string`], [`hash`] or [`zset`]. The module starts with a table, `COMMANDS`, that has
//! one [`spec::DataCommand`] row per command. [`rows`] iterates over the rows of all families. The families share these main modules:
//!
//! | Module | Contents |
//! |---|---|
//! | [`spec`] | The metadata of a command |
//! | [`context`] | What a handler may access: keys, a fixed time and seeded randomness, but no socket, clock or configuration |
//! | [`args`] | The cursor from which a handler takes its arguments |
//! | [`error`] | The error replies, with the same texts as in Redis |
//! | [`table`], [`name_index`] | Lookup of a command by name |
//! | [`budget`] | The memory and work limits of one command |
//! | [`effects`] | Translation of writes into commands for Redis replicas |
//!
//! A handler first parses all its arguments, then makes one call into the data types, and finally writes the reply. This order guarantees
//! that a command that fails has changed nothing.

mod algebra;
pub mod args;
pub mod budget;
pub mod context;
pub mod cost;
pub mod databases;
pub mod docs;
pub mod effects;
mod elements;
pub mod error;
pub mod expiry;
pub mod glob;
pub mod key_specs;
pub mod links;
pub mod long_double;
pub mod name_index;
pub mod needs;
pub mod number;
pub mod positions;
mod reply;
pub mod sample;
pub mod scan;
pub mod spec;
pub mod spread;
pub mod table;
mod take;
pub mod traits;
pub mod unchanged;
pub mod waiting;
pub mod work;

pub mod bitmap;
pub mod bloom;
pub mod documents;
pub mod geo;
pub mod hash;
pub mod hyperloglog;
pub mod json;
pub mod key;
pub mod list;
pub mod script;
pub mod search;
pub mod set;
pub mod sort;
pub mod stream;
pub mod string;
pub mod suggestions;
pub mod zset;

use spec::DataCommand;

/// The tables of a crate above this one, which submits them to [`inventory`].
pub struct Families(pub &'static [&'static [DataCommand]]);

inventory::collect!(Families);

/// The rows of all data commands in this program.
pub fn rows() -> impl Iterator<Item = &'static DataCommand> + Clone {
    let submitted = inventory::iter::<Families>().flat_map(|families| families.0);
    FAMILIES.iter().chain(submitted).copied().flatten()
}

/// The tables of this crate's families.
static FAMILIES: &[&[DataCommand]] = &[
    string::COMMANDS,
    bitmap::COMMANDS,
    hyperloglog::COMMANDS,
    hash::COMMANDS,
    list::COMMANDS,
    set::COMMANDS,
    zset::COMMANDS,
    stream::COMMANDS,
    geo::COMMANDS,
    json::COMMANDS,
    bloom::COMMANDS,
    search::COMMANDS,
    documents::COMMANDS,
    suggestions::COMMANDS,
    key::COMMANDS,
    sort::COMMANDS,
    script::COMMANDS,
];
