//! LATENCY: spikes of events, and the distribution of the commands' latencies.

use std::collections::BTreeSet;

use base::stats::events::Spikes;
use base::stats::{Histogram, LatencyEvent};
use bytes::BytesMut;
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use commands::spec::Flags;
use node::health::findings;
use node::health::report::Reports;
use node::services::{AdminCall, AdminCommand};
use raftstore::clock::wall_ms;
use resp::Writer;

use super::answer::{self, encode, subcommand_now};
use super::{ANY_TIME, row};

const OPERATORS: Flags = ANY_TIME.with(Flags::ADMIN).with(Flags::NOSCRIPT);

/// Characters of the longest bar of a graph.
const BAR_WIDTH: u64 = 50;

/// LATENCY and its subcommands.
pub static COMMANDS: &[AdminCommand] = &[row("latency", -2, |call| subcommand_now(call, help))
    .subcommands(&[
        row("latency|latest", 2, |call| subcommand_now(call, latest)).flags(OPERATORS),
        row("latency|history", 3, |call| subcommand_now(call, history)).flags(OPERATORS),
        row("latency|reset", -2, |call| subcommand_now(call, reset)).flags(OPERATORS),
        row("latency|graph", 3, |call| subcommand_now(call, graph)).flags(OPERATORS),
        row("latency|doctor", 2, |call| Box::pin(doctor(call))).flags(OPERATORS),
        row("latency|histogram", -2, |call| {
            subcommand_now(call, histogram)
        })
        .flags(OPERATORS),
        row("latency|help", 2, |call| subcommand_now(call, help)).flags(ANY_TIME),
    ])];

/// LATENCY LATEST
fn latest(call: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let (mark, mut count) = (out.mark(), 0);
    for event in LatencyEvent::ALL {
        let spikes = call.shared.store.stats.events.spikes(event);
        if let Some(last) = spikes.recent.back() {
            count += 1;
            out.array(4);
            out.bulk(event.name().as_bytes());
            for number in [last.unix_seconds, last.ms, spikes.max_ms] {
                out.integer(number as i64);
            }
        }
    }
    out.array_since(mark, count);
    Ok(())
}

fn spikes_of(call: &AdminCall, name: &[u8]) -> Spikes {
    let events = &call.shared.store.stats.events;
    LatencyEvent::named(name)
        .map(|event| events.spikes(event))
        .unwrap_or_default()
}

/// LATENCY HISTORY event
fn history(call: &AdminCall, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let spikes = spikes_of(call, args.bytes()?).recent;
    out.array(spikes.len());
    for spike in spikes {
        out.array(2);
        out.integer(spike.unix_seconds as i64);
        out.integer(spike.ms as i64);
    }
    Ok(())
}

/// LATENCY RESET [event ...]
fn reset(call: &AdminCall, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let (names, events) = (args.rest(), &call.shared.store.stats.events);
    let named = LatencyEvent::ALL
        .into_iter()
        .filter(|event| names.is_empty() || names.contains(&event.name().as_bytes()));
    out.integer(named.map(|event| i64::from(events.reset(event))).sum());
    Ok(())
}

/// LATENCY GRAPH event
fn graph(call: &AdminCall, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let name = args.bytes()?;
    let Spikes { recent, max_ms } = spikes_of(call, name);
    let times = || recent.iter().map(|spike| spike.ms);
    let (Some(high), Some(low)) = (times().max(), times().min()) else {
        return Err(CommandError::quoting([
            b"ERR No samples available for event '",
            name,
            b"'",
        ]));
    };
    let mut text = format!(
        "{} - high {high} ms, low {low} ms (all time high {max_ms} ms)\n",
        name.escape_ascii()
    );
    for spike in &recent {
        let age = (wall_ms() / 1000).saturating_sub(spike.unix_seconds);
        let bar = "#".repeat((spike.ms * BAR_WIDTH).div_ceil(high.max(1)) as usize);
        text += &format!("{age:>6} s ago {:>6} ms {bar}\n", spike.ms);
    }
    out.verbatim("txt", text.as_bytes());
    Ok(())
}

/// LATENCY DOCTOR
async fn doctor(call: AdminCall) -> CommandResult<BytesMut> {
    let reports = Reports::collect(&call.shared).await;
    let mut found = findings::of_cluster(&call.shared, &reports);
    found.extend(findings::of_slowest_commands(
        &call.shared,
        &reports,
        &call.login,
    ));
    found.extend(findings::of_size(&call.shared));
    let mut text = findings::describe(&found);
    for event in LatencyEvent::ALL {
        let Spikes { recent, max_ms } = call.shared.store.stats.events.spikes(event);
        if !recent.is_empty() {
            let (name, count, advice) = (event.name(), recent.len(), event.advice());
            text += &format!(
                "\n{name} on this node: {count} spikes, the longest {max_ms} ms.\n    {advice}\n"
            );
        }
    }
    if call.shared.store.config.load().stats.latency_threshold_ms == 0 {
        text += "\nThe latency monitor is off. To record slow fsyncs, checkpoints and elections: \
                 CONFIG SET latency-monitor-threshold 20\n";
    }
    encode(&call, |out| out.verbatim("txt", text.as_bytes()))
}

/// LATENCY HISTOGRAM [command ...]: a container stands for its subcommands.
fn histogram(call: &AdminCall, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let (names, registry) = (args.rest(), &call.shared.registry);
    let named = names.iter().filter_map(|name| registry.by_full_name(name));
    let ids: BTreeSet<usize> = named
        .flat_map(|entry| entry.subcommands.clone().chain([entry.id]))
        .collect();
    let times = call
        .shared
        .store
        .stats
        .counts
        .by_id(registry.entries().len());
    out.map_of(|commands| {
        for (entry, times) in registry.entries().iter().zip(&times) {
            if times.latency.count() > 0 && (names.is_empty() || ids.contains(&entry.id)) {
                commands.field(entry.spec.name).map_of(|map| {
                    map.number("calls", times.latency.count());
                    write_buckets(&times.latency, map.field("histogram_usec"));
                });
            }
        }
    });
    Ok(())
}

/// Cumulative counts, at the powers of two where they grow.
fn write_buckets(histogram: &Histogram, out: &mut Writer<'_>) {
    let bounds = (0..i64::BITS - 1).map(|power| 1 << power);
    let mut buckets: Vec<_> = bounds
        .map(|us| (us, histogram.count_up_to(us)))
        .filter(|(_, count)| *count > 0)
        .collect();
    buckets.dedup_by_key(|(_, count)| *count);
    out.map(buckets.len());
    for (us, count) in buckets {
        out.integer(us as i64);
        out.integer(count as i64);
    }
}

/// LATENCY HELP
fn help(_: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    const LINES: &[(&str, &str)] = &[
        (
            "DOCTOR",
            "What is slow or wrong on any node, and what to do.",
        ),
        ("GRAPH <event>", "Draw the spikes of an event."),
        (
            "HISTORY <event>",
            "Unix time and milliseconds of its spikes.",
        ),
        ("LATEST", "The last and the longest spike of each event."),
        (
            "RESET [<event> ...]",
            "Forget the spikes of these events, or of all.",
        ),
        (
            "HISTOGRAM [<command> ...]",
            "How many calls took up to 1, 2, 4, ... microseconds.",
        ),
    ];
    answer::help("LATENCY", LINES, out);
    Ok(())
}
