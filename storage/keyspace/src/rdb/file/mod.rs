//! RDB files: a data set in one file, as redis-server saves and loads it.
//!
//! `REDIS` and four digits of the version, then opcodes, the last one being the end; then a CRC64 of all before it (8 bytes,
//! little endian; 0: not computed). An opcode is a byte:
//!
//! | byte | what follows |
//! |---|---|
//! | 0 to 32 | a type: the key as a string, the value |
//! | 242 | in Redis, a template of compact hashes: its id, the number of its fields, their names as strings |
//! | 243 | in Redis, what modules have attached to the next key: their number; each a class (4 bytes) and tagged values |
//! | 243 | in Valkey, slots that are being moved to this server: the job's name, the number of ranges, the first and last slot of each |
//! | 244 | a slot: its number, its keys, those that expire, as lengths |
//! | 245 | a library of functions, as a string |
//! | 247 | what a module saved besides keys |
//! | 248, 249 | seconds since the next key was used, as a length; how often it was, one byte |
//! | 250 | metadata of the file: name and value, as strings |
//! | 251 | keys of the database and those that expire, as lengths |
//! | 252, 253 | when the next key expires: milliseconds, 8 bytes; seconds, 4 bytes; little endian |
//! | 254 | the database of the keys that follow, as a length |
//! | 255 | the end |
//!
//! [`FileReader`] reads a file as a stream: only one value, or one slice of a large collection, is in memory at a time. It reads a version
//! above 15, or above 80 of Valkey, until it meets an opcode that these lack. It also reads a file that Valkey has compressed with LZ4.
//! [`FileWriter`] writes version 10, which every server from 7.0 on reads, unless fields of hashes expire: see [`Dialect`](super::Dialect).

mod head;
mod input;
mod layout;
mod reader;
mod save;
pub(super) mod size;
mod source;
mod templates;
mod writer;

#[cfg(test)]
mod tests;

use std::io;

use super::NewerFeature;

pub use head::FileHead;
pub use reader::{FileKey, FilePart, FileReader};
pub use save::{SaveFacts, SavedFile, save, save_all, save_as};
pub use writer::FileWriter;

/// The decompressed length of the longest compressed string in a payload's value; 0 without compressed strings. Nothing is decompressed.
/// For a damaged value, only the part before the damage counts.
pub(super) fn longest_decompressed(value: &[u8]) -> u64 {
    size::walk(value, storage::level::NEWEST).longest()
}

/// The [scratch memory](crate::types::codec::Sink::scratch_bytes) for writing a value to a file.
pub(super) const SCRATCH_BYTES: usize = 1 << 20;

const MAGIC: &[u8; 5] = b"REDIS";

/// The magic of a Valkey 9 file. Three digits follow.
const VALKEY_MAGIC: &[u8; 6] = b"VALKEY";

/// Advice for a file that cannot be read as it is.
const AS_COMMANDS: &str = "Have that server write commands instead (CONFIG SET aof-use-rdb-preamble no, then BGREWRITEAOF), and import \
                           its appendonlydir";

/// Of Redis only.
const BLESSED: u8 = 241;
const HASH_TEMPLATE: u8 = 242;
const KEY_METADATA: u8 = 243;
/// Of Valkey only.
const SLOT_IMPORT: u8 = 243;
const SLOT_INFO: u8 = 244;
pub(super) const FUNCTION: u8 = 245;
const MODULE_AUX: u8 = 247;
const IDLE: u8 = 248;
const FREQUENCY: u8 = 249;
const AUX: u8 = 250;
const SIZES: u8 = 251;
const EXPIRY_MS: u8 = 252;
const EXPIRY_SECONDS: u8 = 253;
const SELECT_DB: u8 = 254;
const END: u8 = 255;

/// Why a file cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// The operating system refused.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The file ends too early.
    #[error("the file ends within a value, at byte {at}")]
    Truncated {
        /// The file's length in bytes.
        at: u64,
    },
    /// The file holds data that cannot be decoded.
    #[error("{what}, at byte {at}")]
    Format {
        /// What is wrong.
        what: String,
        /// Bytes read before it.
        at: u64,
    },
    /// The file is valid, but holds a value that this server does not support.
    #[error("key \"{}\" holds {what}", key.escape_ascii())]
    Unsupported {
        /// The key.
        key: Vec<u8>,
        /// A description of its value.
        what: &'static str,
    },
    /// A key needs a feature of a newer server.
    #[error("key \"{}\": {}", key.escape_ascii(), feature.explain())]
    Newer {
        /// The key.
        key: Vec<u8>,
        /// The feature.
        feature: NewerFeature,
    },
    /// The data set to be saved cannot be read.
    #[error("{0}")]
    Storage(#[from] storage::Error),
}
