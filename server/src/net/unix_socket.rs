//! The file of `unixsocket`. A server replaces a file that a crash has left behind, but never the socket of a running server.

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;

use anyhow::Context;
use base::config::Settings;
use socket2::{Domain, SockAddr, Socket, Type};

/// Listens at `unixsocket`, without blocking.
pub(super) fn bind(settings: &Settings) -> anyhow::Result<UnixListener> {
    let path = &settings.unixsocket;
    let listener = remove_unused(path)
        .and_then(|()| UnixListener::bind(path))
        .with_context(|| format!("cannot listen on {path}; choose another with --unixsocket"))?;
    if settings.unixsocketperm != 0 {
        fs::set_permissions(path, Permissions::from_mode(settings.unixsocketperm))?;
    }
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Removes the file after a clean stop, as Redis does. An empty path means that there is none.
pub fn remove(path: &str) {
    if !path.is_empty()
        && let Err(error) = remove_unused(path)
    {
        tracing::warn!("cannot remove the Unix socket {path}: {error}");
    }
}

fn remove_unused(path: &str) -> io::Result<()> {
    let probe = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    // A server that hangs may have a full backlog.
    probe.set_nonblocking(true)?;
    match probe.connect(&SockAddr::unix(path)?) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => fs::remove_file(path),
        Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
        _ => Err(io::Error::other("another server is using the socket")),
    }
}
