//! Changes of a paged value.
//!
//! The header and each changed page are copied to the write set, once for a run of commands on one key. So both should be short.

use storage::Result;

use super::{PageKey, PageRun, PageSource, Paged, Pages};
use crate::types::RecordChanges;

/// A paged value to change. Nothing is undone, so a command checks all that can refuse it first.
pub struct PagesMut<'a> {
    value: &'a mut Paged,
    disk: Option<&'a dyn PageSource>,
    /// Collects the former pages for a savepoint.
    former: Option<&'a mut RecordChanges>,
    is_changed: bool,
}

impl Paged {
    /// To change a whole value.
    #[inline]
    pub fn pages_mut(&mut self) -> PagesMut<'_> {
        self.pages_mut_above(None)
    }

    /// Like [`Self::pages_mut`], and saves each page in `former` before it changes.
    #[inline]
    pub(crate) fn pages_mut_saving<'a>(
        &'a mut self,
        former: Option<&'a mut RecordChanges>,
    ) -> PagesMut<'a> {
        PagesMut {
            former,
            ..self.pages_mut()
        }
    }

    /// To change a part, with the records that it lacks.
    #[inline]
    pub(crate) fn pages_mut_above<'a>(
        &'a mut self,
        disk: Option<&'a dyn PageSource>,
    ) -> PagesMut<'a> {
        assert_eq!(self.is_part, disk.is_some(), "only a part needs the disk");
        PagesMut {
            value: self,
            disk,
            former: None,
            is_changed: false,
        }
    }
}

impl PagesMut<'_> {
    /// To read it, with the changes so far.
    #[inline]
    pub fn read(&self) -> Pages<'_> {
        Pages {
            value: self.value,
            disk: self.disk,
        }
    }

    /// Whether the key exists.
    #[inline]
    pub fn exists(&self) -> bool {
        !self.value.header.0.is_empty()
    }

    /// Whether the header or a page was written.
    #[inline]
    pub fn is_changed(&self) -> bool {
        self.is_changed
    }

    /// The header. Filling an empty one creates the key. Emptying it deletes the key with all its pages, in constant time.
    #[inline]
    pub fn header_mut(&mut self) -> &mut Vec<u8> {
        self.is_changed = true;
        &mut self.value.header.0
    }

    /// Changes a page in place. A missing page is empty, and a page that ends up empty is removed.
    #[inline]
    pub fn update<R>(
        &mut self,
        key: impl Into<PageKey>,
        change: impl FnOnce(&mut Vec<u8>) -> R,
    ) -> Result<R> {
        let (mut change, mut result) = (Some(change), None);
        self.change_page(key.into(), &mut |page| {
            result = change.take().map(|change| change(page));
        })?;
        Ok(result.unwrap_or_else(|| unreachable!("the change runs once")))
    }

    /// Sets a page.
    pub fn put(&mut self, key: impl Into<PageKey>, mut bytes: Vec<u8>) -> Result<()> {
        bytes.shrink_to_fit();
        self.update(key, |page| *page = bytes)
    }

    /// Removes a page, and returns its bytes. They are empty if it did not exist.
    pub fn remove(&mut self, key: impl Into<PageKey>) -> Result<Vec<u8>> {
        self.update(key, std::mem::take)
    }

    /// Removes a run of pages, which must be unchanged since they were counted. A long run of a cold value is neither read nor held.
    pub fn remove_run(&mut self, run: &PageRun) -> Result<()> {
        let Some((first, last)) = &run.ends else {
            return Ok(());
        };
        let discard = self.disk.zip(run.to_discard());
        let is_discarded = discard.is_some_and(|(disk, records)| disk.discard(records));
        // After a discard, only the pages in memory are left.
        let mut keys = Vec::new();
        for page in self.read().range(first.clone(), last.clone(), false) {
            keys.push(page?.0.into_owned());
        }
        debug_assert!(is_discarded || keys.len() == run.totals.pages);
        for key in keys {
            self.save(&key);
            self.value.release(&key);
            self.value.removed.insert(key);
        }
        self.value.totals.pages -= run.totals.pages;
        self.value.totals.bytes -= run.totals.bytes;
        self.is_changed = true;
        Ok(())
    }

    #[inline]
    fn save(&mut self, key: &PageKey) {
        if let Some(former) = &mut self.former {
            let (hash, rest) = key.split();
            match self.value.pages.get(key) {
                Some(page) => former.note(hash, &rest, Some(&[&page.bytes.0])),
                None => former.note(hash, &rest, None),
            }
        }
    }

    fn change_page(&mut self, key: PageKey, change: &mut dyn FnMut(&mut Vec<u8>)) -> Result<()> {
        self.save(&key);
        let value = &mut *self.value;
        let Some(page) = value.pages.get_mut(&key) else {
            let bytes = self.read().find(&key)?.map(|page| page.to_vec());
            self.value.hold(key.clone(), bytes.unwrap_or_default());
            return self.change_page(key, change);
        };
        let bytes = &mut page.bytes.0;
        let (old_len, old_capacity) = (bytes.len(), bytes.capacity());
        change(bytes);
        value.totals.resize(&key, old_len, bytes.len());
        value.allocated = value.allocated + bytes.capacity() - old_capacity;
        self.is_changed |= old_len > 0 || !bytes.is_empty();
        if bytes.is_empty() {
            value.release(&key);
            value.removed.extend((old_len > 0).then_some(key));
        } else if !std::mem::replace(&mut page.is_changed, true) {
            value.removed.remove(&key);
            value.changed.push(key);
        }
        Ok(())
    }

    /// Gives a new key the header and the pages of a whole value.
    pub(crate) fn copy_from(&mut self, whole: &Paged) -> Result<()> {
        self.header_mut().clone_from(&whole.header.0);
        let mut pages = whole.pages.iter();
        pages.try_for_each(|(key, page)| self.put(key.into_owned(), page.bytes.0.clone()))
    }
}
