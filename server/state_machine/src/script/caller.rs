//! The user who runs a script or a search. Their keys are known only to the Region, so it checks that user's permissions.

use std::sync::Arc;

use base::acl::{AclRefusal, CommandContext, CommandDirectory, User};
use commands::error::{CommandError, CommandResult};
use commands::search;
use keyspace::dataset::{Dataset, View};
use storage::ids::DbIndex;
use storage::level::Level;
use storage::level::SEARCH_PAGES;

use crate::Call;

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

    /// Refuses a command that [uses an index](Call::uses_index) unless the user may read its keys.
    #[inline(never)]
    pub(crate) fn check_found_keys(&self, view: &View<'_>, call: Call<'_>) -> CommandResult {
        match (call.command.traits.query, self.key_test(view, call)) {
            (Some(query), Some(may_read)) => (query.check_keys)(view, call.args, &may_read),
            _ => self.check_index(view.dataset(), view.db(), call.args),
        }
    }

    /// Tests whether the user may read a key that a query finds. `None` if the command is no query, or if the user may read all keys.
    #[inline]
    pub(crate) fn key_test<'a>(
        &'a self,
        view: &View<'_>,
        call: Call<'a>,
    ) -> Option<impl Fn(&[u8]) -> bool + use<'a>> {
        let (directory, user) = call.command.traits.query.and(self.0.as_ref())?;
        let (command, db) = (
            directory.command_at(call.args, view.dataset().level()),
            view.db(),
        );
        Some(move |key: &[u8]| {
            command.is_some_and(|it| user.allows_found_key(it, call.args, db, key))
        })
    }

    /// Refuses a search command unless the user may read all keys of its index.
    #[inline(never)]
    pub fn check_index(&self, dataset: &Dataset, db: DbIndex, args: &[&[u8]]) -> CommandResult {
        let Some((directory, user)) = &self.0 else {
            return Ok(());
        };

        let prefixes = search::prefixes_of(dataset, db, args);
        match directory
            .command_at(args, dataset.level())
            .is_none_or(|it| user.allows_index(it, args, db, &prefixes))
        {
            true => Ok(()),
            false if dataset.level() >= SEARCH_PAGES => Err(CommandError::reply(
                "NOPERM User does not have the required permissions to query the index: to read all keys with its prefixes, and for DD to write them",
            )),
            false => Err(CommandError::reply(format!(
                "NOPERM User {} does not have the required permissions to query the index: to read all keys with its prefixes, and for DD to write them",
                user.display_name()
            ))),
        }
    }
}
