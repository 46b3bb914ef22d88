//! FT.SUGGET: ranks the strings that match a prefix, by Redis's formula.

use keyspace::dataset::View;
use keyspace::types::suggestions::{Suggestion, Suggestions, fold};
use resp::Writer;
use storage::level::{Level, REDIS_8_10};

use super::{count_letters, suggestions};
use crate::args::Args;
use crate::budget::Budget;
use crate::context::ReadContext;
use crate::error::{CommandError, CommandResult};
use crate::number::parse_f64;

const DEFAULT_COUNT: usize = 5;

/// The most characters and bytes of a prefix, as in Redis. Scripts see the limit, so it depends on the level.
fn max_prefix(level: Level) -> (usize, usize) {
    match level >= REDIS_8_10 {
        true => (100, 200),
        false => (99, 199),
    }
}

/// The score of the string that was typed in full.
const WHOLE_SCORE: f32 = i32::MAX as f32;
/// The factor for a mistake: e to the power of -2. It is a constant because `exp` may differ between replicas.
const MISTAKE_FACTOR: f64 = 0.135_335_283_236_612_7;
/// TRIM drops the strings whose score is below the best one divided by this.
const TRIM_RATIO: f64 = 10.0;

/// The fuel for ranking a string, besides its bytes, and for the lookups of one mistake.
const FUEL_OF_MATCH: u64 = 15;
const FUEL_OF_LOOKUPS: u64 = 200;

/// A suggestion with its score for a prefix.
type Ranked<'a> = (f32, Suggestion<'a>);
/// The memory of a [`Ranked`] in a vector that grows.
const RANKED_BYTES: usize = 144;

#[derive(Default)]
struct Query {
    folded: String,
    prefix_bytes: usize,
    prefix_letters: usize,
    count: usize,
    is_fuzzy: bool,
    trims: bool,
    with_scores: bool,
    with_payloads: bool,
}

impl Query {
    /// Parses the arguments after the key.
    fn parse(args: &mut Args<'_>, level: Level) -> CommandResult<Self> {
        let (prefix, (_, max_bytes)) = (args.bytes()?, max_prefix(level));
        if prefix.len() > max_bytes {
            return Err(CommandError::reply("Invalid query length"));
        }
        let mut query = Self {
            folded: fold(prefix),
            prefix_bytes: prefix.len(),
            prefix_letters: count_letters(prefix),
            count: DEFAULT_COUNT,
            ..Self::default()
        };
        while let Some(option) = args.peek() {
            let flags = &mut [
                ("FUZZY", &mut query.is_fuzzy),
                ("TRIM", &mut query.trims),
                ("WITHSCORES", &mut query.with_scores),
                ("WITHPAYLOADS", &mut query.with_payloads),
                // It has no effect in Redis either.
                ("OPTIMIZE", &mut false),
            ];
            if args.flag("MAX") {
                query.count = parse_count(args)?;
            } else if !args.set_flag(flags) {
                return Err(CommandError::quoting([
                    b"SEARCH_PARSE_ARGS Unrecognized argument: ",
                    option,
                ]));
            }
        }
        Ok(query)
    }

    /// Each step rounds to 32 bits, as in Redis.
    fn score(&self, found: &Suggestion<'_>) -> f32 {
        let text = String::from_utf8_lossy(found.text);
        let letters = text.chars().count();
        // Redis compares only the first half, and does not fold the string for that.
        let mut first_half = text
            .chars()
            .zip(self.folded.chars())
            .take(letters.div_ceil(2));
        let is_whole = letters == self.prefix_letters && first_half.all(|(a, b)| a == b);
        let mut score = if is_whole { WHOLE_SCORE } else { found.score };
        if !found.folded.starts_with(self.folded.as_bytes()) {
            score = (f64::from(score) * MISTAKE_FACTOR) as f32;
        }
        // Redis counts the prefix in bytes here.
        let untyped = letters.abs_diff(self.prefix_bytes);
        (f64::from(score) / ((1 + untyped) as f64).sqrt()) as f32
    }

    /// The best matches, in order. Of two with the same score, the older one comes first.
    fn best<'a>(&'a self, all: &'a Suggestions, budget: Budget) -> CommandResult<Vec<Ranked<'a>>> {
        let order =
            |a: &Ranked<'_>, b: &Ranked<'_>| b.0.total_cmp(&a.0).then(a.1.serial.cmp(&b.1.serial));
        let mut best = Vec::new();
        for found in all.matches(&self.folded, self.is_fuzzy).flatten() {
            if best.len() == self.count.saturating_mul(2) {
                best.select_nth_unstable_by(self.count, order);
                best.truncate(self.count);
            }
            budget.check(best.len() * RANKED_BYTES)?;
            best.push((self.score(&found), found));
        }
        best.sort_unstable_by(order);
        best.truncate(self.count);
        if self.trims
            && let Some(&(top, _)) = best.first()
            && top > 0.0
        {
            best.retain(|it| f64::from(it.0) >= f64::from(top) / TRIM_RATIO);
        }
        Ok(best)
    }
}

fn parse_count(args: &mut Args<'_>) -> CommandResult<usize> {
    let reason = match args.bytes().map(parse_f64) {
        Ok(Some(count)) if (1.0..=u32::MAX.into()).contains(&count) => return Ok(count as usize),
        Ok(Some(_)) => "Value is outside acceptable bounds",
        Ok(None) => "Could not convert argument to expected type",
        Err(_) => "Expected an argument, but none provided",
    };
    Err(CommandError::reply(format!(
        "SEARCH_PARSE_ARGS MAX: {reason}"
    )))
}

/// FT.SUGGET key prefix [FUZZY] [MAX count] [TRIM] [WITHSCORES] [WITHPAYLOADS]
pub(super) fn get(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let level = ctx.view.dataset().level();
    let (key, query) = (args.bytes()?, Query::parse(args, level)?);
    let Some(object) = ctx.view.lookup(key)? else {
        out.array(0);
        return Ok(());
    };
    let all = suggestions(&object)?;
    let (max_letters, _) = max_prefix(level);
    if query.prefix_letters > max_letters {
        return Err(CommandError::reply("Invalid query"));
    }
    if ctx.defers_counting(&object, all.len(), || {
        all.matches(&query.folded, query.is_fuzzy)
    }) {
        return Ok(());
    }
    let (budget, start) = (Budget::of(&ctx.view), out.mark());
    let best = query.best(all, budget)?;
    out.array(best.len() * (1 + usize::from(query.with_scores) + usize::from(query.with_payloads)));
    for (score, found) in best {
        budget.check_reply(out, start)?;
        out.bulk(found.text);
        if query.with_scores {
            out.double(score.into());
        }
        match found.payload {
            _ if !query.with_payloads => {}
            [] => out.null(),
            payload => out.bulk(payload),
        }
    }
    Ok(())
}

/// The fuel of FT.SUGGET.
pub(super) fn cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let query = Query::parse(&mut Args::after(args, 1), view.dataset().level())?;
    let Some(object) = view.peek(args[1])? else {
        return Ok(0);
    };
    let steps = suggestions(&object)?.matches(&query.folded, query.is_fuzzy);
    let fuel = steps.map(|step| {
        step.map_or(FUEL_OF_LOOKUPS, |it| {
            FUEL_OF_MATCH + it.text.len() as u64 / 4
        })
    });
    let stems = if query.is_fuzzy {
        query.prefix_letters as u64
    } else {
        1
    };
    Ok(stems * FUEL_OF_LOOKUPS + fuel.sum::<u64>())
}
