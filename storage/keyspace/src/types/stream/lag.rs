//! How many entries a group has read, and how many it has not.
//!
//! Redis 7.2 counts wrongly after some deletions and trims. Below [`REDIS_8`] its counts apply, because older members have them.
//!
//! Clients can set both counts, so a group may seem to have read more entries than were added. From [`EXACT_STREAMS`] on, such a count is
//! treated as unknown.

use storage::level::{EXACT_STREAMS, Level, REDIS_8};

use super::StreamRef;
use super::group::Group;
use super::id::StreamId;

impl StreamRef<'_> {
    /// True if an entry from `id` on may have been deleted by its id. Counting then cannot determine how many follow.
    fn has_gaps_after(self, id: StreamId, level: Level) -> bool {
        let deleted = self.max_deleted_id();
        !self.is_empty()
            && deleted != StreamId::MIN
            && id <= deleted
            && (level >= REDIS_8 || self.first_id() <= deleted)
    }

    /// Whether a group can have read this many entries.
    fn is_possible_count(self, read: u64, level: Level) -> bool {
        level < EXACT_STREAMS || read <= self.entries_added()
    }

    /// How many entries were added up to `id`, if that can be determined.
    pub(super) fn entries_up_to(self, id: StreamId, level: Level) -> Option<u64> {
        let (added, len) = (self.entries_added(), self.len() as u64);
        let (last, deleted) = (self.last_id(), self.max_deleted_id());
        if added == 0 {
            return Some(0);
        }
        if len == 0 && id <= last {
            return Some(added);
        }
        if level >= REDIS_8 && id != StreamId::MIN && id < deleted {
            return None;
        }
        if id >= last {
            return (id == last).then_some(added);
        }
        let first = self.first_id();
        if deleted != StreamId::MIN && deleted >= first {
            return None;
        }
        match id.cmp(&first) {
            std::cmp::Ordering::Less => Some(added - len),
            std::cmp::Ordering::Equal => Some(added - len + 1),
            std::cmp::Ordering::Greater => None,
        }
    }

    /// A group's count of entries read after it also reads `ids`, which follow its last entry.
    pub fn entries_read_after(self, group: &Group, ids: &[StreamId], level: Level) -> Option<u64> {
        let (mut last, mut read) = (group.last_id, group.entries_read);
        let first = self.first_id();
        for &id in ids {
            let counts = match level >= REDIS_8 {
                true => last >= first && !self.has_gaps_after(last, level),
                false => !self.has_gaps_after(id, level),
            };
            read = match read.map(|read| read.wrapping_add(1)) {
                Some(read) if counts && self.is_possible_count(read, level) => Some(read),
                _ => self.entries_up_to(id, level),
            };
            last = id;
        }
        read
    }

    /// How many entries a group has not been given yet, if that can be determined.
    pub fn lag(self, group: &Group, level: Level) -> Option<u64> {
        if self.entries_added() == 0 {
            return Some(0);
        }
        let all_follow = || group.last_id.max(self.max_deleted_id()) < self.first_id();
        if level >= REDIS_8 && (self.is_empty() || all_follow()) {
            return Some(self.len() as u64);
        }
        let read = group.entries_read;
        let read = match read.filter(|&read| self.is_possible_count(read, level)) {
            Some(read) if !self.has_gaps_after(group.last_id, level) => Some(read),
            _ => self.entries_up_to(group.last_id, level),
        };
        Some(self.entries_added().wrapping_sub(read?))
    }
}
