//! Rows on their way through the steps. Between two steps, the meter holds their memory.

use super::expression::Missing;
use super::groups::Groups;
use super::ranking::Ranking;
use super::{Pipeline, SortKey, Step, first_order, rank};
use crate::error::{Error, Result};
use crate::part::{Found, Part, Row};
use crate::request::MAX_ROWS;
use crate::source::Meter;
use crate::value::ordered_bits;

/// Bytes that compare as [`first_order`] does, whatever follows them.
fn first_place(row: &Row) -> Vec<u8> {
    let mut place = Vec::from((!ordered_bits(row.score.unwrap_or(0.0))).to_be_bytes());
    crate::value::write_rank_of_text(&row.key, &mut place);
    place
}

/// Takes rows one by one, and keeps what a step needs of them.
enum Sink<'p> {
    All(Vec<Row>),
    First(&'p [SortKey], Ranking<Row>),
    Groups(Groups<'p>),
}

impl<'p> Sink<'p> {
    fn of(step: Option<&'p Step>) -> Self {
        match step {
            Some(Step::Arrange(it)) => Self::First(&it.keys, Ranking::new(it.end())),
            Some(Step::Group(grouping)) => Self::Groups(Groups::new(grouping)),
            Some(Step::Evaluate { .. }) | None => Self::All(Vec::new()),
        }
    }

    /// `place` decides between rows that tie.
    fn add(&mut self, row: Row, place: &[u8], meter: &mut Meter<'_>) -> Result {
        let bytes = row.bytes();
        match self {
            Self::All(rows) if rows.len() == MAX_ROWS => Err(Error::too_many_rows()),
            Self::All(rows) => meter.hold(bytes).map(|()| rows.push(row)),
            Self::First(keys, ranking) => {
                ranking.add(rank(&row, keys, place, meter)?, row, bytes, meter)
            }
            Self::Groups(groups) => groups.add(row, place, meter),
        }
    }

    fn finish(self, is_share: bool, meter: &mut Meter<'_>) -> Result<Vec<Row>> {
        match self {
            Self::All(rows) => Ok(rows),
            Self::First(_, ranking) => ranking
                .finish(meter)?
                .map(|(_, row)| meter.hold(row.bytes()).map(|()| row))
                .collect(),
            Self::Groups(groups) => groups.finish(is_share, meter),
        }
    }
}

/// Makes the part of one index from its rows.
pub(crate) struct Intake<'p> {
    leading: &'p [Step],
    sink: Sink<'p>,
    total: u64,
}

impl Intake<'_> {
    pub(crate) fn add(&mut self, mut row: Row, meter: &mut Meter<'_>) -> Result {
        for step in self.leading {
            if !step.evaluate(&mut row, meter)? {
                return Ok(());
            }
        }
        self.total += 1;
        let place = first_place(&row);
        meter.spend(50 + place.len(), 1)?;
        self.sink.add(row, &place, meter)
    }

    pub(crate) fn finish(self, meter: &mut Meter<'_>) -> Result<Part> {
        let rows = self.sink.finish(true, meter)?;
        // The message or the reply is a second copy.
        meter.hold(rows.iter().map(Row::bytes).sum())?;
        Ok(Part {
            total: self.total,
            rows,
            ..Part::default()
        })
    }
}

impl Pipeline {
    /// The leading steps that need only one row, and the rest.
    fn split(&self) -> (&[Step], &[Step]) {
        let leading = self
            .steps
            .iter()
            .take_while(|it| matches!(it, Step::Evaluate { .. }));
        self.steps.split_at(leading.count())
    }

    /// How many rows are needed, if these are the first in [`first_order`], whatever their fields are.
    pub(crate) fn first_rows(&self) -> Option<usize> {
        match self.split() {
            (leading, [Step::Arrange(it), ..])
                if it.keys.is_empty() && !leading.iter().any(Step::is_filter) =>
            {
                Some(it.end())
            }
            _ => None,
        }
    }

    /// The steps of one index.
    pub(crate) fn intake(&self) -> Intake<'_> {
        let (leading, rest) = self.split();
        Intake {
            leading,
            sink: Sink::of(rest.first()),
            total: 0,
        }
    }

    /// Runs the other steps on the rows of all [intakes](Self::intake), which may come in any order.
    pub(crate) fn run_rest(&self, mut found: Found, meter: &mut Meter<'_>) -> Result<Found> {
        let [first, rest @ ..] = self.split().1 else {
            found.rows.sort_unstable_by(first_order);
            return Ok(found);
        };
        run_in_order(
            rest,
            first.run(found, |_, row| first_place(row), meter)?,
            meter,
        )
    }

    /// Runs all steps on rows that are in order.
    pub(crate) fn run_all(&self, rows: Vec<Row>, meter: &mut Meter<'_>) -> Result<Found> {
        let total = rows.len() as u64;
        run_in_order(&self.steps, Found { total, rows }, meter)
    }
}

fn run_in_order(steps: &[Step], found: Found, meter: &mut Meter<'_>) -> Result<Found> {
    steps.iter().try_fold(found, |found, step| {
        step.run(found, |nth, _| nth.to_be_bytes().into(), meter)
    })
}

impl Step {
    fn is_filter(&self) -> bool {
        matches!(self, Self::Evaluate { name: None, .. })
    }

    /// Runs APPLY or FILTER on a row whose memory is not held, and returns whether it stays.
    fn evaluate(&self, row: &mut Row, meter: &mut Meter<'_>) -> Result<bool> {
        let Self::Evaluate {
            expression, name, ..
        } = self
        else {
            return Ok(true);
        };
        let bytes = row.bytes();
        meter.hold(bytes)?;
        let value = expression.evaluate(row, Missing::Null, meter)?;
        meter.release(bytes);
        let Some(name) = name else {
            return Ok(value.is_true());
        };
        row.set(name, value);
        Ok(true)
    }

    fn run(
        &self,
        found: Found,
        place: fn(u32, &Row) -> Vec<u8>,
        meter: &mut Meter<'_>,
    ) -> Result<Found> {
        let mut sink = Sink::of(Some(self));
        for (nth, mut row) in (0..).zip(found.rows) {
            meter.release(row.bytes());
            if self.evaluate(&mut row, meter)? {
                let place = place(nth, &row);
                sink.add(row, &place, meter)?;
            }
        }
        let mut rows = sink.finish(false, meter)?;
        if let Self::Arrange(arrangement) = self {
            let skipped = rows.drain(..arrangement.offset.min(rows.len()));
            meter.release(skipped.map(|it| it.bytes()).sum());
        }
        let total = match self.is_filter() || matches!(self, Self::Group(_)) {
            true => rows.len() as u64,
            false => found.total,
        };
        Ok(Found { total, rows })
    }
}
