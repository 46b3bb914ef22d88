//! WATCH, and transactions that depend on watched keys. `storage::dataset::watch` explains how changes are noted.
//!
//! The client's Store knows exactly whether a watched key has changed, up to the entry that it has executed. For later entries the leader
//! and the replicas have a short list of changes, which a large write overflows. They then execute nothing and answer null. So a null is
//! passed on only when this Store confirms it. Otherwise the transaction is sent again:
//!
//! - One that writes has pinned its keys by its first entry, and the pins decide the second.
//! - One that only reads runs without the check, and this Store checks afterwards.
//!
//! A watch ends with its connection, and so with its node. It survives a change of leader. It counts as changed when its node installs a
//! snapshot, or cannot catch up in time to check a null. It also counts as changed when its slot moves.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use storage::dataset::Watch;
use storage::ids::{DbIndex, LogIndex};
use storage::proto::command::{RaftCmdResponse, Request, Transaction, WatchedKey};
use tokio::time::{Instant, sleep, timeout_at};

use super::Regions;
use crate::region::Region;
use crate::region::outcome::{Failure, Refusal};
use crate::region::segment::Segment;
use crate::session::Reads;
use crate::store::unreadable;

/// How often a transaction that writes is sent; then EXEC answers null. Two tries are enough, unless a member is too old for pins.
const MOST_TRIES: usize = 16;

/// The longest wait for a Store that lags; then EXEC answers null, or WATCH an error. A single huge write may take seconds.
const LAG_LIMIT: Duration = Duration::from_secs(30);

/// Between two questions to a leader that has executed less than this Store.
const ASK_INTERVAL: Duration = Duration::from_millis(5);

/// Adds keys to `watch`: EXEC will do nothing if one of them changes from now on.
pub async fn begin(
    regions: &Regions,
    db: DbIndex,
    watch: &mut Option<Watch>,
    keys: &[&[u8]],
) -> Result<(), Failure> {
    let asked = keys.iter().map(|key| WatchedKey {
        db: db.get().into(),
        key: Bytes::copy_from_slice(key),
        ..WatchedKey::default()
    });
    let ask = async |region: &Arc<Region>, segment: &Segment| {
        Ok((
            Arc::clone(region),
            ask_leader(regions, region, segment).await?,
        ))
    };
    let mut asked: Vec<_> = asked.collect();
    // In a sharded cluster they must have the slot of the earlier ones.
    let earlier = watch.as_ref().filter(|_| regions.is_sharded());
    asked.extend(earlier.and_then(|watch| watch.keys().pop()));
    let (region, told) = regions.follow(&question(asked), ask).await?;
    let last_commit = watch
        .as_ref()
        .map_or(told.last_commit, |watch| watch.last_commit);
    let begun = begin_in(regions, &region, db, watch, keys, told).await;
    if let Some(watch) = watch {
        watch.last_commit = last_commit;
    }
    begun
}

/// Watches keys in this Store's replica of their Region, from the entry on that its leader has `told`.
async fn begin_in(
    regions: &Regions,
    region: &Arc<Region>,
    db: DbIndex,
    watch: &mut Option<Watch>,
    keys: &[&[u8]],
    told: Transaction,
) -> Result<(), Failure> {
    let (watched, looked_at) = (told.watched, LogIndex(told.unchanged_up_to));
    let applied = {
        let dataset = region.memory();
        if dataset.remembers_changes_since(looked_at) {
            dataset.watch(watched, looked_at, watch);
            return Ok(());
        }
        // Too much has changed since the leader looked. WATCH is not answered yet, so it may as well begin here.
        let look = |key: &&[u8]| dataset.watched(db, key, dataset.now_ms());
        let watched: storage::Result<_> = keys.iter().map(look).collect();
        let watched = watched.unwrap_or_else(unreadable);
        let applied = LogIndex(dataset.apply_state().applied_index);
        dataset.watch(watched, applied, watch);
        applied
    };
    // The client's next read goes to the leader, and must not see an older value than the watched one.
    let reached = until_leader_has(regions, region, applied).await;
    if reached.is_err()
        && let Some(watch) = watch
    {
        watch.count_as_changed();
    }
    reached
}

fn question(watched: Vec<WatchedKey>) -> Segment {
    let asked = Transaction {
        watched,
        begins: true,
        ..Transaction::default()
    };
    Segment::own(Request {
        transaction: Some(Box::new(asked)),
        ..Request::default()
    })
}

/// What keys are like in the leader's memory, which the client's reads will see, and as of which entry.
async fn ask_leader(
    regions: &Regions,
    region: &Arc<Region>,
    question: &Segment,
) -> Result<Transaction, Failure> {
    let told = regions
        .run_in(region, question, Reads::Leader)
        .await?
        .replies;
    Transaction::decode(told)
        .map_err(|error| Failure::Refused(Refusal::Remote(format!("the leader's answer: {error}"))))
}

/// Waits until the leader has executed the entry `index`, for [`LAG_LIMIT`] at most.
async fn until_leader_has(
    regions: &Regions,
    region: &Arc<Region>,
    index: LogIndex,
) -> Result<(), Failure> {
    let begun = Instant::now();
    let mut question = question(Vec::new());
    question.request.region = region.id().get();
    while ask_leader(regions, region, &question)
        .await?
        .unchanged_up_to
        < index.get()
    {
        if begun.elapsed() > LAG_LIMIT {
            return Err(Failure::Refused(Refusal::NoLeader(LAG_LIMIT)));
        }
        sleep(ASK_INTERVAL).await;
    }
    Ok(())
}

/// Runs the transaction in `segment` unless a watched key has changed. `None` if one has: then nothing was written.
pub async fn run_if_unchanged(
    regions: &Regions,
    mut segment: Segment,
    watch: &Watch,
    reads: Reads,
) -> Result<Option<RaftCmdResponse>, Failure> {
    let transaction = segment.request.transaction.get_or_insert_default();
    (transaction.watched, transaction.last_commit) = (watch.keys(), watch.last_commit);
    let mut deadline = None;
    for _ in 0..MOST_TRIES {
        let Some(known) = unchanged_up_to(regions, watch) else {
            break;
        };
        if let Some(response) = send(regions, &mut segment, known, reads).await? {
            return Ok(Some(response));
        }
        let deadline = *deadline.get_or_insert_with(|| Instant::now() + LAG_LIMIT);
        if !is_unchanged_now(regions, watch, deadline).await {
            break;
        }
        if segment.reads_only() {
            let read = send(regions, &mut segment, LogIndex(u64::MAX), reads).await?;
            let holds = read.is_some() && is_unchanged_now(regions, watch, deadline).await;
            return Ok(read.filter(|_| holds));
        }
    }
    Ok(None)
}

/// Sends the transaction once. `None` if a watched key has expired, or may have changed after the entry `known`.
async fn send(
    regions: &Regions,
    segment: &mut Segment,
    known: LogIndex,
    reads: Reads,
) -> Result<Option<RaftCmdResponse>, Failure> {
    let transaction = segment.request.transaction.get_or_insert_default();
    transaction.unchanged_up_to = known.get();
    let response = regions.run(segment, reads).await?;
    let is_null = response.replies.starts_with(b"_") || response.replies.starts_with(b"*-");
    Ok((!is_null).then_some(response))
}

/// The entry up to which this Store knows the keys to be unchanged. `None` if one has changed, expired or moved.
fn unchanged_up_to(regions: &Regions, watch: &Watch) -> Option<LogIndex> {
    let region = regions.get(watch.region())?;
    let dataset = region.memory();
    let known = dataset.unchanged_up_to(watch);
    known.filter(|_| !watch.has_expired(dataset.now_ms()) && !watch.has_moved(dataset.shard()))
}

/// Whether the keys are unchanged after all entries that any node has executed so far. False if that is not known by `deadline`.
async fn is_unchanged_now(regions: &Regions, watch: &Watch, deadline: Instant) -> bool {
    let Some(region) = regions.get(watch.region()) else {
        return false;
    };
    // A known change needs no question to the leader.
    unchanged_up_to(regions, watch).is_some()
        && matches!(
            timeout_at(deadline, regions.catch_up_in(&region)).await,
            Ok(Ok(()))
        )
        && unchanged_up_to(regions, watch).is_some()
}
