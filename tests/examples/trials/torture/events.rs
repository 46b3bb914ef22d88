//! One event, aimed at one node, under some workloads.
//!
//! The clients get on before the event, while it lasts, and after the repair. Then each workload judges what its clients saw.

use std::path::Path;
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use tests::process::until;

use crate::torture::network::Network;
use crate::torture::nodes::{FreePorts, Nodes};
use crate::torture::shards;
use crate::torture::stage::{Blow, Health, Moment, Setting, Stage, Terms};
use crate::torture::workloads::{Phase, Row, Verdict, Workload};

/// Clients hurry for this time at the event and at its repair.
const LAST_RESORT_SPEEDUP: Duration = Duration::from_millis(250);

/// From the beginning of the hurry to the event: longer than any client's pause.
const RUN_UP: Duration = Duration::from_millis(80);

/// What happens to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Event {
    /// `kill -9`. The others go on without it, and then it starts again.
    Kill,
    /// The same with SIGTERM.
    Stop,
    /// SIGSTOP until the others have given it up, then SIGCONT.
    Freeze,
    /// SIGSTOP for this time, which may be too short for the others to give it up.
    Stall(Duration),
    /// `kill -9`, and a start at once.
    Restart,
    /// A fourth node joins through it.
    Join,
    /// It is removed from the cluster. Its process runs for a while, and is then stopped.
    Removal,
    /// It becomes the leader. If it leads, it hands over, and later leads again.
    Handover,
    /// Every slot of a sharded cluster moves, by orders to this node.
    Move,
}

impl Event {
    pub(crate) const ALL: [Self; 9] = [
        Self::Kill,
        Self::Stop,
        Self::Freeze,
        // Long enough for an election.
        Self::Stall(Duration::from_millis(1200)),
        Self::Restart,
        Self::Join,
        Self::Removal,
        Self::Handover,
        Self::Move,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Stop => "stop",
            Self::Freeze => "freeze",
            Self::Stall(_) => "stall",
            Self::Restart => "restart",
            Self::Join => "join",
            Self::Removal => "removal",
            Self::Handover => "handover",
            Self::Move => "move",
        }
    }

    pub(crate) fn kills(self) -> bool {
        matches!(self, Self::Kill | Self::Restart)
    }

    /// Whether an operator moves slots meanwhile.
    fn comes_with_orders(self, terms: Terms) -> bool {
        terms.sharded && (self == Self::Move || self.kills())
    }

    /// Whether slots move, by orders or because the members change.
    pub(crate) fn moves_slots(self, terms: Terms) -> bool {
        self.comes_with_orders(terms)
            || (terms.sharded && matches!(self, Self::Join | Self::Removal))
            // A replica that leaves its node ends watches and copies as a move does.
            || (terms.placed && self != Self::Handover)
    }

    pub(crate) fn freezes(self) -> bool {
        matches!(self, Self::Freeze | Self::Stall(_))
    }

    /// How long the other nodes may take to notice it.
    pub(crate) fn grace(self, terms: Terms) -> Duration {
        let slack = Duration::from_secs(if terms.busy { 2 } else { 0 });
        match self {
            Self::Kill | Self::Restart => Duration::from_secs(1) + slack,
            // Waits end after two seconds of silence, subscriptions after four.
            Self::Freeze => Duration::from_millis(4500) + slack,
            Self::Stall(time) => time,
            Self::Stop | Self::Join | Self::Removal | Self::Handover | Self::Move => {
                LAST_RESORT_SPEEDUP
            }
        }
    }
}

/// Which node an event is aimed at.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Target {
    Leader,
    /// A follower whose clients write and publish.
    Client,
    /// A follower whose clients only wait, listen and read.
    Third,
}

impl Target {
    pub(crate) const ALL: [Self; 3] = [Self::Leader, Self::Client, Self::Third];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Client => "client",
            Self::Third => "third",
        }
    }

    /// Its place among the first nodes.
    pub(crate) fn place(self, leader: usize, terms: Terms) -> usize {
        (leader + self as usize) % terms.initial_members()
    }
}

/// The first nodes, with the options that these workloads need.
pub(crate) fn start_cluster(dir: &Path, rows: &[&Row], free: FreePorts, terms: Terms) -> Nodes {
    std::fs::create_dir_all(dir).expect("a directory");
    let patient = terms.busy.then_some("--election-hold-ms 15000");
    let options = rows.iter().map(|row| row.options).chain(patient);
    let words = options
        .flat_map(str::split_whitespace)
        .chain(shards::options(terms.sharded, terms.placed));
    let options = words.map(|word| word.replace("DIR", &dir.display().to_string()));
    let nodes = Nodes::start(
        terms.initial_members(),
        dir,
        &Arc::new(Network::Direct),
        free,
        options.collect(),
    );
    if terms.sharded {
        shards::turn_on(&nodes.addresses());
    }
    nodes
}

/// An event on a stage.
pub(crate) struct Play<'a> {
    nodes: &'a mut Nodes,
    stage: Arc<Stage>,
    event: Event,
    target: Target,
    /// The node that leads when the event comes.
    leader: usize,
}

/// A workload at work, and why its clients did not get on.
struct Running {
    workload: Box<dyn Workload>,
    stuck: Option<String>,
}

impl<'a> Play<'a> {
    /// `run` tells it from the earlier ones on these nodes.
    pub(crate) fn new(
        nodes: &'a mut Nodes,
        event: Event,
        target: Target,
        run: u64,
        terms: Terms,
    ) -> Self {
        let leader = until("a leader", || nodes.leader());
        let addresses = nodes.addresses();
        let setting = Setting {
            run,
            dir: nodes.dir().to_owned(),
            places: addresses.len() + usize::from(event == Event::Join),
            writers_at: [leader, Target::Client.place(leader, terms)],
            spare_port: nodes.spare_port(),
            terms,
        };
        Self {
            stage: Arc::new(Stage::new(setting, &addresses)),
            nodes,
            event,
            target,
            leader,
        }
    }

    pub(crate) fn stage(&self) -> &Arc<Stage> {
        &self.stage
    }

    /// The verdict of each workload. An error means that the run could not be made.
    pub(crate) fn run(mut self, rows: &[&Row]) -> Result<Vec<Verdict>, String> {
        let mut all = Vec::new();
        for row in rows {
            let workload = (row.start)(&self.stage)?;
            all.push(Running {
                workload,
                stuck: None,
            });
        }
        get_on(&mut all, Phase::Before);
        self.stage.lead(self.leader)?;
        let blow = self.strike()?;
        self.stage.note(blow);
        sleep(self.event.grace(self.stage.setting.terms));
        self.nodes.finish_moves();
        if !matches!(self.event, Event::Stall(_)) {
            get_on(&mut all, Phase::During);
        }
        self.stage.hurry(LAST_RESORT_SPEEDUP);
        self.repair()?;
        if self.stage.setting.terms.sharded {
            shards::wait_until_balanced(&self.stage.serving_addresses());
        }
        let healed = Some(Moment::now());
        self.stage.note(Blow { healed, ..blow });
        get_on(&mut all, Phase::After);
        let verdicts = all.into_iter().map(|running| {
            let mut verdict = running.workload.finish().unwrap_or_else(Verdict::failed);
            verdict.faults.splice(..0, running.stuck);
            verdict
        });
        Ok(verdicts.collect())
    }

    fn place(&self) -> usize {
        self.target.place(self.leader, self.stage.setting.terms)
    }

    fn strike(&mut self) -> Result<Blow, String> {
        let place = self.place();
        let first_order = self
            .event
            .comes_with_orders(self.stage.setting.terms)
            .then(Moment::now);
        if first_order.is_some() {
            self.nodes.start_moves(place);
        }
        self.stage.hurry(LAST_RESORT_SPEEDUP);
        sleep(RUN_UP);
        let began = first_order.unwrap_or_else(Moment::now);
        let health = match self.event {
            Event::Kill | Event::Restart => {
                self.nodes.kill(place);
                Health::Down
            }
            Event::Stop => {
                self.stop(place)?;
                Health::Down
            }
            Event::Freeze | Event::Stall(_) => {
                self.nodes.pause(place);
                Health::Frozen
            }
            Event::Join => {
                self.join(place)?;
                Health::Serves
            }
            Event::Removal => {
                self.nodes.dismiss(place);
                Health::Removed
            }
            Event::Handover => {
                let recovered = match self.target {
                    Target::Leader => Target::Third.place(self.leader, self.stage.setting.terms),
                    _ => place,
                };
                self.stage.lead(recovered)?;
                Health::Serves
            }
            Event::Move => Health::Serves,
        };
        let struck = Moment::now();
        self.stage.set_health(place, health);
        if self.event == Event::Restart {
            self.nodes.start_again(place);
        }
        Ok(Blow {
            event: self.event,
            place,
            initial_members: self.stage.setting.terms.initial_members(),
            began,
            struck,
            healed: None,
        })
    }

    fn repair(&mut self) -> Result<(), String> {
        let place = self.place();
        match self.event {
            Event::Removal => {
                self.stage.set_health(place, Health::Down);
                return self.stop(place);
            }
            Event::Handover if self.target == Target::Leader => self.stage.lead(place)?,
            _ => self.nodes.revive(),
        }
        self.wait_until_it_serves(place)
    }

    fn stop(&mut self, place: usize) -> Result<(), String> {
        match self.nodes.terminate(place) {
            status if status.success() => Ok(()),
            status => Err(format!("node {} ends with {status}", place + 1)),
        }
    }

    fn join(&mut self, through: usize) -> Result<(), String> {
        let new = self.nodes.count();
        self.nodes.grow(through);
        self.stage.add(self.nodes.address(new));
        self.nodes.settle();
        let voters = || self.stage.info(new, "raft", "raft_voters");
        self.stage.wait(|| match voters()?.parse() == Ok(new + 1) {
            true => Ok(()),
            false => Err("the new node does not get to vote".to_owned()),
        })?;
        self.wait_until_it_serves(new)
    }

    fn wait_until_it_serves(&self, place: usize) -> Result<(), String> {
        self.stage.wait(|| self.stage.ask_at(place, "EXISTS -"))?;
        self.stage.set_health(place, Health::Serves);
        Ok(())
    }
}

/// A workload whose clients are stuck is not waited for again.
fn get_on(all: &mut [Running], phase: Phase) {
    for running in all.iter_mut().filter(|running| running.stuck.is_none()) {
        let stuck = running.workload.get_on(phase).err();
        running.stuck = stuck.map(|why| format!("{}: {why}", phase.name()));
    }
}
