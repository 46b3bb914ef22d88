//! Answers the questions of other nodes about a placed Region.

use std::sync::Arc;
use std::time::Duration;

use machine::Verdict;
use storage::ids::{LogIndex, RegionId, StoreId, Term};
use storage::proto::command::RaftCmdResponse;
use storage::proto::remote::verdict::Is;
use storage::proto::remote::{self as pb, Batch, Link, Look, Outcome, Scripts, Sight};
use tokio::time::{Instant, sleep};

use super::sight_of;
use crate::region::Region;
use crate::region::outcome::{AGAIN, Failure};
use crate::route::{Regions, catalog};
use crate::rpc::remote::RegionCall;

/// How long a query for an outcome waits here, and the poll interval. After the timeout the other node asks again.
const OUTCOME_PATIENCE: Duration = Duration::from_millis(500);
const LOOK_INTERVAL: Duration = Duration::from_millis(5);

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
            Call::Look(look, method) => method.respond(self.look(&*region()?, look).await?),
            Call::Elected(sight, method) => {
                self.remote(id).inspect(|remote| remote.learn(&sight));
                self.note_change();
                method.respond(())
            }
            Call::Outcome(outcome, method) => method.respond(verdict(&*region()?, outcome).await?),
            Call::Lodge(lodge, method) => {
                method.respond(self.lodgings.lodge(from, &*region()?, lodge))
            }
            Call::CheckWatch(watch, method) => method.respond(self.check_lodged(from, watch).await),
            Call::EndWatch(watch, method) => {
                self.lodgings.end(from, watch);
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
            Call::Batch(batch, method) => {
                let slots = self.fit(self.current(id).await?, batch).await?;
                method.respond(Batch { slots, bytes: 0 })
            }
            Call::Excess(excess, method) => {
                region()?.heed_excess(excess);
                method.respond(())
            }
            Call::Fits(limit, method) => method.respond(self.data_fits(limit).await),
            Call::Link(_, method) => method.respond(Link {
                primary: region()?.link(),
            }),
            Call::Remains(_, method) => method.respond(region()?.remains().await.ok_or(AGAIN)?),
            // `services` answers these.
            Call::Poll(..) | Call::Loan(_) => return Err(AGAIN),
        })
    }

    /// This node's replica, once it has everything that was acknowledged.
    async fn current(&self, id: RegionId) -> Result<Arc<Region>, Failure> {
        let region = self.replica(id).ok_or(AGAIN)?;
        if !region.has_lease() {
            region.barrier().await?;
        }
        Ok(region)
    }

    async fn look(&self, region: &Region, look: Look) -> Result<Sight, Failure> {
        if !look.confirms {
            return Ok(sight_of(region));
        }
        self.current(region.id()).await?;
        // An entry is answered before it counts as executed.
        let executed = region.notices().begun();
        if look.syncs {
            region.want_synced(executed);
        }
        Ok(Sight {
            executed: executed.get(),
            ..sight_of(region)
        })
    }
}

async fn verdict(region: &Region, outcome: Outcome) -> Result<pb::Verdict, Failure> {
    let (origin, deadline) = (
        outcome.origin.unwrap_or_default(),
        Instant::now() + OUTCOME_PATIENCE,
    );
    if outcome.is_dismissed {
        region.barrier().await?;
    }
    loop {
        // Read this before the kept replies: by then, all entries of the request's term are kept.
        let is_over = outcome.is_dismissed || region.outstanding().has_passed(Term(origin.term));
        let kept = region.machine().kept_replies();
        let is =
            kept.verdict(&origin, LogIndex(outcome.since), is_over)
                .map(|verdict| match verdict {
                    Verdict::Executed(response) => Is::Executed(response),
                    Verdict::Lost => Is::Lost(Default::default()),
                    Verdict::Unknown => Is::Unknown(Default::default()),
                });
        if is.is_some() || Instant::now() >= deadline {
            return Ok(pb::Verdict { is });
        }
        sleep(LOOK_INTERVAL).await;
    }
}
