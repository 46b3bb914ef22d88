//! INCREX: an increment within bounds, together with an expiry.

use keyspace::dataset::{Expiry, Object};
use resp::Writer;

use super::super::args::Args;
use super::super::context::WriteContext;
use super::super::error::{CommandError, CommandResult};
use super::super::expiry::{Unit, absolute_ms};
use super::super::long_double::{LongDouble, Parsed};
use super::super::number::parse_i64;
use super::super::reply::write_float;
use super::number_text;

enum Increment {
    Integer(i64),
    Float(LongDouble),
}

/// The options. Each may be given once.
#[derive(Default)]
struct Options<'a> {
    increment: Option<Increment>,
    /// The increment decides whether the bounds are integers, and it may follow them.
    lower: Option<&'a [u8]>,
    upper: Option<&'a [u8]>,
    saturates: bool,
    expire: Option<(&'a [u8], Unit)>,
    persists: bool,
    /// ENX: a key that has an expiry keeps it.
    keeps_expiry: bool,
}

impl<'a> Options<'a> {
    fn parse(args: &mut Args<'a>) -> CommandResult<Self> {
        let mut options = Self::default();
        while !args.is_empty() {
            let has_expiry = options.expire.is_some() || options.persists;
            if options.increment.is_none() && args.flag("BYINT") {
                options.increment = Some(Increment::Integer(integer(args.bytes()?, "Increment")?));
            } else if options.increment.is_none() && args.flag("BYFLOAT") {
                let increment = finite(float(args.bytes()?, "Increment")?, "BYFLOAT increment")?;
                options.increment = Some(Increment::Float(increment));
            } else if options.lower.is_none() && args.flag("LBOUND") {
                options.lower = Some(args.bytes()?);
            } else if options.upper.is_none() && args.flag("UBOUND") {
                options.upper = Some(args.bytes()?);
            } else if !options.saturates && args.flag("SATURATE") {
                options.saturates = true;
            } else if !options.keeps_expiry && !options.persists && args.flag("ENX") {
                options.keeps_expiry = true;
            } else if !options.keeps_expiry && !has_expiry && args.flag("PERSIST") {
                options.persists = true;
            } else if let Some(unit) = Unit::take(args).filter(|_| !has_expiry) {
                options.expire = Some((args.bytes()?, unit));
            } else {
                return Err(CommandError::SYNTAX);
            }
        }
        Ok(options)
    }

    /// The given bounds, or else the limits of the type.
    fn bounds<N: PartialOrd>(
        &self,
        (least, greatest): (N, N),
        parse: impl Fn(&[u8], &str) -> CommandResult<N>,
    ) -> CommandResult<Bounds<N>> {
        let lower = self.lower.map_or(Ok(least), |it| parse(it, "LBOUND"))?;
        let upper = self.upper.map_or(Ok(greatest), |it| parse(it, "UBOUND"))?;
        if lower > upper {
            return Err(CommandError::reply(
                "ERR LBOUND can't be greater than UBOUND",
            ));
        }
        Ok(Bounds {
            lower,
            upper,
            saturates: self.saturates,
        })
    }

    /// The change of the expiry, unless ENX keeps the old one.
    fn expiry(&self, now_ms: u64) -> CommandResult<Expiry> {
        match self.expire {
            Some((time, unit)) => {
                let time = parse_i64(time).ok_or(CommandError::NOT_INTEGER)?;
                Ok(Expiry::AtMs(absolute_ms(time, unit, now_ms, "increx")?))
            }
            None if self.keeps_expiry => {
                Err(CommandError::reply("ERR ENX flag requires an expiration"))
            }
            None if self.persists => Ok(Expiry::Clear),
            None => Ok(Expiry::Keep),
        }
    }
}

fn integer(text: &[u8], what: &str) -> CommandResult<i64> {
    let wrong = || CommandError::reply(format!("ERR {what} is not an integer or out of range"));
    parse_i64(text).ok_or_else(wrong)
}

fn float(text: &[u8], what: &str) -> CommandResult<Parsed> {
    let wrong = || CommandError::reply(format!("ERR {what} is not a valid float"));
    LongDouble::parse(text).ok_or_else(wrong)
}

fn finite(number: Parsed, what: &str) -> CommandResult<LongDouble> {
    match number {
        Parsed::Finite(number) => Ok(number),
        _ => Err(CommandError::reply(format!(
            "ERR {what} cannot be Infinity"
        ))),
    }
}

struct Bounds<N> {
    lower: N,
    upper: N,
    saturates: bool,
}

impl<N: PartialOrd> Bounds<N> {
    /// The new value for a sum; `None` if the key stays as it is. An `Err` is a sum that overflowed, and so lies beyond any bound. It holds
    /// true if the sum lies above.
    fn apply_bounds(self, sum: Result<N, bool>) -> Option<N> {
        let is_above = match sum {
            Ok(sum) if self.lower <= sum && sum <= self.upper => return Some(sum),
            Ok(sum) => sum > self.upper,
            Err(is_above) => is_above,
        };
        let bound = if is_above { self.upper } else { self.lower };
        self.saturates.then_some(bound)
    }
}

/// An increment with bounds of its type.
enum Step {
    Integer(i64, Bounds<i64>),
    Float(LongDouble, Bounds<Parsed>),
}

/// A value to store.
enum Sum {
    Integer(i64),
    Float(String),
}

impl Step {
    fn of(options: &Options<'_>) -> CommandResult<Self> {
        let by = match &options.increment {
            None => 1,
            Some(Increment::Integer(by)) => *by,
            Some(Increment::Float(by)) => {
                let (least, greatest) = LongDouble::limits();
                let limits = (Parsed::Finite(least), Parsed::Finite(greatest));
                return Ok(Self::Float(by.clone(), options.bounds(limits, float)?));
            }
        };
        let bounds = options.bounds((i64::MIN, i64::MAX), integer)?;
        Ok(Self::Integer(by, bounds))
    }

    /// Replies with the new value and the applied increment. Returns the new value; `None` if the key stays as it is.
    fn answer(self, old: &[u8], out: &mut Writer<'_>) -> CommandResult<Option<Sum>> {
        match self {
            Self::Integer(by, bounds) => {
                let old = integer(old, "value")?;
                let sum = bounds.apply_bounds(old.checked_add(by).ok_or(by > 0));
                let new = sum.unwrap_or(old);
                let overflow = CommandError::reply("ERR applied increment would overflow");
                let applied = new.checked_sub(old).ok_or(overflow)?;
                out.array(2);
                out.integer(new);
                out.integer(applied);
                Ok(sum.map(Sum::Integer))
            }
            Self::Float(by, bounds) => {
                let old = finite(float(old, "value")?, "value")?;
                let sum = old.add(&by).map(Parsed::Finite);
                let sum = bounds.apply_bounds(sum.ok_or(by > LongDouble::zero()));
                let infinite = || CommandError::reply("ERR applied increment would be Infinity");
                let new = match &sum {
                    None => &old,
                    Some(Parsed::Finite(sum)) => sum,
                    Some(_) => return Err(infinite()),
                };
                let (text, applied) = (new.to_string(), new.subtract(&old).ok_or_else(infinite)?);
                out.array(2);
                write_float(&text, out);
                write_float(&applied.to_string(), out);
                Ok(sum.map(|_| Sum::Float(text)))
            }
        }
    }
}

/// INCREX key [BYINT increment | BYFLOAT increment] [LBOUND lower] [UBOUND upper] \[SATURATE\]
/// [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST] \[ENX\]
pub(super) fn increx(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    let options = Options::parse(args)?;
    let step = Step::of(&options)?;
    let expiry = options.expiry(ctx.txn.now_ms())?;
    let old = ctx.txn.lookup(key)?;
    let expires = old.as_ref().and_then(Object::expire_at_ms).is_some();
    let text = old.as_ref().map_or(Ok(&b"0"[..]), number_text)?;
    let Some(sum) = step.answer(text, out)? else {
        return Ok(());
    };
    drop(old);
    let (expiry, expiry_event) = match expiry {
        Expiry::AtMs(_) if options.keeps_expiry && expires => (Expiry::Keep, None),
        Expiry::AtMs(at_ms) if at_ms <= ctx.txn.expiry_ms() => {
            ctx.delete(key)?;
            return Ok(());
        }
        Expiry::AtMs(_) => (expiry, Some("expire")),
        Expiry::Clear if expires => (expiry, Some("persist")),
        _ => (expiry, None),
    };
    match sum {
        Sum::Integer(sum) => {
            ctx.txn.set_int(key, sum, expiry)?;
            ctx.txn.notify("incrby", key);
        }
        Sum::Float(sum) => {
            ctx.txn.set_text(key, sum.as_bytes(), expiry)?;
            ctx.txn.notify("incrbyfloat", key);
        }
    }
    if let Some(event) = expiry_event {
        ctx.txn.notify(event, key);
    }
    Ok(())
}
