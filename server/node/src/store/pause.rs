//! The pause as one node knows it: its clients' commands wait, and nothing here expires or is evicted meanwhile. CLIENT PAUSE pauses all
//! nodes ([`crate::services::clients`]).
//!
//! A node learns of a pause in two ways. First, the node that received the command notifies it directly. Then the pause is logged, and the
//! node [`learn`]s of it from the entry, from a snapshot, or sooner from another node. Each logged change has a version, and replaces all
//! earlier direct notifications.
//!
//! The pause check comes after the gates, so a refused command gets its error at once. A write that began before the pause continues, and
//! CLIENT PAUSE waits for it. Once CLIENT PAUSE has replied, this node's clients change nothing. To ensure this, a connection first
//! registers as a writer and then checks for a pause. A pause first takes effect and then checks for writers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use storage::proto::store::Pause as Logged;
use tokio::sync::watch;

use super::Store;

/// Longest single sleep; a pause may be longer.
const LONGEST_SLEEP: Duration = Duration::from_secs(24 * 3600);

/// A version for [`ClientPause::begin`] that no logged change overrides.
pub const ANY_VERSION: u64 = u64::MAX;

/// Which commands wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PauseMode {
    /// Commands that may change data.
    Write,
    /// Commands that read or change data. An ALL pause becomes this on a node that started during it, so that CLIENT UNPAUSE gets through.
    Data,
    /// All commands.
    All,
}

impl PauseMode {
    /// As CLIENT PAUSE names it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Write => "write",
            Self::Data | Self::All => "all",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct AnnouncedPause {
    mode: PauseMode,
    until: Instant,
}

#[derive(Debug, Default)]
struct PauseState {
    announced: Option<AnnouncedPause>,
    /// The newest change in the log that this node knows.
    known: Logged,
    /// The pause in `known`, with its end on this node's clock, while it lasts.
    logged: Option<(PauseMode, Instant)>,
    /// How many of this node's own tasks hold its data commands. No client can end that.
    holds: usize,
}

impl PauseState {
    /// The strictest mode that is in force, and its end.
    fn present(&self) -> Option<(PauseMode, Instant)> {
        let announced = self
            .announced
            .as_ref()
            .map(|announced| (announced.mode, announced.until));
        let (both, now) = (announced.into_iter().chain(self.logged), Instant::now());
        let held = (self.holds > 0).then(|| (PauseMode::Data, end_of(Duration::MAX)));
        both.chain(held).filter(|(_, until)| *until > now).max()
    }

    fn forget_what_is_over(&mut self) {
        let now = Instant::now();
        self.announced.take_if(|announced| announced.until <= now);
        self.logged.take_if(|(_, until)| *until <= now);
    }
}

/// The pause of a node's clients, if there is one.
#[derive(Default)]
pub struct ClientPause {
    /// Checked before every command. It may still be set after the pause has expired.
    is_on: AtomicBool,
    state: watch::Sender<PauseState>,
}

/// The end of a pause that begins now. An end that overflows the clock is treated as practically for ever.
fn end_of(length: Duration) -> Instant {
    let now = Instant::now();
    let end = now.checked_add(length);
    end.unwrap_or_else(|| now + 365 * LONGEST_SLEEP)
}

impl ClientPause {
    /// Begins a pause that this node was notified of. Of two pauses, the later end and the stricter mode
    /// count. The sender knew the logged changes up to `version`. If this node knows a newer one, the call does nothing.
    pub fn begin(&self, mode: PauseMode, length: Duration, version: u64) {
        let until = end_of(length);
        self.change(|state| {
            if version < state.known.version {
                return;
            }
            let both = state
                .announced
                .get_or_insert(AnnouncedPause { mode, until });
            both.mode = both.mode.max(mode);
            both.until = both.until.max(until);
        });
    }

    /// Ends the pause that this node was notified of directly. Only the log ends a logged pause.
    pub fn end(&self) {
        self.change(|state| state.announced = None);
    }

    /// Ends one [`hold`].
    pub(crate) fn release(&self) {
        self.change(|state| state.holds -= 1);
    }

    /// Applies a logged change, unless this node knows a newer one.
    fn learn(&self, logged: &Logged, mode: PauseMode, left: Duration) {
        self.change(|state| {
            if logged.version > state.known.version {
                *state = PauseState {
                    announced: None,
                    known: *logged,
                    logged: Some((mode, end_of(left))),
                    holds: state.holds,
                };
            }
        });
    }

    /// The newest change in the log that this node knows.
    pub fn known(&self) -> Logged {
        self.state.borrow().known
    }

    fn change(&self, change: impl FnOnce(&mut PauseState)) {
        self.state.send_modify(|state| {
            state.forget_what_is_over();
            change(state);
            let is_on = state.present().is_some();
            self.is_on.store(is_on, Ordering::Release);
        });
    }

    /// The mode of the current pause; `None` if there is no pause.
    #[inline]
    pub fn mode(&self) -> Option<PauseMode> {
        if self.is_on.load(Ordering::Acquire) {
            self.check()
        } else {
            None
        }
    }

    fn check(&self) -> Option<PauseMode> {
        let present = self.present();
        if present.is_none() {
            self.change(|_| {});
        }
        present.map(|(mode, _)| mode)
    }

    /// The mode and the end of the current pause.
    pub fn present(&self) -> Option<(PauseMode, Instant)> {
        self.state.borrow().present()
    }

    /// Waits until this mode is no longer in force.
    pub async fn over(&self, mode: PauseMode) {
        let mut news = self.state.subscribe();
        loop {
            let present = news.borrow_and_update().present();
            let Some((_, until)) = present.filter(|(present, _)| *present == mode) else {
                return;
            };
            let left = until.saturating_duration_since(Instant::now());
            // Check again, whatever the result. The sender is part of `self`, so it is not dropped.
            let _ = tokio::time::timeout(left.min(LONGEST_SLEEP), news.changed()).await;
        }
    }

    /// Waits until no pause is in force.
    pub async fn all_over(&self) {
        while let Some(mode) = self.mode() {
            self.over(mode).await;
        }
    }
}

/// Begins a pause that this node was notified of: see [`ClientPause::begin`].
pub fn begin(store: &Arc<Store>, mode: PauseMode, length: Duration, version: u64) {
    store.pause.begin(mode, length, version);
    stop_expiry(store);
}

/// Pauses this node's data commands until [`ClientPause::release`].
pub(crate) fn hold(store: &Arc<Store>) {
    store.pause.change(|state| state.holds += 1);
    stop_expiry(store);
}

/// Applies a logged change, unless this node knows it or a newer one.
pub fn learn(store: &Arc<Store>, logged: &Logged) {
    if logged.version <= store.pause.known().version {
        return;
    }
    let now_ms = store.time.now_ms();
    let age = Duration::from_millis(now_ms.saturating_sub(logged.since_ms));
    let mode = match logged.all {
        true if age > store.started.elapsed() => PauseMode::Data,
        true => PauseMode::All,
        false => PauseMode::Write,
    };
    let left = Duration::from_millis(logged.until_ms.saturating_sub(now_ms));
    store.pause.learn(logged, mode, left);
    stop_expiry(store);
}

/// Switches off the search for expired keys for as long as there is a pause.
fn stop_expiry(store: &Arc<Store>) {
    if store.pause.mode().is_none() || !store.active_expire.swap(false, Ordering::Relaxed) {
        // Switched off by DEBUG, or by an earlier pause that is not over.
        return;
    }
    let own = Arc::clone(store);
    store.background.spawn(async move {
        let Store {
            pause,
            active_expire,
            ..
        } = &*own;
        loop {
            pause.all_over().await;
            active_expire.store(true, Ordering::Relaxed);
            // Another pause may have begun just now, and found the search switched off.
            if pause.mode().is_none() || !active_expire.swap(false, Ordering::Relaxed) {
                return;
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(1000);

    #[test]
    fn the_later_deadline_and_the_stricter_mode_win() {
        let pause = ClientPause::default();
        assert_eq!(pause.mode(), None);
        pause.begin(PauseMode::Write, Duration::ZERO, 0);
        assert_eq!(pause.mode(), None, "no time at all");
        pause.begin(PauseMode::Write, LONG, 0);
        assert_eq!(pause.mode(), Some(PauseMode::Write));
        pause.begin(PauseMode::All, Duration::ZERO, 0);
        assert_eq!(pause.mode(), Some(PauseMode::All));
        pause.begin(PauseMode::Write, Duration::from_nanos(1), 0);
        assert_eq!(pause.mode(), Some(PauseMode::All));
        pause.end();
        assert_eq!(pause.mode(), None);
        pause.begin(PauseMode::Write, Duration::MAX, 0);
        assert_eq!(pause.mode(), Some(PauseMode::Write));
    }

    #[test]
    fn a_pause_from_the_log_replaces_older_ones() {
        let pause = ClientPause::default();
        let learn = |version, left| {
            let logged = Logged {
                version,
                ..Logged::default()
            };
            pause.learn(&logged, PauseMode::Write, left);
            pause.mode()
        };
        pause.begin(PauseMode::All, LONG, 0);
        assert_eq!(learn(1, LONG), Some(PauseMode::Write));
        pause.end();
        assert_eq!(pause.mode(), Some(PauseMode::Write), "only the log ends it");
        assert_eq!(learn(3, Duration::ZERO), None);
        assert_eq!(learn(2, LONG), None, "an entry that is executed late");
        pause.begin(PauseMode::All, LONG, 2);
        assert_eq!(pause.mode(), None, "a word that arrives late");
        pause.begin(PauseMode::All, LONG, 3);
        assert_eq!(learn(3, Duration::ZERO), Some(PauseMode::All));
    }

    #[tokio::test]
    async fn paused_clients_resume_when_the_pause_ends() {
        let pause = Arc::new(ClientPause::default());
        pause.over(PauseMode::All).await;
        // By itself.
        pause.begin(PauseMode::All, Duration::from_millis(2), 0);
        pause.over(PauseMode::All).await;
        assert_eq!(pause.mode(), None);
        // By command.
        pause.begin(PauseMode::Write, LONG, 0);
        pause.over(PauseMode::All).await;
        let waits = tokio::spawn({
            let pause = Arc::clone(&pause);
            async move { pause.over(PauseMode::Write).await }
        });
        tokio::task::yield_now().await;
        assert!(!waits.is_finished());
        pause.end();
        waits.await.expect("over");
    }
}
