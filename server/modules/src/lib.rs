//! The newer data types of Redis 8: time series, probabilistic data types, vector sets and arrays.
//!
//! This crate builds on `commands` and the crates below it. No other crate calls it: the types register their commands and storage formats
//! through `inventory`, so a program only has to link the crate, with `use modules as _;`. The `server` crate does that.
//!
//! | Module | Data type |
//! |---|---|
//! | `timeseries` | Time series |
//! | `cuckoo`, `count_min`, `top_k`, `t_digest` | Cuckoo filters, Count-Min sketches, Top-K and t-digests, with shared code in `sketch` |
//! | `vector_set` | Vector sets |
//! | `array` | Arrays |
//!
//! Each type has a table of commands and a [`Format`](keyspace::types::paged::Format). It keeps all its state in a [paged
//! value](keyspace::types::paged). As a result, a type needs no code of its own for checkpoints, cold keys (keys that are only on disk),
//! slot moves or rollbacks.
//!
//! JSON, Bloom filters and the search commands are in `commands`.

mod array;
mod count_min;
mod cuckoo;
mod sketch;
mod t_digest;
mod timeseries;
mod top_k;
mod value;
mod vector_set;

use commands::Families;
use keyspace::types::paged::Formats;

inventory::submit!(Families(&[
    timeseries::COMMANDS,
    timeseries::labels::COMMANDS,
    cuckoo::COMMANDS,
    count_min::COMMANDS,
    top_k::COMMANDS,
    t_digest::COMMANDS,
    vector_set::COMMANDS,
    array::COMMANDS,
]));

inventory::submit!(Formats(&[
    &timeseries::FORMAT,
    &cuckoo::FORMAT,
    &count_min::FORMAT,
    &top_k::FORMAT,
    &t_digest::FORMAT,
    &vector_set::FORMAT,
    &array::FORMAT,
]));
