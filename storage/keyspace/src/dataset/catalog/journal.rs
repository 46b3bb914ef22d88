//! The names of the programs and users that the Root has changed recently. They let it update another Region without comparing all.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// The memory of the journal. Older changes are forgotten, so a Region that is further behind is compared in full.
const MAX_BYTES: usize = 1 << 20;
/// The memory of a change besides its name.
const CHANGE_BYTES: usize = 80;

/// A part of the catalog that has changed.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Item {
    /// A script or library, by the name of its system record.
    Program(Arc<[u8]>),
    /// A user, by name.
    User(Arc<[u8]>),
}

impl Item {
    fn bytes(&self) -> usize {
        let (Self::Program(name) | Self::User(name)) = self;
        CHANGE_BYTES + name.len()
    }
}

/// All changes after the catalog's version `after`, oldest first, each with its version.
#[derive(Default)]
pub(crate) struct Journal {
    changes: VecDeque<(u64, Item)>,
    after: u64,
    bytes: usize,
}

impl Journal {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn push(&mut self, version: u64, item: Item) {
        self.bytes += item.bytes();
        self.changes.push_back((version, item));
        while self.bytes > MAX_BYTES
            && let Some((version, oldest)) = self.changes.pop_front()
        {
            self.after = self.after.max(version);
            self.bytes -= oldest.bytes();
        }
    }

    /// Forgets the changes up to this version, which must be the newest.
    pub(crate) fn forget(&mut self, version: u64) {
        *self = Self {
            after: version,
            ..Self::default()
        };
    }

    /// What has changed after a version. `None` if that is not known.
    pub(crate) fn after(&self, version: u64) -> Option<BTreeSet<Item>> {
        let later = self.changes.iter().rev().take_while(|it| it.0 > version);
        (version > 0 && version >= self.after).then(|| later.map(|it| it.1.clone()).collect())
    }
}
