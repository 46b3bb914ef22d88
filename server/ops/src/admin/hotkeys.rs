//! HOTKEYS, with the syntax of Redis 8.6. Without a recording, GET answers from the samples that all nodes always take.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use base::stats::Measure;
use base::stats::recording::{Options, Recorded};
use bytes::BytesMut;
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use commands::spec::Flags;
use node::health::report::Reports;
use node::services::{AdminCall, AdminCommand};
use raftstore::clock::wall_ms;
use resp::{MapFields, Writer};
use storage::ids::SLOT_COUNT;
use storage::proto::stats::{HotSpots, Load};

use super::answer::{self, subcommand_now};
use super::{ANY_TIME, row};

const OPERATORS: Flags = Flags::ADMIN.with(Flags::NOSCRIPT);

const DEFAULT_COUNT: usize = 10;

/// HOTKEYS and its subcommands.
pub static COMMANDS: &[AdminCommand] = &[row("hotkeys", -2, |call| subcommand_now(call, help))
    .subcommands(&[
        row("hotkeys|start", -2, |call| subcommand_now(call, start)).flags(OPERATORS),
        row("hotkeys|stop", 2, |call| subcommand_now(call, stop)).flags(OPERATORS),
        row("hotkeys|reset", 2, |call| subcommand_now(call, reset)).flags(OPERATORS),
        row("hotkeys|get", 2, |call| Box::pin(get(call))).flags(OPERATORS),
        row("hotkeys|help", 2, |call| subcommand_now(call, help)).flags(ANY_TIME),
    ])];

fn refuse<T>(text: &str) -> CommandResult<T> {
    Err(CommandError::reply(format!("ERR {text}")))
}

fn number(args: &mut Args<'_>, range: RangeInclusive<i64>, complaint: &str) -> CommandResult<u64> {
    match args.int() {
        Ok(number) if range.contains(&number) => Ok(number as u64),
        _ => refuse(complaint),
    }
}

/// `HOTKEYS START METRICS count [CPU] [NET] [COUNT k] [DURATION seconds] [SAMPLE ratio] [SLOTS count slot ...]`
fn start(call: &AdminCall, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let mut options = Options {
        measures: measures(args)?,
        count: DEFAULT_COUNT,
        duration: None,
        sample_ratio: 1,
        slots: BTreeSet::new(),
    };
    while args.remaining() >= 2 {
        if args.flag("COUNT") {
            options.count = number(args, 1..=64, "COUNT must be between 1 and 64")? as usize;
        } else if args.flag("DURATION") {
            let seconds = number(
                args,
                1..=1_000_000,
                "DURATION must be between 1 and 1000000",
            )?;
            options.duration = Some(Duration::from_secs(seconds));
        } else if args.flag("SAMPLE") {
            options.sample_ratio = number(args, 1..=i64::MAX, "SAMPLE ratio must be positive")?;
        } else if args.flag("SLOTS") {
            if !call.shared.store.cluster_enabled {
                return refuse("SLOTS parameter cannot be used in non-cluster mode");
            }
            options.slots = slots(args)?;
        } else {
            break;
        }
    }
    args.finish()?;
    if !call.shared.store.stats.recorder.start(options) {
        return refuse("hotkey tracking session already in progress");
    }
    out.ok();
    Ok(())
}

fn measures(args: &mut Args<'_>) -> CommandResult<Vec<Measure>> {
    if !args.flag("METRICS") || args.is_empty() {
        return refuse("METRICS parameter is required");
    }
    let count = number(args, 1..=2, "METRICS count must be > 0 and <= 2")?;
    let Ok(words) = args.several(count as usize) else {
        return refuse("METRICS count does not match number of metric types provided");
    };
    let mut measures = Vec::new();
    for (name, measure) in [("CPU", Measure::Time), ("NET", Measure::Bytes)] {
        match words
            .iter()
            .filter(|word| word.eq_ignore_ascii_case(name.as_bytes()))
            .count()
        {
            0 => {}
            1 => measures.push(measure),
            _ => return refuse(&format!("METRICS {name} defined more than once!")),
        }
    }
    if measures.is_empty() {
        return refuse("METRICS no valid metrics passed. Supported: CPU|NET");
    }
    Ok(measures)
}

fn slots(args: &mut Args<'_>) -> CommandResult<BTreeSet<u16>> {
    let all = i64::from(SLOT_COUNT);
    let count = number(args, 1..=all, "SLOTS count must be between 1 and 16384")?;
    if args.remaining() < count as usize {
        return refuse("not enough slot numbers provided");
    }
    let mut slots = BTreeSet::new();
    for _ in 0..count {
        if !slots.insert(number(args, 0..=all - 1, "Invalid or out of range slot")? as u16) {
            return refuse("duplicate slot number");
        }
    }
    Ok(slots)
}

/// HOTKEYS STOP
fn stop(call: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    match call.shared.store.stats.recorder.stop() {
        true => out.ok(),
        false => out.null(),
    }
    Ok(())
}

/// HOTKEYS RESET
fn reset(call: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    if !call.shared.store.stats.recorder.reset() {
        return refuse("hotkey tracking session in progress, stop tracking first");
    }
    out.ok();
    Ok(())
}

/// HOTKEYS GET
async fn get(call: AdminCall) -> CommandResult<BytesMut> {
    let mut reply = BytesMut::new();
    let out = &mut Writer::new(&mut reply, call.protocol);
    out.array(1);
    if let Some(recorded) = call.shared.store.stats.recorder.recorded() {
        out.map_of(|map| write_recorded(&recorded, map));
    } else {
        let spots = Reports::collect(&call.shared).await.hot_spots();
        out.map_of(|map| write_sampled(&spots, map));
    }
    Ok(reply)
}

fn write_recorded(recorded: &Recorded, map: &mut MapFields<'_, '_>) {
    let options = &recorded.options;
    map.number("tracking-active", recorded.is_active.into());
    map.number("sample-ratio", options.sample_ratio);
    write_slots(&options.slots, map.field("selected-slots"));
    if !options.slots.is_empty() {
        if options.sample_ratio > 1 {
            write_total("sampled-commands-selected-slots", &recorded.sampled, map);
        }
        write_total("all-commands-selected-slots", &recorded.selected, map);
    }
    write_total("all-commands-all-slots", &recorded.all, map);
    map.number("collection-start-time-unix-ms", recorded.started_ms);
    map.number(
        "collection-duration-ms",
        recorded.duration.as_millis() as u64,
    );
    if options.measures.contains(&Measure::Time) {
        map.number(
            "total-cpu-time-user-ms",
            recorded.cpu.user.as_millis() as u64,
        );
        map.number(
            "total-cpu-time-sys-ms",
            recorded.cpu.system.as_millis() as u64,
        );
    }
    if options.measures.contains(&Measure::Bytes) {
        map.number("total-net-bytes", recorded.sampled.bytes);
    }
    for measure in options.measures.iter().chain([&Measure::Requests]) {
        write_heaviest("by", &recorded.keys, *measure, options.count, map);
    }
}

fn write_sampled(spots: &HotSpots, map: &mut MapFields<'_, '_>) {
    let total = spots.total.clone().unwrap_or_default();
    map.number("tracking-active", 0);
    // The figures are scaled up already.
    map.number("sample-ratio", 1);
    write_slots(&BTreeSet::new(), map.field("selected-slots"));
    write_total("all-commands-all-slots", &total, map);
    map.number(
        "collection-start-time-unix-ms",
        wall_ms().saturating_sub(spots.duration_ms),
    );
    map.number("collection-duration-ms", spots.duration_ms);
    map.number("total-net-bytes", total.bytes);
    map.number("total-requests", total.requests);
    map.number("total-samples", spots.samples);
    for (prefix, loads) in [("by", &spots.keys), ("clients-by", &spots.clients)] {
        for measure in [Measure::Time, Measure::Bytes, Measure::Requests] {
            write_heaviest(prefix, loads, measure, DEFAULT_COUNT, map);
        }
    }
}

fn write_total(name: &str, load: &Load, map: &mut MapFields<'_, '_>) {
    map.number(&format!("{name}-us"), load.time_ns / 1000);
    map.number(&format!("net-bytes-{name}"), load.bytes);
}

fn write_heaviest(
    prefix: &str,
    loads: &[Load],
    measure: Measure,
    count: usize,
    map: &mut MapFields<'_, '_>,
) {
    let (name, unit) = match measure {
        Measure::Requests => ("requests", 1),
        Measure::Bytes => ("net-bytes", 1),
        Measure::Time => ("cpu-time-us", 1000),
    };
    let out = map.field(&format!("{prefix}-{name}"));
    let heaviest = measure.heaviest(loads, count);
    out.array(2 * heaviest.len());
    for load in heaviest {
        out.bulk(&load.name);
        out.integer((measure.of(load) / unit) as i64);
    }
}

/// Single slots, and the ends of ranges.
fn write_slots(slots: &BTreeSet<u16>, out: &mut Writer<'_>) {
    let slots: Vec<u16> = (0..SLOT_COUNT)
        .filter(|slot| slots.is_empty() || slots.contains(slot))
        .collect();
    let ranges = || slots.chunk_by(|one, next| one + 1 == *next);
    out.array(ranges().count());
    for range in ranges() {
        out.array(range.len().min(2));
        out.integer(range[0].into());
        if let [_, .., last] = range {
            out.integer((*last).into());
        }
    }
}

/// HOTKEYS HELP
fn help(_: &AdminCall, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    const LINES: &[(&str, &str)] = &[
        (
            "GET",
            "The heaviest keys and clients of all nodes in the last minute; or the recording, if there is one.",
        ),
        (
            "START METRICS <count> [CPU] [NET] [COUNT <k>] [DURATION <seconds>] [SAMPLE <ratio>] [SLOTS <count> <slot> ...]",
            "Record the keys that clients of this node use.",
        ),
        ("STOP", "End the recording."),
        ("RESET", "Delete the recording."),
    ];
    answer::help("HOTKEYS", LINES, out);
    Ok(())
}
