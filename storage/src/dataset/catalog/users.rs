//! The users of the Region, as one value that only the server understands.

use bytes::{Buf, Bytes};

/// The encoded users and their version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredUsers {
    /// Counts the changes; 0 until the first one.
    pub version: u64,
    /// All users, with the hashes of their passwords.
    pub table: Bytes,
}

impl StoredUsers {
    /// The version, then the table.
    pub fn encode(&self) -> Bytes {
        [&self.version.to_be_bytes()[..], &self.table]
            .concat()
            .into()
    }

    /// Reads what [`Self::encode`] wrote.
    pub fn decode(mut bytes: &[u8]) -> Option<Self> {
        let version = bytes.try_get_u64().ok()?;
        let table = Bytes::copy_from_slice(bytes);
        Some(Self { version, table })
    }
}
