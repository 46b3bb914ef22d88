//! The keys that are in memory.

pub(super) mod access;
pub(super) mod blessed;
pub(super) mod capture;
pub(super) mod collection;
pub(super) mod counts;
pub(super) mod database;
pub(super) mod databases;
pub(super) mod entry;
pub(super) mod evict;
pub(super) mod expiry;
pub(super) mod former;
pub(super) mod kept;
pub(super) mod labels;
pub(super) mod recent_uses;
pub(super) mod records;
pub(super) mod slots;
pub(super) mod value_stream;
