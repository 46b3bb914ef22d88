//! Operations on several sorted sets: ZUNION ZUNIONSTORE ZINTER ZINTERSTORE ZINTERCARD ZDIFF ZDIFFSTORE. Plain sets count as sorted sets
//! whose scores are all 1.

use std::collections::HashMap;

use keyspace::dataset::{Object, View};
use keyspace::types::{Item, SetRef, SortedSetRef};
use resp::Writer;
use storage::level::{REDIS_8, REDIS_8_12};

use super::super::algebra::{Operation, look_up};
use super::super::args::Args;
use super::super::context::{ReadContext, WriteContext};
use super::super::error::{CommandError, CommandResult};
use super::super::number::{parse_f64, parse_usize};
use super::super::reply::write_header;
use super::super::work::Work;
use super::{store, write_pair};
use crate::budget::Budget;

/// The fuel for looking up a member in a small set: see [`crate::cost`].
const LOOKUP_STEPS: usize = 4;

/// How the scores of one member in several sets combine.
#[derive(Clone, Copy)]
enum Aggregate {
    Sum,
    Min,
    Max,
    /// The sum of the weights of the sets that have it.
    Count,
}

/// The kind of reply.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reply {
    Members,
    Count,
    Stored,
}

/// Scores and members.
type Scored = Vec<(f64, Vec<u8>)>;

/// - ZUNION numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM | MIN | MAX | COUNT] [WITHSCORES]
/// - ZINTER numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM | MIN | MAX | COUNT] [WITHSCORES]
/// - ZDIFF numkeys key [key ...] [WITHSCORES]
pub(super) fn answer(
    operation: Operation,
    name: &'static str,
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let keys = keys(args, name)?;
    let objects = look_up(&ctx.view, keys, View::lookup, is_source)?;
    let may_count = ctx.may_answer_as(REDIS_8);
    let mut options = Options::parse(args, operation, Reply::Members, keys.len(), may_count)?;
    options.is_exact = ctx.may_answer_as(REDIS_8_12);
    if ctx.defers(operation.work().of(&objects)) {
        return Ok(());
    }
    let members = run(operation, &ctx.view, &objects, &options)?;
    write_header(members.len(), options.with_scores, out);
    for (score, member) in &members {
        write_pair((Item::Bytes(member), *score), options.with_scores, out);
    }
    Ok(())
}

/// ZINTERCARD numkeys key [key ...] [LIMIT limit]
pub(super) fn zintercard(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let keys = keys(args, "zintercard")?;
    let objects = look_up(&ctx.view, keys, View::lookup, is_source)?;
    let options = Options::parse(args, Operation::Intersect, Reply::Count, keys.len(), false)?;
    if ctx.defers(Work::Smallest.of(&objects)) {
        return Ok(());
    }
    let limit = if options.limit == 0 {
        usize::MAX
    } else {
        options.limit
    };
    let mut count = 0;
    let inputs = inputs(&objects, &options)?;
    intersect(&ctx.view, inputs, &options, &mut |_, _| {
        count += 1;
        count < limit
    });
    out.integer(count as i64);
    Ok(())
}

/// - ZUNIONSTORE destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM | MIN | MAX | COUNT]
/// - ZINTERSTORE destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM | MIN | MAX | COUNT]
/// - ZDIFFSTORE destination numkeys key [key ...]
pub(super) fn store_result(
    operation: Operation,
    name: &'static str,
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let destination = args.bytes()?;
    let keys = keys(args, name)?;
    for key in keys {
        // Removes expired keys, and loads the others into memory for the view.
        ctx.txn.lookup(key)?;
    }
    let may_count = ctx.txn.level() >= REDIS_8;
    let mut members = {
        let view = ctx.txn.view();
        let objects = look_up(&view, keys, View::peek, is_source)?;
        let mut options = Options::parse(args, operation, Reply::Stored, keys.len(), may_count)?;
        // A copy keeps the scores that its source has.
        options.is_exact = ctx.txn.level() >= REDIS_8_12 && !ctx.txn.suspends_expiry();
        run(operation, &view, &objects, &options)?
    };
    // The longest member goes first. If it makes the set large, no score passes through a flat set, which loses the sign of -0.
    if let Some((longest, _)) = (0..)
        .zip(&members)
        .max_by_key(|(_, (_, member))| member.len())
    {
        members.swap(0, longest);
    }
    store(ctx, destination, &members, name, out)
}

/// Takes the number of keys and the keys.
fn keys<'a>(args: &mut Args<'a>, name: &str) -> CommandResult<&'a [&'a [u8]]> {
    let count = args.int()?;
    if count < 1 {
        return Err(CommandError::reply(format!(
            "ERR at least 1 input key is needed for '{name}' command"
        )));
    }
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    args.several(count)
}

/// Whether an object can be a source.
fn is_source(object: &Object<'_>) -> bool {
    Source::of(object).is_ok()
}

struct Options {
    /// One for each key.
    weights: Vec<f64>,
    aggregate: Aggregate,
    with_scores: bool,
    /// 0 for no limit.
    limit: usize,
    /// Whether 0 times infinity counts as 0 in every set of an intersection. Otherwise it makes the whole sum 0, as in Redis.
    is_exact: bool,
}

impl Options {
    fn parse(
        args: &mut Args<'_>,
        operation: Operation,
        reply: Reply,
        keys: usize,
        may_count: bool,
    ) -> CommandResult<Self> {
        let mut options = Self {
            weights: vec![1.0; keys],
            aggregate: Aggregate::Sum,
            with_scores: false,
            limit: 0,
            is_exact: false,
        };
        let combines = operation != Operation::Subtract && reply != Reply::Count;
        while !args.is_empty() {
            if combines && args.remaining() > keys && args.flag("WEIGHTS") {
                for weight in &mut options.weights {
                    *weight = parse_f64(args.bytes()?)
                        .ok_or_else(|| CommandError::reply("ERR weight value is not a float"))?;
                }
            } else if combines && args.remaining() > 1 && args.flag("AGGREGATE") {
                options.aggregate = Aggregate::parse(args, may_count)?;
            } else if reply == Reply::Members && args.flag("WITHSCORES") {
                options.with_scores = true;
            } else if reply == Reply::Count && args.remaining() > 1 && args.flag("LIMIT") {
                options.limit = parse_usize(args.bytes()?).ok_or(CommandError::NEGATIVE_LIMIT)?;
            } else {
                return Err(CommandError::SYNTAX);
            }
        }
        Ok(options)
    }
}

impl Aggregate {
    fn parse(args: &mut Args<'_>, may_count: bool) -> CommandResult<Self> {
        if args.flag("SUM") {
            Ok(Self::Sum)
        } else if args.flag("MIN") {
            Ok(Self::Min)
        } else if args.flag("MAX") {
            Ok(Self::Max)
        } else if may_count && args.flag("COUNT") {
            Ok(Self::Count)
        } else {
            Err(CommandError::SYNTAX)
        }
    }

    /// The contribution of a set for a member with this score.
    fn weighted(self, score: f64, weight: f64) -> f64 {
        match self {
            Self::Count => weight,
            Self::Sum | Self::Min | Self::Max => score * weight,
        }
    }

    /// Aggregates two scores. The sum of opposite infinities is 0.
    fn combine(self, score: f64, other: f64) -> f64 {
        match self {
            Self::Sum | Self::Count => or_zero(score + other),
            Self::Min if other < score => other,
            Self::Max if other > score => other,
            Self::Min | Self::Max => score,
        }
    }
}

fn or_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

/// A sorted set or a set.
#[derive(Clone, Copy)]
enum Source<'o> {
    Sorted(SortedSetRef<'o>),
    Plain(SetRef<'o>),
}

impl<'o> Source<'o> {
    fn of(object: &'o Object<'_>) -> CommandResult<Self> {
        let sorted = object.zset().map(Self::Sorted);
        sorted
            .or_else(|| object.set().map(Self::Plain))
            .ok_or(CommandError::WRONG_TYPE)
    }

    fn len(self) -> usize {
        match self {
            Self::Sorted(set) => set.len(),
            Self::Plain(set) => set.len(),
        }
    }

    fn iter(self) -> Box<dyn Iterator<Item = (Item<'o>, f64)> + 'o> {
        match self {
            Self::Sorted(set) => Box::new(set.iter()),
            Self::Plain(set) => Box::new(set.iter().map(|member| (member, 1.0))),
        }
    }

    fn score(self, member: &[u8], hash: impl FnOnce(&[u8]) -> u32) -> Option<f64> {
        match self {
            Self::Sorted(set) => set.score(member, hash),
            Self::Plain(set) => set.contains(member, hash).then_some(1.0),
        }
    }
}

/// A set and its weight. `source` is `None` for a missing key.
#[derive(Clone, Copy)]
struct Input<'o> {
    source: Option<Source<'o>>,
    weight: f64,
}

impl Input<'_> {
    fn len(&self) -> usize {
        self.source.map_or(0, Source::len)
    }
}

fn inputs<'o>(
    objects: &'o [Option<Object<'_>>],
    options: &Options,
) -> CommandResult<Vec<Input<'o>>> {
    let inputs = objects.iter().zip(&options.weights);
    inputs
        .map(|(object, &weight)| {
            let source = object.as_ref().map(Source::of).transpose()?;
            Ok(Input { source, weight })
        })
        .collect()
}

/// The members of the result, in their order.
fn run(
    operation: Operation,
    view: &View<'_>,
    objects: &[Option<Object<'_>>],
    options: &Options,
) -> CommandResult<Scored> {
    let mut inputs = inputs(objects, options)?;
    let mut members = match operation {
        Operation::Subtract => {
            // Each member is looked for in all others, however small they are.
            let members = inputs.first().map_or(0, Input::len);
            Budget::of(view).check_work(members, (inputs.len() - 1) * LOOKUP_STEPS)?;
            subtract(view, &inputs)
        }
        Operation::Unite => {
            inputs.sort_by_key(Input::len);
            unite(&inputs, options.aggregate)
        }
        Operation::Intersect => {
            let mut members = Vec::new();
            intersect(view, inputs, options, &mut |member, score| {
                members.push((score, member.to_vec()));
                true
            });
            members
        }
    };
    let less = |(score, member): &(f64, Vec<u8>), (other_score, other): &(f64, Vec<u8>)| {
        let by_score = score.partial_cmp(other_score);
        by_score
            .unwrap_or(std::cmp::Ordering::Equal)
            .then_with(|| member.cmp(other))
    };
    members.sort_unstable_by(less);
    Ok(members)
}

/// Scores are combined from the smallest set to the largest: sums of fractions depend on it.
fn unite(inputs: &[Input<'_>], aggregate: Aggregate) -> Scored {
    let mut found: HashMap<Vec<u8>, f64> = HashMap::new();
    let mut buffer = itoa::Buffer::new();
    for input in inputs {
        for (member, score) in input.source.into_iter().flat_map(Source::iter) {
            let score = or_zero(aggregate.weighted(score, input.weight));
            let member = member.bytes(&mut buffer);
            match found.get_mut(member) {
                Some(sum) => *sum = aggregate.combine(*sum, score),
                None => {
                    found.insert(member.to_vec(), score);
                }
            }
        }
    }
    found
        .into_iter()
        .map(|(member, score)| (score, member))
        .collect()
}

/// Calls `emit` with each member that all sets have, and its score, until `emit` returns false.
fn intersect(
    view: &View<'_>,
    mut inputs: Vec<Input<'_>>,
    options: &Options,
    emit: &mut dyn FnMut(&[u8], f64) -> bool,
) {
    let aggregate = options.aggregate;
    inputs.sort_by_key(Input::len);
    let Some((smallest, others)) = inputs.split_first() else {
        return;
    };
    let mut buffer = itoa::Buffer::new();
    for (member, score) in smallest.source.into_iter().flat_map(Source::iter) {
        let member = member.bytes(&mut buffer);
        let hash = |member: &[u8]| view.element_hash(member);
        let first = or_zero(aggregate.weighted(score, smallest.weight));
        let score = others.iter().try_fold(first, |score, input| {
            let other = aggregate.weighted(input.source?.score(member, hash)?, input.weight);
            Some(aggregate.combine(
                score,
                if options.is_exact {
                    or_zero(other)
                } else {
                    other
                },
            ))
        });
        if score.is_some_and(|score| !emit(member, score)) {
            return;
        }
    }
}

fn subtract(view: &View<'_>, inputs: &[Input<'_>]) -> Scored {
    let Some((first, others)) = inputs.split_first() else {
        return Vec::new();
    };
    let mut members = Vec::new();
    let mut buffer = itoa::Buffer::new();
    for (member, score) in first.source.into_iter().flat_map(Source::iter) {
        let member = member.bytes(&mut buffer);
        let hash = |member: &[u8]| view.element_hash(member);
        let is_in = |input: &Input<'_>| {
            let source = input.source;
            source.is_some_and(|source| source.score(member, hash).is_some())
        };
        if !others.iter().any(is_in) {
            members.push((score, member.to_vec()));
        }
    }
    members
}
