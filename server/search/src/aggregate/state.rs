//! What a reducer keeps of a group's rows. No state depends on their order, and the states of several indexes merge into that of one.

use std::collections::BTreeSet;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::groups::elements;
use super::ranking::Ranking;
use super::reducers::{Method, Reducer};
use super::sum::Sums;
use crate::error::{Error, Result};
use crate::part::Row;
use crate::source::Meter;
use crate::value::{Value, ordered_bits};

/// The memory of a number in a growing list.
const NUMBER_BYTES: usize = 16;

/// The state of one reducer for one group. The meter holds the memory that it points to.
pub(super) enum State {
    /// A number, and how it takes in another.
    Folded(f64, fn(f64, f64) -> f64),
    Sums(Sums),
    /// An exact quantile needs all numbers.
    Numbers(Vec<f64>),
    Ranked(Ranking<Value>),
}

impl State {
    pub(super) fn new(reducer: &Reducer) -> Self {
        match reducer.method {
            Method::Count => Self::Folded(0.0, |a, b| a + b),
            Method::Min => Self::Folded(f64::INFINITY, f64::min),
            Method::Max => Self::Folded(f64::NEG_INFINITY, f64::max),
            Method::Sum | Method::Mean | Method::Deviation => Self::Sums(Sums::default()),
            Method::Quantile => Self::Numbers(Vec::new()),
            Method::Collect if reducer.is_distinct => {
                Self::Ranked(Ranking::distinct(reducer.kept.end, identity))
            }
            Method::CountDistinct
            | Method::List
            | Method::First
            | Method::Sample
            | Method::Collect => Self::Ranked(Ranking::new(reducer.kept.end)),
        }
    }

    /// Its memory. A ranking counts its own.
    fn bytes(&self) -> usize {
        match self {
            Self::Folded(..) | Self::Ranked(_) => 0,
            Self::Sums(sums) => sums.bytes(),
            Self::Numbers(numbers) => NUMBER_BYTES * numbers.len(),
        }
    }

    pub(super) fn add(
        &mut self,
        reducer: &Reducer,
        row: &Row,
        place: &[u8],
        hidden: &BTreeSet<Bytes>,
        meter: &mut Meter<'_>,
    ) -> Result {
        meter.spend(1, reducer.inputs.iter().map(|it| row.lookup_ns(it)).sum())?;
        let (method, one) = (reducer.method, Value::Number(1.0));
        let value = reducer.inputs.first().map_or(&one, |it| row.get(it));
        meter.spend(value.bytes(), 1)?;
        let values = || elements(value).iter().filter(|it| !it.is_null());
        let numbers = values().filter_map(Value::number).map(|it| it + 0.0);
        let before = self.bytes();
        match self {
            Self::Folded(number, fold) => *number = numbers.fold(*number, *fold),
            Self::Sums(sums) => numbers.for_each(|it| sums.add(it, method == Method::Deviation)),
            Self::Numbers(all) => all.extend(numbers),
            Self::Ranked(ranking) if matches!(method, Method::First | Method::Collect) => {
                let value = match method {
                    Method::First => value.clone(),
                    _ => collected(row, &reducer.inputs, hidden),
                };
                keep(
                    ranking,
                    super::rank(row, &reducer.order, place, meter)?,
                    value,
                    meter,
                )?;
            }
            Self::Ranked(ranking) => {
                for (nth, value) in (0..).zip(values()) {
                    let (rank, value) = match method {
                        Method::CountDistinct => (value.rank(), Value::Null),
                        Method::List if matches!(value, Value::Pair(_)) => {
                            ([value.rank(), value.shown().rank()].concat(), value.clone())
                        }
                        Method::List => (value.rank(), value.canonical()),
                        // The same rows give the same sample.
                        _ => {
                            meter.spend(place.len() / 8, 1)?;
                            (
                                xxh3_128_with_seed(place, nth).to_be_bytes().into(),
                                value.clone(),
                            )
                        }
                    };
                    keep(ranking, rank, value, meter)?;
                }
            }
        }
        meter.hold(self.bytes() - before)
    }

    /// The value for [`Self::merge`], perhaps on another node. So its format is fixed.
    pub(super) fn into_share(self, meter: &mut Meter<'_>) -> Result<Value> {
        meter.release(self.bytes());
        Ok(match self {
            Self::Folded(number, _) => Value::Number(number),
            Self::Sums(sums) => Value::Text(sums.encode()),
            Self::Numbers(all) => Value::Text(all.into_iter().flat_map(f64::to_le_bytes).collect()),
            Self::Ranked(ranking) => Value::Map(
                ranking
                    .finish(meter)?
                    .map(|(rank, value)| (rank.into(), value))
                    .collect(),
            ),
        })
    }

    pub(super) fn merge(&mut self, share: Value, meter: &mut Meter<'_>) -> Result {
        let unreadable =
            || Error::coded("ERR", "a Region's groups cannot be read: update all nodes");
        let before = self.bytes();
        match (&mut *self, share) {
            (Self::Folded(number, fold), Value::Number(other)) => *number = fold(*number, other),
            (Self::Sums(sums), Value::Text(bytes)) => sums.merge(&bytes).ok_or_else(unreadable)?,
            (Self::Numbers(all), Value::Text(bytes)) => {
                all.extend(bytes.as_chunks().0.iter().map(|it| f64::from_le_bytes(*it)))
            }
            (Self::Ranked(ranking), Value::Map(entries)) => {
                for (rank, value) in entries {
                    keep(ranking, rank.to_vec(), value, meter)?;
                }
            }
            _ => return Err(unreadable()),
        }
        meter.hold(self.bytes() - before)
    }

    pub(super) fn finish(self, reducer: &Reducer, meter: &mut Meter<'_>) -> Result<Value> {
        meter.spend(10 + self.bytes(), 5)?;
        meter.release(self.bytes());
        Ok(match (self, reducer.method) {
            (Self::Folded(number, _), _) => Value::Number(number),
            (Self::Sums(sums), Method::Sum) => Value::Number(sums.sum()),
            (Self::Sums(sums), Method::Mean) => Value::Number(sums.mean()),
            (Self::Sums(sums), _) => Value::Number(sums.deviation()),
            (Self::Numbers(all), _) if all.is_empty() => Value::Number(f64::NAN),
            (Self::Numbers(mut all), _) => {
                let nth = ((reducer.quantile * all.len() as f64).ceil() as usize).saturating_sub(1);
                Value::Number(
                    *all.select_nth_unstable_by_key(nth, |it| ordered_bits(*it))
                        .1,
                )
            }
            (Self::Ranked(ranking), method) => {
                let mut values = ranking.finish(meter)?.map(|(_, value)| value);
                match method {
                    Method::CountDistinct => Value::Number(values.count() as f64),
                    Method::First => values.next().unwrap_or_default(),
                    _ => Value::List(values.skip(reducer.kept.start).collect()),
                }
            }
        })
    }
}

fn keep(
    ranking: &mut Ranking<Value>,
    rank: Vec<u8>,
    value: Value,
    meter: &mut Meter<'_>,
) -> Result {
    let bytes = value.bytes();
    ranking.add(rank, value, bytes, meter)
}

/// The fields of a row that COLLECT names. Without names it takes all that are not hidden.
fn collected(row: &Row, names: &[Bytes], hidden: &BTreeSet<Bytes>) -> Value {
    let named = |name: &Bytes| Some((name.clone(), row.find(name)?.clone()));
    let shown = row.fields.iter().filter(|it| !hidden.contains(&it.0));
    Value::Map(match names {
        [] => shown.cloned().collect(),
        names => names.iter().filter_map(named).collect(),
    })
}

/// Bytes that are equal for the values that a reply shows alike, in whichever order their fields come.
fn identity(value: &Value) -> Vec<u8> {
    let (kind, parts) = match value.shown() {
        Value::List(list) => (b'[', Vec::from_iter(list.iter().map(identity))),
        Value::Map(fields) => {
            let named = |(name, value): &(Bytes, Value)| {
                [Value::Text(name.clone()).rank(), identity(value)].concat()
            };
            let mut fields = Vec::from_iter(fields.iter().map(named));
            fields.sort_unstable();
            (b'{', fields)
        }
        single => return single.rank(),
    };
    // No rank begins with one of these bytes, so that no identity is a prefix of another.
    [&[kind][..], &parts.concat(), b"]"].concat()
}
