//! What Cuckoo filters, Count-Min, Top-K and t-digest share. Their replies are those of Redis's module, so many errors have no code.
//!
//! The work of a command often shows only while it runs: a full bucket moves other items, and a full buffer is compressed. So a command
//! works on a [`Draft`], which counts its work and memory. The key changes only after the command has succeeded.

mod draft;
mod grid;
pub(crate) mod rdb;

use commands::budget::{self, Budget};
use commands::context::ReadContext;
use commands::error::{CommandError, CommandResult};
use commands::number::{parse_f64, parse_i64};
use keyspace::dataset::{Txn, View};
use keyspace::types::Kind;
use resp::Writer;

pub(crate) use self::draft::{Draft, Fields, LOOKUP_STEPS, PAGE_BYTES, is_zero};
pub(crate) use self::grid::{Grid, murmur2};
use crate::value::{self, Value};

/// The most bytes of a sketch's buckets or counters, as for a Bloom filter. A larger sketch is refused.
pub(crate) const MAX_BYTES: u64 = 512 << 20;

/// Fuel for reading a page. A change takes [`WRITE_FACTOR`] times as much.
pub(crate) const PAGE_FUEL: u64 = 10;
pub(crate) const WRITE_FACTOR: u64 = 5;

/// One of the four types.
pub(crate) struct SketchType {
    pub(crate) kind: Kind,
    /// The error for a missing key.
    pub(crate) missing: &'static str,
    /// The fuel of a query with these arguments after the key.
    pub(crate) query_fuel: fn(Fields, &[&[u8]]) -> u64,
}

type Query<'f> = &'f mut dyn FnMut(&mut Draft<'_>) -> CommandResult;

/// The view shows the other keys of the command.
type Change<'f> = &'f mut dyn FnMut(&mut Draft<'_>, &View<'_>) -> CommandResult;

impl SketchType {
    /// For a read. Refuses a missing key.
    pub(crate) fn lookup<'v>(&self, view: &View<'v>, key: &[u8]) -> CommandResult<Value<'v>> {
        value::lookup(view, key, self.kind)?.ok_or(CommandError::of_text(self.missing))
    }

    /// For a cost or a write. Refuses a missing key.
    pub(crate) fn peek<'v>(&self, view: &View<'v>, key: &[u8]) -> CommandResult<Value<'v>> {
        value::peek(view, key, self.kind)?.ok_or(CommandError::of_text(self.missing))
    }

    /// The cost of a query. `args` begins with the name and the key.
    pub(crate) fn query_cost(&self, view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
        Ok((self.query_fuel)(
            fields(&self.peek(view, args[1])?),
            &args[2..],
        ))
    }

    /// Runs a query, or defers it if it is long. `args` begins with the name and the key.
    pub(crate) fn query(
        &self,
        ctx: &ReadContext<'_>,
        args: &[&[u8]],
        query: Query<'_>,
    ) -> CommandResult {
        self.query_value(ctx, &self.lookup(&ctx.view, args[1])?, &args[2..], query)
    }

    /// Like [`Self::query`], after the lookup.
    pub(crate) fn query_value(
        &self,
        ctx: &ReadContext<'_>,
        value: &Value<'_>,
        items: &[&[u8]],
        query: Query<'_>,
    ) -> CommandResult {
        let mut draft = Draft::new(Some(value.pages()), Budget::of(&ctx.view));
        match value.defers(ctx, (self.query_fuel)(draft.fields, items) / PAGE_FUEL) {
            true => Ok(()),
            false => query(&mut draft),
        }
    }

    /// Changes a sketch that must exist.
    pub(crate) fn change(
        &self,
        txn: &mut Txn<'_>,
        key: &[u8],
        event: &'static str,
        change: Change<'_>,
    ) -> CommandResult {
        self.change_or_create(txn, key, event, &mut |draft, view| match draft.exists() {
            true => change(draft, view),
            false => Err(CommandError::of_text(self.missing)),
        })
    }

    /// Creates an empty sketch at a key that does not exist.
    pub(crate) fn create(
        &self,
        txn: &mut Txn<'_>,
        key: &[u8],
        event: &'static str,
        fields: Fields,
    ) -> CommandResult {
        self.change_or_create(txn, key, event, &mut |draft, _| {
            draft.fields = fields;
            Ok(())
        })
    }

    /// Stores the draft if `change` succeeds, and sends `event` if that is a change. For a missing key, `change` must set the fields.
    pub(crate) fn change_or_create(
        &self,
        txn: &mut Txn<'_>,
        key: &[u8],
        event: &'static str,
        change: Change<'_>,
    ) -> CommandResult {
        let (bytes, most_bytes, changes) = {
            let view = txn.view();
            let old = value::peek(&view, key, self.kind)?;
            let mut draft = Draft::new(old.as_ref().map(Value::pages), Budget::of_txn(txn));
            change(&mut draft, &view)?;
            (draft.changed_bytes(), draft.all_bytes(), draft.finish())
        };
        let is_change = !changes.is_empty();
        if is_change {
            budget::reserve_in(txn, key, bytes, most_bytes)?;
        }
        // Even without a change, this is a use of the key.
        value::edit(txn, key, self.kind, |pages| Ok(changes.apply(pages)?))?;
        if is_change {
            txn.notify(event, key);
        }
        Ok(())
    }
}

/// The fields of a stored sketch.
pub(crate) fn fields(value: &Value<'_>) -> Fields {
    Draft::unlimited(Some(value.pages())).fields
}

/// Refuses the command with `error`, unless the condition holds.
pub(crate) fn require(condition: bool, error: &'static str) -> CommandResult {
    condition.then_some(()).ok_or(CommandError::of_text(error))
}

/// Refuses the number of arguments of the command `name`, unless the condition holds.
pub(crate) fn require_arity(condition: bool, name: &str) -> CommandResult {
    condition
        .then_some(())
        .ok_or_else(|| CommandError::arity(name))
}

/// An integer, or `error`.
pub(crate) fn integer(text: &[u8], error: &'static str) -> CommandResult<i64> {
    parse_i64(text).ok_or(CommandError::of_text(error))
}

/// An integer from 1 to `most`, or `error`.
pub(crate) fn positive(text: &[u8], most: u64, error: &'static str) -> CommandResult<u64> {
    let number = integer(text, error)?;
    require(number > 0 && number as u64 <= most, error).map(|()| number as u64)
}

/// A float other than NaN, or `error`.
pub(crate) fn float(text: &[u8], error: &'static str) -> CommandResult<f64> {
    parse_f64(text).ok_or(CommandError::of_text(error))
}

/// Writes pairs of a map. As in Redis, a count of 2^63 or more shows as negative.
pub(crate) fn write_counts(counts: &[(&str, u64)], out: &mut Writer<'_>) {
    for (name, count) in counts {
        out.simple(name);
        out.integer(*count as i64);
    }
}
