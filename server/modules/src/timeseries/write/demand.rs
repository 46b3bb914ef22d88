//! The work and memory of a write, estimated before it has an effect. Decoding a sample is one unit of fuel.

use commands::budget::{self, Budget};
use commands::error::CommandResult;
use keyspace::dataset::{Txn, View};

use super::add::{increment_time, parse_time};
use crate::timeseries::aggregate::Aggregator;
use crate::timeseries::links::inspect;
use crate::timeseries::peek;
use crate::timeseries::query::options::bounds;
use crate::timeseries::rule::Rule;
use crate::timeseries::store::{CHUNK_SAMPLES, Deletion, SAMPLE_BYTES, Series, TAIL_SAMPLES};
use crate::timeseries::words::Words;

/// Fuel for decoding and encoding a sample, and for finding a key or a chunk.
const REWRITE: u64 = 3;
const LOOKUP: u64 = 100;

/// The memory of a removed chunk, until the next checkpoint.
const REMOVAL_BYTES: usize = 256;

/// The copy of a header up to this length is not counted.
const SHORT_HEADER_BYTES: usize = 768;

/// What a write needs.
pub(super) struct Demand {
    budget: Budget,
    fuel: u64,
    /// The memory of new samples and of removals.
    bytes: usize,
    /// A key, the bytes of its pages that are rewritten, and the bytes of all its pages.
    rewrites: Vec<(Vec<u8>, usize, usize)>,
}

impl Demand {
    fn new(view: &View<'_>) -> Self {
        Self {
            budget: Budget::of(view),
            fuel: 0,
            bytes: 0,
            rewrites: Vec::new(),
        }
    }

    /// Whether a sample changes only a short header. Most do.
    pub(super) fn is_none(series: &Series<'_>, time: u64) -> bool {
        time >= series.header.tail.first_ms
            && !series.header.has_rules
            && series.tail_takes(1)
            && series.pages.header().len() <= SHORT_HEADER_BYTES
    }

    /// For a change of settings or rules.
    pub(super) fn of_header(view: &View<'_>, key: &[u8]) -> CommandResult<Self> {
        let (mut demand, value) = (Self::new(view), peek(view, key)?);
        let series = Series::new(value.pages());
        demand.rewrite(key, &series, 0);
        demand.rules(&series, 1)?;
        Ok(demand)
    }

    pub(super) fn of_sample(view: &View<'_>, key: &[u8], time: u64) -> CommandResult<Self> {
        let mut demand = Self::new(view);
        demand.add_to(view, key, &[time])?;
        Ok(demand)
    }

    /// For the keys, times and values of TS.MADD.
    pub(super) fn of_items(view: &View<'_>, items: &[[&[u8]; 3]]) -> CommandResult<Self> {
        let (mut demand, mut times) = (Self::new(view), Vec::new());
        let mut items = Vec::from_iter(items);
        items.sort_by_key(|[key, ..]| *key);
        for run in items.chunk_by(|a, b| a[0] == b[0]) {
            times.clear();
            times.extend(
                run.iter()
                    .filter_map(|[_, time, _]| parse_time(time, view.unix_now_ms()).ok()),
            );
            demand.add_to(view, run[0][0], &times)?;
        }
        Ok(demand)
    }

    /// For the arguments of TS.DEL. Also returns the chunks that it has found, so that the command need not read them again.
    pub(super) fn of_deletion(view: &View<'_>, args: &[&[u8]]) -> CommandResult<(Self, Deletion)> {
        let (mut demand, key, (from, to)) = (Self::new(view), args[1], bounds(Words(&args[2..]))?);
        let value = peek(view, key)?;
        let series = Series::new(value.pages());
        let deletion = demand.delete(key, &series, from, to)?;
        for rule in demand.rules(&series, 1)? {
            // Its bucket may be open again.
            let before = series
                .beside(from, true)?
                .next()?
                .map_or(from, |it| it.time);
            for time in [before, from, to.min(series.header.tail.last().time)] {
                demand.recompute(&series, &rule, time, 0)?;
            }
            let key = &rule.destination;
            inspect(view, key, |it| demand.delete(key, it, from, to))?.transpose()?;
        }
        Ok((demand, deletion))
    }

    /// Reserves the memory, or refuses the write. A page is in its value and in the write set.
    pub(super) fn reserve(self, txn: &mut Txn<'_>) -> CommandResult {
        for (key, bytes, most) in self.rewrites {
            budget::reserve_in(txn, &key, 2 * bytes, 2 * most)?;
        }
        budget::reserve(txn, self.bytes)
    }

    /// Refuses at once, which bounds the estimate's own work.
    fn spend(&mut self, fuel: u64) -> CommandResult {
        self.fuel = self.fuel.saturating_add(fuel);
        self.budget.check_work(self.fuel as usize, 1)
    }

    fn rewrite(&mut self, key: &[u8], series: &Series<'_>, bytes: usize) {
        let header_bytes = series.pages.header().len();
        if bytes > 0 || header_bytes > SHORT_HEADER_BYTES {
            self.rewrites
                .push((key.to_vec(), header_bytes + bytes, series.pages.footprint()));
        }
    }

    fn add_to(&mut self, view: &View<'_>, key: &[u8], times: &[u64]) -> CommandResult {
        inspect(view, key, |series| self.add(view, key, series, times))?.unwrap_or(Ok(()))
    }

    fn add(
        &mut self,
        view: &View<'_>,
        key: &[u8],
        series: &Series<'_>,
        times: &[u64],
    ) -> CommandResult {
        let late = self.put(key, series, times)?;
        for rule in self.rules(series, times.len())? {
            for time in &late {
                self.recompute(series, &rule, *time, times.len() as u64)?;
            }
            let (mut open_ms, mut written) = (
                rule.open_ms.or(series.header.last().map(|it| it.time)),
                Vec::new(),
            );
            for start in times.iter().map(|time| Some(rule.bucket(*time).start)) {
                written.extend(start.min(open_ms).filter(|_| start != open_ms));
                open_ms = start.max(open_ms);
            }
            if !written.is_empty() {
                let key = &rule.destination;
                self.bytes += written.len() * 4 * SAMPLE_BYTES;
                inspect(view, key, |it| self.put(key, it, &written))?.transpose()?;
            }
        }
        Ok(())
    }

    /// Counts samples for one series. Returns the times that are not the newest.
    fn put(&mut self, key: &[u8], series: &Series<'_>, times: &[u64]) -> CommandResult<Vec<u64>> {
        let header = &series.header;
        self.spend((times.len() * series.pages.header().len() / 64) as u64)?;
        let (mut newest, mut late) = (header.last().map(|last| last.time), Vec::new());
        let mut chunks = usize::from(!series.tail_takes(times.len().max(1)));
        for time in times.iter().copied() {
            if Some(time) > newest {
                newest = Some(time);
                continue;
            }
            late.push(time);
            let most = if Some(time) == newest {
                TAIL_SAMPLES
            } else {
                CHUNK_SAMPLES
            };
            self.spend(REWRITE * (header.count + times.len() as u64).min(most.into()))?;
            chunks += usize::from(time < header.tail.first_ms);
        }
        self.rewrite(key, series, chunks * header.chunk_bytes());
        Ok(late)
    }

    fn delete(
        &mut self,
        key: &[u8],
        series: &Series<'_>,
        from: u64,
        to: u64,
    ) -> CommandResult<Deletion> {
        let deletion = series.deletion(from, to, || {
            self.bytes += REMOVAL_BYTES;
            self.budget.check(self.bytes)?;
            self.spend(LOOKUP)
        })?;
        // The chunks at both ends.
        self.rewrite(key, series, 2 * series.header.chunk_bytes());
        self.spend(2 * REWRITE * series.header.count.min(CHUNK_SAMPLES.into()))?;
        Ok(deletion)
    }

    /// Counts `runs` of the rules of a series, each with a copy of its header. Returns the rules.
    fn rules(&mut self, series: &Series<'_>, runs: usize) -> CommandResult<Vec<Rule>> {
        let (links, bytes) = (series.links()?, series.pages.header().len());
        self.spend(runs as u64 * (LOOKUP * links.rules.len() as u64 + bytes as u64 / 16))?;
        Ok(links.rules)
    }

    /// Counts the samples in the bucket of `time`. The command itself may have `added` some.
    fn recompute(
        &mut self,
        series: &Series<'_>,
        rule: &Rule,
        time: u64,
        added: u64,
    ) -> CommandResult {
        let (bucket, header) = (rule.bucket(time), &series.header);
        let mut samples = series.work(bucket.start, bucket.end - 1, u32::MAX.into())?;
        samples += match rule.aggregator() {
            Aggregator::Twa => added + header.count.min(header.nans + u64::from(CHUNK_SAMPLES)),
            _ => added.min(rule.duration_ms + u64::from(CHUNK_SAMPLES)),
        };
        self.spend(2 * samples)
    }
}

pub(crate) fn add_cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    Ok(Demand::of_sample(view, args[1], parse_time(args[2], view.unix_now_ms())?)?.fuel)
}

pub(crate) fn increment_cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let time = increment_time(view, args, view.unix_now_ms())?;
    Ok(Demand::of_sample(view, args[1], time)?.fuel)
}

pub(crate) fn madd_cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    Ok(Demand::of_items(view, args[1..].as_chunks().0)?.fuel)
}

pub(crate) fn del_cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    Ok(Demand::of_deletion(view, args)?.0.fuel)
}

pub(crate) fn header_cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    Ok(Demand::of_header(view, args[1])?.fuel)
}
