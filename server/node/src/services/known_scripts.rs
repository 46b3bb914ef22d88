//! The scripts that may share an entry with other commands.

use std::sync::atomic::{AtomicU64, Ordering};

use siphasher::sip::SipHasher13;

/// Scripts that were seen to write, or to finish, quickly. Only these share an entry with other commands of their pipeline, because a
/// script that never ends must be detected first.
pub struct Known([AtomicU64; KNOWN]);

/// The size of the table, which is indexed by hash. A script that has lost its slot is tried again.
const KNOWN: usize = 1024;

impl Default for Known {
    fn default() -> Self {
        Self([const { AtomicU64::new(0) }; KNOWN])
    }
}

impl Known {
    /// Returns the table slot and the hash for the name of a script or function.
    fn mark(&self, name: &[u8]) -> (&AtomicU64, u64) {
        let hash = SipHasher13::new().hash(name) | 1;
        (&self.0[(hash >> 32) as usize % KNOWN], hash)
    }

    /// Records a script as known.
    pub fn note(&self, name: &[u8]) {
        let (place, hash) = self.mark(name);
        place.store(hash, Ordering::Relaxed);
    }

    /// Forgets all scripts, because the same function names may now mean other code.
    pub fn forget(&self) {
        self.0
            .iter()
            .for_each(|place| place.store(0, Ordering::Relaxed));
    }

    /// Whether a script is known.
    pub fn has(&self, name: &[u8]) -> bool {
        let (place, hash) = self.mark(name);
        place.load(Ordering::Relaxed) == hash
    }
}

#[cfg(test)]
mod tests {
    use super::Known;

    #[test]
    fn a_script_is_known_once_it_was_noted() {
        let known = Known::default();
        assert!(!known.has(b"return 1") && !known.has(b""));
        known.note(b"return 1");
        assert!(known.has(b"return 1") && !known.has(b"return 2"));
        known.forget();
        assert!(!known.has(b"return 1"));
    }
}
