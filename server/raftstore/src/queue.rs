//! A queue between threads. The consumer takes all items at once and sleeps without spinning. On a machine with few cores, a spinning
//! consumer would take CPU time from the producers.

use std::time::Duration;

use parking_lot::{Condvar, Mutex};

struct QueueState<T> {
    items: Vec<T>,
    asleep: bool,
    closed: bool,
}

/// Many producers, one consumer.
pub(crate) struct MpscQueue<T> {
    waiting: Mutex<QueueState<T>>,
    arrived: Condvar,
}

impl<T> Default for MpscQueue<T> {
    fn default() -> Self {
        Self {
            waiting: Mutex::new(QueueState {
                items: Vec::new(),
                asleep: false,
                closed: false,
            }),
            arrived: Condvar::new(),
        }
    }
}

impl<T> MpscQueue<T> {
    /// Adds an item; wakes the consumer if it sleeps.
    pub(crate) fn push(&self, item: T) {
        let mut waiting = self.waiting.lock();
        if waiting.closed {
            return;
        }
        waiting.items.push(item);
        let asleep = std::mem::take(&mut waiting.asleep);
        drop(waiting);
        if asleep {
            self.arrived.notify_one();
        }
    }

    /// Drops the waiting items and all later ones, because the consumer is gone.
    pub(crate) fn close(&self) {
        let mut waiting = self.waiting.lock();
        waiting.closed = true;
        let items = std::mem::take(&mut waiting.items);
        drop(waiting);
        drop(items);
    }

    /// Moves all waiting items into `into`, which must be empty. Waits up to `timeout` for a first item.
    pub(crate) fn take(&self, into: &mut Vec<T>, timeout: Duration) {
        let mut waiting = self.waiting.lock();
        if waiting.items.is_empty() && !timeout.is_zero() {
            waiting.asleep = true;
            self.arrived.wait_for(&mut waiting, timeout);
            waiting.asleep = false;
        }
        std::mem::swap(&mut waiting.items, into);
    }
}
