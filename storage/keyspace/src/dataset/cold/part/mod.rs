//! Reads under the lock the few elements that a command needs of a large collection on disk.
//!
//! The command names them in a [`KeyNeed`]. It then works on a *part*: an ordinary structure that holds these elements and counts the
//! others. Changes go to the write set as usual, so records and replies do not depend on what was in memory. The memory of a part is
//! bounded, and so is its time if memory has room for the whole ([`Effort`]). A command that needs more loads the collection instead.

mod bloom;
mod chunks;
mod effort;
mod expiries;
mod list;
mod operand;
mod paged;
mod ranks;
mod reader;
mod search;
mod selection;
mod stream;

use std::collections::BTreeSet;

use bytes::Bytes;
use storage::{Result, level};

pub(crate) use self::effort::Effort;
pub(crate) use self::paged::ColdPages;
pub use self::paged::PagedObject;
pub use self::ranks::{RankSelection, RankSpan};
pub(crate) use self::reader::ElementReader;
use self::reader::PartElements;
pub use self::reader::index_range;
pub use self::search::{Search, Searched};
pub(crate) use self::selection::Focus;
use self::selection::{DRAWN_MAX, WALKED_MAX};
pub use self::selection::{ElementNames, KeyNeed, ListSearch, LongSelection, Selection};
pub use self::stream::{GroupNeed, StreamNeed};
use super::layers::Layers;
use crate::dataset::Dataset;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{ElementPlace, PhysicalDb, Stored, elements_of};
use crate::dataset::memory::collection::LargeValue;
use crate::types::table::HashRange;
use crate::types::{Draw, Drawn, Kind, split_key};

/// Larger collections are not loaded under the lock: it would take tens of milliseconds. See [`super::loading`].
pub(crate) const LOADED_MAX_ELEMENTS: u64 = 20_000;
/// The approximate bytes that an element takes in memory.
pub(crate) const ELEMENT_BYTES: u64 = 128;
/// A collection above `maxmemory` divided by this is not loaded for a command that a part can serve.
const READ_PARTS: u64 = 2;

/// The most elements drawn from a part of a collection that does not fit into memory. This may take tens of milliseconds.
pub(crate) const DRAWN_MAX_WITHOUT_ROOM: usize = 128;
/// The most hash ranges that one draw reads.
const DRAWN_MAX_WINDOWS: usize = 1024;

impl PartElements {
    /// Adds all elements whose hashes are in `hashes`.
    fn complete(&mut self, reader: &ElementReader<'_>, hashes: HashRange) -> Result<()> {
        if self.missing.complete.contains(&hashes) {
            return Ok(());
        }
        for element in reader.elements_from(hashes.first) {
            let (key, value) = element?;
            let (hash, _) = split_key(&key)?;
            if hash > hashes.last {
                break;
            }
            self.records.insert(key, value);
        }
        self.missing.complete.push(hashes);
        Ok(())
    }
}

impl ElementReader<'_> {
    /// The elements that a command names.
    fn named(&self, selection: &Selection) -> Result<PartElements> {
        let mut found = PartElements::default();
        let Selection::Elements(members) = selection else {
            return Ok(found);
        };
        let members: BTreeSet<&[u8]> = members.iter().map(AsRef::as_ref).collect();
        for member in members {
            let hash = self.hasher.hash(member);
            found.records.extend(self.get(hash, member)?);
        }
        Ok(found)
    }
}

/// Builds a part from the records in `found`. `None` if the part needs facts about the other elements that only a whole load gives.
fn load(
    reader: &ElementReader<'_>,
    stored: &Stored,
    meta: &[u8],
    found: &mut PartElements,
    (now_ms, changes): (u64, bool),
) -> Result<Option<LargeValue>> {
    if stored.field_expiries_ms().0.is_some() {
        let Some(expiries) = reader.missing_expiries(meta, &found.records, now_ms, true)? else {
            return Ok(None);
        };
        found.missing.expiries = expiries;
    }
    if stored.kind == Kind::ZSet {
        if changes {
            found.know_scores(reader, meta)?;
        } else {
            found.missing.scores.get_or_insert_default();
        }
    }
    found.load(stored.kind, meta)
}

/// The elements for one call of a scan. Elements with the same hash stay together. One more element is included, so that the scan sees that
/// there are more.
pub(crate) fn walked(
    elements: impl Iterator<Item = Result<(Bytes, Bytes)>>,
    count: usize,
) -> Result<PartElements> {
    let mut found = PartElements::default();
    let mut last = None;
    for element in elements {
        let (key, value) = element?;
        let hash = key.first_chunk::<4>().copied();
        let is_enough = found.records.len() >= count && hash != last;
        found.records.insert(key, value);
        if is_enough {
            break;
        }
        last = hash;
    }
    Ok(found)
}

impl Dataset {
    /// A reader for the elements of a large cold collection.
    pub(crate) fn reader(&self, place: ElementPlace, stored: &Stored) -> ElementReader<'_> {
        self.reader_in(self.layers(place.db), place, stored)
    }

    /// Like [`Self::reader`], through `layers`.
    pub(crate) fn reader_in<'d>(
        &'d self,
        layers: Layers<'d>,
        place: ElementPlace,
        stored: &Stored,
    ) -> ElementReader<'d> {
        // Every change of an element also writes the key's own record.
        let has_changed = stored.index > self.checkpoint_index;
        ElementReader {
            layers: if has_changed {
                layers.of_collection(place)
            } else {
                layers.settled()
            },
            hasher: &self.hasher,
            place,
        }
    }

    /// The part of a large collection that a command needs at `now_ms`. `None` if the collection must be loaded instead.
    pub(crate) fn part_of(
        &self,
        db: PhysicalDb,
        slot: u16,
        stored: &Stored,
        focus: &Focus,
        now_ms: u64,
    ) -> Result<Option<(ElementPlace, LargeValue)>> {
        self.part_within(self.effort_for(stored), (db, slot), stored, focus, now_ms)
    }

    /// The effort that a part of this collection is worth. A private data set would have to load it again for each run.
    pub(crate) fn effort_for(&self, stored: &Stored) -> Effort {
        let share = self.capacity.share_bytes(READ_PARTS);
        let fits = share.is_none_or(|share| stored.footprint().is_some_and(|bytes| bytes < share));
        match self.level() < level::BACKLOGS || (fits && self.private.is_none()) {
            true => Effort::QUICK,
            false => Effort::WITHOUT_ROOM,
        }
    }

    /// Whether it is needless to try if a part serves this selection.
    pub(crate) fn has_part_for_certain<M>(
        &self,
        stored: &Stored,
        selection: &Selection<M>,
    ) -> bool {
        self.level() >= level::BACKLOGS
            && selection.is_bounded_in(stored)
            && (matches!(selection, Selection::Stream(_) | Selection::Size)
                || !self.effort_for(stored).is_quick())
    }

    /// Like [`Self::part_of`], with this effort.
    pub(crate) fn part_within(
        &self,
        effort: Effort,
        (db, slot): (PhysicalDb, u16),
        stored: &Stored,
        focus: &Focus,
        now_ms: u64,
    ) -> Result<Option<(ElementPlace, LargeValue)>> {
        let (place, _) = stored.elements(db, slot)?;
        let part = self.read_part(self.reader(place, stored), stored, focus, now_ms, effort)?;
        Ok(part.map(|part| (place, part)))
    }

    /// Whether only the parts of older versions exist. A script is refused if its command gets no part, and older members must agree.
    fn acts_as_older(&self, focus: &Focus) -> bool {
        self.level() < level::BACKLOGS || !focus.limits.serves_backlogs
    }

    /// Whether a focus gives no part, because older members have none for it.
    pub(crate) fn is_above_level(&self, focus: &Focus) -> bool {
        self.acts_as_older(focus) && focus.selection.is_for_backlogs()
    }

    /// Like [`Self::part_within`], through `reader`.
    pub(crate) fn read_part(
        &self,
        reader: ElementReader<'_>,
        stored: &Stored,
        focus: &Focus,
        now_ms: u64,
        effort: Effort,
    ) -> Result<Option<LargeValue>> {
        let meta = stored.meta()?;
        let is_older = self.acts_as_older(focus);
        let effort = Effort {
            counts_outside: !is_older,
            ..effort
        };
        let found = match stored.kind {
            _ if self.is_above_level(focus) => None,
            Kind::List => return reader.of_list(stored, focus, effort),
            Kind::Stream if is_older => reader.of_stream_below_level(meta, focus)?,
            Kind::Stream => return reader.of_stream(stored, focus, now_ms, effort),
            Kind::String => reader.of_string(meta, &focus.selection)?,
            Kind::Json if is_older => None,
            // No JSON command names a part, so this one needs only the key.
            Kind::Json => Some(PartElements::default()),
            Kind::Bloom => Some(reader.of_bloom(meta, focus)?),
            Kind::Suggestions => Some(reader.named(&focus.selection)?),
            kind @ (Kind::Set | Kind::Hash | Kind::ZSet) => Some(match &focus.selection {
                &Selection::Walk { cursor, count } => match u32::try_from(cursor) {
                    Ok(_)
                        if count > WALKED_MAX && (effort.is_quick() || count > effort.members) =>
                    {
                        return Ok(None);
                    }
                    Ok(from) => walked(reader.elements_from(from), count)?,
                    // No scan returns such a cursor.
                    Err(_) => PartElements::default(),
                },
                Selection::Ranks(selection) if kind == Kind::ZSet => {
                    match reader.of_ranks(meta, selection, effort)? {
                        Some(found) => found,
                        None => return Ok(None),
                    }
                }
                &Selection::Draw(drawn) => {
                    let draw = Draw {
                        seed: focus.seed,
                        drawn,
                        now_ms,
                    };
                    return self.drawn(&reader, stored, meta, draw, focus.changes);
                }
                Selection::MembersOf(keys) if kind != Kind::Hash => match self.members_of_smallest(
                    reader.place.db,
                    keys,
                    elements_of(meta),
                    now_ms,
                    effort,
                )? {
                    Some(members) => reader.named(&Selection::Elements(members))?,
                    None => return Ok(None),
                },
                selection => reader.named(selection)?,
            }),
            paged => paged.is_paged().then(PartElements::default),
        };
        let Some(mut found) = found else {
            return Ok(None);
        };
        load(&reader, stored, meta, &mut found, (now_ms, focus.changes))
    }

    /// Whether a part can serve this draw. It may still fail if many fields of a hash have expired.
    pub(crate) fn may_draw(&self, stored: &Stored, drawn: Drawn) -> Result<bool> {
        let (count, elements) = (drawn.count(), elements_of(stored.meta()?));
        // A draw of all elements needs the whole collection.
        let is_part = (count as u64) < elements;
        let has_room = self.has_room_for(stored, READ_PARTS) && self.private.is_none();
        Ok(is_part
            && count
                <= if has_room {
                    DRAWN_MAX
                } else {
                    DRAWN_MAX_WITHOUT_ROOM
                })
    }

    /// A part with the elements that a random draw needs.
    fn drawn(
        &self,
        reader: &ElementReader<'_>,
        stored: &Stored,
        meta: &[u8],
        draw: Draw,
        changes: bool,
    ) -> Result<Option<LargeValue>> {
        if !self.may_draw(stored, draw.drawn)? {
            return Ok(None);
        }
        let mut found = PartElements::default();
        while found.missing.complete.len() < DRAWN_MAX_WINDOWS {
            let Some(part) = load(reader, stored, meta, &mut found, (draw.now_ms, changes))? else {
                return Ok(None);
            };
            let missing = part.missing_for(draw);
            if missing.is_empty() {
                return Ok(Some(part));
            }
            if missing.contains(&HashRange::ALL) {
                return Ok(None);
            }
            for hashes in missing {
                found.complete(reader, hashes)?;
            }
        }
        Ok(None)
    }

    /// A part with up to `limit` expired fields of a large cold hash.
    pub(crate) fn expired_part(
        &self,
        db: PhysicalDb,
        slot: u16,
        stored: &Stored,
        now_ms: u64,
        limit: usize,
    ) -> Result<Option<(ElementPlace, LargeValue)>> {
        let (place, meta) = stored.elements(db, slot)?;
        let reader = self.reader(place, stored);
        let mut found = reader.expired_fields(meta, now_ms, limit)?;
        let expiries = reader.missing_expiries(meta, &found.records, now_ms, false)?;
        found.missing.expiries = expiries.flatten();
        let part = found.load(stored.kind, meta)?;
        Ok(part.map(|part| (place, part)))
    }

    /// The part to fetch without the lock, if the collection is too large to be loaded for a read.
    pub(crate) fn long_selection(
        &self,
        stored: &Stored,
        focus: Option<&Focus>,
    ) -> Option<LongSelection> {
        let focus = focus.filter(|_| !self.has_room_for(stored, READ_PARTS))?;
        focus.long_selection(stored)
    }

    /// Whether a large collection takes less than one of `parts` of the memory.
    pub(crate) fn has_room_for(&self, stored: &Stored, parts: u64) -> bool {
        let bytes = stored.guessed_footprint();
        self.capacity
            .share_bytes(parts)
            .is_none_or(|share| bytes < share)
    }

    /// Whether a key at this position may be only on disk.
    #[inline]
    pub(crate) fn may_be_cold(&self, db: PhysicalDb, at: Position) -> bool {
        !self.database(db).is_complete(at.slot)
    }
}
