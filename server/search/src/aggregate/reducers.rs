//! GROUPBY and its reducers.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{SortKey, check_count, property};
use crate::args::Args;
use crate::error::{Error, Result};
use crate::part::Row;
use crate::request::MAX_ROWS;
use crate::source::Meter;
use crate::value::{Value, parse_number};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Method {
    Count,
    CountDistinct,
    Sum,
    Min,
    Max,
    Mean,
    Deviation,
    Quantile,
    List,
    First,
    Sample,
}

const METHODS: &[(&str, Method)] = &[
    ("COUNT", Method::Count),
    ("COUNT_DISTINCT", Method::CountDistinct),
    ("COUNT_DISTINCTISH", Method::CountDistinct),
    ("SUM", Method::Sum),
    ("MIN", Method::Min),
    ("MAX", Method::Max),
    ("AVG", Method::Mean),
    ("STDDEV", Method::Deviation),
    ("QUANTILE", Method::Quantile),
    ("TOLIST", Method::List),
    ("FIRST_VALUE", Method::First),
    ("RANDOM_SAMPLE", Method::Sample),
];

#[derive(Debug)]
struct Reducer {
    method: Method,
    /// `None` for COUNT.
    input: Option<Bytes>,
    /// The quantile, or the size of the sample.
    parameter: f64,
    /// The order of FIRST_VALUE.
    by: Option<SortKey>,
    name: Bytes,
}

/// A GROUPBY step.
#[derive(Debug)]
pub(super) struct Grouping {
    keys: Vec<Bytes>,
    reducers: Vec<Reducer>,
}

/// The values of a group's keys.
#[derive(PartialEq)]
struct GroupKey<'r>(Vec<&'r Value>);

impl Eq for GroupKey<'_> {}

impl Ord for GroupKey<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0
            .iter()
            .zip(&other.0)
            .map(|(a, b)| a.order(b))
            .find(|it| it.is_ne())
            .unwrap_or(Ordering::Equal)
    }
}

impl PartialOrd for GroupKey<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The elements of a list, or else the value itself.
fn elements(value: &Value) -> &[Value] {
    match value {
        Value::List(elements) if elements.is_empty() => &[Value::Null],
        Value::List(elements) => elements,
        value => std::slice::from_ref(value),
    }
}

impl Grouping {
    pub(super) fn parse(args: &mut Args<'_, '_>) -> Result<Self> {
        let names = args.list()?.rest();
        check_count(names.len())?;
        let mut grouping = Self {
            keys: names.iter().copied().map(property).collect(),
            reducers: Vec::new(),
        };
        while args.flag("REDUCE") {
            grouping.reducers.push(Reducer::parse(args)?);
            check_count(grouping.reducers.len())?;
        }
        Ok(grouping)
    }

    pub(super) fn inputs(&self) -> impl Iterator<Item = Bytes> {
        let of_reducers = self
            .reducers
            .iter()
            .flat_map(|it| it.input.iter().chain(it.by.as_ref().map(|by| &by.name)));
        self.keys.iter().chain(of_reducers).cloned()
    }

    pub(super) fn outputs(&self) -> impl Iterator<Item = Bytes> {
        self.keys
            .iter()
            .chain(self.reducers.iter().map(|it| &it.name))
            .cloned()
    }

    /// The groups, in the order of their keys. A row with a list for a key belongs to the group of each element.
    pub(super) fn run(&self, rows: &[Row], meter: &mut Meter<'_>) -> Result<Vec<Row>> {
        let mut groups = BTreeMap::<GroupKey<'_>, Vec<&Row>>::new();
        for row in rows {
            let choices: Vec<_> = self.keys.iter().map(|it| elements(row.get(it))).collect();
            let combinations = choices
                .iter()
                .fold(1, |product: usize, it| product.saturating_mul(it.len()));
            if combinations > MAX_ROWS {
                return Err(Error::too_many_rows());
            }
            for mut nth in 0..combinations {
                let mut key = Vec::with_capacity(choices.len());
                for values in &choices {
                    key.push(&values[nth % values.len()]);
                    nth /= values.len();
                }
                let members = groups.entry(GroupKey(key)).or_default();
                meter.spend(1 + self.keys.len(), 200)?;
                meter.hold(16 + usize::from(members.is_empty()) * (100 + 8 * self.keys.len()))?;
                members.push(row);
                if groups.len() > MAX_ROWS {
                    return Err(Error::too_many_rows());
                }
            }
        }
        let row_of = |(GroupKey(values), members): (GroupKey<'_>, Vec<&Row>)| {
            let mut row = Row {
                fields: self
                    .keys
                    .iter()
                    .cloned()
                    .zip(values.into_iter().cloned())
                    .collect(),
                ..Row::default()
            };
            meter.hold(row.bytes())?;
            for reducer in &self.reducers {
                meter.spend(members.len(), 200)?;
                let value = reducer.reduce(&members);
                meter.hold(size_of::<Bytes>() + value.bytes())?;
                row.set(&reducer.name, value);
            }
            Ok(row)
        };
        groups.into_iter().map(row_of).collect()
    }
}

impl Reducer {
    fn parse(args: &mut Args<'_, '_>) -> Result<Self> {
        args.refuse(&["HLL", "HLL_SUM", "COLLECT"])?;
        let (word, method) = (args.peek().unwrap_or_default(), args.choice(METHODS)?);
        let mut list = args.list()?;
        let name = match args.flag("AS") {
            true => args.bytes()?.to_vec(),
            false => {
                let arguments: Vec<_> = list.rest().iter().copied().map(property).collect();
                [b"__generated_alias", word, &arguments.join(&b',')]
                    .concat()
                    .to_ascii_lowercase()
            }
        };
        let input = (method != Method::Count)
            .then(|| list.parsed("a property", |it| Some(property(it))))
            .transpose()?;
        let parameter = match method {
            Method::Quantile => list.parsed("a number from 0 to 1", |it| {
                parse_number(it).filter(|it| (0.0..=1.0).contains(it))
            })?,
            Method::Sample => list.integer(0..=1000)? as f64,
            _ => 0.0,
        };
        let by = (method == Method::First && list.flag("BY"))
            .then(|| SortKey::parse(&mut list))
            .transpose()?;
        match list.is_empty() {
            true => Ok(Self {
                method,
                input,
                parameter,
                by,
                name: name.into(),
            }),
            false => Err(list.unknown()),
        }
    }

    fn reduce(&self, rows: &[&Row]) -> Value {
        let Some(input) = &self.input else {
            return Value::Number(rows.len() as f64);
        };
        let values = || {
            rows.iter()
                .flat_map(|it| elements(it.get(input)))
                .filter(|it| **it != Value::Null)
        };
        let numbers = || values().filter_map(Value::number);
        let distinct = || {
            let mut all: Vec<_> = values().collect();
            all.sort_unstable_by(|a, b| a.order(b));
            all.dedup_by(|a, b| a.order(b).is_eq());
            all
        };
        let mean = || numbers().sum::<f64>() / numbers().count() as f64;
        Value::Number(match self.method {
            Method::Count | Method::CountDistinct => distinct().len() as f64,
            Method::Sum => numbers().sum(),
            Method::Min => numbers().fold(f64::INFINITY, f64::min),
            Method::Max => numbers().fold(f64::NEG_INFINITY, f64::max),
            Method::Mean => mean(),
            Method::Deviation => {
                let mean = mean();
                (numbers().map(|it| (it - mean).powi(2)).sum::<f64>()
                    / (numbers().count().max(2) - 1) as f64)
                    .sqrt()
            }
            Method::Quantile => {
                let mut all: Vec<_> = numbers().collect();
                all.sort_unstable_by(|a, b| Value::Number(*a).order(&Value::Number(*b)));
                let rank = (self.parameter * all.len() as f64).ceil() as usize;
                all.get(rank.saturating_sub(1)).copied().unwrap_or(f64::NAN)
            }
            Method::List => return Value::List(distinct().into_iter().cloned().collect()),
            Method::First => {
                let order = |a: &&&Row, b: &&&Row| {
                    self.by.as_ref().map_or(Ordering::Equal, |by| {
                        a.get(&by.name)
                            .sort_order(b.get(&by.name), by.is_descending)
                    })
                };
                return rows
                    .iter()
                    .min_by(order)
                    .map_or(Value::Null, |it| it.get(input).clone());
            }
            Method::Sample => {
                // The same rows give the same sample.
                let mut all: Vec<_> = (0_u64..)
                    .map(|it| xxh3_64_with_seed(&it.to_le_bytes(), rows.len() as u64))
                    .zip(values())
                    .collect();
                all.sort_unstable_by_key(|(draw, _)| *draw);
                return Value::List(
                    all.into_iter()
                        .take(self.parameter as usize)
                        .map(|(_, it)| it.clone())
                        .collect(),
                );
            }
        })
    }
}
