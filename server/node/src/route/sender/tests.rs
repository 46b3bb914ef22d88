//! The machine's decisions, one event at a time. The simulation tries them under random faults.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::ops::ControlFlow::{Break, Continue};
use std::sync::Arc;
use std::time::Duration;

use base::session::Reads;
use bytes::BytesMut;
use raftstore::{Leadership, Status};
use state_machine::{Outcome, PendingRequests, framing};
use storage::ids::{FIRST_REGION, RegionId, Slot, StoreId, Term};
use storage::proto::command::{RaftCmdResponse, Request};
use storage::proto::shard::Owner;
use storage::shard::Owners;

use super::{
    Action, Destination, Event, ForwardEvent, Forwarded, NodeView, Purpose, RequestSender, Route,
};
use crate::region::batch::CommandBatch;
use crate::region::failure::{AGAIN, Failure, Refusal};
use crate::route::RemoteRegion;

const OWN: StoreId = StoreId(1);
const LEADER: StoreId = StoreId(2);
const HOLD: Duration = Duration::from_secs(2);

/// A node that has a replica of every Region.
pub(in crate::route) struct Node {
    now: Cell<Duration>,
    leader: Cell<Option<StoreId>>,
    owners: RefCell<Arc<Owners>>,
    pending_requests: Arc<PendingRequests>,
    pub(in crate::route) is_sharded: Cell<bool>,
}

#[derive(Clone)]
pub(in crate::route) struct Replica(Leadership, Arc<PendingRequests>);

impl Node {
    pub(in crate::route) fn follower() -> Self {
        Self {
            now: Cell::default(),
            leader: Cell::new(Some(LEADER)),
            owners: RefCell::default(),
            pending_requests: Arc::new(PendingRequests::of(OWN, 1)),
            is_sharded: Cell::new(false),
        }
    }

    fn sender(&self, line: &str, to: Destination) -> RequestSender<'static, Replica> {
        let (mut commands, args) = (BytesMut::new(), line.split(' ').map(str::as_bytes));
        framing::push(&mut commands, &args.collect::<Vec<_>>());
        let batch = CommandBatch::own(Request {
            commands: commands.freeze(),
            ..Request::default()
        });
        let purpose = match line.starts_with("BLPOP") {
            true => Purpose::Blocking(None),
            false => Purpose::Commands(Reads::Leader),
        };
        RequestSender::new(Cow::Owned(batch), purpose, to, self)
    }

    /// The first action of a sender's next attempt.
    fn attempt(&self, sender: &mut RequestSender<'_, Replica>) -> Action<Replica> {
        assert!(matches!(sender.handle(Event::Ready, self), Action::Prepare));
        sender.handle(Event::Ready, self)
    }

    fn forward(&self, line: &str) -> (RequestSender<'static, Replica>, Forwarded<Replica>) {
        let mut sender = self.sender(line, Destination::Region(FIRST_REGION));
        let Action::Forward(attempt, _) = self.attempt(&mut sender) else {
            panic!("{line} is not forwarded");
        };
        (sender, attempt)
    }
}

impl NodeView for Node {
    type Route = Replica;

    fn id(&self) -> StoreId {
        OWN
    }

    fn now_ns(&self) -> u64 {
        self.now.get().as_nanos() as u64
    }

    fn election_hold(&self) -> Duration {
        HOLD
    }

    fn was_removed(&self) -> bool {
        false
    }

    fn owners(&self) -> Arc<Owners> {
        Arc::clone(&self.owners.borrow())
    }

    fn learn(&self, owners: &[Owner]) {
        Arc::make_mut(&mut self.owners.borrow_mut()).learn(owners);
    }

    fn is_sharded(&self) -> bool {
        self.is_sharded.get()
    }

    fn may_cross_regions(&self) -> bool {
        self.is_sharded.get()
    }

    fn status(&self, _: &Replica) -> Option<Status> {
        None
    }

    fn route(&self, region: RegionId) -> Option<Replica> {
        let known = Leadership {
            leader: self.leader.get(),
            term: Term(1),
            epoch: Default::default(),
            region,
        };
        Some(Replica(known, Arc::clone(&self.pending_requests)))
    }
}

impl Route for Replica {
    fn region(&self) -> RegionId {
        self.0.region
    }

    fn leader(&self) -> Option<StoreId> {
        self.0.leader
    }

    fn leadership(&self) -> Leadership {
        self.0
    }

    fn pending_requests(&self) -> &Arc<PendingRequests> {
        &self.1
    }

    fn remote(&self) -> Option<&Arc<RemoteRegion>> {
        None
    }

    fn note_answer(&self, _: &RaftCmdResponse) {}
}

fn link_breaks() -> ForwardEvent {
    ForwardEvent::Answer(Err(Failure::Unknown))
}

#[test]
fn a_write_is_sent_again_only_if_the_log_lacks_it() {
    let node = Node::follower();
    for cause in [link_breaks, || ForwardEvent::Successor] {
        let (mut sender, mut attempt) = node.forward("INCR a");
        assert!(!attempt.listen(&node).own_log);
        assert_eq!(attempt.handle(cause(), &node), Continue(()));
        assert!(attempt.listen(&node).own_log);
        let lost = attempt.handle(ForwardEvent::Outcome(Outcome::Lost), &node);
        assert_eq!(lost, Break(Err(AGAIN)));
        let next = sender.handle(Event::Answer(Err(AGAIN)), &node);
        assert!(matches!(next, Action::WaitForLeader(Some(LEADER), _)));
    }
    let (mut sender, mut attempt) = node.forward("INCR a");
    assert_eq!(attempt.handle(link_breaks(), &node), Continue(()));
    assert_eq!(attempt.listen(&node).timeout, Some(HOLD));
    let unknown = attempt.handle(ForwardEvent::Timeout, &node);
    assert_eq!(unknown, Break(Err(Failure::Unknown)));
    let next = sender.handle(Event::Answer(Err(Failure::Unknown)), &node);
    assert!(matches!(next, Action::Done(Err(Failure::Unknown))));
}

#[test]
fn a_read_goes_to_the_successor_at_once() {
    let node = Node::follower();
    let (_, mut attempt) = node.forward("GET a");
    let replaced = attempt.handle(ForwardEvent::Successor, &node);
    assert_eq!(replaced, Break(Err(AGAIN)));
}

#[test]
fn a_blocked_client_is_lost_only_after_a_dismissal_and_a_barrier() {
    let node = Node::follower();
    let (_, mut attempt) = node.forward("BLPOP a 0");
    for event in [
        ForwardEvent::Released,
        ForwardEvent::Dismissed(true),
        link_breaks(),
    ] {
        assert_eq!(attempt.handle(event, &node), Continue(()));
    }
    let listen = attempt.listen(&node);
    assert!(
        listen.dismissal.is_some() && !listen.barrier,
        "the earlier dismissal does not count"
    );
    assert_eq!(
        attempt.handle(ForwardEvent::Timeout, &node),
        Break(Err(Failure::Unknown))
    );
    assert!(attempt.is_unresolved());
    assert_eq!(
        attempt.handle(ForwardEvent::Dismissed(true), &node),
        Continue(())
    );
    assert!(attempt.listen(&node).barrier);
    assert_eq!(
        attempt.handle(ForwardEvent::Barrier, &node),
        Break(Err(AGAIN))
    );
}

#[test]
fn a_request_waits_for_a_leader_up_to_election_hold_ms() {
    let node = Node::follower();
    node.leader.set(None);
    let mut sender = node.sender("SET a 1", Destination::Unsharded);
    assert!(matches!(
        node.attempt(&mut sender),
        Action::WaitForLeader(None, HOLD)
    ));
    node.now.set(HOLD);
    let Action::Done(answer) = node.attempt(&mut sender) else {
        panic!("it still waits");
    };
    assert_eq!(answer, Err(Failure::Refused(Refusal::NoLeader(HOLD))));
}

#[test]
fn a_request_follows_its_slot() {
    let node = Node::follower();
    node.leader.set(Some(OWN));
    let mut sender = node.sender("SET a 1", Destination::Slot(Some(Slot(5))));
    assert!(matches!(node.attempt(&mut sender), Action::RunHere));
    let mut refusal = RaftCmdResponse::default();
    refusal
        .elsewhere
        .get_or_insert_default()
        .owners
        .push(Owner {
            first: 0,
            last: 9,
            region: 2,
            version: 1,
        });
    let next = sender.handle(Event::Answer(Ok(refusal)), &node);
    assert!(matches!(next, Action::WaitForOwners(Duration::ZERO)));
    assert!(matches!(node.attempt(&mut sender), Action::RunHere));
    assert_eq!(sender.batch().request.region, 2);
}
