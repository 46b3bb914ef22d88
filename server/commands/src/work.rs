//! How much of its sources a write goes through. A long one is rehearsed without the lock: see [`storage::dataset::Rehearsal`].
//!
//! A row names its [`Work`] only if the command changes one key, or has steps that do, and does not depend on the entry's time. Reads tell
//! their work themselves ([`super::context::ReadContext::defers`]).

use bytes::{BufMut, Bytes, BytesMut};
use resp::Protocol;
use storage::dataset::{COLD_KEY_WORK, KeyPattern, MOST_PATTERNS, Object, Target, Txn, View};
use storage::level::EARLY_DELIVERIES;

use super::args::Args;
use super::error::CommandResult;
use super::number::parse_i64;
use super::sort;
use super::spec::DataCommand;

/// Storing an element, with its record, is this many times the work of reading it.
const STORING: u64 = 4;

/// The rehearsal of an edit copies the whole collection, in memory and on disk. That pays from one changed element in this many.
pub(super) const EDITED_FROM_ONE_IN: u64 = 32;

/// Counts the elements that a command needs of the value at its first source. The cursor stands behind that key.
pub type CountFn = fn(&View<'_>, &Object<'_>, &mut Args<'_>) -> CommandResult<usize>;

/// Splits a command into commands of the same name that change one key each. Empty if it changes only one.
pub type StepsFn = for<'a> fn(&[&'a [u8]]) -> Vec<Vec<&'a [u8]>>;

/// Which elements a command goes through.
#[derive(Clone, Copy, Debug)]
pub enum Work {
    /// All of each source.
    All,
    /// All of the smallest source.
    Smallest,
    /// All of the first source.
    First,
    /// Some of the first source.
    Some(CountFn),
}

impl Work {
    /// The work on these sources, at most. `None` stands for a key that does not exist.
    pub fn of(self, sources: &[Option<Object<'_>>]) -> u64 {
        let work = |source: &Option<Object<'_>>| source.as_ref().map_or(0, Object::all_work);
        let mut each = sources.iter().map(work);
        match self {
            Self::All => each.sum(),
            Self::Smallest => each.min().unwrap_or(0),
            Self::First | Self::Some(_) => each.next().unwrap_or(0),
        }
    }
}

/// The most work of an element for which this many keys are looked up.
pub fn with_lookups(view: &View<'_>, keys: usize) -> u64 {
    let each = if view.is_complete() { 1 } else { COLD_KEY_WORK };
    1 + keys as u64 * each
}

/// All that the reply of a rehearsed write depends on besides the data. Only one that delivers entries of a stream has a time.
pub fn identity(args: &[&[u8]], protocol: Protocol, delivery_ms: Option<u64>) -> Bytes {
    let mut identity = BytesMut::new();
    identity.put_u8((protocol == Protocol::Resp3).into());
    identity.put_u64(delivery_ms.unwrap_or(0));
    for arg in args {
        identity.put_u32(arg.len() as u32);
        identity.put_slice(arg);
    }
    identity.freeze()
}

/// Installs the result of a write's rehearsal, and returns its reply. `None` if there is none.
pub fn replay(
    txn: &mut Txn<'_>,
    args: &[&[u8]],
    protocol: Protocol,
    delivers: bool,
) -> storage::Result<Option<Bytes>> {
    let delivery_ms = delivers.then(|| txn.delivery_ms());
    txn.replay(|command| command == identity(args, protocol, delivery_ms))
}

/// key \[count\]
pub(super) fn count(_: &View<'_>, _: &Object<'_>, args: &mut Args<'_>) -> CommandResult<usize> {
    Ok(usize::try_from(args.int()?).unwrap_or(0))
}

/// key … \[COUNT count\]
pub(super) fn last_count(
    _: &View<'_>,
    _: &Object<'_>,
    args: &mut Args<'_>,
) -> CommandResult<usize> {
    let count = match args.rest() {
        [.., word, count] if word.eq_ignore_ascii_case(b"COUNT") => parse_i64(count),
        _ => None,
    };
    Ok(count.and_then(|it| usize::try_from(it).ok()).unwrap_or(0))
}

/// What follows for arguments, the name first.
impl DataCommand {
    /// The patterns by which it finds keys that it does not name.
    pub fn key_patterns(&self, args: &[&[u8]]) -> Vec<KeyPattern> {
        match self.conduct.follows_elements {
            true => sort::key_patterns(args),
            false => Vec::new(),
        }
    }

    /// The positions of the keys that it reads.
    pub fn sources(&self, args: &[&[u8]]) -> impl Iterator<Item = usize> {
        let overwritten = self.overwritten(args);
        let keys = self.spec.keys.positions(args);
        keys.filter(move |&at| Some(at) != overwritten)
    }

    /// The key that a write with a [`Work`] changes.
    pub fn target<'a>(&self, args: &[&'a [u8]]) -> Option<Target<'a>> {
        match self.conduct.overwrites {
            Some(_) => Some(Target::Overwritten(args.get(self.overwritten(args)?)?)),
            None => Some(Target::Edited(args.get(self.sources(args).next()?)?)),
        }
    }

    /// Whether it is a write that takes long on what is in memory, and can be rehearsed.
    pub fn is_long_write(&self, view: &View<'_>, args: &[&[u8]]) -> bool {
        let work = self.conduct.work.map(|work| self.work_on(work, view, args));
        work.is_some_and(|work| view.dataset().is_long(work))
            && (!self.conduct.delivers || view.dataset().level() >= EARLY_DELIVERIES)
            && self.target(args).is_some()
            && self.key_patterns(args).len() <= MOST_PATTERNS
    }

    /// 0 where a rehearsal would not pay.
    fn work_on(&self, work: Work, view: &View<'_>, args: &[&[u8]]) -> u64 {
        let dataset = view.dataset();
        let stores = self.conduct.overwrites.is_some();
        let mut factor = with_lookups(view, self.key_patterns(args).len());
        if stores || self.conduct.delivers {
            factor += STORING - 1;
        }
        let resident = |at: usize| dataset.resident(view.db(), args.get(at)?);
        let mut sources = self.sources(args);
        let Work::Some(count) = work else {
            return factor * work.of(&sources.map(resident).collect::<Vec<_>>());
        };
        let Some((at, first)) = sources.next().and_then(|at| Some((at, resident(at)?))) else {
            return 0;
        };
        let all = first.all_work();
        if !dataset.is_long(factor * all) {
            return 0;
        }
        let some = first.work(count(view, &first, &mut Args::behind(args, at)).unwrap_or(0));
        let pays = stores || some * EDITED_FROM_ONE_IN >= all;
        if pays { factor * some } else { 0 }
    }
}
