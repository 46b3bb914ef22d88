//! EVAL, SCRIPT, FUNCTION and their kin on one node.

use std::thread;

use super::node::{Client, Node, show};
use crate::common::until;

const INCREMENT: &str = "return redis.call('incrby', KEYS[1], ARGV[1])";

fn eval(client: &mut Client, script: &str, keys: &[&str], args: &[&str]) -> String {
    let count = keys.len().to_string();
    let words = [&["EVAL", script, &count], keys, args].concat();
    call(client, &words)
}

fn call(client: &mut Client, words: &[&str]) -> String {
    let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
    show(&client.call_args(&words).expect("a reply"))
}

#[test]
fn scripts_run_commands() {
    let node = Node::start(&[]);
    let mut client = node.connect();
    for (script, expected) in [
        ("return {KEYS[1], ARGV[1], ARGV[2]}", "k 1 2"),
        ("return redis.call('set', KEYS[1], ARGV[1])", "OK"),
        ("return redis.call('get', KEYS[1])", "1"),
        (INCREMENT, "2"),
        (
            "for _ = 1, 10 do redis.call('incr', KEYS[1]) end return redis.call('get', KEYS[1])",
            "12",
        ),
        (
            "redis.call('select', 3) redis.call('set', KEYS[1], 'three') return redis.call('get', KEYS[1])",
            "three",
        ),
        ("return redis.call('get', KEYS[1])", "12"),
        ("return redis.call('exists', 'absent')", "0"),
        ("return {big_number = '1\\r\\n2'}", "1  2"),
        (
            "redis.call('set', 'undeclared', 1) return redis.call('ping')",
            "PONG",
        ),
        (
            "return redis.pcall('lpush', KEYS[1], 1)['err']",
            "WRONGTYPE Operation against a key holding the wrong kind of value",
        ),
        (
            "redis.call('del', KEYS[1]) return redis.call('dbsize')",
            "1",
        ),
    ] {
        assert_eq!(
            eval(&mut client, script, &["k"], &["1", "2"]),
            expected,
            "{script}"
        );
    }
    assert_eq!(client.text("SELECT 3"), "OK");
    assert_eq!(client.text("GET k"), "three");
}

#[test]
fn errors_name_the_script_and_undo_nothing() {
    let node = Node::start(&[]);
    let mut client = node.connect();
    for (script, expected) in [
        (
            "return redis.call('nosuch')",
            "ERR Unknown Redis command called from script",
        ),
        (
            "return redis.call('get')",
            "ERR Wrong number of args calling Redis command from script",
        ),
        (
            "return redis.call('config', 'get', 'port')",
            "ERR This Redis command is not allowed from script",
        ),
        (
            "return redis.call('eval', 'return 1', 0)",
            "ERR This Redis command is not allowed from script",
        ),
        (
            "return redis.call('multi')",
            "ERR This Redis command is not allowed from script",
        ),
        (
            "redis.call('set', 'written', 1) return redis.call('lpush', 'written', 1)",
            "WRONGTYPE ",
        ),
        (
            "return (",
            "ERR Error compiling script (new function): user_script:1: ",
        ),
        (
            "#!lua flags=no-writes\nreturn redis.call('set', 'k', 1)",
            "ERR Write commands are not allowed from read-only scripts.",
        ),
    ] {
        let reply = eval(&mut client, script, &[], &[]);
        assert!(reply.starts_with(expected), "{script}: {reply}");
    }
    assert_eq!(client.text("GET written"), "1");
    for key_count in ["0", "-1", "x"] {
        assert_eq!(
            client.text(&format!("EVALSHA x {key_count}")),
            "NOSCRIPT No matching script. Please use EVAL."
        );
    }
    assert_eq!(
        client.text(&format!("EVALSHA {} -1", "x".repeat(40))),
        "ERR Number of keys can't be negative"
    );
    assert_eq!(
        client.text("EVAL return"),
        "ERR wrong number of arguments for 'eval' command"
    );
    let reply = call(&mut client, &["EVAL_RO", INCREMENT, "1", "k", "1"]);
    assert!(
        reply.starts_with("ERR Write commands are not allowed from read-only scripts."),
        "{reply}"
    );
}

#[test]
fn info_counts_what_scripts_call() {
    let node = Node::start(&[]);
    let mut client = node.connect();
    let counted = |client: &mut Client, name: &str| {
        let info = client.text("INFO commandstats");
        let row = info
            .lines()
            .find_map(|line| line.strip_prefix(&format!("cmdstat_{name}:")));
        let row = row.unwrap_or("none");
        let figures = row.split(',').filter(|figure| !figure.starts_with("usec"));
        figures.collect::<Vec<_>>().join(",")
    };
    // One that writes, one that reads, and one that is wrong in its first and its last command.
    for script in [
        "redis.call('set', 'k', 1) redis.call('get', 'k') return redis.call('set', 'k', 2)",
        "return redis.call('get', 'k') .. redis.call('ping')['ok']",
        "redis.pcall('set', 'k') redis.pcall('get', 'k') return redis.call('llen', 'k')",
    ] {
        eval(&mut client, script, &[], &[]);
    }
    for (name, expected) in [
        ("set", "calls=2,rejected_calls=1,failed_calls=0"),
        ("get", "calls=3,rejected_calls=0,failed_calls=0"),
        ("ping", "calls=1,rejected_calls=0,failed_calls=0"),
        ("llen", "calls=1,rejected_calls=0,failed_calls=1"),
        ("eval", "calls=3,rejected_calls=0,failed_calls=1"),
    ] {
        assert_eq!(counted(&mut client, name), expected, "{name}");
    }
    let errors = client.text("INFO errorstats");
    assert!(errors.contains("errorstat_ERR:count=1"), "{errors}");
    assert!(errors.contains("errorstat_WRONGTYPE:count=1"), "{errors}");
    assert_eq!(client.text("CONFIG RESETSTAT"), "OK");
    assert_eq!(counted(&mut client, "llen"), "none");
}

#[test]
fn transactions_hold_scripts() {
    let node = Node::start(&[]);
    let mut client = node.connect();
    assert_eq!(client.text("MULTI"), "OK");
    assert_eq!(eval(&mut client, INCREMENT, &["k"], &["5"]), "QUEUED");
    assert_eq!(client.text("INCR k"), "QUEUED");
    assert_eq!(
        eval(
            &mut client,
            "return redis.call('get', KEYS[1])",
            &["k"],
            &[]
        ),
        "QUEUED"
    );
    assert_eq!(client.text("EXEC"), "5 6 6");
}

/// Scripts and functions are data: once loaded, they survive a restart.
#[test]
fn loaded_scripts_survive_a_restart() {
    let directory = tempfile::tempdir().expect("a directory");
    let data = directory.path().join("data");
    let port = crate::common::free_port();
    let library = "#!lua name=counters\nredis.register_function('add', function(keys, args) return redis.call('incrby', keys[1], args[1]) end)";
    let digest = {
        let node = Node::start_in(&data, port, &[]);
        let mut client = node.connect();
        assert_eq!(
            call(&mut client, &["FUNCTION", "LOAD", library]),
            "counters"
        );
        assert_eq!(eval(&mut client, "return 'only run'", &[], &[]), "only run");
        call(&mut client, &["SCRIPT", "LOAD", INCREMENT])
    };
    let node = Node::start_in(&data, port, &[]);
    let mut client = node.connect();
    assert_eq!(call(&mut client, &["EVALSHA", &digest, "1", "k", "2"]), "2");
    assert_eq!(client.text("FCALL add 1 k 3"), "5");
    assert_eq!(
        client.text(&format!("SCRIPT EXISTS {digest} {}", "0".repeat(40))),
        "1 0"
    );
    assert_eq!(client.text("SCRIPT FLUSH"), "OK");
    assert_eq!(client.text(&format!("SCRIPT EXISTS {digest}")), "0");
    let payload = client.call("FUNCTION DUMP");
    let payload = payload.as_bytes().expect("a payload").to_vec();
    assert_eq!(client.text("FUNCTION DELETE counters"), "OK");
    assert_eq!(client.text("FCALL add 1 k 3"), "ERR Function not found");
    let restored = client.call_args(&[b"FUNCTION", b"RESTORE", &payload]);
    assert_eq!(show(&restored.expect("a reply")), "OK");
    assert_eq!(client.text("FCALL add 1 k 3"), "8");
}

#[test]
fn functions_are_checked_when_they_are_loaded() {
    let node = Node::start(&[]);
    let mut client = node.connect();
    let register = "redis.register_function('f', function() return 1 end)";
    for (source, expected) in [
        (register.to_owned(), "ERR Missing library metadata"),
        (
            format!("#!lua\n{register}"),
            "ERR Library name was not given",
        ),
        (
            format!("#!js name=a\n{register}"),
            "ERR Engine 'js' not found",
        ),
        (
            format!("#!lua name=a-b\n{register}"),
            "ERR Library names can only contain letters, numbers, or underscores(_)",
        ),
        (
            format!("#!lua name=a size=1\n{register}"),
            "ERR Invalid metadata value given: size=1",
        ),
        (
            "#!lua name=a\nreturn 1".to_owned(),
            "ERR No functions registered",
        ),
        (format!("#!lua name=a\n{register}"), "a"),
        (
            format!("#!lua name=a\n{register}"),
            "ERR Library 'a' already exists",
        ),
        (
            format!("#!lua name=b\n{register}"),
            "ERR Function f already exists",
        ),
    ] {
        let reply = call(&mut client, &["FUNCTION", "LOAD", &source]);
        assert!(reply.starts_with(expected), "{source}: {reply}");
    }
    assert_eq!(client.text("FCALL f x"), "ERR Bad number of keys provided");
    assert_eq!(
        client.text("FCALL_RO f 0"),
        "ERR Can not execute a script with write flag using *_ro command."
    );
}

/// A client that waits for an endless script is notified, and can kill the script.
#[test]
fn a_script_that_only_reads_is_killed() {
    let node = Node::start(&["--busy-reply-threshold", "20"]);
    let (mut runner, mut other) = (node.connect(), node.connect());
    // Before there is a leader nothing is run as a read.
    assert_eq!(other.text("SET k 1"), "OK");
    let run = thread::spawn(move || {
        eval(
            &mut runner,
            "while true do redis.call('get', 'k') end",
            &[],
            &[],
        )
    });
    until("the script is known to be busy", || {
        other.text("GET k").starts_with("BUSY ").then_some(())
    });
    assert!(other.text("FUNCTION KILL").starts_with("BUSY "));
    assert_eq!(other.text("SCRIPT KILL"), "OK");
    let ended = run.join().expect("no panic");
    assert!(ended.starts_with("ERR Error running script"), "{ended}");
    assert_eq!(other.text("SET k 1"), "OK");
    assert!(other.text("SCRIPT KILL").starts_with("NOTBUSY "));
}

/// With a single thread for all clients, whatever waits for the script would keep SCRIPT KILL from being heard.
#[test]
fn an_endless_script_blocks_neither_admin_commands_nor_shutdown() {
    let mut node = Node::start(&["--io-threads", "1", "--busy-reply-threshold", "20"]);
    let (mut runner, mut other) = (node.connect(), node.connect());
    assert_eq!(other.text("SET k 1"), "OK");
    let mut run = || {
        runner.send(b"EVAL 'while true do end' 0\r\n");
        until("the script is known to be busy", || {
            other.text("GET k").starts_with("BUSY ").then_some(())
        });
    };
    run();
    let mut operator = node.connect();
    for command in ["CONFIG SET maxmemory 64mb", "CONFIG RESETSTAT"] {
        let refused = operator.text(command);
        assert!(refused.contains("BUSY "), "{command}: {refused}");
    }
    assert_eq!(operator.text("SCRIPT KILL"), "OK");
    until("the script has ended", || {
        (operator.text("GET k") == "1").then_some(())
    });
    assert_eq!(operator.text("CONFIG SET maxmemory 64mb"), "OK");
    run();
    node.stop();
}

#[test]
fn a_script_may_say_that_it_is_not_for_redis_cluster() {
    let shy = "#!lua flags=no-cluster\nreturn 1";
    for (enabled, expected) in [
        ("no", "1"),
        (
            "yes",
            "ERR Can not run script on cluster, 'no-cluster' flag is set.",
        ),
    ] {
        let node = Node::start(&["--cluster-enabled", enabled]);
        let mut client = node.connect();
        assert_eq!(eval(&mut client, "#!lua\nreturn 2", &[], &[]), "2");
        assert_eq!(eval(&mut client, shy, &[], &[]), expected);
    }
}

#[test]
fn a_script_that_writes_ends_after_the_work_that_is_allowed() {
    let node = Node::start(&[]);
    let mut client = node.connect();
    let fill = "for i = 1, 20000 do redis.call('rpush', 'jobs', i) end";
    eval(&mut client, fill, &[], &[]);
    assert_eq!(client.text("CONFIG SET script-max-work-ms 50"), "OK");
    let endless =
        "while true do redis.call('incr', 'turns') redis.call('lrem', 'jobs', 0, 'absent') end";
    let ended = eval(&mut client, endless, &[], &[]);
    assert!(ended.contains("script-max-work-ms allows (50)"), "{ended}");
    assert_eq!(client.text("EXISTS turns"), "0");
    let stats = client.text("INFO commandstats");
    let calls = stats
        .split_once("cmdstat_lrem:calls=")
        .expect("its calls count")
        .1;
    let turns: u32 = calls
        .split(',')
        .next()
        .and_then(|it| it.parse().ok())
        .expect("a number");
    assert!((100..500).contains(&turns), "{turns}");
}

#[test]
fn nobody_notices_a_script_or_transaction_that_a_limit_has_undone() {
    let node = Node::start(&[
        "--command-max-memory",
        "1mb",
        "--notify-keyspace-events",
        "E$lgh",
    ]);
    let [
        mut client,
        mut watcher,
        mut blocked,
        mut subscriber,
        mut replica,
    ] = [(); 5].map(|()| node.connect());
    for command in [
        "FT.CREATE i SCHEMA t TEXT",
        "HSET doc t old",
        "SETRANGE huge 9000000 x",
        "SET k 1",
    ] {
        client.text(command);
    }
    assert_eq!(watcher.text("WATCH k doc jobs"), "OK");
    blocked.send(b"BLPOP jobs 0\r\n");
    until("a blocked client", || {
        client
            .text("INFO clients")
            .contains("blocked_clients:1")
            .then_some(())
    });
    assert_eq!(subscriber.text("PSUBSCRIBE *"), "psubscribe * 1");
    replica.send(b"SYNC\r\n");
    until("a replica", || {
        client
            .text("INFO replication")
            .contains("state=online")
            .then_some(())
    });

    let commands = [
        "SET k undone",
        "HSET doc t undone",
        "RPUSH jobs undone",
        "PUBLISH news undone",
        "SWAPDB 0 1",
        "FLUSHALL",
        "SETRANGE huge 9000000 x",
        "GET huge",
    ];
    let calls = commands.map(|it| format!("redis.pcall('{}')", it.replace(' ', "', '")));
    let reply = eval(&mut client, &calls.join(" "), &[], &[]);
    assert!(reply.ends_with("The script has had no effect"), "{reply}");
    assert_eq!(client.text("MULTI"), "OK");
    for command in commands {
        assert_eq!(client.text(command), "QUEUED");
    }
    assert!(client.text("EXEC").starts_with("EXECABORT"));

    assert_eq!(client.text("FT.SEARCH i old NOCONTENT"), "1 doc");
    assert_eq!(client.text("FT.SEARCH i undone NOCONTENT"), "0");
    for (command, reply) in [
        ("MULTI", "OK"),
        ("RPUSH jobs kept", "QUEUED"),
        ("EXEC", "1"),
    ] {
        assert_eq!(watcher.text(command), reply);
    }
    assert_eq!(show(&blocked.next().expect("a job")), "jobs kept");
    assert_eq!(
        show(&subscriber.next().expect("an event")),
        "pmessage * __keyevent@0__:rpush jobs"
    );
    let stream = replica.bytes_until(b"kept");
    assert!(
        !stream.contains("undone") && !stream.contains("FLUSHALL"),
        "{stream}"
    );
}

/// Each at a hundredth of its work, under a hundredth of the default limit.
#[test]
fn ordinary_scripts_finish_within_the_work_limit() {
    let node = Node::start(&["--script-max-work-ms", "100"]);
    let mut client = node.connect();
    for script in [
        "for i = 1, 10000 do redis.call('set', 'key:' .. i, i, 'ex', 1000) end",
        "for i = 1, 10000 do redis.call('hincrby', 'counts', i % 500, 1) end",
        "local text = '' for i = 1, 3000 do text = text .. '0123456789' end redis.call('set', 'text', text)",
    ] {
        let script = format!("{script} return 'done'");
        assert_eq!(eval(&mut client, &script, &[], &[]), "done", "{script}");
    }
}

/// A read that is too long for a connection's thread is still made known.
#[test]
fn evalsha_finds_a_script_with_slow_commands() {
    let node = Node::start(&[]);
    let mut client = node.connect();
    assert_eq!(client.text("SETRANGE text 4200 x"), "4201");
    let slow = "return redis.call('lcs', 'text', 'text', 'len')";
    assert_eq!(eval(&mut client, slow, &[], &[]), "4201");
    let digest = eval(&mut client, "return redis.sha1hex(ARGV[1])", &[], &[slow]);
    assert_eq!(client.text(&format!("SCRIPT EXISTS {digest}")), "1");
}

#[test]
fn scripts_report_the_version_and_know_valkeys_name() {
    let node = Node::start(&[]);
    let mut client = node.connect();
    let reported = eval(&mut client, "return server.REDIS_VERSION", &[], &[]);
    let info = client.text("INFO server");
    assert!(
        info.contains(&format!("redis_version:{reported}\r")),
        "{reported}: {info}"
    );
    let library = "#!lua name=shop\nserver.register_function('add', function(keys) return server.call('incr', keys[1]) end)";
    assert_eq!(call(&mut client, &["FUNCTION", "LOAD", library]), "shop");
    assert_eq!(client.text("FCALL add 1 k"), "1");
}

fn exec(client: &mut Client, commands: &[&[&str]]) -> String {
    assert_eq!(client.text("MULTI"), "OK");
    for command in commands {
        assert_eq!(call(client, command), "QUEUED");
    }
    client.text("EXEC")
}

/// As in Redis, the other commands are executed.
#[test]
fn an_endless_read_inside_multi_is_killed() {
    let node = Node::start(&["--busy-reply-threshold", "20"]);
    let mut other = node.connect();
    let library = "#!lua name=l\nredis.register_function('spin', function() while true do end end)";
    assert_eq!(call(&mut other, &["FUNCTION", "LOAD", library]), "l");
    assert_eq!(other.text("SET k 1"), "OK");
    let script: &[&str] = &["EVAL", "while true do redis.call('get', 'k') end", "0"];
    let function: &[&str] = &["FCALL", "spin", "0"];
    let (get, incr): (&[&str], &[&str]) = (&["GET", "k"], &["INCR", "k"]);
    for (commands, by, before, behind) in [
        ([get, script, get], "SCRIPT", 1, 1),
        ([get, function, incr], "FUNCTION", 1, 2),
        ([incr, script, incr], "SCRIPT", 3, 4),
    ] {
        let mut runner = node.connect();
        let run = thread::spawn(move || exec(&mut runner, &commands));
        until("the script is known to be busy", || {
            let reply = other.text("GET k");
            reply
                .contains(&format!("only call {by} KILL"))
                .then_some(())
        });
        assert_eq!(other.text(&format!("{by} KILL")), "OK");
        assert_eq!(
            run.join().expect("no panic"),
            format!(
                "{before} ERR Error running script: Script killed by user with {by} KILL. {behind}"
            )
        );
    }
}

#[test]
fn long_scripts_inside_multi_get_their_answers() {
    let node = Node::start(&["--script-max-work-ms", "50"]);
    let mut client = node.connect();
    // It would never end without the write before it.
    let waits = "while not redis.call('get', 'flag') do for i = 1, 1000 do end end return 'seen'";
    let replies = exec(&mut client, &[&["SET", "flag", "1"], &["EVAL", waits, "0"]]);
    assert_eq!(replies, "OK seen");
    // Only an entry has a limit.
    let long: &[&str] = &["EVAL", "for i = 1, 1e7 do end return 'read'", "0"];
    assert_eq!(exec(&mut client, &[&["GET", "flag"], long]), "1 read");
    assert_eq!(client.text("WATCH flag"), "OK");
    assert_eq!(node.connect().text("DEL flag"), "1");
    assert_eq!(exec(&mut client, &[long]), "(nil)");
}

#[test]
fn cached_scripts_are_shown_until_they_are_evicted() {
    let node = Node::start(&[]);
    let mut client = node.connect();
    let show = "SCRIPT SHOW E0E1F9FABFC9D4800C877A703B823AC0578FF8DB";
    assert_eq!(client.text(show), "NOSCRIPT No matching script.");
    assert_eq!(eval(&mut client, "return 1", &[], &[]), "1");
    assert_eq!(client.text(show), "return 1");
    let others: String = (0..513)
        .map(|n| format!("EVAL return({n}) 0\r\n"))
        .collect();
    client.send(others.as_bytes());
    (0..513).for_each(|_| drop(client.next()));
    assert_eq!(client.text(show), "NOSCRIPT No matching script.");
    assert!(client.text("INFO stats").contains("evicted_scripts:2\r"));
}

#[test]
fn a_script_that_waits_for_the_clock_ends() {
    const WAIT: &str = "local start = os.clock() while os.clock() - start < 0.1 do end return 1";
    let node = Node::start(&[]);
    let mut client = node.connect();
    assert_eq!(call(&mut client, &["EVAL_RO", WAIT, "0"]), "1");
    let writes = format!("redis.call('set', 'k', 1) {WAIT}");
    assert_eq!(eval(&mut client, &writes, &[], &[]), "1");
}

#[test]
fn hello_info_and_module_list_name_the_same_version_and_modules() {
    let node = Node::start(&[]);
    let mut client = node.connect();
    assert_eq!(
        eval(&mut client, "return redis.REDIS_VERSION", &[], &[]),
        "8.8.0"
    );
    let modules = "name bf ver 80800 path  args  name ReJSON ver 80800 path  args  name search ver 80800 path  args  \
                   name timeseries ver 80800 path  args  name vectorset ver 1 path  args ";
    assert_eq!(client.text("MODULE LIST"), modules);
    let hello = client.text("HELLO");
    assert!(
        hello.contains("version 8.8.0") && hello.ends_with(modules),
        "{hello}"
    );
    let info = client.text("INFO modules");
    assert!(
        info.contains("module:name=bf,ver=80800,")
            && info.contains("module:name=ReJSON,ver=80800,"),
        "{info}"
    );
}
