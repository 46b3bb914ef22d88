//! Executes an append-only file, whose keys are then imported like those of an RDB file.
//!
//! The commands run on a [`Scratch`] data set. Its memory is bounded; the rest lies in a directory beside the data, which is gone
//! afterwards.

use std::fs::File;
use std::io::{BufReader, Read, Seek, SeekFrom};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, bail};
use base::process::folders::remove_if_there;
use keyspace::rdb::file::{FileHead, FileKey, FileReader};
use node::route::replies;
use node::services::imports::ImportTotals;
use os::allocator;
use state_machine::{Call, framing};
use storage::ids::{DB_COUNT, DbIndex, LogIndex};
use storage::proto::command::SeriesDefaults;
use tokio::sync::mpsc;

use super::commands::{AS_KEYS, CommandGroup, Commands, Gatherer};
use super::feed::{ExistingKeys, ImportReader};
use super::scratch::Scratch;
use super::unreadable::Unreadable;
use super::{BATCHES_AHEAD, BUFFER_BYTES};
use crate::transfer::offline::Offline;

/// Where the data set lies meanwhile, in the data directory.
const DIRECTORY: &str = "import-replay";

/// The options of a replay.
#[derive(Clone)]
pub(super) struct Options {
    /// The data directory.
    pub(super) dir: PathBuf,
    /// `maxmemory`; 0: no limit.
    pub(super) maxmemory_bytes: u64,
    /// Keys that cannot be read are left out.
    pub(super) skip_unreadable: bool,
    /// Unix time at the start.
    pub(super) now_ms: u64,
    /// The directives `ts-*`.
    pub(super) series: SeriesDefaults,
    /// `json-auto-create-deep-paths`.
    pub(super) creates_json_paths: bool,
}

/// Executes the files of an append-only file in order. Writes the number of executed bytes to `progress`.
pub(super) fn run(
    files: &[PathBuf],
    circumstances: &Options,
    progress: &AtomicU64,
) -> anyhow::Result<Replay> {
    let dir = &circumstances.dir;
    forget(dir)?;
    let place = dir.join(DIRECTORY);
    storage::dirs::make(&place)?;
    let mut replay = Replay::open(&place, circumstances)?;
    let mut before = 0;
    for (at, file) in files.iter().enumerate() {
        let is_last = at + 1 == files.len();
        let on_progress = |position: u64| progress.store(before + position, Ordering::Relaxed);
        replay
            .file(file, is_last, &on_progress)
            .with_context(|| file.display().to_string())?;
        before += file.metadata()?.len();
    }
    if circumstances.maxmemory_bytes > 0 {
        replay.leave_memory()?;
    }
    Ok(replay)
}

/// Removes what a replay has left.
pub(super) fn forget(dir: &Path) -> anyhow::Result<()> {
    Ok(remove_if_there(&dir.join(DIRECTORY))?)
}

/// The result of the commands so far.
pub(super) struct Replay {
    scratch: Scratch,
    skip_unreadable: bool,
    /// Of the present file: how many scripts have failed, and the position and error of the first.
    failed_scripts: Option<(u64, u64, String)>,
}

impl Replay {
    fn open(place: &Path, circumstances: &Options) -> anyhow::Result<Self> {
        let engine = Offline::engine(place, circumstances.maxmemory_bytes)?;
        let mut scratch =
            Scratch::open(engine, circumstances.maxmemory_bytes, circumstances.now_ms)?;
        scratch.series = circumstances.series.for_entry();
        scratch.creates_json_paths = circumstances.creates_json_paths;
        Ok(Self {
            scratch,
            skip_unreadable: circumstances.skip_unreadable,
            failed_scripts: None,
        })
    }

    /// Executes one file: keys, if it begins with them, and then commands, which another thread reads.
    fn file(
        &mut self,
        path: &Path,
        is_last: bool,
        on_progress: &dyn Fn(u64),
    ) -> anyhow::Result<()> {
        let mut opened = File::open(path)?;
        let position = self.keys(path, on_progress)?;
        opened.seek(SeekFrom::Start(position))?;
        let (batches, arriving) = std::sync::mpsc::sync_channel(BATCHES_AHEAD);
        let commands = Commands::new(opened, position, self.scratch.json_module);
        let gatherer = Gatherer::new(commands, batches);
        let thread = std::thread::Builder::new().name("import".to_owned());
        let thread = thread.spawn(move || gatherer.run(is_last))?;
        for batch in arriving {
            on_progress(batch.positions[0]);
            self.execute(batch)?;
        }
        let ended = thread.join();
        let end = ended.map_err(|_| anyhow::anyhow!("the import's thread panicked"))??;
        if let Some((count, at, error)) = self.failed_scripts.take() {
            tracing::warn!(
                "{}: {count} scripts have failed, the first at byte {at}: {error}. If they did not fail on the server that wrote \
                 the file, their writes are missing. {AS_KEYS}",
                path.display()
            );
        }
        let size = path.metadata()?.len();
        if end < size {
            tracing::warn!(
                "{}: skipping the last {} bytes: they are an incomplete command or transaction",
                path.display(),
                size - end
            );
        }
        Ok(())
    }

    /// Loads the keys with which a file may begin. Returns the position of the first command.
    fn keys(&mut self, path: &Path, on_progress: &dyn Fn(u64)) -> anyhow::Result<u64> {
        let mut begin = [0; 1];
        let is_empty = File::open(path)?.read(&mut begin)? == 0;
        if is_empty || matches!(begin[0], b'*' | b'#') {
            return Ok(0);
        }
        let opened = BufReader::with_capacity(BUFFER_BYTES, File::open(path)?);
        let mut reader = FileReader::of_log(opened)?;
        let head = FileHead::read(File::open(path)?).ok();
        self.scratch.json_module = head.and_then(|head| head.json_module());
        let (batches, mut arriving) = mpsc::channel(BATCHES_AHEAD);
        // Entry 1 only raises the level, so there are no keys yet.
        let others = match self.scratch.data.index() {
            LogIndex(1) => ExistingKeys::None,
            _ => ExistingKeys::Replaced,
        };
        // At time 0, no key has expired.
        let feed = ImportReader::new(batches, 0, others, Unreadable::new(self.skip_unreadable));
        let thread = std::thread::Builder::new().name("import".to_owned());
        let thread = thread.spawn(move || {
            let ended = feed.run(&mut reader);
            ended.map(|_| reader.position())
        })?;
        while let Some(batch) = arriving.blocking_recv() {
            on_progress(batch.position);
            let commands = batch.commands.freeze();
            let replies = self.scratch.execute(batch.db, commands.clone())?;
            super::send::check(&replies, batch.db, &commands)?;
        }
        let ended = thread.join();
        ended.map_err(|_| anyhow::anyhow!("the import's thread panicked"))?
    }

    /// Executes commands, and checks the replies. A command that fails in part counts as failed.
    fn execute(&mut self, batch: CommandGroup) -> anyhow::Result<()> {
        let commands = batch.commands.freeze();
        let replies = self.scratch.execute(batch.db, commands.clone())?;
        let mut replies = replies::iter(&replies);
        for (args, at) in framing::iter(&commands).zip(batch.positions) {
            let (args, reply) = (args?, replies.next().context("a reply is missing")?);
            let call = Call::find(&args);
            let of_item = || Some(call?.failed_item(reply)?.1);
            let Some(error) = reply.strip_prefix(b"-").or_else(of_item) else {
                continue;
            };
            let text = String::from_utf8_lossy(error.trim_ascii_end());
            // Redis logs a whole script, even if it failed after its first write.
            if !call.is_some_and(|call| call.runs_script()) {
                bail!(
                    "the command at byte {at}, {}, fails: {text}. {AS_KEYS}",
                    args[0].escape_ascii()
                );
            }
            let first = || (0, at, text.escape_debug().to_string());
            self.failed_scripts.get_or_insert_with(first).0 += 1;
        }
        Ok(())
    }

    /// Drops the data set from memory, to make room for the imported keys. It is then read from disk.
    fn leave_memory(&mut self) -> anyhow::Result<()> {
        self.scratch.data.checkpoint()?;
        let mut dataset = self.scratch.data.machine.dataset().write();
        let durable = dataset.durable()?;
        *dataset = durable;
        drop(dataset);
        allocator::ask_all();
        Ok(())
    }

    /// Hands all keys over, as if they stood in a file of `size` bytes.
    pub(super) fn feed(&self, mut feed: ImportReader, size: u64) -> anyhow::Result<ImportTotals> {
        let dataset = self.scratch.data.read();
        for (_, library) in dataset.programs().libraries() {
            feed.function(&library.source);
        }
        // The feed counts the expired keys, and leaves them out.
        let views = (0..DB_COUNT).map(|db| (db, dataset.view(DbIndex(db), 0)));
        let views: Vec<_> = views.collect();
        let all: u64 = views.iter().map(|(_, view)| view.len()).sum();
        let mut done = 0;
        for (db, view) in views.iter().filter(|(_, view)| !view.is_empty()) {
            let mut taken = Ok(Some(()));
            view.for_each_value(u64::MAX, |key, object| {
                done += 1;
                feed.reach(size * done / all);
                taken = match object {
                    Some(object) => {
                        let mut found = FileKey::of(*db, key, object);
                        found.is_blessed = view.is_blessed(key);
                        feed.key(&found)
                    }
                    None => Ok(Some(())),
                };
                match taken {
                    Ok(Some(())) => ControlFlow::Continue(()),
                    _ => ControlFlow::Break(()),
                }
            })?;
            if taken?.is_none() {
                // The other end has given up, and knows why.
                break;
            }
        }
        feed.end()
    }
}
