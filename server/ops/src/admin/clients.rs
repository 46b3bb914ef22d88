//! CLIENT LIST, KILL, UNBLOCK, PAUSE and UNPAUSE: they reach the clients of all nodes. Subcommands that affect only the caller's
//! connection are in [`node::client::commands::client`].

use bytes::BytesMut;
use commands::error::{CommandError, CommandResult};
use commands::spec::{Flags, Group};
use node::services::clients::{self, ClientCommand, ClientFilter, ClientsCommand};
use node::services::{AdminCall, AdminCommand, Shared};

use super::ANY_TIME;
use super::answer::{self, encode};

/// Rows of the container CLIENT, whose other subcommands run on their connection.
pub static SUBCOMMANDS: &[AdminCommand] = &[
    row("client|kill", -3),
    row("client|list", -2),
    row("client|pause", -3),
    row("client|unblock", -3),
    row("client|unpause", 2),
];

const fn row(name: &'static str, arity: i32) -> AdminCommand {
    AdminCommand::new(name, arity, Group::Connection, |call| Box::pin(run(call)))
        .flags(ANY_TIME.with(Flags::ADMIN).with(Flags::NOSCRIPT))
}

/// Runs any of these subcommands.
pub async fn run(call: AdminCall) -> CommandResult<BytesMut> {
    let mut args = call.slices();
    // Other nodes know the command only by its original name.
    args[0] = b"client";
    let asked = ClientsCommand {
        shared: &call.shared,
        by: call.client_id,
        args: &args,
    };
    match ClientCommand::parse(&args)? {
        ClientCommand::List(filter) => {
            check_users(&call.shared, &filter)?;
            let lines = clients::list(asked, &filter).await;
            return encode(&call, |out| out.verbatim("txt", lines.as_bytes()));
        }
        ClientCommand::Kill(filter) => {
            check_users(&call.shared, &filter)?;
            let closed = clients::kill(asked, &filter).await;
            // CLIENT KILL ip:port returns no count.
            if args.len() > 3 {
                return answer::integer(&call, closed);
            }
            if closed == 0 {
                return Err(CommandError::reply("ERR No such client"));
            }
        }
        ClientCommand::Unblock { id, with_error } => {
            let is_released = clients::unblock(asked, id, with_error).await;
            return answer::integer(&call, is_released.into());
        }
        ClientCommand::Pause(mode, length) => clients::pause(asked, mode, length).await?,
        ClientCommand::Unpause => clients::unpause(asked).await?,
        // Only nodes send these.
        ClientCommand::Learn | ClientCommand::Drain => {
            return Err(CommandError::SYNTAX);
        }
    }
    answer::ok(&call)
}

fn check_users(shared: &Shared, filter: &ClientFilter) -> CommandResult {
    let users = shared.store.users.newest();
    match filter.users().find(|user| users.get(user).is_none()) {
        Some(user) => Err(CommandError::quoting([b"ERR No such user '", user, b"'"])),
        None => Ok(()),
    }
}
