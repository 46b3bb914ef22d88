//! The newer types of Redis 8: time series, sketches, vector sets and arrays.
//!
//! Each is a folder with a table of commands and a [`Format`](storage::types::paged::Format). It keeps all its state in a
//! [paged value](storage::types::paged), so it needs no code for checkpoints, cold keys, moves or rollbacks.
//!
//! No crate calls this one. A program that links it has its types: `use modules as _;`.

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
use storage::types::paged::Formats;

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
