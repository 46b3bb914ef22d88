//! The user who runs a script. The commands of the script have that user's permissions.

use std::sync::Arc;

use base::acl::{AclRefusal, CommandContext, CommandDirectory, User};
use commands::error::CommandError;
use storage::ids::DbIndex;
use storage::level::Level;

/// Checks the commands of a script. The default allows all.
#[derive(Clone, Debug, Default)]
pub struct Caller(Option<(Arc<CommandDirectory>, Arc<User>)>);

impl Caller {
    /// For a script of this user.
    #[inline]
    pub fn new(directory: &Arc<CommandDirectory>, user: &Arc<User>) -> Self {
        Self((!user.is_unrestricted()).then(|| (Arc::clone(directory), Arc::clone(user))))
    }

    /// The error for the script and the entry for ACL LOG, if the user may not run this request in `db`.
    pub(crate) fn refusal(
        &self,
        args: &[&[u8]],
        db: DbIndex,
        level: Level,
    ) -> Option<(CommandError, AclRefusal)> {
        let (directory, user) = self.0.as_ref()?;
        let command = directory.command_at(args, level)?;
        let denial = user.check(command, args, db).err()?;
        let text = format!(
            "ERR ACL failure in script: {}",
            denial.message(user, command)
        );
        let refusal = AclRefusal::of_command(denial, CommandContext::Lua, user, command, args);
        Some((CommandError::reply(text), refusal))
    }
}
