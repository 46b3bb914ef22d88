//! A rule in RDB files: its destination, duration, alignment (from version 6), aggregator, open bucket, whether that has a sample
//! (from 9), and the aggregator's state.
//!
//! | aggregator | state |
//! |---|---|
//! | sums, counts, LAST | the value; a flag in versions 3 to 6 |
//! | FIRST | the value; from 3, whether it is unset |
//! | MIN, MAX, RANGE | the maximum, the minimum; a string before 6 |
//! | AVG | the sum, the count; from 4, whether the sum is divided |
//! | deviations, variances | the sum, the sum of squares, the count |
//! | TWA | the area, the last sample, the ends of the bucket and of the area, whether no line enters, the count, 0 |

use keyspace::types::codec::module::{ModuleReader, Writer};

use super::{since, time};
use crate::timeseries::aggregate::{Accumulator, Aggregator as A};
use crate::timeseries::rule::Rule;
use crate::timeseries::{MAX_TIME, Sample};

const NO_BUCKET: u64 = u64::MAX;

pub(super) fn write(rule: &Rule, out: &mut Writer<'_>) {
    let (state, is_empty) = (&rule.open, rule.open.count == 0);
    out.string(&rule.destination);
    for number in [
        rule.duration_ms,
        rule.align_ms,
        rule.aggregator as u64,
        rule.open_ms.unwrap_or(NO_BUCKET),
        (!is_empty).into(),
    ] {
        out.unsigned(number);
    }
    let (main, second) = match rule.aggregator() {
        A::Min | A::Max | A::Range if is_empty => (f64::MIN, f64::MAX),
        _ => (state.main, state.second),
    };
    out.double(main);
    match rule.aggregator() {
        A::Sum | A::Count | A::CountNan | A::CountAll | A::Last => {}
        A::First => out.unsigned(is_empty.into()),
        A::Min | A::Max | A::Range => out.double(second),
        A::Avg => {
            out.double(state.count as f64);
            out.unsigned(state.is_divided.into());
        }
        A::StdP | A::StdS | A::VarP | A::VarS => {
            out.double(second);
            out.unsigned(state.count);
        }
        A::Twa => {
            let last = state.previous.unwrap_or_default();
            let bucket = rule.bucket(rule.open_ms.unwrap_or(0));
            out.unsigned(last.time);
            out.double(last.value);
            for number in [
                bucket.start,
                bucket.end,
                state.since_ms,
                last.time,
                state.previous.is_none().into(),
                state.count,
                0,
            ] {
                out.unsigned(number);
            }
        }
    }
}

pub(super) fn read(input: &mut ModuleReader<'_, '_>) -> Option<Rule> {
    let destination = input.string()?;
    let duration_ms = time(input).filter(|it| *it > 0)?;
    let align_ms = since(6, 0, input).filter(|it| *it <= MAX_TIME)?;
    let aggregator = i32::try_from(input.unsigned()?).ok()?;
    let open_ms = Some(input.unsigned()?).filter(|it| *it <= MAX_TIME);
    let has_sample = since(9, open_ms.is_some().into(), input)? != 0;
    let open = read_state(A::try_from(aggregator).ok()?, has_sample, input)?;
    Some(Rule {
        destination,
        aggregator,
        duration_ms,
        align_ms,
        open_ms,
        open,
    })
}

fn read_state(
    aggregator: A,
    has_sample: bool,
    input: &mut ModuleReader<'_, '_>,
) -> Option<Accumulator> {
    let (version, mut state) = (input.module_type.version(), Accumulator::default());
    (state.count, state.main) = (has_sample.into(), input.double()?);
    match aggregator {
        A::Sum | A::Count | A::CountNan | A::CountAll | A::Last => {
            if (3..7).contains(&version) {
                input.unsigned()?;
            }
        }
        A::First => state.count = (since(3, (!has_sample).into(), input)? == 0).into(),
        A::Min | A::Max | A::Range => {
            state.second = input.double()?;
            if version < 6 {
                input.string()?;
            }
        }
        A::Avg => {
            (state.count, state.is_divided) = (input.double()? as u64, since(4, 0, input)? != 0)
        }
        A::StdP | A::StdS | A::VarP | A::VarS => {
            (state.second, state.count) = (input.double()?, input.unsigned()?)
        }
        A::Twa => {
            let (last, mut numbers) = (Sample::new(time(input)?, input.double()?), [0; 7]);
            for number in &mut numbers {
                *number = input.unsigned()?;
            }
            let [start, _, since_ms, _, has_no_line, count, _] = numbers;
            state.previous = (count > 0 || has_no_line == 0).then_some(last);
            (state.count, state.since_ms) = (count, if count > 0 { since_ms } else { start });
        }
    }
    Some(state)
}
