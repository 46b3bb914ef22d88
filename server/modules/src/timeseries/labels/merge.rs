//! A query in a sharded cluster: what each Region is asked, and how the replies become one.
//!
//! The Regions get ordinary commands, without GROUPBY. Their replies lose nothing, because the text of a value has all its digits.
//!
//! The options are parsed at the newest level: a Region answers a [newer form](super::options::NEWER_FORM) only at that form's level.

use std::str::FromStr;

use commands::args::is_one_of;
use commands::budget::Budget;
use commands::error::{CommandError, CommandResult};
use resp::Writer;
use storage::level::NEWEST;

use super::answer::{Answer, RowSource};
use super::options::{Query, Wanted};
use crate::timeseries::Sample;
use crate::timeseries::store::Labels;

const DAMAGED: CommandError =
    CommandError::of_text("ERR TSDB: the reply of a Region is damaged. Send the command again");

pub(super) fn part<'a>(args: &'a [&'a [u8]]) -> CommandResult<Vec<&'a [u8]>> {
    /// After the name and the two times.
    const OPTIONS_AT: usize = 3;
    let (query, mut part) = (Query::parse(args, NEWEST)?, args.to_vec());
    // The names after it become unknown words, which are skipped.
    for word in part
        .iter_mut()
        .filter(|it| is_one_of(it, &["SELECTED_LABELS"]))
    {
        *word = b"WITHLABELS";
    }
    if let Some(grouping) = query.grouping {
        part.truncate(args.len() - ["GROUPBY", "label", "REDUCE", "reducer"].len());
        part.insert(OPTIONS_AT, b"WITHLABELS");
        if grouping.backwards != query.range.backwards {
            // The first COUNT decides.
            part[0] = b"TS.MRANGE";
            part.insert(OPTIONS_AT, b"COUNT");
            part.insert(OPTIONS_AT + 1, b"9223372036854775807");
        }
    }
    Ok(part)
}

pub(super) fn merge(
    args: &[&[u8]],
    all: &[&[u8]],
    budget: Budget,
    out: &mut Writer<'_>,
) -> CommandResult {
    let query = Query::parse(args, NEWEST)?;
    let mut answer = Answer::new(&query, budget, out);
    for rest in all {
        let mut series = EncodedSeries {
            rest,
            values: Vec::new(),
        };
        if query.wanted == Wanted::Keys {
            answer.key(series.bulk()?)?;
            continue;
        }
        series.array()?;
        let (key, labels) = (series.bulk()?, series.labels()?);
        if query.wanted == Wanted::Last {
            let sample = series
                .next_row()?
                .map(|(time, values)| Sample::new(time, values[0]));
            answer.last(key, Labels(&labels), sample)?;
        } else {
            series.array()?;
            answer.range(key, Labels(&labels), &mut series)?;
        }
    }
    answer.finish()
}

/// Reads one series of a reply in RESP2. Decoded frames would take many times its memory.
struct EncodedSeries<'a> {
    rest: &'a [u8],
    values: Vec<f64>,
}

impl<'a> EncodedSeries<'a> {
    /// Takes `len` bytes and a line end.
    fn take(&mut self, len: usize) -> CommandResult<&'a [u8]> {
        Ok(&self
            .rest
            .split_off(..len.saturating_add(2))
            .ok_or(DAMAGED)?[..len])
    }

    /// Takes a line that has a type and a number.
    fn number<T: FromStr>(&mut self) -> CommandResult<T> {
        let line = self.take(self.rest.iter().take_while(|byte| **byte != b'\r').count())?;
        let parse = || str::from_utf8(line.get(1..)?).ok()?.parse().ok();
        parse().ok_or(DAMAGED)
    }

    fn array(&mut self) -> CommandResult<usize> {
        self.number()
    }

    fn bulk(&mut self) -> CommandResult<&'a [u8]> {
        let len = self.number()?;
        self.take(len)
    }

    fn labels(&mut self) -> CommandResult<Vec<u8>> {
        let mut labels = Vec::new();
        for _ in 0..self.array()? {
            for _ in 0..self.array()? {
                Labels::push(self.bulk()?, &mut labels);
            }
        }
        Ok(labels)
    }
}

impl RowSource for EncodedSeries<'_> {
    fn next_row(&mut self) -> CommandResult<Option<(u64, &[f64])>> {
        let len = if self.rest.is_empty() {
            0
        } else {
            self.array()?
        };
        if len < 2 {
            return Ok(None);
        }
        let time = self.number()?;
        self.values.clear();
        for _ in 1..len {
            let value = self.number()?;
            self.values.push(value);
        }
        Ok(Some((time, &self.values)))
    }
}
