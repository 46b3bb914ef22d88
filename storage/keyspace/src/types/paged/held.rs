//! The pages that are in memory: an ordered map that finds pages 0, 1, 2… in constant time.
//!
//! A walk through a graph reads thousands of scattered pages. Searching a tree for each would take longer than the walk itself.

use std::borrow::Cow;
use std::collections::{BTreeMap, btree_map};
use std::{iter, ops, slice};

use super::{HeldPage, PageKey};

#[derive(Clone, Debug, Default)]
pub(super) struct HeldPages {
    /// Pages without a name, by their number. The last one exists, and so do at least half of all.
    table: Vec<Option<HeldPage>>,
    /// The pages that exist in `table`.
    in_table: usize,
    /// The pages after those of `table`.
    tree: BTreeMap<PageKey, HeldPage>,
}

/// Where a table that is long enough has this page.
#[inline]
fn index(key: &PageKey) -> usize {
    match key.name() {
        [] => key.number() as usize,
        _ => usize::MAX,
    }
}

impl HeldPages {
    pub(super) fn is_empty(&self) -> bool {
        self.table.is_empty() && self.tree.is_empty()
    }

    #[inline]
    pub(super) fn get(&self, key: &PageKey) -> Option<&HeldPage> {
        match self.table.get(index(key)) {
            Some(page) => page.as_ref(),
            None => self.tree.get(key),
        }
    }

    /// A page, if the table has it.
    #[inline]
    pub(super) fn in_table(&self, key: &PageKey) -> Option<&HeldPage> {
        self.table.get(index(key))?.as_ref()
    }

    pub(super) fn get_mut(&mut self, key: &PageKey) -> Option<&mut HeldPage> {
        match self.table.get_mut(index(key)) {
            Some(page) => page.as_mut(),
            None => self.tree.get_mut(key),
        }
    }

    pub(super) fn insert(&mut self, key: PageKey, page: HeldPage) {
        if let Some(place) = self.table.get_mut(index(&key)) {
            self.in_table += usize::from(place.replace(page).is_none());
            return;
        }
        if key.number() < self.table.len() as u64 {
            self.give_up_table();
        }
        let extends_table = index(&key) == self.table.len();
        self.tree.insert(key, page);
        while extends_table
            && let Some(first) = self.tree.first_entry()
            && index(first.key()) == self.table.len()
        {
            self.table.push(Some(first.remove()));
            self.in_table += 1;
        }
    }

    pub(super) fn remove(&mut self, key: &PageKey) -> Option<HeldPage> {
        let Some(place) = self.table.get_mut(index(key)) else {
            return self.tree.remove(key);
        };
        let page = place.take()?;
        self.in_table -= 1;
        while self.table.pop_if(|it| it.is_none()).is_some() {}
        if 2 * self.in_table < self.table.len() {
            self.give_up_table();
        } else if 3 * self.table.len() < self.table.capacity() {
            self.table.shrink_to_fit();
        }
        Some(page)
    }

    fn give_up_table(&mut self) {
        self.in_table = 0;
        for (number, page) in (0..).zip(std::mem::take(&mut self.table)) {
            self.tree.extend(page.map(|page| (number.into(), page)));
        }
    }

    pub(super) fn iter(&self) -> HeldRange<'_> {
        self.with_table(0..self.table.len(), self.tree.range(..))
    }

    /// The first page from a key on, unless the table is long enough to have that key.
    #[inline]
    pub(super) fn first_in_tree(&self, from: &PageKey) -> Option<(&PageKey, &HeldPage)> {
        let is_after_table = from.number() >= self.table.len() as u64;
        is_after_table.then(|| self.tree.range(from..).next())?
    }

    /// `first` must not be after `last`.
    pub(super) fn range(&self, first: &PageKey, last: &PageKey) -> HeldRange<'_> {
        let start = (first.number() as usize).saturating_add(first.name().len().min(1));
        let end = (last.number() as usize).saturating_add(1);
        self.with_table(start..end, self.tree.range(first..=last))
    }

    fn with_table<'a>(&'a self, numbers: ops::Range<usize>, tree: TreeRange<'a>) -> HeldRange<'a> {
        let table = self
            .table
            .get(numbers.start..numbers.end.min(self.table.len()));
        HeldRange {
            first: numbers.start,
            table: table.unwrap_or_default().iter().enumerate(),
            tree,
        }
    }
}

impl PartialEq for HeldPages {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

type TreeRange<'a> = btree_map::Range<'a, PageKey, HeldPage>;

/// Pages in the order of their keys.
#[derive(Default)]
pub(super) struct HeldRange<'a> {
    /// The number at which `table` begins.
    first: usize,
    table: iter::Enumerate<slice::Iter<'a, Option<HeldPage>>>,
    tree: TreeRange<'a>,
}

pub(super) type Keyed<'a> = (Cow<'a, PageKey>, &'a HeldPage);

fn numbered(first: usize, (nth, page): (usize, &Option<HeldPage>)) -> Option<Keyed<'_>> {
    Some((Cow::Owned(((first + nth) as u64).into()), page.as_ref()?))
}

impl<'a> Iterator for HeldRange<'a> {
    type Item = Keyed<'a>;

    fn next(&mut self) -> Option<Keyed<'a>> {
        let found = self.table.find_map(|it| numbered(self.first, it));
        found.or_else(|| {
            self.tree
                .next()
                .map(|(key, page)| (Cow::Borrowed(key), page))
        })
    }
}

impl<'a> DoubleEndedIterator for HeldRange<'a> {
    fn next_back(&mut self) -> Option<Keyed<'a>> {
        match self.tree.next_back() {
            Some((key, page)) => Some((Cow::Borrowed(key), page)),
            None => self
                .table
                .by_ref()
                .rev()
                .find_map(|it| numbered(self.first, it)),
        }
    }
}
