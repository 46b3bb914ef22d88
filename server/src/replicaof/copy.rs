//! A full sync. The RDB file goes from the socket into the staging databases, as an import's would. Clients read the old data until the
//! file's checksum has been seen, and one step switches keys and functions over.

use std::io::{BufRead, Read};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail, ensure};
use bytes::BytesMut;
use storage::ids::DB_COUNT;
use storage::proto::command::PrimaryAction;
use storage::proto::store::{Primary, StreamPosition};
use storage::rdb::file::{FilePart, FileReader};
use tokio::sync::mpsc;

use super::steps::Steps;
use crate::dispatch::Shared;
use crate::import::feed::Feed;
use crate::import::{BATCHES_AHEAD, Batch, batches_under_way};
use crate::machine::batch;
use crate::outbound::Outbound;
use commands::number::parse_i64;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Marks the errors of [`run`].
#[derive(Debug, thiserror::Error)]
#[error("the copy has failed")]
pub(super) struct Failed;

/// What a file has besides keys.
#[derive(Default)]
struct Extras {
    /// Commands that replace all functions.
    functions: BytesMut,
    /// The database that is selected in the stream. A primary that is itself a replica sends no SELECT first.
    db: u32,
}

/// Receives the copy that stands for `position`. Answers where the stream begins.
pub(super) fn run(
    shared: &Shared,
    server: &mut Outbound<'_>,
    steps: &mut Steps<'_>,
    position: StreamPosition,
) -> anyhow::Result<StreamPosition> {
    let settings = shared.config.snapshot();
    steps.propose(PrimaryAction::Copy, Primary::default(), 0, BytesMut::new())?;
    let header = server.reply()?.map_err(anyhow::Error::msg)?;
    // Without a disk the primary does not know the length, and ends the file with a mark.
    let (len, mark) = match header.strip_prefix("EOF:") {
        Some(mark) => (None, mark),
        None => (Some(header.parse().context("the length of the file")?), ""),
    };
    // As for an import: memory fills faster than its budget adapts.
    let mut headroom = shared.machine.dataset().read().headroom();
    headroom.set(settings.maxmemory_bytes / 2);
    let (batches, arriving) = mpsc::channel(BATCHES_AHEAD);
    let feed = Feed::of_copy(batches, settings.import_skip_unreadable);
    let mut file = server.input().take(len.unwrap_or(u64::MAX));
    let extras = std::thread::scope(|scope| {
        let reader = scope.spawn(|| read(&mut file, feed));
        propose(
            arriving,
            steps,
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
        db: extras.db,
        ..position
    };
    let told = Primary {
        position: Some(position.clone()),
        ..Primary::default()
    };
    steps.propose(PrimaryAction::Switch, told, 0, extras.functions)?;
    if let Some(error) = steps.wait(0)? {
        tracing::error!("REPLICAOF: a library of the primary is missing here: {error}");
    }
    Ok(position)
}

fn read(file: impl BufRead, mut feed: Feed) -> anyhow::Result<Extras> {
    let (mut reader, mut extras) = (FileReader::of_log(file)?, Extras::default());
    batch::push(&mut extras.functions, &[b"FUNCTION", b"FLUSH"]);
    while let Some(part) = reader.next_part()? {
        match part {
            FilePart::Function(source) => {
                batch::push(&mut extras.functions, &[b"FUNCTION", b"LOAD", &source])
            }
            FilePart::Aux(name, value) if name == b"repl-stream-db" => {
                let db = parse_i64(&value).unwrap_or(0).max(0);
                ensure!(
                    db < DB_COUNT.into(),
                    "the primary uses database {db}; there are {DB_COUNT}"
                );
                extras.db = db as u32;
            }
            part => feed.part(part)?.context("the link has ended")?,
        }
        feed.reach(reader.position());
    }
    let received = feed.end()?;
    tracing::info!("REPLICAOF: {} keys received", received.keys);
    Ok(extras)
}

fn propose(
    mut arriving: mpsc::Receiver<Batch>,
    steps: &mut Steps<'_>,
    copy_bytes: u64,
    most_under_way: usize,
) -> anyhow::Result<()> {
    let mut shown = Instant::now();
    loop {
        let batch = arriving.blocking_recv();
        if let Some(error) = steps.wait(batch.as_ref().map_or(0, |_| most_under_way - 1))? {
            bail!(error);
        }
        let Some(batch) = batch else {
            return Ok(());
        };
        if shown.elapsed() >= PROGRESS_INTERVAL {
            shown = Instant::now();
            tracing::info!("REPLICAOF: {} MB copied", batch.position >> 20);
        }
        let told = Primary {
            copied_bytes: batch.position,
            copy_bytes,
            ..Primary::default()
        };
        steps.propose(PrimaryAction::Copy, told, batch.db, batch.commands)?;
    }
}
