//! Writes on their way into the log of a Region that this node leads.
//!
//! Every client write passes one *admission*, whether it is local, forwarded or blocked. Admission does slow work ahead, without the lock,
//! so that the entry delays no other client. Usually there is nothing to do. Only the pops that an entry triggers skip it.

use std::rc::Rc;
use std::sync::Arc;

use base::os::mailbox::{Mailbox, ReplyReceiver};
use bytes::Bytes;
use prost::Message;
use raftstore::{Error, Proposal, Result};
use storage::level::MAXDISK;
use storage::proto::command::commit_step::Step;
use storage::proto::command::{Lack, RaftCmdResponse, Request, RequestHeader};
use storage::shard::commit::step_of;

use super::batch::{self, BatchProperties, CommandBatch, response_of};
use super::failure::Refusal;
use super::long_writes::{self, Preparations};
use super::{Region, ResponseFuture, gather, loading, script_in_multi};

thread_local! {
    /// If the responding thread is gone, the proposal's outcome is unknown.
    static ANSWERS: Rc<Mailbox<Result<RaftCmdResponse>>> = Mailbox::open(|| Err(Error::StaleCommand));
}

/// How an admission ends.
enum Admitted {
    /// Propose it now, and keep the preparations until the answer.
    Ready(Option<Preparations>),
    /// The request turned out to write nothing. These are its replies.
    Answered(Bytes),
}

impl Region {
    /// Executes a write of a client of this thread. It shares an entry with others of the thread.
    pub async fn write(self: &Arc<Self>, batch: &CommandBatch) -> Result<RaftCmdResponse> {
        if self.may_delay(batch.properties, &batch.request) {
            return Box::pin(self.write_admitted(batch)).await;
        }
        self.write_at_once(batch.clone()).await
    }

    /// Whether a batch writes, this node leads, and the admission has nothing to do.
    #[inline]
    pub fn can_write_at_once(&self, batch: &CommandBatch) -> bool {
        !batch.reads_only() && self.leads() && !self.may_delay(batch.properties, &batch.request)
    }

    /// [`Self::write`] for a batch that [needs no admission](Self::can_write_at_once). The write starts even before the result is awaited.
    #[inline]
    pub fn write_at_once(
        &self,
        batch: CommandBatch,
    ) -> impl Future<Output = Result<RaftCmdResponse>> + use<> {
        self.gather(batch.properties, None, of_client(batch.request))
    }

    async fn write_admitted(self: &Arc<Self>, batch: &CommandBatch) -> Result<RaftCmdResponse> {
        let (mut request, mut header) = (of_client(batch.request.clone()), None);
        match self
            .admit(batch.properties, &mut request, &mut header)
            .await?
        {
            Admitted::Ready(_preparations) => self.gather(batch.properties, header, request).await,
            Admitted::Answered(replies) => Ok(response_of(replies)),
        }
    }

    /// Not `async`, so that the request is not copied into the connection's future.
    #[inline]
    fn gather(
        &self,
        properties: BatchProperties,
        header: Option<Box<RequestHeader>>,
        mut request: Request,
    ) -> ReplyReceiver<Result<RaftCmdResponse>> {
        self.note_lack(properties, &mut request);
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
        if !self.may_delay(properties, &proposal.request) {
            self.note_lack(properties, &mut proposal.request);
            return self.router.propose(proposal);
        }
        let region = Arc::clone(self);
        self.store.background.spawn(async move {
            let Proposal {
                mut header,
                mut request,
                callback,
            } = proposal;
            let preparations = match region.admit(properties, &mut request, &mut header).await {
                Ok(Admitted::Ready(preparations)) => preparations,
                Ok(Admitted::Answered(replies)) => return callback(Ok(response_of(replies))),
                Err(error) => return callback(Err(error)),
            };
            region.note_lack(properties, &mut request);
            let callback = Box::new(move |result| {
                drop(preparations);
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
        self.note_lack(BatchProperties::ADMIN, &mut request);
        ResponseFuture::of(Error::StaleCommand, |callback| {
            self.router
                .propose(Proposal::new(header, request, callback));
        })
    }

    /// False if [`Self::admit`] certainly has nothing to do. Takes no lock on the memory.
    #[inline]
    pub(super) fn may_delay(&self, properties: BatchProperties, request: &Request) -> bool {
        if properties.commands == 0 {
            return self.machine.pressure().is_high() && self.begins_hold(request);
        }
        batch::may_be_too_long(request)
            || self.may_be_cold()
            || !self.accepts(request)
            || self.throttle_delay_for(request).is_some()
            || script_in_multi::applies_to(self, properties, request)
            || self.machine.pressure().is_high()
            || self.indexing.may_delay()
            || long_writes::may_wait(self, request)
    }

    async fn admit(
        self: &Arc<Self>,
        properties: BatchProperties,
        request: &mut Request,
        header: &mut Option<Box<RequestHeader>>,
    ) -> Result<Admitted> {
        if request.commit_step.is_some() {
            self.until_room(request).await;
            return Ok(Admitted::Ready(None));
        }
        if let Some(delay) = self.throttle_delay_for(request) {
            tokio::time::sleep(delay).await;
        }
        if !self.accepts(request) {
            return Err(Error::Elsewhere);
        }
        batch::check_length(request).await?;
        if self.indexing.may_delay() {
            self.admit_to_indexes(request).await?;
        }
        loading::settle(self, request).await?;
        if script_in_multi::applies_to(self, properties, request)
            && let Some(replies) = script_in_multi::try_first(self, request).await?
        {
            return Ok(Admitted::Answered(replies));
        }
        if properties.needs_memory || properties.runs_script {
            self.until_room(request).await;
        }
        let preparations = long_writes::prepare(self, request).await;
        if let Some(preparations) = &preparations {
            preparations.mark(request, header);
        }
        Ok(Admitted::Ready(preparations))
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
        if self.is_full() {
            request.set_lack(match self.refusal_when_full() {
                Refusal::AboveMaxdisk if self.level() >= MAXDISK => Lack::Maxdisk,
                Refusal::AboveMaxdisk => Lack::Disk,
                _ => Lack::Memory,
            });
        } else if self.is_low_on_disk() {
            request.set_lack(Lack::Disk);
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
