//! The steps of an aggregation.
//!
//! The leading APPLY and FILTER steps need only one row, so each index runs them as it loads its rows. If SORTBY or LIMIT follows, it also
//! drops the rows that these would drop. If GROUPBY follows, it returns its share of each group instead of rows. All further steps run
//! once, on the merged parts.

mod condition;
mod expression;
mod flow;
mod functions;
mod groups;
mod ranking;
mod reducers;
mod state;
mod sum;

use std::cmp::Ordering;
use std::collections::BTreeSet;

use bytes::Bytes;

pub use self::condition::Condition;
use self::expression::Expression;
use self::functions::Body;
use self::groups::Grouping;
use crate::args::Args;
use crate::error::{Error, Result, shown};
use crate::part::Row;
use crate::query::Parameters;
use crate::request::MAX_ROWS;
use crate::source::Meter;
use crate::value::Value;

/// The most steps of an aggregation, and the most properties or reducers of one step.
const MAX_STEPS: usize = 1024;
/// The most steps with COLLECT. Each nests values more deeply.
const MAX_COLLECTING_STEPS: usize = 16;
/// The rows that SORTBY keeps without MAX or LIMIT, as in Redis.
const DEFAULT_ROWS: usize = 10;

/// A property to sort by.
#[derive(Clone, Debug, PartialEq)]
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

/// Bytes that compare as rows do by these keys, and then by `place`.
fn rank(row: &Row, keys: &[SortKey], place: &[u8], meter: &mut Meter<'_>) -> Result<Vec<u8>> {
    let mut rank = Vec::new();
    for key in keys {
        let value = row.get(&key.name).operand();
        meter.spend(1, row.lookup_ns(&key.name) + value.bytes() as u64)?;
        if rank.len() + value.bytes() > meter.room_bytes() / 2 {
            return Err(Error::too_much_memory());
        }
        value.write_rank(key.is_descending, &mut rank);
    }
    rank.reserve_exact(place.len());
    rank.extend_from_slice(place);
    Ok(rank)
}

/// What a step does with a property.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Operand,
    SortKey,
    GroupKey,
    Reduced,
    /// APPLY makes it.
    Output,
}

impl Role {
    /// The error for a property that no row can have. Redis has a text for each role.
    pub(crate) fn unknown(self, name: &[u8]) -> Error {
        let reason = match self {
            Self::SortKey => return Error::unknown_property(name),
            Self::GroupKey => "No such property",
            _ => "Property not loaded nor in pipeline:",
        };
        Error::coded(
            "SEARCH_PROP_NOT_FOUND",
            format!("{reason} `{}`", shown(name)),
        )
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
}

#[derive(Debug, Default)]
pub(crate) struct Pipeline {
    steps: Vec<Step>,
}

impl Pipeline {
    /// Takes the next step. False if the next argument begins none.
    pub(crate) fn parse_step(&mut self, args: &mut Args<'_, '_>, max_rows: usize) -> Result<bool> {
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
                    .transpose()?;
                // The first one would keep ten rows, which nobody has asked for.
                if matches!(self.steps.last(), Some(Step::Arrange(it)) if it.count.is_none()) {
                    return Err(Error::argument(
                        "Multiple SORTBY steps are not allowed. Sort multiple fields in a single step",
                    ));
                }
                if !keys.is_empty() || most > Some(0) {
                    let arrangement = self.arrangement(|it| it.keys.is_empty());
                    (arrangement.keys, arrangement.count) = (
                        keys,
                        most.filter(|_| arrangement.count != Some(0))
                            .map_or(arrangement.count, |it| (it > 0).then_some(it)),
                    );
                }
            }
            Some("LIMIT") => {
                let (offset, count) =
                    (args.integer(0..=usize::MAX)?, args.integer(0..=usize::MAX)?);
                if offset > MAX_ROWS {
                    return Err(Error::limit(format!(
                        "OFFSET exceeds maximum of {MAX_ROWS}"
                    )));
                }
                // Clients ask for all rows by a huge count. Unless the limit was lowered, only too many actual rows are an error.
                if count > max_rows && max_rows < MAX_ROWS {
                    return Err(Error::limit(format!("LIMIT exceeds maximum of {max_rows}")));
                }
                if count == 0 && offset > 0 {
                    return Err(Error::limit(
                        "The `offset` of the LIMIT must be 0 when `num` is 0",
                    ));
                }
                let arrangement = self.arrangement(|_| true);
                (arrangement.offset, arrangement.count) = (offset, Some(count.min(MAX_ROWS + 1)));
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
        let collecting = self
            .steps
            .iter()
            .filter(|it| matches!(it, Step::Group(it) if it.collects()));
        if collecting.count() > MAX_COLLECTING_STEPS {
            return Err(Error::limit(format!(
                "An aggregation may have COLLECT in {MAX_COLLECTING_STEPS} steps at most"
            )));
        }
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
                    it.count = it.count.or(Some(MAX_ROWS + 1))
                }
                Step::Arrange(_) | Step::Group(_) => {}
            }
            if let Some(known) = &mut known {
                for (name, role) in step.properties() {
                    if known.insert(name.clone()) && role != Role::Output {
                        return Err(role.unknown(&name));
                    }
                }
            }
            if let Step::Group(grouping) = step {
                known = Some(grouping.outputs().collect());
            }
        }
        Ok(())
    }

    pub(crate) fn step_count(&self) -> usize {
        self.steps.len()
    }

    pub(crate) fn has_groups(&self) -> bool {
        self.steps.iter().any(|it| matches!(it, Step::Group(_)))
    }

    pub(crate) fn needs_words(&self) -> bool {
        let mut needs_words = false;
        for step in &self.steps {
            if let Step::Evaluate { expression, .. } = step {
                expression.walk(&mut |it| {
                    needs_words |=
                        matches!(it, Expression::Call(it, _) if matches!(it.body, Body::Words))
                });
            }
        }
        needs_words
    }

    pub(crate) fn sorts(&self) -> bool {
        self.steps
            .iter()
            .any(|it| matches!(it, Step::Arrange(it) if !it.keys.is_empty()))
    }

    /// The properties of each step that sees documents: up to the first GROUPBY.
    pub(crate) fn properties(&self) -> impl Iterator<Item = Vec<(Bytes, Role)>> {
        let before = self
            .steps
            .iter()
            .take_while(|it| !matches!(it, Step::Group(_)));
        self.steps
            .iter()
            .take(before.count() + 1)
            .map(Step::properties)
    }

    /// Sets [`Grouping::hidden`] of the first GROUPBY.
    pub(crate) fn hide(&mut self, names: BTreeSet<Bytes>) {
        if let Some(Step::Group(grouping)) = self
            .steps
            .iter_mut()
            .find(|it| matches!(it, Step::Group(_)))
        {
            grouping.hidden = names;
        }
    }
}

impl Step {
    fn properties(&self) -> Vec<(Bytes, Role)> {
        match self {
            Self::Evaluate {
                expression, name, ..
            } => {
                let operands = expression
                    .properties()
                    .into_iter()
                    .map(|it| (it, Role::Operand));
                operands
                    .chain(name.clone().map(|it| (it, Role::Output)))
                    .collect()
            }
            Self::Group(grouping) => grouping.inputs().collect(),
            Self::Arrange(it) => it
                .keys
                .iter()
                .map(|it| (it.name.clone(), Role::SortKey))
                .collect(),
        }
    }
}
