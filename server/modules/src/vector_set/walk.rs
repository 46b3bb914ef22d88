//! Searches of the graph, a hierarchical navigable small world after Malkov and Yashunin (2016).

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use commands::error::CommandResult;
use search::Visited;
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

/// The nearest matches so far.
pub(super) struct Nearest<'f> {
    found: BinaryHeap<Scored>,
    most: usize,
    filter: Option<&'f Filter<'f>>,
    /// Only nearer elements are of interest.
    bound: f32,
}

impl<'f> Nearest<'f> {
    pub(super) fn new(most: usize, filter: Option<&'f Filter<'f>>) -> Self {
        Self {
            found: BinaryHeap::with_capacity(most.min(256)),
            most,
            filter,
            bound: f32::INFINITY,
        }
    }

    /// Keeps an element if it is near enough and matches. Returns whether it is near enough.
    #[inline(always)]
    fn offer(&mut self, set: &Set<'_>, element: Scored) -> CommandResult<bool> {
        if element.distance() >= self.bound {
            return Ok(false);
        }
        if let Some(filter) = self.filter
            && !filter.matches(&set.attributes(element.id())?, &set.meter)?
        {
            return Ok(true);
        }
        if self.found.len() < self.most {
            self.found.push(element);
        } else if let Some(mut worst) = self.found.peek_mut() {
            *worst = element;
        }
        if let Some(worst) = self.found.peek().filter(|_| self.found.len() == self.most) {
            self.bound = worst.distance();
        }
        Ok(true)
    }

    fn into_sorted(self) -> Vec<Scored> {
        let mut found = self.found.into_vec();
        found.sort_unstable();
        found
    }
}

impl Set<'_> {
    /// Replaces `out` by these elements with their distances.
    fn compare(&self, probe: &Probe, ids: &[Id], out: &mut Vec<Scored>) -> CommandResult {
        self.meter.spend(ids.len() * self.header.shape.fuel())?;
        out.clear();
        for ids in ids.chunks(BATCH) {
            let mut records = SmallVec::<[_; BATCH]>::new();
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

    /// Goes greedily through the layers above `layer`, and returns the nearest element found.
    pub(super) fn descend(&self, probe: &Probe, layer: usize) -> CommandResult<Scored> {
        let (entry, mut links, mut scored) = (self.header.entry, Vec::new(), Vec::new());
        let mut nearest = Scored::new(probe.distance(&self.record(entry)?), entry);
        for layer in (layer + 1..=self.height(entry)?).rev() {
            let mut from = None;
            while from.replace(nearest) != Some(nearest) {
                self.read_links(nearest.id(), layer, &mut links)?;
                self.compare(probe, &links, &mut scored)?;
                nearest = scored.iter().copied().fold(nearest, Scored::min);
            }
        }
        Ok(nearest)
    }

    /// The nearest matches in one layer, in order. The first step looks at `start`, and each other follows the links of one element.
    pub(super) fn walk(
        &self,
        probe: &Probe,
        (start, layer): (Scored, usize),
        mut nearest: Nearest<'_>,
        most_steps: usize,
    ) -> CommandResult<Vec<Scored>> {
        let mut visited = Visited::for_search(self.len(), self.visits(nearest.most));
        let (mut open, mut visits) = (BinaryHeap::from([Reverse(start)]), 0);
        let (mut links, mut scored) = (Vec::with_capacity(BATCH), Vec::with_capacity(BATCH));
        visited.insert(start.id());
        nearest.offer(self, start)?;
        for _ in 1..most_steps {
            let Some(Reverse(next)) = open.pop().filter(|it| it.0.distance() <= nearest.bound)
            else {
                break;
            };
            self.read_links(next.id(), layer, &mut links)?;
            // `retain` has a branch here that the processor cannot predict.
            let mut new = 0;
            for nth in 0..links.len() {
                links[new] = links[nth];
                new += usize::from(visited.insert(links[nth]));
            }
            visits += new;
            self.meter.spend(links.len())?;
            self.meter.budget.check(visits * BYTES_OF_VISIT)?;
            if let Some(Reverse(likely)) = open.peek() {
                self.warm_links(likely.id());
            }
            self.compare(probe, &links[..new], &mut scored)?;
            for element in &scored {
                if nearest.offer(self, *element)? {
                    open.push(Reverse(*element));
                }
            }
        }
        Ok(nearest.into_sorted())
    }

    /// The nearest matches of all, in order.
    pub(super) fn compare_all(
        &self,
        probe: &Probe,
        mut nearest: Nearest<'_>,
    ) -> CommandResult<Vec<Scored>> {
        self.meter.spend(self.len() * self.header.shape.fuel())?;
        self.meter
            .budget
            .check(nearest.most.min(self.len()) * BYTES_OF_VISIT)?;
        self.scan(&mut |id, record| {
            nearest
                .offer(self, Scored::new(probe.distance(record), id))
                .map(drop)
        })?;
        Ok(nearest.into_sorted())
    }
}
