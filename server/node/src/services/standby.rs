//! What this node knows of the standby site: how far it lags, and on a standby node the points to which it can be promoted.
//! `ops::standby` keeps this up to date.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::Context;
use base::process::folders;
use parking_lot::{Mutex, RwLock};
use prost::Message;
use raftstore::CheckpointHold;
use storage::ids::StoreId;
use storage::proto::standby::{Notice, StandbyState};

use super::Shared;

const FILE: &str = "standby";

/// From this lag on, the standby site counts as behind.
pub const MOST_LAG_MS: u64 = 10_000;

/// This node's state about the standby site.
pub struct Standby {
    /// Keeps the checkpoints at or before the newest stored point.
    pub hold: CheckpointHold,
    /// The newest notice, and the Unix time in milliseconds since which this node has known of the present standby site.
    pub notice: Mutex<(Notice, u64)>,
    /// The nodes for which this one never waits: on a primary node, those of the standby site.
    pub distant: RwLock<BTreeSet<StoreId>>,
    dir: PathBuf,
    /// As on disk.
    state: Mutex<StandbyState>,
    /// Held from reading the state to writing it. Readers of `state` do not wait for the disk.
    writing: Mutex<()>,
}

/// How the standby site is doing.
#[derive(Clone, Copy, Debug)]
pub struct StandbyFigures {
    /// The age of the data that a promotion would yield.
    pub lag_ms: u64,
    /// Whether it could be promoted.
    pub status: StandbyStatus,
}

/// Whether the standby site could be promoted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StandbyStatus {
    /// It could.
    Ok,
    /// It has no whole copy.
    Copying,
    /// This node reaches no majority of its nodes.
    Unreachable,
}

impl StandbyStatus {
    /// As INFO prints it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Copying => "copying",
            Self::Unreachable => "unreachable",
        }
    }
}

impl StandbyFigures {
    /// `None` without a standby site.
    pub fn of(shared: &Shared) -> Option<Self> {
        let members = shared.regions.root().members();
        let reached = members
            .at_site(true)
            .filter(|it| shared.store.reaches(it.store));
        let (notice, since_ms) = &*shared.standby.notice.lock();
        let now_ms = shared.store.time.unix_now_ms();
        let known_ms = notice.point.as_ref().map_or(*since_ms, |it| it.unix_ms);
        members.has_standby().then(|| Self {
            lag_ms: if known_ms > 0 {
                now_ms.saturating_sub(known_ms)
            } else {
                0
            },
            status: match notice.is_intact {
                _ if reached.count() <= members.at_site(true).count() / 2 => {
                    StandbyStatus::Unreachable
                }
                true => StandbyStatus::Ok,
                false => StandbyStatus::Copying,
            },
        })
    }

    /// Whether an operator should look at it.
    pub fn needs_attention(self) -> bool {
        self.status != StandbyStatus::Ok || self.lag_ms >= MOST_LAG_MS
    }
}

impl Standby {
    /// Reads the state of this cluster, and sets the hold. Call it before any Peer starts.
    pub fn open(dir: &Path, cluster_id: &[u8]) -> anyhow::Result<Self> {
        let path = dir.join(FILE);
        let bytes = match std::fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            read => read.with_context(|| format!("cannot read {}", path.display()))?,
        };
        let mut state = StandbyState::decode(&bytes[..])
            .with_context(|| format!("{} is damaged: remove it", path.display()))?;
        if state.cluster_id != cluster_id {
            state = StandbyState {
                cluster_id: cluster_id.to_vec().into(),
                ..StandbyState::default()
            };
        }
        let standby = Self {
            hold: CheckpointHold::default(),
            notice: Mutex::default(),
            distant: RwLock::default(),
            dir: dir.to_owned(),
            state: Mutex::default(),
            writing: Mutex::default(),
        };
        standby.put_in_force(state);
        Ok(standby)
    }

    /// The stored state.
    pub fn state(&self) -> StandbyState {
        self.state.lock().clone()
    }

    /// Changes the state. The hold follows only when the change is on disk. This blocks.
    pub fn change(&self, change: impl FnOnce(&mut StandbyState)) -> io::Result<()> {
        let _writing = self.writing.lock();
        let mut state = self.state();
        change(&mut state);
        if state != *self.state.lock() {
            folders::write_durably(&self.dir, FILE, &state.encode_to_vec())?;
            self.put_in_force(state);
        }
        Ok(())
    }

    fn put_in_force(&self, state: StandbyState) {
        self.hold.follow(&state);
        *self.state.lock() = state;
    }

    /// Whether this node never waits for `store`.
    pub fn is_distant(&self, store: StoreId) -> bool {
        self.distant.read().contains(&store)
    }
}
