//! Loads an RDB file through the log: `--import FILE` before clients are served, RAFT.IMPORT meanwhile.
//!
//! | module | what it does |
//! |---|---|
//! | `source` | finds out what a path holds |
//! | `commands`, `replay`, `scratch` | turn an append-only file into keys |
//! | `feed`, `send` | keys become commands; these go to the leaders of their Regions |
//! | `unreadable` | keys of types that do not exist here, and damaged ones |
//! | [`unfinished`] | detects an interrupted import |
//!
//! A separate thread reads the file as a stream. Its keys become ordinary commands, in batches of about `BATCH_BYTES`. Every replica
//! executes them like clients' commands. Several batches are in flight, so that one is executed while the next ones reach the disk. A key
//! with a larger value becomes several commands (`feed`), which keep their order. Memory holds only a few batches and one value, or one
//! slice of a large collection.

mod commands;
pub(crate) mod feed;
mod replay;
pub(crate) mod scratch;
mod send;
mod source;
pub mod unfinished;
mod unreadable;

use std::fs::File;
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use base::config::AppendFsync;
use bytes::BytesMut;
use keyspace::rdb::file::FileReader;
use node::health::report::{Reports, Topic};
use node::region::failure::Failure;
use node::services::Shared;
use node::services::imports::{ImportTotals, Importing};
use storage::ids::{DB_COUNT, DbIndex};
use storage::level::Level;
use storage::proto::command::Request;
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{Empty, SlotRange};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::timeout;

use ::commands::error::CommandError;
use feed::{ExistingKeys, ImportReader};
use replay::Replay;
use source::ImportSource;
use unfinished::Trigger;
use unreadable::Unreadable;

/// A batch ends with the command that reaches this size. Larger batches keep other clients of a cluster waiting.
const BATCH_BYTES: usize = 256 << 10;

/// Batches that are read ahead.
pub(crate) const BATCHES_AHEAD: usize = 4;

/// Batches that are sent before the first of them is answered.
const BATCHES_UNDER_WAY: usize = 12;

/// One batch is in flight per this many bytes of `maxmemory`: the log holds it several times over.
const MAXMEMORY_PER_BATCH: u64 = 32 << 20;

/// The size of one read from the file.
const BUFFER_BYTES: usize = 256 << 10;

/// Between two messages about progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// Between two tries while no node leads.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// The most times that the leaders of placed Regions are asked for their key counts.
const MOST_COUNTS: usize = 100;

/// A batch of commands for one database.
pub(crate) struct ImportBatch {
    pub(crate) db: u32,
    pub(crate) commands: BytesMut,
    /// How many keys they bring.
    keys: u64,
    /// The first command continues the last key of the previous batch, which must be executed first.
    goes_on: bool,
    pub(crate) needs_level: Level,
    /// Bytes of the file read so far.
    pub(crate) position: u64,
}

/// A request for an import.
#[derive(Clone, Copy, Debug)]
pub struct ImportRequest<'a> {
    /// The file.
    pub file: &'a Path,
    /// Keys of the file replace those of the same name; otherwise there may be no keys.
    pub replace: bool,
    /// Keys that cannot be read are left out; otherwise the import fails.
    pub skip_unreadable: bool,
    /// An earlier process has left a part of the same file.
    pub again: bool,
    /// What started the import.
    pub trigger: Trigger,
}

/// Loads a file, and reports the progress to `importing`. The data directory is marked ([`unfinished`]) until the import is complete.
/// Needs a `LocalSet`.
pub async fn run(
    shared: &Arc<Shared>,
    order: ImportRequest<'_>,
    importing: Importing,
) -> anyhow::Result<ImportTotals> {
    let name = order.file.display();
    let mut result = load(shared, order, &importing).await;
    if result.is_ok() {
        result = whole(shared, order).await.and(result);
    } else if order.trigger == Trigger::ByClient {
        unfinished::forget(&shared.store.config.snapshot().dir)?;
    }
    let result = result.with_context(|| format!("cannot import {name}"));
    importing.end(&result);
    if let Ok(totals) = &result {
        tracing::info!(
            "imported {name}: {} keys; {} had expired, {} other items were skipped",
            totals.keys,
            totals.expired,
            totals.skipped
        );
    }
    result
}

/// Makes the import safe against a power cut, and then removes the mark.
async fn whole(shared: &Shared, order: ImportRequest<'_>) -> anyhow::Result<()> {
    let settings = shared.store.config.snapshot();
    if settings.appendfsync != AppendFsync::Always {
        settled(shared).await;
        for remote in shared
            .regions
            .targets()
            .iter()
            .filter(|it| it.replica().is_none())
        {
            // A shard command is synced on a majority, and with it all earlier entries.
            match shared
                .regions
                .propose_idempotent(remote.id(), Action::GetState(Empty {}))
                .await
            {
                Ok(_) | Err(Failure::Elsewhere) => {}
                Err(failure) => return Err(CommandError::from(failure).into()),
            }
        }
        for region in shared.regions.each() {
            // The keys of a Region that has ended were synced when they moved.
            if let Err(error) = region.checkpoint().await
                && !region.has_ended()
            {
                return Err(error.into());
            }
        }
    }
    if order.trigger == Trigger::AtStart {
        unfinished::note_done(&settings.dir, order.file)?;
    }
    Ok(unfinished::forget(&settings.dir)?)
}

async fn load(
    shared: &Arc<Shared>,
    order: ImportRequest<'_>,
    importing: &Importing,
) -> anyhow::Result<ImportTotals> {
    let keys = match ImportSource::find(order.file)? {
        ImportSource::Rdb(file) => KeySource::of_file(&file)?,
        ImportSource::Log(files) => {
            replayed(shared, files, order.skip_unreadable, importing).await?
        }
    };
    let loaded = load_keys(shared, order, keys, importing).await;
    replay::forget(&shared.store.config.snapshot().dir)?;
    loaded
}

/// Where keys come from.
enum KeySource {
    File(Box<FileReader<BufReader<File>>>, u64),
    Replay(Box<Replay>, u64),
}

impl KeySource {
    fn of_file(file: &Path) -> anyhow::Result<Self> {
        let opened = File::open(file)?;
        let size = opened.metadata()?.len();
        let reader = FileReader::new(BufReader::with_capacity(BUFFER_BYTES, opened))?;
        let version = reader.version();
        tracing::info!("it is an RDB file of version {version} and {size} bytes");
        Ok(Self::File(Box::new(reader), size))
    }

    fn size(&self) -> u64 {
        match self {
            Self::File(_, size) | Self::Replay(_, size) => *size,
        }
    }

    /// The reading thread.
    fn feed(self, feed: ImportReader) -> anyhow::Result<ImportTotals> {
        match self {
            Self::File(mut reader, _) => feed.run(&mut reader),
            Self::Replay(replay, size) => replay.feed(feed, size),
        }
    }
}

/// Replays an append-only file, and returns its keys.
async fn replayed(
    shared: &Shared,
    files: Vec<PathBuf>,
    skip_unreadable: bool,
    importing: &Importing,
) -> anyhow::Result<KeySource> {
    let sizes = files.iter().map(|file| Ok(file.metadata()?.len()));
    let size = sizes.sum::<std::io::Result<u64>>()?;
    tracing::info!(
        "replaying an append-only file of {size} bytes; its keys are imported afterwards"
    );
    importing.begin(size);
    let progress = Arc::new(AtomicU64::new(0));
    let (done, mut wait) = oneshot::channel();
    let settings = shared.store.config.snapshot();
    let circumstances = replay::Options {
        dir: settings.dir.clone(),
        maxmemory_bytes: settings.maxmemory_bytes,
        skip_unreadable,
        now_ms: shared.store.time.unix_now_ms(),
        series: settings.series.clone(),
        creates_json_paths: settings.limits.creates_json_paths,
    };
    let shared_progress = Arc::clone(&progress);
    std::thread::Builder::new()
        .name("replay".to_owned())
        .spawn(move || {
            // Nobody waits any more when the server stops.
            let _ = done.send(replay::run(&files, &circumstances, &shared_progress));
        })?;
    loop {
        if let Ok(ended) = timeout(PROGRESS_INTERVAL, &mut wait).await {
            let replay = ended.context("the thread that executes the file panicked")??;
            return Ok(KeySource::Replay(Box::new(replay), size));
        }
        let position = progress.load(Ordering::Relaxed);
        importing.advance(position, 0);
        tracing::info!(
            "replaying the append-only file: {} %",
            100 * position / size.max(1)
        );
    }
}

async fn load_keys(
    shared: &Arc<Shared>,
    order: ImportRequest<'_>,
    keys: KeySource,
    importing: &Importing,
) -> anyhow::Result<ImportTotals> {
    let (name, size) = (order.file.display(), keys.size());
    tracing::info!("importing {name}");
    importing.begin(size);
    settled(shared).await;
    // Other nodes of the cluster may have served clients meanwhile. Their keys must not be replaced unasked.
    let goes_on = order.again && shared.regions.root().members().list.len() <= 1;
    let replace = order.replace || goes_on;
    let is_empty = count_keys(shared) == 0 && !has_keys_elsewhere(shared).await?;
    if !replace && !is_empty {
        bail!(
            "there are keys already. To add the file's keys to them, use --import-replace yes, or RAFT.IMPORT with REPLACE"
        );
    }
    let (batches, mut arriving) = mpsc::channel(BATCHES_AHEAD);
    let unix_now_ms = shared.store.time.unix_now_ms();
    // Nobody else writes to a node that is alone and serves no clients yet.
    let is_alone =
        order.trigger == Trigger::AtStart && shared.regions.root().members().list.len() <= 1;
    let others = match replace {
        _ if is_alone && is_empty => ExistingKeys::None,
        true => ExistingKeys::Replaced,
        false => ExistingKeys::Kept,
    };
    let feed = ImportReader::new(
        batches,
        unix_now_ms,
        others,
        Unreadable::new(order.skip_unreadable),
    );
    let thread = std::thread::Builder::new().name("import".to_owned());
    let thread = thread.spawn(move || keys.feed(feed))?;
    let mut shown = Instant::now();
    let mut advance = |executed: CommittedBatch| {
        let keys = importing.advance(executed.position, executed.keys);
        if shown.elapsed() >= PROGRESS_INTERVAL {
            shown = Instant::now();
            let percent = 100 * executed.position / size.max(1);
            tracing::info!("importing {name}: {percent} %, {keys} keys");
        }
    };
    // If one batch fails, dropping the set abandons the others.
    let mut under_way = JoinSet::new();
    let maxmemory_bytes = shared.store.config.load().maxmemory_bytes;
    let most_under_way = batches_under_way(maxmemory_bytes);
    // An import fills memory faster than the budget for data adapts, and dropped objects leave holes that stay resident.
    let mut headroom = shared.regions.root().memory().capacity().headroom();
    headroom.set(maxmemory_bytes / 2);
    let mut is_marked = false;
    while let Some(batch) = arriving.recv().await {
        if !is_marked {
            unfinished::set(
                &shared.store.config.snapshot().dir,
                order.trigger,
                order.file,
            )?;
            is_marked = true;
        }
        let others = if batch.goes_on { 0 } else { most_under_way - 1 };
        while under_way.len() > others
            && let Some(executed) = under_way.join_next().await
        {
            advance(executed??);
        }
        under_way.spawn_local(execute(Arc::clone(shared), batch));
    }
    while let Some(executed) = under_way.join_next().await {
        advance(executed??);
    }
    let ended = thread.join();
    ended.map_err(|_| anyhow::anyhow!("the import's thread panicked"))?
}

pub(crate) fn batches_under_way(maxmemory_bytes: u64) -> usize {
    match maxmemory_bytes {
        0 => BATCHES_UNDER_WAY,
        bytes => ((bytes / MAXMEMORY_PER_BATCH) as usize).clamp(1, BATCHES_UNDER_WAY),
    }
}

/// Waits until this node's memory has all acknowledged writes.
async fn settled(shared: &Shared) {
    while shared.regions.catch_up().await.is_err() {
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Whether a placed Region has keys, as its leader reports.
async fn has_keys_elsewhere(shared: &Shared) -> anyhow::Result<bool> {
    for _ in 0..MOST_COUNTS {
        let root = shared.regions.root().shard();
        if !root.map().is_placed() {
            return Ok(false);
        }
        let reports = Reports::on(Topic::State, shared).await.answered;
        let led = || {
            reports
                .iter()
                .flat_map(|it| &it.regions)
                .filter(|it| it.leads)
        };
        let keys = |id: &u64| led().find(|it| it.id == *id)?.keys;
        let counts: Vec<_> = root.map().placements.keys().map(keys).collect();
        let has_any = counts.iter().flatten().any(|keys| *keys > 0);
        // Keys at the end of a move are visible in no Region.
        if has_any || (root.map().moves.is_empty() && counts.iter().all(Option::is_some)) {
            return Ok(has_any);
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    bail!(
        "not all Regions have reported whether they have keys. Try again when RAFT.SHARD STATUS shows a leader for each, and no move"
    )
}

fn count_keys(shared: &Shared) -> u64 {
    if shared.regions.is_sharded() {
        // Keys at the end of a move are visible in no Region.
        let regions = shared.regions.each();
        return regions
            .iter()
            .map(|it| it.memory().count_keys_in(&[SlotRange::ALL]))
            .sum();
    }
    let dataset = shared.regions.root().memory();
    let databases = (0..DB_COUNT).map(DbIndex);
    databases.map(|db| dataset.view(db, 0).len()).sum()
}

/// A batch whose commands every node will execute.
struct CommittedBatch {
    keys: u64,
    position: u64,
}

/// Sends a batch, and checks the replies.
async fn execute(shared: Arc<Shared>, batch: ImportBatch) -> anyhow::Result<CommittedBatch> {
    let request = Request {
        db: batch.db,
        protocol: 2,
        commands: batch.commands.freeze(),
        takes_long: true,
        needs_level: batch.needs_level.0,
        ..Request::default()
    };
    send::send(&shared, &request).await?;
    Ok(CommittedBatch {
        keys: batch.keys,
        position: batch.position,
    })
}
