//! What becomes of a document that is put: its values, its flaws and its expiry.

use search::Verb;

use crate::store::{Doc, Item, Store, arguments, blob, command, keys, table};

const VECTOR: &str = "VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";

#[test]
fn a_malformed_field_keeps_its_key_out_until_it_is_fixed() {
    let bytes = |text: &str| Item::Bytes(text.into());
    for (kind, wrong) in [
        ("NUMERIC", bytes("nan")),
        ("NUMERIC", bytes("")),
        ("NUMERIC", Item::String("1".into())),
        ("NUMERIC", Item::Array(vec![Item::Array(Vec::new())])),
        ("TEXT", Item::Bool(true)),
        ("TAG", Item::Number(1.0)),
        ("GEO", bytes("181,0")),
        ("GEO", bytes("0,86")),
        ("GEO", bytes("1,2,3")),
        (VECTOR, Item::Bytes(blob(&[1.0]))),
        (VECTOR, Item::Bytes(blob(&[1.0, f64::NAN]))),
        (
            VECTOR,
            Item::Array(vec![Item::Number(1.0), Item::Number(1e300)]),
        ),
        (VECTOR, Item::Array(vec![Item::Number(1.0), Item::Null])),
    ] {
        let mut store = Store::new(&format!("SCHEMA a TAG f {kind} z TEXT"));
        let good = Doc::hash(&[("a", "x"), ("z", "y")]);
        store.put("k", good.clone());
        store.put("k", Doc([good.0.clone(), vec![("f", wrong)]].concat()));
        let summary = store.index.summary();
        assert_eq!(
            (summary.documents, summary.failures, &summary.failed_key[..]),
            (0, 1, &b"k"[..]),
            "{kind}"
        );
        let malformed = Vec::from_iter(summary.fields.iter().filter(|it| it.failures == 1));
        assert!(
            matches!(malformed[..], [it] if it.failure == summary.failure && !it.failure.is_empty()),
            "{summary:?}"
        );
        assert_eq!(store.search("* | @a:{x} | y", "").total, 0);
        store.put("k", good);
        assert_eq!(
            (
                store.search("@a:{x} y", "").total,
                store.index.summary().failures
            ),
            (1, 0)
        );
    }
}

#[test]
fn an_unchanged_vector_stays_linked() {
    let mut store = Store::new(&format!("SCHEMA n NUMERIC v {VECTOR}"));
    store.put("k", Doc::of_vector(&[1.0, 2.0], 1));
    store.settle();
    store.put("k", Doc::of_vector(&[1.0, 2.0], 2));
    assert!(!store.index.needs_upkeep());
    store.put("k", Doc::of_vector(&[1.0, 3.0], 2));
    assert_eq!(store.index.summary().unlinked_vectors, 1);
}

#[test]
fn keys_are_due_after_their_latest_time() {
    let (mut index, doc) = (Store::new("SCHEMA t TEXT").index, Doc::default());
    for (key, at_ms) in [
        ("late", 1),
        ("late", 30),
        ("early", 10),
        ("kept", 5),
        ("gone", 5),
    ] {
        index.put(key.as_bytes(), &doc, Some(at_ms));
    }
    let malformed = Doc(vec![("t", Item::Bool(true))]);
    assert_eq!(index.put(b"bad", &malformed, Some(20)), None);
    index.put(b"kept", &doc, None);
    index.remove(b"gone");
    assert_eq!(index.due(10).count(), 0);
    assert_eq!(
        Vec::from_iter(index.due(31)),
        [&b"early"[..], b"bad", b"late"]
    );
    assert!(index.has(b"bad") && !index.has(b"gone"));
}

#[test]
fn tags_follow_the_options_of_their_field() {
    for (options, item, expected) in [
        (
            "SCHEMA t TAG",
            Item::Bytes(b" B ,a,,b;c".into()),
            &["a", "b", "b;c"][..],
        ),
        (
            "SCHEMA t TAG SEPARATOR ; CASESENSITIVE",
            Item::Bytes(b"A,b;c".into()),
            &["A,b", "c"],
        ),
        (
            "SCHEMA t TAG INDEXEMPTY",
            Item::Bytes(b"a,".into()),
            &["", "a"],
        ),
        (
            "ON JSON SCHEMA t TAG",
            Item::Array(vec![Item::String("a,b".into()), Item::Bool(true)]),
            &["a,b", "true"],
        ),
    ] {
        let mut store = Store::new(options);
        store.put("k", Doc(vec![("t", item)]));
        assert_eq!(
            keys(&store.run(Verb::TagValues, &arguments("t")).unwrap()),
            expected
        );
    }
}

#[test]
fn rows_have_the_fields_that_are_asked_for() {
    let mut store = Store::new("SCHEMA price AS n NUMERIC");
    store.put("k", Doc::hash(&[("price", "1.50"), ("other", "x")]));
    for (options, expected) in [
        ("", "price='1.50' other='x'"),
        ("RETURN 3 n other absent", "n='1.50' other='x'"),
        ("RETURN 4 other AS o other", "o='x' other='x'"),
        ("RETURN 0", ""),
        ("NOCONTENT", ""),
    ] {
        assert_eq!(table(&store.search("*", options)), expected, "{options}");
    }
}

#[test]
fn in_dialect_3_a_sortable_group_shows_an_array_only_for_several_values() {
    let mut store = Store::new("ON JSON SCHEMA $.n AS n NUMERIC SORTABLE");
    store.put("one", Doc(vec![("$.n", Item::Number(1.0))]));
    store.put(
        "many",
        Doc(vec![("$.n", Item::Array(vec![Item::Number(2.0)]))]),
    );
    let found = store.run(Verb::Aggregate, &command("*", "GROUPBY 1 @n DIALECT 3"));
    assert_eq!(table(&found.unwrap()), "n=1; n='Array([Number(2.0)])'");
}
