//! RAFT.RECOVER: a majority is lost for good, and this node goes on alone. If only one Region has lost its majority, see [`region`]. On a
//! standby node, it promotes the whole site ([`promote`]).

mod loss;
mod region;

use std::sync::Arc;

use base::acl::PasswordHash;
use bytes::BytesMut;
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use node::region::Region;
use node::services::{AdminCall, Shared, users};
use node::store::StopMode;
use os::logging::list;
use raftstore::Status;
use storage::ids::{FIRST_REGION, RegionId, StoreId};
use storage::shard::survivor;

use super::super::answer::{self, encode};
use super::{ReplyFormat, text_reply};
use crate::cluster::next_start::{self, NextStart};
use crate::standby::promote;

/// The word that confirms a recovery.
const WORD: &str = "LOSE-WRITES";

/// RAFT.RECOVER [REGION id | ALONE] [LOSE-WRITES [SECRET secret] | TEXT]. Without LOSE-WRITES, it only describes what would be lost.
pub(super) async fn recover(call: AdminCall) -> CommandResult<BytesMut> {
    let slices = call.slices();
    let mut args = Args::new(&slices);
    let region = args.flag("REGION").then(|| args.int()).transpose()?;
    let is_alone = region.is_none() && args.flag("ALONE");
    let form = ReplyFormat::asked(&mut args);
    let word = (!args.is_empty()).then(|| args.bytes()).transpose()?;
    let secret = args.flag("SECRET").then(|| args.bytes()).transpose()?;
    args.finish()?;
    if word
        .is_some_and(|it| form != ReplyFormat::Whole || !it.eq_ignore_ascii_case(WORD.as_bytes()))
    {
        return Err(CommandError::reply(format!(
            "ERR to confirm, send RAFT.RECOVER {WORD}. Without arguments, RAFT.RECOVER shows what may be lost"
        )));
    }
    let dry_run = word.is_none().then_some(form);
    match region {
        Some(id) => recover_region(&call, RegionId(id.try_into().unwrap_or(0)), dry_run).await,
        None if !is_alone && promote::applies(&call.shared) => {
            promote_site(&call, dry_run, secret).await
        }
        None => recover_alone(&call, dry_run, secret).await,
    }
}

/// Recovers one Region. With `dry_run`, it only describes the effect.
async fn recover_region(
    call: &AdminCall,
    id: RegionId,
    dry_run: Option<ReplyFormat>,
) -> CommandResult<BytesMut> {
    let recovery = region::RegionRecovery::of(&call.shared, id).await?;
    if let Some(form) = dry_run {
        return text_reply(call, form, &recovery.dry_run().await?);
    }
    users::confirm_caller(call).await?;
    let done = recovery.carry_out().await?;
    tracing::warn!("RAFT.RECOVER by client {}: {done}", call.client_id);
    encode(call, |out| out.simple(&format!("OK {done}")))
}

/// Promotes this node's site. With `dry_run`, it only describes the effect.
async fn promote_site(
    call: &AdminCall,
    dry_run: Option<ReplyFormat>,
    secret: Option<&[u8]>,
) -> CommandResult<BytesMut> {
    let refusal = |why| CommandError::reply(format!("ERR {why}"));
    if let Some(form) = dry_run {
        return text_reply(
            call,
            form,
            &promote::dry_run(&call.shared).await.map_err(refusal)?,
        );
    }
    check_secret(call, secret)?;
    tracing::warn!(
        "RAFT.RECOVER by client {}: this site is promoted",
        call.client_id
    );
    let moment = promote::carry_out(&call.shared).await.map_err(refusal)?;
    encode(call, |out| {
        out.simple(&format!("OK the site restarts with the data of {moment}"))
    })
}

/// Restarts this node as a single-node cluster. With `dry_run`, it only describes the effect.
async fn recover_alone(
    call: &AdminCall,
    dry_run: Option<ReplyFormat>,
    secret: Option<&[u8]>,
) -> CommandResult<BytesMut> {
    let status = call.shared.regions.root().status();
    let of_root = RecoveryPlan::of(&call.shared, &status)?;
    let (regions, own) = (call.shared.regions.each(), call.shared.store.id);
    let checked = tokio::task::spawn_blocking(move || check_regions(&regions, own)).await;
    let of_regions = checked.map_err(|error| CommandError::reply(format!("ERR {error}")))??;
    if let Some(form) = dry_run {
        let alone = if promote::applies(&call.shared) {
            "ALONE "
        } else {
            ""
        };
        return text_reply(call, form, &(of_root.text(&status, alone) + &of_regions));
    }
    check_secret(call, secret)?;
    tracing::warn!(
        "RAFT.RECOVER by client {}: this node becomes a cluster of its own",
        call.client_id
    );
    restart(call, &NextStart::Recover)
}

/// A login proves nothing here: the caller's user may have been deleted by a change that this node has missed, and that the recovery would
/// discard. As in protected mode, a client on this machine is trusted while the node has neither users nor a password.
fn check_secret(call: &AdminCall, given: Option<&[u8]>) -> CommandResult {
    let (settings, users) = (
        call.shared.store.config.load(),
        call.shared.store.users.newest(),
    );
    let Some(given) = given else {
        let is_unprotected = users.version() == 0 && users.is_open(settings.requirepass.expose());
        return (is_unprotected && call.is_local).then_some(()).ok_or_else(|| {
            CommandError::reply(format!(
                "ERR this node cannot confirm your permissions without a majority. Add the cluster secret: RAFT.RECOVER {WORD} SECRET secret"
            ))
        });
    };
    // `redis-cli -x` sends a file with its line end. Comparing hashes does not reveal how much of a guess is right.
    let given = PasswordHash::of(given.trim_ascii());
    let secrets = settings.cluster_secrets();
    let secrets = secrets.map_err(|why| CommandError::reply(format!("ERR {why}")))?;
    let mut hashes =
        (secrets.iter()).map(|it| PasswordHash::of(it.expose().as_bytes().trim_ascii()));
    match hashes.any(|hash| hash == given) {
        true => Ok(()),
        false => Err(CommandError::reply(
            "ERR this is not the cluster secret of this node",
        )),
    }
}

/// The Regions' logs may have lost different entries.
const IN_PART: &str = "The last transactions across Regions may be only partly applied.\n";

/// Fails unless the logs of all Regions fit together. Returns a text that says where the logs besides the Root's end.
fn check_regions(regions: &[Arc<Region>], own: StoreId) -> CommandResult<String> {
    let refusal = |why: String| {
        CommandError::reply(format!(
            "ERR this node cannot continue alone: {why}. Send RAFT.RECOVER to another surviving node, or restore a backup"
        ))
    };
    let (mut shards, mut text) = (Vec::new(), String::new());
    for region in regions {
        let (id, status) = (region.id(), region.status());
        if status.members.list.is_empty() {
            return Err(refusal(format!("it has no data of Region {id} yet")));
        }
        if region.is_witness() {
            text.insert_str(0, "This node has lost its keys, so ALL KEYS WOULD BE LOST. Prefer a node that has kept running.\n");
        }
        shards.push(region.last_shard(status.last_index)?);
        if id != FIRST_REGION {
            text += &format!(
                "Region {id} is recovered too, with its log up to index {} (term {}).\n",
                status.last_index, status.term
            );
        }
    }
    for (id, placement) in &shards[0].map().placements {
        if placement.taken().all(|it| it != own) || regions.iter().all(|it| it.id().get() != *id) {
            return Err(refusal(format!("it lacks Region {id}")));
        }
    }
    match survivor::find_inconsistent_region(shards) {
        Some(id) => Err(refusal(format!(
            "its logs end at different moments, and Region {id} disagrees with the others about slots, users or scripts"
        ))),
        None if text.is_empty() => Ok(text),
        None => Ok(text + IN_PART),
    }
}

/// Replies OK, and restarts the process with the task `next`.
pub(super) fn restart(call: &AdminCall, next: &NextStart) -> CommandResult<BytesMut> {
    let settings = call.shared.store.config.load();
    next_start::note(&settings.dir, next).map_err(|error| {
        CommandError::reply(format!(
            "ERR cannot write to {}: {error}",
            settings.dir.display()
        ))
    })?;
    call.shared.store.stop.send_replace(StopMode::Restart);
    answer::ok(call)
}

/// The expected effect of a recovery.
struct RecoveryPlan {
    own: StoreId,
    others: Vec<StoreId>,
    voters: usize,
    /// The number of voters that answer, including this node if it votes.
    answering: usize,
}

impl RecoveryPlan {
    /// An error where there is nothing to recover.
    fn of(shared: &Shared, status: &Status) -> CommandResult<Self> {
        let own = shared.store.id;
        if let Some(leader) = status.leader {
            let of_region = match shared.regions.is_placed() {
                true => ". For a Region without a majority, send RAFT.RECOVER REGION id",
                false => "",
            };
            return Err(CommandError::reply(format!(
                "ERR node {leader} leads, so no majority is lost: remove nodes that are lost with RAFT.NODE REMOVE{of_region}"
            )));
        }
        if status.members.list.is_empty() {
            return Err(CommandError::reply(
                "ERR this node has joined and has no data yet: there is nothing to recover",
            ));
        }
        let members = &status.members.list;
        let voters: Vec<StoreId> = members
            .iter()
            .filter(|member| member.voter)
            .map(|member| member.store)
            .collect();
        let answering = voters
            .iter()
            .filter(|store| shared.store.reaches(**store) && !status.foreign.contains(store))
            .count();
        if answering > voters.len() / 2 {
            return Err(CommandError::reply(format!(
                "ERR {answering} of {} voters answer, which is a majority: it elects a leader by itself, see RAFT.INFO",
                voters.len()
            )));
        }
        let others = members.iter().map(|member| member.store);
        Ok(Self {
            own,
            others: others.filter(|store| *store != own).collect(),
            voters: voters.len(),
            answering,
        })
    }

    fn text(&self, status: &Status, alone: &str) -> String {
        let others = list(&self.others);
        format!(
            "{} of {} voters answer: without a majority nothing can be written, and nothing is lost yet.\n\
             Node {} has the log up to index {} (term {}); up to {} it is known to be committed.\n\
             Recovering from this node alone discards the entries that only the others have: acknowledged writes after index {}, \
             if there are any, are lost for good.\n\
             Before that:\n\
             - If any of the nodes {others} can be started again with its data, start it instead.\n\
             - Ask every node that still runs: the one with the greatest term, then the greatest index, loses least.\n\
             - Make sure that none of the nodes {others} ever starts again with its present data: it would not know about the \
             recovery.\n\
             Then: RAFT.RECOVER {alone}{} SECRET and the cluster secret. This node restarts as a cluster with a new id; let others join it with empty directories \
             (--join).\n",
            self.answering,
            self.voters,
            self.own,
            status.last_index,
            status.term,
            status.commit_index,
            status.last_index,
            WORD
        )
    }
}
