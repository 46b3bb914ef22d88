//! Runs a search that takes long, or whose index has to catch up, on a thread of its own.
//!
//! The search first brings its index up to date, in slices. At the moment when nothing is left, it keeps the index's lock and releases the
//! Region's. So writers go on, and the keys that they change become dirty. The search takes the Region's lock again only to read some keys.
//! If one of these is dirty, it begins anew, and this time keeps the Region's lock. Either way its result is that of one moment.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use commands::error::{CommandError, CommandResult};
use commands::search::contents::{self, Contents, Lag};
use commands::search::{Command, Keys, Lexicon, find, timed_out};
use machine::{Call, framing};
use parking_lot::{RwLockReadGuard, RwLockWriteGuard};
use resp::Writer;
use search::{Document, Error, Source, SynonymGroup, Words};
use storage::dataset::{Dataset, Resource, SearchIndex};
use storage::proto::command::Request;

use super::batch::first_command;
use super::indexing::{LOCK_TIMEOUT, SLICE, is_in};
use super::{CommandReader, OnDisk, Region};
use crate::store::unreadable;

/// Searches of a Region that run at once; further ones wait. Each takes a core, and memory for its rows.
pub(super) const AT_ONCE: usize = 8;

/// With at most this many changed keys, a search indexes them under one hold of the lock. Otherwise steady writers would starve it.
const LAST_CHANGES: usize = 2048;

/// FT.INFO goes on with a backfill for this long, so that it shows a small index as complete.
const INFO_BACKFILL_TIME: Duration = Duration::from_millis(50);

/// Whether a request has a command that reads an index.
pub(super) fn has_search(request: &Request) -> bool {
    Call::any(request, |call| call.is_search())
}

/// Answers a request that [has a search](has_search), which has arrived at `began`. `None` if it has to run under the lock.
pub(super) fn run(region: &Region, request: &Request, began: Instant) -> Option<Bytes> {
    let (args, mut replies) = (first_command(&request.commands), BytesMut::new());
    let reader = CommandReader::of(region, request, OnDisk::REFUSED);
    let out = &mut Writer::new(&mut replies, machine::protocol(request.protocol));
    let is_alone =
        request.transaction.is_none() && framing::iter(&request.commands).nth(1).is_none();
    if !is_alone || Command::verb_of(args[0]).is_none() {
        // A transaction runs under the lock, and would fail at a long backfill.
        for args in framing::iter(&request.commands)
            .flatten()
            .filter(|it| Command::verb_of(it[0]).is_some())
        {
            let _ = Search::of(region, request, &reader, &args, began)
                .and_then(|it| it.catch_up().map(drop));
        }
        return None;
    }
    let start = out.mark();
    for keeps_lock in [false, true].into_iter().chain(std::iter::repeat(true)) {
        let ran = Search::of(region, request, &reader, &args, began)
            .and_then(|it| it.run(keeps_lock, out));
        match ran {
            Ok(()) => break,
            Err(Stop::Changed) => out.truncate(start),
            Err(Stop::Elsewhere) => return None,
            Err(Stop::Error(CommandError::Storage(error))) => unreadable(error),
            Err(Stop::Error(CommandError::Reply(text))) => {
                out.truncate(start);
                out.error_bytes(&text);
                break;
            }
        }
    }
    Some(replies.freeze())
}

/// Why an attempt has no reply.
enum Stop {
    /// A key that it needs has changed, or the index is another one now.
    Changed,
    /// The Region does not serve the request's slots.
    Elsewhere,
    Error(CommandError),
}

impl<E: Into<CommandError>> From<E> for Stop {
    fn from(error: E) -> Self {
        Self::Error(error.into())
    }
}

/// One attempt.
struct Search<'s> {
    region: &'s Region,
    request: &'s Request,
    reader: &'s CommandReader<'s>,
    command: Command<'s>,
    index: Arc<SearchIndex>,
    began: Instant,
}

/// An index that has caught up, under both locks.
struct Current<'c> {
    contents: RwLockReadGuard<'c, Contents>,
    dataset: RwLockReadGuard<'c, Dataset>,
    now_ms: u64,
}

impl<'s> Search<'s> {
    fn of(
        region: &'s Region,
        request: &'s Request,
        reader: &'s CommandReader<'s>,
        args: &'s [&'s [u8]],
        began: Instant,
    ) -> Result<Self, Stop> {
        let dataset = region.memory();
        reader
            .effects
            .caller
            .check_index(&dataset, reader.db, args)?;
        let index = Arc::clone(find(&dataset, reader.db, args[1])?);
        drop(dataset);
        Ok(Self {
            region,
            request,
            reader,
            command: Command::parse(args)?,
            index,
            began,
        })
    }

    fn check_time(&self) -> CommandResult {
        let timeout_ms = self.command.request.timeout_ms;
        match self.began.elapsed() > Duration::from_millis(timeout_ms) {
            true => Err(timed_out(timeout_ms)),
            false => Ok(()),
        }
    }

    /// The Region's lock and the time, for the holder of the index's lock. `None` if the lock is busy.
    fn lock_region(&self) -> Result<Option<(RwLockReadGuard<'s, Dataset>, u64)>, Stop> {
        let Some(dataset) = self.region.try_memory(LOCK_TIMEOUT) else {
            return Ok(self.check_time().map(|()| None)?);
        };
        if !dataset.shard().accepts(self.request) {
            return Err(Stop::Elsewhere);
        }
        if !is_in(&dataset, self.reader.db, &self.index) {
            return Err(self
                .check_time()
                .map_or_else(Stop::Error, |()| Stop::Changed));
        }
        let now_ms = self.region.store.time.now_ms().max(dataset.now_ms());
        Ok(Some((dataset, now_ms)))
    }

    fn catch_up(&self) -> Result<Current<'_>, Stop> {
        let (lock, db) = (&contents::of(&self.index).contents, self.reader.db);
        let contents = lock.read();
        if let Some((dataset, now_ms)) = self.lock_region()?
            && contents.lag(&self.index, &dataset.view(db, now_ms)) == Lag::None
        {
            return Ok(Current {
                contents,
                dataset,
                now_ms,
            });
        }
        drop(contents);
        loop {
            let mut contents = lock.write();
            let Some((dataset, now_ms)) = self.lock_region()? else {
                continue;
            };
            let view = dataset.view(db, now_ms);
            let mut lag = contents.advance(&self.index, &view, SLICE.as_micros() as usize)?;
            for _ in 0..LAST_CHANGES {
                let Lag::Changes(..=LAST_CHANGES) = lag else {
                    break;
                };
                lag = contents.advance(&self.index, &view, SLICE.as_micros() as usize)?;
            }
            let may_answer = lag == Lag::None
                || (self.command.accepts(lag)
                    && (lag == Lag::NoRoom || self.began.elapsed() > INFO_BACKFILL_TIME));
            let is_hopeless = lag == Lag::NoRoom && !dataset.limit(Resource::Indexes).has_victims();
            if !may_answer && (is_hopeless || self.check_time().is_err()) {
                return Err(Command::not_ready(
                    "TRYAGAIN",
                    lag,
                    contents.unscanned_slots(&view),
                    &view,
                )
                .into());
            }
            drop(view);
            if may_answer {
                return Ok(Current {
                    contents: RwLockWriteGuard::downgrade(contents),
                    dataset,
                    now_ms,
                });
            }
            RwLockReadGuard::unlock_fair(dataset);
            RwLockWriteGuard::unlock_fair(contents);
            if lag == Lag::NoRoom {
                std::thread::sleep(SLICE);
            }
        }
    }

    fn run(&self, keeps_lock: bool, out: &mut Writer<'_>) -> Result<(), Stop> {
        let Current {
            contents,
            dataset,
            now_ms,
        } = self.catch_up()?;
        let (unscanned_slots, max_bytes) = (
            contents.unscanned_slots(&dataset.view(self.reader.db, now_ms)),
            dataset.limits().command_max_bytes,
        );
        let lexicon = Lexicon::of(&dataset.view(self.reader.db, now_ms), &self.index);
        let dataset = keeps_lock.then_some(dataset);
        let source = &mut Unlocked {
            search: self,
            lexicon,
            dataset,
            keeps_lock,
            now_ms,
            max_bytes,
            stop: None,
        };
        let part = self
            .command
            .run(&self.index, &contents, unscanned_slots, source);
        source.dataset = None;
        drop(contents);
        let answered = part.and_then(|part| self.command.answer(part, source, out));
        source.stop.take().map_or(answered.map_err(Stop::from), Err)
    }
}

/// The keys as they were when the index had caught up.
struct Unlocked<'u> {
    search: &'u Search<'u>,
    lexicon: Lexicon,
    /// The Region's lock, while it is held.
    dataset: Option<RwLockReadGuard<'u, Dataset>>,
    keeps_lock: bool,
    now_ms: u64,
    max_bytes: usize,
    /// Why the search was interrupted.
    stop: Option<Stop>,
}

impl Unlocked<'_> {
    fn try_read(
        &mut self,
        key: &[u8],
        is_use: bool,
        visit: &mut dyn FnMut(&dyn Document) -> search::Result,
    ) -> Result<search::Result, Stop> {
        let Search {
            region,
            request,
            reader,
            index,
            ..
        } = self.search;
        if self.dataset.is_none() {
            self.dataset = region
                .try_memory(LOCK_TIMEOUT)
                .filter(|it| is_in(it, reader.db, index));
        }
        let dataset = self
            .dataset
            .as_ref()
            .filter(|_| self.keeps_lock || !index.is_dirty(key))
            .ok_or(Stop::Changed)?;
        let view = dataset.view(reader.db, self.now_ms);
        let view = if request.no_touch {
            view.without_touching()
        } else {
            view
        };
        Ok(Keys {
            view: &view,
            key_type: contents::of(index).schema.key_type,
        }
        .read(key, is_use, visit)?)
    }

    fn interrupt(&mut self, stop: Stop) -> search::Result {
        self.stop = Some(stop);
        Err(Error::Interrupted)
    }
}

impl Source for Unlocked<'_> {
    fn read(
        &mut self,
        key: &[u8],
        is_use: bool,
        visit: &mut dyn FnMut(&dyn Document) -> search::Result,
    ) -> search::Result {
        self.try_read(key, is_use, visit)
            .unwrap_or_else(|stop| self.interrupt(stop))
    }

    fn synonyms(&self, word: &[u8]) -> Vec<SynonymGroup> {
        self.lexicon.synonyms(word)
    }

    fn dictionary(&self, name: &[u8]) -> Option<Words> {
        self.lexicon.dictionary(name)
    }

    fn spend(&mut self, _: u64) -> search::Result {
        if !self.keeps_lock {
            self.dataset = None;
        }
        self.search
            .check_time()
            .or_else(|error| self.interrupt(error.into()))
    }

    fn max_bytes(&self) -> usize {
        self.max_bytes
    }
}
