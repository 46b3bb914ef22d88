//! The subcommands of MEMORY that are about the whole process. USAGE is a data command.

use std::sync::atomic::Ordering;

use commands::args::Args;
use commands::error::CommandResult;
use node::health::findings;
use node::services::{AdminCall, AdminCommand};
use os::allocator;
use resp::Writer;

use super::answer::subcommand_now;
use super::info::{facts::Facts, text::human};
use super::row;

/// The rows.
pub static SUBCOMMANDS: &[AdminCommand] = &[
    row("memory|stats", 2, |call| subcommand_now(call, stats)),
    row("memory|doctor", 2, |call| subcommand_now(call, doctor)),
    row("memory|purge", 2, |call| subcommand_now(call, purge)),
    row("memory|malloc-stats", 2, |call| {
        subcommand_now(call, malloc_stats)
    }),
];

/// MEMORY STATS: the figures of INFO under other names.
fn stats(call: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let facts = Facts::of(&call.shared);
    let (used, resident) = (facts.used_bytes(), facts.memory().resident_bytes);
    let ratio = |part: u64, whole: u64| part as f64 / whole.max(1) as f64;
    out.map_of(|map| {
        map.number("peak.allocated", facts.peak_bytes());
        map.number("total.allocated", used);
        for absent in [
            "startup.allocated",
            "replication.backlog",
            "clients.slaves",
            "aof.buffer",
        ] {
            map.number(absent, 0);
        }
        map.number("clients.normal", facts.client_bytes());
        map.number("lua.caches", facts.scripts().bytes);
        map.number("overhead.total", facts.client_bytes());
        let keys: u64 = facts.keyspace().keys.iter().sum();
        map.number("keys.count", keys);
        map.number("keys.resident", facts.data().resident);
        let per_key = facts.data().memory_bytes.checked_div(facts.data().resident);
        map.number("keys.bytes-per-key", per_key.unwrap_or(0));
        map.number("dataset.bytes", facts.data().memory_bytes);
        map.number("dataset.unsaved", facts.data().waiting_bytes);
        map.field("dataset.percentage")
            .double(100.0 * ratio(facts.data().memory_bytes, used));
        map.field("peak.percentage")
            .double(100.0 * ratio(used, facts.peak_bytes()));
        let (allocated, active) = (facts.pages().allocated_bytes, facts.pages().active_bytes);
        map.number("allocator.allocated", allocated);
        map.number("allocator.active", active);
        map.field("allocator-fragmentation.ratio")
            .double(facts.page_ratio());
        map.number(
            "allocator-fragmentation.bytes",
            active.saturating_sub(allocated),
        );
        map.field("fragmentation").double(ratio(resident, used));
        map.field("fragmentation.bytes")
            .integer(resident as i64 - used as i64);
    });
    Ok(())
}

/// MEMORY DOCTOR
fn doctor(call: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let facts = Facts::of(&call.shared);
    let keys = facts.keys();
    let text = format!(
        "{}\nThe process takes {}: data {}, clients {}; the rest is the program, the log and caches. {} of {keys} keys are in memory.\n",
        findings::describe(&findings::of_memory(&call.shared)),
        human(facts.memory().resident_bytes),
        human(facts.data().memory_bytes),
        human(facts.client_bytes()),
        facts.data().resident,
    );
    out.verbatim("txt", text.as_bytes());
    Ok(())
}

/// MEMORY PURGE: each thread gives its free pages back when it is next idle, and a defragmentation begins in the background.
fn purge(call: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let defrag = &call.shared.store.stats.defrag;
    defrag.is_requested.store(true, Ordering::Relaxed);
    allocator::ask_all();
    out.ok();
    Ok(())
}

/// MEMORY MALLOC-STATS
fn malloc_stats(_: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    out.verbatim("txt", &allocator::statistics());
    Ok(())
}
