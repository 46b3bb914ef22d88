//! Access to the status page. It needs a user with a password, who may run the commands that show the same data.
//!
//! A user without a password is refused. `protected-mode` does not cover this port, and any web site can make a browser connect to it.

use std::net::SocketAddr;
use std::sync::Arc;

use base::acl::{AclRefusal, CommandContext, DEFAULT_USER, PasswordHash};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use hyper::header::{AUTHORIZATION, HeaderMap};
use node::services::{Shared, users};

/// The commands that return the data on the page.
const SHOWN: [&[&[u8]]; 3] = [&[b"info"], &[b"slowlog", b"stages"], &[b"hotkeys", b"get"]];

const LOG_IN: &str = "This page shows keys and arguments. Log in as a user that has a password. To make one:\n\n    \
    redis-cli acl setuser watcher on '>PASSWORD' +info '+slowlog|stages' '+hotkeys|get'";

const NOT_PERMITTED: &str = "This user needs the rules +info +slowlog|stages +hotkeys|get";

/// Checks HTTP's basic authentication. The error says what to do. Refusals enter ACL LOG.
pub(super) async fn check(
    shared: &Arc<Shared>,
    headers: &HeaderMap,
    from: SocketAddr,
) -> Result<(), &'static str> {
    let credentials = credentials(headers).ok_or(LOG_IN)?;
    let mut parts = credentials.splitn(2, |byte| *byte == b':');
    let name = parts
        .next()
        .filter(|name| !name.is_empty())
        .unwrap_or(DEFAULT_USER);
    let password = PasswordHash::of(parts.next().ok_or(LOG_IN)?);
    if !users::are_current(shared, &users::Arrival::default()) {
        // Without a leader the last known users count, as for INFO.
        users::try_confirm(shared).await;
    }
    let directory = &shared.store.users;
    let refuse = |refusal, advice| {
        directory
            .log
            .add(refusal, format!("addr={from} name=status-page"));
        Err(advice)
    };
    let users = directory.newest();
    let user = users
        .get(name)
        .map(|user| users.with_requirepass(user, shared.store.config.load().requirepass.expose()));
    let Some(user) =
        user.filter(|user| user.passwords().is_some() && user.accepts(Some(&password)))
    else {
        return refuse(AclRefusal::of_login(b"AUTH", name), LOG_IN);
    };
    for args in SHOWN {
        let command = directory.command(args).ok_or(NOT_PERMITTED)?;
        if let Err(denial) = user.check(command, args, storage::ids::DbIndex(0)) {
            return refuse(
                AclRefusal::of_command(denial, CommandContext::TopLevel, &user, command, args),
                NOT_PERMITTED,
            );
        }
    }
    Ok(())
}

/// `name:password`
fn credentials(headers: &HeaderMap) -> Option<Vec<u8>> {
    let (scheme, encoded) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    BASE64_STANDARD
        .decode(encoded.trim())
        .ok()
        .filter(|_| scheme.eq_ignore_ascii_case("basic"))
}
