//! New samples: TS.ADD TS.MADD TS.INCRBY TS.DECRBY.

use commands::args::Args;
use commands::context::WriteContext;
use commands::error::{CommandError, CommandResult};
use commands::number::parse_i64;
use keyspace::dataset::{Txn, View};
use resp::Writer;

use super::create;
use super::demand::Demand;
use super::options::{Options, Policy};
use crate::timeseries::links::{self, Changes};
use crate::timeseries::store::{Header, SeriesMut};
use crate::timeseries::words::{Words, arity, check, need};
use crate::timeseries::{KIND, Sample, WRONG_TYPE};

const NO_SERIES: CommandError = CommandError::of_text("ERR TSDB: the key is not a TSDB key");

/// `*` is `now_ms`: the entry's time by the wall clock, like the id of XADD.
pub(super) fn parse_time(word: &[u8], now_ms: u64) -> CommandResult<u64> {
    if word == b"*" {
        return Ok(now_ms);
    }
    let time = need(parse_i64(word), "invalid timestamp")?;
    need(
        time.try_into().ok(),
        "invalid timestamp, must be a nonnegative integer",
    )
}

/// A finite number as JSON writes it, or NaN.
fn parse_value(word: &[u8]) -> Option<f64> {
    let value: f64 = str::from_utf8(word).ok()?.parse().ok()?;
    let digits = word.strip_prefix(b"-").unwrap_or(word);
    let mut parts = digits.split(|byte| *byte == b'.');
    let is_json = parts.all(|part| matches!(part, [b'0'..=b'9', ..]))
        && !matches!(digits, [b'0', b'0'..=b'9', ..]);
    (value.is_nan() || (is_json && value.is_finite())).then_some(value)
}

fn parse_sample(time: &[u8], value: &[u8], now_ms: u64) -> CommandResult<Sample> {
    let value = need(parse_value(value), "invalid value")?;
    Ok(Sample::new(parse_time(time, now_ms)?, value))
}

/// The time of TS.INCRBY or TS.DECRBY, whose default is `now_ms`.
///
/// An increment must not be older than the newest sample. If a clock that was ahead may have stamped that sample, the increment takes its
/// time, so that a counter keeps counting after the clock is corrected.
pub(super) fn increment_time(view: &View<'_>, args: &[&[u8]], now_ms: u64) -> CommandResult<u64> {
    let word = Words(&args[3..])
        .after("TIMESTAMP")
        .map_or(&b"*"[..], |rest| rest.get(0).unwrap_or_default());
    if word != b"*" || view.unix_now_ms() == view.now_ms() {
        return parse_time(word, now_ms);
    }
    let newest = links::inspect(view, args[1], |series| series.header.last())?.flatten();
    let stamped = newest.filter(|it| it.time <= view.now_ms());
    Ok(stamped.map_or(now_ms, |it| it.time.max(now_ms)))
}

/// TS.ADD key time value [option ...]
pub(crate) fn add(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let args = args.all();
    let sample = parse_sample(args[2], args[3], ctx.txn.unix_now_ms())?;
    // Redis does not look at this option when it creates the series.
    let policy = match Policy::parse(Words(&args[4..]), "ON_DUPLICATE") {
        Err(_) if !ctx.txn.exists(args[1])? => None,
        policy => policy?,
    };
    let addition = Addition {
        sample,
        policy,
        is_increment: false,
    };
    out.integer(addition.run(ctx, args)?.ok_or(NO_SERIES)? as i64);
    ctx.txn.notify("ts.add", args[1]);
    Ok(())
}

/// TS.INCRBY or TS.DECRBY key value [option ...]
pub(crate) fn increment(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let args = args.all();
    let value = need(Words(args).double(2), "invalid increase/decrease value")?;
    let (value, event) = match Words(args).is(0, "TS.DECRBY") {
        true => (-value, "ts.decrby"),
        false => (value, "ts.incrby"),
    };
    let time = increment_time(&ctx.txn.view(), args, ctx.txn.unix_now_ms())?;
    let sample = Sample::new(time, value);
    let addition = Addition {
        sample,
        policy: Some(Policy::Last),
        is_increment: true,
    };
    out.integer(addition.run(ctx, args)?.ok_or(WRONG_TYPE)? as i64);
    ctx.txn.notify(event, args[1]);
    Ok(())
}

/// TS.MADD key time value [key time value ...]
pub(crate) fn madd(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (items, []) = args.rest().as_chunks() else {
        return Err(arity(args.all()));
    };
    // For all at once: a link to Redis would not notice a refusal among the replies.
    let demand = Demand::of_items(&ctx.txn.view(), items)?;
    demand.reserve(ctx.txn)?;
    out.array(items.len());
    for item in items {
        match add_item(ctx.txn, item) {
            Ok(time) => out.integer(time as i64),
            Err(CommandError::Reply(text)) => out.error_bytes(&text),
            Err(error) => return Err(error),
        }
    }
    // As in Redis, also for the samples that were refused.
    for [key, ..] in items {
        ctx.txn.notify("ts.add", key);
    }
    Ok(())
}

fn add_item(txn: &mut Txn<'_>, [key, time, value]: &[&[u8]; 3]) -> CommandResult<u64> {
    let sample = parse_sample(time, value, txn.unix_now_ms())?;
    let addition = Addition {
        sample,
        policy: None,
        is_increment: false,
    };
    let Outcome::Done(time) = addition.attempt(txn, key, true)? else {
        return Err(NO_SERIES);
    };
    Ok(time)
}

/// Whether IGNORE drops a sample under the policy LAST.
pub(crate) fn is_ignored(header: &Header, sample: Sample) -> bool {
    header.last().is_some_and(|last| {
        let after_ms = sample.time.checked_sub(last.time);
        after_ms.is_some_and(|it| it <= header.ignore_ms)
            && (sample.value - last.value).abs() <= header.ignore_value
    })
}

struct Addition {
    sample: Sample,
    /// Overrides that of the series.
    policy: Option<Policy>,
    /// The value is added to the last one.
    is_increment: bool,
}

enum Outcome {
    /// With the time for the reply.
    Done(u64),
    NoKey,
    WrongType,
    /// It has a [`Demand`].
    NeedsBudget,
}

impl Addition {
    /// Adds to the series that a command names, which it may create. Returns `None` for a key of another type.
    fn run(&self, ctx: &mut WriteContext<'_, '_>, args: &[&[u8]]) -> CommandResult<Option<u64>> {
        let (key, mut has_budget) = (args[1], false);
        loop {
            match self.attempt(ctx.txn, key, has_budget)? {
                Outcome::Done(time) => return Ok(Some(time)),
                Outcome::WrongType => return Ok(None),
                Outcome::NoKey => create::series(ctx, key, Options::parse(args)?, true)?,
                Outcome::NeedsBudget => {
                    let demand = Demand::of_sample(&ctx.txn.view(), key, self.sample.time)?;
                    demand.reserve(ctx.txn)?;
                }
            }
            has_budget = true;
        }
    }

    fn attempt(&self, txn: &mut Txn<'_>, key: &[u8], has_budget: bool) -> CommandResult<Outcome> {
        let (mut changes, default) = (Changes::new(), Policy::of_entry(txn));
        let outcome = txn.edit_pages(key, KIND, |pages| {
            if !pages.exists() {
                return Ok(Outcome::NoKey);
            }
            let mut series = SeriesMut::new(pages);
            match has_budget || Demand::is_none(&series.read(), self.sample.time) {
                true => self
                    .apply(&mut series, default, &mut changes)
                    .map(Outcome::Done),
                false => Ok(Outcome::NeedsBudget),
            }
        })?;
        if !changes.is_empty() {
            links::deliver(txn, key, changes)?;
        }
        outcome.unwrap_or(Ok(Outcome::WrongType))
    }

    fn apply(
        &self,
        series: &mut SeriesMut<'_, '_>,
        default: Policy,
        changes: &mut Changes,
    ) -> CommandResult<u64> {
        let (mut sample, header) = (self.sample, &series.header);
        let last = header.tail.last();
        if self.is_increment {
            if sample.time < last.time {
                return Err(CommandError::of_text(
                    "TSDB: timestamp must be equal to or higher than the maximum existing timestamp",
                ));
            }
            check(!last.value.is_nan(), "cannot increment/decrement NaN value")?;
            sample = Sample::new(sample.time, last.value + sample.value);
        }
        check(
            sample.time >= header.oldest_ms(),
            "Timestamp is older than retention",
        )?;
        let policy = self.policy.or(header.policy).unwrap_or(default);
        if policy == Policy::Last && is_ignored(header, sample) {
            return Ok(last.time);
        }
        let is_late = header.count > 0 && sample.time <= last.time;
        check(
            series.put(sample, &|old| policy.merge(old, sample.value))?,
            "Error at upsert, update is not supported when DUPLICATE_POLICY is set to BLOCK mode, or either current or new value is NaN \
             and DUPLICATE_POLICY is MAX/MIN/SUM",
        )?;
        *changes = links::run_rules(series, &|rule, source| {
            Ok(Vec::from_iter(match is_late {
                true => rule.recompute(source, sample.time)?,
                false => rule.appended(sample),
            }))
        })?;
        Ok(sample.time)
    }
}
