//! The layout of a vector set. Numbers are `u32` in little endian.
//!
//! The header is the version byte 1, and then: quantisation, dimensions, inputs, M, elements, elements with attributes, entry, insertions.
//!
//! Elements have the ids 0, 1, 2… without gaps. They form *groups* of as many as have their records in 4 KB, rounded down to a power of two.
//! The pages of the groups are numbered from 0 without gaps too, so that memory finds them in constant time.
//!
//! | page | bytes |
//! |---|---|
//! | the first of a group | the [records](super::vector) of its vectors |
//! | then for each element: its links | for each layer from the lowest: the count of its neighbours, and their ids |
//! | and its label | the length of its name, the name, and the attributes |
//! | number 2⁶³, with the first 1,000 bytes of a name | the ids of the elements that have these, ordered by their whole names |
//!
//! Links are mutual. No element links to itself, or twice to another in one layer.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::{Deref, Range};

use commands::budget::Budget;
use commands::error::{CommandError, CommandResult};
use keyspace::types::paged::{MAX_NAME_BYTES, PAGE_OVERHEAD_BYTES, Page, PageKey, Pages, PagesMut};
use storage::{Error, Result};

use super::vector::{Probe, Quantisation, Shape};

const VERSION: u8 = 1;
const GROUP_BYTES: usize = 4096;
/// The number of the pages that find names.
pub(super) const NAMES: u64 = 1 << 63;

/// The values that `M` may have.
pub(super) const M_RANGE: (i64, i64) = (4, 4096);
/// The highest layer that Redis loads.
pub(super) const MAX_HEIGHT: usize = 16;

pub(super) type Id = search::hnsw::NodeId;
/// The neighbours of an element in each of its layers, the lowest first.
pub(super) type Layers = Vec<Vec<Id>>;

#[derive(Clone, Copy)]
pub(super) struct Header {
    pub(super) shape: Shape,
    /// The dimensions before `REDUCE`, or 0.
    pub(super) inputs: usize,
    pub(super) m: usize,
    pub(super) len: u32,
    pub(super) with_attributes: u32,
    /// The element at which walks begin.
    pub(super) entry: Id,
    /// Seeds the height of the next element. It wraps around.
    pub(super) insertions: u32,
}

impl Header {
    pub(super) fn new(shape: Shape, inputs: usize, m: usize) -> Self {
        Self {
            shape,
            inputs,
            m,
            len: 0,
            with_attributes: 0,
            entry: 0,
            insertions: 0,
        }
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut words = words(bytes.strip_prefix(&[VERSION])?);
        Some(Self {
            shape: Shape {
                quantisation: Quantisation::of_number(words.next()? as usize)?,
                dimensions: words.next()? as usize,
            },
            inputs: words.next()? as usize,
            m: words.next()? as usize,
            len: words.next()?,
            with_attributes: words.next()?,
            entry: words.next()?,
            insertions: words.next()?,
        })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        let options = [
            self.shape.quantisation as usize,
            self.shape.dimensions,
            self.inputs,
            self.m,
        ];
        out.push(VERSION);
        put_words(out, &options.map(|it| it as u32));
        put_words(
            out,
            &[self.len, self.with_attributes, self.entry, self.insertions],
        );
    }
}

#[inline]
pub(super) fn words(bytes: &[u8]) -> impl Iterator<Item = u32> {
    bytes.as_chunks().0.iter().map(|it| u32::from_le_bytes(*it))
}

fn put_words(out: &mut Vec<u8>, words: &[u32]) {
    out.extend(words.iter().flat_map(|it| it.to_le_bytes()));
}

/// The ids of each layer in a page of links.
#[inline]
fn layers_of(mut page: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let count = words(page.split_off(..4)?).next()?;
        page.split_off(..4 * count as usize)
    })
}

pub(super) fn name_key(name: &[u8]) -> PageKey {
    PageKey::named(NAMES, &name[..name.len().min(MAX_NAME_BYTES)])
}

/// Some bytes of a page.
pub(super) struct Slice<'a>(Page<'a>, Range<usize>);

impl Deref for Slice<'_> {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.0[self.1.clone()]
    }
}

/// Counts the work of a command, which depends on the graph and the attributes.
pub(super) struct Meter {
    pub(super) budget: Budget,
    /// A read stops after this much fuel, to begin again without the lock.
    pub(super) most_fuel: usize,
    fuel: Cell<usize>,
}

impl Meter {
    /// Refuses the command once it has done too much.
    pub(super) fn spend(&self, fuel: usize) -> CommandResult {
        self.fuel.set(self.fuel.get().saturating_add(fuel));
        match self.has_stopped() {
            true => Err(CommandError::of_text("ERR the search was stopped")),
            false => self.budget.check_work(self.fuel.get(), 1),
        }
    }

    pub(super) fn has_stopped(&self) -> bool {
        self.fuel.get() > self.most_fuel
    }
}

/// A vector set, with the changes that a command plans. Nothing is stored until it is known that all of them fit the command's limits.
pub(super) struct Set<'a> {
    pub(super) pages: Pages<'a>,
    pub(super) header: Header,
    pub(super) meter: Meter,
    changed: BTreeMap<PageKey, Vec<u8>>,
    record_bytes: usize,
    /// A group has two to the power of this many elements.
    shift: u32,
}

impl<'a> Set<'a> {
    pub(super) fn new(pages: Pages<'a>, header: Header, budget: Budget) -> Self {
        let record_bytes = header.shape.record_bytes();
        Self {
            pages,
            header,
            meter: Meter {
                budget,
                most_fuel: usize::MAX,
                fuel: Cell::new(0),
            },
            changed: BTreeMap::new(),
            record_bytes,
            shift: (GROUP_BYTES / record_bytes).max(1).ilog2(),
        }
    }

    pub(super) fn open(pages: Pages<'a>, budget: Budget) -> Result<Self> {
        let header = Header::decode(pages.header())
            .ok_or_else(|| Error::corrupt("vector set", "its header"))?;
        Ok(Self::new(pages, header, budget))
    }

    pub(super) fn len(&self) -> usize {
        self.header.len as usize
    }

    /// The first page of an element's group, and its position in the group.
    #[inline]
    fn place(&self, id: Id) -> (u64, usize) {
        let group = u64::from(id >> self.shift);
        (
            group * (1 + (2 << self.shift)),
            id as usize & ((1 << self.shift) - 1),
        )
    }

    #[inline]
    fn links_page(&self, id: Id) -> u64 {
        let (first, nth) = self.place(id);
        first + 1 + 2 * nth as u64
    }

    fn label_page(&self, id: Id) -> u64 {
        self.links_page(id) + 1
    }

    /// A page, which is empty if it is missing.
    fn page(&self, key: PageKey) -> Result<Page<'_>> {
        match self.changed.get(&key) {
            Some(bytes) => Ok(Page::Held(bytes)),
            None => Ok(self.pages.get(key)?.unwrap_or(Page::Held(&[]))),
        }
    }

    /// [`Self::page`] for the inner loops.
    #[inline(always)]
    fn numbered(&self, number: u64) -> Result<Page<'_>> {
        match self.changed.is_empty() {
            true => Ok(self.pages.get(number)?.unwrap_or(Page::Held(&[]))),
            false => self.page(number.into()),
        }
    }

    /// Replaces `len` bytes of a page from `start` on, or as many as it has.
    fn splice(&mut self, key: PageKey, start: usize, len: usize, new: &[u8]) -> Result<()> {
        let old = self.page(key.clone())?;
        let page = [
            &old[..start],
            new,
            old.get(start + len..).unwrap_or_default(),
        ]
        .concat();
        self.changed.insert(key, page);
        Ok(())
    }

    #[inline(always)]
    pub(super) fn record(&self, id: Id) -> Result<Slice<'_>> {
        let (page, nth) = self.place(id);
        Ok(Slice(
            self.numbered(page)?,
            nth * self.record_bytes..(nth + 1) * self.record_bytes,
        ))
    }

    /// Calls `visit` with each element and its record.
    pub(super) fn scan(&self, visit: &mut dyn FnMut(Id, &[u8]) -> CommandResult) -> CommandResult {
        for first in (0..self.header.len).step_by(1 << self.shift) {
            let page = self.numbered(self.place(first).0)?;
            for (record, id) in page.chunks(self.record_bytes).zip(first..) {
                visit(id, record)?;
            }
        }
        Ok(())
    }

    pub(super) fn probe(&self, id: Id) -> Result<Probe> {
        Ok(Probe::new(self.header.shape, &self.record(id)?))
    }

    pub(super) fn set_record(&mut self, id: Id, record: &[u8]) -> Result<()> {
        let (page, nth) = self.place(id);
        self.splice(
            page.into(),
            nth * self.record_bytes,
            self.record_bytes,
            record,
        )
    }

    /// Replaces `out` by the neighbours of an element.
    pub(super) fn read_links(&self, id: Id, layer: usize, out: &mut Vec<Id>) -> Result<()> {
        let page = self.numbered(self.links_page(id))?;
        out.clear();
        out.extend(words(layers_of(&page).nth(layer).unwrap_or_default()));
        Ok(())
    }

    /// Begins to load the links of an element into the processor's cache.
    #[inline]
    pub(super) fn warm_links(&self, id: Id) {
        if !self.pages.is_cold()
            && let Ok(Some(page)) = self.pages.get(self.links_page(id))
        {
            search::warm_all(&page);
        }
    }

    pub(super) fn links(&self, id: Id, layer: usize) -> Result<Vec<Id>> {
        let mut links = Vec::new();
        self.read_links(id, layer, &mut links).map(|()| links)
    }

    pub(super) fn layers(&self, id: Id) -> Result<Layers> {
        let page = self.page(self.links_page(id).into())?;
        Ok(layers_of(&page).map(|it| words(it).collect()).collect())
    }

    /// The highest layer of an element.
    pub(super) fn height(&self, id: Id) -> Result<usize> {
        Ok(layers_of(&self.page(self.links_page(id).into())?)
            .skip(1)
            .count())
    }

    pub(super) fn set_layers(&mut self, id: Id, layers: &[Vec<Id>]) {
        let mut page = Vec::with_capacity(layers.iter().map(|it| 4 + 4 * it.len()).sum());
        for links in layers {
            put_words(&mut page, &[links.len() as u32]);
            put_words(&mut page, links);
        }
        self.changed.insert(self.links_page(id).into(), page);
    }

    /// Takes `old` out of an element's links, and adds `new`.
    pub(super) fn replace_link(
        &mut self,
        id: Id,
        layer: usize,
        old: Option<Id>,
        new: Option<Id>,
    ) -> Result<()> {
        let mut layers = self.layers(id)?;
        layers[layer].retain(|it| Some(*it) != old);
        layers[layer].extend(new);
        self.set_layers(id, &layers);
        Ok(())
    }

    pub(super) fn name(&self, id: Id) -> Result<Slice<'_>> {
        let page = self.page(self.label_page(id).into())?;
        let len = words(&page).next().unwrap_or(0) as usize;
        Ok(Slice(page, 4..4 + len))
    }

    /// They are empty if the element has none.
    pub(super) fn attributes(&self, id: Id) -> Result<Slice<'_>> {
        let Slice(page, name) = self.name(id)?;
        let end = page.len();
        Ok(Slice(page, name.end..end))
    }

    pub(super) fn set_attributes(&mut self, id: Id, attributes: &[u8]) -> Result<()> {
        let old = self.attributes(id)?.1;
        self.header.with_attributes -= u32::from(!old.is_empty());
        self.header.with_attributes += u32::from(!attributes.is_empty());
        self.splice(self.label_page(id).into(), old.start, old.len(), attributes)
    }

    /// The position of a name among the ids of its page, and its element if there is one.
    fn locate(&self, name: &[u8]) -> Result<(usize, Option<Id>)> {
        let page = self.page(name_key(name))?;
        if name.len() < MAX_NAME_BYTES {
            return Ok((0, words(&page).next()));
        }
        let (mut low, mut high) = (0, page.len() / 4);
        while low < high {
            let middle = low.midpoint(high);
            let id = Id::from_le_bytes(page.as_chunks().0[middle]);
            match name.cmp(&self.name(id)?) {
                std::cmp::Ordering::Less => high = middle,
                std::cmp::Ordering::Equal => return Ok((middle, Some(id))),
                std::cmp::Ordering::Greater => low = middle + 1,
            }
        }
        Ok((low, None))
    }

    pub(super) fn find(&self, name: &[u8]) -> Result<Option<Id>> {
        Ok(self.locate(name)?.1)
    }

    /// Sets the encoded id of a name. An empty one removes the name.
    fn index(&mut self, name: &[u8], id: &[u8]) -> Result<()> {
        let (at, old) = self.locate(name)?;
        self.splice(name_key(name), 4 * at, old.map_or(0, |_| 4), id)
    }

    /// Adds an element with a new name. The caller sets its layers.
    pub(super) fn push(&mut self, name: &[u8], record: &[u8]) -> Result<Id> {
        let id = self.header.len;
        self.header.len += 1;
        self.index(name, &id.to_le_bytes())?;
        self.set_record(id, record)?;
        let label = [&(name.len() as u32).to_le_bytes(), name].concat();
        self.changed.insert(self.label_page(id).into(), label);
        Ok(id)
    }

    /// Removes an element that has no links. The last element gets its id.
    pub(super) fn swap_remove(&mut self, id: Id, name: &[u8]) -> Result<()> {
        self.set_attributes(id, &[])?;
        self.index(name, &[])?;
        self.header.len -= 1;
        let last = self.header.len;
        if id != last {
            let layers = self.layers(last)?;
            for (layer, links) in layers.iter().enumerate() {
                for neighbour in links {
                    self.replace_link(*neighbour, layer, Some(last), Some(id))?;
                }
            }
            self.set_layers(id, &layers);
            let (record, Slice(label, name)) = (self.record(last)?.to_vec(), self.name(last)?);
            let label = label.to_vec();
            self.set_record(id, &record)?;
            self.index(&label[name], &id.to_le_bytes())?;
            self.changed.insert(self.label_page(id).into(), label);
        }
        if self.header.entry == last {
            self.header.entry = id;
        }
        self.set_layers(last, &[]);
        self.changed
            .insert(self.label_page(last).into(), Vec::new());
        self.set_record(last, &[])
    }

    pub(super) fn into_changes(self) -> Changes {
        Changes {
            header: self.header,
            pages: self.changed,
            old_footprint: self.pages.footprint(),
        }
    }
}

/// What a command has planned.
pub(super) struct Changes {
    header: Header,
    pages: BTreeMap<PageKey, Vec<u8>>,
    pub(super) old_footprint: usize,
}

impl Changes {
    /// The memory of the changed pages.
    pub(super) fn footprint(&self) -> usize {
        self.pages
            .iter()
            .map(|(key, page)| PAGE_OVERHEAD_BYTES + key.name().len() + page.len())
            .sum()
    }

    /// A set without elements is deleted.
    pub(super) fn store(self, pages: &mut PagesMut<'_>) -> Result<()> {
        pages.header_mut().clear();
        if self.header.len == 0 {
            return Ok(());
        }
        self.header.encode(pages.header_mut());
        self.pages
            .into_iter()
            .try_for_each(|(key, page)| pages.put(key, page))
    }
}
