//! A node reveals a secret only to a caller whose permissions it has confirmed with a leader. A user that was deleted while this node was down
//! or partitioned can still log in here.

use base::config::secrets::is_secret_directive;
use commands::error::{CommandError, CommandResult};

use super::{confirm, make_current};
use crate::services::AdminCall;

/// Fails unless the caller's permissions are current. Waits through an election.
pub async fn confirm_caller(call: &AdminCall) -> CommandResult {
    if !make_current(&call.shared).await && confirm(&call.shared).await.is_err() {
        return Err(CommandError::reply(
            "CLUSTERDOWN this command needs a leader, which confirms your permissions. Try another node",
        ));
    }
    match is_unchanged(call) {
        true => Ok(()),
        false => Err(CommandError::reply("TRYAGAIN your user has just changed")),
    }
}

/// Whether the user that was allowed this call is still the same.
fn is_unchanged(call: &AdminCall) -> bool {
    call.shared.store.users.newest().successor(&call.login) == Some(&call.login)
}

/// Removes the values that the caller of CONFIG GET may not see. Fails instead if it has `named` such a directive exactly.
pub async fn withhold_secrets(
    call: &AdminCall,
    named: &[&str],
    values: &mut Vec<(&'static str, String)>,
) -> CommandResult {
    let is_secret =
        |(name, value): &(&str, String)| !value.is_empty() && is_secret_directive(name.as_bytes());
    let is_named = |it: &(&str, String)| named.iter().any(|name| name.eq_ignore_ascii_case(it.0));
    // RAFT.RECOVER takes it as proof, so a user must not be able to learn it before being deleted.
    values.retain(|(name, value)| *name != "cluster-secret" || value.is_empty());
    if values.iter().any(|it| is_named(it) && is_secret(it)) {
        return confirm_caller(call).await;
    }
    // Monitoring tools ask for `*`, and must not wait for an election.
    if values.iter().any(is_secret) && !(make_current(&call.shared).await && is_unchanged(call)) {
        values.retain(|it| !is_secret(it));
    }
    Ok(())
}
