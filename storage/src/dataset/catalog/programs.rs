//! Scripts and function libraries. They belong to no key, but are replicated state, so every node has the same ones.
//!
//! Only the sources are saved. The compiled form of a source is cached with it in memory ([`Program::made`]).

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use crate::dataset::format::record::{put_varint, take_varint};
use crate::proto::shard::CatalogProgram;

/// The SHA-1 of a script's source.
pub type Digest = [u8; 20];

/// The most scripts, and bytes of scripts, that are cached after being run but not loaded. The oldest are evicted first.
const MOST_CACHED: usize = 512;
const MOST_CACHED_BYTES: usize = 16 << 20;

/// The source of a script or library, and its cached compiled form.
pub struct Program {
    /// The source, as the client sent it.
    pub source: Bytes,
    made: OnceLock<Box<dyn Any + Send + Sync>>,
}

impl Program {
    /// A program that is not stored in the data set yet.
    pub fn new(source: Bytes) -> Arc<Self> {
        Arc::new(Self {
            source,
            made: OnceLock::new(),
        })
    }

    /// The compiled form. The first caller builds it with `make`. All callers must use the same type `T`.
    ///
    /// # Panics
    /// If an earlier caller used another type.
    #[expect(clippy::expect_used, reason = "a mistake of the programmer")]
    pub fn made<T: Any + Send + Sync>(&self, make: impl FnOnce(&[u8]) -> T) -> &T {
        let made = self.made.get_or_init(|| Box::new(make(&self.source)));
        made.downcast_ref().expect("one type is made of a source")
    }
}

#[derive(Clone)]
struct Script {
    program: Arc<Program>,
    /// The sequence number of a script that was only run. `None` for a loaded script, which is never evicted.
    cached: Option<u64>,
}

/// All scripts and libraries.
#[derive(Clone, Default)]
pub struct Programs {
    scripts: BTreeMap<Digest, Script>,
    /// The scripts that may be evicted, oldest first.
    cached: BTreeMap<u64, Digest>,
    cached_bytes: usize,
    next: u64,
    /// The number of evicted scripts.
    pub(crate) evicted: u64,
    libraries: BTreeMap<Box<[u8]>, Arc<Program>>,
    /// Names of records that the next checkpoint writes or deletes.
    changed: BTreeSet<Vec<u8>>,
}

pub(crate) const SCRIPT: u8 = b's';
pub(crate) const LIBRARY: u8 = b'l';

impl Programs {
    /// The script of this digest.
    pub fn script(&self, digest: &Digest) -> Option<&Arc<Program>> {
        self.scripts.get(digest).map(|script| &script.program)
    }

    /// How many scripts there are, and their bytes.
    pub fn scripts(&self) -> (usize, usize) {
        let sources = self.scripts.values().map(|script| &script.program.source);
        (self.scripts.len(), sources.map(Bytes::len).sum())
    }

    /// Whether there is a library of this name.
    pub fn has_library(&self, name: &[u8]) -> bool {
        self.libraries.contains_key(name)
    }

    /// All libraries by name.
    pub fn libraries(&self) -> impl Iterator<Item = (&[u8], &Arc<Program>)> {
        self.libraries
            .iter()
            .map(|(name, program)| (&**name, program))
    }

    /// Stores a script. With `for_good` it counts as loaded, and is never evicted.
    pub(crate) fn keep_script(
        &mut self,
        digest: Digest,
        source: &[u8],
        for_good: bool,
    ) -> Arc<Program> {
        if let Some(known) = self.scripts.get_mut(&digest) {
            if for_good && let Some(number) = known.cached.take() {
                self.cached.remove(&number);
                self.cached_bytes -= known.program.source.len();
                self.changed.insert(script_name(&digest));
            }
            return Arc::clone(&known.program);
        }
        let program = Program::new(Bytes::copy_from_slice(source));
        let cached = (!for_good).then_some(self.next);
        self.insert(digest, Arc::clone(&program), cached);
        self.changed.insert(script_name(&digest));
        while self.cached.len() > MOST_CACHED
            || (self.cached_bytes > MOST_CACHED_BYTES && self.cached.len() > 1)
        {
            let Some((_, first)) = self.cached.pop_first() else {
                break;
            };
            if let Some(gone) = self.scripts.remove(&first) {
                self.cached_bytes -= gone.program.source.len();
            }
            self.changed.insert(script_name(&first));
            self.evicted += 1;
        }
        program
    }

    fn insert(&mut self, digest: Digest, program: Arc<Program>, cached: Option<u64>) {
        if let Some(number) = cached {
            self.next = self.next.max(number + 1);
            self.cached.insert(number, digest);
            self.cached_bytes += program.source.len();
        }
        self.scripts.insert(digest, Script { program, cached });
    }

    pub(crate) fn forget_scripts(&mut self) {
        let names = self.scripts.keys().map(script_name);
        self.changed.extend(names);
        self.scripts.clear();
        self.cached.clear();
        self.cached_bytes = 0;
    }

    /// Forgets all scripts and libraries.
    pub(crate) fn clear(&mut self) {
        self.forget_scripts();
        let libraries = std::mem::take(&mut self.libraries).into_keys();
        self.changed
            .extend(libraries.map(|name| [&[LIBRARY], &*name].concat()));
    }

    pub(crate) fn set_library(&mut self, name: &[u8], source: &[u8]) -> Arc<Program> {
        let program = Program::new(Bytes::copy_from_slice(source));
        self.libraries.insert(name.into(), Arc::clone(&program));
        self.changed.insert([&[LIBRARY], name].concat());
        program
    }

    pub(crate) fn remove_library(&mut self, name: &[u8]) -> bool {
        self.changed.insert([&[LIBRARY], name].concat());
        self.libraries.remove(name).is_some()
    }

    /// The scripts that were only run, the oldest first.
    pub fn cached(&self) -> impl Iterator<Item = (&Digest, &Bytes)> {
        self.cached
            .values()
            .filter_map(|digest| Some((digest, &self.script(digest)?.source)))
    }

    pub(crate) fn forget_cached(&mut self) {
        for digest in std::mem::take(&mut self.cached).into_values() {
            self.scripts.remove(&digest);
            self.changed.insert(script_name(&digest));
        }
        self.cached_bytes = 0;
    }

    /// The libraries, and the scripts that were loaded.
    pub(crate) fn loaded(&self) -> Vec<CatalogProgram> {
        let libraries = self
            .libraries()
            .map(|(name, program)| ([&[LIBRARY], name].concat(), program));
        let scripts = self
            .scripts
            .iter()
            .filter(|(_, script)| script.cached.is_none());
        let all =
            libraries.chain(scripts.map(|(digest, script)| (script_name(digest), &script.program)));
        all.map(|(name, program)| CatalogProgram {
            name: name.into(),
            source: Some(program.source.clone()),
        })
        .collect()
    }

    /// The changes for [`Self::adopt`] after which [`Self::loaded`] returns `wanted`.
    pub(crate) fn changes_to(&self, mut wanted: Vec<CatalogProgram>) -> Vec<CatalogProgram> {
        let mut own: BTreeMap<_, _> = self
            .loaded()
            .into_iter()
            .map(|it| (it.name, it.source))
            .collect();
        wanted.retain(|program| own.remove(&program.name).flatten() != program.source);
        wanted.extend(
            own.into_keys()
                .map(|name| CatalogProgram { name, source: None }),
        );
        wanted
    }

    /// Applies one change from [`Self::changes_to`]. Returns `None` if its name is invalid.
    pub(crate) fn adopt(&mut self, program: &CatalogProgram) -> Option<()> {
        match (program.name.split_first()?, &program.source) {
            ((&LIBRARY, name), Some(source)) => drop(self.set_library(name, source)),
            ((&LIBRARY, name), None) => drop(self.remove_library(name)),
            ((&SCRIPT, digest), Some(source)) => {
                drop(self.keep_script(digest.try_into().ok()?, source, true))
            }
            ((&SCRIPT, digest), None) => {
                self.scripts.remove(digest);
                self.changed.insert(program.name.to_vec());
            }
            _ => return None,
        }
        Some(())
    }

    /// Whether a script was loaded, and not only run.
    pub(crate) fn is_loaded(&self, digest: &Digest) -> bool {
        self.scripts
            .get(digest)
            .is_some_and(|script| script.cached.is_none())
    }

    /// Takes the records that have changed since the last call. A value of `None` means deleted.
    pub(crate) fn take_changed(&mut self) -> Vec<(Vec<u8>, Option<Bytes>)> {
        let changed = std::mem::take(&mut self.changed);
        let records = changed.into_iter().map(|name| {
            let value = self.encode(&name);
            (name, value)
        });
        records.collect()
    }

    fn encode(&self, name: &[u8]) -> Option<Bytes> {
        let (kind, rest) = name.split_first()?;
        if *kind == LIBRARY {
            return self
                .libraries
                .get(rest)
                .map(|program| program.source.clone());
        }
        let script = self.scripts.get(rest)?;
        let mut value = Vec::with_capacity(script.program.source.len() + 8);
        put_varint(&mut value, script.cached.map_or(0, |number| number + 1));
        value.extend_from_slice(&script.program.source);
        Some(value.into())
    }

    /// Loads a record that [`Self::take_changed`] returned.
    pub(crate) fn load(&mut self, name: &[u8], value: &Bytes) -> Option<()> {
        let (kind, rest) = name.split_first()?;
        if *kind == LIBRARY {
            self.libraries
                .insert(rest.into(), Program::new(value.clone()));
            return Some(());
        }
        let mut source = &value[..];
        let number = take_varint(&mut source)?;
        let program = Program::new(value.slice_ref(source));
        self.insert(rest.try_into().ok()?, program, number.checked_sub(1));
        Some(())
    }
}

fn script_name(digest: &Digest) -> Vec<u8> {
    [&[SCRIPT], &digest[..]].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(number: usize) -> Digest {
        let mut digest = [0; 20];
        digest[..8].copy_from_slice(&number.to_be_bytes());
        digest
    }

    #[test]
    fn eval_scripts_are_evicted_in_order_and_loaded_scripts_stay() {
        let mut programs = Programs::default();
        programs.keep_script(digest(0), b"loaded", true);
        programs.keep_script(digest(1), b"run, then loaded", false);
        programs.keep_script(digest(1), b"run, then loaded", true);
        for number in 2..2 * MOST_CACHED {
            programs.keep_script(digest(number), b"run", false);
        }
        assert_eq!(programs.scripts().0, MOST_CACHED + 2);
        assert!(programs.script(&digest(0)).is_some() && programs.script(&digest(1)).is_some());
        assert!(programs.script(&digest(2)).is_none());
        assert!(programs.script(&digest(2 * MOST_CACHED - 1)).is_some());
        programs.keep_script(digest(2), &vec![b'x'; MOST_CACHED_BYTES + 1], false);
        assert_eq!(
            programs.cached.len(),
            1,
            "the newest may be as large as it is"
        );
        assert_eq!(programs.cached_bytes, MOST_CACHED_BYTES + 1);
    }

    #[test]
    fn programs_round_trip_through_their_records() {
        let mut programs = Programs::default();
        programs.keep_script(digest(0), b"loaded", true);
        for number in 1..4 {
            programs.keep_script(digest(number), b"run", false);
        }
        programs.set_library(b"lib", b"#!lua name=lib");
        let mut copy = Programs::default();
        for (name, value) in programs.take_changed() {
            copy.load(&name, &value.expect("all are there"))
                .expect("sound");
        }
        assert!(programs.take_changed().is_empty() && copy.take_changed().is_empty());
        assert_eq!(copy.cached, programs.cached);
        assert_eq!(
            (copy.next, copy.cached_bytes, copy.scripts()),
            (programs.next, programs.cached_bytes, programs.scripts())
        );
        assert_eq!(copy.libraries().count(), 1);
        programs.forget_scripts();
        assert!(programs.remove_library(b"lib"));
        let gone = programs.take_changed();
        assert_eq!(gone.len(), 5);
        assert!(gone.iter().all(|(_, value)| value.is_none()));
    }
}
