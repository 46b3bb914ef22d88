//! WATCH, and transactions that depend on watched keys ([`exec`]). `keyspace::dataset::watch` explains how changes are noted.
//!
//! A watch ends with its connection, and so with its node. It survives a change of leader. It counts as changed when its node installs a
//! snapshot, or cannot catch up in time to check a null. It also counts as changed when its slot moves, or its replica leaves.
//!
//! Each Region that has any of the keys has a watch of its own. In a cross-Region transaction, its hold decides that watch.
//!
//! Without a replica, the client's node leaves all this to another node, as a remote watch (`remote`).

pub mod exec;
mod remote;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::time::Duration;

use base::session::{Reads, RegionWatch, SessionWatch};
use bytes::Bytes;
use keyspace::dataset::{self, Dataset};
use prost::Message;
use state_machine::CROSS_SLOT;
use storage::ids::{DbIndex, FIRST_REGION, LogIndex, RegionId};
use storage::proto::command::{RaftCmdResponse, Request, Transaction, WatchedKey};
use storage::proto::shard::SlotRange;
use storage::shard::slot_of;
use tokio::time::{Instant, sleep, timeout};

use self::exec::{LAG_LIMIT, Watcher};
use super::driver::Sender;
use super::sender::{Destination, NodeView, Purpose, SlotRetry};
use super::{Regions, RouteResult, Target};
use crate::region::batch::CommandBatch;
use crate::region::failure::{Failure, Refusal};
use crate::store::unreadable;

pub(super) use remote::HostedWatches;

/// How often WATCH looks for a host of a remote watch; then the watch counts as changed.
const MOST_TRIES: usize = 16;

/// The poll interval for a leader that has executed less than this node.
const ASK_INTERVAL: Duration = Duration::from_millis(5);

/// Adds keys to `watch`: EXEC will do nothing if one of them changes from now on.
pub async fn begin(
    regions: &Regions,
    db: DbIndex,
    watch: &mut Option<SessionWatch>,
    keys: &[&[u8]],
) -> Result<(), Failure> {
    let watches = &mut watch.get_or_insert_default().0;
    let mut begun = Err(Failure::Elsewhere);
    if !regions.is_sharded() {
        begun = begin_in(regions, None, db, watches, keys).await;
    }
    if begun == Err(Failure::Elsewhere) {
        begun = begin_sharded(regions, db, watches, keys).await;
    }
    watch.take_if(|it| it.0.is_empty());
    begun
}

async fn begin_sharded(
    regions: &Regions,
    db: DbIndex,
    watches: &mut Vec<RegionWatch>,
    keys: &[&[u8]],
) -> Result<(), Failure> {
    if !regions.may_cross_regions() {
        let earlier = watches
            .iter()
            .flat_map(RegionWatch::keys)
            .map(|it| slot_of(&it.key));
        if earlier
            .chain(keys.iter().copied().map(slot_of))
            .collect::<BTreeSet<_>>()
            .len()
            > 1
        {
            return Err(Failure::Refused(Refusal::Sharded(CROSS_SLOT)));
        }
    }
    let (mut left, mut retry) = (keys.to_vec(), SlotRetry::new(regions));
    while let Some(first) = left.first() {
        let region_of = |key: &[u8]| RegionId(retry.owners.of(slot_of(key)).region);
        let region = region_of(first);
        let (own, rest): (Vec<_>, _) = left.iter().partition(|key| region_of(key) == region);
        match begin_in(regions, Some(region), db, watches, &own).await {
            Ok(()) => left = rest,
            Err(Failure::Elsewhere) => regions.wait_for_slots(&mut retry).await?,
            failed => return failed,
        }
    }
    Ok(())
}

/// Watches keys of one Region; `None` without sharding. [`Failure::Elsewhere`] if it does not serve them all.
async fn begin_in(
    regions: &Regions,
    region: Option<RegionId>,
    db: DbIndex,
    watches: &mut Vec<RegionWatch>,
    keys: &[&[u8]],
) -> Result<(), Failure> {
    let asked = keys.iter().map(|key| WatchedKey {
        db: db.get().into(),
        key: Bytes::copy_from_slice(key),
        ..WatchedKey::default()
    });
    let mut question = question(asked.collect());
    if let Some(region) = region {
        question.request.region = region.get();
        question.request.slots = keys.iter().map(|key| SlotRange::of(slot_of(key))).collect();
    }
    let region = region.unwrap_or(FIRST_REGION);
    for tries in 1.. {
        let (target, response) =
            ask_leader(regions, &question, Destination::Region(region)).await?;
        let earlier = watches.iter().position(|it| it.region() == region);
        let mut remote_watch = match (earlier.map(|at| watches.swap_remove(at)), &target) {
            (Some(RegionWatch::RemoteWatch(remote_watch)), _) if !remote_watch.keys.is_empty() => {
                remote_watch
            }
            (None | Some(RegionWatch::RemoteWatch(_)), Target::Remote(_)) => {
                remote::new(regions, &target, &response)
            }
            (earlier, _) => {
                let here = match earlier {
                    Some(RegionWatch::Here(here)) => Some(here),
                    _ => None,
                };
                let (here, outcome) = begin_here(regions, &target, db, here, keys, response).await;
                watches.extend(here.map(RegionWatch::Here));
                return outcome;
            }
        };
        let is_lost = tries > MOST_TRIES;
        if is_lost {
            remote::remember(&mut remote_watch, &response, None);
        }
        let is_done = is_lost || remote::add(regions, &mut remote_watch, &response).await;
        watches.push(RegionWatch::RemoteWatch(remote_watch));
        if is_done {
            break;
        }
    }
    Ok(())
}

/// Watches keys in this node's replica of their Region, from the entry that the leader has reported. Returns the watch, and whether
/// WATCH has succeeded. After a failure the watch counts as changed.
async fn begin_here(
    regions: &Regions,
    target: &Target,
    db: DbIndex,
    mut watch: Option<dataset::Watch>,
    keys: &[&[u8]],
    response: Transaction,
) -> (Option<dataset::Watch>, Result<(), Failure>) {
    let Target::Replica(region) = target else {
        // The replica that follows the earlier keys leaves.
        return (watch.inspect(dataset::Watch::count_as_changed), Ok(()));
    };
    let last_commit = watch
        .as_ref()
        .map_or(response.last_commit, |it| it.last_commit);
    let (mut watched, looked_at) = (response.watched, LogIndex(response.unchanged_up_to));
    let since = {
        let (dataset, mut since) = (region.memory(), looked_at);
        if !dataset.watches().remembers_changes_since(looked_at) {
            // Too much has changed since the leader read the keys. WATCH is not answered yet, so the watch may begin now instead.
            let check = |key: &&[u8]| dataset.watched(db, key, dataset.now_ms());
            let found: storage::Result<_> = keys.iter().map(check).collect();
            watched = found.unwrap_or_else(unreadable);
            since = LogIndex(dataset.apply_state().applied_index);
        }
        dataset.watch(watched, since, &mut watch);
        since
    };
    watch.iter_mut().for_each(|it| it.last_commit = last_commit);
    if since == looked_at {
        return (watch, Ok(()));
    }
    // The client's next read goes to the leader, and must not see an older value than the watched one.
    match until_leader_has(regions, target, since).await {
        Ok(()) => (watch, Ok(())),
        failed => (watch.inspect(dataset::Watch::count_as_changed), failed),
    }
}

/// The request that asks a leader for the state of these keys.
pub fn question(watched: Vec<WatchedKey>) -> CommandBatch {
    let asked = Transaction {
        watched,
        begins: true,
        ..Transaction::default()
    };
    CommandBatch::own(Request {
        transaction: Some(Box::new(asked)),
        ..Request::default()
    })
}

/// The state of some keys in the leader's memory, which the client's reads will see, and as of which entry. Also the route to that leader.
async fn ask_leader(
    regions: &Regions,
    question: &CommandBatch,
    to: Destination,
) -> Result<(Target, Transaction), Failure> {
    let purpose = Purpose::Commands(Reads::Leader);
    let mut sender = Sender::new(Cow::Borrowed(question), purpose, to, regions);
    let response = Box::pin(regions.send_commands(&mut sender, Reads::Leader)).await?;
    let reported = Transaction::decode(response.replies).map_err(|error| {
        Failure::Refused(Refusal::Remote(format!(
            "the leader's reply is malformed: {error}"
        )))
    })?;
    Ok((sender.route().clone(), reported))
}

/// Waits until the leader has executed the entry `index`, for [`LAG_LIMIT`] at most.
async fn until_leader_has(
    regions: &Regions,
    region: &Target,
    index: LogIndex,
) -> Result<(), Failure> {
    let begun = Instant::now();
    let mut question = question(Vec::new());
    question.request.region = region.id().get();
    let to = Destination::Region(region.id());
    while ask_leader(regions, &question, to).await?.1.unchanged_up_to < index.get() {
        if begun.elapsed() > LAG_LIMIT {
            return Err(Failure::Refused(Refusal::NoLeader(LAG_LIMIT)));
        }
        sleep(ASK_INTERVAL).await;
    }
    Ok(())
}

/// Runs the transaction in `batch` unless a watched key has changed. `None` if one has: then nothing was written.
pub async fn run_if_unchanged(
    regions: &Regions,
    batch: CommandBatch,
    watch: &SessionWatch,
    reads: Reads,
) -> Result<Option<RaftCmdResponse>, Failure> {
    exec::run(&Client { regions, reads }, batch, watch).await
}

/// The server's [`Watcher`].
struct Client<'r> {
    regions: &'r Regions,
    reads: Reads,
}

impl Watcher for Client<'_> {
    fn now_ns(&self) -> u64 {
        self.regions.now_ns()
    }

    fn unchanged_up_to(&self, watch: &RegionWatch) -> Option<LogIndex> {
        match watch {
            RegionWatch::Here(watch) => {
                unchanged_in(&self.regions.get(watch.region())?.memory(), watch)
            }
            RegionWatch::RemoteWatch(watch) => watch.unchanged_up_to,
        }
    }

    async fn unchanged_now(&self, watch: &RegionWatch, limit: Duration) -> Option<LogIndex> {
        let regions = self.regions;
        let asked = async {
            match watch {
                RegionWatch::RemoteWatch(watch) => remote::check(regions, watch).await,
                RegionWatch::Here(here) => {
                    let region = regions.get(here.region())?;
                    regions.catch_up_in(&region).await.ok()?;
                    self.unchanged_up_to(watch)
                }
            }
        };
        timeout(limit, asked).await.ok()?
    }

    async fn run(&self, batch: &CommandBatch) -> RouteResult {
        self.regions.run(batch, self.reads).await
    }
}

/// The entry up to which one replica knows the keys to be unchanged.
pub fn unchanged_in(dataset: &Dataset, watch: &dataset::Watch) -> Option<LogIndex> {
    let known = dataset.unchanged_up_to(watch);
    known.filter(|_| !watch.has_expired(dataset.now_ms()) && !watch.has_moved(dataset.shard()))
}
