//! Lets CONFIG SET take effect in the running node.

use std::sync::Arc;

use base::config::directives::Directive;
use base::config::{Settings, collections, search, series, stats, tls};
use keyspace::dataset::Dataset;
use node::client::closing;
use node::region::Region;
use node::services::Shared;
use os::tls::Tls;
use raftstore::{SharedLimits, SharedPriority, UpgradeHold};

pub(super) fn install(
    shared: &Arc<Shared>,
    limits: SharedLimits,
    priority: SharedPriority,
    upgrade_hold: UpgradeHold,
) {
    let names = |rows: &[Directive]| rows.iter().map(|row| row.name).collect::<Vec<_>>();
    follow(
        shared,
        &["leader-priority", "replica-priority"],
        move |_, new| priority.set(new.priority()),
    );
    follow(
        shared,
        &["min-replicas-to-write", "min-replicas-max-lag"],
        |shared, new| shared.good_replicas.apply_settings(new),
    );
    follow(shared, &["snapshot-max-bytes-per-second"], |shared, new| {
        // Without links there is nobody to send to; they begin with the settings of that moment.
        if let Some(transport) = shared.store.transport() {
            transport.set_snapshot_rate(new.snapshot_max_bytes_per_second);
        }
    });
    follow(shared, &["read-leases"], |shared, new| {
        shared.store.read_leases.set(new.read_leases)
    });
    follow(shared, &["hold-upgrade"], move |_, new| {
        upgrade_hold.set(new.hold_upgrade)
    });
    follow(shared, &["acllog-max-len"], |shared, new| {
        shared.store.users.log.set_max_len(new.acllog_max_len)
    });
    follow(shared, &["notify-keyspace-events"], |shared, new| {
        shared.regions.root().events().want_events(new.key_events);
    });
    let tracking = ["tracking-table-max-keys", "client-output-buffer-limit"];
    follow(shared, &tracking, |shared, new| {
        shared.store.tracking.apply_settings(new)
    });
    follow(shared, &["maxmemory-clients"], |shared, new| {
        if let Some(limit) = new.clients_limit_bytes() {
            closing::make_room(shared, limit);
        }
    });
    follow(shared, &["lfu-log-factor", "lfu-decay-time"], |_, new| {
        set_counting(new)
    });
    follow(shared, &["maxmemory"], |_, new| {
        commands::script::limit_compiled_code(&new.node_limits())
    });
    follow(shared, &names(stats::ROWS), |shared, new| {
        new.stats.apply_to(&shared.store.stats)
    });
    follow(shared, &names(search::ROWS), |_, new| {
        new.search.put_in_force()
    });
    let memory = [
        "maxmemory",
        "maxdisk",
        "maxmemory-policy",
        "evict-stored-data",
        "import-mode",
        "command-max-memory",
    ];
    let in_entries = [&names(collections::ROWS)[..], &names(series::ROWS), &memory].concat();
    follow(shared, &in_entries, move |_, new| {
        limits.set(new.entry_limits());
        limits.set_series(&new.series);
    });
    on_set(shared, &memory, |shared, new| {
        let limit = |region: &Region| region.tune(|dataset| limit_memory(dataset, new));
        limit(shared.regions.root()).map_err(|busy| busy.to_string())?;
        for region in &shared.regions.each()[1..] {
            // A busy Region takes the limit from the Root later.
            let _ = limit(region);
        }
        Ok(())
    });
    let refusal = |error| format!("Unable to update TLS configuration: {error}");
    for row in tls::ROWS {
        let check = move |new: &Settings| Tls::open(&new.tls).map(drop).map_err(refusal);
        shared.store.config.check_with(row.name, check);
    }
    on_set(shared, &names(tls::ROWS), move |shared, new| {
        shared.store.tls.replace(&new.tls).map_err(refusal)
    });
}

/// Sets how key accesses are counted for LFU.
pub(super) fn set_counting(settings: &Settings) {
    keyspace::dataset::set_counting(settings.lfu_log_factor, settings.lfu_decay_minutes);
}

fn limit_memory(dataset: &mut Dataset, settings: &Settings) {
    dataset.set_limits(settings.node_limits());
    dataset.agree_to_evict(settings.evict_stored_data);
}

/// Calls `hook` now, and whenever one of these directives is set.
fn follow(
    shared: &Arc<Shared>,
    names: &[&str],
    hook: impl Fn(&Shared, &Settings) + Clone + Send + Sync + 'static,
) {
    hook(shared, &shared.store.config.load());
    on_set(shared, names, move |shared, new| {
        hook(shared, new);
        Ok(())
    });
}

/// Calls `hook` whenever one of these directives is set. Its error refuses the change.
fn on_set(
    shared: &Arc<Shared>,
    names: &[&str],
    hook: impl Fn(&Shared, &Settings) -> Result<(), String> + Clone + Send + Sync + 'static,
) {
    for name in names {
        // Weak, because the node owns the configuration, and that owns its hooks.
        let (weak, hook) = (Arc::downgrade(shared), hook.clone());
        let hook = move |new: &Settings| weak.upgrade().map_or(Ok(()), |shared| hook(&shared, new));
        shared.store.config.on_set(name, hook);
    }
}
