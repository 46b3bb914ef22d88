//! Runs a search that takes long, or whose index has to catch up, on a thread of its own.
//!
//! The search first brings its index up to date, in slices. At the moment when nothing is left, it keeps the index's lock and releases the
//! Region's. So writers go on, and the keys that they change become dirty. The search takes the Region's lock again only to read some keys.
//! If one of these is dirty, it begins anew, and this time keeps the Region's lock. Either way its result is that of one moment.
//!
//! Other searches run [beside a long one](commands::search::access). If long ones overlapped for ever, the index would never catch up. So
//! one that finds the index held and far behind is a *guest*: it takes no hold, and begins anew if it outlasts the holders.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use commands::error::{CommandError, CommandResult};
use commands::search::access::{Hold, LONG_SEARCH, Reading};
use commands::search::contents::{self, Lag};
use commands::search::{Command, Keys, Lexicon, find, timed_out};
use keyspace::dataset::{Dataset, Resource, SearchIndex};
use parking_lot::RwLockReadGuard;
use resp::Writer;
use search::{Document, Error, Source, SynonymGroup, Words};
use state_machine::{Call, framing};
use storage::proto::command::Request;

use super::batch::first_command;
use super::indexing::{LOCK_TIMEOUT, SLICE, is_in};
use super::{CommandReader, OnDisk, Region};
use crate::store::unreadable;

/// Searches of a Region that run at once; further ones wait. Each takes a core, and memory for its rows.
pub(super) const AT_ONCE: usize = 8;

/// With at most this many changed keys, a search indexes them under one hold of the lock. Otherwise steady writers would starve it.
const LAST_CHANGES: usize = 2048;
/// Those keys may be huge. So that hold ends after this time, plus an eighth of the time for which the search has waited.
const LAST_CHANGES_TIME: Duration = Duration::from_millis(50);

/// An index with more dirty keys than this is far behind.
const FEW_CHANGES: usize = 1024;
/// After a long search, the background task gets this time for a backfill or a graph. The client's next search would come first.
const BACKGROUND_TURN: Duration = Duration::from_millis(20);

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
    let out = &mut Writer::new(&mut replies, state_machine::protocol(request.protocol));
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
    let mut keeps_lock = false;
    loop {
        let ran = Search::of(region, request, &reader, &args, began)
            .and_then(|it| it.run(keeps_lock, out));
        match ran {
            Ok(()) => break,
            Err(stop @ (Stop::Changed | Stop::Again)) => {
                keeps_lock |= matches!(stop, Stop::Changed);
                out.truncate(start);
            }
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
    /// A key that it needs has changed.
    Changed,
    /// The index is another one now, or must catch up first.
    Again,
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
    contents: Reading<'c>,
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
            return Err(self.check_time().map_or_else(Stop::Error, |()| Stop::Again));
        }
        let now_ms = self.region.store.time.now_ms().max(dataset.now_ms());
        Ok(Some((dataset, now_ms)))
    }

    fn catch_up(&self) -> Result<Current<'_>, Stop> {
        let (lock, db) = (&contents::of(&self.index).contents, self.reader.db);
        let (contents, needs) = (lock.read(), self.command.needs());
        if let Some((dataset, now_ms)) = self.lock_region()?
            && contents.lag(&self.index, &dataset.view(db, now_ms), needs) == Lag::None
        {
            return Ok(Current {
                contents,
                dataset,
                now_ms,
            });
        }
        drop(contents);
        loop {
            let mut access = lock.access();
            let Some((dataset, now_ms)) = self.lock_region()? else {
                access.release();
                continue;
            };
            let view = dataset.view(db, now_ms);
            let mut lag = access.advance(&self.index, &view, needs, SLICE.as_micros() as usize)?;
            let end = Instant::now() + LAST_CHANGES_TIME + self.began.elapsed() / 8;
            while matches!(lag, Lag::Changes(..=LAST_CHANGES)) && Instant::now() < end {
                lag = access.advance(&self.index, &view, needs, SLICE.as_micros() as usize)?;
            }
            let may_answer = lag == Lag::None
                || (self.command.accepts(lag)
                    && (lag == Lag::NoRoom || self.began.elapsed() > INFO_BACKFILL_TIME));
            let is_hopeless = lag == Lag::NoRoom
                && (access.contents().key_beyond_limits().is_some()
                    || !dataset.limit(Resource::Indexes).has_victims());
            if !may_answer && (is_hopeless || self.check_time().is_err()) {
                return Err(Command::not_ready(
                    "TRYAGAIN",
                    lag,
                    access.contents(),
                    &self.index,
                    &view,
                )
                .into());
            }
            drop(view);
            if may_answer {
                return Ok(Current {
                    contents: access.into_reading(),
                    dataset,
                    now_ms,
                });
            }
            RwLockReadGuard::unlock_fair(dataset);
            let must_wait = !access.can_reduce(lag);
            access.release();
            if must_wait {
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
        let (index, view) = (&self.index, dataset.view(self.reader.db, now_ms));
        let (description, lexicon) = (
            self.command.describe(index, &contents, &view),
            Lexicon::of(&view, index),
        );
        let has_work = contents.index.needs_upkeep() || contents.unscanned_slots(index, &view) > 0;
        let is_behind = has_work || index.dirty_keys().is_none_or(|it| it > FEW_CHANGES);
        drop(view);
        let source = &mut Unlocked {
            search: self,
            lexicon,
            change: index.last_change(),
            max_bytes: dataset.limits().command_max_bytes,
            dataset: keeps_lock.then_some(dataset),
            keeps_lock,
            now_ms,
            stop: None,
            long_from: Some(Instant::now() + LONG_SEARCH),
            is_guest: is_behind && !keeps_lock && contents::of(index).contents.is_held(),
            hold: None,
        };
        let part = self.command.run(&contents, description, source);
        (source.dataset, source.hold) = (None, None);
        drop(contents);
        if source
            .long_from
            .take()
            .is_some_and(|it| has_work && it <= Instant::now())
        {
            std::thread::sleep(BACKGROUND_TURN);
        }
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
    /// The number of the last change that the search sees.
    change: u64,
    /// When the search becomes a long one. `None` once it has released the index's lock.
    long_from: Option<Instant>,
    is_guest: bool,
    hold: Option<Hold<'u>>,
    now_ms: u64,
    max_bytes: usize,
    /// Why the search was interrupted.
    stop: Option<Stop>,
}

impl Unlocked<'_> {
    /// Ends a search that must not keep the index's lock any longer.
    fn check_turn(&mut self) -> Result<(), Stop> {
        self.search.check_time()?;
        if self.hold.is_none() && self.long_from.is_some_and(|it| it <= Instant::now()) {
            let lock = &contents::of(&self.search.index).contents;
            match self.is_guest {
                true if lock.is_held() => {}
                true => return Err(Stop::Again),
                false => self.hold = Some(lock.hold()),
            }
        }
        Ok(())
    }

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
        while self.dataset.is_none() {
            self.dataset = region.try_memory(LOCK_TIMEOUT);
            if self.dataset.is_none() {
                // An entry may be waiting for the index.
                self.long_from = self.long_from.map(|_| Instant::now());
                self.check_turn()?;
            }
        }
        let has_index = |dataset: &Dataset| {
            dataset
                .indexes(reader.db)
                .named(&index.name)
                .is_some_and(|it| it.shares_contents(index))
        };
        let dataset = self
            .dataset
            .as_ref()
            .filter(|it| has_index(it))
            .ok_or(Stop::Again)?;
        if !self.keeps_lock && index.is_dirty_after(key, self.change) {
            return Err(Stop::Changed);
        }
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
        self.check_turn().or_else(|stop| self.interrupt(stop))
    }

    fn max_bytes(&self) -> usize {
        self.max_bytes
    }
}
