//! A command's metadata: one row of a family's table.

use keyspace::types::Kind;
use resp::Writer;
use storage::level::{self, Level};

use super::args::Args;
use super::context::{ReadContext, WriteContext};
use super::databases::DbUse;
use super::docs::Doc;
use super::effects::{NeedsEffects, Rule};
use super::error::CommandResult;
use super::key_specs::{KeySpec, Place};
use super::positions::Keys;
use super::script::Program;
use super::traits::Traits;

/// Properties of a command, as COMMAND INFO shows them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flags {
    bits: u32,
}

macro_rules! flags {
    ($($(#[$doc:meta])* $name:ident = $bit:literal, $text:literal;)*) => {
        impl Flags {
            $($(#[$doc])* pub const $name: Self = Self { bits: 1 << $bit };)*

            /// The names of the flags that are set, in Redis's order.
            pub fn names(self) -> impl Iterator<Item = &'static str> {
                let all: &'static [(Flags, &'static str)] = &[$((Self::$name, $text)),*];
                all.iter().filter(move |(flag, _)| self.has(*flag)).map(|(_, name)| *name)
            }
        }
    };
}

flags! {
    /// May change keys.
    WRITE = 0, "write";
    /// Changes nothing.
    READONLY = 1, "readonly";
    /// May need more memory, so it is refused when memory is full.
    DENYOOM = 2, "denyoom";
    /// In Redis it belongs to a module.
    MODULE = 19, "module";
    /// For operators.
    ADMIN = 3, "admin";
    /// Publish and subscribe.
    PUBSUB = 4, "pubsub";
    /// Not allowed in scripts.
    NOSCRIPT = 5, "noscript";
    /// May block.
    BLOCKING = 6, "blocking";
    /// Allowed while the data set is loading.
    LOADING = 7, "loading";
    /// Allowed on a stale replica.
    STALE = 8, "stale";
    /// Not in MONITOR.
    SKIP_MONITOR = 9, "skip_monitor";
    /// Not in the slow log.
    SKIP_SLOWLOG = 10, "skip_slowlog";
    /// Implies ASKING.
    ASKING = 18, "asking";
    /// Constant or logarithmic time.
    FAST = 11, "fast";
    /// Allowed before authentication.
    NO_AUTH = 12, "no_auth";
    /// Not allowed in MULTI.
    NO_MULTI = 13, "no_multi";
    /// May be called without keys.
    NO_MANDATORY_KEYS = 17, "no_mandatory_keys";
    /// The positions of its keys depend on its arguments.
    MOVABLEKEYS = 14, "movablekeys";
    /// Allowed while a script has been running for too long.
    ALLOW_BUSY = 15, "allow_busy";
    /// Not allowed while the data set is loading, even if other commands are served meanwhile.
    NO_ASYNC_LOADING = 16, "no_async_loading";
}

impl Flags {
    /// No flags.
    pub const NONE: Self = Self { bits: 0 };

    /// The union of both sets of flags.
    pub const fn with(self, other: Self) -> Self {
        Self {
            bits: self.bits | other.bits,
        }
    }

    /// True if all of `other` are set.
    pub const fn has(self, other: Self) -> bool {
        self.bits & other.bits == other.bits
    }
}

/// The groups of Redis's documentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Group {
    /// Strings.
    String,
    /// Hashes.
    Hash,
    /// Lists.
    List,
    /// Streams.
    Stream,
    /// Sets.
    Set,
    /// Sorted sets.
    SortedSet,
    /// Sorted sets of places.
    Geo,
    /// Strings, bit by bit.
    Bitmap,
    /// Estimates of the number of distinct elements.
    HyperLogLog,
    /// JSON documents.
    Json,
    /// Bloom filters.
    Bloom,
    /// Search indexes.
    Search,
    /// Strings that complete a prefix.
    Suggestions,
    /// A [paged](keyspace::types::paged) type.
    Paged(Kind),
    /// Keys of any type.
    Generic,
    /// The connection.
    Connection,
    /// The server.
    Server,
    /// The cluster.
    Cluster,
    /// Transactions.
    Transactions,
    /// Scripts.
    Scripting,
    /// Pub/Sub.
    PubSub,
}

impl Group {
    /// As COMMAND DOCS prints it.
    pub fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::Hash => "hash",
            Self::List => "list",
            Self::Stream => "stream",
            Self::Set => "set",
            Self::SortedSet => "sorted-set",
            Self::Geo => "geo",
            Self::Bitmap => "bitmap",
            Self::HyperLogLog => "hyperloglog",
            Self::Paged(Kind::Array) => "array",
            Self::Json | Self::Bloom | Self::Search | Self::Suggestions | Self::Paged(_) => {
                "module"
            }
            Self::Generic => "generic",
            Self::Connection => "connection",
            Self::Server => "server",
            Self::Cluster => "cluster",
            Self::Transactions => "transactions",
            Self::Scripting => "scripting",
            Self::PubSub => "pubsub",
        }
    }

    /// The name of Redis's module that has these commands.
    pub const fn module(self) -> Option<&'static str> {
        match self {
            Self::Json => Some("ReJSON"),
            Self::Bloom
            | Self::Paged(Kind::Cuckoo | Kind::CountMin | Kind::TopK | Kind::TDigest) => Some("bf"),
            Self::Paged(Kind::TimeSeries) => Some("timeseries"),
            Self::Paged(Kind::VectorSet) => Some("vectorset"),
            Self::Search | Self::Suggestions => Some("search"),
            _ => None,
        }
    }
}

/// A command without its handler.
#[derive(Clone, Copy, Debug)]
pub struct Spec {
    /// Lower case; for a subcommand `container|subcommand`.
    pub name: &'static str,
    /// Number of arguments, the name included. A negative arity is a minimum.
    pub arity: i32,
    /// Properties.
    pub flags: Flags,
    /// Where its keys are, and what it does with them.
    pub key_specs: &'static [KeySpec],
    /// The positions that follow from [`Self::key_specs`].
    pub keys: Keys,
    /// The databases that it names and works on.
    pub databases: &'static DbUse,
    /// Group in the documentation.
    pub group: Group,
    /// The level that must be in force before the command may enter the log.
    pub level: Level,
    /// Set only for a data command. [`crate::docs::of`] finds the documentation of any command.
    pub doc: Option<&'static Doc>,
    /// For a data command that may write: the rule that makes its effects for Redis replicas.
    pub effects: Option<Rule>,
}

impl Spec {
    /// True if the arity allows `argc` arguments, the name included.
    pub fn accepts(&self, argc: usize) -> bool {
        let arity = self.arity.unsigned_abs() as usize;
        if self.arity >= 0 {
            argc == arity
        } else {
            argc >= arity
        }
    }

    /// The part of the name after `|`, or the whole name.
    pub fn last_name(&self) -> &'static str {
        self.name.rsplit('|').next().unwrap_or(self.name)
    }
}

/// A row of a family's table: a command and its handler. `H` is the kind of handler, which decides what the command may touch.
#[derive(Clone, Copy, Debug)]
pub struct Command<H: 'static> {
    /// The command's metadata.
    pub spec: Spec,
    /// Runs the command.
    pub handler: H,
    /// For a container such as OBJECT: its subcommands; the handler is not called.
    pub subcommands: &'static [Command<H>],
    /// Special rules for running the command.
    pub traits: Traits,
}

impl<H: Copy> Command<H> {
    /// A new row. A module's command gets the module's flag and level.
    pub const fn new(name: &'static str, arity: i32, group: Group, handler: H) -> Self {
        let flags = match group.module() {
            Some(_) => Flags::MODULE,
            None => Flags::NONE,
        };
        let level = match group {
            Group::Json | Group::Bloom => level::REDIS_8,
            Group::Search => level::SEARCH,
            Group::Suggestions => level::SEARCH_PAGES,
            Group::Paged(kind) => kind.level(),
            _ => level::FIRST,
        };
        let spec = Spec {
            name,
            arity,
            flags,
            key_specs: &[],
            keys: Keys::NONE,
            group,
            level,
            databases: &DbUse::PLAIN,
            doc: None,
            effects: None,
        };
        Self {
            spec,
            handler,
            subcommands: &[],
            traits: Traits::PLAIN,
        }
    }

    /// Adds flags.
    pub const fn flags(mut self, flags: Flags) -> Self {
        self.spec.flags = self.spec.flags.with(flags);
        self
    }

    /// Describes its keys. Adds [`Flags::MOVABLEKEYS`] unless all have fixed positions.
    pub const fn keys(mut self, mut specs: &'static [KeySpec]) -> Self {
        (self.spec.key_specs, self.spec.keys) = (specs, Keys::of(specs));
        while let [spec, rest @ ..] = specs {
            if !matches!(spec.place, Place::Range { .. }) {
                return self.flags(Flags::MOVABLEKEYS);
            }
            specs = rest;
        }
        self
    }

    /// Sets how the command uses databases: [`Spec::databases`].
    pub const fn databases(mut self, databases: &'static DbUse) -> Self {
        self.spec.databases = databases;
        self
    }

    /// Adds [`Flags::FAST`].
    pub const fn fast(self) -> Self {
        self.flags(Flags::FAST)
    }

    /// Adds [`Flags::DENYOOM`].
    pub const fn deny_oom(self) -> Self {
        self.flags(Flags::DENYOOM)
    }

    /// Sets the level that introduced the command: see [`storage::level`].
    pub const fn since(mut self, level: Level) -> Self {
        self.spec.level = level;
        self
    }

    /// Makes it a container.
    pub const fn subcommands(mut self, subcommands: &'static [Command<H>]) -> Self {
        self.subcommands = subcommands;
        self
    }

    /// The subcommand of this name, ignoring case.
    pub fn subcommand(&self, name: &[u8]) -> Option<&'static Command<H>> {
        self.subcommands
            .iter()
            .find(|sub| sub.spec.last_name().as_bytes().eq_ignore_ascii_case(name))
    }
}

/// A handler that changes nothing.
pub type ReadFn = fn(&ReadContext<'_>, &mut Args<'_>, &mut Writer<'_>) -> CommandResult;

/// A handler that may change keys.
pub type WriteFn = fn(&mut WriteContext<'_, '_>, &mut Args<'_>, &mut Writer<'_>) -> CommandResult;

/// The handler of a data command. Only these handlers may run inside an entry.
#[derive(Clone, Copy, Debug)]
pub enum DataHandler {
    /// Runs under the shared lock.
    Read(ReadFn),
    /// Runs at apply.
    Write(WriteFn),
    /// Runs at apply if its arguments may ask for a change, and under the shared lock otherwise.
    Either {
        /// Whether these arguments, the name first, may ask for a change.
        writes: fn(&[&[u8]]) -> bool,
        /// Runs the requests that change nothing.
        read: ReadFn,
        /// Runs all other requests.
        write: WriteFn,
    },
    /// Runs a script, whose commands run in its place.
    Program(Program),
    /// A container: only its subcommands run.
    Container,
}

impl DataHandler {
    /// The handler for a request with these arguments, the name first. Never [`Self::Either`].
    #[inline]
    pub fn of(self, args: &[&[u8]]) -> Self {
        match self {
            Self::Either { writes, write, .. } if writes(args) => Self::Write(write),
            Self::Either { read, .. } => Self::Read(read),
            handler => handler,
        }
    }

    /// Whether a request of these arguments may ask for a change.
    #[inline]
    pub fn writes(self, args: &[&[u8]]) -> bool {
        matches!(self.of(args), Self::Write(_) | Self::Program(_))
    }
}

/// A data command.
pub type DataCommand = Command<DataHandler>;

impl DataCommand {
    /// A row with the name and the documentation of `doc`.
    pub const fn documented(
        doc: &'static Doc,
        arity: i32,
        group: Group,
        handler: DataHandler,
    ) -> Self {
        let mut row = Self::new(doc.name, arity, group, handler);
        row.spec.doc = Some(doc);
        row
    }

    /// A command that reads.
    pub const fn read(
        doc: &'static Doc,
        arity: i32,
        group: Group,
        keys: &'static [KeySpec],
        handler: ReadFn,
    ) -> Self {
        Self::documented(doc, arity, group, DataHandler::Read(handler))
            .flags(Flags::READONLY)
            .keys(keys)
    }

    /// A command that touches no key at all.
    pub const fn free(doc: &'static Doc, arity: i32, group: Group, handler: ReadFn) -> Self {
        Self::documented(doc, arity, group, DataHandler::Read(handler))
    }

    /// A command that may write.
    pub const fn write(
        doc: &'static Doc,
        arity: i32,
        group: Group,
        keys: &'static [KeySpec],
        handler: WriteFn,
    ) -> NeedsEffects {
        let row = Self::documented(doc, arity, group, DataHandler::Write(handler));
        NeedsEffects(row.flags(Flags::WRITE).keys(keys))
    }

    /// Gives a write command a `read` handler, which runs when `writes` returns false for the arguments.
    pub const fn or_read(mut self, writes: fn(&[&[u8]]) -> bool, read: ReadFn) -> Self {
        if let DataHandler::Write(write) = self.handler {
            self.handler = DataHandler::Either {
                writes,
                read,
                write,
            };
        }
        self
    }

    /// Gives a read command a `write` handler, which runs when `writes` returns true for the arguments.
    pub const fn or_write(mut self, writes: fn(&[&[u8]]) -> bool, write: WriteFn) -> NeedsEffects {
        if let DataHandler::Read(read) = self.handler {
            self.handler = DataHandler::Either {
                writes,
                read,
                write,
            };
        }
        NeedsEffects(self)
    }

    /// A container of subcommands.
    pub const fn container(
        doc: &'static Doc,
        group: Group,
        subcommands: &'static [DataCommand],
    ) -> Self {
        Self::documented(doc, -2, group, DataHandler::Container).subcommands(subcommands)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_flags() {
        let flags = Flags::READONLY.with(Flags::FAST);
        assert_eq!(flags.names().collect::<Vec<_>>(), ["readonly", "fast"]);
        assert!(flags.has(Flags::FAST) && !flags.has(Flags::WRITE));
    }
}
