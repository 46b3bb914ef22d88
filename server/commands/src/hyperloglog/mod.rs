//! HyperLogLogs: strings that estimate how many different elements were added, to within 0.81 percent.
//!
//! The format is Redis's, so GET, DUMP and RESTORE agree with Redis. A 16-byte header is followed by 16384 registers, sparse or dense. The
//! header holds `HYLL`, the encoding, three zeros and the cached estimate. The estimate has 8 bytes, little endian, and its highest bit
//! marks it as stale.
//!
//! An element's hash chooses a register, and its trailing zeros give a rank. A register holds the greatest rank seen. As in Redis, PFCOUNT
//! of one key updates a stale estimate in the header. In that case it goes through the log; otherwise it is a read.

mod debug;
mod dense;
mod docs;
mod estimate;
mod hash;
pub mod self_test;
mod sparse;

use std::borrow::Cow;

use keyspace::dataset::Object;
use keyspace::types::Limits;
use resp::Writer;
use storage::level::EXACT_BITS;

use super::args::Args;
use super::budget::{self, Budget};
use super::context::{ReadContext, WriteContext};
use super::cost;
use super::effects::rules;
use super::error::{CommandError, CommandResult};
use super::key_specs::{INSERT, KeySpec, READ};
use super::spec::{DataCommand, Flags, Group};
use super::string::string;
use super::unchanged::{Probe, Unchanged};

const HYPERLOGLOG: Group = Group::HyperLogLog;

const HEADER_BYTES: usize = 16;
const MAGIC: &[u8] = b"HYLL";
const ENCODING_AT: usize = 4;
const DENSE: u8 = 0;
const SPARSE: u8 = 1;
/// Where the cached estimate lies.
const CARD_AT: usize = 8;
/// The highest bit of the estimate's last byte marks it as stale.
const STALE_AT: usize = 15;
const STALE: u8 = 0x80;

/// Registers, and the bits of a hash that choose one.
const REGISTERS: usize = 1 << REGISTER_BITS;
const REGISTER_BITS: u32 = 14;
/// The greatest rank: the number of remaining hash bits, plus one.
const MAX_RANK: usize = 64 - REGISTER_BITS as usize + 1;

/// PFCOUNT may store its estimate, but needs no permission to write.
const COUNTED: &[KeySpec] = &[KeySpec::new(&["RW", "access"]).from(1)];
const MERGED: &[KeySpec] = &[KeySpec::new(&["RW", "access", "insert"]), READ.from(2)];
const DEBUGGED: &[KeySpec] = &[KeySpec::new(&["RW", "access"]).at(2)];

/// The HyperLogLog commands.
pub static COMMANDS: &[DataCommand] = &[
    DataCommand::read(docs::PFCOUNT, -2, HYPERLOGLOG, COUNTED, pfcount_union)
        .cost(cost::REGISTERS)
        .or_write(|args| args.len() == 2, pfcount)
        .effects(rules::same)
        .probe(Probe::new(2, cached_count)),
    DataCommand::write(docs::PFADD, -2, HYPERLOGLOG, &[INSERT], pfadd)
        .effects(rules::same)
        .probe(Probe::new(3, all_counted))
        .deny_oom()
        .fast(),
    DataCommand::write(docs::PFMERGE, -2, HYPERLOGLOG, MERGED, pfmerge)
        .effects(rules::first_key)
        .cost(cost::MERGED_REGISTERS)
        .deny_oom(),
    DataCommand::write(docs::PFDEBUG, 3, HYPERLOGLOG, DEBUGGED, debug::pfdebug)
        .effects(rules::same)
        .cost(cost::REGISTERS)
        .deny_oom()
        .flags(Flags::ADMIN)
        .since(storage::level::ADMIN_COMMANDS),
];

/// Ranks by register.
type Ranks = [u8; REGISTERS];

/// Checks that a string is a HyperLogLog; its registers may still be corrupt.
fn check(bytes: &[u8]) -> CommandResult {
    let valid = bytes.len() >= HEADER_BYTES
        && bytes.starts_with(MAGIC)
        && match bytes[ENCODING_AT] {
            DENSE => bytes.len() == HEADER_BYTES + dense::BYTES,
            SPARSE => true,
            _ => false,
        };
    if valid {
        Ok(())
    } else {
        Err(CommandError::NOT_HYPERLOGLOG)
    }
}

/// The bytes of an object, which must be a HyperLogLog. A large string that is not one is refused without a copy.
fn checked<'o>(object: &'o Object<'_>, budget: Budget) -> CommandResult<Cow<'o, [u8]>> {
    let string = string(object)?;
    if *string.range(0..MAGIC.len()) != *MAGIC {
        return Err(CommandError::NOT_HYPERLOGLOG);
    }
    budget.check(2 * string.len())?;
    let bytes = string.bytes();
    check(&bytes)?;
    Ok(bytes)
}

/// An empty HyperLogLog.
fn empty() -> Vec<u8> {
    let mut bytes = vec![0; HEADER_BYTES];
    bytes[..MAGIC.len()].copy_from_slice(MAGIC);
    bytes[ENCODING_AT] = SPARSE;
    bytes.extend(sparse::zeros(REGISTERS));
    bytes
}

/// Raises `ranks` to those of a checked HyperLogLog.
fn merge_into(ranks: &mut Ranks, bytes: &[u8]) -> CommandResult {
    let registers = &bytes[HEADER_BYTES..];
    if bytes[ENCODING_AT] == DENSE {
        dense::merge_into(ranks, registers);
        return Ok(());
    }
    sparse::each_run(registers, |from, to, value| {
        for rank in &mut ranks[from..to] {
            *rank = (*rank).max(value);
        }
    })
}

/// Converts a sparse HyperLogLog to the dense encoding. The header stays.
fn make_dense(bytes: &mut Vec<u8>) -> CommandResult {
    if bytes[ENCODING_AT] == DENSE {
        return Ok(());
    }
    let mut registers = vec![0; dense::BYTES];
    sparse::each_run(&bytes[HEADER_BYTES..], |from, to, value| {
        for register in from..to {
            dense::set(&mut registers, register, value);
        }
    })?;
    bytes.truncate(HEADER_BYTES);
    bytes[ENCODING_AT] = DENSE;
    bytes.append(&mut registers);
    Ok(())
}

/// A sparse HyperLogLog that would grow beyond this size becomes dense.
fn sparse_max_bytes(ctx: &WriteContext<'_, '_>) -> usize {
    match ctx.txn.level() >= EXACT_BITS {
        true => ctx.txn.limits().hll_sparse_max_bytes,
        false => Limits::default().hll_sparse_max_bytes,
    }
}

/// Raises one register to `rank`; true if it was lower.
fn raise(
    bytes: &mut Vec<u8>,
    register: usize,
    rank: u8,
    sparse_max_bytes: usize,
) -> CommandResult<bool> {
    if bytes[ENCODING_AT] == SPARSE {
        match sparse::raise(bytes, register, rank, sparse_max_bytes)? {
            sparse::Raised::Not => return Ok(false),
            sparse::Raised::InPlace => return Ok(true),
            sparse::Raised::NeedsDense => make_dense(bytes)?,
        }
    }
    let registers = &mut bytes[HEADER_BYTES..];
    let raised = dense::get(registers, register) < rank;
    if raised {
        dense::set(registers, register, rank);
    }
    Ok(raised)
}

/// PFADD key [element ...]
fn pfadd(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, elements) = (args.bytes()?, args.rest());
    let budget = Budget::of_txn(ctx.txn);
    let (mut bytes, mut changed) = match ctx.txn.lookup(key)? {
        Some(object) => {
            let bytes = checked(&object, budget)?;
            (bytes.into_owned(), false)
        }
        None => (empty(), true),
    };
    for element in elements {
        let (register, rank) = hash::place(element);
        changed |= raise(&mut bytes, register, rank, sparse_max_bytes(ctx))?;
    }
    if changed {
        bytes[STALE_AT] |= STALE;
        ctx.txn
            .edit_string(key, |string, edit| string.replace(&bytes, edit))?;
        ctx.txn.notify("pfadd", key);
    }
    out.integer(changed.into());
    Ok(())
}

/// The probe of PFADD. Replies if no element would raise its register.
fn all_counted(ctx: &ReadContext<'_>, args: &[&[u8]]) -> storage::Result<Option<Unchanged>> {
    let Some(object) = ctx.view.lookup(args[1])? else {
        return Ok(None);
    };
    let Ok(bytes) = checked(&object, Budget::of(&ctx.view)) else {
        return Ok(None);
    };
    let is_counted = |element: &&[u8]| {
        let (register, rank) = hash::place(element);
        rank_in(&bytes, register).is_ok_and(|held| held >= rank)
    };
    Ok(args[2..]
        .iter()
        .all(is_counted)
        .then_some(Unchanged::Integer(0)))
}

/// The rank in a register of a checked HyperLogLog.
fn rank_in(bytes: &[u8], register: usize) -> CommandResult<u8> {
    let (registers, mut rank) = (&bytes[HEADER_BYTES..], 0);
    if bytes[ENCODING_AT] == DENSE {
        return Ok(dense::get(registers, register));
    }
    sparse::each_run(registers, |from, to, value| {
        if (from..to).contains(&register) {
            rank = value;
        }
    })?;
    Ok(rank)
}

/// The estimate in the header of a checked HyperLogLog, unless it is stale.
fn cached(bytes: &[u8]) -> Option<i64> {
    if bytes[STALE_AT] & STALE != 0 {
        return None;
    }
    let card: [u8; 8] = std::array::from_fn(|at| bytes[CARD_AT + at]);
    Some(u64::from_le_bytes(card) as i64)
}

/// The probe of `PFCOUNT key`. Replies if the key does not exist, or its estimate is up to date.
fn cached_count(ctx: &ReadContext<'_>, args: &[&[u8]]) -> storage::Result<Option<Unchanged>> {
    let [_, key] = args else {
        return Ok(None);
    };
    let Some(object) = ctx.view.lookup(key)? else {
        return Ok(Some(Unchanged::Integer(0)));
    };
    let count = checked(&object, Budget::of(&ctx.view))
        .ok()
        .and_then(|bytes| cached(&bytes));
    Ok(count.map(Unchanged::Integer))
}

/// PFCOUNT key
fn pfcount(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    let budget = Budget::of_txn(ctx.txn);
    let Some(object) = ctx.txn.lookup(key)? else {
        out.integer(0);
        return Ok(());
    };
    let bytes = checked(&object, budget)?;
    if let Some(count) = cached(&bytes) {
        out.integer(count);
        return Ok(());
    }
    let mut ranks: Box<Ranks> = Box::new([0; REGISTERS]);
    merge_into(&mut ranks, &bytes)?;
    let count = estimate::cardinality(&ranks);
    let mut bytes = bytes.into_owned();
    bytes[CARD_AT..HEADER_BYTES].copy_from_slice(&count.to_le_bytes());
    ctx.txn
        .edit_string(key, |string, edit| string.replace(&bytes, edit))?;
    out.integer(count as i64);
    Ok(())
}

/// PFCOUNT key key [key ...]: caches no estimate.
fn pfcount_union(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let mut ranks: Box<Ranks> = Box::new([0; REGISTERS]);
    let budget = Budget::of(&ctx.view);
    budget.check_work(args.remaining(), cost::FUEL_OF_REGISTERS as usize)?;
    for key in args.rest() {
        let Some(object) = ctx.view.lookup(key)? else {
            continue;
        };
        let bytes = checked(&object, budget)?;
        merge_into(&mut ranks, &bytes)?;
    }
    out.integer(estimate::cardinality(&ranks) as i64);
    Ok(())
}

/// PFMERGE destination [source ...]
fn pfmerge(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let keys = args.rest();
    let budget = Budget::of_txn(ctx.txn);
    budget.check_work(keys.len(), cost::FUEL_OF_REGISTERS as usize)?;
    budget::reserve_in(ctx.txn, keys[0], dense::BYTES, dense::BYTES)?;
    let mut ranks: Box<Ranks> = Box::new([0; REGISTERS]);
    let mut any_dense = false;
    let mut merged = None;
    for (nth, key) in keys.iter().enumerate() {
        let Some(object) = ctx.txn.lookup(key)? else {
            continue;
        };
        let bytes = checked(&object, budget)?;
        any_dense |= bytes[ENCODING_AT] == DENSE;
        merge_into(&mut ranks, &bytes)?;
        if nth == 0 {
            merged = Some(bytes.into_owned());
        }
    }
    let mut merged = merged.unwrap_or_else(empty);
    if any_dense {
        make_dense(&mut merged)?;
        dense::set_all(&mut merged[HEADER_BYTES..], &ranks);
    } else {
        for (register, &rank) in ranks.iter().enumerate().filter(|(_, rank)| **rank > 0) {
            raise(&mut merged, register, rank, sparse_max_bytes(ctx))?;
        }
    }
    merged[STALE_AT] |= STALE;
    ctx.txn
        .edit_string(keys[0], |string, edit| string.replace(&merged, edit))?;
    ctx.txn.notify("pfadd", keys[0]);
    out.ok();
    Ok(())
}
