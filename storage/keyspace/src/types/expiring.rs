//! What hashes and sets share: their elements may expire one by one.
//!
//! A set with such members has the representations of a hash whose values are empty. So the data set reads the expiries of both through a
//! [`HashRef`](super::HashRef), and finds them by [`HashRef::next_expiry_ms`](super::HashRef::next_expiry_ms).

use super::edit::Edit;

/// A hash or a set to change. An element is a field or a member.
pub trait Expiring {
    /// When an element expires. `None` if it is missing at the entry's time.
    fn expiry_of(&self, name: &[u8], edit: &Edit<'_>) -> Option<Option<u64>>;

    /// Announces that elements are about to get an expiry.
    fn expect_expiry(&mut self, _edit: &mut Edit<'_>) {}

    /// Sets or clears the expiry of an element. True if the element is there.
    fn set_expiry(&mut self, name: &[u8], expire_at_ms: Option<u64>, edit: &mut Edit<'_>) -> bool;

    /// Removes an element. True if it was there.
    fn remove_element(&mut self, name: &[u8], edit: &mut Edit<'_>) -> bool;

    /// Removes up to `limit` elements that have expired at the entry's time, the earliest first; returns how many.
    fn remove_expired(&mut self, limit: usize, edit: &mut Edit<'_>) -> usize;

    /// The element that [`Self::remove_expired`] removes first at `now_ms`.
    fn first_expired(&self, now_ms: u64) -> Option<Vec<u8>>;

    /// True without elements, expired or not.
    fn is_emptied(&self) -> bool;
}
