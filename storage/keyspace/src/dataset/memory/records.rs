//! Builds a few records of a collection that has none, so that its readers need no second way to read it.

use std::ops::Range;

use bytes::Bytes;
use storage::Result;
use storage::engine::Reader;
use storage::engine::memory::MemoryEngine;

use super::collection::{LargeValue, with_records};
use crate::dataset::checkpoint::copies::CopySnapshot;
use crate::dataset::checkpoint::write_set::WriteSet;
use crate::dataset::cold::run::RunBuilder;
use crate::dataset::format::record::{ElementPlace, ORDERED_KEY_BYTES, order};
use crate::types::{Edit, KeyHasher, KeySpan, SortedSet, SortedSetRef};

impl LargeValue {
    /// Records at `place` that include the first `most` between two engine keys, or the last ones. Those may be order records.
    pub(crate) fn records_in(
        &self,
        hasher: &KeyHasher,
        place: ElementPlace,
        keys: Range<&[u8]>,
        backwards: bool,
        most: usize,
    ) -> CopySnapshot {
        let span = |place: ElementPlace| {
            let prefix = &place.prefix()[..];
            let start = keys.start.strip_prefix(prefix);
            (keys.start < keys.end && keys.end > prefix).then_some(KeySpan {
                start: start.or((keys.start < prefix).then_some(&[]))?,
                end: keys.end.strip_prefix(prefix),
                backwards,
                most,
            })
        };
        let (mut write_set, mut run) = (WriteSet::default(), RunBuilder::default());
        with_records(&mut write_set, hasher, place, |edit| {
            if let Some(span) = span(place) {
                self.write_span(span, edit);
            }
            match (span(place.ranks()), self.read::<SortedSet>()) {
                (Some(span), Some(set)) => write_ranks(set, span, edit),
                (Some(span), None) => self.write_expiries(span, edit),
                (None, _) => {}
            }
        });
        write_set.records.export(place, &mut run);
        CopySnapshot::new(place, run, MemoryEngine::new())
    }

    /// The record with this engine key, if the collection is at `place`.
    pub(crate) fn record(
        &self,
        hasher: &KeyHasher,
        place: ElementPlace,
        key: &[u8],
    ) -> Result<Option<Bytes>> {
        let after = [key, &[0]].concat();
        self.records_in(hasher, place, key..&after, false, 1)
            .get(key)
    }
}

/// Puts the members that a span of the order of scores asks for. On disk, long members that begin alike have another order.
fn write_ranks(set: SortedSetRef<'_>, span: KeySpan<'_>, edit: &mut Edit<'_>) {
    let is_long = |member: &[u8]| member.len() >= ORDERED_KEY_BYTES;
    // `None` if a long member is the bound.
    let rank = |place: &[u8]| {
        let mut place = place.to_vec();
        place.resize(place.len().max(size_of::<f64>()), 0);
        match order::split_place(&place)? {
            (score, _) if score.is_nan() && score.is_sign_negative() => Some(0),
            (score, _) if score.is_nan() => Some(set.len()),
            (score, member) => (!is_long(member)).then(|| set.count_before(score, member)),
        }
    };
    let (ranks, mut missing) = match (rank(span.start), span.end.map_or(Some(set.len()), rank)) {
        (Some(start), Some(end)) => (start..end, span.most),
        _ => (0..set.len(), usize::MAX),
    };
    let mut members = set.range(ranks);
    while missing > 0
        && let Some((member, score)) = match span.backwards {
            true => members.next_back(),
            false => members.next(),
        }
    {
        let member = member.to_vec();
        edit.put_score(edit.hash(&member), &member, score, None);
        missing -= usize::from(!is_long(&member));
    }
}
