//! The check's connection to the source. Each reply is bounded in time and size. After a failure the next command opens a new connection,
//! because some proxies hang up on a forbidden command.

use std::fmt;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use commands::docs;
use node::services::Shared;
use os::outbound::Outbound;
use resp::{Frame, FrameDecoder};

use crate::transfer::replicaof::login;

/// The longest wait for a reply, unless `repl-timeout` is shorter.
const REPLY_LIMIT: Duration = Duration::from_secs(10);

/// A larger reply closes the connection. A MONITOR sample ends at this size.
const MAX_BYTES: usize = 16 << 20;

const READ_BYTES: usize = 256 << 10;

/// The report cuts names from the source to this length.
const MAX_NAME_CHARS: usize = 64;

pub(super) type SourceResult<T> = Result<T, SourceError>;

/// Why a query has no result. It never holds the text of an error reply, which may quote arguments.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum SourceError {
    #[error("the source does not know {0}: it is renamed, disabled, or newer than the source")]
    Unknown(String),
    #[error("the source does not allow the user to run {0}")]
    Forbidden(String),
    /// The command exists.
    #[error("the source refuses the arguments of {0}")]
    Arguments(String),
    /// The command, and the error's code.
    #[error("the source answers {0} with the error {1}")]
    Refused(String, String),
    #[error("{0}")]
    Other(String),
}

impl SourceError {
    fn of_error(command: String, error: &[u8]) -> Self {
        let error = String::from_utf8_lossy(error);
        let code = error.split(' ').next().unwrap_or_default();
        let says = |words| error.to_ascii_lowercase().contains(words);
        if code == "NOPERM" {
            Self::Forbidden(command)
        } else if says("unknown command") || says("unknown subcommand") {
            Self::Unknown(command)
        } else if says("wrong number of arguments") || says("not an integer") {
            Self::Arguments(command)
        } else {
            Self::Refused(command, shown(code))
        }
    }

    /// The error for a reply that is not in Redis's format.
    pub(super) fn unexpected_reply(command: &str) -> Self {
        Self::Other(format!("the source's reply to {command} is not understood"))
    }

    fn broken(error: std::io::Error) -> Self {
        Self::Other(format!("the connection has failed: {error}"))
    }

    fn other(why: impl fmt::Display) -> Self {
        Self::Other(why.to_string())
    }
}

/// Makes a name from the source safe for the report.
pub(super) fn shown(name: &str) -> String {
    let letters = name.chars().filter(char::is_ascii_graphic);
    letters.take(MAX_NAME_CHARS).collect()
}

/// The name of a command, such as `ACL DRYRUN`, without its arguments: they may be secret.
fn name_of(args: &[impl AsRef<[u8]>]) -> String {
    let words: Vec<_> = args.iter().map(AsRef::as_ref).collect();
    let is_container = |name: &[u8]| {
        let name = String::from_utf8_lossy(name).to_ascii_lowercase();
        docs::of(&format!("{name}|help")).is_some()
    };
    let len = if is_container(words[0]) { 2 } else { 1 };
    String::from_utf8_lossy(&words[..len].join(&b' ')).into_owned()
}

/// A reply to INFO.
pub(super) struct Info {
    text: String,
}

impl Info {
    /// Names and values.
    pub(super) fn fields(&self) -> impl Iterator<Item = (&str, &str)> {
        self.text.lines().filter_map(|line| line.split_once(':'))
    }

    pub(super) fn has_section(&self, name: &str) -> bool {
        let mut headings = self.text.lines().filter_map(|it| it.strip_prefix("# "));
        headings.any(|heading| heading == name)
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.fields().find(|field| field.0 == name).map(|it| it.1)
    }

    pub(super) fn text(&self, name: &str) -> SourceResult<&str> {
        let lacks = || SourceError::Other(format!("the source's INFO has no {name}"));
        self.get(name).ok_or_else(lacks)
    }

    pub(super) fn number(&self, name: &str) -> SourceResult<u64> {
        let number = self.text(name)?.parse();
        number.map_err(|_| SourceError::unexpected_reply("INFO"))
    }
}

/// Extracts the part `name` from an INFO value such as `keys=1,expires=0`.
pub(super) fn part<'a>(value: &'a str, name: &str) -> Option<&'a str> {
    let mut parts = value.split(',');
    parts.find_map(|part| part.strip_prefix(name)?.strip_prefix('='))
}

/// Parses a [`part`] as a number; 0 if it is missing.
pub(super) fn count(value: &str, name: &str) -> u64 {
    let number = part(value, name).and_then(|number| number.parse().ok());
    number.unwrap_or(0)
}

pub(super) struct SourceConnection<'a> {
    shared: &'a Shared,
    address: (&'a str, u16),
    is_wanted: &'a (dyn Fn() -> bool + Sync),
    deadline: Instant,
    link: Option<(Outbound<'a>, FrameDecoder)>,
}

impl<'a> SourceConnection<'a> {
    /// Connects and logs in. All queries fail after `time_limit`.
    pub(super) fn open(
        shared: &'a Shared,
        address: (&'a str, u16),
        time_limit: Duration,
        is_wanted: &'a (dyn Fn() -> bool + Sync),
    ) -> SourceResult<Self> {
        let mut connection = Self {
            shared,
            address,
            is_wanted,
            deadline: Instant::now() + time_limit,
            link: None,
        };
        connection.link = Some(connection.connect()?);
        Ok(connection)
    }

    /// Fails if the deadline has passed, or the check is cancelled.
    pub(super) fn has_time(&self) -> SourceResult<()> {
        match Instant::now() < self.deadline && (self.is_wanted)() {
            true => Ok(()),
            false => Err(SourceError::other("the check has run out of time")),
        }
    }

    fn timeout(&self) -> Duration {
        let timeout_seconds = self.shared.store.config.load().replication.timeout_seconds;
        REPLY_LIMIT.min(Duration::from_secs(timeout_seconds))
    }

    /// Connects and logs in with the settings of REPLICAOF.
    fn connect(&self) -> SourceResult<(Outbound<'a>, FrameDecoder)> {
        let outbound = login::begin(self.shared, self.address, self.timeout(), self.is_wanted)
            .map_err(|error| {
                SourceError::Other(format!("cannot connect to the source: {error}"))
            })?;
        let mut link = (outbound, FrameDecoder::new());
        let replies = self.replies(&mut link, 1);
        let replies =
            replies.map_err(|why| SourceError::Other(format!("{why} ({})", login::TLS_ADVICE)))?;
        let Some(Frame::Error(error)) = replies.first() else {
            return Ok(link);
        };
        let error = String::from_utf8_lossy(error);
        Err(SourceError::Other(match error.split(' ').next() {
            Some(code @ ("LOADING" | "BUSY" | "MASTERDOWN")) => {
                format!("the source answers {code}: check again when it is ready")
            }
            code => format!(
                "the source refuses the login with {}",
                login::refusal_advice(self.shared, &shown(code.unwrap_or_default()))
            ),
        }))
    }

    fn replies(
        &self,
        (outbound, decoder): &mut (Outbound<'a>, FrameDecoder),
        count: usize,
    ) -> SourceResult<Vec<Frame>> {
        let (started, mut bytes, mut replies) = (Instant::now(), 0, Vec::new());
        while replies.len() < count {
            let reply = decoder.next_frame();
            let reply = reply
                .map_err(|_| SourceError::other("the source does not speak Redis's protocol"))?;
            if let Some(reply) = reply {
                replies.push(reply);
                continue;
            }
            self.has_time()?;
            if started.elapsed() >= self.timeout() {
                return Err(SourceError::other("the source does not answer in time"));
            }
            if bytes > MAX_BYTES {
                return Err(SourceError::other("the source's reply is too large"));
            }
            let received = outbound.receive(decoder.buffer_mut(), READ_BYTES);
            bytes += received.map_err(SourceError::broken)?;
        }
        Ok(replies)
    }

    /// Pipelines commands that have the same name. Fails if one of them does.
    pub(super) fn ask_all<A: AsRef<[u8]>>(
        &mut self,
        commands: &[Vec<A>],
    ) -> SourceResult<Vec<Frame>> {
        self.has_time()?;
        let mut link = self.link.take().map_or_else(|| self.connect(), Ok)?;
        for command in commands {
            link.0.send(command).map_err(SourceError::broken)?;
        }
        let replies = self.replies(&mut link, commands.len())?;
        self.link = Some(link);
        match replies.iter().find(|reply| reply.is_error()) {
            Some(error) => Err(SourceError::of_error(
                name_of(&commands[0]),
                error.as_bytes().unwrap_or_default(),
            )),
            None => Ok(replies),
        }
    }

    pub(super) fn ask(&mut self, command: &[&str]) -> SourceResult<Frame> {
        let reply = self.ask_all(&[command.to_vec()])?.pop();
        Ok(reply.unwrap_or(Frame::Null))
    }

    /// Sends a command whose reply is an array.
    pub(super) fn list(&mut self, command: &[&str]) -> SourceResult<Vec<Frame>> {
        match self.ask(command)? {
            Frame::Array(items) => Ok(items),
            _ => Err(SourceError::unexpected_reply(&name_of(command))),
        }
    }

    /// Sends a command whose reply has the format of INFO.
    pub(super) fn info(&mut self, command: &[&str]) -> SourceResult<Info> {
        let reply = self.ask(command)?;
        let text = reply.as_bytes();
        let text = text.ok_or_else(|| SourceError::unexpected_reply(&name_of(command)))?;
        Ok(Info {
            text: String::from_utf8_lossy(text).into_owned(),
        })
    }

    /// Collects MONITOR's lines for `length`, or up to about `max_lines`. The caller examines them only afterwards, so that no output piles
    /// up in the source's memory.
    pub(super) fn monitor(&mut self, length: Duration, max_lines: usize) -> SourceResult<BytesMut> {
        self.ask(&["MONITOR"])?;
        // Closing the connection ends MONITOR on every version.
        let Some((mut outbound, mut decoder)) = self.link.take() else {
            unreachable!("an answer leaves the connection open");
        };
        let (started, mut lines) = (Instant::now(), decoder.buffer_mut().split());
        let (mut counted_bytes, mut count) = (0, 0);
        while started.elapsed() < length && count < max_lines && lines.len() < MAX_BYTES {
            self.has_time()?;
            let received = outbound.receive(&mut lines, READ_BYTES);
            received
                .map_err(|error| SourceError::Other(format!("MONITOR was interrupted: {error}")))?;
            let new = lines[counted_bytes..].iter();
            count += new.filter(|byte| **byte == b'\n').count();
            counted_bytes = lines.len();
        }
        Ok(lines)
    }
}
