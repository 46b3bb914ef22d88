//! Lets a thread without a runtime read sockets while it waits for other work.
//!
//! The thread that needs the data then reads it itself, which saves a thread switch per packet. A tokio runtime would not do: its timers
//! are up to 2 ms late.

use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Wake;
use std::time::Duration;

use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Registry, Token};
use parking_lot::Mutex;
use slab::Slab;

use crate::system::Alarm;

/// The token of the events that only end a wait.
const NO_SOURCE: Token = Token(usize::MAX);

/// The most events of one wait. The next wait gets the others.
const EVENTS: usize = 64;

/// A socket that a [`Poller`] reads.
pub trait Source: AsRawFd + Send + Sync + 'static {
    /// Called once for each arrival of input, and not again for input that it leaves unread. If the other end has closed, the end of the
    /// input follows. It must not block.
    fn on_input(&self, is_closed: bool);
}

/// The sockets of one thread, and its way to sleep. [`Wake::wake`] ends the present [`Self::wait`].
pub struct Poller {
    sleeper: Mutex<Sleeper>,
    registry: Registry,
    waker: mio::Waker,
    is_asleep: AtomicBool,
    sources: Mutex<Slab<Arc<dyn Source>>>,
}

struct Sleeper {
    poll: Poll,
    events: Events,
    alarm: Alarm,
}

/// While this lives, the poller reads a source.
#[must_use]
pub struct Polled<'p> {
    poller: &'p Poller,
    socket: RawFd,
    key: usize,
}

impl Poller {
    /// A poller without sources.
    pub fn new() -> io::Result<Arc<Self>> {
        let poll = Poll::new()?;
        Ok(Arc::new(Self {
            registry: poll.registry().try_clone()?,
            waker: mio::Waker::new(poll.registry(), NO_SOURCE)?,
            is_asleep: AtomicBool::new(false),
            sources: Mutex::default(),
            sleeper: Mutex::new(Sleeper {
                alarm: Alarm::new(poll.registry(), NO_SOURCE)?,
                events: Events::with_capacity(EVENTS),
                poll,
            }),
        }))
    }

    /// Adds a source, from any thread. Input that is waiting already counts as an arrival.
    pub fn add(&self, source: Arc<dyn Source>) -> io::Result<Polled<'_>> {
        let polled = Polled {
            poller: self,
            socket: source.as_raw_fd(),
            key: self.sources.lock().insert(source),
        };
        let socket = &mut SourceFd(&polled.socket);
        (self.registry).register(socket, Token(polled.key), Interest::READABLE)?;
        Ok(polled)
    }

    /// Waits up to `timeout` for input or a wake-up, and reads the sources that have input. It does not sleep if `has_work`. A thread that
    /// makes that true with a sequentially consistent store, and then wakes the poller, is therefore never missed.
    pub fn wait(&self, timeout: Duration, has_work: impl FnOnce() -> bool) -> io::Result<()> {
        let Sleeper {
            poll,
            events,
            alarm,
        } = &mut *self.sleeper.lock();
        self.is_asleep.store(!timeout.is_zero(), Ordering::SeqCst);
        events.clear();
        let polled = if !timeout.is_zero() && !has_work() {
            poll.poll(events, alarm.set(timeout)?)
        } else if self.sources.lock().is_empty() {
            Ok(())
        } else {
            poll.poll(events, Some(Duration::ZERO))
        };
        self.is_asleep.store(false, Ordering::Relaxed);
        for event in &*events {
            let source = self.sources.lock().get(event.token().0).cloned();
            if let Some(source) = source {
                source.on_input(event.is_read_closed() || event.is_error());
            }
        }
        match polled {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(()),
            polled => polled,
        }
    }
}

impl Wake for Poller {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.is_asleep.swap(false, Ordering::SeqCst) {
            self.waker.wake().expect("the waker's descriptor is open");
        }
    }
}

impl Drop for Polled<'_> {
    fn drop(&mut self) {
        // It fails only if the registration has failed.
        let _ = self.poller.registry.deregister(&mut SourceFd(&self.socket));
        self.poller.sources.lock().remove(self.key);
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::os::unix::net::UnixStream;
    use std::time::Instant;

    use super::*;

    /// A test that waits this long has hung.
    const FOR_EVER: Duration = Duration::from_secs(3_600);

    /// Records its events, and reads nothing.
    struct Recorder(UnixStream, Mutex<Vec<bool>>);

    impl AsRawFd for Recorder {
        fn as_raw_fd(&self) -> RawFd {
            self.0.as_raw_fd()
        }
    }

    impl Source for Recorder {
        fn on_input(&self, is_closed: bool) {
            self.1.lock().push(is_closed);
        }
    }

    #[test]
    fn a_source_hears_of_each_arrival_once_while_it_is_added() -> io::Result<()> {
        let (poller, (mut other_end, socket)) = (Poller::new()?, UnixStream::pair()?);
        let source = Arc::new(Recorder(socket, Mutex::default()));
        let events_within = |timeout| {
            poller.wait(timeout, || false).expect("it can wait");
            std::mem::take(&mut *source.1.lock())
        };
        other_end.write_all(b"early")?;
        let polled = poller.add(Arc::clone(&source) as _)?;
        assert_eq!(events_within(FOR_EVER), [false]);
        assert!(events_within(Duration::ZERO).is_empty());
        drop((polled, other_end));
        assert!(events_within(Duration::from_millis(1)).is_empty());
        let _polled = poller.add(Arc::clone(&source) as _)?;
        assert_eq!(events_within(Duration::ZERO), [true]);
        Ok(())
    }

    #[test]
    fn no_wake_up_is_missed() -> io::Result<()> {
        let (poller, has_work) = (Poller::new()?, AtomicBool::new(false));
        std::thread::scope(|scope| {
            for _ in 0..500 {
                scope.spawn(|| {
                    has_work.store(true, Ordering::SeqCst);
                    poller.wake_by_ref();
                });
                while !has_work.swap(false, Ordering::SeqCst) {
                    poller.wait(FOR_EVER, || has_work.load(Ordering::SeqCst))?;
                }
            }
            Ok(())
        })
    }

    #[test]
    fn each_of_many_equal_timeouts_ends_its_wait() -> io::Result<()> {
        let (poller, began) = (Poller::new()?, Instant::now());
        for _ in 0..100 {
            poller.wait(Duration::from_micros(10), || false)?;
        }
        assert!(began.elapsed() >= Duration::from_micros(500));
        Ok(())
    }
}
