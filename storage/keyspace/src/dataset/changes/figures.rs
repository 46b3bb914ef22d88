//! The length of a rule's stream, and how far its consumers are behind.

use storage::Result;
use storage::proto::changes::ChangeFigures;

use super::Rule;
use crate::dataset::Dataset;
use crate::dataset::cold::part::{GroupNeed, Selection, StreamNeed};

impl Dataset {
    /// The figures of each rule in this Region. It reads a few records of a stream that is only on disk.
    pub fn change_figures(&self) -> Result<Vec<ChangeFigures>> {
        let rules = self.changes.rules.iter().filter(|_| !self.is_witness());
        rules.map(|rule| self.figures_of(rule)).collect()
    }

    pub(in crate::dataset) fn figures_of(&self, rule: &Rule) -> Result<ChangeFigures> {
        let (id, state) = (rule.definition.id, &self.changes.state);
        let mut figures = ChangeFigures {
            rule: id,
            region: self.region.get(),
            applied_index: self.applied.applied_index,
            outbox_bytes: state.outboxes.get(&id).map_or(0, |it| it.bytes),
            has_stream: self.shard.slots().has(rule.stream_slot),
            ..ChangeFigures::default()
        };
        if !figures.has_stream {
            return Ok(figures);
        }
        if let Some(counted) = state.streams.get(&id) {
            (figures.trimmed_unread, figures.dropped) = (counted.trimmed_unread, counted.dropped);
        }
        let mut view = self.view(rule.db, self.now_ms()).inspecting();
        view.expect_type(Some(crate::types::Kind::Stream));
        let object = view.peek_part(&rule.definition.stream, || {
            Selection::Stream(vec![
                StreamNeed::at_end(1, false),
                StreamNeed::Groups(GroupNeed::Counts),
            ])
        })?;
        view.forget_lookups();
        if let Some(stream) = object.as_ref().and_then(|it| it.stream()) {
            let lags = (stream.groups()).filter_map(|(_, group)| stream.lag(group, self.level()));
            figures.length = stream.len() as u64;
            figures.groups = stream.groups().len() as u64;
            figures.lag = lags.max().unwrap_or(0);
        }
        Ok(figures)
    }
}
