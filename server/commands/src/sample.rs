//! Elements drawn at random: SRANDMEMBER, HRANDFIELD and ZRANDMEMBER.

use std::collections::HashSet;

use keyspace::dataset::Object;
use keyspace::types::{HashRef, Item, SetRef, SortedSetRef};
use resp::{Mark, Protocol, Writer};

use super::args::Args;
use super::budget::Budget;
use super::context::ReadContext;
use super::error::{CommandError, CommandResult};
use super::reply::{write_header, write_item};

/// To draw more than one in this many elements of a large collection, iterating over all of them is quicker than drawing until enough are
/// distinct.
const WALK_FROM_ONE_IN: usize = 3;

/// The longest reply that repeats data: drawn elements, or the matches of JSON paths. Redis goes on until its memory is used up
/// or its client is disconnected.
pub(crate) const MAX_REPLY_BYTES: usize = 512 << 20;

/// The size of an empty element in a reply.
const LEAST_ELEMENT_BYTES: usize = b"$0\r\n\r\n".len();

/// More elements than this exceed [`MAX_REPLY_BYTES`], even if all are empty.
const MAX_REPEATED: usize = MAX_REPLY_BYTES / LEAST_ELEMENT_BYTES;

/// The meaning of the `count` argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Draw {
    /// This many distinct elements, or all if there are fewer.
    Different(usize),
    /// This many elements, with repetition.
    Repeated(usize),
}

impl Draw {
    /// From a count: a negative one asks for elements with repetition.
    pub fn new(count: i64) -> CommandResult<Self> {
        let magnitude = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
        if count >= 0 {
            return Ok(Self::Different(magnitude));
        }
        if count == i64::MIN {
            return Err(CommandError::out_of_range(-i64::MAX, i64::MAX));
        }
        Ok(Self::Repeated(magnitude))
    }

    /// The work of drawing from `object`: see [`Object::work`].
    pub fn work(self, object: &Object<'_>) -> u64 {
        match self {
            Self::Different(count) => object.work(count),
            Self::Repeated(count) => object.work(count).max(count as u64),
        }
    }

    /// Refuses a [`Self::Repeated`] whose reply would exceed the budget.
    pub fn check(self, budget: Budget) -> CommandResult {
        match self {
            Self::Repeated(count) if count > MAX_REPEATED => Err(CommandError::REPLY_TOO_LONG),
            Self::Repeated(count) => budget.check(count * LEAST_ELEMENT_BYTES),
            Self::Different(_) => Ok(()),
        }
    }
}

/// A collection to draw from.
#[derive(Clone, Copy)]
pub(crate) enum Pool<'o> {
    Set(SetRef<'o>),
    Sorted(SortedSetRef<'o>),
    Hash(HashRef<'o>),
}

/// An element of a [`Pool`].
#[derive(Clone, Copy)]
enum Element<'o> {
    Member(Item<'o>),
    Scored((Item<'o>, f64)),
    Field((Item<'o>, Item<'o>)),
}

impl<'o> Pool<'o> {
    fn random(self, ctx: &ReadContext<'_>) -> Option<Element<'o>> {
        let random = &mut || ctx.random();
        match self {
            Self::Set(set) => set.random(random).map(Element::Member),
            Self::Sorted(set) => set.random(ctx.view.order(), random).map(Element::Scored),
            Self::Hash(hash) => hash.random(random).map(Element::Field),
        }
    }

    /// Writes an array of `count` distinct elements, or of all if there are fewer.
    fn write_different(
        self,
        ctx: &ReadContext<'_>,
        count: usize,
        with_values: bool,
        out: &mut Writer<'_>,
    ) {
        let (len, is_flat) = match self {
            Self::Set(set) => (set.len(), set.is_flat()),
            Self::Sorted(set) => (set.len(), set.is_flat()),
            Self::Hash(hash) => (hash.len(), hash.is_flat()),
        };
        let count = count.min(len);
        write_header(count, with_values, out);
        if count == 0 {
            return;
        }
        let mut write = |element: Element<'o>| element.write(with_values, out);
        if is_flat || is_walk(count, len) {
            let random = || ctx.random();
            return match self {
                Self::Set(set) => pick(set.iter().map(Element::Member), len, count, random, write),
                Self::Sorted(set) => {
                    let backwards = set.iter().rev().map(Element::Scored);
                    pick(backwards, len, count, random, write)
                }
                Self::Hash(hash) => {
                    pick(hash.iter().map(Element::Field), len, count, random, write)
                }
            };
        }
        let mut drawn: HashSet<Vec<u8>> = HashSet::with_capacity(count);
        while drawn.len() < count
            && let Some(element) = self.random(ctx)
        {
            if drawn.insert(element.name().to_vec()) {
                write(element);
            }
        }
    }
}

impl<'o> Element<'o> {
    fn name(self) -> Item<'o> {
        let (Self::Member(name) | Self::Scored((name, _)) | Self::Field((name, _))) = self;
        name
    }

    /// Writes it into an array of [`write_header`].
    fn write(self, with_value: bool, out: &mut Writer<'_>) {
        if with_value && out.protocol() == Protocol::Resp3 {
            out.array(2);
        }
        write_item(self.name(), out);
        match self {
            Self::Scored((_, score)) if with_value => out.double(score),
            Self::Field((_, value)) if with_value => write_item(value, out),
            _ => {}
        }
    }
}

/// Replies to `key [count [option]]`. The `option` asks for scores or values. `pool_of` returns `None` for another type.
pub(crate) fn answer(
    pool_of: for<'o> fn(&'o Object<'_>) -> Option<Pool<'o>>,
    option: Option<&str>,
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    if args.is_empty() {
        let object = ctx.view.lookup(key)?;
        let pool = object
            .as_ref()
            .map(|object| pool_of(object).ok_or(CommandError::WRONG_TYPE));
        match pool.transpose()?.and_then(|pool| pool.random(ctx)) {
            Some(element) => element.write(false, out),
            None => out.null(),
        }
        return Ok(());
    }
    let count = args.int()?;
    let draw = Draw::new(count)?;
    let with_values = option.is_some_and(|word| args.flag(word));
    args.finish()?;
    if with_values && count.unsigned_abs() > i64::MAX as u64 / 2 {
        return Err(CommandError::reply("ERR value is out of range"));
    }
    let Some(object) = ctx.view.lookup(key)? else {
        out.array(0);
        return Ok(());
    };
    let pool = pool_of(&object).ok_or(CommandError::WRONG_TYPE)?;
    draw.check(Budget::of(&ctx.view))?;
    if ctx.defers(draw.work(&object)) {
        return Ok(());
    }
    match draw {
        Draw::Different(count) => pool.write_different(ctx, count, with_values, out),
        Draw::Repeated(count) => {
            let start = out.mark();
            write_header(count, with_values, out);
            for element in (0..count).filter_map(|_| pool.random(ctx)) {
                element.write(with_values, out);
                check_reply(Budget::of(&ctx.view), out, start)?;
            }
        }
    }
    Ok(())
}

/// Refuses the command if its reply of repeated elements is already too long.
pub fn check_reply(budget: Budget, out: &Writer<'_>, start: Mark) -> CommandResult {
    if out.since(start).len() > MAX_REPLY_BYTES {
        return Err(CommandError::REPLY_TOO_LONG);
    }
    budget.check_reply(out, start)
}

/// True if `count` distinct elements out of `len` should be found by [`pick`] rather than drawn one by one.
pub fn is_walk(count: usize, len: usize) -> bool {
    count.saturating_mul(WALK_FROM_ONE_IN) > len
}

/// A uniformly distributed number below `end`.
pub fn below(random: u64, end: u64) -> u64 {
    ((u128::from(random) * u128::from(end)) >> 64) as u64
}

/// Calls `take` with `count` of the `len` items, in the items' order. Every choice is equally likely.
pub fn pick<T>(
    items: impl Iterator<Item = T>,
    len: usize,
    count: usize,
    mut random: impl FnMut() -> u64,
    mut take: impl FnMut(T),
) {
    let (mut left, mut wanted) = (len as u64, count as u64);
    for item in items {
        if wanted == 0 {
            return;
        }
        if below(random(), left) < wanted {
            take(item);
            wanted -= 1;
        }
        left = left.saturating_sub(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts() {
        assert_eq!(Draw::new(3).expect("a count"), Draw::Different(3));
        assert_eq!(Draw::new(-3).expect("a count"), Draw::Repeated(3));
        assert_eq!(
            Draw::new(i64::MIN).expect_err("too small").to_string(),
            "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807"
        );
        let any = Budget::new(usize::MAX);
        assert!(Draw::Repeated(MAX_REPEATED).check(any).is_ok());
        assert!(Draw::Repeated(MAX_REPEATED + 1).check(any).is_err());
        assert!(Draw::Different(usize::MAX).check(any).is_ok());
    }

    #[test]
    fn picks_are_uniform_and_have_the_exact_count() {
        let mut state = 7;
        let mut random = || storage::random::next(&mut state);
        let mut taken = [0; 10];
        for _ in 0..10_000 {
            let mut count = 0;
            pick(0..10, 10, 3, &mut random, |item: usize| {
                taken[item] += 1;
                count += 1;
            });
            assert_eq!(count, 3);
        }
        for count in taken {
            assert!((2800..3200).contains(&count), "{taken:?}");
        }
        let mut all = Vec::new();
        pick(0..5, 5, 5, &mut random, |item| all.push(item));
        assert_eq!(all, [0, 1, 2, 3, 4]);
    }
}
