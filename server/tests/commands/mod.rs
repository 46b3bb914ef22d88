//! Data commands end to end: entries, golden scripts, and the same commands on redis-server.

#![allow(clippy::unwrap_used, reason = "a test that fails should stop at once")]

mod array;
mod backlogs;
mod bloom;
mod change_streams;
mod changes;
mod cluster;
mod compact_hashes;
mod dumps;
mod entries;
mod facts;
mod golden;
mod json;
mod load;
mod moves;
mod newer_forms;
mod newer_search;
mod newer_series;
mod newer_streams;
mod partial_failures;
mod payloads;
mod private;
mod random;
mod reads;
mod redis;
mod replay;
mod replica;
mod samples;
mod script_work;
mod show;
mod sketches;
mod suggestions;
mod timeseries;
mod undo;
mod vector_set;
