//! The files of graphs. The crate `search` tests what an index makes of them.

use std::fs;
use std::path::{Path, PathBuf};

use tests::process::{Client, Server, until};

use super::super::backups::files;
use super::{create, expect, say};

const COUNT: usize = 1500;
const SCHEMA: &str = "i SCHEMA v VECTOR HNSW 6 TYPE INT8 DIM 4 DISTANCE_METRIC L2";

/// The vector of the key `n` has the four digits of `n`.
fn start(dir: &Path) -> Server {
    let log = dir.join("log");
    let server = Server::start(&dir.join("data"), &["--logfile", &log.to_string_lossy()]);
    let script = "for~n=1000,999+ARGV[1]~do~redis.call('HSET',n,'v',n)~end";
    create(&mut server.client(), SCHEMA);
    expect(
        &mut server.client(),
        &[(&format!("EVAL {script} 0 {COUNT}"), "nil")],
    );
    until("a file", || file(&server));
    server
}

fn file(server: &Server) -> Option<PathBuf> {
    let folder = Some(server.dir().join("graphs")).filter(|it| it.exists())?;
    files(folder)
        .into_iter()
        .find(|it| it.extension().is_some_and(|it| it == "hnsw"))
}

fn wait_until_linked(client: &mut Client) {
    let is_linked =
        |info: &str| info.contains(" unlinked_vectors 0") && info.contains(" indexing 0");
    until("the graph", || {
        is_linked(&say(client, "FT.INFO i")).then_some(())
    });
}

/// Starts a node again, and checks its graph. Returns what it has logged since.
fn start_again(server: &mut Server) -> String {
    let log = server.dir().with_file_name("log");
    fs::write(&log, "").expect("emptied");
    server.restart();
    let client = &mut server.client();
    wait_until_linked(client);
    for key in [1234, 2222, 2499] {
        let search = format!("FT.SEARCH i *=>[KNN~1~@v~$v] PARAMS 2 v {key} NOCONTENT DIALECT 2");
        expect(client, &[(&search, &format!("[1 {key}]"))]);
    }
    // The line follows the adoption.
    until("a line about the index", || {
        fs::read_to_string(&log)
            .ok()
            .filter(|it| it.contains("search index i"))
    })
}

#[test]
fn a_graph_survives_a_kill_and_is_deleted_with_its_index() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut server = start(dir.path());
    // All of it is only in the log.
    server.kill();
    let log = start_again(&mut server);
    let adopted = log
        .split_once("its saved graph of ")
        .and_then(|it| it.1.split(' ').next()?.parse::<usize>().ok());
    assert!(adopted.is_some_and(|it| it >= 1000), "{log}");

    expect(
        &mut server.client(),
        &[
            ("SWAPDB 0 1", "OK"),
            ("FT._LIST", "[]"),
            ("SWAPDB 0 1", "OK"),
            ("FT.ALTER i SCHEMA ADD n TAG", "OK"),
        ],
    );
    server.stop();
    assert!(start_again(&mut server).contains("loaded its saved graph"));

    let foreign = server.dir().join("graphs/notes.txt");
    fs::write(&foreign, "not ours").expect("written");
    expect(&mut server.client(), &[("FT.DROPINDEX i", "OK")]);
    until("the file is gone", || file(&server).is_none().then_some(()));
    assert!(foreign.exists());
}

#[test]
fn a_damaged_or_deleted_file_is_replaced() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut server = start(dir.path());
    server.stop();
    let path = file(&server).expect("a file");
    let mut bytes = fs::read(&path).expect("read");
    bytes[100] ^= 1;
    fs::write(&path, bytes).expect("written");
    assert!(start_again(&mut server).contains("it is damaged"));
    server.stop();
    assert!(start_again(&mut server).contains("loaded its saved graph"));
    fs::remove_file(&path).expect("removed");
    server.stop();
    assert!(path.exists());
}
