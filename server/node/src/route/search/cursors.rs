//! The cursors of FT.AGGREGATE. A cursor holds the rest of a finished result, so no later write, move or failover affects it.
//!
//! | when | a cursor |
//! |---|---|
//! | it was read to its end, or not for its `MAXIDLE` | ends |
//! | its connection ends | stays: a pool reads it through any connection of the same user, to the same node |
//! | its index is dropped or flushed | ends. The node's next use of any cursor frees it |
//! | its node installs a snapshot | ends too, because the node cannot tell whether the index is still the same |
//! | its node stops | is lost, and FT.CURSOR says so |

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use commands::search::access::ContentsLock;
use commands::search::{contents, write_rows};
use keyspace::dataset::{Dataset, SearchIndex};
use parking_lot::Mutex;
use resp::Writer;
use search::{Found, Row};
use storage::ids::{DB_COUNT, DbIndex};
use storage::proto::command::Request;
use tokio::runtime::Handle;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep_until};

use crate::region::Region;
use crate::region::batch::first_command;

/// The open cursors of a node, by id. All together may take `command-max-memory`.
#[derive(Default)]
pub(in crate::route) struct Cursors(Mutex<HashMap<u64, Cursor>>);

/// Identifies an index of this node's Root. It lasts through FT.ALTER and SWAPDB, and differs from a later index of the same name.
pub(super) struct IndexId {
    name: Bytes,
    contents: Weak<ContentsLock>,
}

impl IndexId {
    pub(super) fn of(index: &SearchIndex) -> Self {
        Self {
            name: index.name.clone(),
            contents: Arc::downgrade(&contents::of(index).contents),
        }
    }

    fn is(&self, other: &Self) -> bool {
        self.contents.ptr_eq(&other.contents)
    }

    fn exists(&self, root: &Dataset) -> bool {
        let mut named = (0..DB_COUNT).filter_map(|db| root.indexes(DbIndex(db)).named(&self.name));
        named.any(|it| Arc::as_ptr(&contents::of(it).contents) == self.contents.as_ptr())
    }
}

struct Cursor {
    /// The user, the database, and the name or alias by which the index was searched.
    owner: (Bytes, u32, Bytes),
    index: IndexId,
    total: u64,
    rows: std::vec::IntoIter<Row>,
    bytes: usize,
    /// The rows of a page.
    count: usize,
    expands: bool,
    max_idle: Duration,
    last_read: Instant,
    /// Ends the cursor when it is idle.
    timer: Option<AbortHandle>,
}

impl Drop for Cursor {
    fn drop(&mut self) {
        self.timer.iter().for_each(AbortHandle::abort);
    }
}

impl Cursor {
    /// Writes the next page. Returns whether the cursor stays open: as in Redis, only a page that is not full ends it.
    fn write_page(&mut self, id: u64, out: &mut Writer<'_>) -> bool {
        let page: Vec<_> = self.rows.by_ref().take(self.count).collect();
        self.bytes -= page.iter().map(Row::bytes).sum::<usize>();
        self.last_read = Instant::now();
        out.array(2);
        // Redis begins the empty last page with 0.
        let total = if page.is_empty() && self.timer.is_some() {
            0
        } else {
            self.total
        };
        write_rows(total, &page, self.expands, out);
        let is_full = page.len() == self.count;
        out.integer(if is_full { id as i64 } else { 0 });
        is_full
    }
}

fn owner(request: &Request, index: &[u8]) -> (Bytes, u32, Bytes) {
    (
        Bytes::copy_from_slice(&request.user),
        request.db,
        Bytes::copy_from_slice(index),
    )
}

impl Cursors {
    /// How many are open: of an index, and in all.
    pub(super) fn counts(&self, index: Option<&IndexId>) -> (u64, u64) {
        let all = self.0.lock();
        let of_index = all
            .values()
            .filter(|it| index.is_some_and(|index| it.index.is(index)));
        (of_index.count() as u64, all.len() as u64)
    }

    /// Ends those whose index is gone.
    pub(super) fn end_orphans(&self, root: &Region) {
        // Declared first, so that the rows are freed after the locks are released.
        let mut ended = Vec::new();
        let dataset = root.memory();
        ended.extend(self.0.lock().extract_if(|_, it| !it.index.exists(&dataset)));
    }

    /// Writes the first page of the result of `request`, and keeps the rest.
    pub(super) fn open(
        self: &Arc<Self>,
        (request, index): (&Request, IndexId),
        found: Found,
        options: search::Cursor,
        max_bytes: usize,
        runtime: &Handle,
        out: &mut Writer<'_>,
    ) -> CommandResult {
        // Nobody can guess it, and a float holds it exactly.
        let id = (RandomState::new().hash_one(()) >> 12) + 1;
        let mut cursor = Cursor {
            owner: owner(request, first_command(&request.commands)[1]),
            index,
            total: found.total,
            bytes: found.rows.iter().map(Row::bytes).sum(),
            rows: found.rows.into_iter(),
            count: options.count,
            expands: options.expands,
            max_idle: Duration::from_millis(options.max_idle_ms),
            last_read: Instant::now(),
            timer: None,
        };
        if !cursor.write_page(id, out) {
            return Ok(());
        }
        let mut all = self.0.lock();
        let of_index = all.values().filter(|it| it.index.is(&cursor.index)).count();
        let most = options.most_of_index;
        if of_index >= most
            || all.values().map(|it| it.bytes).sum::<usize>() + cursor.bytes > max_bytes
        {
            return Err(CommandError::reply(format!(
                "SEARCH_LIMIT_OVER INDEX_CURSOR_LIMIT of {most} has been reached for an index, or all cursors exceed command-max-memory. Read them to their end, or send FT.CURSOR DEL"
            )));
        }
        cursor.timer = Some(
            runtime
                .spawn(Arc::clone(self).end_when_idle(id))
                .abort_handle(),
        );
        all.insert(id, cursor);
        Ok(())
    }

    async fn end_when_idle(self: Arc<Self>, id: u64) {
        let end = || {
            self.0
                .lock()
                .get(&id)
                .map(|it| it.last_read + it.max_idle)
                .filter(|it| *it > Instant::now())
        };
        while let Some(end) = end() {
            sleep_until(end).await;
        }
        let _ended = self.0.lock().remove(&id);
    }

    /// FT.CURSOR READ index id [COUNT count], FT.CURSOR DEL index id, or FT.CURSOR GC index id
    pub(super) fn run(&self, request: &Request, words: &[&[u8]]) -> CommandResult<Bytes> {
        let (args, mut reply) = (&mut Args::new(words), BytesMut::new());
        if args.flag("GC") {
            // It tells how many idle cursors it has ended. Their timers leave none.
            return Ok(Bytes::from_static(b":0\r\n"));
        }
        let reads = args.flag("READ");
        if !reads && !args.flag("DEL") {
            return Err(CommandError::reply(
                "ERR unknown subcommand. FT.CURSOR must be followed by READ or DEL",
            ));
        }
        let owner = owner(request, args.bytes()?);
        let id = args
            .int()
            .map_err(|_| CommandError::reply("ERR Bad cursor ID"))? as u64;
        // Quotes the argument at this position.
        let bad = |reason: &str, nth: usize| {
            let word = words
                .get(nth)
                .map_or(&[][..], |it| &it[..it.len().min(100)]);
            CommandError::reply(format!("ERR {reason} `{}`", word.escape_ascii()))
        };
        let count = match reads && args.flag("COUNT") {
            true => Some(args.int().map_err(|_| bad("Bad value for COUNT:", 5))?),
            false if args.is_empty() => None,
            false => return Err(bad("Unknown argument", 4)),
        };
        args.finish()?;
        let (mut all, out) = (
            self.0.lock(),
            &mut Writer::new(&mut reply, state_machine::protocol(request.protocol)),
        );
        let Some(cursor) = all.get_mut(&id).filter(|it| it.owner == owner) else {
            let reason = if reads { "not found" } else { "does not exist" };
            return Err(CommandError::reply(format!(
                "ERR Cursor {reason}, id: {id}. It has ended, or it belongs to another node or user"
            )));
        };
        cursor.count = count
            .filter(|it| *it > 0)
            .map_or(cursor.count, |it| it as usize);
        if !reads {
            out.ok();
        }
        if !(reads && cursor.write_page(id, out)) {
            all.remove(&id);
        }
        Ok(reply.freeze())
    }
}
