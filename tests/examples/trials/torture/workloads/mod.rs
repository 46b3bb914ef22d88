//! Workloads that keep state outside the log, each with a checker for its promise. docs/durability.md has the promises.
//!
//! A workload fails in two ways. Its clients do not get on in time ([`Workload::get_on`]), or their [`History`] breaks a rule. Rules
//! compare the order of moments, so a slow machine cannot break them. Each rule has a [`Forgery`] that it must notice.

mod backups;
mod cache;
pub(crate) mod collections;
mod link;
pub(crate) mod locks;
pub(crate) mod messages;
mod pauses;
pub(crate) mod queues;
mod search;
mod tracking;
mod types;
mod watch;

use std::sync::Arc;

use tests::process::Client;

use crate::torture::crew::post;
use crate::torture::stage::{Moment, Stage, text};

/// Starts the clients of a workload.
type Start = fn(&Arc<Stage>) -> Result<Box<dyn Workload>, String>;

/// A workload in the table.
pub(crate) struct Row {
    pub(crate) name: &'static str,
    /// What its nodes are started with. `DIR` stands for the directory of the run.
    pub(crate) options: &'static str,
    pub(crate) start: Start,
}

const fn row(name: &'static str, options: &'static str, start: Start) -> Row {
    Row {
        name,
        options,
        start,
    }
}

pub(crate) const QUEUES: Row = row("queues", "", queues::start);

/// All workloads. Those of one group do not disturb each other, so they share a cluster and an event.
pub(crate) const GROUPS: &[&[Row]] = &[
    &[
        QUEUES,
        row("pubsub", "", messages::start_pubsub),
        row("events", messages::OPTIONS, messages::start_events),
        row("tracking", "", tracking::start),
        row("locks", "", locks::start),
    ],
    &[row("watch", "", watch::start)],
    &[row("backups", backups::OPTIONS, backups::start)],
    &[row("pauses", "", pauses::start)],
    &[row("cache", cache::OPTIONS, cache::start)],
    &[
        row("search", "", search::start),
        row("types", "", types::start),
    ],
    &[row("link", "", link::start)],
];

/// Where a run is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    Before,
    /// The other nodes have had time to notice the event, and it is not repaired yet. A stall has no such phase.
    During,
    After,
}

impl Phase {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Before => "before the event",
            Self::During => "while the event lasts",
            Self::After => "after the event",
        }
    }
}

/// Clients at work.
pub(crate) trait Workload {
    /// Returns when the clients of all nodes that serve have made progress. The error says who hangs.
    fn get_on(&mut self, phase: Phase) -> Result<(), String>;

    /// Stops the clients, and judges what they saw.
    fn finish(self: Box<Self>) -> Result<Verdict, String>;
}

/// A part of a rule's message, and a change that makes a good history break this rule.
pub(crate) type Forgery<H> = (&'static str, fn(&mut H) -> Option<()>);

/// What the clients of a workload saw.
pub(crate) trait History: Clone + 'static {
    const FORGERIES: &[Forgery<Self>];

    /// For each rule, the first place where it is broken.
    fn faults(&self) -> Vec<Option<String>>;

    /// How much was done.
    fn counts(&self) -> Vec<(&'static str, usize)>;

    fn verdict(self) -> Verdict {
        Verdict {
            faults: self.faults().into_iter().flatten().collect(),
            counts: self.counts(),
            forge: Box::new(move || {
                Self::FORGERIES
                    .iter()
                    .map(|one| forge(&self, one))
                    .collect()
            }),
        }
    }
}

/// The checker's message about the forgery, or what is wrong with the checker.
fn forge<H: History>(history: &H, (expected, change): &Forgery<H>) -> Result<String, String> {
    let mut forged = history.clone();
    change(&mut forged).ok_or_else(|| format!("the history is too short to forge `{expected}`"))?;
    let mut faults = forged.faults().into_iter().flatten();
    let noticed = faults.find(|fault| fault.contains(expected));
    noticed.ok_or_else(|| format!("the checker does not say `{expected}` of a forged history"))
}

/// How a workload ended.
pub(crate) struct Verdict {
    pub(crate) faults: Vec<String>,
    pub(crate) counts: Vec<(&'static str, usize)>,
    /// Shows each forgery to the checker.
    pub(crate) forge: Box<dyn Fn() -> Vec<Result<String, String>>>,
}

impl Verdict {
    /// There is no history to judge.
    pub(crate) fn failed(why: String) -> Self {
        Self {
            faults: vec![why],
            counts: Vec::new(),
            forge: Box::new(Vec::new),
        }
    }

    /// The counts, as a line of text.
    pub(crate) fn summary(&self) -> String {
        let counts = self.counts.iter();
        let counts = counts.map(|(what, count)| format!("{count} {what}"));
        counts.collect::<Vec<_>>().join(", ")
    }
}

/// When a command was sent, and when it was acknowledged. Without an acknowledgement it may be executed at any later time, or never.
#[derive(Clone, Copy)]
struct Span {
    sent: Moment,
    answered: Option<Moment>,
}

impl Span {
    fn begin() -> Self {
        Self {
            sent: Moment::now(),
            answered: None,
        }
    }

    fn acknowledge(&mut self) {
        self.answered = Some(Moment::now());
    }

    /// Whether it was sent after `moment`, and acknowledged.
    fn succeeded_after(&self, moment: Moment) -> bool {
        self.sent > moment && self.answered.is_some()
    }

    fn succeeded_before(&self, moment: Moment) -> bool {
        self.answered.is_some_and(|answered| answered < moment)
    }
}

/// `Ok` if the condition holds.
fn ensure(holds: bool, complaint: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(complaint()) }
}

/// Sends commands at once, and fails if one of them does.
fn all_succeed(client: &mut Client, commands: &[String]) -> Result<(), String> {
    post(client, commands).map_err(|error| error.to_string())?;
    commands.iter().try_for_each(|_| {
        let reply = client.reply().map_err(|error| error.to_string())?;
        ensure(!reply.is_error(), || text(&reply).to_owned())
    })
}
