//! Reads of paged values. Their parts hold no pages, and read each one when a command asks for it.

use bytes::Bytes;

use super::reader::ElementReader;
use crate::Result;
use crate::dataset::Dataset;
use crate::dataset::format::record::PhysicalDb;
use crate::dataset::memory::collection::LargeValue;
use crate::dataset::object::Object;
use crate::types::paged::{PageSource, Paged, Pages};
use crate::types::{Elements, Kind};

impl PageSource for ElementReader<'_> {
    fn page(&self, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.find(key)?.map(|(_, page)| page))
    }

    fn pages(&self, first: &[u8], last: &[u8], backwards: bool) -> Box<Elements<'_>> {
        Box::new(self.walk(first, last, backwards))
    }
}

/// A key's value, with the way to its pages if it has a paged type.
pub struct PagedObject<'a> {
    /// The value. Its elements are not read.
    pub object: Object<'a>,
    cold: Option<Box<(Paged, ElementReader<'a>)>>,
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
                dataset.reader(place, stored),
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
