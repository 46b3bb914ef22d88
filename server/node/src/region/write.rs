//! Writes on their way into the log of a Region that this node leads.
//!
//! Every client write first passes its [obstacles](super::obstacle), whether it is local, forwarded or blocked. That is its *admission*.
//! Usually it meets none. Only the pops that an entry triggers skip it.

use std::rc::Rc;
use std::sync::Arc;

use os::mailbox::{Mailbox, ReplyReceiver};
use prost::Message;
use raftstore::{Error, Proposal, Result};
use storage::proto::command::commit_step::Step;
use storage::proto::command::{Lack, RaftCmdResponse, Request, RequestHeader};
use storage::shard::commit::step_of;

use super::batch::{BatchProperties, CommandBatch, response_of};
use super::obstacle::{BatchRun, Goal, may_propose};
use super::{Region, ResponseFuture, gather};

thread_local! {
    /// If the responding thread is gone, the proposal's outcome is unknown.
    static ANSWERS: Rc<Mailbox<Result<RaftCmdResponse>>> = Mailbox::open(|| Err(Error::StaleCommand));
}

impl Region {
    /// Executes a write of a client of this thread. It shares an entry with others of the thread.
    pub async fn write(self: &Arc<Self>, batch: &CommandBatch) -> Result<RaftCmdResponse> {
        self.write_with(None, batch.clone()).await
    }

    /// [`Self::write`] for a batch that [asks for a check of its users](Self::check_users). `None` if that fails.
    pub(crate) async fn write_checking_users(
        self: &Arc<Self>,
        mut batch: CommandBatch,
    ) -> Option<Result<RaftCmdResponse>> {
        // Read before the check, so that the check is of this term or the write is rejected.
        let header = Box::new(RequestHeader {
            term: self.leadership().term.get(),
            ..RequestHeader::default()
        });
        match self.check_users(&mut batch.request) {
            true => Some(self.write_with(Some(header), batch).await),
            false => None,
        }
    }

    /// False if a write asks for a check of its users, and an acknowledged change of them or a pause may be newer. The write must be
    /// bound to this term, so that it can only be committed if this node still leads.
    pub(crate) fn check_users(&self, request: &mut Request) -> bool {
        if !std::mem::take(&mut request.checks_users) {
            return true;
        }
        // The queue needs the version of a blocked client, to notice that its permission ends.
        let version = match request.waiting {
            Some(_) => request.users_version,
            None => std::mem::take(&mut request.users_version),
        };
        self.is_settled_leader() && self.store.has_users_without_pause(version)
    }

    async fn write_with(
        self: &Arc<Self>,
        header: Option<Box<RequestHeader>>,
        batch: CommandBatch,
    ) -> Result<RaftCmdResponse> {
        if !may_propose(self, batch.properties, &batch.request) {
            return Box::pin(self.write_admitted(header, &batch)).await;
        }
        self.gather(batch.properties, header, of_client(batch.request))
            .await
    }

    /// Whether a batch writes, this node leads, and the admission has nothing to do.
    #[inline]
    pub fn can_write_at_once(self: &Arc<Self>, batch: &CommandBatch) -> bool {
        !batch.reads_only() && self.leads() && may_propose(self, batch.properties, &batch.request)
    }

    /// [`Self::write`] for a batch that [needs no admission](Self::can_write_at_once). The write starts even before the result is awaited.
    #[inline]
    pub fn write_at_once(
        &self,
        batch: CommandBatch,
    ) -> impl Future<Output = Result<RaftCmdResponse>> + use<> {
        self.gather(batch.properties, None, of_client(batch.request))
    }

    async fn write_admitted(
        self: &Arc<Self>,
        mut header: Option<Box<RequestHeader>>,
        batch: &CommandBatch,
    ) -> Result<RaftCmdResponse> {
        let mut run = BatchRun::new(self, Goal::Propose, batch.properties, &batch.request);
        if let Some(replies) = run.finish().await? {
            return Ok(response_of(replies));
        }
        let (request, _admission) = run.into_request(&mut header);
        self.gather(batch.properties, header, of_client(request))
            .await
    }

    /// Not `async`, so that the request is not copied into the connection's future.
    #[inline]
    fn gather(
        &self,
        properties: BatchProperties,
        header: Option<Box<RequestHeader>>,
        mut request: Request,
    ) -> ReplyReceiver<Result<RaftCmdResponse>> {
        self.annotate(properties, &mut request);
        let (reply_sender, answer) = ANSWERS.with(Mailbox::expect);
        let callback = Box::new(move |outcome| reply_sender.send(outcome));
        gather::propose(
            &self.router,
            Proposal::new(header, request, callback),
            properties.commands,
        );
        answer
    }

    /// Admits and proposes a write from any thread, without waiting. The callback gets the outcome, even if the client has gone.
    pub fn submit(self: &Arc<Self>, properties: BatchProperties, mut proposal: Proposal) {
        if may_propose(self, properties, &proposal.request) {
            self.annotate(properties, &mut proposal.request);
            return self.router.propose(proposal);
        }
        let region = Arc::clone(self);
        self.store.background.spawn(async move {
            let (mut header, callback) = (proposal.header, proposal.callback);
            let mut run = BatchRun::new(&region, Goal::Propose, properties, &proposal.request);
            if let Some(replies) = run.finish().await.transpose() {
                return callback(replies.map(response_of));
            }
            let (mut request, admission) = run.into_request(&mut header);
            region.annotate(properties, &mut request);
            let callback = Box::new(move |result| {
                drop(admission);
                callback(result);
            });
            region
                .router
                .propose(Proposal::new(header, request, callback));
        });
    }

    /// Proposes the server's own request, after earlier proposals and without admission.
    pub fn propose(&self, mut request: Request) -> ResponseFuture<RaftCmdResponse> {
        let header = header_of(&mut request);
        self.annotate(BatchProperties::ADMIN, &mut request);
        ResponseFuture::of(Error::StaleCommand, |callback| {
            self.router
                .propose(Proposal::new(header, request, callback));
        })
    }

    /// Adds to a request what only the leader knows.
    #[inline]
    fn annotate(&self, properties: BatchProperties, request: &mut Request) {
        if request.region != 0 {
            // Other Regions act on the change, in any mode.
            request.changes_definitions = properties.changes_catalog;
        } else if properties.changes_definitions
            || (properties.displaces_indexes && self.machine.has_indexes())
        {
            request.changes_definitions = self.store.config.load().memory_only;
        }
        self.note_lack(properties, request);
    }

    /// Records in the request whether memory or disk is short, for its scripts or its coordinator. Notes the room that a release takes.
    #[inline]
    fn note_lack(&self, properties: BatchProperties, request: &mut Request) {
        if !(properties.runs_script || request.commit_step.is_some())
            || request.lack() == Lack::Replicas
        {
            return;
        }
        if let Some(Step::Release(changes)) = step_of(request) {
            self.machine
                .pressure()
                .note_release(changes.encoded_len() as u64);
        }
        match self.lack() {
            Lack::Nothing => {}
            lack => request.set_lack(lack),
        }
    }
}

#[inline]
fn of_client(mut request: Request) -> Request {
    request.respects_pause.get_or_insert(true);
    request
}

/// Takes the Region, epoch and term that a forwarded request is bound to. If they do not match, the request is refused and sent again. So
/// its origin knows that it is appended in the term that it was sent in, or never.
pub fn header_of(request: &mut Request) -> Option<Box<RequestHeader>> {
    let mut header = request.made_for.take();
    if let Some(origin) = request.origin.as_mut() {
        header.get_or_insert_default().term = std::mem::take(&mut origin.term);
    }
    header
}
