//! SAVE, BGSAVE, LASTSAVE, BGREWRITEAOF: the data set as an RDB file, for redis-server and for backups that its tools read.
//!
//! The server does not depend on these files. A file holds the state of a checkpoint that begins after the command arrived. The data is
//! read from a view of the kv engine, so concurrent writes do not affect it. There is no fork and no lock, and only one key and its value
//! are in memory at a time.
//!
//! The file is written next to its destination, synced and then renamed, so the old file stays until the new one is complete. A file that
//! this server did not write is never replaced ([`dump_file`]).

use std::fs::{self, File};
use std::io::{BufWriter, IntoInnerError};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base::process::privacy;
use base::process::version::redis_version;
use bytes::BytesMut;
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use commands::spec::Flags;
use keyspace::dataset::Dataset;
use keyspace::rdb::Dialect;
use keyspace::rdb::file::{self, FileError, SaveFacts, SavedFile};
use node::services::saves::Saving;
use node::services::{AdminCall, AdminCommand, Shared};
use resp::Writer;
use storage::paced::PacedFile;
use tokio::sync::oneshot;

use super::answer::{self, encode, now};
use super::{ANY_TIME, STOPPING, row, settle};
use crate::transfer::dump_file;

/// The size of one write to the file.
const BUFFER_BYTES: usize = 256 << 10;

const UNDER_WAY: CommandError = CommandError::of_text("ERR Background save already in progress");

const SAVING: Flags = Flags::ADMIN
    .with(Flags::NOSCRIPT)
    .with(Flags::NO_ASYNC_LOADING);

/// SAVE, BGSAVE, BGREWRITEAOF and LASTSAVE.
pub static COMMANDS: &[AdminCommand] = &[
    row("save", 1, |call| Box::pin(save(call))).flags(SAVING.with(Flags::NO_MULTI)),
    row("bgsave", -1, |call| Box::pin(bgsave(call))).flags(SAVING),
    row("bgrewriteaof", 1, |call| Box::pin(bgrewriteaof(call))).flags(SAVING),
    row("lastsave", 1, |call| now(call, lastsave))
        .flags(ANY_TIME)
        .fast(),
];

/// SAVE: answers when the file is there. Holds up this connection, and no other.
async fn save(call: AdminCall) -> CommandResult<BytesMut> {
    let saving = begin(&call.shared)?;
    let write = prepare(&call.shared).await?;
    let result = on_thread(move || write.run(saving)).await?;
    result.map_err(|error| CommandError::reply(format!("ERR {error}")))?;
    answer::ok(&call)
}

/// BGSAVE [SCHEDULE] [VALKEY]: answers at once.
async fn bgsave(call: AdminCall) -> CommandResult<BytesMut> {
    let slices = call.slices();
    let mut args = Args::new(&slices);
    // There is nothing else in the background that a save would have to wait for.
    let _ = args.flag("SCHEDULE");
    let dialect = match args.flag("VALKEY") {
        true => Dialect::Valkey,
        false => Dialect::Redis,
    };
    args.finish()?;
    let saving = begin(&call.shared)?;
    let shared = Arc::clone(&call.shared);
    tokio::task::spawn_local(async move {
        let started = match prepare(&shared).await {
            Ok(write) => spawn(move || drop(WholeSave { dialect, ..write }.run(saving))),
            Err(error) => Err(error),
        };
        if let Err(error) = started {
            tracing::warn!("BGSAVE did not start: {error}");
        }
    });
    encode(&call, |out| out.simple("Background saving started"))
}

/// BGREWRITEAOF: replies at once. In Redis it shortens the append-only file. Here it makes a checkpoint, after which the raft log can be
/// compacted.
async fn bgrewriteaof(call: AdminCall) -> CommandResult<BytesMut> {
    let shared = Arc::clone(&call.shared);
    tokio::task::spawn_local(async move {
        if let Err(error) = settle::checkpoint(&shared).await {
            tracing::warn!("BGREWRITEAOF: {error}");
        }
    });
    encode(&call, |out| {
        out.simple("Background append only file rewriting started")
    })
}

/// LASTSAVE: Unix time of the last complete file, or of the start.
fn lastsave(call: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    out.integer(call.shared.saves.facts().last_time_seconds as i64);
    Ok(())
}

/// The Regions of a sharded cluster have no common checkpoint, and no common order of writes.
pub(super) fn refuse_if_sharded(is_sharded: bool) -> CommandResult {
    match is_sharded {
        false => Ok(()),
        true => Err(CommandError::reply(
            "ERR a sharded cluster writes no RDB file and feeds no replica. For a file, set backup-url (not with memory-only), \
             send RAFT.BACKUP and run tinykv-server --backup export FILE. Or send RAFT.SHARD OFF first",
        )),
    }
}

/// Begins a save, unless one is under way. Checks that the file may be written to its destination, before anything is written.
fn begin(shared: &Shared) -> CommandResult<Saving> {
    refuse_if_sharded(shared.regions.is_sharded())?;
    let saving = shared.saves.begin().ok_or(UNDER_WAY)?;
    dump_file::place(&shared.store.config.snapshot(), shared.store.birth)
        .map_err(|error| CommandError::reply(format!("ERR cannot save: {error}")))?;
    Ok(saving)
}

/// Runs `work` on a thread of its own, and waits for its result.
pub(super) async fn on_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> CommandResult<T> {
    let (done, result) = oneshot::channel();
    // The connection may be gone when the work ends.
    spawn(move || drop(done.send(work())))?;
    result.await.map_err(|_| STOPPING)
}

fn spawn(run: impl FnOnce() + Send + 'static) -> CommandResult {
    let thread = std::thread::Builder::new().name("rdb-save".to_owned());
    let spawned = thread.spawn(run);
    spawned.map(drop).map_err(|error| {
        CommandError::reply(format!("ERR cannot start a thread for saving: {error}"))
    })
}

/// Prepares a save of one moment that includes all writes acknowledged so far.
pub(super) async fn prepare(shared: &Arc<Shared>) -> CommandResult<WholeSave> {
    shared.regions.catch_up().await?;
    let has_room = shared.regions.check_room_for_keys();
    has_room.map_err(|reason| CommandError::reply(format!("ERR {reason}")))?;
    let _saved = shared.regions.root().save_keys().await;
    // Read before the checkpoint: later changes may be missing from the file.
    let changes = shared.regions.root().memory().stats().changes;
    settle::checkpoint(shared).await?;
    let dataset = shared.regions.root().memory();
    let now_ms = shared.store.time.now_ms();
    let facts = SaveFacts {
        redis_version: redis_version(dataset.level()).to_owned(),
        now_ms,
        expiry_ms: now_ms,
        with_keys: true,
        skew: shared.store.time.skew_at(now_ms),
        memory_bytes: dataset.memory_used(),
        machine_bytes: dataset.limits().machine_bytes,
        writer: shared.store.birth,
    };
    if dataset.has_indexes() {
        tracing::warn!(
            "the RDB file will have the keys, but not the definitions of search indexes. Backups have both"
        );
    }
    let dataset = match dataset.durable() {
        Err(error @ storage::Error::NoKeys) => {
            return Err(CommandError::reply(format!("LOADING {error}")));
        }
        durable => Box::new(durable?),
    };
    // RAFT.SHARD ON may have come meanwhile. So check the checkpoint itself.
    refuse_if_sharded(dataset.shard().is_sharded())?;
    Ok(WholeSave {
        dataset,
        facts,
        dialect: Dialect::Redis,
        changes,
        shared: Arc::clone(shared),
    })
}

/// A file to be written.
pub(super) struct WholeSave {
    /// Boxed, because each copy on the way through the futures would take tens of kilobytes of stack.
    pub(super) dataset: Box<Dataset>,
    pub(super) facts: SaveFacts,
    pub(super) dialect: Dialect,
    /// The count of key changes that the file includes.
    changes: u64,
    shared: Arc<Shared>,
}

impl WholeSave {
    fn run(self, saving: Saving) -> Result<(), String> {
        match self.write_in_place() {
            Ok((saved, path)) => {
                tracing::info!("{} keys saved to {}", saved.keys, path.display());
                saving.succeeded(self.changes);
                Ok(())
            }
            Err(error) => {
                tracing::warn!("cannot save: {error}");
                Err(format!("cannot save: {error}"))
            }
        }
    }

    fn write_in_place(&self) -> Result<(SavedFile, PathBuf), String> {
        let settings = self.shared.store.config.snapshot();
        let place = || dump_file::place(&settings, self.shared.store.birth);
        let path = place()?;
        let dir = path.parent().unwrap_or(&settings.dir);
        let part = dir.join(format!("temp-tinykv-{}.rdb", std::process::id()));
        let moved = self
            .write(&part)
            .map_err(|error| format!("{}: {error}", path.display()))
            .and_then(|saved| {
                // Somebody may have put a file there meanwhile.
                if place()? != path {
                    return Err(format!(
                        "{} was moved or replaced during the save",
                        path.display()
                    ));
                }
                let moved = fs::rename(&part, &path).and_then(|()| File::open(dir)?.sync_all());
                moved.map_err(|error| format!("{}: {error}", path.display()))?;
                Ok(saved)
            });
        if moved.is_err() {
            // It may never have been made.
            let _ = fs::remove_file(&part);
        }
        moved.map(|saved| (saved, path))
    }

    pub(super) fn write(&self, part: &Path) -> Result<SavedFile, FileError> {
        let out =
            BufWriter::with_capacity(BUFFER_BYTES, PacedFile::new(privacy::create_file(part)?));
        let (out, saved) = file::save_as(self.dialect, &self.dataset, &self.facts, out)?;
        out.into_inner()
            .map_err(IntoInnerError::into_error)?
            .finish()?;
        Ok(saved)
    }
}
