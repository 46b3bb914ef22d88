//! Paged values: a header in the key's own record, and ordered pages with a record each.
//!
//! Time series, sketches, vector sets and arrays are stored this way. This crate does not know what their bytes mean: the crate `modules`
//! does, and describes each type by a [`Format`].
//!
//! A command names no [part](crate::dataset::Selection) of such a value beforehand. It asks for pages as it goes, and gets them from memory
//! or from the disk. So a value may be far larger than memory.
//!
//! | module | what it holds |
//! |---|---|
//! | `key` | the keys of pages |
//! | `held` | the pages in memory |
//! | `read`, `write` | what commands see |
//! | `run` | consecutive pages that are removed together |
//! | `format` | the RDB encodings, and the types' rows in the list of all types |

mod format;
mod held;
mod key;
mod read;
mod run;
#[cfg(test)]
mod tests;
mod write;

use std::collections::BTreeSet;

use smallvec::SmallVec;
use storage::{Error, Result};

pub(crate) use self::format::PagedAs;
pub use self::format::{CommandSink, Format, Formats, WholePages};
use self::held::HeldPages;
pub use self::key::{MAX_NAME_BYTES, PageKey};
pub(crate) use self::read::PageSource;
pub use self::read::{Page, PageIter, Pages};
pub use self::run::PageRun;
pub use self::write::PagesMut;
use super::{Edit, Elements, Encoding, KeySpan, Large, Missing, Size, digest, room};
use crate::cpu_cache::WARM_KEYS;

/// The memory of a page besides its name and its bytes.
pub const PAGE_OVERHEAD_BYTES: usize = 96;

/// The data set counts this many bytes as one element.
const ELEMENT_BYTES: usize = 128;

/// A paged value, or the part of a cold one that a command has changed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Paged {
    header: Buffer,
    pages: HeldPages,
    totals: Totals,
    /// The memory of `pages`.
    allocated: usize,
    /// The pages whose records are out of date.
    changed: SmallVec<PageKey, 1>,
    /// The pages that are gone, and may still have a record.
    removed: BTreeSet<PageKey>,
    is_part: bool,
}

/// Counts all pages, also those that a part lacks.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Totals {
    pages: usize,
    /// With their names.
    bytes: usize,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct HeldPage {
    bytes: Buffer,
    is_changed: bool,
}

/// Bytes whose copy takes as much memory as they do.
#[derive(Debug, Default, PartialEq)]
struct Buffer(Vec<u8>);

impl Clone for Buffer {
    fn clone(&self) -> Self {
        Self(room::clone_with_room(&self.0))
    }
}

impl Totals {
    /// Counts the change of a page's length. A missing page has the length 0.
    #[inline]
    fn resize(&mut self, key: &PageKey, old: usize, new: usize) {
        let (was, is) = (usize::from(old > 0), usize::from(new > 0));
        self.pages = self.pages + is - was;
        self.bytes = self.bytes + new + is * key.name().len() - old - was * key.name().len();
    }
}

impl Paged {
    /// A part without pages, from the key's own record.
    pub(crate) fn part(meta: &[u8]) -> Result<Self> {
        let (totals, header) = split_meta(meta)?;
        Ok(Self {
            header: Buffer(header.to_vec()),
            totals,
            is_part: true,
            ..Self::default()
        })
    }

    /// About the memory of the whole value. The same on all replicas.
    fn footprint(&self) -> usize {
        self.header.0.len() + self.totals.bytes + self.totals.pages * PAGE_OVERHEAD_BYTES
    }

    /// Puts a page that is not in memory there. The totals stay.
    fn hold(&mut self, key: PageKey, bytes: Vec<u8>) {
        self.allocated += PAGE_OVERHEAD_BYTES + key.name().len() + bytes.capacity();
        let page = HeldPage {
            bytes: Buffer(bytes),
            is_changed: false,
        };
        self.pages.insert(key, page);
    }

    /// Takes a page out of memory, and returns its length. The totals stay.
    fn release(&mut self, key: &PageKey) -> usize {
        self.pages.remove(key).map_or(0, |page| {
            self.allocated -= PAGE_OVERHEAD_BYTES + key.name().len() + page.bytes.0.capacity();
            page.bytes.0.len()
        })
    }
}

/// The key's own record has three numbers of eight bytes, which count elements, pages and bytes. The header follows.
fn split_meta(meta: &[u8]) -> Result<(Totals, &[u8])> {
    let split = meta.split_at_checked(3 * size_of::<u64>());
    let Some((&[_, pages, bytes], header)) = split.map(|(head, rest)| (head.as_chunks().0, rest))
    else {
        return Err(Error::corrupt("paged value", format!("{meta:02x?}")));
    };
    let [pages, bytes] = [pages, bytes].map(|it| u64::from_le_bytes(it) as usize);
    Ok((Totals { pages, bytes }, header))
}

impl Large for Paged {
    const ENCODING: Encoding = Encoding::Blocks;

    fn len(&self) -> usize {
        self.footprint().div_ceil(ELEMENT_BYTES)
    }

    fn memory_bytes(&self) -> usize {
        /// A tree's first node has room for eleven pages.
        const ROOT_BYTES: usize = 512;
        let root = if self.pages.is_empty() { 0 } else { ROOT_BYTES };
        size_of::<Self>() + self.header.0.capacity() + root + self.allocated
    }

    fn size(&self) -> Option<Size> {
        Some(Size::new(self.footprint(), self.totals.pages))
    }

    fn meta(&self, out: &mut Vec<u8>) {
        for number in [self.len(), self.totals.pages, self.totals.bytes] {
            out.extend_from_slice(&(number as u64).to_le_bytes());
        }
        out.extend_from_slice(&self.header.0);
    }

    fn load(meta: &[u8], elements: &mut Elements<'_>) -> Result<Self> {
        let mut value = Self::default();
        for element in elements {
            let (key, page) = element?;
            value.set_record(&key, Some(&page))?;
        }
        value.finish(meta)?;
        Ok(value)
    }

    fn load_part(meta: &[u8], _: &mut Elements<'_>, _: &Missing) -> Result<Option<Self>> {
        Self::part(meta).map(Some)
    }

    fn set_record(&mut self, key: &[u8], record: Option<&[u8]>) -> Result<()> {
        let key = PageKey::of_record(key)?;
        let old = self.release(&key);
        self.totals.resize(&key, old, record.map_or(0, <[u8]>::len));
        if let Some(bytes) = record {
            self.hold(key, bytes.to_vec());
        }
        Ok(())
    }

    fn finish(&mut self, meta: &[u8]) -> Result<()> {
        let (totals, header) = split_meta(meta)?;
        if totals != self.totals {
            let detail = format!("{:?} where its record says {totals:?}", self.totals);
            return Err(Error::corrupt("paged value", detail));
        }
        self.header = Buffer(header.to_vec());
        Ok(())
    }

    fn write_all(&self, edit: &mut Edit<'_>) {
        for (key, page) in self.pages.iter() {
            let (hash, rest) = key.split();
            edit.put(hash, &rest, &[&page.bytes.0]);
        }
    }

    fn write_span(&self, span: KeySpan<'_>, edit: &mut Edit<'_>) {
        let [first, last] = span.prefixes().map(u64::from_be_bytes);
        let first = PageKey::of_record(span.start).unwrap_or_else(|_| first.into());
        let last = (span.end.and_then(|end| PageKey::of_record(end).ok()))
            .unwrap_or_else(|| PageKey::named(last, &[u8::MAX; MAX_NAME_BYTES]));
        // A bound that is no key of a page lets in all pages of its number.
        let is_inside =
            |key: Vec<u8>| span.start <= &key[..] && span.end.is_none_or(|end| *key < *end);
        let pages = self.pages.range(&first, &last);
        for (key, page) in span.pick(pages.filter(|(key, _)| is_inside(key.to_record()))) {
            let (hash, rest) = key.split();
            edit.put(hash, &rest, &[&page.bytes.0]);
        }
    }

    fn write_unwritten(&mut self, edit: &mut Edit<'_>) {
        if !self.removed.is_empty() {
            for key in std::mem::take(&mut self.removed) {
                let (hash, rest) = key.split();
                edit.delete(hash, &rest);
            }
        }
        for keys in std::mem::take(&mut self.changed).chunks(WARM_KEYS) {
            let records: SmallVec<_, WARM_KEYS> = keys.iter().map(PageKey::split).collect();
            if keys.len() > 1 {
                edit.warm(records.iter().map(|(hash, rest)| (*hash, &rest[..])));
            }
            for (key, (hash, rest)) in keys.iter().zip(&records) {
                if let Some(page) = self.pages.get_mut(key)
                    && std::mem::take(&mut page.is_changed)
                {
                    edit.put(*hash, rest, &[&page.bytes.0]);
                }
            }
        }
    }

    fn digest(&self) -> u64 {
        let pages = self.pages.iter();
        pages
            .map(|(key, page)| digest(&page.bytes.0).wrapping_mul(digest(&key.to_record()) | 1))
            .fold(digest(&self.header.0), u64::wrapping_add)
    }
}
