//! Keeps a copy of a cluster from connecting to its original.
//!
//! A node dials each member at its address in `cluster-peers`, and also at the address that the cluster has stored, because the list may be
//! out of date. If all directories were copied to other machines, the stored addresses are those of the original cluster, which would take
//! the copy for a member that has moved. So a node that starts at a new address, with a new address for every other node in its list,
//! never dials the stored addresses again. The same applies if all nodes have really moved.
//!
//! An address is new if it is neither stored nor in the list of the previous start. [`super::record`] keeps that list, and the former
//! addresses.

use std::collections::BTreeSet;
use std::io;

use base::config::Settings;
use base::config::peers::{self, PeerAddress};
use raftstore::{Member, Members};
use storage::ids::StoreId;

use super::record::MemberRecord;

/// What a start has found out about its addresses.
pub struct FormerAddresses {
    /// The stored bus addresses that this node must not dial.
    pub addresses: BTreeSet<String>,
    /// Every address has changed since the previous start, so the data directory may be a copy.
    pub has_moved: bool,
}

/// The bus address that the cluster has stored for a member, if any.
pub fn stored(member: &Member) -> Option<String> {
    (!member.host.is_empty()).then(|| peers::host_port(&member.host, member.bus_port))
}

/// Compares the configured addresses with the known ones. Call it once at each start, before the first dial.
pub fn update(settings: &Settings, own: StoreId, members: &Members) -> io::Result<FormerAddresses> {
    let mut record = MemberRecord::read(&settings.dir)?;
    let listed = settings.cluster_peers.iter().map(PeerAddress::bus_address);
    let listed: BTreeSet<String> = listed.collect();
    let mut known = std::mem::take(&mut record.listed);
    known.extend(members.list.iter().filter_map(stored));
    let has_moved = listed.len() > 1 && !members.list.is_empty() && listed.is_disjoint(&known);
    if has_moved {
        let others = members.list.iter().filter(|member| member.store != own);
        record.former.extend(others.filter_map(stored));
        tracing::warn!(
            "every address in cluster-peers has changed, so this node does not connect to the members' former addresses. If it is a \
             copy of a cluster that still runs, give it another cluster-secret and another backup-url"
        );
    }
    let former = record.former.clone();
    match MemberRecord::update(&settings.dir, |it| {
        (it.listed, it.former) = (listed, former)
    }) {
        // A full disk must not prevent an ordinary start.
        Err(error) if !has_moved => tracing::warn!("{error}"),
        written => written?,
    }
    Ok(FormerAddresses {
        addresses: record.former,
        has_moved,
    })
}
