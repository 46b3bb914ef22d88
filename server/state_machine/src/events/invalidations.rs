//! The invalidations that executing an entry sends to tracking clients: see [`base::notify::tracking`].

use std::sync::Arc;

use base::notify::tracking::{Tracking, TrackingClient};
use keyspace::dataset::Txn;
use storage::proto::command::Request;

use crate::EventHistory;

/// Sends the invalidations for the commands of one client.
#[derive(Clone, Copy)]
pub struct Invalidations<'r> {
    tracking: &'r Arc<Tracking>,
    /// Keeps the changes for the clients of other nodes.
    history: Option<&'r EventHistory>,
    /// The id of the client that sent the commands, if tracking needs it; else 0.
    client: u64,
    /// That client, if it caches the keys that the commands read.
    pub tracking_client: &'r TrackingClient,
}

static NOBODY: TrackingClient = TrackingClient::NOBODY;

impl<'r> Invalidations<'r> {
    /// For the changes that an entry makes by itself, without a client.
    pub fn of_nobody(tracking: &'r Arc<Tracking>, history: Option<&'r EventHistory>) -> Self {
        Self {
            tracking,
            history,
            client: 0,
            tracking_client: &NOBODY,
        }
    }

    /// Sets the client that sent the commands.
    pub fn by(self, client: u64) -> Self {
        Self { client, ..self }
    }

    /// Sets the client that caches the keys that are read.
    pub fn kept_by<'k>(self, tracking_client: &'k TrackingClient) -> Invalidations<'k>
    where
        'r: 'k,
    {
        Invalidations {
            tracking_client,
            ..self
        }
    }

    /// The client of a request, if it caches the keys that the request reads.
    #[inline]
    pub fn tracking_client_of(self, request: &Request) -> TrackingClient {
        match request.tracks_reads && self.tracking.is_any() {
            true => TrackingClient::new(self.tracking, request.client),
            false => TrackingClient::default(),
        }
    }

    /// Sends invalidations for the changes since the last call.
    #[inline]
    pub fn notify(self, txn: &mut Txn<'_>) {
        if txn.dataset().observers().records_changes() {
            let changes = txn.observers().take_changes();
            if let Some(history) = self.history {
                history.add_changes(self.client, &changes);
            }
            self.tracking.changed(changes, self.client);
        }
    }

    /// Sends all changes of a finished request to the clients that track prefixes.
    #[inline]
    pub fn announce(self) {
        if self.tracking.has_unannounced() {
            self.tracking.announce(self.client);
        }
    }
}
