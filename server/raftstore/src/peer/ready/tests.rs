//! Three Regions of a single node over one raft engine.

use std::sync::Arc;

use keyspace::dataset::RECORD_FORMAT;
use prost::Message as _;
use raft::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2, Message, MessageType};
use storage::engine::memory::MemoryEngine;
use storage::engine::{Durability, Engines, Reader};
use storage::ids::{PeerId, RegionId};
use storage::peer_storage::life::{self, Life};
use storage::peer_storage::marks::Boot;
use storage::peer_storage::{PeerStorage, PeerStorageOptions};
use storage::proto::command::{
    CommitStep, EvictedKey, ExpiredKey, Hold, RaftCmdRequest, Request, commit_step::Step,
};
use storage::proto::shard::{BatchPart, ChangeSet, ShardCommand, SlotRange, shard_command::Action};
use storage::proto::store as pb;
use storage::shard::commit::step_of;
use storage::shard::slot_of;
use storage::{keys, level};

use super::*;
use crate::log_writer::LogWriter;
use crate::peer::propose::Upkeep;
use crate::{PeerConfig, Proposal};

/// Counts the committed entries.
struct Committed(usize);

impl Outbox for Committed {
    fn send(&mut self, _: RaftMessage) {}
    fn send_snapshot(&mut self, _: RaftMessage, _: SnapshotSource) {}
    fn stop_snapshot(&mut self, _: StoreId) {}
    fn apply(&mut self, task: ApplyTask) {
        self.0 += task.entries.len();
    }
    fn install(&mut self, _: InstallStep) {
        panic!("a single voter gets no snapshot");
    }

    fn start(&mut self, _: DiskTask) {
        panic!("a single voter reads nothing for others");
    }
}

struct Node {
    raft: Arc<MemoryEngine>,
    peers: [Peer; 3],
    writer: LogWriter,
    now: Now,
}

impl Node {
    fn new(durability: Durability) -> Self {
        let (raft, dir, now) = (
            MemoryEngine::new(),
            tempfile::tempdir().expect("a directory"),
            Now::read(),
        );
        let peers = [2, 3, 4].map(|id| {
            let engines = Engines {
                kv: MemoryEngine::new(),
                raft: raft.clone(),
            };
            let peers = vec![pb::Peer {
                replica_id: 0,
                id: 1,
                store_id: 1,
            }];
            life::make(
                &engines,
                &pb::Region {
                    id,
                    peers,
                    ..pb::Region::default()
                },
                0,
            )
            .expect("made");
            let options = PeerStorageOptions {
                durability,
                log_cache_bytes: 0,
                snapshot_dir: dir.path().to_owned(),
                boot: Boot::new(7),
                record_format: RECORD_FORMAT,
            };
            let config = PeerConfig {
                replica_id: 0,
                region: RegionId(id),
                peer: PeerId(1),
                store: StoreId(1),
                tick_ms: 10,
                heartbeat_ticks: 5,
                heartbeat_min_ticks: 1,
                loyalty_ticks: 20,
                election_ticks: 50,
                seed: id,
                log_retention_bytes: 0,
                priority: Default::default(),
                limits: Default::default(),
                // Nothing executes the entries, so the level never rises.
                executes: level::FIRST,
                upgrade_hold: Default::default(),
                identity: Default::default(),
                memory_only: false,
                read_leases: Default::default(),
            };
            let storage = PeerStorage::open(engines, config.region, options).expect("opened");
            let mut peer = Peer::new(config, storage, Arc::default(), now).expect("a Peer");
            peer.campaign_if_alone(now);
            peer
        });
        let mut node = Self {
            raft,
            peers,
            writer: LogWriter::default(),
            now,
        };
        node.round([]);
        node
    }

    /// Gives the first Regions a request each, a second later. Returns the entries that each Region has committed, and the syncs.
    fn round<const N: usize>(&mut self, actions: [Option<Action>; N]) -> ([usize; 3], u64) {
        self.now.monotonic_ns += 1_000_000_000;
        for (peer, action) in self.peers.iter_mut().zip(actions) {
            let request = Request {
                shard_command: Some(Box::new(ShardCommand {
                    action,
                    revision: 0,
                })),
                ..Request::default()
            };
            peer.propose_raft_command(vec![Proposal::new(None, request, Box::new(drop))], self.now);
        }
        let (before, mut outs) = (self.raft.counts().syncs, [0; 3].map(Committed));
        let now = self.now;
        loop {
            for (peer, out) in self.peers.iter_mut().zip(&mut outs) {
                while peer.handle_raft_ready(now, out).expect("staged") {}
            }
            let Some(commit) = self.writer.begin(&mut self.peers, now.monotonic_ns) else {
                break;
            };
            let result = commit.run(&*self.raft);
            let outcome = self.writer.finish(commit, result, now.monotonic_ns);
            let outcome = outcome.expect("the disk works");
            for (peer, out) in self.peers.iter_mut().zip(&mut outs) {
                peer.on_persisted(outcome, now, out);
            }
        }
        (outs.map(|out| out.0), self.raft.counts().syncs - before)
    }
}

#[test]
fn regions_share_one_sync() {
    assert_eq!(
        Node::new(Durability::Synced).round([None, None, None]),
        ([1, 1, 1], 1)
    );
}

#[test]
fn an_entry_that_another_region_acts_on_is_synced_in_every_mode() {
    let mut node = Node::new(Durability::Buffered);
    assert_eq!(node.round([None, None, None]), ([1, 1, 1], 0));
    assert_eq!(
        node.round([None, Some(Action::Commit(1)), None]),
        ([1, 1, 1], 1)
    );
}

#[test]
fn all_regions_of_a_refused_write_wait_for_room() {
    let mut node = Node::new(Durability::Synced);
    node.raft.set_full(true);
    assert_eq!(node.round([None, None]).0, [0, 0, 0]);
    assert_eq!(node.round([]).0, [0, 0, 0]);
    node.raft.set_full(false);
    assert_eq!(node.round([]).0, [1, 1, 0]);
    assert_eq!(node.round([None, None, None]), ([1, 1, 1], 1));
}

#[test]
fn a_background_sync_does_not_cover_a_refused_write() {
    let mut node = Node::new(Durability::Buffered);
    let written = node.peers[0].stored_last();
    node.raft.set_full(true);
    node.round([None]);
    node.peers[0].sync_begins();
    node.peers[0].sync_ended();
    node.raft.set_full(false);
    assert_eq!(node.round([]), ([1, 0, 0], 0));
    assert_eq!(node.peers[0].synced.own(), written);
}

#[test]
fn backups_that_fall_behind_keep_at_most_half_of_the_disk_for_all_regions() {
    let (mut node, logs) = (Node::new(Durability::Synced), storage::sum::Sum::default());
    for peer in &mut node.peers {
        peer.raft.storage_mut().share_limits(logs.share());
        peer.log_pin = Some(crate::LogPin::default());
    }
    node.round([None, None, None]);
    let bytes = node.peers[0].storage().log_bytes();
    // Half of the space is enough for two of the three logs.
    let kept = [0, 1, 2].map(|nth| {
        let peer = &mut node.peers[nth];
        peer.disks.headroom_bytes = Some((4 - nth as u64) * bytes);
        let last = peer.stored_last();
        peer.on_checkpoint(last).expect("compacted");
        peer.storage().log_bytes() > 0
    });
    assert_eq!(kept, [true, true, false]);
}

#[test]
fn an_ended_region_leaves_only_its_record() {
    let Node { raft, .. } = Node::new(Durability::Synced);
    life::end(&*raft, RegionId(3), 0).expect("ended");
    life::delete_log(&*raft, RegionId(3)).expect("deleted");
    let raft = raft.power_cut(None);
    let lives: Vec<_> = life::read(&*raft)
        .expect("read")
        .into_values()
        .map(|it| it.life)
        .collect();
    assert_eq!(lives, [Life::Made, Life::Ended, Life::Made]);
    let count = |id| {
        raft.scan(
            &keys::raft_state(RegionId(id)),
            &keys::raft_state(RegionId(id + 1)),
        )
        .count()
    };
    assert_eq!([2, 3, 4].map(count), [2, 0, 2]);
}

/// A node that gets a Region again has a new replica id. Messages for the former Peer must not reach the new one.
#[test]
fn a_message_for_a_former_replica_is_ignored() {
    let mut node = Node::new(Durability::Synced);
    let peer = &mut node.peers[0];
    peer.config.replica_id = 2;
    let is_of_other_replica = [1, 2, 0].map(|replica_id| {
        let mut message = peer.envelope(1);
        message.to_peer.as_mut().expect("a receiver").replica_id = replica_id;
        peer.is_of_other_replica(&message)
    });
    assert_eq!(is_of_other_replica, [true, false, false]);
}

/// The leader notifies the others of the commit and steps down, both in one Ready.
#[test]
fn a_leader_survives_its_own_removal() {
    let mut node = Node::new(Durability::Synced);
    for (change_type, node_id) in [
        (ConfChangeType::AddNode, 2),
        (ConfChangeType::RemoveNode, 1),
    ] {
        let change = ConfChangeSingle {
            change_type,
            node_id,
            ..Default::default()
        };
        let change = ConfChangeV2 {
            changes: vec![change].into(),
            ..Default::default()
        };
        node.peers[0]
            .raft
            .propose_conf_change(Vec::new(), change)
            .expect("proposed");
        node.round([]);
        let applied = node.peers[0].raft.raft_log.committed;
        node.peers[0].raft.advance_apply_to(applied);
    }
    let raft = &mut node.peers[0].raft;
    let mut acknowledgement = Message {
        from: 2,
        to: 1,
        term: raft.term,
        index: raft.raft_log.last_index(),
        ..Default::default()
    };
    acknowledgement.set_msg_type(MessageType::MsgAppendResponse);
    raft.step(acknowledgement).expect("taken");
    assert_eq!(node.round([]).0, [1, 0, 0]);
    assert!(!node.peers[0].is_leader());
}

/// A single voter never shows as a follower when it renews its term.
#[test]
fn a_renewed_term_inherits_neither_the_lease_nor_the_transfer() {
    let mut node = Node::new(Durability::Synced);
    let (peer, now) = (&mut node.peers[0], node.now);
    peer.applied = peer.stored_last();
    peer.begin_transfer(2, now);
    peer.publish_lease(now);
    assert!(peer.lease.has_leader_duties() && !peer.lease.is_valid());

    peer.raft.renew_term().expect("a single voter wins");
    peer.observe(now);
    assert!(peer.is_leader() && !peer.is_leader_and_applied());
    assert!(!peer.lease.has_leader_duties());

    peer.applied = peer.applied.next();
    peer.publish_lease(now);
    assert!(peer.lease.is_valid());
}

impl Node {
    fn propose(&mut self, request: Request) {
        let proposal = Proposal::new(None, request, Box::new(drop));
        self.peers[0].propose_raft_command(vec![proposal], self.now);
    }

    /// Proposes a step for the slot of the key `held`.
    fn step(&mut self, step: Step) {
        self.propose(Request {
            slots: vec![SlotRange::of(slot_of(b"held"))],
            commit_step: Some(Box::new(CommitStep { step: Some(step) })),
            ..Request::default()
        });
    }

    fn evict(&mut self) {
        let victim = |key: &'static str| EvictedKey {
            key: key.into(),
            ..EvictedKey::default()
        };
        self.propose(Request {
            evicted: ["held", "free"].map(victim).into(),
            ..Request::default()
        });
    }

    /// Saves the first Region's new entries. Returns how many steps, evicted keys and expired keys each has.
    fn new_entries(&mut self) -> Vec<[usize; 3]> {
        let counts = |entry: &Entry| {
            let data = RaftCmdRequest::decode(&entry.data[..]).expect("an entry");
            let sum = |of: fn(&Request) -> usize| data.requests.iter().map(of).sum::<usize>();
            let found = data.delete_expired.as_ref().map_or(0, |it| it.keys.len());
            [
                sum(|it| step_of(it).is_some().into()),
                sum(|it| it.evicted.len()),
                sum(|it| it.expired.len()) + found,
            ]
        };
        let entries = self.peers[0].raft.raft_log.unstable_entries();
        let counts = entries.iter().map(counts).collect();
        self.round([]);
        counts
    }
}

#[test]
fn removals_of_held_keys_come_between_two_batches_and_do_not_wait_for_a_long_one() {
    let mut node = Node::new(Durability::Synced);
    let hold = |batch| {
        Step::Hold(Hold {
            batch,
            ..Hold::default()
        })
    };
    node.step(hold(1));
    node.step(hold(2));
    node.evict();
    let expired = |key: &'static str| ExpiredKey {
        key: key.into(),
        ..ExpiredKey::default()
    };
    node.peers[0].propose_work(
        Upkeep::DeleteExpired(["held", "free"].map(expired).into()),
        node.now,
    );
    assert_eq!(node.new_entries(), [[1, 0, 0], [0, 0, 1]]);

    node.step(Step::Release(ChangeSet {
        part: Some(BatchPart {
            batch: 1,
            region: 0,
        }),
        ..ChangeSet::default()
    }));
    assert_eq!(node.new_entries(), [[1, 0, 0], [1, 2, 1]]);

    node.evict();
    assert!(node.new_entries().is_empty());
    node.peers[0].tick_parked(node.now);
    assert_eq!(node.new_entries(), [[0, 1, 0]]);
}
