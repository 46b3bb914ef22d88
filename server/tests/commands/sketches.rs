//! Cuckoo filters, Count-Min, Top-K and t-digest against exact counts, and with damaged payloads.

use keyspace::rdb;
use keyspace::types::paged::Format;
use resp::Frame;
use storage::{level, random};

use super::cluster::{Cluster, Mode};

/// Its replicas are compared after every entry.
struct Sketches {
    cluster: Cluster,
    seed: u64,
    _dir: tempfile::TempDir,
}

impl Sketches {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self {
            cluster: Cluster::new(Mode::Direct, dir.path()),
            seed: 1,
            _dir: dir,
        }
    }

    fn below(&mut self, most: usize) -> usize {
        random::next(&mut self.seed) as usize % most
    }

    fn say(&mut self, command: &str) -> Frame {
        self.cluster
            .run(&Vec::from_iter(command.split(' ').map(str::as_bytes)))
    }

    /// Runs a command with numbers as its last arguments, and returns the integers in its reply.
    fn with(&mut self, command: &str, numbers: impl IntoIterator<Item = usize>) -> Vec<usize> {
        let words = Vec::from_iter(numbers.into_iter().map(|it| it.to_string()));
        let reply = self.say(&format!("{command} {}", words.join(" ")));
        assert!(!matches!(reply, Frame::Error(_)), "{reply:?}");
        let integers = reply
            .as_slice()
            .unwrap_or_default()
            .iter()
            .filter_map(Frame::as_integer);
        integers.map(|it| it as usize).collect()
    }

    fn dump(&mut self, key: &str) -> Vec<u8> {
        self.say(&format!("DUMP {key}"))
            .as_bytes()
            .unwrap()
            .to_vec()
    }
}

#[test]
fn a_cuckoo_filter_keeps_its_items_while_it_grows_and_shrinks() {
    let mut it = Sketches::new();
    // Buckets of three lie across the ends of pages.
    it.say("CF.RESERVE f 96 BUCKETSIZE 3");
    it.with("CF.INSERT f ITEMS", 0..1200);
    let sub_filters = |it: &mut Sketches| {
        it.say("CF.INFO f").as_slice().unwrap()[5]
            .as_integer()
            .unwrap()
    };
    assert!(sub_filters(&mut it) > 12);
    for end in (100..1200).step_by(100) {
        it.with(
            "EVAL for\ti=ARGV[1]-100,ARGV[1]-1\tdo\tredis.call('cf.del','f',i)end 0",
            [end],
        );
        assert_eq!(it.with("CF.MEXISTS f", end..1200), vec![1; 1200 - end]);
    }
    assert!(sub_filters(&mut it) < 4);
}

#[test]
fn a_large_filter_is_imported_in_chunks() {
    let mut it = Sketches::new();
    it.say("CF.RESERVE f 12 BUCKETSIZE 3 EXPANSION 512");
    it.with("CF.INSERT f ITEMS", [0; 13].into_iter().chain(0..50));
    let payload = it.dump("f");
    let Ok(rdb::Value::Paged(whole)) = rdb::restore(&payload, level::NEWEST) else {
        panic!("the payload is refused");
    };
    let (import, mut chunks) = (Format::of(whole.kind).unwrap().import.unwrap(), 0);
    import(b"copy", whole.value.pages(), &mut |args| {
        chunks += 1;
        (it.cluster.run(args).as_str() == Some("OK")).then_some(())
    })
    .unwrap();
    assert_eq!(chunks, 6);
    assert_eq!(it.with("CF.MEXISTS copy", 0..50), [1; 50]);
    assert!(it.dump("copy") == payload);
}

#[test]
fn estimates_are_near_the_exact_counts() {
    let mut it = Sketches::new();
    let stream = Vec::from_iter((0..3000).map(|_| 1000 / (1 + it.below(1000))));
    it.say("CMS.INITBYPROB c 0.01 0.01");
    it.say("TOPK.RESERVE k 40 100 4 0.9");
    it.say("TDIGEST.CREATE t");
    for (nth, part) in stream.chunks(500).enumerate() {
        it.with("CMS.INCRBY c", part.iter().flat_map(|item| [*item, 1]));
        it.with("TOPK.ADD k", part.iter().copied());
        it.with("TDIGEST.ADD t", (nth..3000).step_by(6));
    }
    for item in 1..10 {
        let exact = stream.iter().filter(|it| **it == item).count();
        assert!((exact..exact + 30).contains(&it.with("CMS.QUERY c", [item])[0]));
        assert!((exact - 5..=exact).contains(&it.with("TOPK.COUNT k", [item])[0]));
        assert_eq!(it.with("TOPK.QUERY k", [item]), [1]);
        assert!(it.with("TDIGEST.RANK t", [300 * item])[0].abs_diff(300 * item) < 30);
    }
}

/// With a decay of a half, wearing down a count of 3 takes 8 + 4 + 2 tries on average. The last one counts for the new item.
#[test]
fn a_large_increment_wears_a_count_down_as_single_ones_do() {
    let script = b"local c, lost = redis.call, 0
        for i = 1, 2000 do
            c('topk.reserve', 'k', 1, 1, 1, 0.5) c('topk.incrby', 'k', 'a', 3, 'b', 1000)
            lost = lost + 1000 - c('topk.count', 'k', 'b')[1] c('del', 'k')
        end
        return lost / 2000 + 0.5";
    assert_eq!(
        Sketches::new().cluster.run(&[b"EVAL", script, b"0"]),
        Frame::Integer(13)
    );
}

#[test]
fn a_damaged_payload_is_refused_or_works() {
    let mut it = Sketches::new();
    for (create, uses) in [
        (
            "CF.RESERVE k 4 EXPANSION 2",
            "CF.INSERT k ITEMS a a a a a b;CF.DEL k a;CF.COMPACT k;CF.INFO k",
        ),
        ("CMS.INITBYDIM k 2 2", "CMS.INCRBY k a 7;CMS.MERGE k 2 k k"),
        (
            "TOPK.RESERVE k 3 2 1 0.9",
            "TOPK.INCRBY k a 9 b 99;TOPK.LIST k;TOPK.COUNT k a",
        ),
        (
            "TDIGEST.CREATE k COMPRESSION 1",
            "TDIGEST.QUANTILE k 0 .4 1;TDIGEST.RANK k 0 2 1e308;TDIGEST.ADD k -1e308 2 1e308;TDIGEST.MERGE k 2 k k",
        ),
    ] {
        for command in ["DEL k", create].into_iter().chain(uses.split(';')) {
            assert!(!matches!(it.say(command), Frame::Error(_)), "{command}");
        }
        let (sound, mut accepted) = (it.dump("k"), 0);
        // The module's id takes the first ten bytes, and the version and the checksum the last ten.
        let end = sound.len() - 10;
        for at in (10..end).chain(10..end) {
            let mut payload = sound[..end].to_vec();
            payload[at] = [0, 1, 0x3f, 0x43, 0x7f, 0x81, 0xff][it.below(7)];
            rdb::finish(&mut payload, 10);
            if rdb::restore(&payload, level::NEWEST).is_ok() {
                accepted += 1;
                assert_eq!(
                    it.cluster
                        .run(&[b"RESTORE", b"k", b"0", &payload, b"REPLACE"])
                        .as_str(),
                    Some("OK")
                );
                for command in uses.split(';') {
                    it.say(command);
                }
                assert!(
                    rdb::restore(&it.dump("k"), level::NEWEST).is_ok(),
                    "{payload:x?}"
                );
            }
        }
        assert!((10..2 * (end - 10)).contains(&accepted), "{create}");
    }
}
