//! Loads a large collection from disk before a command that needs all of it. Reading a million elements takes about a second. Under the
//! Region's lock, that would block all clients. This way, only the clients that need the collection wait.

use std::collections::BTreeSet;

use commands::budget::TOO_LARGE_TO_LOAD;

use keyspace::dataset::{Dataset, Fetched, Headroom, KeyNeed, UnreadKey};
use keyspace::types::Limits;
use state_machine::clearing::Clearing;
use state_machine::{Call, Machine, framing};
use storage::ids::DbIndex;
use storage::proto::command::Request;

use super::OnDisk;
use super::replica::Replica;
use crate::store::unreadable;

/// A collection may vanish or change too much during a load. After this many tries, the command loads it under the lock.
const TRIES: usize = 3;

/// After this many loads, a read also loads under the lock: memory may be too small for all its collections at once.
const MAX_PER_READ: usize = 8;

/// Collections that are loaded for one batch; further ones are loaded under the lock.
const MAX_PER_BATCH: usize = 64;

/// The most keys on disk that a connection reads on its own thread, while reads are quick. Changing the thread costs about as much as one.
const KEYS_READ_HERE: usize = 4;

/// The collections and parts that were loaded for the tries of one read.
#[derive(Default)]
pub(super) struct ReadLoads {
    tries: usize,
    /// A collection changes too often, or cannot be read: the read loads it itself.
    gave_up: bool,
    /// Parts that were fetched for this read alone, because memory has no room for the whole.
    fetched: Vec<Fetched>,
    /// The sizes of the collections that were measured.
    footprints: Vec<(UnreadKey, u64)>,
    /// Memory that is reserved for the replies.
    headroom: Option<Headroom>,
}

impl ReadLoads {
    /// How the next try sees the disk. For `as_of_fetch` see [`OnDisk`].
    #[inline]
    pub(super) fn on_disk(&self, as_of_fetch: bool) -> OnDisk<'_> {
        OnDisk {
            refuse: !self.gave_up && self.tries < MAX_PER_READ,
            fetched: &self.fetched,
            footprints: &self.footprints,
            as_of_fetch,
        }
    }

    /// Loads a collection that a try has missed in memory, unless another client has loaded it.
    pub(super) async fn load(&mut self, replica: &impl Replica, unread: UnreadKey) {
        let _turn = replica.turns().load.lock().await;
        let mut loads = std::mem::take(self);
        let read = replica.on_thread(move |replica| {
            loads.gave_up = !loads
                .read(replica.machine(), unread)
                .unwrap_or_else(give_up);
            loads
        });
        match read.await {
            Some(loads) => *self = loads,
            None => self.gave_up = true,
        }
    }

    /// A try has missed a collection.
    pub(super) fn count_try(&mut self) {
        self.tries += 1;
    }

    /// Fetches a part, or loads the collection. A large one is only measured at first. False if that has failed.
    fn read(&mut self, machine: &Machine, unread: UnreadKey) -> storage::Result<bool> {
        let (db, key) = (unread.db, &unread.key);
        let most_bytes = machine.dataset().read().limits().read_load_max_bytes();
        let measured = self.footprints.iter().find(|(it, _)| *it == unread);
        self.headroom = match (fetch(machine, &unread)?, measured) {
            (Some((fetched, headroom)), _) => {
                self.fetched.push(fetched);
                Some(headroom)
            }
            // Too large. A script meets that limit itself, and only its one call fails.
            (None, Some((_, bytes))) if *bytes > most_bytes => None,
            (None, Some(_)) => load(machine, db, key)?,
            // A read's loads fit together if each takes only its share.
            (None, None) => match try_load(machine, db, key, most_bytes / MAX_PER_READ as u64)? {
                Some(headroom) => Some(headroom),
                None => {
                    // The next try knows which other keys the command needs.
                    let bytes = footprint(machine, db, key, most_bytes)?;
                    self.footprints.push((unread, bytes));
                    return Ok(true);
                }
            },
        };
        self.count_try();
        Ok(self.headroom.is_some())
    }
}

/// Loads the collections that a request needs whole, before it enters the log. Otherwise the leader would load them under the exclusive
/// lock. Refuses the request if memory cannot hold the collections of one command.
pub(super) async fn load_for_write(
    replica: &impl Replica,
    request: &Request,
) -> raftstore::Result<()> {
    if !may_load(replica, request).await {
        return Ok(());
    }
    let is_needed = |dataset: &Dataset| {
        any_key(request, |key, need| {
            dataset.is_to_be_loaded(DbIndex(request.db as u8), key, need)
        })
    };
    if !is_needed(&replica.machine().dataset().read()).unwrap_or_else(unreadable) {
        return Ok(());
    }
    let _turn = replica.turns().load.lock().await;
    let (request, limits) = (request.clone(), replica.limits());
    // After a failure, the entry loads the collections itself.
    let is_refused = replica.on_thread(move |it| {
        load_sources(it.machine(), &request, &limits)
            .map(|fit| !fit)
            .unwrap_or_else(give_up)
    });
    match is_refused.await {
        Some(true) => Err(raftstore::Error::Refused {
            reason: TOO_LARGE_TO_LOAD.to_owned(),
        }),
        _ => Ok(()),
    }
}

/// Loads the collections of which no part serves their commands. False if those of one command are too large together.
fn load_sources(machine: &Machine, request: &Request, limits: &Limits) -> storage::Result<bool> {
    let (db, mut loads) = (DbIndex(request.db as u8), 0);
    for args in framing::iter(&request.commands) {
        let args = args?;
        let Some(Call { command, .. }) = Call::find(&args) else {
            continue;
        };
        let (most_bytes, mut whole, mut bytes) =
            (command.load_max_bytes(limits) as u64, BTreeSet::new(), 0);
        for (key, need) in command.whole_sources(&args, limits) {
            let dataset = machine.dataset().read();
            let has_part = || {
                need.as_ref().map_or(Ok(false), |need| {
                    dataset.has_slow_part(db, need, limits, most_bytes)
                })
            };
            if dataset.is_to_be_loaded(db, key, need.as_ref())? && !has_part()? {
                whole.insert(key);
            }
        }
        for key in whole.iter().filter(|_| most_bytes < u64::MAX) {
            bytes += footprint(machine, db, key, most_bytes)?;
            if bytes > most_bytes {
                return Ok(false);
            }
        }
        for key in whole.into_iter().take(MAX_PER_BATCH - loads) {
            load(machine, db, key)?;
            loads += 1;
        }
    }
    Ok(true)
}

/// The memory that a collection on disk would take. If its record lacks the size, it is measured up to `most_bytes`: no command is refused
/// on a guess.
fn footprint(machine: &Machine, db: DbIndex, key: &[u8], most_bytes: u64) -> storage::Result<u64> {
    let Some(load) = machine.change().begin_load(db, key)? else {
        return Ok(0);
    };
    // Later changes do not matter.
    machine.change().end_load(load.id());
    load.footprint(most_bytes)
}

/// False if a request needs no load. Many keys are read on another thread and without the lock, so that other clients go on.
async fn may_load(replica: &impl Replica, request: &Request) -> bool {
    let db = DbIndex(request.db as u8);
    let (cold, found) = {
        let dataset = replica.machine().dataset().read();
        let mut cold = dataset.cold_keys();
        let found = any_key(request, |key, need| {
            Ok(!dataset.add_cold_key(&mut cold, db, key, need)
                && dataset.is_to_be_loaded(db, key, need)?)
        });
        (cold, found)
    };
    // After an error the caller checks again, and meets the same error.
    match (found, cold.count()) {
        (Ok(false), 0) => false,
        (Ok(false), count) if count > KEYS_READ_HERE || replica.has_slow_disk() => {
            let read = replica.on_thread(move |_| cold.may_need_loading());
            !matches!(read.await, Some(Ok(false)))
        }
        _ => true,
    }
}

/// Ends a failed load. If the disk is at fault, the command itself meets the error.
fn give_up<T: Default>(error: storage::Error) -> T {
    tracing::debug!("cannot load a collection: {error}");
    T::default()
}

/// Reads a part without taking it into memory, if that is what is needed.
fn fetch(machine: &Machine, unread: &UnreadKey) -> storage::Result<Option<(Fetched, Headroom)>> {
    let Some(fetch) = machine.dataset().read().fetch(unread)? else {
        return Ok(None);
    };
    let mut clearing = Clearing::new(machine);
    let fetched = fetch.read()?;
    Ok(fetched.map(|(fetched, bytes)| {
        clearing.has_read(bytes);
        (fetched, clearing.for_all())
    }))
}

/// Loads a collection into memory, and returns room for a reply that holds it. `None` if it changes too often.
fn load(machine: &Machine, db: DbIndex, key: &[u8]) -> storage::Result<Option<Headroom>> {
    let once = |_| try_load(machine, db, key, u64::MAX).transpose();
    (0..TRIES).find_map(once).transpose()
}

/// Tries one load. `None` if the collection has changed too much meanwhile, or takes more than `most_bytes`.
fn try_load(
    machine: &Machine,
    db: DbIndex,
    key: &[u8],
    most_bytes: u64,
) -> storage::Result<Option<Headroom>> {
    let Some(load) = machine.change().begin_load(db, key)? else {
        return Ok(Some(machine.dataset().read().capacity().headroom()));
    };
    let clearing = machine.load(load.within(most_bytes))?;
    Ok(clearing.map(Clearing::for_reply))
}

/// Whether `is_it` accepts one of the keys that a command may need whole. It also gets the part that the command names.
fn any_key(
    request: &Request,
    mut is_it: impl FnMut(&[u8], Option<&KeyNeed<'_>>) -> storage::Result<bool>,
) -> storage::Result<bool> {
    for args in framing::iter(&request.commands) {
        let args = args?;
        let Some(Call { command, .. }) = Call::find(&args) else {
            continue;
        };
        // The limits affect only how far into a list a command reads.
        let sources = command.whole_sources(&args, &Limits::default());
        for (key, need) in &sources {
            if is_it(key, need.as_ref())? {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
