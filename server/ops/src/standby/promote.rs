//! Promotes the standby site after the loss of the primary site.
//!
//! The nodes of the site agree on one [`Promotion`] by a round of Paxos, so that two operators cannot create two clusters. Each node then
//! restarts, and carries it out ([`crate::cluster::promotion`]).

use std::sync::Arc;
use std::time::{Duration, Instant};

use node::services::Shared;
use os::logging::{list, named};
use prost::Message;
use raftstore::Member;
use sha2::{Digest, Sha256};
use storage::ids::StoreId;
use storage::proto::standby::query::Of;
use storage::proto::standby::{Ballot, Promotion, Proposal, Report};
use storage::proto::store::StoreAddress;

use super::follow::rank;
use super::{ask, ask_each, own_site, plan};
use crate::transfer::backup::time;

/// How long a silent node is asked again. One that is left out must copy everything later.
const PATIENCE: Duration = Duration::from_millis(1500);

/// The way out if the site cannot be promoted.
const ALONE: &str = "If that is impossible, restore a backup, or let one node go on by itself: see RAFT.RECOVER ALONE TEXT";

/// Whether RAFT.RECOVER on this node means a promotion: it is a standby, or was one when an unfinished switchover or promotion began.
pub(crate) fn applies(shared: &Shared) -> bool {
    let members = shared.regions.root().members();
    members.is_standby(shared.store.id)
        || members.is_switching()
        || shared.standby.hold.is_on()
        || awaits_first_leader(shared)
}

/// A repeated command must not make this node leave the site that is just starting.
fn awaits_first_leader(shared: &Shared) -> bool {
    let status = shared.regions.root().status();
    status.members.promoted_at.get() > 0 && status.last_index <= status.members.promoted_at
}

/// The nodes of this site, and the answers of a majority of them.
struct Survey {
    site: Vec<StoreId>,
    reports: Vec<(StoreId, Report)>,
}

impl Survey {
    async fn take(shared: &Arc<Shared>, ballot: Ballot) -> Result<Self, String> {
        if awaits_first_leader(shared) {
            return Err(format!(
                "this site is promoted already, and serves once a majority of its nodes has restarted. {ALONE}"
            ));
        } else if shared.regions.each().iter().all(|it| it.leader().is_some()) {
            return Err(
                "the primary site still has leaders, so nothing is lost: send RAFT.SWITCH to take over without losing a write. If that \
                 site has just failed, try again in a few seconds"
                    .to_owned(),
            );
        }
        let site = own_site(shared);
        let (question, begun) = (Of::Prepare(ballot), Instant::now());
        let mut reports = ask_each(shared, &site, &question).await;
        while reports.len() < site.len() && begun.elapsed() < PATIENCE {
            tokio::time::sleep(PATIENCE / 20).await;
            reports = ask_each(shared, &site, &question).await;
        }
        if let Some((store, _)) = reports.iter().find(|(_, it)| it.is_replaying) {
            return Err(format!(
                "node {store} is still applying its log: try again in a moment"
            ));
        }
        reports.retain(|(_, it)| ballot.number == 0 || it.promised == Some(ballot));
        let survey = Self { site, reports };
        survey.check_majority(survey.reports.len())?;
        Ok(survey)
    }

    fn check_majority(&self, nodes: usize) -> Result<(), String> {
        match nodes > self.site.len() / 2 {
            true => Ok(()),
            false => Err(format!(
                "only {nodes} of the {} nodes of this site take part, and a promotion needs a majority. Start the others, make sure that \
                 nobody else promotes the site, and try again. {ALONE}",
                self.site.len()
            )),
        }
    }

    /// The promotion that an earlier attempt may have decided, or else a new one.
    fn promotion(&self, shared: &Shared) -> Result<Promotion, String> {
        let accepted = self
            .reports
            .iter()
            .filter_map(|(_, it)| it.accepted.as_ref());
        if let Some(promotion) = accepted
            .max_by_key(|it| rank(it.ballot))
            .and_then(|it| it.promotion.clone())
        {
            return Ok(promotion);
        }
        let mut promotion = plan::choose(&self.reports).ok_or_else(|| {
            format!(
                "the nodes that answer have no whole copy of the cluster at one moment. Start any missing node of this site, and try \
                 again. {ALONE}"
            )
        })?;
        let members = shared.regions.root().members();
        let answering = self
            .reports
            .iter()
            .filter_map(|(store, _)| members.get(*store));
        promotion.stores = answering.map(address).collect();
        members
            .site_of(shared.store.id)
            .clone_into(&mut promotion.site);
        let digest =
            Sha256::digest([&shared.store.cluster_id[..], &promotion.encode_to_vec()].concat());
        promotion.cluster_id = digest[..shared.store.cluster_id.len()].to_vec().into();
        Ok(promotion)
    }
}

fn address(member: &Member) -> StoreAddress {
    StoreAddress {
        store_id: member.store.get(),
        host: member.host.clone(),
        port: member.port.into(),
        bus_port: member.bus_port.into(),
        tls_port: member.tls_port.into(),
        announced: member.announced.clone(),
    }
}

fn moment(promotion: &Promotion) -> u64 {
    promotion.point.as_ref().map_or(0, |it| it.unix_ms)
}

/// Describes the promotion that [`carry_out`] would make now.
pub(crate) async fn dry_run(shared: &Arc<Shared>) -> Result<String, String> {
    let survey = Survey::take(shared, Ballot::default()).await?;
    let promotion = survey.promotion(shared)?;
    let members = shared.regions.root().members();
    let others: Vec<_> = members
        .list
        .iter()
        .map(|it| it.store)
        .filter(|it| !survey.site.contains(it))
        .collect();
    let age_ms = shared
        .store
        .time
        .unix_now_ms()
        .saturating_sub(moment(&promotion));
    let mut text = format!(
        "The site {} can be promoted to the data of {}, which is {:.1} s ago.\n\
         Every later write is lost for good: deleted keys and revoked users may return, and a lock may be granted twice.\n\
         The new cluster has the nodes {}.\n",
        promotion.site,
        time::show(moment(&promotion)),
        age_ms as f64 / 1000.0,
        list(promotion.stores.iter().map(|it| it.store_id)),
    );
    if !promotion.emptied.is_empty() {
        text += &format!(
            "The data of {} is deleted, and copied again.\n",
            named("node", &promotion.emptied)
        );
    }
    let is_left_out =
        |store: &&StoreId| promotion.stores.iter().all(|it| it.store_id != store.get());
    let silent: Vec<_> = survey
        .site
        .iter()
        .filter(is_left_out)
        .map(|it| it.get())
        .collect();
    if !silent.is_empty() {
        text += &format!(
            "It leaves out {}, which can join later with an empty dir.\n",
            named("node", &silent)
        );
    }
    Ok(text
        + &format!(
            "{} of the {} nodes of the other site answer. A promotion cannot stop nodes that it does not reach, and they may still accept \
             writes: make sure that no client reaches them.\n\
             Then: RAFT.RECOVER LOSE-WRITES SECRET and the cluster secret. The nodes of this site restart.\n",
            others
                .iter()
                .filter(|it| shared.store.reaches(**it))
                .count(),
            others.len()
        ))
}

/// Promotes the site, and returns the moment of its data. This node restarts last.
pub(crate) async fn carry_out(shared: &Arc<Shared>) -> Result<String, String> {
    let earlier = Survey::take(shared, Ballot::default()).await?;
    let ballot = Ballot {
        number: 1 + earlier
            .reports
            .iter()
            .map(|(_, it)| rank(it.promised).0)
            .max()
            .unwrap_or(0),
        store: shared.store.id.get(),
    };
    let survey = Survey::take(shared, ballot).await?;
    let promotion = survey.promotion(shared)?;
    let mut stores: Vec<_> = promotion
        .stores
        .iter()
        .map(|it| StoreId(it.store_id))
        .collect();
    let proposal = Proposal {
        ballot: Some(ballot),
        promotion: Some(promotion.clone()),
    };
    let mut accepted = ask_each(shared, &stores, &Of::Accept(proposal.clone())).await;
    accepted.retain(|(_, it)| it.accepted.as_ref() == Some(&proposal));
    survey.check_majority(accepted.len())?;

    let (done, commit) = (time::show(moment(&promotion)), Of::Commit(promotion));
    stores.retain(|it| *it != shared.store.id);
    // A node that misses this restarts when a promoted node turns it away.
    ask_each(shared, &stores, &commit).await;
    ask(shared, shared.store.id, commit).await;
    Ok(done)
}
