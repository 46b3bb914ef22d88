//! Where a private data set gets its keys: from the Regions that hold their slots. A key of any other slot is noted, and guessed.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use storage::ids::{DbIndex, RegionId, SLOT_COUNT, Slot};
use storage::proto::remote::held_query::Of;
use storage::proto::remote::{HeldPage, HeldQuery};
use storage::proto::shard::MovedKey;
use storage::shard::{Owners, Slots};
use storage::{Error, Result};

use super::answer::slot_of_query;

/// Larger pages are read each time. So are all further ones, once the cache has [`CACHE_BYTES`].
const CACHED_PAGE_BYTES: usize = 64 << 10;
const CACHE_BYTES: usize = 8 << 20;

/// The most keys that one run guesses. Further ones count as absent, and the transaction needs all slots.
const MOST_GUESSES: usize = 4096;

/// The Regions, as the coordinator's leader reaches them. Both methods may block.
pub trait Participants: Send + Sync {
    /// The answer of a replica that has the hold: see [`crate::dataset::Dataset::read_held`]. `None` if no such replica answers.
    fn read(&self, region: RegionId, query: &HeldQuery) -> Option<HeldPage>;

    /// See [`crate::dataset::Dataset::guess`]. `None` also without a replica on this node.
    fn guess(&self, region: RegionId, db: DbIndex, key: &[u8]) -> Option<MovedKey>;
}

/// The pages that the runs of one batch have read. Held keys do not change, and the commands of a queue read the same ends again and again.
#[derive(Default)]
pub struct PageCache(Mutex<CachedPages>);

#[derive(Default)]
struct CachedPages {
    /// By the encoded query.
    pages: BTreeMap<Vec<u8>, Arc<HeldPage>>,
    bytes: usize,
}

impl PageCache {
    /// Keeps the answer to a query, if there is room.
    pub fn insert(&self, query: &HeldQuery, page: &Arc<HeldPage>) {
        let (id, page_bytes) = (query.encode_to_vec(), page.encoded_len());
        let CachedPages { pages, bytes } = &mut *self.0.lock();
        if page_bytes <= CACHED_PAGE_BYTES && *bytes < CACHE_BYTES {
            *bytes += size_of::<HeldPage>() + id.len() + page_bytes;
            pages.insert(id, Arc::clone(page));
        }
    }

    /// The answer to a query, if it is kept.
    pub fn get(&self, query: &HeldQuery) -> Option<Arc<HeldPage>> {
        self.0.lock().pages.get(&query.encode_to_vec()).cloned()
    }
}

/// What a transaction has used without a hold, and how its scripts have behaved. Its run counts only if nothing is missing.
#[derive(Debug, Default)]
pub struct Missing {
    /// Keys, with their databases.
    pub keys: Vec<(u32, Bytes)>,
    /// Slots whose keys it has listed.
    pub slots: Vec<Slot>,
    /// It needs all slots.
    pub all: bool,
    /// It has found a key in a slot that was held after the run's time, so it needs a later time.
    pub later_time: bool,
    /// A script has used a key outside the slot of its declared keys, held or not.
    pub has_strayed: bool,
    /// A script has reached its limit of work or time.
    pub is_used_up: bool,
}

impl Missing {
    /// Whether nothing is missing.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.slots.is_empty() && !self.all && !self.later_time
    }
}

/// Notes the slots that a run misses.
#[derive(Default)]
pub struct MissingSlots {
    has_all: bool,
    pub(super) noted: Mutex<Missing>,
}

impl MissingSlots {
    /// Whether the present transaction has used a slot that is not held.
    pub fn is_any(&self) -> bool {
        !self.noted.lock().is_empty()
    }

    /// Notes that a command needs all slots. Returns whether they are held.
    pub fn needs_all(&self) -> bool {
        self.noted.lock().all |= !self.has_all;
        self.has_all
    }

    /// Notes [`Missing::has_strayed`].
    pub fn note_straying(&self) {
        self.noted.lock().has_strayed = true;
    }

    /// Notes [`Missing::is_used_up`].
    pub fn note_used_up(&self) {
        self.noted.lock().is_used_up = true;
    }
}

/// The source of one run.
pub struct HeldSource {
    pub(super) owners: Arc<Owners>,
    pub(super) held: Slots,
    held_later: Slots,
    pub(super) missing: Arc<MissingSlots>,
    participants: Box<dyn Participants>,
    cache: Arc<PageCache>,
    /// A guess stays the same for the whole run.
    guesses: Mutex<BTreeMap<(u32, Bytes), Arc<HeldPage>>>,
    /// A Region that has not answered. It is kept, because a handler may turn the error into a reply.
    silent: Mutex<Option<RegionId>>,
}

impl HeldSource {
    /// A source for the slots `held`, which their `owners` hold.
    pub fn new(
        owners: Arc<Owners>,
        held: Slots,
        participants: Box<dyn Participants>,
        cache: Arc<PageCache>,
    ) -> Self {
        let missing = MissingSlots {
            has_all: held.len() == usize::from(SLOT_COUNT),
            ..MissingSlots::default()
        };
        Self {
            owners,
            held,
            held_later: Slots::default(),
            missing: Arc::new(missing),
            participants,
            cache,
            guesses: Mutex::default(),
            silent: Mutex::default(),
        }
    }

    /// Names the slots that were held after the run's time. Their keys may have been written or seen expired since.
    pub fn with_held_later(self, held_later: Slots) -> Self {
        Self { held_later, ..self }
    }

    pub(super) fn has_all(&self) -> bool {
        self.missing.has_all
    }

    pub(super) fn region_of(&self, slot: Slot) -> RegionId {
        RegionId(self.owners.of(slot).region)
    }

    /// An error if any read of this run has failed.
    pub(super) fn check(&self) -> Result<()> {
        let error = |region| {
            Error::Engine(format!(
                "Region {region} has lost its hold, or does not answer"
            ))
        };
        self.silent
            .lock()
            .map_or(Ok(()), |region| Err(error(region)))
    }

    pub(super) fn read_in(&self, region: RegionId, query: &HeldQuery) -> Result<HeldPage> {
        self.check()?;
        let page = self.participants.read(region, query);
        *self.silent.lock() = page.is_none().then_some(region);
        self.check().map(|()| page.unwrap_or_default())
    }

    /// Answers a query about one slot.
    pub(super) fn read(&self, query: &HeldQuery) -> Result<Arc<HeldPage>> {
        let slot = slot_of_query(query).unwrap_or_default();
        if !self.held.has(slot) {
            return Ok(self.guess(slot, query));
        }
        let page = self.read_held(slot, query)?;
        if self.held_later.has(slot) && page.keys.iter().any(|it| it.payload.is_some()) {
            self.missing.noted.lock().later_time = true;
        }
        Ok(page)
    }

    fn read_held(&self, slot: Slot, query: &HeldQuery) -> Result<Arc<HeldPage>> {
        if let Some(page) = self.cache.get(query) {
            return Ok(page);
        }
        let page = Arc::new(self.read_in(self.region_of(slot), query)?);
        self.cache.insert(query, &page);
        Ok(page)
    }

    /// A good guess leads the run to the other keys that it needs. Only small values are guessed: a collection could change between two reads.
    fn guess(&self, slot: Slot, query: &HeldQuery) -> Arc<HeldPage> {
        let (mut missing, mut guesses) = (self.missing.noted.lock(), self.guesses.lock());
        let Some(Of::Key(key)) = &query.of else {
            missing.slots.push(slot);
            return Arc::default();
        };
        let id = (query.db, key.clone());
        if let Some(page) = guesses.get(&id) {
            return Arc::clone(page);
        }
        if guesses.len() >= MOST_GUESSES {
            missing.all = true;
            return Arc::default();
        }
        missing.keys.push(id.clone());
        let guess = self
            .participants
            .guess(self.region_of(slot), DbIndex(query.db as u8), key);
        let page = Arc::new(HeldPage {
            keys: Vec::from_iter(guess),
            ..HeldPage::default()
        });
        Arc::clone(guesses.entry(id).or_insert(page))
    }
}
