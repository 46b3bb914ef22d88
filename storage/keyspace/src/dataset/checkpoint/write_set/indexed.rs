//! The search indexes of a database, and the keys that have changed since they last looked.
//!
//! Only definitions are replicated. The contents of an index are derived: each replica builds its own, and no entry's effect depends on
//! them. This crate knows neither the meaning of a definition nor the contents.
//!
//! The write set sees every change of a key, whatever has caused it. So it notes the *dirty* keys here, and that is all that a write does
//! for an index.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;

/// Beyond this many bytes of dirty keys, an index stops following changes, and is built anew. Writers are slowed long before.
const MOST_DIRTY_BYTES: usize = 32 << 20;
/// The memory of a dirty key besides its bytes.
const KEY_BYTES: usize = 60;
/// A key counts once more for each this many indexes that cover it. So its copies are bounded, however many indexes there are.
const COPIES: usize = 4;

/// The memory of a definition, of each of its arguments, and of an alias, besides their bytes.
const DEFINITION_BYTES: usize = 400;
const ARGUMENT_BYTES: usize = 48;
const ALIAS_BYTES: usize = 160;

/// A search index. A flush and a snapshot replace it by a new one, which has no contents.
pub struct SearchIndex {
    /// Its name.
    pub name: Bytes,
    /// The arguments of FT.CREATE after the name.
    pub arguments: Vec<Bytes>,
    /// Its keys begin with one of these.
    pub prefixes: Vec<Bytes>,
    definition_bytes: usize,
    derived: AnyOnce,
    lasting: Arc<Lasting>,
}

/// What an index keeps when it is altered.
#[derive(Default)]
struct Lasting {
    /// `None` while it does not follow changes.
    dirty: Mutex<Option<Dirty>>,
    contents: AnyOnce,
    bytes: AtomicU64,
}

#[derive(Default)]
struct Dirty {
    /// Each with the number of its last change, and the bytes for which it counts.
    keys: BTreeMap<Box<[u8]>, (u64, usize)>,
    bytes: usize,
    last_change: u64,
}

/// A value of a type that this crate does not know.
#[derive(Default)]
struct AnyOnce(OnceLock<Box<dyn Any + Send + Sync>>);

impl AnyOnce {
    #[expect(clippy::expect_used, reason = "a mistake of the programmer")]
    fn get<T: Any + Send + Sync>(&self, make: impl FnOnce() -> T) -> &T {
        let value = self.0.get_or_init(|| Box::new(make()));
        value.downcast_ref().expect("all callers use one type")
    }
}

fn definition_bytes(name: &[u8], arguments: &[Bytes], prefixes: &[Bytes]) -> usize {
    let words = arguments.iter().chain(prefixes);
    DEFINITION_BYTES + name.len() + words.map(|it| ARGUMENT_BYTES + it.len()).sum::<usize>()
}

impl SearchIndex {
    /// An index without contents, which does not follow changes yet.
    pub fn new(name: Bytes, arguments: Vec<Bytes>, prefixes: Vec<Bytes>) -> Arc<Self> {
        Arc::new(Self {
            definition_bytes: definition_bytes(&name, &arguments, &prefixes),
            name,
            arguments,
            prefixes,
            derived: AnyOnce::default(),
            lasting: Arc::default(),
        })
    }

    /// The index with more arguments. It has the same contents and dirty keys.
    pub fn altered(&self, arguments: Vec<Bytes>) -> Arc<Self> {
        Arc::new(Self {
            definition_bytes: definition_bytes(&self.name, &arguments, &self.prefixes),
            name: self.name.clone(),
            arguments,
            prefixes: self.prefixes.clone(),
            derived: AnyOnce::default(),
            lasting: Arc::clone(&self.lasting),
        })
    }

    /// The memory of its definition. It is the same on all replicas.
    pub fn definition_bytes(&self) -> usize {
        self.definition_bytes
    }

    /// Whether both are one index, which may have been altered.
    pub fn shares_contents(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.lasting, &other.lasting)
    }

    pub(crate) fn emptied(&self) -> Arc<Self> {
        Self::new(
            self.name.clone(),
            self.arguments.clone(),
            self.prefixes.clone(),
        )
    }

    /// Whether a key has one of its prefixes.
    #[inline]
    pub fn covers(&self, key: &[u8]) -> bool {
        self.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }

    /// What is derived from its definition. The first caller builds it with `make`, and all must use one type.
    pub fn derived<T: Any + Send + Sync>(&self, make: impl FnOnce() -> T) -> &T {
        self.derived.get(make)
    }

    /// The same for its contents, which last when it is [altered](Self::altered).
    pub fn contents<T: Any + Send + Sync>(&self, make: impl FnOnce() -> T) -> &T {
        self.lasting.contents.get(make)
    }

    /// Sets the memory of its contents. It counts as data.
    pub fn set_bytes(&self, bytes: u64) {
        self.lasting.bytes.store(bytes, Ordering::Relaxed);
    }

    /// The memory of its contents.
    pub fn bytes(&self) -> u64 {
        self.lasting.bytes.load(Ordering::Relaxed)
    }

    /// Notes all changes from now on. Call it under the data set's lock, before reading any key.
    pub fn follow(&self) {
        *self.lasting.dirty.lock() = Some(Dirty::default());
    }

    /// The number of dirty keys. `None` if changes were missed, so that the contents must be built anew.
    pub fn dirty_keys(&self) -> Option<usize> {
        self.lasting.dirty.lock().as_ref().map(|it| it.keys.len())
    }

    /// Whether a key may have changed since it was last taken.
    pub fn is_dirty(&self, key: &[u8]) -> bool {
        self.is_dirty_after(key, 0)
    }

    /// Whether it may also have changed after the change with this number.
    pub fn is_dirty_after(&self, key: &[u8], change: u64) -> bool {
        let dirty = self.lasting.dirty.lock();
        dirty
            .as_ref()
            .is_none_or(|it| it.keys.get(key).is_some_and(|(last, _)| *last > change))
    }

    /// The number of the last change of a key. Changes count from 1, anew at [`Self::follow`].
    pub fn last_change(&self) -> u64 {
        self.lasting
            .dirty
            .lock()
            .as_ref()
            .map_or(0, |it| it.last_change)
    }

    /// The dirty keys that have changed after the change with this number. They stay dirty.
    pub fn dirty_after(&self, change: u64) -> Vec<Box<[u8]>> {
        let dirty = self.lasting.dirty.lock();
        let keys = dirty
            .iter()
            .filter(|it| it.last_change > change)
            .flat_map(|it| &it.keys);
        keys.filter(|(_, (last, _))| *last > change)
            .map(|(key, _)| key.clone())
            .collect()
    }

    /// Takes a dirty key. The caller reads it before it releases the data set's lock.
    pub fn take_dirty(&self) -> Option<Box<[u8]>> {
        let mut dirty = self.lasting.dirty.lock();
        let dirty = dirty.as_mut()?;
        let (key, (_, bytes)) = dirty.keys.pop_first()?;
        dirty.bytes -= bytes;
        Some(key)
    }

    fn note(&self, key: &[u8], bytes: usize) {
        let mut noted = self.lasting.dirty.lock();
        let Some(dirty) = noted.as_mut() else {
            return;
        };
        dirty.last_change += 1;
        if let Some((last, _)) = dirty.keys.get_mut(key) {
            *last = dirty.last_change;
        } else if dirty.bytes + bytes > MOST_DIRTY_BYTES {
            *noted = None;
        } else {
            dirty.keys.insert(key.into(), (dirty.last_change, bytes));
            dirty.bytes += bytes;
        }
    }
}

/// The indexes of one database.
#[derive(Clone, Default)]
pub struct Indexes {
    /// In the order of their names.
    pub(crate) all: Vec<Arc<SearchIndex>>,
    /// The name of each alias's index.
    pub(crate) aliases: BTreeMap<Bytes, Bytes>,
}

impl Indexes {
    /// All of them, in the order of their names.
    pub fn all(&self) -> &[Arc<SearchIndex>] {
        &self.all
    }

    /// The index with this name.
    pub fn named(&self, name: &[u8]) -> Option<&Arc<SearchIndex>> {
        self.all.get(self.position(name).ok()?)
    }

    /// The index with this name or alias.
    pub fn get(&self, name: &[u8]) -> Option<&Arc<SearchIndex>> {
        self.named(name)
            .or_else(|| self.named(self.aliases.get(name)?))
    }

    /// All aliases, each with the name of its index.
    pub fn aliases(&self) -> &BTreeMap<Bytes, Bytes> {
        &self.aliases
    }

    /// The memory of an alias.
    pub fn alias_bytes(alias: &[u8]) -> usize {
        ALIAS_BYTES + alias.len()
    }

    /// The memory of the definitions and aliases.
    pub(crate) fn definition_bytes(&self) -> usize {
        let aliases = self.aliases.keys().map(|it| Self::alias_bytes(it));
        let definitions = self.all.iter().map(|it| it.definition_bytes);
        aliases.chain(definitions).sum()
    }

    pub(crate) fn position(&self, name: &[u8]) -> Result<usize, usize> {
        self.all.binary_search_by(|it| it.name[..].cmp(name))
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.all.iter().map(|it| it.bytes()).sum()
    }

    /// The same definitions, without contents.
    pub(crate) fn emptied(&self) -> Self {
        Self {
            all: self.all.iter().map(|it| it.emptied()).collect(),
            aliases: self.aliases.clone(),
        }
    }

    /// Notes that a key has changed.
    #[inline(never)]
    pub(super) fn note(&self, key: &[u8]) {
        let covering =
            smallvec::SmallVec::<_, COPIES>::from_iter(self.all.iter().filter(|it| it.covers(key)));
        let bytes = (KEY_BYTES + key.len()) * covering.len().div_ceil(COPIES);
        covering.iter().for_each(|it| it.note(key, bytes));
    }
}
