//! Keeps the indexes within their part of `maxmemory`, which they cannot leave for the disk as keys can.
//!
//! A cache with `maxdisk` evicts their keys. Admission slows the writers of an index that lags, and refuses them when nothing makes room.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use commands::args::is_one_of;
use commands::search::contents;
use commands::spec::Flags;
use machine::{Call, transaction};
use raftstore::{Error, Result};
use storage::dataset::{Dataset, DiskChooser, IndexRoom, SearchIndex, Victim};
use storage::ids::DbIndex;
use storage::proto::command::{Lack, Request};
use tokio::time::sleep;

use super::{LOCK_PATIENCE, PAUSE, ROUND};
use crate::region::Region;
use crate::region::failure::INDEXES_ARE_FULL;
use crate::store::unreadable;

/// The keys of an index among which victims are chosen.
const SAMPLE_KEYS: usize = 512;
/// The longest that a write waits for evictions, and that the next eviction waits for the effect of the last one.
const EVICTION_TIMEOUT: Duration = Duration::from_secs(1);

/// How a request may add to the indexes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Growth {
    None,
    /// A script names one of their keys. It may also only read or delete it.
    ByScript,
    ByCommand,
}

impl Growth {
    fn of(dataset: &Dataset, request: &Request) -> Self {
        let none = Box::default();
        let commands =
            transaction::commands(request, request.transaction.as_ref().unwrap_or(&none)).flatten();
        let each = commands.filter_map(|(db, args)| {
            Some(Self::of_call(
                dataset.indexes(machine::database(db).ok()?).all(),
                &args,
            ))
        });
        each.max().unwrap_or(Self::None)
    }

    fn of_call(indexes: &[Arc<SearchIndex>], args: &[&[u8]]) -> Self {
        let Some(call) = Call::find(args) else {
            return Self::None;
        };
        let is_covered = || {
            call.keys()
                .any(|key| indexes.iter().any(|it| it.covers(key)))
        };
        let is_among = |names: &[&str]| is_one_of(args[0], names);
        let grows = match args {
            _ if call.runs_script() && is_covered() => return Self::ByScript,
            [_, from, to] if is_among(&["RENAME", "RENAMENX"]) => {
                indexes.iter().any(|it| it.covers(to) && !it.covers(from))
            }
            [_, _, to] if is_among(&["COPY"]) => indexes.iter().any(|it| it.covers(to)),
            _ => call.command.spec.flags.has(Flags::DENYOOM) && (call.is_search() || is_covered()),
        };
        match grows {
            true => Self::ByCommand,
            false => Self::None,
        }
    }
}

impl Region {
    /// Delays or refuses a write that makes an index grow.
    pub(in crate::region) async fn admit_to_indexes(&self, request: &mut Request) -> Result<()> {
        let growth = Growth::of(&self.memory(), request);
        if growth == Growth::None {
            return Ok(());
        }
        let began = Instant::now();
        while self.indexing.lags.load(Ordering::Relaxed) && began.elapsed() < 2 * ROUND {
            sleep(PAUSE).await;
        }
        let in_vain = &self.indexing.has_waited_in_vain;
        loop {
            let (room, evicts) = {
                let dataset = self.memory();
                (dataset.index_room(), dataset.evicts_for_indexes())
            };
            match growth {
                _ if room == IndexRoom::Free => return Ok(()),
                _ if evicts && !in_vain.load(Ordering::Relaxed) => {
                    match began.elapsed() < EVICTION_TIMEOUT {
                        true => sleep(PAUSE).await,
                        false => in_vain.store(true, Ordering::Relaxed),
                    }
                }
                Growth::ByScript => break,
                _ => {
                    return Err(Error::Refused {
                        reason: INDEXES_ARE_FULL.to_owned(),
                    });
                }
            }
        }
        // As when memory is full, the script's commands that need memory fail.
        if request.lack() == Lack::Nothing {
            request.set_lack(Lack::Memory);
        }
        Ok(())
    }

    /// Waits until the indexes have forgotten these keys. Until then their size would ask for more victims.
    pub(in crate::region) async fn until_unindexed(&self, keys: &[(DbIndex, Bytes)]) {
        let is_pending = |dataset: &Dataset| {
            keys.iter()
                .any(|(db, key)| dataset.indexes(*db).all().iter().any(|it| it.is_dirty(key)))
        };
        let began = Instant::now();
        while self
            .try_memory(LOCK_PATIENCE)
            .is_none_or(|it| is_pending(&it))
            && began.elapsed() < EVICTION_TIMEOUT
        {
            sleep(Duration::from_millis(1)).await;
        }
    }
}

/// The worst keys of a sample, until their removal frees about `bytes` in the indexes. It reads the disk.
pub(in crate::region) fn victims(
    region: &Region,
    chooser: &mut DiskChooser,
    bytes: u64,
) -> Vec<Victim> {
    let (db, index, is_volatile) = {
        let dataset = region.memory();
        // An index's chance is its share of the memory.
        let mut drawn = region.store.random() % dataset.index_bytes().max(1);
        let mut indexes = dataset.all_indexes();
        let Some((db, index)) = indexes.find(|(_, it)| {
            drawn
                .checked_sub(it.bytes())
                .map(|left| drawn = left)
                .is_none()
        }) else {
            return Vec::new();
        };
        (
            db,
            Arc::clone(index),
            dataset.eviction_policy().is_volatile(),
        )
    };
    let derived = contents::of(&index);
    let (keys, summary) = {
        let contents = derived.contents.read();
        (
            contents
                .index
                .sample(&mut derived.eviction_hand.lock(), SAMPLE_KEYS, is_volatile),
            contents.index.summary(),
        )
    };
    let most =
        bytes.div_ceil((summary.bytes / (summary.documents + summary.failures).max(1)).max(1));
    chooser
        .victims_among(
            || region.memory(),
            (db, keys),
            most as usize,
            region.store.random(),
        )
        .unwrap_or_else(unreadable)
}
