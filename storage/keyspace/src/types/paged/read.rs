//! Reads of a paged value.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Deref;

use bytes::Bytes;
use storage::Result;

use super::held::{HeldRange, Keyed};
use super::{PageKey, Paged};
use crate::types::{Discard, Elements};

/// The records of a cold value, by their keys after the incarnation.
pub(crate) trait PageSource {
    /// One record.
    fn page(&self, key: &[u8]) -> Result<Option<Bytes>>;
    /// The records from `first` to `last`, both included.
    fn pages(&self, first: &[u8], last: &[u8], backwards: bool) -> Box<Elements<'_>>;
    /// Deletes a range of records, which no later read returns. Returns false if it declines: the caller then removes them one by one.
    fn discard(&self, records: Discard) -> bool;
}

/// The bytes of a page. They are never empty.
#[derive(Clone, Debug)]
pub enum Page<'a> {
    /// In memory.
    Held(&'a [u8]),
    /// Just read from the disk. They may keep a whole block in memory.
    Read(Bytes),
}

impl Deref for Page<'_> {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Self::Held(bytes) => bytes,
            Self::Read(bytes) => bytes,
        }
    }
}

/// A paged value to read. It shows the same whether it is in memory or on disk. Only the disk can cause an error.
#[derive(Clone, Copy)]
pub struct Pages<'a> {
    pub(super) value: &'a Paged,
    pub(super) disk: Option<&'a dyn PageSource>,
}

impl Paged {
    /// To read a whole value.
    #[inline]
    pub fn pages(&self) -> Pages<'_> {
        self.pages_above(None)
    }

    /// To read a part, with the records that it lacks.
    #[inline]
    pub(crate) fn pages_above<'a>(&'a self, disk: Option<&'a dyn PageSource>) -> Pages<'a> {
        assert_eq!(self.is_part, disk.is_some(), "only a part needs the disk");
        Pages { value: self, disk }
    }
}

impl<'a> Pages<'a> {
    /// The header. It is empty only while the key does not exist.
    #[inline]
    pub fn header(self) -> &'a [u8] {
        &self.value.header.0
    }

    /// The number of pages.
    pub fn count(self) -> usize {
        self.value.totals.pages
    }

    /// The bytes of all pages, with their names.
    pub fn bytes(self) -> usize {
        self.value.totals.bytes
    }

    /// About the memory that the whole value takes. The same on all replicas.
    pub fn footprint(self) -> usize {
        self.value.footprint()
    }

    /// Whether pages come from the disk. No result of a log entry may depend on it.
    pub fn is_cold(self) -> bool {
        self.disk.is_some()
    }

    /// One page. In memory, that takes constant time for pages that are numbered from 0 without gaps.
    #[inline]
    pub fn get(self, key: impl Into<PageKey>) -> Result<Option<Page<'a>>> {
        let key = key.into();
        match self.value.pages.in_table(&key) {
            Some(page) => Ok(Some(Page::Held(&page.bytes.0))),
            None => self.find(&key),
        }
    }

    pub(super) fn find(self, key: &PageKey) -> Result<Option<Page<'a>>> {
        Ok(match (self.value.pages.get(key), self.disk) {
            (Some(page), _) => Some(Page::Held(&page.bytes.0)),
            (None, Some(disk)) if !self.value.removed.contains(key) => {
                disk.page(&key.to_record())?.map(Page::Read)
            }
            (None, _) => None,
        })
    }

    /// The first page of [`Self::range`], with its number. In memory, it saves the search for `last`.
    #[inline]
    pub fn first(self, first: u64, last: u64) -> Result<Option<(u64, Page<'a>)>> {
        if self.disk.is_none()
            && let Some((key, page)) = self.value.pages.first_in_tree(&first.into())
        {
            return Ok((*key <= last.into()).then(|| (key.number(), Page::Held(&page.bytes.0))));
        }
        let found = self.range(first, last, false).next().transpose()?;
        Ok(found.map(|(key, page)| (key.number(), page)))
    }

    /// The pages from `first` to `last`, both included, in order or in opposite order. They are read one by one.
    ///
    /// On disk this passes the records of removed pages until a compaction drops them. So begin at a page that exists, if one is known.
    #[inline]
    pub fn range(
        self,
        first: impl Into<PageKey>,
        last: impl Into<PageKey>,
        backwards: bool,
    ) -> PageIter<'a> {
        self.walk(&first.into(), &last.into(), backwards)
    }

    fn walk(self, first: &PageKey, last: &PageKey, backwards: bool) -> PageIter<'a> {
        let mut pages = PageIter {
            value: self.value,
            held: HeldRange::default(),
            next_held: None,
            disk: None,
            next_read: None,
            backwards,
        };
        if first <= last {
            pages.held = self.value.pages.range(first, last);
            pages.disk = self
                .disk
                .map(|disk| disk.pages(&first.to_record(), &last.to_record(), backwards));
        }
        pages
    }
}

/// The pages of [`Pages::range`]. Those in memory hide those on disk.
pub struct PageIter<'a> {
    value: &'a Paged,
    held: HeldRange<'a>,
    next_held: Option<Keyed<'a>>,
    disk: Option<Box<Elements<'a>>>,
    next_read: Option<(PageKey, Bytes)>,
    backwards: bool,
}

impl PageIter<'_> {
    fn read_next(&mut self) -> Result<()> {
        while self.next_read.is_none()
            && let Some(disk) = &mut self.disk
        {
            let Some((key, bytes)) = disk.next().transpose()? else {
                self.disk = None;
                break;
            };
            let key = PageKey::of_record(&key)?;
            self.next_read = (!self.value.removed.contains(&key)).then_some((key, bytes));
        }
        Ok(())
    }
}

impl<'a> Iterator for PageIter<'a> {
    type Item = Result<(Cow<'a, PageKey>, Page<'a>)>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_held = self.next_held.take().or_else(|| match self.backwards {
            true => self.held.next_back(),
            false => self.held.next(),
        });
        if let Err(error) = self.read_next() {
            return Some(Err(error));
        }
        let order = match (&self.next_held, &self.next_read) {
            (Some((held, _)), Some((read, _))) if self.backwards => read.cmp(held),
            (Some((held, _)), Some((read, _))) => (**held).cmp(read),
            (Some(_), None) => Ordering::Less,
            (None, _) => Ordering::Greater,
        };
        let read = self.next_read.take_if(|_| order.is_ge());
        match self.next_held.take_if(|_| order.is_le()) {
            Some((key, page)) => Some(Ok((key, Page::Held(&page.bytes.0)))),
            None => read.map(|(key, bytes)| Ok((Cow::Owned(key), Page::Read(bytes)))),
        }
    }
}
