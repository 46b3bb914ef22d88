//! With `memory-only`, functions and the definitions of search indexes survive the loss of the keys.
//!
//! A request that changes them is marked, and stored whole. A witness executes just those commands. It cannot know whether a WATCH has
//! stopped their transaction, or what a script has done, so witnesses may differ from the other replicas. A Reset therefore carries the
//! definitions of the leader that proposes it, and all replicas adopt them.

use bytes::BytesMut;
use commands::spec::Flags;
use commands::spread::{Cover, Spread};
use storage::ids::LogIndex;
use storage::level::{KEPT_DEFINITIONS, Level};
use storage::proto::command::{RaftCmdRequest, Request, Transaction};

use crate::{Call, Machine, RequestKind, framing, transaction};

impl Call<'_> {
    /// Whether it changes functions, search indexes or dictionaries. Scripts do not count: clients load them again, as after a restart of
    /// Redis, and some do so too often to wait for a sync each time.
    #[inline]
    pub fn changes_definitions(&self) -> bool {
        self.command.traits.spread == Spread::Catalog
            && !self.command.spec.name.starts_with("script")
    }

    /// Whether it drops the search indexes of a database, or moves them to another one.
    #[inline]
    pub fn displaces_indexes(&self) -> bool {
        let spread = self.command.traits.spread;
        matches!(
            spread,
            Spread::Everywhere(Cover::Flush) | Spread::Impossible
        ) && self.command.spec.flags.has(Flags::WRITE)
    }
}

/// The requests that a witness executes of these: changes of users and settings, and the commands that change definitions.
pub(crate) fn for_witnesses(requests: &[Request]) -> storage::Result<Vec<Request>> {
    let mut kept = Vec::new();
    for request in requests {
        match RequestKind::of(request) {
            RequestKind::Users(_) | RequestKind::Settings(_) => kept.push(Request {
                users: request.users.clone(),
                settings: request.settings.clone(),
                ..Request::default()
            }),
            _ => push_definitions(request, &mut kept)?,
        }
    }
    Ok(kept)
}

/// Appends one request for each command of `request` that changes definitions.
fn push_definitions(request: &Request, kept: &mut Vec<Request>) -> storage::Result<()> {
    if !request.changes_definitions {
        return Ok(());
    }
    let none = Transaction::default();
    for command in transaction::commands(request, request.transaction.as_deref().unwrap_or(&none)) {
        let (db, args) = command?;
        let call = Call::of(&args)?;
        if call.changes_definitions() || call.displaces_indexes() {
            let mut commands = BytesMut::new();
            framing::push(&mut commands, &args);
            kept.push(Request {
                db,
                commands: commands.freeze(),
                databases: request.databases,
                changes_definitions: true,
                ..Request::default()
            });
        }
    }
    Ok(())
}

impl Machine {
    /// A Reset with this replica's definitions, as they will be when it has executed its whole log. `entries_after` returns the entries
    /// after an index that are stored whole. Below [`KEPT_DEFINITIONS`] the Reset has none.
    pub fn reset_with_definitions(
        &self,
        entries_after: impl FnOnce(LogIndex) -> storage::Result<Vec<RaftCmdRequest>>,
    ) -> storage::Result<RaftCmdRequest> {
        let (definitions, applied, mut level) = {
            let dataset = self.dataset.read();
            (
                dataset.definitions(),
                dataset.apply_state().applied_index,
                dataset.level(),
            )
        };
        let mut reset = RaftCmdRequest {
            resets: true,
            definitions: Some(definitions.into()),
            ..RaftCmdRequest::default()
        };
        for entry in entries_after(LogIndex(applied))? {
            level = level.max(Level(entry.raise_level));
            if entry.resets {
                (reset.definitions, reset.requests) = (entry.definitions, Vec::new());
            }
            for request in &entry.requests {
                push_definitions(request, &mut reset.requests)?;
            }
        }
        if level < KEPT_DEFINITIONS {
            reset.definitions = None;
        }
        Ok(reset)
    }
}
