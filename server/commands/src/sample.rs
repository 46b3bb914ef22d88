//! Elements drawn at random: SRANDMEMBER, HRANDFIELD, ZRANDMEMBER and SPOP.

use resp::{Mark, Writer};
use storage::dataset::Object;

use super::budget::Budget;
use super::error::{CommandError, CommandResult};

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
    fn picks_exactly_as_many_each_as_often() {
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
