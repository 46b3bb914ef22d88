//! Lets a second thread take over the event loop while the first one waits for the disk.
//!
//! The thread that runs the loop also writes the log, because on a fast disk two thread switches per write would cost more than they gain.
//! It offers the loop here during the write, and usually takes it back. If the disk is known to be slow, or the write takes longer
//! than [`TAKEOVER_AFTER`], the spare thread takes the loop instead. The two threads then swap roles.

use std::time::Duration;

use os::{allocator, beat};
use parking_lot::{Condvar, Mutex, MutexGuard};

/// The spare thread checks this often, so it takes over after one to two times as long. That is well within a leader's lease.
const TAKEOVER_AFTER: Duration = Duration::from_millis(20);

#[derive(Default)]
struct Slot {
    is_offered: bool,
    is_urgent: bool,
    /// Counts the offers, so that the spare thread can tell one long offer from many short ones.
    offers: u64,
    /// The spare thread has seen no new offer, and checks only rarely.
    is_asleep: bool,
    is_closed: bool,
}

/// Passes the duty to run the event loop between two threads.
#[derive(Default)]
pub(crate) struct Takeover {
    slot: Mutex<Slot>,
    changed: Condvar,
}

impl Takeover {
    /// Offers the loop to the other thread. It takes an urgent offer at once.
    pub(crate) fn offer(&self, is_urgent: bool) {
        let mut slot = self.slot.lock();
        (slot.is_offered, slot.is_urgent) = (true, is_urgent);
        slot.offers += 1;
        let wakes = std::mem::take(&mut slot.is_asleep) || is_urgent;
        drop(slot);
        if wakes {
            self.changed.notify_one();
        }
    }

    /// Takes the loop back. Returns false if the other thread has it.
    pub(crate) fn reclaim(&self) -> bool {
        std::mem::take(&mut self.slot.lock().is_offered)
    }

    /// Whether the other thread has taken the last offer.
    pub(crate) fn is_taken(&self) -> bool {
        !self.slot.lock().is_offered
    }

    /// Waits for an offer that is urgent, or has been open for long. Returns false after [`Self::close`].
    pub(crate) fn take_over(&self) -> bool {
        let (mut slot, mut seen) = (self.slot.lock(), None);
        while !slot.is_closed {
            let is_unchanged = seen.replace(slot.offers) == Some(slot.offers);
            if slot.is_offered && (slot.is_urgent || is_unchanged) {
                return std::mem::take(&mut slot.is_offered);
            }
            if is_unchanged {
                slot.is_asleep = true;
                (self.changed).wait_for(&mut slot, beat::until_next(beat::SLOW));
                // Log entries that this thread has allocated are freed long after its turn.
                MutexGuard::unlocked(&mut slot, allocator::collect_if_asked);
            } else {
                self.changed.wait_for(&mut slot, TAKEOVER_AFTER);
            }
        }
        false
    }

    /// Ends the spare thread's wait.
    pub(crate) fn close(&self) {
        self.slot.lock().is_closed = true;
        self.changed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offer_that_is_not_reclaimed_reaches_the_spare_thread() {
        let takeover = Takeover::default();
        takeover.offer(false);
        assert!(takeover.reclaim());
        for is_urgent in [false, true] {
            std::thread::scope(|scope| {
                let taken = scope.spawn(|| takeover.take_over());
                takeover.offer(is_urgent);
                assert!(taken.join().expect("no panic"));
            });
            assert!(!takeover.reclaim());
        }
        takeover.close();
        assert!(!takeover.take_over());
    }
}
