//! What a witness executes, so that the catalog and the state of sharding survive the loss of the keys.
//!
//! Such requests are stored whole. In a sharded cluster their effects do not depend on keys, so a witness executes them as they are.
//!
//! Without sharding, a witness executes just the commands that change functions and search indexes. It cannot know whether a WATCH has
//! stopped their transaction, or what a script has done, so witnesses may differ from the other replicas. A Reset of the Root therefore
//! carries the definitions of the leader that proposes it, and all replicas adopt them.

use std::sync::Arc;

use bytes::BytesMut;
use commands::spec::Flags;
use commands::spread::{Cover, Spread};
use parking_lot::RwLock;
use storage::ids::{LogIndex, Term};
use storage::level::{KEPT_DEFINITIONS, Level, SHARDED_MEMORY_ONLY};
use storage::proto::command::{RaftCmdRequest, Request, Transaction};
use storage::proto::shard::Catalog;
use storage::shard::changes_control_state;

use crate::{Call, Machine, RequestKind, framing, transaction};

impl Call<'_> {
    /// Whether it changes scripts, functions, search indexes or dictionaries.
    #[inline]
    pub fn changes_catalog(&self) -> bool {
        self.command.traits.spread == Spread::Catalog
    }

    /// Like [`Self::changes_catalog`], without scripts. Clients load them again, as after a restart of Redis, and some do so too often to
    /// wait for a sync each time.
    #[inline]
    pub fn changes_definitions(&self) -> bool {
        self.changes_catalog() && !self.command.spec.name.starts_with("script")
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

/// The part of an entry that a witness executes at this level.
pub(crate) fn for_witnesses(
    entry: &RaftCmdRequest,
    level: Level,
) -> storage::Result<RaftCmdRequest> {
    let mut kept = Vec::new();
    for request in &entry.requests {
        match RequestKind::of(request) {
            RequestKind::Users(_) | RequestKind::Settings(_) => kept.push(Request {
                users: request.users.clone(),
                settings: request.settings.clone(),
                ..Request::default()
            }),
            _ if changes_control_state(request) && level >= SHARDED_MEMORY_ONLY => {
                // Its reply may depend on the keys, so no node must get it.
                kept.push(Request {
                    origin: None,
                    ..request.clone()
                });
            }
            _ => push_definitions(request, &mut kept)?,
        }
    }
    Ok(RaftCmdRequest {
        header: entry.header.clone(),
        raise_level: entry.raise_level,
        requests: kept,
        ..RaftCmdRequest::default()
    })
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
    /// The definitions for a Reset of the Root: this replica's, as they will be when it has executed its whole log. `entries_after` returns
    /// the entries after an index that are stored whole. `None` below [`KEPT_DEFINITIONS`].
    pub fn definitions_for_reset(
        &self,
        entries_after: impl FnOnce(LogIndex) -> storage::Result<Vec<RaftCmdRequest>>,
    ) -> storage::Result<Option<Catalog>> {
        // Those entries are not committed yet, so they run on a copy.
        let copy = self.dataset.read().scratch_witness()?;
        let mut index = LogIndex(copy.apply_state().applied_index);
        let scratch = Self::new(Arc::new(RwLock::new(copy)));
        let dataset = &mut *scratch.change();
        for entry in entries_after(index)? {
            index = index.next();
            if entry.resets {
                let now_ms = entry.header.as_ref().map_or(0, |it| it.now_ms);
                dataset.reset(index, now_ms, entry.definitions.as_deref())?;
                dataset.lose_keys();
            }
            let mut kept = for_witnesses(&entry, dataset.level())?;
            kept.requests.retain(|it| it.users.is_none());
            scratch.execute(dataset, index, Term(0), &kept, None)?;
        }
        Ok((dataset.level() >= KEPT_DEFINITIONS).then(|| dataset.definitions()))
    }
}
