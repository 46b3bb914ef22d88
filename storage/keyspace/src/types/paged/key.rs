//! The key of a page.

use std::cmp::Ordering;

use smallvec::SmallVec;
use storage::{Error, Result};

/// The longest name of a page. Longer keys have no order on disk.
pub const MAX_NAME_BYTES: usize = 1000;

/// Pages are ordered by a number, and then by a name. Most have no name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PageKey {
    number: u64,
    /// Never empty, so that keys without names compare quickly.
    name: Option<Box<[u8]>>,
}

impl Ord for PageKey {
    /// A tree's search mostly passes lower keys. Testing for that first takes fewer instructions than the derived order.
    #[inline(always)]
    fn cmp(&self, other: &Self) -> Ordering {
        if self.number > other.number {
            return Ordering::Greater;
        }
        match self.number == other.number {
            true => self.name.cmp(&other.name),
            false => Ordering::Less,
        }
    }
}

impl PartialOrd for PageKey {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl From<u64> for PageKey {
    #[inline]
    fn from(number: u64) -> Self {
        Self { number, name: None }
    }
}

impl PageKey {
    /// A key with a name of at most [`MAX_NAME_BYTES`].
    pub fn named(number: u64, name: &[u8]) -> Self {
        assert!(name.len() <= MAX_NAME_BYTES, "a page's name is short");
        let name = (!name.is_empty()).then(|| name.into());
        Self { number, name }
    }

    /// Its number.
    #[inline]
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Its name, which may be empty.
    #[inline]
    pub fn name(&self) -> &[u8] {
        self.name.as_deref().unwrap_or_default()
    }

    /// The key of its record, after the incarnation: the number in big endian, and the name.
    pub(super) fn to_record(&self) -> Vec<u8> {
        [&self.number.to_be_bytes(), self.name()].concat()
    }

    /// [`Self::to_record`] as hash and rest.
    #[inline]
    pub(super) fn split(&self) -> (u32, SmallVec<u8, 32>) {
        let mut rest = SmallVec::from(&(self.number as u32).to_be_bytes());
        if let Some(name) = &self.name {
            rest.extend_from_slice_copy(name);
        }
        ((self.number >> u32::BITS) as u32, rest)
    }

    pub(super) fn of_record(key: &[u8]) -> Result<Self> {
        match key.split_first_chunk() {
            Some((number, name)) if name.len() <= MAX_NAME_BYTES => {
                Ok(Self::named(u64::from_be_bytes(*number), name))
            }
            _ => Err(Error::corrupt("key of a page", format!("{key:02x?}"))),
        }
    }
}
