//! The elements of a large set, hash or sorted set: their bytes in an [`Arena`], and their addresses in a [`Table`].

use std::cmp::Ordering;

use smallvec::SmallVec;

use super::arena::{Address, Arena, Element, STEP_ELEMENTS};
use super::blocks::Block;
use super::edit::Edit;
use super::span::KeySpan;
use super::table::{Cursors, HashRange, LookupStage, Segment, Table, TableOrder};

/// Elements by the keyed hash of their key.
#[derive(Clone, Default)]
pub(super) struct ElementTable {
    addresses: Table<Address>,
    arena: Arena,
    /// Allocated by `addresses`.
    table_bytes: usize,
}

impl ElementTable {
    /// Number of elements.
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.addresses.len()
    }

    /// Bytes allocated.
    pub(super) fn memory_bytes(&self) -> usize {
        self.table_bytes + self.arena.memory_bytes()
    }

    /// Reports its allocations.
    pub(super) fn visit_blocks(&self, visit: &mut dyn FnMut(Block)) {
        let segments = self.addresses.segments_from(0);
        segments.flat_map(Segment::blocks).for_each(&mut *visit);
        self.arena.visit_blocks(visit);
    }

    /// The elements by address.
    #[inline]
    pub(super) fn arena(&self) -> &Arena {
        &self.arena
    }

    /// The element with this key, and its address.
    #[inline]
    pub(super) fn find(&self, hash: u32, key: &[u8]) -> Option<(Address, Element<'_>)> {
        let is_it = |address: &Address| self.arena.get(*address).key == key;
        let address = *self.addresses.find(hash, is_it)?;
        Some((address, self.arena.get(address)))
    }

    /// The elements whose keys have this hash: almost always one.
    pub(super) fn with_hash(&self, hash: u32) -> impl Iterator<Item = Element<'_>> {
        self.at(self.addresses.with_hash(hash))
    }

    /// Adds an element whose key is not there. Its value is the concatenation of the parts.
    #[inline]
    pub(super) fn insert(&mut self, hash: u32, key: &[u8], value: &[&[u8]]) -> Address {
        let address = self.arena.insert(key, value);
        let change = self.addresses.insert(hash, address);
        self.count(change);
        address
    }

    /// Gives the element at an address another value. A value of the same length keeps the address.
    #[inline]
    pub(super) fn set_value(&mut self, hash: u32, old: Address, key: &[u8], value: &[&[u8]]) {
        let new = self.arena.set_value(old, key, value);
        if new != old {
            replace(&mut self.addresses, hash, old, new);
        }
    }

    /// Removes the element at an address.
    #[inline]
    pub(super) fn remove(&mut self, hash: u32, address: Address) {
        let removed = self.addresses.remove(hash, |it| *it == address);
        debug_assert!(removed.is_some(), "the hash is the element's");
        self.count(removed.map_or(0, |(_, change)| change));
        self.arena.remove(address);
    }

    /// Merges sparse segments. Call it after a command has removed an element with this hash.
    #[inline]
    pub(super) fn merge_around(&mut self, hash: u32, edit: &Edit<'_>) {
        if edit.limits().tables_merge {
            let change = self.addresses.merge_around(hash);
            self.count(change);
        }
    }

    /// Does a step of the arena's compaction if one is due. Call it after each change by a command. `moved` gets an element's new address.
    #[inline]
    pub(super) fn compact(&mut self, edit: &Edit<'_>, mut moved: impl FnMut(&Arena, Address)) {
        if self.arena.needs_compaction() {
            self.move_elements(edit, &mut moved);
        }
    }

    #[cold]
    fn move_elements(&mut self, edit: &Edit<'_>, moved: &mut dyn FnMut(&Arena, Address)) {
        let next = self.arena.next_to_move().into_iter();
        let next = next.map(|old| (edit.hash(self.arena.get(old).key), old));
        let next: SmallVec<_, STEP_ELEMENTS> = next.collect();
        for step in LookupStage::TO_HASHES
            .into_iter()
            .chain([LookupStage::Place])
        {
            next.iter()
                .for_each(|&(hash, _)| self.warm_cache(step, hash));
        }
        for (hash, old) in next {
            self.arena.relocate(old, |arena, new| {
                replace(&mut self.addresses, hash, old, new);
                moved(arena, new);
            });
        }
    }

    fn count(&mut self, change: isize) {
        self.table_bytes = self.table_bytes.wrapping_add_signed(change);
    }

    /// Prefetches one step of the lookup of an element. See [`Table::warm_cache`].
    #[inline]
    pub(super) fn warm_cache(&self, step: LookupStage, hash: u32) {
        let element = |address: &Address| self.arena.warm_cache(*address);
        self.addresses.warm_cache(step, hash, element);
    }

    /// All elements, in no particular order.
    pub(super) fn iter(&self) -> impl Iterator<Item = Element<'_>> {
        self.at(self.addresses.iter())
    }

    /// All elements.
    pub(super) fn iter_in(&self, order: TableOrder) -> Box<dyn Iterator<Item = Element<'_>> + '_> {
        match order {
            TableOrder::Any => Box::new(self.iter()),
            TableOrder::Common => Box::new(self.at(self.addresses.sorted(self.by_key()))),
        }
    }

    /// The elements that `span` asks for, with their hashes, and the others of their segments.
    pub(super) fn in_span(&self, span: KeySpan<'_>) -> Vec<(u32, Element<'_>)> {
        let HashRange { first, last } = span.hashes();
        // Elements with the first hash may lie before the span.
        let enough = span.most.saturating_add(self.with_hash(first).count());
        let mut found = Vec::new();
        for segment in self.addresses.segments_between(first, last) {
            let inside = segment.hashed().filter(|it| (first..=last).contains(&it.0));
            found.extend(inside.map(|(hash, address)| (hash, self.arena.get(*address))));
            if found.len() >= enough && !span.backwards {
                break;
            }
        }
        found
    }

    /// [`Table::scan`] with a client's cursor, which is 0 at the start and at the end.
    pub(super) fn scan(
        &self,
        cursor: u64,
        count: usize,
        cursors: Cursors,
    ) -> (u64, impl Iterator<Item = Element<'_>>) {
        let scan = |from| self.addresses.scan(from, count, cursors, self.by_key());
        let (next, found) = u32::try_from(cursor).map(scan).unwrap_or_default();
        (next.map_or(0, u64::from), self.at(found.into_iter()))
    }

    /// See [`Table::draw`].
    pub(super) fn draw(
        &self,
        absent: usize,
        complete: &[HashRange],
        random: &mut dyn FnMut() -> u64,
    ) -> Result<Option<(u32, Element<'_>)>, HashRange> {
        let drawn = self
            .addresses
            .draw(absent, complete, random, self.by_key())?;
        Ok(drawn.map(|(hash, address)| (hash, self.arena.get(*address))))
    }

    /// See [`Table::draw_ahead`].
    pub(super) fn draw_ahead<'a>(
        &'a self,
        absent: usize,
        complete: &[HashRange],
        seeds: &[u64],
    ) -> impl Iterator<Item = (u32, Element<'a>)> + use<'a> {
        let drawn = self
            .addresses
            .draw_ahead(absent, complete, seeds, self.by_key());
        drawn
            .iter()
            .for_each(|(_, address)| self.arena.warm_cache(**address));
        drawn
            .into_iter()
            .map(|(hash, address)| (hash, self.arena.get(*address)))
    }

    fn at<'a>(
        &'a self,
        addresses: impl Iterator<Item = &'a Address>,
    ) -> impl Iterator<Item = Element<'a>> {
        addresses.map(|address| self.arena.get(*address))
    }

    fn by_key(&self) -> impl Fn(&Address, &Address) -> Ordering {
        |a, b| self.arena.get(*a).key.cmp(self.arena.get(*b).key)
    }
}

fn replace(addresses: &mut Table<Address>, hash: u32, old: Address, new: Address) {
    let found = addresses.find_mut(hash, |it| *it == old);
    debug_assert!(found.is_some(), "the hash is the element's");
    if let Some(address) = found {
        *address = new;
    }
}
