//! Answers the questions of other nodes about a Region.

use std::sync::Arc;
use std::time::Duration;

use state_machine::Outcome;
use storage::ids::{LogIndex, RegionId, StoreId, Term};
use storage::proto::command::{RaftCmdResponse, Voucher};
use storage::proto::remote::outcome_reply::Is;
use storage::proto::remote::{
    self as pb, LeaderInfo, LeaderQuery, OutcomeQuery, PrimaryInfo, Scripts, SlotBatch,
};
use tokio::time::{Instant, sleep};

use super::leader_info_of;
use crate::region::Region;
use crate::region::failure::{AGAIN, Failure};
use crate::route::{Regions, catalog, coordinator};
use crate::rpc::remote::RegionCall;

/// How long a query for an outcome waits here, and the poll interval. After the timeout the other node asks again.
const OUTCOME_TIMEOUT: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

impl Regions {
    /// The encoded answer to a question of the node `from`. After a failure that node asks again, or another one.
    pub async fn answer(
        &self,
        from: StoreId,
        id: RegionId,
        call: RegionCall,
    ) -> Result<RaftCmdResponse, Failure> {
        use RegionCall as Call;
        let region = || self.get(id).ok_or(AGAIN);
        Ok(match call {
            Call::LeaderQuery(query, method) => {
                method.respond(self.leader_info(&*region()?, query).await?)
            }
            Call::Elected(leader_info, method) => {
                self.remote(id).inspect(|remote| remote.learn(&leader_info));
                self.note_change();
                method.respond(())
            }
            Call::Outcome(outcome, method) => {
                method.respond(find_outcome(&*region()?, outcome).await?)
            }
            Call::RemoteWatch(request, method) => method.respond(
                self.hosted_watches
                    .add_remote_watch(from, &*region()?, request),
            ),
            Call::CheckWatch(watch, method) => {
                method.respond(self.check_remote_watch(from, watch).await)
            }
            Call::EndWatch(watch, method) => {
                self.hosted_watches.end(from, watch);
                method.respond(())
            }
            Call::Scripts(digest, method) => {
                let region = self.current(id).await?;
                let sources = catalog::sources_in(&region, digest[..].try_into().ok());
                method.respond(Scripts { sources })
            }
            Call::Catalog(synced, method) => {
                self.take_catalog(self.current(id).await?, synced).await?;
                method.respond(())
            }
            Call::SlotBatch(batch, method) => {
                let slots = self.fit(self.current(id).await?, batch).await?;
                method.respond(SlotBatch { slots, bytes: 0 })
            }
            Call::Excess(excess, method) => {
                region()?.on_excess(excess);
                method.respond(())
            }
            Call::Fits(limit, method) => method.respond(self.data_fits(limit).await),
            Call::Link(_, method) => method.respond(PrimaryInfo {
                primary: region()?.link(),
            }),
            Call::ReplicaState(_, method) => {
                method.respond(region()?.replica_state().await.ok_or(AGAIN)?)
            }
            Call::HeldQueries(queries, method) => {
                let region = region()?;
                let read = tokio::task::spawn_blocking(move || {
                    coordinator::read_held(&region.memory(), &queries)
                });
                method.respond(read.await.map_err(|_| AGAIN)?)
            }
            Call::ReadIndex(_, method) => {
                self.check_busy().map_err(|_| AGAIN)?;
                method.respond(region()?.confirmed_read_index().await.ok_or(AGAIN)?)
            }
            // `net::forwarded` hands these to others.
            Call::Poll(..) | Call::RemoteSnapshotQuery(_) | Call::NodeQuery(_) => {
                return Err(AGAIN);
            }
        })
    }

    /// The answer to a follower that is about to read. Does not block. `None` without a proof, and during a long script.
    pub fn read_index(&self, id: RegionId, voucher: Voucher) -> Option<pb::ReadIndex> {
        self.check_busy().ok()?;
        self.get(id)?.read_index(voucher)
    }

    /// This node's replica, once it has everything that was acknowledged.
    async fn current(&self, id: RegionId) -> Result<Arc<Region>, Failure> {
        let region = self.replica(id).ok_or(AGAIN)?;
        region.until_current().await?;
        Ok(region)
    }

    async fn leader_info(
        &self,
        region: &Region,
        query: LeaderQuery,
    ) -> Result<LeaderInfo, Failure> {
        if !query.confirms {
            return Ok(leader_info_of(region));
        }
        self.current(region.id()).await?;
        // An entry is answered before it counts as executed.
        let executed = region.events().begun();
        if query.syncs {
            region.want_synced(executed);
        }
        Ok(LeaderInfo {
            executed: executed.get(),
            ..leader_info_of(region)
        })
    }
}

async fn find_outcome(region: &Region, query: OutcomeQuery) -> Result<pb::OutcomeReply, Failure> {
    let (origin, deadline) = (
        query.origin.unwrap_or_default(),
        Instant::now() + OUTCOME_TIMEOUT,
    );
    if query.is_dismissed {
        region.barrier().await?;
    }
    loop {
        // Read this before the kept replies: by then, all entries of the request's term are kept.
        let is_over = query.is_dismissed || region.pending_requests().has_passed(Term(origin.term));
        let kept = region.machine().kept_replies();
        let is =
            kept.outcome(&origin, LogIndex(query.since), is_over)
                .map(|outcome| match outcome {
                    Outcome::Executed(response) => Is::Executed(response),
                    Outcome::Lost => Is::Lost(Default::default()),
                    Outcome::Unknown => Is::Unknown(Default::default()),
                });
        if is.is_some() || Instant::now() >= deadline {
            return Ok(pb::OutcomeReply { is });
        }
        sleep(POLL_INTERVAL).await;
    }
}
