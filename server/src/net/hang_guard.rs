//! Disconnects the clients whose thread a hung disk blocks, so that they move to another node.
//!
//! Cold keys are read on other threads only if the disk has been slow, and only if their names are known in advance. So an I/O thread may
//! wait for the disk itself, or for the Region's lock while another thread does. It can then not even send an error. This guard never
//! touches the disk or that lock. A node without other members has no guard duty: its clients have nowhere else to go.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use base::session::ClientAddress;
use node::services::Shared;
use os::logging::Recurring;
use os::{beat, system};
use socket2::Socket;
use tokio::runtime::Handle;

/// A thread counts as blocked if it has run no task for this long while the disk hangs.
const BLOCKED_AFTER: Duration = Duration::from_secs(1);

/// How often the threads are checked while the disk hangs.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

static DISCONNECTED: Recurring = Recurring::new();

/// Tells whether a runtime's thread still runs tasks.
struct Probe {
    runtime: Handle,
    /// When the last task was spawned, and whether it has run.
    sent: Option<(Instant, Arc<AtomicBool>)>,
}

impl Probe {
    fn new(runtime: Handle) -> Self {
        Self {
            runtime,
            sent: None,
        }
    }

    fn is_blocked(&mut self) -> bool {
        if let Some((since, has_run)) = &self.sent
            && !has_run.load(Ordering::Relaxed)
        {
            return since.elapsed() >= BLOCKED_AFTER;
        }
        let has_run = Arc::new(AtomicBool::new(false));
        self.sent = Some((Instant::now(), Arc::clone(&has_run)));
        (self.runtime).spawn(async move { has_run.store(true, Ordering::Relaxed) });
        false
    }
}

/// The guard's thread, which ends when this is dropped.
pub(super) struct HangGuard(Option<(Sender<()>, JoinHandle<()>)>);

impl HangGuard {
    /// Watches `io_threads`, and the calling runtime, which accepts clients at the non-blocking `listeners`.
    pub(super) fn start(
        shared: &Arc<Shared>,
        io_threads: &[Handle],
        listeners: Vec<Socket>,
    ) -> io::Result<Self> {
        let watch = Watch {
            shared: Arc::clone(shared),
            io_threads: io_threads.iter().cloned().map(Probe::new).collect(),
            acceptor: Probe::new(Handle::current()),
            listeners,
        };
        let (open, closing) = channel();
        let thread = std::thread::Builder::new().name("hang-guard".to_owned());
        Ok(Self(Some((
            open,
            thread.spawn(move || watch.run(&closing))?,
        ))))
    }
}

impl Drop for HangGuard {
    /// Waits for the thread, because its copies of the listeners keep the ports open.
    fn drop(&mut self) {
        if let Some((open, thread)) = self.0.take() {
            drop(open);
            if thread.join().is_err() {
                tracing::error!("the thread that watches for blocked clients panicked");
            }
        }
    }
}

struct Watch {
    shared: Arc<Shared>,
    io_threads: Vec<Probe>,
    acceptor: Probe,
    listeners: Vec<Socket>,
}

impl Watch {
    fn run(mut self, closing: &Receiver<()>) {
        // Recurring warnings need a runtime.
        let runtime = self.acceptor.runtime.clone();
        let _entered = runtime.enter();
        let mut pause = beat::until_next(beat::SLOW);
        while closing.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
            let shared = &self.shared;
            pause = match shared.regions.disk_hang_ms() > 0 && !shared.store.others().is_empty() {
                true => {
                    self.disconnect_blocked_clients();
                    POLL_INTERVAL
                }
                false => beat::until_next(beat::SLOW),
            };
        }
    }

    fn disconnect_blocked_clients(&mut self) {
        let is_blocked: Vec<bool> = self.io_threads.iter_mut().map(Probe::is_blocked).collect();
        let mut count = 0;
        if is_blocked.contains(&true) {
            let mut clients = self.shared.clients.all();
            clients.retain(|client| is_blocked[client.io_thread.load(Ordering::Relaxed)]);
            count += (clients.iter())
                .filter(|client| disconnect(&client.address).is_ok())
                .count();
        }
        if self.acceptor.is_blocked() {
            for listener in &self.listeners {
                count += std::iter::from_fn(|| listener.accept().ok()).count();
            }
        }
        if count > 0 {
            DISCONNECTED.warn(
                "closing client connections, because their thread waits for the disk, which hangs. Check this node's disk",
                format!("{count} connections"),
            );
        }
    }
}

/// Shuts a client's socket down. Its thread closes it when it runs again.
fn disconnect(address: &ClientAddress) -> io::Result<()> {
    let socket = Socket::from(system::duplicate(address.file_descriptor)?);
    // The thread may just have closed the socket, and another socket may have got its number.
    let is_same = match address.is_unix {
        true => socket.local_addr()?.as_pathname().is_some(),
        false => {
            (socket.peer_addr()?.as_socket()).is_some_and(|it| it.to_string() == address.remote)
        }
    };
    match is_same {
        true => socket.shutdown(std::net::Shutdown::Both),
        false => Err(io::ErrorKind::NotFound.into()),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::net::{TcpListener, TcpStream};
    use std::os::fd::AsRawFd as _;

    use super::*;

    #[test]
    fn only_the_socket_of_the_named_client_is_shut_down() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let mut client = TcpStream::connect(listener.local_addr().expect("bound")).expect("open");
        let (accepted, remote) = listener.accept().expect("a connection");
        let address = |remote: String| ClientAddress {
            remote,
            local: String::new(),
            is_local: true,
            is_unix: false,
            is_tls: false,
            file_descriptor: accepted.as_raw_fd(),
        };
        assert!(disconnect(&address("127.0.0.1:1".to_owned())).is_err());
        assert!(!system::has_hung_up(std::os::fd::AsFd::as_fd(&client)));
        disconnect(&address(remote.to_string())).expect("it is that client");
        assert_eq!(client.read(&mut [0]).expect("the end of the stream"), 0);
    }
}
