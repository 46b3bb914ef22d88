//! Serves the log and the checkpoints of a placed Region to the node that makes backups, which may lack that Region.
//!
//! A checkpoint is kept as a remote snapshot until that node closes it, or until its link ends. Then that node restarts its backup.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use raft::eraftpb::EntryType;
use storage::ids::{FIRST_REGION, LogIndex, RegionId, StoreId};
use storage::proto::command::RaftCmdResponse;
use storage::proto::remote::{
    Entries, LogStatus, RawEntry, RawRecord, RawRecords, RemoteSnapshotQuery, Span,
};
use storage::proto::shard::Empty;
use storage::snapshot::SnapshotSource;
use tokio::time::{Instant, sleep, timeout};

use super::Shared;
use crate::region::Region;
use crate::region::failure::{AGAIN, Failure};
use crate::rpc::remote::{BackupCall, save_logs};

/// An answer ends with the entry or record that exceeds this size.
const PAGE_BYTES: usize = 1 << 20;

/// How long a leaving replica waits for its log to be saved. Then it leaves anyway, and the backups may have a gap.
const SAVE_LIMIT: Duration = Duration::from_secs(30);
/// The timeout of one request to save the logs, and the time between two checks.
const SAVE_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The open remote snapshots, by the reading node and their id.
#[derive(Default)]
pub struct RemoteSnapshots(Mutex<BTreeMap<(StoreId, u64), SnapshotSource>>);

impl RemoteSnapshots {
    /// Closes all remote snapshots of a node whose link has ended.
    pub fn end_all_of(&self, store: StoreId) {
        self.0.lock().retain(|(reader, _), _| *reader != store);
    }
}

/// Returns a replica's log status. Takes the Region's lock.
pub fn log_status(region: &Region) -> LogStatus {
    let (status, dataset) = (region.status(), region.memory());
    let applied = dataset.apply_state();
    LogStatus {
        first_index: status.first_index.get(),
        last_index: status.last_index.get(),
        applied_index: applied.applied_index,
        applied_term: applied.applied_term,
        log_bytes: status.log_bytes,
        keys: dataset.stats().keys.iter().sum(),
    }
}

/// Returns the first entries of a span, as far as they are executed here. The result is empty if the log lacks the first one.
pub fn entries(region: &Region, span: Span) -> storage::Result<Entries> {
    let last = span.last.min(region.memory().apply_state().applied_index);
    let stored = region.entries(LogIndex(span.first), LogIndex(span.first.max(last + 1)));
    let mut entries = page(stored, |entry| entry.data.len())?;
    // Before the log's first entry, the engine may show entries that were never committed.
    if region.is_truncated(LogIndex(span.first))? {
        entries.clear();
    }
    let opened = entries.into_iter().map(|entry| RawEntry {
        term: entry.term,
        data: match entry.get_entry_type() {
            EntryType::EntryNormal => entry.data,
            // Changes of members mean nothing to a restored cluster.
            _ => Bytes::new(),
        },
    });
    Ok(Entries {
        entries: opened.collect(),
    })
}

fn records(source: &SnapshotSource, from_key: Bytes) -> storage::Result<RawRecords> {
    let records = page(source.scan_from(from_key), |(key, value)| {
        key.len() + value.len()
    })?;
    let records = records
        .into_iter()
        .map(|(key, value)| RawRecord { key, value });
    Ok(RawRecords {
        records: records.collect(),
    })
}

/// Collects the first items, up to about [`PAGE_BYTES`].
fn page<T>(
    items: impl Iterator<Item = storage::Result<T>>,
    size: impl Fn(&T) -> usize,
) -> storage::Result<Vec<T>> {
    let (mut page, mut bytes) = (Vec::new(), 0);
    for item in items {
        let item = item?;
        bytes += size_of::<T>() + size(&item);
        page.push(item);
        if bytes >= PAGE_BYTES {
            break;
        }
    }
    Ok(page)
}

/// Returns the encoded response to a request of the node `from`.
pub async fn answer(
    shared: &Arc<Shared>,
    from: StoreId,
    id: RegionId,
    query: RemoteSnapshotQuery,
) -> Result<RaftCmdResponse, Failure> {
    let (region, opened) = (
        shared.regions.get(id).ok_or(AGAIN),
        &shared.remote_snapshots.0,
    );
    Ok(match query.of.ok_or(AGAIN)?.into() {
        BackupCall::LogStatus(confirms, method) => {
            let region = region?;
            if confirms {
                region.barrier().await?;
            }
            method.respond(read(move || Ok(log_status(&region))).await?)
        }
        BackupCall::Entries(span, method) => {
            let region = region?;
            method.respond(read(move || entries(&region, span)).await?)
        }
        BackupCall::Open(checkpoint, method) => {
            let region = region?;
            region.barrier().await?;
            region.checkpoint().await?;
            let source = region.snapshot().map_err(|_| AGAIN)?;
            let header = source.header().clone();
            opened.lock().insert((from, checkpoint), source);
            method.respond(header)
        }
        BackupCall::Records(cursor, method) => {
            let source = opened.lock().get(&(from, cursor.checkpoint)).cloned();
            // The files of a replica that has ended are being deleted.
            let source = region.and(source.ok_or(AGAIN))?;
            method.respond(read(move || records(&source, cursor.from_key)).await?)
        }
        BackupCall::Close(checkpoint, method) => {
            opened.lock().remove(&(from, checkpoint));
            method.respond(())
        }
        BackupCall::Save(_, method) => save_now(shared).await.map(|()| method.respond(()))?,
    })
}

/// Runs `read` on another thread, because it waits for the lock or the disk.
async fn read<A: Send + 'static>(
    read: impl FnOnce() -> storage::Result<A> + Send + 'static,
) -> Result<A, Failure> {
    let read = tokio::task::spawn_blocking(read).await.map_err(|_| AGAIN)?;
    read.map_err(|error| {
        tracing::warn!("backup: cannot read a snapshot for another node: {error}");
        AGAIN
    })
}

/// Makes this node save all logs up to now, if it makes backups.
async fn save_now(shared: &Shared) -> Result<(), Failure> {
    let (now_ms, deadline) = (
        shared.store.time.unix_now_ms(),
        Instant::now() + SAVE_TIMEOUT,
    );
    while shared.store.config.load().backup.is_on() {
        {
            let mut state = shared.backups.state.lock();
            // The stored head counts, because the next leader goes on from there.
            if state.log_until_ms >= now_ms {
                break;
            }
            state.wanted_ms = state.wanted_ms.max(now_ms);
        }
        if Instant::now() >= deadline {
            return Err(AGAIN);
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Waits until backups have all entries so far. A leaving replica may be the last one that has some of them.
pub async fn until_log_is_saved(shared: &Shared) {
    let save = save_logs(FIRST_REGION, Empty {});
    let is_saved = async || match shared.regions.root().leader() {
        Some(leader) if leader == shared.store.id => save_now(shared).await.is_ok(),
        Some(leader) => save.call(&shared.store, leader).await.is_ok(),
        None => false,
    };
    let saved = async {
        while !is_saved().await {
            sleep(POLL_INTERVAL).await;
        }
    };
    if timeout(SAVE_LIMIT, saved).await.is_err() {
        tracing::warn!(
            "backup: a Region is leaving a node before its log was backed up. The backups may have a gap"
        );
    }
}
