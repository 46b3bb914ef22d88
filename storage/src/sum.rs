//! A byte count that is summed over several owners, such as the Regions of a node.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The sum of its [`SumShare`]s. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Sum(Arc<SumState>);

#[derive(Debug, Default)]
struct SumState {
    bytes: AtomicU64,
    shares: AtomicU64,
}

impl Sum {
    /// A further share, of 0 bytes.
    pub fn share(&self) -> SumShare {
        self.0.shares.fetch_add(1, Ordering::Relaxed);
        SumShare {
            sum: self.clone(),
            bytes: AtomicU64::new(0),
        }
    }

    /// The bytes of all shares.
    pub fn bytes(&self) -> u64 {
        self.0.bytes.load(Ordering::Relaxed)
    }

    /// How many shares there are.
    pub fn shares(&self) -> u64 {
        self.0.shares.load(Ordering::Relaxed)
    }
}

/// One owner's part of a [`Sum`]. It leaves the sum when it is dropped. By default it is the only one.
#[derive(Debug)]
pub struct SumShare {
    sum: Sum,
    bytes: AtomicU64,
}

impl Default for SumShare {
    fn default() -> Self {
        Sum::default().share()
    }
}

impl SumShare {
    /// Sets the share's bytes, and returns the previous value.
    pub fn set(&self, bytes: u64) -> u64 {
        let before = self.bytes.swap(bytes, Ordering::Relaxed);
        // One atomic update, or other threads would see the share twice for a moment.
        self.sum
            .0
            .bytes
            .fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
        before
    }

    /// Its bytes.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// The bytes of the other shares.
    pub fn others(&self) -> u64 {
        self.sum.bytes().saturating_sub(self.bytes())
    }

    /// The sum that it belongs to.
    pub fn sum(&self) -> &Sum {
        &self.sum
    }

    /// An equal part of `limit`.
    pub fn equal_part(&self, limit: u64) -> u64 {
        limit / self.sum.shares()
    }

    /// The bytes that this share may take if the sum must stay within `limit`: all that the others leave, but at least an equal part.
    ///
    /// So whenever the sum exceeds the limit, a share exceeds its allowance, and it is one of the larger ones.
    pub fn allowance(&self, limit: u64) -> u64 {
        limit
            .saturating_sub(self.others())
            .max(self.equal_part(limit))
    }
}

impl Drop for SumShare {
    fn drop(&mut self) {
        self.set(0);
        self.sum.0.shares.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_gets_the_unused_remainder_and_never_starves() {
        let old = SumShare::default();
        old.set(100);
        let new = old.sum().share();
        assert_eq!([old.allowance(100), new.allowance(100)], [100, 50]);
        new.set(30);
        assert_eq!([old.allowance(100), new.allowance(100)], [70, 50]);
        drop(old);
        assert_eq!((new.sum().bytes(), new.allowance(100)), (30, 100));
    }
}
