//! Saves the log. The leader writes. The others read the head, and keep their logs from there on.
//!
//! Only executed entries are saved, and they are equal on all nodes. So any node may save them, and two that do so at once do no harm.
//!
//! | event | what happens |
//! |---|---|
//! | another leader, or other members | the leader proposes an entry and saves it at once. So a new member has the head's entry in its log |
//! | the leader does not save | a follower does. The leader may not reach the storage, or its log may begin with a snapshot |
//! | the leader's log begins after the head | it waits for such a follower. If none helps, it begins a new series |
//! | the node is removed | it helps after a second, because it may be the only one with the older entries, and is about to be stopped |
//! | nothing is written | the head only records that time passes, and is written less often |
//! | a copy of the cluster has written the series | the leader begins a new series: see [`super::claim`] |
//! | the data directory was moved or copied | the node saves nothing. As the leader it waits for a follower that is in its place, or begins a new series |
//! | the node stops | it saves what is left, because it may be the last one |
//!
//! In a sharded cluster "the leader" is the Root's. It saves the logs of all Regions and a cut through them. It reads the logs that it
//! lacks from the nodes that have replicas.

use std::time::{Duration, Instant};

use anyhow::bail;
use crossbeam_channel::Receiver;
use node::route::Target;
use node::services::Shared;
use prost::Message;
use storage::ids::Term;
use storage::proto::backup::{Cut, EntryStamp, Lineage};
use storage::proto::command::Request;

use super::claim::{Access, Claimant};
use super::cutter::{self, Cutter};
use super::place::{Proposed, SeriesPosition};
use super::repository::Repository;
use super::series::Series;
use super::{POLL_INTERVAL, count_keys, describe, goes_on, lineage, log, open, survey};
use crate::cluster::identity;

/// The pause after a failure. Also the least time between two checks of the head or for backups.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// While failures go on, the warning is repeated this often.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// A leader waits this long for a follower to move the head, and this long in all. Then it begins a new series.
const HELP_LIMITS: (Duration, Duration) = (Duration::from_secs(15), Duration::from_secs(300));
/// A stopping node tries this long for a last cut: its Regions have just got other leaders.
const LAST_CUT_LIMIT: Duration = Duration::from_secs(2);

/// The body of the thread. `is_vacant`: this node is an initial member, and had never taken part in a cluster when it started.
pub(super) fn run(shared: &Shared, is_vacant: bool, stopped: &Receiver<()>) {
    let mut warned: Option<Instant> = None;
    let (mut cutter, mut claimant) = (Cutter::default(), Claimant::new(shared));
    // Opened again after each failure: the credentials may be new.
    while let Err(error) = open(shared).and_then(|repository| {
        Shipper::new(shared, &repository, &mut cutter, &mut claimant, is_vacant).run(stopped)
    }) {
        // An election is no fault of the backups. They become late if it lasts.
        if !error.is::<raftstore::Error>() {
            log::set_uploads_fail(shared, true);
            let (error, mut state) = (describe(&error), shared.backups.state.lock());
            if state.log_error.is_none() || warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL)
            {
                tracing::warn!("backup: the log is not saved: {error}");
                warned = Some(Instant::now());
            }
            state.log_error = Some(error);
            state.failures += 1;
        }
        // The moments of an outage can be restored afterwards.
        if shared.regions.is_sharded()
            && shared.regions.root().leads()
            && cutter.is_due(interval(shared))
        {
            cutter.take(shared, Instant::now());
        }
        if stopped
            .recv_timeout(RETRY_INTERVAL)
            .is_err_and(|error| error.is_disconnected())
        {
            return;
        }
    }
}

/// A change of any field starts a round at once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct ShipperRole {
    term: Term,
    leads: bool,
    conf_ver: u64,
}

/// Entries wait, but the head does not move.
#[derive(Clone, Copy, Debug)]
struct ShippingStall {
    index: u64,
    since: Instant,
}

/// What the thread knows since its last failure.
struct Shipper<'a> {
    shared: &'a Shared,
    repository: &'a Repository,
    cutter: &'a mut Cutter,
    claimant: &'a mut Claimant,
    is_vacant: bool,
    /// The current series. The leader has one only if its log continues it.
    place: Option<SeriesPosition<'a>>,
    role: ShipperRole,
    role_since: Instant,
    /// When the last round in this role began.
    round: Option<Instant>,
    /// When the backups were last listed.
    listed: Option<Instant>,
    stall: Option<ShippingStall>,
    /// This follower saves the log in the leader's place.
    helps: bool,
}

impl<'a> Shipper<'a> {
    fn new(
        shared: &'a Shared,
        repository: &'a Repository,
        cutter: &'a mut Cutter,
        claimant: &'a mut Claimant,
        is_vacant: bool,
    ) -> Self {
        Self {
            shared,
            repository,
            cutter,
            claimant,
            is_vacant,
            place: None,
            role: ShipperRole::default(),
            role_since: Instant::now(),
            round: None,
            listed: None,
            stall: None,
            helps: false,
        }
    }

    /// Runs until the node stops, or something fails.
    fn run(mut self, stopped: &Receiver<()>) -> anyhow::Result<()> {
        while goes_on(stopped) {
            self.follow_role();
            if self.is_due()? {
                let is_first = self.round.replace(Instant::now()).is_none();
                match self.role.leads {
                    true => self.lead(is_first)?,
                    false => self.follow()?,
                }
                self.report();
            } else if (self.role.leads || self.helps)
                && let Some(place) = &mut self.place
                && place.write_head()?
            {
                place.pin_logs(self.shared);
                self.report();
            }
        }
        self.finish()
    }

    fn follow_role(&mut self) {
        let status = self.shared.regions.root().status();
        let role = ShipperRole {
            term: status.term,
            leads: status.leader == Some(self.shared.store.id),
            conf_ver: status.epoch.conf_ver,
        };
        self.claimant.has_followed |= status.leader.is_some() && !role.leads;
        if role == self.role {
            return;
        }
        if role.leads != self.role.leads || role.leads && role.term != self.role.term {
            self.place = None;
        }
        (self.role, self.role_since) = (role, Instant::now());
        (self.round, self.listed, self.stall) = (None, None, None);
    }

    fn is_due(&mut self) -> anyhow::Result<bool> {
        let (shared, interval, leads) = (self.shared, interval(self.shared), self.role.leads);
        let Some(round) = self.round else {
            return Ok(true);
        };
        let waited = round.elapsed();
        if waited < RETRY_INTERVAL && !(leads && self.place.is_some()) {
            return Ok(false);
        }
        let state = shared.backups.state.lock();
        let (is_wanted, last_ms) = (state.wanted_ms > state.saved_ms, state.last_ms);
        drop(state);
        // A follower without a series or a backup doubles its wait.
        let is_curious = !leads && waited >= (round - self.role_since).min(interval);
        let Some((last, place)) = (self.place.as_mut()).and_then(|it| Some((it.last?, it))) else {
            return Ok(leads || is_wanted || is_curious);
        };
        let has_news = match leads {
            true => last_ms > place.head.backup_ms,
            false => last_ms == 0 && is_curious,
        };
        let wants_cut = leads && self.cutter.is_due(interval) && place.is_uncut(shared);
        let is_unconfirmed = !self.claimant.origin.is_confirmed();
        if is_wanted || has_news || wants_cut || is_unconfirmed || place.is_far_behind(shared) {
            return Ok(true);
        }
        if (waited >= interval || may_need_help(shared, last, self.role))
            && place.is_behind(shared)?
        {
            return Ok(true);
        }
        let since = |from_ms: u64, to_ms: u64| Duration::from_millis(to_ms.saturating_sub(from_ms));
        let quiet = since(last.unix_ms, place.head.until_ms);
        let pause = idle_pause(quiet, interval) + RETRY_INTERVAL * u32::from(!leads);
        Ok(waited >= interval
            && since(place.head.until_ms, shared.store.time.unix_now_ms()) >= pause)
    }

    /// A round of the leader.
    fn lead(&mut self, is_first: bool) -> anyhow::Result<()> {
        if self.place.is_none() {
            self.shared.backups.state.lock().saved_ms = 0;
            self.place = self.take_over(true)?;
        }
        if is_first {
            // A full disk may refuse it, and the log must be saved all the same.
            let _ = propose_entry(self.shared);
        }
        self.check_for_backups()?;
        let last_ms = self.shared.backups.state.lock().last_ms;
        if let Some(place) = &mut self.place {
            place.head.backup_ms = last_ms;
        }
        self.save_until_now()
    }

    /// The series that this log continues, or a new one. `None` while a follower may still close the gap.
    ///
    /// After a change of the claim, it looks at the series again if it `may_repeat`.
    fn take_over(&mut self, may_repeat: bool) -> anyhow::Result<Option<SeriesPosition<'a>>> {
        let shared = self.shared;
        shared.regions.root().barrier().wait()?;
        let Some(mut place) = SeriesPosition::find(shared, self.repository, self.is_vacant)? else {
            return self.begin(self.new_series("")?, self.found()?).map(Some);
        };
        // A copy of the cluster may have the entry that the head names, but not those that its original has saved since.
        let has_log = place.last.is_some() && self.claimant.has_followed
            || place.read_end(shared)?
            || place.last.is_some();
        if let Some(last) = place.last {
            (self.claimant.origin).weigh(shared, last, Some(self.role.term));
            if !self.claimant.origin.is_confirmed() {
                if !shared.regions.root().is_alone() && self.role_since.elapsed() < HELP_LIMITS.0 {
                    return Ok(None);
                }
                return self
                    .begin(self.new_series(&place.series.name)?, Vec::new())
                    .map(Some);
            }
            // Another node may have saved entries that are still on their way here.
            for region in shared
                .regions
                .targets()
                .iter()
                .skip(1)
                .filter_map(Target::replica)
            {
                region.barrier().wait()?;
            }
            if place.continues_regions(shared)? {
                return match access(shared, self.claimant, self.role, &place)? {
                    Access::JustClaimed | Access::Lost if may_repeat => self.take_over(false),
                    Access::Granted | Access::JustClaimed => Ok(Some(place)),
                    Access::Denied | Access::Lost => Ok(None),
                };
            }
        }
        if !has_log
            && place.head.index == 0
            && self.claimant.origin.is_confirmed()
            && place.series.backups()?.is_empty()
        {
            // An earlier attempt to begin it has failed.
            return self.begin(place.series, Vec::new()).map(Some);
        }
        // A node that was just removed helps too, so a node with links waits even if it is the only member.
        if (place.last.is_some() || place.is_before_log(shared))
            && (!shared.regions.root().is_alone() || shared.store.transport().is_some())
        {
            if self.stall.is_none() {
                tracing::info!(
                    "backup: waiting for another node to save the earlier log entries, which this node lacks"
                );
            }
            let others: u64 = place.head.regions.values().map(|end| end.index).sum();
            // If only logs besides the Root's are lacking, followers get no signal. They check each interval, then wait one more.
            let notice = place.last.map_or(Duration::ZERO, |_| 2 * interval(shared));
            if self.stalled_for(place.head.index + others) < HELP_LIMITS.0 + notice
                && self.role_since.elapsed() < HELP_LIMITS.1
            {
                return Ok(None);
            }
        }
        tracing::warn!(
            "backup: the Raft log does not continue the series {}. The time since the end of that series cannot be restored",
            place.series.name
        );
        if place.is_contradicted(shared)? {
            // Only a leader's log is complete.
            propose_entry(shared)?;
            lineage::dispute_all(shared);
        }
        self.begin(self.new_series(&place.series.name)?, Vec::new())
            .map(Some)
    }

    /// A series that sorts after `previous`, even if a clock was ahead.
    fn new_series(&self, previous: &str) -> anyhow::Result<Series<'a>> {
        let cluster = self.shared.store.cluster_id;
        let now_ms = self.shared.store.time.unix_now_ms();
        let random = identity::random_u64()?;
        let mut series = Series::new(self.repository, cluster, now_ms, random);
        if *series.name <= *previous {
            // A copy of the cluster must not arrive at the same name.
            series.name = previous.replace("Z-", &format!("Z{:06}Z-", random % 1_000_000));
        }
        Ok(series)
    }

    /// The names of all series, if this cluster has begun empty and has none of its own yet.
    fn found(&self) -> anyhow::Result<Vec<String>> {
        let began_empty = (self.is_vacant || count_keys(self.shared)? == 0)
            && self.shared.store.config.load().backup.restore.is_empty()
            && lineage::known(self.shared).own.is_empty();
        let all = match began_empty {
            true => Series::all(self.repository)?,
            false => Vec::new(),
        };
        Ok(all.into_iter().map(|series| series.name).collect())
    }

    fn begin(
        &mut self,
        series: Series<'a>,
        found: Vec<String>,
    ) -> anyhow::Result<SeriesPosition<'a>> {
        if !self.claimant.origin.is_confirmed() {
            lineage::dispute_all(self.shared);
        }
        let place = SeriesPosition::start(self.shared, series)?;
        propose_entry(self.shared)?;
        let own = vec![place.series.name.clone()];
        let all = lineage::merge(
            &lineage::known(self.shared),
            &Lineage {
                own,
                found,
                ..Lineage::default()
            },
        );
        place.series.put_lineage(&all)?;
        lineage::learn(self.shared, &all);
        self.claimant.origin.confirm(self.shared);
        Ok(place)
    }

    /// A round of a follower.
    fn follow(&mut self) -> anyhow::Result<()> {
        let shared = self.shared;
        let mut is_current = false;
        self.helps = false;
        if let Some(place) = self.place.as_mut().filter(|place| place.last.is_some()) {
            let has_moved = place.read_head(shared)?;
            is_current = place.last.is_some() && (has_moved || !place.is_behind(shared)?);
        }
        if is_current {
            log::set_uploads_fail(shared, false);
        } else {
            // If the head has not moved, its series may have ended.
            self.place = SeriesPosition::find(shared, self.repository, self.is_vacant)?;
        }
        self.check_for_backups()?;
        let Some(place) = &mut self.place else {
            return Ok(());
        };
        place.pin_logs(shared);
        let Some(last) = place.last else {
            return Ok(());
        };
        let status = shared.regions.root().status();
        (self.claimant.origin).weigh(shared, last, status.leader.map(|_| status.term));
        let state = shared.backups.state.lock().clone();
        let is_wanted = state.wanted_ms > state.saved_ms.max(place.head.until_ms);
        let is_stalled = !is_current && place.is_behind(shared)?;
        // Only if this follower may have to save, because the check asks other nodes.
        if (is_stalled || is_wanted) && !place.continues_regions(shared)? {
            return Ok(());
        }
        let timeout = match may_need_help(shared, last, self.role) {
            true => RETRY_INTERVAL,
            false => interval(self.shared) + RETRY_INTERVAL,
        };
        self.stall = self.stall.filter(|_| is_stalled);
        self.helps = is_stalled && self.stalled_for(0) >= timeout;
        if is_wanted {
            self.save_until_now()?;
        } else if self.helps {
            // There may be no leader who could confirm a time.
            self.save(0)?;
        }
        Ok(())
    }

    /// For how long this has been called with `index`.
    fn stalled_for(&mut self, index: u64) -> Duration {
        let since = Instant::now();
        let stall = self.stall.filter(|stall| stall.index == index);
        let stall = self
            .stall
            .insert(stall.unwrap_or(ShippingStall { index, since }));
        since - stall.since
    }

    /// Saves every write that was acknowledged until now.
    fn save_until_now(&mut self) -> anyhow::Result<()> {
        let now_ms = self.shared.store.time.unix_now_ms();
        self.shared.regions.root().barrier().wait()?;
        // Entries of this very millisecond may follow.
        self.save(now_ms - 1)
    }

    /// Saves all executed entries, among which is every write to the Root that was acknowledged until `until_ms`.
    fn save(&mut self, until_ms: u64) -> anyhow::Result<()> {
        let Some(place) = &mut self.place else {
            return Ok(());
        };
        let (shared, writes_head) = (self.shared, self.role.leads || self.helps);
        if matches!(
            access(shared, self.claimant, self.role, place)?,
            Access::Denied | Access::Lost
        ) {
            self.place = None;
            return Ok(());
        }
        let is_wanted = shared.backups.state.lock().wanted_ms > place.head.until_ms;
        let pause = if is_wanted {
            Duration::ZERO
        } else {
            interval(shared)
        };
        if place.needs_cut(shared) && self.cutter.is_due(pause) && !shared.regions.was_removed() {
            self.cutter
                .take(shared, self.round.unwrap_or_else(Instant::now));
        }
        let publish = |place: &mut SeriesPosition<'a>| {
            if writes_head {
                place.write_head()?;
                place.pin_logs(shared);
            }
            Ok(())
        };
        place.save_logs(shared, publish)?;
        place.save_cuts(&mut self.cutter.unsaved)?;
        place.head.until_ms = place.until_ms(shared, until_ms);
        publish(place)
    }

    /// Saves what is left, when the node stops.
    fn finish(&mut self) -> anyhow::Result<()> {
        self.follow_role();
        let Some(mut place) = SeriesPosition::find(self.shared, self.repository, self.is_vacant)?
        else {
            return Ok(());
        };
        if place.last.is_none() && self.role.leads {
            place.read_end(self.shared)?;
        }
        if place.last.is_some() && place.needs_cut(self.shared) {
            self.take_last_cut(&place);
        }
        if place.last.is_some()
            && place.continues_regions(self.shared)?
            && matches!(
                access(self.shared, self.claimant, self.role, &place)?,
                Access::Granted | Access::JustClaimed
            )
        {
            place.save_logs(self.shared, |_| Ok(()))?;
            place.save_cuts(&mut self.cutter.unsaved)?;
            place.write_head()?;
            Claimant::release(self.shared, &place.series)?;
        }
        Ok(())
    }

    fn take_last_cut(&mut self, place: &SeriesPosition<'_>) {
        let started = Instant::now();
        loop {
            match cutter::take(
                self.shared,
                LAST_CUT_LIMIT.saturating_sub(started.elapsed()),
            ) {
                Ok(cut) => return self.cutter.unsaved.push(cut),
                Err(_) if !place.is_uncut(self.shared) => return,
                Err(_) if started.elapsed() + POLL_INTERVAL < LAST_CUT_LIMIT => {
                    std::thread::sleep(POLL_INTERVAL)
                }
                Err(error) => {
                    return tracing::warn!(
                        "backup: cannot save the latest writes before stopping, so the other nodes must save them: {error}"
                    );
                }
            }
        }
    }

    /// Records the series and its newest backup, made by any node. The leader lists the backups; the others read the head.
    fn check_for_backups(&mut self) -> anyhow::Result<()> {
        let Some(place) = &self.place else {
            return Ok(());
        };
        let (series, mut state) = (&place.series, self.shared.backups.state.lock());
        if state.series != series.name {
            tracing::info!("backups go to the series {}", series.name);
            (state.series, state.last_ms, state.saved_ms) = (series.name.clone(), 0, 0);
            state.cut = Cut::default();
        }
        let knew_one = state.last_ms > 0;
        drop(state);
        let mut newest_ms = if self.role.leads {
            0
        } else {
            place.head.backup_ms
        };
        if newest_ms == 0
            && self
                .listed
                .is_none_or(|at| at.elapsed() >= RETRY_INTERVAL / 2)
        {
            self.listed = Some(Instant::now());
            newest_ms = series.backups()?.pop().map_or(0, |id| id.unix_ms);
            if knew_one && newest_ms == 0 {
                // So the next one is due.
                self.shared.backups.state.lock().last_ms = 0;
                let what = format!("the backups of {} have vanished", series.name);
                survey::note_damage(self.shared, &what);
                bail!(what);
            }
        }
        let mut state = self.shared.backups.state.lock();
        if newest_ms > state.last_ms {
            (state.last_ms, state.error) = (newest_ms, None);
        }
        Ok(())
    }

    /// Notes a round that has succeeded.
    fn report(&self) {
        let Some(place) = &self.place else {
            return;
        };
        // The round of any other follower has only read the storage.
        if self.role.leads || self.helps {
            log::set_uploads_fail(self.shared, false);
        }
        let is_own = lineage::known(self.shared).own.contains(&place.series.name);
        let mut state = self.shared.backups.state.lock();
        state.log_until_ms = place.stored.until_ms;
        if is_own && self.claimant.origin.is_confirmed() {
            state.saved_ms = state.saved_ms.max(place.head.until_ms);
            if let Some(cut) = place
                .head
                .cut
                .as_ref()
                .filter(|it| it.unix_ms > state.cut.unix_ms)
            {
                (state.cut, state.cut_error) = (cut.clone(), None);
            }
        }
        if state.log_error.take().is_some() {
            tracing::info!("backup: saving the log works again");
        }
    }
}

/// Whether a node in this role may write into the series now.
fn access(
    shared: &Shared,
    claimant: &mut Claimant,
    role: ShipperRole,
    place: &SeriesPosition<'_>,
) -> anyhow::Result<Access> {
    if !claimant.origin.is_confirmed() {
        return Ok(Access::Denied);
    }
    if !role.leads {
        return Claimant::as_follower(&place.series, role.term);
    }
    let notice = idle_pause(Duration::MAX, interval(shared)) + interval(shared) + RETRY_INTERVAL;
    claimant.as_leader(shared, place, role.term, notice)
}

/// Whether a follower checks on the leader each second: until the leader has saved an entry of its term, or if the follower is removed.
fn may_need_help(shared: &Shared, last_saved: Proposed, role: ShipperRole) -> bool {
    last_saved.term < role.term || shared.regions.was_removed()
}

/// The pause between two writes of the head, when nothing was written for `quiet`. Any node reports the log as late after three intervals
/// and 30 seconds, and a follower may see the head an interval later.
fn idle_pause(quiet: Duration, interval: Duration) -> Duration {
    let longest = (interval * 4).min(interval * 2 + Duration::from_secs(20));
    quiet.clamp(interval, longest)
}

/// The head needs an entry to name, even in an idle cluster.
fn propose_entry(shared: &Shared) -> anyhow::Result<()> {
    Ok(shared
        .regions
        .root()
        .propose(Request::default())
        .wait()
        .map(drop)?)
}

fn interval(shared: &Shared) -> Duration {
    Duration::from_secs(shared.store.config.load().backup.log_interval_seconds)
}

/// When the leader proposed an entry; 0 for an empty one.
pub(super) fn unix_ms_of(data: &[u8]) -> anyhow::Result<u64> {
    let header = EntryStamp::decode(data)?.header.unwrap_or_default();
    Ok(header.now_ms.saturating_sub(header.ahead_ms))
}
