//! The users of the Region. Each is a line of text whose second word is the user's name. Only the server understands the rest.
//!
//! Below [`storage::level::BOUNDED_CATALOG`], every change carries all users, and one system record holds them. From that level on, a change
//! carries only the users that it affects, and each user has a record.

use std::fmt;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use xxhash_rust::xxh3::xxh3_128;

use crate::shared_map::SharedMap;

/// The name of the record with the version, and the first byte of the name of a user's record.
pub(crate) const USERS: u8 = b'u';

/// The first word of a table that has only changes. A version follows.
const SINCE: &str = "since ";
/// The first word of a line that removes a user.
const REMOVED: &[u8] = b"- ";

/// The memory of a user, and of each of its rules, besides their text. This includes the server's parsed form.
const USER_BYTES: usize = 400;
const RULE_BYTES: usize = 64;
/// The memory of a change that waits for a checkpoint, besides its text.
const CHANGE_BYTES: usize = 128;

/// Encoded users and their version: all of them, or the changes since a [base](Self::base) version.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct StoredUsers {
    /// Counts the changes; 0 until the first one.
    pub version: u64,
    /// One line for each user, with the hashes of its passwords.
    pub table: Bytes,
}

impl fmt::Debug for StoredUsers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "users of version {} (redacted)", self.version)
    }
}

impl StoredUsers {
    /// The changes from the version `base` to `version`: names of users, each with its line, or `None` if it was removed.
    pub fn of_changes<'a>(
        base: u64,
        version: u64,
        changes: impl Iterator<Item = (&'a [u8], Option<impl AsRef<[u8]>>)>,
    ) -> Self {
        let mut table = format!("{SINCE}{base}").into_bytes();
        for (name, line) in changes {
            table.push(b'\n');
            match line {
                Some(line) => table.extend_from_slice(line.as_ref()),
                None => table.extend_from_slice(&[REMOVED, name].concat()),
            }
        }
        let table = table.into();
        Self { version, table }
    }

    /// The version to which the changes apply. `None` if the table has all users.
    pub fn base(&self) -> Option<u64> {
        let rest = self.table.strip_prefix(SINCE.as_bytes())?;
        let digits = rest.split(|byte| *byte == b'\n').next()?;
        std::str::from_utf8(digits).ok()?.parse().ok()
    }

    /// The names of the users in the table, each with its line, or `None` if it is removed.
    pub fn lines(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        let lines = self.table.split(|byte| *byte == b'\n');
        lines
            .skip(usize::from(self.base().is_some()))
            .filter(|line| !line.is_empty())
            .map(|line| (name_in(line), (!line.starts_with(REMOVED)).then_some(line)))
    }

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

fn name_in(line: &[u8]) -> &[u8] {
    line.split(u8::is_ascii_whitespace).nth(1).unwrap_or(line)
}

fn memory_of(line: &[u8]) -> usize {
    USER_BYTES + 2 * line.len() + RULE_BYTES * line.split(u8::is_ascii_whitespace).count()
}

type Lines = SharedMap<Arc<[u8]>, Arc<[u8]>>;

/// The users as of the last entry executed. A clone costs O(1).
#[derive(Clone, Default)]
pub struct UserTable {
    version: u64,
    lines: Lines,
    /// The users that have records of their own, as of the last checkpoint that was begun.
    saved: Lines,
    memory_bytes: usize,
    /// Above 0 after any change, until a checkpoint begins.
    unsaved_bytes: usize,
}

impl UserTable {
    /// Counts the changes; 0 until the first one.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// All users.
    pub fn whole(&self) -> StoredUsers {
        let lines: Vec<&[u8]> = self.lines.iter().map(|(_, line)| &**line).collect();
        StoredUsers {
            version: self.version,
            table: lines.join(&b'\n').into(),
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    pub(crate) fn unsaved_bytes(&self) -> usize {
        self.unsaved_bytes
    }

    /// Whether both have the same version and the same users.
    pub(super) fn is_same_as(&self, other: &Self) -> bool {
        self.version == other.version && self.lines == other.lines
    }

    /// The changes since the version `base`, given the names of all users that may have changed.
    pub(super) fn changes<'a>(
        &self,
        base: u64,
        names: impl Iterator<Item = &'a [u8]>,
    ) -> StoredUsers {
        let changes = names.map(|name| (name, self.lines.get(name)));
        StoredUsers::of_changes(base, self.version, changes)
    }

    /// Adopts all users, or changes. Returns the names of the users that have changed.
    pub(crate) fn apply(&mut self, stored: &StoredUsers) -> Vec<Arc<[u8]>> {
        let before = self.lines.clone();
        if stored.base().is_none() {
            let mut kept = SharedMap::default();
            for (name, _) in stored.lines() {
                kept.insert(name, ());
            }
            for (name, _) in before.iter().filter(|it| kept.get(&&it.0[..]).is_none()) {
                self.set(name, None);
            }
        }
        stored.lines().for_each(|(name, line)| self.set(name, line));
        self.version = stored.version;
        self.unsaved_bytes += CHANGE_BYTES;
        let changes = self.lines.changes_since(&before);
        changes.map(|(name, _)| Arc::clone(name)).collect()
    }

    fn set(&mut self, name: &[u8], line: Option<&[u8]>) {
        if self.lines.get(name).map(|it| &**it) == line {
            return;
        }
        let old = match line {
            Some(line) => self.lines.insert(name.into(), line.into()),
            None => self.lines.remove(name),
        };
        self.memory_bytes += line.map_or(0, memory_of);
        self.memory_bytes -= old.as_deref().map_or(0, memory_of);
        self.unsaved_bytes += CHANGE_BYTES + line.or(old.as_deref()).map_or(0, <[u8]>::len);
    }

    /// Passes the records that have changed since the last call to `put`. With `is_split`, each user gets a record of its own.
    pub(crate) fn take_changed(
        &mut self,
        is_split: bool,
        mut put: impl FnMut(&[u8], Option<Bytes>),
    ) {
        if std::mem::take(&mut self.unsaved_bytes) == 0 {
            return;
        }
        if !is_split {
            return put(&[USERS], Some(self.whole().encode()));
        }
        let (version, table) = (self.version, Bytes::new());
        put(&[USERS], Some(StoredUsers { version, table }.encode()));
        for (name, line) in self.lines.changes_since(&self.saved) {
            // A name may be longer than a key of the engine.
            let record = [&[USERS], &xxh3_128(name).to_be_bytes()[..]].concat();
            put(&record, line.map(|it| Bytes::copy_from_slice(it)));
        }
        self.saved = self.lines.clone();
    }

    /// Loads a record, given its name after [`USERS`]. The records must come in the order of their names.
    pub(crate) fn load(&mut self, name: &[u8], value: &[u8]) -> Option<()> {
        if name.is_empty() {
            self.apply(&StoredUsers::decode(value)?);
        } else {
            self.set(name_in(value), Some(value));
            self.saved = self.lines.clone();
        }
        self.unsaved_bytes = 0;
        Some(())
    }
}
