//! A full sync. The RDB file goes from the socket into the staging databases, as in an import. Clients read the old data until the file's
//! checksum is verified. Then one replication entry switches keys and functions over. An unsupported key or library makes the
//! copy [`Stuck`] before that, and so does a primary that has been [replaced](origin).

use std::io::{BufRead, Read};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, ensure};
use bytes::BytesMut;
use commands::number::parse_i64;
use keyspace::rdb::file::{FileError, FilePart, FileReader};
use os::outbound::Outbound;
use storage::ids::DB_COUNT;
use storage::level::GUARDED_LINK;
use storage::proto::command::PrimaryAction;
use storage::proto::store::{JsonModule, Primary, StreamPosition};
use tokio::sync::mpsc;

use super::entries::EntryProposer;
use super::functions::Functions;
use super::{Stuck, UNKNOWN_STREAM, origin};
use crate::transfer::import::feed::ImportReader;
use crate::transfer::import::{BATCHES_AHEAD, ImportBatch, batches_under_way};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Marks the errors of [`run`].
#[derive(Debug, thiserror::Error)]
#[error("the copy has failed")]
pub(super) struct CopyError;

/// The contents of an RDB file besides its keys.
#[derive(Default)]
struct Extras {
    functions: Functions,
    keys: u64,
    /// The start of the stream, as far as the file records it. A primary that is itself a replica sends no SELECT first.
    position: StreamPosition,
}

/// Receives the RDB file for `position`, which is `None` after SYNC. Returns the position at which the stream begins.
/// `old` is the position of the present data. `ask_indexes` returns the commands that create the primary's search indexes.
pub(super) fn run(
    server: &mut Outbound<'_>,
    entries: &mut EntryProposer<'_>,
    old: Option<StreamPosition>,
    position: Option<StreamPosition>,
    ask_indexes: impl FnOnce() -> anyhow::Result<super::indexes::Batches>,
) -> anyhow::Result<StreamPosition> {
    let settings = entries.shared.store.config.snapshot();
    entries.propose(PrimaryAction::Copy, Primary::default(), 0, BytesMut::new())?;
    let header = server.reply()?.map_err(|error| match position {
        Some(_) => anyhow!(error),
        None => anyhow!(
            "PSYNC is refused, and so is SYNC ({error}). Allow one of them. From a hosted service, export a file and import it"
        ),
    })?;
    // The file's moment has passed, so the stream has any change that the answer lacks.
    let indexes = ask_indexes().unwrap_or_else(|error| {
        // The source may have no room for a second connection, and the keys matter more.
        tracing::warn!(
            "REPLICAOF: search indexes are not copied: {error:#}. Create them here after the switch"
        );
        Vec::new()
    });
    for (db, commands) in indexes {
        entries.propose(PrimaryAction::Copy, Primary::default(), db, commands)?;
        entries.wait(1)?;
    }
    // In a diskless sync the primary does not know the length, and ends the file with a mark.
    let (len, mark) = match header.strip_prefix("EOF:") {
        Some(mark) => (None, mark),
        None => (
            Some(
                header
                    .parse()
                    .context("the primary sent an invalid length for its RDB file")?,
            ),
            "",
        ),
    };
    // As for an import: memory fills faster than its budget adapts.
    let mut headroom = entries.region.memory().capacity().headroom();
    headroom.set(settings.maxmemory_bytes / 2);
    let (batches, arriving) = mpsc::channel(BATCHES_AHEAD);
    let feed = ImportReader::of_copy(batches, settings.import_skip_unreadable);
    let mut file = server.input().take(len.unwrap_or(u64::MAX));
    let extras = std::thread::scope(|scope| {
        let reader = scope.spawn(|| read(&mut file, feed));
        propose(
            arriving,
            entries,
            len.unwrap_or(0),
            batches_under_way(settings.maxmemory_bytes),
        )?;
        reader.join().map_err(|_| anyhow!("its thread panicked"))?
    })?;
    let mut end = vec![0; mark.len()];
    file.read_exact(&mut end)?;
    ensure!(
        end == mark.as_bytes() && (len.is_none() || file.limit() == 0),
        "the file does not end where the primary said"
    );
    let position = StreamPosition {
        db: extras.position.db,
        json_module: extras.position.json_module,
        ..position.unwrap_or(extras.position)
    };
    if let Some(old) = old.filter(|it| !it.is_replaceable && entries.level() >= GUARDED_LINK) {
        let old_keys = entries.region.memory().stats().keys.iter().sum();
        origin::check((&old.id, old_keys), (&position.id, extras.keys))?;
    }
    let reported = Primary {
        position: Some(position.clone()),
        ..Primary::default()
    };
    let functions = match entries.primary.is_of_cluster() {
        // A cluster's functions belong to the Root: see `functions`.
        true => BytesMut::new(),
        false => extras.functions.commands(),
    };
    entries.propose(PrimaryAction::Switch, reported, 0, functions)?;
    entries.wait(0)?;
    Ok(position)
}

fn read(file: impl BufRead, mut feed: ImportReader) -> anyhow::Result<Extras> {
    let mut reader = FileReader::of_log(file).map_err(unread)?;
    let mut extras = Extras::default();
    UNKNOWN_STREAM.clone_into(&mut extras.position.id);
    while let Some(part) = reader.next_part().map_err(unread)? {
        match part {
            FilePart::Function(source) => {
                extras.functions.add(&source).map_err(Stuck::at)?;
            }
            FilePart::Aux(name, value) => note_position(&name, &value, &mut extras.position)?,
            part => {
                let is_taken = feed.part(part).map_err(Stuck::at)?;
                is_taken.context("the link has ended")?;
            }
        }
        feed.reach(reader.position());
    }
    let received = feed.end().map_err(Stuck::at)?;
    tracing::info!("REPLICAOF: {} keys received", received.keys);
    extras.keys = received.keys;
    Ok(extras)
}

/// A broken connection is worth a retry. Any other error is [`Stuck`], because the next file would have the same content.
fn unread(error: FileError) -> anyhow::Error {
    match error {
        FileError::Io(error) => error.into(),
        FileError::Truncated { .. } => error.into(),
        _ => Stuck::at(format!("the primary's file cannot be read: {error}")).into(),
    }
}

/// Updates `position` from an auxiliary field of the file. Redis writes these fields from version 4 on.
fn note_position(name: &[u8], value: &[u8], position: &mut StreamPosition) -> anyhow::Result<()> {
    let number = parse_i64(value).unwrap_or(0).max(0);
    match name {
        b"repl-id" => position.id = value.escape_ascii().to_string(),
        b"repl-offset" => position.offset = number as u64,
        b"repl-stream-db" => {
            ensure!(
                number < DB_COUNT.into(),
                Stuck::at(format!(
                    "the primary uses database {number}; there are {DB_COUNT}"
                ))
            );
            position.db = number as u32;
        }
        _ => position.json_module = JsonModule::of_file(name, value).or(position.json_module),
    }
    Ok(())
}

fn propose(
    mut arriving: mpsc::Receiver<ImportBatch>,
    entries: &mut EntryProposer<'_>,
    copy_bytes: u64,
    most_under_way: usize,
) -> anyhow::Result<()> {
    let mut shown = Instant::now();
    loop {
        let batch = arriving.blocking_recv();
        entries.wait(batch.as_ref().map_or(0, |_| most_under_way - 1))?;
        let Some(batch) = batch else {
            return Ok(());
        };
        ensure!(
            batch.needs_level <= entries.level(),
            Stuck::at("the primary has keys that need a version that not all nodes here run yet")
        );
        if shown.elapsed() >= PROGRESS_INTERVAL {
            shown = Instant::now();
            tracing::info!("REPLICAOF: {} MB copied", batch.position >> 20);
        }
        let reported = Primary {
            copied_bytes: batch.position,
            copy_bytes,
            ..Primary::default()
        };
        entries.propose(PrimaryAction::Copy, reported, batch.db, batch.commands)?;
    }
}
