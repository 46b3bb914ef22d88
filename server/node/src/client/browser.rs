//! Detects requests from web browsers. A page can make a browser send an HTTP request to any port of the visitor's machine, and the lines
//! of the body would run as commands. An HTTP request line or header matches no command name. So the server closes a connection that sends
//! one before it looks at the body, as Redis does.

use base::session::Client;
use os::logging::Recurring;

/// Whether a command is the first line of an HTTP request with a body, or its header `Host:`.
pub fn is_http(args: &[&[u8]]) -> bool {
    let name = args.first().copied().unwrap_or_default();
    name.eq_ignore_ascii_case(b"post") || name.eq_ignore_ascii_case(b"host:")
}

static CLOSED: Recurring = Recurring::new();

/// Logs that `client` is closed because it sent HTTP.
pub fn warn(client: &Client) {
    CLOSED.warn(
        "Possible SECURITY ATTACK detected: a client sent POST or Host: as a command. A web page may be using a visitor's browser \
         to write to this server. Closing the connection",
        &client.address.remote,
    );
}
