//! Counts the work of a read as it goes. Two indexes do not tell how many elements lie between them.

use commands::budget::Budget;
use commands::context::ReadContext;
use commands::error::{CommandError, CommandResult};
use keyspace::dataset::View;

use super::layout::Array;
use super::leaf::Stored;
use super::peek;

/// The fuel that [`ReadContext::defers`] counts as one element.
const FUEL_OF_ELEMENT: usize = 16;
/// The fuel between two checks of the limits.
const FUEL_OF_ROUND: usize = 1024;

/// The fuel for visiting a leaf.
pub(super) const LEAF_FUEL: usize = 8;

/// The fuel for reading a value.
#[inline]
pub(super) fn value_fuel(stored: Stored<'_>) -> usize {
    if stored.is_long() {
        32 + stored.len() / 32
    } else {
        2
    }
}

/// The work of one command so far, in the fuel of [`commands::cost`].
pub(super) struct Meter<'m> {
    pub(super) budget: Budget,
    /// Set if the read can run again without the lock. A cold value has no read snapshot.
    ctx: Option<&'m ReadContext<'m>>,
    fuel: usize,
    checked_up_to: usize,
}

impl<'m> Meter<'m> {
    pub(super) fn new(ctx: &'m ReadContext<'m>, array: &Array<'_>) -> Self {
        Self {
            ctx: (!array.pages.is_cold()).then_some(ctx),
            ..Self::of(&ctx.view)
        }
    }

    fn of(view: &View<'_>) -> Self {
        Self {
            budget: Budget::of(view),
            ctx: None,
            fuel: 0,
            checked_up_to: 0,
        }
    }

    /// Pays for work before it is done. Returns false if the read must stop, to run again without the lock.
    #[inline]
    pub(super) fn pay(&mut self, fuel: usize) -> CommandResult<bool> {
        self.fuel = self.fuel.saturating_add(fuel);
        if self.fuel < self.checked_up_to {
            Ok(true)
        } else {
            self.check()
        }
    }

    fn check(&mut self) -> CommandResult<bool> {
        self.budget.check_work(1, self.fuel)?;
        if self
            .ctx
            .is_some_and(|ctx| ctx.defers((self.fuel / FUEL_OF_ELEMENT) as u64))
        {
            return Ok(false);
        }
        self.checked_up_to = self.fuel.saturating_add(FUEL_OF_ROUND);
        Ok(true)
    }
}

/// The cost for a script: the fuel that `walk` pays on the array at `key`, even if it is refused.
pub(super) fn cost(
    view: &View<'_>,
    key: &[u8],
    walk: &dyn Fn(Array<'_>, &mut Meter<'_>) -> CommandResult,
) -> CommandResult<u64> {
    let mut meter = Meter::of(view);
    match peek(view, key, |array| walk(array, &mut meter)) {
        Err(error @ CommandError::Storage(_)) => Err(error),
        _ => Ok(meter.fuel as u64),
    }
}
