//! What a node does about the users when it starts: it applies the edits of its [`files`], gives a cluster its first users, and carries out
//! the operator's [`StartupOrder`]s.
//!
//! All of these wait for a leader. A node that ends before that does the same at its next start.

use std::sync::Arc;
use std::time::Duration;

use base::acl::{AclReplace, StartupOrder, Users};
use base::config::Settings;
use commands::error::CommandResult;
use tokio::time::sleep;

use super::{change_without_limits, files, is_unreplicated};
use crate::services::Shared;

/// The time between two attempts to change the users.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Replicates the first users and carries out the operator's orders. It may never return.
pub async fn seed(shared: Arc<Shared>) {
    let (directory, settings) = (&shared.store.users, shared.store.config.snapshot());
    let loaded_before = files::apply_edits(&shared).await;
    let orders = orders(&settings);
    if !orders.is_empty() || is_unreplicated(&directory.newest()) {
        replicate(&shared, &orders, &settings).await;
    }
    files::compare(&shared, loaded_before).await;
    if orders.is_empty() {
        // The mark of an earlier start may still be in the log, or only on the leader.
        let mut known = directory.subscribe();
        let is_marked = known
            .wait_for(|users| users.has_mark_of(shared.store.id))
            .await
            .is_ok();
        if is_marked {
            replicate(&shared, &orders, &settings).await;
            tracing::info!(
                "acl-replace and acl-reset-password can be used again, unless they are still set on another node"
            );
        }
    }
}

fn orders(settings: &Settings) -> Vec<StartupOrder<'_>> {
    let replace = (settings.acl_replace != AclReplace::No).then(|| StartupOrder::Replace {
        configured: &settings.users,
        may_open: settings.acl_replace == AclReplace::Open,
    });
    let reset =
        settings
            .acl_reset_password
            .as_ref()
            .map(|(user, file)| StartupOrder::ResetPassword {
                user,
                password: read_password(file),
            });
    replace.into_iter().chain(reset).collect()
}

fn read_password(file: &str) -> Result<Vec<u8>, String> {
    let text = std::fs::read(file)
        .map_err(|error| format!("acl-reset-password cannot read {file}: {error}"))?;
    match text.split(|byte| b"\r\n".contains(byte)).next() {
        Some(line) if !line.is_empty() => Ok(line.to_vec()),
        _ => Err(format!(
            "acl-reset-password finds no password in the first line of {file}"
        )),
    }
}

/// Tries a change until it is replicated. With `is_requested`, the operator is told why it waits.
pub(super) async fn until_changed<T>(
    shared: &Shared,
    is_requested: bool,
    edit: impl Fn(&mut Users) -> CommandResult<T>,
) -> T {
    let mut last_error = String::new();
    loop {
        let error = match change_without_limits(shared, &edit).await {
            Ok(outcome) => return outcome,
            Err(error) => error.to_string(),
        };
        if !is_requested {
            tracing::debug!("the configured users are not replicated yet: {error}");
        } else if error != last_error {
            tracing::warn!("cannot change the users yet, retrying: {error}");
        }
        last_error = error;
        sleep(RETRY_INTERVAL).await;
    }
}

/// Tries until the users are replicated, with the effect and the marks of these orders.
async fn replicate(shared: &Shared, orders: &[StartupOrder<'_>], settings: &Settings) {
    let edit = |users: &mut Users| Ok(apply_orders(shared, users, orders, settings));
    match until_changed(shared, !orders.is_empty(), edit).await {
        Ok(lines) => lines.iter().for_each(|line| tracing::warn!("{line}")),
        Err(reason) => {
            tracing::error!("the users were not changed: {reason}");
            shared.store.users.refused_order.get_or_init(|| reason);
        }
    }
}

/// Applies the orders to `users`, and returns the lines to log once that is replicated. After an error the users are unchanged.
fn apply_orders(
    shared: &Shared,
    users: &mut Users,
    orders: &[StartupOrder<'_>],
    settings: &Settings,
) -> Result<Vec<String>, String> {
    let mut after = users.with_orders_applied(orders, settings.requirepass.expose())?;
    let mut lines = Vec::new();
    for order in orders {
        let directive = order.directive();
        if users.has_applied(order) {
            lines.push(format!(
                "{directive} is ignored, because it was already applied. To use it again, first remove it from every node that \
                 has it, and restart those nodes"
            ));
            continue;
        }
        lines.push(format!(
            "{directive} was applied, and will not be applied again: remove it"
        ));
        match order {
            // Logged before the change, because this process may never learn its outcome.
            StartupOrder::Replace { .. } => {
                tracing::warn!("{directive} {}", users.changes_to(&after))
            }
            StartupOrder::ResetPassword { user, .. } => {
                tracing::warn!("{directive} replaces the passwords of the user {user}");
                if after
                    .get(user.as_bytes())
                    .is_some_and(|user| !user.is_enabled())
                {
                    lines.push(format!("the user {user} is off, and still cannot log in: choose another user, or acl-replace"));
                }
            }
        }
    }
    let members = shared.regions.root().members();
    after.mark(shared.store.id, orders, |store| members.excludes(store));
    *users = after;
    Ok(lines)
}
