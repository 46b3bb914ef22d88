//! The search indexes of a database, and the keys that have changed since they last looked.
//!
//! Only definitions are replicated. The contents of an index are derived: each replica builds its own, and no entry's effect depends on
//! them. This crate knows neither the meaning of a definition nor the contents.
//!
//! The write set sees every change of a key, whatever has caused it. So it notes the *dirty* keys here, and that is all that a write does
//! for an index.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;

/// Beyond this many bytes of dirty keys, an index stops following changes, and is built anew. Writers are slowed long before.
const MOST_DIRTY_BYTES: usize = 32 << 20;
/// The memory of a dirty key besides its bytes.
const KEY_BYTES: usize = 40;

/// A search index. A flush, a snapshot and a change of its definition replace it by a new one, which has no contents.
pub struct SearchIndex {
    /// Its name.
    pub name: Bytes,
    /// The arguments of FT.CREATE after the name.
    pub arguments: Vec<Bytes>,
    /// Its keys begin with one of these.
    pub prefixes: Vec<Bytes>,
    /// `None` while it does not follow changes.
    dirty: Mutex<Option<Dirty>>,
    contents: OnceLock<Box<dyn Any + Send + Sync>>,
    bytes: AtomicU64,
}

#[derive(Default)]
struct Dirty {
    keys: BTreeSet<Box<[u8]>>,
    bytes: usize,
}

impl SearchIndex {
    /// An index without contents, which does not follow changes yet.
    pub fn new(name: Bytes, arguments: Vec<Bytes>, prefixes: Vec<Bytes>) -> Arc<Self> {
        Arc::new(Self {
            name,
            arguments,
            prefixes,
            dirty: Mutex::default(),
            contents: OnceLock::new(),
            bytes: AtomicU64::new(0),
        })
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

    /// Its contents. The first caller builds them with `make`.
    ///
    /// # Panics
    /// If an earlier caller used another type.
    #[expect(clippy::expect_used, reason = "a mistake of the programmer")]
    pub fn contents<T: Any + Send + Sync>(&self, make: impl FnOnce() -> T) -> &T {
        let contents = self.contents.get_or_init(|| Box::new(make()));
        contents
            .downcast_ref()
            .expect("all indexes have one type of contents")
    }

    /// Sets the memory of its contents. It counts as data.
    pub fn set_bytes(&self, bytes: u64) {
        self.bytes.store(bytes, Ordering::Relaxed);
    }

    /// The memory of its contents.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Notes all changes from now on. Call it under the data set's lock, before reading any key.
    pub fn follow(&self) {
        *self.dirty.lock() = Some(Dirty::default());
    }

    /// The number of dirty keys. `None` if changes were missed, so that the contents must be built anew.
    pub fn dirty_keys(&self) -> Option<usize> {
        self.dirty.lock().as_ref().map(|it| it.keys.len())
    }

    /// Whether a key may have changed since it was last taken.
    pub fn is_dirty(&self, key: &[u8]) -> bool {
        self.dirty
            .lock()
            .as_ref()
            .is_none_or(|it| it.keys.contains(key))
    }

    /// Takes a dirty key. The caller reads it before it releases the data set's lock.
    pub fn take_dirty(&self) -> Option<Box<[u8]>> {
        let mut dirty = self.dirty.lock();
        let dirty = dirty.as_mut()?;
        dirty
            .keys
            .pop_first()
            .inspect(|key| dirty.bytes -= KEY_BYTES + key.len())
    }

    fn note(&self, key: &[u8]) {
        let mut noted = self.dirty.lock();
        if let Some(dirty) = noted.as_mut().filter(|it| !it.keys.contains(key)) {
            dirty.keys.insert(key.into());
            dirty.bytes += KEY_BYTES + key.len();
            noted.take_if(|it| it.bytes > MOST_DIRTY_BYTES);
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
        self.all
            .iter()
            .filter(|it| it.covers(key))
            .for_each(|it| it.note(key));
    }
}
