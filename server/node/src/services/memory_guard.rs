//! Follows the memory limit of the machine or container, and keeps the buffers of sockets from exhausting it.
//!
//! A container is charged for its sockets, and a client that stops reading can leave megabytes in one. Near the limit, the node first
//! disconnects such clients. A cache shrinks only for the socket memory that is left after that ([`resident::cache_budget_bytes`]).

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use base::session::Client;
use os::allocator::resident;
use os::logging::Recurring;
use os::{beat, cgroup, system};
use socket2::Socket;

use super::Shared;

/// The time between two checks, and the same while memory is scarce.
const INTERVAL: Duration = Duration::from_secs(1);
const SCARCE_INTERVAL: Duration = Duration::from_millis(100);

/// After a check, the task pauses for at least this multiple of the time that it took. A check may ask every socket for its size.
const PAUSE_PER_CHECK: u32 = 20;

/// A limit that changes by less than its size divided by this is ignored. The memory of a virtual machine may vary all the time.
const RESIZE_PARTS: u64 = 100;

/// A client that has taken none of its replies for this long has stopped reading.
const STALL: Duration = Duration::from_millis(500);

/// Socket memory shrinks a cache once it has lasted this long. Clients that stop reading are disconnected by then.
const LASTING: Duration = Duration::from_secs(1);

/// A client that holds less is not worth disconnecting.
const LEAST_CLIENT_BYTES: u64 = 64 << 10;

/// Stalled clients stay connected while all of them hold less than the limit divided by this. The shortage then has another cause.
const STALLED_PARTS: u64 = 100;

/// The kernel's memory for a socket without its buffers, rounded up.
const SOCKET_BYTES: u64 = 4 << 10;

/// Runs for as long as it is polled.
pub async fn run(shared: &Shared) -> ! {
    let (mut charges, mut limit_read) = (LastingCharge::new(Instant::now()), Instant::now());
    let mut pressure = Pressure::None;
    loop {
        beat::next(match pressure {
            Pressure::None => INTERVAL,
            Pressure::Scarce | Pressure::Short => SCARCE_INTERVAL,
        })
        .await;
        let began = Instant::now();
        let (old, mut new) = (shared.store.config.load().machine_bytes, None);
        if pressure != Pressure::Scarce || began - limit_read >= INTERVAL {
            limit_read = began;
            new = cgroup::limit_bytes().filter(|new| new.abs_diff(old) > old / RESIZE_PARTS);
        }
        // Stalled clients are disconnected first, so that a lowered limit evicts no keys for their sockets.
        pressure = check(shared, new.unwrap_or(old), &mut charges).unwrap_or(Pressure::None);
        // After a failure, a later check tries again.
        if let Some(new) = new
            && shared.store.config.set_machine_bytes(new).is_ok()
        {
            tracing::info!(
                "the memory limit of the machine or container is now {} MB",
                new >> 20
            );
        }
        let pause = (began.elapsed() * PAUSE_PER_CHECK).min(INTERVAL);
        if pressure != Pressure::None && pause > SCARCE_INTERVAL {
            tokio::time::sleep(pause).await;
        }
    }
}

/// How close the process is to its limit.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pressure {
    None,
    /// It is just below the [`resident::shrinking_range`].
    Scarce,
    /// It has reached that range.
    Short,
}

/// Measures the memory use, and acts on it. `None` if it cannot be measured.
fn check(shared: &Shared, machine_bytes: u64, charges: &mut LastingCharge) -> Option<Pressure> {
    let range = resident::shrinking_range(machine_bytes)?;
    let scarce_bytes = range.start - (range.end - range.start);
    let (resident_bytes, charge) = (system::resident_bytes()?, cgroup::kernel_charge().ok()?);
    let mut socket_bytes = match charge.is_shared {
        false => charge.bytes,
        true if resident_bytes + charge.bytes < scarce_bytes => 0,
        // The cache must not shrink for the sockets of other processes.
        true => charge.bytes.min(client_socket_bytes(shared)),
    };
    let used_bytes = resident_bytes + socket_bytes;
    let pressure = if used_bytes > range.start {
        let freed_bytes = close_stalled(shared, used_bytes - scarce_bytes, machine_bytes);
        socket_bytes = socket_bytes.saturating_sub(freed_bytes);
        Pressure::Short
    } else if used_bytes > scarce_bytes {
        Pressure::Scarce
    } else {
        Pressure::None
    };
    resident::set_socket_bytes(charges.add(Instant::now(), socket_bytes));
    Some(pressure)
}

fn client_socket_bytes(shared: &Shared) -> u64 {
    let clients = shared.clients.all();
    clients
        .iter()
        .map(|it| SOCKET_BYTES + buffer_bytes(it))
        .sum()
}

fn buffer_bytes(client: &Client) -> u64 {
    system::socket_buffer_bytes(client.address.file_descriptor).unwrap_or(0)
}

/// Disconnects the clients that have stopped reading, the largest first, until `wanted_bytes` are freed. Returns the freed bytes.
fn close_stalled(shared: &Shared, wanted_bytes: u64, machine_bytes: u64) -> u64 {
    static CLOSED: Recurring = Recurring::new();
    let clients = shared.clients.all().into_iter();
    let mut stalled: Vec<(u64, Arc<Client>)> = clients
        .filter_map(|client| Some((stalled_bytes(&client)?, client)))
        .collect();
    if stalled.iter().map(|(bytes, _)| bytes).sum::<u64>() < machine_bytes / STALLED_PARTS {
        return 0;
    }
    stalled.sort_unstable_by_key(|(bytes, _)| Reverse(*bytes));
    let mut freed_bytes = 0;
    for (bytes, client) in stalled {
        if freed_bytes < wanted_bytes && reset(shared, &client) {
            freed_bytes += bytes;
            shared.store.stats.metrics.add("evicted_clients", 1);
            CLOSED.warn(
                "closing clients that do not read their replies, because the process is about to run out of memory",
                format!("client {} at {} holds {bytes} bytes", client.id, client.address.remote),
            );
        }
    }
    freed_bytes
}

/// The memory of a client in the process and in the kernel, if it has stopped reading and may be disconnected for that.
fn stalled_bytes(client: &Client) -> Option<u64> {
    if client.is_replica() || client.no_evict.load(Ordering::Relaxed) {
        return None;
    }
    let bytes = client.memory_bytes() as u64 + buffer_bytes(client);
    let is_stalled = || match system::send_stall(client.address.file_descriptor) {
        Some(stall) => stall >= STALL,
        None => client.buffers().output > 0 && client.idle_seconds() > 0,
    };
    (bytes >= LEAST_CLIENT_BYTES && is_stalled()).then_some(bytes)
}

/// Closes a connection and discards its unsent bytes. After an ordinary close, the kernel would keep them for minutes. False if it was
/// closed already.
fn reset(shared: &Shared, client: &Client) -> bool {
    let socket = system::duplicate(client.address.file_descriptor).map(Socket::from);
    // A client leaves the registry before its socket is closed. So if it is still there, the copy is of its socket.
    let was_open = shared.clients.kill(client);
    if was_open && let Ok(socket) = socket {
        // If this fails, the connection is closed in the ordinary way.
        let _ = socket.set_linger(Some(Duration::ZERO));
    }
    was_open
}

/// The recent measurements of socket memory, the oldest first.
struct LastingCharge(VecDeque<(Instant, u64)>);

impl LastingCharge {
    fn new(now: Instant) -> Self {
        Self([(now, 0)].into())
    }

    /// Adds a measurement, and returns the bytes that have been in use for at least [`LASTING`].
    fn add(&mut self, now: Instant, bytes: u64) -> u64 {
        self.0.push_back((now, bytes));
        while self.0.get(1).is_some_and(|(at, _)| now - *at >= LASTING) {
            self.0.pop_front();
        }
        self.0.iter().map(|(_, bytes)| *bytes).fold(bytes, u64::min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_charge_counts_after_a_second_and_ends_at_once() {
        let start = Instant::now();
        let mut charges = LastingCharge::new(start);
        let measured = [
            (5000, 70),
            (5900, 90),
            (6000, 90),
            (6900, 90),
            (7000, 10),
            (7100, 90),
        ];
        let counted =
            measured.map(|(ms, bytes)| charges.add(start + Duration::from_millis(ms), bytes));
        assert_eq!(counted, [0, 0, 70, 90, 10, 10]);
    }
}
