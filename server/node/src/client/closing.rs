//! Closes clients that are idle for too long (`timeout`). Also closes the clients that use the most memory when all clients together use
//! too much (`maxmemory-clients`). Other idle clients only release their buffers.

use std::cmp::Reverse;
use std::sync::atomic::Ordering;

use base::config::Settings;
use base::session::Client;

use crate::services::Shared;

/// Seconds without a request after which a client's buffers are freed, as in Redis.
const REST_SECONDS: u64 = 2;

/// Checks all clients for idleness and memory use. Call it periodically: both can change while a client sends nothing.
pub fn check(shared: &Shared) {
    let settings = shared.store.config.load();
    for client in shared.clients.all() {
        if !client.is_busy() && !client.is_replica() {
            check_idle(shared, &client, settings.timeout_seconds);
        }
    }
    if let Some(limit) = settings.clients_limit_bytes() {
        make_room(shared, limit);
    }
}

fn check_idle(shared: &Shared, client: &Client, limit_seconds: u64) {
    let (idle_seconds, buffers) = (client.idle_seconds(), client.buffers());
    let listens = client.listens.load(Ordering::Relaxed) || client.subscribed.is_any();
    let may_close = limit_seconds > 0 && !listens;
    if may_close && idle_seconds >= limit_seconds {
        if buffers.output > 0 {
            // It does not read its replies.
            shared.clients.kill(client);
        } else {
            // A request that arrives right now is still answered.
            client.finish();
        }
    } else if idle_seconds >= REST_SECONDS
        && buffers.query + buffers.output == 0
        && buffers.query_free + buffers.output_room > 0
    {
        client.trim_buffers();
    }
}

/// Records a client's current memory use, and closes clients if the total is too high.
#[inline]
pub fn enforce_memory_limit(shared: &Shared, settings: &Settings, client: &Client) {
    if let Some(limit) = settings.clients_limit_bytes()
        && shared.clients.count_memory(client) as u64 >= limit
    {
        make_room(shared, limit);
    }
}

/// Closes clients until all take less than `limit` bytes, the largest first. CLIENT NO-EVICT protects from it.
pub fn make_room(shared: &Shared, limit: u64) {
    let clients = shared.clients.all().into_iter();
    let mut clients: Vec<_> = clients
        .map(|client| {
            shared.clients.count_memory(&client);
            (client.memory_bytes() as u64, client)
        })
        .collect();
    let mut taken: u64 = clients.iter().map(|(bytes, _)| bytes).sum();
    if taken < limit {
        return;
    }
    clients.sort_unstable_by_key(|(bytes, client)| (Reverse(*bytes), client.id));
    for (bytes, client) in clients {
        if taken < limit {
            return;
        }
        if client.no_evict.load(Ordering::Relaxed) {
            continue;
        }
        taken -= bytes;
        if shared.clients.kill(&client) {
            shared.store.stats.metrics.add("evicted_clients", 1);
            tracing::warn!(
                "closing client {} at {}: it uses {bytes} bytes, and all clients together exceed maxmemory-clients",
                client.id,
                client.address.remote
            );
        }
    }
}
