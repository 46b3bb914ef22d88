//! The leader's end of forwarding: runs a request from another node's connection, or names the leader.
//!
//! Nothing here blocks, because heartbeats wait for this thread. A request is never forwarded a second time.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use raftstore::Proposal;
use raftstore::clock::monotonic_ns;
use resp::Writer;
use state_machine::framing;
use storage::ids::RegionId;
use storage::level::Level;
use storage::proto::command::{RaftCmdResponse, Request};
use transport::{ForwardError, ForwardReply, LinkRoom};

use super::Regions;
use super::wait::still_waiting;
use crate::region::batch::{BatchProperties, CommandBatch};
use crate::region::failure::{Failure, Refusal, to_forward_error};
use crate::region::{Region, WaitTimes, header_of};

impl Regions {
    /// Proposes a request without data commands.
    pub fn serve_admin(&self, request: Request, reply: ForwardReply) {
        match self.named_by(&request) {
            Some(region) => submit(&region, CommandBatch::admin(request), monotonic_ns(), reply),
            None => reply(Err(ForwardError::NotLeader { leader: None })),
        }
    }

    /// Runs data commands. `reply` is called when that is done, or at once with a refusal. Reads wait for `room`.
    pub fn serve(&self, mut request: Request, room: LinkRoom, reply: ForwardReply) {
        let Some(region) = &self.named_by(&request) else {
            let root = self.root.shard();
            if root.map().is_placed() && !root.map().has_ended(RegionId(request.region)) {
                return reply(Err(ForwardError::NotLeader { leader: None }));
            }
            // If the Region has ended, the Root knows where its slots are.
            return reply(Ok(refusal(&self.root, &request)));
        };
        // If a later check refuses the slots, the other node retries, and then gets the refusal here.
        if !region.accepts(&request) && region.leads() {
            return reply(Ok(refusal(region, &request)));
        }
        let users_version = request.checks_users.then_some(request.users_version);
        if !region.check_users(&mut request) {
            return reply(Err(Failure::unconfirmed_users().into()));
        }
        let (arrived_ns, db) = (monotonic_ns(), request.db);
        let properties = match BatchProperties::of(&request) {
            Ok(properties) => properties,
            Err(reason) if Level(request.needs_level) <= region.level() => {
                return reply(Err(ForwardError::Refused { reason }));
            }
            Err(_) => BatchProperties::ADMIN,
        };
        if let Some(replies) = self.refuse_if_busy(&request) {
            return reply(Ok(response(replies, db)));
        }
        let mut batch = CommandBatch {
            request,
            properties,
        };
        if batch.request.crosses_regions {
            return self.coordinator.submit(
                batch,
                Box::new(move |answer| {
                    reply(
                        answer
                            .map(|it| timed_from(arrived_ns, it))
                            .map_err(ForwardError::from),
                    )
                }),
            );
        }
        if let Some(waiting) = batch.request.waiting {
            let (region, wait) = (Arc::clone(region), WaitTimes::of_message(&waiting));
            let served = async move { reply(serve_wait(&region, &batch, wait).await) };
            self.store.background.spawn(served);
            return;
        }
        // A request above the current level takes the write path, which refuses it.
        batch.properties.writes |= Level(batch.request.needs_level) > region.level();
        // A tracking client's script needs an entry: the client's node learns from it which keys the script has read.
        let may_only_read =
            !batch.reads_only() && batch.is_one_script() && !batch.request.tracks_reads;
        if let Some(refusal) = Refusal::of_lack(region.lack())
            && is_refused(&batch, &refusal)
        {
            reply(Err(refusal.into()));
        } else if may_only_read && region.has_leader_duties() {
            let (region, store) = (Arc::clone(region), Arc::clone(&self.store));
            self.store.background.spawn(async move {
                match region.try_as_read(&batch, Some(&room)).await {
                    Ok(None) => submit(&region, batch, arrived_ns, reply),
                    // No entry has proven that the check was made by the leader. The barrier of the read has.
                    Ok(Some(_))
                        if users_version.is_some_and(|it| !store.has_users_without_pause(it)) =>
                    {
                        reply(Err(Failure::unconfirmed_users().into()))
                    }
                    Ok(Some(replies)) => reply(Ok(response(replies, db))),
                    Err(error) => reply(Err(to_forward_error(error))),
                }
            });
        } else if !batch.reads_only() {
            submit(region, batch, arrived_ns, reply);
        } else if !region.leads() {
            reply(Err(ForwardError::NotLeader {
                leader: region.leader(),
            }));
        } else if room.is_free()
            && let Some(replies) = region.read_at_once(&batch)
        {
            reply(Ok(response_to_reads(region, &batch.request, replies)));
        } else {
            let region = Arc::clone(region);
            self.store.background.spawn(async move {
                let replies = region
                    .read(&batch, Some(&room))
                    .await
                    .map_err(to_forward_error);
                reply(replies.map(|replies| response_to_reads(&region, &batch.request, replies)));
            });
        }
    }

    /// While a script runs for long: an error for each reply that a request would have.
    fn refuse_if_busy(&self, request: &Request) -> Option<Bytes> {
        let error = self.check_busy().err()?;
        let replies = match &request.transaction {
            // WATCH reads beside the script; EXEC is refused.
            Some(transaction) if transaction.begins => return None,
            Some(transaction) => 1 + transaction.next.len(),
            None => framing::iter(&request.commands).count(),
        };
        let mut refused = BytesMut::new();
        let mut out = Writer::new(&mut refused, state_machine::protocol(request.protocol));
        (0..replies).for_each(|_| out.error(&error.to_string()));
        Some(refused.freeze())
    }
}

/// Whether the refusal applies to the batch. The sender then sends the commands, or transactions, one by one. Scripts in a
/// pipeline need that too, because an earlier command may free memory.
fn is_refused(batch: &CommandBatch, refusal: &Refusal) -> bool {
    let is_full = !matches!(refusal, Refusal::DiskFull);
    batch.properties.needs_memory
        || (is_full && batch.has_several() && batch.properties.runs_script)
}

/// Counts the time of a write from its arrival, because this clock means nothing to the other node.
#[inline]
fn timed_from(arrived_ns: u64, mut response: RaftCmdResponse) -> RaftCmdResponse {
    if let Some(times) = &mut response.times {
        times.proposed_ns = times.proposed_ns.saturating_sub(arrived_ns);
    }
    response
}

fn submit(region: &Arc<Region>, batch: CommandBatch, arrived_ns: u64, reply: ForwardReply) {
    let callback = Box::new(move |result: raftstore::Result<RaftCmdResponse>| {
        reply(
            result
                .map(|it| timed_from(arrived_ns, it))
                .map_err(to_forward_error),
        );
    });
    let mut request = batch.request;
    let header = header_of(&mut request);
    region.submit(batch.properties, Proposal::new(header, request, callback));
}

async fn serve_wait(
    region: &Arc<Region>,
    batch: &CommandBatch,
    wait: WaitTimes,
) -> Result<RaftCmdResponse, ForwardError> {
    let bound = Box::new(batch.request.clone());
    let served = region
        .wait(batch, bound, wait, std::future::pending())
        .await?;
    Ok(served.unwrap_or_else(still_waiting))
}

/// Names the newest entry for reads in a transaction. The other node checks its next reads from there: see [`super::order`].
fn response_to_reads(region: &Region, request: &Request, replies: Bytes) -> RaftCmdResponse {
    let mut response = region.response_to_reads(request, replies);
    if request.transaction.as_ref().is_some_and(|it| !it.begins) {
        response.index = region.events().begun().get();
    }
    response
}

fn refusal(region: &Region, request: &Request) -> RaftCmdResponse {
    RaftCmdResponse {
        elsewhere: Some(region.shard().refusal(request)),
        ..RaftCmdResponse::default()
    }
}

fn response(replies: Bytes, db: u32) -> RaftCmdResponse {
    RaftCmdResponse {
        replies,
        db,
        ..RaftCmdResponse::default()
    }
}
