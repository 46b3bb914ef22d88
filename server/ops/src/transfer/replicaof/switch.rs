//! RAFT.SWITCH: the cluster takes over from its primary, and no acknowledged write is lost.
//!
//! The node that gets the command does the work, on a thread of its own:
//!
//! 1. It checks the link and the primary, and waits until the copy is close behind. No search index may be missing. It brings the
//!    primary's [`users`].
//! 2. It records a *handover* in the log, and pauses the primary's writers for a bounded time.
//! 3. When the copy has everything, it *fences* the primary, which then refuses writes for good.
//! 4. It checks again that the copy has everything. So nothing depends on how long the pause has held. It then copies
//!    what the primary has [not replicated](super::verify).
//! 5. It finishes the handover in the log, which makes the cluster writable, and lifts the pause.
//!
//! With a Redis Cluster, each step is taken for all masters, and the handover is in the Root's log. The other Regions learn of its end from
//! the catalog.
//!
//! The fence comes first, so the two sides never accept writes at the same time. The fence is lifted only after the log has aborted the
//! handover, because an entry that finishes it may still be in flight.
//!
//! | failure | what happens |
//! |---|---|
//! | the client leaves, or a check fails | this node lifts the fence and the pause |
//! | the leader fails | the next leader resumes the link, and the switch goes on if there is time |
//! | this node fails | the pause runs out. When the handover is overdue, the leader lifts the fence ([`repair`]) |
//! | the majority is lost | the pause is lifted. A fence stays until there is a leader, and the reply is UNCERTAIN |

use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail, ensure};
use commands::error::{CommandError, CommandResult};
use node::region::failure::Failure;
use node::region::gather;
use node::services::{Shared, good_replicas, link};
use node::store::StopMode;
use storage::ids::{FIRST_REGION, RegionId};
use storage::level::{GUARDED_LINK, PREVIOUS};
use storage::proto::command::PrimaryAction;
use storage::proto::shard::{Address, Master};
use storage::proto::store::{Handover, LinkState, Primary, StreamPosition};
use tokio::sync::oneshot;
use tokio::task::LocalSet;
use tokio::time::sleep;

use super::fences::Fences;
use super::verify::{Suspects, Verifier, indexes};
use super::{RETRY_INTERVAL, UNKNOWN_STREAM, back, entries, functions, users};
use crate::cluster::identity;

/// The interval at which the copy's progress is polled.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The least timeout for the log: enough for an election.
pub(super) const LOG_WAIT: Duration = Duration::from_secs(5);

/// A handover is overdue this long after its pause.
pub(super) const GRACE: Duration = Duration::from_secs(2);

pub(super) const NOT_WANTED: &str = "the client has disconnected, or the node is stopping";

pub(super) const ANOTHER: &str =
    "another switch is under way, or is being rolled back. Try again in a few seconds";

/// The arguments of RAFT.SWITCH.
pub(crate) struct SwitchOptions {
    /// The longest pause, and the longest wait before it.
    pub(crate) timeout: Duration,
    /// The operator has stopped the writers, so the primary is neither paused nor fenced.
    pub(crate) writers_are_stopped: bool,
    /// The operator creates the missing search indexes after the switch.
    pub(crate) skips_indexes: bool,
    /// The operator takes care of the users, so they are neither copied nor compared.
    pub(crate) skips_users: bool,
    /// The operator may run ACL SETUSER. Otherwise the source's users would be a way around that.
    pub(crate) may_create_users: bool,
    /// The replica that takes over from this cluster, for RAFT.SWITCH BACK.
    pub(crate) back_to: Option<Address>,
}

/// This node does not know how the switch ends, or cannot lift its fence.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Uncertain(pub(super) String);

/// Runs the switch. Dropping the future aborts it, unless the copy has everything by then.
pub(crate) async fn run(shared: &Arc<Shared>, options: SwitchOptions) -> CommandResult {
    let (own, (done, outcome)) = (Arc::clone(shared), oneshot::channel());
    let work = move || {
        let is_wanted = || !done.is_closed() && *own.store.stop.borrow() == StopMode::No;
        let result = match &options.back_to {
            Some(replica) => on_this_thread(back::switch(&own, replica, &options, &is_wanted)),
            None => on_this_thread(switch(&own, &options, &is_wanted)),
        };
        let result = result.map_err(|error| {
            let text = format!("{error:#}").replace(char::is_control, " ");
            tracing::warn!("RAFT.SWITCH: {text}");
            match error.is::<Uncertain>() {
                true => format!("UNCERTAIN {text}"),
                false => format!("ERR not switched: {text}"),
            }
        });
        // The client may be gone by now.
        let _ = done.send(result);
    };
    let thread = std::thread::Builder::new().name("replicaof".to_owned());
    let no_thread =
        |error| CommandError::reply(format!("ERR cannot start a thread for the switch: {error}"));
    thread.spawn(work).map_err(no_thread)?;
    let result = outcome.await.map_err(|_| Failure::Unknown)?;
    result.map_err(CommandError::reply)
}

/// Ends a handover that its node has left unfinished.
pub(super) fn repair(shared: &Shared) {
    let seen = shared
        .link
        .seen(FIRST_REGION)
        .filter(link::LinkSnapshot::has_broken_switch);
    let Some((handover, primary)) = seen.and_then(|it| Some((it.primary.handover?, it.primary)))
    else {
        return;
    };
    let take_back = async { Switch::new(shared, &primary, handover)?.take_back().await };
    // A failure shows as a health finding, and the repair is retried.
    if handover.is_back {
        let _ = on_this_thread(back::repair(shared, &primary, handover));
    } else if on_this_thread(take_back).is_ok_and(|is_taken_back| is_taken_back) {
        tracing::warn!(
            "RAFT.SWITCH was interrupted, and has been rolled back: the primary accepts writes"
        );
    }
    std::thread::sleep(RETRY_INTERVAL);
}

/// Runs `work` with its own runtime and `LocalSet`, which routing needs. So `work` may also block.
fn on_this_thread<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().on_thread_park(gather::hand_over);
    LocalSet::new().block_on(&runtime.build()?, work)
}

async fn switch(
    shared: &Shared,
    options: &SwitchOptions,
    is_wanted: &dyn Fn() -> bool,
) -> anyhow::Result<()> {
    in_time(options.timeout, shared.regions.catch_up()).await?;
    let root = shared.regions.root();
    let primary = root
        .primary()
        .context("the cluster is not replicating from any server, and already accepts writes")?;
    ensure!(!primary.is_switching_back(), ANOTHER);
    let mut regions: Vec<_> = root
        .shard()
        .map()
        .masters()
        .iter()
        .map(|it| RegionId(it.region))
        .collect();
    regions.extend((!primary.is_of_cluster()).then_some(FIRST_REGION));
    for region in regions {
        whole_copy(shared, &primary, region).await?;
    }
    ensure!(primary.handover.is_none(), ANOTHER);
    ensure!(
        !good_replicas::count_too_few(shared),
        "this cluster would refuse all writes, because it has fewer replicas than min-replicas-to-write. Lower that, or add nodes"
    );
    let handover = Handover {
        id: identity::random_u64()?,
        limit_ms: (options.timeout + GRACE).as_millis() as u64,
        is_given_up: false,
        spares_cluster: options.writers_are_stopped && primary.is_of_cluster(),
        is_back: false,
    };
    let mut switch = Switch::new(shared, &primary, handover)?;
    switch.fences.leave_out_dead();
    if !handover.spares_cluster {
        switch.fences.check_open()?;
    }
    switch.fences.check(&switch.masters)?;
    let suspects = switch.prepare(options, is_wanted).await?;
    ensure!(
        switch.log.propose(PrimaryAction::BeginHandover).await?,
        ANOTHER
    );
    let began = Instant::now();
    let outcome = match switch.stop_writers(options, suspects, is_wanted).await {
        Ok(()) => switch.finish().await,
        Err(error) => Err(switch.give_up(error).await),
    };
    if outcome.is_ok() {
        // A Region without a leader gets the catalog from its next leader.
        let _ = in_time(LOG_WAIT, shared.regions.spread_catalog()).await;
    }
    switch.fences.unpause();
    outcome?;
    let (source, took_ms) = (link::name_of(&primary), began.elapsed().as_millis());
    tracing::info!("RAFT.SWITCH: the cluster has taken over from {source} in {took_ms} ms");
    Ok(())
}

/// Returns a Region's link to `source`. Fails if the copy differs, or cannot be compared with the primary.
async fn whole_copy(
    shared: &Shared,
    source: &Primary,
    region: RegionId,
) -> anyhow::Result<Primary> {
    let primary = in_time(LOG_WAIT, shared.regions.link_of(region)).await?;
    let primary = primary.filter(|it| it.copy == source.copy);
    let primary = primary.context("REPLICAOF has ended or changed the link")?;
    ensure!(!primary.is_stopped(), link::describe_stop(&primary));
    let is_whole = primary.state() != LinkState::Copying;
    let Some(position) = primary.position.as_ref().filter(|_| is_whole) else {
        bail!("the copy is not complete. Wait until INFO replication has master_link_status:up");
    };
    ensure!(
        position.id != UNKNOWN_STREAM,
        "the primary has not reported its offset. Stop all writers, wait until their last write is here, and send REPLICAOF NO ONE"
    );
    Ok(primary)
}

/// Waits for the log up to `limit`, but at least [`LOG_WAIT`].
pub(super) async fn in_time<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, Failure>>,
) -> anyhow::Result<T> {
    let outcome = tokio::time::timeout(limit.max(LOG_WAIT), work).await;
    let outcome = outcome.map_err(|_| {
        anyhow!("the cluster is overloaded, or has no majority. See LATENCY DOCTOR")
    })?;
    Ok(outcome.map_err(CommandError::from)?)
}

/// One handover, and its pauses and fences on the source.
struct Switch<'a> {
    log: HandoverLog<'a>,
    fences: Fences<'a>,
    /// The copied masters, if the source is a cluster.
    masters: Vec<Master>,
    may_be_finished: bool,
}

impl<'a> Switch<'a> {
    fn new(shared: &'a Shared, primary: &'a Primary, handover: Handover) -> anyhow::Result<Self> {
        Ok(Self {
            log: HandoverLog {
                shared,
                primary,
                handover,
            },
            fences: Fences::find(shared, primary)?,
            masters: shared.regions.root().shard().map().masters().to_vec(),
            may_be_finished: false,
        })
    }

    /// Does all that needs no pause. Returns the keys that must still be verified once the writers are stopped.
    async fn prepare(
        &mut self,
        options: &SwitchOptions,
        is_wanted: &dyn Fn() -> bool,
    ) -> anyhow::Result<Option<Suspects>> {
        // Read first, so that the search for keys sees all that these commands have created.
        let creations = Suspects::count_creations(&mut self.fences);
        self.until_copied(Instant::now() + options.timeout, is_wanted)
            .await?;
        self.check_indexes(options).await?;
        for (_, source) in self.fences.sources().filter(|_| !options.skips_users) {
            users::bring(self.log.shared, source, options.may_create_users).await?;
        }
        let verifier = self.verifier(None, is_wanted);
        let suspects = verifier.find(creations).await?;
        if !options.writers_are_stopped {
            self.until_copied(Instant::now() + options.timeout, is_wanted)
                .await?;
            return Ok(Some(suspects));
        }
        verifier
            .amend(&suspects, &mut self.fences, &self.masters)
            .await?;
        Ok(None)
    }

    fn verifier<'w>(
        &self,
        deadline: Option<Instant>,
        is_wanted: &'w dyn Fn() -> bool,
    ) -> Verifier<'w>
    where
        'a: 'w,
    {
        Verifier {
            shared: self.log.shared,
            primary: self.log.primary,
            deadline,
            is_wanted,
        }
    }

    async fn check_indexes(&mut self, options: &SwitchOptions) -> anyhow::Result<()> {
        for (_, source) in self.fences.sources().filter(|_| !options.skips_indexes) {
            indexes::check_here(self.log.shared, source).await?;
        }
        Ok(())
    }

    /// Stops the source's writers, and waits until the copy has all their writes.
    async fn stop_writers(
        &mut self,
        options: &SwitchOptions,
        suspects: Option<Suspects>,
        is_wanted: &dyn Fn() -> bool,
    ) -> anyhow::Result<()> {
        let deadline = Instant::now() + options.timeout;
        if !options.writers_are_stopped {
            self.fences.pause(options.timeout)?;
            self.until_copied(deadline, is_wanted).await?;
            self.fences.close()?;
        }
        self.until_copied(deadline, is_wanted).await?;
        self.fences.check_again(&self.masters)?;
        self.check_indexes(options).await?;
        if let Some(suspects) = suspects {
            let verifier = self.verifier(Some(deadline), is_wanted);
            let suspects = verifier.refresh(suspects, &mut self.fences).await?;
            verifier
                .amend(&suspects, &mut self.fences, &self.masters)
                .await?;
        }
        let HandoverLog {
            shared, primary, ..
        } = self.log;
        if primary.is_of_cluster() {
            functions::replace(shared, primary.copy, self.fences.functions()?).await?;
        }
        Ok(())
    }

    /// Waits until the copy has reached the source's current offsets.
    async fn until_copied(
        &mut self,
        deadline: Instant,
        is_wanted: &dyn Fn() -> bool,
    ) -> anyhow::Result<()> {
        for (region, standing) in self.fences.standings()? {
            loop {
                ensure!(is_wanted(), NOT_WANTED);
                let now = whole_copy(self.log.shared, self.log.primary, region).await?;
                let position = now.position.filter(|it| it.id == standing.stream_id);
                match position.map(|position| standing.offset.saturating_sub(position.offset)) {
                    Some(0) => break,
                    _ if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
                    _ if !now.error.is_empty() => bail!("the link is down: {}", now.error),
                    Some(lag) => bail!(
                        "the copy still lacks {lag} bytes. Try again with fewer writes, or with a longer TIMEOUT"
                    ),
                    None => bail!(
                        "the primary has another replication id than the copy. Try again when the link has caught up"
                    ),
                }
            }
        }
        Ok(())
    }

    /// Makes the cluster writable.
    async fn finish(&mut self) -> anyhow::Result<()> {
        let regions = &self.log.shared.regions;
        self.may_be_finished = true;
        let error = match self.log.propose(PrimaryAction::FinishHandover).await {
            Ok(true) => return Ok(()),
            Ok(false) => anyhow!("the switch took too long, or the link has changed"),
            Err(error) => error,
        };
        let error = self.give_up(error).await;
        // The entry may have been executed although its reply was lost.
        let _ = in_time(LOG_WAIT, regions.catch_up_in(regions.root())).await;
        match regions.root().has_primary() {
            true => Err(error),
            false => Ok(()),
        }
    }

    /// Makes the source writable again after `error`. Returns the error for the client.
    async fn give_up(&mut self, error: anyhow::Error) -> anyhow::Error {
        let may_be_fenced = self.fences.may_be_closed();
        if !may_be_fenced {
            // Unpause first, because the log itself may have failed.
            self.fences.unpause();
        }
        let outcome = match may_be_fenced {
            true => self.take_back().await,
            false => self.log.propose(PrimaryAction::ForgetHandover).await,
        };
        let advice = match outcome {
            Ok(false) if may_be_fenced => format!(
                "Another command has changed the link, and the primary is read-only. To end that, {}",
                link::how_to_unfence(self.log.primary)
            ),
            Err(_) if may_be_fenced || self.may_be_finished => {
                "Once there is a leader, the switch is done if this cluster takes writes. If not, the leader makes the primary writable again".to_owned()
            }
            _ => return error,
        };
        anyhow!(Uncertain(format!("{error:#}. {advice}")))
    }

    /// Aborts the handover, and lifts its fences. False if the cluster has left this source, or another handover is under way.
    async fn take_back(&mut self) -> anyhow::Result<bool> {
        let log = self.log;
        let give_up = async || log.propose(PrimaryAction::GiveUpHandover).await;
        if !give_up().await? || !(log.handover.spares_cluster || self.fences.open(give_up).await?) {
            return Ok(false);
        }
        self.fences.unpause();
        log.propose(PrimaryAction::ForgetHandover).await?;
        Ok(true)
    }
}

/// A handover in the Root's log.
#[derive(Clone, Copy)]
pub(super) struct HandoverLog<'a> {
    pub(super) shared: &'a Shared,
    pub(super) primary: &'a Primary,
    pub(super) handover: Handover,
}

impl HandoverLog<'_> {
    /// Proposes `action`. Returns whether it took effect.
    pub(super) async fn propose(self, action: PrimaryAction) -> anyhow::Result<bool> {
        self.propose_with(action, None).await
    }

    /// Like [`Self::propose`], with the position of the replica that takes over.
    pub(super) async fn propose_with(
        self,
        action: PrimaryAction,
        position: Option<StreamPosition>,
    ) -> anyhow::Result<bool> {
        let level = if self.handover.is_back {
            GUARDED_LINK
        } else {
            PREVIOUS
        };
        let reported = Primary {
            position,
            handover: Some(self.handover),
            ..self.primary.name()
        };
        let entry = entries::entry(action, reported);
        let limit = Duration::from_millis(self.handover.limit_ms);
        in_time(limit, link::propose_entry(self.shared, entry, level)).await
    }
}
