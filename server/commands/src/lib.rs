//! Data commands: one file or folder per family, each starting with its table. [`context`] defines what a handler may touch, [`error`] its
//! error replies, and [`spec`] its metadata.
//!
//! A handler parses all its arguments, makes one call into the data types, and then writes the reply. This order ensures that a command
//! that fails has changed nothing.

mod algebra;
pub mod args;
pub mod budget;
pub mod context;
pub mod cost;
pub mod databases;
pub mod docs;
pub mod effects;
pub mod error;
mod expiry;
pub mod glob;
pub mod key_specs;
pub mod links;
pub mod long_double;
pub mod needs;
pub mod number;
pub mod positions;
mod reply;
pub mod sample;
pub mod scan;
pub mod secrets;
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
