//! VSIM.

use commands::args::Args;
use commands::budget::Budget;
use commands::context::ReadContext;
use commands::error::{CommandError, CommandResult};
use commands::number::parse_f64;
use keyspace::dataset::View;
use resp::{Protocol, Writer};

use super::filter::Filter;
use super::set::Set;
use super::vector::{self, Probe};
use super::walk::Scored;
use super::{EF_RANGE, KIND, option, projection, read};
use crate::value;

const DEFAULT_COUNT: usize = 10;
const DEFAULT_EF: usize = 100;
/// The default of `FILTER-EF`, for each element of `COUNT`.
const FILTER_STEPS: usize = 100;
/// A set of up to this many times `EF` elements is scanned. That is exact, and no slower than a walk.
const SCANNED_TIMES_EF: usize = 8;
/// The fuel that replying with a small element takes.
const FUEL_OF_ELEMENT: usize = 30;

struct Query<'a> {
    probe: Probe,
    count: usize,
    ef: usize,
    /// The least similarity is 1 minus this.
    epsilon: f32,
    filter: Option<Filter<'a>>,
    filter_ef: Option<usize>,
    is_exact: bool,
    with_scores: bool,
    with_attributes: bool,
}

fn parse_probe(set: &Set<'_>, args: &mut Args<'_>) -> CommandResult<Probe> {
    let (shape, inputs) = (set.header.shape, set.header.inputs);
    let vector = if args.flag("ELE") {
        let id = set
            .find(args.bytes()?)?
            .ok_or(CommandError::of_text("ERR element not found in set"))?;
        shape.decode(&set.record(id)?)
    } else {
        match vector::parse(args)? {
            given if given.len() == shape.dimensions && given.len() != inputs => given,
            given if inputs == 0 => return Err(shape.mismatch(given.len())),
            given => projection::reduce(&given, inputs, shape.dimensions)?,
        }
    };
    Ok(Probe::new(shape, &shape.encode(&vector)))
}

impl<'a> Query<'a> {
    fn parse(set: &Set<'_>, args: &mut Args<'a>) -> CommandResult<Self> {
        let mut query = Self {
            probe: parse_probe(set, args)?,
            count: DEFAULT_COUNT,
            ef: DEFAULT_EF,
            epsilon: 1.0,
            filter: None,
            filter_ef: None,
            is_exact: false,
            with_scores: false,
            with_attributes: false,
        };
        while !args.is_empty() {
            if let Some(count) = option(args, "COUNT", (1, i64::MAX))? {
                query.count = count;
            } else if let Some(ef) = option(args, "EF", EF_RANGE)? {
                query.ef = ef;
            } else if let Some(steps) = option(args, "FILTER-EF", (1, i64::MAX))? {
                query.filter_ef = Some(steps);
            } else if args.remaining() > 1 && args.flag("EPSILON") {
                let epsilon = parse_f64(args.bytes()?).filter(|it| *it > 0.0);
                query.epsilon = epsilon.ok_or(CommandError::of_text("ERR invalid EPSILON"))? as f32;
            } else if args.remaining() > 1 && args.flag("FILTER") {
                query.filter = Some(Filter::parse(args.bytes()?, set.meter.budget)?);
            } else if !args.set_flag(&mut [
                ("WITHSCORES", &mut query.with_scores),
                ("WITHATTRIBS", &mut query.with_attributes),
                ("TRUTH", &mut query.is_exact),
                ("NOTHREAD", &mut false),
            ]) {
                return Err(CommandError::of_text("ERR syntax error in VSIM command"));
            }
        }
        query.count = query.count.min(set.len());
        query.ef = query.ef.max(query.count);
        let is_cut_short =
            query.filter.is_some() && query.filter_ef.is_some_and(|it| it < set.len());
        query.is_exact |= set.len() <= SCANNED_TIMES_EF * query.ef && !is_cut_short;
        Ok(query)
    }

    /// The most steps of a walk with a filter.
    fn most_steps(&self) -> Option<usize> {
        self.filter
            .as_ref()
            .map(|_| self.filter_ef.unwrap_or(FILTER_STEPS * self.count))
    }

    /// About the fuel that it takes if few elements match.
    fn fuel(&self, set: &Set<'_>) -> usize {
        let shape = set.header.shape;
        let visits = match self.is_exact {
            true => set.len(),
            false => set.visits(self.most_steps().unwrap_or(self.ef)),
        };
        let other_bytes = (set.pages.bytes() / set.len())
            .saturating_sub(shape.record_bytes() + 4 * set.most_links(1));
        let matching = self.filter.as_ref().map_or(0, |it| it.fuel(other_bytes));
        let fixed = 2 * (shape.dimensions + set.header.inputs) + self.count * FUEL_OF_ELEMENT;
        visits
            .saturating_mul(shape.fuel() + matching)
            .saturating_add(fixed)
    }

    fn run(&self, set: &Set<'_>) -> CommandResult<Vec<Scored>> {
        let (probe, filter) = (&self.probe, self.filter.as_ref());
        set.meter.spend(self.count * FUEL_OF_ELEMENT)?;
        if !self.is_exact {
            let steps = self.most_steps().unwrap_or(usize::MAX);
            let found = set.walk(probe, self.ef, filter, steps)?;
            // Otherwise the walk began in a small part that is cut off from the graph.
            if found.len() == self.ef || filter.is_some() {
                return Ok(found);
            }
        }
        set.compare_all(probe, self.count, filter)
    }

    fn reply(&self, set: &Set<'_>, found: &[Scored], out: &mut Writer<'_>) -> CommandResult {
        let (start, columns) = (
            out.mark(),
            usize::from(self.with_scores) + usize::from(self.with_attributes),
        );
        let is_map = columns > 0 && out.protocol() == Protocol::Resp3;
        match is_map {
            true => out.map(found.len()),
            false => out.array(found.len() * (1 + columns)),
        }
        for element in found {
            out.bulk(&set.name(element.id())?);
            if is_map && columns > 1 {
                out.array(columns);
            }
            if self.with_scores {
                out.double(element.similarity());
            }
            if self.with_attributes {
                read::write_attributes(set, element.id(), out)?;
            }
            set.meter.budget.check_reply(out, start)?;
        }
        Ok(())
    }
}

/// VSIM key (ELE element | FP32 blob | VALUES count number…) [WITHSCORES] [WITHATTRIBS] [COUNT n] [EPSILON delta] [EF n]
/// [FILTER expression] [FILTER-EF n] [TRUTH] [NOTHREAD]
pub(super) fn vsim(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let Some(value) = value::lookup(&ctx.view, args.bytes()?, KIND)? else {
        out.array(0);
        return Ok(());
    };
    let mut set = Set::open(value.pages(), Budget::of(&ctx.view))?;
    let query = Query::parse(&set, args)?;
    // Most walks with a filter end long before their limit, so only trying tells whether one is long.
    if ctx.may_defer && !set.pages.is_cold() {
        let elements = ctx.view.dataset().work().longest_work() as usize;
        set.meter.most_fuel = elements.saturating_mul(FUEL_OF_ELEMENT);
    }
    let found = match query.run(&set) {
        Err(_) if set.meter.has_stopped() && ctx.defer() => return Ok(()),
        found => found?,
    };
    let near = found.partition_point(|it| it.distance() / 2.0 <= query.epsilon);
    query.reply(&set, &found[..near.min(query.count)], out)
}

pub(super) fn cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    read::fuel(view, args[1], &|set| {
        Ok(Query::parse(set, &mut Args::after(args, 1))?.fuel(set))
    })
}
