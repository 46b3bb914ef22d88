//! Blocking commands: BLPOP and related commands, and XREAD, XREADGROUP and TS.READ with BLOCK.
//!
//! Their handlers never block: inside a transaction or a script they reply at once. `route::wait` decides which clients wait,
//! and where. The command's row ([`Blocking`]) gives it the keys, the timeout, and the test for available data.

use keyspace::dataset::{Object, View};
use keyspace::types::Kind;
use keyspace::types::stream::StreamId;
use resp::Frame;
use storage::level::{Level, REDIS_8};

use super::args::Args;
use super::context::ReadContext;
use super::error::{CommandError, CommandResult};
use super::key_specs::{KeySpec, TAKE};
use super::number::{parse_f64, parse_i64};
use super::positions::Keys;
use super::spec::{Command, Flags};
use super::stream;

/// The keys of BLPOP and related commands.
pub(super) const BEFORE_TIMEOUT: &[KeySpec] = &[TAKE.range(1, -2, 1)];

/// The keys of BLMPOP and BZMPOP.
pub(super) const AFTER_TIMEOUT: &[KeySpec] = &[TAKE.counted(2)];

/// What a command finds at the keys that it waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ready {
    /// Nothing: the command blocks.
    Nothing,
    /// Data for a reply.
    Something,
    /// An error for a new command. Clients that are already blocked stay blocked.
    Wrong,
}

/// How a command blocks.
#[derive(Clone, Copy, Debug)]
pub struct Blocking {
    /// The keys that it waits for.
    pub keys: Keys,
    /// Returns the timeout in milliseconds, 0 for none. `None` if these arguments, the name first, are invalid or do not block.
    pub timeout_ms: fn(&[&[u8]]) -> Option<u64>,
    /// Returns the wait condition for each of its keys.
    pub wants: fn(&[&[u8]]) -> Want,
    /// Checks whether the command would find data.
    pub ready: ReadyFn,
    /// Undoes the pop. Set for a command whose reply holds the only copy of the popped elements.
    pub put_back: Option<PutBackFn>,
}

impl Blocking {
    /// The command with only those of its awaited keys that pass `keeps`. The arguments begin with the name.
    pub fn with_only(&self, args: &[&[u8]], keeps: impl Fn(&[u8]) -> bool) -> Vec<Vec<u8>> {
        let positions: Vec<_> = self.keys.positions(args).collect();
        let mut kept: Vec<_> = args.iter().copied().map(Some).collect();
        for &at in positions.iter().filter(|at| !keeps(args[**at])) {
            kept[at] = None;
            if self.keys.streams > 0 {
                kept[at + positions.len()] = None;
            }
        }
        let count = positions
            .iter()
            .filter(|at| kept[**at].is_some())
            .count()
            .to_string();
        if let Ok(at @ 1..) = usize::try_from(self.keys.counted) {
            kept[at] = Some(count.as_bytes());
        }
        kept.into_iter().flatten().map(<[u8]>::to_vec).collect()
    }

    /// The keys through which a log entry serves the blocked client early. All members must find the same keys.
    pub fn keys_at(&self, level: Level, want: &Want) -> Keys {
        match want {
            // Older members look for STREAMS as if GROUP came first.
            Want::News(..) if level < REDIS_8 => Keys {
                streams: 4,
                ..Keys::NONE
            },
            _ => self.keys,
        }
    }
}

/// A command's name and arguments.
pub type OwnedArguments = Vec<Vec<u8>>;

/// How a blocking read of one key fixes its position before it waits, and what it replies if the wait ends without enough data.
#[derive(Debug)]
pub struct ReadCursor {
    /// The name of the command that reads the key's current position.
    pub position: &'static str,
    /// Builds the command that waits, from the client's arguments and the reply to `position`. It replies with null if it must wait.
    pub waiting_form: fn(&[&[u8]], &[u8]) -> OwnedArguments,
    /// Builds the command that reads whatever is there, from the waiting form.
    pub final_form: fn(&[&[u8]]) -> OwnedArguments,
}

/// Checks the keys of a request for data. The arguments begin with the name.
pub type ReadyFn = fn(&ReadContext<'_>, Keys, &[&[u8]]) -> storage::Result<Ready>;

/// Builds the command that undoes a pop, from the pop's arguments and reply. `None` if the reply holds no element.
pub type PutBackFn = fn(&[&[u8]], &Frame) -> Option<Vec<Vec<u8>>>;

/// Counts the elements that a command adds, by its arguments.
pub type CountFn = fn(&[&[u8]]) -> usize;

/// The wait condition of a blocked client at a key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Want {
    /// An element of a list.
    List,
    /// This many elements of a list, all at once. The number is at least 2.
    ListOf(usize),
    /// A member of a sorted set.
    SortedSet,
    /// A stream entry that this group has not delivered. With a number, also a pending entry that has been idle for that many milliseconds.
    News(Box<[u8]>, Option<u64>),
    /// An entry of a stream, only to read it.
    Entries,
    /// Samples of a time series, only to read them. The deletion of the key ends the wait too.
    Samples,
}

/// The data that a key has for the blocked clients with one [`Want`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Supply {
    /// Enough for this many clients, if each pops as few elements as it may.
    For(usize),
    /// Nothing until this time in milliseconds, unless the key changes.
    From(u64),
    /// A stream with this last entry, or no entry. Each reader has its own position.
    UpTo(Option<StreamId>),
    /// A value that any change may make sufficient. Each reader has its own condition.
    Unknown,
}

impl Want {
    /// Whether the blocked client only reads, and so needs no log entry.
    pub fn only_reads(&self) -> bool {
        matches!(self, Self::Entries | Self::Samples)
    }

    /// Whether time alone can satisfy the condition, without a write.
    pub fn comes_with_time(&self) -> bool {
        matches!(self, Self::News(_, Some(_)))
    }

    /// The data that `key` has for `clients` blocked clients with this condition.
    pub fn supply(&self, view: &View<'_>, key: &[u8], clients: usize) -> storage::Result<Supply> {
        let elements = |kind, each: usize| {
            let size = view.size(key)?.filter(|(found, _)| *found == kind);
            let shares = size.map_or(0, |(_, size)| size / each);
            Ok(Supply::For(shares.min(clients)))
        };
        let group = match self {
            Self::List => return elements(Kind::List, 1),
            Self::ListOf(count) => return elements(Kind::List, *count),
            Self::SortedSet => return elements(Kind::ZSet, 1),
            Self::News(group, claim_ms) => Some((group, *claim_ms)),
            Self::Entries => None,
            Self::Samples if view.exists(key)? => return Ok(Supply::Unknown),
            Self::Samples => return Ok(Supply::For(0)),
        };
        let object = view.peek_part(key, || match group {
            // If none is idle yet, the oldest tells when one will be.
            Some((group, claim_ms)) => {
                stream::needs::of_group(group, stream::needs::news(clients, claim_ms.map(|_| 0)))
            }
            None => stream::needs::last(),
        })?;
        let stream = object.as_ref().and_then(Object::stream);
        let Some((group, claim_ms)) = group else {
            return Ok(Supply::UpTo(stream.and_then(|it| it.last_entry_id())));
        };
        let Some((stream, group)) = stream.and_then(|it| Some((it, it.group(group)?))) else {
            // All clients get the error that the group is gone.
            return Ok(Supply::For(clients));
        };
        let first = group.last_id.next();
        let first = first.filter(|first| stream.last_entry_id() >= Some(*first));
        let news = first.map(|first| stream.entries(first..=StreamId::MAX).take(clients).count());
        let news = news.unwrap_or(0);
        let Some(claim_ms) = claim_ms else {
            return Ok(Supply::For(news));
        };
        let level = view.dataset().level();
        let idle = stream::delivery::due(stream, group, claim_ms, view.now_ms(), level);
        let count = news + idle.take(clients - news).count();
        let next = || stream::delivery::due(stream, group, 0, 0, level).next();
        Ok(match (count == 0).then(next).flatten() {
            Some(oldest) => Supply::From(oldest.delivered_ms.saturating_add(claim_ms)),
            None => Supply::For(count),
        })
    }
}

/// For `brings`: one element.
pub(super) fn one(_: &[&[u8]]) -> usize {
    1
}

/// For `brings`: each argument after the key.
pub(super) fn each_argument(args: &[&[u8]]) -> usize {
    args.len().saturating_sub(2)
}

impl<H: Copy> Command<H> {
    /// Makes it a blocking command.
    pub const fn waits(mut self, waits: Blocking) -> Self {
        self.traits.waits = Some(waits);
        self.flags(Flags::BLOCKING)
    }

    /// Makes it a blocking read with a cursor. As in Redis, a command of a module gets no flag for that.
    pub const fn waits_with_cursor(mut self, waits: Blocking, cursor: &'static ReadCursor) -> Self {
        self.traits.waits = Some(waits);
        self.traits.cursor = Some(cursor);
        self
    }

    /// See [`Blocking::put_back`].
    pub fn put_back(&self) -> Option<PutBackFn> {
        self.traits.waits.as_ref()?.put_back
    }

    /// The timeout of a request in milliseconds, 0 for none. `None` if the request does not block.
    #[inline]
    pub fn timeout_ms(&self, args: &[&[u8]]) -> Option<u64> {
        let waits = self.traits.waits.as_ref()?;
        (waits.timeout_ms)(args)
    }
}

/// Takes a timeout in seconds, with fractions, and returns milliseconds.
pub(super) fn seconds(args: &mut Args<'_>) -> CommandResult<u64> {
    let wrong = || CommandError::reply("ERR timeout is not a float or out of range");
    let seconds = parse_f64(args.bytes()?).ok_or_else(wrong)?;
    let ms = (seconds * 1000.0).ceil();
    if ms > i64::MAX as f64 {
        return Err(CommandError::reply("ERR timeout is out of range"));
    }
    not_negative(ms as i64)
}

/// Takes a timeout in whole milliseconds.
pub(super) fn milliseconds(args: &mut Args<'_>) -> CommandResult<u64> {
    let wrong = CommandError::of_text("ERR timeout is not an integer or out of range");
    not_negative(parse_i64(args.bytes()?).ok_or(wrong)?)
}

fn not_negative(ms: i64) -> CommandResult<u64> {
    u64::try_from(ms).map_err(|_| CommandError::reply("ERR timeout is negative"))
}

/// The timeout of a command that has it as its last argument.
pub(super) fn last(args: &[&[u8]]) -> Option<u64> {
    let name_and_last = [args.first()?, *args.last()?];
    seconds(&mut Args::new(&name_and_last)).ok()
}

/// Looks for a collection of this kind at any of the keys.
pub(super) fn collections(
    ctx: &ReadContext<'_>,
    keys: Keys,
    args: &[&[u8]],
    kind: Kind,
) -> storage::Result<Ready> {
    let mut is_wrong = false;
    for position in keys.positions(args) {
        match ctx.view.size(args[position])? {
            None => {}
            Some((found, _)) if found == kind => return Ok(Ready::Something),
            Some(_) => is_wrong = true,
        }
    }
    Ok(if is_wrong {
        Ready::Wrong
    } else {
        Ready::Nothing
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_are_seconds_with_fractions() {
        let ms = |text: &str| {
            let args = [b"blpop".as_slice(), text.as_bytes()];
            seconds(&mut Args::new(&args)).map_err(|error| error.to_string())
        };
        assert_eq!(ms("0"), Ok(0));
        assert_eq!(ms("0.0001"), Ok(1));
        assert_eq!(ms("1.5"), Ok(1500));
        assert_eq!(ms("-1"), Err("ERR timeout is negative".to_owned()));
        for text in ["x", "nan", ""] {
            let refused = ms(text).expect_err(text);
            assert_eq!(refused, "ERR timeout is not a float or out of range");
        }
        for text in ["inf", "1e300"] {
            assert_eq!(ms(text), Err("ERR timeout is out of range".to_owned()));
        }
    }
}
