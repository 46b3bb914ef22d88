//! What a search page needs: highlights, summaries, spelling, synonyms, explanations and profiles.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use search::{
    Document, Found, Profile, Request, Result, Settings, Source, SynonymGroup, Value, Verb, Words,
};

use crate::store::{Doc, Keys, Store, arguments, command, keys, slices, table};

/// Keys, with one group of synonyms and one dictionary.
struct WithWords<'k>(&'k mut Keys);

fn words(all: &'static str) -> Words {
    Arc::new(all.split(' ').map(Bytes::from).collect())
}

impl Source for WithWords<'_> {
    fn read(
        &mut self,
        key: &[u8],
        is_use: bool,
        visit: &mut dyn FnMut(&dyn Document) -> Result,
    ) -> Result {
        self.0.read(key, is_use, visit)
    }

    fn synonyms(&self, word: &[u8]) -> Vec<SynonymGroup> {
        Vec::from_iter(
            Some(("seats".into(), words("sofa couch"))).filter(|(_, it)| it.contains(word)),
        )
    }

    fn dictionary(&self, name: &[u8]) -> Option<Words> {
        (name == b"brands").then(|| words("Sofy lampo"))
    }

    fn spend(&mut self, ns: u64) -> Result {
        self.0.spend(ns)
    }

    fn max_bytes(&self) -> usize {
        self.0.max_bytes()
    }
}

/// Runs a command on the indexes of several Regions.
fn run(stores: &mut [Store], verb: Verb, query: &str, options: &str) -> Result<Found> {
    let command = command(query, options);
    let arguments = slices(&command);
    let request = Request::parse(verb, &arguments, &Settings::DEFAULT)?;
    let parts = stores
        .iter_mut()
        .map(|it| it.index.run(&request, &mut WithWords(&mut it.keys)));
    request.finish(parts.collect::<Result<_>>()?, &mut stores[0].keys)
}

/// A shop whose four products are spread over `N` indexes.
fn shop<const N: usize>() -> [Store; N] {
    let mut stores = [(); N].map(|()| Store::new("SCHEMA t AS title TEXT b TEXT g TAG n NUMERIC"));
    let products = [
        ("Soft SOFA, two lamps", "green"),
        ("A couch", "soft"),
        ("Crème lamp", "soda"),
        ("Desk", "soft"),
    ];
    for (nth, (title, body)) in products.into_iter().enumerate() {
        let number = nth.to_string();
        stores[nth % N].put(
            &number,
            Doc::hash(&[("t", title), ("b", body), ("g", "soft"), ("n", &number)]),
        );
    }
    stores
}

#[test]
fn highlights_mark_what_the_query_has_found() {
    for (query, expected) in [
        ("lamp sofa", "Soft [SOFA], two [lamps]"),
        ("sof* -desk", "[Soft] [SOFA], two lamps"),
        ("couch", "Soft [SOFA], two lamps"),
        ("CRÈME", "[Crème] lamp"),
        // Only one of the alternatives matches.
        ("(two desk) | sofa", "Soft [SOFA], two lamps"),
        ("@g:{soft}", "Soft SOFA, two lamps"),
    ] {
        let found = run(
            &mut shop::<1>(),
            Verb::Search,
            query,
            "SORTBY n LIMIT 0 1 RETURN 1 title HIGHLIGHT TAGS [ ]",
        );
        assert_eq!(
            table(&found.unwrap()),
            format!("title='{expected}'"),
            "{query}"
        );
    }
}

#[test]
fn only_the_named_fields_are_highlighted() {
    let [mut store] = shop();
    let found = store.search("green two", "HIGHLIGHT FIELDS 1 title");
    assert_eq!(
        table(&found),
        "t='Soft SOFA, <b>two</b> lamps' b='green' g='soft' n='0'"
    );
    let error = store
        .run(Verb::Search, &command("two", "HIGHLIGHT FIELDS 1 titel"))
        .unwrap_err();
    assert!(
        error.to_string().contains("No such property `titel`"),
        "{error}"
    );
}

#[test]
fn a_summary_has_the_best_fragments_in_their_order() {
    let filler = "word ".repeat(12);
    let mut store = Store::new("SCHEMA t TEXT u TEXT n NUMERIC");
    let text = format!("{filler}one red {filler}two red \n\t fox {filler}");
    store.put(
        "k",
        Doc::hash(&[("t", &text), ("u", &"é".repeat(40)), ("n", "1234567890123")]),
    );
    for (options, expected) in [
        (
            "RETURN 1 t SUMMARIZE FRAGS 1 LEN 2",
            "t='two red fox word... '",
        ),
        (
            "RETURN 1 t SUMMARIZE LEN 0 SEPARATOR / HIGHLIGHT TAGS [ ]",
            "t='[red]/[red] [fox]/'",
        ),
        ("RETURN 2 u n SUMMARIZE LEN 0", "u='ééé' n='1234567890123'"),
    ] {
        assert_eq!(
            table(&store.search("red fox", options)),
            expected,
            "{options}"
        );
    }
}

#[test]
fn long_tags_of_highlights_count_before_they_are_made() {
    let mut store = Store::new("SCHEMA t TEXT");
    store.put("k", Doc::hash(&[("t", &"x ".repeat(10_000))]));
    store.keys.max_bytes = 8 << 20;
    assert_eq!(store.search("x", "HIGHLIGHT").total, 1);
    let options = format!("HIGHLIGHT TAGS {} ]", "[".repeat(1 << 20));
    let error = store
        .run(Verb::Search, &command("x", &options))
        .unwrap_err();
    assert!(error.to_string().contains("command-max-memory"), "{error}");
}

#[test]
fn synonyms_and_stems_can_be_turned_off() {
    for (query, options, expected) in [
        ("couch", "", "01"),
        ("couch", "VERBATIM", "1"),
        ("\"couch\"", "", "1"),
        ("couch", "EXPANDER SBSTEM", "1"),
        ("lamp", "EXPANDER SYNONYM", "2"),
    ] {
        let found = run(
            &mut shop::<1>(),
            Verb::Search,
            query,
            &format!("SORTBY n {options}"),
        );
        assert_eq!(
            keys(&found.unwrap()).concat(),
            expected,
            "{query} {options}"
        );
    }
}

#[test]
fn spelling_does_not_depend_on_where_the_keys_are() {
    for (query, options, words, suggestions) in [
        ("sofx desk the", "", "sofx", "soft=0.75 sofa=0.25"),
        (
            "sofx",
            "DISTANCE 2",
            "sofx",
            "soft=0.75 soda=0.25 sofa=0.25",
        ),
        ("@b:sofx", "", "sofx", "soft=0.75"),
        (
            "sofx",
            "TERMS INCLUDE brands",
            "sofx",
            "soft=0.75 sofa=0.25 Sofy=0",
        ),
        ("sofy", "TERMS EXCLUDE brands", "", ""),
    ] {
        let found = run(&mut shop::<1>(), Verb::SpellCheck, query, options).unwrap();
        assert_eq!(
            (&*keys(&found).concat(), &*table(&found)),
            (words, suggestions),
            "{query} {options}"
        );
        assert_eq!(
            run(&mut shop::<4>(), Verb::SpellCheck, query, options),
            Ok(found)
        );
    }
    let error = run(
        &mut shop::<1>(),
        Verb::SpellCheck,
        "x",
        "TERMS INCLUDE none",
    )
    .unwrap_err();
    assert_eq!(error.to_string(), "ERR Dict does not exist: none");
}

#[test]
fn an_explanation_shows_the_plan() {
    let found = run(
        &mut shop::<2>(),
        Verb::Explain,
        "the sofa -@b:gr* (@g:{a\\-b} | @n>1)=>{$weight: 2}",
        "",
    );
    let expected = "\
INTERSECT {
  UNION {
    sofa
    ~seats(expanded)
    +sofa(expanded)
  }
  NOT{
    @b:PREFIX{gr*}
  }
  UNION {
    TAG:@g {
      a\\-b
    }
    NUMERIC {1.000000 < @n <= inf}
  } => { $weight: 2; }
}
";
    assert_eq!(keys(&found.unwrap()), [expected]);
}

#[test]
fn an_explained_score_is_the_score() {
    let [mut store] = shop();
    for scorer in Settings::SCORERS.iter().filter(|it| **it != "HAMMING") {
        let mut search = |more: &str| {
            store
                .search("soft ~lamp", &format!("WITHSCORES SCORER {scorer} {more}"))
                .rows
        };
        for (plain, explained) in search("").iter().zip(search("EXPLAINSCORE")) {
            assert_eq!(plain.score, explained.score);
            assert_ne!(explained.explanation, Value::Null);
        }
    }
    let row = &store
        .search(
            "desk=>{$weight: 3}",
            "WITHSCORES EXPLAINSCORE SCORER DISMAX",
        )
        .rows[0];
    assert_eq!(
        row.explanation,
        Value::Text("DISMAX 3.00 = Weight 3.00 * Frequency 1".into())
    );
}

#[test]
fn a_profile_counts_the_matches_of_each_clause() {
    let [mut store] = shop();
    let part = store
        .part(
            Verb::Profile,
            &arguments("SEARCH QUERY `soft -desk` LIMIT 0 1"),
        )
        .unwrap();
    let profile = Profile::decode(&part.profiles[0][..]).unwrap();
    let clauses = Vec::from_iter(
        profile
            .clauses
            .iter()
            .map(|it| (&*it.kind, it.matches, it.children)),
    );
    assert_eq!(
        clauses,
        [
            ("INTERSECT", 2, 2),
            ("TEXT", 3, 0),
            ("NOT", 2, 1),
            ("TEXT", 1, 0)
        ]
    );
    assert_eq!((profile.matches, profile.scored, profile.rows), (2, 2, 1));
}
