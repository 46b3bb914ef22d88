//! The backups' client for S3, against an imitation. `tests/suites/moving.sh` makes backups under load, also over TLS.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tests::process::bucket::{Bucket, Reply, Request};
use tests::process::{Server, free_port, program, until};

const KEYS: &str = "AWS_ACCESS_KEY_ID=first-id\nAWS_SECRET_ACCESS_KEY=first-secret\n";

/// Whatever proxy the environment names, requests stay on this machine.
const NO_PROXY: [(&str, &str); 2] = [("NO_PROXY", "127.0.0.1"), ("no_proxy", "127.0.0.1")];

/// A bucket, and the files of the servers that use it.
pub(crate) struct Site {
    pub(crate) bucket: Bucket,
    pub(crate) url: &'static str,
    /// For each server and each task.
    pub(crate) options: Vec<String>,
    pub(crate) environment: Vec<(&'static str, String)>,
    dir: tempfile::TempDir,
    starts: AtomicUsize,
}

impl Site {
    pub(crate) fn new() -> Self {
        let mut site = Self {
            bucket: Bucket::start(),
            url: "s3://bucket/shop",
            options: Vec::new(),
            environment: NO_PROXY.map(|(name, value)| (name, value.into())).into(),
            dir: tempfile::tempdir().expect("a directory"),
            starts: AtomicUsize::new(0),
        };
        site.set_variables(KEYS);
        let file = site.file("credentials").display().to_string();
        site.options = vec!["--backup-credentials-file".into(), file];
        site
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(crate) fn set_variables(&self, lines: &str) {
        self.bucket
            .write_credentials(&self.file("credentials"), lines);
    }

    /// Starts a server in a new directory, and does not wait.
    fn spawn(&self, options: &[&str]) -> Server {
        let dir = self.file(&self.starts.fetch_add(1, Ordering::Relaxed).to_string());
        let log = dir.with_extension("log").display().to_string();
        let mut all = vec!["--logfile", &log];
        all.extend(self.options.iter().map(String::as_str));
        all.extend(options);
        let environment = self.environment.iter();
        let environment: Vec<_> = environment.map(|(name, to)| (*name, &to[..])).collect();
        Server::start_under(free_port(), &dir, &all, &environment)
    }

    /// A server that backs up to the bucket.
    pub(crate) fn start(&self, options: &[&str]) -> Server {
        let own = ["--backup-url", self.url, "--backup-log-interval", "1"];
        let mut server = self.spawn(&[&own, options].concat());
        server.wait_until_it_answers();
        server
    }

    /// Leaves a backup and a log in the bucket, in which `k` is `a value in the clear`.
    pub(crate) fn fill(&self) {
        let mut server = self.start(&[]);
        wait_for(&server, "backup_status", "ok");
        server.client().text(&["SET", "k", VALUE]);
        server.stop();
    }

    /// Restores the bucket, and expects the data of [`Self::fill`].
    pub(crate) fn assert_restores(&self) -> Server {
        let mut server = self.spawn(&["--restore", self.url]);
        server.wait_until_it_answers();
        let has_value = || (server.client().text(&["GET", "k"]) == VALUE).then_some(());
        until("the value is restored", has_value);
        server
    }

    /// Runs `tinykv-server --backup`. Returns all that it prints, as an error if it fails.
    pub(crate) fn task(&self, words: &[&str]) -> Result<String, String> {
        let output = Command::new(program())
            .arg("--backup")
            .args(words)
            .args(["--backup-url", self.url])
            .args(&self.options)
            .envs(self.environment.clone())
            .output()
            .expect("it starts");
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        match output.status.success() {
            true => Ok(said),
            false => Err(said),
        }
    }

    #[track_caller]
    pub(crate) fn assert_task_fails(&self, words: &[&str], reason: &str) -> String {
        let said = self.task(words).expect_err("the task fails");
        assert!(said.contains(reason), "{said}");
        said
    }
}

pub(crate) const VALUE: &str = "a value in the clear";

/// Waits until a field of INFO contains `text`.
pub(crate) fn wait_for(server: &Server, field: &str, text: &str) {
    until(&format!("{field} has {text}"), || {
        let info = server.client().text(&["INFO", "persistence"]);
        let value = info.lines().find_map(|line| line.strip_prefix(field))?;
        value.contains(text).then_some(())
    });
}

pub(crate) fn log_of(server: &Server) -> String {
    fs::read_to_string(server.dir().with_extension("log")).expect("a log")
}

fn reads_a_part(request: &Request) -> bool {
    request.method == "GET" && request.path.contains("/parts/")
}

/// An endpoint on this machine that never answers, and its URL.
fn endpoint() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    listener.set_nonblocking(true).expect("a mode");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    (listener, url)
}

/// Writes a file of credentials, and answers its path.
fn credentials(dir: &Path, general: &str, of_s3: &str) -> String {
    let file = dir.join("credentials");
    let keys = "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=key";
    let text = format!("{keys}\nAWS_ENDPOINT_URL={general}\nAWS_ENDPOINT_URL_S3={of_s3}\n");
    fs::write(&file, text).expect("written");
    file.display().to_string()
}

fn options(credentials: &str) -> [&str; 4] {
    [
        "--backup-url",
        "s3://bucket",
        "--backup-credentials-file",
        credentials,
    ]
}

#[test]
fn the_endpoint_of_s3_wins_and_plain_http_needs_no_root_certificates() {
    let dir = tempfile::tempdir().expect("a directory");
    let ((general, general_url), (of_s3, s3_url)) = (endpoint(), endpoint());
    let file = credentials(dir.path(), &general_url, &s3_url);
    let nowhere = dir.path().join("missing").display().to_string();
    let environment = [
        ("SSL_CERT_FILE", nowhere.as_str()),
        ("SSL_CERT_DIR", nowhere.as_str()),
        ("NO_PROXY", "127.0.0.1"),
    ];
    let data = dir.path().join("data");
    let _server = Server::start_under(free_port(), &data, &options(&file), &environment);
    let (stream, _) = until("a request arrives", || of_s3.accept().ok());
    let mut request = String::new();
    BufReader::new(stream)
        .read_line(&mut request)
        .expect("a line");
    assert!(request.contains(" /bucket"), "{request}");
    assert!(general.accept().is_err());
}

#[test]
fn a_malformed_endpoint_of_s3_is_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_listener, url) = endpoint();
    let file = credentials(dir.path(), &url, url.trim_start_matches("http://"));
    let said = Server::refused(&dir.path().join("data"), &options(&file));
    assert!(said.contains("AWS_ENDPOINT_URL_S3 is malformed"), "{said}");
}

#[test]
fn a_restore_survives_each_kind_of_transient_failure() {
    let site = Site::new();
    site.fill();
    site.set_variables(&format!("{KEYS}AWS_TIMEOUT=1"));
    let mut of_parts = vec![
        Reply::Refuse(503, "SlowDown"),
        Reply::Refuse(429, "TooManyRequests"),
        Reply::Text(404, "no backend".into()),
        Reply::HangUp,
        Reply::Silence,
    ];
    let mut of_listings = vec![Reply::Refuse(500, "InternalError"), Reply::HangUp];
    site.bucket.set_rule(move |request| {
        let failure = match request.method.as_str() {
            "LIST" => of_listings.pop(),
            _ if reads_a_part(request) => of_parts.pop(),
            _ => None,
        };
        failure.unwrap_or(Reply::Serve)
    });
    let log = log_of(&site.assert_restores());
    assert!(log.contains("Trying again"), "{log}");
    assert!(log.contains("is reachable again"), "{log}");
}

#[test]
fn a_transfer_may_exceed_the_timeout_while_it_makes_progress() {
    let site = Site::new();
    site.fill();
    site.set_variables(&format!("{KEYS}AWS_TIMEOUT=1s"));
    site.bucket
        .set_rule(|request| match request.path.contains("/backups/") {
            true => Reply::Slowly(Duration::from_millis(1500)),
            false => Reply::Serve,
        });
    site.assert_restores();
}

#[test]
fn a_permanent_error_ends_a_task_at_once_with_advice() {
    let mut site = Site::new();
    let file = site.file("dump.rdb").display().to_string();
    let export = ["export", &file];
    site.url = "s3://other/shop";
    let said = site.assert_task_fails(&export, "NoSuchBucket. Create the bucket");
    assert!(!said.contains("Trying again"), "{said}");
    let refusal = "<Error><Code>AccessDenied</Code><Message>Not first-id.</Message></Error>";
    site.bucket.set_rule(|_| Reply::Text(403, refusal.into()));
    let said = site.assert_task_fails(&export, "Not (redacted). Check the credentials");
    assert!(!said.contains("Trying again"), "{said}");
}

#[test]
fn a_failing_bucket_shows_in_the_status_and_does_not_hold_up_a_shutdown() {
    let site = Site::new();
    let mut server = site.start(&[]);
    wait_for(&server, "backup_status", "ok");
    site.bucket.set_rule(|_| Reply::Refuse(503, "SlowDown"));
    wait_for(&server, "backup_problem", "SlowDown");
    site.bucket.set_rule(|_| Reply::Serve);
    wait_for(&server, "backup_status", "ok");
    site.bucket.set_rule(|_| Reply::HangUp);
    server.stop();
}

#[test]
fn a_restore_continues_with_new_credentials() {
    for (status, code) in [(400, "ExpiredToken"), (403, "InvalidAccessKeyId")] {
        let site = Site::new();
        site.fill();
        let file = site.file("credentials");
        site.bucket.set_rule(move |request| {
            if !reads_a_part(request) || request.is_signed_by("second-id") {
                return Reply::Serve;
            }
            let text = fs::read_to_string(&file).expect("read");
            fs::write(&file, text.replace("first-", "second-")).expect("written");
            Reply::Refuse(status, code)
        });
        site.assert_restores();
    }
}

#[test]
fn odd_keys_of_others_do_not_break_listings() {
    let mut site = Site::new();
    site.url = "s3://bucket/tom's&co";
    let odd = ["", "/x", "./x", "../x", ".", "..", "a\u{1}b", "\n/x", "é<&"];
    for name in odd {
        site.bucket.put(&format!("tom's&co/{name}"), b"foreign");
    }
    site.fill();
    let keys = site.bucket.objects().into_keys();
    for key in keys.filter(|key| key.contains("Z-")) {
        let (folder, _) = key.rsplit_once('/').expect("a folder");
        for name in odd {
            site.bucket.put(&format!("{folder}/{name}"), b"foreign");
        }
    }
    site.task(&["check"]).expect("all is there");
    site.assert_restores();
}

#[test]
fn objects_get_a_checksum_only_where_the_bucket_wants_one() {
    let has_sum = |request: &Request| !request.header("x-amz-checksum-sha256").is_empty();
    let refusals: [(bool, fn() -> Reply); 3] = [
        (true, || Reply::Refuse(400, "InvalidRequest")),
        (true, || Reply::HangUp),
        (false, || Reply::Refuse(501, "NotImplemented")),
    ];
    for (wants_sum, refusal) in refusals {
        let site = Site::new();
        // A broken connection makes the client try a checksum.
        let mut first = (!wants_sum).then_some(Reply::HangUp);
        site.bucket
            .set_rule(move |request| match request.method == "PUT" {
                true if has_sum(request) != wants_sum => refusal(),
                true => first.take().unwrap_or(Reply::Serve),
                false => Reply::Serve,
            });
        site.fill();
        site.task(&["check"]).expect("all is there");
    }
}

#[test]
fn backups_continue_where_deletions_are_refused() {
    let site = Site::new();
    site.bucket
        .set_rule(|request| match request.method == "DELETE" {
            true => Reply::Refuse(403, "AccessDenied"),
            false => Reply::Serve,
        });
    let mut server = site.start(&["--backup-keep-days", "0"]);
    wait_for(&server, "backup_status", "ok");
    server.client().text(&["SET", "k", VALUE]);
    let reply = server.client().call(&["RAFT.BACKUP"]).expect("a reply");
    assert!(!reply.is_error(), "{reply:?}");
    server.stop();
    assert!(log_of(&server).contains("cannot delete s3://bucket/shop/"));
    site.assert_restores();
}

#[test]
fn an_archived_object_is_not_reported_as_damaged_and_leads_to_a_full_backup() {
    let site = Site::new();
    let server = site.start(&[]);
    wait_for(&server, "backup_status", "ok");
    server.client().text(&["SET", "k", VALUE]);
    let mut keys = site.bucket.objects().into_keys();
    let part = keys.find(|key| key.contains("/parts/")).expect("a part");
    site.bucket.put(&part, b"TKV");
    site.assert_task_fails(&["check"], "its content is not what was written");
    site.bucket
        .set_rule(move |request| match request.path.ends_with(&part) {
            true => Reply::Refuse(403, "InvalidObjectState"),
            false => Reply::Serve,
        });
    site.assert_task_fails(&["check"], "It is archived");
    let reply = server.client().call(&["RAFT.BACKUP"]).expect("a reply");
    assert!(!reply.is_error(), "{reply:?}");
    site.assert_restores();
}

#[test]
fn a_backup_under_way_survives_failures_and_does_not_hold_up_a_shutdown() {
    let site = Site::new();
    let mut server = site.start(&[]);
    wait_for(&server, "backup_status", "ok");
    let fail = |mut count: u32| {
        site.bucket.set_rule(move |request| {
            if count == 0 || !request.path.contains("/parts/") {
                return Reply::Serve;
            }
            count -= 1;
            Reply::Refuse(503, "SlowDown")
        });
    };
    // More than fit into the two seconds of a brief request.
    fail(5);
    let reply = server.client().call(&["RAFT.BACKUP"]).expect("a reply");
    assert!(!reply.is_error(), "{reply:?}");
    fail(u32::MAX);
    let mut operator = server.client();
    operator.send(b"RAFT.BACKUP\r\n").expect("sent");
    let retries = || log_of(&server).matches("Trying again").count();
    until("it tries again", || (retries() == 2).then_some(()));
    server.stop();
}

#[test]
fn only_one_profile_of_the_credentials_file_is_used() {
    let mut site = Site::new();
    site.fill();
    let profile = |name: &str, id: &str| {
        format!(
            "[{name}] ; a remark\r\naws_access_key_id = {id}\r\naws_secret_access_key = secret\r\n"
        )
    };
    let others = profile("profile shop", "of-shop")
        + &profile("last", "of-last")
        + "aws_session_token = of-last\n";
    let all = profile("default", "of-default") + &others;
    for (lines, of_environment, expected) in [
        (all.clone(), "", Ok("of-default")),
        (all.clone(), "shop", Ok("of-shop")),
        (format!("AWS_PROFILE=shop\n{all}"), "last", Ok("of-shop")),
        (profile("only", "of-only"), "", Ok("of-only")),
        (KEYS.to_owned(), "shop", Ok("first-id")),
        (others, "", Err("Set AWS_PROFILE to one of: last, shop")),
        (all.clone(), "shpo", Err("no profile shpo")),
        (format!("{all}role_arn = arn"), "last", Err("has role_arn")),
    ] {
        site.set_variables(&lines);
        site.environment
            .push(("AWS_PROFILE", of_environment.into()));
        site.bucket.set_rule(move |request| {
            let has_token = !request.header("x-amz-security-token").is_empty();
            match expected.is_ok_and(|id| request.is_signed_by(id)) && !has_token {
                true => Reply::Serve,
                false => Reply::Refuse(403, "AccessDenied"),
            }
        });
        match expected {
            Ok(id) => site.task(&["list"]).expect(id),
            Err(reason) => site.assert_task_fails(&["list"], reason),
        };
    }
}

#[test]
fn a_wrong_time_names_its_variable() {
    let site = Site::new();
    for (name, value) in [
        ("AWS_TIMEOUT", "soon"),
        ("AWS_TIMEOUT", "0"),
        ("AWS_CONNECT_TIMEOUT", "30"),
    ] {
        site.set_variables(&format!("{KEYS}{name}={value}"));
        site.assert_task_fails(&["list"], name);
    }
}
