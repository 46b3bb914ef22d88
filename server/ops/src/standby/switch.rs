//! RAFT.SWITCH on a standby node: makes its site the primary one, without losing a write.
//!
//! One entry of the Root exchanges the sites. The leaders do the rest (`raftstore::peer::membership::sites`), even if this node fails.

use std::sync::Arc;
use std::time::Duration;

use node::region::failure;
use node::services::Shared;
use node::services::standby::{MOST_LAG_MS, StandbyFigures, StandbyStatus};
use raftstore::Members;
use storage::proto::command::MemberAction;
use storage::proto::standby::Notice;
use storage::proto::standby::query::Of;
use tokio::time::{sleep, timeout};

use super::{ask_each, own_site};

/// How long the command waits for the switchover. It goes on after that.
const LIMIT: Duration = Duration::from_secs(30);

/// The time between two checks of its progress.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Switches to this node's site. An error is the reply.
pub(crate) async fn run(shared: &Arc<Shared>) -> Result<(), String> {
    let (root, own) = (shared.regions.root(), shared.store.id);
    let confirmed = timeout(shared.store.election_hold(), root.barrier()).await;
    if !matches!(confirmed, Ok(Ok(()))) {
        return Err(
            "ERR the primary site does not answer. If it is lost for good, see RAFT.RECOVER TEXT"
                .to_owned(),
        );
    }
    let status = root.status();
    let site = status.members.site_of(own).to_owned();
    if status.members.is_standby(own) {
        check_ready(shared, &status.members).map_err(|why| {
            format!("ERR the site {site} is not ready, so nothing has changed: {why}")
        })?;
        let mut request = status.change_request(MemberAction::SetSites, own, 0);
        request.membership.get_or_insert_default().sites = Some(status.members.switched_sites());
        tracing::warn!("RAFT.SWITCH: the site {site} takes over");
        let logged = shared.regions.log(request).await;
        let _ = timeout(LIMIT, root.barrier()).await;
        if let Err(failure) = logged
            && root.members().is_standby(own)
        {
            return Err(failure::text(&failure));
        }
    }
    timeout(LIMIT, until_switched(shared, &site)).await.map_err(|_| {
        format!("UNCERTAIN the site {site} has not taken over all shards yet, and goes on with it. Keep both sites running, and send RAFT.SWITCH again")
    })
}

fn check_ready(shared: &Shared, members: &Members) -> Result<(), String> {
    if members.is_switching() {
        return Err("the last switchover has not ended".to_owned());
    }
    for member in members.at_site(true) {
        if !shared.store.reaches(member.store) {
            return Err(format!(
                "node {} does not answer. Start it, or remove it with RAFT.NODE REMOVE",
                member.store
            ));
        } else if !member.has_joined() {
            return Err(format!("node {} is still copying the data", member.store));
        }
    }
    let root = shared.regions.root().shard();
    let wanted = members
        .at_site(true)
        .count()
        .min(root.map().replicas as usize);
    let mut placements = root.map().placements.iter();
    if let Some((id, _)) =
        placements.find(|(_, it)| it.taken().filter(|it| members.is_standby(*it)).count() < wanted)
    {
        return Err(format!("its nodes are still copying Region {id}"));
    }
    match StandbyFigures::of(shared).filter(|it| it.status == StandbyStatus::Ok) {
        None => Err("its standby_status is copying".to_owned()),
        Some(it) if it.lag_ms >= MOST_LAG_MS => Err(format!("it is {} s behind", it.lag_ms / 1000)),
        Some(_) => Ok(()),
    }
}

/// Waits until no Region of the nodes that answer has a voter at the other site.
async fn until_switched(shared: &Arc<Shared>, site: &str) {
    loop {
        let reports = ask_each(shared, &own_site(shared), &Of::Notice(Notice::default())).await;
        if reports.iter().all(|(_, it)| it.primary == site) {
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}
