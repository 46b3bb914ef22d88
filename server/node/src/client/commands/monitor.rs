//! MONITOR.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use base::notify::monitor::MonitorClient;
use base::session::Session;
use commands::args::Args;
use commands::error::CommandResult;
use commands::spec::{Flags, Group};
use resp::Writer;

use crate::services::{SessionCommand, Shared};

/// The command table of this file.
pub static COMMANDS: &[SessionCommand] =
    &[
        SessionCommand::new("monitor", 1, Group::Server, monitor).flags(
            Flags::ADMIN
                .with(Flags::NOSCRIPT)
                .with(Flags::LOADING)
                .with(Flags::STALE),
        ),
    ];

/// MONITOR: until RESET or the end of the connection. A second one has no reply, as in Redis.
fn monitor(
    session: &mut Session,
    shared: &Shared,
    _: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    if session.monitor.is_none() {
        let client = Arc::clone(&session.client);
        client.is_monitor.store(true, Ordering::Relaxed);
        client.listens.store(true, Ordering::Relaxed);
        let watcher = client as Arc<dyn MonitorClient>;
        session.monitor = Some(
            shared
                .store
                .called
                .monitors()
                .add(watcher, &shared.store.config),
        );
        out.ok();
    }
    Ok(())
}
