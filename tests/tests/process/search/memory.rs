//! Indexes within `maxmemory`: in a cache, in a cache with `maxdisk`, and in a store.

use std::ops::Range;

use tests::process::{Client, until};

use super::{create, expect, restart, say, start};

pub(crate) const WORDS: &str = "words PREFIX 1 w: SCHEMA text TEXT";

/// Writes the hash `w:{key}` with words of its own, which take about 20 KB in an index. Returns the reply.
pub(crate) fn write_words(client: &mut Client, key: usize) -> String {
    let text = String::from_iter((0..100).map(|word| format!("w{key}x{word}~")));
    say(client, &format!("HSET w:{key} text {text}"))
}

/// Writes keys from `w:0` on, until the indexes have no room. Returns their number.
fn fill_until_refused(client: &mut Client) -> usize {
    let mut written = 0;
    let refusal = until("a refusal", || {
        let reply = write_words(client, written);
        written += usize::from(reply == "1");
        // A search waits for the index, so that it does not overshoot.
        expect(
            client,
            &[(
                &format!("FT.SEARCH words w{}x0 LIMIT 0 0", written - 1),
                "[1]",
            )],
        );
        (reply != "1").then_some(reply)
    });
    assert!(
        refusal.starts_with("OOM") && refusal.contains("search indexes"),
        "{refusal}"
    );
    written
}

pub(crate) fn index_bytes(client: &mut Client) -> u64 {
    client.info_number("search", "search_used_memory_indexes")
}

fn cache_on_disk(policy: &str) -> [&str; 6] {
    [
        "--maxmemory",
        "4mb",
        "--maxdisk",
        "1gb",
        "--maxmemory-policy",
        policy,
    ]
}

#[test]
fn a_cache_finds_exactly_the_keys_that_it_has_kept() {
    let (_dir, _server, mut client) = start(
        0,
        &["--maxmemory", "4mb", "--maxmemory-policy", "allkeys-lru"],
    );
    let filler = "x".repeat(20_000);
    for key in 0..400 {
        expect(
            &mut client,
            &[(&format!("HSET d:{key} n {key} filler {filler}"), "2")],
        );
    }
    assert_ne!(client.info("stats", "evicted_keys"), "0");
    expect(
        &mut client,
        &[
            ("MULTI", "OK"),
            ("DBSIZE", "QUEUED"),
            ("FT.SEARCH i * LIMIT 0 0", "QUEUED"),
        ],
    );
    let both = say(&mut client, "EXEC");
    let kept = both[1..].split(' ').next().expect("a number");
    assert_eq!(both, format!("[{kept} [{kept}]]"));
}

#[test]
fn a_store_refuses_writes_to_indexes_that_take_half_of_its_memory() {
    let (_dir, _server, mut client) = start(0, &["--maxmemory", "4mb"]);
    create(&mut client, WORDS);
    fill_until_refused(&mut client);
    assert!(say(&mut client, "MEMORY DOCTOR").contains("Search indexes"));
    expect(
        &mut client,
        &[
            ("HSET other text word", "1"),
            ("RENAME other w:other", "OOM"),
            (
                "EVAL redis.call('HSET',KEYS[1],'text','word') 1 w:other",
                "OOM",
            ),
            (
                "EVAL return~redis.call('HSET',KEYS[1],'more','words') 1 other",
                "1",
            ),
            ("EVAL return~redis.call('DEL',KEYS[1]) 1 w:1", "1"),
            ("COPY w:2 outside", "1"),
            ("RENAME w:2 w:other", "OK"),
            ("DEL w:0", "1"),
            ("FT.DROPINDEX words", "OK"),
            ("HSET d:1 n 1", "1"),
        ],
    );
}

#[test]
fn a_cache_on_disk_evicts_only_indexed_keys_for_its_indexes_and_spares_those_in_use() {
    let (_dir, _server, mut client) = start(0, &cache_on_disk("allkeys-lru"));
    create(&mut client, WORDS);
    expect(
        &mut client,
        &[("SET other 1", "OK"), ("SET w:string 1", "OK")],
    );
    for key in 0..400 {
        assert_eq!(write_words(&mut client, key), "1", "{key}");
        if key % 10 == 0 {
            // Keys that no checkpoint has yet all count as used.
            expect(
                &mut client,
                &[("FT.SEARCH words w0x0", "[1 w:0"), ("HSET w:0 hits 1", "")],
            );
            say(&mut client, "RAFT.SNAPSHOT");
        }
    }
    until("the index fits", || {
        (index_bytes(&mut client) <= 2 << 20).then_some(())
    });
    expect(
        &mut client,
        &[
            ("EXISTS other w:string w:0 w:399", "4"),
            ("MULTI", "OK"),
            ("DBSIZE", "QUEUED"),
            ("FT.SEARCH words * LIMIT 0 0", "QUEUED"),
        ],
    );
    let both = say(&mut client, "EXEC");
    let keys: usize = both[1..]
        .split(' ')
        .next()
        .and_then(|it| it.parse().ok())
        .expect("a number");
    assert_eq!(both, format!("[{keys} [{}]]", keys - 2));
    assert!((40..200).contains(&keys), "{keys}");
}

#[test]
fn a_cache_on_disk_keeps_keys_without_an_expiry_and_then_refuses_writes() {
    let (_dir, _server, mut client) = start(0, &cache_on_disk("volatile-lru"));
    create(&mut client, WORDS);
    for key in 1000..1040 {
        assert_eq!(write_words(&mut client, key), "1");
        expect(&mut client, &[(&format!("EXPIRE w:{key} 9999"), "1")]);
    }
    let kept = fill_until_refused(&mut client);
    until("only the keys without an expiry are left", || {
        (say(&mut client, "DBSIZE") == kept.to_string()).then_some(())
    });
    assert_eq!(client.info("stats", "evicted_keys"), "40");
}

#[test]
fn a_value_that_many_indexes_name_is_refused_or_leaves_them_incomplete() {
    let (_dir, mut server, mut client) = start(0, &["--maxmemory", "8mb"]);
    for index in 0..40 {
        for (kind, path) in [("HASH", "t"), ("JSON", "$.t")] {
            let fields =
                Vec::from_iter((0..10).map(|it| format!("{path} AS t{it} TAG SEPARATOR ,")));
            create(
                &mut client,
                &format!(
                    "{kind}{index} ON {kind} PREFIX 1 w: SCHEMA {}",
                    fields.join(" ")
                ),
            );
        }
    }
    let tags = Vec::from_iter((0..1000).map(|it| it.to_string())).join(",");
    expect(
        &mut client,
        &[
            (&format!("HSET w:1 t {tags}"), "OOM"),
            (&format!(r#"JSON.SET w:1 $ {{"t":"{tags}"}}"#), "OOM"),
            ("EXISTS w:1", "0"),
            (&format!("HSET w:2 t 7 unindexed {tags}"), "2"),
            (&format!("HSET outside t {tags}"), "1"),
            ("RENAME outside w:1", "OK"),
        ],
    );
    let search = |client: &mut Client| {
        Vec::from_iter(
            (0..40).map(|it| say(client, &format!("FT.SEARCH HASH{it} @t9:{{7}} LIMIT 0 0"))),
        )
    };
    let check = |client: &mut Client| {
        let replies = search(client);
        assert!(
            replies
                .iter()
                .all(|it| it == "[2]" || it.starts_with("OOM")),
            "{replies:?}"
        );
        assert!(index_bytes(client) < 12 << 20);
    };
    check(&mut client);
    server.kill();
    let client = &mut restart(&mut server);
    check(client);
    expect(client, &[("DEL w:1", "1")]);
    until("complete indexes", || {
        search(client).iter().all(|it| it == "[1]").then_some(())
    });
}

#[test]
fn old_fields_are_searched_while_a_new_one_is_incomplete() {
    let (_dir, _server, mut client) = start(0, &["--maxmemory", "4mb"]);
    for key in 0..100 {
        let tags = Vec::from_iter((0..500).map(|it| format!("{key}x{it}"))).join(",");
        expect(
            &mut client,
            &[(&format!("HSET d:{key} n {key} t {tags}"), "2")],
        );
    }
    let (old, new) = (
        "FT.SEARCH i @n:[0~99] LIMIT 0 0",
        "FT.SEARCH i @t:{7x7|99x1} NOCONTENT",
    );
    expect(
        &mut client,
        &[
            (old, "[100]"),
            ("FT.ALTER i SCHEMA ADD t TAG", "OK"),
            (new, "OOM"),
            (old, "[100]"),
            ("DEL d:0", "1"),
            (old, "[99]"),
            ("CONFIG SET maxmemory 100mb", "OK"),
        ],
    );
    until("the new field", || {
        (say(&mut client, new) == "[2 d:7 d:99]").then_some(())
    });
}

/// Sends a transaction that writes keys like [`write_words`]. `tag` puts them into one slot, unless it is empty.
fn send_transaction(client: &mut Client, tag: &str, keys: Range<usize>) {
    let write = |key| {
        let text = String::from_iter((0..100).map(|word| format!("w{key}x{word} ")));
        format!("HSET w:{tag}{key} text \"{text}\"\r\n")
    };
    let commands = format!("MULTI\r\n{}EXEC\r\n", String::from_iter(keys.map(write)));
    client.send(commands.as_bytes()).expect("it is sent");
}

/// Whether the transaction of [`send_transaction`] was executed. Otherwise it must have been refused for lack of memory.
fn is_executed(client: &mut Client, keys: usize) -> bool {
    let replies = (0..keys + 2).map(|_| client.reply().expect("a reply"));
    let reply = Vec::from_iter(replies).pop().expect("the reply to EXEC");
    let is_refused = reply.as_str().is_some_and(|it| it.starts_with("OOM"));
    assert!(is_refused || reply.as_slice().is_some(), "{reply:?}");
    !is_refused
}

/// Loads keys in concurrent transactions until all are refused. Each acknowledged key must then be in the index.
fn load_in_transactions(is_sharded: bool) {
    const KEYS: usize = 12;
    let (_dir, server, mut client) = start(0, &["--maxmemory", "4mb", "--regions-per-node", "2"]);
    create(&mut client, WORDS);
    if is_sharded {
        crate::labels::shard(&mut client, "ON", "balanced");
    }
    send_transaction(&mut client, "", 0..300);
    assert!(!is_executed(&mut client, 300), "it alone is too large");
    let (mut clients, mut sent, mut written) = ([(); 6].map(|()| server.client()), 0, 0);
    loop {
        for (client, tag) in clients.iter_mut().zip(["", "{a}", "", "{b}", "", "{c}"]) {
            send_transaction(client, tag, sent..sent + KEYS);
            sent += KEYS;
        }
        let executed = clients
            .each_mut()
            .map(|it| usize::from(is_executed(it, KEYS)));
        match executed.iter().sum::<usize>() {
            0 => break,
            count => written += count * KEYS,
        }
        assert!(written < 1000, "no refusal");
    }
    assert!(written >= 5 * KEYS, "{written}");
    let all = format!("[{written}]");
    expect(
        &mut client,
        &[("FT.SEARCH words * LIMIT 0 0 TIMEOUT 60000", &all)],
    );
    // Full indexes also refuse small writes of several slots, and let keys be deleted.
    until("full indexes", || {
        sent += 1;
        say(&mut client, "FT.SEARCH words * LIMIT 0 0");
        write_words(&mut client, sent)
            .starts_with("OOM")
            .then_some(())
    });
    let script =
        "EVAL return~redis.call('HSET',KEYS[1],'text',redis.call('EXISTS',KEYS[2])) 2 w:{a} w:{b}";
    until("the refusal of a script", || {
        say(&mut client, script).starts_with("OOM").then_some(())
    });
    expect(
        &mut client,
        &[(
            "EVAL return~redis.call('DEL',KEYS[1],KEYS[2])*0 2 w:{a} w:{b}",
            "0",
        )],
    );
}

#[test]
fn a_bulk_load_in_transactions_is_refused_before_the_index_is_incomplete() {
    load_in_transactions(false);
}

#[test]
fn transactions_across_regions_get_the_same_backpressure() {
    load_in_transactions(true);
}
