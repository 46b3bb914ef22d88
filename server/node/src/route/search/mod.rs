//! The client's node's share of a search: asks all Regions and merges their parts, keeps [cursors](cursors), and runs FT.DROPINDEX DD.
//!
//! Each Region is asked for exactly the slots that this node expects it to have. If one has others, all are asked again. So each key is
//! found once, also while slots move. Each part is linearizable; together they are not one step.

mod cursors;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use base::session::Reads;
use bytes::{Bytes, BytesMut};
use commands::args::is_one_of;
use commands::error::{CommandError, CommandResult};
use commands::search::{Command, deletes_keys, find, timed_out};
use futures_util::future::join_all;
use resp::Writer;
use search::{Part, Source, Stage, Statistics, Verb};
use state_machine::Caller;
use storage::ids::{DB_COUNT, DbIndex};
use storage::proto::command::Request;

pub(super) use self::cursors::Cursors;
use self::cursors::IndexId;
use super::broadcast::whole;
use super::flush::Flush;
use super::sender::SlotRetry;
use super::share::regions_with_slots;
use super::{Regions, RouteResult, replies};
use crate::region::IndexStatus;
use crate::region::batch::{CommandBatch, first_command, response_of};
use crate::region::failure::Failure;

/// Parts of more bytes than this are merged on another thread.
const QUICK_BYTES: usize = 64 << 10;

/// Whether a batch is one command that needs [`Regions::search`] even without sharding.
#[inline]
pub(super) fn is_for_node(batch: &CommandBatch) -> bool {
    let needs_node = |args: &[&[u8]]| {
        let may_open_cursor = is_one_of(args[0], &["FT.AGGREGATE"])
            && args.iter().any(|it| is_one_of(it, &["WITHCURSOR"]));
        may_open_cursor || is_one_of(args[0], &["FT.CURSOR", "FT.INFO"]) || deletes_keys(args)
    };
    batch.properties.searches
        && batch.request.transaction.is_none()
        && needs_node(&first_command(&batch.request.commands))
}

/// The limits of a merge, which reads no key.
struct Merging {
    deadline: Option<Instant>,
    max_bytes: usize,
}

impl Source for Merging {
    fn read(
        &mut self,
        _: &[u8],
        _: bool,
        _: &mut dyn FnMut(&dyn search::Document) -> search::Result,
    ) -> search::Result {
        unreachable!("the Regions have read all fields")
    }

    fn spend(&mut self, _: u64) -> search::Result {
        match self.deadline.is_some_and(|it| Instant::now() > it) {
            true => Err(search::Error::Interrupted),
            false => Ok(()),
        }
    }

    fn max_bytes(&self) -> usize {
        self.max_bytes
    }
}

impl Regions {
    /// The state of the search indexes in all replicas of this node.
    pub fn index_status(&self) -> IndexStatus {
        let each = self.each().into_iter().map(|it| it.index_status());
        each.fold(IndexStatus::default(), IndexStatus::and)
    }

    /// Whether the indexes that this node has started with are built. Ask once it has caught up: its log or a snapshot may bring them.
    ///
    /// The answer then stays true. Later backfills run on all nodes at once, and must not take them all out of service.
    pub fn has_built_first_indexes(&self) -> bool {
        let are_built =
            self.had_indexes_built.load(Ordering::Relaxed) || !self.any(|it| it.may_backfill());
        self.had_indexes_built
            .fetch_or(are_built, Ordering::Relaxed);
        are_built
    }

    /// Runs a search command that is the only one of its batch.
    pub(super) async fn search(&self, batch: &CommandBatch, reads: Reads) -> RouteResult {
        let args = first_command(&batch.request.commands);
        let outcome = match Command::verb_of(args[0]) {
            // Synonyms and dictionaries are in the catalog.
            None if !is_one_of(args[0], &["FT.CURSOR"]) => {
                return self.run_part(&self.for_root(batch.clone()), reads).await;
            }
            None => self.run_cursor(&batch.request, &args, reads).await,
            Some(Verb::Keys) => self.drop_with_keys(batch, &args).await,
            Some(_) => self.search_all(batch, &args, reads).await,
        };
        Ok(response_of(outcome.unwrap_or_else(|error| {
            let mut reply = BytesMut::new();
            Writer::new(&mut reply, state_machine::protocol(batch.request.protocol))
                .error(&error.to_string());
            reply.freeze()
        })))
    }

    async fn run_cursor(
        &self,
        request: &Request,
        args: &[&[u8]],
        reads: Reads,
    ) -> CommandResult<Bytes> {
        self.check_user(request, args)?;
        // A cursor has its rows, so it can be read without a leader.
        let _ = self.learn_indexes(reads).await;
        self.cursors.end_orphans(&self.root);
        if is_one_of(args[1], &["READ"]) {
            self.index_id(request, args[2])?;
        }
        self.cursors.run(request, args)
    }

    /// Waits until this node's Root has all acknowledged changes of definitions, unless the client accepts stale data.
    async fn learn_indexes(&self, reads: Reads) -> Result<(), Failure> {
        match self.root.has_lease() || matches!(reads, Reads::Stale(_)) {
            true => Ok(()),
            false => self.catch_up_in(&self.root).await,
        }
    }

    fn index_id(&self, request: &Request, name: &[u8]) -> CommandResult<IndexId> {
        find(&self.root.memory(), DbIndex(request.db as u8), name).map(|it| IndexId::of(it))
    }

    fn for_root(&self, mut batch: CommandBatch) -> CommandBatch {
        (batch.request.region, batch.request.slots) = (self.root.id().get(), Vec::new());
        batch
    }

    async fn search_all(
        &self,
        batch: &CommandBatch,
        args: &[&[u8]],
        reads: Reads,
    ) -> CommandResult<Bytes> {
        let (began, command) = (Instant::now(), Command::parse(args));
        let (mut statistics, mut index) = (None, None);
        if command
            .as_ref()
            .is_ok_and(|it| it.request.cursor().is_some())
        {
            // Before the search: if the index is replaced meanwhile, the cursor must not outlive the old one.
            self.learn_indexes(reads).await?;
            self.cursors.end_orphans(&self.root);
            index = Some(self.index_id(&batch.request, args[1])?);
        }
        if command
            .as_ref()
            .is_ok_and(|it| it.request.needs_statistics())
            && self.is_sharded()
        {
            let (parts, _) = self.parts(batch, args, Stage::Count, reads).await?;
            parts.iter().for_each(|it| {
                statistics
                    .get_or_insert_with(Statistics::default)
                    .add(&it.statistics)
            });
        }
        // The Regions tell a missing index before a mistake in the arguments.
        let (mut parts, bytes) = self
            .parts(batch, args, Stage::Part(statistics), reads)
            .await?;
        let (command, request, cursors) =
            (command?, batch.request.clone(), Arc::clone(&self.cursors));
        if let (Verb::Info, Some(Part { summary, .. })) = (command.verb, parts.first_mut()) {
            cursors.end_orphans(&self.root);
            let index = self.index_id(&request, args[1]).ok();
            (summary.cursors, summary.cursors_of_node) = cursors.counts(index.as_ref());
        }
        let limits = Merging {
            deadline: began.checked_add(Duration::from_millis(command.request.timeout_ms)),
            max_bytes: self.store.config.load().command_max_bytes(),
        };
        let background = self.store.background.clone();
        let merge = move || {
            merge(
                &request,
                parts,
                began,
                limits,
                |found, cursor, max_bytes, out| {
                    let index = index.expect("it was looked up for the cursor");
                    cursors.open(
                        (&request, index),
                        found,
                        cursor,
                        max_bytes,
                        &background,
                        out,
                    )
                },
            )
        };
        // Even a few rows may have expensive steps.
        match bytes > QUICK_BYTES || !matches!(command.verb, Verb::Search | Verb::Info) {
            true => tokio::task::spawn_blocking(merge)
                .await
                .map_err(|_| Failure::from(raftstore::Error::Stopped))?,
            false => merge(),
        }
    }

    /// The parts of all Regions, and their bytes.
    async fn parts(
        &self,
        batch: &CommandBatch,
        args: &[&[u8]],
        stage: Stage,
        reads: Reads,
    ) -> CommandResult<(Vec<Part>, usize)> {
        let marks = stage.arguments();
        let batch = batch.only(
            &[
                &args[..2],
                &Vec::from_iter(marks.iter().map(Vec::as_slice)),
                &args[2..],
            ]
            .concat(),
        );
        let mut retry = SlotRetry::new(self);
        loop {
            let asked: Vec<_> = match self.is_sharded() {
                true => regions_with_slots(&retry.owners)
                    .into_iter()
                    .map(|it| whole(&batch, it, &retry.owners))
                    .collect(),
                false => vec![batch.clone()],
            };
            let (mut parts, mut bytes) = (Vec::new(), 0);
            for answer in join_all(asked.iter().map(|it| self.run_part(it, reads))).await {
                match answer.map(|it| it.replies) {
                    Err(Failure::Elsewhere) => {}
                    Err(failure) => return Err(failure.into()),
                    Ok(reply) => {
                        bytes += reply.len();
                        let part = Part::decode(reply.slice_ref(replies::bulk(check(&reply)?)));
                        parts.push(part.ok_or_else(|| {
                            CommandError::reply(
                                "ERR a Region's answer cannot be read: update all nodes",
                            )
                        })?);
                    }
                }
            }
            // The Regions get a change of the definition one after the other.
            if parts.len() == asked.len()
                && parts.iter().all(|it| it.definition == parts[0].definition)
            {
                return Ok((parts, bytes));
            }
            self.wait_for_slots(&mut retry).await?;
        }
    }

    /// Checks the user's right to the keys of an index, for a command that no Region sees as it is.
    fn check_user(&self, request: &Request, args: &[&[u8]]) -> CommandResult {
        let users = &self.store.users;
        if users.version() == 0 {
            return Ok(());
        }
        let caller = Caller::new(users, &users.newest().of_request(&request.user));
        caller.check_index(&self.root.memory(), DbIndex(request.db as u8), args)
    }

    /// FT.DROPINDEX DD and FT.DROP. If it fails halfway, the index is still there, so the command can be sent again.
    async fn drop_with_keys(&self, batch: &CommandBatch, args: &[&[u8]]) -> CommandResult<Bytes> {
        self.catch_up_in(&self.root).await?;
        self.check_user(&batch.request, args)?;
        let db = DbIndex(batch.request.db as u8);
        // For a missing index, the drop itself has the reply.
        let mut has_keys = self.root.memory().indexes(db).get(args[1]).is_some();
        while has_keys {
            let (parts, _) = self
                .parts(batch, &args[..2], Stage::Part(None), Reads::Leader)
                .await?;
            has_keys = parts.iter().any(|it| it.keys().count() >= Verb::MOST_KEYS);
            for part in parts.iter().filter(|it| it.keys().next().is_some()) {
                let unlink = Vec::from_iter(std::iter::once(&b"UNLINK"[..]).chain(part.keys()));
                check(
                    &Box::pin(self.run(&batch.only(&unlink), Reads::Leader))
                        .await?
                        .replies,
                )?;
            }
        }
        let drop = batch.only(&[args[0], args[1], b"_FORCEKEEPDOCS"]);
        Ok(Box::pin(self.run(&drop, Reads::Leader)).await?.replies)
    }

    /// FLUSHALL or FLUSHDB in a sharded cluster. The indexes and dictionaries go with the last keys, or not at all.
    pub(super) async fn flush_with_indexes(&self, batch: &CommandBatch) -> Result<Bytes, Failure> {
        let is_of_all = is_one_of(first_command(&batch.request.commands)[0], &["FLUSHALL"]);
        let is_flushed = |db: &DbIndex| is_of_all || u32::from(db.get()) == batch.request.db;
        self.catch_up_in(&self.root).await?;
        let mut flush = Flush::new(batch, self);
        if !(0..DB_COUNT)
            .map(DbIndex)
            .filter(is_flushed)
            .any(|db| self.root.memory().has_definitions(db))
        {
            return Ok(self.flush(flush).await);
        }
        flush.end_in_root();
        let reply = self.flush(flush).await;
        if replies::is_error(&reply) {
            return Ok(reply);
        }
        self.pass_change_on().await.map(|()| reply)
    }
}

/// A reply, unless it is an error.
fn check(reply: &[u8]) -> CommandResult<&[u8]> {
    match reply.strip_prefix(b"-") {
        Some(error) => Err(CommandError::Reply(error.trim_ascii_end().to_vec().into())),
        None => Ok(reply),
    }
}

/// The reply to a request, given the parts of all Regions. `open` writes the first page of a cursor.
fn merge(
    request: &Request,
    parts: Vec<Part>,
    began: Instant,
    mut limits: Merging,
    open: impl FnOnce(search::Found, search::Cursor, usize, &mut Writer<'_>) -> CommandResult,
) -> CommandResult<Bytes> {
    let (args, mut reply) = (first_command(&request.commands), BytesMut::new());
    let (command, out) = (
        Command {
            began,
            ..Command::parse(&args)?
        },
        &mut Writer::new(&mut reply, state_machine::protocol(request.protocol)),
    );
    let of_error = |error| match error {
        search::Error::Interrupted => timed_out(command.request.timeout_ms),
        error => error.into(),
    };
    match command.request.cursor() {
        Some(cursor) => open(
            command
                .request
                .finish(parts, &mut limits)
                .map_err(of_error)?,
            cursor,
            limits.max_bytes,
            out,
        )?,
        None => command.merge(parts, &mut limits, out).map_err(of_error)?,
    }
    Ok(reply.freeze())
}
