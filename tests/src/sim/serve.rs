//! The leader's end of a request: reads, proposals, and the queue of blocked clients.

use std::rc::Rc;

use bytes::{Bytes, BytesMut};
use commands::waiting::Ready;
use keyspace::dataset::Dataset;
use keyspace::skew::ClockSkew;
use node::region::batch::{CommandBatch, response_of};
use node::region::obstacle::{BatchRun, Goal};
use node::region::replica::Replica;
use node::region::{ReadProof, WaitTimes, header_of};
use raftstore::{Barrier, Error, Proposal};
use resp::{Protocol, Writer};
use state_machine::waits::{self, Pop, Waited};
use state_machine::{Call, Machine, ReadEffects, framing};
use storage::ids::{DbIndex, RegionId};
use storage::proto::command::{RaftCmdResponse, Request, Waiting};
use tokio::sync::oneshot;

use super::Sabotage;
use super::slow_path::SimReplica;
use super::store::Store;

impl Store {
    /// Runs a batch in this node's replica, which should lead. A blocked client of this node has a time at which it is released.
    pub(super) async fn serve(
        self: &Rc<Self>,
        region: RegionId,
        CommandBatch {
            request,
            properties,
        }: CommandBatch,
        released_ns: Option<u64>,
    ) -> raftstore::Result<RaftCmdResponse> {
        let replica = SimReplica::of(self, region).ok_or(Error::RegionNotFound)?;
        let machine = replica.machine();
        let refusal = |request| RaftCmdResponse {
            elsewhere: Some(machine.shard().refusal(request)),
            ..RaftCmdResponse::default()
        };
        if properties.writes && !machine.shard().accepts(&request) {
            return Ok(refusal(&request));
        }
        if let Some(waiting) = request.waiting {
            let times = WaitTimes::of_message(&waiting);
            return self.wait(machine, request, times, released_ns).await;
        }
        let goal = match properties.writes {
            true => Goal::Propose,
            false => Goal::Read(ReadProof::Lease),
        };
        let checked = self.sabotaged(machine, goal, request.clone());
        let mut run = BatchRun::new(&replica, goal, properties, &checked);
        match run.finish().await {
            Ok(None) => {}
            Ok(Some(replies)) => return Ok(response(machine, &request, replies)),
            Err(Error::Elsewhere) => return Ok(refusal(&request)),
            Err(error) => return Err(error),
        }
        let mut header = request.made_for.clone();
        let (mut request, _preparations) = run.into_request(&mut header);
        request.made_for = header;
        if properties.commands > 0 && self.scene.has_load.get() && self.scene.any(0..4) == 0 {
            // The store thread is busy.
            self.scene.rest_ms(0..20).await;
        }
        self.propose(region, self.sabotaged(machine, goal, request))
            .await
    }

    /// A request without slots passes every check of owners and holds.
    fn sabotaged(&self, machine: &Machine, goal: Goal, mut request: Request) -> Request {
        let skips_checks = match (self.scene.options.sabotage, goal) {
            (Sabotage::ReadForeignKeys, Goal::Read(_)) => !machine.shard().accepts(&request),
            (Sabotage::ReadHeldSlots, Goal::Read(_))
            | (Sabotage::WriteHeldSlots, Goal::Propose) => machine.blocker_of(&request).is_some(),
            (Sabotage::CheckSlotsOnlyAtArrival, Goal::Propose) => true,
            _ => false,
        };
        if skips_checks && request.commit_step.is_none() {
            request.slots.clear();
        }
        request
    }

    /// Keeps a blocked client in the queue until it is served, it times out, or this node stops leading its slot.
    async fn wait(
        &self,
        machine: &Machine,
        mut request: Request,
        times: WaitTimes,
        released_ns: Option<u64>,
    ) -> raftstore::Result<RaftCmdResponse> {
        let (region, tasks) = (machine.shard().region(), &self.scene.tasks);
        if !self.leads(region) {
            return Err(Error::NotLeader { leader: None });
        }
        let header = header_of(&mut request);
        request.waiting = Some(Waiting::default());
        let (mut waiting, pop) = {
            let (dataset, since_ms) = (
                machine.dataset().read(),
                times.since_ms(self.now().monotonic_ns),
            );
            let ready =
                waits::ready(&dataset, dataset.now_ms(), &request).expect("the engine works");
            let is_ready = ready == Ready::Something;
            machine
                .waits()
                .enter(&dataset, request.clone(), header, since_ms, is_ready)
        };
        self.propose_pops(machine, Vec::from_iter(pop));
        let deadline_ns = times
            .left
            .map(|left| tasks.time_ns() + left.as_nanos() as u64);
        let is_lost = || !self.leads(region) || !machine.shard().accepts(&request);
        let mut waited = None;
        tokio::select! {
            biased;
            ended = waiting.ended() => waited = Some(ended),
            () = tasks.sleep_until(deadline_ns) => waiting.leave(),
            () = tasks.sleep_until(released_ns) => waiting.leave(),
            () = self.until(is_lost) => waiting.lose(),
        }
        let waited = match waited {
            Some(waited) => waited,
            None => waiting.ended().await,
        };
        match waited {
            Waited::Served(response) => Ok(response),
            Waited::Left => Ok(RaftCmdResponse {
                still_waits: true,
                ..RaftCmdResponse::default()
            }),
            Waited::Lost => Err(Error::ProposalDropped),
            Waited::Unknown => Err(Error::StaleCommand),
        }
    }

    /// Proposes the pops of blocked clients whose elements have arrived. Runs as long as the replica exists.
    pub(super) async fn serve_due(self: Rc<Self>, region: RegionId) -> Option<()> {
        let machine = self.machine(region)?;
        loop {
            let memory = || machine.dataset().read();
            let due = machine.waits().take_due(memory, || memory().now_ms()).await;
            self.propose_pops(&machine, due.expect("the engine works"));
        }
    }

    fn propose_pops(&self, machine: &Machine, pops: Vec<Pop>) {
        for pop in pops {
            let proposal = Proposal::of_pop(pop, machine.waits());
            self.with_router(machine.shard().region(), |router| router.propose(proposal));
        }
    }

    pub(super) async fn propose(
        &self,
        region: RegionId,
        mut request: Request,
    ) -> raftstore::Result<RaftCmdResponse> {
        let (sender, receiver) = oneshot::channel();
        let proposal = Proposal::new(
            header_of(&mut request).filter(|_| !self.breaks(Sabotage::UnbindForwarded)),
            request,
            Box::new(|result| drop(sender.send(result))),
        );
        self.with_router(region, |router| router.propose(proposal))
            .ok_or(Error::RegionNotFound)?;
        receiver.await.unwrap_or(Err(Error::StaleCommand))
    }

    /// Waits until this node's replica has executed every entry that was committed before the call.
    pub(super) async fn barrier(&self, region: RegionId) -> raftstore::Result<()> {
        self.pass(Barrier::Committed, region).await
    }

    pub(super) async fn pass(&self, barrier: Barrier, region: RegionId) -> raftstore::Result<()> {
        let (sender, receiver) = oneshot::channel();
        self.with_router(region, |router| {
            router.read_index(barrier, Box::new(|result| drop(sender.send(result))))
        });
        receiver.await.unwrap_or(Err(Error::RegionNotFound))
    }
}

/// The response with the `replies` to reads that have just run.
pub(super) fn response(machine: &Machine, request: &Request, replies: Bytes) -> RaftCmdResponse {
    RaftCmdResponse {
        newer_batch: machine.newer_batch(request),
        ..response_of(replies)
    }
}

/// The replies to plain reads, for followers and checkers.
pub(super) fn read(dataset: &Dataset, request: &Request) -> Bytes {
    let (db, now_ms, mut replies) = (DbIndex(request.db as u8), dataset.now_ms(), BytesMut::new());
    for args in framing::iter(&request.commands).flatten() {
        let (call, mut out) = (
            Call::find(&args).expect("a data command"),
            Writer::new(&mut replies, Protocol::Resp2),
        );
        call.read(
            dataset.view(db, now_ms),
            0,
            ClockSkew::default(),
            &mut ReadEffects::default(),
            &mut out,
        )
        .expect("the engine works");
    }
    replies.freeze()
}
