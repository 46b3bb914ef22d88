//! Futures that run in simulated time, in one thread and always in the same order.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::trace;

/// The owner of tasks. They pause and end with their process.
#[derive(Default)]
pub(super) struct Process {
    pub(super) has_ended: Cell<bool>,
    pub(super) paused_until_ns: Cell<u64>,
}

impl Process {
    pub(super) fn is_paused(&self, time_ns: u64) -> bool {
        self.paused_until_ns.get() > time_ns
    }
}

struct Task {
    process: Rc<Process>,
    future: Pin<Box<dyn Future<Output = ()>>>,
    waker: Waker,
}

struct Notifier {
    task: u64,
    woken: Arc<Mutex<BTreeSet<u64>>>,
}

impl Wake for Notifier {
    fn wake(self: Arc<Self>) {
        self.woken.lock().insert(self.task);
    }
}

enum Timer {
    Wake(Waker),
    Call(Box<dyn FnOnce()>),
}

#[derive(Default)]
pub(super) struct Tasks {
    time_ns: Cell<u64>,
    /// The counter that numbers tasks and timers.
    sequence: Cell<u64>,
    all: RefCell<BTreeMap<u64, Task>>,
    /// They run oldest first, because a tokio `watch` wakes its waiters in a random order.
    woken: Arc<Mutex<BTreeSet<u64>>>,
    timers: RefCell<BTreeMap<(u64, u64), Timer>>,
}

impl Tasks {
    pub(super) fn time_ns(&self) -> u64 {
        self.time_ns.get()
    }

    /// Spawns a task. It runs even if its result is never awaited.
    pub(super) fn spawn<T: 'static>(
        &self,
        process: &Rc<Process>,
        work: impl Future<Output = T> + 'static,
    ) -> oneshot::Receiver<T> {
        let (task, (sender, receiver)) = (self.next_number(), oneshot::channel());
        let waker = Waker::from(Arc::new(Notifier {
            task,
            woken: Arc::clone(&self.woken),
        }));
        waker.wake_by_ref();
        let future = Box::pin(async move { drop(sender.send(work.await)) });
        self.all.borrow_mut().insert(
            task,
            Task {
                process: Rc::clone(process),
                future,
                waker,
            },
        );
        receiver
    }

    /// Calls `event` after `delay`, whatever happens to any process meanwhile.
    pub(super) fn after(&self, delay: Duration, event: impl FnOnce() + 'static) {
        let at = (self.time_ns() + delay.as_nanos() as u64, self.next_number());
        (self.timers.borrow_mut()).insert(at, Timer::Call(Box::new(event)));
    }

    pub(super) async fn sleep(&self, time: Duration) {
        let (end_ns, number) = (self.time_ns() + time.as_nanos() as u64, self.next_number());
        poll_fn(|context| {
            if self.time_ns() >= end_ns {
                return Poll::Ready(());
            }
            self.timers
                .borrow_mut()
                .insert((end_ns, number), Timer::Wake(context.waker().clone()));
            Poll::Pending
        })
        .await
    }

    /// Sleeps until the simulated time `end_ns`, or forever if that is `None`.
    pub(super) async fn sleep_until(&self, end_ns: Option<u64>) {
        match end_ns {
            Some(end_ns) => {
                self.sleep(Duration::from_nanos(end_ns.saturating_sub(self.time_ns())))
                    .await
            }
            None => std::future::pending().await,
        }
    }

    pub(super) async fn timeout<T>(
        &self,
        limit: Duration,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        tokio::select! {
            biased;
            done = work => Some(done),
            () = self.sleep(limit) => None,
        }
    }

    /// Runs the next event. If there is none before `end_ns`, advances the time to `end_ns` and returns false.
    pub(super) fn step_until(&self, end_ns: u64) -> bool {
        let woken = self.woken.lock().pop_first();
        if let Some(task) = woken {
            self.poll(task);
            return true;
        }
        let mut timers = self.timers.borrow_mut();
        let due = timers.first_entry().filter(|timer| timer.key().0 <= end_ns);
        self.time_ns
            .set(due.as_ref().map_or(end_ns, |timer| timer.key().0));
        trace::note_time(self.time_ns());
        let due = due.map(|timer| timer.remove());
        drop(timers);
        match due {
            Some(Timer::Wake(waker)) => waker.wake(),
            Some(Timer::Call(event)) => event(),
            None => return false,
        }
        true
    }

    /// Drops the tasks of processes that have ended.
    pub(super) fn sweep(&self) {
        self.all
            .borrow_mut()
            .retain(|_, task| !task.process.has_ended.get());
    }

    /// Drops all tasks and timers.
    pub(super) fn clear(&self) {
        self.all.take();
        self.timers.take();
    }

    fn poll(&self, number: u64) {
        let Some(mut task) = self
            .all
            .borrow_mut()
            .remove(&number)
            .filter(|task| !task.process.has_ended.get())
        else {
            return;
        };
        let until_ns = task.process.paused_until_ns.get();
        if until_ns > self.time_ns() {
            self.timers.borrow_mut().insert(
                (until_ns, self.next_number()),
                Timer::Wake(task.waker.clone()),
            );
        } else if task
            .future
            .as_mut()
            .poll(&mut Context::from_waker(&task.waker))
            .is_ready()
        {
            return;
        }
        self.all.borrow_mut().insert(number, task);
    }

    fn next_number(&self) -> u64 {
        self.sequence.replace(self.sequence.get() + 1)
    }
}
