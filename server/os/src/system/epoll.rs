//! Notifies a waiting connection when its client disconnects.
//!
//! The runtime watches sockets for input, but input may stay unread while a command waits. So a separate epoll runs on its own thread, and
//! wakes only when the other end closes.

use std::collections::HashMap;
use std::io;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use parking_lot::Mutex;
use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use tokio::sync::oneshot;

/// The most events that one epoll call returns.
const EVENTS: usize = 256;

struct HangUpWatcher {
    epoll: OwnedFd,
    /// Numbers are never reused, so a late event cannot reach another connection.
    next_number: AtomicU64,
    /// The connections that wait for their client's hang-up, by number.
    watched: Mutex<HashMap<u64, oneshot::Sender<()>>>,
}

/// The process's watcher. The first call creates it and starts its thread.
fn watcher() -> io::Result<&'static HangUpWatcher> {
    static WATCHER: OnceLock<HangUpWatcher> = OnceLock::new();
    if let Some(watcher) = WATCHER.get() {
        return Ok(watcher);
    }
    let epoll = epoll::create(CreateFlags::CLOEXEC)?;
    let mut is_new = false;
    let watcher = WATCHER.get_or_init(|| {
        is_new = true;
        HangUpWatcher {
            epoll,
            next_number: AtomicU64::new(1),
            watched: Mutex::default(),
        }
    });
    if is_new {
        let thread = thread::Builder::new().name("hang-ups".to_owned());
        thread.spawn(|| watcher.run())?;
    }
    Ok(watcher)
}

impl HangUpWatcher {
    fn run(&self) {
        let mut events: Vec<Event> = Vec::with_capacity(EVENTS);
        loop {
            events.clear();
            let buffer = rustix::buffer::spare_capacity(&mut events);
            if epoll::wait(&self.epoll, buffer, None).is_err() {
                // A signal has interrupted it.
                continue;
            }
            let mut watched = self.watched.lock();
            for event in &events {
                if let Some(notify) = watched.remove(&event.data.u64()) {
                    // The connection may have just stopped waiting.
                    let _ = notify.send(());
                }
            }
        }
    }

    /// Ready when the other end of `socket` has closed.
    async fn until_closed(&'static self, socket: BorrowedFd<'_>) -> io::Result<()> {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let (notify, closed) = oneshot::channel();
        self.watched.lock().insert(number, notify);
        let _guard = HangUpGuard {
            watcher: self,
            socket,
            number,
        };
        // Once is enough.
        let flags = EventFlags::RDHUP | EventFlags::ONESHOT;
        epoll::add(&self.epoll, socket, EventData::new_u64(number), flags)?;
        // This cannot fail: only the guard drops the sender unused.
        let _ = closed.await;
        Ok(())
    }
}

/// A socket that is watched until this is dropped.
struct HangUpGuard<'s> {
    watcher: &'static HangUpWatcher,
    socket: BorrowedFd<'s>,
    number: u64,
}

impl Drop for HangUpGuard<'_> {
    fn drop(&mut self) {
        self.watcher.watched.lock().remove(&self.number);
        // It fails if the socket was never added.
        let _ = epoll::delete(&self.watcher.epoll, self.socket);
    }
}

/// Ready when the other end has closed.
pub(super) async fn until_closed(socket: BorrowedFd<'_>) -> io::Result<()> {
    watcher()?.until_closed(socket).await
}
