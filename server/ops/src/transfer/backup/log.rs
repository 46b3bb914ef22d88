//! A Region's log, as backups read it: on this node, or on the nodes that have its replicas.

use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use bytes::{Bytes, BytesMut};
use futures_util::future::join_all;
use node::region::Region;
use node::rpc::remote::{get_log_status, read_entries};
use node::services::{Shared, remote_snapshots};
use state_machine::framing;
use storage::ids::{FIRST_REGION, LogIndex, RegionId, StoreId, Term};
use storage::proto::remote::{Entries, LogStatus, Span};
use tokio::time::timeout;

use super::remote_snapshot::block_on;
use super::repository::OBJECT_BYTES;

/// A node that takes longer than this to report its log status is left out this time.
const LOG_STATUS_TIMEOUT: Duration = Duration::from_millis(500);

/// The replicas of a Region that can be read. At least one.
pub(super) struct RegionLog<'s> {
    shared: &'s Shared,
    pub(super) id: RegionId,
    /// This node's replica.
    own: Option<Arc<Region>>,
    /// The log status of the other nodes' replicas, when this value was created.
    others: Vec<(StoreId, LogStatus)>,
}

impl<'s> RegionLog<'s> {
    /// The Root's log.
    pub(super) fn root(shared: &'s Shared) -> Self {
        let own = Some(Arc::clone(shared.regions.root()));
        Self {
            shared,
            id: FIRST_REGION,
            own,
            others: Vec::new(),
        }
    }

    /// The logs of the other Regions in the Root's map. A Region is left out if none of its replicas answers.
    pub(super) fn others(shared: &'s Shared) -> anyhow::Result<Vec<Self>> {
        let root = shared.regions.root().shard();
        let of = async |id| {
            let stores = root
                .map()
                .placement(id)
                .into_iter()
                .flat_map(|it| it.stores());
            let question = get_log_status(id, false);
            let log_statuses =
                stores
                    .filter(|store| *store != shared.store.id)
                    .map(async |store| {
                        let asked = question.call(&shared.store, store);
                        Some((store, timeout(LOG_STATUS_TIMEOUT, asked).await.ok()?.ok()?))
                    });
            let others = join_all(log_statuses).await.into_iter().flatten().collect();
            Self {
                shared,
                id,
                own: shared.regions.get(id),
                others,
            }
        };
        let mut all = block_on(async { join_all(root.map().region_ids().skip(1).map(of)).await })?;
        all.retain(|log| log.own.is_some() || !log.others.is_empty());
        Ok(all)
    }

    /// The log status of the replica that has executed most.
    pub(super) fn log_status(&self) -> LogStatus {
        let others = self.others.iter().map(|(_, log_status)| *log_status);
        let all = others.chain(self.own.as_deref().map(remote_snapshots::log_status));
        all.max_by_key(|log_status| log_status.applied_index)
            .unwrap_or_default()
    }

    /// Whether some replica still keeps the entry at `index`.
    pub(super) fn is_kept(&self, index: u64) -> bool {
        // A replica that waits for its first snapshot has nothing.
        let keeps = |log_status: &LogStatus| {
            log_status.applied_index > 0 && index >= log_status.first_index
        };
        let is_alone = self.others.is_empty();
        let keeps_own = |region: &Region| {
            let status = region.status();
            index >= status.first_index.get() && (is_alone || status.applied_index.get() > 0)
        };
        self.own.as_deref().is_some_and(keeps_own) || self.others.iter().any(|(_, it)| keeps(it))
    }

    /// The first of these entries, as far as any replica has executed them.
    fn page(&self, span: Span) -> storage::Result<Entries> {
        let own = self
            .own
            .as_deref()
            .map(|region| remote_snapshots::entries(region, span))
            .transpose()?;
        let able = |(_, log_status): &&(StoreId, LogStatus)| {
            (log_status.first_index..=log_status.applied_index).contains(&span.first)
        };
        let question = read_entries(self.id, span);
        let remote = self.others.iter().filter(able).filter_map(|(store, _)| {
            let asked = question.call(&self.shared.store, *store);
            block_on(asked).ok()?.ok()
        });
        Ok(own
            .into_iter()
            .chain(remote)
            .find(|page| !page.entries.is_empty())
            .unwrap_or_default())
    }

    /// Term and data of these entries, as far as they are executed and kept.
    pub(super) fn entries(
        &self,
        first: u64,
        last: u64,
    ) -> impl Iterator<Item = storage::Result<(Term, Bytes)>> {
        let (mut next, mut page) = (first, Vec::new().into_iter());
        std::iter::from_fn(move || {
            if page.len() == 0 && next <= last {
                match self.page(Span { first: next, last }) {
                    Ok(read) => page = read.entries.into_iter(),
                    Err(error) => return Some(Err(error)),
                }
            }
            let entry = page.next()?;
            next += 1;
            Some(Ok((Term(entry.term), entry.data)))
        })
    }

    /// The entry at `index`, if it is executed and kept.
    pub(super) fn entry(&self, index: u64) -> storage::Result<Option<(Term, Bytes)>> {
        self.entries(index, index).next().transpose()
    }

    /// Packs the entries from `first` up to at most `last` into `object`. Returns index, term and data of the last one packed, if any.
    pub(super) fn pack(
        &self,
        (first, last): (u64, u64),
        object: &mut BytesMut,
    ) -> anyhow::Result<Option<(u64, Term, Bytes)>> {
        let (mut index, mut end, mut len) = (first - 1, None, 0);
        object.clear();
        for entry in self.entries(first, last) {
            let (term, data) = entry?;
            index += 1;
            framing::push(object, &[&data]);
            // The Root's last entry identifies the cluster of the series. An empty entry cannot do that.
            if !data.is_empty() || self.id != FIRST_REGION {
                (end, len) = (Some((index, term, data)), object.len());
            }
            if len >= OBJECT_BYTES {
                break;
            }
        }
        // Another node may have gone just now. The next round finds the rest.
        let is_whole = index >= last || len >= OBJECT_BYTES || !self.others.is_empty();
        ensure!(
            is_whole && self.is_kept(first),
            "entry {first} is no longer in the log{}",
            super::of_region(self.id)
        );
        object.truncate(len);
        Ok(end)
    }
}

/// Lets the log drop the entries before `index`.
pub(super) fn keep_from(region: &Region, index: u64) {
    if let Some(hold) = region.log_pin() {
        hold.keep_from(LogIndex(index));
    }
}

/// Tells all logs of this node whether uploads fail, which lowers the limit on what they keep.
pub(super) fn set_uploads_fail(shared: &Shared, fail: bool) {
    for region in shared.regions.each() {
        if let Some(pin) = region.log_pin() {
            pin.set_uploads_fail(fail);
        }
    }
}

/// The log status of this node's replica, read without its lock. The term and the keys are left out.
pub(super) fn glance(region: &Region) -> LogStatus {
    let status = region.status();
    LogStatus {
        first_index: status.first_index.get(),
        last_index: status.last_index.get(),
        applied_index: status.applied_index.get(),
        log_bytes: status.log_bytes,
        ..LogStatus::default()
    }
}

/// Whether about an object's worth of entries is executed after `index`.
pub(super) fn fills_object(log_status: &LogStatus, index: u64) -> bool {
    let entries = log_status.last_index.saturating_sub(log_status.first_index) + 1;
    let waiting = log_status.applied_index.saturating_sub(index);
    waiting.saturating_mul(log_status.log_bytes / entries) >= OBJECT_BYTES as u64
}
