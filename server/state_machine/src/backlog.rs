//! This node's replication stream for Redis replicas: the [effects](commands::effects) of the entries that it executes.
//!
//! The stream begins with the first replica, and costs nothing before. All replicas read the same bytes, which are kept for the slowest
//! one and for a partial sync. The stream ends when the data is replaced as a whole; replicas then need a new copy.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use base::config::Settings;
use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use storage::ids::LogIndex;
use tokio::sync::Notify;

/// The most bytes that a reader takes at once.
const READ_BYTES: usize = 256 << 10;

/// Replicas are disconnected when this node has received no writes for this long. An election takes less.
const CUT_OFF_LIMIT: Duration = Duration::from_secs(5);

const PING: Bytes = Bytes::from_static(b"*1\r\n$4\r\nPING\r\n");
const GETACK: Bytes = Bytes::from_static(b"*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n");

/// The replication backlog: the stream, if there is one, and the replicas that read it.
#[derive(Default)]
pub struct Backlog {
    is_on: AtomicBool,
    stream: Mutex<Option<BacklogStream>>,
    changed: Notify,
}

struct BacklogStream {
    id: String,
    settings: Arc<Settings>,
    chunks: VecDeque<BacklogChunk>,
    end: u64,
    /// By the id of their connection.
    replicas: BTreeMap<u64, RedisReplica>,
    /// When a replica that can resume was last connected.
    needed: Option<Instant>,
    pinged: Instant,
    /// When this node was last known to receive all writes.
    current: Instant,
}

/// The effects of one entry.
struct BacklogChunk {
    index: LogIndex,
    offset: u64,
    bytes: Bytes,
}

/// A connected replica.
#[derive(Clone, Debug, Default)]
pub struct RedisReplica {
    /// The host at which it listens.
    pub host: String,
    /// The port at which it listens; 0 if it has not reported one.
    pub port: u16,
    /// It has sent PSYNC, not SYNC.
    pub can_resume: bool,
    /// It has received the whole copy.
    pub is_online: bool,
    /// The offset that it has executed, and when it reported that offset.
    pub acknowledged: Option<(u64, Instant)>,
    sent: u64,
    over_limit_since: Option<Instant>,
}

impl RedisReplica {
    /// A replica that has just connected.
    pub fn new(host: String, port: u16, can_resume: bool) -> Self {
        Self {
            host,
            port,
            can_resume,
            ..Self::default()
        }
    }
}

/// The stream, for INFO and ROLE.
#[derive(Clone, Debug)]
pub struct BacklogFacts {
    /// The replication id.
    pub id: String,
    /// The offsets that are kept.
    pub kept: std::ops::Range<u64>,
    /// The connected replicas.
    pub replicas: Vec<RedisReplica>,
}

/// A position in a stream, for replicas to acknowledge.
#[derive(Debug)]
pub struct StreamMark {
    id: String,
    offset: u64,
}

impl Backlog {
    /// Whether there is a stream, so that entries must record their effects.
    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Acquire)
    }

    /// Adds the effects of an entry. The caller holds the Region's lock.
    pub(crate) fn append(&self, index: LogIndex, effects: Option<Bytes>) {
        let Some(effects) = effects else {
            tracing::warn!(
                "a write is too large for the replication stream, so Redis replicas need a full sync"
            );
            return self.end();
        };
        if !effects.is_empty()
            && let Some(stream) = &mut *self.stream.lock()
        {
            stream.push(index, effects);
            self.changed.notify_waiters();
        }
    }

    /// Ends the stream, and the connections of its replicas.
    pub fn end(&self) {
        self.end_if(|_| true);
    }

    fn end_if(&self, ends: impl FnOnce(&mut BacklogStream) -> bool) {
        let mut stream = self.stream.lock();
        if stream.take_if(ends).is_some() {
            self.is_on.store(false, Ordering::Release);
        }
        self.changed.notify_waiters();
    }

    /// Called each second. Unless this node `is_current`, it sends no PING, and soon disconnects its replicas, so that they report a
    /// broken link. They can resume later.
    pub fn tick(&self, settings: Arc<Settings>, is_current: bool, now: Instant) {
        self.end_if(|stream| {
            let ttl = Duration::from_secs(settings.replication.backlog_ttl_seconds);
            let period = Duration::from_secs(settings.replication.ping_period_seconds);
            stream.settings = settings;
            if is_current || stream.replicas.is_empty() {
                stream.current = now;
            } else if now - stream.current >= CUT_OFF_LIMIT {
                tracing::warn!(
                    "disconnecting the Redis replicas, because this node has lost its leader or its primary"
                );
                stream.replicas.clear();
                stream.needed = Some(now);
            }
            if stream.replicas.is_empty() {
                return stream
                    .needed
                    .is_none_or(|needed| !ttl.is_zero() && now - needed >= ttl);
            }
            if is_current && now - stream.pinged >= period {
                stream.pinged = now;
                stream.push(LogIndex(0), PING);
            }
            false
        });
    }

    /// A reader of all entries that begin after this call. If there is no stream yet, starts one with the id `new_id`.
    pub fn attach(
        self: &Arc<Self>,
        client: u64,
        replica: RedisReplica,
        new_id: String,
        settings: Arc<Settings>,
    ) -> BacklogReader {
        let mut stream = self.stream.lock();
        let stream = stream.get_or_insert_with(|| BacklogStream {
            id: new_id,
            settings,
            chunks: VecDeque::new(),
            end: 0,
            replicas: BTreeMap::new(),
            needed: None,
            pinged: Instant::now(),
            current: Instant::now(),
        });
        self.is_on.store(true, Ordering::Release);
        let sent = stream.end;
        self.reader(stream, client, RedisReplica { sent, ..replica })
    }

    /// A reader for a replica that has the stream `id` up to `offset`, if the rest is kept.
    pub fn resume(
        self: &Arc<Self>,
        client: u64,
        replica: RedisReplica,
        id: &[u8],
        offset: u64,
    ) -> Option<BacklogReader> {
        let mut stream = self.stream.lock();
        let stream = stream.as_mut()?;
        let is_kept = stream.id.as_bytes() == id && (stream.start()..=stream.end).contains(&offset);
        let replica = RedisReplica {
            sent: offset,
            ..replica
        };
        is_kept.then(|| self.reader(stream, client, replica))
    }

    fn reader(
        self: &Arc<Self>,
        stream: &mut BacklogStream,
        client: u64,
        replica: RedisReplica,
    ) -> BacklogReader {
        stream.replicas.insert(client, replica);
        BacklogReader {
            backlog: Arc::clone(self),
            client,
        }
    }

    /// Marks the end of the stream, and asks the replicas for their offsets. `None` without a stream.
    pub fn ask_for_acknowledgements(&self) -> Option<StreamMark> {
        let mut stream = self.stream.lock();
        let stream = stream.as_mut()?;
        if stream.chunks.back().is_none_or(|last| last.bytes != GETACK) {
            stream.push(LogIndex(0), GETACK);
            self.changed.notify_waiters();
        }
        // A replica reports the offset that it had before the GETACK.
        let offset = stream.end - GETACK.len() as u64;
        let id = stream.id.clone();
        Some(StreamMark { id, offset })
    }

    /// How many replicas have executed the stream up to `mark`. `None` if that stream has ended.
    pub fn count_acknowledgements(&self, mark: &StreamMark) -> Option<u64> {
        let stream = self.stream.lock();
        let stream = stream.as_ref().filter(|stream| stream.id == mark.id)?;
        let offsets = stream.replicas.values().filter_map(|it| it.acknowledged);
        Some(offsets.filter(|(offset, _)| *offset >= mark.offset).count() as u64)
    }

    /// The state of the stream. `None` without a stream.
    pub fn facts(&self) -> Option<BacklogFacts> {
        self.stream.lock().as_ref().map(|stream| BacklogFacts {
            id: stream.id.clone(),
            kept: stream.start()..stream.end,
            replicas: stream.replicas.values().cloned().collect(),
        })
    }
}

impl BacklogStream {
    fn start(&self) -> u64 {
        self.chunks.front().map_or(self.end, |chunk| chunk.offset)
    }

    fn push(&mut self, index: LogIndex, bytes: Bytes) {
        let offset = self.end;
        self.end += bytes.len() as u64;
        self.chunks.push_back(BacklogChunk {
            index,
            offset,
            bytes,
        });
        self.drop_slow_replicas();
        let recent = self
            .end
            .saturating_sub(self.settings.replication.backlog_bytes);
        let needed = self
            .replicas
            .values()
            .map(|replica| replica.sent)
            .fold(recent, u64::min);
        while self.chunks.get(1).is_some_and(|next| next.offset <= needed) {
            self.chunks.pop_front();
        }
    }

    fn drop_slow_replicas(&mut self) {
        let limit = self.settings.client_output_buffer_limit.replica;
        self.replicas.retain(|_, replica| {
            let waiting = self.end - replica.sent;
            // Bytes that are kept anyway cost nothing.
            let exceeds = |bytes| waiting > self.settings.replication.backlog_bytes && (1..waiting).contains(&bytes);
            replica.over_limit_since = exceeds(limit.soft_bytes).then(|| replica.over_limit_since.unwrap_or_else(Instant::now));
            let is_late = |since: Instant| since.elapsed().as_secs() >= limit.soft_seconds;
            let is_slow = exceeds(limit.hard_bytes) || replica.over_limit_since.is_some_and(is_late);
            if is_slow {
                let RedisReplica { host, port, .. } = replica;
                tracing::warn!("disconnecting replica {host}:{port}, which is {waiting} bytes behind: raise client-output-buffer-limit replica");
            }
            !is_slow
        });
    }
}

/// One replica's position in the stream. Methods return `None` once the stream has ended or has dropped the replica.
pub struct BacklogReader {
    backlog: Arc<Backlog>,
    client: u64,
}

impl BacklogReader {
    /// Skips the entries up to `index`, which the replica's copy includes. Returns the stream's id and the offset there.
    pub fn skip_to(&self, index: LogIndex) -> Option<(String, u64)> {
        let mut stream = self.backlog.stream.lock();
        let stream = stream.as_mut()?;
        let next = stream.chunks.iter().find(|chunk| chunk.index > index);
        let offset = next.map_or(stream.end, |chunk| chunk.offset);
        stream.replicas.get_mut(&self.client)?.sent = offset;
        Some((stream.id.clone(), offset))
    }

    /// Waits for the next bytes. May be cancelled.
    pub async fn next(&self) -> Option<Bytes> {
        loop {
            let changed = self.backlog.changed.notified();
            let bytes = self.take()?;
            if !bytes.is_empty() {
                return Some(bytes);
            }
            changed.await;
        }
    }

    fn take(&self) -> Option<Bytes> {
        let mut stream = self.backlog.stream.lock();
        let BacklogStream {
            chunks, replicas, ..
        } = stream.as_mut()?;
        let replica = replicas.get_mut(&self.client)?;
        replica.is_online = true;
        let first =
            chunks.partition_point(|chunk| chunk.offset + chunk.bytes.len() as u64 <= replica.sent);
        let mut taken = BytesMut::new();
        for chunk in chunks.range(first..) {
            let unsent = &chunk.bytes[(replica.sent - chunk.offset) as usize..];
            let len = unsent.len().min(READ_BYTES - taken.len());
            taken.extend_from_slice(&unsent[..len]);
            replica.sent += len as u64;
            if taken.len() == READ_BYTES {
                break;
            }
        }
        Some(taken.freeze())
    }

    /// Records that the replica has executed the stream up to `offset`.
    pub fn acknowledge(&self, offset: u64) {
        if let Some(stream) = &mut *self.backlog.stream.lock()
            && let Some(replica) = stream.replicas.get_mut(&self.client)
        {
            replica.acknowledged = Some((offset, Instant::now()));
        }
    }
}

impl Drop for BacklogReader {
    fn drop(&mut self) {
        if let Some(stream) = &mut *self.backlog.stream.lock()
            && stream
                .replicas
                .remove(&self.client)
                .is_some_and(|replica| replica.can_resume)
        {
            stream.needed = Some(Instant::now());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings() -> Arc<Settings> {
        let mut settings = Settings::default();
        settings.replication.backlog_bytes = 4;
        settings.client_output_buffer_limit.replica.hard_bytes = 20;
        Arc::new(settings)
    }

    fn with_entries(entries: &[&'static str]) -> (Arc<Backlog>, BacklogReader) {
        let backlog = Arc::<Backlog>::default();
        let replica = RedisReplica {
            can_resume: true,
            ..RedisReplica::default()
        };
        let reader = backlog.attach(1, replica, "id".into(), settings());
        for (index, effects) in (1..).zip(entries) {
            backlog.append(LogIndex(index), Some(Bytes::from(*effects)));
        }
        (backlog, reader)
    }

    #[test]
    fn a_replica_gets_what_its_copy_lacks_and_resumes_within_the_backlog() {
        let (backlog, reader) = with_entries(&["aaa", "bbb", "ccc"]);
        assert_eq!(reader.skip_to(LogIndex(1)), Some(("id".into(), 3)));
        assert_eq!(reader.take(), Some("bbbccc".into()));
        backlog.append(LogIndex(4), Some("ddd".into()));
        let resumed = |id: &str, offset| {
            backlog
                .resume(2, RedisReplica::default(), id.as_bytes(), offset)?
                .take()
        };
        assert_eq!(resumed("id", 7), Some("ccddd".into()));
        assert_eq!(resumed("id", 12), Some("".into()));
        assert_eq!(
            [resumed("id", 5), resumed("id", 13), resumed("other", 7)],
            [None, None, None]
        );
    }

    #[test]
    fn a_slow_replica_is_dropped_and_frees_its_bytes() {
        let (backlog, reader) = with_entries(&["12345678"; 3]);
        assert_eq!(reader.take(), None);
        assert_eq!(backlog.facts().map(|facts| facts.kept), Some(16..24));
    }

    #[test]
    fn a_node_that_stays_cut_off_disconnects_its_replicas_and_lets_them_resume() {
        let (backlog, reader) = with_entries(&["aaa"]);
        let start = Instant::now();
        backlog.tick(settings(), true, start);
        backlog.tick(settings(), false, start + CUT_OFF_LIMIT / 2);
        assert_eq!(reader.take(), Some("aaa".into()));
        backlog.tick(settings(), false, start + CUT_OFF_LIMIT);
        assert_eq!(reader.take(), None);
        assert!(
            backlog
                .resume(2, RedisReplica::default(), b"id", 3)
                .is_some()
        );
    }

    #[test]
    fn the_stream_ends_some_time_after_its_last_replica() {
        let (backlog, reader) = with_entries(&["aaa"]);
        drop(reader);
        backlog.tick(settings(), true, Instant::now());
        assert!(backlog.is_on());
        backlog.tick(settings(), true, Instant::now() + Duration::from_secs(3600));
        assert!(!backlog.is_on());
    }
}
