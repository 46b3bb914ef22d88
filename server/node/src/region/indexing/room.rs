//! Keeps search indexes and labels within their part of `maxmemory`, which they cannot leave for the disk as keys can.
//!
//! A cache with `maxdisk` evicts their keys. Admission slows the writers of an index that lags, and refuses them when nothing makes room.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use commands::args::is_one_of;
use commands::search::{contents, growth};
use commands::spec::Flags;
use keyspace::dataset::{Dataset, IndexRoom, Resource, SearchIndex, Victim};
use keyspace::rdb;
use keyspace::types::relations::Relations;
use raftstore::{Error, Result};
use state_machine::{Call, transaction};
use storage::ids::DbIndex;
use storage::proto::command::{Lack, Request, SeriesDefaults};
use storage::shard::slot_of;
use tokio::time::sleep;

use super::{LOCK_TIMEOUT, PAUSE, ROUND};
use crate::region::Region;
use crate::region::failure::{INDEXES_ARE_FULL, TOO_LARGE_TO_INDEX};
use crate::region::replica::Replica;

/// The longest that a write waits for evictions, and that the next eviction waits for the effect of the last one.
const EVICTION_TIMEOUT: Duration = Duration::from_secs(1);
/// The longest that a write waits for indexes that lag and are half full. Only after that is their real size known.
const LAG_TIMEOUT: Duration = Duration::from_secs(1);

/// How a request may add to the indexes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Growth {
    None,
    /// A script names one of their keys, or labels take most of the room. It may also only read or delete.
    ByScript,
    ByCommand,
}

impl Growth {
    fn of(dataset: &Dataset, request: &Request, defaults: &SeriesDefaults) -> Self {
        let none = Box::default();
        let commands =
            transaction::commands(request, request.transaction.as_ref().unwrap_or(&none)).flatten();
        let each = commands.filter_map(|(db, args)| {
            let (db, call) = (state_machine::database(db).ok()?, Call::find(&args)?);
            // Of a transaction across Regions, each Region judges the commands whose first key it has.
            let is_elsewhere = |key| !dataset.shard().slots().has(slot_of(key));
            if request.crosses_regions && call.keys().next().is_some_and(is_elsewhere) {
                return None;
            }
            let of_labels = Self::of_labels(dataset, db, call, defaults);
            Some(Self::of_call(dataset.indexes(db).all(), &args).max(of_labels))
        });
        each.max().unwrap_or(Self::None)
    }

    fn of_labels(
        dataset: &Dataset,
        db: DbIndex,
        call: Call<'_>,
        defaults: &SeriesDefaults,
    ) -> Self {
        let (traits, args) = (&call.command.traits, call.args);
        let has_labels = || {
            call.keys()
                .next()
                .is_some_and(|key| dataset.has_labels(db, key))
        };
        let restored = traits
            .payload
            .and_then(|at| rdb::module_kind_of(args.get(at)?));
        // The destinations of the policy have labels, even if their source has none.
        let is_new = |key| {
            dataset
                .view(db, dataset.now_ms())
                .inspecting()
                .exists(key)
                .is_ok_and(|it| !it)
        };
        if traits
            .adds_labels
            .is_some_and(|test| test(args, has_labels()))
            || call
                .source_of_default_rules(Some(defaults))
                .is_some_and(is_new)
            || restored.and_then(Relations::of).is_some()
        {
            Self::ByCommand
        } else if call.runs_script() && dataset.label_bytes() > dataset.databases().index_bytes() {
            Self::ByScript
        } else {
            Self::None
        }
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

/// Whether a command may add to one of these indexes.
pub(super) fn may_grow(indexes: &[Arc<SearchIndex>], args: &[&[u8]]) -> bool {
    Growth::of_call(indexes, args) != Growth::None
}

/// Whether a command of a request is large enough for an estimate, and passes `test` with its database.
fn any_large(request: &Request, fields: usize, test: impl Fn(DbIndex, &[&[u8]]) -> bool) -> bool {
    let none = Box::default();
    let mut commands =
        transaction::commands(request, request.transaction.as_ref().unwrap_or(&none)).flatten();
    commands.any(|(db, args)| {
        growth::may_be_too_large(args.iter().map(|it| it.len()).sum(), fields)
            && state_machine::database(db).is_ok_and(|db| test(db, &args))
    })
}

/// Refuses a write with a command that alone would add too much to the indexes.
pub(in crate::region) async fn check_growth(
    replica: &impl Replica,
    request: &Request,
) -> Result<()> {
    let fields = replica.machine().most_indexed_fields();
    let is_indexed = |db, args: &[&[u8]]| {
        let dataset = replica.machine().dataset().read();
        let covers = |index: &&Arc<SearchIndex>| {
            Call::find(args).is_some_and(|call| call.keys().any(|key| index.covers(key)))
        };
        let fields = dataset
            .indexes(db)
            .all()
            .iter()
            .filter(covers)
            .map(|it| contents::of(it).schema.fields.len());
        growth::may_be_too_large(args.iter().map(|it| it.len()).sum(), fields.sum())
    };
    if !any_large(request, fields, is_indexed) {
        return Ok(());
    }
    let request = request.clone();
    let is_too_large = replica.on_thread(move |replica| {
        any_large(&request, fields, |db, args| {
            growth::is_too_large(replica.machine().dataset(), db, args)
        })
    });
    match is_too_large.await.ok_or(Error::Stopped)? {
        true => Err(Error::Refused {
            reason: TOO_LARGE_TO_INDEX.to_owned(),
        }),
        false => Ok(()),
    }
}

impl Region {
    /// Delays or refuses a write that makes an index grow.
    pub(in crate::region) async fn admit_to_indexes(&self, request: &mut Request) -> Result<()> {
        let growth = Growth::of(&self.memory(), request, &self.store.config.load().series);
        if growth == Growth::None {
            return Ok(());
        }
        let began = Instant::now();
        let longest = || {
            if self.memory().are_indexes_half_full() {
                LAG_TIMEOUT
            } else {
                2 * ROUND
            }
        };
        while self.indexing.lags.load(Ordering::Relaxed) && began.elapsed() < longest() {
            sleep(PAUSE).await;
        }
        let (began, timed_out) = (Instant::now(), &self.indexing.has_timed_out);
        loop {
            let (room, evicts) = {
                let dataset = self.memory();
                let evicts = dataset.limit(Resource::Indexes).has_victims();
                (dataset.index_room(), evicts)
            };
            match growth {
                _ if room == IndexRoom::Free => return Ok(()),
                _ if evicts && !timed_out.load(Ordering::Relaxed) => {
                    match began.elapsed() < EVICTION_TIMEOUT {
                        true => sleep(PAUSE).await,
                        false => timed_out.store(true, Ordering::Relaxed),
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
    pub(in crate::region) async fn until_unindexed(&self, victims: &[Victim]) {
        let is_pending = |dataset: &Dataset| {
            victims.iter().any(|Victim { db, key, .. }| {
                dataset.indexes(*db).all().iter().any(|it| it.is_dirty(key))
            })
        };
        let began = Instant::now();
        while self
            .try_memory(LOCK_TIMEOUT)
            .is_none_or(|it| is_pending(&it))
            && began.elapsed() < EVICTION_TIMEOUT
        {
            sleep(Duration::from_millis(1)).await;
        }
    }
}
