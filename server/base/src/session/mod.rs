//! A connection's state. The commands that change it are in `node::client`.

pub mod clients;
pub mod ids;

mod blocked;
mod login;
mod queue;
mod tracks;
mod traffic;
mod watch;
mod window;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use commands::hash::import::Fieldsets;
use resp::Protocol;
use storage::ids::DbIndex;
use storage::proto::command::Request;

pub use clients::{Client, ClientAddress, ClientRegistry};
pub use login::Login;
pub use queue::{MultiQueue, QueuedCommand};
pub use tracks::ClientTracking;
pub use watch::{RegionWatch, RemoteWatch, SessionWatch};
pub use window::Window;

use crate::acl::Users;
use crate::notify::monitor::MonitorFeed;
use crate::notify::pubsub::{PushSupport, Subscriptions};

/// Where the reads of a connection run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reads {
    /// On the connection's node if it is caught up, and otherwise at the leader.
    #[default]
    Leader,
    /// On the connection's node even if it lags, and still linearizable (READONLY).
    Here,
    /// On the connection's node, with data that is at most this old (CLIENT STALENESS).
    Stale(Duration),
}

impl Reads {
    /// Whether the connection's node runs the reads even if it does not lead.
    pub fn are_local(self) -> bool {
        self != Self::Leader
    }
}

/// What happens to replies (CLIENT REPLY).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReplyMode {
    /// They are sent.
    #[default]
    On,
    /// They are dropped.
    Off,
    /// The reply of the next command is dropped.
    SkipNext,
    /// The reply of the present command is dropped.
    Skip,
}

impl ReplyMode {
    /// Returns whether the reply of the command that has just run is sent, and advances to the next command.
    pub fn settle(&mut self) -> bool {
        let (next, is_sent) = match *self {
            Self::On => (Self::On, true),
            Self::Off => (Self::Off, false),
            // CLIENT REPLY SKIP itself has no reply either.
            Self::SkipNext => (Self::Skip, false),
            Self::Skip => (Self::On, false),
        };
        *self = next;
        is_sent
    }
}

/// Whether a connection's commands wait for EXEC.
#[derive(Default)]
pub enum Multi {
    /// They run at once.
    #[default]
    No,
    /// They wait.
    Queueing(MultiQueue),
}

/// The state of one connection.
pub struct Session {
    /// The part of the state that other threads can read.
    pub client: Arc<Client>,
    /// The selected database.
    pub db: DbIndex,
    /// The protocol of replies.
    pub protocol: Protocol,
    /// True when no password is needed or it was given.
    pub authenticated: bool,
    /// Its user.
    pub login: Login,
    /// What happens to replies.
    pub reply: ReplyMode,
    /// Where its reads run, unless CLIENT TRACKING overrides that: see [`Self::reads`].
    pub reads: Reads,
    /// Its mode and flags of CLIENT TRACKING.
    pub tracks: ClientTracking,
    /// Whether its commands are queued for EXEC.
    pub multi: Multi,
    /// The most commands with long replies that it may put into one log entry.
    pub window: Window,
    /// How many of its next long pipelines go to the log without a check whether they would change anything.
    pub unprobed_pipelines: u8,
    /// The keys that it watches.
    pub watch: Option<SessionWatch>,
    /// The fieldsets of HIMPORT.
    pub fieldsets: Fieldsets,
    /// Its feed of commands, after MONITOR.
    pub monitor: Option<MonitorFeed>,
    /// What it has subscribed to.
    pub subscriptions: Subscriptions,
    /// The present EXEC publishes its Pub/Sub messages as part of its log entry, not after it.
    pub publishes_in_entry: bool,
    /// It is on the Sentinel port.
    pub is_sentinel: bool,
    /// Close after the replies so far are sent.
    pub closing: bool,
}

impl Session {
    /// A fresh connection.
    pub fn new(client: Arc<Client>, users: &Users, requirepass: &str) -> Self {
        client.names.write().user = users.default_user().name().clone();
        client.set_users_version(users.version());
        Self {
            subscriptions: Subscriptions::new(Arc::clone(&client.mailbox)),
            client,
            db: DbIndex(0),
            protocol: Protocol::Resp2,
            authenticated: users.is_open(requirepass),
            login: Login::new(users, users.default_user(), None),
            reply: ReplyMode::On,
            reads: Reads::default(),
            tracks: ClientTracking::default(),
            multi: Multi::No,
            window: Window::default(),
            unprobed_pipelines: 0,
            watch: None,
            fieldsets: Fieldsets::default(),
            monitor: None,
            publishes_in_entry: false,
            is_sentinel: false,
            closing: false,
        }
    }

    /// RESET: makes it a fresh connection with the same id.
    pub fn reset(&mut self, users: &Users, requirepass: &str) {
        self.client.reset();
        *self = Self::new(Arc::clone(&self.client), users, requirepass);
        self.note_subscriptions();
    }

    /// Whether this is a RESP2 subscriber. Such a client takes every array for a message, so it may send only a few commands.
    pub fn only_subscribes(&self) -> bool {
        self.protocol == Protocol::Resp2 && !self.subscriptions.is_empty()
    }

    /// Where its reads run. A caching client reads on this node, because this node sends its invalidations. That holds with BCAST too: this
    /// node may invalidate a key before the leader has executed the change, and the leader's reply would then be older.
    pub fn reads(&self) -> Reads {
        let hears_of_prefixes =
            self.tracks.mode == Some(crate::notify::tracking::TrackingMode::Prefixes);
        match self.reads {
            Reads::Leader if self.tracks.tracks_reads() || hears_of_prefixes => Reads::Here,
            reads => reads,
        }
    }

    /// Copies into `request` the connection's state that its execution needs.
    pub fn mark(&self, request: &mut Request) {
        request.db = self.db.get().into();
        request.protocol = match self.protocol {
            Protocol::Resp2 => 2,
            Protocol::Resp3 => 3,
        };
        request.no_touch = self.no_touch();
        request.imports = self.imports();
        self.tracks.mark(request, self.client.id);
    }

    /// The database in which its next command will run. After MULTI, a queued SELECT counts.
    pub fn next_db(&self) -> DbIndex {
        match &self.multi {
            Multi::Queueing(queue) => queue.selected.unwrap_or(self.db),
            _ => self.db,
        }
    }

    /// Makes its subscription counts visible to other threads.
    pub fn note_subscriptions(&self) {
        self.client.subscribed.note(&self.subscriptions);
        self.note_push_support();
    }

    /// Records in the client's mailbox what it can receive besides replies.
    fn note_push_support(&self) {
        self.client.mailbox.note_push_support(match self.protocol {
            Protocol::Resp3 => PushSupport::Pushes,
            Protocol::Resp2 if self.subscriptions.is_empty() => PushSupport::Nothing,
            Protocol::Resp2 => PushSupport::Messages,
        });
    }

    /// CLIENT CAPA redirect.
    pub fn redirects(&self) -> bool {
        self.client.redirects.load(Ordering::Relaxed)
    }

    /// CLIENT NO-TOUCH.
    pub fn no_touch(&self) -> bool {
        self.client.no_touch.load(Ordering::Relaxed)
    }

    /// CLIENT IMPORT-SOURCE.
    pub fn imports(&self) -> bool {
        self.client.imports.load(Ordering::Relaxed)
    }

    /// Selects a database.
    pub fn select(&mut self, db: DbIndex) {
        self.db = db;
        self.client.set_db(db);
    }

    /// Chooses the protocol of replies.
    pub fn set_protocol(&mut self, protocol: Protocol) {
        self.protocol = protocol;
        self.client.set_protocol(protocol);
        self.note_push_support();
    }
}

#[cfg(test)]
mod tests {
    use super::ReplyMode;

    #[test]
    fn skip_drops_its_own_reply_and_one_more() {
        let mut mode = ReplyMode::SkipNext;
        let sent: Vec<bool> = (0..4).map(|_| mode.settle()).collect();
        assert_eq!(sent, [false, false, true, true]);
        let mut mode = ReplyMode::Off;
        assert!(!mode.settle() && !mode.settle());
    }
}
