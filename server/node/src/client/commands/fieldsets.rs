//! HIMPORT PREPARE, DISCARD and DISCARDALL. [`commands::hash::import`] describes the life of a fieldset.

use base::session::Session;
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use commands::hash::import::FieldsetCommand;
use commands::spec::Group;
use resp::Writer;

use crate::services::{SessionCommand, Shared};

/// The command table of this file.
pub static COMMANDS: &[SessionCommand] = &[
    row(FieldsetCommand::Prepare).deny_oom(),
    row(FieldsetCommand::Discard),
    row(FieldsetCommand::DiscardAll),
];

const fn row(command: FieldsetCommand) -> SessionCommand {
    SessionCommand::new(command.name(), command.arity(), Group::Hash, run)
}

/// The subcommand of a row of this file. It does not depend on `rename-command`.
pub(crate) fn of_row(name: &str) -> Option<FieldsetCommand> {
    FieldsetCommand::named(name.strip_prefix("himport|")?.as_bytes())
}

fn run(
    session: &mut Session,
    _: &Shared,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let args = args.all();
    let command = FieldsetCommand::named(args[1]).ok_or(CommandError::SYNTAX)?;
    session.fieldsets.run(command, args, out)?;
    session
        .client
        .note_fieldsets(session.fieldsets.memory_bytes());
    Ok(())
}
