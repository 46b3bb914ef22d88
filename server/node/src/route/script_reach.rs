//! Remembers which scripts keep to the slot of their declared keys: see [`commands::script::keeps_to_declared_keys`].

use std::sync::atomic::{AtomicU64, Ordering};

use commands::script::{self, NamedBy, Program};
use commands::spec::DataHandler;
use machine::Call;
use siphasher::sip::SipHasher13;

use super::Regions;

/// The size of the table, which is indexed by hash. A script that has lost its place is checked again.
const PLACES: usize = 4096;

/// Each place has the hash of a script's name, with the verdict in its lowest bit.
pub(super) struct Verdicts([AtomicU64; PLACES]);

impl Default for Verdicts {
    fn default() -> Self {
        Self([const { AtomicU64::new(0) }; PLACES])
    }
}

impl Verdicts {
    fn place(&self, hash: u64) -> &AtomicU64 {
        &self.0[(hash >> 32) as usize % PLACES]
    }

    fn get(&self, hash: u64) -> Option<bool> {
        let known = self.place(hash).load(Ordering::Relaxed);
        (known | 1 == hash | 1).then_some(known & 1 == 1)
    }

    fn check(&self, hash: u64, source: &[u8], is_library: bool) -> bool {
        let keeps = script::keeps_to_declared_keys(source, is_library);
        self.place(hash)
            .store(hash & !1 | u64::from(keeps), Ordering::Relaxed);
        keeps
    }
}

impl Regions {
    /// Whether a script is known to use only keys of one slot, if it declares no others.
    pub(super) fn keeps_to_its_slot(&self, call: Call<'_>) -> bool {
        let (DataHandler::Program(program), name) = (call.command.handler, call.args[1]) else {
            return true;
        };
        if machine::have_one_hash_tag(call.keys()) {
            return true;
        }
        let hash = self.hash_of(program.named_by, name);
        self.verdicts
            .get(hash)
            .unwrap_or_else(|| self.check_script(program, name, hash))
    }

    /// Checks a script that only a remote Region has.
    pub(super) fn note_script(&self, source: &[u8]) {
        let name = script::digest(source)
            .map(|byte| format!("{byte:02x}"))
            .concat();
        self.verdicts.check(
            self.hash_of(NamedBy::Digest, name.as_bytes()),
            source,
            false,
        );
    }

    #[cold]
    fn check_script(&self, program: Program, name: &[u8], hash: u64) -> bool {
        if program.named_by == NamedBy::Source {
            return self.verdicts.check(hash, name, false);
        }
        let is_library = program.named_by == NamedBy::Function;
        let source = self
            .each()
            .iter()
            .find_map(|it| machine::source_of(&it.memory(), program, name));
        // Another node may know more, so a script that is missing here is in doubt.
        source.is_some_and(|source| self.verdicts.check(hash, &source, is_library))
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
