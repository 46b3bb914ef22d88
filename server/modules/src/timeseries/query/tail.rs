//! TS.READ: the samples of a series from a time on. With BLOCK, the client waits until there are enough of them.
//!
//! A blocked client's node sends the command in its *waiting form* ([`ReadCursor`]). That form has a fixed time instead of `+` or `$`, and
//! ends with a word that says whether the series existed. So whichever leader gets it next can tell that the series has been deleted.

use commands::args::Args;
use commands::budget::Budget;
use commands::context::ReadContext;
use commands::error::{CommandError, CommandResult};
use commands::key_specs::READ;
use commands::number::parse_i64;
use commands::positions::Keys;
use commands::waiting::{Blocking, ReadCursor, Ready, Want};
use keyspace::dataset::View;
use resp::Writer;

use super::options::Range;
use super::rows::Rows;
use super::{is_deferred, reply, reply_bytes};
use crate::timeseries::store::Series;
use crate::timeseries::words::{Words, arity};
use crate::timeseries::{KIND, MAX_TIME};
use crate::value::{self, Value};

/// The last word of the waiting form.
const EXISTED: &str = "_EXISTED";
const MISSING: &str = "_MISSING";

/// As in Redis, the errors of this command have no `ERR`.
const CANNOT_BLOCK: CommandError = CommandError::of_text(
    "TSDB: blocking TS.READ (with BLOCK) is not allowed inside MULTI, EVAL, or a deny-blocking context",
);

pub(in crate::timeseries) const BLOCKING: Blocking = Blocking {
    keys: Keys::of(&[READ]),
    timeout_ms: |args| {
        let request = Request::parse(args).ok()?;
        request.timeout_ms.filter(|_| request.existed.is_none())
    },
    wants: |_| Want::Samples,
    ready,
    put_back: None,
};

pub(in crate::timeseries) const CURSOR: ReadCursor = ReadCursor {
    position: "TS.GET",
    waiting_form,
    final_form,
};

/// The time of the first sample to read.
#[derive(Clone, Copy)]
enum Start {
    At(u64),
    /// `+`
    Newest,
    /// `$`
    AfterNewest,
}

struct Request {
    start: Start,
    /// `None` without BLOCK.
    timeout_ms: Option<u64>,
    min_count: u64,
    max_count: Option<u64>,
    /// In the waiting form: whether the series existed when the wait began.
    existed: Option<bool>,
}

impl Request {
    /// Parses a command, the name first.
    fn parse(args: &[&[u8]]) -> CommandResult<Self> {
        const WAITING_ARGS: [usize; 2] = [7, 9];
        let ends_with = |word: &str| {
            WAITING_ARGS.contains(&args.len()) && args[args.len() - 1] == word.as_bytes()
        };
        let existed = (ends_with(EXISTED) || ends_with(MISSING)).then(|| ends_with(EXISTED));
        let options = args.get(3..args.len() - usize::from(existed.is_some()));
        let options = Words(options.ok_or_else(|| arity(args))?);
        let (block, cap) = (options.after("BLOCK"), options.after("MAX_COUNT"));
        if options.0.len() != block.map_or(0, |_| 3) + cap.map_or(0, |_| 2) {
            return Err(arity(args));
        }
        let fail = CommandError::of_text;
        let (mut timeout_ms, mut min_count) = (None, 0);
        if let Some(block) = block {
            let wrong = fail("TSDB: BLOCK milliseconds must be a non-negative integer");
            timeout_ms = Some(block.int(1).and(block.time(0)).ok_or(wrong)?);
            let wrong = fail("TSDB: BLOCK min_count must be a positive integer");
            min_count = block.time(1).filter(|it| *it > 0).ok_or(wrong)?;
        }
        let positive = |cap: Words<'_>| {
            let wrong = fail("TSDB: MAX_COUNT must be a positive integer");
            cap.time(0).filter(|it| *it > 0).ok_or(wrong)
        };
        let max_count = cap.map(positive).transpose()?;
        if max_count.is_some_and(|most| most < min_count) {
            return Err(fail("TSDB: BLOCK min_count must be <= MAX_COUNT"));
        }
        let start = match args[2] {
            b"-" => Start::At(0),
            b"+" => Start::Newest,
            b"$" => Start::AfterNewest,
            _ => Start::At(Words(args).time(2).ok_or(fail("TSDB: invalid timestamp"))?),
        };
        Ok(Self {
            start,
            timeout_ms,
            min_count,
            max_count,
            existed,
        })
    }

    /// The first time to read, given that of the newest sample.
    fn first_ms(&self, newest_ms: Option<u64>) -> u64 {
        match self.start {
            Start::At(time) => time,
            Start::Newest => newest_ms.unwrap_or(0),
            Start::AfterNewest => newest_ms.map_or(0, |time| time + 1),
        }
    }

    fn range(&self, series: &Series<'_>) -> Range {
        let from = self.first_ms(series.header.last().map(|last| last.time));
        Range::onwards(from, self.max_count.map_or(usize::MAX, |it| it as usize))
    }

    /// Whether the command can reply without waiting. A deleted series ends a wait.
    fn is_ready(&self, value: Option<&Value<'_>>) -> storage::Result<bool> {
        let Some(value) = value else {
            return Ok(self.timeout_ms.is_none() || self.existed == Some(true));
        };
        let series = Series::new(value.pages());
        series.has_at_least(self.range(&series).from, self.min_count)
    }
}

/// TS.READ key timestamp [BLOCK milliseconds min_count] [MAX_COUNT max_count]
pub(in crate::timeseries) fn read(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let request = Request::parse(args.all())?;
    let value = value::lookup(&ctx.view, args.bytes()?, KIND)?;
    if !request.is_ready(value.as_ref())? {
        request.existed.ok_or(CANNOT_BLOCK)?;
        out.null_array();
        return Ok(());
    }
    let Some(value) = value else {
        out.array(0);
        return Ok(());
    };
    let series = Series::new(value.pages());
    let range = request.range(&series);
    if is_deferred(ctx, &range, &series)? {
        return Ok(());
    }
    let rows = Rows::new(series, &range, None)?;
    reply::rows(rows, range.count, Budget::of(&ctx.view), out)
}

fn ready(ctx: &ReadContext<'_>, _: Keys, args: &[&[u8]]) -> storage::Result<Ready> {
    let is_ready = || -> CommandResult<bool> {
        let (request, value) = (
            Request::parse(args)?,
            value::peek(&ctx.view, args[1], KIND)?,
        );
        Ok(request.is_ready(value.as_ref())?)
    };
    match is_ready() {
        Ok(false) => Ok(Ready::Nothing),
        // A value of another type ends the wait too, with its error.
        Ok(true) | Err(CommandError::Reply(_)) => Ok(Ready::Something),
        Err(CommandError::Storage(error)) => Err(error),
    }
}

/// `newest` is the reply to TS.GET: a sample, an empty array, or an error.
fn waiting_form(args: &[&[u8]], newest: &[u8]) -> Vec<Vec<u8>> {
    let mut form = Vec::from_iter(args.iter().map(|arg| arg.to_vec()));
    let time = newest.strip_prefix(b"*2\r\n:").and_then(|rest| {
        let digits = rest.split(|byte| *byte == b'\r').next()?;
        u64::try_from(parse_i64(digits)?).ok()
    });
    // No number stands for the time after the last possible one, so `$` stays.
    if let Ok(first_ms @ ..=MAX_TIME) = Request::parse(args).map(|it| it.first_ms(time)) {
        form[2] = first_ms.to_string().into_bytes();
    }
    let existed = newest.starts_with(b"*");
    form.push(if existed { EXISTED } else { MISSING }.into());
    form
}

/// The command without BLOCK.
fn final_form(waiting: &[&[u8]]) -> Vec<Vec<u8>> {
    let mut form = Vec::from_iter(waiting[..3].iter().map(|arg| arg.to_vec()));
    if let Some(count) = Request::parse(waiting).ok().and_then(|it| it.max_count) {
        form.extend(["MAX_COUNT".into(), count.to_string().into_bytes()]);
    }
    form
}

/// Measures the read of an existing series. 0 if there is none.
fn measure(
    view: &View<'_>,
    args: &[&[u8]],
    of: impl FnOnce(&Request, &Series<'_>) -> storage::Result<u64>,
) -> CommandResult<u64> {
    let (request, value) = (Request::parse(args)?, value::peek(view, args[1], KIND)?);
    Ok(value.map_or(Ok(0), |it| of(&request, &Series::new(it.pages())))?)
}

pub(in crate::timeseries) fn cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    measure(view, args, |request, series| {
        request.range(series).work(series, u32::MAX.into())
    })
}

/// About the most memory of the reply.
pub(in crate::timeseries) fn memory(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    measure(view, args, |request, series| {
        reply_bytes(view, &request.range(series), series)
    })
}
