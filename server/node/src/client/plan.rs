//! MULTI, EXEC and WATCH, as far as they concern data.
//!
//! The session queues the commands between MULTI and EXEC. EXEC combines the data commands into one request. The request is executed
//! atomically ([`state_machine::transaction`]), or read under one lock if no command writes. [`crate::route::watch`] explains WATCH.

use base::session::{MultiQueue, Session};
use bytes::{Bytes, BytesMut};
use commands::args::Args;
use commands::error::CommandError;
use commands::key::db_index;
use commands::spec::Flags;
use resp::Writer;
use state_machine::Call;
use storage::ids::DbIndex;
use storage::proto::command::{Published, Selected, Transaction};

use super::builder::BatchBuilder;
use super::commands::fieldsets;
use crate::region::Region;
use crate::region::batch::CommandBatch;
use crate::route::Regions;
use crate::services::Shared;
use crate::services::registry::{CommandHandler, RegistryEntry};

/// Combines the data commands of a session's queue into one atomic unit. Its reply is EXEC's reply for these commands alone. Returns `None`
/// if no command needs data. If the queue has only data commands, and no key is watched, `follow` may add the next parts of the
/// pipeline. It returns the number of commands before each of them.
pub(super) fn plan(
    shared: &Shared,
    session: &Session,
    queue: &MultiQueue,
    is_watching: bool,
    follow: impl FnOnce(&mut BatchBuilder) -> Vec<u32>,
) -> Option<CommandBatch> {
    let mut transaction = Transaction::default();
    let mut builder = BatchBuilder::on(shared, session, queue.len());
    let mut commands = 0;
    for queued in queue.iter().filter(|queued| queued.denial.is_none()) {
        let entry = &shared.registry.entries()[queued.id];
        if let Some(call) = entry.call(&queued.args, queued.first) {
            builder.push(call);
            commands += 1;
        } else if let Some(db) = selects(shared, entry, &queued.args) {
            let db = db.get().into();
            transaction.selected.push(Selected { from: commands, db });
        } else if let Some(command) = fieldsets::of_row(entry.spec.name) {
            // It runs after the data commands, and gets its reply then. Those behind it in the queue must see its result already.
            let mut reply = BytesMut::new();
            let out = &mut Writer::new(&mut reply, session.protocol);
            let _ = builder
                .fieldsets_mut(shared)
                .run(command, &queued.args, out);
        } else if entry.publishes() && session.publishes_in_entry {
            transaction.published.push(Published {
                before: commands,
                is_sharded: !entry.spec.keys.is_none(),
                channel: Bytes::copy_from_slice(queued.args[1]),
                text: Bytes::copy_from_slice(queued.args[2]),
            });
        }
    }
    let publishes = !transaction.published.is_empty();
    if commands == 0 && !is_watching && !publishes {
        return None;
    }
    let next = match commands as usize == queue.len() && !is_watching {
        true => follow(&mut builder),
        false => Vec::new(),
    };
    let mut batch = builder.finish(session);
    batch.request.transaction = Some(Box::new(transaction));
    mark_transactions(&mut batch, next);
    batch.properties.writes |= publishes;
    Some(batch)
}

/// Makes a batch consist of transactions. `next` has the number of commands before each one but the first.
pub(super) fn mark_transactions(batch: &mut CommandBatch, next: Vec<u32>) {
    batch.request.transaction.get_or_insert_default().next = next;
}

/// The database that a queued command will select, if it is a SELECT that succeeds.
pub(super) fn selects(shared: &Shared, entry: &RegistryEntry, args: &[&[u8]]) -> Option<DbIndex> {
    let is_select =
        matches!(entry.runs, CommandHandler::Session(command) if command.traits.selects);
    let databases = &shared.store.databases;
    let exists = || databases.check(entry.spec.databases, args).is_ok();
    (is_select && !shared.store.cluster_enabled && exists())
        .then(|| db_index(&mut Args::new(args)).ok())?
}

/// Refuses a transaction that needs memory or disk space when that is full.
pub(super) fn check_room(regions: &Regions, batch: &CommandBatch) -> Result<(), CommandError> {
    let is_full =
        |call: Call<'_>| call.command.spec.flags.has(Flags::DENYOOM) && regions.is_full_for(call);
    if regions.any(Region::is_full) && Call::any(&batch.request, is_full) {
        regions.refuse_if_full()?;
    }
    if batch.properties.needs_memory && regions.any(Region::is_low_on_disk) {
        return Err(CommandError::DISK_FULL);
    }
    Ok(())
}
