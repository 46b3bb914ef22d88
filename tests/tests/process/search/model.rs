//! Keys change in every way, and after each change searches must agree with a walk through all keys.

use rand::seq::IndexedRandom;
use rand::{RngExt as _, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tests::process::{CLUSTER_SECRET, Client, Cluster, Server, until};

use super::{call, create, expect, say};

const KEYS: u32 = 30;

/// The vector of the number `n` is that digit as one byte.
const HASHES: &str = "hashes PREFIX 1 d: SCHEMA n NUMERIC n AS digit TAG n AS v VECTOR HNSW 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2";
const DOCUMENTS: &str = "documents ON JSON PREFIX 1 d: SCHEMA $.n AS n NUMERIC";

/// `A` and `B` stand for keys, and `N` for a digit. A `;` ends a command.
const CHANGES: &[&str] = &[
    "HSET A n N",
    "HSET A n N filler FILLER",
    "DEL A;HSET A n N filler FILLER",
    "DEL A;JSON.SET A $ {\"n\":N}",
    "JSON.NUMINCRBY A $.n -1",
    "HINCRBY A n 1",
    "HSET A n malformed",
    "HDEL A n",
    "UNLINK A",
    "SET A N",
    "RENAME A B",
    "RENAME A outside;RENAME outside B",
    "COPY A B REPLACE",
    "MOVE A 1",
    "SELECT 1;HSET A n N;MOVE A 0;SELECT 0",
    "PEXPIRE A 1",
    "HPEXPIRE A 1 FIELDS 1 n",
    "HGETDEL A FIELDS 1 n",
    "MULTI;HSET A n N;DEL B;HSET B n N;EXEC",
    "EVAL redis.call('RESTORE',KEYS[2],0,redis.call('DUMP',KEYS[1]),'REPLACE') 2 A B",
];

struct Model {
    random: ChaCha8Rng,
    /// Keys that searches have found, so that no test passes on empty indexes.
    found: usize,
}

impl Model {
    fn new(client: &mut Client) -> Self {
        create(client, HASHES);
        create(client, DOCUMENTS);
        Self {
            random: ChaCha8Rng::seed_from_u64(1),
            found: 0,
        }
    }

    /// Makes a change, which may fail for a key's type, and waits for any expiry that it has set.
    fn change(&mut self, client: &mut Client) {
        let change = CHANGES.choose(&mut self.random).expect("a change");
        let [a, b, digit] = [KEYS, KEYS, 9].map(|limit| self.random.random_range(0..limit));
        let word = |word: &str| match word {
            "A" => format!("d:{a}"),
            "B" => format!("d:{b}"),
            "N" => digit.to_string(),
            "FILLER" => "x".repeat(100_000),
            word => word.replace(":N", &format!(":{digit}")),
        };
        for command in change.split(';') {
            call(
                client,
                &Vec::from_iter(command.split(' ').map(word)).join(" "),
            );
        }
        until("the expiry", || {
            let left = [format!("PTTL d:{a}"), format!("HPTTL d:{a} FIELDS 1 n")]
                .map(|it| say(client, &it));
            left.iter()
                .all(|it| it.contains('-') || it.starts_with("WRONGTYPE"))
                .then_some(())
        });
    }

    /// Compares searches with the keys themselves.
    fn check(&mut self, client: &mut Client) {
        let (mut keys, least) = (
            client.lines(&["KEYS", "d:*"]),
            self.random.random_range(0..9_i64),
        );
        keys.sort();
        let mut numbers = |command: &str, field: &str, most_bytes| {
            let number = |key: &String| {
                let text = say(client, &format!("{command} {key} {field}"));
                Some((
                    key.clone(),
                    text.parse::<i64>()
                        .ok()
                        .filter(|_| text.len() <= most_bytes)?,
                ))
            };
            Vec::from_iter(keys.iter().filter_map(number))
        };
        // A longer number is no vector, so its hash is malformed.
        let (mut hashes, documents) = (numbers("HGET", "n", 1), numbers("JSON.GET", ".n", 9));
        let mut compare = |query: String, all: &[(String, i64)], matches: &dyn Fn(i64) -> bool| {
            let wanted = Vec::from_iter(
                all.iter()
                    .filter(|it| matches(it.1))
                    .map(|it| format!(" {}", it.0)),
            );
            let line = format!("FT.SEARCH {query} NOCONTENT LIMIT 0 100 DIALECT 2");
            assert_eq!(
                say(client, &line),
                format!("[{}{}]", wanted.len(), wanted.concat()),
                "{line}"
            );
            self.found += wanted.len();
        };
        compare(format!("documents @n:[{least}~+inf]"), &documents, &|n| {
            n >= least
        });
        compare(format!("hashes @n:[{least}~+inf]"), &hashes, &|n| {
            n >= least
        });
        compare(format!("hashes @digit:{{{least}}}"), &hashes, &|n| {
            n == least
        });
        hashes.sort_by_key(|it| (it.1 - least).abs());
        compare(
            format!("hashes *=>[KNN~100~@v~$v] PARAMS 2 v {least}"),
            &hashes,
            &|_| true,
        );
    }

    /// Changes keys at one node, and searches at another.
    fn run(&mut self, changes: usize, writer: &Server, searcher: &Server) {
        let (mut writer, mut searcher, before) = (writer.client(), searcher.client(), self.found);
        for _ in 0..changes {
            self.change(&mut writer);
            self.check(&mut searcher);
        }
        assert!(self.found > before, "nothing was found");
    }
}

#[test]
fn one_node_finds_its_keys_in_memory_and_on_disk_through_flushes_and_a_restart() {
    let (mut server, _dir) =
        Server::start_temporary(&["--maxmemory", "1mb", "--checkpoint-size", "1mb"]);
    let mut model = Model::new(&mut server.client());
    model.run(200, &server, &server);
    server.kill_and_restart();
    let client = &mut server.client();
    model.check(client);
    expect(
        client,
        &[("SWAPDB 0 1", "OK"), ("FT._LIST", "[]"), ("SELECT 1", "OK")],
    );
    model.check(client);
    expect(client, &[("SELECT 0", "OK")]);
    model = Model::new(client);
    model.run(40, &server, &server);
    expect(
        client,
        &[
            ("FLUSHDB", "OK"),
            ("FT._LIST", "[]"),
            ("SELECT 1", "OK"),
            ("FT._LIST", "[documents hashes]"),
        ],
    );
}

#[test]
fn three_nodes_agree_through_a_failover_and_a_snapshot() {
    let mut cluster = Cluster::start(&[]);
    let leader = cluster.leader(None);
    let [second, third] = [1, 2].map(|it| (leader + it) % 3);
    let mut model = Model::new(&mut cluster.nodes[leader].client());
    model.run(40, &cluster.nodes[leader], &cluster.nodes[second]);
    cluster.nodes[leader].kill();
    cluster.leader(Some(leader));
    model.run(40, &cluster.nodes[second], &cluster.nodes[third]);
    cluster.nodes[leader].start_again();
    cluster.wait_until_all_have_everything();
    let dir = tempfile::tempdir().expect("a directory");
    let (log, through) = (
        dir.path().join("log"),
        format!("127.0.0.1:{}", cluster.nodes[0].port()),
    );
    let options = [
        "--cluster-secret",
        CLUSTER_SECRET,
        "--join",
        &through,
        "--logfile",
        &log.to_string_lossy(),
    ];
    let joined = Server::start(&dir.path().join("data"), &options);
    until("the new node leads", || {
        let mut client = Client::connect(joined.port()).ok()?;
        let id = client.info("raft", "raft_node_id");
        (say(&mut client, &format!("RAFT.TRANSFER_LEADER {id}")) == "OK").then_some(())
    });
    assert!(std::fs::read_to_string(&log).is_ok_and(|it| it.contains("received the snapshot")));
    model.run(20, &cluster.nodes[leader], &joined);
}

#[test]
fn a_sharded_cluster_finds_each_key_once_while_its_slots_move() {
    let cluster = Cluster::start(&["--regions-per-node", "2"]);
    let mut client = cluster.nodes[0].client();
    let mut model = Model::new(&mut client);
    model.run(60, &cluster.nodes[0], &cluster.nodes[1]);
    for (order, state) in [("ON", "balanced"), ("OFF", "off")] {
        expect(&mut client, &[(&format!("RAFT.SHARD {order}"), "OK")]);
        until(state, || {
            model.run(2, &cluster.nodes[1], &cluster.nodes[2]);
            (client.info("raft", "raft_sharding") == state).then_some(())
        });
        model.run(30, &cluster.nodes[2], &cluster.nodes[0]);
    }
}
