//! Connects and logs in to the source, using `tls-replication`, `masteruser` and `masterauth`. Every call blocks.

use std::io;
use std::time::Duration;

use anyhow::{Context, bail};
use node::services::Shared;
use os::outbound::Outbound;

/// The likely reason why a login gets no answer.
pub(crate) const TLS_ADVICE: &str = "a port with TLS needs tls-replication yes";

/// Connects, and sends the login. The caller reads its one reply, within limits of its own.
pub(crate) fn begin<'a>(
    shared: &Shared,
    address: (&str, u16),
    timeout: Duration,
    is_wanted: &'a (dyn Fn() -> bool + Sync),
) -> io::Result<Outbound<'a>> {
    let settings = shared.store.config.snapshot();
    let tls = settings.tls.replication.then_some(&*shared.store.tls);
    let mut server = Outbound::connect(address, tls, timeout, is_wanted)?;
    let login = &settings.replication;
    match (login.user.as_str(), login.password.expose()) {
        (_, "") => server.send(&["PING"])?,
        ("", password) => server.send(&["AUTH", password])?,
        (user, password) => server.send(&["AUTH", user, password])?,
    }
    Ok(server)
}

/// The advice for a refused login. It shows only the error's `code`, because the rest may repeat the password.
pub(crate) fn refusal_advice(shared: &Shared, code: &str) -> String {
    let node = shared.store.id;
    format!("{code}: check masteruser and masterauth on node {node}")
}

/// Connects, and waits until the login is accepted.
pub(super) fn connect<'a>(
    shared: &Shared,
    address: (&str, u16),
    timeout: Duration,
    is_wanted: &'a (dyn Fn() -> bool + Sync),
) -> anyhow::Result<Outbound<'a>> {
    let mut server = begin(shared, address, timeout, is_wanted)
        .with_context(|| format!("cannot connect to {} {}", address.0, address.1))?;
    match server
        .reply()
        .with_context(|| format!("no answer ({TLS_ADVICE})"))?
    {
        Err(error) if error.starts_with("LOADING") => bail!(error),
        Err(error) => {
            let code = error.split(' ').next().unwrap_or_default();
            bail!("the login is refused with {}", refusal_advice(shared, code))
        }
        Ok(_) => Ok(server),
    }
}
