//! Writes that change nothing: adding an existing member, removing from a missing key, SET NX on a lock that is held.
//!
//! Such a write does not need the log. The leader answers it from memory under its lease, at the cost of a read. A row names a probe
//! ([`super::spec::Command::probe`]), which runs first. The probe replies only when it is certain that nothing would change. It leaves all
//! doubtful cases, including errors, to the write itself.

use keyspace::dataset::{Digest, Object};
use keyspace::types::{Item, Kind};
use resp::Writer;

use super::context::ReadContext;
use super::number::parse_f64;

/// The reply of a write that changes nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unchanged {
    /// A number, nearly always 0.
    Integer(i64),
    /// Null.
    Null,
    /// An array without elements.
    EmptyArray,
    /// False, which is 0 in RESP2.
    False,
    /// The digest of a script.
    Digest(Digest),
}

impl Unchanged {
    /// Writes it as the reply.
    pub fn write(self, out: &mut Writer<'_>) {
        match self {
            Self::Integer(number) => out.integer(number),
            Self::Null => out.null(),
            Self::EmptyArray => out.array(0),
            Self::False => out.boolean(false),
            Self::Digest(digest) => out.bulk(hex::encode(digest).as_bytes()),
        }
    }
}

/// Checks whether a write would change anything.
#[derive(Clone, Copy, Debug)]
pub struct Probe {
    /// A request with fewer arguments, the name included, is not probed.
    least_args: usize,
    /// Nor is a request that lacks this option after its key and value.
    option: Option<&'static str>,
    /// The check, for all other requests.
    pub ask: ProbeFn,
}

impl Probe {
    /// A probe for requests with at least `least_args` arguments, the name included.
    pub const fn new(least_args: usize, ask: ProbeFn) -> Self {
        Self {
            least_args,
            option: None,
            ask,
        }
    }

    /// Whether a request with these arguments is probed.
    #[inline]
    pub fn is_for(&self, args: &[&[u8]]) -> bool {
        let has = |option: &str| {
            let mut options = args.iter().skip(3);
            options.any(|arg| arg.eq_ignore_ascii_case(option.as_bytes()))
        };
        args.len() >= self.least_args && self.option.is_none_or(has)
    }
}

/// LPOP key, RPOP key, SPOP key, GETDEL key: the key does not exist.
pub const NOTHING_TO_TAKE: Probe =
    Probe::new(2, |ctx, args| if_missing(ctx, args, 2, Unchanged::Null));
/// ZPOPMIN key, ZPOPMAX key: the key does not exist.
pub const NOTHING_TO_TAKE_OF_MANY: Probe = Probe::new(2, |ctx, args| {
    if_missing(ctx, args, 2, Unchanged::EmptyArray)
});
/// LPUSHX, RPUSHX key element: the key does not exist.
pub const NOTHING_TO_ADD_TO: Probe = Probe::new(3, |ctx, args| {
    if_missing(ctx, args, 3, Unchanged::Integer(0))
});
/// DEL, UNLINK: none of the keys exists.
pub const NO_KEYS: Probe = Probe::new(2, no_keys);
/// SETNX key value, MSETNX key value [key value ...]: one of the keys exists.
pub const KEY_IS_THERE: Probe = Probe::new(3, key_is_there);
/// SET key value NX, alone or with EX or PX and a positive number: the key exists.
pub const LOCK_IS_HELD: Probe = Probe {
    option: Some("NX"),
    ..Probe::new(4, lock_is_held)
};
/// SADD key member [member ...]: all members exist.
pub const ALL_MEMBERS: Probe = Probe::new(3, |ctx, args| members(ctx, args, true));
/// SREM key member [member ...]: none of the members exists.
pub const NO_MEMBERS: Probe = Probe::new(3, |ctx, args| members(ctx, args, false));
/// ZADD key score member [score member ...]: all members exist with these scores.
pub const ALL_SCORES: Probe = Probe::new(4, all_scores);
/// ZREM key member [member ...]: none of the members exists.
pub const NO_RANKED: Probe = Probe::new(3, no_ranked);
/// HDEL key field [field ...]: none of the fields exists.
pub const NO_FIELDS: Probe = Probe::new(3, no_fields);
/// HSETNX key field value: the field exists.
pub const FIELD_IS_THERE: Probe = Probe::new(4, field_is_there);

/// Returns the reply if a command with these arguments, the name first, certainly changes nothing. Otherwise returns `None`.
pub type ProbeFn = fn(&ReadContext<'_>, &[&[u8]]) -> storage::Result<Option<Unchanged>>;

/// Returns the reply if the command has exactly `argc` arguments and its key does not exist.
fn if_missing(
    ctx: &ReadContext<'_>,
    args: &[&[u8]],
    argc: usize,
    answer: Unchanged,
) -> storage::Result<Option<Unchanged>> {
    match args {
        [_, key, ..] if args.len() == argc => Ok((!ctx.view.exists(key)?).then_some(answer)),
        _ => Ok(None),
    }
}

fn no_keys(ctx: &ReadContext<'_>, args: &[&[u8]]) -> storage::Result<Option<Unchanged>> {
    for key in args.iter().skip(1) {
        if ctx.view.exists(key)? {
            return Ok(None);
        }
    }
    Ok(Some(Unchanged::Integer(0)))
}

fn key_is_there(ctx: &ReadContext<'_>, args: &[&[u8]]) -> storage::Result<Option<Unchanged>> {
    let (pairs, []) = args[1..].as_chunks() else {
        return Ok(None);
    };
    for [key, _] in pairs {
        if ctx.view.exists(key)? {
            return Ok(Some(Unchanged::Integer(0)));
        }
    }
    Ok(None)
}

fn lock_is_held(ctx: &ReadContext<'_>, args: &[&[u8]]) -> storage::Result<Option<Unchanged>> {
    let is = |arg: &[u8], word: &str| arg.eq_ignore_ascii_case(word.as_bytes());
    let time = |unit: &[u8], number: &[u8]| {
        // A time with at most 12 digits cannot overflow, whatever the clock says.
        let digits = number.len() <= 12 && number.iter().all(u8::is_ascii_digit);
        (is(unit, "EX") || is(unit, "PX")) && digits && matches!(number, [b'1'..=b'9', ..])
    };
    let key = match *args {
        [_, key, _, nx] if is(nx, "NX") => key,
        [_, key, _, nx, unit, number] | [_, key, _, unit, number, nx]
            if is(nx, "NX") && time(unit, number) =>
        {
            key
        }
        _ => return Ok(None),
    };
    Ok(ctx.view.exists(key)?.then_some(Unchanged::Null))
}

fn members(
    ctx: &ReadContext<'_>,
    args: &[&[u8]],
    there: bool,
) -> storage::Result<Option<Unchanged>> {
    let [_, key, members @ ..] = args else {
        return Ok(None);
    };
    let object = ctx.view.lookup(key)?;
    let Some(object) = &object else {
        return Ok((!there).then_some(Unchanged::Integer(0)));
    };
    let Some(set) = object.set() else {
        return Ok(None);
    };
    let hash = |member: &[u8]| ctx.view.element_hash(member);
    let same = members
        .iter()
        .all(|member| set.contains(member, hash) == there);
    Ok(same.then_some(Unchanged::Integer(0)))
}

fn all_scores(ctx: &ReadContext<'_>, args: &[&[u8]]) -> storage::Result<Option<Unchanged>> {
    let [_, key, pairs @ ..] = args else {
        return Ok(None);
    };
    let (pairs, rest) = pairs.as_chunks::<2>();
    let object = ctx.view.lookup(key)?;
    let Some(set) = object.as_ref().and_then(Object::zset) else {
        return Ok(None);
    };
    // More pairs than members means repeats. That many pairs may still convert a flat sorted set to the large form.
    if !rest.is_empty() || pairs.len() > set.len() {
        return Ok(None);
    }
    let hash = |member: &[u8]| ctx.view.element_hash(member);
    let same = pairs.iter().all(|[score, member]| {
        let score = parse_f64(score);
        score.is_some() && set.score(member, hash) == score
    });
    Ok(same.then_some(Unchanged::Integer(0)))
}

fn no_ranked(ctx: &ReadContext<'_>, args: &[&[u8]]) -> storage::Result<Option<Unchanged>> {
    let [_, key, members @ ..] = args else {
        return Ok(None);
    };
    let object = ctx.view.lookup(key)?;
    let Some(object) = &object else {
        return Ok(Some(Unchanged::Integer(0)));
    };
    let hash = |member: &[u8]| ctx.view.element_hash(member);
    let none = object.zset().is_some_and(|set| {
        let mut members = members.iter();
        members.all(|member| set.score(member, hash).is_none())
    });
    Ok(none.then_some(Unchanged::Integer(0)))
}

fn no_fields(ctx: &ReadContext<'_>, args: &[&[u8]]) -> storage::Result<Option<Unchanged>> {
    let [_, key, fields @ ..] = args else {
        return Ok(None);
    };
    let found = |field: &[u8]| field_exists(ctx, key, field);
    for field in fields {
        if found(field)? != Some(false) {
            return Ok(None);
        }
    }
    Ok(Some(Unchanged::Integer(0)))
}

fn field_is_there(ctx: &ReadContext<'_>, args: &[&[u8]]) -> storage::Result<Option<Unchanged>> {
    match args {
        [_, key, field, _] => {
            let there = field_exists(ctx, key, field)? == Some(true);
            Ok(there.then_some(Unchanged::Integer(0)))
        }
        _ => Ok(None),
    }
}

/// Whether a hash has a field. `None` if the key holds another type.
fn field_exists(ctx: &ReadContext<'_>, key: &[u8], field: &[u8]) -> storage::Result<Option<bool>> {
    let object = ctx.view.lookup(key)?;
    let Some(object) = &object else {
        return Ok(Some(false));
    };
    if object.kind() != Kind::Hash {
        return Ok(None);
    }
    let hash = |field: &[u8]| ctx.view.element_hash(field);
    let found: Option<Item<'_>> = object.hash().and_then(|fields| fields.get(field, hash));
    Ok(Some(found.is_some()))
}
