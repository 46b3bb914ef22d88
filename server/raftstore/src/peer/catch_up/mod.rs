//! Tracks members that catch up, from the start of their snapshot until their log is nearly complete. A lagging learner counts too.
//!
//! The leader lists them in its heartbeats. So every node keeps the log that they need (`compact`), and a new leader continues where the
//! former one stopped. The leader throttles writers for them if it must (`flow_control::throttle`). `transfer` handles the snapshots themselves.
//!
//! | a member | the leader |
//! |---|---|
//! | makes no progress for [`STALLED_NS`] | stops throttling for it |
//! | makes no progress for [`GIVE_UP_NS`], unless it installs | takes it off the list, and stops its snapshot. It starts over when it answers |
//! | needs more log than `Peer::log_limit` | does so too, at the next checkpoint |
//! | is removed, or has caught up | takes it off the list |

pub(crate) mod transfer;

use std::collections::BTreeMap;

use raft::ProgressState;
use storage::ids::{LogIndex, StoreId};
use storage::proto::command::{CatchUp, SnapshotArrival};

use crate::peer::{Peer, peer_of, store_of};
use crate::time::clock::Now;

pub(crate) const SECOND_NS: u64 = 1_000_000_000;
const MILLISECOND_NS: u64 = 1_000_000;

/// After this long without progress, a member is stalled, and writers are not throttled for it.
const STALLED_NS: u64 = 5 * SECOND_NS;
/// After this long without progress, a member is taken off the list.
const GIVE_UP_NS: u64 = 60 * SECOND_NS;

/// A member is silent while it installs a snapshot. If its link stays up, the silence counts as progress for this long...
const INSTALLATION_NS: u64 = 30 * SECOND_NS;
/// ...plus this multiple of the transfer's duration.
const INSTALLATION_TRANSFERS: u64 = 4;

/// The speed of a member that reads the log is measured over this time.
const WINDOW_NS: u64 = 2 * SECOND_NS;

/// What a member that catches up is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CatchUpStage {
    /// It receives a snapshot.
    Snapshot {
        /// How much has arrived, as last reported by the member.
        percent: u32,
    },
    /// It verifies and installs the snapshot.
    Install,
    /// It reads the log.
    Log,
}

impl CatchUpStage {
    /// The name that INFO prints.
    pub fn name(self) -> &'static str {
        match self {
            Self::Snapshot { .. } => "snapshot",
            Self::Install => "install",
            Self::Log => "log",
        }
    }
}

/// A member that catches up, as its leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CatchingUp {
    /// The member.
    pub store: StoreId,
    /// What it is doing.
    pub stage: CatchUpStage,
    /// The size of the log that is kept for it.
    pub log_bytes: u64,
    /// The time until the end of this stage, if known.
    pub seconds_left: Option<u64>,
    /// It has made no progress for some seconds.
    pub is_stalled: bool,
}

/// The members that catch up. A leader maintains the list, and a follower keeps the last copy that it received.
pub(crate) type CatchUps = BTreeMap<StoreId, Lagging>;

/// One member on the list.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Lagging {
    /// It needs the entries after this one.
    pub(crate) index: LogIndex,
    /// Its snapshot, until that is installed. The size is 0 until the member reports it.
    pub(crate) snapshot: Option<SnapshotArrival>,
    /// The member's matched index when the snapshot began.
    pub(crate) matched_before: u64,
    pub(crate) since_ns: u64,
    moved_ns: u64,
    /// When all of the snapshot had arrived.
    whole_ns: Option<u64>,
    /// Its link has broken since its last answer.
    pub(crate) is_lost: bool,
    /// Since when its responses have not mentioned its snapshot.
    pub(crate) unreported_ns: Option<u64>,
    window: Option<SpeedWindow>,
    /// How fast it reads the log.
    pub(crate) bytes_per_second: Option<u64>,
    seconds_left: Option<u64>,
}

/// The start of a measurement of speed.
#[derive(Clone, Copy, Debug)]
struct SpeedWindow {
    at_ns: u64,
    offset: u64,
    log_bytes: u64,
}

impl Lagging {
    fn of_log(index: LogIndex, now_ns: u64) -> Self {
        Self {
            index,
            since_ns: now_ns,
            moved_ns: now_ns,
            ..Self::default()
        }
    }

    pub(crate) fn of_snapshot(snapshot: SnapshotArrival, matched: u64, now_ns: u64) -> Self {
        Self {
            snapshot: Some(snapshot),
            matched_before: matched,
            ..Self::of_log(LogIndex(snapshot.index), now_ns)
        }
    }

    /// Whether it waits for this very snapshot.
    pub(crate) fn awaits(&self, sender: u64, index: u64) -> bool {
        self.snapshot
            .is_some_and(|own| (own.sender, own.index) == (sender, index))
    }

    /// Records the progress that the member has reported for its snapshot.
    pub(crate) fn note_arrival(&mut self, arrival: SnapshotArrival, now_ns: u64) {
        let before = self.snapshot.replace(arrival);
        if before.is_none_or(|before| before.bytes != arrival.bytes) {
            self.moved_ns = now_ns;
        }
        self.unreported_ns = None;
    }

    pub(crate) fn stage(&self) -> CatchUpStage {
        match self.snapshot.map(|snapshot| snapshot.percent) {
            Some(percent @ ..100) => CatchUpStage::Snapshot { percent },
            Some(_) => CatchUpStage::Install,
            None => CatchUpStage::Log,
        }
    }

    /// Whether it receives a snapshot and has not reported any progress yet.
    pub(crate) fn is_mute(&self) -> bool {
        self.snapshot
            .is_some_and(|snapshot| snapshot.bytes == 0 && snapshot.percent == 0)
    }

    /// Whether it has made progress just now. Writers must not wait for a member that hangs until it counts as stalled.
    pub(crate) fn is_moving(&self, now_ns: u64) -> bool {
        now_ns < self.moved_ns + SECOND_NS / 2
    }

    pub(crate) fn is_stalled(&self, now_ns: u64) -> bool {
        now_ns >= self.moved_ns + STALLED_NS
    }

    fn track_installation(&mut self, now_ns: u64) {
        let whole_ns = *self.whole_ns.get_or_insert(now_ns);
        let transfer_ns = whole_ns.saturating_sub(self.since_ns);
        let end_ns = whole_ns + INSTALLATION_NS + INSTALLATION_TRANSFERS * transfer_ns;
        if !self.is_lost && now_ns < end_ns {
            self.moved_ns = now_ns;
        }
    }

    /// Computes the speed if the current window is over, and then begins the next window.
    fn measure(&mut self, now: SpeedWindow) {
        let start = *self.window.get_or_insert(now);
        let took_ms = now.at_ns.saturating_sub(start.at_ns) / MILLISECOND_NS;
        if took_ms < WINDOW_NS / MILLISECOND_NS {
            return;
        }
        self.window = Some(now);
        let speed = now.offset.saturating_sub(start.offset) * 1000 / took_ms;
        if speed > 0 {
            self.bytes_per_second = Some(speed.midpoint(self.bytes_per_second.unwrap_or(speed)));
        }
        let gain = start.log_bytes.saturating_sub(now.log_bytes) * 1000 / took_ms;
        self.seconds_left = (gain > 0).then(|| now.log_bytes.div_ceil(gain));
    }
}

impl Peer {
    /// The list, as a leader's heartbeat carries it.
    pub(crate) fn catch_ups_to_send(&self, now: Now) -> Vec<CatchUp> {
        let reported = |(store, lagging): (&StoreId, &Lagging)| CatchUp {
            store_id: store.get(),
            index: lagging.index.get(),
            snapshot: lagging.snapshot,
            elapsed_ms: now.monotonic_ns.saturating_sub(lagging.since_ns) / MILLISECOND_NS,
        };
        self.catch_ups.iter().map(reported).collect()
    }

    /// Replaces the list with the one from the leader's heartbeat.
    pub(crate) fn on_catch_ups(&mut self, reported: &[CatchUp], now: Now) {
        let heard = |reported: &CatchUp| {
            let elapsed_ns = reported.elapsed_ms.saturating_mul(MILLISECOND_NS);
            let lagging = Lagging {
                snapshot: reported.snapshot,
                since_ns: now.monotonic_ns.saturating_sub(elapsed_ns),
                ..Lagging::of_log(LogIndex(reported.index), now.monotonic_ns)
            };
            (StoreId(reported.store_id), lagging)
        };
        self.catch_ups = reported.iter().map(heard).collect();
    }

    /// Called when this Peer becomes leader. It keeps the listed members, unless its log cannot continue from their snapshots.
    pub(crate) fn inherit_catch_ups(&mut self, now: Now) {
        let (log, own) = (&self.raft.raft_log, self.config.store);
        self.catch_ups.retain(|store, lagging| {
            (lagging.moved_ns, lagging.matched_before) = (now.monotonic_ns, 0);
            let fits = |it: SnapshotArrival| log.match_term(it.index, it.term);
            *store != own && lagging.snapshot.is_none_or(fits)
        });
    }

    /// Called once a tick: a leader brings its list up to date.
    pub(crate) fn tick_catch_ups(&mut self, now: Now) {
        if !self.is_leader() {
            return;
        }
        self.list_learners(now);
        for (store, mut lagging) in std::mem::take(&mut self.catch_ups) {
            if self.follow(store, &mut lagging, now) {
                self.catch_ups.insert(store, lagging);
            } else {
                self.abandon_snapshot(store);
            }
        }
    }

    /// A learner that has data may fall behind before it is promoted.
    fn list_learners(&mut self, now: Now) {
        for &id in &self.roles.joining {
            if let Some(progress) = self.progress_of(id)
                && progress.state == ProgressState::Replicate
                && self.answers(id)
                && !self.has_caught_up(id)
            {
                let lagging = Lagging::of_log(LogIndex(progress.matched), now.monotonic_ns);
                self.catch_ups.entry(store_of(id)).or_insert(lagging);
            }
        }
    }

    /// Notes a member's progress. Returns false if the member leaves the list.
    fn follow(&mut self, store: StoreId, lagging: &mut Lagging, now: Now) -> bool {
        let (id, now_ns) = (peer_of(store), now.monotonic_ns);
        let Some(matched) = self.progress_of(id).map(|it| it.matched) else {
            return false;
        };
        if lagging.snapshot.is_some()
            && matched > lagging.matched_before
            && self.log_reaches(matched)
            && !self.is_witness(id)
        {
            // The member has installed this snapshot, or no longer needs one.
            self.abandon_snapshot(store);
            *lagging = Lagging {
                since_ns: lagging.since_ns,
                ..Lagging::of_log(LogIndex(matched), now_ns)
            };
        }
        match lagging.stage() {
            CatchUpStage::Snapshot { .. } if lagging.is_mute() && self.answers(id) => {
                lagging.moved_ns = now_ns;
            }
            CatchUpStage::Snapshot { .. } => lagging.whole_ns = None,
            CatchUpStage::Install => lagging.track_installation(now_ns),
            CatchUpStage::Log if self.has_caught_up(id) => return false,
            CatchUpStage::Log => {
                if matched > lagging.index.get() {
                    (lagging.index, lagging.moved_ns) = (LogIndex(matched), now_ns);
                }
                lagging.measure(SpeedWindow {
                    at_ns: now_ns,
                    offset: self.storage().log_offset(lagging.index),
                    log_bytes: self.storage().log_bytes_after(lagging.index),
                });
            }
        }
        if !self.log_reaches(lagging.index.get()) {
            tracing::warn!(
                "node {store} must restart catching up: the log entries that it needs are no longer kept. If this repeats, raise \
                 raft-log-retention, or free space on this node's disk"
            );
            return false;
        }
        // An installation may take any time, and the log's limit still holds.
        let may_install = lagging.stage() == CatchUpStage::Install && !lagging.is_lost;
        let is_hopeless = now_ns >= lagging.moved_ns + GIVE_UP_NS && !may_install;
        if is_hopeless {
            tracing::warn!(
                "node {store} has made no progress for {} s: the log is no longer kept for it. Check its process, disk and network",
                GIVE_UP_NS / SECOND_NS
            );
        }
        !is_hopeless
    }

    /// Whether a member that has the entries up to `index` can continue from this Peer's log.
    pub(crate) fn log_reaches(&self, index: u64) -> bool {
        index > 0 && index + 1 >= self.storage().first_available().get()
    }

    /// The list for [`crate::Status`]. Empty unless this Peer leads.
    pub(crate) fn catching_up(&self) -> Vec<CatchingUp> {
        let seen = |(&store, lagging): (&StoreId, &Lagging)| {
            let is_stalled = lagging.is_stalled(self.last_tick_ns);
            let seconds_left = match lagging.snapshot {
                Some(snapshot) => Some(snapshot.seconds_left).filter(|seconds| *seconds > 0),
                None => lagging.seconds_left,
            };
            CatchingUp {
                store,
                stage: lagging.stage(),
                log_bytes: self.storage().log_bytes_after(lagging.index),
                seconds_left: seconds_left.filter(|_| !is_stalled),
                is_stalled,
            }
        };
        let listed = self.catch_ups.iter().filter(|_| self.is_leader());
        listed.map(seen).collect()
    }
}
