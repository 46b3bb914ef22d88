//! The world's side of the server's follower reads.

use std::rc::Rc;
use std::time::Duration;

use node::region::follower_reads::{self, Follower};
use raft::Storage as _;
use raftstore::{Barrier, Error, Result};
use storage::ids::{LogIndex, RegionId, Term};
use storage::proto::command::Voucher;
use storage::proto::remote::ReadIndex;
use tokio::sync::oneshot;

use super::sabotage::Sabotage;
use super::slow_path::SimReplica;
use super::store::Store;

impl Follower for SimReplica {
    /// Longer than in the server, so that more can happen meanwhile.
    const LONGEST_WAIT: Duration = Duration::from_millis(50);

    fn now_ns(&self) -> u64 {
        self.store.now().monotonic_ns
    }

    async fn join_round(&self) -> Option<ReadIndex> {
        let (follower, (end, ended)) = (self.clone(), oneshot::channel());
        self.store.spawn(async move |_| {
            follower_reads::run_round(&follower, |at| end.send(at).unwrap_or_default()).await
        });
        ended.await.ok()?.filter(|_| self.exists())
    }

    async fn ask_for_read_index(&self) -> Option<ReadIndex> {
        let (store, region) = (&self.store, self.region);
        let leader_now = || store.inspect(region, |it| it.peer().leader_store())?;
        let leader = leader_now().filter(|it| *it != store.id)?;
        let voucher = store.inspect(region, |it| it.router.lease().voucher(store.id))?;
        let ask = async move |leader: Rc<Store>| leader.read_index(region, voucher).await;
        tokio::select! {
            biased;
            answer = store.call(leader, ask) => answer.ok()?,
            () = store.until(|| leader_now() != Some(leader)) => None,
        }
    }

    async fn executed(&self, index: LogIndex, term: Term) -> Result<()> {
        let (store, (done, executed)) = (&self.store, oneshot::channel());
        if store.breaks(Sabotage::ReadBeforeReadIndex) {
            return Ok(());
        }
        store.with_replica(self.region, |it| {
            let own = it.peer().storage().term(index.get()).ok();
            let own = own.filter(|_| store.breaks(Sabotage::CommitInAnyTerm));
            let done = Box::new(|result| drop(done.send(result)));
            (it.router).await_committed(index, own.map_or(term, Term), done);
        });
        executed.await.unwrap_or(Err(Error::RegionNotFound))
    }
}

impl Store {
    /// The leader's answer to a follower that is about to read.
    async fn read_index(&self, region: RegionId, voucher: Voucher) -> Option<ReadIndex> {
        self.leads(region).then_some(())?;
        let now_ns = self.now().monotonic_ns;
        let is_proven = self.has_lease(region)
            || self.inspect(region, |it| {
                it.router.lease().is_vouched_at(voucher, now_ns)
            })?
            || self.breaks(Sabotage::ReadIndexWithoutLease);
        if !is_proven {
            self.pass(Barrier::Visible, region).await.ok()?;
        }
        let machine = self.machine(region)?;
        let ((index, term), now_ms) = (machine.last_begun(), machine.dataset().read().now_ms());
        Some(ReadIndex {
            index: index.get(),
            term: term.get(),
            now_ms,
            ahead_ms: 0,
        })
    }
}
