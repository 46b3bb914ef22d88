//! Files of an engine are deleted, truncated or added. The engine has all its data, or names the file and changes nothing.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use storage::engine::lsm::{LsmEngine, LsmOptions};
use storage::engine::{Durability, Engine, Reader, WriteBatch};
use tempfile::TempDir;

use crate::damage::{copy, files};

const BATCHES: usize = 3;
const PAIRS_PER_BATCH: usize = 200;

/// An engine that writes tables, and one that writes a journal.
fn both_kinds() -> [LsmOptions; 2] {
    let log = LsmOptions {
        zeros_ahead: false,
        ..LsmOptions::raft()
    };
    [LsmOptions::kv(), log]
}

fn write(engine: &LsmEngine, number: usize, durability: Durability) {
    let mut batch = WriteBatch::new();
    for pair in 0..PAIRS_PER_BATCH {
        batch.put(format!("{pair} of {number}"), format!("value {pair}"));
    }
    engine.write(batch, durability).unwrap();
}

fn count(engine: &LsmEngine) -> usize {
    let pairs: storage::Result<Vec<(Bytes, Bytes)>> = engine.scan(b"", b"").collect();
    pairs.unwrap().len()
}

fn filled(options: &LsmOptions) -> TempDir {
    let dir = TempDir::new().unwrap();
    let engine = LsmEngine::open(dir.path(), options.clone()).unwrap();
    (0..BATCHES).for_each(|number| write(&engine, number, Durability::Synced));
    drop(engine);
    // The second opening shortens the journal from 64 MB to its contents.
    drop(LsmEngine::open(dir.path(), options.clone()).unwrap());
    dir
}

fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let read = |path: PathBuf| (path.clone(), fs::read(path).unwrap());
    files(dir).into_iter().map(read).collect()
}

fn truncate(path: &Path, bytes: u64) {
    let file = fs::File::options().write(true).open(path).unwrap();
    file.set_len(bytes).unwrap();
}

/// Waits until the engine has failed in the background, and returns the reason.
fn failure(engine: &LsmEngine) -> String {
    let poll = |_| {
        std::thread::park_timeout(Duration::from_millis(10));
        engine.check().err()
    };
    (0..6000).find_map(poll).expect("it fails").to_string()
}

fn largest_table(dir: &Path) -> PathBuf {
    let tables = files(&dir.join("keyspaces/1/tables")).into_iter();
    tables
        .max_by_key(|it| it.metadata().unwrap().len())
        .unwrap()
}

#[test]
fn a_missing_or_truncated_file_is_named_and_nothing_else_is_touched() {
    let faults: [fn(&Path); 3] = [
        |path| fs::remove_file(path).unwrap(),
        |path| truncate(path, 0),
        |path| truncate(path, path.metadata().unwrap().len() / 2),
    ];
    for options in both_kinds() {
        let original = filled(&options);
        let mut refused = 0;
        for source in files(original.path()) {
            let name = source.strip_prefix(original.path()).unwrap();
            for fault in faults {
                let dir = TempDir::new().unwrap();
                copy(original.path(), dir.path());
                let path = dir.path().join(name);
                fault(&path);
                let before = contents(dir.path());
                let engine = LsmEngine::open(dir.path(), options.clone()).unwrap_or_else(|error| {
                    let text = error.to_string();
                    assert!(text.contains(path.to_str().unwrap()), "{name:?}: {text}");
                    assert!(contents(dir.path()) == before, "{name:?}: files changed");
                    refused += 1;
                    fs::copy(&source, &path).unwrap();
                    LsmEngine::open(dir.path(), options.clone()).unwrap()
                });
                assert_eq!(count(&engine), BATCHES * PAIRS_PER_BATCH, "{name:?}");
            }
        }
        // At least the version, the journal, two manifests, their pointers and one table matter.
        assert!(refused >= 6 * faults.len(), "{refused}");
    }
}

#[test]
fn a_missing_directory_is_named_and_nothing_else_is_touched() {
    for options in both_kinds() {
        let data = if options.ingests {
            "keyspaces/1/tables"
        } else {
            "keyspaces/1"
        };
        for name in ["keyspaces/0", "keyspaces/0/tables", data] {
            let dir = filled(&options);
            fs::remove_dir_all(dir.path().join(name)).unwrap();
            let before = contents(dir.path());
            let error = LsmEngine::open(dir.path(), options.clone()).err().unwrap();
            assert!(error.to_string().contains(name), "{name}: {error}");
            assert!(contents(dir.path()) == before, "{name}: files changed");
        }
    }
}

#[test]
fn files_of_other_programs_are_kept_and_do_not_prevent_a_start() {
    for options in both_kinds() {
        let dir = filled(&options);
        let places = [
            "",
            "keyspaces",
            "keyspaces/0/tables",
            "keyspaces/1",
            "keyspaces/1/tables",
        ];
        let names = [
            ".DS_Store",
            ".nfs0001",
            "._0.jnl",
            "0 (copy).JNL",
            "@eaDir/thumbnail",
        ];
        // The second round brings names that have been moved before.
        for round in 1..=2 {
            for (place, name) in places
                .iter()
                .flat_map(|place| names.map(|name| (place, name)))
            {
                let path = dir.path().join(place).join(name);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, format!("stray of round {round}")).unwrap();
            }
            let engine = LsmEngine::open(dir.path(), options.clone()).unwrap();
            assert_eq!(count(&engine), BATCHES * PAIRS_PER_BATCH);
            drop(engine);
            let text = format!("stray of round {round}").into_bytes();
            let kept = contents(dir.path()).into_values().filter(|it| *it == text);
            assert_eq!(kept.count(), places.len() * names.len());
        }
    }
}

#[test]
fn a_journal_that_lacks_a_synced_batch_opens_only_after_the_loss_is_accepted() {
    let [_, options] = both_kinds();
    let original = filled(&options);
    let journal_bytes = original.path().join("0.jnl").metadata().unwrap().len();
    let batch_bytes = journal_bytes / BATCHES as u64;
    let ends =
        (0..BATCHES as u64).flat_map(|whole| [0, 1, batch_bytes - 1].map(|more| (whole, more)));
    for ((whole, more), unsynced_tail) in ends.flat_map(|end| [(end, false), (end, true)]) {
        let dir = TempDir::new().unwrap();
        copy(original.path(), dir.path());
        truncate(&dir.path().join("0.jnl"), whole * batch_bytes + more);
        let error = LsmEngine::verify(dir.path(), unsynced_tail).unwrap_err();
        assert!(error.to_string().contains("--accept-data-loss"), "{error}");
        let mut calls = 0;
        for _ in 0..2 {
            LsmEngine::give_up_lost_writes(dir.path(), unsynced_tail, || {
                calls += 1;
                Ok(())
            })
            .unwrap();
        }
        assert_eq!(calls, 1);
        let engine = LsmEngine::open(dir.path(), options.clone()).unwrap();
        assert_eq!(count(&engine), whole as usize * PAIRS_PER_BATCH);
    }
}

#[test]
fn a_buffered_batch_may_be_lost_until_it_is_synced() {
    let [_, options] = both_kinds();
    for is_synced in [false, true] {
        let (dir, crashed) = (filled(&options), TempDir::new().unwrap());
        let synced_bytes = dir.path().join("0.jnl").metadata().unwrap().len();
        let engine = LsmEngine::open(dir.path(), options.clone()).unwrap();
        write(&engine, BATCHES, Durability::Buffered);
        if is_synced {
            engine.sync().unwrap();
        }
        copy(dir.path(), crashed.path());
        truncate(&crashed.path().join("0.jnl"), synced_bytes);
        assert_eq!(LsmEngine::verify(crashed.path(), true).is_err(), is_synced);
    }
}

/// The mark is not synced, and an older release does not write it at all.
#[test]
fn a_high_water_mark_that_lags_or_is_torn_is_no_damage() {
    let [_, options] = both_kinds();
    let dir = filled(&options);
    let mark = dir.path().join("synced");
    let old = fs::read(&mark).unwrap();
    let engine = LsmEngine::open(dir.path(), options.clone()).unwrap();
    write(&engine, BATCHES, Durability::Synced);
    drop(engine);
    let new = fs::read(&mark).unwrap();
    assert_ne!(old, new);
    let torn = [&new[..16], &old[16..]].concat();
    for bytes in [&old, &torn, &vec![0; 24], &vec![255; 24]] {
        fs::write(&mark, bytes).unwrap();
        assert!(LsmEngine::verify(dir.path(), false).unwrap());
    }
    // fjall has begun a newer journal, and has deleted the marked one.
    fs::write(&mark, new).unwrap();
    fs::remove_file(dir.path().join("0.jnl")).unwrap();
    fs::write(dir.path().join("1.jnl"), "").unwrap();
    LsmEngine::verify(dir.path(), false).unwrap();
}

#[test]
fn an_open_engine_fails_when_one_of_its_files_is_deleted() {
    let [tables, log] = both_kinds();
    type Choose = fn(&Path) -> PathBuf;
    let cases: [(&LsmOptions, Choose); 4] = [
        (&log, |dir| dir.join("0.jnl")),
        (&log, |dir| dir.join("version")),
        (&tables, |dir| dir.join("keyspaces/1/current")),
        (&tables, largest_table),
    ];
    std::thread::scope(|scope| {
        for (options, choose) in cases {
            scope.spawn(move || {
                let dir = filled(options);
                let engine = LsmEngine::open(dir.path(), options.clone()).unwrap();
                write(&engine, BATCHES, Durability::Synced);
                engine.check().unwrap();
                let path = choose(dir.path());
                fs::remove_file(&path).unwrap();
                let reason = failure(&engine);
                assert!(reason.contains(path.to_str().unwrap()), "{reason}");
                assert!(engine.write(WriteBatch::new(), Durability::Synced).is_err());
            });
        }
    });
}

#[test]
fn a_read_that_finds_a_damaged_table_fails_the_engine() {
    let dir = filled(&LsmOptions::kv());
    let table = largest_table(dir.path());
    let mut bytes = fs::read(&table).unwrap();
    bytes[100] ^= 4;
    fs::write(&table, bytes).unwrap();
    let engine = LsmEngine::open(dir.path(), LsmOptions::kv()).unwrap();
    assert!(engine.view().scan(b"", b"").any(|pair| pair.is_err()));
    assert!(matches!(
        engine.check(),
        Err(storage::Error::Corrupt { .. })
    ));
}

#[test]
fn a_compaction_that_finds_a_damaged_table_names_it_and_fails_the_engine() {
    let dir = filled(&LsmOptions::kv());
    let table = largest_table(dir.path());
    let mut bytes = fs::read(&table).unwrap();
    bytes[100] ^= 4;
    fs::write(&table, bytes).unwrap();
    let engine = LsmEngine::open(dir.path(), LsmOptions::kv()).unwrap();
    // These runs overlap the damaged one, so their compaction must read it. The engine may fail before the last write.
    for number in 0..16 {
        let records =
            ["0", "999"].map(|key| (Bytes::from(key), Some(Bytes::from(number.to_string()))));
        if engine.ingest(&mut records.into_iter()).is_err() {
            break;
        }
    }
    let reason = failure(&engine);
    assert!(
        reason.contains(&format!("{} has a wrong", table.display())),
        "{reason}"
    );
}
