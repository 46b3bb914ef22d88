//! Defragmentation, as docs/sizing.md describes it.

use tests::process::{Client, Server, until};

const KEYS: usize = 30_000;
const VALUE_BYTES: usize = 1900;

/// One key in this many stays.
const KEPT: usize = 10;

fn number(client: &mut Client, section: &str, field: &str) -> f64 {
    client.info(section, field).parse().expect("a number")
}

/// Writes all keys with `write`, deletes most of them, and waits until the server reports the waste.
fn fragment(client: &mut Client, write: &str) {
    let script = format!(
        "for n = ARGV[1], ARGV[1] + 999 do redis.call({write}, string.rep('v', {VALUE_BYTES})) end"
    );
    let delete = format!(
        "for n = ARGV[1], ARGV[1] + 999 do if n % {KEPT} > 0 then redis.call('DEL', n) end end"
    );
    for script in [script, delete] {
        for first in (0..KEYS).step_by(1000) {
            let reply = client.call(&["EVAL", &script, "0", &first.to_string()]);
            assert!(!reply.expect("a reply").is_error());
        }
    }
    until("the waste is reported", || {
        let is_reported = client
            .text(&["MEMORY", "DOCTOR"])
            .contains("Fragmentation wastes");
        (is_reported && number(client, "memory", "allocator_frag_ratio") > 4.0).then_some(())
    });
    assert_eq!(client.info("stats", "active_defrag_hits"), "0");
}

fn assert_memory_returns(write: &str, start: &[&str]) {
    let (server, _dir) = Server::start_temporary(&[
        "--memory-only",
        "yes",
        "--activedefrag",
        "no",
        "--active-defrag-ignore-bytes",
        "4mb",
    ]);
    let client = &mut server.client();
    client.wait_for_info("persistence", "memory_only_keys", "memory");
    fragment(client, write);
    let digest = client.text(&["DEBUG", "DIGEST"]);
    let goal = number(client, "memory", "used_memory_rss") - (KEYS * VALUE_BYTES / 2) as f64;
    assert_eq!(client.text(start), "OK");
    until("the pages are returned", || {
        let is_dense = number(client, "memory", "allocator_frag_ratio") < 2.0;
        (is_dense && number(client, "memory", "used_memory_rss") < goal).then_some(())
    });
    assert!(number(client, "stats", "active_defrag_key_hits") >= (KEYS / KEPT / 2) as f64);
    assert!(!client.text(&["MEMORY", "DOCTOR"]).contains("Fragmentation"));
    assert_eq!(client.text(&["DEBUG", "DIGEST"]), digest);
}

#[test]
fn activedefrag_returns_the_pages_of_deleted_strings() {
    assert_memory_returns("'SET', n", &["CONFIG", "SET", "activedefrag", "yes"]);
}

#[test]
fn memory_purge_returns_the_pages_of_deleted_hashes() {
    assert_memory_returns("'HSET', n, 'field'", &["MEMORY", "PURGE"]);
}
