//! Loads a large collection from disk before a command that needs all of it. Reading a million elements takes about a second. Under the
//! Region's lock, that would block all clients. This way, only the clients that need the collection wait.

use std::collections::BTreeMap;

use commands::budget::TOO_LARGE_TO_LOAD;
use commands::spec::DataCommand;
use machine::clearing::Clearing;
use machine::{Call, Machine, framing};
use storage::dataset::{Dataset, Fetched, Headroom, KeyNeed, UnreadKey};
use storage::ids::DbIndex;
use storage::proto::command::Request;
use storage::types::Limits;
use tokio::sync::Mutex;

use super::{OnDisk, Region};
use crate::store::unreadable;

/// A collection may vanish or change too much during a load. After this many tries, the command loads it under the lock.
const TRIES: usize = 3;

/// After this many loads, a read also loads under the lock: memory may be too small for all its collections at once.
const MAX_PER_READ: usize = 8;

/// Collections that are loaded for one batch; further ones are loaded under the lock.
const MAX_PER_BATCH: usize = 64;

/// The most keys on disk that a connection reads on its own thread, while reads are quick. Changing the thread costs about as much as one.
const KEYS_READ_HERE: usize = 4;

/// Allows one load at a time. Other clients that need the same collection then find it in memory.
#[derive(Default)]
pub(super) struct LoadTurn(Mutex<()>);

/// The result of loading a collection that a read needs.
#[derive(Default)]
struct PreloadState {
    /// A part that was fetched for this read alone, because memory has no room for the whole.
    fetched: Option<Fetched>,
    /// Room for a reply that holds all that was read.
    headroom: Option<Headroom>,
    /// The collection's size in memory, if it was only measured.
    footprint: Option<u64>,
    /// It changes too often, or cannot be read: the read loads it itself.
    gave_up: bool,
}

impl PreloadState {
    fn given_up() -> Self {
        Self {
            gave_up: true,
            ..Self::default()
        }
    }
}

/// The collections and parts that were loaded for the tries of one read.
#[derive(Default)]
pub struct ReadLoads {
    tries: usize,
    gave_up: bool,
    fetched: Vec<Fetched>,
    /// The sizes of the collections that were measured.
    footprints: Vec<(UnreadKey, u64)>,
    /// Memory that is reserved for the replies.
    headroom: Option<Headroom>,
}

impl ReadLoads {
    /// How the next try sees the disk. For `as_of_fetch` see [`OnDisk`].
    #[inline]
    pub fn on_disk(&self, as_of_fetch: bool) -> OnDisk<'_> {
        OnDisk {
            refuse: !self.gave_up && self.tries < MAX_PER_READ,
            fetched: &self.fetched,
            footprints: &self.footprints,
            as_of_fetch,
        }
    }

    /// Loads a collection that a try has missed in memory, unless another client has loaded it.
    pub async fn load(&mut self, region: &Region, unread: &UnreadKey) {
        let _turn = region.load_turn.0.lock().await;
        let measured = self.footprints.iter().find(|(it, _)| it == unread);
        let measured = measured.map(|(_, bytes)| *bytes);
        let (machine, key) = (region.machine.clone(), unread.clone());
        let read = tokio::task::spawn_blocking(move || read_ahead(&machine, &key, measured));
        let read = settled(read.await);
        if let Some(bytes) = read.footprint {
            // The next try knows which other keys the command needs.
            return self.footprints.push((unread.clone(), bytes));
        }
        self.fetched.extend(read.fetched);
        (self.headroom, self.gave_up) = (read.headroom, read.gave_up);
        self.count_try();
    }

    /// A try has missed a collection.
    pub(super) fn count_try(&mut self) {
        self.tries += 1;
    }

    /// Resets the state for the next read, which must not see the parts fetched for this one.
    #[inline]
    pub fn next_read(&mut self) {
        (self.tries, self.gave_up) = (0, false);
        self.fetched.clear();
        self.footprints.clear();
    }
}

/// Loads the collections that a request needs whole, before it enters the log. Otherwise the leader would load them under the exclusive
/// lock. Refuses the request if memory cannot hold the collections of one command.
pub(super) async fn settle(region: &Region, request: &Request) -> raftstore::Result<()> {
    if !region.may_be_cold() || !may_load(region, request).await {
        return Ok(());
    }
    let needed = |dataset: &Dataset| needed_by(dataset, request).unwrap_or_else(unreadable);
    let limits = region.store.config.load().entry_limits();
    let mut footprints = BTreeMap::new();
    for _ in 0..MAX_PER_BATCH {
        if needed(&region.memory()).is_none() {
            return Ok(());
        }
        let _turn = region.load_turn.0.lock().await;
        // Another client may have loaded it meanwhile.
        let Some(Needed {
            key,
            command,
            sources,
        }) = needed(&region.memory())
        else {
            return Ok(());
        };
        let most_bytes = command.load_max_bytes(&limits) as u64;
        let (machine, db) = (region.machine.clone(), DbIndex(request.db as u8));
        if most_bytes < u64::MAX && !footprints.contains_key(&key) {
            let (machine, measured) = (machine.clone(), key.clone());
            let measure = move || footprint(&machine, db, &measured, most_bytes);
            // The load meets the same error.
            if let Ok(Ok(bytes)) = tokio::task::spawn_blocking(measure).await {
                footprints.insert(key.clone(), bytes);
            }
        }
        let of_command = footprints.iter().filter(|(it, _)| sources.contains(it));
        if of_command.map(|(_, bytes)| bytes).sum::<u64>() > most_bytes {
            return Err(raftstore::Error::Refused {
                reason: TOO_LARGE_TO_LOAD.to_owned(),
            });
        }
        let read = tokio::task::spawn_blocking(move || load(&machine, db, &key));
        if settled(read.await).gave_up {
            return Ok(());
        }
    }
    Ok(())
}

/// Measures the memory that a collection on disk would take, and stops beyond `most_bytes`. Its record does not hold that size, and no
/// command is refused on a guess.
fn footprint(machine: &Machine, db: DbIndex, key: &[u8], most_bytes: u64) -> storage::Result<u64> {
    let Some(load) = machine.change().begin_load(db, key)? else {
        return Ok(0);
    };
    // Later changes do not matter.
    machine.change().end_load(load.id());
    load.footprint(most_bytes)
}

/// Reads a part, or loads the collection. A large one is `measured` first.
fn read_ahead(
    machine: &Machine,
    unread: &UnreadKey,
    measured: Option<u64>,
) -> storage::Result<PreloadState> {
    if let Some(fetched) = fetch(machine, unread)? {
        return Ok(fetched);
    }
    let (db, key) = (unread.db, &unread.key);
    let most_bytes = machine.dataset().read().read_load_max_bytes();
    match measured {
        // Too large. A script meets that limit itself, and only its one call fails.
        Some(bytes) if bytes > most_bytes => Ok(PreloadState::given_up()),
        Some(_) => load(machine, db, key),
        // Measuring takes nearly as long as loading. A read's loads fit together if each takes only its share.
        None => match try_load(machine, db, key, most_bytes / MAX_PER_READ as u64)? {
            Some(loaded) => Ok(loaded),
            None => Ok(PreloadState {
                footprint: Some(footprint(machine, db, key, most_bytes)?),
                ..PreloadState::default()
            }),
        },
    }
}

/// False if a request needs no load. Many keys are read on another thread and without the lock, so that other clients go on.
async fn may_load(region: &Region, request: &Request) -> bool {
    let db = DbIndex(request.db as u8);
    let (cold, found) = {
        let dataset = region.memory();
        let mut cold = dataset.cold_keys();
        let found = find_key(request, |key, need| {
            Ok(!dataset.add_cold_key(&mut cold, db, key, need)
                && dataset.is_to_be_loaded(db, key, need)?)
        });
        (cold, found)
    };
    // After an error the caller checks again, and meets the same error.
    match (found, cold.count()) {
        (Ok(None), 0) => false,
        (Ok(None), count) if count > KEYS_READ_HERE || region.needs_prefetch() => {
            let read = tokio::task::spawn_blocking(move || cold.may_need_loading());
            !matches!(read.await, Ok(Ok(false)))
        }
        _ => true,
    }
}

/// Turns a failed load into giving up. If the disk is at fault, the command itself meets the error.
fn settled(read: Result<storage::Result<PreloadState>, tokio::task::JoinError>) -> PreloadState {
    match read {
        Ok(Ok(read)) => read,
        Ok(Err(error)) => {
            tracing::debug!("a collection is not loaded: {error}");
            PreloadState::given_up()
        }
        // The runtime is about to stop.
        Err(_) => PreloadState::given_up(),
    }
}

/// Reads a part without taking it into memory, if that is what is needed.
fn fetch(machine: &Machine, unread: &UnreadKey) -> storage::Result<Option<PreloadState>> {
    let Some(fetch) = machine.dataset().read().fetch(unread)? else {
        return Ok(None);
    };
    let mut clearing = Clearing::new(machine);
    let fetched = fetch.read()?;
    Ok(fetched.map(|(fetched, bytes)| {
        clearing.has_read(bytes);
        PreloadState {
            fetched: Some(fetched),
            headroom: Some(clearing.for_all()),
            ..PreloadState::default()
        }
    }))
}

/// Loads a collection into memory. Other values are dropped in time to make room.
fn load(machine: &Machine, db: DbIndex, key: &[u8]) -> storage::Result<PreloadState> {
    for _ in 0..TRIES {
        if let Some(loaded) = try_load(machine, db, key, u64::MAX)? {
            return Ok(loaded);
        }
    }
    Ok(PreloadState::given_up())
}

/// Tries one load. `None` if the collection has changed too much meanwhile, or takes more than `most_bytes`.
fn try_load(
    machine: &Machine,
    db: DbIndex,
    key: &[u8],
    most_bytes: u64,
) -> storage::Result<Option<PreloadState>> {
    let Some(load) = machine.change().begin_load(db, key)? else {
        return Ok(Some(PreloadState::default()));
    };
    let clearing = machine.load(load.within(most_bytes))?;
    Ok(clearing.map(|clearing| PreloadState {
        headroom: Some(clearing.for_reply()),
        ..PreloadState::default()
    }))
}

/// A collection that a command needs all of.
struct Needed {
    key: Box<[u8]>,
    command: &'static DataCommand,
    /// All keys that the command may need whole.
    sources: Vec<Box<[u8]>>,
}

/// The first collection that is to be loaded for a request.
fn needed_by(dataset: &Dataset, request: &Request) -> storage::Result<Option<Needed>> {
    let db = DbIndex(request.db as u8);
    find_key(request, |key, need| dataset.is_to_be_loaded(db, key, need))
}

/// The first key that `is_it` accepts, among the keys that a command may need whole. `is_it` also gets the part that the command names.
fn find_key(
    request: &Request,
    mut is_it: impl FnMut(&[u8], Option<&KeyNeed<'_>>) -> storage::Result<bool>,
) -> storage::Result<Option<Needed>> {
    for args in framing::iter(&request.commands) {
        let args = args?;
        let Some(Call { command, .. }) = Call::find(&args) else {
            continue;
        };
        // The limits affect only how far into a list a command reads.
        let sources = command.whole_sources(&args, &Limits::default());
        for (key, need) in &sources {
            if is_it(key, need.as_ref())? {
                return Ok(Some(Needed {
                    key: (*key).into(),
                    command,
                    sources: sources.iter().map(|(key, _)| (*key).into()).collect(),
                }));
            }
        }
    }
    Ok(None)
}
