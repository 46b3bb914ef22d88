//! SCRIPT KILL, FUNCTION KILL and FUNCTION STATS: subcommands about the running script. They wait for no data.

use commands::error::CommandError;
use commands::spec::{Flags, Group};
use node::services::{AdminCall, AdminCommand, AdminFuture};

/// Rows of containers whose other subcommands are data commands.
pub static SUBCOMMANDS: &[AdminCommand] = &[
    row("script|kill"),
    row("function|kill"),
    row("function|stats"),
];

const fn row(name: &'static str) -> AdminCommand {
    AdminCommand::new(name, 2, Group::Scripting, about_scripts)
        .flags(Flags::NOSCRIPT.with(Flags::ALLOW_BUSY))
}

fn about_scripts(call: AdminCall) -> AdminFuture {
    Box::pin(async move {
        let reply = call
            .shared
            .regions
            .ask_about_script(call.protocol.version().into(), &call.slices())
            .await;
        match reply.strip_prefix(b"-") {
            Some(error) => Err(CommandError::quoting([error.trim_ascii_end()])),
            None => Ok(reply),
        }
    })
}
