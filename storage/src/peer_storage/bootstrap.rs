//! Writes the first records of a node, and checks which node a data directory belongs to.

use prost::Message;

use raft::eraftpb::HardState;

use super::marks::Marks;
use super::{PeerStorage, local_state_of, read_optional};
use crate::engine::{Durability, Engine, Engines, WriteBatch};
use crate::error::ADVICE;
use crate::ids::{LogIndex, RegionId, Term};
use crate::proto::raft::ConfState;
use crate::proto::store::{
    BootstrapState, RaftApplyState, RaftLocalState, Region, RegionLocalState, StoreIdent,
};
use crate::{Error, Result, keys};

/// The format of a node's directories. Formats 1 and 2 predate the first release. Format 1 did not order fields by expiry time, and format
/// 2 did not order members by score.
pub const STORE_FORMAT: u32 = 3;

/// The index at which a new cluster's log begins, without an entry: it stands for the initial configuration.
pub const FIRST_INDEX: LogIndex = LogIndex(1);

/// The term of [`FIRST_INDEX`].
pub const FIRST_TERM: Term = Term(1);

impl PeerStorage {
    /// Writes the first records of a node that has one Region, with an empty log. Data that is [`restored`] stays.
    ///
    /// A node of a new cluster gets the Region with its peers, the same on all nodes. Each peer becomes a voter, and the log begins after
    /// [`FIRST_INDEX`]. A node that joins later gets the Region without peers, and all its indexes are 0. No log has an entry at index 1,
    /// so that node first gets a snapshot, which brings the configuration. Safe to repeat after a crash, with any `ident`: a single node
    /// draws a new cluster id at each attempt. On a bootstrapped node it does nothing if `ident` is the same, and fails with
    /// [`Error::Foreign`] otherwise. The birth is not compared, because it is also drawn anew.
    pub fn bootstrap(engines: &Engines, ident: &StoreIdent, region: &Region) -> Result<()> {
        let ident = StoreIdent {
            format: STORE_FORMAT,
            ..ident.clone()
        };
        if Self::store_ident(engines)?.is_some() {
            return Self::check_ident(engines, &ident);
        }
        // A node that has taken part and lost its kv directory looks the same, except for its log.
        if let Some(started) = read_ident(engines.raft.as_ref())?
            && has_taken_part(engines.raft.as_ref(), RegionId(region.id))?
        {
            same_ident(&started, &ident)?;
        }
        let bootstrap = BootstrapState::first(&ident, region);
        Self::write_first(engines, first_states(engines, region)?, &ident, &bootstrap)
    }

    /// Writes a batch to each engine, together with the node's identity and bootstrap state. Overwrites any that exist.
    pub(super) fn write_first(
        engines: &Engines,
        (mut raft, mut kv): (WriteBatch, WriteBatch),
        ident: &StoreIdent,
        bootstrap: &BootstrapState,
    ) -> Result<()> {
        raft.put(keys::store_ident(), ident.encode_to_vec());
        raft.put(keys::bootstrap_state(), bootstrap.encode_to_vec());
        engines.raft.write(raft, Durability::Synced)?;
        // The kv engine comes last: a node is bootstrapped when its ident is there.
        kv.put(keys::store_ident(), ident.encode_to_vec());
        engines.kv.write(kv, Durability::Synced)
    }

    /// The identity with which these engines were bootstrapped; `None` if no bootstrap has finished. Fails with [`Error::Foreign`] if the
    /// two engines do not belong together, and with [`Error::Format`] if a newer version wrote them.
    pub fn store_ident(engines: &Engines) -> Result<Option<StoreIdent>> {
        let Some(ident) = read_ident(engines.kv.as_ref())? else {
            return Ok(None);
        };
        match read_ident(engines.raft.as_ref())? {
            Some(raft) if raft == ident => Ok(Some(ident)),
            Some(raft) => Err(Error::Foreign(format!(
                "the kv directory belongs to node {}, the raft directory to node {} (or to another cluster): they do not belong \
                 together",
                ident.store_id, raft.store_id
            ))),
            None => Err(Error::Foreign(format!(
                "the raft directory of node {} is empty while its kv directory is not: its log is lost. If you have a copy, put it \
                 back. Otherwise, {ADVICE}",
                ident.store_id
            ))),
        }
    }

    /// The identity in the kv engine, not checked against the raft engine. For use when a change of both engines was interrupted.
    pub fn any_ident(engines: &Engines) -> Result<Option<StoreIdent>> {
        read_ident(engines.kv.as_ref())
    }

    /// [`Error::Foreign`] unless these engines were bootstrapped with this cluster and node id.
    pub fn check_ident(engines: &Engines, expected: &StoreIdent) -> Result<()> {
        match Self::store_ident(engines)? {
            Some(found) => same_ident(&found, expected),
            None => Err(Error::Foreign(
                "the data directory is not bootstrapped".to_owned(),
            )),
        }
    }
}

/// The initial state of a new Peer: one batch for the raft engine and one for the kv engine.
pub(super) fn first_states(engines: &Engines, region: &Region) -> Result<(WriteBatch, WriteBatch)> {
    let id = RegionId(region.id);
    let restored = restored(engines, id)?.unwrap_or_default();
    let (index, term) = if region.peers.is_empty() {
        (LogIndex(0), Term(0))
    } else {
        // Records carry the indexes of their entries, so the log continues after them.
        (
            FIRST_INDEX.max(LogIndex(restored.applied_index)),
            FIRST_TERM,
        )
    };
    let hard_state = HardState {
        term: term.get(),
        commit: index.get(),
        ..Default::default()
    };
    let mut raft = WriteBatch::new();
    raft.put(
        keys::raft_state(id),
        local_state_of(&hard_state, (index, term), (index, term), Marks::default()).encode_to_vec(),
    );

    let conf_state = ConfState {
        voters: region.peers.iter().map(|peer| peer.id).collect(),
        ..Default::default()
    };
    let apply_state = RaftApplyState {
        applied_index: index.get(),
        applied_term: term.get(),
        conf_state: Some(conf_state),
        ..restored
    };
    let state = RegionLocalState::normal(region.clone());
    let mut kv = WriteBatch::new();
    kv.put(keys::region_state(id), state.encode_to_vec());
    kv.put(keys::apply_state(id), apply_state.encode_to_vec());
    Ok((raft, kv))
}

/// The identity in one engine, if it has one.
pub fn read_ident(engine: &dyn Engine) -> Result<Option<StoreIdent>> {
    let Some(ident) = read_optional::<StoreIdent>(engine, &keys::store_ident(), "StoreIdent")?
    else {
        return Ok(None);
    };
    if ident.format > STORE_FORMAT {
        return Err(Error::Format {
            what: "the data directory",
            found: ident.format,
            known: STORE_FORMAT,
        });
    }
    if ident.format < STORE_FORMAT {
        return Err(Error::Foreign(format!(
            "the data directory has format {}, from before the first release, and this version reads format {STORE_FORMAT}: \
             save it as an RDB file with the tinykv-server that wrote it, and --import that into an empty directory",
            ident.format
        )));
    }
    Ok(Some(ident))
}

/// Whether the log has more than a bootstrap writes, or the node has voted.
pub fn has_taken_part(raft: &dyn Engine, id: RegionId) -> Result<bool> {
    let state: Option<RaftLocalState> =
        read_optional(raft, &keys::raft_state(id), "RaftLocalState")?;
    let state = state.unwrap_or_default();
    let hard_state = state.hard_state.unwrap_or_default();
    Ok(state.last_index > state.truncated_index
        || hard_state.term > FIRST_TERM.get()
        || hard_state.vote != 0)
}

fn same_ident(found: &StoreIdent, expected: &StoreIdent) -> Result<()> {
    if found.store_id != expected.store_id {
        return Err(Error::Foreign(format!(
            "the data directory belongs to node {}, but this is node {}: use another directory or the right node-id",
            found.store_id, expected.store_id
        )));
    }
    if found.cluster_id != expected.cluster_id {
        return Err(Error::Foreign(format!(
            "the data directory of node {} belongs to another cluster: use another directory",
            found.store_id
        )));
    }
    Ok(())
}

/// The Region as it is persisted; [`Error::Corrupt`] if it is missing.
pub fn region(engines: &Engines, id: RegionId) -> Result<Region> {
    let key = keys::region_state(id);
    let state: Option<RegionLocalState> = read_optional(&*engines.kv, &key, "RegionLocalState")?;
    state
        .and_then(|state| state.region)
        .ok_or_else(|| Error::corrupt("RegionLocalState", format!("Region {id} is missing")))
}

/// The apply state of data that a restore has put into the kv engine, if any. Only for a node that has not taken part in a cluster.
pub fn restored(engines: &Engines, id: RegionId) -> Result<Option<RaftApplyState>> {
    let key = keys::apply_state(id);
    let state: Option<RaftApplyState> = read_optional(&*engines.kv, &key, "RaftApplyState")?;
    Ok(state.filter(|state| state.applied_index > FIRST_INDEX.get()))
}
