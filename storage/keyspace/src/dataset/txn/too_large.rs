//! Decides whether a command must load whole collections that do not fit into memory.
//!
//! All replicas must decide alike, whatever each has in memory. So the result follows from the records. A replica that has the collections
//! in memory skips reading the records only if [`footprint::at_most`] proves that they fit.

use storage::Result;
use storage::level::ANTIMERIDIAN;

use super::Txn;
use crate::dataset::cold::footprint;
use crate::dataset::cold::part::{DRAWN_MAX_WITHOUT_ROOM, Effort, Focus, KeyNeed, Selection};
use crate::dataset::memory::entry::Entry;
use crate::dataset::object::is_expired;

/// A key whose whole value a command may need, and the part that would be enough.
pub type SourceKey<'a> = (&'a [u8], Option<KeyNeed<'a>>);

impl Txn<'_> {
    /// Whether the collections that a command must load whole take more than `most_bytes` together.
    pub fn are_too_large(&mut self, sources: &[SourceKey<'_>], most_bytes: u64) -> Result<bool> {
        for trusts_memory in [true, false] {
            let (mut bytes, mut is_exact) = (0_u64, true);
            for source @ (key, _) in sources {
                let at = self.position(key);
                let database = self.dataset.database(self.physical);
                bytes += match database.find(at, key).map(Entry::collected) {
                    Some(None) => 0,
                    Some(Some((_, value))) if trusts_memory => {
                        is_exact = false;
                        footprint::at_most(value)
                    }
                    None if database.is_complete(at.slot) => 0,
                    None if trusts_memory => match self
                        .dataset
                        .read_cold(self.physical, at, key)?
                        .and_then(|it| it.footprint())
                    {
                        Some(bytes) => {
                            is_exact = false;
                            bytes
                        }
                        None => self.bytes_to_load(source, most_bytes)?,
                    },
                    _ => self.bytes_to_load(source, most_bytes)?,
                };
                if bytes > most_bytes {
                    break;
                }
            }
            if bytes <= most_bytes || is_exact {
                return Ok(bytes > most_bytes);
            }
        }
        unreachable!("the second sum is exact")
    }

    /// The bytes that a replica would load if it did not have the key in memory.
    #[cold]
    fn bytes_to_load(&mut self, (key, need): &SourceKey<'_>, most_bytes: u64) -> Result<u64> {
        // Whether a replica draws from a part depends on its own memory.
        let (is_small, may_be_part) = match need.as_ref().map(|need| &need.selection) {
            Some(Selection::Draw(drawn)) => (drawn.count() <= DRAWN_MAX_WITHOUT_ROOM, false),
            Some(selection) => (selection.is_small(), true),
            None => (false, false),
        };
        if is_small {
            return Ok(0);
        }
        self.write_back_now();
        let (db, at, now_ms) = (self.physical, self.position(key), self.expiry_ms);
        let Some(stored) = self.dataset.read_cold(db, at, key)? else {
            return Ok(0);
        };
        let (_, last_field) = stored.field_expiries_ms();
        if stored.encoding.is_flat()
            || is_expired(stored.expire_at_ms, now_ms)
            || is_expired(last_field, now_ms)
        {
            return Ok(0);
        }
        if let Some(need) = need.clone().filter(|_| may_be_part) {
            let effort = match self.limits.serves_backlogs {
                true if need.selection.is_bounded_in(&stored) => return Ok(0),
                true => Effort::WITHOUT_ROOM,
                false => Effort::QUICK,
            };
            let effort = Effort {
                searches_edges: self.level() >= ANTIMERIDIAN,
                ..effort
            };
            let focus = Focus::to_change(need, &self.limits, 0).within(most_bytes);
            let part = self
                .dataset
                .part_within(effort, (db, at.slot), &stored, &focus, now_ms)?;
            if part.is_some() {
                return Ok(0);
            }
        }
        let (place, _) = stored.elements(db, at.slot)?;
        footprint::of(&self.dataset.reader(place, &stored), &stored, most_bytes)
    }
}
