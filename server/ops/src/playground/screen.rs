//! The playground's output. On a terminal the figures of `--chaos` are one live line below the events; elsewhere they are plain lines.

use std::cell::Cell;
use std::io::{self, IsTerminal, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use os::logging::counted;

use super::load::{CLIENTS, KEY_PREFIX, LoadStats};
use super::node::{ChildNode, DOWNTIME};
use super::plan::{HOST, PlaygroundPlan};
use super::sites::Sites;

/// Goes to the start of the line, and erases it.
const ERASE_LINE: &str = "\r\x1b[K";

/// A live line that wraps could not be erased.
const WRAP_OFF: &str = "\x1b[?7l";
const WRAP_ON: &str = "\x1b[?7h";

/// The interval between two plain lines of figures.
const PLAIN_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct Screen {
    is_terminal: bool,
    /// When the cluster became ready. Events are printed from then on, with the elapsed time.
    ready: Option<Instant>,
    last_figures: Instant,
    is_closed: Cell<bool>,
}

impl Screen {
    pub(super) fn new() -> Self {
        let is_dumb = std::env::var_os("TERM").is_some_and(|name| name == "dumb");
        Self {
            is_terminal: io::stdout().is_terminal() && !is_dumb,
            ready: None,
            last_figures: Instant::now(),
            is_closed: Cell::new(false),
        }
    }

    /// Whether a write has failed on a closed pipe.
    pub(super) fn is_closed(&self) -> bool {
        self.is_closed.get()
    }

    pub(super) fn starting(&self, nodes: usize, folder: &Path) {
        let (nodes, folder) = (counted(nodes, "node"), folder.display());
        self.print(&format!(
            "Starting {nodes}, with data and logs in {folder}\n"
        ));
    }

    pub(super) fn ready(
        &mut self,
        nodes: &[ChildNode],
        leader: usize,
        plan: &PlaygroundPlan,
        link: &str,
        has_chaos: bool,
    ) {
        let mut lines = vec![String::new()];
        for (at, node) in nodes.iter().enumerate() {
            let role = if at == leader { "  leader" } else { "" };
            let site = plan
                .site(at)
                .map_or_else(String::new, |it| format!("  {it}"));
            lines.push(format!(
                "  node {}  {HOST}:{}  pid {}{site}{role}",
                node.id,
                node.port,
                node.pid()
            ));
        }
        lines.push(format!("\n  Connect:          {}", plan.redis_cli(0)));
        lines.push(format!("  Status page:      {link}"));
        if has_chaos {
            lines.push(format!(
                "\n{CLIENTS} clients count up {KEY_PREFIX}1 to {CLIENTS}, and check each write.\n\
                 Every few seconds a node is killed, most often the leader."
            ));
        } else if plan.bind != HOST {
            // Outside of a container, its process ids would name other processes.
            lines.push(format!(
                "  Stop the leader:  {} shutdown\n",
                plan.redis_cli(leader)
            ));
        } else {
            lines.push(format!(
                "  Kill the leader:  kill -9 {}\n",
                nodes[leader].pid()
            ));
        }
        if let Some((primary, standby)) = plan.site(0).zip(plan.site(plan.ports.len() - 1)) {
            let pids = nodes[..plan.per_site].iter().map(|it| it.pid().to_string());
            lines.push(format!(
                "  Switch to {standby}:   {} RAFT.SWITCH\n  Lose {primary}:        kill -9 {}\n",
                plan.redis_cli(plan.per_site),
                Vec::from_iter(pids).join(" ")
            ));
        }
        if plan.bind != HOST {
            lines.push("It listens on all addresses. In a container, publish each port above under its own number.".to_owned());
        }
        lines.push(format!(
            "You can connect to any node. A killed node comes back after {} seconds.\n\
             Ctrl-C ends all nodes and deletes the data.\n\n",
            DOWNTIME.as_secs()
        ));
        self.print(&lines.join("\n"));
        self.last_figures = Instant::now();
        self.ready = Some(self.last_figures);
    }

    pub(super) fn site_lost(&self, plan: &PlaygroundPlan, sites: &Sites, folder: &Path) {
        let (cli, site) = (
            plan.redis_cli(sites.standby()),
            plan.site(sites.primary().start),
        );
        self.event(&format!(
            "the site {} is lost, and stays down until you promote the other one\n\n  \
             See the effect:   {cli} RAFT.RECOVER TEXT\n  \
             Promote:          {cli} RAFT.RECOVER LOSE-WRITES SECRET {}\n",
            site.unwrap_or_default(),
            plan.secret_word(folder)
        ));
    }

    pub(super) fn event(&self, text: &str) {
        if let Some(ready) = self.ready {
            let seconds = ready.elapsed().as_secs_f64();
            self.print(&format!("{seconds:6.1} s  {text}\n"));
        }
    }

    pub(super) fn progress(&mut self, load_stats: &LoadStats) {
        if self.is_terminal {
            self.print(&format!("{WRAP_OFF}{load_stats}{WRAP_ON}"));
        } else if self.last_figures.elapsed() >= PLAIN_INTERVAL {
            self.last_figures = Instant::now();
            self.event(&load_stats.to_string());
        }
    }

    /// `ends` counts the node exits, and `of_leaders` the leader exits among them.
    pub(super) fn summary(&self, load_stats: &LoadStats, (ends, of_leaders): (u64, u64)) {
        let verdict = match (load_stats.lost, CLIENTS - load_stats.read_back) {
            (0, 0) => "The cluster has every acknowledged write.".to_owned(),
            (_, 0) => "The cluster lacks acknowledged writes.".to_owned(),
            (_, unread) => format!(
                "{unread} of {CLIENTS} counters could not be read back, so a late loss would not show."
            ),
        };
        self.print(&format!(
            "\nNodes killed: {ends}, leaders among them: {of_leaders}\nWrites: {load_stats}\n{verdict}\n"
        ));
    }

    pub(super) fn ended(&self) {
        self.print("All nodes have ended, and their data is deleted.\n");
    }

    /// Prints `text` in place of the live line, if there is one.
    fn print(&self, text: &str) {
        let erase = if self.is_terminal { ERASE_LINE } else { "" };
        let mut out = io::stdout().lock();
        // After SIGHUP the terminal is gone, and the playground must still shut down cleanly.
        let written = write!(out, "{erase}{text}").and_then(|()| out.flush());
        if written.is_err_and(|error| error.kind() == io::ErrorKind::BrokenPipe) {
            self.is_closed.set(true);
        }
    }
}

impl Drop for Screen {
    /// An error message may follow, and must not join the live line.
    fn drop(&mut self) {
        self.print("");
    }
}
