//! The table, and the formats of values that a single node does not show. `tests/session/info.rs` of the server checks whole replies.

use std::collections::BTreeSet;
use std::time::Duration;

use base::stats::metrics::{MetricsRecorder, PREFIX};
use keyspace::dataset::DatasetStats;
use metrics::{counter, histogram};
use raftstore::Status;
use storage::ids::{LogIndex, StoreId};
use transport::{LinkStatus, SnapshotProgress};

use super::exposition::{Exposition, MetricKind};
use super::facts::CommandCounters;
use super::row::Source;
use super::text::Text;
use super::{fields, replication, table};
use crate::admin::replicas::{Replicas, tests::three};

/// The compiler does not check these names, and a typo would leave a counter at 0.
#[test]
fn the_counters_of_the_code_are_those_of_the_table() {
    let listed = BTreeSet::from_iter(table::rows().filter_map(|row| match row.source {
        Source::Counter { .. } => Some(row.field.to_owned()),
        Source::Recorded(_) => Some(format!("{PREFIX}{}", row.metric)),
        _ => None,
    }));
    let mut counted = BTreeSet::new();
    let server = glob::Pattern::escape(env!("CARGO_MANIFEST_DIR"));
    for path in glob::glob(&format!("{server}/../**/src/**/*.rs")).expect("a pattern") {
        let code = std::fs::read_to_string(path.expect("a path")).expect("a file");
        let code = String::from_iter(code.split_whitespace());
        for call in ["metrics.add", "metrics.counter", "counter!", "histogram!"] {
            let calls = Vec::from_iter(code.split(&format!("{call}(\"")).skip(1));
            let names = calls.into_iter().filter_map(|rest| rest.split('"').next());
            counted.extend(names.map(str::to_owned));
        }
    }
    assert_eq!(counted, listed);
}

#[test]
fn groups_of_fields() {
    let raft = Status {
        last_index: LogIndex(10),
        ..three()
    };
    let link = LinkStatus {
        is_rejected: false,
        store: StoreId(3),
        address: String::new(),
        connected: true,
        encryption: os::tls::LinkEncryption::Secret,
        dials_ok: 2,
        dials_failed: 5,
        last_dial_ok: Some(Duration::from_secs(7)),
        snapshot: Some(SnapshotProgress {
            percent: 40,
            bytes: 1000,
            seconds_left: Some(3),
        }),
    };
    let command = CommandCounters {
        name: "config|get",
        calls: 4,
        micros: 10,
        rejected: 1,
        failed: 2,
        latency: Default::default(),
    };
    let (mut data, mut text) = (DatasetStats::default(), Text::default());
    (data.keys[9], data.expires[9], data.avg_ttl_ms[9]) = (2, 1, 50);
    replication::members(&Replicas::of(&raft), &mut text);
    fields::clocks_and_peers(&raft, &mut text);
    fields::links(&[link], &mut text);
    fields::lease(300_000_000, &mut text);
    fields::commands(&[command], &mut text);
    fields::databases(&data, &mut text);
    let text = text.finish();
    for line in [
        "connected_slaves:1",
        "slave0:ip=10.0.0.2,port=6380,state=online,offset=7,lag=0",
        "raft_peer1:node=2,match=7,lag=3,active=1,voter=1,snapshot=0,apply_lag_ms=0",
        "raft_link0:node=3,encryption=secret",
        "raft_snapshot_sent0:node=3,percent=40,bytes=1000,seconds_left=3",
        "raft_lease:valid",
        "raft_lease_left_ms:300",
        "cmdstat_config|get:calls=4,usec=10,usec_per_call=2.50,rejected_calls=1,failed_calls=2",
        "db9:keys=2,expires=1,avg_ttl=50",
    ] {
        assert!(text.lines().any(|it| it == line), "no {line} in {text}");
    }
    assert_eq!(fields::escape(b"a,b=\xff"), r"a\x2cb\x3d\xff");
}

#[test]
fn series_are_summed_by_their_labels() {
    let (recorder, mut page) = (MetricsRecorder::default(), Exposition::default());
    metrics::with_local_recorder(&recorder, || {
        for store in ["2", "3", "2", "4"] {
            counter!("tinykv_transport_connects", "store" => store, "purpose" => "a\"b")
                .increment(1);
        }
        for seconds in [0.25, 1.0, 20.0] {
            histogram!("tinykv_checkpoint_seconds").record(seconds);
        }
    });
    for (kind, name) in [
        (MetricKind::Counter, "transport_connects"),
        (MetricKind::Histogram, "checkpoint_seconds"),
    ] {
        page.family(kind, name, "");
        page.recorded(&recorder, &["2".to_owned(), "3".to_owned()]);
    }
    let text = page.text;
    for line in [
        r#"tinykv_transport_connects{store="2",purpose="a\"b"} 2"#,
        r#"tinykv_transport_connects{store="3",purpose="a\"b"} 1"#,
        r#"tinykv_checkpoint_seconds_bucket{le="0.1"} 0"#,
        r#"tinykv_checkpoint_seconds_bucket{le="0.3"} 1"#,
        r#"tinykv_checkpoint_seconds_bucket{le="1"} 2"#,
        r#"tinykv_checkpoint_seconds_bucket{le="10"} 2"#,
        r#"tinykv_checkpoint_seconds_bucket{le="+Inf"} 3"#,
        "tinykv_checkpoint_seconds_sum 21.25",
        "tinykv_checkpoint_seconds_count 3",
    ] {
        assert!(text.lines().any(|it| it == line), "no {line} in {text}");
    }
    assert!(!text.contains(r#"store="4""#), "a node without a link");
}
