//! The identity of the data directory: created at the first start, checked at every later start.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context;
use base::config::{Secret, Settings};
use base::process::folders;
use keyspace::dataset::RECORD_FORMAT;
use os::logging::list;
use os::tls::Tls;
use raftstore::boot;
use sha2::{Digest, Sha256};
use storage::engine::lsm::{LsmEngine, LsmOptions};
use storage::engine::{Durability, Engines};
use storage::ids::{FIRST_REGION, RegionId, SLOT_COUNT, StoreId};
use storage::peer_storage::bootstrap::{has_taken_part, restored};
use storage::peer_storage::life::{self, Life};
use storage::peer_storage::vacant;
use storage::peer_storage::{self, PeerStorage, PeerStorageOptions};
use storage::proto::store::{Peer, Region, RegionEpoch, StoreIdent};

use super::directory;
use super::join::{self, Joined};

/// The identity of this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster's id.
    pub cluster_id: [u8; 16],
    /// This node's id.
    pub store: StoreId,
    /// A random number, drawn when the data directory was created; 0 in old directories.
    pub birth: u64,
    /// This node is a single-node cluster with a secret, and has no data. It may be a member of another cluster that has lost its disk.
    pub is_new_and_alone: bool,
    /// The data directory holds nothing, and its node has never taken part in a cluster.
    pub is_vacant: bool,
    /// The data directory holds a restored backup, and its node has never taken part in a cluster.
    pub is_restored: bool,
    /// An earlier process has used the data directory.
    pub is_restarted: bool,
}

/// Reads the identity in the data directory, or makes one at the first start: from the configuration, or by joining a cluster.
///
/// A single node draws its cluster id and hash seed at random. The initial members of a cluster start without having talked to each other,
/// so they all derive both from the secret and the list of peers. Later they ask each other whether they may take part
/// (`raftstore::peer::membership::bootstrap`).
pub fn establish(settings: &Settings, tls: &Tls, engines: &Engines) -> anyhow::Result<Identity> {
    let store = settings.store_id();
    if let Some(ident) = PeerStorage::store_ident(engines)? {
        let is_named = [ident.store_id, ident.line].contains(&settings.node_id);
        if settings.node_id != 0 && !is_named {
            anyhow::bail!(
                "the data directory {} belongs to node {}, and node-id is {store}: give this node its own dir, or set \
                 node-id {}",
                settings.dir.display(),
                ident.store_id,
                ident.store_id
            );
        }
        return known(settings, engines, &ident);
    }
    let is_restored = restored(engines, FIRST_REGION)?.is_some();
    anyhow::ensure!(
        is_restored || folders::listed(&settings.dir)?.is_empty(),
        "the data directory {} has a folder {} of a sharded node, but its folders kv and raft are empty: restore them, or use an empty dir",
        settings.dir.display(),
        folders::REGIONS
    );
    if !settings.join.is_empty() {
        anyhow::ensure!(
            !is_restored,
            "the data directory holds a restored backup: to join a cluster, use an empty dir"
        );
        return joined(settings, tls, engines);
    }
    let (cluster_id, hash_seed) = match settings.cluster_peers.as_slice() {
        [] | [_] if is_restored => (random()?, hash_seed(engines)?),
        [] | [_] => (random()?, random()?),
        _ => bootstrap_identity(settings, engines)?,
    };
    let ident = StoreIdent {
        format: 0,
        cluster_id: cluster_id.to_vec().into(),
        store_id: store.get(),
        birth: birth()?,
        line: 0,
    };
    PeerStorage::bootstrap(engines, &ident, &first_region(settings, &hash_seed))?;
    tracing::info!(
        "initializing a new data directory in {}",
        settings.dir.display()
    );
    Ok(Identity {
        cluster_id,
        store,
        birth: ident.birth,
        is_new_and_alone: settings.has_cluster_secret()
            && settings.cluster_peers.len() <= 1
            && !is_restored,
        is_vacant: true,
        is_restored,
        is_restarted: false,
    })
}

fn known(settings: &Settings, engines: &Engines, ident: &StoreIdent) -> anyhow::Result<Identity> {
    let cluster_id =
        sixteen(&ident.cluster_id).context("the cluster id in the data directory is damaged")?;
    let region = storage::peer_storage::bootstrap::region(engines, FIRST_REGION)?;
    let members: Vec<u64> = region.peers.iter().map(|peer| peer.store_id).collect();
    if !settings.has_cluster_secret() && members != [ident.store_id] {
        anyhow::bail!(
            "the data directory {} belongs to node {} of a cluster, and cluster-secret is not set: without it no other node talks \
             to this one. Set it as on the other nodes",
            settings.dir.display(),
            ident.store_id
        );
    }
    let is_bootstrapping = region.epoch.is_none_or(|epoch| epoch.conf_ver == 1);
    let was_always_alone = is_bootstrapping && members == [ident.store_id];
    let is_vacant = vacant::is_new_initial_member(engines)?
        || was_always_alone && !has_taken_part(engines.raft.as_ref(), FIRST_REGION)?;
    let identity = Identity {
        cluster_id,
        store: StoreId(ident.store_id),
        birth: ident.birth,
        is_new_and_alone: settings.has_cluster_secret()
            && vacant::is_alone_and_empty(engines, FIRST_REGION)?,
        is_vacant,
        is_restored: is_vacant && restored(engines, FIRST_REGION)?.is_some(),
        is_restarted: true,
    };
    if !settings.join.is_empty() {
        tracing::info!(
            "join is ignored: the data directory {} already belongs to node {} of a cluster{}. To join another one, use an empty \
             dir",
            settings.dir.display(),
            ident.store_id,
            match members.as_slice() {
                [] => String::new(),
                members => format!(" with the nodes {}", list(members)),
            }
        );
        return Ok(identity);
    }
    let configured: Vec<u64> = match settings.cluster_peers.as_slice() {
        [] => return Ok(identity),
        // The snapshot with the members has not arrived yet.
        _ if members.is_empty() => return Ok(identity),
        peers => peers.iter().map(|peer| peer.store_id.get()).collect(),
    };
    if !configured.iter().all(|id| members.contains(id)) || configured.len() != members.len() {
        if is_bootstrapping {
            anyhow::bail!(
                "the data directory {} belongs to a cluster of nodes {}, and cluster-peers has nodes {}: correct \
                 cluster-peers, or use another dir",
                settings.dir.display(),
                list(&members),
                list(&configured)
            );
        }
        tracing::warn!(
            "cluster-peers has nodes {}, and the cluster had nodes {} when this node stopped: the cluster's own membership \
             applies, and cluster-peers only supplies addresses",
            list(&configured),
            list(&members)
        );
    }
    Ok(identity)
}

/// The id of the cluster that the nodes of `cluster-peers` bootstrap.
pub(crate) fn bootstrap_cluster_id(
    settings: &Settings,
    engines: &Engines,
) -> anyhow::Result<[u8; 16]> {
    Ok(bootstrap_identity(settings, engines)?.0)
}

/// The id and the hash seed of the cluster that the nodes of `cluster-peers` bootstrap.
fn bootstrap_identity(
    settings: &Settings,
    engines: &Engines,
) -> anyhow::Result<([u8; 16], [u8; 16])> {
    let secrets = settings.cluster_secrets().map_err(anyhow::Error::msg)?;
    let secret = secrets.first().map_or("", Secret::expose);
    // Only initial members with the same data find each other. Members of the lost cluster find none of them.
    if let Some(state) = restored(engines, FIRST_REGION)? {
        let purpose = format!(
            "restored {} {} {}",
            state.applied_index, state.now_ms, state.reply_digest
        );
        return Ok((derive(&purpose, secret, settings), hash_seed(engines)?));
    }
    Ok((
        derive("cluster id", secret, settings),
        derive("hash seed", secret, settings),
    ))
}

/// Moves this node to the cluster that the configuration now names. It is an initial member, and has never taken part in a cluster.
pub(crate) fn bootstrap_again(settings: &Settings, engines: &Engines) -> anyhow::Result<()> {
    let ident = PeerStorage::any_ident(engines)?.context("the data directory is empty")?;
    let store = settings.store_id().get();
    let (cluster_id, hash_seed) = bootstrap_identity(settings, engines)?;
    let ident = StoreIdent {
        cluster_id: cluster_id.to_vec().into(),
        store_id: store,
        // Other nodes may know this directory's birth number under its old node id.
        birth: match ident.store_id == store {
            true => ident.birth,
            false => birth()?,
        },
        ..ident
    };
    vacant::bootstrap_again(engines, &ident, &first_region(settings, &hash_seed))?;
    tracing::info!(
        "cluster-peers, node-id or cluster-secret changed before this node ever took part in a cluster: it is now node {store} of \
         the newly configured cluster"
    );
    Ok(())
}

/// An empty directory becomes that of a new member, which asks the cluster for an id.
fn joined(settings: &Settings, tls: &Tls, engines: &Engines) -> anyhow::Result<Identity> {
    let joined = join::ask(settings, tls)?;
    let (cluster_id, store) = (joined.cluster_id, joined.store);
    Ok(Identity {
        cluster_id,
        store,
        birth: become_member(settings, engines, joined)?,
        is_new_and_alone: false,
        is_vacant: false,
        is_restored: false,
        is_restarted: false,
    })
}

/// The options for changing a log before the node starts.
pub(super) fn offline_options(settings: &Settings) -> PeerStorageOptions {
    PeerStorageOptions {
        // After `accept-data-loss`, the log may end before the checkpoint. The caller syncs its own writes.
        durability: Durability::Buffered,
        log_cache_bytes: 0,
        snapshot_dir: snapshot_dir(&settings.dir),
        boot: boot::present(),
        record_format: RECORD_FORMAT,
    }
}

/// Opens the engines of a Region besides the `root`, before the node starts.
pub(super) fn offline_engines(
    settings: &Settings,
    root: &Engines,
    id: RegionId,
) -> anyhow::Result<Engines> {
    let kv = LsmEngine::open(&directory::of_data(settings, id), LsmOptions::kv())?;
    Ok(Engines {
        kv: Arc::new(kv),
        raft: Arc::clone(&root.raft),
    })
}

/// Makes this node, the survivor of a lost majority, a single-node cluster.
pub(crate) fn recover(settings: &Settings, engines: &Engines) -> anyhow::Result<()> {
    let options = offline_options(settings);
    let ident = PeerStorage::any_ident(engines)?.context("the data directory is empty")?;
    for (id, record) in life::read(engines.raft.as_ref())? {
        if record.life == Life::Made {
            let engines = offline_engines(settings, engines, id)?;
            peer_storage::recover::recover_non_root(
                &engines,
                id,
                options.clone(),
                StoreId(ident.store_id),
            )?;
        }
    }
    // A node that has lost writes may be the only damaged member of a healthy cluster.
    let supersedes = !settings.accept_data_loss;
    peer_storage::recover::recover(engines, FIRST_REGION, options, &random()?, supersedes)?;
    tracing::warn!(
        "this node is a cluster of its own from now on: writes that only the lost nodes had are gone. Empty the directories of \
         the other nodes, and start them with --join"
    );
    Ok(())
}

/// Where snapshots are received.
pub fn snapshot_dir(dir: &Path) -> PathBuf {
    dir.join("snapshots")
}

/// Initializes an empty directory for a new member that already has its id. Returns its birth number.
pub(crate) fn become_member(
    settings: &Settings,
    engines: &Engines,
    joined: Joined,
) -> anyhow::Result<u64> {
    let ident = StoreIdent {
        birth: birth()?,
        line: settings.node_id,
        ..joined.ident()
    };
    let region = Region {
        peers: Vec::new(),
        stores: joined.members,
        epoch: None,
        // A placeholder: the cluster's hash seed comes with the snapshot.
        ..first_region(settings, &[0; 16])
    };
    PeerStorage::bootstrap(engines, &ident, &region)?;
    tracing::info!(
        "joined the cluster as node {}: the leader will send the data",
        joined.store
    );
    Ok(ident.birth)
}

/// The seed of the hash tables whose order commands show. It is equal on all nodes, and changes when a snapshot makes this node a member.
pub fn hash_seed(engines: &Engines) -> storage::Result<[u8; 16]> {
    hash_seed_of(engines, FIRST_REGION)
}

/// Reads the hash seed from the engines of any Region.
pub fn hash_seed_of(engines: &Engines, id: RegionId) -> storage::Result<[u8; 16]> {
    let region = storage::peer_storage::bootstrap::region(engines, id)?;
    sixteen(&region.hash_seed)
        .ok_or_else(|| storage::Error::corrupt("Region", "its hash seed has the wrong length"))
}

fn sixteen(bytes: &[u8]) -> Option<[u8; 16]> {
    bytes.try_into().ok()
}

/// One Region with all slots, in which every node votes.
fn first_region(settings: &Settings, hash_seed: &[u8; 16]) -> Region {
    let stores = match settings.cluster_peers.as_slice() {
        [] => vec![settings.store_id()],
        peers => peers.iter().map(|peer| peer.store_id).collect(),
    };
    Region {
        id: FIRST_REGION.get(),
        start_slot: 0,
        end_slot: SLOT_COUNT.into(),
        epoch: Some(RegionEpoch {
            conf_ver: 1,
            version: 1,
        }),
        peers: stores.into_iter().map(root_peer).collect(),
        hash_seed: hash_seed.to_vec().into(),
        stores: settings.cluster_peers.iter().map(Into::into).collect(),
        ..Region::default()
    }
}

/// A node's Peer in the Root. It has the node's id.
pub(super) fn root_peer(store: StoreId) -> Peer {
    Peer {
        replica_id: 0,
        id: store.get(),
        store_id: store.get(),
    }
}

/// Sixteen bytes that are equal on all nodes of the cluster. Deriving them needs the secret.
fn derive(purpose: &str, secret: &str, settings: &Settings) -> [u8; 16] {
    let mut peers: Vec<String> = settings
        .cluster_peers
        .iter()
        .map(ToString::to_string)
        .collect();
    peers.sort();
    let mut hash = Sha256::new();
    for part in [purpose, secret, &peers.join(",")] {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part);
    }
    let digest = hash.finalize();
    std::array::from_fn(|at| digest[at])
}

fn random<const N: usize>() -> anyhow::Result<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes)
        .map_err(|error| anyhow::anyhow!("cannot get random numbers from the system: {error}"))?;
    Ok(bytes)
}

/// Draws a new node's birth number. 0 is reserved for versions that had none.
fn birth() -> anyhow::Result<u64> {
    Ok(random_u64()?.max(1))
}

/// A random number.
pub fn random_u64() -> anyhow::Result<u64> {
    Ok(u64::from_le_bytes(random()?))
}

/// Forty random hexadecimal digits.
pub fn random_hex() -> anyhow::Result<String> {
    Ok(hex::encode(random::<20>()?))
}

#[cfg(test)]
mod tests {
    use super::{derive, random_hex};
    use base::config::{Settings, peers};

    fn derived(purpose: &str, peers: &str, secret: &str) -> [u8; 16] {
        let cluster_peers = peers::parse(&[peers.to_owned()]).expect("a list");
        let settings = Settings {
            cluster_peers,
            ..Settings::default()
        };
        derive(purpose, secret, &settings)
    }

    #[test]
    fn every_node_derives_the_same_cluster_id() {
        let one = derived("cluster id", "1@a:1,2@b:1", "s");
        assert_eq!(one, derived("cluster id", "2@b:1,1@a:1", "s"));
        assert_ne!(one, derived("hash seed", "1@a:1,2@b:1", "s"));
        assert_ne!(one, derived("cluster id", "1@a:1,2@b:1", "other"));
        assert_ne!(one, derived("cluster id", "1@a:1,2@c:1", "s"));
    }

    #[test]
    fn run_ids_differ() {
        let id = random_hex().expect("randomness");
        assert_eq!(id.len(), 40);
        assert_ne!(id, random_hex().expect("randomness"));
    }
}
