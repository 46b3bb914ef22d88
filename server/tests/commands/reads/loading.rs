//! A value of any type that fits into memory is loaded: after a start, and when it is in use. It then reads no more records.

use keyspace::dataset::NodeLimits;
use keyspace::types::Kind;
use state_machine::Call;
use storage::ids::{DbIndex, FIRST_REGION};

use super::{NOW_MS, entry_of};
use crate::commands::replica::Replica;

/// A script that makes a large value at the key `k`, and a read of it. `c` calls a command, and `x` has 200 bytes.
fn sample(kind: Kind) -> (&'static str, &'static str) {
    match kind {
        Kind::String => ("c('set','k',x:rep(6000))", "GETRANGE k 0 1"),
        Kind::List => ("for i=1,200 do c('rpush','k',x) end", "LINDEX k 0"),
        Kind::Set => ("for i=1,200 do c('sadd','k',x..i) end", "SISMEMBER k a"),
        Kind::ZSet => ("for i=1,200 do c('zadd','k',i,x..i) end", "ZSCORE k a"),
        Kind::Hash => ("for i=1,200 do c('hset','k',i,x) end", "HGET k 1"),
        Kind::Stream => (
            "for i=1,200 do c('xadd','k',i,'f',x) end",
            "XRANGE k - + COUNT 1",
        ),
        Kind::Json => (
            "c('json.set','k','$','['..('\"'..x..'\",'):rep(200)..'0]')",
            "JSON.ARRLEN k",
        ),
        Kind::Bloom => (
            "c('bf.reserve','k',0.01,40000) for i=1,300 do c('bf.add','k',i) end",
            "BF.EXISTS k 1",
        ),
        Kind::Suggestions => (
            "for i=1,200 do c('ft.sugadd','k',i..x,1) end",
            "FT.SUGLEN k",
        ),
        Kind::TimeSeries => (
            "c('ts.create','k','uncompressed','chunk_size',48) for i=1,900 do c('ts.add','k',i,i) end",
            "TS.RANGE k 5 9",
        ),
        Kind::Cuckoo => (
            "c('cf.reserve','k',60000) for i=1,400 do c('cf.add','k',i) end",
            "CF.EXISTS k 1",
        ),
        Kind::CountMin => (
            "c('cms.initbydim','k',5000,4) for i=1,200 do c('cms.incrby','k',i,1) end",
            "CMS.QUERY k 1",
        ),
        Kind::TopK => (
            "c('topk.reserve','k',5,2000,4,0.9) for i=1,200 do c('topk.add','k',i) end",
            "TOPK.QUERY k 1",
        ),
        Kind::TDigest => (
            "local v={} for i=1,3000 do v[i]=i end c('tdigest.create','k','compression',1000) c('tdigest.add','k',unpack(v))",
            "TDIGEST.MAX k",
        ),
        Kind::VectorSet => (
            "for i=1,100 do c('vadd','k','values',2,math.cos(i),math.sin(i),i..x,'m',4,'ef',4) end",
            "VSIM k VALUES 2 1 0",
        ),
        Kind::Array => ("for i=1,200 do c('arinsert','k',x) end", "ARGET k 1"),
    }
}

/// A replica whose only key is cold, with memory for four times its value.
fn with_cold_value(fill: &str) -> Replica {
    let mut replica = Replica::new(FIRST_REGION);
    let script = format!("local c,x=redis.call,('x'):rep(200) {fill}");
    for call in [&["GET", "k"][..], &["EVAL", &script, "0"]] {
        assert_eq!(
            replica.append(&entry_of(call, 0)).replies,
            "$-1\r\n",
            "{fill}"
        );
    }
    replica.cool();
    restart(&mut replica);
    replica
}

fn restart(replica: &mut Replica) {
    replica.restart();
    let mut dataset = replica.machine.change();
    let usage = dataset.view(DbIndex(0), NOW_MS).memory_usage(b"k");
    let maxmemory_bytes = 4 * usage.unwrap().unwrap() + dataset.memory_used();
    dataset.set_limits(NodeLimits {
        maxmemory_bytes,
        ..NodeLimits::default()
    });
}

fn is_cold(replica: &Replica) -> bool {
    replica.machine.dataset().read().has_cold_keys()
}

/// The number of reads after which the value is in memory. `None` if it is more than `most`.
fn reads_until_loaded(replica: &Replica, read: &str, most: usize) -> Option<usize> {
    let args = Vec::from_iter(read.split(' ').map(str::as_bytes));
    (1..=most).find(|_| {
        let reply = replica.read(0, NOW_MS, Call::find(&args).unwrap());
        assert!(!reply.starts_with(b"-"), "{read}: {reply:?}");
        let mut dataset = replica.machine.change();
        dataset.promote(1, false).unwrap();
        if let Some(load) = dataset.next_load().unwrap() {
            assert!(load.fits_free_memory(), "{read}");
            let loaded = load.read(|_| ()).unwrap().expect("it fits");
            dataset.install_loaded(loaded).unwrap();
        }
        !dataset.has_cold_keys()
    })
}

#[test]
fn a_start_loads_a_value_that_the_replayed_log_has_changed() {
    for kind in Kind::ALL {
        let mut replica = with_cold_value(sample(kind).0);
        replica.append(&entry_of(&["EXPIRE", "k", "1000"], 0));
        restart(&mut replica);
        assert!(is_cold(&replica), "{kind:?}");
        replica.warm(10);
        assert!(!is_cold(&replica), "{kind:?}");
    }
}

#[test]
fn a_value_in_use_is_loaded_into_free_memory() {
    for kind in Kind::ALL {
        let (fill, read) = sample(kind);
        let replica = with_cold_value(fill);
        {
            let dataset = replica.machine.dataset().read();
            let view = dataset.view(DbIndex(0), NOW_MS);
            assert_eq!(view.head(b"k").unwrap().unwrap().kind(), kind);
            // Other keys make room for a smaller one anyway.
            let usage = view.memory_usage(b"k").unwrap().unwrap();
            assert!(
                usage > dataset.limits().maxmemory_bytes / 8,
                "{kind:?}: {usage}"
            );
        }
        assert!(
            reads_until_loaded(&replica, read, 10_000).is_some(),
            "{kind:?}"
        );
    }
}

#[test]
fn a_read_of_many_pages_counts_for_more_than_a_read_of_one() {
    let fill = "for i=1,2400 do c('arinsert','k',x) end";
    for (read, is_loaded) in [("AROP k 0 999 USED", true), ("ARGET k 0", false)] {
        let reads = reads_until_loaded(&with_cold_value(fill), read, 50);
        assert_eq!(reads.is_some(), is_loaded, "{read}");
    }
}
