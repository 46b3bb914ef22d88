//! Scripts and function libraries. They belong to no key, but are replicated state, so every node has the same ones.
//!
//! Only the sources are saved. The compiled form of a source is cached with it in memory ([`Program::made`]).

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use storage::proto::shard::CatalogProgram;
use xxhash_rust::xxh3::xxh3_128;

use super::functions::{FunctionIndex, LazyIndex, Registered};
use crate::dataset::format::record::{put_varint, take_varint};
use crate::shared_map::SharedMap;

/// The SHA-1 of a script's source.
pub type Digest = [u8; 20];

/// The most scripts, and bytes of scripts, that are cached after being run but not loaded. The oldest are evicted first.
const MOST_CACHED: usize = 512;
const MOST_CACHED_BYTES: usize = 16 << 20;

/// The memory of a script and of a library, besides the source and the compiled code, which has a cache of its own.
const SCRIPT_BYTES: usize = 450;
const LIBRARY_BYTES: usize = 550;
/// The memory of a change that waits for a checkpoint, besides its name and source.
const CHANGE_BYTES: usize = 128;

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
#[derive(Default)]
pub struct Programs {
    scripts: SharedMap<Digest, Script>,
    /// The bytes of the sources of all scripts.
    script_bytes: usize,
    /// The scripts that may be evicted, oldest first.
    cached: BTreeMap<u64, Digest>,
    cached_bytes: usize,
    next: u64,
    /// The number of evicted scripts.
    pub(crate) evicted: u64,
    libraries: SharedMap<Arc<[u8]>, Arc<Program>>,
    library_bytes: usize,
    /// Shared with the copies that have the same libraries, so that a lookup in any of them serves all.
    functions: Arc<LazyIndex>,
    /// Names of records that the next checkpoint writes or deletes.
    changed: BTreeSet<Vec<u8>>,
    unsaved_bytes: usize,
}

pub(crate) const SCRIPT: u8 = b's';
pub(crate) const LIBRARY: u8 = b'l';
pub(crate) const LONG_LIBRARY: u8 = b'L';

/// The longest name of a system record that fits into a key of the engine.
const MAX_RECORD_NAME_BYTES: usize = u16::MAX as usize - 11;

impl Programs {
    /// The script of this digest.
    pub fn script(&self, digest: &Digest) -> Option<&Arc<Program>> {
        self.scripts.get(digest).map(|script| &script.program)
    }

    /// The number of scripts, and the bytes of their sources.
    pub fn scripts(&self) -> (usize, usize) {
        (self.scripts.len(), self.script_bytes)
    }

    /// The same for the scripts that were loaded, and not only run.
    pub fn loaded_scripts(&self) -> (usize, usize) {
        let count = self.scripts.len() - self.cached.len();
        (count, self.script_bytes - self.cached_bytes)
    }

    /// The library of this name.
    pub fn library(&self, name: &[u8]) -> Option<&Arc<Program>> {
        self.libraries.get(name)
    }

    /// All libraries by name.
    pub fn libraries(&self) -> impl Iterator<Item = (&[u8], &Arc<Program>)> {
        self.libraries
            .iter()
            .map(|(name, program)| (&**name, program))
    }

    /// The number of libraries, and the bytes of their sources.
    pub fn library_totals(&self) -> (usize, usize) {
        (self.libraries.len(), self.library_bytes)
    }

    /// The functions of all libraries in this `edition` of Lua. `register` is called for each library that is not indexed yet.
    /// The result holds a lock: drop it before the next call.
    pub fn functions(
        &self,
        edition: u8,
        register: impl Fn(&Program) -> Registered,
    ) -> impl Deref<Target = FunctionIndex> {
        self.functions
            .get(edition, &self.libraries, move |it| register(it))
    }

    /// The memory of all scripts and libraries, without their compiled code. A compiled form has a second copy of its source.
    pub fn memory_bytes(&self) -> usize {
        self.scripts.len() * SCRIPT_BYTES
            + self.libraries.len() * LIBRARY_BYTES
            + 2 * (self.script_bytes + self.library_bytes)
            + self.functions.memory_bytes()
    }

    pub(crate) fn unsaved_bytes(&self) -> usize {
        self.unsaved_bytes
    }

    /// A copy that is never saved. It shares the loaded scripts and the libraries, so their number does not add to its cost.
    pub(crate) fn shared(&self) -> Self {
        Self {
            scripts: self.scripts.clone(),
            cached: self.cached.clone(),
            libraries: self.libraries.clone(),
            functions: Arc::clone(&self.functions),
            changed: BTreeSet::new(),
            unsaved_bytes: 0,
            ..*self
        }
    }

    /// Returns to an earlier [shared](Self::shared) copy. The next checkpoint still writes the records that have changed meanwhile.
    pub(crate) fn restore(&mut self, earlier: Self) {
        *self = Self {
            changed: std::mem::take(&mut self.changed),
            unsaved_bytes: self.unsaved_bytes,
            ..earlier
        };
    }

    fn note_changed(&mut self, name: Vec<u8>, source_bytes: usize) {
        self.unsaved_bytes += CHANGE_BYTES + name.len() + source_bytes;
        self.changed.insert(name);
    }

    /// Stores a script. With `for_good` it counts as loaded, and is never evicted.
    pub(crate) fn keep_script(
        &mut self,
        digest: Digest,
        source: &[u8],
        for_good: bool,
    ) -> Arc<Program> {
        let program = match self.scripts.get(&digest) {
            Some(known) if !for_good || known.cached.is_none() => {
                return Arc::clone(&known.program);
            }
            Some(known) => Arc::clone(&known.program),
            None => Program::new(Bytes::copy_from_slice(source)),
        };
        self.take_script(&digest);
        let cached = (!for_good).then_some(self.next);
        self.insert(digest, Arc::clone(&program), cached);
        self.note_changed(script_name(&digest), source.len());
        while (self.cached.len() > MOST_CACHED
            || (self.cached_bytes > MOST_CACHED_BYTES && self.cached.len() > 1))
            && let Some((_, oldest)) = self.cached.pop_first()
        {
            self.remove_script(&oldest);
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
        self.script_bytes += program.source.len();
        self.scripts.insert(digest, Script { program, cached });
    }

    /// Undoes [`Self::insert`].
    fn take_script(&mut self, digest: &Digest) {
        let Some(Script { program, cached }) = self.scripts.remove(digest) else {
            return;
        };
        self.script_bytes -= program.source.len();
        if let Some(number) = cached {
            self.cached.remove(&number);
            self.cached_bytes -= program.source.len();
        }
    }

    fn remove_script(&mut self, digest: &Digest) {
        self.take_script(digest);
        self.note_changed(script_name(digest), 0);
    }

    pub(crate) fn forget_scripts(&mut self) {
        for (digest, _) in std::mem::take(&mut self.scripts).iter() {
            self.note_changed(script_name(digest), 0);
        }
        self.cached.clear();
        (self.script_bytes, self.cached_bytes) = (0, 0);
    }

    /// Forgets all scripts and libraries.
    pub(crate) fn clear(&mut self) {
        self.forget_scripts();
        for (name, _) in std::mem::take(&mut self.libraries).iter() {
            self.note_changed(library_name(name), 0);
        }
        (self.library_bytes, self.functions) = (0, Arc::default());
    }

    pub(crate) fn set_library(&mut self, name: &[u8], source: &[u8]) -> Arc<Program> {
        self.note_changed(library_name(name), source.len());
        self.insert_library(name.into(), source)
    }

    fn insert_library(&mut self, name: Arc<[u8]>, source: &[u8]) -> Arc<Program> {
        let program = Program::new(Bytes::copy_from_slice(source));
        Arc::make_mut(&mut self.functions).note(&name, true);
        let replaced = self.libraries.insert(name, Arc::clone(&program));
        self.library_bytes += source.len();
        self.library_bytes -= replaced.map_or(0, |it| it.source.len());
        program
    }

    pub(crate) fn remove_library(&mut self, name: &[u8]) -> bool {
        let Some(removed) = self.libraries.remove(name) else {
            return false;
        };
        Arc::make_mut(&mut self.functions).note(&name.into(), false);
        self.library_bytes -= removed.source.len();
        self.note_changed(library_name(name), 0);
        true
    }

    /// The scripts that were only run, the oldest first.
    pub fn cached(&self) -> impl Iterator<Item = (&Digest, &Bytes)> {
        self.cached
            .values()
            .filter_map(|digest| Some((digest, &self.script(digest)?.source)))
    }

    pub(crate) fn forget_cached(&mut self) {
        for digest in std::mem::take(&mut self.cached).into_values() {
            self.remove_script(&digest);
        }
    }

    /// The source of the library or loaded script whose record has this name.
    pub(crate) fn loaded_source(&self, name: &[u8]) -> Option<&Bytes> {
        let program = match name.split_first()? {
            (&LIBRARY, name) => self.library(name)?,
            (_, digest) => {
                let script = self.scripts.get(digest)?;
                script.cached.is_none().then_some(&script.program)?
            }
        };
        Some(&program.source)
    }

    /// The libraries, and the scripts that were loaded.
    pub(crate) fn loaded(&self) -> Vec<CatalogProgram> {
        let libraries = self
            .libraries()
            .map(|(name, program)| (library_name(name), program));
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
            ((&SCRIPT, digest), None) => self.remove_script(digest.try_into().ok()?),
            _ => return None,
        }
        Some(())
    }

    /// Whether a script was loaded, and not only run.
    pub fn is_loaded(&self, digest: &Digest) -> bool {
        self.scripts
            .get(digest)
            .is_some_and(|script| script.cached.is_none())
    }

    /// Takes the records that have changed since the last call. A value of `None` means deleted.
    pub(crate) fn take_changed(&mut self) -> Vec<(Vec<u8>, Option<Bytes>)> {
        self.unsaved_bytes = 0;
        let changed = std::mem::take(&mut self.changed);
        let records = changed.into_iter().map(|name| {
            let value = self.encode(&name);
            match name.len() > MAX_RECORD_NAME_BYTES {
                true => long_record(&name, value),
                false => (name, value),
            }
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
            self.insert_library(rest.into(), value);
            return Some(());
        }
        let mut source = &value[..];
        let number = take_varint(&mut source)?;
        if *kind == LONG_LIBRARY {
            let (name, source) = source.split_at_checked(number.try_into().ok()?)?;
            self.insert_library(name.get(1..)?.into(), source);
            return Some(());
        }
        // A slice would keep the engine's whole block in memory.
        let program = Program::new(Bytes::copy_from_slice(source));
        self.insert(rest.try_into().ok()?, program, number.checked_sub(1));
        Some(())
    }
}

/// Moves a record's name into its value. Only entries below [`storage::level::BOUNDED_CATALOG`] can load a library with so long a name.
fn long_record(name: &[u8], source: Option<Bytes>) -> (Vec<u8>, Option<Bytes>) {
    let value = source.map(|source| {
        let mut length = Vec::new();
        put_varint(&mut length, name.len() as u64);
        [&length, name, &source].concat().into()
    });
    let hash = xxh3_128(name).to_be_bytes();
    ([&[LONG_LIBRARY], &hash[..]].concat(), value)
}

/// The name of a library's record.
pub(crate) fn library_name(name: &[u8]) -> Vec<u8> {
    [&[LIBRARY], name].concat()
}

/// The name of a script's record.
pub(crate) fn script_name(digest: &Digest) -> Vec<u8> {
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
