//! Counts the memory and the work of one JSON command against its [`Budget`], before the command changes anything.
//!
//! All replicas must refuse the same commands, so changing a figure needs a new level.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use keyspace::dataset::Txn;
use keyspace::types::json::Json;

use super::path::{STEPS_PER_BYTE, too_much_work};
use crate::budget::{self, Budget};
use crate::error::{CommandError, CommandResult};
use crate::sample::MAX_REPLY_BYTES;

/// The fuel for all searches of one command: this base, plus more for each document and each of its bytes.
pub(super) const FREE_SEARCH_STEPS: usize = 24 << 20;
const SEARCH_STEPS_OF_DOCUMENT: usize = 4096;

/// The fuel for changing one value, besides its bytes; and the fuel for each level of its way.
pub(super) const STEPS_OF_CHANGE: usize = 200;
const STEPS_OF_LEVEL: usize = 200;

/// Copying this many bytes costs one unit of fuel.
pub(super) const BYTES_COPIED: usize = 16;

/// The memory that a write keeps for each match, its part of the reply included; and for each level of the way.
const BYTES_OF_MATCH: usize = 56;
const BYTES_OF_LEVEL: usize = 8;

/// The memory and the work that one JSON command has used so far.
pub(super) struct Meter {
    budget: Budget,
    /// False below [`storage::level::BOUNDED_COMMANDS`].
    pub(super) is_on: bool,
    /// A further limit on all work, which only search indexes set.
    pub(super) max_steps: usize,
    steps: Cell<usize>,
    search_steps: Cell<usize>,
    held_bytes: Cell<usize>,
    /// The bytes that [`Self::reserve`] has yet to reserve: this field and the next.
    stored_bytes: Cell<usize>,
    rewritten_bytes: Cell<usize>,
    /// The number of documents, and their bytes.
    documents: Cell<(usize, usize)>,
    keys: RefCell<BTreeSet<Box<[u8]>>>,
}

fn add(sum: &Cell<usize>, more: usize) -> usize {
    sum.set(sum.get().saturating_add(more));
    sum.get()
}

impl Meter {
    pub(super) fn new(budget: Budget, is_on: bool) -> Self {
        Self {
            budget,
            is_on,
            max_steps: usize::MAX,
            steps: Cell::default(),
            search_steps: Cell::default(),
            held_bytes: Cell::default(),
            stored_bytes: Cell::default(),
            rewritten_bytes: Cell::default(),
            documents: Cell::default(),
            keys: RefCell::default(),
        }
    }

    /// Raises the limits on searches and on the reply by the size of a document.
    pub(super) fn allow_for(&self, root: Json<'_>) {
        let (count, bytes) = self.documents.get();
        self.documents
            .set((count + 1, bytes + root.document_bytes()));
    }

    /// Like [`Self::allow_for`], for a command with several keys. Each key counts once.
    pub(super) fn allow_for_key(&self, key: &[u8], root: Json<'_>) {
        if self.keys.borrow_mut().insert(key.into()) {
            self.allow_for(root);
        }
    }

    /// Counts work.
    pub(super) fn work(&self, steps: usize) -> CommandResult {
        match add(&self.steps, steps) {
            sum if sum > self.max_steps => Err(too_much_work()),
            sum => self.budget.check_work(1, sum),
        }
    }

    /// The fuel that [`Self::work`] has counted.
    pub(super) fn steps(&self) -> usize {
        self.steps.get()
    }

    /// Counts the work of a path that may have several matches.
    pub(super) fn search(&self, steps: usize) -> CommandResult {
        let (count, bytes) = self.documents.get();
        let allowed = FREE_SEARCH_STEPS + count * SEARCH_STEPS_OF_DOCUMENT + bytes * STEPS_PER_BYTE;
        if !self.is_on {
            return Ok(());
        }
        let sum = self.search_steps.get() + steps;
        self.search_steps.set(sum.min(allowed));
        if sum > allowed {
            Err(too_much_work())
        } else {
            self.work(steps)
        }
    }

    /// The fuel that [`Self::search`] has counted.
    pub(super) fn search_steps(&self) -> usize {
        self.search_steps.get()
    }

    /// Counts memory that is free again when the command ends.
    pub(super) fn hold(&self, bytes: usize) -> CommandResult {
        self.budget.check(add(&self.held_bytes, bytes))
    }

    /// Undoes a [`Self::hold`].
    pub(super) fn release(&self, bytes: usize) {
        self.held_bytes.set(self.held_bytes.get() - bytes);
    }

    /// The memory that is held now.
    pub(super) fn held_bytes(&self) -> usize {
        self.held_bytes.get()
    }

    /// Undoes each [`Self::hold`] since [`Self::held_bytes`] returned `bytes`.
    pub(super) fn release_to(&self, bytes: usize) {
        self.held_bytes.set(bytes);
    }

    /// Counts memory that stays.
    pub(super) fn store(&self, bytes: usize) -> CommandResult {
        add(&self.stored_bytes, bytes);
        self.hold(bytes)
    }

    /// Counts a value that goes to several places, in memory and in records. The first copy counts with the arguments.
    pub(super) fn store_copies(&self, places: usize, bytes: usize) -> CommandResult {
        self.store(places.saturating_sub(1).saturating_mul(2 * bytes))
    }

    /// Counts the records of pages that change.
    pub(super) fn rewrite(&self, bytes: usize) -> CommandResult {
        add(&self.rewritten_bytes, bytes);
        self.hold(bytes)
    }

    /// Reserves the memory counted for the document at `key`. A script that rewrites the document many times pays for it once.
    pub(super) fn reserve(
        &self,
        txn: &mut Txn<'_>,
        key: &[u8],
        document_bytes: usize,
    ) -> CommandResult {
        if !self.is_on {
            return Ok(());
        }
        budget::reserve(txn, self.stored_bytes.take())?;
        match self.rewritten_bytes.take() {
            0 => Ok(()),
            bytes => budget::reserve_in(txn, key, bytes, document_bytes),
        }
    }

    /// Counts a match of a write.
    pub(super) fn note_match(&self, depth: usize) -> CommandResult {
        self.hold(BYTES_OF_MATCH + depth * BYTES_OF_LEVEL)?;
        self.change(depth)
    }

    /// Counts the work of a change that lies `depth` levels deep.
    pub(super) fn change(&self, depth: usize) -> CommandResult {
        self.work(STEPS_OF_CHANGE + depth * STEPS_OF_LEVEL)
    }

    /// Counts the removal of members. Each moves the object's last member, which may be the same long string every time.
    pub(super) fn remove_members(&self, object: Json<'_>, count: usize) -> CommandResult {
        if count < 2 || !object.is_paged() {
            return Ok(());
        }
        let moved = object.children_from(object.len().saturating_sub(count));
        let sizes = moved
            .map(|(name, value)| name.len() + if value.is_paged() { 0 } else { value.bytes() });
        self.work(count * (sizes.max().unwrap_or(0) / BYTES_COPIED))
    }

    /// The longest reply. A text is in memory twice, and reading the data once is always allowed.
    pub(super) fn max_reply_bytes(&self) -> usize {
        let (_, bytes) = self.documents.get();
        MAX_REPLY_BYTES.min(self.budget.bytes() / 2 + bytes)
    }

    /// Refuses a reply of this length, if that is too long.
    pub(super) fn check_reply(&self, bytes: usize) -> CommandResult {
        match bytes <= self.max_reply_bytes() {
            true => Ok(()),
            false => Err(self.reply_too_long()),
        }
    }

    #[cold]
    pub(super) fn reply_too_long(&self) -> CommandError {
        match self.max_reply_bytes() {
            MAX_REPLY_BYTES => CommandError::REPLY_TOO_LONG,
            _ => self.budget.exceeded(),
        }
    }
}
