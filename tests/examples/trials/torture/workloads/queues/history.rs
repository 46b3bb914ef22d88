//! What became of each job.
//!
//! No job is delivered twice, or invented. BLMOVE and XREADGROUP lose nothing. BLPOP and BZPOPMIN lose a job only in a kill: at most one
//! for each client that waited at that node, and none that was pushed clearly after the kill. Workers of other nodes notice
//! nothing.

use std::collections::BTreeSet;

use crate::torture::events::Event;
use crate::torture::stage::{Blow, Moment, Terms};
use crate::torture::workloads::{Forgery, History, Span};

/// How workers take jobs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Take {
    Pop,
    PopMin,
    Group,
    Move,
}

impl Take {
    pub(super) fn command(self) -> &'static str {
        match self {
            Self::Pop => "BLPOP",
            Self::PopMin => "BZPOPMIN",
            Self::Group => "XREADGROUP",
            Self::Move => "BLMOVE",
        }
    }

    /// Whether a job that was taken stays on the server.
    fn keeps(self) -> bool {
        matches!(self, Self::Group | Self::Move)
    }
}

#[derive(Clone)]
pub(super) struct Worker {
    pub(super) place: usize,
    pub(super) waits_since: Option<Moment>,
    /// When it last got a job, or its timeout.
    pub(super) served: Option<Moment>,
    /// When the waits began that ended with a broken connection.
    pub(super) broken_waits: Vec<Moment>,
    pub(super) errors: BTreeSet<String>,
    pub(super) has_ended: bool,
}

impl Worker {
    pub(super) fn new(place: usize) -> Self {
        Self {
            place,
            waits_since: None,
            served: None,
            broken_waits: Vec::new(),
            errors: BTreeSet::new(),
            has_ended: false,
        }
    }
}

/// A job that a worker has read.
#[derive(Clone, Copy)]
pub(super) struct Delivery {
    pub(super) job: u64,
    pub(super) place: usize,
}

#[derive(Clone)]
pub(super) struct Queue {
    pub(super) take: Take,
    pub(super) key: String,
    /// By the number of the job.
    pub(super) pushes: Vec<Span>,
    pub(super) deliveries: Vec<Delivery>,
    pub(super) workers: Vec<Worker>,
    /// Jobs that lie in the queue at the end.
    pub(super) left: Vec<u64>,
    /// Jobs that are pending of the group at the end, or in the list that they were moved to.
    pub(super) kept: Vec<u64>,
}

impl Queue {
    pub(super) fn new(take: Take, key: String) -> Self {
        Self {
            take,
            key,
            pushes: Vec::new(),
            deliveries: Vec::new(),
            workers: Vec::new(),
            left: Vec::new(),
            kept: Vec::new(),
        }
    }

    /// The complaint about a worker that does not get on.
    pub(super) fn hangs(&self, worker: &Worker) -> String {
        let state = match worker.waits_since {
            Some(since) => format!("it waits since {since}"),
            None => "it does not get to wait".to_owned(),
        };
        let (key, node, errors) = (&self.key, worker.place + 1, &worker.errors);
        format!("a worker of {key} at node {node} hangs: {state}; its errors: {errors:?}")
    }

    fn delivered(&self) -> impl Iterator<Item = u64> {
        self.deliveries.iter().map(|delivery| delivery.job)
    }

    /// Acknowledged jobs that no worker has read.
    pub(super) fn undelivered(&self) -> impl Iterator<Item = (u64, &Span)> {
        let delivered: BTreeSet<u64> = self.delivered().collect();
        let jobs = (0..).zip(&self.pushes);
        jobs.filter(move |(job, push)| push.answered.is_some() && !delivered.contains(job))
    }

    /// Acknowledged jobs that are nowhere.
    fn lost(&self) -> Vec<(u64, &Span)> {
        let is_stored = |job: &u64| self.left.contains(job) || self.kept.contains(job);
        let undelivered = self.undelivered();
        undelivered.filter(|(job, _)| !is_stored(job)).collect()
    }

    fn twice(&self) -> Option<String> {
        let again = |jobs: &mut dyn Iterator<Item = u64>| {
            let mut seen = BTreeSet::new();
            let mut all = jobs.chain(self.left.iter().copied());
            all.find(|job| !seen.insert(*job))
        };
        let job = again(&mut self.delivered()).or_else(|| again(&mut self.kept.iter().copied()))?;
        let deliveries = self.deliveries.iter().filter(|one| one.job == job);
        let nodes: Vec<usize> = deliveries.map(|one| one.place + 1).collect();
        Some(format!(
            "job {job} of {} exists twice; workers at the nodes {nodes:?} have read it",
            self.key
        ))
    }

    fn invented(&self) -> Option<String> {
        let stored = self.left.iter().chain(&self.kept).copied();
        let mut all = self.delivered().chain(stored);
        let job = all.find(|job| *job >= self.pushes.len() as u64)?;
        Some(format!("job {job} of {} was never pushed", self.key))
    }

    fn forgotten(&self) -> Option<String> {
        let kept: BTreeSet<u64> = self.kept.iter().copied().collect();
        let mut delivered = self.delivered().filter(|_| self.take.keeps());
        let job = delivered.find(|job| !kept.contains(job))?;
        Some(format!(
            "job {job} of {} was delivered, but is not noted as taken",
            self.key
        ))
    }

    fn too_many_lost(&self, kill: Option<Blow>) -> Option<String> {
        let allowed = kill.filter(|_| !self.take.keeps()).map_or(0, |kill| {
            let there = self.workers.iter().filter(|one| one.place == kill.place);
            let waited = |one: &&Worker| one.broken_waits.iter().any(|sent| *sent < kill.struck);
            there.filter(waited).count()
        });
        let lost = self.lost();
        let (job, push) = lost.first().filter(|_| lost.len() > allowed)?;
        let errors: BTreeSet<&String> = self.workers.iter().flat_map(|one| &one.errors).collect();
        Some(format!(
            "acknowledged jobs of {} are lost: {}, where {allowed} may be. The first is {job}, pushed at {}; workers' errors: {errors:?}",
            self.key,
            lost.len(),
            push.sent
        ))
    }

    fn lost_late(&self, noticed: Moment) -> Option<String> {
        let lost = self.lost();
        let (job, push) = lost.iter().find(|(_, push)| push.sent > noticed)?;
        Some(format!(
            "job {job} of {} is lost, although it was pushed long after the kill, at {}",
            self.key, push.sent
        ))
    }

    /// A node that joins refuses commands at first.
    fn disturbed(&self, blow: Blow) -> Option<String> {
        let is_bystander = |one: &&Worker| blow.is_bystander(one.place);
        let mut bystanders = self.workers.iter().filter(is_bystander);
        let worker =
            bystanders.find(|one| !one.broken_waits.is_empty() || !one.errors.is_empty())?;
        Some(format!(
            "a worker of {} at node {} is disturbed, although nothing happened to its node: {} broken connections, errors {:?}",
            self.key,
            worker.place + 1,
            worker.broken_waits.len(),
            worker.errors
        ))
    }

    fn lose_a_job(&mut self) -> Option<Span> {
        let job = self.deliveries.pop()?.job;
        self.kept.retain(|kept| *kept != job);
        let push = self.pushes.get_mut(job as usize)?;
        push.acknowledge();
        Some(*push)
    }
}

/// All queues at the end.
#[derive(Clone)]
pub(super) struct Jobs {
    pub(super) queues: Vec<Queue>,
    pub(super) blow: Option<Blow>,
    pub(super) terms: Terms,
}

impl Jobs {
    fn first(&mut self, take: Take) -> Option<&mut Queue> {
        self.queues.iter_mut().find(|queue| queue.take == take)
    }
}

impl History for Jobs {
    const FORGERIES: &[Forgery<Self>] = &[
        ("exists twice", |jobs| {
            let deliveries = &mut jobs.first(Take::Pop)?.deliveries;
            deliveries.push(*deliveries.first()?);
            Some(())
        }),
        ("was never pushed", |jobs| {
            jobs.first(Take::PopMin)?.left.push(u64::MAX);
            Some(())
        }),
        ("is not noted as taken", |jobs| {
            jobs.first(Take::Move)?.kept.clear();
            Some(())
        }),
        ("are lost: 1, where 0 may be", |jobs| {
            jobs.first(Take::Pop)?.lose_a_job().map(drop)
        }),
        ("are lost: 1, where 0 may be", |jobs| {
            jobs.blow.as_mut()?.event = Event::Kill;
            jobs.first(Take::Group)?.lose_a_job().map(drop)
        }),
        ("is disturbed", |jobs| {
            jobs.terms.busy = false;
            jobs.blow = Some(Blow::elsewhere(Moment::now()));
            let worker = jobs.first(Take::Pop)?.workers.first_mut()?;
            worker.errors.insert("UNCERTAIN".to_owned());
            Some(())
        }),
        ("long after the kill", |jobs| {
            let push = jobs.first(Take::Pop)?.lose_a_job()?;
            let blow = jobs.blow.as_mut()?;
            blow.event = Event::Kill;
            blow.struck = Moment(push.sent.0 - 2 * Event::Kill.grace(jobs.terms));
            Some(())
        }),
    ];

    fn faults(&self) -> Vec<Option<String>> {
        let kill = self.blow.filter(|blow| blow.event.kills());
        let noticed = kill.map(|kill| kill.struck + kill.event.grace(self.terms));
        let any = |rule: &dyn Fn(&Queue) -> Option<String>| self.queues.iter().find_map(rule);
        vec![
            any(&Queue::twice),
            any(&Queue::invented),
            any(&Queue::forgotten),
            any(&|queue| queue.too_many_lost(kill)),
            any(&|queue| queue.lost_late(noticed?)),
            any(&|queue| queue.disturbed(self.blow.filter(|_| !self.terms.busy)?)),
        ]
    }

    fn counts(&self) -> Vec<(&'static str, usize)> {
        let sum = |count: &dyn Fn(&Queue) -> usize| self.queues.iter().map(count).sum();
        let acknowledged =
            |queue: &Queue| queue.pushes.iter().filter_map(|push| push.answered).count();
        let pending = |queue: &Queue| {
            let undelivered = queue.undelivered();
            undelivered
                .filter(|(job, _)| queue.kept.contains(job))
                .count()
        };
        vec![
            ("jobs acknowledged", sum(&acknowledged)),
            ("lost", sum(&|queue| queue.lost().len())),
            ("unread but kept on the server", sum(&pending)),
        ]
    }
}
