//! A Region's log on this Store, as backups read it.

use anyhow::ensure;
use bytes::{Bytes, BytesMut};
use raft::eraftpb::EntryType;
use storage::ids::{FIRST_REGION, LogIndex, Term};

use super::repository::OBJECT_BYTES;
use crate::machine::batch;
use crate::region::Region;

/// The last entry that is executed.
pub(super) fn applied(region: &Region) -> u64 {
    region.memory().apply_state().applied_index
}

/// The engine may still hold entries from before a snapshot, which were never committed.
pub(super) fn is_kept(region: &Region, index: u64) -> bool {
    index >= region.status().first_index.get()
}

/// Gives up the entries before `index`.
pub(super) fn keep_from(region: &Region, index: u64) {
    if let Some(hold) = region.log_hold() {
        hold.keep_from(LogIndex(index));
    }
}

/// Whether about an object's worth of entries is executed behind `index`.
pub(super) fn fills_object(region: &Region, index: u64) -> bool {
    let status = region.status();
    let entries = status
        .last_index
        .get()
        .saturating_sub(status.first_index.get())
        + 1;
    let waiting = status.applied_index.get().saturating_sub(index);
    waiting.saturating_mul(status.log_bytes / entries) >= OBJECT_BYTES as u64
}

/// Term and data of these entries, as far as the log has them. Changes of members mean nothing to a restored cluster.
pub(super) fn entries(
    region: &Region,
    first: u64,
    last: u64,
) -> impl Iterator<Item = storage::Result<(Term, Bytes)>> {
    let stored = region.entries(LogIndex(first), LogIndex(first.max(last + 1)));
    stored.map(|entry| {
        entry.map(|entry| match entry.get_entry_type() {
            EntryType::EntryNormal => (Term(entry.term), entry.data),
            _ => (Term(entry.term), Bytes::new()),
        })
    })
}

/// Makes `object` of the entries from `first` on, up to `last` at most. Answers index, term and data of its last one, if it has any.
pub(super) fn pack(
    region: &Region,
    (first, last): (u64, u64),
    object: &mut BytesMut,
) -> anyhow::Result<Option<(u64, Term, Bytes)>> {
    let (mut index, mut end, mut len) = (first - 1, None, 0);
    object.clear();
    for entry in entries(region, first, last) {
        let (term, data) = entry?;
        index += 1;
        batch::push(object, &[&data]);
        // The Root's last entry tells whose series it is, which an empty one cannot.
        if !data.is_empty() || region.id() != FIRST_REGION {
            (end, len) = (Some((index, term, data)), object.len());
        }
        if len >= OBJECT_BYTES {
            break;
        }
    }
    let is_whole = index >= last || len >= OBJECT_BYTES;
    ensure!(
        is_whole && is_kept(region, first),
        "entry {first} has left the log{}",
        super::of_region(region.id())
    );
    object.truncate(len);
    Ok(end)
}
