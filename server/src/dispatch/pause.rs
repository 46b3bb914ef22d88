//! The pause of one Store: its clients' commands wait, and nothing here expires or is evicted meanwhile. CLIENT PAUSE pauses all Stores
//! ([`super::clients`]).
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
use tokio::sync::watch;

use super::registry::{Entry, Runs};
use super::segment::reads_only;
use super::shared::Shared;
use super::transaction::Verb;
use crate::commands::spec::{DataHandler, Flags};
use crate::machine::declares_no_writes;
use crate::session::{Client, Multi, Session};
use crate::transport::{ForwardError, ForwardReply};

/// Longest single sleep; a pause may be longer.
const LONGEST_SLEEP: Duration = Duration::from_secs(24 * 3600);

/// Longest wait of CLIENT PAUSE for writes that have begun: without a majority they may take long.
pub const SETTLE_LIMIT: Duration = Duration::from_secs(1);

/// Between two looks at such a write.
const SETTLE_INTERVAL: Duration = Duration::from_millis(1);

/// For so long a write of another Store is held back, before it is sent again. The other Store waits longer for an answer, and gives up after
/// tries that are shorter than its `election-hold-ms`.
const HOLD_BACK_LIMIT: Duration = Duration::from_secs(5);

/// Which commands wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mode {
    /// Those that may change data.
    Write,
    /// All.
    All,
}

impl Mode {
    /// As CLIENT PAUSE names it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Write => "write",
            Self::All => "all",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Paused {
    mode: Mode,
    until: Instant,
    /// Stores that do not know of it.
    untold: BTreeSet<StoreId>,
}

/// The pause of a Store's clients, if there is one.
pub struct Pause {
    /// Looked at before every command. It may still be set when the time is over.
    is_on: AtomicBool,
    paused: watch::Sender<Option<Paused>>,
}

impl Default for Pause {
    fn default() -> Self {
        Self {
            is_on: AtomicBool::new(false),
            paused: watch::Sender::new(None),
        }
    }
}

impl Pause {
    /// Begins a pause, of which these Stores do not know. Of two, the later end and the stricter mode count.
    pub fn begin(&self, mode: Mode, length: Duration, untold: &[StoreId]) {
        let now = Instant::now();
        // What the clock cannot tell is as good as for ever.
        let end = now.checked_add(length);
        let until = end.unwrap_or_else(|| now + 365 * LONGEST_SLEEP);
        self.change(|paused| {
            let mut both = paused.unwrap_or_else(|| Paused {
                mode,
                until,
                untold: BTreeSet::new(),
            });
            both.mode = both.mode.max(mode);
            both.until = both.until.max(until);
            both.untold.extend(untold);
            Some(both)
        });
    }

    /// Ends it.
    pub fn end(&self) {
        self.change(|_| None);
    }

    fn change(&self, change: impl FnOnce(Option<Paused>) -> Option<Paused>) {
        self.paused.send_modify(|paused| {
            let now = Instant::now();
            let is_left = |paused: &Paused| paused.until > now;
            *paused = change(paused.take().filter(is_left)).filter(is_left);
            self.is_on.store(paused.is_some(), Ordering::Release);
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
            self.change(|paused| paused);
        }
        present.map(|(mode, _)| mode)
    }

    /// What waits now, and until when.
    pub fn present(&self) -> Option<(Mode, Instant)> {
        let paused = self.paused.borrow();
        let present = paused.as_ref().map(|paused| (paused.mode, paused.until));
        present.filter(|(_, until)| *until > Instant::now())
    }

    /// Whether what this Store forwards must wait, because its clients do not.
    fn holds_back(&self, store: StoreId) -> Option<Mode> {
        let mode = self.mode()?;
        let paused = self.paused.borrow();
        let is_untold = paused.as_ref()?.untold.contains(&store);
        is_untold.then_some(mode)
    }

    /// Ready when this mode is no longer in force.
    pub async fn over(&self, mode: Mode) {
        let mut news = self.paused.subscribe();
        loop {
            let until = match &*news.borrow_and_update() {
                Some(paused) if paused.mode == mode => paused.until,
                _ => return,
            };
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return;
            }
            // Either way it looks again. The sender is this pause itself, and is there.
            let _ = tokio::time::timeout(left.min(LONGEST_SLEEP), news.changed()).await;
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

/// Begins a pause of this Store's clients, in which it removes no expired keys either. Writes that `untold` Stores forward wait, too.
pub fn begin(shared: &Shared, mode: Mode, length: Duration, untold: &[StoreId]) {
    shared.pause.begin(mode, length, untold);
    if shared.pause.mode().is_none() || !shared.active_expire.swap(false, Ordering::Relaxed) {
        // Switched off by DEBUG, or by an earlier pause that is not over.
        return;
    }
    let (pause, active_expire) = (Arc::clone(&shared.pause), Arc::clone(&shared.active_expire));
    shared.background.spawn(async move {
        loop {
            while let Some(mode) = pause.mode() {
                pause.over(mode).await;
            }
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

/// Holds back a forwarded write, if its Store does not know of the pause: it is refused after a while, and sent again. So nothing is executed
/// whose client has gone meanwhile. Gives back what need not wait.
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
    let waits = mode == Mode::All || may_change(shared, session, entry, args);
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

/// Whether a command counts as a write. A script does unless it declares that it is none, and EXEC if one of its commands does. So does what
/// may send something to replicas in Redis: a command that may write what it has counted, and one that publishes.
fn may_change(shared: &Shared, session: &Session, entry: &Entry, args: &[&[u8]]) -> bool {
    match entry.runs {
        Runs::Data(command) => match command.handler {
            DataHandler::Program(_) if entry.spec.flags.has(Flags::READONLY) => false,
            DataHandler::Program(program) => {
                let dataset = shared.machine.dataset().read();
                !declares_no_writes(&dataset, program, args[1])
            }
            DataHandler::Either { .. } => true,
            _ => entry.spec.flags.has(Flags::WRITE),
        },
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
        pause.begin(Mode::Write, Duration::ZERO, &[]);
        assert_eq!(pause.mode(), None, "no time at all");
        pause.begin(Mode::Write, LONG, &[]);
        assert_eq!(pause.mode(), Some(Mode::Write));
        pause.begin(Mode::All, Duration::ZERO, &[]);
        assert_eq!(pause.mode(), Some(Mode::All));
        pause.begin(Mode::Write, Duration::from_nanos(1), &[]);
        assert_eq!(pause.mode(), Some(Mode::All));
        pause.end();
        assert_eq!(pause.mode(), None);
        pause.begin(Mode::Write, Duration::MAX, &[]);
        assert_eq!(pause.mode(), Some(Mode::Write));
    }

    #[test]
    fn stores_that_were_not_told_are_held_back() {
        let pause = Pause::default();
        pause.begin(Mode::Write, LONG, &[]);
        assert_eq!(pause.holds_back(StoreId(2)), None, "its own clients wait");
        pause.begin(Mode::Write, LONG, &[StoreId(2)]);
        pause.begin(Mode::Write, LONG, &[StoreId(3)]);
        let held = [1, 2, 3].map(|store| pause.holds_back(StoreId(store)).is_some());
        assert_eq!(held, [false, true, true]);
        pause.end();
        pause.begin(Mode::All, LONG, &[]);
        assert_eq!(pause.holds_back(StoreId(2)), None);
    }

    #[tokio::test]
    async fn who_waits_goes_on_at_the_end() {
        let pause = Arc::new(Pause::default());
        pause.over(Mode::All).await;
        // By itself.
        pause.begin(Mode::All, Duration::from_millis(2), &[]);
        pause.over(Mode::All).await;
        assert_eq!(pause.mode(), None);
        // By command.
        pause.begin(Mode::Write, LONG, &[]);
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
