//! Clients whose state moves and elections may disturb, and their checkers: blocked clients, expiring keys, and flushes.
//!
//! | clients | the checker requires |
//! |---|---|
//! | RPUSH of jobs; BLMOVE of each job into a list of its own | each such list holds exactly the job that its client was given |
//! | `SET NX PX` of locks | with right wall clocks, no lock is taken again within its time to live. At rest, all locks have expired on all replicas |
//! | INCR of counters; FLUSHDB | each counter is linearizable, with a flush as one write of 0 |

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use node::region::batch::CommandBatch;
use node::region::failure::Failure;
use node::route::sender::{Destination, Purpose};
use resp::Frame;
use state_machine::Machine;
use storage::shard::slot_of;

use super::client::key_name;
use super::clients::{frames, outcome_of, request_of};
use super::serve::read;
use super::store::Store;
use super::{Client, Sabotage};

const QUEUES_DB: u32 = 2;
const LOCKS_DB: u32 = 3;
const COUNTERS_DB: u32 = 4;

const QUEUES: u64 = 3;
const LOCKS: u64 = 3;
const COUNTERS: u8 = 4;

/// The counters share the history of the registers, and have numbers from this one on.
const FIRST_COUNTER: u8 = 128;

const LOCK_TTL_MS: u64 = 300;

/// How much a lock may expire early. Clocks drift, and time has a resolution of one millisecond.
const LOCK_TOLERANCE_MS: u64 = 5;

/// The replies that these clients have received.
#[derive(Default)]
pub(super) struct Jobs {
    /// The number of jobs and pops so far.
    count: u64,
    /// The list of each pop, with the time of its request and the jobs that it must hold. `None` while the outcome is unknown.
    pops: BTreeMap<String, (u64, Option<Vec<Frame>>)>,
    /// For each lock that was taken: when it was requested and when it was granted, in simulated time.
    locks: BTreeMap<u64, Vec<(u64, u64)>>,
    /// The greatest size that a client has seen of each [set](super::sets), and when it had asked.
    pub(super) set_sizes: [(usize, u64); super::sets::SETS],
}

impl Jobs {
    /// Unsynced entries may be lost, so earlier answers are no longer checked.
    pub(super) fn accept_loss(&mut self) {
        self.pops.clear();
        self.locks.clear();
        self.set_sizes.fill((0, 0));
    }

    fn next_number(&mut self) -> u64 {
        self.count += 1;
        self.count
    }
}

impl Store {
    pub(super) async fn push_job(self: &Rc<Self>) {
        let (queue, job) = (
            self.scene.any(0..QUEUES),
            self.scene.jobs.borrow_mut().next_number(),
        );
        let line = format!("RPUSH {{queue:{queue}}} {job}");
        self.ask(request_of(QUEUES_DB, &[line]), 1).await;
    }

    /// BLMOVE. The client waits until its timeout, or hangs up before.
    pub(super) async fn pop_job(self: Rc<Self>) {
        let scene = &self.scene;
        let queue = format!("{{queue:{}}}", scene.any(0..QUEUES));
        let list = format!("{queue}:{}", scene.jobs.borrow_mut().next_number());
        let asked_ns = scene.tasks.time_ns();
        scene
            .jobs
            .borrow_mut()
            .pops
            .insert(list.clone(), (asked_ns, None));
        let request = request_of(QUEUES_DB, &[format!("BLMOVE {queue} {list} LEFT LEFT 0")]);
        let to = match self.root().is_sharded() {
            true => Destination::Slot(Some(slot_of(queue.as_bytes()))),
            false => Destination::Unsharded,
        };
        let purpose = Purpose::Blocking(Some(Duration::from_millis(scene.any(1..800))));
        let released_ns = scene.tasks.time_ns() + scene.any(0..1_600) * 1_000_000;
        let mut sender = self.sender(CommandBatch::own(request), purpose, to);
        let jobs = match self.send(&mut sender, Some(released_ns)).await {
            Err(Failure::Unknown) => return,
            Ok(response) if !response.still_waits => {
                scene.summary.borrow_mut().popped += 1;
                frames(&response.replies)
            }
            _ => Vec::new(),
        };
        tracing::info!(target: "sim", "a client of {} has moved {jobs:?} to {list}", self.id);
        scene
            .jobs
            .borrow_mut()
            .pops
            .insert(list, (asked_ns, Some(jobs)));
    }

    pub(super) async fn check_pops(self: Rc<Self>) {
        let pops = std::mem::take(&mut self.scene.jobs.borrow_mut().pops);
        for (list, (asked_ns, expected)) in pops {
            let expected = expected.filter(|_| !self.scene.was_lost_since(&list, asked_ns));
            let reply = self
                .ask(request_of(QUEUES_DB, &[format!("LRANGE {list} 0 -1")]), 1)
                .await;
            let found = reply[0].as_slice().expect("a read at rest succeeds");
            assert!(
                expected.as_ref().map_or(found.len() <= 1, |it| it == found),
                "a job was popped for a client that did not get it: {list} has {found:?}, and not {expected:?}"
            );
        }
    }

    pub(super) async fn take_lock(self: &Rc<Self>) {
        let (lock, asked_ns) = (self.scene.any(0..LOCKS), self.scene.tasks.time_ns());
        let ttl_ms = match self.breaks(Sabotage::HalveTimeToLive) {
            true => LOCK_TTL_MS / 2,
            false => LOCK_TTL_MS,
        };
        let line = format!("SET lock:{lock} 1 NX PX {ttl_ms}");
        if !matches!(
            self.ask(request_of(LOCKS_DB, &[line]), 1).await[0],
            Frame::Simple(_)
        ) {
            return;
        }
        let (granted_ns, mut jobs) = (self.scene.tasks.time_ns(), self.scene.jobs.borrow_mut());
        let (others, least_ns) = (
            jobs.locks.entry(lock).or_default(),
            (LOCK_TTL_MS - LOCK_TOLERANCE_MS) * 1_000_000,
        );
        for (other_asked_ns, other_granted_ns) in &*others {
            assert!(
                !self.scene.options.has_right_clocks
                    || self
                        .scene
                        .was_lost_since(&format!("lock:{lock}"), asked_ns.min(*other_asked_ns))
                    || granted_ns >= other_asked_ns + least_ns
                    || *other_granted_ns >= asked_ns + least_ns,
                "a lock has expired early: lock:{lock}, asked for at {other_asked_ns} ns and granted again at {granted_ns} ns"
            );
        }
        others.push((asked_ns, granted_ns));
        self.scene.summary.borrow_mut().locked += 1;
    }

    fn counters(&self) -> impl Iterator<Item = u8> + use<> {
        (FIRST_COUNTER + self.scene.first_register.get()..).take(COUNTERS.into())
    }

    /// INCR of all counters, in one pipeline.
    pub(super) async fn count(self: &Rc<Self>) {
        let incr = |key| {
            (
                self.invoke(key, Client::Increment),
                format!("INCR {}", key_name(key)),
            )
        };
        let (ids, lines): (Vec<_>, Vec<_>) = self.counters().map(incr).unzip();
        let replies = self.ask(request_of(COUNTERS_DB, &lines), lines.len()).await;
        for (id, reply) in ids.into_iter().zip(replies) {
            self.settle(id, outcome_of(&reply));
        }
    }

    pub(super) async fn flush_counters(self: &Rc<Self>) {
        let ids: Vec<_> = self
            .counters()
            .map(|key| self.invoke(key, Client::Write(0)))
            .collect();
        let reply = self
            .ask(request_of(COUNTERS_DB, &["FLUSHDB".to_owned()]), 1)
            .await;
        self.scene.summary.borrow_mut().flushes += u64::from(matches!(reply[0], Frame::Simple(_)));
        for id in ids {
            self.settle(id, outcome_of(&reply[0]));
        }
    }
}

/// Whether a replica still has a lock, expired or not.
pub(super) fn has_locks(machine: &Machine) -> bool {
    let size = request_of(LOCKS_DB, &["DBSIZE".to_owned()]);
    read(&machine.dataset().read(), &size) != ":0\r\n"
}
