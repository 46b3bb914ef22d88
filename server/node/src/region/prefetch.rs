//! Reads the records of cold keys on other threads, before their commands run: see [`ReadAhead`].
//!
//! A read that waits for the device would stop all clients of its I/O thread. It would also hold the shared lock, so a waiting writer would
//! stop all other readers. After a prefetch, the command finds its records in a cache.

use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use raftstore::{Error, Result};
use state_machine::{DiskRead, KeyReader, PARALLEL_READS, ReadAhead};

use super::replica::Replica;

/// How often a waiting prefetch checks whether the disk hangs.
const HANG_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Reads the records of the keys that `name_keys` names into the caches. Fails if the disk hangs and this node no longer leads: the
/// commands must then go to the leader.
pub(crate) async fn run(
    replica: &impl Replica,
    name_keys: impl Fn(&mut KeyReader<'_>),
) -> Result<()> {
    let mut read_ahead = ReadAhead::default();
    loop {
        let reads = read_ahead.next_round(replica.machine(), &name_keys);
        if reads.is_empty() {
            return Ok(());
        }
        tokio::select! {
            biased;
            () = until_deposed_by_hang(replica) => return Err(Error::NotLeader { leader: None }),
            () = fetch(replica, reads) => {}
        }
    }
}

async fn fetch(replica: &impl Replica, reads: Vec<DiskRead>) {
    // Each read takes its own turn, so a long MGET does not starve other clients.
    let run = |read: DiskRead| async move {
        let _turn = replica.turns().prefetches.acquire().await;
        replica.on_thread(move |_| read.run()).await;
    };
    stream::iter(reads)
        .for_each_concurrent(PARALLEL_READS, run)
        .await;
}

async fn until_deposed_by_hang(replica: &impl Replica) {
    while replica.has_leader_duties() || !replica.has_hung_disk() {
        replica.sleep(HANG_POLL_INTERVAL).await;
    }
}
