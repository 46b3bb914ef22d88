//! A compaction rule: what a change of its source means for its destination.
//!
//! The bucket of the source's newest sample is *open*: the rule accumulates it, and the destination lacks it. A late sample or a deletion
//! makes the rule compute a bucket anew from the source's samples.

use storage::Result;

use super::Sample;
use super::aggregate::{Accumulator, Aggregator, Bucket};
use super::store::Series;

/// A rule, as its source stores it.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Rule {
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) destination: Vec<u8>,
    #[prost(enumeration = "Aggregator", required, tag = "2")]
    pub(crate) aggregator: i32,
    #[prost(uint64, tag = "3")]
    pub(crate) duration_ms: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) align_ms: u64,
    /// The start of the open bucket. `None` until the rule has seen a sample.
    #[prost(uint64, optional, tag = "5")]
    pub(crate) open_ms: Option<u64>,
    #[prost(message, required, tag = "6")]
    pub(crate) open: Accumulator,
}

/// A change of a destination.
#[derive(Clone, Copy)]
pub(crate) enum Change {
    /// A bucket has ended.
    Add(Sample),
    /// A bucket has a new value.
    Correct(Sample),
    /// The buckets that start from the first to the second time are gone.
    Delete(u64, u64),
}

impl Rule {
    pub(crate) fn bucket(&self, time: u64) -> Bucket {
        Bucket::of(time, self.duration_ms, self.align_ms)
    }

    /// The value of the open bucket so far.
    pub(crate) fn latest(&self) -> Option<Sample> {
        Some(Sample::new(
            self.open_ms?,
            self.open.value(self.aggregator())?,
        ))
    }

    /// The source has a new last sample.
    pub(crate) fn appended(&mut self, sample: Sample) -> Option<Change> {
        let (start, mut ended) = (self.bucket(sample.time).start, None);
        let open_ms = *self.open_ms.get_or_insert(start);
        if open_ms < start {
            let next = Accumulator::after(self.open.last(), start);
            self.open.close(Some(sample), self.bucket(open_ms).end);
            ended = self.latest();
            (self.open_ms, self.open) = (Some(start), next);
        }
        self.open.add(self.aggregator(), sample);
        ended.map(Change::Add)
    }

    /// The source has changed in the bucket of `time`.
    pub(crate) fn recompute(&mut self, source: &Series<'_>, time: u64) -> Result<Option<Change>> {
        let (bucket, aggregator) = (self.bucket(time), self.aggregator());
        let neighbour = |time, backwards| match aggregator {
            Aggregator::Twa => source.beside(time, backwards)?.next_number(),
            _ => Ok(None),
        };
        let mut state = Accumulator::after(neighbour(bucket.start, true)?, bucket.start);
        let mut samples = source.samples(bucket.start, bucket.end - 1, false)?;
        while let Some(sample) = samples.next()? {
            state.add(aggregator, sample);
        }
        if source
            .header
            .last()
            .is_some_and(|last| bucket.contains(last.time))
        {
            (self.open_ms, self.open) = (Some(bucket.start), state);
            return Ok(None);
        }
        state.close(neighbour(bucket.end, false)?, bucket.end);
        Ok(Some(match state.value(aggregator) {
            Some(value) => Change::Correct(Sample::new(bucket.start, value)),
            None => Change::Delete(bucket.start, bucket.start),
        }))
    }

    /// The source has lost its samples from `from` to `to`. Its last one was at `old_last`.
    pub(crate) fn deleted(
        &mut self,
        source: &Series<'_>,
        (from, to): (u64, u64),
        old_last: u64,
    ) -> Result<Vec<Change>> {
        let (to, mut changes) = (to.min(old_last), Vec::new());
        if from > to {
            return Ok(changes);
        }
        changes.extend(self.recompute(source, from)?);
        if !self.bucket(from).contains(to) {
            changes.push(Change::Delete(self.bucket(from).end, to));
            changes.extend(self.recompute(source, to)?);
        }
        match source.header.last().map(|last| self.bucket(last.time)) {
            None => (self.open_ms, self.open) = (None, Accumulator::default()),
            // An earlier bucket is open again.
            Some(open) if !open.contains(old_last) => {
                self.recompute(source, open.start)?;
                changes.push(Change::Delete(open.start, open.start));
            }
            Some(_) => {}
        }
        Ok(changes)
    }
}
