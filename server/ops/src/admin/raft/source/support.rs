//! Tests whether TinyKV accepts a command's arguments, by executing it on a private data set. The real handlers decide, so no list of
//! options has to be kept in sync with them.
//!
//! That data set lacks the source's data, so a well-formed command may fail on it too. An error therefore counts only if it is a
//! syntax error, or if it is the same with and without the command's keys.

use std::borrow::Cow;
use std::collections::BTreeSet;

use bytes::BytesMut;
use commands::error::CommandError;
use commands::number::parse_i64;
use commands::spec::Group;
use node::services::Shared;
use resp::{Frame, FrameDecoder};
use state_machine::{Call, framing};
use storage::engine::memory::MemoryEngine;

use super::connection::{SourceError, SourceResult};
use crate::transfer::import::scratch::Scratch;

/// Larger numbers are clamped to this, so that no offset or count takes much memory or time.
const MAX_NUMBER: i64 = 64;

/// No option has a longer name.
const MAX_WORD_BYTES: usize = 16;

pub(super) struct SupportCheck {
    scratch: Scratch,
    /// The [shapes](shape) of accepted commands. They are not executed again.
    accepted: BTreeSet<Vec<u8>>,
}

fn failed(error: impl std::fmt::Display) -> SourceError {
    SourceError::Other(format!("this node cannot try commands: {error}"))
}

impl SupportCheck {
    pub(super) fn new(shared: &Shared) -> SourceResult<Self> {
        let scratch = Scratch::open(MemoryEngine::new(), 0, shared.store.time.unix_now_ms());
        Ok(Self {
            scratch: scratch.map_err(failed)?,
            accepted: BTreeSet::new(),
        })
    }

    /// Whether a library of functions loads.
    pub(super) fn loads(&self, code: &[u8]) -> SourceResult<bool> {
        let error = self.error_of(0, &[vec![b"FUNCTION", b"LOAD", code]])?;
        Ok(error.is_none())
    }

    /// Whether the handler accepts the arguments in database `db`. The caller must have checked the arity.
    pub(super) fn accepts(&mut self, call: Call<'_>, db: u32) -> SourceResult<bool> {
        let group = call.command.spec.group;
        // A script needs the source's data. MONITOR shows the commands that it has called.
        if group == Group::Scripting {
            return Ok(true);
        }
        let keys: BTreeSet<_> = call.command.spec.keys.positions(call.args).collect();
        let shape = shape(call.args, &keys);
        if self.accepted.contains(&shape) {
            return Ok(true);
        }
        let lowered = with_small_numbers(call.args, &keys);
        let command: Vec<&[u8]> = lowered.iter().map(AsRef::as_ref).collect();
        // Some handlers read their options only if the key exists.
        let mut with_keys: Vec<_> = call.keys().filter_map(|key| maker(group, key)).collect();
        with_keys.push(command.clone());
        let is_refused = match self.error_of(db, &with_keys)? {
            Some(error) if error == CommandError::SYNTAX.to_string() => true,
            Some(error) if error == CommandError::NO_SUCH_KEY.to_string() => false,
            // The scratch data has no index. What is missing of search is refused by name.
            Some(error) if group == Group::Search => error.contains("is not supported"),
            // Their other errors depend on how the key was created, or on numbers that were made small.
            Some(_) if matches!(group, Group::Paged(_)) => false,
            // Many errors of modules have no code.
            Some(error) if error.starts_with("ERR") || group.module().is_some() => {
                self.error_of(db, &[command])? == Some(error)
            }
            _ => false,
        };
        if !is_refused {
            self.accepted.insert(shape);
        }
        Ok(!is_refused)
    }

    /// Executes commands on empty databases. Returns the error of the last one.
    fn error_of(&self, db: u32, commands: &[Vec<&[u8]>]) -> SourceResult<Option<String>> {
        let mut all = BytesMut::new();
        framing::push(&mut all, &[b"FLUSHALL"]);
        commands
            .iter()
            .for_each(|args| framing::push(&mut all, args));
        let mut decoder = FrameDecoder::new();
        decoder.push(&self.scratch.execute(db, all.freeze()).map_err(failed)?);
        let replies = std::iter::from_fn(|| decoder.next_frame().ok().flatten());
        Ok(match replies.last() {
            Some(Frame::Error(text)) => Some(String::from_utf8_lossy(&text).into_owned()),
            _ => None,
        })
    }
}

/// A command that creates `key` with the type that the commands of `group` expect.
fn maker(group: Group, key: &[u8]) -> Option<Vec<&[u8]>> {
    Some(match group {
        Group::Hash => vec![b"HSET", key, b"a", b"1"],
        Group::List => vec![b"RPUSH", key, b"a"],
        Group::Set => vec![b"SADD", key, b"a"],
        Group::SortedSet | Group::Geo => vec![b"ZADD", key, b"1", b"a"],
        Group::Stream => vec![b"XADD", key, b"0-1", b"a", b"1"],
        Group::Json => vec![b"JSON.SET", key, b"$", b"{}"],
        Group::Bloom => vec![b"BF.ADD", key, b"a"],
        _ => return None,
    })
}

/// Reduces a command to the words that may be options, in their positions. A payload is reduced to its type byte.
fn shape(args: &[&[u8]], keys: &BTreeSet<usize>) -> Vec<u8> {
    let mut shape = Vec::new();
    for (at, arg) in args.iter().enumerate() {
        match arg.first() {
            _ if keys.contains(&at) => {}
            Some(first) if first.is_ascii_alphabetic() && arg.len() <= MAX_WORD_BYTES => {
                shape.extend_from_slice(arg);
            }
            Some(first) if !first.is_ascii_alphanumeric() => shape.push(*first),
            _ => {}
        }
        shape.push(b' ');
    }
    shape
}

fn with_small_numbers<'a>(args: &[&'a [u8]], keys: &BTreeSet<usize>) -> Vec<Cow<'a, [u8]>> {
    // A number that counts arguments must not be clamped.
    let most = MAX_NUMBER.max(args.len() as i64);
    let lower = |(at, arg): (usize, &&'a [u8])| {
        // BITFIELD has offsets such as `#5`.
        let (mark, digits) = arg.split_at(usize::from(arg.starts_with(b"#")));
        match parse_i64(digits).filter(|_| !keys.contains(&at)) {
            Some(number) => {
                let lowered = number.clamp(-most, most).to_string();
                Cow::Owned([mark, lowered.as_bytes()].concat())
            }
            None => Cow::Borrowed(*arg),
        }
    };
    args.iter().enumerate().map(lower).collect()
}
