//! The options of HEXPIRE and related commands, of HGETEX and of HSETEX. From [`REDIS_8`] on they may also follow the fields.

use storage::level::{Level, REDIS_8};

use super::super::args::Args;
use super::super::error::{CommandError, CommandResult};
use super::super::expiry::{Conditions, Unit};
use super::super::number::parse_count;
use super::super::traits::UnixTime;
use super::expire::{fields, parse_expiry};

/// Where HGETEX and HSETEX have a Unix time.
pub(super) const TIME_OF_GET: UnixTime = UnixTime::Among(data_len::<1>);
pub(super) const TIME_OF_SET: UnixTime = UnixTime::Among(data_len::<2>);

fn is_fields(arg: &[u8]) -> bool {
    arg.eq_ignore_ascii_case(b"FIELDS")
}

/// Counts the arguments from `at` on that are not options: the key, or FIELDS and its list. Each field takes `STEP` arguments.
fn data_len<const STEP: usize>(args: &[&[u8]], at: usize) -> usize {
    if at == 1 || !is_fields(args[at]) {
        return usize::from(at == 1);
    }
    let count = args.get(at + 1).and_then(|count| parse_count(count));
    count.map_or(args.len(), |count| 2 + STEP * count)
}

/// Takes all arguments, and returns the fields' arguments. `list` takes those after FIELDS. `option` takes an option if one is next.
fn take_all<'a>(
    args: &mut Args<'a>,
    list: impl Fn(&mut Args<'a>) -> CommandResult<&'a [&'a [u8]]>,
    mut option: impl FnMut(&mut Args<'a>) -> CommandResult<bool>,
) -> CommandResult<&'a [&'a [u8]]> {
    let mut fields = None;
    while let Some(arg) = args.peek() {
        if args.flag("FIELDS") {
            if fields.is_some() {
                return Err(CommandError::FIELDS_TWICE);
            }
            fields = Some(list(args)?);
        } else if !option(args)? {
            return Err(CommandError::quoting([b"ERR unknown argument: ", arg]));
        }
    }
    fields.ok_or(CommandError::NO_FIELDS)
}

/// Takes the number of fields, and `step` arguments for each.
fn counted<'a>(
    args: &mut Args<'a>,
    step: usize,
    wrong_number: CommandError,
) -> CommandResult<&'a [&'a [u8]]> {
    let count = parse_count(args.bytes()?).ok_or(wrong_number)?;
    let fields = args.several(step * count);
    fields.map_err(|_| CommandError::TOO_FEW_FIELDS)
}

/// Takes the arguments of HEXPIRE after its time. Returns the conditions and the fields.
pub(super) fn of_expire<'a>(
    args: &mut Args<'a>,
    level: Level,
) -> CommandResult<(Conditions, &'a [&'a [u8]])> {
    let mut given = Conditions::default();
    if level < REDIS_8 {
        given.take(args);
        return Ok((given, fields(args, CommandError::NUMFIELDS)?));
    }
    let list = |args: &mut Args<'a>| match args.remaining() {
        ..2 => Err(CommandError::EMPTY_FIELDS),
        _ => counted(args, 1, CommandError::NUMFIELDS),
    };
    let fields = take_all(args, list, |args| Ok(given.take(args)))?;
    // XX may go with GT or LT, as in Valkey and in EXPIRE.
    given
        .check()
        .map_err(|_| CommandError::MULTIPLE_CONDITIONS)?;
    Ok((given, fields))
}

/// How HGETEX and HSETEX change a field's expiry.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Expiry {
    /// HGETEX leaves it; HSETEX clears it.
    #[default]
    Default,
    Keep,
    Clear,
    AtMs(u64),
}

/// The differences between the syntax of HGETEX and HSETEX.
struct Grammar {
    name: &'static str,
    /// The expiry option that takes no time, and its meaning.
    word: (&'static str, Expiry),
    /// The number of arguments for each field.
    step: usize,
}

const HGETEX: Grammar = Grammar {
    name: "hgetex",
    word: ("PERSIST", Expiry::Clear),
    step: 1,
};
const HSETEX: Grammar = Grammar {
    name: "hsetex",
    word: ("KEEPTTL", Expiry::Keep),
    step: 2,
};

impl Grammar {
    /// Takes an option about expiry if it is next.
    fn take_expiry(
        &self,
        args: &mut Args<'_>,
        expiry: &mut Expiry,
        now_ms: u64,
    ) -> CommandResult<bool> {
        let ((word, meaning), unit) = (self.word, Unit::take(args));
        if unit.is_none() && !args.flag(word) {
            return Ok(false);
        }
        if *expiry != Expiry::Default {
            return Err(CommandError::reply(format!(
                "ERR Only one of EX, PX, EXAT, PXAT or {word} arguments can be specified"
            )));
        }
        *expiry = match unit {
            None => meaning,
            Some(unit) => {
                let time = args.bytes().map_err(|_| CommandError::NO_EXPIRE_TIME)?;
                Expiry::AtMs(parse_expiry(time, unit, now_ms, self.name)?)
            }
        };
        Ok(true)
    }

    /// Takes the arguments after FIELDS.
    fn list<'a>(&self, args: &mut Args<'a>) -> CommandResult<&'a [&'a [u8]]> {
        if args.is_empty() {
            return Err(CommandError::arity(self.name));
        }
        counted(args, self.step, CommandError::INVALID_FIELD_COUNT)
    }
}

/// Takes the arguments of HGETEX after its key. Returns the change of the expiry, and the fields.
pub(super) fn of_get<'a>(
    args: &mut Args<'a>,
    now_ms: u64,
    level: Level,
) -> CommandResult<(Expiry, &'a [&'a [u8]])> {
    let mut expiry = Expiry::Default;
    let mut option = |args: &mut Args<'a>| HGETEX.take_expiry(args, &mut expiry, now_ms);
    let fields = if level < REDIS_8 {
        option(args)?;
        fields(args, CommandError::NUMBER_OF_FIELDS)?
    } else {
        take_all(args, |args| HGETEX.list(args), option)?
    };
    Ok((expiry, fields))
}

/// The parsed arguments of HSETEX.
#[derive(Default)]
pub(super) struct SetOptions<'a> {
    /// XX or NX: whether the key must exist, or must not.
    pub(super) key_exists: Option<bool>,
    /// FXX or FNX: whether each field must exist, or must not.
    pub(super) fields_exist: Option<bool>,
    pub(super) expiry: Expiry,
    pub(super) pairs: &'a [[&'a [u8]; 2]],
}

impl<'a> SetOptions<'a> {
    /// Takes the arguments after the key.
    pub(super) fn parse(args: &mut Args<'a>, now_ms: u64, level: Level) -> CommandResult<Self> {
        let mut options = Self::default();
        let is_newer = level >= REDIS_8;
        let option = |args: &mut Args<'a>| {
            Ok(
                take_either(args, ["FXX", "FNX"], &mut options.fields_exist)?
                    || is_newer && take_either(args, ["XX", "NX"], &mut options.key_exists)?
                    || HSETEX.take_expiry(args, &mut options.expiry, now_ms)?,
            )
        };
        let list = |args: &mut Args<'a>| match is_newer {
            true => HSETEX.list(args),
            false => last_pairs(args),
        };
        options.pairs = take_all(args, list, option)?.as_chunks().0;
        Ok(options)
    }
}

/// Takes one of two words if it is next, and notes whether it is the first.
fn take_either(
    args: &mut Args<'_>,
    [first, second]: [&str; 2],
    taken: &mut Option<bool>,
) -> CommandResult<bool> {
    let is_first = args.flag(first);
    if !is_first && !args.flag(second) {
        return Ok(false);
    }
    match taken.replace(is_first) {
        None => Ok(true),
        Some(_) => Err(CommandError::reply(format!(
            "ERR Only one of {first} or {second} arguments can be specified"
        ))),
    }
}

/// Takes HSETEX's arguments after FIELDS, as before [`REDIS_8`]: nothing may follow the pairs.
fn last_pairs<'a>(args: &mut Args<'a>) -> CommandResult<&'a [&'a [u8]]> {
    if args.remaining() >= 3 {
        let count = parse_count(args.bytes()?).ok_or(CommandError::INVALID_FIELD_COUNT)?;
        if args.remaining() == 2 * count {
            return Ok(args.rest());
        }
    }
    Err(CommandError::arity("hsetex"))
}
