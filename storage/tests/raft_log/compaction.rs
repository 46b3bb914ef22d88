//! Giving up the log behind a checkpoint.

use raft::{Error, Storage, StorageError};
use storage::engine::{Durability, Engine};
use storage::ids::{FIRST_REGION, LogIndex};
use storage::peer_storage::read::is_truncated;

use super::node::{Disk, Node};

fn with_entries(count: u64) -> Node {
    let mut node = Node::start(Disk::bootstrapped(1, 1));
    node.campaign();
    for number in 0..count {
        node.put(&number.to_string(), "value");
    }
    node
}

#[test]
fn entries_before_the_checkpoint_are_discarded() {
    let mut node = with_entries(9);
    node.checkpoint();
    node.put("tail", "value");
    let before = node.store().log_bytes();
    node.store_mut().compact(LogIndex(10)).unwrap();
    node.flush().unwrap();
    assert_eq!(node.store().first_index(), LogIndex(11));
    assert_eq!(node.disk.stored_indexes(), [11]);
    let is_gone = |index| is_truncated(&*node.disk.raft, FIRST_REGION, LogIndex(index)).unwrap();
    assert_eq!([10, 11].map(is_gone), [true, false]);
    assert!(node.store().log_bytes() <= before / 10);
    assert_eq!(
        node.store().term(10).unwrap(),
        1,
        "the term before the first entry is kept"
    );
    assert_eq!(
        node.store().term(9),
        Err(Error::Store(StorageError::Compacted))
    );
    let context = raft::GetEntriesContext::empty(false);
    assert_eq!(
        node.store().entries(10, 12, None, context),
        Err(Error::Store(StorageError::Compacted))
    );
    node.store_mut().compact(LogIndex(4)).unwrap();
    assert_eq!(
        node.store().first_index(),
        LogIndex(11),
        "it never goes back"
    );
}

#[test]
fn an_empty_log_continues_where_it_ended() {
    let mut node = with_entries(3);
    node.checkpoint();
    node.compact();
    assert!(node.log().is_empty());
    let model = node.model.clone();
    let mut node = Node::start(node.power_cut(None));
    assert_eq!(node.store().last_index(), LogIndex(4));
    assert_eq!(node.model, model);
    node.campaign();
    node.put("more", "value");
    assert_eq!(node.log().len(), 2);
}

#[test]
fn the_truncated_index_is_durable_before_an_entry_disappears() {
    let mut node = with_entries(3);
    node.checkpoint();
    node.disk.raft.fail_next_sync();
    let to = node.store().checkpoint_index();
    node.store_mut().compact(to).unwrap();
    assert!(node.flush().is_err());
    assert_eq!(node.disk.stored_indexes(), [1, 2, 3, 4]);
    assert_eq!(Node::start(node.power_cut(None)).log().len(), 4);
}

#[test]
#[should_panic(expected = "cannot be compacted to 4, the checkpoint is at 2")]
fn the_log_is_never_compacted_beyond_the_checkpoint() {
    let mut node = with_entries(1);
    node.checkpoint();
    node.put("1", "value");
    node.put("2", "value");
    drop(node.store_mut().compact(LogIndex(4)));
}

/// Compacts the log while a Ready waits for disk space, which the small write of the compaction has found. Then restarts the node.
fn compact_before_retry(mut node: Node) -> Node {
    let mut ready = node.raw.ready();
    node.disk.raft.set_full(true);
    assert!(matches!(node.save(&mut ready), Err(storage::Error::Full)));
    node.disk.raft.set_full(false);
    let to = node.store().checkpoint_index();
    node.store_mut().compact(to).unwrap();
    node.disk.raft.refuse_next_write();
    assert!(matches!(node.flush(), Err(storage::Error::Full)));
    Node::start(node.power_cut(None))
}

#[test]
fn compaction_does_not_persist_the_index_of_a_refused_entry() {
    let mut node = with_entries(3);
    node.checkpoint();
    node.propose("refused", "value");
    let node = compact_before_retry(node);
    assert_eq!(node.store().truncated_index(), LogIndex(4));
    assert_eq!(node.store().last_index(), LogIndex(4));
}

/// The entries that complete the log may not be written yet.
#[test]
fn compaction_does_not_persist_that_the_log_is_complete_again() {
    let mut node = with_entries(3);
    let term = node.store_mut().last_term();
    node.store_mut().note_damage(term);
    node.put("marked", "value");
    node.checkpoint();
    node.propose("refused", "value");
    node.store_mut().close_gap();
    assert!(
        compact_before_retry(node)
            .store()
            .forgotten_term()
            .is_some()
    );
}

#[test]
fn an_unsynced_log_drops_entries_only_after_a_sync_that_has_covered_their_compaction() {
    let mut disk = Disk::bootstrapped(1, 1);
    disk.durability = Durability::Buffered;
    let mut node = Node::start(disk);
    node.campaign();
    node.put("key", "value");
    node.checkpoint();
    let (stored, syncs) = (node.disk.stored_indexes(), node.disk.raft.counts().syncs);
    node.store_mut().compact(LogIndex(2)).unwrap();
    // This sync begins too early.
    node.store_mut().sync_begins();
    node.flush().unwrap();
    node.store_mut().sync_ended();
    node.store_mut().spill();
    node.flush().unwrap();
    assert_eq!(
        (node.disk.stored_indexes(), node.disk.raft.counts().syncs),
        (stored, syncs)
    );
    assert!(node.store().needs_sync());
    node.store_mut().sync_begins();
    node.disk.raft.sync().unwrap();
    node.store_mut().sync_ended();
    node.flush().unwrap();
    assert!(node.disk.stored_indexes().is_empty() && !node.store().needs_sync());
}
