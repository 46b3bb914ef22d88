//! RAFT.SOURCE CHECK, with a server of our own or an imitation as the source. `tests/suites/moving.sh` has real ones.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use resp::{Frame, FrameDecoder};

use tests::process::{Server, free_port, until};

/// Stands in keys, values and passwords, and must stand in no report.
const SECRET: &str = "s3cret";

/// The report, or the error.
fn check(server: &Server, port: u16, seconds: &str) -> String {
    let port = port.to_string();
    let command = [
        "RAFT.SOURCE",
        "CHECK",
        "127.0.0.1",
        &port,
        "SAMPLE",
        seconds,
    ];
    let report = server.client().text(&command);
    assert!(!report.to_lowercase().contains(SECRET), "{report}");
    report
}

/// Each expectation has the start of a line, and behind a colon a part of it.
fn assert_has(report: &str, expected: &[&str]) {
    for (start, part) in expected.iter().filter_map(|it| it.split_once(": ")) {
        let mut lines = report
            .lines()
            .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
        let is_there = lines.any(|line| line.starts_with(start) && line.contains(part));
        assert!(is_there, "{start}: {part} is not in\n{report}");
    }
}

fn bulk(text: impl AsRef<[u8]>) -> Vec<u8> {
    let text = text.as_ref();
    [format!("${}\r\n", text.len()).as_bytes(), text, b"\r\n"].concat()
}

fn array(items: impl IntoIterator<Item = Vec<u8>>) -> Vec<u8> {
    let items: Vec<_> = items.into_iter().collect();
    [format!("*{}\r\n", items.len()).into_bytes(), items.concat()].concat()
}

fn words(text: &str) -> Vec<u8> {
    array(text.split_whitespace().map(bulk))
}

fn line(text: &str) -> Vec<u8> {
    format!("{text}\r\n").into_bytes()
}

/// The reply to MONITOR, with these commands.
fn monitored(commands: &[&str]) -> Vec<u8> {
    let lines = commands.iter().map(|command| {
        let args = command.replace(' ', "\" \"");
        line(&format!("+1700000000.000001 [0 [::1]:5000] \"{args}\""))
    });
    [line("+OK"), lines.flatten().collect()].concat()
}

const INFO: &str = "redis_version:8.8.0\r\nrole:master\r\nused_memory:1000\r\nmaxmemory:0\r\nmaxmemory_policy:noeviction\r\n\
                    repl_backlog_size:268435456\r\n# Modules\r\ncluster_enabled:0\r\ndb0:keys=1,expires=0\r\n";

/// The replies of a Redis that is ready, by the start of the command.
fn usual_replies() -> Vec<(&'static str, Vec<u8>)> {
    vec![
        ("PING", line("+PONG")),
        (
            "INFO commandstats",
            bulk("# Commandstats\r\ncmdstat_get:calls=5,failed_calls=0\r\n"),
        ),
        ("INFO", bulk(INFO)),
        (
            "FUNCTION DUMP",
            bulk(keyspace::rdb::dump_functions([].into_iter())),
        ),
        ("REPLCONF", line("+OK")),
        (
            "PSYNC",
            line("-ERR wrong number of arguments for 'psync' command"),
        ),
        (
            "SYNC ?",
            line("-ERR wrong number of arguments for 'sync' command"),
        ),
        ("ACL DRYRUN", line("+OK")),
        (
            "ACL LIST",
            array([bulk("user default on nopass ~* &* +@all")]),
        ),
        (
            "CLIENT PAUSE never",
            line("-ERR timeout is not an integer or out of range"),
        ),
        ("PUBSUB NUMSUB", array([bulk("channel"), line(":0")])),
        ("SELECT", line("+OK")),
        ("SCAN", array([bulk("0"), words(SECRET)])),
        ("TYPE", line("+string")),
        ("MODULE LIST", words("")),
        ("MONITOR", monitored(&["GET k"])),
        ("CONFIG GET", array([bulk("name"), bulk("")])),
    ]
}

/// A server that answers from a table, and hangs up where the reply is empty.
struct Imitation {
    port: u16,
    received: Arc<Mutex<Vec<String>>>,
}

impl Imitation {
    /// `replies` come before the usual ones.
    fn start(mut replies: Vec<(&'static str, Vec<u8>)>) -> Self {
        replies.extend(usual_replies());
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let port = listener.local_addr().expect("an address").port();
        let received = Arc::<Mutex<Vec<String>>>::default();
        let noted = Arc::clone(&received);
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                Self::serve(socket, &replies, &noted);
            }
        });
        Self { port, received }
    }

    fn serve(
        mut socket: TcpStream,
        replies: &[(&str, Vec<u8>)],
        noted: &Mutex<Vec<String>>,
    ) -> Option<()> {
        let (mut decoder, mut bytes) = (FrameDecoder::new(), [0; 4096]);
        loop {
            let Some(command) = decoder.next_frame().ok()? else {
                let read = socket.read(&mut bytes).ok().filter(|read| *read > 0)?;
                decoder.push(&bytes[..read]);
                continue;
            };
            let args: Vec<_> = command
                .as_slice()?
                .iter()
                .filter_map(Frame::as_str)
                .collect();
            let command = args.join(" ");
            let unknown = line(&format!("-ERR unknown command '{command}'"));
            let reply = replies.iter().find(|(start, _)| command.starts_with(start));
            let reply = reply.map_or(&unknown, |(_, reply)| reply);
            noted.lock().expect("no panic").push(command);
            socket
                .write_all(reply)
                .ok()
                .filter(|()| !reply.is_empty())?;
        }
    }

    fn received(&self, start: &str) -> Vec<String> {
        let all = self.received.lock().expect("no panic");
        all.iter()
            .filter(|it| it.starts_with(start))
            .cloned()
            .collect()
    }
}

#[test]
fn errors_that_come_from_missing_data_are_not_obstacles() {
    let sample = monitored(&[
        r#"SET k a\"b\x00\n\\ EX 100"#,
        "RENAME a b",
        "LSET list 7 v",
        "COPY 1000 2000",
        "XREADGROUP GROUP g c BLOCK 0 STREAMS s >",
        "XGROUP CREATE s g $",
        "XSETID s 0-0",
        "GEOSEARCH g FROMMEMBER m BYRADIUS 1 km",
        "EVALSHA 0123456789012345678901234567890123456789 0",
        "FUNCTION DELETE library",
        "BLPOP list 0",
        "SETBIT bits 4294967295 1",
        "BITFIELD bits SET u8 #500000000 1",
        "SRANDMEMBER set -1000000000",
        "CLIENT SETNAME worker",
    ]);
    let (source, (server, _dir)) = (
        Imitation::start(vec![("MONITOR", sample)]),
        Server::start_temporary(&[]),
    );
    let report = check(&server, source.port, "1");
    assert_has(
        &report,
        &[
            "ok options: 14, all accepted",
            "ok types: all 1 keys: string (1)",
        ],
    );
    assert!(
        report.ends_with("verdict: ready (obstacles: 0, unchecked: 0, warnings: 0)\n"),
        "{report}"
    );
    assert_eq!(server.client().text(&["DBSIZE"]), "0");
    assert_eq!(source.received("PSYNC"), ["PSYNC"]);
    assert_eq!(source.received("CLIENT"), ["CLIENT PAUSE never WRITE"]);
}

#[test]
fn missing_commands_and_options_are_named_without_their_data() {
    // Options that a later Redis might have.
    let sample = monitored(&[
        "SET s3cret s3cret",
        "SET s3cret s3cret IFGT s3cret",
        "set ifgt s3cret ifgt s3cret",
        "BITOP NAND a b c",
        "XADD s ONCE s3cret 1 * f v",
        "HEXPIRE h 100 FIELDS 1 s3cret EQ",
        "EXPIRE k 100 s3cret",
        "ZSCAN z 0 RANKS",
        "s3cret-flushall",
    ]);
    let statistics = "# Commandstats\r\ncmdstat_GRAPH.QUERY:calls=7\r\ncmdstat_cluster|links:calls=2\r\n\
                      cmdstat_tfcall:calls=1,failed_calls=1\r\n";
    let options = words("token IFGT token NAND token ONCE token FIELDS token EQ token RANKS");
    let source = Imitation::start(vec![
        ("MONITOR", sample),
        ("INFO commandstats", bulk(statistics)),
        ("COMMAND DOCS", array([bulk("name"), options])),
        (
            "COMMAND INFO cluster|links",
            array([array([bulk("name"), line(":-3"), words("stale")])]),
        ),
    ]);
    let (server, _dir) = Server::start_temporary(&[]);
    let report = check(&server, source.port, "1");
    assert_has(
        &report,
        &[
            "OBSTACLE options: SET ... IFGT ... (2)",
            "OBSTACLE options: BITOP NAND ... (1)",
            "OBSTACLE options: XADD ... ONCE ... (1)",
            "OBSTACLE options: HEXPIRE ... FIELDS ... EQ (1)",
            "OBSTACLE options: EXPIRE ... (1)",
            "OBSTACLE options: ZSCAN ... RANKS (1)",
            "OBSTACLE options: names may be secret",
            "OBSTACLE commands: missing here: GRAPH.QUERY (7)",
            "warning commands: CLUSTER LINKS (2)",
            "- options (OBSTACLE): send SET in this form. Such a write can stop the copy",
            "verdict: not ready (obstacles: 8,",
        ],
    );
    assert!(!report.contains("TFCALL"), "{report}");
}

#[test]
fn unsupported_data_is_an_obstacle() {
    let info = "cluster_enabled:1\r\nmaxmemory:5000000\r\nmaxmemory_policy:allkeys-lru\r\ndb20:keys=900000\r\n\
                used_memory:1000000000000000000\r\nrepl_backlog_size:1048576\r\n";
    let libraries = [
        "#!lua name=good\nserver.register_function('f', function() end)",
        "#!js name=foreign\ns3cret",
    ];
    let libraries = keyspace::rdb::dump_functions(libraries.map(str::as_bytes).into_iter());
    let source = Imitation::start(vec![
        ("INFO", bulk(format!("{info}{INFO}"))),
        ("CLUSTER INFO", bulk("cluster_size:3\r\n")),
        ("SCAN", array([bulk("7"), words(SECRET)])),
        ("TYPE", line("+graphdata")),
        (
            "MODULE LIST",
            array(
                [
                    "name ReJSON",
                    "name search",
                    "name timeseries",
                    "name graph",
                    "name lua",
                ]
                .map(words),
            ),
        ),
        ("FUNCTION DUMP", bulk(libraries)),
        ("PUBSUB NUMSUB", array([bulk("channel"), line(":3")])),
        ("CONFIG GET", words("name xE")),
        (
            "ACL LIST",
            array(["user default on >s3cret", "user s3cret on role=s3cret"].map(bulk)),
        ),
    ]);
    let (server, _dir) = Server::start_temporary(&[]);
    server.client().text(&["SET", "own", "1"]);
    assert_has(
        &check(&server, source.port, "0"),
        &[
            "OBSTACLE mode: Redis Cluster",
            "OBSTACLE databases: has keys in 20",
            "OBSTACLE types: graphdata (",
            "OBSTACLE functions: do not load here: foreign",
            "warning modules: missing here: graph. ",
            "warning sentinels: 3",
            "warning eviction: evicts by allkeys-lru",
            "warning size: the copy deletes: 1",
            "warning size: of free disk",
            "warning backlog: 1.00M",
            "warning events: xE",
            "OBSTACLE users: do not work here: 1, including default",
            "OBSTACLE users: cannot be copied",
            "unchecked options: SAMPLE 0",
        ],
    );
    // The cursor never ends.
    assert!(source.received("SCAN").len() <= 100);
    assert!(source.received("MONITOR").is_empty());
}

#[test]
fn unknown_defaults_of_time_series_are_a_warning() {
    let source = Imitation::start(vec![
        ("MODULE LIST", array([words("name timeseries")])),
        ("CONFIG GET", words("")),
    ]);
    let (server, _dir) = Server::start_temporary(&[]);
    assert_has(
        &check(&server, source.port, "0"),
        &["warning modules: does not report its defaults for time series"],
    );
}

#[test]
fn bloom_filters_of_redis_and_valkey_are_supported() {
    let (server, _dir) = Server::start_temporary(&[]);
    for name in ["MBbloom--", "bloomfltr"] {
        let sample = [
            "BF.ADD f a",
            "BF.RESERVE g 0.01 1000",
            "BF.INSERT f FAST ITEMS a",
        ];
        let source = Imitation::start(vec![
            ("TYPE", line(&format!("+{name}"))),
            (
                "MODULE LIST",
                array([words("name bf"), words("name timeseries")]),
            ),
            ("CONFIG GET ts-duplicate-policy", words("name last")),
            ("CONFIG GET ts-compaction-policy", words("name max:1M:1d")),
            ("CONFIG GET ts-ignore-max-val-diff", words("name 0.000000")),
            ("CONFIG GET bf-initial-size", words("name 5000")),
            ("CONFIG GET bf-error-rate", words("name 0.01")),
            ("MONITOR", monitored(&sample)),
        ]);
        let report = check(&server, source.port, "1");
        let defaults = "warning modules: filters: bf-initial-size 5000 (here 100)";
        assert_has(&report, &[&format!("ok types: {name}"), defaults]);
        assert_has(&report, &["OBSTACLE options: BF.INSERT ... (1)"]);
        assert!(report.contains("(obstacles: 1,"), "{report}");
        assert_has(
            &report,
            &["warning modules: ts-duplicate-policy last (here block)"],
        );
        assert!(!report.contains("val-diff"), "{report}");
        assert!(!report.contains("bf-error-rate"), "{report}");
        assert!(report.contains("max:1M:1d (here none)"), "{report}");
        let alike = [
            "CONFIG",
            "SET",
            "ts-duplicate-policy",
            "last",
            "ts-compaction-policy",
            "max:60s:1d",
        ];
        assert_eq!(server.client().text(&alike), "OK");
        let report = check(&server, source.port, "1");
        assert!(!report.contains("defaults for time series"), "{report}");
        let defaults = [
            "CONFIG",
            "SET",
            "ts-duplicate-policy",
            "block",
            "ts-compaction-policy",
            "",
        ];
        assert_eq!(server.client().text(&defaults), "OK");
    }
}

#[test]
fn a_store_must_have_room_for_the_source_within_maxdisk() {
    let (server, _dir) = Server::start_temporary(&["--maxdisk", "8mb"]);
    for (used, is_obstacle) in [(4 << 20, false), (9 << 20, true)] {
        let line = |it: &str| match it.starts_with("used_memory:") {
            true => format!("used_memory:{used}\r\n"),
            false => format!("{it}\r\n"),
        };
        let info: String = INFO.lines().map(line).collect();
        let mut replies = usual_replies();
        replies.retain(|(command, _)| command.starts_with("INFO "));
        replies.push(("INFO", bulk(info)));
        let source = Imitation::start(replies);
        let report = check(&server, source.port, "0");
        assert_eq!(report.contains("and maxdisk is 8"), is_obstacle, "{report}");
    }
}

#[test]
fn a_newer_format_is_a_warning_and_a_foreign_one_an_obstacle() {
    let (server, _dir) = Server::start_temporary(&[]);
    for (version, finding) in [
        (
            17_u16,
            "warning version: Redis 8.8.0 has a newer data format",
        ),
        (15, "ok version: Redis 8.8.0"),
        (1000, "OBSTACLE version: Redis 8.8.0 has a data format"),
    ] {
        let version = version.to_le_bytes();
        let payload = [
            &version[..],
            &keyspace::rdb::checksum(&version).to_le_bytes(),
        ]
        .concat();
        let source = Imitation::start(vec![("FUNCTION DUMP", bulk(payload))]);
        assert_has(&check(&server, source.port, "0"), &[finding]);
    }
}

/// The report about a source whose INFO begins with `info`, and whose clients have sent the commands `used`.
fn check_newer(
    server: &Server,
    info: &str,
    used: &str,
    replies: Vec<(&'static str, Vec<u8>)>,
) -> String {
    let statistics = used
        .split_whitespace()
        .map(|name| format!("cmdstat_{name}:calls=2,failed_calls=0\r\n"));
    let about = vec![
        (
            "INFO commandstats",
            bulk(format!(
                "# Commandstats\r\n{}",
                String::from_iter(statistics)
            )),
        ),
        (
            "INFO",
            bulk(format!("{}\r\n{INFO}", info.replace(' ', "\r\n"))),
        ),
    ];
    check(
        server,
        Imitation::start([replies, about].concat()).port,
        "0",
    )
}

#[test]
fn features_of_redis_8_12_are_named() {
    let (server, _dir) = Server::start_temporary(&[]);
    let report = |info: &str, used, replies| {
        check_newer(
            &server,
            &format!("redis_version:8.12.0 {info}"),
            used,
            replies,
        )
    };
    let (none, expiring) = ("blessed_keys:0", "blessed_keys:0 db0:keys=1,subexpiry=1");
    assert_has(
        &report(none, "bless|clear", vec![]),
        &["ok features: found none"],
    );
    let bitmaps = vec![("TYPE", line("+bitmap"))];
    assert_has(
        &report(expiring, "saddex", bitmaps),
        &["ok features: found none", "ok types: bitmap"],
    );
    assert_has(
        &report("blessed_keys:3 hash_template_keys:7", "", vec![]),
        &["warning features: compact hashes become ordinary hashes here: 7"],
    );
    assert_has(
        &report(none, "", vec![("CONFIG GET json", words("name yes"))]),
        &["OBSTACLE features: json-auto-create-deep-paths yes, and this node has not"],
    );
    let hidden = report("blessed_keys:3", "", vec![("CONFIG", line("-NOPERM no"))]);
    assert_has(&hidden, &["unchecked features: CONFIG GET"]);
    // Before Redis 8.12, only hashes have expiring elements.
    let older = check_newer(
        &server,
        "redis_version:8.10.1 db0:keys=1,subexpiry=1",
        "",
        vec![],
    );
    assert_has(&older, &["ok features: found none"]);
}

#[test]
fn features_of_valkey_9_2_are_named() {
    let (server, _dir) = Server::start_temporary(&[]);
    let replies = vec![("TYPE", line("+pathhash"))];
    assert_has(
        &check_newer(
            &server,
            "redis_version:7.2.4 valkey_version:9.2.0",
            "phset",
            replies,
        ),
        &["OBSTACLE features: path hashes of Valkey 9.2: keys in the sample (1), PHSET (2)"],
    );
}

#[test]
fn what_a_hosted_service_hides_is_reported_as_unchecked() {
    let unknown = |command| (command, line("-ERR unknown command 's3cret'"));
    let (server, _dir) = Server::start_temporary(&[]);
    let mut replies = Vec::from(["PSYNC", "CLIENT", "CONFIG", "MODULE"].map(unknown));
    replies.extend([
        ("MONITOR", line("-NOPERM User s3cret may not")),
        ("PUBSUB", Vec::new()),
    ]);
    let report = check(&server, Imitation::start(replies.clone()).port, "1");
    assert_has(
        &report,
        &[
            "warning replication: only SYNC",
            "warning pause: does not know CLIENT PAUSE",
            "unchecked sentinels: closed the connection",
            "ok types: string",
            "ok modules: none",
            "unchecked options: does not allow the user to run MONITOR",
            "unchecked events: does not know CONFIG GET",
            "verdict: incomplete (obstacles: 0, unchecked: 3,",
        ],
    );
    replies.extend(["SYNC", "INFO"].map(unknown));
    assert_has(
        &check(&server, Imitation::start(replies).port, "0"),
        &[
            "OBSTACLE replication: does not know SYNC",
            "- replication: export an RDB file",
            "unchecked version: does not know INFO",
        ],
    );
}

#[test]
fn a_source_that_cannot_be_asked_is_an_error() {
    let (server, _dir) = Server::start_temporary(&["--repl-timeout", "2"]);
    assert!(check(&server, free_port(), "0").starts_with("ERR cannot connect"));
    let sentinel = "sentinel_masters:1\r\nmaster0:name=shop,status=ok,address=127.0.0.1:6400\r\n";
    let sentinel = Imitation::start(vec![("INFO", bulk(sentinel))]);
    assert_has(
        &check(&server, sentinel.port, "0"),
        &["ERR this is a Sentinel: shop at 127.0.0.1:6400"],
    );
    for wrong in [
        "CHECK 127.0.0.1 70000",
        "CHECK 127.0.0.1 1 SAMPLE 301",
        "CHECK 127.0.0.1 1 MORE",
        "COPY 127.0.0.1 1",
    ] {
        let command: Vec<_> = ["RAFT.SOURCE"]
            .into_iter()
            .chain(wrong.split(' '))
            .collect();
        let reply = server.client().text(&command);
        assert!(
            reply.starts_with("ERR") && !reply.contains("connect"),
            "{reply}"
        );
    }
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = silent.local_addr().expect("an address").port();
    assert!(check(&server, port, "0").contains("does not answer in time"));
}

#[test]
fn one_check_runs_at_a_time_and_ends_without_its_client() {
    let (source, (server, _dir)) = (Imitation::start(Vec::new()), Server::start_temporary(&[]));
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = silent.local_addr().expect("an address").port();
    let mut first = server.client();
    first.send_line(&format!("RAFT.SOURCE CHECK 127.0.0.1 {port}"));
    let connection = silent.accept().expect("the check connects");
    drop(first);
    assert!(check(&server, source.port, "0").contains("already checking a source"));
    drop(connection);
    until("the next check runs", || {
        check(&server, source.port, "0")
            .contains("verdict")
            .then_some(())
    });
}

#[test]
fn the_check_logs_in_as_the_link_does_and_changes_nothing() {
    let ((source, _source_dir), (server, _dir)) =
        (Server::start_temporary(&[]), Server::start_temporary(&[]));
    let (there, here) = (&mut source.client(), &mut server.client());
    there.text(&["SET", SECRET, SECRET]);
    there.text(&[
        "ACL",
        "SETUSER",
        "s3cret-user",
        "on",
        ">s3cret",
        "~*",
        "&*",
        "+@all",
        "-psync",
        "-sync",
    ]);
    there.text(&["ACL", "SETUSER", "default", "resetpass", ">other"]);
    assert!(check(&server, source.port(), "0").contains("refuses the login with NOAUTH"));
    here.text(&[
        "CONFIG",
        "SET",
        "masteruser",
        "s3cret-user",
        "masterauth",
        SECRET,
    ]);
    assert_has(
        &check(&server, source.port(), "0"),
        &["OBSTACLE replication: does not allow the user to run PSYNC"],
    );
    there.text(&["ACL", "SETUSER", "s3cret-user", "+psync"]);
    assert_has(
        &check(&server, source.port(), "1"),
        &[
            "ok version: TinyKV",
            "ok replication: PSYNC is allowed",
            "ok pause: allowed",
            "ok types: string (1)",
            "unchecked options: no commands on data",
            "ok commands: exist here",
        ],
    );
    assert_eq!(there.info("stats", "sync_full"), "0");
    assert_eq!(there.text(&["INCR", "not-paused"]), "1");

    here.text(&["CONFIG", "SET", "masterauth", ""]);
    let own = server.port().to_string();
    let lines = here.lines(&[
        "RAFT.SOURCE",
        "CHECK",
        "127.0.0.1",
        &own,
        "SAMPLE",
        "0",
        "TEXT",
    ]);
    assert_has(
        &lines.join("\n"),
        &["OBSTACLE replication: a node of this cluster"],
    );
}
