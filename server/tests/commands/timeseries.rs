//! Time series against a map of samples, and their way through Redis's encoding.

use std::collections::BTreeMap;

use keyspace::types::codec::module::Writer;
use keyspace::types::paged::{Format, Paged};
use keyspace::types::{Kind, ModuleType};
use resp::Frame;
use storage::random;

use super::cluster::{Cluster, Mode};

const AGGREGATORS: [&str; 8] = [
    "sum", "avg", "range", "first", "last", "std.s", "countnan", "twa",
];

fn say(cluster: &mut Cluster, command: &str) -> Frame {
    cluster.run(&Vec::from_iter(
        command.split_whitespace().map(str::as_bytes),
    ))
}

/// Times, and the bits of their values.
fn samples(reply: &Frame) -> Vec<(u64, u64)> {
    let sample = |row: &Frame| match row.as_slice() {
        Some([Frame::Integer(time), value]) => (
            *time as u64,
            value.as_str().unwrap().parse::<f64>().unwrap().to_bits(),
        ),
        _ => panic!("{row:?}"),
    };
    reply.as_slice().expect("rows").iter().map(sample).collect()
}

/// One of the numbers of TS.INFO.
fn info(cluster: &mut Cluster, key: &str, name: &str) -> usize {
    let reply = say(cluster, &format!("TS.INFO {key}"));
    match reply
        .as_slice()
        .unwrap()
        .chunks(2)
        .find(|pair| pair[0].as_str() == Some(name))
    {
        Some([_, Frame::Integer(number)]) => *number as usize,
        _ => panic!("{reply:?}"),
    }
}

fn add_all(cluster: &mut Cluster, key: &str, samples: impl Iterator<Item = (u64, f64)>) {
    let items = Vec::from_iter(samples.map(|(time, value)| format!("{key} {time} {value:e}")));
    say(cluster, &format!("TS.MADD {}", items.join(" ")));
}

fn add_rule(cluster: &mut Cluster, aggregator: &str) {
    say(
        cluster,
        &format!("TS.CREATE {{t}}{aggregator} CHUNK_SIZE 48"),
    );
    let reply = say(
        cluster,
        &format!("TS.CREATERULE t {{t}}{aggregator} AGGREGATION {aggregator} 50 7"),
    );
    assert_eq!(reply.as_str(), Some("OK"));
}

#[test]
fn a_series_and_its_rule_act_as_a_map() {
    for (mut seed, mode, options) in [
        (1, Mode::Direct, "48"),
        (2, Mode::Direct, "64 UNCOMPRESSED"),
        (3, Mode::Reopened, "256"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let (cluster, mut model) = (
            &mut Cluster::new(mode, dir.path()),
            BTreeMap::<u64, f64>::new(),
        );
        let mut below = |most: u64| random::next(&mut seed) % most;
        say(
            cluster,
            &format!("TS.CREATE t DUPLICATE_POLICY LAST CHUNK_SIZE {options}"),
        );
        add_rule(cluster, "sum");
        for _ in 0..60 {
            let end = model.last_key_value().map_or(300, |(time, _)| time + 1);
            if below(4) == 0 {
                let (from, before) = (below(end), model.len());
                let to = from + below(end);
                model.retain(|time, _| !(from..=to).contains(time));
                assert_eq!(
                    say(cluster, &format!("TS.DEL t {from} {to}")),
                    Frame::Integer((before - model.len()) as i64)
                );
            } else {
                let mut time = end.min(below(2 * end));
                let added = Vec::from_iter((0..=below(40)).map(|_| {
                    time += 1 + below(9);
                    let divisor = [1.0, -10.0, 10.0, 3.0, 1e9, 1e-200][below(6) as usize];
                    (time, (below(1 << 50) >> below(56)) as f64 / divisor)
                }));
                model.extend(added.iter().copied());
                add_all(cluster, "t", added.into_iter());
            }
            let from = below(end);
            let to = from + below(end);
            let expected = model
                .range(from..=to)
                .rev()
                .map(|(time, value)| (*time, value.to_bits()));
            assert_eq!(
                samples(&say(cluster, &format!("TS.REVRANGE t {from} {to}"))),
                Vec::from_iter(expected)
            );
            assert_eq!(info(cluster, "t", "totalSamples"), model.len());
            let count = model.range(from..).count();
            for least in [count.max(1), count + 1] {
                let reply = say(cluster, &format!("TS.READ t {from} BLOCK 1 {least}"));
                let len = reply.as_slice().map(<[Frame]>::len);
                assert_eq!(len, (least == count).then_some(count));
            }
            assert_eq!(
                say(cluster, "TS.RANGE {t}sum - + LATEST"),
                say(cluster, "TS.RANGE t - + ALIGN 7 AGGREGATION sum 50")
            );
        }
        let payload = say(cluster, "DUMP t");
        cluster.run(&[b"RESTORE", b"copy", b"0", payload.as_bytes().unwrap()]);
        let expected = model.iter().map(|(time, value)| (*time, value.to_bits()));
        assert_eq!(
            samples(&say(cluster, "TS.RANGE copy - +")),
            Vec::from_iter(expected)
        );
    }
}

#[test]
fn decimals_take_little_room_and_retention_frees_it() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = &mut Cluster::new(Mode::Direct, dir.path());
    let sample = |nth: u64| (nth * 1000, (213 + nth % 7) as f64 / 10.0);
    say(cluster, "TS.CREATE t CHUNK_SIZE 256");
    add_all(cluster, "t", (0..4000).map(sample));
    assert!(info(cluster, "t", "memoryUsage") < 2 * 4000);
    let chunks = info(cluster, "t", "chunkCount");
    say(cluster, "TS.ALTER t RETENTION 9000");
    assert_eq!(info(cluster, "t", "totalSamples"), 10);
    add_all(cluster, "t", (4000..4064).map(sample));
    assert!(
        (3..chunks).contains(&info(cluster, "t", "chunkCount")),
        "one write removes only some"
    );
    add_all(cluster, "t", (4064..4300).map(sample));
    assert!(info(cluster, "t", "chunkCount") <= 2);
}

#[test]
fn a_range_with_many_empty_buckets_leaves_the_lock() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = &mut Cluster::new(Mode::Direct, dir.path());
    cluster.allow_work(1000);
    say(cluster, "TS.ADD t 0 1");
    say(cluster, "TS.ADD t 1000000 1");
    for (options, is_long) in [("EMPTY", true), ("EMPTY COUNT 10", false), ("", false)] {
        let command = format!("TS.RANGE t - + AGGREGATION sum 1 {options}");
        let args = Vec::from_iter(command.split_whitespace().map(str::as_bytes));
        assert_eq!(cluster.takes_long(&args), is_long, "{command}");
    }
}

#[test]
fn a_query_by_label_leaves_the_lock_if_its_series_are_long_together() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = &mut Cluster::new(Mode::Direct, dir.path());
    cluster.allow_work(1000);
    for n in 0..20 {
        say(
            cluster,
            &format!("TS.CREATE t{n} CHUNK_SIZE 48 LABELS all yes number {n}"),
        );
        add_all(cluster, &format!("t{n}"), (0..500).map(|time| (time, 1.0)));
    }
    for (command, is_long) in [
        ("TS.MRANGE - + FILTER all=yes", true),
        (
            "TS.MREVRANGE - + AGGREGATION avg 100 FILTER all=yes GROUPBY all REDUCE sum",
            true,
        ),
        ("TS.MRANGE - + FILTER number=1", false),
        ("TS.MGET FILTER all=yes", false),
        ("TS.QUERYINDEX all=yes", false),
        ("TS.QUERYLABELS VALUES number", false),
        ("TS.NRANGE 3 t0 t1 t2 - +", true),
        ("TS.NRANGE 2 t0 t1 - + COUNT 1", false),
    ] {
        let args = Vec::from_iter(command.split(' ').map(str::as_bytes));
        assert_eq!(cluster.takes_long(&args), is_long, "{command}");
    }
}

#[test]
fn a_read_snapshot_of_a_query_keeps_its_series_wherever_they_are_stored() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = &mut Cluster::new(Mode::Reopened, dir.path());
    let fill = |cluster: &mut Cluster, key: &str| {
        say(
            cluster,
            &format!("TS.CREATE {key} CHUNK_SIZE 48 LABELS all yes"),
        );
        add_all(cluster, key, (0..300).map(|time| (2 * time, time as f64)));
    };
    for key in ["saved", "changed", "deleted", "expired"] {
        fill(cluster, key);
    }
    for command in [
        "TS.CREATE source",
        "TS.CREATE sums LABELS all yes",
        "TS.CREATERULE source sums AGGREGATION sum 10",
        "TS.MADD source 1 1 source 11 2",
        "PEXPIRE expired 1",
    ] {
        assert!(!say(cluster, command).is_error(), "{command}");
    }
    cluster.stop_reopening();
    cluster.now_ms += 2;
    fill(cluster, "resident");
    for command in [
        "TS.ADD changed 7 7",
        "TS.DEL changed 100 200",
        "DEL deleted",
        "COPY saved copy",
    ] {
        assert!(!say(cluster, command).is_error(), "{command}");
    }
    let query = "TS.MRANGE - + LATEST WITHLABELS FILTER all=yes";
    let args = Vec::from_iter(query.split(' ').map(str::as_bytes));
    let (on_snapshot, expected) = (cluster.snapshot(&args), say(cluster, query));
    assert_eq!(expected.as_slice().map(<[Frame]>::len), Some(5));
    for key in ["saved", "changed", "resident", "copy"] {
        say(cluster, &format!("TS.DEL {key} 0 300"));
    }
    say(cluster, "TS.ADD source 12 5");
    assert_ne!(say(cluster, query), expected);
    assert_eq!(on_snapshot(), expected);
}

/// Decodes a value of an RDB file, and imports it as `t`. Returns the number of steps.
fn import(cluster: &mut Cluster, encoded: &[u8]) -> Option<usize> {
    let (format, mut value, mut steps) =
        (Format::of(Kind::TimeSeries).unwrap(), Paged::default(), 0);
    (format.read)(&mut &encoded[1..], &mut value.pages_mut())?;
    say(cluster, "DEL t");
    format.import.unwrap()(b"t", value.pages(), &mut |args| {
        steps += 1;
        assert_eq!(cluster.run(args).as_str(), Some("OK"));
        Some(())
    })?;
    Some(steps)
}

/// A series `t` with a rule of each kind, as an RDB file has it.
fn with_rules(cluster: &mut Cluster) -> Vec<u8> {
    say(cluster, "TS.CREATE t CHUNK_SIZE 48 LABELS a b");
    AGGREGATORS.iter().for_each(|it| add_rule(cluster, it));
    let value = |nth| {
        if nth % 5 == 3 {
            f64::NAN
        } else {
            nth as f64 / 3.0
        }
    };
    add_all(cluster, "t", (0..20).map(|nth| (5 * nth, value(nth))));
    cluster.whole_payload(b"t")
}

#[test]
fn an_imported_series_goes_on_with_its_open_buckets() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = &mut Cluster::new(Mode::Direct, dir.path());
    let encoded = with_rules(cluster);
    assert_eq!(import(cluster, &encoded), Some(1));
    say(cluster, "TS.MADD t 100 2 t 120 3");
    for name in AGGREGATORS {
        let expected = say(
            cluster,
            &format!("TS.RANGE t - + ALIGN 7 AGGREGATION {name} 50"),
        );
        assert_eq!(
            say(cluster, &format!("TS.RANGE {{t}}{name} - + LATEST")),
            expected,
            "{name}"
        );
    }
}

#[test]
fn a_long_series_is_imported_in_steps() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = &mut Cluster::new(Mode::Direct, dir.path());
    let mut encoded = Vec::new();
    // The oldest version has a plain list of samples.
    Writer::value(ModuleType::new(b"TSDB-TYPE", 0), &mut encoded, |out| {
        out.string(b"t");
        for number in [0, 256, 0, 0, 70_000] {
            out.unsigned(number);
        }
        for time in 0..70_000 {
            out.unsigned(time);
            out.double(2.0);
        }
    });
    assert_eq!(import(cluster, &encoded), Some(2));
    assert_eq!(
        samples(&say(cluster, "TS.RANGE t - + AGGREGATION sum 70000")),
        [(0, 140_000_f64.to_bits())]
    );
}

#[test]
fn a_damaged_value_is_refused_or_works() {
    let dir = tempfile::tempdir().unwrap();
    let (cluster, mut seed, mut accepted) = (&mut Cluster::new(Mode::Direct, dir.path()), 1, 0);
    let encoded = with_rules(cluster);
    for _ in 0..300 {
        let (mut damaged, mut next) = (encoded.clone(), || random::next(&mut seed));
        let at = next() as usize % damaged.len();
        match next() % 3 {
            // A number of 64 bits.
            0 => drop(
                damaged.splice(
                    at..=at,
                    [0x81]
                        .into_iter()
                        .chain((u64::MAX >> (next() % 2)).to_be_bytes()),
                ),
            ),
            _ => damaged[at] = next() as u8,
        }
        if import(cluster, &damaged).is_some() {
            accepted += 1;
            assert_eq!(
                samples(&say(cluster, "TS.RANGE t - +")).len(),
                info(cluster, "t", "totalSamples")
            );
            say(cluster, "TS.MADD t 99 1 t 9223372036854775807 1 t 3 1");
            say(cluster, "TS.DEL t 20 +");
        }
    }
    assert!((30..270).contains(&accepted), "{accepted}");
}
