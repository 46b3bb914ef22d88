//! Consecutive data commands of a pipeline, framed to be run or sent as one.

use bytes::{Bytes, BytesMut};
use commands::spec::Flags;
use keyspace::rdb;
use raftstore::{Error, Result};
use state_machine::{Call, framing, transaction};
use storage::level::Level;
use storage::proto::command::{RaftCmdResponse, Request};

/// The most bytes of commands in a batch; the next command starts another. This bounds the duration of one entry, and of one exclusive
/// lock.
pub const MAX_BATCH_BYTES: usize = 256 << 10;

/// At this many bytes of replies, a batch that `may_stop_early` runs no further reads. Its client must receive these replies first.
pub const ENOUGH_REPLY_BYTES: usize = 2 << 20;

/// Commands of one connection in one database, in order.
#[derive(Clone, Debug)]
pub struct CommandBatch {
    /// The request, as it is proposed or forwarded.
    pub request: Request,
    /// The properties of its commands.
    pub properties: BatchProperties,
}

/// The properties of a request's commands that routing and admission need. Each node computes them once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BatchProperties {
    /// How many data commands there are.
    pub commands: usize,
    /// The request needs an entry of the log, or may.
    pub writes: bool,
    /// A command may need more memory.
    pub needs_memory: bool,
    /// A command runs a script.
    pub runs_script: bool,
    /// A command looks for scripts, and runs none.
    pub finds_scripts: bool,
    /// A command is about a search index.
    pub searches: bool,
    /// A command finds its keys in an index.
    pub uses_index: bool,
    /// A command follows links, which may lead to other slots.
    pub follows_links: bool,
    /// A command counts keys.
    pub counts_keys: bool,
    /// A command changes scripts, functions or search definitions.
    pub changes_catalog: bool,
    /// A command changes functions or search definitions.
    pub changes_definitions: bool,
    /// A command flushes or swaps databases.
    pub displaces_indexes: bool,
    /// The reply to a command differs between replicas.
    pub is_local: bool,
    /// There is only one command, and it reads one key.
    pub is_of_one_key: bool,
}

impl BatchProperties {
    /// The properties of a request for the log that has no data commands.
    pub const ADMIN: Self = Self {
        commands: 0,
        writes: true,
        needs_memory: false,
        runs_script: false,
        finds_scripts: false,
        searches: false,
        uses_index: false,
        follows_links: false,
        counts_keys: false,
        changes_catalog: false,
        changes_definitions: false,
        displaces_indexes: false,
        is_local: false,
        is_of_one_key: false,
    };

    /// The properties of another node's request. Returns the reason for a refusal if it holds anything but data commands.
    pub fn of(request: &Request) -> std::result::Result<Self, String> {
        let mut properties = Self {
            writes: transaction::publishes(request),
            ..Self::default()
        };
        for args in framing::iter(&request.commands) {
            let args = args.map_err(|error| error.to_string())?;
            let unknown = || format!("{} is not a data command", String::from_utf8_lossy(args[0]));
            properties.add(Call::find(&args).ok_or_else(unknown)?);
        }
        Ok(properties)
    }

    /// Adds the properties of further commands.
    pub fn extend(&mut self, more: Self) {
        *self = Self {
            commands: self.commands + more.commands,
            writes: self.writes || more.writes,
            needs_memory: self.needs_memory || more.needs_memory,
            runs_script: self.runs_script || more.runs_script,
            finds_scripts: self.finds_scripts || more.finds_scripts,
            searches: self.searches || more.searches,
            uses_index: self.uses_index || more.uses_index,
            follows_links: self.follows_links || more.follows_links,
            counts_keys: self.counts_keys || more.counts_keys,
            changes_catalog: self.changes_catalog || more.changes_catalog,
            changes_definitions: self.changes_definitions || more.changes_definitions,
            displaces_indexes: self.displaces_indexes || more.displaces_indexes,
            is_local: self.is_local || more.is_local,
            is_of_one_key: self.commands == 0 && more.is_of_one_key,
        };
    }

    /// Adds the properties of one command.
    #[inline]
    pub fn add(&mut self, call: Call<'_>) {
        self.commands += 1;
        self.writes |= call.writes();
        self.needs_memory |= call.command.spec.flags.has(Flags::DENYOOM);
        self.runs_script |= call.runs_script();
        self.finds_scripts |= call.command.traits.finds_scripts;
        self.searches |= call.is_search();
        self.uses_index |= call.uses_index();
        self.follows_links |= call.command.uses_links(call.args);
        self.counts_keys |= call.command.traits.counts_keys;
        self.changes_catalog |= call.changes_catalog();
        self.changes_definitions |= call.changes_definitions();
        self.displaces_indexes |= call.displaces_indexes();
        self.is_local |= call.command.traits.is_local;
        self.is_of_one_key =
            self.commands == 1 && !self.writes && call.command.has_one_key(call.args);
    }
}

impl CommandBatch {
    /// A batch of data commands that the server has made itself.
    pub fn own(request: Request) -> Self {
        let properties = BatchProperties::of(&request).expect("the server knows its own commands");
        Self {
            request,
            properties,
        }
    }

    /// Wraps a request for the log that has no data commands.
    pub fn admin(request: Request) -> Self {
        Self {
            request,
            properties: BatchProperties::ADMIN,
        }
    }

    /// None of its commands writes.
    #[inline]
    pub fn reads_only(&self) -> bool {
        !self.properties.writes
    }

    /// Whether the batch has several transactions, or several commands outside a transaction.
    #[inline]
    pub fn has_several(&self) -> bool {
        match &self.request.transaction {
            Some(transaction) => !transaction.next.is_empty(),
            None => self.properties.commands > 1,
        }
    }

    /// Whether the batch is a single script, which may turn out to only read.
    pub fn is_one_script(&self) -> bool {
        self.properties.commands == 1
            && self.properties.runs_script
            && self.request.transaction.is_none()
    }

    /// A batch with only the command `args`, and this batch's settings.
    pub fn only(&self, args: &[&[u8]]) -> Self {
        let (mut commands, request) = (BytesMut::new(), &self.request);
        framing::push(&mut commands, args);
        Self::own(Request {
            commands: commands.freeze(),
            needs_level: needs_level(args).0,
            // It may have come to the coordinator only together with the other commands.
            crosses_regions: false,
            ..request.clone()
        })
    }
}

/// A response that has nothing but these replies.
pub fn response_of(replies: Bytes) -> RaftCmdResponse {
    RaftCmdResponse {
        replies,
        ..RaftCmdResponse::default()
    }
}

/// The arguments of the first of these framed commands. Empty if there is none.
pub fn first_command(commands: &[u8]) -> framing::Arguments<'_> {
    framing::iter(commands).flatten().next().unwrap_or_default()
}

/// The level that a command needs: see [`storage::level`].
pub fn needs_level(args: &[&[u8]]) -> Level {
    Call::find(args).map_or(Level::default(), |call| call.command.needs_level(args))
}

/// Whether a command may name a database other than its own.
pub fn may_name_database(call: Call<'_>) -> bool {
    call.runs_script() || !(call.command.spec.databases.named)(call.args).is_empty()
}

/// False if [`check_length`] certainly passes.
#[inline]
pub fn may_be_too_long(request: &Request) -> bool {
    request.commands.len() > framing::MAX_BYTES / rdb::MOST_COMPRESSION
}

/// Refuses a request that is too long, or makes a value that is: a payload of RESTORE may be compressed. Going through a payload takes
/// about 5 ms a megabyte, so another thread does it.
pub async fn check_length(request: &Request) -> Result<()> {
    if !may_be_too_long(request) {
        return Ok(());
    }
    let request = request.clone();
    let longest = tokio::task::spawn_blocking(move || longest(&request));
    match longest.await {
        Ok(bytes) if bytes > framing::MAX_BYTES => Err(Error::TooLong(bytes)),
        Ok(_) => Ok(()),
        Err(_) => Err(Error::Stopped),
    }
}

/// The bytes of a request, or of the longest value that it makes.
fn longest(request: &Request) -> usize {
    payloads(request)
        .map(rdb::longest_string)
        .fold(request.commands.len(), usize::max)
}

/// The payloads of DUMP among the arguments of a request.
fn payloads(request: &Request) -> impl Iterator<Item = &[u8]> {
    framing::iter(&request.commands).filter_map(|args| {
        let args = args.ok()?;
        let position = Call::find(&args)?.command.traits.payload?;
        args.get(position).copied()
    })
}
