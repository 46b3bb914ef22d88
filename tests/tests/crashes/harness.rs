//! The harness fails a test whose server crashes, unless the test expects that.

use rustix::process::Signal;
use tests::process::{Server, until};

/// A server whose next checkpoint has failed, because its data files are gone.
fn without_its_files() -> Server {
    let (mut server, dir) = Server::start_temporary(&[]);
    let mut client = server.client();
    assert_eq!(client.text(&["SET", "key", "value"]), "OK");
    std::fs::rename(dir.path().join("kv"), dir.path().join("moved")).expect("renamed");
    // The server stops instead of replying.
    let _ = client.call(&["RAFT.SNAPSHOT"]);
    until("the server stops", || server.has_ended().then_some(()));
    server
}

#[test]
fn a_test_can_expect_a_fatal_error() {
    let report = without_its_files().wait_for_crash();
    assert!(report.contains("tinykv-server: fatal: "), "{report}");
}

#[test]
#[should_panic(expected = "tinykv-server: fatal: ")]
fn an_unexpected_fatal_error_fails_the_test() {
    drop(without_its_files());
}

#[test]
#[should_panic(expected = "SIGABRT")]
fn an_abort_without_a_report_fails_the_test() {
    let (mut server, _dir) = Server::start_temporary(&[]);
    server.signal(Signal::ABORT);
    server.wait();
}

#[test]
#[should_panic(expected = "was removed before the server ended")]
fn removing_the_directory_of_a_running_server_fails_the_test() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::start(&dir.path().join("data"), &[]);
    // A running server would notice at some time, and the test would fail with its report.
    server.pause();
    std::fs::remove_dir_all(server.dir()).expect("removed");
}
