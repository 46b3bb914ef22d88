//! Builds all Regions of one moment, one after the other, and makes them the data of a new cluster.

use std::path::Path;
use std::sync::Arc;

use anyhow::ensure;
use base::config::Settings;
use base::config::backup::LOCATION;
use base::process::folders;
use node::services::registry::Registry;
use prost::Message;
use storage::ids::{FIRST_REGION, RegionId, SLOT_COUNT, Slot};
use storage::peer_storage::bootstrap::FIRST_TERM;
use storage::proto::command::SettingChange;
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{ChangeSet, Decision};
use storage::shard::Slots;

use super::goal::Goal;
use super::progress::Progress;
use super::rebuild::Job;
use super::share::RestoreShare;
use super::{bookmark, choice};
use crate::transfer::backup::layout::RegionLayout;
use crate::transfer::backup::repository::Repository;
use crate::transfer::backup::time;
use crate::transfer::offline::Offline;

/// Builds the data of `restore-time` in the directory `place`, continuing the work of an earlier call with the same order.
/// Returns the data of each Region, the Root's first. With `shard-replicas`, an initial member builds only its [`RestoreShare`].
pub(in crate::transfer::backup) fn rebuild(
    url: &str,
    settings: &Settings,
    registry: &Registry,
    place: &Path,
    progress: &mut Progress,
) -> anyhow::Result<Vec<Offline>> {
    let asked_ms = time::parse(&settings.backup.restore_time)?;
    let repository = Repository::open(url, &settings.backup)?.with_long_retries();
    let has_cofounders = !settings.backup.restore.is_empty() && settings.cluster_peers.len() > 1;
    let (series, last_ms) = choice::choose(&repository, url, asked_ms, has_cofounders)?;
    let goal = Goal::find(&series, asked_ms.or(series.ended_ms()?), last_ms)?;
    let job = Job {
        order: super::order(url, settings),
        series: &series,
        goal: &goal,
        settings,
        registry,
        place,
    };
    let (root, reached_ms) = job.build(FIRST_REGION, progress)?;
    let mut layout = RegionLayout::of_map(root.read().shard().map());
    let share = RestoreShare::of(&root.read(), settings).filter(|_| has_cofounders);
    if let Some(share) = &share {
        let (all, own) = (layout.others.iter().enumerate(), settings.store_id());
        let shared_out = all.filter(|(nth, _)| share.initial_members(*nth).contains(&own));
        layout.others = shared_out.map(|(_, id)| *id).collect();
    }
    let mut regions = vec![(FIRST_REGION, root)];
    for id in &layout.others {
        regions.push((*id, job.build(*id, progress)?.0));
    }
    // An earlier start may have aimed at another moment.
    for id in folders::listed(place)?
        .into_iter()
        .filter(|id| !layout.others.contains(id))
    {
        folders::remove(place, id)?;
    }
    // The final changes use indexes that are not the log's, so no later start may resume after them.
    for (id, _) in regions.iter().rev() {
        bookmark::remove(&folders::of_region(place, *id))?;
    }
    for (_, data) in regions.iter().filter(|_| share.is_none()) {
        release_held_slots(data, &regions)?;
        take_committed_slots(data, &regions)?;
    }
    let mut keys = 0;
    for (_, data) in &regions {
        leave_cluster(data, &goal, share.as_ref())?;
        data.checkpoint()?;
        keys += data.read().stats().keys.iter().sum::<u64>();
    }
    let regions: Vec<_> = regions.into_iter().map(|(_, data)| data).collect();
    match share {
        Some(_) => check_share(&regions)?,
        None => check_slots(&regions)?,
    }
    tracing::info!(
        "restored {keys} keys{}, as of {}",
        share.map_or("", |_| " in the Regions of this node"),
        time::show(reached_ms.max(goal.cut.unix_ms))
    );
    Ok(regions)
}

/// Ends the hold of a cross-Region transaction, with its changes if the coordinator has committed it. An export has no leader who would.
fn release_held_slots(data: &Offline, all: &[(RegionId, Offline)]) -> anyhow::Result<()> {
    let Some(part) = data.machine.commits().held().map(|it| it.part) else {
        return Ok(());
    };
    let of_part = |(_, region): &(RegionId, Offline)| {
        region
            .machine
            .commits()
            .unreleased()
            .iter()
            .find(|it| it.part == Some(part))
            .cloned()
    };
    let changes = all.iter().find_map(of_part).unwrap_or_else(|| {
        Arc::new(ChangeSet {
            part: Some(part),
            ..ChangeSet::default()
        })
    });
    let (index, mut dataset) = (data.index().next(), data.machine.change());
    dataset
        .begin(index, FIRST_TERM, 0, 0)
        .release_slots(&changes)?;
    Ok(())
}

/// Ends a move to this Region that its source has committed, because an export has no leader who would. Other moves are aborted later.
fn take_committed_slots(data: &Offline, all: &[(RegionId, Offline)]) -> anyhow::Result<()> {
    let plan = data.read().shard().incoming().cloned();
    let Some(plan) = plan else {
        return Ok(());
    };
    let source = all.iter().find(|(id, _)| id.get() == plan.source);
    let source = source.map(|(_, source)| source.read());
    let Some(source) = source.filter(|it| it.shard().last_commit() == plan.id) else {
        return Ok(());
    };
    let at_ms = source.now_ms().max(data.read().now_ms());
    let release = Action::Release(Decision {
        id: plan.id,
        is_committed: true,
        at_ms,
    });
    data.apply_shard_command(release, at_ms).map(drop)
}

/// A restored cluster that went on with REPLICAOF would replace what was restored. It has other members, and no paused clients. It
/// may be a copy for a test, so it makes backups only where its own operator says.
fn leave_cluster(data: &Offline, goal: &Goal, share: Option<&RestoreShare>) -> storage::Result<()> {
    let (index, mut dataset) = (data.index().next(), data.machine.change());
    let mut txn = dataset.begin(index, FIRST_TERM, 0, 0);
    txn.clear_staging();
    txn.set_primary(None);
    txn.forget_stores();
    let settings = txn.dataset().catalog().settings();
    let stored = LOCATION.iter().filter(|name| settings.get(name).is_some());
    let removals = Vec::from_iter(stored.map(|name| SettingChange {
        name: (*name).to_owned(),
        value: None,
    }));
    if !removals.is_empty() {
        if txn.dataset().shard().is_root() {
            tracing::warn!(
                "the restored cluster does not take over where its original made backups: set backup-url, unless the configuration has it"
            );
        }
        txn.change_settings(&removals);
    }
    if let Some(share) = share.filter(|_| txn.dataset().shard().is_root()) {
        txn.place(share.replicas, |nth| share.initial_members(nth));
        // Initial members that assign the Regions differently must not find each other.
        let map = txn.dataset().shard().map().encode_to_vec();
        txn.note_reply(&map);
    }
    if txn.dataset().catalog().pause().until_ms > 0 {
        txn.end_pause();
    }
    if goal.is_cut() {
        // The cluster id derives from the Root's digest. It must differ for nodes with different cuts, even if the Root was idle.
        for index in goal.cut.indexes.values() {
            txn.note_reply(&index.to_le_bytes());
        }
    }
    txn.restart_changes()
}

/// Checks that each of these Regions has the slots that the Root names, except those of its move. Leaders end that move later.
fn check_share(regions: &[Offline]) -> anyhow::Result<()> {
    let shards: Vec<_> = regions
        .iter()
        .map(|it| Arc::clone(it.read().shard()))
        .collect();
    for shard in &shards {
        let (root, id) = (&shards[0], shard.region());
        let moving = Slots::of(root.move_of(id).map_or(&[], |plan| &plan.slots));
        ensure!(
            shard.slots().without(&moving) == root.owners().slots_of(id).without(&moving),
            "Region {id} has other slots than the Root names at this moment: objects are missing. Run --backup check, and give another restore-time"
        );
    }
    Ok(())
}

/// Checks that every slot has exactly one Region, so that partial data is never mistaken for the whole.
fn check_slots(regions: &[Offline]) -> anyhow::Result<()> {
    let datasets: Vec<_> = regions.iter().map(|it| it.read()).collect();
    for slot in 0..SLOT_COUNT {
        let owners = datasets
            .iter()
            .filter(|it| it.shard().slots().has(Slot(slot)))
            .count();
        ensure!(
            owners == 1,
            "{owners} Regions have slot {slot} at this moment: objects are missing. Run --backup check, and give another restore-time"
        );
    }
    Ok(())
}
