//! A data set without a cluster, on which one thread executes the entries of an append-only file, a backup or a lost Region. Its memory is
//! bounded; the rest lies in an engine of its own.

use std::path::Path;
use std::sync::Arc;

use base::acl::CommandDirectory;
use base::config::Settings;
use bytes::Bytes;
use keyspace::dataset::{Dataset, DatasetOptions, NodeLimits};
use node::route::shard_request;
use node::services::registry::Registry;
use parking_lot::{RwLock, RwLockReadGuard};
use prost::Message;
use state_machine::Machine;
use storage::engine::Engine;
use storage::engine::lsm::{LsmEngine, LsmOptions};
use storage::ids::{LogIndex, RegionId};
use storage::peer_storage::bootstrap::FIRST_TERM;
use storage::proto::command::{RaftCmdRequest, RaftCmdResponse, RequestHeader};
use storage::proto::shard::ShardCommandResult;
use storage::proto::shard::shard_command::Action;

/// The data set's memory limit, besides changes that wait for the disk. With `maxmemory`, at most that divided by `MEMORY_PARTS`.
const MEMORY_BYTES: u64 = 256 << 20;
const MEMORY_PARTS: u64 = 4;

/// Bytes of changes that go to the disk together. An import that stays below this is faster.
const CHECKPOINT_BYTES: u64 = 256 << 20;
/// With `maxmemory`, a checkpoint takes at most `maxmemory` divided by this.
const CHECKPOINT_PARTS: u64 = 16;

/// The block cache takes `maxmemory` divided by this, at most.
const CACHE_PARTS: u64 = 32;

/// Objects that are dropped at once.
const DROP_BUDGET: usize = 1 << 10;

/// A data set with its own engine, outside any cluster.
pub(crate) struct Offline {
    pub(crate) machine: Machine,
    engine: Arc<dyn Engine>,
    checkpoint_bytes: usize,
    region: RegionId,
    options: DatasetOptions,
}

fn part_of(maxmemory_bytes: u64, parts: u64, most: u64) -> u64 {
    match maxmemory_bytes / parts {
        0 => most,
        part => part.min(most),
    }
}

impl Offline {
    /// An engine for [`Self::open`].
    pub(crate) fn engine(place: &Path, maxmemory_bytes: u64) -> storage::Result<Arc<dyn Engine>> {
        let mut options = LsmOptions::kv();
        options.cache_bytes = part_of(maxmemory_bytes, CACHE_PARTS, options.cache_bytes);
        Ok(Arc::new(LsmEngine::open(place, options)?))
    }

    /// The data set in `engine`.
    pub(crate) fn open(
        region: RegionId,
        engine: Arc<dyn Engine>,
        hash_seed: [u8; 16],
        maxmemory_bytes: u64,
    ) -> storage::Result<Self> {
        let options = DatasetOptions {
            limits: NodeLimits {
                maxmemory_bytes: part_of(maxmemory_bytes, MEMORY_PARTS, MEMORY_BYTES),
                ..NodeLimits::default()
            },
            hash_seed,
            ..DatasetOptions::default()
        };
        let dataset = Dataset::open(region, Arc::clone(&engine), options.clone())?;
        Ok(Self {
            machine: Machine::new(Arc::new(RwLock::new(dataset))),
            region,
            options,
            engine,
            checkpoint_bytes: part_of(maxmemory_bytes, CHECKPOINT_PARTS, CHECKPOINT_BYTES) as usize,
        })
    }

    /// Makes scripts run with the permissions that their users had.
    pub(crate) fn with_users(
        self,
        settings: &Settings,
        registry: &Registry,
    ) -> storage::Result<Self> {
        let commands = registry.entries().iter().map(|entry| entry.profile);
        let users = CommandDirectory::new(settings.users.clone(), commands);
        Ok(Self {
            machine: self.machine.with_users(users)?,
            ..self
        })
    }

    /// Reopens the data as of the last checkpoint, with no keys in memory.
    pub(crate) fn reopen(self) -> storage::Result<Self> {
        drop(self.machine);
        let dataset = Dataset::open(self.region, Arc::clone(&self.engine), self.options.clone())?;
        Ok(Self {
            machine: Machine::new(Arc::new(RwLock::new(dataset))),
            ..self
        })
    }

    /// The data, under its shared lock.
    pub(crate) fn read(&self) -> RwLockReadGuard<'_, Dataset> {
        self.machine.dataset().read()
    }

    /// The index of the last executed entry.
    pub(crate) fn index(&self) -> LogIndex {
        LogIndex(self.read().apply_state().applied_index)
    }

    /// Executes the next entry. See [`Machine::apply`].
    pub(crate) fn apply(
        &self,
        data: &Bytes,
        answer: bool,
    ) -> storage::Result<Vec<RaftCmdResponse>> {
        let (index, mut dataset) = (self.index().next(), self.machine.change());
        let responses = self
            .machine
            .apply(&mut dataset, index, FIRST_TERM, data, answer)?;
        drop(dataset.take_garbage());
        if dataset.changed_bytes() >= self.checkpoint_bytes {
            drop(dataset);
            self.checkpoint()?;
        }
        Ok(responses)
    }

    /// Executes a shard command as the next entry. Returns whether it took effect.
    pub(crate) fn apply_shard_command(&self, action: Action, now_ms: u64) -> anyhow::Result<bool> {
        let entry = RaftCmdRequest {
            header: Some(RequestHeader {
                now_ms: now_ms.max(self.read().now_ms()),
                ..RequestHeader::default()
            }),
            requests: vec![shard_request(self.region, action, 0)],
            ..RaftCmdRequest::default()
        };
        let response = self.apply(&entry.encode_to_vec().into(), true)?.pop();
        Ok(ShardCommandResult::decode(response.unwrap_or_default().replies)?.took_effect)
    }

    /// Brings all changes to the engine.
    pub(crate) fn checkpoint(&self) -> storage::Result<()> {
        let mut dataset = self.machine.change();
        if let Some(checkpoint) = dataset.freeze() {
            let done = checkpoint.run(self.engine.as_ref())?;
            dataset.checkpoint_done(done);
        }
        while dataset.drop_cold(DROP_BUDGET) == DROP_BUDGET {}
        Ok(())
    }
}
