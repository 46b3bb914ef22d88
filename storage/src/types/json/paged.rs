//! A large document: a tree of *branches*, whose children lie in *pages*.
//!
//! An array or object of more than [`PAGE_MAX_BYTES`] is a branch: a list of pages. A page holds consecutive children,
//! [packed](super::packed), and a link for each child that is a branch itself. Each page and each branch is one record. So a change
//! writes one page, and the list of pages only if a page splits or goes.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use siphasher::sip::SipHasher13;

use super::packed::{self, Change, Children, Container, Link, Spot};
use super::value::{Json, find_member};

/// A page beyond this is split. Only a page with one long string or name stays larger.
const PAGE_MAX_BYTES: usize = 2048;
/// New pages are filled to here, which leaves room for changes.
const PAGE_FILL_BYTES: usize = 1024;

/// A large document.
#[derive(Clone, Debug, Default)]
pub struct Paged {
    pub(super) root: Link,
    pub(super) branches: BTreeMap<u64, Branch>,
    pub(super) pages: BTreeMap<u64, Vec<u8>>,
    /// Pages and branches share their ids. None is used twice.
    pub(super) next_id: u64,
    /// Of all pages.
    pub(super) bytes: usize,
    pub(super) names: Names,
    /// The ids whose records are yet to be written or deleted.
    pub(super) unwritten: BTreeSet<u64>,
    /// Ids from here on have never had a record.
    pub(super) first_new_id: u64,
    /// Records were taken in, so the counts and names are to be made anew.
    pub(super) is_stale: bool,
}

/// A large array or object.
#[derive(Clone, Debug)]
pub(super) struct Branch {
    pub(super) container: Container,
    /// None of them is empty.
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
    pub(super) fn number_from(&mut self, nth: usize) {
        let before = nth.checked_sub(1).and_then(|nth| self.pages.get(nth));
        let mut start = before.map_or(0, |page| page.start + page.len);
        for page in self.pages.iter_mut().skip(nth) {
            page.start = start;
            start += page.len;
        }
    }
}

/// Tells which page has a member of a large object. It counts the names of each page by their hash. It has no records.
#[derive(Clone, Debug, Default)]
pub(super) struct Names(BTreeMap<(u32, u64), u32>);

impl Names {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    fn hash(branch: u64, name: &[u8]) -> u32 {
        SipHasher13::new_with_keys(branch, 0).hash(name) as u32
    }

    fn keys(branch: u64, page: u64, children: Children<'_>) -> impl Iterator<Item = (u32, u64)> {
        let members = (children.container == Container::Object).then_some(children);
        let members = members.into_iter().flatten();
        members.map(move |(name, _)| (Self::hash(branch, packed::string(name)), page))
    }

    pub(super) fn add(&mut self, branch: u64, page: u64, children: Children<'_>) {
        for key in Self::keys(branch, page, children) {
            *self.0.entry(key).or_default() += 1;
        }
    }

    fn remove(&mut self, branch: u64, page: u64, children: Children<'_>) {
        for key in Self::keys(branch, page, children) {
            match self.0.entry(key) {
                Entry::Occupied(mut count) if *count.get() > 1 => *count.get_mut() -= 1,
                Entry::Occupied(count) => drop(count.remove()),
                Entry::Vacant(_) => debug_assert!(false, "every name is counted"),
            }
        }
    }

    /// The pages that may have the name.
    fn pages(&self, branch: u64, name: &[u8]) -> impl Iterator<Item = u64> {
        let hash = Self::hash(branch, name);
        let found = self.0.range((hash, 0)..=(hash, u64::MAX));
        found.map(|((_, page), _)| *page)
    }
}

impl Paged {
    /// A document whose root has these children.
    pub(super) fn new(children: Children<'_>) -> Self {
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
        let branch = self.branch(id)?;
        self.names.pages(id, name).find_map(|page| {
            let start = branch.pages.iter().find(|own| own.id == page)?.start;
            let (at, value) = find_member(branch.container.children(self.page(page)), name)?;
            Some((start + at, value))
        })
    }

    /// Changes the value at the end of a way. `None` if there is no such value. The root cannot be replaced here.
    pub(super) fn change(&mut self, mut way: &[u32], change: &Change<'_>) -> Option<()> {
        let mut id = packed::linked(&self.root)?;
        while let [position, rest @ ..] = way {
            way = rest;
            let branch = self.branch(id)?;
            let (nth, at) = branch.locate(*position as usize);
            let page_id = branch.pages.get(nth)?.id;
            let page = self.page(page_id);
            let spot = Spot::find(page, branch.container.value_span(page, at)?, &mut way)?;
            match packed::linked(page.get(spot.span.clone())?) {
                Some(inner) if !way.is_empty() || change.of_children().is_some() => id = inner,
                replaced => {
                    self.edit_page(page_id, |page| spot.change(page, change))??;
                    if let Some(replaced) = replaced {
                        self.remove_branch(replaced);
                    }
                    return self.split_if_full(id, nth);
                }
            }
        }
        let (positions, new) = change.of_children()?;
        self.remove_children(id, positions.clone(), matches!(change, Change::Lift(_)))?;
        self.insert_children(id, positions.start, new)
    }

    fn edit_page<R>(&mut self, id: u64, edit: impl FnOnce(&mut Vec<u8>) -> R) -> Option<R> {
        let page = self.pages.get_mut(&id)?;
        self.bytes -= page.len();
        let result = edit(page);
        page.shrink_to(page.len() + page.len() / 8);
        self.bytes += page.len();
        self.unwritten.insert(id);
        Some(result)
    }

    fn insert_children(&mut self, id: u64, position: usize, new: &[u8]) -> Option<()> {
        if new.is_empty() {
            return Some(());
        }
        if self.branch(id)?.pages.is_empty() {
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
        self.names.add(id, page, container.children(new));
        self.edit_page(page, |page| {
            let span = container.span(page, at..at);
            packed::splice(page, span, new);
        })?;
        self.split_if_full(id, nth)
    }

    /// With `keeps_branches`, the branches to which the children link stay.
    fn remove_children(
        &mut self,
        id: u64,
        positions: Range<usize>,
        keeps_branches: bool,
    ) -> Option<()> {
        let branch = self.branches.get_mut(&id)?;
        let (container, (first, mut at)) = (branch.container, branch.locate(positions.start));
        let mut left = positions
            .len()
            .min(branch.len().saturating_sub(positions.start));
        // For each page: which of its children go.
        let mut losses = Vec::new();
        for page in branch.pages.iter_mut().skip(first) {
            if left == 0 {
                break;
            }
            let count = left.min(page.len - at);
            losses.push((page.id, at..at + count, count == page.len));
            (page.len, left, at) = (page.len - count, left - count, 0);
        }
        if losses.iter().any(|(_, _, is_emptied)| *is_emptied) {
            branch.pages.retain(|page| page.len > 0);
            self.unwritten.insert(id);
        }
        branch.number_from(first);
        for (page, positions, is_emptied) in losses {
            let removed = match is_emptied {
                true => self.remove_page(page),
                false => self.edit_page(page, |page| {
                    page.drain(container.span(page, positions)).collect()
                })?,
            };
            self.names.remove(id, page, container.children(&removed));
            if !keeps_branches {
                self.remove_branches_of(container.children(&removed));
            }
        }
        Some(())
    }

    /// Replaces a page that has grown too large by several. Large children become branches.
    fn split_if_full(&mut self, id: u64, nth: usize) -> Option<()> {
        let branch = self.branch(id)?;
        let (container, page) = (branch.container, *branch.pages.get(nth)?);
        let is_one_string = |bytes| {
            let mut values = container.children(bytes).map(|(_, value)| value);
            page.len == 1 && values.next().and_then(packed::children).is_none()
        };
        if self.page(page.id).len() <= PAGE_MAX_BYTES || is_one_string(self.page(page.id)) {
            return Some(());
        }
        let bytes = self.remove_page(page.id);
        self.names.remove(id, page.id, container.children(&bytes));
        let pages = self.add_pages(id, container.children(&bytes));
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

    fn add_branch(&mut self, children: Children<'_>) -> Link {
        let (id, container) = (self.new_id(), children.container);
        let pages = self.add_pages(id, children);
        let mut branch = Branch { container, pages };
        branch.number_from(0);
        self.branches.insert(id, branch);
        packed::link(id)
    }

    /// Fills new pages of a branch with these children.
    fn add_pages(&mut self, branch: u64, children: Children<'_>) -> Vec<PageRef> {
        let container = children.container;
        let (mut pages, mut bytes, mut len) = (Vec::new(), Vec::new(), 0);
        let mut end_page = |paged: &mut Self, bytes: &mut Vec<u8>, len: &mut usize| {
            let page = paged.add_page(bytes.clone(), std::mem::take(len));
            paged.names.add(branch, page.id, container.children(bytes));
            bytes.clear();
            pages.push(page);
        };
        for (name, value) in children {
            let large = packed::children(value).filter(|_| value.len() > PAGE_MAX_BYTES);
            let link = large.map(|children| self.add_branch(children));
            let value = link.as_ref().map_or(value, Link::as_slice);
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

    fn remove_page(&mut self, id: u64) -> Vec<u8> {
        let bytes = self.pages.remove(&id).unwrap_or_default();
        self.bytes -= bytes.len();
        self.unwritten.insert(id);
        bytes
    }

    fn remove_branch(&mut self, id: u64) {
        let Some(Branch {
            container, pages, ..
        }) = self.branches.remove(&id)
        else {
            debug_assert!(false, "a link leads to a branch");
            return;
        };
        self.unwritten.insert(id);
        for page in pages {
            let bytes = self.remove_page(page.id);
            self.names.remove(id, page.id, container.children(&bytes));
            self.remove_branches_of(container.children(&bytes));
        }
    }

    fn remove_branches_of(&mut self, children: Children<'_>) {
        for id in children.filter_map(|(_, value)| packed::linked(value)) {
            self.remove_branch(id);
        }
    }
}
