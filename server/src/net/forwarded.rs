//! Hands each request of another node to the module that answers it.

use std::sync::Arc;

use node::health::report::{self, Topic};
use node::region::failure::to_forward_error;
use node::rpc::marks::{
    GET_REPORT, GET_SETTINGS, GIVE_UP, REPORT_USES, RUNNING_SCRIPT, SYNC_USERS,
};
use node::rpc::remote::RegionCall;
use node::services::{Shared, clients, feeds, pubsub, remote_snapshots, settings, users};
use state_machine::{QuestionKind, RequestKind};
use storage::ids::{RegionId, StoreId};
use storage::proto::command::Request;
use transport::{ForwardError, ForwardReply, ForwardResult, LinkRoom};

/// Whatever has failed with a question about a Region, the other node looks for the leader and asks again.
const ASK_AGAIN: ForwardError = ForwardError::NotLeader { leader: None };

/// Dispatches a request without blocking. `reply` is called when the request is done, or at once with a refusal.
pub fn run(shared: &Arc<Shared>, request: Request, room: LinkRoom, reply: ForwardReply) {
    let regions = &shared.regions;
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
        | RequestKind::CommitStep(_) => {
            regions.serve_admin(request, reply);
        }
        RequestKind::Removal => {
            let reason = "only the leader may expire or evict keys".to_owned();
            reply(Err(ForwardError::Refused { reason }));
        }
        RequestKind::Question(question) => match question {
            QuestionKind::PubSub => pubsub::arrived(shared, request, reply),
            QuestionKind::Clients => clients::arrived(shared, request, reply),
            QuestionKind::Cut => regions.serve_admin(request, reply),
            QuestionKind::GivesUp => match regions.named_by(&request) {
                Some(region) => region.dismiss(*request.origin.unwrap_or_default(), reply),
                None => reply(Ok(GIVE_UP.respond(()))),
            },
            QuestionKind::Users(message) => {
                let (message, region) = (message.clone(), RegionId(request.region));
                spawn(shared, reply, |shared| async move {
                    let answer = users::answer(&shared, &message, region).await;
                    Ok(SYNC_USERS.respond(answer.map_err(to_forward_error)?))
                });
            }
            QuestionKind::Settings => spawn(shared, reply, |shared| async move {
                Ok(GET_SETTINGS.respond(settings::answer(&shared, &request).await))
            }),
            QuestionKind::Report => spawn(shared, reply, |shared| async move {
                Ok(GET_REPORT.respond(report::own(Topic::of(&request), &shared).await))
            }),
            QuestionKind::Uses => match regions.named_by(&request) {
                Some(region) => spawn(shared, reply, |_| async move {
                    Ok(REPORT_USES.respond(region.count_uses(request).await))
                }),
                None => reply(Ok(Default::default())),
            },
            QuestionKind::Script => spawn(shared, reply, |shared| async move {
                Ok(RUNNING_SCRIPT.respond(shared.regions.serve_script_question(&request)))
            }),
            QuestionKind::Region => about_region(shared, request, reply),
        },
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

fn about_region(shared: &Arc<Shared>, request: Request, reply: ForwardReply) {
    let from = StoreId(request.origin.unwrap_or_default().store_id);
    let region = RegionId(request.region);
    let call = RegionCall::decode(request.commands);
    if let Some(RegionCall::ReadIndex(_, method)) = &call
        && let Some(answer) = shared.regions.read_index(region)
    {
        return reply(Ok(method.respond(answer)));
    }
    match call {
        Some(call) => spawn(shared, reply, |shared| answer(shared, from, region, call)),
        None => {
            let reason = "this node does not support the request: update it".to_owned();
            reply(Err(ForwardError::Refused { reason }));
        }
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
