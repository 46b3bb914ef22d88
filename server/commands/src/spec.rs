//! A command's metadata: one row of a family's table.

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

            /// The names of those that are set, in Redis's order.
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
    /// May need more memory: refused when there is none.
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
    /// Its keys may be none.
    NO_MANDATORY_KEYS = 17, "no_mandatory_keys";
    /// Its keys are found by looking at its arguments.
    MOVABLEKEYS = 14, "movablekeys";
    /// Allowed while a script has been running for too long.
    ALLOW_BUSY = 15, "allow_busy";
    /// Not while the data set is loading, even where others are served meanwhile.
    NO_ASYNC_LOADING = 16, "no_async_loading";
}

impl Flags {
    /// None.
    pub const NONE: Self = Self { bits: 0 };

    /// Both.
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
    /// Estimates of how many different elements were seen.
    HyperLogLog,
    /// JSON documents.
    Json,
    /// Bloom filters.
    Bloom,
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
    /// Messages and who receives them.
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
            Self::Json | Self::Bloom => "module",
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
            Self::Bloom => Some("bf"),
            _ => None,
        }
    }
}

/// A command without its handler.
#[derive(Clone, Copy, Debug)]
pub struct Spec {
    /// Lower case; for a subcommand `container|subcommand`.
    pub name: &'static str,
    /// Number of arguments with the name; negative: at least so many.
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
    /// That must be in force before it may enter the log.
    pub level: Level,
    /// Of a data command. [`crate::docs::of`] finds that of any command.
    pub doc: Option<&'static Doc>,
    /// Of a data command that may write: what a replica of Redis gets of it.
    pub effects: Option<Rule>,
}

impl Spec {
    /// True if a request of `argc` arguments, the name included, has a right number.
    pub fn accepts(&self, argc: usize) -> bool {
        let arity = self.arity.unsigned_abs() as usize;
        if self.arity >= 0 {
            argc == arity
        } else {
            argc >= arity
        }
    }

    /// The part of the name after `|`, or the whole.
    pub fn last_name(&self) -> &'static str {
        self.name.rsplit('|').next().unwrap_or(self.name)
    }
}

/// A row of a family's table: a command and what runs it. `H` is the kind of handler, which says what it may touch.
#[derive(Clone, Copy, Debug)]
pub struct Command<H: 'static> {
    /// What is known of it.
    pub spec: Spec,
    /// What runs it.
    pub handler: H,
    /// For a container such as OBJECT: its subcommands; the handler is not called.
    pub subcommands: &'static [Command<H>],
    /// What is special about how it runs.
    pub traits: Traits,
}

impl<H: Copy> Command<H> {
    /// A row. That of a module's command has its flag and its level.
    pub const fn new(name: &'static str, arity: i32, group: Group, handler: H) -> Self {
        let (flags, level) = match group.module() {
            Some(_) => (Flags::MODULE, level::MODULES),
            None => (Flags::NONE, level::FIRST),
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

    /// See [`Spec::databases`].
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

    /// Names the level that brought it: see [`storage::level`].
    pub const fn since(mut self, level: Level) -> Self {
        self.spec.level = level;
        self
    }

    /// Makes it a container.
    pub const fn subcommands(mut self, subcommands: &'static [Command<H>]) -> Self {
        self.subcommands = subcommands;
        self
    }

    /// The subcommand of this name, whatever its case.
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

/// Handlers of data commands: what may run inside an entry.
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
        /// Runs what changes nothing.
        read: ReadFn,
        /// Runs the rest.
        write: WriteFn,
    },
    /// Runs a script, whose commands run in its place.
    Program(Program),
    /// A container: only its subcommands run.
    Container,
}

impl DataHandler {
    /// What runs a request of these arguments, the name first: never [`Self::Either`].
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

    /// For a command that writes: what runs it where `writes` finds nothing among its arguments that asks for a change.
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

    /// For a command that reads: what runs it where `writes` finds that its arguments may ask for a change.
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
