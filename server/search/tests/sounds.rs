//! PHONETIC: words that sound alike.

use rand::seq::IndexedRandom;
use rand::{RngExt as _, SeedableRng};
use rand_chacha::ChaCha8Rng;
use search::Verb;

use crate::store::{Doc, Store, command, keys, table};

const SCHEMA: &str = "SCHEMA name TEXT PHONETIC dm:en note TEXT";

#[test]
fn only_phonetic_fields_find_other_spellings() {
    let mut store = Store::new(SCHEMA);
    store.put(
        "a",
        Doc::hash(&[("name", "Kathryn Meyer"), ("note", "Kathryn")]),
    );
    store.put("b", Doc::hash(&[("name", "Catherine 1984")]));
    store.put("c", Doc::hash(&[("name", "Mr"), ("note", "Kathryn")]));
    for (query, options, expected) in [
        ("catherine", "", "b a"),
        ("catherine maier", "SLOP 0", "a"),
        ("maier", "EXPANDER PHONETIC", "a"),
        ("@note:catherine", "", ""),
        ("catherine", "VERBATIM", "b"),
        ("\"catherine\"", "", "b"),
        ("(catherine|maier)=>{$phonetic: false}", "", "b"),
        ("2001", "", ""),
    ] {
        assert_eq!(
            keys(&store.search(query, options)).join(" "),
            expected,
            "{query}"
        );
    }
    assert_eq!(
        table(&store.search("catherine meyer", "HIGHLIGHT TAGS [ ]")),
        "name='[Kathryn] [Meyer]' note='Kathryn'"
    );
    let refused = store.run(Verb::Search, &command("@note:(x)=>{$phonetic: true}", ""));
    assert!(
        refused
            .unwrap_err()
            .to_string()
            .contains("does not support phonetics")
    );
}

#[test]
fn any_word_is_indexed_and_leaves_nothing() {
    let (mut random, mut store) = (ChaCha8Rng::seed_from_u64(1), Store::new(SCHEMA));
    let (letters, empty) = (
        Vec::from_iter("acchhdegijlmnoprsstuwxzçñßŉ語1".chars()),
        store.index.bytes(),
    );
    for _ in 0..10_000 {
        let word = String::from_iter(
            (0..random.random_range(1..7)).map(|_| letters.choose(&mut random).unwrap()),
        );
        store.put("key", Doc::hash(&[("name", &word)]));
    }
    store.put("key", Doc::hash(&[("name", "Philip")]));
    assert_eq!(
        [
            store.search("filip", "").total,
            store.search("mona", "").total
        ],
        [1, 0]
    );
    store.remove("key");
    assert_eq!(store.index.bytes(), empty);
}
