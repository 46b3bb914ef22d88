//! What a node does about the users when it starts: it gives a cluster its first users, and carries out the operator's [`StartupOrder`]s.
//!
//! Both wait for a leader. A node that ends before that does the same at its next start.

use std::sync::Arc;
use std::time::Duration;

use base::acl::{AclReplace, PasswordHash, StartupOrder, Users};
use base::config::Settings;
use tokio::time::sleep;

use super::{change_without_limits, is_unreplicated};
use crate::services::Shared;

/// The time between two attempts to change the users.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Replicates the first users and carries out the operator's orders. It may never return.
pub async fn seed(shared: Arc<Shared>) {
    let (directory, settings) = (&shared.store.users, shared.store.config.snapshot());
    let orders = orders(&settings);
    if !orders.is_empty() || is_unreplicated(&directory.newest()) {
        replicate(&shared, &orders, &settings).await;
    }
    report(&directory.newest(), &settings);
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

/// Tries until the users are replicated, with the effect and the marks of these orders.
async fn replicate(shared: &Shared, orders: &[StartupOrder<'_>], settings: &Settings) {
    let edit = |users: &mut Users| Ok(apply_orders(shared, users, orders, settings));
    let mut last_error = String::new();
    let outcome = loop {
        let error = match change_without_limits(shared, edit).await {
            Ok(outcome) => break outcome,
            Err(error) => error.to_string(),
        };
        if orders.is_empty() {
            tracing::debug!("the configured users are not replicated yet: {error}");
        } else if error != last_error {
            tracing::warn!("cannot change the users yet, retrying: {error}");
        }
        last_error = error;
        sleep(RETRY_INTERVAL).await;
    };
    match outcome {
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

/// Logs which users are in force.
fn report(users: &Users, settings: &Settings) {
    const ADVICE: &str = "change them with ACL SETUSER or ACL LOAD";
    let requirepass = settings.requirepass.expose();
    let lines = |users: &Users| -> Vec<_> {
        let seen_here = users.iter().map(|user| user.with_requirepass(requirepass));
        seen_here.map(|user| user.describe()).collect()
    };
    if is_unreplicated(&settings.users) && lines(users) != lines(&settings.users) {
        tracing::warn!(
            "the configured users have no effect: the replicated users take precedence; {ADVICE}"
        );
    } else if users.version() > 0 {
        tracing::info!(
            "using the cluster's {} replicated users; {ADVICE}",
            users.iter().len()
        );
    }
    let lacks_it =
        |known: &[PasswordHash]| !known.contains(&PasswordHash::of(requirepass.as_bytes()));
    if !requirepass.is_empty() && users.default_user().passwords().is_some_and(lacks_it) {
        tracing::warn!("requirepass has no effect: the user default has replicated passwords");
    }
}
