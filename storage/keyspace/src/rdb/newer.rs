//! Recognises the features of Redis 8.12 and Valkey 9.2 that TinyKV does not support, so that errors can name them.
//!
//! The two servers use the same numbers for different types and opcodes. The RDB version tells them apart.

use std::fmt;

use super::FOOTER_BYTES;
use crate::types::codec::VALKEY_VERSION;

/// The first RDB version with compressed bitmaps. Some builds of Redis 8.10 use their number for another type.
const WITH_BITMAPS: u16 = 16;
/// The RDB version of Redis 8.12.
const REDIS_8_12: u16 = 17;

/// A feature of a newer server, whose data TinyKV cannot store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NewerFeature {
    /// Redis's type `bitmap`.
    CompressedBitmaps,
    /// Redis's protection of a key from eviction.
    Bless,
    /// Members of a Redis set that have an expiry time.
    ExpiringMembers,
    /// Redis's Count-Min sketches, whose RDB encoding has a counter size since 8.12.
    CountMinSketches,
    /// Redis's JSON writes that create the missing objects on their path.
    JsonPathCreation,
    /// Valkey's type `pathhash`.
    PathHashes,
    /// The commands that Valkey puts between the keys of a full sync that runs without a fork.
    ForklessSync,
}

impl NewerFeature {
    /// The directive of Redis that turns on [`Self::JsonPathCreation`].
    pub const JSON_PATH_CREATION: &str = "json-auto-create-deep-paths";

    /// The feature of a type or an opcode in a file or payload of this RDB version.
    pub(super) fn of_code(version: u16, code: u8) -> Option<Self> {
        Some(match (version, code) {
            (VALKEY_VERSION.., 23) => Self::PathHashes,
            (VALKEY_VERSION.., 242) => Self::ForklessSync,
            (VALKEY_VERSION.., _) => return None,
            (WITH_BITMAPS.., 33) => Self::CompressedBitmaps,
            (WITH_BITMAPS.., 241) => Self::Bless,
            (REDIS_8_12.., 34 | 35) => Self::ExpiringMembers,
            _ => return None,
        })
    }

    /// The feature that a command writes or needs. For RESTORE, that is the feature of its payload.
    pub fn of_command(args: &[&[u8]]) -> Option<Self> {
        match args {
            [name, _, _, payload, ..] if name.eq_ignore_ascii_case(b"RESTORE") => {
                let footer = payload.last_chunk::<FOOTER_BYTES>()?;
                let version = u16::from_le_bytes(*footer.first_chunk()?);
                Self::of_code(version, *payload.first()?)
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
        match name {
            "bitmap" => Some(Self::CompressedBitmaps),
            "CMSk-TYPE" => Some(Self::CountMinSketches),
            "pathhash" => Some(Self::PathHashes),
            _ => None,
        }
    }

    /// What to do on the other server, so that its data can be migrated. A sentence without its full stop.
    pub fn advice(self) -> &'static str {
        match self {
            Self::CompressedBitmaps => {
                "Set bitmap-default-roaring no on that server, and store the keys of the type bitmap as strings"
            }
            Self::Bless => "Send BLESS CLEAR with NO-EVICT for each blessed key on that server",
            Self::ExpiringMembers => {
                "On that server, send SPERSIST for the members and then SUNIONSTORE key key, which also removes the key's own expiry time. \
                 Or store such sets as hashes, whose fields can expire"
            }
            Self::CountMinSketches => {
                "Delete the keys of the type CMSk-TYPE on that server, or skip them with import-skip-unreadable yes"
            }
            Self::JsonPathCreation => {
                "Set json-auto-create-deep-paths no on that server, once its clients create each object before they write into it. \
                 The setting changes only with a restart"
            }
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
const WRITES: &[(NewerFeature, &[&str])] = &[
    (
        NewerFeature::CompressedBitmaps,
        &["BITCONVERT", "BITROAROP"],
    ),
    (NewerFeature::Bless, &["BLESS"]),
    (
        NewerFeature::ExpiringMembers,
        &[
            "SADDEX",
            "SEXPIRE",
            "SEXPIREAT",
            "SPEXPIRE",
            "SPEXPIREAT",
            "SPERSIST",
        ],
    ),
    (
        NewerFeature::PathHashes,
        &["PHSET", "PHMSET", "PHDEL", "PHPATHDEL"],
    ),
];

impl fmt::Display for NewerFeature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::CompressedBitmaps => "the compressed bitmaps of Redis 8.12",
            Self::Bless => "the blessed keys (BLESS) of Redis 8.12",
            Self::ExpiringMembers => "the expiring set members of Redis 8.12",
            Self::CountMinSketches => "the Count-Min sketches of Redis 8.12",
            Self::JsonPathCreation => "the automatic creation of JSON paths of Redis 8.12",
            Self::PathHashes => "the path hashes of Valkey 9.2",
            Self::ForklessSync => "the forkless full sync of Valkey 9.2",
        })
    }
}
