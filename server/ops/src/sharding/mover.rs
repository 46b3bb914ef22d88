//! The shard commands of one move, in order. Nothing here waits or reads a clock: the server and the simulation both drive it.
//!
//! ```text
//! source  begin ─────────────────────────► hold ───────────────► commit
//! target        └► purge ► expect ► chunks ┘   └► the last chunk ┘     └► release
//! Root                                                                           └► finish
//! ```
//!
//! If a command before `release` has no effect, the mover asks the source to abort. The response is the decision, and the last two commands
//! pass it on. Several movers may do that for one move at the same time, but only one gets past `begin`.

use std::time::Duration;

use keyspace::dataset::Export;
use node::region::MoveProgress;
use node::route::sender::LONGEST_HOLD;
use prost::Message;
use state_machine::Machine;
use storage::ids::{FIRST_REGION, RegionId};
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{Decision, Move, MoveChunk, ShardCommandResult};
use storage::shard::Slots;

use super::pace::MovePace;

/// The size of a chunk: about 500 small keys. Clients of the target wait while one is executed.
pub const CHUNK_BYTES: usize = 128 << 10;
/// The keys of one purge, for the same reason.
pub const PURGE_KEYS: u32 = 512;
/// Chunks are small only while fewer changes than this wait. Otherwise writers would outrun the copy.
const FEW_CHANGES: usize = 4096;
/// How long slots may be held at the first try. Each aborted move doubles it, up to [`LONGEST_HOLD`].
const FIRST_HOLD: Duration = Duration::from_millis(500);
/// While the keys are copied for the first time, writers are slowed only beyond this many waiting changes.
const MANY_CHANGES: usize = 256 << 10;
/// Each chunk that does not shrink the backlog of changes delays writes to moving slots by this much more, up to `MAX_THROTTLE_DELAY`.
const THROTTLE_INCREMENT: Duration = Duration::from_millis(1);
const MAX_THROTTLE_DELAY: Duration = Duration::from_millis(250);
/// The changes that are sent again may take as many bytes as the first copy, or this many. Then writers wait for the end of the move.
const LEAST_RESENT_BYTES: u64 = 1 << 20;
/// The longest wait of a write then. It is well below the timeout of a forwarded request.
const STOPPING_DELAY: Duration = Duration::from_secs(4);

const ENDED: &str = "a flush or a change of leader interrupted it";

/// The shard command to send next.
#[derive(Clone, Debug, PartialEq)]
enum MoveStage {
    Begin,
    /// An aborted move may have left keys at the target.
    Purge,
    Expect,
    /// The chunk is kept until it has taken effect.
    Copy(Option<MoveChunk>),
    Hold,
    Commit,
    Abort,
    Release(Decision),
    Finish(Decision),
    Done(Decision),
}

/// The state machine of one move.
pub struct Mover {
    plan: Move,
    chunk_bytes: usize,
    pace: MovePace,
    /// When the last shard command was answered, by the monotonic clock.
    answered_ns: u64,
    stage: MoveStage,
    export: Option<Export>,
    chunks: u64,
    /// The bytes of the first copy, once it is complete.
    copied_bytes: Option<u64>,
    /// Nothing was left to copy after the last chunk.
    is_close: bool,
    /// The number of changes that waited after the last chunk.
    changes: usize,
    /// When the hold is given up, by the monotonic clock.
    hold_end_ns: Option<u64>,
    progress: MoveProgress,
    why_aborted: &'static str,
}

impl Mover {
    /// For a move that the Root lists, or that is open in its source.
    pub fn new(plan: Move, chunk_bytes: usize) -> Self {
        let progress = MoveProgress {
            id: plan.id,
            ..MoveProgress::default()
        };
        Self {
            plan,
            chunk_bytes,
            pace: MovePace::default(),
            answered_ns: 0,
            stage: MoveStage::Begin,
            export: None,
            chunks: 0,
            copied_bytes: None,
            is_close: false,
            changes: 0,
            hold_end_ns: None,
            progress,
            why_aborted: "another node has finished it",
        }
    }

    /// The next shard command and its Region; `None` at the end. `source` is this node's replica. The call may read its keys from disk.
    pub fn next_step(&mut self, source: &Machine) -> storage::Result<Option<(RegionId, Action)>> {
        if self.reads_keys() {
            self.stage = match self.read_chunk(source)? {
                Some(chunk) => MoveStage::Copy(Some(chunk)),
                None if source.shard().outgoing().is_none() => self.abort(ENDED),
                None => self.abort(
                    "this node has missed changes: there were too many, or it is no longer the leader",
                ),
            };
        }
        let plan = &self.plan;
        let source = RegionId(self.plan.source);
        let target = RegionId(self.plan.target);
        Ok(match &self.stage {
            MoveStage::Begin => Some((source, Action::Begin(plan.clone()))),
            MoveStage::Purge => Some((target, Action::Purge(PURGE_KEYS))),
            MoveStage::Expect => Some((target, Action::Expect(plan.clone()))),
            MoveStage::Copy(chunk) => chunk.clone().map(|chunk| (target, Action::Chunk(chunk))),
            MoveStage::Hold => Some((source, Action::Hold(plan.id))),
            MoveStage::Commit => Some((source, Action::Commit(plan.id))),
            MoveStage::Abort => Some((source, Action::Abort(plan.id))),
            MoveStage::Release(decision) => Some((target, Action::Release(*decision))),
            MoveStage::Finish(decision) => Some((FIRST_REGION, Action::Finish(*decision))),
            MoveStage::Done(_) => None,
        })
    }

    /// Whether [`Self::next_step`] will read keys.
    pub fn reads_keys(&self) -> bool {
        self.stage == MoveStage::Copy(None)
    }

    /// The most records in a chunk, while the source's clients have priority. They have it until only changes are left to copy.
    pub(super) fn record_limit(&self) -> Option<u32> {
        let has_passed = self.export.as_ref().is_some_and(Export::has_passed);
        self.pace
            .limit()
            .filter(|_| self.changes < FEW_CHANGES && !has_passed)
    }

    /// The timeout for the current shard command. Only commands to the target have one, and only while clients wait.
    pub fn timeout(&self, now_ns: u64) -> Option<Duration> {
        let end_ns = self
            .hold_end_ns
            .filter(|_| matches!(self.stage, MoveStage::Copy(_)))?;
        Some(Duration::from_nanos(end_ns.saturating_sub(now_ns)))
    }

    /// Takes the result of the shard command. With `None` the command is sent again, unless the hold is over.
    pub fn answer(&mut self, outcome: Option<&ShardCommandResult>, now_ns: u64) {
        self.answered_ns = now_ns;
        if let Some(outcome) = outcome {
            self.stage = self.stage_after(outcome, now_ns);
        }
        if self.timeout(now_ns) == Some(Duration::ZERO) {
            self.stage = self.abort("the target did not accept the last changes in time");
        }
    }

    /// False once the move is about to be decided.
    pub fn may_give_up(&self) -> bool {
        matches!(
            self.stage,
            MoveStage::Begin | MoveStage::Purge | MoveStage::Expect | MoveStage::Copy(_)
        ) && self.hold_end_ns.is_none()
    }

    /// Aborts the move, if it still may.
    pub fn give_up(&mut self, why: &'static str) {
        if self.may_give_up() {
            self.stage = self.abort(why);
        }
    }

    /// The progress of the move.
    pub fn progress(&self) -> MoveProgress {
        self.progress
    }

    /// At the end: why this mover did not bring the slots to the target. `None` if it did.
    pub fn failure(&self) -> Option<&'static str> {
        (!matches!(self.stage, MoveStage::Done(decision) if decision.is_committed))
            .then_some(self.why_aborted)
    }

    fn abort(&mut self, why: &'static str) -> MoveStage {
        self.why_aborted = why;
        MoveStage::Abort
    }

    fn stage_after(&mut self, outcome: &ShardCommandResult, now_ns: u64) -> MoveStage {
        match (&self.stage, outcome.took_effect) {
            (MoveStage::Begin | MoveStage::Purge, true) => MoveStage::Purge,
            (MoveStage::Purge, false) => MoveStage::Expect,
            (MoveStage::Copy(_), true) if self.is_close && self.hold_end_ns.is_some() => {
                MoveStage::Commit
            }
            // The throttle barely slows cross-Region transactions, but a hold stops them.
            (MoveStage::Copy(_), true)
                if self.is_close || (self.hold_end_ns.is_none() && self.times_resent() >= 2) =>
            {
                MoveStage::Hold
            }
            (MoveStage::Expect | MoveStage::Copy(_), true) => MoveStage::Copy(None),
            (MoveStage::Hold, true) => {
                let limit = FIRST_HOLD
                    .saturating_mul(2_u32.saturating_pow(self.plan.failures))
                    .min(LONGEST_HOLD);
                self.hold_end_ns = Some(now_ns + limit.as_nanos() as u64);
                MoveStage::Copy(None)
            }
            (MoveStage::Commit, true) | (MoveStage::Abort, _) => {
                let mut owners = outcome.state.iter().flat_map(|state| &state.owners);
                let is_committed = owners.any(|owner| owner.version == self.plan.id);
                MoveStage::Release(Decision {
                    id: self.plan.id,
                    is_committed,
                    at_ms: outcome.at_ms,
                })
            }
            (MoveStage::Release(decision), _) => MoveStage::Finish(*decision),
            (MoveStage::Finish(decision) | MoveStage::Done(decision), _) => {
                MoveStage::Done(*decision)
            }
            (MoveStage::Expect, false) => self.abort("the target is not ready for it"),
            (MoveStage::Copy(_), false) => self.abort("the target refused a batch of keys"),
            (_, false) => self.abort(ENDED),
        }
    }

    /// How many times the size of the first copy was sent after it.
    fn times_resent(&self) -> u64 {
        self.copied_bytes.map_or(0, |copied| {
            (self.progress.bytes - copied) / copied.max(LEAST_RESENT_BYTES)
        })
    }

    /// Reads the next chunk. `None` if this replica cannot provide it.
    fn read_chunk(&mut self, source: &Machine) -> storage::Result<Option<MoveChunk>> {
        if self.chunks == 0 {
            let mut dataset = source.change();
            (self.export, self.progress.keys) = (
                dataset.export(self.plan.id),
                dataset.count_keys_in(&self.plan.slots),
            );
        }
        self.pace
            .note(source.dataset().read().uses(), self.answered_ns);
        let records = self.record_limit().map_or(usize::MAX, |most| most as usize);
        // Another leader may have executed the hold. Then this replica may lack the writes before it.
        let is_held = self.hold_end_ns.is_some();
        let Some(export) = self
            .export
            .as_mut()
            .filter(|_| !is_held || source.shard().is_held())
        else {
            return Ok(None);
        };
        let lock = || source.dataset().read();
        let Some(exported) = export.next_chunk(lock, self.chunk_bytes, records)? else {
            return Ok(None);
        };
        let (changes, has_passed) = (export.changes(), export.has_passed());
        let is_copied = export.has_visited_all();
        if changes >= self.changes
            && !exported.is_complete
            && (has_passed || changes > MANY_CHANGES)
        {
            self.progress.throttle =
                (self.progress.throttle + THROTTLE_INCREMENT).min(MAX_THROTTLE_DELAY);
        }
        self.progress.copied_keys = export.copied_keys().min(self.progress.keys);
        (self.changes, self.is_close) = (changes, exported.is_complete);
        let total_keys = (is_held && self.is_close)
            .then(|| source.dataset().read().count_keys_in(&self.plan.slots));
        let chunk = MoveChunk {
            id: self.plan.id,
            number: self.chunks,
            keys: exported.keys,
            level: source.level().0,
            total_keys,
            commits: total_keys
                .map(|_| source.commits().handed_over(&self.plan.slots))
                .filter(|it| it.encoded_len() > 0)
                .map(Box::new),
            streams: total_keys.and_then(|_| {
                let (dataset, slots) = (source.dataset().read(), Slots::of(&self.plan.slots));
                dataset.changes().handed_over(&slots).map(Box::new)
            }),
        };
        self.chunks += 1;
        self.progress.bytes += chunk.encoded_len() as u64;
        if is_copied {
            self.copied_bytes.get_or_insert(self.progress.bytes);
        }
        if self.times_resent() >= 1 {
            self.progress.throttle = STOPPING_DELAY;
        }
        Ok(Some(chunk))
    }
}
