//! Carries responses from other threads to connections.
//!
//! Waking a task of another thread costs a system call each time. A group commit, or a packet from the leader, has responses for dozens of
//! connections of one I/O thread. They go into that thread's mailbox, and only the first one wakes it ([`notifier`]). A task on the I/O
//! thread then hands each response to its connection, which costs nothing.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;
use slab::Slab;
use tokio::sync::Notify;

use super::notifier;

/// The part of a mailbox that other threads see.
struct MailboxQueue<T> {
    waiting: Mutex<Vec<(usize, T)>>,
    arrived: Arc<Notify>,
    /// The slots that are [`MailboxSlot::Abandoned`].
    abandoned: Mutex<BTreeSet<usize>>,
    /// Makes the response for a [`ReplySender`] that was dropped unused.
    lost: fn() -> T,
}

impl<T> MailboxQueue<T> {
    fn put(&self, slot: usize, answer: T) {
        let mut waiting = self.waiting.lock();
        waiting.push((slot, answer));
        let first = waiting.len() == 1;
        drop(waiting);
        if first {
            notifier::notify(&self.arrived);
        }
    }
}

/// The state of one expected response.
enum MailboxSlot<T> {
    Waiting(Option<Waker>),
    Answered(T),
    /// The connection is gone; its response is still to come.
    Abandoned,
}

/// The mailbox of one I/O thread for responses of one type.
pub struct Mailbox<T> {
    queue: Arc<MailboxQueue<T>>,
    slots: RefCell<Slab<MailboxSlot<T>>>,
}

impl<T: 'static> Mailbox<T> {
    /// Starts the task that empties the mailbox, which needs a `LocalSet`. `lost` makes the response for a dropped sender.
    pub fn open(lost: fn() -> T) -> Rc<Self> {
        let queue = MailboxQueue {
            waiting: Mutex::default(),
            arrived: Arc::default(),
            abandoned: Mutex::default(),
            lost,
        };
        let mailbox = Rc::new(Self {
            queue: Arc::new(queue),
            slots: RefCell::default(),
        });
        tokio::task::spawn_local(Rc::clone(&mailbox).deliver());
        mailbox
    }

    /// Returns a sender for another thread, and the future that receives its response on this thread.
    pub fn expect(self: &Rc<Self>) -> (ReplySender<T>, ReplyReceiver<T>) {
        let slot = Some(self.slots.borrow_mut().insert(MailboxSlot::Waiting(None)));
        let (queue, mailbox) = (Arc::clone(&self.queue), Rc::clone(self));
        (ReplySender { queue, slot }, ReplyReceiver { mailbox, slot })
    }

    /// Whether no response is on its way.
    pub fn is_idle(&self) -> bool {
        self.slots.borrow().is_empty()
    }

    async fn deliver(self: Rc<Self>) {
        let mut answers = Vec::new();
        loop {
            self.queue.arrived.notified().await;
            std::mem::swap(&mut *self.queue.waiting.lock(), &mut answers);
            let mut slots = self.slots.borrow_mut();
            for (slot, answer) in answers.drain(..) {
                match std::mem::replace(&mut slots[slot], MailboxSlot::Answered(answer)) {
                    MailboxSlot::Waiting(waker) => {
                        if let Some(waker) = waker {
                            waker.wake();
                        }
                    }
                    MailboxSlot::Abandoned => {
                        self.queue.abandoned.lock().remove(&slot);
                        slots.remove(slot);
                    }
                    MailboxSlot::Answered(_) => unreachable!("a letter is sent once"),
                }
            }
        }
    }
}

/// The sending end for one response. If it is dropped unsent, it sends the `lost` response, so the receiver never hangs.
pub struct ReplySender<T> {
    queue: Arc<MailboxQueue<T>>,
    slot: Option<usize>,
}

impl<T> ReplySender<T> {
    /// Whether the connection has stopped waiting for it.
    pub fn is_abandoned(&self) -> bool {
        self.slot
            .is_some_and(|slot| self.queue.abandoned.lock().contains(&slot))
    }

    /// Sends the response. Never blocks.
    pub fn send(mut self, answer: T) {
        if let Some(slot) = self.slot.take() {
            self.queue.put(slot, answer);
        }
    }
}

impl<T> Drop for ReplySender<T> {
    fn drop(&mut self) {
        if let Some(slot) = self.slot.take() {
            self.queue.put(slot, (self.queue.lost)());
        }
    }
}

/// The future of a response. If this is dropped early, the response is dropped when it arrives.
pub struct ReplyReceiver<T> {
    mailbox: Rc<Mailbox<T>>,
    slot: Option<usize>,
}

impl<T> Future for ReplyReceiver<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let slot = self.slot.expect("not polled after it was ready");
        let mut slots = self.mailbox.slots.borrow_mut();
        if matches!(slots[slot], MailboxSlot::Answered(_)) {
            let MailboxSlot::Answered(answer) = slots.remove(slot) else {
                unreachable!("just looked")
            };
            drop(slots);
            self.slot = None;
            return Poll::Ready(answer);
        }
        // A pipeline that waits for several Regions polls all of them again after each response.
        if !matches!(&slots[slot], MailboxSlot::Waiting(Some(waker)) if waker.will_wake(context.waker()))
        {
            slots[slot] = MailboxSlot::Waiting(Some(context.waker().clone()));
        }
        Poll::Pending
    }
}

impl<T> Drop for ReplyReceiver<T> {
    fn drop(&mut self) {
        let Some(slot) = self.slot.take() else { return };
        let mut slots = self.mailbox.slots.borrow_mut();
        match slots[slot] {
            MailboxSlot::Answered(_) => {
                slots.remove(slot);
            }
            MailboxSlot::Waiting(_) | MailboxSlot::Abandoned => {
                slots[slot] = MailboxSlot::Abandoned;
                self.mailbox.queue.abandoned.lock().insert(slot);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::task::LocalSet;

    use super::*;

    const LOST: u32 = u32::MAX;

    async fn run(test: impl AsyncFnOnce(Rc<Mailbox<u32>>)) {
        let test = async { test(Mailbox::open(|| LOST)).await };
        LocalSet::new().run_until(test).await;
    }

    #[tokio::test]
    async fn replies_from_another_thread_reach_the_right_connections() {
        run(async |mailbox| {
            let (queue, expected): (Vec<_>, Vec<_>) = (0..100).map(|_| mailbox.expect()).unzip();
            std::thread::spawn(|| {
                for (number, reply_sender) in (0..).zip(queue) {
                    reply_sender.send(number);
                }
            });
            for (number, expected) in (0..).zip(expected) {
                assert_eq!(expected.await, number);
            }
        })
        .await;
    }

    #[tokio::test]
    async fn a_dropped_letter_notifies_its_receiver() {
        run(async |mailbox| {
            let (reply_sender, expected) = mailbox.expect();
            drop(reply_sender);
            assert_eq!(expected.await, LOST);
        })
        .await;
    }

    #[tokio::test]
    async fn a_connection_that_left_does_not_get_the_answer_of_another() {
        run(async |mailbox| {
            let (late, gone) = mailbox.expect();
            drop(gone);
            let (reply_sender, expected) = mailbox.expect();
            assert!(late.is_abandoned() && !reply_sender.is_abandoned());
            late.send(1);
            reply_sender.send(2);
            assert_eq!(expected.await, 2);
            let again = [mailbox.expect(), mailbox.expect()];
            assert!(
                again
                    .iter()
                    .all(|(reply_sender, _)| !reply_sender.is_abandoned())
            );
        })
        .await;
    }
}
