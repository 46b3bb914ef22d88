//! The state of the cluster in a sentence, and a row for each member: for RAFT.INFO TEXT and the status page.

use base::config::peers::host_port;
use node::health::copies::{CopyState, RegionCopies};
use node::health::report::Reports;
use node::services::Shared;
use node::services::standby::{StandbyFigures, StandbyStatus};
use os::logging::{counted, named};
use storage::ids::{FIRST_REGION, StoreId};
use storage::proto::stats::Report;

use super::shard::status::Overview;

/// A member. Its role, vote and lag are those in the Root.
pub struct MemberRow<'a> {
    /// Its id.
    pub node: StoreId,
    /// Where clients reach it. A single node may not know that.
    pub address: Option<String>,
    /// Its role in Raft, if it answers.
    pub role: Option<&'a str>,
    /// The state of its worst replica, in words.
    pub state: &'static str,
    /// Whether it leads a majority that answers.
    pub leads: bool,
    votes: bool,
    /// The entries that it lacks.
    pub lag: Option<u64>,
    /// Its report, if it answers.
    pub report: Option<&'a Report>,
}

/// The cluster at one moment, as this node sees it.
pub struct ClusterStatus<'a> {
    shared: &'a Shared,
    reports: &'a Reports,
    root: RegionCopies,
    /// `None` unless the cluster is sharded.
    pub overview: Option<Overview>,
}

impl<'a> ClusterStatus<'a> {
    /// Judges by the reports on health.
    pub fn of(shared: &'a Shared, reports: &'a Reports) -> Self {
        Self {
            shared,
            reports,
            root: RegionCopies::of(shared, reports, FIRST_REGION),
            overview: Overview::of(shared, reports).filter(|_| !shared.regions.was_removed()),
        }
    }

    /// The state of the node's worst replica.
    fn state_of(&self, store: StoreId) -> CopyState {
        let regions = self.overview.iter().flat_map(|it| &it.regions);
        let copies = regions.flat_map(|it| &it.copies.all).chain(&self.root.all);
        let own = copies.filter(|(of, _)| *of == store);
        own.map(|(_, state)| *state)
            .max()
            .unwrap_or(CopyState::Behind)
    }

    /// Says which nodes are away, and whether the cluster still serves. The tone comes first: `good`, `warn` or `bad`.
    pub fn headline(&self) -> (&'static str, String) {
        if self.shared.regions.was_removed() {
            return ("bad", "This node was removed from the cluster.".to_owned());
        }
        let stores = || self.root.all.iter().map(|(store, _)| *store);
        let mut sentences = Vec::new();
        for (state, one, several) in [
            (CopyState::Missing, "does not answer", "do not answer"),
            (CopyState::Behind, "is catching up", "are catching up"),
        ] {
            let found: Vec<_> = stores().filter(|it| self.state_of(*it) == state).collect();
            if !found.is_empty() {
                let verb = if found.len() == 1 { one } else { several };
                sentences.push(format!("{} {verb}.", named("Node", &found)));
            }
        }
        let is_whole = stores().all(|it| self.state_of(it) == CopyState::Current);
        let (tone, service) = match (self.service(), stores().count()) {
            (Err(outage), _) => ("bad", outage),
            (Ok(how), _) if !is_whole => {
                ("warn", format!("The cluster is still available: {how}."))
            }
            (Ok(_), 1) => ("good", "This node runs alone.".to_owned()),
            (Ok(how), all) if self.voters() == 2 => (
                "warn",
                format!(
                    "All {all} nodes are up to date, and {how}. With only 2 voters, one more failure stops the cluster: add a third."
                ),
            ),
            (Ok(how), all) => (
                "good",
                format!("All {all} nodes are up to date, and {how}."),
            ),
        };
        sentences.push(service);
        let standby = StandbyFigures::of(self.shared);
        sentences.extend(standby.map(|it| self.of_standby(it)));
        let is_behind = standby.is_some_and(StandbyFigures::needs_attention);
        (
            if is_behind && tone == "good" {
                "warn"
            } else {
                tone
            },
            sentences.join(" "),
        )
    }

    fn of_standby(&self, figures: StandbyFigures) -> String {
        let members = self.shared.regions.root().members();
        let nodes = Vec::from_iter(members.at_site(true).map(|it| it.store));
        let state = match figures.status {
            StandbyStatus::Ok => format!("{:.1} s behind", figures.lag_ms as f64 / 1000.0),
            StandbyStatus::Copying => "still copying".to_owned(),
            StandbyStatus::Unreachable => "without a majority that answers".to_owned(),
        };
        format!(
            "The standby site {} ({}) is {state}.",
            members.sites.standby,
            named("node", &nodes)
        )
    }

    fn voters(&self) -> usize {
        let members = self.shared.regions.root().members();
        members.list.iter().filter(|it| it.voter).count()
    }

    /// Returns how all slots are served, or as the error a sentence that says which slots are not.
    fn service(&self) -> Result<String, String> {
        let Some(overview) = &self.overview else {
            let leads = self.root.leader.map(|it| format!("node {it} leads"));
            return leads.ok_or_else(|| "There is no leader: requests wait or fail.".to_owned());
        };
        let stopped = overview.regions.iter();
        let stopped = stopped.filter(|it| it.copies.leader.is_none() && !it.slots.is_empty());
        let slots: Vec<_> = stopped.map(|it| it.slots.len()).collect();
        if slots.is_empty() {
            return Ok("all slots are served".to_owned());
        }
        Err(format!(
            "There is no leader in {}: requests for {} wait or fail.",
            counted(slots.len(), "Region"),
            counted(slots.iter().sum(), "slot")
        ))
    }

    /// All members.
    pub fn members(&self) -> Vec<MemberRow<'a>> {
        let was_removed = self.shared.regions.was_removed();
        let of_leader = self.root.leader.and_then(|it| self.reports.of(it));
        let members = self.shared.regions.root().members();
        let rows = members.list.iter().map(|member| {
            let report = self.reports.of(member.store);
            let (role, state) = match report {
                Some(_) if was_removed => (None, "removed"),
                None if was_removed => (None, "not known here"),
                _ => (
                    report.map(|it| it.role.as_str()),
                    self.state_of(member.store).name(),
                ),
            };
            MemberRow {
                node: member.store,
                address: (!member.host.is_empty()).then(|| host_port(&member.host, member.port)),
                role,
                state,
                leads: self.root.leader == Some(member.store),
                votes: member.voter,
                // A new leader does not know the log index of a silent node.
                lag: report
                    .and(of_leader)
                    .and_then(|leader| leader.lag.get(&member.store.get()).copied()),
                report,
            }
        });
        rows.collect()
    }

    /// The lines of a table of the members, and then the headline.
    pub(super) fn table(&self) -> Vec<String> {
        let headings = [
            "node", "address", "role", "votes", "state", "lag", "clients", "version",
        ];
        let mut rows = vec![headings.map(str::to_owned)];
        for member in self.members() {
            let cells = [
                Some(member.node.to_string()),
                member.address,
                member.role.map(str::to_owned),
                Some(if member.votes { "yes" } else { "no" }.to_owned()),
                Some(member.state.to_owned()),
                member.lag.map(|it| it.to_string()),
                member.report.map(|it| it.clients.to_string()),
                member.report.map(|it| it.version.clone()),
            ];
            rows.push(cells.map(|it| it.unwrap_or_else(|| "-".to_owned())));
        }
        let mut lines = vec![String::new(); rows.len()];
        for column in 0..headings.len() {
            let width = rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
            for (line, row) in lines.iter_mut().zip(&rows) {
                *line += &format!("{:width$}  ", row[column]);
            }
        }
        lines.push(self.headline().1);
        if self.overview.is_some() {
            lines.push("Role, votes and lag are those in the Root. RAFT.SHARD STATUS TEXT shows all Regions.".to_owned());
        }
        lines
    }
}
