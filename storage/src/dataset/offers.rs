//! Results that were computed before their commands are executed.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;

/// The results for requests on their way through the log. Whoever made one holds it, and withdraws it by dropping it.
pub(super) struct Offers<T>(Mutex<Vec<Weak<T>>>);

impl<T> Default for Offers<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T> Offers<T> {
    pub(super) fn add(&self, offer: T) -> Arc<T> {
        let offer = Arc::new(offer);
        let mut offers = self.0.lock();
        offers.retain(|offer| offer.strong_count() > 0);
        offers.push(Arc::downgrade(&offer));
        offer
    }

    /// The first result of `take` that is not `None`.
    pub(super) fn find_map<R>(&self, mut take: impl FnMut(&T) -> Option<R>) -> Option<R> {
        let offers = self.0.lock();
        let mut offers = offers.iter().filter_map(Weak::upgrade);
        offers.find_map(|offer| take(&offer))
    }
}
