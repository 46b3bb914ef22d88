//! Writes the reply to a query. The series come in the order of their keys, so a sum has the same digits with and without sharding.

use std::collections::BTreeMap;

use commands::budget::Budget;
use commands::error::CommandResult;
use resp::{Mark, Protocol, Writer};

use super::FUEL_OF_GROUPING;
use super::options::{Grouping, Query, Shown, Wanted};
use crate::timeseries::Sample;
use crate::timeseries::aggregate::{Accumulator, Aggregator};
use crate::timeseries::query::reply;
use crate::timeseries::query::rows::Rows;
use crate::timeseries::store::Labels;

/// The memory of a group, and of each of its times.
const GROUP_BYTES: usize = 1024;
pub(super) const TIME_BYTES: usize = 2 * size_of::<(u64, Accumulator)>();

/// The rows of one series: from its chunks, or from a Region's reply.
pub(super) trait RowSource {
    fn next_row(&mut self) -> CommandResult<Option<(u64, &[f64])>>;
}

impl RowSource for Rows<'_> {
    fn next_row(&mut self) -> CommandResult<Option<(u64, &[f64])>> {
        Ok(self.next()?)
    }
}

#[derive(Default)]
struct Group<'a> {
    keys: Vec<&'a [u8]>,
    by_time: BTreeMap<u64, Accumulator>,
}

pub(super) struct Answer<'a, 'w> {
    query: &'a Query<'a>,
    budget: Budget,
    out: &'a mut Writer<'w>,
    start: Mark,
    /// The series or groups that are written.
    len: usize,
    /// By the value of their label.
    groups: BTreeMap<Vec<u8>, Group<'a>>,
    group_bytes: usize,
    grouped_rows: usize,
}

impl<'a, 'w> Answer<'a, 'w> {
    pub(super) fn new(query: &'a Query<'a>, budget: Budget, out: &'a mut Writer<'w>) -> Self {
        Self {
            query,
            budget,
            start: out.mark(),
            out,
            len: 0,
            groups: BTreeMap::new(),
            group_bytes: 0,
            grouped_rows: 0,
        }
    }

    /// A series of TS.QUERYINDEX.
    pub(super) fn key(&mut self, key: &[u8]) -> CommandResult {
        self.len += 1;
        self.out.bulk(key);
        self.check()
    }

    /// A series of TS.MGET.
    pub(super) fn last(
        &mut self,
        key: &[u8],
        labels: Labels<'_>,
        sample: Option<Sample>,
    ) -> CommandResult {
        self.begin(key, labels, &[])?;
        reply::sample(sample, self.out);
        Ok(())
    }

    /// A series of TS.MRANGE or TS.MREVRANGE.
    pub(super) fn range(
        &mut self,
        key: &'a [u8],
        labels: Labels<'_>,
        rows: &mut dyn RowSource,
    ) -> CommandResult {
        let Query {
            range, grouping, ..
        } = self.query;
        if let Some(grouping) = grouping {
            return self.add_to_group(grouping, key, labels, rows);
        }
        let names = Vec::from_iter(range.aggregators().iter().map(|it| it.name().as_bytes()));
        let mut row = rows.next_row()?;
        if row.is_none() && self.query.excludes_empty {
            return Ok(());
        }
        self.begin(key, labels, &[("aggregators", &names)])?;
        let (start, mut len) = (self.out.mark(), 0);
        while let Some((time, values)) = row {
            reply::row(time, values, self.out);
            self.check()?;
            len += 1;
            row = if len < range.count {
                rows.next_row()?
            } else {
                None
            };
        }
        self.out.array_since(start, len);
        Ok(())
    }

    pub(super) fn finish(mut self) -> CommandResult {
        while let Some(grouping) = &self.query.grouping
            && let Some((value, group)) = self.groups.pop_first()
        {
            self.write_group(grouping, &value, &group)?;
        }
        match (self.query.wanted, self.out.protocol()) {
            (Wanted::Keys, _) => self.out.set_since(self.start, self.len),
            (_, Protocol::Resp2) => self.out.array_since(self.start, self.len),
            (_, Protocol::Resp3) => self.out.map_since(self.start, self.len),
        }
        Ok(())
    }

    fn check(&self) -> CommandResult {
        self.budget.check_reply(self.out, self.start)
    }

    /// Writes all of a series or group that precedes its samples. Only RESP3 has the `lists`.
    fn begin(
        &mut self,
        name: &[u8],
        labels: Labels<'_>,
        mut lists: &[(&str, &[&[u8]])],
    ) -> CommandResult {
        if self.out.protocol() == Protocol::Resp2 {
            lists = &[];
        }
        self.len += 1;
        reply::entry(name, 2 + lists.len(), self.out);
        match self.query.shown {
            Shown::All => reply::labels(labels, self.out),
            Shown::Only(names) => {
                reply::entries(names.len(), self.out);
                for name in names {
                    let found = labels.clone().find(|it| it.0.eq_ignore_ascii_case(name));
                    reply::entry(found.map_or(name, |it| it.0), 1, self.out);
                    self.out.bulk_or_null(found.map(|it| it.1));
                    self.check()?;
                }
            }
        }
        for (name, list) in lists {
            self.out.map(1);
            self.out.field(name).bulks(list.iter());
        }
        self.check()
    }

    fn add_to_group(
        &mut self,
        grouping: &Grouping<'_>,
        key: &'a [u8],
        mut labels: Labels<'_>,
        rows: &mut dyn RowSource,
    ) -> CommandResult {
        let Some((_, value)) = labels.find(|it| it.0 == grouping.label) else {
            return Ok(());
        };
        let group = self.groups.entry(value.to_vec()).or_default();
        self.group_bytes +=
            3 * key.len() + usize::from(group.keys.is_empty()) * (GROUP_BYTES + value.len());
        group.keys.push(key);
        // The first rows of a group are among the first rows of its series.
        for _ in 0..self.query.range.count {
            self.budget.check(self.group_bytes)?;
            let Some((time, &[value])) = rows.next_row()? else {
                break;
            };
            let state = group.by_time.entry(time).or_insert_with(|| {
                self.group_bytes += TIME_BYTES;
                Accumulator::default()
            });
            state.add(grouping.reducer, Sample::new(time, value));
            self.grouped_rows += 1;
        }
        self.budget
            .check_work(self.grouped_rows, FUEL_OF_GROUPING as usize)
    }

    fn write_group(
        &mut self,
        grouping: &Grouping<'_>,
        value: &[u8],
        group: &Group<'_>,
    ) -> CommandResult {
        let (reducer, keys, mut labels) = (
            grouping.reducer.name().as_bytes(),
            group.keys.join(&b','),
            Vec::new(),
        );
        let words = [
            grouping.label,
            value,
            b"__reducer__",
            reducer,
            b"__source__",
            &keys,
        ];
        let len = match (self.query.shown, self.out.protocol()) {
            (Shown::All, Protocol::Resp3) => 2,
            _ => words.len(),
        };
        words[..len]
            .iter()
            .for_each(|word| Labels::push(word, &mut labels));
        let name = [grouping.label, value].join(&b'=');
        self.begin(
            &name,
            Labels(&labels),
            &[("reducers", &[reducer]), ("sources", &group.keys)],
        )?;
        let of_nothing = match grouping.reducer {
            Aggregator::Sum => f64::NAN,
            reducer => reducer.of_nothing(),
        };
        self.out.array(group.by_time.len().min(grouping.count));
        let mut rows = group.by_time.iter();
        let next = || {
            if grouping.backwards {
                rows.next_back()
            } else {
                rows.next()
            }
        };
        for (time, state) in std::iter::from_fn(next).take(grouping.count) {
            reply::row(
                *time,
                &[state.value(grouping.reducer).unwrap_or(of_nothing)],
                self.out,
            );
        }
        self.check()
    }
}
