//! A parsed command about clients, and its execution on this node's own clients.

use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use commands::number::parse_i64;
use raftstore::clock::wall_ms;
use transport::ForwardError;

use super::filter::ClientFilter;
use super::line;
use crate::services::Shared;
use crate::store::pause::{self, PauseMode};
use storage::proto::remote::{ClientsQuery, Numbers};

/// The subcommand of [`ClientCommand::Learn`].
pub(super) const LEARN: &[u8] = b"learn";

/// The subcommand of [`ClientCommand::Drain`].
pub(super) const DRAIN: &[u8] = b"drain";

/// A command about clients.
#[derive(Debug, PartialEq, Eq)]
pub enum ClientCommand {
    /// CLIENT LIST
    List(ClientFilter),
    /// CLIENT KILL
    Kill(ClientFilter),
    /// CLIENT UNBLOCK client-id [TIMEOUT | ERROR]
    Unblock {
        /// The connection's id.
        id: u64,
        /// Unblock with an error instead of a timeout.
        with_error: bool,
    },
    /// CLIENT PAUSE timeout [WRITE | ALL]
    Pause(PauseMode, Duration),
    /// CLIENT UNPAUSE
    Unpause,
    /// `CLIENT learn`, which only nodes can send. It only delivers the pause state that travels with every command.
    Learn,
    /// `CLIENT drain`, also only between nodes: the receiver was the master, and Sentinel clients are about to learn of another.
    Drain,
}

impl ClientCommand {
    /// Parses a command. `args` begins with its name and the subcommand's name.
    pub fn parse(args: &[&[u8]]) -> CommandResult<Self> {
        let name = args.get(1).copied().unwrap_or_default();
        let mut args = Args::of_subcommand(args);
        let client_command = match name.to_ascii_lowercase().as_slice() {
            b"list" => Self::List(ClientFilter::of_list(&mut args)?),
            b"kill" => Self::Kill(ClientFilter::of_kill(&mut args)?),
            b"unblock" => unblocks(&mut args)?,
            b"pause" => pauses(&mut args)?,
            b"unpause" => Self::Unpause,
            LEARN => Self::Learn,
            DRAIN => Self::Drain,
            _ => return Err(CommandError::wrong_subcommand("CLIENT", name)),
        };
        args.finish()?;
        Ok(client_command)
    }
}

fn unblocks(args: &mut Args<'_>) -> CommandResult<ClientCommand> {
    let id = args.int()?;
    let with_error = args.flag("ERROR");
    if !with_error && !args.is_empty() && !args.flag("TIMEOUT") {
        return Err(CommandError::reply(
            "ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR",
        ));
    }
    Ok(ClientCommand::Unblock {
        // No client has the id 0.
        id: u64::try_from(id).unwrap_or(0),
        with_error,
    })
}

fn pauses(args: &mut Args<'_>) -> CommandResult<ClientCommand> {
    let length_ms = args.bytes()?;
    let mode = if args.remaining() > 1 {
        let name = args.all().get(1).copied().unwrap_or_default();
        return Err(CommandError::wrong_subcommand("CLIENT", name));
    } else if args.flag("WRITE") {
        PauseMode::Write
    } else if args.is_empty() || args.flag("ALL") {
        PauseMode::All
    } else {
        let text = "ERR CLIENT PAUSE mode must be WRITE or ALL";
        return Err(CommandError::reply(text));
    };
    Ok(ClientCommand::Pause(mode, length(length_ms)?))
}

/// Parses the length of a pause. Its end must fit in a Unix time.
fn length(milliseconds: &[u8]) -> CommandResult<Duration> {
    let length_ms = parse_i64(milliseconds).ok_or(CommandError::reply(
        "ERR timeout is not an integer or out of range",
    ))?;
    let length_ms =
        u64::try_from(length_ms).map_err(|_| CommandError::reply("ERR timeout is negative"))?;
    if length_ms > i64::MAX as u64 - wall_ms() {
        return Err(CommandError::reply("ERR timeout is out of range"));
    }
    Ok(Duration::from_millis(length_ms))
}

pub(super) fn list(shared: &Shared, filter: &ClientFilter, asked_by: Option<u64>) -> String {
    let mut lines = String::new();
    for client in filter.choose(shared, asked_by) {
        let line = line::of(&client, shared);
        let _ = writeln!(lines, "{line}"); // writing to a String does not fail
    }
    lines
}

/// Closes the matching connections and returns their number. If the caller's connection matches, it gets its reply first.
pub(super) fn kill(shared: &Shared, filter: &ClientFilter, asked_by: Option<u64>) -> u64 {
    let mut closed = 0;
    for client in filter.choose(shared, asked_by) {
        // An id may be given twice, and counts once.
        if Some(client.id) != asked_by {
            closed += u64::from(shared.clients.kill(&client));
        } else if !client.closes_after_reply() {
            client.close_after_reply();
            closed += 1;
        }
    }
    closed
}

pub(super) fn unblock(shared: &Shared, id: u64, with_error: bool) -> bool {
    let client = shared.clients.get(id);
    client.is_some_and(|client| client.release(with_error))
}

/// Parses another node's command, and learns the pause that travels with it. A command that does not parse comes from a newer version.
fn accept(shared: &Shared, query: &ClientsQuery) -> Result<ClientCommand, ForwardError> {
    let args = Vec::from_iter(query.args.iter().map(|arg| &arg[..]));
    let command = ClientCommand::parse(&args).map_err(|error| ForwardError::Refused {
        reason: error.to_string(),
    })?;
    let known = query.pause.unwrap_or_default();
    pause::learn(&shared.store, &known);
    match command {
        ClientCommand::Pause(mode, length) => {
            pause::begin(&shared.store, mode, length, known.version)
        }
        ClientCommand::Unpause => shared.store.pause.end(),
        _ => {}
    }
    Ok(command)
}

/// Answers another node's CLIENT LIST.
pub fn own_list(shared: &Shared, query: &ClientsQuery) -> Result<String, ForwardError> {
    Ok(match accept(shared, query)? {
        ClientCommand::List(filter) => list(shared, &filter, None),
        _ => String::new(),
    })
}

/// Runs any other command of another node. A pause begins or ends before this returns, so pauses keep their order.
pub fn arrived(
    shared: &Arc<Shared>,
    query: &ClientsQuery,
) -> impl Future<Output = Result<Numbers, ForwardError>> + use<> {
    let (command, shared) = (accept(shared, query), Arc::clone(shared));
    async move {
        let mut numbers = Vec::new();
        match command? {
            ClientCommand::Kill(filter) => numbers.push(kill(&shared, &filter, None)),
            ClientCommand::Unblock { id, with_error } => {
                numbers.push(unblock(&shared, id, with_error).into());
            }
            ClientCommand::Pause(..) => super::pause::settled(&shared).await,
            ClientCommand::Drain => super::drain::drain_own(&shared).await,
            ClientCommand::List(_) | ClientCommand::Unpause | ClientCommand::Learn => {}
        }
        Ok(Numbers { numbers })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(words: &str) -> Result<ClientCommand, String> {
        let args: Vec<&[u8]> = words.split(' ').map(str::as_bytes).collect();
        ClientCommand::parse(&args).map_err(|error| error.to_string())
    }

    #[test]
    fn commands_are_read_alike_on_every_store() {
        let second = Duration::from_secs(1);
        let unblock = |id, with_error| Ok(ClientCommand::Unblock { id, with_error });
        for (words, client_command) in [
            ("CLIENT UnPause", Ok(ClientCommand::Unpause)),
            (
                "client pause 1000",
                Ok(ClientCommand::Pause(PauseMode::All, second)),
            ),
            (
                "client pause 1000 write",
                Ok(ClientCommand::Pause(PauseMode::Write, second)),
            ),
            ("client unblock 5", unblock(5, false)),
            ("client unblock 5 error", unblock(5, true)),
            ("client unblock -5 timeout", unblock(0, false)),
            (
                "client list",
                Ok(ClientCommand::List(ClientFilter::default())),
            ),
        ] {
            assert_eq!(parse(words), client_command, "{words}");
        }
        assert!(parse("client kill id 5").is_ok());
        for newer in [
            "client pause 1 reads",
            "client kill colour red",
            "client sing",
        ] {
            assert!(parse(newer).is_err(), "{newer}");
        }
    }
}
