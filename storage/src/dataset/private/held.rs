//! Shows the keys of a Region to a private data set as records on disk, wherever the Region has them.
//!
//! Nothing in these records is specific to the Region. Databases are the logical ones, and the write index is 0. Each large collection
//! gets a new incarnation, because those of two Regions may be equal.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

use crate::dataset::Dataset;
use crate::dataset::catalog::programs::Digest;
use crate::dataset::checkpoint::copies::relocate;
use crate::dataset::checkpoint::write_set::Departures;
use crate::dataset::cold::layers::RecordOrder;
use crate::dataset::cold::walk::{self, Range};
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{
    self, ElementPlace, Incarnation, LONG_KEY_BYTES, ParsedKey, PhysicalDb, RecordHeader, RecordKey,
};
use crate::dataset::memory::collection::payload_head;
use crate::dataset::sharded::export::{self, KnownKeys};
use crate::engine::{Reader, Scan};
use crate::ids::{DbIndex, LogIndex};
use crate::types::Kind;
use crate::{Error, Result};

/// The records that a scan takes under one acquisition of the lock. The number doubles from the first to the last: a pop needs only one.
const FIRST_PAGE: usize = 2;
const LAST_PAGE: usize = 256;
/// Pages up to this size are kept, because the commands of a queue read the same ends again and again.
const KEPT_PAGE: usize = 8;
/// The most pages that are kept. Further ones are read each time.
const KEPT_PAGES: usize = 256;

type Page = Vec<(Bytes, Bytes)>;

/// A range, whether it is read backwards, and the size of the page.
type PageId = (Vec<u8>, Vec<u8>, bool, usize);

/// The records of a Region whose keys do not change.
pub(crate) struct HeldRecords {
    region: Arc<RwLock<Dataset>>,
    /// Follows the changes of each large collection from its first read on.
    departures: Arc<Mutex<Departures>>,
    seen: Mutex<Seen>,
}

/// What was read so far.
#[derive(Default)]
struct Seen {
    keys: KnownKeys,
    /// By half of their private incarnations.
    collections: Vec<HeldCollection>,
    pages: BTreeMap<PageId, Page>,
}

#[derive(Clone, Copy)]
struct HeldCollection {
    kind: Kind,
    in_region: ElementPlace,
    private: ElementPlace,
}

impl HeldRecords {
    pub(crate) fn new(region: &Arc<RwLock<Dataset>>, departures: &Arc<Mutex<Departures>>) -> Self {
        Self {
            region: Arc::clone(region),
            departures: Arc::clone(departures),
            seen: Mutex::default(),
        }
    }

    /// The large collections and the long keys that were read.
    pub(crate) fn known_keys(&self) -> KnownKeys {
        self.seen.lock().keys.clone()
    }

    /// The scripts that the Region lacks.
    pub(crate) fn unknown_scripts<'s>(
        &self,
        scripts: impl Iterator<Item = (&'s Digest, &'s Bytes)>,
    ) -> Vec<(Digest, Bytes)> {
        let region = self.region.read();
        let unknown = scripts.filter(|(digest, _)| region.programs.script(digest).is_none());
        unknown.map(|(digest, it)| (*digest, it.clone())).collect()
    }

    /// The record of a key.
    fn key(
        &self,
        region: &Dataset,
        db: PhysicalDb,
        at: Position,
        key: &[u8],
    ) -> Result<Option<Bytes>> {
        let (moved, place) = export::read(region, region.physical(DbIndex(db.0)), at, key)?;
        let Some(payload) = &moved.payload else {
            return Ok(None);
        };
        let (kind, encoding) = export::type_of(&moved)?;
        let head = RecordHeader {
            kind,
            encoding,
            index: LogIndex(0),
            expire_at_ms: moved.expire_at_ms,
            key,
        };
        if key.len() >= LONG_KEY_BYTES {
            let long_keys = &mut self.seen.lock().keys.long_keys;
            long_keys.entry((db, at)).or_default().insert(key.to_vec());
        }
        let place = place.map(|place| {
            let record_key = RecordKey::new(&region.hasher, db, at, key);
            payload_head(self.private_place(&record_key, db, kind, place), at.slot)
        });
        let parts = [&head.encode()[..], &place.unwrap_or_default(), payload];
        Ok(Some(parts.concat().into()))
    }

    /// Where the private data set finds the elements of the collection at `key`.
    fn private_place(
        &self,
        key: &RecordKey<'_>,
        db: PhysicalDb,
        kind: Kind,
        in_region: ElementPlace,
    ) -> ElementPlace {
        let Seen {
            keys, collections, ..
        } = &mut *self.seen.lock();
        *keys.places.entry(key.to_vec()).or_insert_with(|| {
            let private = ElementPlace {
                slot: key.position.slot,
                db,
                incarnation: Incarnation(2 * collections.len() as u64),
            };
            collections.push(HeldCollection {
                kind,
                in_region,
                private,
            });
            self.departures.lock().follow(private, key.to_vec());
            private
        })
    }

    /// `None` for a collection that began in the private data set.
    fn collection(&self, incarnation: Incarnation) -> Option<HeldCollection> {
        let nth = usize::try_from(incarnation.0 / 2).ok()?;
        self.seen.lock().collections.get(nth).copied()
    }

    /// About `most` records from one end of a range. Fewer mean that the range has no more.
    fn page(&self, start: &[u8], end: &[u8], backwards: bool, most: usize) -> Result<Page> {
        let id = (start.to_vec(), end.to_vec(), backwards, most);
        if let Some(page) = self.seen.lock().pages.get(&id) {
            return Ok(page.clone());
        }
        let page = self.read_page(start, end, backwards, most)?;
        let pages = &mut self.seen.lock().pages;
        if most <= KEPT_PAGE && pages.len() < KEPT_PAGES {
            pages.insert(id, page.clone());
        }
        Ok(page)
    }

    fn read_page(&self, start: &[u8], end: &[u8], backwards: bool, most: usize) -> Result<Page> {
        let region = self.region.read();
        match record::parse_key(start)? {
            ParsedKey::Meta { .. } if backwards => {
                Err(Error::corrupt("scan", "of keys, backwards"))
            }
            ParsedKey::Meta { db, position, .. } => {
                self.keys(&region, db, position, (start, end), most)
            }
            ParsedKey::Element { incarnation, .. } => match self.collection(incarnation) {
                Some(collection) => collection.elements(&region, (start, end), backwards, most),
                None => Ok(Page::new()),
            },
        }
    }

    /// A page of the keys of one slot.
    fn keys(
        &self,
        region: &Dataset,
        db: PhysicalDb,
        from: Position,
        (start, end): (&[u8], &[u8]),
        most: usize,
    ) -> Result<Page> {
        let range = Range::of_names(region.physical(DbIndex(db.0)), from, u32::MAX);
        let mut found = Vec::new();
        let _ = walk::walk_slot(region, range, |hash, group| {
            let at = Position { hash, ..from };
            for it in group.drain(..) {
                let engine_key = RecordKey::new(&region.hasher, db, at, &it.key).to_vec();
                if (start..end).contains(&&engine_key[..]) {
                    found.push((engine_key, at, it.key));
                }
            }
            match found.len() >= most || record::prefix(db, at)[..] >= *end {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        })?;
        found.sort_unstable();
        let mut page = Page::with_capacity(found.len());
        for (engine_key, at, key) in found {
            page.extend(
                self.key(region, db, at, &key)?
                    .map(|it| (engine_key.into(), it)),
            );
        }
        Ok(page)
    }

    fn pages(&self, start: &[u8], end: &[u8], backwards: bool) -> Scan<'_> {
        let (mut range, mut most) = (Some((start.to_vec(), end.to_vec())), FIRST_PAGE);
        let pages = std::iter::from_fn(move || {
            let (start, end) = range.take().filter(|(start, end)| start < end)?;
            let page = self.page(&start, &end, backwards, most);
            let full = page.as_ref().ok().filter(|page| page.len() >= most);
            range = full
                .and_then(|page| page.last())
                .map(|(last, _)| match backwards {
                    true => (start, last.to_vec()),
                    false => ([last, &[0][..]].concat(), end),
                });
            most = LAST_PAGE.min(2 * most);
            Some(page)
        });
        Box::new(pages.flat_map(|page| {
            let (page, error) = page.map_or_else(|it| (Page::new(), Some(it)), |it| (it, None));
            page.into_iter().map(Ok).chain(error.map(Err))
        }))
    }
}

impl HeldCollection {
    /// A page of the elements, and of their order records.
    fn elements(
        self,
        region: &Dataset,
        (start, end): (&[u8], &[u8]),
        backwards: bool,
        most: usize,
    ) -> Result<Page> {
        let place = self.in_region;
        let [start, end] = [start, end].map(|key| relocate(key, self.private, place));
        let (layers, middle) = (region.layers(place.db).of_collection(place), place.end());
        let (start, middle, end) = (&start[..], &middle[..], &end[..]);
        let order = match self.kind {
            Kind::ZSet => (place, RecordOrder::Score),
            _ => (place.expiries(), RecordOrder::Key),
        };
        let mut halves = [
            ((place, RecordOrder::Key), (start, end.min(middle))),
            (order, (start.max(middle), end)),
        ];
        if backwards {
            halves.reverse();
        }
        let records = halves
            .into_iter()
            .flat_map(|((place, by), range)| layers.range(place, by, range, backwards));
        let as_private =
            |(key, value): (Bytes, _)| (relocate(&key, place, self.private).into(), value);
        records.take(most).map(|it| it.map(as_private)).collect()
    }
}

impl Reader for HeldRecords {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        match record::parse_key(key)? {
            ParsedKey::Meta { db, position, rest } if rest.len() < LONG_KEY_BYTES => {
                self.key(&self.region.read(), db, position, rest)
            }
            // A truncated key names no key in memory.
            ParsedKey::Meta { .. } => {
                let mut found = self.scan(key, &[key, &[0]].concat());
                Ok(found.next().transpose()?.map(|(_, value)| value))
            }
            ParsedKey::Element { incarnation, .. } => {
                let Some(it) = self.collection(incarnation) else {
                    return Ok(None);
                };
                let (region, key) = (self.region.read(), relocate(key, it.private, it.in_region));
                let layers = region.layers(it.in_region.db).of_collection(it.in_region);
                RecordKey::of_element(&key).map_or(Ok(None), |key| layers.get(&key))
            }
        }
    }

    /// The range lies within the keys of one slot and database, or within one collection.
    fn scan(&self, start: &[u8], end: &[u8]) -> Scan<'_> {
        self.pages(start, end, false)
    }

    /// The range lies within one collection.
    fn scan_back(&self, start: &[u8], end: &[u8]) -> Scan<'_> {
        self.pages(start, end, true)
    }
}
