//! Wakes another thread once for many items.
//!
//! If no core is idle, a woken thread preempts the thread that woke it. If the first of many items wakes the consumer, it handles that item
//! and goes back to sleep, and so on for each item. So a producer notifies only after it has queued all its items.

use std::cell::RefCell;
use std::sync::Arc;
use std::task::Waker;

use smallvec::SmallVec;

/// Wakes the consumer of a queue.
pub trait Notifier: Send + Sync + 'static {
    /// Must not block.
    fn notify(&self);
}

impl Notifier for tokio::sync::Notify {
    fn notify(&self) {
        self.notify_one();
    }
}

impl Notifier for Waker {
    fn notify(&self) {
        self.wake_by_ref();
    }
}

/// Notifiers that are yet to be called, each once.
#[derive(Default)]
struct PendingNotifiers(SmallVec<Arc<dyn Notifier>, 4>);

impl PendingNotifiers {
    fn add(&mut self, notifier: &Arc<impl Notifier>) {
        let is_same =
            |due: &Arc<dyn Notifier>| std::ptr::addr_eq(Arc::as_ptr(due), Arc::as_ptr(notifier));
        if !self.0.iter().any(is_same) {
            self.0.push(Arc::clone(notifier) as _);
        }
    }

    fn notify(self) {
        self.0.iter().for_each(|notifier| notifier.notify());
    }
}

thread_local! {
    /// `Some` within [`together`].
    static TOGETHER: RefCell<Option<PendingNotifiers>> = const { RefCell::new(None) };
    static TURN: RefCell<PendingNotifiers> = RefCell::default();
}

/// Notifies now, or at the end of [`together`].
pub fn notify(notifier: &Arc<impl Notifier>) {
    // An exiting thread may drop a pending response after its thread-locals are destroyed.
    let is_put_off =
        TOGETHER.try_with(|due| due.borrow_mut().as_mut().map(|due| due.add(notifier)));
    if is_put_off != Ok(Some(())) {
        notifier.notify();
    }
}

/// Wakes a task now, or at the end of [`together`]. It does not look for duplicates, so thousands of tasks may wait.
pub fn wake(task: Waker) {
    let mut task = Some(task);
    let _ = TOGETHER.try_with(|due| {
        if let Some(due) = due.borrow_mut().as_mut() {
            due.0
                .extend(task.take().map(|it| Arc::new(it) as Arc<dyn Notifier>));
        }
    });
    if let Some(task) = task {
        task.wake();
    }
}

/// Runs `work`, then sends its notifications. `work` must be short and must not block: other producers rely on these wake-ups too.
pub fn together<T>(work: impl FnOnce() -> T) -> T {
    /// Holds the notifiers of an outer call.
    struct NotifiesAtEnd(Option<PendingNotifiers>);

    impl Drop for NotifiesAtEnd {
        fn drop(&mut self) {
            TOGETHER.replace(self.0.take()).unwrap_or_default().notify();
        }
    }

    let _at_end = NotifiesAtEnd(TOGETHER.replace(Some(PendingNotifiers::default())));
    work()
}

/// Notifies after this turn of the event loop: once all ready tasks of this thread have run, including those that one more poll of the
/// network makes ready. Needs a `LocalSet`.
pub fn notify_after_this_turn(notifier: &Arc<impl Notifier>) {
    TURN.with_borrow_mut(|due| {
        if due.0.is_empty() {
            tokio::task::spawn_local(async {
                tokio::task::yield_now().await;
                TURN.take().notify();
            });
        }
        due.add(notifier);
    });
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::task::{LocalSet, spawn_local, yield_now};

    use super::*;

    #[derive(Default)]
    struct Counted(AtomicUsize);

    impl Notifier for Counted {
        fn notify(&self) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn rings(notifiers: &[Arc<Counted>; 2]) -> [usize; 2] {
        notifiers
            .each_ref()
            .map(|notifier| notifier.0.load(Ordering::Relaxed))
    }

    #[test]
    fn each_notifier_fires_once_after_the_work_ends() {
        let notifiers: [Arc<Counted>; 2] = Default::default();
        together(|| {
            notify(&notifiers[0]);
            together(|| notify(&notifiers[1]));
            notify(&notifiers[0]);
            assert_eq!(rings(&notifiers), [0, 1]);
        });
        assert_eq!(rings(&notifiers), [1, 1]);
        notify(&notifiers[0]);
        assert_eq!(rings(&notifiers), [2, 1]);
    }

    #[tokio::test]
    async fn finished_tasks_of_one_turn_share_one_wake_up() {
        let notifiers: [Arc<Counted>; 2] = Default::default();
        let turns = async {
            for turn in 1..=2 {
                for task in 0..10 {
                    let notifier = Arc::clone(&notifiers[task % 2]);
                    spawn_local(async move { notify_after_this_turn(&notifier) });
                }
                while rings(&notifiers)[1] < turn {
                    yield_now().await;
                }
                assert_eq!(rings(&notifiers), [turn, turn]);
            }
        };
        LocalSet::new().run_until(turns).await;
    }
}
