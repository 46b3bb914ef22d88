//! The pause as one Store knows it: its clients' commands wait, and nothing here expires or is evicted meanwhile. CLIENT PAUSE pauses all
//! Stores ([`super::clients`]).
//!
//! A Store knows of a pause in two ways. It is *told* at once by the Store that was asked. Then the pause is *logged*, and the Store
//! [`learn`]s of it from the entry, from a snapshot, or sooner from another Store. Each change in the log has a version, and replaces all
//! that a Store was told before.
//!
//! The pause check comes after the gates, so a refused command gets its error at once. A write that began before the pause continues, and
//! CLIENT PAUSE waits for it. Once CLIENT PAUSE has replied, this Store's clients change nothing. To ensure this, a connection first
//! registers as a writer and then checks for a pause. A pause first takes effect and then checks for writers ([`settled`]).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering, fence};
use std::time::{Duration, Instant};

use storage::ids::StoreId;
use storage::proto::command::Request;
use storage::proto::store::Pause as Logged;
use tokio::sync::watch;

use super::outcome::{Failure, Refusal};
use super::registry::{Entry, Runs};
use super::segment::reads_only;
use super::shared::{Shared, Stop};
use super::transaction::Verb;
use crate::machine::{counts_as_write, declares_no_writes};
use crate::session::{Client, Multi, Session};
use crate::transport::{ForwardError, ForwardReply};
use commands::spec::{DataHandler, Flags};

/// Longest single sleep; a pause may be longer.
const LONGEST_SLEEP: Duration = Duration::from_secs(24 * 3600);

/// Longest wait of CLIENT PAUSE for writes that have begun: without a majority they may take long.
pub const SETTLE_LIMIT: Duration = Duration::from_secs(1);

/// Between two looks at such a write.
const SETTLE_INTERVAL: Duration = Duration::from_millis(1);

/// For so long a write of another Store is held back, before it is sent again. The other Store waits longer for an answer, and gives up after
/// tries that are shorter than its `election-hold-ms`.
const HOLD_BACK_LIMIT: Duration = Duration::from_secs(5);

/// Between two tries of a write while the pause is over by this Store's clock, and not yet by the leader's.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// For [`Pause::begin`]: whatever the log says.
pub const ANY_VERSION: u64 = u64::MAX;

/// Which commands wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mode {
    /// Those that may change data.
    Write,
    /// Those that read or change data: a pause of all, on a Store that has started since. So a restart lets CLIENT UNPAUSE through.
    Data,
    /// All.
    All,
}

impl Mode {
    /// As CLIENT PAUSE names it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Write => "write",
            Self::Data | Self::All => "all",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Told {
    mode: Mode,
    until: Instant,
    /// Stores that do not know of it.
    untold: BTreeSet<StoreId>,
}

#[derive(Debug, Default)]
struct State {
    told: Option<Told>,
    /// The newest change in the log that this Store knows.
    known: Logged,
    /// The same by this Store's clock, while it lasts.
    logged: Option<(Mode, Instant)>,
}

impl State {
    /// The strictest mode that is in force, and its end.
    fn present(&self) -> Option<(Mode, Instant)> {
        let told = self.told.as_ref().map(|told| (told.mode, told.until));
        let (both, now) = (told.into_iter().chain(self.logged), Instant::now());
        both.filter(|(_, until)| *until > now).max()
    }

    fn forget_what_is_over(&mut self) {
        let now = Instant::now();
        self.told.take_if(|told| told.until <= now);
        self.logged.take_if(|(_, until)| *until <= now);
    }
}

/// The pause of a Store's clients, if there is one.
#[derive(Default)]
pub struct Pause {
    /// Looked at before every command. It may still be set when the time is over.
    is_on: AtomicBool,
    state: watch::Sender<State>,
}

/// The end of a pause that begins now. What the clock cannot tell is as good as for ever.
fn end_of(length: Duration) -> Instant {
    let now = Instant::now();
    let end = now.checked_add(length);
    end.unwrap_or_else(|| now + 365 * LONGEST_SLEEP)
}

impl Pause {
    /// Begins a pause that this Store is told of, and `untold` Stores are not. Of two, the later end and the stricter mode count. The teller
    /// knew the log's changes up to `version`: if there is a newer one, its word is outdated.
    pub fn begin(&self, mode: Mode, length: Duration, untold: &[StoreId], version: u64) {
        let until = end_of(length);
        self.change(|state| {
            if version < state.known.version {
                return;
            }
            let both = state.told.get_or_insert_with(|| Told {
                mode,
                until,
                untold: BTreeSet::new(),
            });
            both.mode = both.mode.max(mode);
            both.until = both.until.max(until);
            both.untold.extend(untold);
        });
    }

    /// Ends the pause that this Store was told of. Only the log ends a logged one.
    pub fn end(&self) {
        self.change(|state| state.told = None);
    }

    /// Takes over a change in the log, unless it knows a newer one.
    fn learn(&self, logged: &Logged, mode: Mode, left: Duration) {
        self.change(|state| {
            if logged.version > state.known.version {
                *state = State {
                    told: None,
                    known: *logged,
                    logged: Some((mode, end_of(left))),
                };
            }
        });
    }

    /// The newest change in the log that this Store knows.
    pub fn known(&self) -> Logged {
        self.state.borrow().known
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        self.state.send_modify(|state| {
            state.forget_what_is_over();
            change(state);
            let is_on = state.present().is_some();
            self.is_on.store(is_on, Ordering::Release);
        });
    }

    /// What waits now.
    #[inline]
    pub fn mode(&self) -> Option<Mode> {
        if self.is_on.load(Ordering::Acquire) {
            self.look()
        } else {
            None
        }
    }

    fn look(&self) -> Option<Mode> {
        let present = self.present();
        if present.is_none() {
            self.change(|_| {});
        }
        present.map(|(mode, _)| mode)
    }

    /// What waits now, and until when.
    pub fn present(&self) -> Option<(Mode, Instant)> {
        self.state.borrow().present()
    }

    /// Whether what this Store forwards must wait, because its clients do not.
    fn holds_back(&self, store: StoreId) -> Option<Mode> {
        let mode = self.mode()?;
        let state = self.state.borrow();
        let is_untold = state.told.as_ref()?.untold.contains(&store);
        is_untold.then_some(mode)
    }

    /// Ready when this mode is no longer in force.
    pub async fn over(&self, mode: Mode) {
        let mut news = self.state.subscribe();
        loop {
            let present = news.borrow_and_update().present();
            let Some((_, until)) = present.filter(|(present, _)| *present == mode) else {
                return;
            };
            let left = until.saturating_duration_since(Instant::now());
            // Either way it looks again. The sender is this pause itself, and is there.
            let _ = tokio::time::timeout(left.min(LONGEST_SLEEP), news.changed()).await;
        }
    }

    /// Ready when no mode is.
    async fn all_over(&self) {
        while let Some(mode) = self.mode() {
            self.over(mode).await;
        }
    }
}

/// Notes that a client waits, until the answer is dropped.
pub fn wait(client: &Client) -> PausedClient<'_> {
    client.is_paused.store(true, Ordering::Relaxed);
    PausedClient(client)
}

/// See [`wait`].
pub struct PausedClient<'c>(&'c Client);

impl Drop for PausedClient<'_> {
    fn drop(&mut self) {
        self.0.is_paused.store(false, Ordering::Relaxed);
    }
}

/// Begins a pause that this Store is told of: see [`Pause::begin`]. Writes that `untold` Stores forward wait, too.
pub fn begin(shared: &Shared, mode: Mode, length: Duration, untold: &[StoreId], version: u64) {
    shared.pause.begin(mode, length, untold, version);
    stop_expiry(shared);
}

/// Has this Store learn what its own memory knows of pauses, now and at each change.
pub fn follow_log(shared: &Arc<Shared>) {
    let own = Arc::downgrade(shared);
    shared.machine.follow_pause(move |logged| {
        if let Some(shared) = own.upgrade() {
            learn(&shared, logged);
        }
    });
}

/// Takes over a change in the log, unless this Store knows it or a newer one.
pub fn learn(shared: &Shared, logged: &Logged) {
    if logged.version <= shared.pause.known().version {
        return;
    }
    let now_ms = shared.router.now_ms();
    let age = Duration::from_millis(now_ms.saturating_sub(logged.since_ms));
    let mode = match logged.all {
        true if age > shared.started.elapsed() => Mode::Data,
        true => Mode::All,
        false => Mode::Write,
    };
    let left = Duration::from_millis(logged.until_ms.saturating_sub(now_ms));
    shared.pause.learn(logged, mode, left);
    stop_expiry(shared);
}

/// Waits for the end of a pause that a write has met in the log. An error if this Store stops first.
pub async fn outwait(shared: &Shared, met: Logged) -> Result<(), Failure> {
    learn(shared, &met);
    let over = async {
        tokio::time::sleep(RETRY_INTERVAL).await;
        shared.pause.all_over().await;
    };
    let mut stop = shared.stop.subscribe();
    tokio::select! {
        () = over => Ok(()),
        _ = stop.wait_for(|stop| *stop != Stop::No) => Err(Failure::Refused(Refusal::Stopping)),
    }
}

/// Switches off the search for expired keys for as long as there is a pause.
fn stop_expiry(shared: &Shared) {
    if shared.pause.mode().is_none() || !shared.active_expire.swap(false, Ordering::Relaxed) {
        // Switched off by DEBUG, or by an earlier pause that is not over.
        return;
    }
    let (pause, active_expire) = (Arc::clone(&shared.pause), Arc::clone(&shared.active_expire));
    shared.background.spawn(async move {
        loop {
            pause.all_over().await;
            active_expire.store(true, Ordering::Relaxed);
            // Another one may have begun just now, and found the search switched off.
            if pause.mode().is_none() || !active_expire.swap(false, Ordering::Relaxed) {
                return;
            }
        }
    });
}

/// Waits for the writes that had begun before a pause.
pub async fn settled(shared: &Shared) {
    fence(Ordering::SeqCst);
    let clients = shared.clients.all().into_iter();
    let writing: Vec<Arc<Client>> = clients.filter(|client| client.is_writing()).collect();
    let all = async {
        for client in writing {
            while client.is_writing() {
                tokio::time::sleep(SETTLE_INTERVAL).await;
            }
        }
    };
    if tokio::time::timeout(SETTLE_LIMIT, all).await.is_err() {
        tracing::warn!("clients are paused while writes that began before still wait");
    }
}

/// Holds back a forwarded write, if its Store does not know of a pause that is not logged: it is refused after a while, and sent again.
/// Gives back what need not wait.
pub fn hold_back(
    shared: &Arc<Shared>,
    request: Request,
    reply: ForwardReply,
) -> Option<(Request, ForwardReply)> {
    let store = request
        .origin
        .as_ref()
        .map(|origin| StoreId(origin.store_id));
    let mode = store.and_then(|store| shared.pause.holds_back(store));
    let Some(mode) = mode.filter(|_| reads_only(&request) != Ok(true)) else {
        return Some((request, reply));
    };
    let pause = Arc::clone(&shared.pause);
    shared.background.spawn(async move {
        // Either way it is sent again.
        let _ = tokio::time::timeout(HOLD_BACK_LIMIT, pause.over(mode)).await;
        reply(Err(ForwardError::Busy));
    });
    None
}

/// Notes that a client writes, until the opposite is noted. False if it must not: a pause has begun since its commands passed the gates, and
/// one of them now `waits`.
#[inline]
pub fn begin_write(shared: &Shared, client: &Client, waits: impl FnOnce() -> bool) -> bool {
    client.note_writing(true);
    fence(Ordering::SeqCst);
    if shared.pause.mode().is_some() && waits() {
        client.note_writing(false);
        return false;
    }
    true
}

/// The mode that makes this command wait, if one does. Monitors never wait.
#[inline]
pub fn holds(shared: &Shared, session: &Session, entry: &Entry, args: &[&[u8]]) -> Option<Mode> {
    let mode = shared.pause.mode()?;
    if session.monitor.is_some() {
        return None;
    }
    let waits = mode == Mode::All
        || (mode == Mode::Data && concerns_data(entry))
        || may_change(shared, session, entry, args);
    waits.then_some(mode)
}

/// Whether a command reads or changes data, or counts as one that does.
pub fn concerns_data(entry: &Entry) -> bool {
    let flags = entry.spec.flags;
    match entry.runs {
        Runs::Data(command) if matches!(command.handler, DataHandler::Program(_)) => true,
        Runs::Admin(command) if command.conduct.publishes => true,
        _ => flags.has(Flags::READONLY) || flags.has(Flags::WRITE),
    }
}

/// Whether a command counts as a write. EXEC does if one of its commands does. So does one that publishes, as in Redis.
fn may_change(shared: &Shared, session: &Session, entry: &Entry, args: &[&[u8]]) -> bool {
    match entry.runs {
        Runs::Data(command) => counts_as_write(command, |program| {
            let dataset = shared.machine.dataset().read();
            declares_no_writes(&dataset, program, args[1])
        }),
        Runs::Transaction(command) if command.handler == Verb::Exec => match &session.multi {
            Multi::Queueing(queue) => queue.iter().any(|queued| {
                let entry = &shared.registry.entries()[queued.id];
                may_change(shared, session, entry, &queued.args)
            }),
            Multi::No | Multi::Refused => false,
        },
        Runs::Admin(command) => command.conduct.publishes || entry.spec.flags.has(Flags::WRITE),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(1000);

    #[test]
    fn the_later_end_and_the_stricter_mode_count() {
        let pause = Pause::default();
        assert_eq!(pause.mode(), None);
        pause.begin(Mode::Write, Duration::ZERO, &[], 0);
        assert_eq!(pause.mode(), None, "no time at all");
        pause.begin(Mode::Write, LONG, &[], 0);
        assert_eq!(pause.mode(), Some(Mode::Write));
        pause.begin(Mode::All, Duration::ZERO, &[], 0);
        assert_eq!(pause.mode(), Some(Mode::All));
        pause.begin(Mode::Write, Duration::from_nanos(1), &[], 0);
        assert_eq!(pause.mode(), Some(Mode::All));
        pause.end();
        assert_eq!(pause.mode(), None);
        pause.begin(Mode::Write, Duration::MAX, &[], 0);
        assert_eq!(pause.mode(), Some(Mode::Write));
    }

    #[test]
    fn stores_that_were_not_told_are_held_back() {
        let pause = Pause::default();
        pause.begin(Mode::Write, LONG, &[], 0);
        assert_eq!(pause.holds_back(StoreId(2)), None, "its own clients wait");
        pause.begin(Mode::Write, LONG, &[StoreId(2)], 0);
        pause.begin(Mode::Write, LONG, &[StoreId(3)], 0);
        let held = [1, 2, 3].map(|store| pause.holds_back(StoreId(store)).is_some());
        assert_eq!(held, [false, true, true]);
        pause.end();
        pause.begin(Mode::All, LONG, &[], 0);
        assert_eq!(pause.holds_back(StoreId(2)), None);
    }

    #[test]
    fn a_change_in_the_log_replaces_what_is_older() {
        let pause = Pause::default();
        let learn = |version, left| {
            let logged = Logged {
                version,
                ..Logged::default()
            };
            pause.learn(&logged, Mode::Write, left);
            pause.mode()
        };
        pause.begin(Mode::All, LONG, &[], 0);
        assert_eq!(learn(1, LONG), Some(Mode::Write));
        pause.end();
        assert_eq!(pause.mode(), Some(Mode::Write), "only the log ends it");
        assert_eq!(learn(3, Duration::ZERO), None);
        assert_eq!(learn(2, LONG), None, "an entry that is executed late");
        pause.begin(Mode::All, LONG, &[], 2);
        assert_eq!(pause.mode(), None, "a word that arrives late");
        pause.begin(Mode::All, LONG, &[], 3);
        assert_eq!(learn(3, Duration::ZERO), Some(Mode::All));
    }

    #[tokio::test]
    async fn who_waits_goes_on_at_the_end() {
        let pause = Arc::new(Pause::default());
        pause.over(Mode::All).await;
        // By itself.
        pause.begin(Mode::All, Duration::from_millis(2), &[], 0);
        pause.over(Mode::All).await;
        assert_eq!(pause.mode(), None);
        // By command.
        pause.begin(Mode::Write, LONG, &[], 0);
        pause.over(Mode::All).await;
        let waits = tokio::spawn({
            let pause = Arc::clone(&pause);
            async move { pause.over(Mode::Write).await }
        });
        tokio::task::yield_now().await;
        assert!(!waits.is_finished());
        pause.end();
        waits.await.expect("over");
    }
}
