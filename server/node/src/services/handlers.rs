//! The kinds of handlers other than data commands. A handler's type says what it may touch. A session command gets the connection and no
//! data. An admin command gets all shared state and is asynchronous.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use base::session::Session;
use bytes::{Bytes, BytesMut};
use commands::args::Args;
use commands::error::CommandResult;
use commands::spec::Command;
use resp::{Protocol, Writer};
use storage::ids::DbIndex;

use super::Shared;

/// The handler of a session command. It works on the connection's state and never waits.
pub type SessionHandler =
    fn(&mut Session, &Shared, &mut Args<'_>, &mut Writer<'_>) -> CommandResult;

/// A session command.
pub type SessionCommand = Command<SessionHandler>;

/// One call of an admin command.
pub struct AdminCall {
    /// The node's shared state.
    pub shared: Arc<Shared>,
    /// The arguments, the command's name first.
    pub args: Vec<Vec<u8>>,
    /// How to encode the reply.
    pub protocol: Protocol,
    /// Id of the connection.
    pub client_id: u64,
    /// The name of its user.
    pub user: Bytes,
    /// That user, with the permissions that have allowed this call.
    pub login: Arc<base::acl::User>,
    /// Its selected database.
    pub db: DbIndex,
    /// Whether the client is on this machine: loopback or Unix socket.
    pub is_local: bool,
    /// Whether the client uses TLS.
    pub is_tls: bool,
}

impl AdminCall {
    /// Creates a call from a connection's session and arguments.
    pub fn of(shared: &Arc<Shared>, session: &Session, args: &[&[u8]]) -> Self {
        let client = &session.client;
        Self {
            shared: Arc::clone(shared),
            args: args.iter().map(|arg| arg.to_vec()).collect(),
            protocol: session.protocol,
            client_id: client.id,
            user: session.login.user.name().clone(),
            login: Arc::clone(&session.login.user),
            db: session.db,
            is_local: client.address.is_local,
            is_tls: client.address.is_tls,
        }
    }

    /// The arguments as slices.
    pub fn slices(&self) -> Vec<&[u8]> {
        self.args.iter().map(Vec::as_slice).collect()
    }
}

/// A future of the encoded reply. It runs on the connection's own thread.
pub type AdminFuture = Pin<Box<dyn Future<Output = CommandResult<BytesMut>>>>;

/// The handler of an admin command. It may wait, and may use all shared state. The connection waits for it.
pub type AdminHandler = fn(AdminCall) -> AdminFuture;

/// An admin command.
pub type AdminCommand = Command<AdminHandler>;
