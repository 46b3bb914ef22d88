//! The line of one connection in CLIENT LIST and CLIENT INFO.

use std::sync::atomic::Ordering;

use base::notify::pubsub::Space;
use base::notify::tracking::TrackingMode;
use base::session::Client;

use crate::services::Shared;

/// The fields of Redis 8.6 in its order, then those that Redis 8.8 and Valkey add.
pub fn of(client: &Client, shared: &Shared) -> String {
    let names = client.names.read().clone();
    let (buffers, traffic) = (client.buffers(), &client.traffic);
    // All subscribers share the bytes of a message.
    let shared_bytes = client.mailbox.waiting_bytes().min(buffers.output);
    let command = client
        .last_command()
        .and_then(|id| shared.registry.entries().get(id))
        .map_or("NULL", |entry| entry.spec.name);
    let fields: [(&str, &dyn std::fmt::Display); 41] = [
        ("id", &client.id),
        ("addr", &client.address.remote),
        ("laddr", &client.address.local),
        ("fd", &client.address.file_descriptor),
        ("name", &names.name),
        ("age", &client.age_seconds()),
        ("idle", &client.idle_seconds()),
        ("flags", &flags(client, shared)),
        ("db", &client.db()),
        ("sub", &client.subscribed.of(Space::Channels)),
        ("psub", &client.subscribed.of(Space::Patterns)),
        ("ssub", &client.subscribed.of(Space::ShardChannels)),
        ("multi", &client.queued().map_or(-1, |queued| queued as i64)),
        ("watch", &client.watched_keys()),
        ("qbuf", &buffers.query),
        ("qbuf-free", &buffers.query_free),
        ("argv-mem", &buffers.arguments),
        ("multi-mem", &client.queue_bytes()),
        // There is one buffer of replies, which grows.
        ("rbs", &buffers.output_room),
        ("rbp", &buffers.output_peak),
        ("obl", &buffers.output),
        ("oll", &0),
        ("omem", &buffers.output),
        ("tot-mem", &client.memory_bytes()),
        ("events", &if buffers.output > 0 { "rw" } else { "r" }),
        ("cmd", &command),
        ("user", &String::from_utf8_lossy(&names.user)),
        ("redir", &redirect(client, shared)),
        ("resp", &client.protocol()),
        ("lib-name", &names.library),
        ("lib-ver", &names.library_version),
        ("io-thread", &client.io_thread.load(Ordering::Relaxed)),
        ("tot-net-in", &traffic.received_bytes.get()),
        ("tot-net-out", &traffic.sent_bytes.get()),
        ("tot-cmds", &traffic.commands.get()),
        ("read-events", &traffic.reads.get()),
        ("avg-pipeline-len-sum", &traffic.requests.get()),
        ("avg-pipeline-len-cnt", &traffic.pipelines.get()),
        ("omem-shared", &shared_bytes),
        ("omem-unshared", &(buffers.output - shared_bytes)),
        ("capa", &capabilities(client)),
    ];
    fields
        .map(|(name, value)| format!("{name}={value}"))
        .join(" ")
}

/// The field `redir`, and the reply of CLIENT GETREDIR: -1 without tracking, 0 without redirection.
pub(crate) fn redirect(client: &Client, shared: &Shared) -> i64 {
    match shared.store.tracking.options(client.id) {
        Some((options, _)) => options.redirect.map_or(0, |target| target.client as i64),
        None => -1,
    }
}

/// The field `capa`.
pub(super) fn capabilities(client: &Client) -> &'static str {
    match client.redirects.load(Ordering::Relaxed) {
        true => "r",
        false => "",
    }
}

/// The field `flags`.
pub(super) fn flags(client: &Client, shared: &Shared) -> String {
    let (options, is_broken) = shared.store.tracking.options(client.id).unzip();
    let mode = options.map(|options| options.mode);
    let set = [
        (client.is_monitor.load(Ordering::Relaxed), 'O'),
        (client.is_replica(), 'S'),
        (client.subscribed.is_any(), 'P'),
        (client.queued().is_some(), 'x'),
        (client.waits(), 'b'),
        (mode.is_some(), 't'),
        (is_broken == Some(true), 'R'),
        (mode == Some(TrackingMode::Prefixes), 'B'),
        (client.address.is_unix, 'U'),
        (client.is_readonly.load(Ordering::Relaxed), 'r'),
        (client.no_evict.load(Ordering::Relaxed), 'e'),
        (client.no_touch.load(Ordering::Relaxed), 'T'),
        (client.imports.load(Ordering::Relaxed), 'I'),
    ];
    let flags: String = set
        .iter()
        .filter(|(set, _)| *set)
        .map(|(_, flag)| flag)
        .collect();
    if flags.is_empty() {
        "N".to_owned()
    } else {
        flags
    }
}
