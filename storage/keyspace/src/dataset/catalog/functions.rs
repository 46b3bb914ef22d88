//! The index from the names of functions to their libraries.
//!
//! It is derived state. Only Lua can tell which functions a library registers, so a new library is indexed by the next lookup.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::{RwLock, RwLockWriteGuard};

use crate::shared_map::SharedMap;

/// The memory of a function, besides its name and description.
const FUNCTION_BYTES: usize = 300;

type Name = Arc<[u8]>;

/// The functions that a library registers.
pub struct Registered {
    /// Their names, in lower case.
    pub names: Vec<Arc<[u8]>>,
    /// The bytes of their names and descriptions.
    pub text_bytes: usize,
}

/// The functions of all libraries.
#[derive(Clone, Default)]
pub struct FunctionIndex {
    /// The edition of Lua in which the libraries were loaded. In another one they may register other functions.
    edition: Option<u8>,
    /// The libraries that are not indexed yet.
    pending: SharedMap<Name, ()>,
    by_library: SharedMap<Name, Arc<Registered>>,
    /// Each list is sorted. It has several libraries only after a change of the edition.
    by_function: SharedMap<Name, Vec<Name>>,
    functions: usize,
    text_bytes: usize,
}

impl FunctionIndex {
    /// The libraries that have a function of this name, ignoring case, in the order of their names.
    pub fn libraries_of(&self, function: &[u8]) -> &[Arc<[u8]>] {
        let found = match function.iter().any(u8::is_ascii_uppercase) {
            true => self.by_function.get(&function.to_ascii_lowercase()[..]),
            false => self.by_function.get(function),
        };
        found.map_or(&[], Vec::as_slice)
    }

    /// The functions of a library.
    pub fn of_library(&self, name: &[u8]) -> Option<&Registered> {
        self.by_library.get(name).map(Arc::as_ref)
    }

    /// The number of functions.
    pub fn functions(&self) -> usize {
        self.functions
    }

    /// The bytes of all names and descriptions.
    pub fn text_bytes(&self) -> usize {
        self.text_bytes
    }

    /// The compiled library has a name too.
    fn memory_bytes(&self) -> usize {
        self.functions * FUNCTION_BYTES + 2 * self.text_bytes
    }

    fn add(&mut self, library: &Name, registered: Registered) {
        for function in &registered.names {
            let mut libraries = self.libraries_of(function).to_vec();
            if let Err(at) = libraries.binary_search(library) {
                libraries.reserve_exact(1);
                libraries.insert(at, Arc::clone(library));
            }
            self.by_function.insert(Arc::clone(function), libraries);
        }
        self.functions += registered.names.len();
        self.text_bytes += registered.text_bytes;
        self.by_library
            .insert(Arc::clone(library), Arc::new(registered));
    }

    fn remove(&mut self, library: &[u8]) {
        self.pending.remove(library);
        let Some(registered) = self.by_library.remove(library) else {
            return;
        };
        for function in &registered.names {
            let mut libraries = self.by_function.remove(function).unwrap_or_default();
            libraries.retain(|it| **it != *library);
            if !libraries.is_empty() {
                self.by_function.insert(Arc::clone(function), libraries);
            }
        }
        self.functions -= registered.names.len();
        self.text_bytes -= registered.text_bytes;
    }
}

/// A [`FunctionIndex`] that readers bring up to date.
#[derive(Default)]
pub(super) struct LazyIndex {
    index: RwLock<FunctionIndex>,
    /// Outside the lock, which is held while libraries are compiled.
    memory_bytes: AtomicUsize,
}

impl Clone for LazyIndex {
    fn clone(&self) -> Self {
        let index = self.index.read().clone();
        Self {
            memory_bytes: index.memory_bytes().into(),
            index: RwLock::new(index),
        }
    }
}

impl LazyIndex {
    pub(super) fn memory_bytes(&self) -> usize {
        self.memory_bytes.load(Ordering::Relaxed)
    }

    /// Notes that a library was added, replaced or removed.
    pub(super) fn note(&mut self, library: &Name, exists: bool) {
        let index = self.index.get_mut();
        index.remove(library);
        if exists && index.edition.is_some() {
            index.pending.insert(Arc::clone(library), ());
        }
        *self.memory_bytes.get_mut() = index.memory_bytes();
    }

    /// The index of these `libraries`. Calls `register` for those that are new, or for all if the edition is.
    pub(super) fn get<L: Clone>(
        &self,
        edition: u8,
        libraries: &SharedMap<Name, L>,
        register: impl Fn(&L) -> Registered,
    ) -> impl Deref<Target = FunctionIndex> {
        let index = self.index.read();
        if index.edition == Some(edition) && index.pending.is_empty() {
            return index;
        }
        drop(index);
        let mut index = self.index.write();
        if index.edition != Some(edition) {
            *index = FunctionIndex::default();
            index.edition = Some(edition);
            for (name, library) in libraries.iter() {
                index.add(name, register(library));
            }
        }
        let pending = std::mem::take(&mut index.pending);
        for (name, ()) in pending.iter() {
            if let Some(library) = libraries.get(name) {
                index.add(name, register(library));
            }
        }
        self.memory_bytes
            .store(index.memory_bytes(), Ordering::Relaxed);
        RwLockWriteGuard::downgrade(index)
    }
}
