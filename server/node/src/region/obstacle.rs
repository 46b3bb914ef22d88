//! The slow path. A batch runs at once, or meets an [`Obstacle`].
//!
//! `BatchRun::advance` names the next obstacle, and never waits. `BatchRun::clear` removes it, without the Region's lock, so that only
//! the batch's own client waits. Reads, scripts and writes share that loop. The server and the simulation drive it through [`Replica`].
//!
//! A new kind of waiting is a variant, its condition in `Obstacle::is_met`, its place in a list, and its arm in `clear`.

use std::borrow::Cow;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use commands::search::growth;
use keyspace::dataset::{Dataset, UnreadKey};
use raftstore::{Error, HELD_TOO_LONG, LONGEST_WAIT_FOR_HOLD, Result};
use state_machine::{Call, Machine, Ran};
use storage::proto::command::commit_step::Step;
use storage::proto::command::{Lack, Request, RequestHeader};
use storage::shard::commit::step_of;
use transport::LinkRoom;

use super::batch::{self, BatchProperties};
use super::eviction::large_values;
use super::indexing::reservation::{self, IndexReservation};
use super::indexing::room;
use super::loading::{self, ReadLoads};
use super::long_writes::{self, Preparations};
use super::replica::Replica;
use super::{OnDisk, ReadProof, prefetch, read, script};
use crate::store::unreadable;

/// The longest that a write waits for evictions. A stalled disk delays them too, and causes its own refusals.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// The same for a hold of transactions across Regions. After twice this time, their coordinator would take the Region for lost.
const HOLD_TIMEOUT: Duration = Duration::from_millis(50);

/// Why a batch cannot run now.
#[derive(Clone, Debug, PartialEq)]
pub enum Obstacle {
    /// The Region does not serve the batch's slots.
    Elsewhere,
    /// Another node may have acknowledged writes that the memory lacks.
    NoLease,
    /// A transaction across Regions holds the slots. It may be acknowledged already.
    Hold,
    /// Keys may be only on disk.
    ColdKeys,
    /// A read needs this large collection, which is only on disk.
    ColdCollection(Box<UnreadKey>),
    /// The link to the client's node has no room for replies.
    FullLink,
    /// A read takes too long for the lock.
    LongRead,
    /// A script takes too long for this thread, and has not written yet.
    LongScript,
    /// A command that was tried as a read has something to write.
    NeedsEntry,
    /// The slots are moving, and their writers outrun the move.
    Throttle,
    /// The request, or a value that it makes, may be too long for an entry.
    Length,
    /// A value may become too large for the cache.
    LargeValue,
    /// A search index lags, or may lack the memory for the write.
    Indexes,
    /// A transaction has scripts, and one of them may never end.
    UntriedScripts,
    /// Eviction lags.
    Eviction,
    /// A write may take too long for the lock, or names a source key of such a write.
    LongWrite,
}

/// The obstacles that are checked before reads, each once and in this order. Only current memory shows all holds.
const BEFORE_READS: &[Obstacle] = &[Obstacle::NoLease, Obstacle::Hold, Obstacle::ColdKeys];

/// The same for a write. The proposal must follow the last one at once.
const BEFORE_WRITES: &[Obstacle] = &[
    Obstacle::Throttle,
    Obstacle::Elsewhere,
    Obstacle::Length,
    Obstacle::LargeValue,
    Obstacle::Indexes,
    Obstacle::ColdKeys,
    Obstacle::UntriedScripts,
    Obstacle::Eviction,
    Obstacle::LongWrite,
];

impl Obstacle {
    /// The obstacle that a command has met under the shared lock.
    #[inline]
    pub(crate) fn of(ran: Ran, call: Call<'_>) -> Option<Self> {
        match ran {
            Ran::Answered => None,
            Ran::MustWrite => Some(Self::NeedsEntry),
            Ran::TakesLong if call.runs_script() => Some(Self::LongScript),
            Ran::TakesLong => Some(Self::LongRead),
            Ran::Needs(key) => Some(Self::ColdCollection(key)),
        }
    }

    /// Whether a batch meets this obstacle before it runs. Takes no lock on the memory.
    #[inline(always)]
    fn is_met(
        &self,
        replica: &impl Replica,
        goal: Goal,
        properties: BatchProperties,
        request: &Request,
    ) -> bool {
        let machine = replica.machine();
        match self {
            Self::Eviction => {
                machine.pressure().is_high()
                    && (properties.needs_memory
                        || properties.runs_script
                        || begins_hold(machine, request))
            }
            Self::Throttle if begins_hold(machine, request) => {
                throttle_delay(replica, request).is_some()
            }
            // The server's own requests wait for nothing else.
            _ if goal == Goal::Propose && properties.commands == 0 => false,
            Self::Elsewhere => {
                (request.region != 0 || machine.is_sharded()) && !machine.shard().accepts(request)
            }
            Self::NoLease => goal == Goal::Read(ReadProof::Lease) && !replica.has_lease(),
            Self::Hold => machine.blocker_of(request).is_some(),
            Self::ColdKeys => {
                machine.may_be_cold() && (goal == Goal::Propose || replica.has_slow_disk())
            }
            Self::Throttle => replica.throttle_delay(request).is_some(),
            Self::Length => batch::may_be_too_long(request),
            Self::LargeValue => large_values::may_outgrow(machine, properties, request),
            Self::Indexes => {
                replica.indexes_may_delay()
                    || reservation::may_be_needed(replica, properties, request)
                    || growth::may_be_too_large(
                        request.commands.len(),
                        machine.most_indexed_fields(),
                    )
            }
            Self::UntriedScripts => properties.runs_script && request.transaction.is_some(),
            Self::LongWrite => long_writes::may_wait(replica, request),
            // Only a try finds these.
            Self::ColdCollection(_)
            | Self::FullLink
            | Self::LongRead
            | Self::LongScript
            | Self::NeedsEntry => false,
        }
    }
}

/// Whether a write meets no obstacle, and so needs no [`BatchRun`].
#[inline]
pub(super) fn may_propose(
    replica: &impl Replica,
    properties: BatchProperties,
    request: &Request,
) -> bool {
    !BEFORE_WRITES
        .iter()
        .any(|it| it.is_met(replica, Goal::Propose, properties, request))
}

/// What is to become of a batch.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Goal {
    /// It is answered from memory. It has only reads, or is one script or probe.
    Read(ReadProof),
    /// It enters the log.
    Propose,
}

/// What the admission of a write has prepared or reserved. Keep it until the write is answered.
pub struct Admission {
    _preparations: Option<Preparations>,
    _index_room: Option<IndexReservation>,
}

/// A batch on its way past its obstacles.
pub struct BatchRun<'b, R> {
    /// The request. Clearing may add to it what its entry has to know.
    pub(super) request: Cow<'b, Request>,
    /// The link that takes the replies, if the client is at another node.
    pub(super) link: Option<&'b LinkRoom>,
    pub(super) replica: &'b R,
    pub(super) goal: Goal,
    pub(super) loads: ReadLoads,
    /// False once a long read has to run under the lock.
    pub(super) may_defer: bool,
    preparations: Option<Preparations>,
    index_room: Option<IndexReservation>,
    properties: BatchProperties,
    unchecked: std::slice::Iter<'static, Obstacle>,
}

impl<'b, R: Replica> BatchRun<'b, R> {
    /// A batch that has met no obstacle yet.
    pub fn new(
        replica: &'b R,
        goal: Goal,
        properties: BatchProperties,
        request: &'b Request,
    ) -> Self {
        Self {
            request: Cow::Borrowed(request),
            preparations: None,
            index_room: None,
            link: None,
            replica,
            goal,
            loads: ReadLoads::default(),
            may_defer: true,
            properties,
            unchecked: match goal {
                Goal::Read(_) => BEFORE_READS.iter(),
                Goal::Propose => BEFORE_WRITES.iter(),
            },
        }
    }

    /// Clears all obstacles. Returns the replies, or `None` if the batch needs an entry. A script that was tried as a read then begins
    /// anew, as a write.
    pub async fn finish(&mut self) -> Result<Option<Bytes>> {
        loop {
            let obstacle = match self.advance() {
                Ok(replies) => return Ok(replies),
                Err(obstacle) => obstacle,
            };
            self.replica.note(&obstacle);
            // Boxed, so that the future of a batch without obstacles stays small.
            if let Some(replies) = Box::pin(self.clear(obstacle)).await? {
                return Ok(Some(replies));
            }
        }
    }

    /// The request to propose now, with `header`.
    pub fn into_request(self, header: &mut Option<Box<RequestHeader>>) -> (Request, Admission) {
        let mut request = self.request.into_owned();
        if let Some(preparations) = &self.preparations {
            preparations.mark(&mut request, header);
        }
        let admission = Admission {
            _preparations: self.preparations,
            _index_room: self.index_room,
        };
        (request, admission)
    }

    /// Names the next obstacle. Without one, reads are answered, and a write is ready for the log.
    fn advance(&mut self) -> std::result::Result<Option<Bytes>, Obstacle> {
        let (replica, properties, request) = (self.replica, self.properties, &*self.request);
        if let Some(obstacle) = self
            .unchecked
            .find(|it| it.is_met(replica, self.goal, properties, request))
        {
            return Err(obstacle.clone());
        }
        let Goal::Read(proof) = self.goal else {
            return Ok(None);
        };
        // This is checked before each try. Otherwise all reads that wait together would find the same room.
        if self.link.is_some_and(|it| !it.is_free()) {
            return Err(Obstacle::FullLink);
        }
        // A script whose slots are held or gone is left to the write path, which waits or refuses.
        let may_run = |dataset: &Dataset| !properties.runs_script || dataset.accepts(request);
        let lock = || Some(replica.machine().dataset().read()).filter(|it| may_run(it));
        let on_disk = self.loads.on_disk(properties.is_of_one_key);
        let ran = proof.guard(replica, || {
            let mut reader = replica.reader(request, on_disk);
            reader.effects.may_defer = self.may_defer && on_disk.refuse;
            read::run(replica, lock, request, reader, BytesMut::new())
        });
        ran.ok_or(Obstacle::NoLease)?.transpose()
    }

    /// Removes an obstacle. Returns the replies if that has answered the batch.
    async fn clear(&mut self, obstacle: Obstacle) -> Result<Option<Bytes>> {
        let (replica, request) = (self.replica, &*self.request);
        match obstacle {
            Obstacle::Elsewhere => return Err(Error::Elsewhere),
            Obstacle::NoLease if self.would_write() => {
                (self.goal, self.unchecked) = (Goal::Propose, [].iter());
            }
            Obstacle::NoLease => self.pass_barrier().await?,
            Obstacle::Hold => until_released(replica, request).await?,
            Obstacle::ColdKeys => {
                if replica.has_slow_disk() {
                    prefetch::run(replica, |keys| keys.read_request(request)).await?;
                }
                if self.goal == Goal::Propose {
                    loading::load_for_write(replica, request).await?;
                }
            }
            Obstacle::ColdCollection(key) => self.loads.load(replica, *key).await,
            Obstacle::FullLink => self.link.expect("it was full").until_free().await,
            Obstacle::LongRead => return self.run_long_read().await,
            Obstacle::UntriedScripts
                if !script::any_is_long(replica, request).unwrap_or_else(unreadable) => {}
            Obstacle::LongScript | Obstacle::UntriedScripts => {
                return self.run_long_scripts().await;
            }
            Obstacle::NeedsEntry => self.goal = Goal::Propose,
            Obstacle::Throttle => until_unthrottled(replica, request).await,
            Obstacle::Length => batch::check_length(request).await?,
            Obstacle::LargeValue => {
                let lack = large_values::admit(replica, self.properties, request).await?;
                if let Some(lack) = lack.filter(|_| request.lack() == Lack::Nothing) {
                    self.request.to_mut().set_lack(lack);
                }
            }
            Obstacle::Indexes => {
                room::check_growth(replica, request).await?;
                self.index_room = replica.reserve_index_room(self.properties, request).await?;
                if self.index_room.is_some() || replica.indexes_may_delay() {
                    replica.admit_to_indexes(self.request.to_mut()).await?;
                }
            }
            Obstacle::Eviction => until_room(replica, request).await,
            Obstacle::LongWrite => self.preparations = long_writes::prepare(replica, request).await,
        }
        Ok(None)
    }

    /// Whether the batch is a script or probe that needs an entry. The barrier would then cost a round trip for nothing.
    fn would_write(&self) -> bool {
        let (replica, request) = (self.replica, &*self.request);
        self.properties.writes
            && Call::any(request, |call| {
                (replica.reader(request, OnDisk::REFUSED)).would_write(replica, call)
            })
    }

    /// Begins the reads anew after a barrier. What they have seen without the lease is void.
    pub(super) async fn pass_barrier(&mut self) -> Result<()> {
        self.replica.read_barrier().await?;
        (self.goal, self.unchecked) = (Goal::Read(ReadProof::Given), BEFORE_READS.iter());
        (self.loads, self.may_defer) = (ReadLoads::default(), true);
        Ok(())
    }
}

/// Waits for the release of the hold that a request meets, if any.
pub(super) async fn until_released(replica: &impl Replica, request: &Request) -> Result<()> {
    let Some(batch) = replica.machine().blocker_of(request) else {
        return Ok(());
    };
    tokio::select! {
        biased;
        () = replica.machine().until_released(batch) => Ok(()),
        () = replica.sleep(LONGEST_WAIT_FOR_HOLD) => Err(Error::Refused { reason: HELD_TOO_LONG.to_owned() }),
    }
}

/// How long a write has to wait for the outgoing move. The first hold of a batch also waits for a snapshot from memory, because the Peer's
/// throttle lets it pass. It waits only briefly, unless that has failed: the coordinator would take the Region for lost.
fn throttle_delay(replica: &impl Replica, request: &Request) -> Option<Duration> {
    let (machine, of_move) = (replica.machine(), replica.throttle_delay(request));
    if !begins_hold(machine, request) {
        return of_move;
    }
    let (memory_only, brief) = (machine.memory_only(), HOLD_TIMEOUT / 2);
    match memory_only.stops_writers() {
        true if memory_only.is_outrun() => Some(LONGEST_WAIT_FOR_HOLD),
        true => Some(brief),
        false => of_move.map(|delay| delay.min(brief)),
    }
}

/// Waits for the [`throttle_delay`], or until its cause has ended.
async fn until_unthrottled(replica: &impl Replica, request: &Request) {
    /// How late a write notices the end.
    const STEP: Duration = Duration::from_millis(20);
    let (mut waited, longest) = (Duration::ZERO, throttle_delay(replica, request));
    while let Some(delay) = throttle_delay(replica, request).min(longest)
        && waited < delay
    {
        let step = STEP.min(delay - waited);
        replica.sleep(step).await;
        waited += step;
    }
}

/// Makes a write that needs memory wait for its share of the room, if eviction lags. After a timeout, the write goes on anyway.
pub async fn until_room(replica: &impl Replica, request: &Request) {
    let pressure = replica.machine().pressure();
    if pressure.is_high() && replica.has_leader_duties() {
        let (bytes, limit) = match begins_hold(replica.machine(), request) {
            true => (pressure.last_release_bytes(), HOLD_TIMEOUT),
            false => (request.commands.len() as u64, WRITE_TIMEOUT),
        };
        tokio::select! {
            biased;
            () = pressure.until_share(bytes) => {}
            () = replica.sleep(limit) => {}
        }
    }
}

/// Whether a request is the first hold of its batch. A further one must not wait, because eviction may wait for the batch.
fn begins_hold(machine: &Machine, request: &Request) -> bool {
    let Some(Step::Hold(hold)) = step_of(request) else {
        return false;
    };
    let commits = machine.commits();
    commits.held().is_none_or(|it| it.part.batch != hold.batch)
}
