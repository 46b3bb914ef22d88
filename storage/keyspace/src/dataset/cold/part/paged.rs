//! Reads of paged values. Their parts hold no pages, and read each one when a command asks for it.

use std::cell::RefCell;

use bytes::Bytes;
use storage::Result;

use super::reader::ElementReader;
use crate::dataset::Dataset;
use crate::dataset::checkpoint::copies::kept_ranges;
use crate::dataset::format::record::{ElementPlace, PhysicalDb, Stored};
use crate::dataset::memory::collection::LargeValue;
use crate::dataset::object::Object;
use crate::types::paged::{PageSource, Paged, Pages};
use crate::types::{Discard, Elements, Kind, Size};

/// The most ranges that one change discards. Later reads check each of them. The pages of further ranges are removed one by one.
const MAX_DISCARDS: usize = 64;

/// The pages of a cold value, for one command.
pub(crate) struct ColdPages<'d> {
    dataset: &'d Dataset,
    key: Box<[u8]>,
    size: Size,
    reader: ElementReader<'d>,
    /// The ranges that the command has removed, ordered by their starts.
    discards: RefCell<Vec<Discard>>,
}

impl<'d> ColdPages<'d> {
    pub(crate) fn new(
        dataset: &'d Dataset,
        key: &[u8],
        place: ElementPlace,
        stored: &Stored,
    ) -> Self {
        Self {
            dataset,
            key: key.into(),
            size: stored.size().unwrap_or_default(),
            reader: dataset.reader(place, stored),
            discards: RefCell::default(),
        }
    }

    fn note_use(&self) {
        self.dataset
            .note_use_of_page(self.reader.place.db, &self.key, self.size);
    }

    /// The deletions that the caller must carry out.
    pub(crate) fn into_discards(self) -> Vec<Discard> {
        self.discards.into_inner()
    }
}

impl PageSource for ColdPages<'_> {
    fn page(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let has_key = |it: &Discard| (&it.keys.start[..]..&it.keys.end[..]).contains(&key);
        if self.discards.borrow().iter().any(has_key) {
            return Ok(None);
        }
        self.note_use();
        Ok(self.reader.find(key)?.map(|(_, page)| page))
    }

    fn pages(&self, first: &[u8], last: &[u8], backwards: bool) -> Box<Elements<'_>> {
        // One more zero byte is the next possible key.
        let end = [last, &[0]].concat();
        let mut pieces = kept_ranges(&self.discards.borrow(), first, &end);
        if backwards {
            pieces.reverse();
        }
        let read =
            move |(start, end): (Vec<u8>, Vec<u8>)| self.reader.between(&start, &end, backwards);
        Box::new(
            pieces
                .into_iter()
                .flat_map(read)
                .inspect(|_| self.note_use()),
        )
    }

    fn discard(&self, records: Discard) -> bool {
        let mut discards = self.discards.borrow_mut();
        let has_room = discards.len() < MAX_DISCARDS;
        if has_room {
            let at = discards.partition_point(|it| it.keys.start < records.keys.start);
            discards.insert(at, records);
        }
        has_room
    }
}

/// A key's value, with the way to its pages if it has a paged type.
pub struct PagedObject<'a> {
    /// The value. Its elements are not read.
    pub object: Object<'a>,
    cold: Option<Box<(Paged, ColdPages<'a>)>>,
}

impl<'a> PagedObject<'a> {
    #[inline]
    pub(crate) fn new(
        dataset: &'a Dataset,
        db: PhysicalDb,
        key: &[u8],
        object: Object<'a>,
    ) -> Result<Self> {
        let mut cold = None;
        if let Some(stored) = object.stored().filter(|it| it.kind.is_paged()) {
            let (place, meta) = stored.elements(db, dataset.hasher.position(key).slot)?;
            cold = Some(Box::new((
                Paged::part(meta)?,
                ColdPages::new(dataset, key, place, stored),
            )));
        }
        Ok(Self { object, cold })
    }

    /// Its header and pages. `None` unless it has this paged type.
    #[inline]
    pub fn pages(&self, kind: Kind) -> Option<Pages<'_>> {
        match self.cold.as_deref() {
            _ if self.object.kind() != kind => None,
            Some((part, disk)) => Some(part.pages_above(Some(disk))),
            None => self
                .object
                .collected()
                .and_then(LargeValue::paged)
                .map(Paged::pages),
        }
    }
}
