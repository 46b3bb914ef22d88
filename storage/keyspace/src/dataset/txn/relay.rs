//! The shard commands of change streams: they change the rules, and carry records from an outbox to the Region of their stream.
//!
//! Each may arrive late, or twice. A stream's Region keeps a *watermark* for each source, and skips the chunks up to it.

use std::sync::Arc;

use storage::Result;
use storage::ids::Slot;
use storage::level::CHANGE_STREAMS;
use storage::proto::changes::{ChangeBatch, ChangeRule, OutboxPage, SlotRecords, TakeChanges};
use storage::proto::store::ClusterSettings;
use storage::shard::Shard;

use super::Txn;
use crate::dataset::changes::encoding::RESET;
use crate::dataset::changes::outbox::{NO_REGION, Stamp};
use crate::dataset::changes::{RuleConflict, first_batch};

impl Txn<'_> {
    /// Sets the term in which the entry was proposed. A restore executes all entries in the first term, so it comes from the header.
    pub fn set_term(&mut self, term: u64) {
        self.term = term;
    }

    pub(super) fn stamp(&self) -> Stamp {
        Stamp {
            term: self.term,
            index: self.index.get(),
            last_commit: self.dataset.shard.last_commit(),
        }
    }

    /// Adds a rule, or changes the length of the same rule. Returns whether the rule exists afterwards.
    pub(super) fn add_change_rule(&mut self, new: &ChangeRule) -> Result<bool> {
        let mut settings = self.dataset.catalog.settings().clone();
        let rules = &mut settings.change_rules;
        if self.level() < CHANGE_STREAMS || RuleConflict::of(new, rules).is_some() {
            return Ok(false);
        }
        let known = rules.iter_mut().find(|it| it.has_stream_of(new));
        let id = known.as_ref().map_or(settings.version + 1, |it| it.id);
        let is_change = known.as_ref().is_none_or(|it| it.max_len != new.max_len);
        match known {
            Some(known) => known.max_len = new.max_len,
            // The copies do not keep the entry's buffer alive.
            None => rules.push(ChangeRule {
                id,
                stream: new.stream.to_vec().into(),
                prefix: new.prefix.to_vec().into(),
                ..*new
            }),
        }
        if is_change {
            self.replace_settings(settings);
        }
        // With sharding, the rule is in force only when all Regions have it.
        if !self.dataset.shard.is_sharded() {
            self.deliver(&first_batch(id))?;
        }
        Ok(true)
    }

    /// Deletes the rule of a stream, and its undelivered records. Returns whether there was one.
    pub(super) fn delete_change_rule(&mut self, named: &ChangeRule) -> bool {
        let mut settings = self.dataset.catalog.settings().clone();
        let rules = &mut settings.change_rules;
        let exists = rules.extract_if(.., |it| it.has_stream_of(named)).count() > 0;
        if exists {
            self.replace_settings(settings);
        }
        exists
    }

    fn replace_settings(&mut self, mut settings: ClusterSettings) {
        settings.version += 1;
        self.dataset.set_settings(settings);
        self.dataset.count_catalog_change(false);
    }

    /// The reply to `take`.
    pub fn outbox_page(&self, take: &TakeChanges) -> OutboxPage {
        (self.dataset.changes).page(take, self.dataset.region.get(), self.stamp())
    }

    /// Appends the chunks of a batch that have not arrived before. Returns false if the batch must be sent again.
    pub(super) fn deliver(&mut self, batch: &ChangeBatch) -> Result<bool> {
        let rules = Arc::clone(&self.dataset.changes.rules);
        let Some(rule) = rules.iter().find(|it| it.definition.id == batch.rule) else {
            // The rule is deleted, or this Region has yet to get it.
            return Ok(batch.rule <= self.dataset.catalog.settings().version);
        };
        if !self.dataset.shard.serves(rule.stream_slot) || self.dataset.is_witness() {
            return Ok(false);
        }
        let watermarks = &mut self.stream_state(rule).watermarks;
        let watermark = watermarks.get(&batch.source).copied();
        let arrived = batch.chunks.partition_point(|it| it.id <= watermark);
        let (old, new) = batch.chunks.split_at(arrived);
        let Some(last) = new.last().and_then(|it| it.id) else {
            // A rule that is added again creates its stream if that is missing, and trims it.
            if batch.source == NO_REGION {
                self.append_records(rule, &[])?;
            }
            return Ok(true);
        };
        watermarks.insert(batch.source, last);
        if old.last().map_or(batch.after, |it| it.id) != watermark {
            // One side has lost records, so these may repeat some, or follow a gap.
            return self.append_records(rule, RESET).map(|()| true);
        }
        for chunk in new.iter().filter(|it| !it.records.is_empty()) {
            self.count_for_entry(chunk.records.len());
            self.append_records(rule, &chunk.records)?;
        }
        Ok(true)
    }

    /// Delivers all outboxes here, because sharding has ended and later records are appended directly.
    pub(super) fn deliver_own(&mut self) -> Result<()> {
        let batches = self.dataset.changes.drain(self.dataset.region.get());
        batches.iter().try_for_each(|it| self.deliver(it).map(drop))
    }

    /// Sends the records of a cross-Region transaction on.
    pub(super) fn send_captured(&mut self, captured: &[SlotRecords]) -> Result<()> {
        let rules = Arc::clone(&self.dataset.changes.rules);
        for it in captured {
            if let Some(rule) = rules.iter().find(|rule| rule.definition.id == it.rule) {
                self.send_records(rule, Some(Slot(it.slot as u16)), &it.records)?;
            }
        }
        Ok(())
    }

    /// Keeps the records of each key in order across the move that has arrived. It was open in `before`.
    pub(super) fn follow_source(&mut self, before: &Shard, source: u64) {
        let (stamp, changes) = (self.stamp(), &mut self.dataset.changes);
        changes.follow(source, stamp);
        if !before.has_arrived() {
            self.captured.resets = changes.rules_where(|_| true);
        }
    }

    /// Tells all streams that this Region has lost changes, through a Reset or its recovery.
    pub fn report_lost_changes(&mut self) -> Result<()> {
        if !self.dataset.shard.is_sharded() {
            return self.restart_changes();
        }
        let stamp = self.stamp();
        self.dataset.changes.restart_outboxes(stamp);
        Ok(())
    }

    /// Begins all streams again, because the whole cluster goes on from older data. Every Region must execute this before any relay.
    pub fn restart_changes(&mut self) -> Result<()> {
        let changes = &mut self.dataset.changes;
        changes.state.outboxes.clear();
        for stream in changes.state.streams.values_mut() {
            stream.watermarks.retain(|source, _| *source == NO_REGION);
        }
        if self.dataset.shard.is_root() {
            self.captured.resets = changes.rules_where(|_| true);
        }
        self.record_captured().map(drop)
    }
}
