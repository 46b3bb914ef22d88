//! The options of the commands that change the expiries of elements. From [`REDIS_8`] on they may also follow the elements.

use keyspace::types::Kind;
use storage::level::{Level, REDIS_8};

use super::expire::parse_expiry;
use super::{FIELDS, Family, MEMBERS};
use crate::args::Args;
use crate::error::{CommandError, CommandResult};
use crate::expiry::{Conditions, Unit};
use crate::number::{parse_count, parse_i64};
use crate::traits::UnixTime;

/// Where HGETEX, HSETEX and SADDEX have a Unix time.
pub(crate) const TIME_OF_GET: UnixTime = UnixTime::Among(|args, at| HGETEX.data_len(args, at));
pub(crate) const TIME_OF_SET: UnixTime = UnixTime::Among(|args, at| HSETEX.data_len(args, at));
pub(crate) const TIME_OF_ADD: UnixTime = UnixTime::Among(|args, at| SADDEX.data_len(args, at));

/// Redis has three errors for a number of elements that is not positive.
const COUNT_OF_EXPIRE: &str = "ERR Parameter `{count}` should be greater than 0";
const COUNT_OF_LAST: &str = "ERR Number of {noun}s must be a positive integer";
const COUNT_AMONG_OPTIONS: &str = "ERR invalid number of {noun}s";

/// Takes `FIELDS numfields field...` or `MEMBERS nummembers member...`, which nothing may follow.
pub(crate) fn last_names<'a>(
    family: &Family,
    args: &mut Args<'a>,
) -> CommandResult<&'a [&'a [u8]]> {
    rest_as_names(family, args, COUNT_OF_LAST)
}

fn rest_as_names<'a>(
    family: &Family,
    args: &mut Args<'a>,
    wrong_number: &str,
) -> CommandResult<&'a [&'a [u8]]> {
    if !args.flag(family.keyword) {
        return Err(family
            .error("ERR Mandatory argument {keyword} is missing or not at the right position"));
    }
    let number = parse_i64(args.bytes()?).filter(|number| *number > 0);
    let number = number.ok_or_else(|| family.error(wrong_number))?;
    match args.rest() {
        names if usize::try_from(number) == Ok(names.len()) => Ok(names),
        _ => Err(family.error("ERR The `num{noun}s` parameter must match the number of arguments")),
    }
}

/// Takes all arguments, and returns those of the elements. `list` takes the ones after the keyword. `option` takes an option if one is next.
fn take_all<'a>(
    family: &Family,
    args: &mut Args<'a>,
    list: impl Fn(&mut Args<'a>) -> CommandResult<&'a [&'a [u8]]>,
    mut option: impl FnMut(&mut Args<'a>) -> CommandResult<bool>,
) -> CommandResult<&'a [&'a [u8]]> {
    let mut fields = None;
    while let Some(arg) = args.peek() {
        if args.flag(family.keyword) {
            if fields.is_some() {
                return Err(family.error("ERR {keyword} keyword specified multiple times"));
            }
            fields = Some(list(args)?);
        } else if !option(args)? {
            return Err(CommandError::quoting([b"ERR unknown argument: ", arg]));
        }
    }
    fields.ok_or_else(|| family.error("ERR missing {keyword} argument"))
}

/// Takes the number of elements, and `step` arguments for each.
fn counted<'a>(
    family: &Family,
    args: &mut Args<'a>,
    step: usize,
    wrong_number: &str,
) -> CommandResult<&'a [&'a [u8]]> {
    let count = parse_count(args.bytes()?).ok_or_else(|| family.error(wrong_number))?;
    let elements = args.several(step * count);
    elements.map_err(|_| CommandError::TOO_FEW_FIELDS)
}

/// Takes the arguments of HEXPIRE or SEXPIRE after the time. Returns the conditions and the elements.
pub(super) fn of_expire<'a>(
    family: &Family,
    args: &mut Args<'a>,
    level: Level,
) -> CommandResult<(Conditions, &'a [&'a [u8]])> {
    let mut given = Conditions::default();
    if level < REDIS_8 {
        given.take(args);
        return Ok((given, rest_as_names(family, args, COUNT_OF_EXPIRE)?));
    }
    let list = |args: &mut Args<'a>| match args.remaining() {
        ..2 => {
            Err(family.error("ERR {keyword} requires at least num{noun}s and one {noun} argument"))
        }
        _ => counted(family, args, 1, COUNT_OF_EXPIRE),
    };
    let names = take_all(family, args, list, |args| Ok(given.take(args)))?;
    // For a hash, XX may go with GT or LT, as in Valkey and in EXPIRE.
    match given.check().is_err() || (family.kind == Kind::Set && given.are_several()) {
        true => Err(CommandError::MULTIPLE_CONDITIONS),
        false => Ok((given, names)),
    }
}

/// How HGETEX, HSETEX and SADDEX change an element's expiry.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Expiry {
    /// HGETEX leaves it; the others clear it.
    #[default]
    Default,
    Keep,
    Clear,
    AtMs(u64),
}

/// The differences between the syntax of HGETEX, HSETEX and SADDEX.
struct Grammar {
    family: &'static Family,
    name: &'static str,
    /// The expiry option that takes no time, and its meaning.
    word: (&'static str, Expiry),
    /// The number of arguments for each field.
    step: usize,
}

const HGETEX: Grammar = Grammar {
    family: &FIELDS,
    name: "hgetex",
    word: ("PERSIST", Expiry::Clear),
    step: 1,
};
const HSETEX: Grammar = Grammar {
    family: &FIELDS,
    name: "hsetex",
    word: ("KEEPTTL", Expiry::Keep),
    step: 2,
};
const SADDEX: Grammar = Grammar {
    family: &MEMBERS,
    name: "saddex",
    step: 1,
    ..HSETEX
};

impl Grammar {
    /// Counts the arguments from `at` on that are not options: the key, or the keyword and its list.
    fn data_len(&self, args: &[&[u8]], at: usize) -> usize {
        if at == 1 || !args[at].eq_ignore_ascii_case(self.family.keyword.as_bytes()) {
            return usize::from(at == 1);
        }
        let count = args.get(at + 1).and_then(|count| parse_count(count));
        count.map_or(args.len(), |count| 2 + self.step * count)
    }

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

    /// Takes the arguments after the keyword.
    fn list<'a>(&self, args: &mut Args<'a>) -> CommandResult<&'a [&'a [u8]]> {
        if args.is_empty() {
            return Err(CommandError::arity(self.name));
        }
        counted(self.family, args, self.step, COUNT_AMONG_OPTIONS)
    }
}

/// Takes the arguments of HGETEX after its key. Returns the change of the expiry, and the fields.
pub(crate) fn of_get<'a>(
    args: &mut Args<'a>,
    now_ms: u64,
    level: Level,
) -> CommandResult<(Expiry, &'a [&'a [u8]])> {
    let mut expiry = Expiry::Default;
    let mut option = |args: &mut Args<'a>| HGETEX.take_expiry(args, &mut expiry, now_ms);
    let fields = if level < REDIS_8 {
        option(args)?;
        last_names(&FIELDS, args)?
    } else {
        take_all(&FIELDS, args, |args| HGETEX.list(args), option)?
    };
    Ok((expiry, fields))
}

/// The parsed arguments of HSETEX.
#[derive(Default)]
pub(crate) struct SetOptions<'a> {
    /// XX or NX: whether the key must exist, or must not.
    pub(crate) key_exists: Option<bool>,
    /// FXX or FNX: whether each field must exist, or must not.
    pub(crate) fields_exist: Option<bool>,
    pub(crate) expiry: Expiry,
    pub(crate) pairs: &'a [[&'a [u8]; 2]],
}

impl<'a> SetOptions<'a> {
    /// Takes the arguments after the key.
    pub(crate) fn parse(args: &mut Args<'a>, now_ms: u64, level: Level) -> CommandResult<Self> {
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
        options.pairs = take_all(&FIELDS, args, list, option)?.as_chunks().0;
        Ok(options)
    }
}

/// The parsed arguments of SADDEX.
#[derive(Default)]
pub(crate) struct AddOptions<'a> {
    /// MXX or MNX: whether each member must exist, or must not.
    pub(crate) members_exist: Option<bool>,
    pub(crate) expiry: Expiry,
    pub(crate) members: &'a [&'a [u8]],
}

impl<'a> AddOptions<'a> {
    /// Takes the arguments after the key.
    pub(crate) fn parse(args: &mut Args<'a>, now_ms: u64) -> CommandResult<Self> {
        let mut options = Self::default();
        let option = |args: &mut Args<'a>| {
            Ok(
                take_either(args, ["MXX", "MNX"], &mut options.members_exist)?
                    || SADDEX.take_expiry(args, &mut options.expiry, now_ms)?,
            )
        };
        options.members = take_all(&MEMBERS, args, |args| SADDEX.list(args), option)?;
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
        let count = parse_count(args.bytes()?).ok_or_else(|| FIELDS.error(COUNT_AMONG_OPTIONS))?;
        if args.remaining() == 2 * count {
            return Ok(args.rest());
        }
    }
    Err(CommandError::arity("hsetex"))
}
