//! Wakes another thread once for many items.
//!
//! If no core is idle, a woken thread preempts the thread that woke it. If the first of many items wakes the consumer, it handles that item
//! and goes back to sleep, and so on for each item. So a producer rings only after it has queued all its items.

use std::cell::RefCell;
use std::sync::Arc;

use smallvec::SmallVec;

/// Wakes the consumer of a queue.
pub trait Bell: Send + Sync + 'static {
    /// Must not block.
    fn ring(&self);
}

impl Bell for tokio::sync::Notify {
    fn ring(&self) {
        self.notify_one();
    }
}

/// Bells that are yet to be rung, each once.
#[derive(Default)]
struct Due(SmallVec<[Arc<dyn Bell>; 4]>);

impl Due {
    fn add(&mut self, bell: &Arc<impl Bell>) {
        let is_same = |due: &Arc<dyn Bell>| std::ptr::addr_eq(Arc::as_ptr(due), Arc::as_ptr(bell));
        if !self.0.iter().any(is_same) {
            self.0.push(Arc::clone(bell) as _);
        }
    }

    fn ring(self) {
        self.0.iter().for_each(|bell| bell.ring());
    }
}

thread_local! {
    /// `Some` within [`together`].
    static TOGETHER: RefCell<Option<Due>> = const { RefCell::new(None) };
    static LAP: RefCell<Due> = RefCell::default();
}

/// Rings now, or at the end of [`together`].
pub fn ring(bell: &Arc<impl Bell>) {
    // An exiting thread may drop a pending response after its thread-locals are destroyed.
    let is_put_off = TOGETHER.try_with(|due| due.borrow_mut().as_mut().map(|due| due.add(bell)));
    if is_put_off != Ok(Some(())) {
        bell.ring();
    }
}

/// Runs `work`, then rings its bells. `work` must be short and must not block: other producers count on these bells too.
pub fn together<T>(work: impl FnOnce() -> T) -> T {
    /// Holds the bells of an outer call.
    struct RingsAtEnd(Option<Due>);

    impl Drop for RingsAtEnd {
        fn drop(&mut self) {
            TOGETHER.replace(self.0.take()).unwrap_or_default().ring();
        }
    }

    let _rings = RingsAtEnd(TOGETHER.replace(Some(Due::default())));
    work()
}

/// Rings after this turn of the event loop: once all ready tasks of this thread have run, including the tasks that one more poll of the
/// network makes ready. Needs a `LocalSet`.
pub fn ring_after_this_lap(bell: &Arc<impl Bell>) {
    LAP.with_borrow_mut(|due| {
        if due.0.is_empty() {
            tokio::task::spawn_local(async {
                tokio::task::yield_now().await;
                LAP.take().ring();
            });
        }
        due.add(bell);
    });
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::task::{LocalSet, spawn_local, yield_now};

    use super::*;

    #[derive(Default)]
    struct Counted(AtomicUsize);

    impl Bell for Counted {
        fn ring(&self) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn rings(bells: &[Arc<Counted>; 2]) -> [usize; 2] {
        bells.each_ref().map(|bell| bell.0.load(Ordering::Relaxed))
    }

    #[test]
    fn each_bell_rings_once_when_the_work_has_ended() {
        let bells: [Arc<Counted>; 2] = Default::default();
        together(|| {
            ring(&bells[0]);
            together(|| ring(&bells[1]));
            ring(&bells[0]);
            assert_eq!(rings(&bells), [0, 1]);
        });
        assert_eq!(rings(&bells), [1, 1]);
        ring(&bells[0]);
        assert_eq!(rings(&bells), [2, 1]);
    }

    #[tokio::test]
    async fn the_tasks_of_a_lap_share_a_ring_although_they_have_ended() {
        let bells: [Arc<Counted>; 2] = Default::default();
        let laps = async {
            for lap in 1..=2 {
                for task in 0..10 {
                    let bell = Arc::clone(&bells[task % 2]);
                    spawn_local(async move { ring_after_this_lap(&bell) });
                }
                while rings(&bells)[1] < lap {
                    yield_now().await;
                }
                assert_eq!(rings(&bells), [lap, lap]);
            }
        };
        LocalSet::new().run_until(laps).await;
    }
}
