//! Words: the operators of both dialects, the options that narrow a search, and scores.

use search::Verb;

use crate::store::{Doc, Store, arguments, blob, keys, numbers};

fn library() -> Store {
    let mut store =
        Store::new("SCORE_FIELD s SCHEMA t TEXT WEIGHT 2 b TEXT INDEXEMPTY n NUMERIC place GEO");
    store.put(
        "1",
        Doc::hash(&[
            ("t", "red car"),
            ("b", "dogs"),
            ("n", "1"),
            ("place", "0,0"),
        ]),
    );
    store.put(
        "2",
        Doc::hash(&[("t", "red big old car"), ("n", "2"), ("place", "0,1")]),
    );
    store.put(
        "3",
        Doc::hash(&[("t", "car, red, red"), ("b", ""), ("n", "3"), ("s", "0.5")]),
    );
    store.put(
        "4",
        Doc::hash(&[("t", "blue"), ("b", "red dog sci\\-fi"), ("n", "4")]),
    );
    store
}

fn check(cases: &[(&str, &str, &str)]) {
    let mut store = library();
    for (query, options, expected) in cases {
        let found = store.search(query, &format!("SORTBY n {options}"));
        assert_eq!(keys(&found).concat(), *expected, "{query} {options}");
    }
}

#[test]
fn operators_bind_as_their_dialect_says() {
    check(&[
        ("blue | big car", "", "24"),
        ("@n:[2 2] car | blue", "", "24"),
        ("@n:[2 2] car | blue", "DIALECT 1", "2"),
        ("-big car", "", "13"),
        ("-big car", "DIALECT 1", "134"),
        ("@t:red dog", "", "1"),
        ("@t:red dog", "DIALECT 1", ""),
        ("@t:blue|dog", "", "14"),
        ("@t:blue|dog", "DIALECT 1", "4"),
        ("@t:blue | @b:dog", "DIALECT 1", "14"),
        ("-@n:[1 1] @n:[1 2]", "", "2"),
        ("-@n:[1 1] @n:[1 2]", "DIALECT 1", "234"),
        ("-big -blue", "DIALECT 1", "13"),
        ("@t:red dog*", "DIALECT 1", "1"),
        ("@none:red | @none:{red} | blue", "DIALECT 1", "4"),
        ("@n!=2", "", "134"),
    ]);
}

#[test]
fn single_quotes_are_punctuation_in_dialect_1() {
    check(&[
        ("(@t:'red cars')", "DIALECT 1", "123"),
        ("(@t:'*lu*')", "DIALECT 1", "4"),
        ("(@t:'red car')", "", "1"),
    ]);
}

#[test]
fn numbers_and_parameters_are_words_by_the_rules_of_redis() {
    let mut store = Store::new("SCHEMA t TEXT g TAG n NUMERIC");
    store.put(
        "1",
        Doc::hash(&[("t", r"cold \-5 1\.5 a\-b"), ("g", "a-b,x y"), ("n", "1")]),
    );
    store.put(
        "2",
        Doc::hash(&[("t", "cold info"), ("g", r"a\b"), ("n", "2")]),
    );
    for (query, value, expected) in [
        ("cold -5", "_", "1"),
        ("1.5", "_", "1"),
        ("cold -info", "_", "1"),
        (r"cold\info", "_", "2"),
        ("@n:[2..inf]", "_", "2"),
        ("$p", r"a\-b", "1"),
        ("@g:{$p}", r"a\-b", "1"),
        ("@g:{$p}", r"a\b", "2"),
        ("@g:{x   $p}", "y", "1"),
        ("w'$p'", "i?f*", "2"),
        ("'a-'*", "_", "1"),
        ("@n:[$p 9]", "(1", "2"),
    ] {
        let found = store.search(query, &format!("SORTBY n PARAMS 2 p {value}"));
        assert_eq!(keys(&found).concat(), expected, "{query} {value}");
    }
}

#[test]
fn words_are_found_by_stem_pattern_and_escape() {
    check(&[
        ("DOG", "", "14"),
        ("dog", "VERBATIM", "4"),
        ("the blue", "", "4"),
        ("the", "", ""),
        ("", "", ""),
        ("~blue", "", "1234"),
        ("w'b?*e'", "", "4"),
        ("%%bxxe%%", "", "4"),
        ("%bxxe%", "", ""),
        ("sci\\-fi", "", "4"),
        ("sci", "", ""),
        ("@b:\"\"", "", "3"),
    ]);
}

#[test]
fn options_narrow_a_search() {
    check(&[
        ("red", "INFIELDS 1 b", "4"),
        ("red", "INKEYS 3 2 4 absent", "24"),
        ("-big", "INKEYS 2 2 4", "4"),
        ("red", "FILTER n (1 3", "23"),
        ("red", "GEOFILTER place 0 0 111 km", "1"),
        ("red", "GEOFILTER place 0 0 112 km", "12"),
    ]);
}

#[test]
fn slop_limits_the_words_between() {
    check(&[
        ("red car", "SLOP 1", "13"),
        ("red car", "SLOP 2", "123"),
        ("red car", "INORDER", "12"),
        ("red car", "SLOP 0 INORDER", "1"),
        ("red (old | blue)", "SLOP 0 INORDER", ""),
        ("red (old | blue)", "SLOP 1 INORDER", "2"),
        ("red red", "SLOP 0", "3"),
        ("@t:(red car)", "SLOP 0", "13"),
        ("(red car)=>{$slop: 0; $inorder: true}", "", "1"),
        ("@t:(red car)=>{$slop: 0}", "", "13"),
        ("(red car)=>{$slop: 2}", "SLOP 0", "123"),
    ]);
}

#[test]
fn slop_also_holds_beside_other_clauses() {
    check(&[
        ("red car", "SLOP 0 FILTER n 0 9", "13"),
        ("red car @n:[0 9]", "SLOP 0 DIALECT 1", "13"),
        ("@t:(red car) @n:[0 9]", "SLOP 0 INORDER", "1"),
        ("(red car) | blue", "SLOP 0", "134"),
    ]);
}

#[test]
fn scores_follow_their_formulas() {
    // Four documents have a length of 25, as each word of `t` counts twice. Three have `car` there.
    let bm25 = |length: f64| {
        (1.0 + 1.5 / 3.5_f64).ln() * 2.0 * 2.2 / (2.0 + 1.2 * (0.25 + 0.75 * length / 6.25))
    };
    let mut store = library();
    for (query, scorer, expected) in [
        (
            "car",
            "BM25STD",
            [("1", bm25(5.0)), ("2", bm25(8.0)), ("3", bm25(7.0) / 2.0)],
        ),
        ("car", "TFIDF", [("1", 1.0), ("2", 1.0), ("3", 0.25)]),
        (
            "car",
            "TFIDF.DOCNORM",
            [("1", 0.4), ("2", 0.25), ("3", 1.0 / 7.0)],
        ),
        (
            "red car",
            "TFIDF",
            [("1", 2.0), ("3", 0.75), ("2", 2.0 / 3.0)],
        ),
        (
            "car",
            "BM25STD.NORM",
            [
                ("1", 1.0),
                ("2", bm25(8.0) / bm25(5.0)),
                ("3", bm25(7.0) / 2.0 / bm25(5.0)),
            ],
        ),
        (
            "car | big=>{$weight: 2}",
            "DISMAX",
            [("2", 4.0), ("1", 2.0), ("3", 2.0)],
        ),
        ("car", "DOCSCORE", [("1", 1.0), ("2", 1.0), ("3", 0.5)]),
        ("car red", "DISMAX", [("3", 6.0), ("1", 4.0), ("2", 4.0)]),
        (
            "car ~(big=>{$weight: 3}) -blue",
            "DISMAX",
            [("2", 8.0), ("1", 2.0), ("3", 2.0)],
        ),
    ] {
        let found = store.search(query, &format!("WITHSCORES SCORER {scorer}"));
        assert_eq!(keys(&found), expected.map(|it| it.0), "{query} {scorer}");
        for (row, (_, score)) in found.rows.iter().zip(expected) {
            assert!(
                (row.score.unwrap() - score).abs() < 1e-7,
                "{query} {scorer}: {row:?} {score}"
            );
        }
    }
}

#[test]
fn tags_and_the_star_rank_short_documents_first() {
    let mut store = Store::new("SCORE_FIELD s SCHEMA t TEXT g TAG");
    for (key, words, factor) in [
        ("a", 129, "1"),
        ("b", 1, "1"),
        ("c", 1, "0.01"),
        ("d", 2, "1"),
        ("e", 1, "1"),
    ] {
        store.put(
            key,
            Doc::hash(&[("t", &"x ".repeat(words)), ("g", "y"), ("s", factor)]),
        );
    }
    for query in ["*", "@g:{y}", "@g:{y | z}"] {
        assert_eq!(keys(&store.search(query, "")).concat(), "bedac", "{query}");
    }
}

#[test]
fn a_hybrid_search_combines_both_rankings() {
    let mut store =
        Store::new("SCHEMA t TEXT v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2");
    for (key, text, place) in [("a", "red red", 3.0), ("b", "red", 1.0), ("c", "blue", 0.0)] {
        store.put(
            key,
            Doc([Doc::hash(&[("t", text)]).0, Doc::of_vector(&[place], 0).0].concat()),
        );
    }
    for (combine, order, scores) in [
        ("RRF 2 CONSTANT 1", ["b", "a", "c"], [2.0 / 3.0, 0.5, 0.5]),
        ("LINEAR 4 ALPHA 1 BETA 4", ["c", "b", "a"], [4.0, 3.0, 2.0]),
    ] {
        let mut command = arguments(&format!(
            "SEARCH red SCORER DISMAX VSIM @v $v KNN 2 K 2 COMBINE {combine} PARAMS 2 v"
        ));
        command.push(blob(&[0.0]));
        let found = store.run(Verb::Hybrid, &command).unwrap();
        assert_eq!(
            (keys(&found), numbers(&found, "__score")),
            (order.into(), scores.into())
        );
    }
}

#[test]
fn both_small_sigmas_find_the_capital_one() {
    let mut store = library();
    store.put("5", Doc::hash(&[("t", "ΟΔΟΣ")]));
    for word in ["οδος", "οδοσ"] {
        assert_eq!(keys(&store.search(word, "")), ["5"]);
    }
}

#[test]
fn fields_with_noindex_match_nothing_and_still_sort() {
    let mut store = Store::new("SCHEMA t TEXT NOINDEX n NUMERIC NOINDEX g TAG NOINDEX");
    store.put("a", Doc::hash(&[("t", "red"), ("n", "2"), ("g", "red")]));
    store.put("b", Doc::hash(&[("n", "1")]));
    for query in ["@t:red", "@n:[0 9]", "@g:{red}"] {
        assert_eq!(store.search(query, "").total, 0, "{query}");
    }
    assert_eq!(keys(&store.search("*", "SORTBY n")), ["b", "a"]);
}

#[test]
fn a_key_with_very_many_different_words_in_all_its_fields_is_indexed() {
    let mut store = Store::new("SCHEMA a TEXT b TEXT");
    let text = String::from_iter((0..70_000).map(|nth| format!("{nth} ")));
    store.put("k", Doc::hash(&[("a", &text)]));
    assert_eq!(store.search("*", "").total, 1);
    store.put("k", Doc::hash(&[("a", &text), ("b", &text)]));
    assert_eq!(store.search("@a:69999 @b:69999", "").total, 1);
}
