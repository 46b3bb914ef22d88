//! How many source elements a write visits. A long write is executed speculatively, without the lock: see [`keyspace::dataset::Speculation`].
//!
//! A row names its [`Work`] only if the command does not depend on the entry's time, and changes one key or splits into steps that do.
//! Reads report their work themselves ([`super::context::ReadContext::defers`]).

use bytes::Bytes;
use keyspace::dataset::{Object, SourceKey, SpeculativeEffect, TargetKey, Txn, View};
use keyspace::types::Limits;
use resp::Protocol;
use smallvec::SmallVec;
use storage::level::TRANSACTIONS;

use super::args::Args;
use super::error::CommandResult;
use super::number::parse_usize;
use super::sort;
use super::spec::DataCommand;

/// Storing an element, with its record, is this many times the work of reading it.
const STORING: u64 = 4;

/// A speculative edit copies the whole collection, in memory and on disk. That pays if at least one element in this many changes.
pub(super) const EDITED_FROM_ONE_IN: u64 = 32;

/// Counts the elements that a command needs of the value at its first source. The cursor is after that key.
pub type CountFn = fn(&View<'_>, &Object<'_>, &mut Args<'_>) -> CommandResult<usize>;

/// Splits a command into commands of the same name that change one key each. Empty if it changes only one.
pub type StepsFn = for<'a> fn(&[&'a [u8]]) -> Vec<Vec<&'a [u8]>>;

/// The elements that a command visits.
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

/// The first word of a speculatively executed command; its arguments follow. The word holds everything besides the data that the reply
/// depends on. Only a command that delivers stream entries has a time.
pub fn preamble(protocol: Protocol, delivery_ms: Option<u64>) -> [u8; 9] {
    let mut preamble = [u8::from(protocol == Protocol::Resp3); 9];
    preamble[1..].copy_from_slice(&delivery_ms.unwrap_or(0).to_be_bytes());
    preamble
}

/// Takes the speculative result of a write, if there is one.
pub(super) fn take_speculative_result(
    txn: &mut Txn<'_>,
    args: &[&[u8]],
    protocol: Protocol,
    delivers: bool,
) -> Option<SpeculativeEffect> {
    let preamble = preamble(protocol, delivers.then(|| txn.delivery_ms()));
    txn.take_speculative_result(
        |words| matches!(words, [first, rest @ ..] if *first == preamble[..] && rest == args),
    )
}

/// Installs the speculative result of a write, and returns its reply.
pub fn replay(
    txn: &mut Txn<'_>,
    args: &[&[u8]],
    protocol: Protocol,
    delivers: bool,
) -> storage::Result<Option<Bytes>> {
    let outcome = take_speculative_result(txn, args, protocol, delivers);
    outcome.map(|outcome| outcome.install(txn)).transpose()
}

/// The step of RESTORE that is executed speculatively. It stores the value, regardless of the time and of the key's old value.
pub fn restore_step<'a>(key: &'a [u8], payload: &'a [u8]) -> [&'a [u8]; 5] {
    [b"RESTORE", key, b"0", payload, b"REPLACE"]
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
        [.., word, count] if word.eq_ignore_ascii_case(b"COUNT") => parse_usize(count),
        _ => None,
    };
    Ok(count.unwrap_or(0))
}

/// Properties of a request. `args` begins with the command's name.
impl DataCommand {
    /// Whether it reads only the keys that it names, so it can run on a read snapshot. A command without keys reads the whole database.
    pub fn stays_within_keys(&self, args: &[&[u8]]) -> bool {
        self.spec.keys.positions(args).next().is_some()
            && !(self.traits.follows_elements && sort::key_lookups(args) > 0)
            && !self.uses_links(args)
    }

    /// The positions of the keys that it reads.
    pub fn sources(&self, args: &[&[u8]]) -> impl Iterator<Item = usize> {
        let overwritten = self.overwritten(args);
        let keys = self.spec.keys.positions(args);
        keys.filter(move |&at| Some(at) != overwritten)
    }

    /// The keys of which it may need all elements, each with the part that it names.
    pub fn whole_sources<'a>(
        &self,
        args: &[&'a [u8]],
        limits: &Limits,
    ) -> SmallVec<SourceKey<'a>, 1> {
        if !self.may_need_all() {
            return SmallVec::new();
        }
        let needs = self.needs(args, limits).unwrap_or_default();
        let keys = self.sources(args).filter_map(|at| args.get(at).copied());
        keys.map(|key| (key, needs.iter().find(|need| need.key == key).cloned()))
            .filter(|(_, need)| !need.as_ref().is_some_and(|need| self.is_small(need)))
            .collect()
    }

    /// The key that a write with a [`Work`] or a payload changes.
    pub fn target<'a>(&self, args: &[&'a [u8]]) -> Option<TargetKey<'a>> {
        match self.traits.overwrites {
            _ if self.traits.payload.is_some() => Some(TargetKey::Overwritten(args.get(1)?)),
            Some(_) => Some(TargetKey::Overwritten(args.get(self.overwritten(args)?)?)),
            None => Some(TargetKey::Edited(args.get(self.sources(args).next()?)?)),
        }
    }

    /// Whether it is a write that takes long on the data in memory, and can be executed speculatively.
    pub fn is_long_write(&self, view: &View<'_>, args: &[&[u8]]) -> bool {
        let work = self.traits.work.map(|work| self.work_on(work, view, args));
        work.is_some_and(|work| view.dataset().work().is_long(work))
            && (!self.traits.delivers || view.dataset().level() >= TRANSACTIONS)
            && self.target(args).is_some()
            && self.stays_within_keys(args)
    }

    /// The work of a request. 0 if speculative execution would not pay.
    fn work_on(&self, work: Work, view: &View<'_>, args: &[&[u8]]) -> u64 {
        let dataset = view.dataset();
        let stores = self.traits.overwrites.is_some();
        let factor = match stores || self.traits.delivers {
            true => STORING,
            false => 1,
        };
        let resident = |at: usize| dataset.resident(view.db(), args.get(at)?);
        let mut sources = self.sources(args);
        let Work::Some(count) = work else {
            return factor * work.of(&sources.map(resident).collect::<Vec<_>>());
        };
        let Some((at, first)) = sources.next().and_then(|at| Some((at, resident(at)?))) else {
            return 0;
        };
        let all = first.all_work();
        if !dataset.work().is_long(factor * all) {
            return 0;
        }
        let some = first.work(count(view, &first, &mut Args::after(args, at)).unwrap_or(0));
        let pays = stores || some * EDITED_FROM_ONE_IN >= all;
        if pays { factor * some } else { 0 }
    }
}
