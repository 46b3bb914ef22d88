//! Copies that take as much memory as the original.
//!
//! Large collections keep a running sum of their capacities, and a copy inherits it. `Vec::clone` would drop the spare capacity, and the
//! sum would grow with each copy.

/// A copy with the same capacity.
pub(super) fn clone_with_room<T: Clone>(original: &Vec<T>) -> Vec<T> {
    let mut copy = Vec::with_capacity(original.capacity());
    copy.extend_from_slice(original);
    copy
}
