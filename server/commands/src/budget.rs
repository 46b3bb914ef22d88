//! The limits of one command: `command-max-memory`, and a fixed amount of work.
//!
//! A handler checks the budget if its memory or work can be many times the size of its arguments. It does so before any change.
//!
//! | it needs | it calls |
//! |---|---|
//! | memory until it ends | [`Budget::check`]; for a reply that repeats data [`Budget::check_reply`] |
//! | memory for what it writes | [`reserve`], which adds up over a script or transaction |
//! | work that is a product of sizes | [`Budget::check_work`] |
//!
//! An entry carries its leader's limit; below [`storage::level::BOUNDED_COMMANDS`] it has no limit. All replicas must refuse the same
//! commands. So estimates depend only on the arguments and the data, never on which keys are in memory. Changing one needs a new level.

mod own_limits;

use keyspace::dataset::{Object, Txn, View};
use keyspace::types::Item;
use resp::{Mark, Writer};
use storage::level::{BUDGETED_DUMPS, UNDONE_AT_LIMITS};

pub use self::own_limits::own_limit_in;
use super::error::{CommandError, CommandResult};
use super::spec::{DataCommand, Flags, Group};

/// The most work of one command, in the fuel of [`crate::cost`]: about half a minute.
const MAX_STEPS: usize = 3_000_000_000;

/// A command with at most this many keys is not checked for repeated keys.
const FEW_KEYS: usize = 4;

/// A set or sorted set of up to this many members is usually one record.
pub(crate) const FEW_MEMBERS: usize = 128;

/// Changes of a smaller value are not counted: counting would take about as much memory as the value.
const UNCOUNTED_BYTES: usize = 256;

/// The error text for a command whose collections do not fit into memory.
pub const TOO_LARGE_TO_LOAD: &str = "the command needs all of a collection that is larger than maxmemory and twice command-max-memory. \
    Work on fewer elements at a time, or raise one of the limits";

/// The limit of one command.
#[derive(Clone, Copy, Debug)]
pub struct Budget(usize);

impl Budget {
    /// A limit in bytes.
    pub fn new(bytes: usize) -> Self {
        Self(bytes)
    }

    /// The budget of a read.
    #[inline]
    pub fn of(view: &View<'_>) -> Self {
        Self(view.command_max_bytes())
    }

    /// The budget of a write.
    #[inline]
    pub fn of_txn(txn: &Txn<'_>) -> Self {
        Self(txn.limits().command_max_bytes)
    }

    /// The limit. `usize::MAX` if there is none.
    pub fn bytes(self) -> usize {
        self.0
    }

    /// False in an entry below [`storage::level::BOUNDED_COMMANDS`].
    pub fn is_limited(self) -> bool {
        self.0 < usize::MAX
    }

    /// Refuses a command that needs `bytes` while it runs.
    #[inline]
    pub fn check(self, bytes: usize) -> CommandResult {
        match bytes <= self.0 {
            true => Ok(()),
            false => Err(self.exceeded()),
        }
    }

    /// Refuses the command if the reply that began at `start` exceeds the limit.
    #[inline]
    pub fn check_reply(self, out: &Writer<'_>, start: Mark) -> CommandResult {
        self.check(out.since(start).len())
    }

    /// Refuses the next command of a transaction if the replies so far, `bytes`, are too long. They are copied on their way to the client.
    #[inline]
    pub fn check_transaction(self, bytes: usize) -> CommandResult {
        self.check(bytes.saturating_mul(2))
    }

    /// Refuses a script too large to compile. A function of a few bytes compiles to hundreds, which are copied out of the Lua state.
    pub fn check_script(self, source: &[u8]) -> CommandResult {
        self.check(source.len().saturating_mul(48))
    }

    /// Refuses a command if `count` times `steps` exceeds the limit on work.
    pub fn check_work(self, count: usize, steps: usize) -> CommandResult {
        match count.saturating_mul(steps) > MAX_STEPS && self.is_limited() {
            true => Err(CommandError::of_text(
                "ERR the command would take too long. Divide it into smaller ones",
            )),
            false => Ok(()),
        }
    }

    /// The error for a command that exceeds its memory limit.
    #[cold]
    pub fn exceeded(self) -> CommandError {
        CommandError::reply(format!(
            "ERR this needs more memory than command-max-memory allows ({} MB). Use smaller commands, scripts or transactions, or raise \
             the limit",
            self.0 >> 20
        ))
    }
}

/// Reserves the memory for what a command is about to write, or refuses the command.
#[inline]
pub fn reserve(txn: &mut Txn<'_>, bytes: usize) -> CommandResult {
    match txn.reserve(bytes) {
        true => Ok(()),
        false => Err(Budget::of_txn(txn).exceeded()),
    }
}

/// Like [`reserve`], for scattered changes of one value: see [`Txn::reserve_in`].
pub fn reserve_in(txn: &mut Txn<'_>, key: &[u8], bytes: usize, most_bytes: usize) -> CommandResult {
    match txn.reserve_in(key, bytes, most_bytes) {
        true => Ok(()),
        false => Err(Budget::of_txn(txn).exceeded()),
    }
}

/// Reserves the memory for removing `count` of the `len` members of a set or sorted set. Each leaves a record until the next checkpoint.
#[inline]
pub(crate) fn reserve_removal(txn: &mut Txn<'_>, count: usize, len: usize) -> CommandResult {
    /// The record, and its share of the copy that a speculative execution makes.
    const BYTES_OF_MEMBER: usize = 192;
    match len > FEW_MEMBERS {
        true => reserve(txn, count.saturating_mul(BYTES_OF_MEMBER)),
        false => Ok(()),
    }
}

/// Refuses a pop whose reply would be too long. Checking the reply itself is too late: the elements would be gone.
pub(crate) fn check_taken<'a>(
    budget: Budget,
    elements: impl Iterator<Item = Item<'a>>,
) -> CommandResult {
    /// The protocol's overhead for one element of a reply.
    const FRAME_BYTES: usize = 16;
    match budget.is_limited() {
        true => budget.check(elements.map(|it| FRAME_BYTES + it.len()).sum()),
        false => Ok(()),
    }
}

/// The reply for [`TOO_LARGE_TO_LOAD`].
#[cold]
pub fn too_large_to_load() -> CommandError {
    CommandError::reply(format!("ERR {TOO_LARGE_TO_LOAD}"))
}

/// Refuses a command whose collections do not fit into memory. For commands that the leader could not check before proposing them.
pub fn check_load(txn: &mut Txn<'_>, command: &DataCommand, args: &[&[u8]]) -> CommandResult {
    let most_bytes = command.load_max_bytes(txn.limits());
    if most_bytes == usize::MAX {
        return Ok(());
    }
    // The payload is in memory together with the collection, and again whenever the log is replayed.
    let budget = Budget::of_txn(txn);
    let is_charged =
        command.traits.serializes && txn.level() >= BUDGETED_DUMPS && budget.bytes() < most_bytes;
    let most_bytes = if is_charged {
        budget.bytes()
    } else {
        most_bytes
    };
    let mut sources = command.whole_sources(args, txn.limits());
    sources.sort_by_key(|(key, _)| *key);
    sources.dedup_by_key(|(key, _)| *key);
    match txn.are_too_large(&sources, most_bytes as u64)? {
        true if is_charged => Err(budget.exceeded()),
        true => Err(too_large_to_load()),
        false => Ok(()),
    }
}

/// Reserves the memory for a script that is about to be compiled and kept.
pub fn reserve_script(txn: &mut Txn<'_>, source: &[u8]) -> CommandResult {
    Budget::of_txn(txn).check_script(source)?;
    reserve(txn, source.len().saturating_mul(16))
}

/// Reserves the memory for a small change of a flat value of `bytes`. All of it stays in memory until a checkpoint has written it.
#[inline]
pub(crate) fn reserve_rewrite(txn: &mut Txn<'_>, key: &[u8], bytes: usize) -> CommandResult {
    reserve_copies(txn, key, bytes, 1)
}

/// Like [`reserve_rewrite`], for a change that leaves several copies of the value in memory.
#[inline]
pub(crate) fn reserve_copies(
    txn: &mut Txn<'_>,
    key: &[u8],
    bytes: usize,
    copies: usize,
) -> CommandResult {
    if bytes < UNCOUNTED_BYTES {
        return Ok(());
    }
    let counted = copies * bytes.min(txn.limits().string_max_flat_bytes);
    reserve_in(txn, key, counted, counted)
}

/// Calls [`reserve_rewrite`] for the value at `key`, if it is flat.
pub(crate) fn reserve_rewrite_of(txn: &mut Txn<'_>, key: &[u8]) -> CommandResult {
    let bytes = flat_bytes_at(txn, key)?;
    reserve_rewrite(txn, key, bytes)
}

/// The length of the value at `key`, if it is flat. Otherwise 0.
pub(crate) fn flat_bytes_at(txn: &Txn<'_>, key: &[u8]) -> storage::Result<usize> {
    Ok(of_head(txn, key, |it| it.flat_bytes())?.unwrap_or(0))
}

/// Measures the value at `key`, if there is one, without its elements. This counts as no lookup.
#[inline]
fn of_head<T>(
    txn: &Txn<'_>,
    key: &[u8],
    measure: impl FnOnce(Object<'_>) -> T,
) -> storage::Result<Option<T>> {
    let view = txn.view();
    let measured = view.head(key)?.map(measure);
    view.forget_lookups();
    Ok(measured)
}

/// Reserves the memory for rewriting the small collections and HyperLogLogs that a write may change. One command changes few of them, so
/// only scripts, transactions and replication entries call this.
pub fn reserve_small_collections(
    txn: &mut Txn<'_>,
    command: &DataCommand,
    args: &[&[u8]],
) -> CommandResult {
    use Group::{Geo, Hash, HyperLogLog, List, Set, SortedSet};
    let is_counted = matches!(
        command.spec.group,
        Geo | Hash | HyperLogLog | List | Set | SortedSet
    );
    if !is_counted || !command.spec.flags.has(Flags::WRITE) || !Budget::of_txn(txn).is_limited() {
        return Ok(());
    }
    // Further keys are only read, or are alternatives of which one changes.
    let keys = command.sources(args).filter_map(|at| args.get(at)).take(2);
    for key in keys {
        if txn.may_have_flat_bytes(key, UNCOUNTED_BYTES)
            && let bytes @ UNCOUNTED_BYTES.. = flat_bytes_at(txn, key)?
        {
            // The edited buffer has room to grow, or the write set has a copy.
            reserve_in(txn, key, 2 * bytes, 2 * bytes)?;
        }
    }
    Ok(())
}

/// Reserves the memory for undoing a change of a large list or stream, which saves a whole node. The undo of other commands saves the pages
/// that they reserve anyway, or elements that leave the value. Only scripts and transactions call this.
#[inline]
pub fn reserve_undo(txn: &mut Txn<'_>, command: &DataCommand, args: &[&[u8]]) -> CommandResult {
    const LIST_NODE_BYTES: usize = 1 << 10;
    const STREAM_NODE_BYTES: usize = 4 << 10;
    /// The nodes of a larger value have records, so a savepoint needs no copies of its own.
    const MOST_BYTES: usize = 1 << 20;
    /// Many streams have a few entries, and so less than a node.
    const ENTRY_BYTES: usize = 256;
    // The most for one command, and for all commands on one key.
    let (node_bytes, most_bytes) = match command.spec.name {
        "lset" | "linsert" | "lrem" => (LIST_NODE_BYTES, MOST_BYTES),
        "lpush" | "rpush" | "lpushx" | "rpushx" | "lpop" | "rpop" | "ltrim" | "lmove"
        | "rpoplpush" => (LIST_NODE_BYTES, 2 * LIST_NODE_BYTES),
        "xdel" | "xdelex" | "xackdel" => (STREAM_NODE_BYTES, MOST_BYTES),
        "xadd" | "xtrim" => (STREAM_NODE_BYTES, 2 * STREAM_NODE_BYTES),
        _ => return Ok(()),
    };
    let Some(key) = args.get(1).filter(|_| txn.level() >= UNDONE_AT_LIMITS) else {
        return Ok(());
    };
    match of_head(txn, key, |it| it.large_len())?.flatten() {
        Some(count) => reserve_in(txn, key, node_bytes.min(count * ENTRY_BYTES), most_bytes),
        None => Ok(()),
    }
}

/// Refuses a read that would copy too many `bytes` of a string or filter. Gaps in the value take no memory until they are copied. Outside a
/// log entry only the gaps count, so a client can read everything that it has stored.
pub(crate) fn check_copy(view: &View<'_>, object: &Object<'_>, bytes: usize) -> CommandResult {
    let stored = if view.is_in_entry() {
        0
    } else {
        object.memory_bytes()
    };
    Budget::of(view).check(bytes.saturating_sub(stored))
}

/// Returns each word that occurs more than once, with its count.
pub(crate) fn repeated<T: Copy + Ord>(words: &[T]) -> Vec<(T, usize)> {
    let mut words = words.to_vec();
    words.sort_unstable();
    let runs = words.chunk_by(|a, b| a == b).filter(|run| run.len() > 1);
    runs.map(|run| (run[0], run.len())).collect()
}

/// Refuses a command that names the same collections too often. Each repetition counts as a copy, because a cold key is copied each time.
pub(crate) fn check_repeated_keys(view: &View<'_>, keys: &[&[u8]]) -> CommandResult {
    let budget = Budget::of(view);
    if keys.len() <= FEW_KEYS || !budget.is_limited() {
        return Ok(());
    }
    let mut bytes = 0_usize;
    for (key, times) in repeated(keys) {
        let size = |it: Object<'_>| it.element_count() * (it.element_bytes() + 32);
        let each = view.peek(key)?.map_or(0, size) as usize;
        bytes = bytes.saturating_add(each.saturating_mul(times - 1));
    }
    // The command looks them up again.
    view.forget_lookups();
    budget.check(bytes)
}

/// The memory that a command of `group` needs to store `count` strings of `bytes` in total: in the value, and in its changed records.
pub fn to_store(group: Group, count: usize, bytes: usize) -> usize {
    let each = match group {
        Group::Set => 160,
        // A member comes with a score, and a field or key with a value.
        Group::SortedSet | Group::Geo | Group::Suggestions => 128,
        Group::Hash | Group::String => 80,
        _ => 16,
    };
    count
        .saturating_mul(each)
        .saturating_add(bytes.saturating_mul(2))
}

/// Like [`to_store`], for a new collection, whose elements are gathered first.
pub(crate) fn to_build(group: Group, count: usize, bytes: usize) -> usize {
    let gathered = count.saturating_mul(16).saturating_add(bytes);
    let records = if count > FEW_MEMBERS { count } else { 0 };
    gathered.saturating_add(to_store(group, records, bytes))
}

/// [`to_store`] of all arguments after the name.
pub fn of_arguments(group: Group, args: &[&[u8]]) -> usize {
    to_store(
        group,
        args.len() - 1,
        args[1..].iter().map(|arg| arg.len()).sum(),
    )
}
