//! Shows a set to the [walks](search::hnsw) of search, and counts their work.

use commands::error::{CommandError, CommandResult};
use search::hnsw::{Graph, Nearest, Neighbour, Visited};
use smallvec::SmallVec;

use super::filter::Filter;
use super::set::{Id, Set};
use super::vector::Probe;

/// The records that are fetched together, so that their waits for memory overlap.
const BATCH: usize = 32;
/// A whole record is loaded into the cache this many comparisons ahead.
const AHEAD: usize = 6;
/// The memory of an element that a search has seen, with room for its lists to grow.
const BYTES_OF_VISIT: usize = 32;

/// An element with its distance, ordered by that and then by its id. Floats that are not negative have the order of their bits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Scored(u64);

impl Scored {
    fn new(distance: f32, id: Id) -> Self {
        Self(u64::from(distance.to_bits()) << Id::BITS | u64::from(id))
    }

    pub(super) fn id(self) -> Id {
        self.0 as Id
    }

    pub(super) fn distance(self) -> f32 {
        f32::from_bits((self.0 >> Id::BITS) as u32)
    }

    /// From 0 for the opposite direction to 1 for the same.
    pub(super) fn similarity(self) -> f64 {
        1.0 - f64::from(self.distance()) / 2.0
    }
}

impl Neighbour for Scored {
    #[inline]
    fn node(self) -> Id {
        self.id()
    }

    #[inline]
    fn distance(self) -> f64 {
        Self::distance(self).into()
    }
}

/// A set with a vector to look for.
struct Query<'q, 'a>(&'q Set<'a>, &'q Probe);

impl Graph for Query<'_, '_> {
    type Neighbour = Scored;
    type Error = CommandError;

    fn entry(&self) -> CommandResult<(Id, usize)> {
        Ok((self.0.header.entry, self.0.height(self.0.header.entry)?))
    }

    fn visited(&self, ef: usize) -> Visited {
        Visited::for_search(self.0.len(), self.0.visits(ef))
    }

    #[inline]
    fn read_links(&self, id: Id, layer: usize, out: &mut Vec<Id>) -> CommandResult {
        Ok(self.0.read_links(id, layer, out)?)
    }

    #[inline]
    fn warm_links(&self, id: Id) {
        self.0.warm_links(id);
    }

    #[inline]
    fn compare(&self, ids: &[Id], out: &mut Vec<Scored>) -> CommandResult {
        self.0.compare(self.1, ids, out)
    }
}

impl Set<'_> {
    /// Replaces `out` by these elements with their distances.
    fn compare(&self, probe: &Probe, ids: &[Id], out: &mut Vec<Scored>) -> CommandResult {
        self.meter.spend(ids.len() * self.header.shape.fuel())?;
        out.clear();
        for ids in ids.chunks(BATCH) {
            let mut records = SmallVec::<_, BATCH>::new();
            for id in ids {
                let record = self.record(*id)?;
                match records.len() < AHEAD {
                    true => search::warm_all(&record),
                    false => search::warm_cache(&*record),
                }
                records.push(record);
            }
            let records = &records[..];
            for (nth, (id, record)) in ids.iter().zip(records).enumerate() {
                if let Some(ahead) = records.get(nth + AHEAD) {
                    search::warm_all(ahead);
                }
                out.push(Scored::new(probe.distance(record), *id));
            }
        }
        Ok(())
    }

    /// These elements, the nearest to `from` first.
    pub(super) fn ranked(&self, from: Id, ids: &[Id]) -> CommandResult<Vec<Scored>> {
        let mut ranked = Vec::with_capacity(ids.len());
        self.compare(&self.probe(from)?, ids, &mut ranked)?;
        ranked.sort_unstable();
        Ok(ranked)
    }

    /// About how many elements a walk looks at, to find `ef`.
    pub(super) fn visits(&self, ef: usize) -> usize {
        ef.saturating_add(10)
            .saturating_mul(self.most_links(1))
            .min(self.len())
    }

    #[inline]
    fn is_match(&self, id: Id, filter: Option<&Filter<'_>>) -> CommandResult<bool> {
        match filter {
            Some(filter) => filter.matches(&self.attributes(id)?, &self.meter),
            None => Ok(true),
        }
    }

    /// Pays for each step of a walk, and ends it after `most_steps`. The first step is the look at its start.
    fn steps(&self, most_steps: usize) -> impl FnMut(usize, usize) -> CommandResult<bool> {
        let (mut steps, mut visits) = (1, 0);
        move |links, new| {
            (steps, visits) = (steps + 1, visits + new);
            self.meter.spend(links)?;
            self.meter.budget.check(visits * BYTES_OF_VISIT)?;
            Ok(steps <= most_steps)
        }
    }

    /// The `ef` nearest matches that a walk finds, in order.
    pub(super) fn walk(
        &self,
        probe: &Probe,
        ef: usize,
        filter: Option<&Filter<'_>>,
        most_steps: usize,
    ) -> CommandResult<Vec<Scored>> {
        let (query, is_match) = (Query(self, probe), |id| self.is_match(id, filter));
        query.walk((query.descend(0)?, 0), ef, is_match, self.steps(most_steps))
    }

    /// The `ef` nearest elements of each layer that exists, up to `height`.
    pub(super) fn candidates(
        &self,
        probe: &Probe,
        height: usize,
        ef: usize,
    ) -> CommandResult<Vec<Vec<Scored>>> {
        Query(self, probe).candidates(height, ef, |_| Ok(true), self.steps(usize::MAX))
    }

    /// The `count` nearest matches of all, in order.
    pub(super) fn compare_all(
        &self,
        probe: &Probe,
        count: usize,
        filter: Option<&Filter<'_>>,
    ) -> CommandResult<Vec<Scored>> {
        self.meter.spend(self.len() * self.header.shape.fuel())?;
        self.meter.budget.check(count * BYTES_OF_VISIT)?;
        let mut nearest = Nearest::new(count);
        self.scan(&mut |id, record| {
            let element = Scored::new(probe.distance(record), id);
            nearest
                .offer(element, |id| self.is_match(id, filter))
                .map(drop)
        })?;
        Ok(nearest.into_sorted())
    }
}
