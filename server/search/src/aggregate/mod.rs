//! The steps of an aggregation.
//!
//! The leading APPLY and FILTER steps need only one row, so each index runs them as it loads its rows. If SORTBY or LIMIT follows, it also
//! drops the rows that these would drop. All further steps run once, on the merged rows.

mod condition;
mod expression;
mod functions;
mod reducers;

use std::cmp::Ordering;
use std::collections::BTreeSet;

use bytes::Bytes;

pub use self::condition::Condition;
use self::expression::{Expression, Missing};
use self::reducers::Grouping;
use crate::args::Args;
use crate::error::{Error, Result};
use crate::part::{Found, Row};
use crate::query::Parameters;
use crate::request::MAX_ROWS;
use crate::source::Meter;
use crate::value::Value;

/// The most steps of an aggregation, and the most properties or reducers of one step.
const MAX_STEPS: usize = 1024;
/// The rows that SORTBY keeps without MAX or LIMIT, as in Redis.
const DEFAULT_ROWS: usize = 10;

/// A property to sort by.
#[derive(Clone, Debug)]
pub(crate) struct SortKey {
    pub(crate) name: Bytes,
    pub(crate) is_descending: bool,
}

impl SortKey {
    /// Parses `name [ASC|DESC]`.
    pub(crate) fn parse(args: &mut Args<'_, '_>) -> Result<Self> {
        let name = property(args.bytes()?);
        Ok(Self {
            name,
            is_descending: args.any_flag(&["ASC", "DESC"]) == Some("DESC"),
        })
    }
}

/// A name without its `@`.
fn property(name: &[u8]) -> Bytes {
    Bytes::copy_from_slice(name.strip_prefix(b"@").unwrap_or(name))
}

fn check_count(count: usize) -> Result {
    match count > MAX_STEPS {
        true => Err(Error::limit(format!(
            "An aggregation may have {MAX_STEPS} steps at most, each with as many properties"
        ))),
        false => Ok(()),
    }
}

/// Higher scores first.
pub(crate) fn by_score(a: Option<f64>, b: Option<f64>) -> Ordering {
    b.unwrap_or(0.0).total_cmp(&a.unwrap_or(0.0))
}

/// The order of rows before any SORTBY.
pub(crate) fn first_order(a: &Row, b: &Row) -> Ordering {
    by_score(a.score, b.score).then_with(|| a.key.cmp(&b.key))
}

#[derive(Debug)]
enum Step {
    /// APPLY, or FILTER if it has no name. The expression is parsed once the parameters are known.
    Evaluate {
        text: Bytes,
        expression: Expression,
        name: Option<Bytes>,
    },
    Group(Grouping),
    /// SORTBY, LIMIT, or both.
    Arrange(Arrangement),
}

#[derive(Debug, Default)]
struct Arrangement {
    keys: Vec<SortKey>,
    offset: usize,
    count: Option<usize>,
}

impl Arrangement {
    fn end(&self) -> usize {
        self.offset + self.count.unwrap_or(DEFAULT_ROWS)
    }

    fn order(&self, a: &Row, b: &Row) -> Ordering {
        let mut orders = self.keys.iter().map(|key| {
            a.get(&key.name)
                .sort_order(b.get(&key.name), key.is_descending)
        });
        orders.find(|it| it.is_ne()).unwrap_or(Ordering::Equal)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Pipeline {
    steps: Vec<Step>,
}

impl Pipeline {
    /// Takes the next step. False if the next argument begins none.
    pub(crate) fn parse_step(&mut self, args: &mut Args<'_, '_>) -> Result<bool> {
        check_count(self.steps.len())?;
        match args.any_flag(&["APPLY", "FILTER", "GROUPBY", "SORTBY", "LIMIT"]) {
            None => return Ok(false),
            Some("GROUPBY") => self.steps.push(Step::Group(Grouping::parse(args)?)),
            Some("SORTBY") => {
                let (mut list, mut keys) = (args.list()?, Vec::new());
                check_count(list.rest().len())?;
                while !list.is_empty() {
                    keys.push(SortKey::parse(&mut list)?);
                }
                let most = args
                    .flag("MAX")
                    .then(|| args.integer(0..=MAX_ROWS))
                    .transpose()?
                    .filter(|it| *it > 0);
                let arrangement = self.arrangement(|it| it.keys.is_empty());
                (arrangement.keys, arrangement.count) = (keys, arrangement.count.or(most));
            }
            Some("LIMIT") => {
                let (offset, count) = (
                    args.integer(0..=MAX_ROWS)?,
                    args.integer(0..=usize::MAX)?.min(MAX_ROWS),
                );
                if count == 0 && offset > 0 {
                    return Err(Error::argument(
                        "The `offset` of the LIMIT must be 0 when `num` is 0",
                    ));
                }
                let arrangement = self.arrangement(|_| true);
                (arrangement.offset, arrangement.count) = (offset, Some(count));
            }
            Some(word) => {
                let text = Bytes::copy_from_slice(args.bytes()?);
                let alias = (word == "APPLY" && args.flag("AS"))
                    .then(|| args.bytes())
                    .transpose()?;
                let name =
                    (word == "APPLY").then(|| alias.map_or(text.clone(), Bytes::copy_from_slice));
                self.steps.push(Step::Evaluate {
                    text,
                    expression: Expression::Constant(Value::Null),
                    name,
                });
            }
        }
        Ok(true)
    }

    /// The arrangement that a SORTBY or LIMIT belongs to. As in Redis, they share one step in whichever order they come.
    fn arrangement(&mut self, has_room: impl Fn(&Arrangement) -> bool) -> &mut Arrangement {
        if !matches!(self.steps.last(), Some(Step::Arrange(last)) if has_room(last)) {
            self.steps.push(Step::Arrange(Arrangement::default()));
        }
        let Some(Step::Arrange(last)) = self.steps.last_mut() else {
            unreachable!("it was just checked")
        };
        last
    }

    /// Ends with [`DEFAULT_ROWS`], unless a step limits the rows.
    pub(crate) fn limit_by_default(&mut self) {
        if !self.steps.iter().any(|it| matches!(it, Step::Arrange(_))) {
            self.steps.push(Step::Arrange(Arrangement::default()));
        }
    }

    /// Parses the expressions, and checks that the steps after a GROUPBY use only what it has left.
    pub(crate) fn bind(&mut self, parameters: &Parameters<'_>) -> Result {
        let mut known: Option<BTreeSet<Bytes>> = None;
        let mut clauses = 0;
        // A SORTBY that a later LIMIT cuts must not drop rows by itself.
        let last_limit = self
            .steps
            .iter()
            .rposition(|it| matches!(it, Step::Arrange(it) if it.keys.is_empty()));
        for (nth, step) in self.steps.iter_mut().enumerate() {
            match step {
                Step::Evaluate {
                    text, expression, ..
                } => *expression = Expression::parse(text, parameters, &mut clauses)?,
                Step::Arrange(it) if Some(nth) < last_limit => {
                    it.count = it.count.or(Some(MAX_ROWS))
                }
                Step::Arrange(_) | Step::Group(_) => {}
            }
            if let Some(name) = step
                .inputs()
                .iter()
                .find(|name| known.as_ref().is_some_and(|it| !it.contains(*name)))
            {
                return Err(Error::unknown_property(name));
            }
            match step {
                Step::Group(grouping) => known = Some(grouping.outputs().collect()),
                Step::Evaluate { name, .. } => {
                    known.iter_mut().for_each(|it| it.extend(name.clone()))
                }
                Step::Arrange(_) => {}
            }
        }
        Ok(())
    }

    pub(crate) fn has_groups(&self) -> bool {
        self.steps.iter().any(|it| matches!(it, Step::Group(_)))
    }

    /// The properties that the steps need from documents.
    pub(crate) fn inputs(&self) -> Vec<Bytes> {
        let (mut known, mut inputs) = (BTreeSet::new(), Vec::new());
        for step in &self.steps {
            inputs.extend(
                step.inputs()
                    .into_iter()
                    .filter(|it| known.insert(it.clone())),
            );
            match step {
                Step::Group(_) => break,
                Step::Evaluate { name, .. } => known.extend(name.clone()),
                Step::Arrange(_) => {}
            }
        }
        inputs
    }

    /// The leading steps that need only one row, and the rest.
    fn split(&self) -> (&[Step], &[Step]) {
        self.steps.split_at(
            self.steps
                .iter()
                .take_while(|it| matches!(it, Step::Evaluate { .. }))
                .count(),
        )
    }

    /// How many rows are needed, if these are the first in [`first_order`], whatever their fields are.
    pub(crate) fn first_rows(&self) -> Option<usize> {
        match self.split() {
            (leading, [Step::Arrange(it), ..])
                if it.keys.is_empty() && leading.iter().all(|it| !it.is_filter()) =>
            {
                Some(it.end())
            }
            _ => None,
        }
    }

    /// How many rows [`Self::keep_first`] keeps. `None` if all are needed.
    pub(crate) fn kept_rows(&self) -> Option<usize> {
        match self.split().1 {
            [Step::Arrange(arrangement), ..] => Some(arrangement.end()),
            _ => None,
        }
    }

    /// Drops the rows that the step after the leading ones would drop.
    pub(crate) fn keep_first(&self, rows: &mut Vec<Row>) {
        if let [Step::Arrange(arrangement), ..] = self.split().1
            && rows.len() > arrangement.end()
        {
            rows.select_nth_unstable_by(arrangement.end(), |a, b| {
                arrangement.order(a, b).then_with(|| first_order(a, b))
            });
            rows.truncate(arrangement.end());
        }
    }

    /// Runs the leading steps. False if a filter drops the row.
    pub(crate) fn run_on_row(&self, row: &mut Row, meter: &mut Meter<'_>) -> Result<bool> {
        let mut made_bytes = 0;
        let mut outcome = Ok(true);
        for step in self.split().0 {
            outcome = step.evaluate(row, meter, &mut made_bytes);
            if outcome != Ok(true) {
                break;
            }
        }
        // The caller counts the whole row.
        meter.release(made_bytes);
        outcome
    }

    /// Runs the steps after the leading ones.
    pub(crate) fn run_rest(&self, found: Found, meter: &mut Meter<'_>) -> Result<Found> {
        self.split()
            .1
            .iter()
            .try_fold(found, |found, step| step.run(found, meter))
    }

    pub(crate) fn run_all(&self, rows: Vec<Row>, meter: &mut Meter<'_>) -> Result<Found> {
        self.steps.iter().try_fold(
            Found {
                total: rows.len() as u64,
                rows,
            },
            |found, step| step.run(found, meter),
        )
    }
}

impl Step {
    fn is_filter(&self) -> bool {
        matches!(self, Self::Evaluate { name: None, .. })
    }

    fn inputs(&self) -> Vec<Bytes> {
        match self {
            Self::Evaluate { expression, .. } => expression.properties(),
            Self::Group(grouping) => grouping.inputs().collect(),
            Self::Arrange(arrangement) => {
                arrangement.keys.iter().map(|it| it.name.clone()).collect()
            }
        }
    }

    /// Runs APPLY or FILTER on a row, and returns whether it stays. The memory of a new value is held, and added to `made_bytes`.
    fn evaluate(
        &self,
        row: &mut Row,
        meter: &mut Meter<'_>,
        made_bytes: &mut usize,
    ) -> Result<bool> {
        let Self::Evaluate {
            expression, name, ..
        } = self
        else {
            unreachable!("the caller has checked")
        };
        let value = expression.evaluate(row, Missing::Null, meter)?;
        let Some(name) = name else {
            return Ok(value.is_true());
        };
        *made_bytes += value.bytes() + size_of::<Bytes>();
        meter.hold(value.bytes() + size_of::<Bytes>())?;
        row.set(name, value);
        Ok(true)
    }

    fn run(
        &self,
        Found {
            mut total,
            mut rows,
        }: Found,
        meter: &mut Meter<'_>,
    ) -> Result<Found> {
        match self {
            Self::Evaluate { .. } => {
                let mut kept = Vec::with_capacity(rows.len());
                for mut row in rows {
                    if self.evaluate(&mut row, meter, &mut 0)? {
                        kept.push(row);
                    }
                }
                rows = kept;
                total = if self.is_filter() {
                    rows.len() as u64
                } else {
                    total
                };
            }
            Self::Group(grouping) => {
                rows = grouping.run(&rows, meter)?;
                total = rows.len() as u64;
            }
            Self::Arrange(arrangement) => {
                meter.spend(rows.len() * arrangement.keys.len(), 500)?;
                rows.sort_by(|a, b| arrangement.order(a, b));
                rows.truncate(arrangement.end());
                rows.drain(..arrangement.offset.min(rows.len()));
            }
        }
        Ok(Found { total, rows })
    }
}
