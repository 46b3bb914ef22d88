//! A large document: a tree of *branches*, whose children lie in *pages*.
//!
//! An array or object of more than [`PAGE_MAX_BYTES`] is a branch: a list of pages. A page holds consecutive children,
//! [packed](super::packed), and a link for each child that is a branch itself. Each page and each branch is one record. So a change writes
//! one page, and the list of pages only if a page is split or removed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::names::NameIndex;
use super::packed::{self, Container, PackedChange, PackedChildren, PackedLink, Spot};
use super::value::Json;
use crate::types::Edit;

/// A page beyond this is split. Only a page with one long string or name stays larger.
pub const PAGE_MAX_BYTES: usize = 2048;
/// New pages are filled to here, which leaves room for changes.
const PAGE_FILL_BYTES: usize = 1024;

/// A large document.
#[derive(Clone, Debug, Default)]
pub struct Paged {
    pub(super) root: PackedLink,
    pub(super) branches: BTreeMap<u64, Branch>,
    pub(super) pages: BTreeMap<u64, Vec<u8>>,
    /// Pages and branches share their ids. No id is reused.
    pub(super) next_id: u64,
    /// The size of all pages.
    pub(super) bytes: usize,
    pub(super) names: NameIndex,
    /// The ids whose records are yet to be written or deleted.
    pub(super) unwritten: BTreeSet<u64>,
    /// Ids from here on have never had a record.
    pub(super) first_new_id: u64,
    /// Records were applied, so the counts and names must be rebuilt.
    pub(super) is_stale: bool,
}

/// A large array or object.
#[derive(Clone, Debug)]
pub(super) struct Branch {
    pub(super) container: Container,
    /// The branch's pages, all non-empty.
    pub(super) pages: Vec<PageRef>,
}

/// A page of a branch.
#[derive(Clone, Copy, Debug)]
pub(super) struct PageRef {
    pub(super) id: u64,
    /// The position of its first child in the branch: see [`Branch::number_from`].
    pub(super) start: usize,
    /// The number of children.
    pub(super) len: usize,
}

impl Branch {
    /// The number of children.
    pub(super) fn len(&self) -> usize {
        self.pages.last().map_or(0, |page| page.start + page.len)
    }

    /// Which page has the child at a position, and which child it is there. The last page stands for all later positions.
    pub(super) fn locate(&self, position: usize) -> (usize, usize) {
        let nth = self.pages.partition_point(|page| page.start <= position);
        let nth = nth.saturating_sub(1);
        (
            nth,
            position - self.pages.get(nth).map_or(0, |page| page.start),
        )
    }

    /// Sets where the pages start, after a change of the page at `nth` or of later ones.
    fn number_from(&mut self, nth: usize) {
        let before = nth.checked_sub(1).and_then(|nth| self.pages.get(nth));
        let mut start = before.map_or(0, |page| page.start + page.len);
        for page in self.pages.iter_mut().skip(nth) {
            page.start = start;
            start += page.len;
        }
    }
}

impl Paged {
    /// A document whose root has these children.
    pub(super) fn new(children: PackedChildren<'_>) -> Self {
        let mut paged = Self::default();
        paged.root = paged.add_branch(children);
        paged
    }

    pub(super) fn root(&self) -> Json<'_> {
        Json {
            packed: &self.root,
            paged: Some(self),
        }
    }

    pub(super) fn branch(&self, id: u64) -> Option<&Branch> {
        self.branches.get(&id)
    }

    pub(super) fn page(&self, id: u64) -> &[u8] {
        self.pages.get(&id).map_or(&[], Vec::as_slice)
    }

    /// The position and the packed value of a member of a branch.
    pub(super) fn member(&self, id: u64, name: &[u8]) -> Option<(usize, &[u8])> {
        self.names.positions(id, name).find_map(|position| {
            let (own, value) = self.child(id, position)?;
            (packed::string(own) == name).then_some((position, value))
        })
    }

    /// The packed name and value of a child of a branch.
    fn child(&self, id: u64, position: usize) -> Option<(&[u8], &[u8])> {
        let branch = self.branch(id)?;
        let (nth, at) = branch.locate(position);
        let page = self.page(branch.pages.get(nth)?.id);
        branch.container.children(page).nth(at)
    }

    /// Changes the value at the end of a way. `None` if there is no such value. The root cannot be replaced here.
    pub(super) fn change(
        &mut self,
        way: &[u32],
        change: &PackedChange<'_>,
        edit: &mut Edit<'_>,
    ) -> Option<()> {
        let first_added = self.next_id;
        let changed = self.change_at(way, change, edit);
        (first_added..self.next_id).for_each(|id| self.save(id, edit));
        changed
    }

    fn change_at(
        &mut self,
        mut way: &[u32],
        change: &PackedChange<'_>,
        edit: &mut Edit<'_>,
    ) -> Option<()> {
        let mut id = packed::linked(&self.root)?;
        while let [position, rest @ ..] = way {
            way = rest;
            let branch = self.branch(id)?;
            let (nth, at) = branch.locate(*position as usize);
            let page_id = branch.pages.get(nth)?.id;
            let page = self.page(page_id);
            let spot = Spot::find(page, branch.container.value_span(page, at)?, &mut way)?;
            match packed::linked(page.get(spot.span.clone())?) {
                Some(inner) if !way.is_empty() || !matches!(change, PackedChange::Replace(_)) => {
                    id = inner
                }
                replaced => {
                    self.edit_page(page_id, edit, |page| spot.change(page, change))??;
                    if let Some(replaced) = replaced {
                        self.remove_branch(replaced, edit);
                    }
                    return self.split_if_full(id, nth, edit);
                }
            }
        }
        match change {
            PackedChange::Replace(_) => None,
            PackedChange::Splice(positions, new) => {
                self.remove_children(id, std::slice::from_ref(positions), edit)?;
                self.insert_children(id, positions.start, new, edit)
            }
            PackedChange::Remove(ranges) => self.remove_children(id, ranges, edit),
            &PackedChange::SwapRemove(position) => self.swap_remove(id, position, edit),
        }
    }

    /// Removes a member. It changes places with the last one first, so no other position changes.
    fn swap_remove(&mut self, id: u64, position: usize, edit: &mut Edit<'_>) -> Option<()> {
        let last = self.branch(id)?.len().checked_sub(1)?;
        if position < last {
            let (name, value) = self.child(id, last)?;
            let removed = self.replace_member(id, position, &[name, value].concat(), edit)?;
            self.replace_member(id, last, &removed, edit)?;
        }
        self.remove_children(id, std::slice::from_ref(&(last..last + 1)), edit)?;
        match position < last {
            true => self.split_if_full(id, self.branch(id)?.locate(position).0, edit),
            false => Some(()),
        }
    }

    /// Returns the old member. The branch to which it may link stays.
    fn replace_member(
        &mut self,
        id: u64,
        position: usize,
        new: &[u8],
        edit: &mut Edit<'_>,
    ) -> Option<Vec<u8>> {
        let (branch, object) = (self.branch(id)?, Container::Object);
        let (nth, at) = branch.locate(position);
        let old = self.splice_page(branch.pages.get(nth)?.id, object, at..at + 1, new, edit)?;
        self.names.remove(id, position, object.children(&old));
        self.names.add(id, position, object.children(new));
        Some(old)
    }

    /// Replaces children of a page, and returns the old ones.
    fn splice_page(
        &mut self,
        page: u64,
        container: Container,
        children: Range<usize>,
        new: &[u8],
        edit: &mut Edit<'_>,
    ) -> Option<Vec<u8>> {
        self.edit_page(page, edit, |page| {
            let span = container.span(page, children);
            let old = page.get(span.clone()).unwrap_or_default().to_vec();
            packed::splice(page, span, new);
            old
        })
    }

    fn edit_page<R>(
        &mut self,
        id: u64,
        edit: &mut Edit<'_>,
        change: impl FnOnce(&mut Vec<u8>) -> R,
    ) -> Option<R> {
        self.save(id, edit);
        let page = self.pages.get_mut(&id)?;
        self.bytes -= page.len();
        let result = change(page);
        page.shrink_to(page.len() + page.len() / 8);
        self.bytes += page.len();
        self.unwritten.insert(id);
        Some(result)
    }

    fn insert_children(
        &mut self,
        id: u64,
        position: usize,
        new: &[u8],
        edit: &mut Edit<'_>,
    ) -> Option<()> {
        if new.is_empty() {
            return Some(());
        }
        if self.branch(id)?.pages.is_empty() {
            self.save(id, edit);
            let first = self.add_page(Vec::new(), 0);
            self.branches.get_mut(&id)?.pages.push(first);
            self.unwritten.insert(id);
        }
        let branch = self.branches.get_mut(&id)?;
        let (container, (nth, at)) = (branch.container, branch.locate(position));
        let count = container.children(new).count();
        let page = branch.pages.get_mut(nth)?;
        page.len += count;
        let page = page.id;
        branch.number_from(nth);
        self.names.add(id, position, container.children(new));
        self.splice_page(page, container, at..at, new, edit)?;
        self.split_if_full(id, nth, edit)
    }

    /// The ranges descend, so the start of a page holds for as long as it is needed, and the pages are numbered only once.
    fn remove_children(
        &mut self,
        id: u64,
        ranges: &[Range<usize>],
        edit: &mut Edit<'_>,
    ) -> Option<()> {
        let mut first_changed = None;
        for positions in ranges.iter().filter(|positions| !positions.is_empty()) {
            let (mut nth, mut at) = self.branch(id)?.locate(positions.start);
            first_changed = Some(nth);
            let mut left = positions.len();
            while left > 0
                && let Some(count) = self.remove_from_page(id, nth, at..at + left, edit)
            {
                (nth, at, left) = (nth + 1, 0, left - count);
            }
        }
        if let Some(first) = first_changed {
            let changed = self.branch(id)?.pages.get(first..)?;
            if edit.former().is_some() && changed.iter().any(|page| page.len == 0) {
                self.save(id, edit);
            }
            let branch = self.branches.get_mut(&id)?;
            let emptied = branch.pages.extract_if(first.., |page| page.len == 0);
            let emptied: Vec<_> = emptied.collect();
            branch.number_from(first);
            for page in emptied {
                self.remove_page(page.id, edit);
                self.unwritten.insert(id);
            }
        }
        Some(())
    }

    /// Removes the given children that are in the page at `nth`, and returns their number. `None` after the last page.
    fn remove_from_page(
        &mut self,
        id: u64,
        nth: usize,
        children: Range<usize>,
        edit: &mut Edit<'_>,
    ) -> Option<usize> {
        let branch = self.branches.get_mut(&id)?;
        let (container, page) = (branch.container, branch.pages.get_mut(nth)?);
        let count = children.end.min(page.len).saturating_sub(children.start);
        page.len -= count;
        let (page, position) = (page.id, page.start + children.start);
        if count > 0 {
            let removed = self.splice_page(page, container, children, &[], edit)?;
            self.forget_children(id, position, container.children(&removed), edit);
        }
        Some(count)
    }

    /// Replaces a page that has grown too large by several. Large children become branches.
    fn split_if_full(&mut self, id: u64, nth: usize, edit: &mut Edit<'_>) -> Option<()> {
        let branch = self.branch(id)?;
        let (container, page) = (branch.container, *branch.pages.get(nth)?);
        let is_one_string = |bytes| {
            let mut values = container.children(bytes).map(|(_, value)| value);
            page.len == 1 && values.next().and_then(packed::children).is_none()
        };
        if self.page(page.id).len() <= PAGE_MAX_BYTES || is_one_string(self.page(page.id)) {
            return Some(());
        }
        self.save(id, edit);
        let bytes = self.remove_page(page.id, edit);
        let pages = self.add_pages(container.children(&bytes));
        let branch = self.branches.get_mut(&id)?;
        branch.pages.splice(nth..=nth, pages);
        branch.number_from(nth);
        self.unwritten.insert(id);
        Some(())
    }

    fn new_id(&mut self) -> u64 {
        let id = self.next_id;
        self.next_id += 1;
        self.unwritten.insert(id);
        id
    }

    fn add_branch(&mut self, children: PackedChildren<'_>) -> PackedLink {
        let (id, container) = (self.new_id(), children.container);
        self.names.add(id, 0, children.clone());
        let pages = self.add_pages(children);
        let mut branch = Branch { container, pages };
        branch.number_from(0);
        self.branches.insert(id, branch);
        packed::link(id)
    }

    /// Fills new pages of a branch with these children.
    fn add_pages(&mut self, children: PackedChildren<'_>) -> Vec<PageRef> {
        let (mut pages, mut bytes, mut len) = (Vec::new(), Vec::new(), 0);
        let mut end_page = |paged: &mut Self, bytes: &mut Vec<u8>, len: &mut usize| {
            let page = paged.add_page(bytes.clone(), std::mem::take(len));
            bytes.clear();
            pages.push(page);
        };
        for (name, value) in children {
            let large = packed::children(value).filter(|_| value.len() > PAGE_MAX_BYTES);
            let link = large.map(|children| self.add_branch(children));
            let value = link.as_ref().map_or(value, PackedLink::as_slice);
            if len > 0 && bytes.len() + name.len() + value.len() > PAGE_FILL_BYTES {
                end_page(self, &mut bytes, &mut len);
            }
            bytes.extend_from_slice(name);
            bytes.extend_from_slice(value);
            len += 1;
        }
        if len > 0 {
            end_page(self, &mut bytes, &mut len);
        }
        pages
    }

    fn add_page(&mut self, bytes: Vec<u8>, len: usize) -> PageRef {
        let id = self.new_id();
        self.bytes += bytes.len();
        self.pages.insert(id, bytes);
        PageRef { id, start: 0, len }
    }

    fn remove_page(&mut self, id: u64, edit: &mut Edit<'_>) -> Vec<u8> {
        self.save(id, edit);
        let bytes = self.pages.remove(&id).unwrap_or_default();
        self.bytes -= bytes.len();
        self.unwritten.insert(id);
        bytes
    }

    fn remove_branch(&mut self, id: u64, edit: &mut Edit<'_>) {
        self.save(id, edit);
        let Some(Branch {
            container, pages, ..
        }) = self.branches.remove(&id)
        else {
            debug_assert!(false, "a link leads to a branch");
            return;
        };
        self.unwritten.insert(id);
        for page in pages {
            let bytes = self.remove_page(page.id, edit);
            self.forget_children(id, page.start, container.children(&bytes), edit);
        }
    }

    /// Drops the names and branches of children that a branch had from the position `first` on.
    fn forget_children(
        &mut self,
        id: u64,
        first: usize,
        children: PackedChildren<'_>,
        edit: &mut Edit<'_>,
    ) {
        self.names.remove(id, first, children.clone());
        for id in children.filter_map(|(_, value)| packed::linked(value)) {
            self.remove_branch(id, edit);
        }
    }
}
