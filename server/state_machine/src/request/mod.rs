//! The kinds of requests. `Request` has a field for each kind, because its format is frozen. Code matches on [`RequestKind`] instead.

pub mod framing;
pub(crate) mod kept_replies;
pub(crate) mod pending_requests;
pub(crate) mod reach;
pub mod unix_time;

use storage::proto::command::{
    CommitStep, MembershipChange, PauseChange, ReplicationEntry, Request, SettingChange,
    Transaction, Upload, UsersAction, UsersMessage, Waiting,
};
use storage::proto::shard::ShardCommand;

/// The kind of a request in the log, or from another node.
#[derive(Clone, Copy, Debug)]
pub enum RequestKind<'r> {
    /// Zero or more independent data commands.
    Commands,
    /// Data commands that run atomically, or WATCH.
    Transaction(&'r Transaction),
    /// One blocking command, which is executed when it finds data. Its [trailing writes](crate::waits) follow it.
    Waiting(Waiting),
    /// A part of a large string, or the command that completes it.
    Upload(&'r Upload),
    /// The leader removes keys that have expired, or are evicted.
    Removal,
    /// A replication entry of REPLICAOF.
    Primary(&'r ReplicationEntry),
    /// The users are replaced.
    Users(&'r UsersMessage),
    /// Settings of the cluster change.
    Settings(&'r [SettingChange]),
    /// A pause begins or ends.
    Pause(PauseChange),
    /// A shard command.
    Shard(&'r ShardCommand),
    /// A step in the commit of cross-Region transactions.
    CommitStep(&'r CommitStep),
    /// The members change. It becomes an entry of its own kind.
    Membership(&'r MembershipChange),
    /// A backup asks where the leader's log ends. It never enters the log.
    Cut,
    /// A call to the receiving node: see `node::rpc`. It never enters the log.
    Call,
}

impl<'r> RequestKind<'r> {
    /// Classifies a request. The order of the checks is part of the log's format.
    #[inline]
    pub fn of(request: &'r Request) -> Self {
        // Without `..`, so that the compiler asks what a new field means.
        let Request {
            waiting,
            pause_change,
            settings,
            transaction,
            users,
            upload,
            primary,
            membership,
            shard_command,
            commit_step,
            expired,
            evicted,
            about_settings: _,
            asks_for_report: _,
            about_pubsub: _,
            about_clients: _,
            about_uses: _,
            about_scripts: _,
            is_call,
            gives_up: _,
            stop_ms,
            after: _,
            may_stop_early: _,
            db: _,
            protocol: _,
            commands: _,
            no_touch: _,
            takes_long: _,
            made_for: _,
            origin: _,
            needs_level: _,
            lack: _,
            client: _,
            tracks_reads: _,
            respects_pause: _,
            databases: _,
            user: _,
            began_ms: _,
            region: _,
            slots: _,
            names_all_slots: _,
            crosses_regions: _,
            known_batch: _,
            only_looks: _,
            imports: _,
            cluster_identity: _,
            renames: _,
            users_version: _,
            checks_users: _,
            changes_definitions: _,
        } = request;
        if let Some(waiting) = waiting {
            Self::Waiting(*waiting)
        } else if let Some(change) = pause_change {
            Self::Pause(**change)
        } else if !settings.is_empty() {
            Self::Settings(settings)
        } else if let Some(transaction) = transaction {
            Self::Transaction(transaction)
        } else if let Some(message) = users {
            match message.action() {
                UsersAction::Replace => Self::Users(message),
                UsersAction::Fetch | UsersAction::Announce => Self::Call,
            }
        } else if let Some(upload) = upload {
            Self::Upload(upload)
        } else if let Some(entry) = primary {
            Self::Primary(entry)
        } else if let Some(shard_command) = shard_command {
            Self::Shard(shard_command)
        } else if let Some(step) = commit_step {
            Self::CommitStep(step)
        } else if let Some(change) = membership {
            Self::Membership(change)
        } else if !expired.is_empty() || !evicted.is_empty() {
            Self::Removal
        } else if *is_call {
            Self::Call
        } else if stop_ms.is_some() {
            Self::Cut
        } else {
            Self::Commands
        }
    }

    /// False for the requests that a cluster needs to get to [`storage::level::PREVIOUS`]: they remove a lost member, move its replicas,
    /// take the level to each Region, and finish transactions.
    pub fn needs_floor(self) -> bool {
        !matches!(
            self,
            Self::Membership(_) | Self::Shard(_) | Self::CommitStep(_)
        )
    }
}
