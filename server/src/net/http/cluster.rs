//! The cluster on the status page: its state in a sentence, its members and its Regions.

use base::config::peers::host_port;
use base::insight::LoadHistory;
use base::os::logging::{counted, named};
use node::health::copies::{CopyState, RegionCopies};
use node::health::report::Reports;
use node::services::Shared;
use ops::admin::raft::shard::status::Overview;
use serde_json::{Value, json};
use storage::ids::{FIRST_REGION, StoreId};
use storage::shard::Slots;

/// The cluster at one moment, as this node sees it.
pub(super) struct ClusterStatus<'a> {
    shared: &'a Shared,
    reports: &'a Reports,
    root: RegionCopies,
    overview: Option<Overview>,
}

impl<'a> ClusterStatus<'a> {
    pub(super) fn of(shared: &'a Shared, reports: &'a Reports) -> Self {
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

    /// Says which nodes are away, and whether the cluster still serves. The tone is a class of the style sheet.
    pub(super) fn headline(&self) -> Value {
        if self.shared.regions.was_removed() {
            return json!({"tone": "bad", "text": "This node was removed from the cluster."});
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
            (Ok(how), all) => (
                "good",
                format!("All {all} nodes are up to date, and {how}."),
            ),
        };
        sentences.push(service);
        json!({"tone": tone, "text": sentences.join(" ")})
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

    pub(super) fn members(&self) -> Value {
        let was_removed = self.shared.regions.was_removed();
        let of_leader = self.root.leader.and_then(|it| self.reports.of(it));
        let members = self.shared.regions.root().members();
        let rows = members.list.iter().map(|member| {
            let report = self.reports.of(member.store);
            let (role, state) = match report {
                Some(_) if was_removed => (None, "removed"),
                None if was_removed => (None, "not known here"),
                _ => (report.map(|it| &it.role), name(self.state_of(member.store))),
            };
            // The history begins with the process, so a short one shows a recent start.
            let seconds = report.map(|it| it.history.len());
            json!({
                "node": member.store.get(),
                "address": (!member.host.is_empty()).then(|| host_port(&member.host, member.port)),
                "role": role,
                "state": state,
                "leads": self.root.leader == Some(member.store),
                // A new leader does not know the log index of a silent node.
                "lag": report.and(of_leader).and_then(|leader| leader.lag.get(&member.store.get())),
                "upSeconds": seconds.filter(|it| *it < LoadHistory::MAX_SECONDS),
                "clients": report.map(|report| report.clients),
                "version": report.map(|report| &report.version),
            })
        });
        rows.collect()
    }

    pub(super) fn sharding(&self) -> Option<Value> {
        let overview = self.overview.as_ref()?;
        let ranges =
            |slots: &Slots| Value::from_iter(slots.ranges().iter().map(|it| [it.first, it.last]));
        let regions = overview.regions.iter().map(|region| {
            let copies = region.copies.all.iter();
            let copies = copies.map(|(store, it)| json!({"node": store.get(), "state": name(*it)}));
            json!({
                "id": region.id.get(),
                "leader": region.copies.leader.map(StoreId::get),
                "copies": Value::from_iter(copies),
                "slots": region.slots.len(),
                "ranges": ranges(&region.slots),
                "keys": region.keys,
                "memory": region.memory_bytes,
                "disk": region.disk_bytes,
            })
        });
        let moves = overview.moves.iter().map(|row| {
            json!({"target": row.target.get(), "ranges": ranges(&row.slots), "percent": row.percent, "text": row.text})
        });
        Some(json!({
            "text": overview.summary,
            "percent": overview.percent,
            "regions": Value::from_iter(regions),
            "moves": Value::from_iter(moves),
        }))
    }
}

fn name(state: CopyState) -> &'static str {
    match state {
        CopyState::Current => "up to date",
        CopyState::Leaderless => "in election",
        CopyState::Behind => "catching up",
        CopyState::Missing => "no answer",
    }
}
