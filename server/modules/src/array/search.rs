//! ARSCAN and ARGREP. A scan is a search without predicates.

use std::borrow::Cow;

use commands::args::Args;
use commands::budget::Budget;
use commands::context::ReadContext;
use commands::error::{CommandError, CommandResult};
use commands::glob;
use keyspace::dataset::View;
use resp::Writer;

use super::layout::{Array, Span};
use super::meter::{self, Meter, value_fuel};
use super::pattern::{self, Pattern};
use super::{lookup, parse, reply_index};

/// Redis's limit.
const MAX_PREDICATES: usize = 250;
/// The steps of a predicate in one unit of fuel. A step compares about one byte.
const STEPS_OF_FUEL: usize = 8;

#[derive(Clone, Copy, PartialEq)]
enum Operator {
    Exact,
    Match,
    Glob,
    Regex,
}

const OPERATORS: [(&str, Operator); 4] = [
    ("EXACT", Operator::Exact),
    ("MATCH", Operator::Match),
    ("GLOB", Operator::Glob),
    ("RE", Operator::Regex),
];

/// With NOCASE, the texts are in lower case.
enum Predicate<'a> {
    Exact(Cow<'a, [u8]>),
    Match(Cow<'a, [u8]>),
    Glob(Cow<'a, [u8]>),
    Regex(Box<Pattern>),
}

impl Predicate<'_> {
    /// The most steps for each byte of a value.
    fn steps(&self) -> usize {
        match self {
            Self::Exact(_) => 1,
            Self::Match(text) => 2 + text.len() / 16,
            Self::Glob(pattern) => 1 + pattern.len(),
            Self::Regex(pattern) => pattern.states * STEPS_OF_FUEL,
        }
    }

    /// `folded` is the value, with NOCASE in lower case.
    fn holds(&self, value: &[u8], folded: &[u8]) -> bool {
        match self {
            Self::Exact(text) => **text == *folded,
            Self::Match(text) => {
                let is_text = |part: &[u8]| {
                    part[0] == text[0] && part.last() == text.last() && *part == **text
                };
                text.is_empty() || folded.windows(text.len()).any(is_text)
            }
            // Unlike in KEYS, not even a star matches the empty text.
            Self::Glob(pattern) if value.is_empty() => pattern.is_empty(),
            Self::Glob(pattern) => glob::matches(pattern, folded),
            Self::Regex(pattern) => pattern.is_found(value),
        }
    }
}

#[derive(Default)]
struct Search<'a> {
    /// The first and the last index. `None` is that of the last element.
    ends: [Option<u64>; 2],
    predicates: Vec<Predicate<'a>>,
    /// The states of all regular expressions so far, and their memory.
    states: usize,
    bytes: usize,
    needs_all: bool,
    ignores_case: bool,
    with_values: bool,
    limit: Option<usize>,
}

impl<'a> Search<'a> {
    /// Takes the arguments of ARGREP after the key.
    fn parse(&mut self, args: &mut Args<'a>, budget: Budget) -> CommandResult {
        for end in &mut self.ends {
            *end = match args.bytes()? {
                b"-" => Some(0),
                b"+" => None,
                index => Some(parse::index(index)?),
            };
        }
        let mut given = Vec::new();
        while !args.is_empty() {
            if let Some(operator) = args.choice(&OPERATORS) {
                let text = args.bytes()?;
                if given.len() == MAX_PREDICATES {
                    return Err(CommandError::reply(format!(
                        "ERR too many predicates, maximum is {MAX_PREDICATES}"
                    )));
                }
                if operator == Operator::Regex {
                    pattern::check_length(text)?;
                }
                given.push((operator, text));
            } else if let Some(needs_all) = args.choice(&[("AND", true), ("OR", false)]) {
                self.needs_all = needs_all;
            } else if args.flag("LIMIT") {
                self.limit = Some(parse::limit(args)?);
            } else if !args.set_flag(&mut [
                ("WITHVALUES", &mut self.with_values),
                ("NOCASE", &mut self.ignores_case),
            ]) {
                return Err(CommandError::SYNTAX);
            }
        }
        if given.is_empty() {
            return Err(CommandError::SYNTAX);
        }
        given
            .into_iter()
            .try_for_each(|(operator, text)| self.add(operator, text, budget))
    }

    fn add(&mut self, operator: Operator, text: &'a [u8], budget: Budget) -> CommandResult {
        let folded = if self.ignores_case {
            text.to_ascii_lowercase().into()
        } else {
            text.into()
        };
        self.predicates.push(match operator {
            Operator::Exact => Predicate::Exact(folded),
            Operator::Match => Predicate::Match(folded),
            Operator::Glob => Predicate::Glob(folded),
            Operator::Regex => {
                let pattern = Pattern::compile(text, self.ignores_case)?;
                self.states += pattern.states;
                self.bytes += pattern.bytes();
                budget.check(self.bytes)?;
                Predicate::Regex(pattern.into())
            }
        });
        Ok(())
    }

    fn accepts(&self, value: &[u8], buffer: &mut Vec<u8>) -> bool {
        let mut folded = value;
        if self.ignores_case {
            value.clone_into(buffer);
            buffer.make_ascii_lowercase();
            folded = buffer;
        }
        // AND ends at the first predicate that fails, and OR at the first that holds.
        self.predicates
            .iter()
            .any(|it| it.holds(value, folded) != self.needs_all)
            != self.needs_all
    }

    /// Writes the matches to `out`, or only pays for the search.
    fn run(
        &self,
        array: &Array<'_>,
        meter: &mut Meter<'_>,
        out: Option<&mut Writer<'_>>,
    ) -> CommandResult {
        let [first, last] = self
            .ends
            .map(|end| end.unwrap_or(array.head.len.saturating_sub(1)));
        let steps = 1 + self.predicates.iter().map(Predicate::steps).sum::<usize>();
        let mut out = out.map(|out| (out.mark(), out));
        let (mut found, mut buffer, mut digits) = (0, Vec::new(), itoa::Buffer::new());
        array.elements(Span::new(first, last), |index, stored| {
            if !meter
                .pay(value_fuel(stored) + steps.saturating_mul(stored.len() + 2) / STEPS_OF_FUEL)?
            {
                return Ok(false);
            }
            // Without a limit, the cost does not depend on the matches.
            if out.is_none() && self.limit.is_none() {
                return Ok(true);
            }
            let value = array.value(index, stored, &mut digits)?;
            if !self.accepts(&value, &mut buffer) {
                return Ok(true);
            }
            if let Some((start, out)) = &mut out {
                if self.with_values {
                    out.array(2);
                    reply_index(index, out);
                    out.bulk(&value);
                } else {
                    reply_index(index, out);
                }
                meter.budget.check_reply(out, *start)?;
            }
            found += 1;
            Ok(Some(found) != self.limit)
        })?;
        if let Some((start, out)) = out {
            out.array_since(start, found);
        }
        Ok(())
    }

    fn reply(&self, ctx: &ReadContext<'_>, key: &[u8], out: &mut Writer<'_>) -> CommandResult {
        lookup(ctx, key, &mut |array| {
            self.run(array, &mut Meter::new(ctx, array), Some(out))
        })
    }
}

/// ARSCAN key start end [LIMIT limit]
pub(super) fn scan(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    let ends = [parse::index(args.bytes()?)?, parse::index(args.bytes()?)?].map(Some);
    let limit = match args.remaining() {
        0 => None,
        2 if args.flag("LIMIT") => Some(parse::limit(args)?),
        2 => return Err(CommandError::SYNTAX),
        _ => return Err(CommandError::arity("arscan")),
    };
    Search {
        ends,
        limit,
        needs_all: true,
        with_values: true,
        ..Search::default()
    }
    .reply(ctx, key, out)
}

/// ARGREP key start end predicate [predicate ...] [AND | OR] [LIMIT limit] [WITHVALUES] [NOCASE]
pub(super) fn grep(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, mut search) = (args.bytes()?, Search::default());
    search.parse(args, Budget::of(&ctx.view))?;
    search.reply(ctx, key, out)
}

/// Patterns cost fuel even if a later one is refused.
pub(super) fn grep_cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let mut search = Search::default();
    let searching = match search.parse(&mut Args::after(args, 1), Budget::of(view)) {
        Ok(()) => meter::cost(view, args[1], &|array, meter| {
            search.run(&array, meter, None)
        })?,
        Err(_) => pattern::MAX_BYTES as u64 * pattern::FUEL_OF_STATE,
    };
    Ok(searching.saturating_add(search.states as u64 * pattern::FUEL_OF_STATE))
}
