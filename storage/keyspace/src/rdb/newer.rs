//! Recognises the features of Redis 8.12 and Valkey 9.2 that TinyKV does not support, so that errors can name them.
//!
//! The two servers use the same numbers for different types and opcodes. The RDB version tells them apart.

use std::fmt;

use super::{FOOTER_BYTES, bitmap, is_of_redis_8_12};
use crate::types::codec::{self, VALKEY_VERSION};

/// A feature of a newer server, whose data TinyKV cannot store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NewerFeature {
    /// Values of Redis's type `bitmap` that are longer than any string.
    LongBitmaps,
    /// Valkey's type `pathhash`.
    PathHashes,
    /// The commands that Valkey puts between the keys of a full sync that runs without a fork.
    ForklessSync,
}

impl NewerFeature {
    /// The feature of a type or an opcode in a file or payload of this RDB version.
    pub(super) fn of_code(version: u16, code: u8) -> Option<Self> {
        Some(match (version, code) {
            (VALKEY_VERSION.., 23) => Self::PathHashes,
            (VALKEY_VERSION.., 242) => Self::ForklessSync,
            _ => return None,
        })
    }

    /// The feature of a type and its value.
    pub(super) fn of_value(version: u16, encoded: &[u8]) -> Option<Self> {
        let (&code, value) = encoded.split_first()?;
        match code == codec::BITMAP && is_of_redis_8_12(version, code) {
            true => bitmap::is_too_long(value).then_some(Self::LongBitmaps),
            false => Self::of_code(version, code),
        }
    }

    /// The feature that a command writes or needs. For RESTORE, that is the feature of its payload.
    pub fn of_command(args: &[&[u8]]) -> Option<Self> {
        match args {
            [name, _, _, payload, ..] if name.eq_ignore_ascii_case(b"RESTORE") => {
                let footer = payload.last_chunk::<FOOTER_BYTES>()?;
                let version = u16::from_le_bytes(*footer.first_chunk()?);
                Self::of_value(version, payload)
            }
            [name, ..] => WRITES
                .iter()
                .find(|(_, names)| {
                    names
                        .iter()
                        .any(|it| name.eq_ignore_ascii_case(it.as_bytes()))
                })
                .map(|(feature, _)| *feature),
            [] => None,
        }
    }

    /// The feature of a reply to TYPE from Redis 8.12 or Valkey 9.2.
    pub fn of_type(name: &str) -> Option<Self> {
        (name == "pathhash").then_some(Self::PathHashes)
    }

    /// What to do on the other server, so that its data can be migrated. A sentence without its full stop.
    pub fn advice(self) -> &'static str {
        match self {
            Self::LongBitmaps => "Split these bitmaps into several keys on that server",
            Self::PathHashes => {
                "Store the keys of the type pathhash in another type on that server"
            }
            Self::ForklessSync => {
                "Set forkless-policy require-fork on that server. For a file, have the server write a new one (SAVE)"
            }
        }
    }

    /// The part of an error message that names the feature, and gives the advice.
    pub fn explain(self) -> String {
        format!("TinyKV does not support {self}. {}", self.advice())
    }
}

/// The commands that write the data of each feature.
const WRITES: &[(NewerFeature, &[&str])] = &[(
    NewerFeature::PathHashes,
    &["PHSET", "PHMSET", "PHDEL", "PHPATHDEL"],
)];

impl fmt::Display for NewerFeature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::LongBitmaps => "bitmaps that are longer than 512 MB",
            Self::PathHashes => "the path hashes of Valkey 9.2",
            Self::ForklessSync => "the forkless full sync of Valkey 9.2",
        })
    }
}
