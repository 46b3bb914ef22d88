//! A connection's entry in the client registry. It is removed however the connection ends.

use std::sync::Arc;

use base::session::clients::OpenSocket;
use base::session::{Client, ClientAddress};

use crate::services::Shared;

/// Registered from accepting to closing.
pub struct Registered {
    socket: Arc<OpenSocket>,
    shared: Arc<Shared>,
    client: Arc<Client>,
}

impl Registered {
    /// Adds a client to the registry.
    pub fn new(shared: &Arc<Shared>, socket: OpenSocket, address: ClientAddress) -> Self {
        Self {
            socket: Arc::new(socket),
            client: shared.clients.add(address),
            shared: Arc::clone(shared),
        }
    }

    /// The node's services.
    pub fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    /// Returns a guard to hold until the socket is closed, if the socket outlives the registration.
    pub fn socket(&self) -> Arc<OpenSocket> {
        Arc::clone(&self.socket)
    }

    /// The registry's entry.
    pub fn client(&self) -> &Arc<Client> {
        &self.client
    }
}

impl Drop for Registered {
    fn drop(&mut self) {
        self.client.mailbox.end();
        self.shared.store.tracking.end(self.client.id);
        self.shared.clients.remove(&self.client);
    }
}
