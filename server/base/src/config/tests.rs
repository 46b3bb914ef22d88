//! The table against `tinykv.conf`; files and command lines; CONFIG GET, SET and REWRITE.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::source::{Invocation, from_args};
use super::*;

fn args(words: &[&str]) -> Vec<std::ffi::OsString> {
    words.iter().map(Into::into).collect()
}

fn configured(words: &[&str]) -> Config {
    match from_args(args(words)) {
        Ok(Invocation::Serve(config)) => *config,
        other => panic!("{words:?}: {other:?}"),
    }
}

fn refusal(words: &[&str]) -> String {
    from_args(args(words))
        .map(|_| ())
        .expect_err("refused")
        .to_string()
}

fn value(config: &Config, name: &str) -> String {
    let found = config.get(&[name], |_| false);
    assert_eq!(found.len(), 1, "{name}");
    found[0].1.clone()
}

/// A file in a directory of its own.
fn file(text: &str) -> (tempfile::TempDir, String) {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("test.conf");
    fs::write(&path, text).expect("written");
    (dir, path.to_str().expect("UTF-8").to_owned())
}

#[test]
fn lines_of_tinykv_conf_are_wrapped() {
    let text = document::default_config();
    let (_, directives) = text.split_once("# ---- ").expect("sections");
    let long = directives.lines().find(|line| line.len() > 100);
    assert_eq!(long, None);
}

#[test]
fn tinykv_conf_documents_every_directive_with_its_default_and_nothing_else() {
    let shipped = include_str!("../../../../tinykv.conf");
    // An active line would keep its value when a later version changes the default.
    let active = shipped
        .lines()
        .find(|line| !line.is_empty() && !line.starts_with('#'));
    assert_eq!(active, None);
    let (mut documented, mut uncommented) = (Vec::new(), String::new());
    let (_, sections) = shipped.split_once("\n\n").expect("a heading");
    for paragraph in sections.split("\n\n").filter(|it| !it.contains("# ---- ")) {
        let (_text, line) = paragraph.trim().rsplit_once("\n#").expect(paragraph);
        documented.extend(line.split(' ').next());
        uncommented += &format!("{line}\n");
    }
    assert_eq!(
        documented,
        directives::all().map(|row| row.name).collect::<Vec<_>>()
    );
    let (_dir, path) = file(&uncommented);
    assert_eq!(*configured(&[&path]).snapshot(), Settings::default());
}

#[test]
fn the_command_line_wins_over_the_file() {
    let (_dir, path) =
        file("port 7000\n# comment\n\ntimeout 5\nSAVE 900 1\nsave 300 10\nrequirepass \"a b\"\n");
    let config = configured(&[&path, "--port", "7001", "--bind", "127.0.0.1", "-::1"]);
    let settings = config.snapshot();
    assert_eq!((settings.port, settings.timeout_seconds), (7001, 5));
    assert_eq!(settings.bind, ["127.0.0.1", "-::1"]);
    assert_eq!(settings.save, [(900, 1), (300, 10)]);
    assert_eq!(settings.requirepass.expose(), "a b");
    assert_eq!(config.file(), Some(Path::new(&path)));
    assert!(configured(&[&path, "--save"]).snapshot().save.is_empty());
    assert_eq!(
        configured(&[&path, "--save", "60", "1"]).snapshot().save,
        [(60, 1)]
    );
}

#[test]
fn a_value_may_follow_an_equals_sign() {
    let (_dir, path) = file("timeout 5\n");
    let config = configured(&[
        "--port=7001",
        "--requirepass=a=b \"c",
        "--bind=127.0.0.1 -::1",
        "--save=900 1",
        "--rename-command=FLUSHALL",
        "",
        "--logfile=",
        "--Include=/nonexistent/*.conf",
        &format!("--include={path}"),
    ]);
    let settings = config.snapshot();
    assert_eq!((settings.port, settings.timeout_seconds), (7001, 5));
    assert_eq!(settings.requirepass.expose(), "a=b \"c");
    assert_eq!(settings.bind, ["127.0.0.1", "-::1"]);
    assert_eq!(settings.save, [(900, 1)]);
    assert_eq!(
        settings.renamed_commands,
        [("FLUSHALL".into(), String::new())]
    );

    // As Redis has it: the sign is a part of the value.
    for options in [
        &["--requirepass", "a=b"][..],
        &["--requirepass a=b"],
        &["--requirepass", "x", "--requirepass", "a=b"],
    ] {
        assert_eq!(configured(options).snapshot().requirepass.expose(), "a=b");
    }
    assert!(refusal(&["--port="]).contains("--port: argument couldn't be parsed"));
    assert!(refusal(&["--port=1", "2"]).contains("--port: wrong number of arguments"));
    assert!(refusal(&["--nosuch=1"]).contains("--nosuch: no directive has this name"));
    assert!(refusal(&["--=1"]).contains("no directive has this name"));
    assert!(refusal(&["--version=1"]).contains("no directive has this name"));
    assert!(refusal(&["-port=1"]).contains("--name=value"));
}

#[test]
fn files_include_files() {
    let (dir, path) = file("");
    let other = dir.path().join("other.conf");
    fs::write(&other, "timeout 7\nport 7002\n").expect("written");
    fs::write(
        &path,
        format!("timeout 5\ninclude {}\nport 7003\n", other.display()),
    )
    .expect("written");
    let settings = configured(&[&path]).snapshot();
    assert_eq!((settings.timeout_seconds, settings.port), (7, 7003));

    fs::write(&other, format!("include {path}\n")).expect("written");
    assert!(refusal(&[&path]).contains("loop of include"));
    fs::write(&other, "timeout x\n").expect("written");
    let text = refusal(&[&path]);
    assert!(
        text.contains("line 2") || text.contains("other.conf, line 1"),
        "{text}"
    );
}

#[test]
fn a_wildcard_include_with_a_loop_or_a_broken_link_is_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let all = format!("{}/*.conf", dir.path().display());
    let link = dir.path().join("secret.conf");
    std::os::unix::fs::symlink("missing", &link).expect("a link");
    assert!(refusal(&["--include", &all]).contains("secret.conf"));

    fs::remove_file(link).expect("removed");
    for number in 0..6 {
        let file = dir.path().join(format!("{number}.conf"));
        fs::write(file, format!("include {all}\n")).expect("written");
    }
    assert_eq!(
        refusal(&["--include", &all])
            .matches("loop of include")
            .count(),
        1
    );
}

#[test]
fn an_error_names_its_location() {
    let (_dir, path) = file("port 1\n\nport abc\n");
    assert_eq!(
        refusal(&[&path]),
        format!("{path}, line 3: 'port': argument couldn't be parsed into an integer")
    );
    let (_dir, path) = file("requirepass \"secret\n");
    assert!(refusal(&[&path]).contains("unbalanced quotes"));
    assert!(refusal(&["/nonexistent/tinykv.conf"]).contains("cannot read"));
    assert!(refusal(&["--port"]).contains("--port: wrong number of arguments"));
    assert!(refusal(&["--port", "1", "2"]).contains("wrong number of arguments"));
    assert!(refusal(&["--nosuch", "1"]).contains("no directive has this name"));
    assert!(refusal(&["--tls-port", "1"]).contains("tls-cert-file and tls-key-file"));
    assert!(refusal(&["--daemonize", "yes"]).contains("systemd"));
    assert!(refusal(&["--databases", "32"]).contains("16 databases"));
    assert!(refusal(&["--port", "0"]).contains("nothing to listen on"));
    assert!(refusal(&["--heartbeat-interval-ms", "400"]).contains("at least 3 times"));
    assert!(refusal(&["-x"]).contains("not expected here"));
    assert!(refusal(&["--cluster-peers", "1@a:6379,2@b:6379"]).contains("node-id"));
}

#[test]
fn common_mistakes_on_the_command_line_get_advice() {
    for (line, advice) in [
        ("--prot 1", "did you mean '--port'?"),
        ("--playgroud", "did you mean '--playground'?"),
        ("--nosuch 1", "--help lists them"),
        ("--port 1 --help", "give --help alone"),
        ("--port 7801 my.conf", "comes first, before all options"),
        ("--bind ::1 my.conf", "comes first, before all options"),
        ("--port 1 -dir x", "two dashes"),
        ("--port", "give a value"),
    ] {
        let said = refusal(&line.split(' ').collect::<Vec<_>>());
        assert!(said.ends_with(advice), "{line}: {said}");
    }
}

#[test]
fn common_mistakes_in_a_file_get_advice_without_passwords() {
    for (line, advice) in [
        ("requirepas hunter2", "did you mean 'requirepass'?"),
        ("MAX_MEMORY 1gb", "did you mean 'maxmemory'?"),
        ("--port 1", "did you mean 'port'?"),
        ("port=1", "did you mean 'port VALUE'?"),
        ("port = 1", "the equals sign"),
        ("requirepass hunter2 # mine", "a line of its own"),
        ("port 1 # don't change", "a line of its own"),
        ("bind ::1 # local", "a line of its own"),
        ("save 900 1 # rarely", "a line of its own"),
        ("requirepass my hunter2", "in quotes"),
        ("maxmemory 1.5gb", "such as 1536mb"),
        ("maxmemory 2Gi", "such as 2gb"),
        ("maxmemory much", "such as 512mb"),
        ("maxmemory 1 gb", "the space before the unit"),
        ("user app on alkeys", "'alkeys' (did you mean 'allkeys'?)"),
        (
            "user app on cache:*",
            "word 2 after the user's name, 'cache:*'",
        ),
        ("user app (+get ~a) hunter2", "word 3 after the user's name"),
        ("user app on # mine", "a line of its own"),
    ] {
        let (_dir, path) = file(line);
        let mut refusals = vec![refusal(&[&path])];
        refusals.extend(
            line.starts_with("user")
                .then(|| refusal(&["--aclfile", &path])),
        );
        for said in refusals {
            assert!(
                said.contains(advice) && !said.contains("hunter2"),
                "{line}: {said}"
            );
        }
    }
    let (_dir, path) = file("search-timeout 500\nsearch-workers 4\n");
    assert_eq!(value(&configured(&[&path]), "search-timeout"), "500");
}

#[test]
fn a_file_written_for_redis_is_read_with_notices() {
    let text = "rdbcompression yes\nhz 10\nport 7000\nRdbCompression no\n";
    let (_dir, path) = file(text);
    let one = "ignored, because these directives of Redis have no meaning here: rdbcompression, hz";
    assert_eq!(configured(&[&path]).notices(), [one]);

    // A value that an operator may rely on gets its own notice, without the value. The last line counts.
    let text =
        "port 7000\nsave 900 1\nsave 300 10\nappendonly no\ndaemonize yes\nsyslog-ident redis\n";
    let (_dir, path) = file(text);
    let config = configured(&[&path, "--daemonize", "no", "--syslog-enabled", "yes"]);
    let starts = [
        format!("{path}, line 3: 'save' has no effect: every write"),
        format!("{path}, line 4: 'appendonly' has no effect: every write"),
        "--syslog-enabled has no effect: TinyKV logs".to_owned(),
        "ignored, because".to_owned(),
    ];
    let notices = config.notices();
    assert_eq!(notices.len(), starts.len(), "{notices:?}");
    for (notice, start) in notices.iter().zip(&starts) {
        assert!(notice.starts_with(start), "{notice}");
    }
    let config = configured(&[&path, "--save", "", "--appendonly", "yes"]);
    assert!(
        !config
            .notices()
            .iter()
            .any(|text| text.contains("every write"))
    );
}

#[test]
fn all_mistakes_are_reported_at_once() {
    let (dir, path) = file("");
    let other = dir.path().join("other.conf");
    fs::write(&other, "nosuch 1\nrequirepass \"secret\n").expect("written");
    let (other, missing) = (other.display(), dir.path().join("missing.conf"));
    let missing = missing.display();
    let text =
        format!("port abc\ninclude {other}\ninclude {missing}\nreplicaof a 1\ntls-port 7001\n");
    fs::write(&path, text).expect("written");
    let message = refusal(&[&path, "--timeout", "x", "--databases", "32"]);
    let lines: Vec<&str> = message.lines().collect();
    let starts = [
        "the configuration has 8 mistakes:".to_owned(),
        format!("  {other}, line 2: 'requirepass': unbalanced quotes"),
        format!("  {path}, line 3: 'include {missing}': {missing}: cannot read"),
        format!("  {path}, line 1: 'port': argument couldn't be parsed"),
        format!("  {other}, line 1: 'nosuch': no directive has this name"),
        format!("  {path}, line 4: 'replicaof': remove this line"),
        "  command line: --timeout: argument".to_owned(),
        "  command line: --databases: TinyKV has 16".to_owned(),
        format!("  {path}, line 5: 'tls-port': tls-port, tls-cluster and metrics-tls need"),
    ];
    assert_eq!(lines.len(), starts.len(), "{message}");
    for (line, start) in lines.iter().zip(&starts) {
        assert!(line.starts_with(start), "{line}");
    }
    // A consequence of a mistake is not reported as another mistake.
    let message = refusal(&[
        "--heartbeat-interval-ms",
        "400",
        "--election-timeout-min-ms",
        "x",
    ]);
    assert_eq!(message.lines().count(), 1, "{message}");
}

/// The server starts with the settings in the redis.conf of Redis 7.0 and of Debian's package.
#[test]
fn the_redis_conf_that_comes_with_redis_starts_the_server() {
    let (_dir, path) = file(
        "bind 127.0.0.1 -::1\nprotected-mode yes\nport 6379\ntcp-backlog 511\ntimeout 0\ntcp-keepalive 300\n\
         daemonize yes\npidfile /run/redis.pid\nloglevel notice\nlogfile /var/log/redis.log\ndatabases 16\n\
         always-show-logo no\nset-proc-title yes\nproc-title-template \"{title} {server-mode}\"\n\
         stop-writes-on-bgsave-error yes\nrdbcompression yes\nrdbchecksum yes\ndbfilename dump.rdb\n\
         rdb-del-sync-files no\ndir ./\nreplica-serve-stale-data yes\nreplica-read-only yes\n\
         repl-diskless-sync yes\nrepl-diskless-sync-delay 5\nrepl-diskless-sync-max-replicas 0\n\
         repl-diskless-load disabled\nrepl-disable-tcp-nodelay no\nreplica-priority 100\nacllog-max-len 128\n\
         lazyfree-lazy-eviction no\nlazyfree-lazy-expire no\nlazyfree-lazy-server-del no\nreplica-lazy-flush no\n\
         lazyfree-lazy-user-del no\nlazyfree-lazy-user-flush no\noom-score-adj no\noom-score-adj-values 0 200 800\n\
         disable-thp yes\nappendonly no\nappendfilename \"appendonly.aof\"\nappenddirname \"appendonlydir\"\n\
         appendfsync everysec\nno-appendfsync-on-rewrite no\nauto-aof-rewrite-percentage 100\n\
         auto-aof-rewrite-min-size 64mb\naof-load-truncated yes\naof-use-rdb-preamble yes\naof-timestamp-enabled no\n\
         slowlog-log-slower-than 10000\nslowlog-max-len 128\nlatency-monitor-threshold 0\n\
         notify-keyspace-events \"\"\nhash-max-listpack-entries 512\nhash-max-listpack-value 64\n\
         list-max-listpack-size -2\nlist-compress-depth 0\nset-max-intset-entries 512\n\
         zset-max-listpack-entries 128\nzset-max-listpack-value 64\nhll-sparse-max-bytes 3000\n\
         stream-node-max-bytes 4096\nstream-node-max-entries 100\nactiverehashing yes\n\
         client-output-buffer-limit normal 0 0 0\nclient-output-buffer-limit replica 256mb 64mb 60\n\
         client-output-buffer-limit pubsub 32mb 8mb 60\nhz 10\ndynamic-hz yes\naof-rewrite-incremental-fsync yes\n\
         rdb-save-incremental-fsync yes\njemalloc-bg-thread yes\n",
    );
    let config = configured(&[&path]);
    let notice = |name: &str| {
        let notices = config.notices().iter();
        notices.filter(|text| text.contains(name)).count()
    };
    assert_eq!(config.notices().len(), 4, "{:?}", config.notices());
    for name in [
        "'daemonize'",
        "'appendonly'",
        "'appendfsync'",
        "rdbcompression",
    ] {
        assert_eq!(notice(name), 1, "{name}: {:?}", config.notices());
    }
    assert_eq!(value(&config, "appendfsync"), "always");
    assert_eq!(value(&config, "appendonly"), "yes");
    assert_eq!(value(&config, "replica-read-only"), "yes");
    assert_eq!(value(&config, "slave-read-only"), "yes");
}

#[test]
fn appendfsync_has_no_effect_beside_appendonly_no() {
    for (text, options, expected) in [
        ("appendfsync everysec\n", &[][..], "everysec"),
        ("appendonly no\nappendfsync everysec\n", &[], "always"),
        ("appendfsync no\nAppendOnly NO\n", &[], "always"),
        ("appendonly no\n", &["--appendfsync", "no"], "always"),
        (
            "appendonly no\nappendfsync no\n",
            &["--appendonly", "yes"],
            "no",
        ),
        (
            "appendonly no\nappendfsync no\n",
            &["--memory-only", "yes"],
            "everysec",
        ),
    ] {
        let (_dir, path) = file(text);
        let config = configured(&[&[path.as_str()], options].concat());
        assert_eq!(
            value(&config, "appendfsync"),
            expected,
            "{text} {options:?}"
        );
    }
}

/// Values in quotes, as Docker Compose and Kubernetes hand them on, and lines that others have left.
#[test]
fn real_world_config_files_are_read() {
    let (dir, path) = file("");
    fs::create_dir(dir.path().join("conf.d")).expect("made");
    fs::write(dir.path().join("conf.d/1.conf"), "timeout 77\n").expect("written");
    let folder = dir.path().display();
    let text = format!(
        "bind \"127.0.0.1 ::1\"\nsave \"900 1\"\nclient-output-buffer-limit \"normal 1 2 3\"\ninclude {folder}/conf.d/*.conf\n\
         include {folder}/none/*.conf\nmasterauth x\nmin-replicas-to-write 1\nhide-user-data-from-log yes\nsupervised auto\n\
         rename-command FLUSHALL \"\"\nuser default on nopass ~* &* +@all\nlatency-tracking-info-percentiles 50 99 99.9\n"
    );
    fs::write(&path, text).expect("written");
    let config = configured(&[&path]);
    let settings = config.snapshot();
    assert_eq!(settings.bind, ["127.0.0.1", "::1"]);
    assert_eq!(
        (value(&config, "save"), settings.timeout_seconds),
        ("900 1".into(), 77)
    );
    assert!(value(&config, "client-output-buffer-limit").starts_with("normal 1 2 3 "));
    assert_eq!(value(&config, "supervised"), "auto");
    assert_eq!(
        settings.renamed_commands,
        [("FLUSHALL".into(), String::new())]
    );

    let options = [
        "--include",
        path.as_str(),
        "--save",
        "900 1",
        "--maxmemory 100mb",
        "--appendonly",
        "no",
    ];
    let config = configured(&options);
    assert_eq!(
        (value(&config, "save"), value(&config, "maxmemory")),
        ("900 1".into(), "104857600".into())
    );
    assert_eq!(config.snapshot().timeout_seconds, 77);
}

#[test]
fn files_of_other_servers_are_refused_with_advice() {
    for (text, advice) in [
        (
            "sentinel monitor mymaster 127.0.0.1 6379 2",
            "sentinel-port",
        ),
        ("replicaof 127.0.0.1 1", "REPLICAOF"),
        ("user app on +nosuch", "Unknown command"),
        ("user app on\nuser app off", "Duplicate user"),
        ("user app on\naclfile users.acl", "move them"),
        ("rename-command GET", "wrong number"),
    ] {
        let (_dir, path) = file(text);
        assert!(refusal(&[&path]).contains(advice), "{text}");
    }
    let (_dir, path) = file("user default on >p ~* &* +@all\nrequirepass p\n");
    assert_eq!(configured(&[&path]).snapshot().requirepass.expose(), "p");
}

#[test]
fn rewrite_keeps_comments_in_any_encoding() {
    let (_dir, path) = file("");
    fs::write(&path, b"# f\xfcr mich\ntimeout 5\n").expect("written");
    let config = configured(&[&path]);
    config.set(&[("timeout", "9")]).expect("set");
    config.rewrite().expect("written");
    assert_eq!(
        fs::read(&path).expect("read"),
        b"# f\xfcr mich\ntimeout 9\n"
    );
}

#[test]
fn the_one_argument_invocations() {
    for (words, expected) in [
        ("--help", "Help"),
        ("-h", "Help"),
        ("-v", "Version"),
        ("-V", "Version"),
        ("--version", "Version"),
        ("--default-config", "Def"),
    ] {
        let invocation = format!("{:?}", from_args(args(&[words])).expect("understood"));
        assert!(invocation.starts_with(expected), "{words}: {invocation}");
    }
}

#[test]
fn get_answers_patterns_and_hides_the_secret() {
    let config = Config::default();
    let names = |exact: &[&str], prefix: &str| {
        config
            .get(exact, |name| name.starts_with(prefix))
            .into_iter()
            .map(|(n, _)| n)
    };
    assert_eq!(
        names(&[], "tcp-").collect::<Vec<_>>(),
        ["tcp-backlog", "tcp-keepalive"]
    );
    assert!(names(&[], "").all(|name| name != "cluster-secret"));
    assert_eq!(
        names(&["CLUSTER-SECRET"], "none").collect::<Vec<_>>(),
        ["cluster-secret"]
    );
    assert_eq!(value(&config, "appendonly"), "yes");
    assert_eq!(value(&config, "databases"), "16");
    assert_eq!(value(&config, "proto-max-bulk-len"), "536870912");
    assert_eq!(value(&config, "save"), "");
    assert_eq!(
        value(&config, "client-output-buffer-limit"),
        "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60"
    );
    assert!(Path::new(&value(&config, "dir")).is_absolute());
}

#[test]
fn set_changes_all_or_nothing() {
    let config = Config::default();
    config
        .set(&[("timeout", "10"), ("MaxMemory", "100mb")])
        .expect("set");
    assert_eq!(
        (value(&config, "timeout"), value(&config, "maxmemory")),
        ("10".into(), "104857600".into())
    );
    let text = |pairs: &[(&str, &str)]| config.set(pairs).expect_err("refused").to_string();
    let failed = "ERR CONFIG SET failed (possibly related to argument";
    assert_eq!(
        text(&[("timeout", "20"), ("maxmemory", "1x")]),
        format!("{failed} 'maxmemory') - argument must be a memory value")
    );
    assert_eq!(value(&config, "timeout"), "10");
    assert_eq!(
        text(&[("timeout", "1"), ("timeout", "2")]),
        format!("{failed} 'timeout') - duplicate parameter")
    );
    assert_eq!(
        text(&[("port", "1")]),
        format!("{failed} 'port') - can't set immutable config")
    );
    assert_eq!(
        text(&[("port", "1"), ("Nosuch", "2")]),
        "ERR Unknown option or number of arguments for CONFIG SET - 'Nosuch'"
    );
    assert!(text(&[("appendonly", "no")]).contains("appendfsync"));
    assert_eq!(
        text(&[("appendonly", "x")]),
        format!("{failed} 'appendonly') - argument must be 'yes' or 'no'")
    );
    config
        .set(&[("appendonly", "yes"), ("save", "900 1 60 1000")])
        .expect("set");
    assert_eq!(value(&config, "save"), "900 1 60 1000");
    config.set(&[("save", "")]).expect("set");
    assert_eq!(value(&config, "save"), "");
    assert_eq!(
        text(&[("save", "1 a")]),
        format!("{failed} 'save') - Invalid save parameters")
    );
    config
        .set(&[("maxmemory-policy", "allkeys-lru")])
        .expect("set");
    assert_eq!(value(&config, "maxmemory-policy"), "allkeys-lru");
    assert!(
        text(&[("maxmemory-policy", "foo")]).contains("must be one of the following: volatile-lru")
    );
    assert_eq!(
        text(&[("appendfsync", "maybe")]),
        format!(
            "{failed} 'appendfsync') - argument(s) must be one of the following: everysec, always, no"
        )
    );
    config
        .set(&[("client-output-buffer-limit", "normal 1kb 2 3")])
        .expect("set");
    assert!(
        value(&config, "client-output-buffer-limit").starts_with("normal 1024 2 3 slave 268435456")
    );
}

#[test]
fn a_failing_hook_rolls_back_earlier_hooks() {
    let config = Config::default();
    let seen = Arc::new(AtomicU64::new(0));
    let memory = Arc::clone(&seen);
    config.on_set("maxmemory", move |new| {
        memory.store(new.maxmemory_bytes, Ordering::Relaxed);
        Ok(())
    });
    config.on_set("loglevel", |_| Err("the log is stuck".to_owned()));
    config.set(&[("maxmemory", "5")]).expect("set");
    assert_eq!(seen.load(Ordering::Relaxed), 5);
    let error = config
        .set(&[("maxmemory", "7"), ("loglevel", "debug")])
        .expect_err("refused");
    assert_eq!(
        error.to_string(),
        "ERR CONFIG SET failed (possibly related to argument 'loglevel') - the log is stuck"
    );
    assert_eq!(seen.load(Ordering::Relaxed), 5);
    assert_eq!(
        (value(&config, "maxmemory"), value(&config, "loglevel")),
        ("5".into(), "notice".into())
    );
}

#[test]
fn rewrite_keeps_comments_order_and_unchanged_lines() {
    let before = "# mine\nport 7000\n\nmaxmemory 1gb # not a comment\n";
    let (_dir, path) = file(before);
    assert!(refusal(&[&path]).contains("wrong number of arguments"));

    let before = "# mine\nport 7000\n\nclient-query-buffer-limit 1048576k\nTimeout 5\ntimeout 6\n# end\nrdbchecksum no\n";
    let (_dir, path) = file(before);
    let config = configured(&[&path]);
    config.rewrite().expect("written");
    assert_eq!(
        fs::read_to_string(&path).expect("read"),
        before,
        "nothing changed"
    );
    config
        .set(&[
            ("timeout", "9"),
            ("requirepass", "a \"b\""),
            ("save", "900 1 60 2"),
            ("maxmemory", "64mb"),
        ])
        .expect("set");
    config.rewrite().expect("written");
    let after = fs::read_to_string(&path).expect("read");
    assert_eq!(
        after,
        "# mine\nport 7000\n\nclient-query-buffer-limit 1048576k\ntimeout 9\n# end\nrdbchecksum no\n\
         # Generated by CONFIG REWRITE\nrequirepass \"a \\\"b\\\"\"\nsave 900 1 60 2\nmaxmemory 64mb\n"
    );
    assert_eq!(configured(&[&path]).snapshot(), config.snapshot());
    config.rewrite().expect("written");
    assert_eq!(
        fs::read_to_string(&path).expect("read"),
        after,
        "a second time changes nothing"
    );
}

#[test]
fn rewrite_is_not_overridden_by_an_include() {
    let (dir, path) = file("");
    let other = dir.path().join("other.conf");
    fs::write(&other, "timeout 7\n").expect("written");
    fs::write(&path, format!("timeout 5\ninclude {}\n", other.display())).expect("written");
    let config = configured(&[&path]);
    config.set(&[("timeout", "9")]).expect("set");
    config.rewrite().expect("written");
    assert_eq!(configured(&[&path]).snapshot().timeout_seconds, 9);
}

#[test]
fn rewrite_without_a_file() {
    let error = Config::default().rewrite().expect_err("refused");
    assert_eq!(
        error.to_string(),
        "ERR The server is running without a config file"
    );
}

#[cfg(unix)]
#[test]
fn rewrite_keeps_permissions() {
    use std::os::unix::fs::PermissionsExt;
    let (_dir, path) = file("requirepass x\n");
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).expect("set");
    let config = configured(&[&path]);
    config.set(&[("requirepass", "y")]).expect("set");
    config.rewrite().expect("written");
    assert_eq!(
        fs::metadata(&path).expect("there").permissions().mode() & 0o777,
        0o600
    );
}

#[test]
fn only_modules_that_are_built_in_may_be_named() {
    for module in [
        "/opt/lib/rejson.so",
        "libjson.so",
        "./redisbloom.so ERROR_RATE 0.1",
        "libvalkey_bloom.so",
        "redistimeseries.so",
    ] {
        let (_dir, path) = file(&format!("loadmodule {module}\n"));
        let notices = configured(&[&path]).notices().concat();
        assert!(notices.contains("are built in"), "{module}: {notices}");
    }
    for module in ["redisgears.so", "/opt/json/redisgraph.so"] {
        assert!(refusal(&["--loadmodule", module]).contains("cannot load"));
    }
    let (_dir, path) =
        file("loadmodule redistimeseries.so RETENTION_POLICY 30\nloadmodule rejson.so\n");
    assert!(refusal(&[&path]).contains("ts-retention-policy"));
}

#[test]
fn a_zone_name_must_be_short_and_printable() {
    let config = configured(&["--zone", "rack 7, Zürich"]);
    for wrong in ["a\nb", "\x1b[31m", &"z".repeat(256)] {
        config.set(&[("zone", wrong)]).expect_err(wrong);
    }
    assert_eq!(value(&config, "zone"), "rack 7, Zürich");
}
