//! The options of a schema, its growth by FT.ALTER, and what a document may add to an index.

use std::sync::Arc;

use search::{Grammar, Request, Schema, Settings, Verb};

use crate::random::{Random, definition};
use crate::store::{Doc, Store, arguments, blob, command, keys, slices, table, with_parameter};

fn schema(definition: &str) -> Schema {
    Schema::parse(&slices(&arguments(definition))).unwrap()
}

#[test]
fn a_filter_follows_the_changes_of_a_document() {
    let mut store =
        Store::new("FILTER `@n > 9 && @state == 'open' && @__key != 'x'` SCHEMA n NUMERIC");
    for (key, number, state, expected) in [
        ("a", "10", "open", "a"),
        ("b", "9", "open", "a"),
        ("x", "10", "open", "a"),
        ("b", "100", "open", "ab"),
        ("a", "10", "done", "b"),
    ] {
        store.put(key, Doc::hash(&[("n", number), ("state", state)]));
        assert_eq!(keys(&store.search("*", "")).concat(), expected);
    }
    // Its state may expire, so it has to come due.
    store
        .index
        .put(b"c", &Doc::hash(&[("state", "done")]), Some(5));
    assert_eq!(Vec::from_iter(store.index.due(6)), [b"c"]);
    let summary = store.index.summary();
    assert_eq!((summary.documents, summary.failures), (1, 0));
}

#[test]
fn a_key_for_which_the_filter_takes_too_long_exceeds_a_limit() {
    let mut store = Store::new(&format!(
        "FILTER {}1 SCHEMA n NUMERIC",
        "!contains(lower(@t),'x')&&".repeat(100)
    ));
    store.put("short", Doc::hash(&[("t", "a")]));
    let long = Doc::hash(&[("t", &"a".repeat(1 << 20))]);
    assert!(store.index.put(b"long", &long, None).is_some());
    let summary = store.index.summary();
    assert_eq!((summary.documents, summary.failures), (1, 1));
    assert!(
        summary.failure.ends_with("(in FILTER)"),
        "{}",
        summary.failure
    );
}

#[test]
fn facets_read_only_the_keys_whose_value_is_not_their_tag() {
    let mut store =
        Store::new("SCHEMA g TAG g AS folded TAG SORTABLE g AS exact TAG CASESENSITIVE");
    for value in ["oak", "Oak", " oak", "oak,ash"] {
        store.put(value, Doc::hash(&[("g", value)]));
    }
    store.put("none", Doc::hash(&[]));
    let all = "v=' oak'; v='Oak'; v='oak'; v='oak,ash'; v=null";
    for (field, groups, reads) in [
        ("g", all, 3),
        ("exact", all, 2),
        ("folded", &all.replace("v='Oak'; ", ""), 2),
    ] {
        store.keys.reads = 0;
        let found = store
            .run(
                Verb::Aggregate,
                &command("*", &format!("GROUPBY 1 @{field}")),
            )
            .unwrap();
        assert_eq!(
            (&*table(&found).replace(field, "v"), store.keys.reads),
            (groups, reads)
        );
    }
}

#[test]
fn each_document_is_stemmed_in_its_own_language() {
    let mut store = Store::new("LANGUAGE_FIELD l SCHEMA t TEXT");
    let empty = store.index.bytes();
    store.put("de", Doc::hash(&[("t", "katzen"), ("l", "german")]));
    for (language, expected) in [
        ("unknown", &["de"][..]),
        ("GERMAN", &["de", "x"]),
        ("english", &["de"]),
    ] {
        store.put("x", Doc::hash(&[("t", "katzen"), ("l", language)]));
        assert_eq!(keys(&store.search("katze", "LANGUAGE german")), expected);
    }
    ["de", "x"].into_iter().for_each(|it| store.remove(it));
    assert_eq!(store.index.bytes(), empty);
}

#[test]
fn malay_is_stemmed_like_indonesian() {
    for (language, expected) in [("malay", &["a", "b"][..]), ("english", &["a"])] {
        let mut store = Store::new(&format!("LANGUAGE {language} SCHEMA t TEXT"));
        store.put("a", Doc::hash(&[("t", "makanan")]));
        store.put("b", Doc::hash(&[("t", "dimakan")]));
        assert_eq!(keys(&store.search("makanan", "")), expected);
    }
}

#[test]
fn payloads_are_returned_and_compared() {
    let mut store = Store::new("PAYLOAD_FIELD p SCHEMA t TEXT");
    [("1", "b"), ("2", "a"), ("3", "aa")]
        .into_iter()
        .for_each(|(key, it)| store.put(key, Doc::hash(&[("p", it)])));
    let rows = store
        .search("*", "WITHPAYLOADS SCORER HAMMING PAYLOAD a")
        .rows;
    let found = Vec::from_iter(
        rows.into_iter()
            .map(|it| (it.payload.unwrap(), it.score.unwrap())),
    );
    assert_eq!(
        found,
        [
            ("a".into(), 1.0),
            ("b".into(), 1.0 / 3.0),
            ("aa".into(), 0.0)
        ]
    );
}

/// A script may store the error, so members of both levels must agree on its text.
#[test]
fn below_level_16_definitions_are_refused_as_at_level_15() {
    for (definition, error, is_new) in [
        (
            "FILTER 1 SCHEMA t TEXT",
            "ERR FILTER is not supported by TinyKV's search",
            true,
        ),
        (
            "LANGUAGE tagalog SCHEMA t TEXT",
            "ERR The language `tagalog` is not supported by TinyKV's search",
            false,
        ),
        (
            "NOSCOREIDX SCHEMA t TEXT",
            "SEARCH_ARG_UNRECOGNIZED Unknown argument `NOSCOREIDX`",
            true,
        ),
        (
            "SCHEMA v VECTOR SVS-VAMANA 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2",
            "ERR SVS-VAMANA is not supported by TinyKV's search",
            true,
        ),
        (
            "SCHEMA t",
            "SEARCH_PARSE_ARGS Invalid field type for field `t`",
            false,
        ),
        (
            "SCHEMA t TAG t TAG",
            "SEARCH_PARSE_ARGS Duplicate field in schema - t",
            false,
        ),
        (
            "SCHEMA v VECTOR FLAT 2 DIM 0",
            "SEARCH_PARSE_ARGS Bad arguments for DIM: expected an integer from 1 to 32768, but got `0`",
            false,
        ),
    ] {
        let check = |grammar| Schema::check(&slices(&arguments(definition)), grammar);
        assert_eq!(check(Grammar::Level15).unwrap_err().to_string(), error);
        assert_eq!(check(Grammar::Level16).is_ok(), is_new, "{definition}");
    }
}

#[test]
fn new_fields_join_an_index_in_place() {
    let (mut store, doc) = (Store::new("SCHEMA t TEXT"), || {
        Doc::hash(&[("t", "red"), ("u", "blue"), ("n", "1")])
    });
    let wider = Arc::new(schema("SCHEMA t TEXT u TEXT n NUMERIC"));
    assert!(
        !wider.extends(&schema("SCHEMA t TEXT NOSTEM"))
            && !wider.extends(&schema("SCORE 0 SCHEMA t TEXT"))
    );
    store.put("k", doc());
    store.index.extend(Arc::clone(&wider));
    assert_eq!(store.search("@t:red", "").total, 1);
    store.put("k", doc());
    assert_eq!(store.search("red blue @n==1", "").total, 1);
    for (line, needs_new) in [
        ("@t:red", false),
        ("red INFIELDS 1 t", false),
        ("red", true),
        ("-@n==1", true),
        ("* SORTBY n", true),
    ] {
        let command = arguments(line);
        let arguments = slices(&command);
        let request = Request::parse(Verb::Search, &arguments, &Settings::DEFAULT).unwrap();
        assert_eq!(request.needs_fields_from(&wider, 1), needs_new, "{line}");
    }
}

#[test]
fn growth_bounds_what_a_document_adds() {
    let definition = "SCHEMA t TEXT t AS u TEXT t AS g TAG SEPARATOR ` ` t AS whole TAG";
    for count in [1, 100, 10_000] {
        let doc = Doc::hash(&[(
            "t",
            &String::from_iter((0..count).map(|it| format!("a{it}ing "))),
        )]);
        let (mut store, bound) = (
            Store::new(definition),
            schema(definition).growth(&doc, usize::MAX).unwrap(),
        );
        let before = store.index.bytes();
        store.put("k", doc);
        let added = store.index.bytes() - before;
        assert!(
            added <= bound && (count < 10_000 || bound < 3 * added),
            "{added} {bound}"
        );
    }
}

#[test]
fn a_value_counts_once_for_each_field_that_names_it() {
    let fields = String::from_iter((0..1000).map(|it| format!("t AS f{it} TAG ")));
    let schema = schema(&format!("SCHEMA {fields}"));
    // White space has no tags, but takes work.
    for byte in ["x", " "] {
        let doc = Doc::hash(&[("t", &byte.repeat(1 << 18))]);
        let bytes = schema.growth(&doc, 2 << 20).unwrap();
        assert!((2 << 20..3 << 20).contains(&bytes), "{bytes}");
    }
}

#[test]
fn an_index_that_lags_and_its_newer_keys_answer_as_one_that_is_current() {
    let (random, [mut lagging, mut newer, mut current]) = (
        &mut Random::new(1),
        [(); 3].map(|()| Store::new(&definition(false))),
    );
    let names = Vec::from_iter((0..60).map(|it| format!("{it:02}")));
    for (range, store) in [(0..50, &mut lagging), (40..60, &mut newer)] {
        for key in &names[range] {
            let record = random.record(false);
            store.put(key, record.doc(false));
            current.put(key, record.doc(false));
        }
    }
    names[30..40].iter().for_each(|it| current.remove(it));
    let stale = Vec::from_iter(names[30..].iter().map(String::as_bytes));
    for _ in 0..300 {
        let vector = random.vector();
        let query = random.query(2, &vector).text + random.pick(&["", "", "=>[KNN 5 @v $v]"]);
        let options = format!(
            "WITHSCORES LIMIT 2 9 SCORER {}",
            random.pick(&Settings::SCORERS)
        );
        let command = with_parameter(command(&query, &options), "v", &blob(&vector));
        let arguments = slices(&command);
        let request = Request::parse(Verb::Search, &arguments, &Settings::DEFAULT).unwrap();
        let part = lagging
            .index
            .run_with(&newer.index, &stale, &request, &mut current.keys)
            .unwrap();
        assert_eq!(
            request.finish(vec![part], &mut current.keys),
            current.run(Verb::Search, &command),
            "{query} {options}"
        );
    }
}
