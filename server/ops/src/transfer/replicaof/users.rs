//! RAFT.SWITCH brings the source's users: it copies those that are missing here, and refuses to lock out the clients of any other.

use anyhow::{Context, anyhow, ensure};
use base::acl::{Outlook, SourceUser, Users};
use node::services::{Shared, users};
use os::logging::list;
use resp::Frame;

use super::source::PrimaryConnection;

/// An error names at most this many users.
const MAX_NAMED: usize = 10;

const OR_SKIP: &str =
    "Give masteruser +acl|list, or create the users here yourself and add SKIP-USERS";

/// Reads a reply to ACL LIST.
pub(crate) fn parse(reply: &[Frame]) -> Option<Vec<SourceUser>> {
    let lines: Option<Vec<_>> = reply.iter().map(Frame::as_bytes).collect();
    SourceUser::parse_all(&lines?)
}

/// The users of a server before Redis 6, whose only password is the one that this node logs in with.
pub(crate) fn of_old_server(shared: &Shared) -> Vec<SourceUser> {
    let settings = shared.store.config.load();
    vec![SourceUser::of_requirepass(
        settings.replication.password.expose(),
    )]
}

/// Copies the missing users, which needs `may_create`. Then fails if the clients of any user could not log in here.
pub(super) async fn bring(
    shared: &Shared,
    source: &mut PrimaryConnection<'_>,
    may_create: bool,
) -> anyhow::Result<()> {
    let theirs = match source.ask(&["ACL", "LIST"], OR_SKIP) {
        Ok(reply) => (reply.as_slice().and_then(parse))
            .context("the reply to ACL LIST is not understood. Create the users here yourself, and add SKIP-USERS")?,
        Err(_) if source.is_at_least(6).is_ok_and(|has_users| !has_users) => of_old_server(shared),
        Err(error) => return Err(error),
    };
    users::confirm(shared).await?;
    let named = |outlook| {
        let (own, settings) = (shared.store.users.newest(), shared.store.config.load());
        let has_it = |it: &&SourceUser| own.outlook(it, settings.requirepass.expose()) == outlook;
        let names = theirs.iter().filter(has_it).take(MAX_NAMED);
        Some(list(names.map(|it| it.name.escape_ascii()))).filter(|names| !names.is_empty())
    };
    if let Some(names) = named(Outlook::Missing) {
        ensure!(
            may_create,
            "users of {} are missing here: {names}. To copy them, your user needs the permission for ACL SETUSER. Or add SKIP-USERS",
            source.name
        );
        let copy = |own: &mut Users| Ok(theirs.iter().filter(|it| own.copy(it)).count());
        let count = users::change(shared, copy).await?;
        tracing::info!("RAFT.SWITCH has copied {count} users, such as {names}");
    }
    if let Some(names) = named(Outlook::OtherRules) {
        tracing::warn!(
            "RAFT.SWITCH keeps the rules of these users, which differ on {}: {names}",
            source.name
        );
    }
    let problems = [
        (Outlook::OtherPassword, "have other passwords here"),
        (Outlook::NeedsPassword, "need a password only here"),
        (Outlook::Unsupported, "have rules that do not exist here"),
    ];
    let problems = problems.map(|(it, what)| Some(format!("these users {what}: {}", named(it)?)));
    match Vec::from_iter(problems.into_iter().flatten()).join("; ") {
        none if none.is_empty() => Ok(()),
        problems => Err(anyhow!(
            "clients of {} could not log in, because {problems}. Use ACL SETUSER or CONFIG SET requirepass here. If the clients get \
             new passwords, add SKIP-USERS",
            source.name
        )),
    }
}
