//! Reads a checkpoint of a Region: locally, or as a [remote snapshot](node::services::remote_snapshots) on another node.

use std::io;

use bytes::Bytes;
use node::route::Target;
use node::rpc::Rpc;
use node::rpc::remote::{close_snapshot, open_snapshot, read_records};
use node::services::Shared;
use storage::ids::{LogIndex, RegionId, StoreId};
use storage::proto::remote::Cursor;
use storage::proto::store::SnapshotHeader;
use storage::snapshot::SnapshotSource;
use tokio::runtime;

/// Runs a future on this thread. The main thread runs no tasks while it waits for the end of the backups.
pub(super) fn block_on<T>(future: impl Future<Output = T>) -> io::Result<T> {
    let runtime = runtime::Builder::new_current_thread()
        .enable_time()
        .build()?;
    Ok(runtime.block_on(future))
}

/// A backup treats the loss of the remote node like an election: it starts again.
fn host_is_gone<E>(_: E) -> raftstore::Error {
    raftstore::Error::NotLeader { leader: None }
}

/// A checkpoint of a Region.
pub(super) enum CheckpointSource<'s> {
    Own(Box<SnapshotSource>),
    Remote(Box<RemoteSnapshot<'s>>),
}

/// A remote snapshot. Dropping it closes it.
pub(super) struct RemoteSnapshot<'s> {
    shared: &'s Shared,
    host: StoreId,
    region: RegionId,
    id: u64,
    header: SnapshotHeader,
}

impl<'s> CheckpointSource<'s> {
    /// Makes a checkpoint. With `catches_up` it has all acknowledged writes; a remote snapshot always has them.
    pub(super) fn make(
        shared: &'s Shared,
        target: &Target,
        catches_up: bool,
    ) -> anyhow::Result<Self> {
        let remote = match target {
            Target::Remote(remote) => remote,
            Target::Replica(region) => {
                if catches_up {
                    region.barrier().wait()?;
                }
                region.checkpoint().wait()?;
                return Ok(Self::Own(Box::new(region.snapshot()?)));
            }
        };
        block_on(shared.regions.confirm(remote, false))?.map_err(host_is_gone)?;
        // Created first, so that the snapshot is closed even if the response is lost.
        let mut opened = Box::new(RemoteSnapshot {
            shared,
            host: target.leader().unwrap_or(shared.store.id),
            region: target.id(),
            id: shared.store.random(),
            header: SnapshotHeader::default(),
        });
        opened.header = opened.ask(open_snapshot(opened.region, opened.id))?;
        Ok(Self::Remote(opened))
    }

    pub(super) fn header(&self) -> &SnapshotHeader {
        match self {
            Self::Own(source) => source.header(),
            Self::Remote(remote) => &remote.header,
        }
    }

    /// The index of the checkpoint's last entry.
    pub(super) fn index(&self) -> LogIndex {
        LogIndex(
            self.header()
                .apply_state
                .as_ref()
                .map_or(0, |it| it.applied_index),
        )
    }

    /// Its records, ascending.
    pub(super) fn scan(&self) -> Box<dyn Iterator<Item = anyhow::Result<(Bytes, Bytes)>> + '_> {
        match self {
            Self::Own(source) => Box::new(source.scan().map(|record| Ok(record?))),
            Self::Remote(remote) => Box::new(remote.scan()),
        }
    }
}

impl RemoteSnapshot<'_> {
    fn ask<R: prost::Message + Default>(&self, question: Rpc<R>) -> anyhow::Result<R> {
        Ok(block_on(question.call(&self.shared.store, self.host))?.map_err(host_is_gone)?)
    }

    fn scan(&self) -> impl Iterator<Item = anyhow::Result<(Bytes, Bytes)>> {
        let (mut from_key, mut page) = (Bytes::new(), Vec::new().into_iter());
        std::iter::from_fn(move || {
            if page.len() == 0 {
                let cursor = Cursor {
                    checkpoint: self.id,
                    from_key: from_key.clone(),
                };
                let records = match self.ask(read_records(self.region, cursor)) {
                    Ok(answer) => answer.records,
                    Err(error) => return Some(Err(error)),
                };
                // The smallest key after the last one.
                from_key = [&records.last()?.key[..], &[0]].concat().into();
                page = records.into_iter();
            }
            page.next().map(|record| Ok((record.key, record.value)))
        })
    }
}

impl Drop for RemoteSnapshot<'_> {
    fn drop(&mut self) {
        // If the link has ended, the remote snapshot is already closed.
        let _ = self.ask(close_snapshot(self.region, self.id));
    }
}
