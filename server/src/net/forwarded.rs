//! Hands each request of another node to the module that answers it.

use std::sync::Arc;

use node::health::report::{self};
use node::region::failure::to_forward_error;
use node::rpc::marks;
use node::rpc::remote::{NodeCall, RegionCall};
use node::services::{Shared, clients, feeds, pubsub, remote_snapshots, settings, users};
use state_machine::RequestKind;
use storage::ids::{RegionId, StoreId};
use storage::proto::command::Request;
use storage::proto::remote::NodeQuery;
use transport::{ForwardError, ForwardReply, ForwardResult, LinkRoom};

/// Whatever has failed with a question about a Region, the other node looks for the leader and asks again.
const ASK_AGAIN: ForwardError = ForwardError::NotLeader { leader: None };

/// Dispatches a request without blocking. `reply` is called when the request is done, or at once with a refusal.
pub fn run(shared: &Arc<Shared>, request: Request, room: LinkRoom, reply: ForwardReply) {
    let (regions, (request, reply)) = (&shared.regions, marks::accept(request, reply));
    match RequestKind::of(&request) {
        RequestKind::Commands
        | RequestKind::Transaction(_)
        | RequestKind::Waiting(_)
        | RequestKind::Upload(_) => {
            regions.serve(request, room, reply);
        }
        RequestKind::Primary(_)
        | RequestKind::Users(_)
        | RequestKind::Settings(_)
        | RequestKind::Pause(_)
        | RequestKind::Membership(_)
        | RequestKind::Shard(_)
        | RequestKind::CommitStep(_)
        | RequestKind::Cut => {
            regions.serve_admin(request, reply);
        }
        RequestKind::Removal => {
            let reason = "only the leader may expire or evict keys".to_owned();
            reply(Err(ForwardError::Refused { reason }));
        }
        RequestKind::Call => answer_call(shared, request, reply),
    }
}

/// Answers on the main thread, because an answer may wait or take the Region's lock.
fn spawn<F>(shared: &Arc<Shared>, reply: ForwardReply, answer: impl FnOnce(Arc<Shared>) -> F)
where
    F: Future<Output = ForwardResult> + Send + 'static,
{
    let (background, answer) = (&shared.store.background, answer(Arc::clone(shared)));
    background.spawn(async move { reply(answer.await) });
}

fn answer_call(shared: &Arc<Shared>, request: Request, reply: ForwardReply) {
    let from = StoreId(request.origin.unwrap_or_default().store_id);
    let region = RegionId(request.region);
    let call = RegionCall::decode(request.commands);
    if let Some(RegionCall::ReadIndex(voucher, method)) = &call
        && let Some(answer) = shared.regions.read_index(region, *voucher)
    {
        return reply(Ok(method.respond(answer)));
    }
    match call {
        Some(RegionCall::NodeQuery(NodeQuery { topic: Some(topic) })) => {
            answer_node_call(shared, region, topic.into(), reply);
        }
        Some(call) => spawn(shared, reply, |shared| answer(shared, from, region, call)),
        None => {
            let reason = "this node does not support the request: update it".to_owned();
            reply(Err(ForwardError::Refused { reason }));
        }
    }
}

/// Calls that must keep their order begin on this thread.
fn answer_node_call(shared: &Arc<Shared>, id: RegionId, call: NodeCall, reply: ForwardReply) {
    match call {
        NodeCall::PubSub(batch, method) => pubsub::arrived(shared, id, batch, method, reply),
        NodeCall::ChannelNames(query, method) => spawn(shared, reply, |shared| async move {
            Ok(method.respond(pubsub::own_names(&shared, &query)))
        }),
        NodeCall::Clients(query, method) => {
            let result = clients::arrived(shared, &query);
            spawn(shared, reply, |_| async move {
                Ok(method.respond(result.await?))
            });
        }
        NodeCall::ClientList(query, method) => spawn(shared, reply, |shared| async move {
            Ok(method.respond(clients::own_list(&shared, &query)?))
        }),
        NodeCall::GiveUp(origin, method) => {
            let region = shared.regions.get(id);
            // It runs after the requests that have already arrived, which enter the queue on the same thread.
            spawn(shared, reply, |_| async move {
                if let Some(region) = region {
                    region.dismiss(origin).await?;
                }
                Ok(method.respond(()))
            });
        }
        NodeCall::Users(message, method) => spawn(shared, reply, |shared| async move {
            let answer = users::answer(&shared, &message, id).await;
            Ok(method.respond(answer.map_err(to_forward_error)?))
        }),
        NodeCall::Settings(query, method) => spawn(shared, reply, |shared| async move {
            Ok(method.respond(settings::answer(&shared, query).await))
        }),
        NodeCall::Report(query, method) => spawn(shared, reply, |shared| async move {
            Ok(method.respond(report::own(query.topic(), &shared).await))
        }),
        NodeCall::Standby(query, method) => spawn(shared, reply, |shared| async move {
            let report = ops::standby::answer(&shared, query).await;
            Ok(method.respond(report.map_err(|_| ASK_AGAIN)?))
        }),
        NodeCall::Uses(batch, method) => spawn(shared, reply, |shared| async move {
            let region = shared.regions.get(id).ok_or(ASK_AGAIN)?;
            Ok(method.respond(region.count_uses(batch).await))
        }),
        NodeCall::RunningScript(query, method) => spawn(shared, reply, |shared| async move {
            Ok(method.respond(shared.regions.serve_script_question(&query)))
        }),
    }
}

async fn answer(
    shared: Arc<Shared>,
    from: StoreId,
    region: RegionId,
    call: RegionCall,
) -> ForwardResult {
    let answer = match call {
        RegionCall::Poll(poll, method) => feeds::answer(&shared, region, poll)
            .await
            .map(|news| method.respond(news)),
        RegionCall::RemoteSnapshotQuery(query) => {
            remote_snapshots::answer(&shared, from, region, query).await
        }
        call => shared.regions.answer(from, region, call).await,
    };
    answer.map_err(|_| ASK_AGAIN)
}
