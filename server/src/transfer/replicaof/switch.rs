//! RAFT.SWITCH: the cluster takes over from its primary, and no acknowledged write is lost.
//!
//! The Store that is asked does the work, on a thread of its own:
//!
//! 1. It checks the link and the primary, and waits until the copy is close behind.
//! 2. It records a *handover* in the log, and pauses the primary's writers for a bounded time.
//! 3. When the copy has everything, it *fences* the primary, which then refuses writes for good.
//! 4. It checks again that the copy has everything. So nothing depends on how long the pause has held.
//! 5. It finishes the handover in the log, which makes the cluster writable, and lifts the pause.
//!
//! The fence comes first, so the two never take writes at the same time. It is lifted only after the log has given the handover up, because
//! an entry that finishes it may still be on its way.
//!
//! | what goes | what happens |
//! |---|---|
//! | the client, or a check fails | this Store lifts the fence and the pause |
//! | the leader | the next one resumes the link, and the switch goes on if there is time |
//! | this Store | the pause runs out. When the handover is overdue, the leader lifts the fence ([`repair`]) |
//! | the majority | the pause is lifted. A fence stays until there is a leader, and the reply is UNCERTAIN |

use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail, ensure};
use storage::level::EXACT_LINK;
use storage::proto::command::{PrimaryAction, PrimaryStep};
use storage::proto::store::{Handover, LinkState, Primary};
use tokio::sync::oneshot;
use tokio::task::LocalSet;

use super::source::{Refused, Source, Standing};
use super::{RETRY_INTERVAL, UNKNOWN_STREAM, known};
use crate::cluster::identity;
use crate::region::gather;
use crate::region::outcome::Failure;
use crate::services::{Shared, good_replicas, link};
use crate::store::Stop;
use commands::error::{CommandError, CommandResult};

/// Between two looks at how far the copy is.
const LOOK_INTERVAL: Duration = Duration::from_millis(2);

/// Enough for an election.
const LOG_WAIT: Duration = Duration::from_secs(5);

/// A handover is overdue this long after its pause.
const GRACE: Duration = Duration::from_secs(2);

const ANOTHER: &str =
    "another switch is under way, or is being taken back. Try again in a few seconds";

/// The arguments of RAFT.SWITCH.
#[derive(Clone, Copy)]
pub(crate) struct Wishes {
    /// The longest pause, and the longest wait before it.
    pub(crate) timeout: Duration,
    /// The operator has seen to that: the primary is neither paused nor fenced.
    pub(crate) writers_are_stopped: bool,
}

/// This Store cannot tell how the switch ends, or cannot lift its fence.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Uncertain(String);

/// Does the switch. Dropping the future gives it up, unless the copy has everything by then.
pub(crate) async fn run(shared: &Arc<Shared>, wishes: Wishes) -> CommandResult {
    let (own, (done, outcome)) = (Arc::clone(shared), oneshot::channel());
    let work = move || {
        let is_wanted = || !done.is_closed() && *own.store.stop.borrow() == Stop::No;
        let result = on_this_thread(switch(&own, wishes, &is_wanted)).map_err(|error| {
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
    let no_thread = |error| CommandError::reply(format!("ERR no thread for the switch: {error}"));
    thread.spawn(work).map_err(no_thread)?;
    let result = outcome.await.map_err(|_| Failure::Unknown)?;
    result.map_err(CommandError::reply)
}

/// Takes back the handover of a Store that has not ended it.
pub(super) fn repair(shared: &Shared) {
    let seen = shared.link.seen().filter(link::Seen::has_broken_switch);
    let Some((handover, primary)) = seen.and_then(|it| Some((it.primary.handover?, it.primary)))
    else {
        return;
    };
    let mut switch = Switch::new(shared, &primary, handover);
    // A finding tells of a failure, and this is tried again.
    if on_this_thread(switch.take_back()).is_ok_and(|is_taken_back| is_taken_back) {
        tracing::warn!("RAFT.SWITCH has broken off, and is taken back: the primary takes writes");
    }
    std::thread::sleep(RETRY_INTERVAL);
}

/// Routing needs a runtime and a `LocalSet`. With its own ones, `work` may also block.
fn on_this_thread<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().on_thread_park(gather::hand_over);
    LocalSet::new().block_on(&runtime.build()?, work)
}

async fn switch(
    shared: &Shared,
    wishes: Wishes,
    is_wanted: &dyn Fn() -> bool,
) -> anyhow::Result<()> {
    in_time(wishes.timeout, shared.regions.catch_up()).await?;
    let primary = known(shared).context("the cluster copies no server, and takes writes")?;
    check_copy(&primary)?;
    ensure!(primary.handover.is_none(), ANOTHER);
    ensure!(
        !good_replicas::count_too_few(shared),
        "this cluster would refuse all writes, because it has fewer replicas than min-replicas-to-write. Lower that, or add nodes"
    );
    let handover = Handover {
        id: identity::random_u64()?,
        limit_ms: (wishes.timeout + GRACE).as_millis() as u64,
        is_given_up: false,
    };
    let mut switch = Switch::new(shared, &primary, handover);
    let standing = switch.check_source()?;
    switch.until_copied(&standing, Instant::now() + wishes.timeout, is_wanted)?;
    ensure!(switch.log(PrimaryAction::BeginHandover).await?, ANOTHER);
    let began = Instant::now();
    let outcome = match switch.stop_writers(wishes, is_wanted) {
        Ok(()) => switch.finish().await,
        Err(error) => Err(switch.give_up(error).await),
    };
    switch.unpause();
    outcome?;
    let (host, port, took_ms) = (&primary.host, primary.port, began.elapsed().as_millis());
    tracing::info!("RAFT.SWITCH: the cluster has taken over from {host} {port} in {took_ms} ms");
    Ok(())
}

/// Refuses a copy that differs, or that cannot be compared with the primary.
fn check_copy(primary: &Primary) -> anyhow::Result<()> {
    ensure!(!primary.is_stopped(), link::describe_stop(primary));
    let is_whole = primary.state() != LinkState::Copying;
    let Some(position) = primary.position.as_ref().filter(|_| is_whole) else {
        bail!("the copy is not complete. Wait until INFO replication has master_link_status:up");
    };
    ensure!(
        position.id != UNKNOWN_STREAM,
        "the primary has not told its offset. Stop all writers, wait until their last write is here, and send REPLICAOF NO ONE"
    );
    Ok(())
}

/// Waits for the log for `limit`, but at least for [`LOG_WAIT`].
async fn in_time<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, Failure>>,
) -> anyhow::Result<T> {
    let outcome = tokio::time::timeout(limit.max(LOG_WAIT), work).await;
    let outcome = outcome.map_err(|_| {
        anyhow!("the cluster is overloaded, or has no majority. See LATENCY DOCTOR")
    })?;
    Ok(outcome.map_err(CommandError::from)?)
}

/// One handover, and what it has done to the primary.
struct Switch<'a> {
    shared: &'a Shared,
    primary: &'a Primary,
    handover: Handover,
    source: Source<'a>,
    may_be_paused: bool,
    may_be_fenced: bool,
    may_be_finished: bool,
}

impl<'a> Switch<'a> {
    fn new(shared: &'a Shared, primary: &'a Primary, handover: Handover) -> Self {
        Self {
            shared,
            primary,
            handover,
            source: Source::new(shared, primary),
            may_be_paused: false,
            may_be_fenced: false,
            may_be_finished: false,
        }
    }

    /// Refuses a primary that would get writes after the switch.
    fn check_source(&mut self) -> anyhow::Result<Standing> {
        let sentinels = self.source.sentinels()?;
        ensure!(
            sentinels == 0,
            "{sentinels} Sentinels watch the primary, and would undo the switch. Send SENTINEL REMOVE to each of them first"
        );
        let standing = self.source.standing()?;
        ensure!(
            !standing.is_fenced,
            "an earlier switch has left the primary read-only. Send REPLICAOF NO ONE to the primary, and try again"
        );
        ensure!(
            !standing.is_replica,
            "the primary is itself a replica. Send REPLICAOF here with the address of its master, and try again"
        );
        Ok(standing)
    }

    /// Ready when the primary takes no writes, and the copy has all that it took.
    fn stop_writers(&mut self, wishes: Wishes, is_wanted: &dyn Fn() -> bool) -> anyhow::Result<()> {
        let deadline = Instant::now() + wishes.timeout;
        let may_have_effect =
            |result: &anyhow::Result<()>| !result.as_ref().is_err_and(anyhow::Error::is::<Refused>);
        if !wishes.writers_are_stopped {
            let paused = self.source.pause(wishes.timeout);
            self.may_be_paused = may_have_effect(&paused);
            paused?;
        }
        let standing = self.source.standing()?;
        self.until_copied(&standing, deadline, is_wanted)?;
        if wishes.writers_are_stopped {
            return Ok(());
        }
        let fenced = self.source.fence();
        self.may_be_fenced = may_have_effect(&fenced);
        fenced?;
        let standing = self.source.standing()?;
        ensure!(
            standing.is_fenced && standing.is_read_only,
            "the primary would still take writes as a replica. Set replica-read-only yes there"
        );
        self.until_copied(&standing, deadline, is_wanted)
    }

    /// Waits until the copy has all that the primary had at `standing`.
    fn until_copied(
        &self,
        standing: &Standing,
        deadline: Instant,
        is_wanted: &dyn Fn() -> bool,
    ) -> anyhow::Result<()> {
        loop {
            ensure!(is_wanted(), "the client has left, or the node is stopping");
            let now = known(self.shared).context("REPLICAOF NO ONE has ended the link")?;
            check_copy(&now)?;
            let position = now.position.filter(|it| it.id == standing.stream_id);
            let lag = position.map(|position| standing.offset.saturating_sub(position.offset));
            match lag {
                Some(0) => return Ok(()),
                _ if Instant::now() < deadline => std::thread::sleep(LOOK_INTERVAL),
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

    /// Makes the cluster writable.
    async fn finish(&mut self) -> anyhow::Result<()> {
        self.may_be_finished = true;
        let error = match self.log(PrimaryAction::FinishHandover).await {
            Ok(true) => return Ok(()),
            Ok(false) => anyhow!("the switch took too long, or the link has changed"),
            Err(error) => error,
        };
        let error = self.give_up(error).await;
        // The entry may have been executed although its reply was lost.
        let _ = in_time(LOG_WAIT, self.shared.regions.catch_up()).await;
        match self.shared.regions.root().has_primary() {
            true => Err(error),
            false => Ok(()),
        }
    }

    /// Lets the primary take writes again after `error`. Answers what the client is told.
    async fn give_up(&mut self, error: anyhow::Error) -> anyhow::Error {
        if !self.may_be_fenced {
            // First, because the log may be what has failed.
            self.unpause();
        }
        let outcome = match self.may_be_fenced {
            true => self.take_back().await,
            false => self.log(PrimaryAction::ForgetHandover).await,
        };
        let advice = match outcome {
            Ok(false) if self.may_be_fenced => {
                "Another command has changed the link, and the primary is read-only. REPLICAOF NO ONE there ends that"
            }
            Err(_) if self.may_be_fenced || self.may_be_finished => {
                "Once there is a leader, the switch is done if this cluster takes writes. If not, the leader makes the primary writable again"
            }
            _ => return error,
        };
        anyhow!(Uncertain(format!("{error:#}. {advice}")))
    }

    /// Gives the handover up, and lifts its fence. False if the cluster has left this primary, or another handover is under way.
    async fn take_back(&mut self) -> anyhow::Result<bool> {
        if !self.log(PrimaryAction::GiveUpHandover).await? {
            return Ok(false);
        }
        if self.source.standing()?.is_fenced {
            // Connecting may have taken long, and the fence be that of a later switch.
            if !self.log(PrimaryAction::GiveUpHandover).await? {
                return Ok(false);
            }
            self.source.unfence()?;
        }
        self.unpause();
        self.log(PrimaryAction::ForgetHandover).await?;
        Ok(true)
    }

    fn unpause(&mut self) {
        if std::mem::take(&mut self.may_be_paused)
            && let Err(error) = self.source.unpause()
        {
            tracing::warn!("RAFT.SWITCH: the pause lasts until its time is over: {error:#}");
        }
    }

    /// Sends a step of the handover through the log. Answers whether it counts.
    async fn log(&self, action: PrimaryAction) -> anyhow::Result<bool> {
        let told = Primary {
            host: self.primary.host.clone(),
            port: self.primary.port,
            handover: Some(self.handover),
            ..Primary::default()
        };
        let step = PrimaryStep {
            action: action.into(),
            told: Some(told),
        };
        let limit = Duration::from_millis(self.handover.limit_ms);
        in_time(limit, link::take_step(self.shared, step, EXACT_LINK)).await
    }
}
