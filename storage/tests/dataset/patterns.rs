//! An excerpt reads keys by patterns as they were when it was made, whatever entries do meanwhile.

use std::sync::Arc;

use parking_lot::RwLock;
use storage::dataset::{Dataset, Excerpt, Expiry, KeyPattern, Lookups, PatternReader, Txn};
use storage::ids::{DbIndex, LogIndex, Term};

use super::support::Bench;

const DB: DbIndex = DbIndex(0);
const NOW_MS: u64 = 1_000_000;
const EXPIRE_AT_MS: u64 = NOW_MS + 10;

/// Each key, its string, and its field `0`.
const BEFORE: [(&str, Option<&str>, Option<&str>); 6] = [
    ("w:string", Some("old"), None),
    ("w:expiring", Some("old"), None),
    ("w:small", None, Some("old")),
    ("w:large", None, Some("old")),
    ("w:absent", None, None),
    ("w:", None, None),
];

fn pattern(field: Option<&str>) -> KeyPattern {
    KeyPattern {
        before: b"w:"[..].into(),
        after: Box::default(),
        field: field.map(|field| field.as_bytes().into()),
    }
}

fn set_fields(txn: &mut Txn<'_>, key: &[u8], fields: usize, value: &[u8]) -> storage::Result<()> {
    txn.edit_hash(key, |hash, edit| {
        for field in 0..fields {
            hash.set(field.to_string().as_bytes(), value, edit);
        }
    })
}

struct Followed {
    memory: Arc<RwLock<Dataset>>,
    excerpt: Excerpt,
}

impl Followed {
    fn new(is_cold: bool) -> Self {
        let mut bench = Bench::memory().raised();
        bench.set(b"w:string", b"old");
        bench.set(b"other", b"new");
        let filled = bench.entry(0, |txn| {
            txn.set_string(b"w:expiring", b"old", Expiry::AtMs(EXPIRE_AT_MS))?;
            txn.set_string(b"w:pieces", &vec![b'x'; 2 << 20], Expiry::Clear)?;
            set_fields(txn, b"w:small", 2, b"old")?;
            set_fields(txn, b"w:large", 3000, b"old")
        });
        filled.unwrap();
        if is_cold {
            bench.checkpoint();
            bench.reopen();
        }
        let memory = Arc::new(RwLock::new(bench.dataset));
        let lookups = Lookups {
            memory: Arc::clone(&memory),
            patterns: vec![pattern(None), pattern(Some("0"))],
            now_ms: NOW_MS,
        };
        let excerpt = memory.write().excerpt(DB, &[], Some(lookups));
        let excerpt = excerpt.unwrap().expect("it has no large collection");
        Self { memory, excerpt }
    }

    fn entry<R>(&self, run: impl FnOnce(&mut Txn<'_>) -> storage::Result<R>) {
        let mut memory = self.memory.write();
        let index = LogIndex(memory.apply_state().applied_index).next();
        run(&mut memory.begin(index, Term(1), EXPIRE_AT_MS + 1, 0)).unwrap();
    }

    fn read(&self, key: &str, field: Option<&str>) -> Option<String> {
        let (view, mut value) = (self.excerpt.dataset().view(DB, NOW_MS), Vec::new());
        let is_there =
            PatternReader::new(&view).append(&pattern(field), key.as_bytes(), &mut value);
        is_there.unwrap().then(|| String::from_utf8(value).unwrap())
    }
}

#[test]
fn changes_after_the_excerpt_are_not_seen() {
    type Change = fn(&mut Txn<'_>, &[u8]) -> storage::Result<()>;
    let changes: [Change; 9] = [
        |_, _| Ok(()),
        |txn, key| txn.set_string(key, b"new", Expiry::Clear),
        |txn, key| txn.remove(key).map(drop),
        |txn, key| txn.evict(key).map(drop),
        |txn, key| txn.remove_expired(key, EXPIRE_AT_MS).map(drop),
        |txn, key| txn.rename(key, b"w:").map(drop),
        |txn, key| txn.copy(b"other", key, DB).map(drop),
        |txn, key| txn.move_to(key, DbIndex(1)).map(drop),
        |txn, key| match key {
            b"w:string" => txn.set_expiry(key, Some(1)).map(drop),
            _ => set_fields(txn, key, 1, b"new"),
        },
    ];
    for is_cold in [false, true] {
        for (nth, change) in changes.into_iter().enumerate() {
            let followed = Followed::new(is_cold);
            for (key, ..) in BEFORE.iter().chain(&BEFORE) {
                followed.entry(|txn| change(txn, key.as_bytes()));
            }
            for (key, string, field) in BEFORE {
                let read = [None, Some("0")].map(|field| followed.read(key, field));
                let read = read.each_ref().map(Option::as_deref);
                assert_eq!(
                    read,
                    [string, field],
                    "{key}, change {nth}, cold: {is_cold}"
                );
            }
            assert!(!followed.excerpt.is_void());
        }
    }
}

#[test]
fn an_excerpt_is_void_where_no_old_value_is_kept() {
    let changes: [fn(&Followed); 5] = [
        |it| {
            it.entry(|txn| {
                txn.flush_all();
                Ok(())
            });
        },
        |it| it.entry(|txn| txn.swap_db(DB, DbIndex(1))),
        |it| *it.memory.write() = Bench::memory().dataset,
        |it| it.entry(|txn| txn.remove(b"w:pieces")),
        |it| {
            let long_key = |nth: usize| format!("w:{nth}{}", "k".repeat(60_000));
            for key in (0..100).map(long_key) {
                it.entry(|txn| txn.remove(key.as_bytes()));
            }
        },
    ];
    for (nth, change) in changes.into_iter().enumerate() {
        let followed = Followed::new(true);
        assert_eq!(
            followed.read("w:pieces", None).map(|it| it.len()),
            Some(2 << 20)
        );
        assert!(!followed.excerpt.is_void());
        change(&followed);
        assert_eq!(followed.read("w:pieces", None), None, "change {nth}");
        assert!(followed.excerpt.is_void(), "change {nth}");
    }
}
