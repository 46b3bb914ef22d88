//! Remembers which scripts keep to the slot of their declared keys: see [`commands::script::keeps_to_declared_keys`].
//!
//! The cached results only save work: a script that leaves its slot in an entry is undone. So each node has its own, and may lose any.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use commands::script::{self, NamedBy, Program};
use commands::spec::DataHandler;
use raftstore::clock::monotonic_ns;
use siphasher::sip::SipHasher13;
use state_machine::Call;
use storage::shard::slot_of;

use super::Regions;

/// The size of the table, which is indexed by hash. A script that has lost its place is checked again.
const PLACES: usize = 4096;

/// A script that has left a slot goes straight to the coordinator for up to this time. It may have been its only such run.
const STRAYS_FOR_NS: u64 = 60_000_000_000;

/// What a node knows of scripts. A result is true if the script keeps to its slot.
#[derive(Default)]
pub(super) struct ScriptReachCache {
    of_texts: ReachTable,
    of_runs: ReachTable,
    /// By script, slot and time, because other programs may use the same script within their hash tags.
    of_recent_runs: ReachTable,
    has_undone_any: AtomicBool,
}

/// Each place has the hash of a script's name, with the result in its lowest bit.
struct ReachTable([AtomicU64; PLACES]);

impl Default for ReachTable {
    fn default() -> Self {
        Self([const { AtomicU64::new(0) }; PLACES])
    }
}

impl ReachTable {
    fn place(&self, hash: u64) -> &AtomicU64 {
        &self.0[(hash >> 32) as usize % PLACES]
    }

    fn get(&self, hash: u64) -> Option<bool> {
        let known = self.place(hash).load(Ordering::Relaxed);
        (known | 1 == hash | 1).then_some(known & 1 == 1)
    }

    fn check(&self, hash: u64, source: &[u8], is_library: bool) -> bool {
        let keeps = script::keeps_to_declared_keys(source, is_library);
        self.set(hash, keeps);
        keeps
    }

    fn set(&self, hash: u64, keeps: bool) {
        self.place(hash)
            .store(hash & !1 | u64::from(keeps), Ordering::Relaxed);
    }
}

/// The hash of a call among [`ScriptReachCache::of_recent_runs`].
fn recent(hash: u64, call: Call<'_>) -> u64 {
    let slot = call.keys().next().map(slot_of).unwrap_or_default();
    SipHasher13::new_with_keys(hash, monotonic_ns() / STRAYS_FOR_NS).hash(&slot.0.to_le_bytes())
}

impl Regions {
    /// Whether a script is expected to use only keys of one slot, if it declares no others.
    pub(super) fn keeps_to_its_slot(&self, call: Call<'_>) -> bool {
        let has_tag = state_machine::have_one_hash_tag(call.keys());
        let has_undone_any = self.reach_cache.has_undone_any.load(Ordering::Relaxed);
        if has_tag && !has_undone_any {
            return true;
        }
        self.identify(call).is_none_or(|(program, hash)| {
            (!has_undone_any
                || self
                    .reach_cache
                    .of_recent_runs
                    .get(recent(hash, call))
                    .is_none())
                && (has_tag || self.is_proven(program, call.args[1], hash))
        })
    }

    /// Whether a script has ever left its slot, or else has neither a run nor its text in its favour.
    pub(super) fn is_in_doubt(&self, call: Call<'_>) -> bool {
        self.identify(call).is_some_and(|(program, hash)| {
            let keeps = self.reach_cache.of_runs.get(hash);
            !keeps.unwrap_or_else(|| self.is_proven(program, call.args[1], hash))
        })
    }

    /// Notes how a script has ended in an entry.
    pub(super) fn note_run(&self, call: Call<'_>, was_undone: bool) {
        let (Some((_, hash)), reach_cache) = (self.identify(call), &self.reach_cache) else {
            return;
        };
        if was_undone || reach_cache.of_runs.get(hash).is_none() {
            reach_cache.of_runs.set(hash, !was_undone);
        }
        if was_undone {
            reach_cache.of_recent_runs.set(recent(hash, call), false);
            reach_cache.has_undone_any.store(true, Ordering::Relaxed);
        }
    }

    /// The kind of a script, and the hash of its name. `None` for another command.
    fn identify(&self, call: Call<'_>) -> Option<(Program, u64)> {
        match call.command.handler {
            DataHandler::Program(it) => Some((it, self.hash_of(it.named_by, call.args[1]))),
            _ => None,
        }
    }

    fn is_proven(&self, program: Program, name: &[u8], hash: u64) -> bool {
        let known = self.reach_cache.of_texts.get(hash);
        known.unwrap_or_else(|| self.check_script(program, name, hash))
    }

    /// Checks a script that only a remote Region has.
    pub(super) fn note_script(&self, source: &[u8]) {
        let name = hex::encode(script::digest(source));
        self.reach_cache.of_texts.check(
            self.hash_of(NamedBy::Digest, name.as_bytes()),
            source,
            false,
        );
    }

    #[cold]
    fn check_script(&self, program: Program, name: &[u8], hash: u64) -> bool {
        if program.named_by == NamedBy::Source {
            return self.reach_cache.of_texts.check(hash, name, false);
        }
        let is_library = program.named_by == NamedBy::Function;
        let source = self
            .each()
            .iter()
            .find_map(|it| state_machine::source_of(&it.memory(), program, name));
        // Another node may know more, so a script that is missing here is in doubt.
        source.is_some_and(|source| self.reach_cache.of_texts.check(hash, &source, is_library))
    }

    fn hash_of(&self, named_by: NamedBy, name: &[u8]) -> u64 {
        // A function's name may mean other code in the next catalog.
        let catalog = match named_by {
            NamedBy::Function => self.root.shard().catalog(),
            NamedBy::Source | NamedBy::Digest => 0,
        };
        SipHasher13::new_with_keys(named_by as u64, catalog).hash(name)
    }
}
