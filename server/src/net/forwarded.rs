//! Hands each request of another Store to the module that answers it.

use std::sync::Arc;

use storage::proto::command::Request;

use crate::health::report;
use crate::machine::{Question, RequestKind};
use crate::services::{Shared, clients, pubsub, settings, users};
use crate::transport::{ForwardError, ForwardReply};

/// Does not block; `reply` is called when the request is done, or at once with a refusal.
pub fn run(shared: &Arc<Shared>, request: Request, reply: ForwardReply) {
    let regions = &shared.regions;
    match RequestKind::of(&request) {
        RequestKind::Commands
        | RequestKind::Transaction(_)
        | RequestKind::Waiting(_)
        | RequestKind::Upload(_) => {
            regions.serve(request, reply);
        }
        RequestKind::Primary(_)
        | RequestKind::Users(_)
        | RequestKind::Settings(_)
        | RequestKind::Pause(_)
        | RequestKind::Membership(_)
        | RequestKind::Shard(_) => {
            regions.serve_step(request, reply);
        }
        RequestKind::Removal => {
            let reason = "keys are removed by the leader alone".to_owned();
            reply(Err(ForwardError::Refused { reason }));
        }
        RequestKind::Question(question) => match question {
            Question::Users(message) => users::arrived(shared, message.clone(), reply),
            Question::Settings => settings::arrived(shared, request, reply),
            Question::Report => report::arrived(shared, &request, reply),
            Question::PubSub => pubsub::arrived(shared, request, reply),
            Question::Clients => clients::arrived(shared, request, reply),
            Question::Uses => match regions.named_by(&request) {
                Some(region) => region.count_uses(request, reply),
                None => reply(Ok(Default::default())),
            },
            Question::Cut => regions.serve_step(request, reply),
            Question::Script => regions.serve_script_question(request, reply),
            Question::GivesUp => match regions.named_by(&request) {
                Some(region) => region.dismiss(*request.origin.unwrap_or_default(), reply),
                None => reply(Ok(Default::default())),
            },
        },
    }
}
