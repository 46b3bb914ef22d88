//! Finds the members of a document's large objects by name. The index has no records: a load makes it anew.
//!
//! It holds positions, because page splits do not change them. Only the last member ever moves, into the place of a removed one.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use siphasher::sip::SipHasher13;

use super::packed::{self, Container, PackedChildren};

/// The hash of a branch and a name, and the member's position.
type NameKey = (u32, u32);

/// Counts the members with each key: those of different branches may have the same one.
#[derive(Clone, Debug, Default)]
pub(super) struct NameIndex(BTreeMap<NameKey, u32>);

impl NameIndex {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Indexes children of a branch, from the position `first` on. Elements of an array are skipped.
    pub(super) fn add(&mut self, branch: u64, first: usize, children: PackedChildren<'_>) {
        for key in keys(branch, first, children) {
            *self.0.entry(key).or_default() += 1;
        }
    }

    /// The reverse of [`Self::add`].
    pub(super) fn remove(&mut self, branch: u64, first: usize, children: PackedChildren<'_>) {
        for key in keys(branch, first, children) {
            match self.0.entry(key) {
                Entry::Occupied(mut count) if *count.get() > 1 => *count.get_mut() -= 1,
                Entry::Occupied(count) => drop(count.remove()),
                Entry::Vacant(_) => debug_assert!(false, "every name is counted"),
            }
        }
    }

    /// The positions at which a branch may have the name.
    pub(super) fn positions(&self, branch: u64, name: &[u8]) -> impl Iterator<Item = usize> {
        let hash = hash(branch, name);
        let found = self.0.range((hash, 0)..=(hash, u32::MAX));
        found.map(|((_, position), _)| *position as usize)
    }
}

fn hash(branch: u64, name: &[u8]) -> u32 {
    SipHasher13::new_with_keys(branch, 0).hash(name) as u32
}

fn keys(branch: u64, first: usize, children: PackedChildren<'_>) -> impl Iterator<Item = NameKey> {
    let members = (children.container == Container::Object).then_some(children);
    let members = members.into_iter().flatten().zip(first as u32..);
    members.map(move |((name, _), position)| (hash(branch, packed::string(name)), position))
}
