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
    /// One blocking command, which is executed when it finds data.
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
    /// A message for the receiving node. It never enters the log.
    Question(QuestionKind<'r>),
}

/// A question or notification from one node to another, outside the log.
#[derive(Clone, Copy, Debug)]
pub enum QuestionKind<'r> {
    /// Fetches or announces users.
    Users(&'r UsersMessage),
    /// Asks for the values of the receiver's directives.
    Settings,
    /// Asks for the receiver's load and health.
    Report,
    /// Messages for the receiver's subscribers, or questions about them.
    PubSub,
    /// Concerns the receiver's clients.
    Clients,
    /// Reports keys that were read on another node, for eviction.
    Uses,
    /// Concerns the running script.
    Script,
    /// Asks where the leader's log ends, for a backup.
    Cut,
    /// Concerns a placed Region.
    Region,
    /// A blocked client stops waiting.
    GivesUp,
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
            about_settings,
            asks_for_report,
            about_pubsub,
            about_clients,
            about_uses,
            about_scripts,
            about_region,
            gives_up,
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
                UsersAction::Fetch | UsersAction::Announce => {
                    Self::Question(QuestionKind::Users(message))
                }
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
        } else {
            let questions = [
                (about_settings, QuestionKind::Settings),
                (asks_for_report, QuestionKind::Report),
                (about_pubsub, QuestionKind::PubSub),
                (about_clients, QuestionKind::Clients),
                (about_uses, QuestionKind::Uses),
                (about_scripts, QuestionKind::Script),
                (about_region, QuestionKind::Region),
                (gives_up, QuestionKind::GivesUp),
                (&stop_ms.is_some(), QuestionKind::Cut),
            ];
            let asked = questions.into_iter().find(|(is_asked, _)| **is_asked);
            asked.map_or(Self::Commands, |(_, question)| Self::Question(question))
        }
    }
}
