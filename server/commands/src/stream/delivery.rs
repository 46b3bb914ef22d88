//! Delivers the entries of one stream to a consumer, for XREADGROUP.

use keyspace::dataset::GroupNeed;
use keyspace::types::stream::{Entry, Group, Pending, Stream, StreamId, StreamRef};
use keyspace::types::{Edit, Limits};
use resp::{Mark, Writer};
use storage::level::{DROPPED_CLAIMS, Level, REDIS_8};

use super::super::error::{CommandError, CommandResult};

use super::cap::ReplyMeter;
use super::read::write_key;
use super::{elapsed_ms, one_more, parse, write_entry, write_id, write_id_and_fields};

/// The entries that XREADGROUP asks for.
#[derive(Clone, Copy)]
pub(super) enum GroupRead {
    /// Entries that no consumer of the group has received.
    New,
    /// This consumer's pending entries after an id.
    Pending(StreamId),
}

impl GroupRead {
    pub(super) fn parse(id: &[u8], level: Level) -> CommandResult<Self> {
        if id == b"$" || (id == b"+" && level >= REDIS_8) {
            let id = id.escape_ascii();
            return Err(CommandError::reply(format!(
                "ERR The {id} ID is meaningless in the context of XREADGROUP: you want to read the history of this \
                 consumer by specifying a proper ID, or use the > ID to get new messages. The {id} ID would just return \
                 an empty result set."
            )));
        }
        Ok(match id {
            b">" => Self::New,
            id => match parse::id(id, 0)? {
                // Nothing can be pending after this id, and Redis treats it as `>`.
                StreamId::MAX => Self::New,
                after => Self::Pending(after),
            },
        })
    }
}

/// The idle pending entries that CLAIM takes or drops, oldest first.
pub(crate) fn due<'a>(
    stream: StreamRef<'a>,
    group: &'a Group,
    min_idle_ms: u64,
    now_ms: u64,
    level: Level,
) -> impl Iterator<Item = &'a Pending> {
    let idle = group.idle(min_idle_ms, now_ms);
    idle.filter(move |(id, _)| level >= DROPPED_CLAIMS || stream.entry(*id).is_some())
        .map(|(_, pending)| pending)
}

/// The outcome of a [`Delivery`].
#[derive(Default)]
pub(super) struct Delivered {
    /// The memory used. `None` if there was nothing to reply.
    pub(super) bytes: Option<usize>,
    pub(super) is_new_consumer: bool,
    /// The deleted entries that are no longer pending.
    pub(super) dropped: Vec<StreamId>,
}

/// One delivery of entries to a consumer.
pub(super) struct Delivery<'a> {
    pub(super) key: &'a [u8],
    pub(super) group: &'a [u8],
    pub(super) consumer: &'a [u8],
    pub(super) noack: bool,
    pub(super) claim_ms: Option<u64>,
    pub(super) count: usize,
    /// The delivery stops once it has used this much memory.
    pub(super) room_bytes: usize,
    pub(super) now_ms: u64,
    pub(super) level: Level,
    pub(super) limits: Limits,
}

impl Delivery<'_> {
    pub(super) fn run(
        &self,
        wanted: GroupRead,
        stream: &mut Stream,
        edit: &mut Edit<'_>,
        meter: &mut ReplyMeter,
        out: &mut Writer<'_>,
    ) -> Delivered {
        let now_ms = self.now_ms;
        let is_new_consumer = stream.see_consumer(self.group, self.consumer, now_ms, false, edit);
        let mut dropped = Vec::new();
        let bytes = match wanted {
            GroupRead::New => self.new_entries(stream, &mut dropped, edit, meter, out),
            GroupRead::Pending(after) => {
                write_key(self.key, out);
                Some(self.pending_entries(after, stream, edit, meter, out))
            }
        };
        // This comes last: the part of a cold group is chosen by its number of pending entries before the delivery.
        for &id in &dropped {
            stream.remove_pending(self.group, id, edit);
        }
        Delivered {
            bytes,
            is_new_consumer,
            dropped,
        }
    }

    /// Deleted entries are dropped if they are among this many oldest pending entries. Later commands drop the rest.
    fn most_checked(&self) -> usize {
        match self.level >= DROPPED_CLAIMS {
            true => GroupNeed::OLDEST_HELD.min(self.limits.most_deliveries()),
            false => 0,
        }
    }

    /// The memory of `count` entries whose reply began at `start`.
    fn bytes_of(&self, count: usize, start: Mark, out: &Writer<'_>) -> usize {
        self.limits.delivery_bytes(count, out.since(start).len())
    }

    /// The first entry is always delivered.
    fn is_full(&self, count: usize, start: Mark, out: &Writer<'_>) -> bool {
        count > 0 && self.bytes_of(count, start, out) >= self.room_bytes
    }

    /// Delivers the claimable entries, and then the entries after the group's last delivered one. Adds the deleted entries that it passes
    /// to `deleted`.
    fn new_entries(
        &self,
        stream: &mut Stream,
        deleted: &mut Vec<StreamId>,
        edit: &mut Edit<'_>,
        meter: &mut ReplyMeter,
        out: &mut Writer<'_>,
    ) -> Option<usize> {
        let view = stream.as_ref();
        let group = view.group(self.group)?;
        let idle = self.claim_ms.map(|ms| group.idle(ms, self.now_ms));
        let idle = idle.into_iter().flatten().enumerate();
        let claimable = idle.filter_map(|(nth, (id, pending))| {
            let entry = view.entry(id);
            if entry.is_none() && nth < self.most_checked() {
                deleted.push(id);
            }
            Some((entry?, pending))
        });
        let mut claimable = claimable.take(self.count).peekable();
        let first = group.last_id.next();
        let first = first.filter(|first| view.last_entry_id() >= Some(*first));
        if first.is_none() && claimable.peek().is_none() {
            return None;
        }
        write_key(self.key, out);
        let (start, mut claimed, mut new) = (out.mark(), Vec::new(), Vec::new());
        // A full delivery must not look for another entry: the part of a cold stream may end here.
        while !self.is_full(claimed.len(), start, out)
            && let Some((entry, pending)) = claimable.next()
            && meter.admits_entry(out)
        {
            claimed.push((entry.id, one_more(pending.count, self.level)));
            let idle_ms = elapsed_ms(self.now_ms, pending.delivered_ms);
            self.write(entry, idle_ms, pending.count, out);
        }
        drop(claimable);
        let entries = first.map(|first| view.entries(first..=StreamId::MAX));
        for entry in entries
            .into_iter()
            .flatten()
            .take(self.count - claimed.len())
        {
            if self.is_full(claimed.len() + new.len(), start, out) || !meter.admits_entry(out) {
                break;
            }
            new.push(entry.id);
            self.write(entry, 0, 0, out);
        }
        let bytes = self.bytes_of(claimed.len() + new.len(), start, out);
        out.array_since(start, claimed.len() + new.len());
        if let Some(&last) = new.last() {
            let read = view.entries_read_after(group, &new, self.level);
            stream.set_group(self.group, last, read, edit);
        }
        let new = new.into_iter().filter(|_| !self.noack).map(|id| (id, 1));
        let mut is_active = false;
        for (id, count) in claimed.into_iter().chain(new) {
            stream.set_pending(self.group, id, self.consumer, self.now_ms, count, edit);
            is_active = true;
        }
        if is_active {
            stream.see_consumer(self.group, self.consumer, self.now_ms, true, edit);
        }
        Some(bytes)
    }

    /// Writes an entry. With CLAIM, also writes its idle time and its earlier delivery count.
    fn write(&self, entry: Entry<'_>, idle_ms: u64, count: u64, out: &mut Writer<'_>) {
        if self.claim_ms.is_none() {
            return write_entry(entry, out);
        }
        out.array(4);
        write_id_and_fields(entry, out);
        out.integer(idle_ms as i64);
        out.integer(count as i64);
    }

    /// Delivers the consumer's pending entries again.
    fn pending_entries(
        &self,
        after: StreamId,
        stream: &mut Stream,
        edit: &mut Edit<'_>,
        meter: &mut ReplyMeter,
        out: &mut Writer<'_>,
    ) -> usize {
        let view = stream.as_ref();
        let group = view.group(self.group);
        let consumer = group.and_then(|group| group.consumers.get(self.consumer));
        let pending = consumer.into_iter().flat_map(|consumer| {
            use std::ops::Bound::{Excluded, Unbounded};
            consumer.pending.range((Excluded(after), Unbounded))
        });
        let mut again = Vec::new();
        let (start, mut count) = (out.mark(), 0);
        for &id in pending.take(self.count) {
            if self.is_full(count, start, out) || !meter.admits_entry(out) {
                break;
            }
            count += 1;
            match view.entry(id) {
                Some(entry) => {
                    write_entry(entry, out);
                    let before = group.and_then(|group| group.pending.get(&id));
                    let before = before.map_or(0, |pending| pending.count);
                    again.push((id, one_more(before, self.level)));
                }
                None => {
                    out.array(2);
                    write_id(id, out);
                    out.null_array();
                }
            }
        }
        let bytes = self.bytes_of(count, start, out);
        out.array_since(start, count);
        let now_ms = self.now_ms;
        for (id, count) in again {
            stream.set_pending(self.group, id, self.consumer, now_ms, count, edit);
        }
        bytes
    }
}
