//! `tinykv-server --playground` runs a cluster on this machine, for trying failovers. Each node is a child process of this program.
//!
//! The playground starts the nodes, prints the leader, and restarts each node that exits. With `--chaos` it also writes, kills
//! nodes, and counts the acknowledged writes that the cluster has lost.
//!
//! Nothing stays behind, even after SIGKILL: one shell kills the nodes, and another then deletes the folder.
//!
//! | module | its job |
//! |---|---|
//! | `request` | takes `--playground`, `--chaos` and `--standby` from the command line, and refuses options that cannot go to all nodes |
//! | `plan` | the ports and the arguments of each node |
//! | `group` | the process group of the nodes |
//! | `node` | starts, probes and kills one process |
//! | `link` | a proxy that gives the status page one address |
//! | `chaos` | which node is killed, and when |
//! | `sites` | the two sites of `--standby` |
//! | `load`, `counter` | the clients that write; the detection of lost writes |
//! | `screen` | the terminal |

mod chaos;
mod counter;
mod group;
mod link;
mod load;
mod node;
mod plan;
mod request;
mod screen;
mod sites;

use std::io;
use std::time::Duration;

use anyhow::ensure;
use base::config::Settings;
use futures_util::future::{join_all, select_all};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::sleep;

use crate::temporary::{Cleaner, TemporaryDirectory};
use chaos::Chaos;
use group::ProcessGroup;
use link::PlaygroundLink;
use load::Workload;
use node::{ChildNode, DOWNTIME, ProbeStatus};
use plan::PlaygroundPlan;
pub use request::PlaygroundArgs;
use screen::Screen;
use sites::Sites;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Runs the playground until a signal ends it. `settings` come from the options for all nodes only. Lost writes are an error.
pub fn run(request: &PlaygroundArgs, settings: &Settings) -> anyhow::Result<()> {
    request.check(settings)?;
    let plan = PlaygroundPlan::new(request, settings)?;
    plan.check_ports()?;
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().build()?.block_on(async {
        let mut signals = Signals::new()?;
        let mut playground = Playground::start(plan).await?;
        tokio::select! {
            played = playground.play(request.has_chaos) => played?,
            () = signals.next() => {}
        }
        playground.finish(&mut signals).await
    })
}

struct Signals([Signal; 3]);

impl Signals {
    fn new() -> io::Result<Self> {
        Ok(Self([
            signal(SignalKind::interrupt())?,
            signal(SignalKind::terminate())?,
            signal(SignalKind::hangup())?,
        ]))
    }

    async fn next(&mut self) {
        select_all(self.0.iter_mut().map(|signal| Box::pin(signal.recv()))).await;
    }
}

struct Playground {
    plan: PlaygroundPlan,
    /// Declared before `folder`, so that the nodes are killed before the folder is deleted.
    nodes: Vec<ChildNode>,
    group: ProcessGroup,
    folder: TemporaryDirectory,
    link: PlaygroundLink,
    screen: Screen,
    /// The index of the last known leader, while its process runs.
    leader: Option<usize>,
    load: Option<Workload>,
    sites: Option<Sites>,
    /// The number of node exits, and of leader exits among them.
    ends: (u64, u64),
}

impl Playground {
    async fn start(mut plan: PlaygroundPlan) -> anyhow::Result<Self> {
        let link = PlaygroundLink::open(&plan).await?;
        let group = ProcessGroup::create()?;
        let folder = TemporaryDirectory::create("tinykv-playground", Cleaner::Child)?;
        let screen = Screen::new();
        screen.starting(plan.ports.len(), folder.path());
        plan.prepare(&folder)?;
        let nodes = (0..plan.per_site).map(|at| plan.start_node((at, at + 1), &folder, &group));
        Ok(Self {
            nodes: nodes.collect::<Result<_, _>>()?,
            sites: plan.site(0).map(|_| Sites::new(plan.per_site)),
            group,
            plan,
            folder,
            link,
            screen,
            leader: None,
            load: None,
            ends: (0, 0),
        })
    }

    /// The main loop. It returns if a node cannot start, or the output is closed.
    async fn play(&mut self, has_chaos: bool) -> anyhow::Result<()> {
        let leader = loop {
            self.check().await?;
            if let Some(leader) = self.leader_of_all() {
                break leader;
            }
        };
        let link = self.link.url(&self.plan.password);
        self.screen
            .ready(&self.nodes, leader, &self.plan, &link, has_chaos);
        let mut chaos = has_chaos.then(Chaos::default);
        self.load = has_chaos.then(|| Workload::start(&self.plan)).transpose()?;
        while !self.screen.is_closed() {
            self.check().await?;
            let (leader, count) = (self.leader_of_all(), self.nodes.len());
            if let Some(victim) = chaos.as_mut().and_then(|it| it.victim(leader, count)) {
                self.nodes[victim].kill();
            }
        }
        Ok(())
    }

    /// The leader, if all nodes are ready.
    fn leader_of_all(&self) -> Option<usize> {
        let is_ready = |node: &ChildNode| node.health() >= ProbeStatus::Ready;
        let is_complete = self.sites.as_ref().is_none_or(Sites::is_complete);
        self.leader
            .filter(|_| is_complete && self.nodes.iter().all(is_ready))
    }

    /// Keeps a lost primary site down until the other one is promoted, and lets empty nodes join.
    fn follow_sites(&mut self) -> anyhow::Result<()> {
        let Some(sites) = &mut self.sites else {
            return Ok(());
        };
        self.leader.into_iter().for_each(|at| sites.note_leader(at));
        let has_standby = self.nodes.len() > self.plan.per_site;
        if has_standby
            && self.nodes[sites.primary()].iter().all(ChildNode::has_ended)
            && sites.lose_primary()
        {
            self.screen.site_lost(&self.plan, sites, self.folder.path());
        }
        let is_settled = |(at, node): (usize, &ChildNode)| {
            sites.holds_back(at) || node.health() >= ProbeStatus::Ready
        };
        if self.leader.is_some()
            && self.nodes.iter().enumerate().all(is_settled)
            && let Some((at, id)) = sites.next_to_join()
        {
            let node = self.plan.start_node((at, id), &self.folder, &self.group)?;
            self.screen.event(&format!(
                "{node} joins the standby site with an empty directory"
            ));
            match self.nodes.get_mut(at) {
                Some(lost) => std::fs::remove_dir_all(plan::data_dir(
                    &self.folder,
                    std::mem::replace(lost, node).id,
                ))?,
                None => self.nodes.push(node),
            }
        }
        Ok(())
    }

    /// Waits for one poll interval, restarts the nodes that are due, and prints the changes.
    async fn check(&mut self) -> anyhow::Result<()> {
        sleep(POLL_INTERVAL).await;
        for (at, node) in self.nodes.iter_mut().enumerate() {
            if let Some(how) = node.reap()? {
                let has_led = self.leader.take_if(|leader| *leader == at).is_some();
                self.ends = (self.ends.0 + 1, self.ends.1 + u64::from(has_led));
                let role = if has_led { ", the leader," } else { "" };
                let seconds = DOWNTIME.as_secs();
                self.screen
                    .event(&format!("{node}{role} {how}; next start in {seconds} s"));
            } else if node.is_due() && !self.sites.as_ref().is_some_and(|it| it.holds_back(at)) {
                node.start()?;
                self.screen.event(&format!("{node} starts again"));
            }
        }
        let have_caught_up = join_all(self.nodes.iter_mut().map(ChildNode::probe)).await;
        for (at, node) in self.nodes.iter().enumerate() {
            if node.health() == ProbeStatus::Leads && self.leader.replace(at) != Some(at) {
                self.screen.event(&format!("{node} leads"));
            } else if have_caught_up[at] {
                self.screen.event(&format!("{node} has caught up"));
            }
        }
        self.follow_sites()?;
        self.link
            .follow(&self.nodes, self.load.as_ref().map(Workload::load_stats));
        if let Some(load) = &self.load {
            for (key, trouble) in load.take_troubles() {
                self.screen.event(&format!("{key} {trouble}"));
            }
            self.screen.progress(&load.load_stats());
        }
        Ok(())
    }

    /// Reads the counters a last time, unless another signal comes. Then kills the nodes, and deletes the folder.
    async fn finish(mut self, signals: &mut Signals) -> anyhow::Result<()> {
        let mut lost = 0;
        if let Some(load) = self.load.take() {
            load.stop();
            self.screen.event("reading the counters back");
            while !load.has_ended() {
                // The majority may need a node that has yet to restart.
                tokio::select! {
                    checked = self.check() => checked?,
                    () = signals.next() => break,
                }
            }
            let load_stats = load.load_stats();
            self.screen.summary(&load_stats, self.ends);
            lost = load_stats.lost;
        }
        drop(self.nodes);
        drop(self.folder);
        self.screen.ended();
        ensure!(
            lost == 0,
            "acknowledged writes are missing. If nobody has changed or evicted the keys {}*, report this as a bug",
            load::KEY_PREFIX
        );
        Ok(())
    }
}
