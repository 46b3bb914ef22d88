//! Runs the commands that read an index.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use keyspace::dataset::{SearchIndex, View};
use prost::Message;
use resp::Writer;
use search::{
    Document, Error, Grammar, KeyType, Part, Request, Source, Stage, Summary, SynonymGroup, Verb,
    Words,
};
use storage::level::SEARCH_PAGES;
use storage::proto::shard::IndexDefinition;

use super::access::{Access, Reading};
use super::contents::{self, Contents, Lag};
use super::document::KeyDocument;
use super::{Lexicon, find, grammar, info, initial_scan, reply};
use crate::args::Args;
use crate::budget::too_large_to_load;
use crate::context::ReadContext;
use crate::error::{CommandError, CommandResult};

/// A search that takes longer than this is deferred, and so is one whose index takes longer to catch up.
const QUICK_MICROS: usize = 1000;
/// A search that cannot be deferred goes on with a backfill for this long. Then it is an error.
const BACKFILL_MICROS: usize = 200_000;

/// The most bytes of a key that an error quotes.
const SHOWN_KEY_BYTES: usize = 1024;

/// A parsed command that reads an index.
pub struct Command<'a> {
    /// Which command it is.
    pub verb: Verb,
    /// Its arguments after the index's name.
    pub request: Request<'a>,
    /// When its work began. FT.HYBRID tells its duration.
    pub began: Instant,
}

/// See [`Command::describe`].
#[derive(Default)]
pub struct Description {
    definition: Bytes,
    lacks_room: bool,
    unscanned_slots: usize,
}

/// The error of a search that has used up its time.
pub fn timed_out(timeout_ms: u64) -> CommandError {
    CommandError::reply(format!(
        "SEARCH_TIMEOUT Timeout limit was reached after {timeout_ms} ms. Narrow the query, or raise its TIMEOUT"
    ))
}

impl<'a> Command<'a> {
    /// The verb of the command with this name, if it reads an index.
    pub fn verb_of(name: &[u8]) -> Option<Verb> {
        Verb::named(name)
    }

    /// Parses the arguments of a command that has a verb, the name first.
    pub fn parse(args: &'a [&'a [u8]]) -> CommandResult<Self> {
        Self::check(args, Grammar::LATEST)
    }

    fn check(args: &'a [&'a [u8]], grammar: Grammar) -> CommandResult<Self> {
        let verb = Self::verb_of(args[0]).ok_or(CommandError::SYNTAX)?;
        Ok(Self {
            verb,
            began: Instant::now(),
            request: Request::check(verb, &args[2..], &search::Settings::in_force(), grammar)?,
        })
    }

    /// The request, if it may need only some fields of the index.
    pub fn needs(&self) -> Option<&Request<'a>> {
        (!matches!(self.verb, Verb::Info | Verb::Keys)).then_some(&self.request)
    }

    /// Whether it can be answered although the index has this lag. FT.INFO tells the progress of a backfill.
    pub fn accepts(&self, lag: Lag) -> bool {
        lag == Lag::None || (self.verb == Verb::Info && matches!(lag, Lag::Backfill | Lag::NoRoom))
    }

    /// The error for an index that has not caught up in time. `code` tells the client whether to try again.
    pub fn not_ready(
        code: &str,
        lag: Lag,
        contents: &Contents,
        stored: &SearchIndex,
        view: &View<'_>,
    ) -> CommandError {
        if let Some((key, reason)) = contents.key_beyond_limits().filter(|_| lag == Lag::NoRoom) {
            return CommandError::quoting([
                b"SEARCH_LIMIT_OVER The index is not complete until the key '",
                &key[..key.len().min(SHOWN_KEY_BYTES)],
                b"' is changed, deleted or can be indexed: ",
                reason.as_bytes(),
            ]);
        }
        let unscanned_slots = contents.unscanned_slots(stored, view);
        let slots = view.dataset().shard().slots().len().max(1);
        CommandError::reply(match lag {
            Lag::NoRoom => "OOM The index is not complete, because search indexes take too much of 'maxmemory'. Raise it, delete keys, or drop an index".to_owned(),
            Lag::Blocked | Lag::Busy => format!("{code} The index cannot catch up until a long search ends"),
            _ => format!("{code} The index is being built: {} % are done. FT.INFO tells the progress", 100 * (slots - unscanned_slots) / slots),
        })
    }

    /// What a Region's part tells besides the results of its index. This needs the Region's lock.
    pub fn describe(
        &self,
        stored: &SearchIndex,
        contents: &Contents,
        view: &View<'_>,
    ) -> Description {
        if self.verb != Verb::Info {
            // Parts follow other rules below that level, and must not be merged with later ones.
            let digest = &contents::of(stored).digest;
            let is_old = view.dataset().level() < SEARCH_PAGES;
            return Description {
                definition: digest.slice(usize::from(!is_old)..),
                ..Description::default()
            };
        }
        let aliases = view.dataset().indexes(view.db()).aliases().iter();
        let definition = IndexDefinition {
            name: stored.name.clone(),
            arguments: stored.arguments.clone(),
            // Older nodes send none, and the parts of all Regions must agree.
            aliases: aliases
                .filter(|(_, of)| **of == stored.name && view.dataset().level() >= SEARCH_PAGES)
                .map(|(alias, _)| alias.clone())
                .collect(),
            ..IndexDefinition::default()
        };
        Description {
            definition: definition.encode_to_vec().into(),
            lacks_room: contents.lag_of_scan(stored, view, None) == Lag::NoRoom,
            unscanned_slots: contents.unscanned_slots(stored, view),
        }
    }

    /// The part of one Region, whose index has caught up.
    pub fn run(
        &self,
        contents: &Reading<'_>,
        description: Description,
        source: &mut dyn Source,
    ) -> search::Result<Part> {
        let mut part = contents.run(&self.request, source)?;
        part.summary.unscanned_slots = description.unscanned_slots as u64;
        part.summary.lacks_room = description.lacks_room;
        part.definition = description.definition;
        Ok(part)
    }

    /// Writes the reply of the only Region that is asked, or its part for the node that asks several.
    pub fn answer(
        &self,
        part: Part,
        source: &mut dyn Source,
        out: &mut Writer<'_>,
    ) -> search::Result {
        match self.request.stage {
            Stage::Whole => self.merge(vec![part], source, out),
            Stage::Count | Stage::Part(_) => {
                out.bulk(&part.encode());
                Ok(())
            }
        }
    }

    /// Writes the reply, given the parts of all Regions.
    pub fn merge(
        &self,
        parts: Vec<Part>,
        source: &mut dyn Source,
        out: &mut Writer<'_>,
    ) -> search::Result {
        if self.verb != Verb::Info {
            return reply::finish(self, parts, source, out);
        }
        let (mut definition, mut summary) = (Bytes::new(), Summary::default());
        for part in parts {
            definition = part.definition;
            summary.add(part.summary);
        }
        info::write(
            &IndexDefinition::decode(definition).unwrap_or_default(),
            &summary,
            out,
        )
    }
}

/// The keys of a view, as the documents of an index.
pub struct Keys<'v, 'a> {
    /// The view. Its lookups count as uses, if it says so.
    pub view: &'v View<'a>,
    /// The type of the index's keys.
    pub key_type: KeyType,
}

impl Keys<'_, '_> {
    /// [`Source::read`]. The outer error is that of the key, and the inner one that of `visit`.
    pub fn read(
        &self,
        key: &[u8],
        is_use: bool,
        visit: &mut dyn FnMut(&dyn Document) -> search::Result,
    ) -> CommandResult<search::Result> {
        // The given view may refuse to read the disk.
        let mut own = self.view.dataset().view(self.view.db(), self.view.now_ms());
        own.limit_loads();
        let own = own.inspecting();
        let object = own.lookup(key)?;
        own.forget_lookups();
        if is_use {
            self.view.note_use(key)?;
        }
        match object
            .as_ref()
            .and_then(|it| KeyDocument::of(&own, it, self.key_type))
        {
            Some(document) => Ok(visit(&document)),
            None if own.has_refused_load() => Err(too_large_to_load()),
            // Its expiry has passed since the index has caught up at a later time.
            None => Ok(Ok(())),
        }
    }
}

/// The source of a search under the Region's lock. It has no clock, so it believes the estimates of work.
struct UnderLock<'v, 'a> {
    keys: Keys<'v, 'a>,
    lexicon: Lexicon,
    may_defer: bool,
    left_ns: u64,
    /// Why a key could not be read.
    error: Option<CommandError>,
}

impl Source for UnderLock<'_, '_> {
    fn read(
        &mut self,
        key: &[u8],
        is_use: bool,
        visit: &mut dyn FnMut(&dyn Document) -> search::Result,
    ) -> search::Result {
        if self.may_defer && self.keys.view.is_cold(key) {
            return Err(Error::Interrupted);
        }
        self.keys.read(key, is_use, visit).unwrap_or_else(|error| {
            self.error = Some(error);
            Err(Error::Interrupted)
        })
    }

    fn expect(&mut self, keys: &[&[u8]], path: &[u8]) {
        let args = &[path][..];
        self.keys
            .view
            .warm_commands(keys.iter().map(|key| (*key, args)));
    }

    fn synonyms(&self, word: &[u8]) -> Vec<SynonymGroup> {
        self.lexicon.synonyms(word)
    }

    fn dictionary(&self, name: &[u8]) -> Option<Words> {
        self.lexicon.dictionary(name)
    }

    fn has_old_order(&self) -> bool {
        self.keys.view.dataset().level() < SEARCH_PAGES
    }

    fn spend(&mut self, ns: u64) -> search::Result {
        self.left_ns = self.left_ns.checked_sub(ns).ok_or(Error::Interrupted)?;
        Ok(())
    }

    fn max_bytes(&self) -> usize {
        self.keys.view.command_max_bytes()
    }
}

/// Brings an index up to date, if that is quick and needs no waiting.
pub fn catch_up_quickly<'c>(
    stored: &'c SearchIndex,
    view: &View<'_>,
    needs: Option<&Request<'_>>,
) -> CommandResult<Option<Reading<'c>>> {
    let lock = &contents::of(stored).contents;
    // A backfill may read the disk, and a move has to look at all keys.
    let is_quick = |it: &Access<'_>| {
        view.is_complete()
            && matches!(
                it.contents().lag(stored, view, needs),
                Lag::None | Lag::Changes(_)
            )
    };
    let Some(mut access) = lock.try_access().filter(is_quick) else {
        return Ok(None);
    };
    let lag = access.advance(stored, view, needs, QUICK_MICROS)?;
    Ok((lag == Lag::None).then(|| access.into_reading()))
}

/// Brings an index up to date under the Region's lock. `None` if the search is better deferred.
fn catch_up<'c>(
    ctx: &ReadContext<'_>,
    stored: &'c SearchIndex,
    command: &Command<'_>,
) -> CommandResult<Option<Reading<'c>>> {
    let (lock, view, needs) = (&contents::of(stored).contents, &ctx.view, command.needs());
    if let Some(contents) = lock
        .try_read()
        .filter(|it| it.lag(stored, view, needs) == Lag::None)
    {
        return Ok(Some(contents));
    }
    if ctx.may_defer {
        return catch_up_quickly(stored, view, needs);
    }
    let (mut access, mut backfilled) = (lock.access_under_lock(), 0);
    loop {
        match access.advance(stored, view, needs, QUICK_MICROS)? {
            Lag::Changes(_) => {}
            Lag::Busy => std::thread::sleep(Duration::from_micros(QUICK_MICROS as u64)),
            lag if access.can_reduce(lag) && backfilled < BACKFILL_MICROS => {
                backfilled += QUICK_MICROS
            }
            lag if command.accepts(lag) => return Ok(Some(access.into_reading())),
            // No client may send the transaction again by itself.
            lag => {
                return Err(Command::not_ready(
                    "ERR",
                    lag,
                    access.contents(),
                    stored,
                    view,
                ));
            }
        }
    }
}

/// All commands that have a [`Verb`].
pub(super) fn read(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let view = &ctx.view;
    // Only a node's own request for the keys has that many arguments.
    if Command::verb_of(args.all()[0]) == Some(Verb::Keys)
        && args.all()[2] != Stage::Count.arguments()[0]
    {
        return Err(CommandError::arity(
            &String::from_utf8_lossy(args.all()[0]).to_lowercase(),
        ));
    }
    let stored: &Arc<SearchIndex> = find(view.dataset(), view.db(), args.bytes()?)?;
    let command = Command::check(args.all(), grammar(view.dataset().level()))?;
    let derived = contents::of(stored);
    if command.request.stage == Stage::Whole {
        reply::check_format(&command, out)?;
    }
    if command.verb == Verb::Keys {
        initial_scan::check_deletion(stored)?;
    }
    if command.request.cursor().is_some() && command.request.stage == Stage::Whole {
        return super::cursor(ctx, args, out);
    }
    // The client's node adds the counts of its cursors.
    if command.verb == Verb::Info && command.request.stage == Stage::Whole && ctx.defer() {
        return Ok(());
    }
    let Some(contents) = catch_up(ctx, stored, &command)? else {
        ctx.defer();
        return Ok(());
    };
    let (timeout_ms, keys) = (
        command.request.timeout_ms,
        Keys {
            view,
            key_type: derived.schema.key_type,
        },
    );
    let left_ns = if ctx.may_defer {
        1000 * QUICK_MICROS as u64
    } else {
        timeout_ms.saturating_mul(1_000_000)
    };
    let source = &mut UnderLock {
        keys,
        lexicon: Lexicon::of(view, stored),
        may_defer: ctx.may_defer,
        left_ns,
        error: None,
    };
    let part = command.run(&contents, command.describe(stored, &contents, view), source);
    match (
        part.and_then(|part| command.answer(part, source, out)),
        source.error.take(),
    ) {
        (_, Some(error)) => Err(error),
        (Err(Error::Interrupted), _) if ctx.defer() => Ok(()),
        (Err(Error::Interrupted), _) => Err(timed_out(timeout_ms)),
        (outcome, None) => Ok(outcome?),
    }
}
