//! Serialized values: DUMP RESTORE.

use keyspace::dataset::{Object, SpeculativeEffect, Txn, View};
use keyspace::rdb;
use keyspace::types::Kind;
use keyspace::types::relations::Relations;
use resp::Writer;
use storage::level::{BUDGETED_DUMPS, LONGEST_TTLS};

use crate::args::Args;
use crate::budget::{self, Budget};
use crate::context::{ReadContext, WriteContext};
use crate::error::{CommandError, CommandResult};
use crate::expiry::Unit;
use crate::number::parse_i64;
use crate::spec::Group;
use crate::work;

/// DUMP key
pub(super) fn dump(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    match ctx.view.lookup(key)? {
        Some(object) if ctx.defers(object.all_work()) => {}
        Some(mut object) => {
            object.set_skew_ms(ctx.skew_ms());
            if matches!(object.kind(), Kind::String | Kind::Bloom) {
                let bytes = object.element_count() * object.element_bytes();
                budget::check_copy(&ctx.view, &object, bytes as usize)?;
            }
            let (start, max_bytes) = (out.mark(), max_payload_bytes(&ctx.view, &object));
            if !rdb::dump_to(key, &object, max_bytes, &mut |part| out.bulk_part(part)) {
                return Err(Budget::of(&ctx.view).exceeded());
            }
            out.bulk_since(start);
        }
        None => out.null(),
    }
    Ok(())
}

/// The longest payload that DUMP may return for `object`.
fn max_payload_bytes(view: &View<'_>, object: &Object<'_>) -> usize {
    let limit = Budget::of(view).bytes();
    if !view.is_in_entry() {
        // As in `budget::check_copy`: a client can read everything that it has stored.
        limit.saturating_add(object.memory_bytes())
    } else if view.dataset().level() >= BUDGETED_DUMPS {
        // The payload is copied into the script, or on its way to the client.
        limit / 2
    } else {
        usize::MAX
    }
}

/// The options of RESTORE.
#[derive(Default)]
struct Options {
    replace: bool,
    absolute: bool,
    idle_seconds: Option<u64>,
    frequency: Option<u8>,
}

impl Options {
    fn parse(args: &mut Args<'_>) -> CommandResult<Self> {
        let mut options = Self::default();
        while !args.is_empty() {
            if args.flag("REPLACE") {
                options.replace = true;
            } else if args.flag("ABSTTL") {
                options.absolute = true;
            } else if options.frequency.is_none() && args.remaining() > 1 && args.flag("IDLETIME") {
                let given = u64::try_from(args.int()?);
                let idle_seconds = given
                    .map_err(|_| CommandError::reply("ERR Invalid IDLETIME value, must be >= 0"))?;
                options.idle_seconds = Some(idle_seconds);
            } else if options.idle_seconds.is_none() && args.remaining() > 1 && args.flag("FREQ") {
                let given = u8::try_from(args.int()?);
                let frequency = given.map_err(|_| {
                    CommandError::reply("ERR Invalid FREQ value, must be >= 0 and <= 255")
                })?;
                options.frequency = Some(frequency);
            } else {
                return Err(CommandError::SYNTAX);
            }
        }
        Ok(options)
    }
}

/// The value of a payload.
enum Restored {
    Speculated(SpeculativeEffect),
    Decoded(rdb::Value),
}

/// Reserves the memory for the value of a payload, and decodes it.
fn decode(txn: &mut Txn<'_>, payload: &[u8]) -> CommandResult<rdb::Value> {
    let budget = Budget::of_txn(txn);
    let restore = |level| {
        let mut value =
            rdb::restore(payload, level).map_err(|error| CommandError::reply(error.to_string()))?;
        if let rdb::Value::Paged(whole) = &mut value
            && let Some(relations) =
                rdb::module_type_of(payload).and_then(Relations::unlinked_by_restore)
        {
            (relations.unlink)(&mut whole.value.pages_mut());
        }
        Ok(value)
    };
    if !budget.is_limited() {
        return restore(txn.level());
    }
    let size = rdb::size_at(payload, budget.bytes(), txn.level());
    let group = match size.kind {
        Some(Kind::Set) => Group::Set,
        Some(Kind::ZSet) => Group::SortedSet,
        Some(Kind::Hash) => Group::Hash,
        _ => Group::List,
    };
    budget::reserve(txn, budget::to_build(group, size.strings, size.bytes))?;
    let value = restore(txn.level())?;
    // A document can take many times the memory of its text.
    if let rdb::Value::Json(root) = &value {
        let more = root.memory_bytes().saturating_sub(size.bytes);
        budget::reserve(txn, budget::to_build(Group::Json, 0, more))?;
    }
    if let rdb::Value::Bitmap(bitmap) = &value {
        // Besides its chunks, a string has a table of them.
        let bytes = bitmap.stored_bytes() + bitmap.len / 512;
        budget::reserve(txn, budget::to_store(Group::String, 1, bytes))?;
    }
    if let rdb::Value::Suggestions(all) = &value {
        // Each has a string, a score and a payload, and the string is folded too.
        let folded = all.iter().map(|(text, ..)| text.len()).sum();
        budget::reserve(
            txn,
            budget::to_store(Group::Suggestions, 3 * all.len(), folded),
        )?;
    }
    if let rdb::Value::Paged(whole) = &value {
        let more = whole.value.pages().footprint().saturating_sub(size.bytes);
        budget::reserve(txn, budget::to_build(Group::Paged(whole.kind), 0, more))?;
    }
    Ok(value)
}

/// RESTORE key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]
pub(super) fn restore(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, ttl, serialized) = (args.bytes()?, args.bytes()?, args.bytes()?);
    let options = Options::parse(args)?;
    if !options.replace && ctx.txn.exists(key)? {
        return Err(CommandError::BUSY_KEY);
    }
    let ttl_ms = parse_i64(ttl).ok_or(CommandError::NOT_INTEGER)?;
    if ttl_ms < 0 {
        return Err(CommandError::reply("ERR Invalid TTL value, must be >= 0"));
    }
    let step = work::restore_step(key, serialized);
    let value = match work::take_speculative_result(ctx.txn, &step, out.protocol(), false) {
        Some(outcome) => Restored::Speculated(outcome),
        None => Restored::Decoded(decode(ctx.txn, serialized)?),
    };
    let unit = if options.absolute {
        Unit::AtMillis
    } else {
        Unit::Millis
    };
    let expire_at_ms = match unit.at_ms(ttl_ms, ctx.txn.now_ms()) {
        _ if ttl_ms == 0 => None,
        Some(at_ms) => Some(at_ms as u64),
        None if ctx.txn.level() >= LONGEST_TTLS => {
            return Err(CommandError::invalid_expire("restore"));
        }
        // Below that level a time that overflows counts as past, as in Redis 8.8.
        None => Some(0),
    };
    if expire_at_ms.is_some_and(|at_ms| at_ms <= ctx.txn.expiry_ms()) {
        ctx.delete(key)?;
    } else {
        match value {
            Restored::Speculated(outcome) => {
                // This repeats the keyspace event of the speculative execution.
                outcome.install(ctx.txn)?;
                if expire_at_ms.is_some() {
                    ctx.txn.set_expiry(key, expire_at_ms)?;
                }
            }
            Restored::Decoded(value) => {
                value.store(ctx.txn, key, expire_at_ms)?;
                ctx.txn.notify("restore", key);
            }
        }
        if options.idle_seconds.is_some() || options.frequency.is_some() {
            let idle_ms = options
                .idle_seconds
                .map(|seconds| seconds.saturating_mul(1000));
            ctx.txn.pretend_use(key, idle_ms, options.frequency)?;
        }
    }
    out.ok();
    Ok(())
}
