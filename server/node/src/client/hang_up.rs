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
use rustix::event::{PollFd, PollFlags, Timespec, poll};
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

/// Ready when the client has closed its end.
pub(super) async fn hang_up(socket: BorrowedFd<'_>) {
    if let Err(error) = async { watcher()?.until_closed(socket).await }.await {
        tracing::warn!("cannot detect whether a blocked client disconnects: {error}");
        std::future::pending().await
    }
}

/// Whether the client has closed its end by now.
pub(super) fn has_hung_up(socket: BorrowedFd<'_>) -> bool {
    shows(socket, PollFlags::RDHUP)
}

/// Whether the client has reset the connection on receiving bytes. A client that has closed only its sending half does not reset it.
pub(super) fn was_reset(socket: BorrowedFd<'_>) -> bool {
    shows(socket, PollFlags::ERR)
}

fn shows(socket: BorrowedFd<'_>, flag: PollFlags) -> bool {
    let mut polled = [PollFd::from_borrowed_fd(socket, flag)];
    let at_once = Timespec::default();
    poll(&mut polled, Some(&at_once)).is_ok() && polled[0].revents().contains(flag)
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::net::{TcpListener, TcpStream};
    use std::os::fd::AsFd as _;
    use std::time::Duration;

    use tokio::time::timeout;

    use super::hang_up;

    #[test]
    fn a_disconnect_is_noticed_despite_unread_input() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("a runtime");
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("bound");
        runtime.block_on(async {
            for _ in 0..3 {
                let mut client = TcpStream::connect(address).expect("a connection");
                let (server, _) = listener.accept().expect("the same");
                client.write_all(b"PING\r\n").expect("sent");
                let socket = server.as_fd();
                let early = timeout(Duration::from_millis(20), hang_up(socket)).await;
                early.expect_err("it is there");
                drop(client);
                let late = timeout(Duration::from_secs(10), hang_up(socket)).await;
                late.expect("it is gone");
            }
        });
    }
}
