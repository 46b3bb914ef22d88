//! `backup-key-file`.

use std::fs;

use tests::process::{Cluster, Server, until};

use super::s3::{Site, VALUE, wait_for};

const OLD_KEY: &str = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";
const NEW_KEY: &str = "F0F1F2F3F4F5F6F7F8F9FAFBFCFDFEFF101112131415161718191A1B1C1D1E1F";

/// Replaces the key file, and gives it to later servers and tasks. Returns its path.
fn set_keys(site: &mut Site, lines: &[&str]) -> String {
    let (file, unfinished) = (site.file("keys"), site.file("keys.new"));
    fs::write(&unfinished, lines.join("\n")).expect("written");
    fs::rename(unfinished, &file).expect("renamed");
    let path = file.display().to_string();
    if !site.options.contains(&path) {
        site.options
            .extend(["--backup-key-file".into(), path.clone()]);
    }
    path
}

fn back_up(server: &Server) {
    let reply = server.client().call(&["RAFT.BACKUP"]).expect("a reply");
    assert!(!reply.is_error(), "{reply:?}");
}

fn wait_for_finding(server: &Server, text: &str) {
    until(text, || {
        let found = server.client().text(&["LATENCY", "DOCTOR"]);
        found.contains(text).then_some(())
    });
}

fn shows_the_value(site: &Site) -> bool {
    let mut objects = site.bucket.objects().into_values();
    objects.any(|object| String::from_utf8_lossy(&object).contains(VALUE))
}

#[test]
fn only_the_key_opens_the_backups_and_another_one_changes_nothing() {
    let mut site = Site::new();
    set_keys(&mut site, &["# of the shop", "", OLD_KEY]);
    site.fill();
    assert!(!shows_the_value(&site));
    site.assert_restores();
    let file = site.file("dump.rdb").display().to_string();
    for task in [&["list"][..], &["check"], &["export", &file]] {
        site.task(task).expect("it has the key");
    }
    let objects = site.bucket.objects();
    set_keys(&mut site, &[NEW_KEY, "unencrypted"]);
    let said = site.assert_task_fails(&["check"], "a key that backup-key-file lacks");
    assert!(!said.contains("damaged"), "{said}");
    site.options.truncate(2);
    let said = site.assert_task_fails(&["list"], "is encrypted. Set backup-key-file");
    assert!(!said.contains("damaged"), "{said}");
    assert!(site.bucket.objects() == objects);
}

#[test]
fn a_node_without_the_right_key_neither_writes_nor_deletes() {
    let mut site = Site::new();
    let keys = set_keys(&mut site, &[OLD_KEY]);
    let mut server = site.start(&["--backup-keep-days", "0"]);
    wait_for(&server, "backup_status", "ok");
    // The key is overwritten while the server runs.
    set_keys(&mut site, &[NEW_KEY]);
    wait_for(
        &server,
        "backup_problem",
        "a key that backup-key-file lacks",
    );
    let objects = site.bucket.objects();
    server.client().text(&["SET", "k", VALUE]);
    assert!(server.client().text(&["RAFT.BACKUP"]).contains("lacks"));
    server.stop();
    server.set_option("--backup-key-file", "");
    server.restart();
    wait_for(&server, "backup_problem", "Set backup-key-file");
    assert!(server.client().text(&["RAFT.BACKUP"]).contains("encrypted"));
    server.stop();
    assert!(site.bucket.objects() == objects);

    set_keys(&mut site, &[OLD_KEY]);
    server.set_option("--backup-key-file", &keys);
    server.restart();
    wait_for(&server, "backup_status", "ok");
    server.stop();
    site.assert_restores();
}

#[test]
fn encryption_is_turned_on_and_the_key_is_changed_while_backups_continue() {
    let mut site = Site::new();
    set_keys(&mut site, &["unencrypted", OLD_KEY]);
    let mut server = site.start(&[]);
    wait_for(&server, "backup_status", "ok");
    wait_for_finding(&server, "This node writes backups unencrypted");
    set_keys(&mut site, &[OLD_KEY, "unencrypted"]);
    server.client().text(&["SET", "k", VALUE]);
    back_up(&server);
    set_keys(&mut site, &[NEW_KEY, OLD_KEY, "unencrypted"]);
    back_up(&server);
    assert_eq!(server.client().info("persistence", "backup_failures"), "0");
    server.stop();
    assert!(!shows_the_value(&site));
    site.assert_restores();
    set_keys(&mut site, &[NEW_KEY, OLD_KEY]);
    site.assert_task_fails(&["check"], "is not encrypted");
    set_keys(&mut site, &[NEW_KEY, "unencrypted"]);
    site.assert_task_fails(&["check"], "a key that backup-key-file lacks");
}

#[test]
fn the_claim_does_not_keep_an_old_key_in_use() {
    let mut site = Site::new();
    set_keys(&mut site, &[OLD_KEY]);
    let server = site.start(&[]);
    wait_for(&server, "backup_status", "ok");
    let claim = |site: &Site| {
        let mut objects = site.bucket.objects().into_iter();
        objects
            .find(|(key, _)| key.ends_with("/claim"))
            .expect("a claim")
    };
    let (name, old) = claim(&site);
    set_keys(&mut site, &[NEW_KEY, OLD_KEY]);
    server.client().text(&["SET", "k", VALUE]);
    back_up(&server);
    assert_ne!(claim(&site).1, old);
    until("the head has the new key", || {
        // The key's id follows the header of 16 bytes.
        let head = site
            .bucket
            .objects()
            .remove(&name.replace("/claim", "/head"))?;
        (head[16..24] != old[16..24]).then_some(())
    });

    // An earlier version leaves the claim under its key, even when that is retired.
    site.bucket.put(&name, &old);
    set_keys(&mut site, &[NEW_KEY]);
    until("the claim is replaced", || {
        (claim(&site).1 != old).then_some(())
    });
}

#[test]
fn a_member_with_the_key_reports_a_leader_without_it() {
    let mut site = Site::new();
    let url = site.file("backups").display().to_string();
    let mut cluster = Cluster::start(&["--backup-url", &url, "--backup-log-interval", "1"]);
    let leader = cluster.leader(None);
    wait_for(&cluster.nodes[leader], "backup_status", "ok");
    let member = &mut cluster.nodes[(leader + 1) % 3];
    member.kill();
    let keys = set_keys(&mut site, &[OLD_KEY]);
    // It must not come to lead.
    member.add_options(&["--backup-key-file", &keys, "--election-timeout-ms", "30000"]);
    member.restart();
    wait_for(member, "backup_problem", "is not encrypted");
    set_keys(&mut site, &[OLD_KEY, "unencrypted"]);
    wait_for_finding(member, "Another node writes backups unencrypted");
}

#[test]
fn an_object_is_bound_to_its_name_and_to_each_of_its_bytes() {
    let mut site = Site::new();
    set_keys(&mut site, &[OLD_KEY]);
    site.fill();
    let objects = site.bucket.objects();
    let find = |part| objects.iter().find(|(key, _)| key.contains(part));
    let ((key, part), (_, head)) = find("/parts/").zip(find("/head")).expect("both");
    site.bucket.put(key, head);
    site.assert_task_fails(&["check"], "is valid only under that name");
    let mut changed = part.clone();
    *changed.last_mut().expect("a byte") ^= 1;
    let hash = xxhash_rust::xxh3::xxh3_64(&changed[16..]);
    changed[8..16].copy_from_slice(&hash.to_le_bytes());
    site.bucket.put(key, &changed);
    site.assert_task_fails(&["check"], "its content is not what was written");

    for (key, object) in &objects {
        site.bucket.put(&format!("moved/{key}"), object);
    }
    let (series, _) = key.split_once("/parts/").expect("a series");
    for folder in ["shop", series] {
        site.url = format!("s3://bucket/moved/{folder}").leak();
        site.task(&["check"]).expect("the names are kept");
    }
}

#[test]
fn a_server_does_not_start_without_a_valid_key() {
    let mut site = Site::new();
    let url = site.file("backups").display().to_string();
    let cases = [
        (&OLD_KEY[1..], "line 1 of backup-key-file"),
        ("unencrypted", "has no key"),
        ("", "has no key"),
    ];
    for (line, reason) in cases {
        let keys = set_keys(&mut site, &[line]);
        let options = ["--backup-url", &url, "--backup-key-file", &keys];
        let said = Server::refused(&site.file("data"), &options);
        assert!(said.contains(reason), "{said}");
        assert!(!said.contains(&OLD_KEY[1..]), "{said}");
    }
}
