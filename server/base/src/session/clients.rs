//! Every connection, as CLIENT LIST shows them and CLIENT KILL finds them.

use super::SessionWatch;
use super::blocked::Blocked;
use super::traffic::Traffic;
use super::{MultiQueue, ids};
use crate::notify::monitor::MonitorClient;
use crate::notify::pubsub;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize, Ordering};
use std::task::{Poll, Waker};
use std::time::Instant;

use os::system::COARSE_CLOCK;
use parking_lot::{Mutex, RwLock};
use resp::Protocol;
use rustix::time::{ClockId, clock_gettime};
use storage::ids::{DbIndex, StoreId};

/// Where a connection comes from.
#[derive(Clone, Debug, Default)]
pub struct ClientAddress {
    /// Address of the client.
    pub remote: String,
    /// Address that it connected to.
    pub local: String,
    /// Loopback or Unix socket.
    pub is_local: bool,
    /// Over the Unix socket.
    pub is_unix: bool,
    /// With TLS.
    pub is_tls: bool,
    /// The number of the open file.
    pub file_descriptor: i32,
}

impl ClientAddress {
    /// The client's address without its port.
    pub fn host(&self) -> &str {
        self.remote.rsplit_once(':').map_or("", |(host, _)| host)
    }

    /// The address of a TCP connection from `remote`.
    pub fn of_tcp(stream: &tokio::net::TcpStream, remote: SocketAddr) -> io::Result<Self> {
        Ok(Self {
            remote: remote.to_string(),
            local: stream.local_addr()?.to_string(),
            is_local: is_loopback(remote.ip()),
            is_unix: false,
            is_tls: false,
            file_descriptor: stream.as_raw_fd(),
        })
    }
}

/// Whether an address is of this machine.
pub fn is_loopback(address: IpAddr) -> bool {
    address.to_canonical().is_loopback()
}

/// The state of a connection that other threads can read. Written by its own thread.
#[derive(Debug)]
pub struct Client {
    /// The connection's id, in ascending order: see [`ids`].
    pub id: u64,
    /// Where it comes from.
    pub address: ClientAddress,
    /// When it connected.
    pub connected: Instant,
    /// Names given by CLIENT SETNAME and CLIENT SETINFO.
    pub names: RwLock<ClientNames>,
    /// Whether it waits in a command.
    pub blocked: Blocked,
    /// CLIENT NO-EVICT.
    pub no_evict: AtomicBool,
    /// CLIENT NO-TOUCH.
    pub no_touch: AtomicBool,
    /// CLIENT IMPORT-SOURCE.
    pub imports: AtomicBool,
    /// READONLY.
    pub is_readonly: AtomicBool,
    /// MONITOR.
    pub is_monitor: AtomicBool,
    /// It has sent a command about scripts or functions.
    pub uses_scripts: AtomicBool,
    /// It waits for messages, so `timeout` does not close it however long it is silent.
    pub listens: AtomicBool,
    /// Its command waits, and CLIENT UNBLOCK cannot release it: during CLIENT PAUSE, or in a command such as WAIT.
    pub is_held: AtomicBool,
    /// It has sent SYNC or PSYNC, and is no longer an ordinary client.
    pub is_replica: AtomicBool,
    /// The options that it has given as a replica.
    pub replica: Mutex<ReplicaOptions>,
    /// The counts of its subscriptions.
    pub subscribed: pubsub::SubscriptionCounts,
    /// Messages for it.
    pub mailbox: Arc<pubsub::SubscriberMailbox>,
    /// It wants to be sent to the leader instead of being forwarded (CLIENT CAPA redirect).
    pub redirects: AtomicBool,
    /// The number of the thread that serves it.
    pub io_thread: AtomicUsize,
    /// The totals of its traffic.
    pub traffic: Traffic,
    users_version: AtomicU64,
    db: AtomicU8,
    protocol: AtomicU8,
    last_command: AtomicUsize,
    /// By the monotonic clock.
    last_active_ms: AtomicU64,
    query_bytes: AtomicUsize,
    query_capacity: AtomicUsize,
    /// Bytes received while replies wait, which are not in the query buffer yet. The next field is their capacity.
    backlog_bytes: AtomicUsize,
    backlog_capacity: AtomicUsize,
    arguments_bytes: AtomicUsize,
    output_bytes: AtomicUsize,
    /// Bytes of MONITOR lines that wait, in addition to the replies.
    lines_bytes: AtomicUsize,
    output_peak_bytes: AtomicUsize,
    output_capacity: AtomicUsize,
    /// Commands that wait for EXEC, and their memory; see [`NO_QUEUE`].
    queued: AtomicUsize,
    queue_bytes: AtomicUsize,
    watched_keys: AtomicUsize,
    watch_bytes: AtomicUsize,
    prefixes_bytes: AtomicUsize,
    fieldsets_bytes: AtomicUsize,
    /// The bytes that [`ClientRegistry::count_memory`] last counted for it.
    counted_bytes: AtomicUsize,
    /// It executes something.
    busy: AtomicBool,
    /// The running command may change data.
    writing: AtomicBool,
    /// It has begun a pipeline that may write, and has not sent all of its replies.
    answering: AtomicBool,
    /// It closes when its present command is answered.
    closing: AtomicBool,
    killed: AtomicBool,
    finishing: AtomicBool,
    trimming: AtomicBool,
    /// The connection's task, which checks `killed`, `finishing` and `trimming` whenever it waits.
    task: Mutex<Option<Waker>>,
    /// Identifies that task without taking the lock.
    task_address: AtomicUsize,
}

fn clock_ms(clock: ClockId) -> u64 {
    let now = clock_gettime(clock);
    now.tv_sec as u64 * 1000 + now.tv_nsec as u64 / 1_000_000
}

/// The value of `queued` outside MULTI.
const NO_QUEUE: usize = usize::MAX;

/// Memory of a connection, in bytes, as of the last run of its pipeline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Buffers {
    /// Bytes received and not dropped yet.
    pub query: usize,
    /// Free room in the query buffer.
    pub query_free: usize,
    /// The memory for the positions of the present requests' arguments. The arguments themselves are in the query buffer.
    pub arguments: usize,
    /// Replies that wait to be sent.
    pub output: usize,
    /// The peak of `output`.
    pub output_peak: usize,
    /// Memory of the buffer of replies, used or not.
    pub output_room: usize,
}

/// The options that a connection has given with REPLCONF, SYNC and PSYNC.
#[derive(Clone, Debug, Default)]
pub struct ReplicaOptions {
    /// Where it listens, if not at the address that it connects from.
    pub host: Option<String>,
    /// The port at which it listens; 0 if it has not reported one.
    pub port: u16,
    /// It wants no writes after the RDB file.
    pub file_only: bool,
    /// It wants no keys in the RDB file.
    pub functions_only: bool,
    /// The format that it reads.
    pub dialect: keyspace::rdb::Dialect,
    /// The arguments of PSYNC: a stream's id, and the number of the first byte that it lacks.
    pub resumes: Option<(Vec<u8>, i64)>,
}

/// Names that a client gave itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientNames {
    /// AUTH.
    pub user: bytes::Bytes,
    /// CLIENT SETNAME.
    pub name: String,
    /// CLIENT SETINFO LIB-NAME.
    pub library: String,
    /// CLIENT SETINFO LIB-VER.
    pub library_version: String,
}

impl Client {
    /// Whether a Redis Sentinel sends its commands over this connection. It names that `sentinel-RUNID-cmd`.
    pub fn is_redis_sentinel(&self) -> bool {
        let name = &self.names.read().name;
        let id = name
            .strip_prefix("sentinel-")
            .and_then(|rest| rest.strip_suffix("-cmd"));
        id.is_some_and(|id| id.bytes().all(|digit| digit.is_ascii_hexdigit()))
    }

    fn new(id: u64, address: ClientAddress) -> Self {
        Self {
            id,
            address,
            connected: Instant::now(),
            names: RwLock::default(),
            blocked: Blocked::default(),
            no_evict: AtomicBool::new(false),
            no_touch: AtomicBool::new(false),
            imports: AtomicBool::new(false),
            is_readonly: AtomicBool::new(false),
            is_monitor: AtomicBool::new(false),
            uses_scripts: AtomicBool::new(false),
            listens: AtomicBool::new(false),
            is_held: AtomicBool::new(false),
            redirects: AtomicBool::new(false),
            io_thread: AtomicUsize::new(0),
            traffic: Traffic::default(),
            is_replica: AtomicBool::new(false),
            task_address: AtomicUsize::new(0),
            users_version: AtomicU64::new(0),
            replica: Mutex::default(),
            subscribed: pubsub::SubscriptionCounts::default(),
            mailbox: Arc::new(pubsub::SubscriberMailbox::new(id)),
            db: AtomicU8::new(0),
            protocol: AtomicU8::new(2),
            last_command: AtomicUsize::new(usize::MAX),
            last_active_ms: AtomicU64::new(clock_ms(COARSE_CLOCK)),
            query_bytes: AtomicUsize::new(0),
            query_capacity: AtomicUsize::new(0),
            backlog_bytes: AtomicUsize::new(0),
            backlog_capacity: AtomicUsize::new(0),
            arguments_bytes: AtomicUsize::new(0),
            output_bytes: AtomicUsize::new(0),
            lines_bytes: AtomicUsize::new(0),
            output_peak_bytes: AtomicUsize::new(0),
            output_capacity: AtomicUsize::new(0),
            queued: AtomicUsize::new(NO_QUEUE),
            queue_bytes: AtomicUsize::new(0),
            watched_keys: AtomicUsize::new(0),
            watch_bytes: AtomicUsize::new(0),
            prefixes_bytes: AtomicUsize::new(0),
            fieldsets_bytes: AtomicUsize::new(0),
            counted_bytes: AtomicUsize::new(0),
            busy: AtomicBool::new(false),
            writing: AtomicBool::new(false),
            answering: AtomicBool::new(false),
            closing: AtomicBool::new(false),
            killed: AtomicBool::new(false),
            finishing: AtomicBool::new(false),
            trimming: AtomicBool::new(false),
            task: Mutex::default(),
        }
    }

    /// Back to a fresh connection (RESET).
    pub(super) fn reset(&self) {
        self.names.write().name.clear();
        self.no_evict.store(false, Ordering::Relaxed);
        self.no_touch.store(false, Ordering::Relaxed);
        self.imports.store(false, Ordering::Relaxed);
        self.is_readonly.store(false, Ordering::Relaxed);
        self.is_monitor.store(false, Ordering::Relaxed);
        self.listens.store(false, Ordering::Relaxed);
        self.redirects.store(false, Ordering::Relaxed);
        self.note_queue(None);
        self.note_watch(None);
        self.note_prefixes(0);
        self.note_fieldsets(0);
        self.set_db(DbIndex(0));
        self.set_protocol(Protocol::Resp2);
    }

    /// Records the version of the users that the connection has caught up with.
    pub fn set_users_version(&self, version: u64) {
        self.users_version.store(version, Ordering::Relaxed);
    }

    /// The newest version of the users that the connection was checked against without being closed.
    pub fn users_version(&self) -> u64 {
        self.users_version.load(Ordering::Relaxed)
    }

    pub(super) fn set_db(&self, db: DbIndex) {
        self.db.store(db.get(), Ordering::Relaxed);
    }

    pub(super) fn set_protocol(&self, protocol: Protocol) {
        self.protocol.store(protocol.version(), Ordering::Relaxed);
    }

    /// Notes the registry's id of the command that runs, or that ran last.
    pub fn note_command(&self, command: usize) {
        self.last_command.store(command, Ordering::Relaxed);
    }

    /// Notes that something was received or sent.
    pub fn note_activity(&self) {
        self.last_active_ms
            .store(clock_ms(COARSE_CLOCK), Ordering::Relaxed);
    }

    /// Notes whether it executes something: until that ends, it is not idle.
    pub fn note_busy(&self, busy: bool) {
        self.busy.store(busy, Ordering::Relaxed);
    }

    /// Whether it has sent SYNC or PSYNC.
    pub fn is_replica(&self) -> bool {
        self.is_replica.load(Ordering::Relaxed)
    }

    /// Whether it executes something.
    pub fn is_busy(&self) -> bool {
        self.busy.load(Ordering::Relaxed)
    }

    /// Notes whether it executes something that may change data.
    pub fn note_writing(&self, writing: bool) {
        self.writing.store(writing, Ordering::Release);
    }

    /// Whether it executes something that may change data.
    pub fn is_writing(&self) -> bool {
        self.writing.load(Ordering::Acquire)
    }

    /// Notes whether it has begun a pipeline that may write, and has not sent all of its replies.
    #[inline]
    pub fn note_answering(&self, answering: bool) {
        self.answering.store(answering, Ordering::Release);
    }

    /// See [`Self::note_answering`].
    #[inline]
    pub fn is_answering(&self) -> bool {
        self.answering.load(Ordering::Acquire)
    }

    /// Notes the keys that it watches.
    pub fn note_watch(&self, watch: Option<&SessionWatch>) {
        let bytes = watch.map_or(0, SessionWatch::memory_bytes);
        self.watch_bytes.store(bytes, Ordering::Relaxed);
        let keys = watch.map_or(0, SessionWatch::key_count);
        self.watched_keys.store(keys, Ordering::Relaxed);
    }

    /// How many keys it watches.
    pub fn watched_keys(&self) -> usize {
        self.watched_keys.load(Ordering::Relaxed)
    }

    /// Notes the memory of the buffer of replies.
    pub fn note_output_capacity(&self, capacity: usize) {
        self.output_capacity.store(capacity, Ordering::Relaxed);
    }

    /// Notes the bytes of the query buffer, its capacity, and the memory of parsed arguments.
    pub fn note_input(&self, bytes: usize, capacity: usize, arguments_bytes: usize) {
        self.query_bytes.store(bytes, Ordering::Relaxed);
        self.query_capacity.store(capacity, Ordering::Relaxed);
        self.arguments_bytes
            .store(arguments_bytes, Ordering::Relaxed);
    }

    /// Notes the bytes that were received while replies wait, and their memory. They count as part of the query buffer.
    pub fn note_backlog(&self, bytes: usize, capacity: usize) {
        self.backlog_capacity.store(capacity, Ordering::Relaxed);
        self.backlog_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Notes the commands that wait for EXEC.
    pub fn note_queue(&self, queue: Option<&MultiQueue>) {
        let queued = queue.map_or(NO_QUEUE, MultiQueue::len);
        self.queued.store(queued, Ordering::Relaxed);
        let bytes = queue.map_or(0, MultiQueue::memory_bytes);
        self.queue_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Notes the memory of the prefixes that it gave to CLIENT TRACKING.
    pub fn note_prefixes(&self, bytes: usize) {
        self.prefixes_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Notes the memory of its fieldsets.
    pub fn note_fieldsets(&self, bytes: usize) {
        self.fieldsets_bytes.store(bytes, Ordering::Relaxed);
    }

    /// How many commands wait for EXEC; `None` without MULTI.
    pub fn queued(&self) -> Option<usize> {
        Some(self.queued.load(Ordering::Relaxed)).filter(|queued| *queued != NO_QUEUE)
    }

    /// The memory of the commands that wait for EXEC.
    pub fn queue_bytes(&self) -> usize {
        self.queue_bytes.load(Ordering::Relaxed)
    }

    /// Notes the bytes of replies that wait to be sent.
    pub fn note_output(&self, bytes: usize) {
        self.output_bytes.store(bytes, Ordering::Relaxed);
        if bytes > self.output_peak_bytes.load(Ordering::Relaxed) {
            self.output_peak_bytes.store(bytes, Ordering::Relaxed);
        }
    }

    /// Memory of its buffers.
    pub fn buffers(&self) -> Buffers {
        let load = |bytes: &AtomicUsize| bytes.load(Ordering::Relaxed);
        let query = load(&self.query_bytes) + load(&self.backlog_bytes);
        let capacity = load(&self.query_capacity) + load(&self.backlog_capacity);
        Buffers {
            query,
            query_free: capacity.saturating_sub(query),
            arguments: load(&self.arguments_bytes),
            output: load(&self.output_bytes)
                + load(&self.lines_bytes)
                + self.mailbox.waiting_bytes(),
            output_peak: load(&self.output_peak_bytes),
            output_room: load(&self.output_capacity).max(load(&self.output_bytes)),
        }
    }

    /// Memory of the connection in all, in bytes.
    pub fn memory_bytes(&self) -> usize {
        let names = self.names.read();
        let texts = [&names.name, &names.library, &names.library_version];
        let address = self.address.remote.capacity() + self.address.local.capacity();
        let buffers = self.buffers();
        size_of::<Self>()
            + address
            + texts.iter().map(|text| text.capacity()).sum::<usize>()
            + buffers.query
            + buffers.query_free
            + buffers.arguments
            + self.queue_bytes()
            + self.watch_bytes.load(Ordering::Relaxed)
            + self.prefixes_bytes.load(Ordering::Relaxed)
            + self.fieldsets_bytes.load(Ordering::Relaxed)
            + buffers.output_room
            + self.mailbox.waiting_bytes()
            + self.lines_bytes.load(Ordering::Relaxed)
    }

    /// The selected database.
    pub fn db(&self) -> u8 {
        self.db.load(Ordering::Relaxed)
    }

    /// 2 or 3.
    pub fn protocol(&self) -> u8 {
        self.protocol.load(Ordering::Relaxed)
    }

    /// The registry's id of its last command; `None` before the first.
    pub fn last_command(&self) -> Option<usize> {
        Some(self.last_command.load(Ordering::Relaxed)).filter(|id| *id != usize::MAX)
    }

    /// Seconds since it connected.
    pub fn age_seconds(&self) -> u64 {
        self.connected.elapsed().as_secs()
    }

    /// Seconds since its last command.
    pub fn idle_seconds(&self) -> u64 {
        let now_ms = clock_ms(ClockId::Monotonic);
        now_ms.saturating_sub(self.last_active_ms.load(Ordering::Relaxed)) / 1_000
    }

    /// Closes the connection at its next chance.
    fn kill(&self) {
        self.killed.store(true, Ordering::Release);
        self.wake();
    }

    /// Closes the connection after the reply to its present command. Later commands are not run.
    pub fn close_after_reply(&self) {
        self.closing.store(true, Ordering::Relaxed);
    }

    /// True after `close_after_reply`.
    pub fn closes_after_reply(&self) -> bool {
        self.closing.load(Ordering::Relaxed)
    }

    /// Closes the connection once it has replied to all that it has received.
    pub fn finish(&self) {
        self.finishing.store(true, Ordering::Release);
        self.wake();
    }

    /// True after `finish`.
    pub fn is_finishing(&self) -> bool {
        self.finishing.load(Ordering::Acquire)
    }

    /// Asks the connection to free its empty buffers until the next request.
    pub fn trim_buffers(&self) {
        self.trimming.store(true, Ordering::Release);
        self.wake();
    }

    /// Ready once after `trim_buffers`. Poll it after [`Self::until_done`], which registers the waker.
    pub async fn until_trim(&self) {
        poll_fn(|_| {
            if self.trimming.load(Ordering::Acquire) {
                self.trimming.store(false, Ordering::Relaxed);
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
    }

    /// Wakes the connection's task.
    pub fn wake(&self) {
        if let Some(task) = &*self.task.lock() {
            task.wake_by_ref();
        }
    }

    /// Registers `task` to be woken when the connection must end. Call it before checking the flags, so that no change is missed.
    fn wakes(&self, task: &Waker) {
        let address = task.data().addr();
        if self.task_address.load(Ordering::Relaxed) != address {
            *self.task.lock() = Some(task.clone());
            self.task_address.store(address, Ordering::Relaxed);
        }
    }

    /// Waits until the connection is killed, or must finish while it waits for a request. Returns true in the second case.
    pub async fn until_done(&self) -> bool {
        poll_fn(|context| {
            self.wakes(context.waker());
            match (self.is_killed(), self.is_finishing()) {
                (true, _) => Poll::Ready(false),
                (false, true) => Poll::Ready(true),
                (false, false) => Poll::Pending,
            }
        })
        .await
    }

    /// True after `kill`.
    pub fn is_killed(&self) -> bool {
        self.killed.load(Ordering::Acquire)
    }

    /// Whether it waits in a command, or for the end of a pause.
    pub fn waits(&self) -> bool {
        self.blocked.is() || self.is_held.load(Ordering::Relaxed)
    }

    /// Releases the client from a blocking command, as if by a timeout or with an error. False if it is not blocked.
    pub fn release(&self, with_error: bool) -> bool {
        let released = self.blocked.release(with_error);
        if released {
            self.wake();
        }
        released
    }

    /// Waits until the client is released.
    pub async fn until_released(&self) {
        self.until(|| self.blocked.is_released()).await;
    }

    /// Waits until the connection is killed and not blocked. A blocking command ends by itself, so that no popped element is lost.
    pub async fn until_killed(&self) {
        self.until(|| self.is_killed() && !self.blocked.is()).await;
    }

    /// Waits for a condition, which is checked after each [`Self::wake`].
    fn until(&self, is_met: impl Fn() -> bool) -> impl Future<Output = ()> {
        poll_fn(move |context| {
            self.wakes(context.waker());
            if is_met() {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
    }
}

impl MonitorClient for Client {
    fn note_waiting(&self, bytes: usize) {
        self.lines_bytes.store(bytes, Ordering::Relaxed);
    }

    fn close_slow(&self, bytes: usize) {
        tracing::warn!(
            "closing client {} at {}: it reads MONITOR too slowly, and {bytes} bytes are unsent",
            self.id,
            self.address.remote
        );
        self.kill();
    }
}

/// An open socket. It counts for `maxclients` until it is closed, even before its client is registered and after it is removed.
#[derive(Debug)]
pub struct OpenSocket(Arc<AtomicUsize>);

impl Drop for OpenSocket {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// All connections by id.
#[derive(Debug)]
pub struct ClientRegistry {
    sockets: Arc<AtomicUsize>,
    clients: Mutex<BTreeMap<u64, Arc<Client>>>,
    last_id: AtomicU64,
    /// The sum of all clients' counted bytes.
    counted_bytes: AtomicUsize,
}

impl ClientRegistry {
    /// An empty registry for the connections of this node.
    pub fn new(store: StoreId) -> Self {
        Self {
            sockets: Arc::default(),
            clients: Mutex::default(),
            last_id: AtomicU64::new(ids::before_first(store)),
            counted_bytes: AtomicUsize::new(0),
        }
    }

    /// Counts a socket, if there are fewer than `most`.
    pub fn open_socket(&self, most: u64) -> Option<OpenSocket> {
        if self.sockets.fetch_add(1, Ordering::Relaxed) as u64 >= most {
            self.sockets.fetch_sub(1, Ordering::Relaxed);
            return None;
        }
        Some(OpenSocket(Arc::clone(&self.sockets)))
    }

    /// Adds a connection.
    pub fn add(&self, address: ClientAddress) -> Arc<Client> {
        let id = self.last_id.fetch_add(1, Ordering::Relaxed) + 1;
        let client = Arc::new(Client::new(id, address));
        self.clients.lock().insert(id, Arc::clone(&client));
        client
    }

    /// Closes a connection, and removes it from the list. False if it was closed already.
    pub fn kill(&self, client: &Client) -> bool {
        let was_there = self.remove(client);
        client.kill();
        was_there
    }

    /// Forgets a connection that was closed; false if it was not known any more.
    pub fn remove(&self, client: &Client) -> bool {
        let was_there = self.clients.lock().remove(&client.id).is_some();
        // An ending connection may count itself once more. It is removed again at its very end.
        self.count(client, 0);
        was_there
    }

    /// Recounts a client's memory, and returns the total of all counted clients.
    pub fn count_memory(&self, client: &Client) -> usize {
        self.count(client, client.memory_bytes())
    }

    fn count(&self, client: &Client, bytes: usize) -> usize {
        let before = client.counted_bytes.swap(bytes, Ordering::Relaxed);
        // The subtraction wraps, like the addition below.
        let change = bytes.wrapping_sub(before);
        if change == 0 {
            return self.counted_bytes.load(Ordering::Relaxed);
        }
        let all = self.counted_bytes.fetch_add(change, Ordering::Relaxed);
        all.wrapping_add(change)
    }

    /// The connection of this id.
    pub fn get(&self, id: u64) -> Option<Arc<Client>> {
        self.clients.lock().get(&id).cloned()
    }

    /// All connections, the oldest first.
    pub fn all(&self) -> Vec<Arc<Client>> {
        self.clients.lock().values().cloned().collect()
    }

    /// Memory of all connections, in bytes.
    pub fn memory_bytes(&self) -> u64 {
        let clients = self.clients.lock();
        clients
            .values()
            .map(|client| client.memory_bytes() as u64)
            .sum()
    }

    /// The number of clients that are blocked or paused.
    pub fn waiting(&self) -> u64 {
        let clients = self.clients.lock();
        clients.values().filter(|client| client.waits()).count() as u64
    }

    /// The number of connections.
    pub fn len(&self) -> usize {
        self.clients.lock().len()
    }

    /// True without connections.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}
