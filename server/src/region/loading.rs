//! Large collections that are only on disk are loaded before a command runs that needs all of one. Reading a million elements
//! takes about a second: under the Region's lock, which the command holds, nobody else would be served meanwhile. Only the client
//! that asked waits, and whoever needs the same collection.

use storage::dataset::{Dataset, Fetched, Headroom, KeyNeed, UnreadKey};
use storage::ids::DbIndex;
use storage::proto::command::Request;
use storage::types::Limits;
use tokio::sync::Mutex;

use super::{OnDisk, Region};
use crate::machine::clearing::Clearing;
use crate::machine::{Call, Machine, batch};
use crate::raftstore;
use crate::store::unreadable;

/// A collection may be gone or changed too much when it was read; after so many tries the command loads it itself, under the lock.
const TRIES: usize = 3;

/// And so does a read after so many loads: memory may not have room for all that it needs at once.
const MAX_PER_READ: usize = 8;

/// Collections that are loaded for one segment; further ones are loaded under the lock.
const MAX_PER_SEGMENT: usize = 64;

/// Keys on disk that a connection reads on its own thread. Changing the thread costs about as much as one read.
const KEYS_READ_HERE: usize = 4;

/// Why [`settle`] refuses a request.
pub const TOO_LARGE_TO_LOAD: &str = "the command needs all of a collection that is larger than maxmemory and twice command-max-memory. \
    Change fewer elements at a time, or raise one of the limits";

/// Lets one collection be loaded at a time: those who need the same one find it in memory then.
#[derive(Default)]
pub(super) struct LoadTurn(Mutex<()>);

/// What has become of a collection that a read needs.
#[derive(Default)]
struct ReadAhead {
    /// A part that was read for this one alone, where memory has no room for the whole.
    fetched: Option<Fetched>,
    /// Room for a reply that holds all that was read.
    headroom: Option<Headroom>,
    /// It changes too often, or cannot be read: the read loads it itself.
    gave_up: bool,
}

/// What has been loaded for the tries of a read.
#[derive(Default)]
pub struct Loads {
    tries: usize,
    gave_up: bool,
    fetched: Vec<Fetched>,
    /// Kept for the replies.
    headroom: Option<Headroom>,
}

impl Loads {
    /// How the next try sees the disk. For `as_of_fetch` see [`OnDisk`].
    #[inline]
    pub fn on_disk(&self, as_of_fetch: bool) -> OnDisk<'_> {
        OnDisk {
            refuse: !self.gave_up && self.tries < MAX_PER_READ,
            fetched: &self.fetched,
            as_of_fetch,
        }
    }

    /// Reads what a try has not found in memory, unless somebody else has.
    pub async fn load(&mut self, region: &Region, unread: &UnreadKey) {
        let _turn = region.load_turn.0.lock().await;
        let (machine, unread) = (region.machine.clone(), unread.clone());
        let read = tokio::task::spawn_blocking(move || match fetch(&machine, &unread)? {
            Some(fetched) => Ok(fetched),
            None => load(&machine, unread.db, &unread.key),
        });
        let read = settled(read.await);
        self.fetched.extend(read.fetched);
        (self.headroom, self.gave_up) = (read.headroom, read.gave_up);
        self.count_try();
    }

    /// A try has missed a collection.
    pub(super) fn count_try(&mut self) {
        self.tries += 1;
    }

    /// Another read follows, which must not see what was fetched for this one.
    #[inline]
    pub fn next_read(&mut self) {
        (self.tries, self.gave_up) = (0, false);
        self.fetched.clear();
    }
}

/// Loads what the commands of a request need all of, before they go into the log: the leader would execute them, and load it,
/// under the exclusive lock. Refuses the request if memory cannot hold one of them.
pub(super) async fn settle(region: &Region, request: &Request) -> raftstore::Result<()> {
    if !region.may_be_cold() || !may_load(region, request).await {
        return Ok(());
    }
    let needed = |dataset: &Dataset| needed_by(dataset, request).unwrap_or_else(unreadable);
    for _ in 0..MAX_PER_SEGMENT {
        if needed(&region.memory()).is_none() {
            return Ok(());
        }
        let _turn = region.load_turn.0.lock().await;
        // Somebody else may have loaded it meanwhile.
        let Some(key) = needed(&region.memory()) else {
            return Ok(());
        };
        let (machine, db) = (region.machine.clone(), DbIndex(request.db as u8));
        if request.primary.is_none() {
            let (machine, key) = (machine.clone(), key.clone());
            let measured = tokio::task::spawn_blocking(move || is_too_large(&machine, db, &key));
            // The load meets the same error.
            if matches!(measured.await, Ok(Ok(true))) {
                return Err(raftstore::Error::Refused {
                    reason: TOO_LARGE_TO_LOAD.to_owned(),
                });
            }
        }
        let read = tokio::task::spawn_blocking(move || load(&machine, db, &key));
        if settled(read.await).gave_up {
            return Ok(());
        }
    }
    Ok(())
}

/// Whether a store has no room for a collection on disk. Its record does not tell the size, and no write is refused for a guess.
fn is_too_large(machine: &Machine, db: DbIndex, key: &[u8]) -> storage::Result<bool> {
    let most_bytes = {
        let dataset = machine.dataset().read();
        match dataset.process_limit_bytes() {
            0 => return Ok(false),
            limit => limit.max((dataset.command_max_bytes() as u64).saturating_mul(2)),
        }
    };
    let Some(load) = machine.change().begin_load(db, key)? else {
        return Ok(false);
    };
    // Later changes do not matter.
    machine.change().end_load(load.id());
    load.exceeds(most_bytes)
}

/// False if nothing is to be loaded for a request. Reads many keys on another thread and without the lock, so that other clients go on.
async fn may_load(region: &Region, request: &Request) -> bool {
    let db = DbIndex(request.db as u8);
    let (cold, found) = {
        let dataset = region.memory();
        let mut cold = dataset.cold_keys();
        let found = find_key(request, |key, need| {
            Ok(!dataset.add_cold_key(&mut cold, db, key, need.is_some())
                && dataset.is_to_be_loaded(db, key, need)?)
        });
        (cold, found)
    };
    // After an error the caller looks again, and meets it.
    match (found, cold.count()) {
        (Ok(None), 0) => false,
        (Ok(None), count) if count > KEYS_READ_HERE => {
            let read = tokio::task::spawn_blocking(move || cold.may_need_loading());
            !matches!(read.await, Ok(Ok(false)))
        }
        _ => true,
    }
}

/// If the disk is at fault, the command itself will find out.
fn settled(read: Result<storage::Result<ReadAhead>, tokio::task::JoinError>) -> ReadAhead {
    let gave_up = ReadAhead {
        gave_up: true,
        ..ReadAhead::default()
    };
    match read {
        Ok(Ok(read)) => read,
        Ok(Err(error)) => {
            tracing::debug!("a collection is not loaded: {error}");
            gave_up
        }
        // The runtime is about to stop.
        Err(_) => gave_up,
    }
}

/// Reads a part without taking it into memory, if that is what is needed.
fn fetch(machine: &Machine, unread: &UnreadKey) -> storage::Result<Option<ReadAhead>> {
    let Some(fetch) = machine.dataset().read().fetch(unread)? else {
        return Ok(None);
    };
    let mut clearing = Clearing::new(machine);
    let fetched = fetch.read()?;
    Ok(fetched.map(|(fetched, bytes)| {
        clearing.has_read(bytes);
        ReadAhead {
            fetched: Some(fetched),
            headroom: Some(clearing.for_all()),
            gave_up: false,
        }
    }))
}

/// Takes a collection into memory, from which others are dropped in time.
fn load(machine: &Machine, db: DbIndex, key: &[u8]) -> storage::Result<ReadAhead> {
    for _ in 0..TRIES {
        let Some(load) = machine.change().begin_load(db, key)? else {
            return Ok(ReadAhead::default());
        };
        if let Some(clearing) = machine.load(load)? {
            return Ok(ReadAhead {
                headroom: Some(clearing.for_reply()),
                ..ReadAhead::default()
            });
        }
    }
    Ok(ReadAhead {
        gave_up: true,
        ..ReadAhead::default()
    })
}

/// The first collection that a command of a request needs all of.
fn needed_by(dataset: &Dataset, request: &Request) -> storage::Result<Option<Box<[u8]>>> {
    let db = DbIndex(request.db as u8);
    find_key(request, |key, need| dataset.is_to_be_loaded(db, key, need))
}

/// The first key that `is_it` accepts, among those of which a command may need all. It is told the part that the command names.
fn find_key(
    request: &Request,
    mut is_it: impl FnMut(&[u8], Option<&KeyNeed<'_>>) -> storage::Result<bool>,
) -> storage::Result<Option<Box<[u8]>>> {
    for args in batch::iter(&request.commands) {
        let args = args?;
        let Some(Call { command, .. }) = Call::find(&args) else {
            continue;
        };
        if !command.may_need_all() {
            continue;
        }
        // The limits tell at most how far a list is looked into.
        let needs = command.needs(&args, &Limits::default()).unwrap_or_default();
        let overwritten = command.overwritten(&args);
        for at in command.spec.keys.positions(&args) {
            let Some(key) = args.get(at).filter(|_| overwritten != Some(at)) else {
                continue;
            };
            let need = needs.iter().find(|need| need.key == *key);
            if need.is_some_and(|need| command.is_small(need)) {
                continue;
            }
            if is_it(key, need)? {
                return Ok(Some((*key).into()));
            }
        }
    }
    Ok(None)
}
