//! Applies records that change after a stream was loaded.

use std::collections::BTreeSet;

use super::group_records::kind_of;
use super::load::{CONSUMER, DELETED, GROUP, GroupNames};
use super::{DELETED_BYTES, NAMED_BYTES, StreamId, StreamLog};

impl StreamLog {
    pub(super) fn set_node_record(
        &mut self,
        kind: u32,
        rest: &[u8],
        first: StreamId,
        record: Option<&[u8]>,
    ) -> Option<()> {
        if let Some(node) = self.take_node(first) {
            self.len -= node.live();
        }
        let deleted = self.deleted.remove(&first).unwrap_or_default();
        self.bytes -= deleted.len() * DELETED_BYTES;
        let Some(value) = record else {
            return Some(());
        };
        self.load_record(&mut GroupNames::new(), kind, rest, value)?;
        for id in deleted {
            self.set_deleted_record(&id.to_bytes(), Some(&[]))?;
        }
        Some(())
    }

    /// Applies a deletion record. `None` as the record means that the node has since been written without the entry.
    pub(super) fn set_deleted_record(&mut self, rest: &[u8], record: Option<&[u8]>) -> Option<()> {
        let id = StreamId::from_bytes(*rest.first_chunk()?);
        let Some((&first, node)) = self.nodes.range(..=id).next_back() else {
            // It has gone with its node.
            return record.is_none().then_some(());
        };
        if record.is_some() {
            // The entry may be marked as deleted already.
            return match node.mark_of(id) {
                Some(_) => self.load_record(&mut GroupNames::new(), DELETED, rest, &[]),
                None => Some(()),
            };
        }
        if let Some(deleted) = self.deleted.get_mut(&first) {
            let before = deleted.len();
            deleted.retain(|&known| known != id);
            self.bytes -= (before - deleted.len()) * DELETED_BYTES;
        }
        Some(())
    }

    pub(super) fn set_group_record(&mut self, name: &[u8], record: Option<&[u8]>) -> Option<()> {
        let before = self.groups.remove(name);
        if before.is_some() {
            self.bytes -= name.len() + NAMED_BYTES;
        }
        if let Some(value) = record {
            self.load_record(&mut GroupNames::new(), GROUP, name, value)?;
            if let (Some(before), Some(now)) = (before, self.groups.get_mut(name)) {
                (now.consumers, now.pending) = (before.consumers, before.pending);
                (now.by_age, now.released) = (before.by_age, before.released);
            }
        }
        Some(())
    }

    pub(super) fn set_consumer_record(&mut self, rest: &[u8], record: Option<&[u8]>) -> Option<()> {
        let (number, consumer) = rest.split_first_chunk()?;
        let Some((name, mut numbers)) = self.group_numbered(u64::from_be_bytes(*number)) else {
            // It has gone with its group.
            return record.is_none().then_some(());
        };
        let group = self.groups.get_mut(&name[..])?;
        let mut pending = BTreeSet::new();
        if let Some(before) = group.consumers.remove(consumer) {
            self.bytes -= consumer.len() + NAMED_BYTES;
            pending = before.pending;
        }
        if let Some(value) = record {
            self.load_record(&mut numbers, CONSUMER, rest, value)?;
            let group = self.groups.get_mut(&name[..])?;
            group.consumers.get_mut(consumer)?.pending = pending;
        }
        Some(())
    }

    pub(super) fn set_pending_record(
        &mut self,
        kind: u32,
        rest: &[u8],
        record: Option<&[u8]>,
    ) -> Option<()> {
        let (number, id) = rest.split_first_chunk()?;
        let Some((name, mut numbers)) = self.group_numbered(u64::from_be_bytes(*number)) else {
            return record.is_none().then_some(());
        };
        let group = self.groups.get_mut(&name[..])?;
        let id = StreamId::from_bytes(*id.first_chunk()?);
        // The record of its other kind may be gone, while the entry stays.
        let is_meant = |pending| record.is_some() || kind_of(pending) == kind;
        if group.pending.get(&id).is_some_and(is_meant) {
            group.remove(id);
            self.pending -= 1;
        }
        match record {
            Some(value) => self.load_record(&mut numbers, kind, rest, value),
            None => Some(()),
        }
    }

    /// The name of the group with this number, also as the map that loading needs.
    fn group_numbered(&self, number: u64) -> Option<(Box<[u8]>, GroupNames)> {
        let mut groups = self.groups.iter();
        let (name, _) = groups.find(|(_, group)| group.number == number)?;
        let name: Box<[u8]> = name[..].into();
        Some((name.clone(), GroupNames::from([(number, name)])))
    }
}
