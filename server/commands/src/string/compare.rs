//! Comparing the string at a key with a value or a digest: DIGEST DELEX DELIFEQ, and the conditions of SET.

use keyspace::dataset::Object;
use keyspace::types::StringRef;
use resp::Writer;
use xxhash_rust::xxh3::{Xxh3Default, xxh3_64};

use super::super::args::{Args, is_one_of};
use super::super::context::{ReadContext, WriteContext};
use super::super::error::{CommandError, CommandResult};
use super::super::key_specs::{DELETE, KeyFlags, KeySpec, REMOVE};
use super::string;

/// The words of the conditions, in the order of [`Test`].
pub(super) const WORDS: [&str; 4] = ["IFEQ", "IFNE", "IFDEQ", "IFDNE"];

/// The digits of a digest.
const DIGEST_LEN: usize = 16;

/// DELEX reads its key only if it has a condition.
pub(super) const DELETED: KeySpec = DELETE.depending(key_flags);

fn key_flags(args: &[&[u8]]) -> KeyFlags {
    match args.get(2).is_some_and(|word| is_one_of(word, &WORDS)) {
        true => DELETE.flags,
        false => REMOVE.flags,
    }
}

/// Whether one of these options asks for a digest.
pub(crate) fn has_digest(options: &[&[u8]]) -> bool {
    options.iter().any(|word| is_one_of(word, &WORDS[2..]))
}

/// The comparison that a condition makes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Test {
    Equal,
    NotEqual,
    DigestEqual,
    DigestNotEqual,
}

impl Test {
    /// Takes one of [`WORDS`] if it is next.
    pub(super) fn take(args: &mut Args<'_>) -> Option<Self> {
        let tests = [
            Self::Equal,
            Self::NotEqual,
            Self::DigestEqual,
            Self::DigestNotEqual,
        ];
        let mut tests = WORDS.into_iter().zip(tests);
        tests.find(|(word, _)| args.flag(word)).map(|it| it.1)
    }

    /// Whether the object at a key passes. A missing key differs from everything; another type is refused.
    pub(super) fn holds(self, object: Option<&Object<'_>>, given: &[u8]) -> CommandResult<bool> {
        let is_equal = match (object.map(string).transpose()?, self) {
            (None, _) => false,
            (Some(value), Self::Equal | Self::NotEqual) => equals(value, given),
            (Some(_), _) if given.len() != DIGEST_LEN => return Err(CommandError::NOT_DIGEST),
            (Some(value), _) => given.eq_ignore_ascii_case(digest_of(value).as_bytes()),
        };
        Ok(is_equal == matches!(self, Self::Equal | Self::DigestEqual))
    }
}

fn equals(value: StringRef<'_>, mut given: &[u8]) -> bool {
    value.len() == given.len()
        && value.slices(0..value.len()).all(|slice| {
            let here;
            (here, given) = given.split_at(slice.len());
            here == slice
        })
}

/// XXH3 of 64 bits, in hexadecimal digits.
fn digest_of(value: StringRef<'_>) -> String {
    let hash = match value {
        StringRef::Flat(bytes) => xxh3_64(bytes),
        StringRef::Chunks(_) => {
            let mut hasher = Xxh3Default::new();
            let slices = value.slices(0..value.len());
            slices.for_each(|slice| hasher.update(slice));
            hasher.digest()
        }
    };
    format!("{hash:0DIGEST_LEN$x}")
}

/// DIGEST key
pub(super) fn digest(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let Some(object) = ctx.view.lookup(args.bytes()?)? else {
        out.null();
        return Ok(());
    };
    let value = string(&object)?;
    if !ctx.defers(object.all_work()) {
        out.bulk(digest_of(value).as_bytes());
    }
    Ok(())
}

/// DELEX key [IFEQ value | IFNE value | IFDEQ digest | IFDNE digest]
pub(super) fn delex(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    let is_allowed = match args.remaining() {
        0 => true,
        // As in Redis, the condition of a missing key is not even read.
        2 => match ctx.txn.lookup(key)? {
            None => false,
            Some(object) => {
                string(&object).map_err(|_| CommandError::CONDITION_NEEDS_STRING)?;
                let test = Test::take(args).ok_or(CommandError::INVALID_CONDITION)?;
                test.holds(Some(&object), args.bytes()?)?
            }
        },
        _ => return Err(CommandError::arity("delex")),
    };
    delete_if(is_allowed, ctx, key, out)
}

/// DELIFEQ key value
pub(super) fn delifeq(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, value) = (args.bytes()?, args.bytes()?);
    let is_allowed = Test::Equal.holds(ctx.txn.lookup(key)?.as_ref(), value)?;
    delete_if(is_allowed, ctx, key, out)
}

fn delete_if(
    is_allowed: bool,
    ctx: &mut WriteContext<'_, '_>,
    key: &[u8],
    out: &mut Writer<'_>,
) -> CommandResult {
    let is_deleted = is_allowed && ctx.delete(key)?;
    out.integer(is_deleted.into());
    Ok(())
}
