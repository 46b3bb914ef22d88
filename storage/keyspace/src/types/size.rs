//! The size of a large collection, which its own record holds.

use std::ops::{Add, Sub};

/// The size of a large collection, or of some of its records. It follows from the contents, so it is the same on all replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Size {
    /// The bytes of members with their values, or of nodes and pending entries.
    pub(crate) bytes: u64,
    /// The nodes of a list or stream.
    pub(crate) nodes: u64,
}

impl Size {
    pub(crate) fn new(bytes: usize, nodes: usize) -> Self {
        Self {
            bytes: bytes as u64,
            nodes: nodes as u64,
        }
    }
}

impl Add for Size {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            bytes: self.bytes + other.bytes,
            nodes: self.nodes + other.nodes,
        }
    }
}

impl Sub for Size {
    type Output = Self;

    fn sub(self, part: Self) -> Self {
        debug_assert!(
            self.bytes >= part.bytes && self.nodes >= part.nodes,
            "{part:?} is no part of {self:?}"
        );
        Self {
            bytes: self.bytes.saturating_sub(part.bytes),
            nodes: self.nodes.saturating_sub(part.nodes),
        }
    }
}
