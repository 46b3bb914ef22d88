//! Shows the keys of the Regions to a private data set as records on disk.
//!
//! Databases are the logical ones, and the write index is 0. Each large collection gets a new incarnation, because those of two Regions
//! may be equal.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use storage::engine::{Reader, Scan};
use storage::ids::LogIndex;
use storage::proto::remote::held_query::Of;
use storage::proto::remote::{ElementSpan, HeldPage, HeldQuery, KeySpan, RankQuery};
use storage::proto::shard::MovedKey;
use storage::{Error, Result};

use super::answer::COMMON_PLACE;
use super::source::HeldSource;
use crate::dataset::checkpoint::copies::relocate;
use crate::dataset::checkpoint::write_set::Departures;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{
    self, ELEMENTS_PREFIX_BYTES, ElementPlace, Incarnation, LONG_KEY_BYTES, ParsedKey, PhysicalDb,
    RecordHeader, RecordKey,
};
use crate::dataset::memory::blessed::HeldBlessings;
use crate::dataset::memory::collection::payload_head;
use crate::dataset::sharded::export::{self, KnownKeys};
use crate::types::KeyHasher;

/// The records that a scan asks for at once. The number grows from the first to the last: a pop needs only one.
const FIRST_PAGE: usize = 2;
const LAST_PAGE: usize = 1024;
const PAGE_GROWTH: usize = 4;
/// Pages of long records stop growing at about this size.
const PAGE_BYTES: usize = 1 << 20;

type Page = Vec<(Bytes, Bytes)>;

/// The records of held slots.
pub(crate) struct HeldRecords {
    pub(super) source: HeldSource,
    hasher: KeyHasher,
    /// Follows the changes of each large collection from its first read on.
    departures: Arc<Mutex<Departures>>,
    seen: Mutex<Seen>,
    pub(super) blessings: HeldBlessings,
}

/// What was read so far.
#[derive(Default)]
struct Seen {
    keys: KnownKeys,
    /// A key that is read again must not get back a blessing that has ended.
    blessed: BTreeSet<(PhysicalDb, Bytes)>,
    /// The key and the private place of each large collection, by half of its incarnation.
    collections: Vec<(Bytes, ElementPlace)>,
}

impl HeldRecords {
    pub(super) fn new(
        source: HeldSource,
        hasher: KeyHasher,
        departures: &Arc<Mutex<Departures>>,
    ) -> Self {
        Self {
            source,
            hasher,
            departures: Arc::clone(departures),
            seen: Mutex::default(),
            blessings: HeldBlessings::default(),
        }
    }

    /// The large collections and the long keys that were read.
    pub(super) fn known_keys(&self) -> KnownKeys {
        self.seen.lock().keys.clone()
    }

    /// The engine key and the record of a key. `None` if the key does not exist.
    fn record(&self, db: PhysicalDb, moved: &MovedKey) -> Result<Option<(Bytes, Bytes)>> {
        let Some(payload) = &moved.payload else {
            return Ok(None);
        };
        let (key, (kind, encoding)) = (&moved.key, export::type_of(moved)?);
        let record_key = RecordKey::new(&self.hasher, db, self.hasher.position(key), key);
        let head = RecordHeader {
            kind,
            encoding,
            index: LogIndex(0),
            expire_at_ms: moved.expire_at_ms,
            key,
        };
        let at = record_key.position;
        if moved.is_blessed && self.seen.lock().blessed.insert((db, key.clone())) {
            self.blessings.lock().insert((db, key[..].into()));
        }
        if key.len() >= LONG_KEY_BYTES {
            let long_keys = &mut self.seen.lock().keys.long_keys;
            long_keys.entry((db, at)).or_default().insert(key.to_vec());
        }
        let place = (!encoding.is_flat()).then(|| {
            payload_head(
                self.private_place(&record_key, db, key),
                at.slot,
                export::size_of_moved(moved),
            )
        });
        let parts = [&head.encode()[..], &place.unwrap_or_default(), payload];
        Ok(Some((record_key.to_vec().into(), parts.concat().into())))
    }

    /// Where the private data set finds the elements of the collection at `key`.
    fn private_place(
        &self,
        record_key: &RecordKey<'_>,
        db: PhysicalDb,
        key: &Bytes,
    ) -> ElementPlace {
        let Seen {
            keys, collections, ..
        } = &mut *self.seen.lock();
        *keys.places.entry(record_key.to_vec()).or_insert_with(|| {
            let place = ElementPlace {
                slot: record_key.position.slot,
                db,
                incarnation: Incarnation(2 * collections.len() as u64),
            };
            collections.push((key.clone(), place));
            self.departures.lock().follow(place, record_key.to_vec());
            place
        })
    }

    /// About `most` records from one end of a range. Fewer mean that the range has no more.
    fn page(&self, start: &[u8], end: &[u8], backwards: bool, most: usize) -> Result<Page> {
        match record::parse_key(start)? {
            ParsedKey::Meta { .. } if backwards => {
                Err(Error::corrupt("scan", "of keys, backwards"))
            }
            ParsedKey::Meta { db, position, .. } => {
                self.keys(db, position, (start, end), most, true)
            }
            ParsedKey::Element { incarnation, .. } => {
                self.elements(incarnation, (start, Some(end)), backwards, most)
            }
        }
    }

    /// A page of the keys of one slot.
    fn keys(
        &self,
        db: PhysicalDb,
        from: Position,
        (start, end): (&[u8], &[u8]),
        most: usize,
        omits_strings: bool,
    ) -> Result<Page> {
        let last = match record::parse_key(end) {
            Ok(ParsedKey::Meta {
                db: of, position, ..
            }) if (of, position.slot) == (db, from.slot) => position,
            _ => Position {
                hash: u32::MAX,
                ..from
            },
        };
        let (mut page, mut first) = (Page::new(), Some(from));
        // Keys with the hash of `start` may lie before it, and do not count.
        while let Some(at) = first.filter(|at| *at <= last && page.len() < most) {
            let span = KeySpan {
                first: at.cursor(),
                last: last.cursor(),
                most: most as u32 + 1,
                omits_strings,
            };
            let found = self.source.read(&HeldQuery {
                db: db.0.into(),
                of: Some(Of::Keys(span)),
            })?;
            for moved in &found.keys {
                page.extend(
                    self.record(db, moved)?
                        .filter(|(key, _)| (start..end).contains(&&key[..])),
                );
            }
            let newest = found.keys.last().filter(|_| found.keys.len() > most);
            first = newest.and_then(|it| self.hasher.position(&it.key).next());
        }
        page.sort_unstable();
        Ok(page)
    }

    /// A page of the elements of a collection; without an end, only the element `start`. Empty for one that began in the private data set.
    fn elements(
        &self,
        incarnation: Incarnation,
        (start, end): (&[u8], Option<&[u8]>),
        backwards: bool,
        most: usize,
    ) -> Result<Page> {
        let Some((key, place)) = self.collection(incarnation) else {
            return Ok(Page::new());
        };
        let common = |key| Bytes::from(relocate(key, place, COMMON_PLACE));
        let span = ElementSpan {
            key,
            start: common(start),
            end: end.map(common).unwrap_or_default(),
            backwards,
            most: most as u32,
        };
        let found = self.source.read(&HeldQuery {
            db: place.db.0.into(),
            of: Some(Of::Elements(span)),
        })?;
        let records = found.records.iter();
        Ok(records
            .map(|it| {
                (
                    relocate(&it.key, COMMON_PLACE, place).into(),
                    it.value.clone(),
                )
            })
            .collect())
    }

    /// The key and the private place of a collection of the Regions.
    fn collection(&self, incarnation: Incarnation) -> Option<(Bytes, ElementPlace)> {
        self.seen
            .lock()
            .collections
            .get(usize::try_from(incarnation.0 / 2).ok()?)
            .cloned()
    }

    /// Asks for the rank of the place in an engine key. If the key ends before its place, asks for the place of `rank`.
    fn ask_rank(&self, engine_key: &[u8], rank: usize) -> Result<Arc<HeldPage>> {
        let ParsedKey::Element { db, incarnation } = record::parse_key(engine_key)? else {
            return Ok(Arc::default());
        };
        let Some((key, _)) = self.collection(incarnation) else {
            return Ok(Arc::default());
        };
        let place = Bytes::copy_from_slice(engine_key.split_at(ELEMENTS_PREFIX_BYTES).1);
        self.source.read(&HeldQuery {
            db: db.0.into(),
            of: Some(Of::Rank(RankQuery {
                key,
                place,
                rank: rank as u64,
            })),
        })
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
            let bytes: usize = page.iter().flatten().map(|(_, value)| value.len()).sum();
            most = (PAGE_GROWTH * most)
                .min(PAGE_BYTES * most / bytes.max(1))
                .clamp(FIRST_PAGE, LAST_PAGE);
            Some(page)
        });
        Box::new(pages.flat_map(|page| {
            let (page, error) = page.map_or_else(|it| (Page::new(), Some(it)), |it| (it, None));
            page.into_iter().map(Ok).chain(error.map(Err))
        }))
    }
}

impl Reader for HeldRecords {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let found = match record::parse_key(key)? {
            ParsedKey::Meta { db, rest, .. } if rest.len() < LONG_KEY_BYTES => {
                let page = self.source.read(&HeldQuery::of_key(
                    db.0.into(),
                    Bytes::copy_from_slice(rest),
                ))?;
                page.keys
                    .first()
                    .map_or(Ok(None), |moved| self.record(db, moved))?
            }
            // A truncated key names no key in memory.
            ParsedKey::Meta { db, position, .. } => self
                .keys(db, position, (key, &[key, &[0]].concat()), 1, false)?
                .pop(),
            ParsedKey::Element { incarnation, .. } => {
                self.elements(incarnation, (key, None), false, 1)?.pop()
            }
        };
        Ok(found.map(|(_, value)| value))
    }

    /// The range lies within the keys of one slot and database, or within one collection. The records of keys may lack their strings.
    fn scan(&self, start: &[u8], end: &[u8]) -> Scan<'_> {
        self.pages(start, end, false)
    }

    /// The range lies within one collection.
    fn scan_back(&self, start: &[u8], end: &[u8]) -> Scan<'_> {
        self.pages(start, end, true)
    }

    fn rank_of(&self, key: &[u8]) -> Result<Option<usize>> {
        Ok(self.ask_rank(key, 0)?.rank.map(|rank| rank as usize))
    }

    fn key_near(&self, prefix: &[u8], rank: usize) -> Result<Option<Vec<u8>>> {
        Ok(self
            .ask_rank(prefix, rank)?
            .place
            .as_ref()
            .map(|place| [prefix, place].concat()))
    }
}
