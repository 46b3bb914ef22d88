//! The error replies of commands: Redis's exact texts, each in one place.

use std::borrow::Cow;

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
pub enum CommandError {
    /// A deterministic error reply: the whole text with its code. It is bytes, because it may quote a client's arguments.
    #[error("{}", String::from_utf8_lossy(.0))]
    Reply(Cow<'static, [u8]>),
    /// The storage engine failed. This is never a reply: the process stops.
    #[error(transparent)]
    Storage(#[from] storage::Error),
}

/// The result of a handler. The reply itself is in the writer.
pub type CommandResult<T = ()> = Result<T, CommandError>;

impl CommandError {
    /// An error reply with a fixed text.
    pub const fn of_text(text: &'static str) -> Self {
        Self::Reply(Cow::Borrowed(text.as_bytes()))
    }

    /// An error reply with a text built at run time.
    pub fn reply(text: impl Into<Cow<'static, str>>) -> Self {
        Self::Reply(match text.into() {
            Cow::Borrowed(text) => Cow::Borrowed(text.as_bytes()),
            Cow::Owned(text) => Cow::Owned(text.into_bytes()),
        })
    }

    /// An error reply that quotes a client's arguments, which may hold any bytes. As in Redis, each part ends at its first zero byte.
    pub fn quoting<const N: usize>(parts: [&[u8]; N]) -> Self {
        let shown = parts.map(|part| part.split(|byte| *byte == 0).next().unwrap_or_default());
        Self::Reply(Cow::Owned(shown.concat()))
    }

    /// A wrong number of arguments for `name` (lower case, `container|subcommand` for subcommands).
    pub fn arity(name: &str) -> Self {
        Self::reply(format!(
            "ERR wrong number of arguments for '{name}' command"
        ))
    }

    /// `container` (upper case) has no subcommand `name` with this number of arguments.
    pub fn wrong_subcommand(container: &str, name: &[u8]) -> Self {
        Self::quoting([
            b"ERR unknown subcommand or wrong number of arguments for '",
            name,
            b"'. Try ",
            container.as_bytes(),
            b" HELP.",
        ])
    }

    /// An integer outside `least..=most`. The grammar is Redis's.
    pub(crate) fn out_of_range(least: i64, most: i64) -> Self {
        Self::reply(format!(
            "ERR value is out of range, value must between {least} and {most}"
        ))
    }

    /// `command` was given an expiry that is not positive or too far away.
    pub fn invalid_expire(command: &str) -> Self {
        Self::reply(format!("ERR invalid expire time in '{command}' command"))
    }
}

macro_rules! texts {
    ($($(#[$doc:meta])* $name:ident = $text:literal;)*) => {
        impl CommandError {
            $($(#[$doc])* pub const $name: Self = Self::of_text($text);)*
        }
    };
}

texts! {
    /// A password must be given first.
    NO_AUTH = "NOAUTH Authentication required.";
    /// A write while the cluster replicates from a Redis server.
    READ_ONLY = "READONLY You can't write against a read only replica.";
    /// A write while `min-replicas-to-write` is not met.
    NO_REPLICAS = "NOREPLICAS Not enough good replicas to write.";
    /// The key holds another type.
    WRONG_TYPE = "WRONGTYPE Operation against a key holding the wrong kind of value";
    /// Keys or shard channels in several slots, which Redis Cluster refuses.
    CROSS_SLOT = "CROSSSLOT Keys in request don't hash to the same slot";
    /// An option that does not exist, or options that exclude each other.
    SYNTAX = "ERR syntax error";
    /// Not an integer of 64 bits in canonical form.
    NOT_INTEGER = "ERR value is not an integer or out of range";
    /// Not a floating-point number.
    NOT_FLOAT = "ERR value is not a valid float";
    /// A sum that does not fit 64 bits.
    OVERFLOW = "ERR increment or decrement would overflow";
    /// A sum that is NaN or infinite.
    NAN_OR_INFINITY = "ERR increment would produce NaN or Infinity";
    /// A required key does not exist.
    NO_SUCH_KEY = "ERR no such key";
    /// A string would exceed the maximum size of a bulk string.
    STRING_TOO_LONG = "ERR string exceeds maximum allowed size (proto-max-bulk-len)";
    /// A negative offset where none is allowed.
    OFFSET_OUT_OF_RANGE = "ERR offset is out of range";
    /// A bit offset that is invalid, or lies beyond the longest string.
    BIT_OFFSET = "ERR bit offset is not an integer or out of range";
    /// A string that is not a HyperLogLog.
    NOT_HYPERLOGLOG = "WRONGTYPE Key is not a valid HyperLogLog string value.";
    /// A HyperLogLog with corrupt registers.
    CORRUPT_HYPERLOGLOG = "INVALIDOBJ Corrupted HLL object detected";
    /// HINCRBY on a field that is not an integer.
    HASH_NOT_INTEGER = "ERR hash value is not an integer";
    /// HINCRBYFLOAT on a field that is not a number.
    HASH_NOT_FLOAT = "ERR hash value is not a float";
    /// IFDEQ or IFDNE with a digest of the wrong length.
    NOT_DIGEST = "ERR must be exactly 16 hexadecimal characters";
    /// DELEX with a condition, on a key that is not a string.
    CONDITION_NEEDS_STRING = "ERR Key should be of string type if conditions are specified";
    /// DELEX with an unknown condition.
    INVALID_CONDITION = "ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE";
    /// Fewer fields than were announced, where options may follow.
    TOO_FEW_FIELDS = "ERR wrong number of arguments";
    /// HEXPIRE or a related command with conditions that exclude each other.
    MULTIPLE_CONDITIONS = "ERR Multiple condition flags specified";
    /// HGETEX or HSETEX that ends with EX or a similar option, without a time.
    NO_EXPIRE_TIME = "ERR missing expire time";
    /// A write of members that must both exist and not exist.
    NX_AND_XX = "ERR XX and NX options at the same time are not compatible";
    /// A count that is negative, or not an integer.
    NOT_POSITIVE = "ERR value is out of range, must be positive";
    /// A number of keys that is not positive.
    NUMKEYS = "ERR numkeys should be greater than 0";
    /// MSETEX with a number of keys that is not positive.
    INVALID_NUMKEYS = "ERR invalid numkeys value";
    /// MSETEX with fewer pairs than it has announced.
    PAIRS_MISMATCH = "ERR wrong number of key-value pairs";
    /// More keys announced than there are arguments.
    TOO_FEW_KEYS = "ERR Number of keys can't be greater than number of args";
    /// More random elements than a reply may hold.
    REPLY_TOO_LONG = "ERR the reply would be longer than 512 MB";
    /// A LIMIT below 0.
    NEGATIVE_LIMIT = "ERR LIMIT can't be negative";
    /// An integer that is not a cursor.
    INVALID_CURSOR = "ERR invalid cursor";
    /// NOVALUES in a scan other than HSCAN.
    NOVALUES_OUTSIDE_HSCAN = "ERR NOVALUES option can only be used in HSCAN";
    /// SELECT, MOVE, COPY or SWAPDB beyond the last database.
    DB_OUT_OF_RANGE = "ERR DB index is out of range";
    /// Memory is full and nothing may be evicted.
    OUT_OF_MEMORY = "OOM command not allowed when used memory > 'maxmemory'.";
    /// The data exceeds `maxdisk` and nothing may be evicted. Clients know the code OOM as "the server is full".
    ABOVE_MAXDISK = "OOM command not allowed when used disk > 'maxdisk'. Delete keys, or raise the limit.";
    /// The disk is nearly full. MISCONF is what Redis says when it cannot persist.
    DISK_FULL = "MISCONF The disk is nearly full: writes are refused until there is room. Make some, or delete keys; reads go on";
    /// RESTORE over a key without REPLACE.
    BUSY_KEY = "BUSYKEY Target key name already exists.";
    /// SORT of an element that is not a number.
    NOT_SORTABLE = "ERR One or more scores can't be converted into double";
    /// EVALSHA of a script that was never run or loaded, or has been evicted.
    NO_SCRIPT = "NOSCRIPT No matching script. Please use EVAL.";
    /// EXEC after a queued command was refused.
    EXEC_ABORTED = "EXECABORT Transaction discarded because of previous errors.";
    /// Source and destination are the same.
    SAME_OBJECT = "ERR source and destination objects are the same";
}
