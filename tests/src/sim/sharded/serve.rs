//! The leader's end of a request: reads, proposals, and the queue of blocked clients.

use std::rc::Rc;

use bytes::{Bytes, BytesMut};
use commands::waiting::Ready;
use machine::waits::{self, Pop, Waited};
use machine::{Call, Machine, ReadEffects, framing};
use node::region::batch::{CommandBatch, response_of};
use node::region::{WaitTimes, header_of};
use prost::Message;
use raftstore::{Error, Proposal};
use resp::{Protocol, Writer};
use storage::dataset::Dataset;
use storage::ids::{DbIndex, RegionId};
use storage::proto::command::{RaftCmdResponse, Request, Transaction, Waiting};
use storage::skew::ClockSkew;
use tokio::sync::oneshot;

use super::store::Store;
use crate::sim::Sabotage;
use crate::sim::route::HOLD;

impl Store {
    /// Runs a batch in this node's replica, which should lead. A blocked client of this node has a time at which it is released.
    pub(super) async fn serve(
        &self,
        region: RegionId,
        CommandBatch {
            mut request,
            properties,
        }: CommandBatch,
        released_ns: Option<u64>,
    ) -> raftstore::Result<RaftCmdResponse> {
        let refusal = |elsewhere| {
            Ok(RaftCmdResponse {
                elsewhere: Some(elsewhere),
                ..RaftCmdResponse::default()
            })
        };
        if !properties.writes && !self.has_lease(region) {
            self.barrier(region).await?;
        }
        let machine = self.machine(region).ok_or(Error::RegionNotFound)?;
        if !properties.writes
            && !self.breaks(Sabotage::ReadHeldSlots)
            && let Some(batch) = machine.blocker_of(&request)
        {
            let released = self
                .scene
                .tasks
                .timeout(HOLD, machine.until_released(batch));
            released.await.ok_or(Error::Elsewhere)?;
        }
        let is_checked = properties.writes || !self.breaks(Sabotage::ReadForeignKeys);
        if is_checked && !machine.shard().accepts(&request) {
            return refusal(machine.shard().refusal(&request));
        }
        if !properties.writes {
            return Ok(response_to_reads(&machine, &request));
        }
        if let Some(waiting) = request.waiting {
            let times = WaitTimes::of_message(&waiting);
            return self.wait(&machine, request, times, released_ns).await;
        }
        if properties.commands > 0 && self.scene.any(0..4) == 0 {
            // Simulates an admission that takes time.
            self.scene.rest_ms(0..20).await;
        }
        let passes_hold =
            self.breaks(Sabotage::WriteHeldSlots) && machine.blocker_of(&request).is_some();
        if request.commit_step.is_none()
            && (passes_hold || self.breaks(Sabotage::CheckSlotsOnlyAtArrival))
        {
            request.slots.clear();
        }
        self.propose(region, request).await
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
            self.with_peer(machine.shard().region(), |peer, now| {
                peer.propose_raft_command(vec![proposal], now)
            });
        }
    }

    pub(super) async fn propose(
        &self,
        region: RegionId,
        mut request: Request,
    ) -> raftstore::Result<RaftCmdResponse> {
        let (sender, receiver) = oneshot::channel();
        let proposal = Proposal::new(
            header_of(&mut request),
            request,
            Box::new(|result| drop(sender.send(result))),
        );
        self.with_peer(region, |peer, now| {
            peer.propose_raft_command(vec![proposal], now)
        })
        .ok_or(Error::RegionNotFound)?;
        receiver.await.unwrap_or(Err(Error::StaleCommand))
    }

    /// Waits until this node's replica has every write that was acknowledged before the call.
    pub(super) async fn barrier(&self, region: RegionId) -> raftstore::Result<()> {
        let (sender, receiver) = oneshot::channel();
        self.with_peer(region, |peer, _| {
            peer.read_index(Box::new(|result| drop(sender.send(result))))
        });
        receiver.await.unwrap_or(Err(Error::RegionNotFound))
    }
}

/// Runs reads on a replica.
pub(super) fn response_to_reads(machine: &Machine, request: &Request) -> RaftCmdResponse {
    RaftCmdResponse {
        newer_batch: machine.newer_batch(request),
        ..response_of(read(&machine.dataset().read(), request))
    }
}

/// The replies to reads, or the answer to WATCH.
pub(super) fn read(dataset: &Dataset, request: &Request) -> Bytes {
    let (db, now_ms, mut replies) = (DbIndex(request.db as u8), dataset.now_ms(), BytesMut::new());
    if let Some(asked) = request.transaction.as_ref().filter(|it| it.begins) {
        let reported = Transaction {
            unchanged_up_to: dataset.apply_state().applied_index,
            last_commit: dataset.shard().last_commit(),
            watched: asked
                .watched
                .iter()
                .map(|it| {
                    dataset
                        .watched(db, &it.key, now_ms)
                        .expect("the engine works")
                })
                .collect(),
            ..Transaction::default()
        };
        return reported.encode_to_vec().into();
    }
    if request.transaction.is_some() {
        Writer::new(&mut replies, Protocol::Resp2).array(framing::iter(&request.commands).count());
    }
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
