//! EXEC after WATCH.
//!
//! The client's node knows exactly whether a watched key has changed, up to the entry that it has executed. For later entries the replicas
//! have a short list of changes. If a large write overflows that list, they execute nothing and answer null. So the client gets a null only
//! when its node confirms the change. Otherwise the transaction is sent again:
//!
//! - A transaction that writes has pinned its keys with its first entry, and the pins decide the second entry.
//! - A transaction that only reads runs without the check, and this node checks afterwards.

use std::time::Duration;

use base::session::{RegionWatch, SessionWatch};
use futures_util::future::join_all;
use storage::ids::LogIndex;
use storage::proto::command::{RaftCmdResponse, Transaction};

use crate::region::batch::CommandBatch;
use crate::region::failure::Failure;
use crate::route::RouteResult;

/// How often a transaction that writes is sent; then EXEC answers null. Two tries are enough while the pins last.
const MOST_TRIES: usize = 16;

/// The longest wait for a node that lags; then EXEC answers null, or WATCH an error. A single huge write may take seconds.
pub(super) const LAG_LIMIT: Duration = Duration::from_secs(30);

/// The node of a client that watches keys. The simulation has its own.
pub trait Watcher {
    /// Its monotonic clock.
    fn now_ns(&self) -> u64;

    /// The entry up to which it knows the keys to be unchanged. `None` if one has changed, expired or moved.
    fn unchanged_up_to(&self, watch: &RegionWatch) -> Option<LogIndex>;

    /// Like [`Self::unchanged_up_to`], after all entries that any node has executed so far. `None` also if that takes longer than `limit`.
    fn unchanged_now(
        &self,
        watch: &RegionWatch,
        limit: Duration,
    ) -> impl Future<Output = Option<LogIndex>>;

    /// Runs a client's batch.
    fn run(&self, batch: &CommandBatch) -> impl Future<Output = RouteResult>;
}

/// Runs the transaction in `batch` unless a watched key has changed. `None` if one has: then nothing was written.
pub async fn run(
    node: &impl Watcher,
    mut batch: CommandBatch,
    watch: &SessionWatch,
) -> Result<Option<RaftCmdResponse>, Failure> {
    let known = watch.0.iter().map(|it| node.unchanged_up_to(it));
    let (mut unchanged, mut refused_ns) = (known.collect::<Option<Vec<_>>>(), None);
    for _ in 0..MOST_TRIES {
        let Some(known) = unchanged else {
            break;
        };
        if let Some(response) = send(node, &mut batch, watch, &known).await? {
            return Ok(Some(response));
        }
        let refused_ns = *refused_ns.get_or_insert_with(|| node.now_ns());
        unchanged = all_unchanged_now(node, watch, refused_ns).await;
        if unchanged.is_some() && batch.reads_only() {
            let unchecked = vec![LogIndex(u64::MAX); known.len()];
            let read = send(node, &mut batch, watch, &unchecked).await?;
            let holds =
                read.is_some() && all_unchanged_now(node, watch, refused_ns).await.is_some();
            return Ok(read.filter(|_| holds));
        }
    }
    Ok(None)
}

/// [`Watcher::unchanged_now`] of each Region, until [`LAG_LIMIT`] after `since_ns`.
async fn all_unchanged_now(
    node: &impl Watcher,
    watch: &SessionWatch,
    since_ns: u64,
) -> Option<Vec<LogIndex>> {
    let limit = LAG_LIMIT.saturating_sub(Duration::from_nanos(node.now_ns() - since_ns));
    let asked = watch.0.iter().map(async |watch| {
        // A known change needs no question.
        node.unchanged_up_to(watch)?;
        node.unchanged_now(watch, limit).await
    });
    join_all(asked).await.into_iter().collect()
}

/// Sends the transaction once. `None` if a watched key has expired, or may have changed after the entry that is `known` for its Region.
async fn send(
    node: &impl Watcher,
    batch: &mut CommandBatch,
    watch: &SessionWatch,
    known: &[LogIndex],
) -> Result<Option<RaftCmdResponse>, Failure> {
    let mut watches = std::iter::zip(&watch.0, known).map(|(watch, known)| Transaction {
        watched: watch.keys(),
        last_commit: watch.last_commit(),
        unchanged_up_to: known.get(),
        ..Transaction::default()
    });
    let (first, transaction) = (
        watches.next().unwrap_or_default(),
        batch.request.transaction.get_or_insert_default(),
    );
    (transaction.watched, transaction.last_commit) = (first.watched, first.last_commit);
    (transaction.unchanged_up_to, transaction.further_watches) =
        (first.unchanged_up_to, watches.collect());
    let response = node.run(batch).await?;
    let is_null = response.replies.starts_with(b"_") || response.replies.starts_with(b"*-");
    Ok((!is_null).then_some(response))
}
