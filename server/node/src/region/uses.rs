//! Reports to the leader which keys were read elsewhere. The leader chooses the keys to evict, and must not treat these keys as unused.
//!
//! A read counts as a use only in the memory that it runs on. That may be a follower's memory, or for a long read a read snapshot. Such
//! reads record their keys here. The keys are sent ten times a second, each once with its number of uses.
//!
//! A follower records only the uses that the leader needs:
//!
//! | the leader evicts | recorded |
//! |---|---|
//! | nothing | each key's first use in a minute for OBJECT IDLETIME, and a sample for OBJECT FREQ. They are sent once a second |
//! | from memory, without LFU | each key's first use in a second, and that sample |
//! | with LFU, from the disk, or by a policy that the follower lacks | all |
//!
//! With LFU, the leader in turn sends the counters of frequently used keys to its followers whenever they rise. The counters are logarithmic,
//! so that is rare. A new leader then does not mistake those keys for unused ones.
//!
//! Uses are statistics, and are not sent twice. Those of one interval are lost when this node or the leader goes. Under the other policies, a
//! new leader knows all writes, and the reads of its own clients.

use std::collections::HashMap;
use std::num::NonZeroU8;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use keyspace::dataset::{NotedUses, WARM_KEYS};
use os::beat;
use os::logging::Recurring;
use parking_lot::Mutex;
use state_machine::framing;
use storage::ids::{DB_COUNT, DbIndex};
use tokio::sync::Notify;

use super::Region;
use crate::rpc::remote::report_uses;

/// How long uses are gathered. The time of a key's last use is kept in seconds.
const INTERVAL: Duration = Duration::from_millis(100);

/// The interval for a leader that evicts nothing. It is asked even without uses, because its policy may change.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// Without eviction, a key's first use in this time is recorded. With ten seconds, the reports triple a leader's work for the reads of its
/// followers.
const IDLE_SECONDS: u8 = 60;

/// Unless all uses are recorded, those of one in this many batches of reads are recorded, and count this many times.
const SAMPLE_OF: u16 = 64;

/// The timeout for the leader's response.
const TIMEOUT: Duration = Duration::from_secs(1);

/// At this many gathered bytes, the uses are sent without waiting for the interval.
const SEND_BYTES: usize = 256 << 10;

/// Gathered bytes at most. Beyond it further keys are dropped, and the log says so.
const MOST_BYTES: usize = 8 << 20;

/// Bytes of a gathered key besides its name.
const KEY_BYTES: usize = 32;

/// Keys that are counted under one acquisition of the shared lock.
const KEYS_PER_LOCK: usize = 256;

/// The first command of a request.
const USES: &[u8] = b"uses";

/// The same for the leader's counters.
const FREQUENCIES: &[u8] = b"frequencies";

static DROPPED: Recurring = Recurring::new();

/// A number for each key: its uses, or its counter.
type Counts = HashMap<UsedKey, u16>;

/// A key in its database.
pub(super) type UsedKey = (DbIndex, Box<[u8]>);

/// The key uses that are not yet reported to the leader.
#[derive(Debug, Default)]
pub(super) struct Uses {
    follows: AtomicBool,
    /// Whether this node leads, and sends its counters to followers.
    shares: AtomicBool,
    /// A key's first use in this many seconds is recorded. 0 means all uses.
    first_in_seconds: AtomicU8,
    gathered: Mutex<GatheredUses>,
    are_many: Notify,
}

#[derive(Debug, Default)]
struct GatheredUses {
    times: Counts,
    bytes: usize,
    dropped: u64,
}

impl Uses {
    /// Which uses a batch of reads on this node's memory is to note, and for how many each counts.
    #[inline]
    pub(super) fn to_note(&self, random: impl FnOnce() -> u64) -> (NotedUses, u16) {
        if !self.follows.load(Ordering::Relaxed) {
            return match self.shares.load(Ordering::Relaxed) {
                true => (NotedUses::Raising, 0),
                false => (NotedUses::None, 1),
            };
        }
        match NonZeroU8::new(self.first_in_seconds.load(Ordering::Relaxed)) {
            None => (NotedUses::All, 1),
            Some(_) if random().is_multiple_of(SAMPLE_OF.into()) => (NotedUses::All, SAMPLE_OF),
            Some(seconds) => (NotedUses::FirstIn(seconds), 1),
        }
    }

    /// Notes `weight` uses for each of these keys. With 0 the uses are counted already, and the keys' counters are to be shared.
    #[cold]
    pub(super) fn note(&self, used: Vec<UsedKey>, weight: u16) {
        let gathered = &mut *self.gathered.lock();
        for key in used {
            if let Some(times) = gathered.times.get_mut(&key) {
                *times = times.saturating_add(weight);
            } else if gathered.bytes < MOST_BYTES {
                gathered.bytes += KEY_BYTES + key.1.len();
                gathered.times.insert(key, weight);
            } else {
                gathered.dropped += 1;
            }
        }
        if gathered.bytes >= SEND_BYTES {
            self.are_many.notify_one();
        }
    }
}

/// Brings uses to the leader. Runs as long as the Region.
pub(super) async fn serve(region: Arc<Region>) {
    let (uses, mut leaders) = (&region.uses, region.router.subscribe_leader());
    let mut leader_evicts = false;
    loop {
        let leader = *leaders.borrow_and_update();
        let other = leader.filter(|leader| *leader != region.store.id);
        let may_evict = leader_evicts || evicts(&region);
        let follows = leader != Some(region.store.id);
        uses.follows.store(follows, Ordering::Relaxed);
        (uses.shares).store(!follows && shares_frequencies(&region), Ordering::Relaxed);
        let seconds = match may_evict {
            true if evicts_by_last_use(&region) => 1,
            true => 0,
            false => IDLE_SECONDS,
        };
        uses.first_in_seconds.store(seconds, Ordering::Relaxed);
        tokio::select! {
            () = beat::next(if may_evict { INTERVAL } else { IDLE_INTERVAL }) => {}
            () = uses.are_many.notified() => {}
            Ok(()) = leaders.changed() => {}
        }
        if leader.is_none() || region.router.leader() != leader {
            // The uses wait for the next leader.
            continue;
        }
        let gathered = std::mem::take(&mut *uses.gathered.lock());
        if gathered.dropped > 0 {
            DROPPED.warn(
                "eviction ignores some reads on this node: they cannot be reported to the leader fast enough",
                format!("{} reads", gathered.dropped),
            );
        }
        // A Root without slots has all nodes as followers, and no keys.
        let asks_policy = !may_evict && !region.shard().slots().is_empty();
        match other {
            Some(leader) if asks_policy || !gathered.times.is_empty() => {
                let report = report_uses(region.id(), commands(USES, &gathered.times));
                let sent = report.call(&region.store, leader);
                if let Ok(Ok(evicts)) = tokio::time::timeout(TIMEOUT, sent).await {
                    leader_evicts = evicts;
                }
            }
            None if !gathered.times.is_empty() => {
                count(&region, commands(USES, &gathered.times)).await;
                share_frequencies(&region, gathered.times).await;
            }
            _ => {}
        }
    }
}

fn evicts(region: &Region) -> bool {
    region.store.config.load().maxmemory_policy.evicts()
}

/// Whether eviction needs only the second of a key's last use. With `maxdisk`, it also tells a new key from one that was read at once.
fn evicts_by_last_use(region: &Region) -> bool {
    let config = region.store.config.load();
    let policy = config.maxmemory_policy;
    policy.evicts() && !policy.is_lfu() && config.maxdisk_bytes == 0
}

/// With `maxdisk`, eviction does not use the counters.
fn shares_frequencies(region: &Region) -> bool {
    let config = region.store.config.load();
    config.maxmemory_policy.is_lfu()
        && config.maxdisk_bytes == 0
        && region.store.transport().is_some()
}

/// Sends the present counters of these keys to the followers.
async fn share_frequencies(region: &Arc<Region>, keys: Counts) {
    if !region.uses.shares.load(Ordering::Relaxed) {
        return;
    }
    let (reader, keys) = (Arc::clone(region), Vec::from_iter(keys.into_keys()));
    // It waits for the lock.
    let read = tokio::task::spawn_blocking(move || {
        let mut counters = Counts::new();
        for some in keys.chunks(KEYS_PER_LOCK) {
            let (dataset, now_ms) = (reader.memory(), reader.store.time.now_ms());
            let counter = |key: &UsedKey| {
                Some((
                    key.clone(),
                    dataset.frequency(key.0, &key.1, now_ms)?.into(),
                ))
            };
            counters.extend(some.iter().filter_map(counter));
        }
        counters
    });
    let counters = read.await.unwrap_or_default();
    let report = report_uses(region.id(), commands(FREQUENCIES, &counters));
    let (status, own) = (region.status(), &region.store);
    let followers = status
        .peers
        .iter()
        .filter(|it| it.active && it.voter && it.store != own.id);
    let followers = Vec::from_iter(followers.map(|it| it.store));
    report.call_each(own, &followers, Some(TIMEOUT)).await;
}

/// `kind`, then one command for each key: its database, its number as `u16` in little endian, and its name.
fn commands(kind: &[u8], counts: &Counts) -> Bytes {
    let mut commands = BytesMut::new();
    framing::push(&mut commands, &[kind]);
    for ((db, key), count) in counts {
        framing::push(&mut commands, &[&[db.get()], &count.to_le_bytes(), key]);
    }
    commands.freeze()
}

/// The database, the key and the number in one of the [`commands`].
fn decode(args: framing::Arguments<'_>) -> Option<(DbIndex, &[u8], u16)> {
    match args[..] {
        [&[db], &[low, high], key] if db < DB_COUNT => {
            Some((DbIndex(db), key, u16::from_le_bytes([low, high])))
        }
        _ => None,
    }
}

impl Region {
    /// Counts the uses that another node sends, or takes over its counters. Returns whether this node wants more.
    pub async fn count_uses(self: Arc<Self>, batch: Bytes) -> bool {
        count(&self, batch).await;
        evicts(&self)
    }
}

async fn count(region: &Arc<Region>, commands: Bytes) {
    if framing::iter(&commands).nth(1).is_none() {
        return;
    }
    let region = Arc::clone(region);
    // It waits for the lock.
    let counted = tokio::task::spawn_blocking(move || {
        let uses: Vec<_> = framing::iter(&commands)
            .flatten()
            .filter_map(decode)
            .collect();
        let kind = framing::iter(&commands).flatten().next();
        let are_counters = kind.is_some_and(|args| args[..] == [FREQUENCIES]);
        let mut raised = Vec::new();
        for some in uses.chunks(KEYS_PER_LOCK) {
            let (dataset, now_ms) = (region.memory(), region.store.time.now_ms());
            for window in some.chunks(WARM_KEYS) {
                // Nearly all keys are in one database. Prefetching a wrong key does no harm.
                let view = dataset.view(window[0].0, now_ms);
                view.warm(window.iter().map(|(_, key, _)| *key));
                for &(db, key, times) in window {
                    if are_counters {
                        dataset.raise_frequency(db, key, times as u8, now_ms);
                    } else if dataset.count_uses(db, key, times, now_ms, region.store.random()) {
                        raised.push((db, key.into()));
                    }
                }
            }
        }
        if region.uses.shares.load(Ordering::Relaxed) {
            region.uses.note(raised, 0);
        }
    });
    // It fails when the process ends.
    let _ = counted.await;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &[u8]) -> UsedKey {
        (DbIndex(0), name.into())
    }

    #[test]
    fn beyond_the_limit_only_known_keys_are_counted() {
        let uses = Uses::default();
        let large = vec![b'x'; MOST_BYTES];
        uses.note(vec![key(b"a"), key(&large), key(b"b"), key(b"a")], 1);
        let gathered = uses.gathered.lock();
        assert_eq!((gathered.times[&key(b"a")], gathered.dropped), (2, 1));
        assert!(!gathered.times.contains_key(&key(b"b")));
    }
}
