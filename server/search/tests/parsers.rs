//! No input makes a parser panic. Errors say where the mistake is, and parameters stay values.

use proptest::prelude::{Strategy, any, prop, prop_oneof};
use proptest::test_runner::{Config, RngSeed, TestRunner};
use search::{Error, Schema, Value, Verb};

use crate::random::{Random, definition};
use crate::store::{
    Doc, Item, Store, arguments, blob, command, keys, slices, table, with_parameter,
};

/// Pieces of queries and expressions.
const TOKENS: &str = "( ) [ ] { } | - ~ @ : ; , * % $ \\ \" ' => w' $v $p $none @n @tag: @v: @title: ismissing( KNN VECTOR_RANGE AS 0 -1 1e999 \
                      nan inf . km == != < ^ ! && || / + $weight: $slop: é \0";
const QUERIES: &[&str] = &[
    "(run | \"red car\" -dog*)=>{$weight: 2; $slop: 1; $inorder: true} ~%%cars%% w'r?n*'",
    "@tag:{a | $p | 'b' | *b*} @n:[(1 $p] @n>=-$p ismissing(@n) @place:[179 60 100 km]",
    "(@title|body:(red $p))=>[KNN $p @v $v EF_RUNTIME 5 AS d]=>{$YIELD_DISTANCE_AS: e}",
    "@v:[VECTOR_RANGE 3 $v]=>{$yield_distance_as: d; $epsilon: 0.1}",
];
const EXPRESSIONS: &[&str] = &[
    "-(@n + 1e-3) * $p ^ 2 % 5 >= 1 && !exists(@tag) || @title == 'x'",
    "format('%s%%%s', substr(@title, -3, @n), split(@tag, ',', ' '))",
    "parsetime(timefmt(month(@n * 1e3), '%F %T%.3f %z'), '%F %T%.3f %z')",
    "case(contains(upper(@body), \"R\"), geodistance(@place, 1, 2), NULL)",
];

/// Checks a property on the same inputs at each run.
fn check<S: Strategy>(cases: u32, inputs: S, property: impl Fn(S::Value)) {
    let config = Config {
        cases,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..Config::default()
    };
    let outcome = TestRunner::new(config).run(&inputs, |it| {
        property(it);
        Ok(())
    });
    outcome.unwrap();
}

/// Any bytes, or pieces of the grammar in any order.
fn noise() -> impl Strategy<Value = Vec<u8>> {
    let tokens = prop::sample::select(Vec::from_iter(TOKENS.split(' ').chain([" "; 4])));
    prop_oneof![
        prop::collection::vec(any::<u8>(), 0..30),
        prop::collection::vec(tokens, 0..8).prop_map(|it| it.concat().into_bytes()),
    ]
}

/// Deletes, inserts or replaces a few items.
fn mutated<T: Clone>(
    random: &mut Random,
    mut items: Vec<T>,
    new: impl Fn(&mut Random) -> Vec<T>,
) -> Vec<T> {
    for _ in 0..=random.below(3) {
        let start = random.below(items.len() + 1);
        let end = items.len().min(start + random.pick(&[0, 0, 1, 1, 2, 9]));
        items.splice(
            start..end,
            if random.below(3) == 0 {
                Vec::new()
            } else {
                new(random)
            },
        );
    }
    items
}

fn filled() -> Store {
    let (random, mut store) = (&mut Random::new(1), Store::new(&definition(false)));
    (0..8).for_each(|nth| store.put(&nth.to_string(), random.record(false).doc(false)));
    store
}

/// Runs a command, and returns whether it is accepted. An error must be one line, with a code and a valid offset.
fn is_accepted(store: &mut Store, verb: Verb, command: Vec<Vec<u8>>) -> bool {
    let longest = command.iter().map(Vec::len).max().unwrap_or(0);
    let command = with_parameter(with_parameter(command, "p", b"2"), "v", &blob(&[0.0; 4]));
    let Err(error) = store.run(verb, &command).map_err(|it| it.to_string()) else {
        return true;
    };
    assert!(
        (error.starts_with("SEARCH_") || error.starts_with("ERR "))
            && !error.contains(['\r', '\n']),
        "{error}"
    );
    if let Some(rest) = error.strip_prefix("SEARCH_SYNTAX Syntax error at offset ") {
        assert!(
            rest.split(' ').next().unwrap().parse::<usize>().unwrap() <= longest,
            "{error}"
        );
    }
    false
}

fn as_query(store: &mut Store, text: &[u8]) -> bool {
    is_accepted(store, Verb::Search, command(text, "DIALECT 1 SCORER TFIDF"));
    is_accepted(store, Verb::Explain, command(text, ""));
    is_accepted(store, Verb::SpellCheck, command(text, ""));
    is_accepted(
        store,
        Verb::Search,
        command(text, "WITHSCORES EXPLAINSCORE HIGHLIGHT SUMMARIZE LEN 3"),
    )
}

fn as_expression(store: &mut Store, text: &[u8]) -> bool {
    is_accepted(
        store,
        Verb::Aggregate,
        [command("*", "LOAD * APPLY"), vec![text.into()]].concat(),
    )
}

#[test]
fn any_bytes_are_a_query_an_expression_or_an_error() {
    let store = std::cell::RefCell::new(filled());
    check(5000, noise(), |text| {
        as_query(&mut store.borrow_mut(), &text);
        as_expression(&mut store.borrow_mut(), &text);
    });
}

#[test]
fn damaged_queries_and_expressions_are_run_or_refused() {
    let (random, store, tokens) = (
        &mut Random::new(1),
        &mut filled(),
        Vec::from_iter(TOKENS.split(' ')),
    );
    for (samples, run) in [
        (QUERIES, as_query as fn(&mut Store, &[u8]) -> bool),
        (EXPRESSIONS, as_expression),
    ] {
        for sample in samples {
            assert!(run(store, sample.as_bytes()), "{sample}");
            let damaged = (0..2000)
                .map(|_| mutated(random, Vec::from(*sample), |it| it.pick(&tokens).into()));
            let accepted = damaged.filter(|it| run(store, it)).count();
            assert!((20..1900).contains(&accepted), "{sample}: {accepted}");
        }
    }
}

#[test]
fn damaged_commands_are_run_or_refused() {
    let (random, store) = (&mut Random::new(1), &mut filled());
    let mut damaged = |line: &str| {
        let choices = arguments(&format!(
            "{line} 0 1 2 -1 1000000 18446744073709551615 inf nan `` `\r\n` _PART"
        ));
        mutated(random, arguments(line), |it| {
            vec![choices[it.below(choices.len())].clone()]
        })
    };
    for (verb, line) in [
        (
            Verb::Search,
            "`red car` LIMIT 1 5 SORTBY n DESC RETURN 3 n AS m FILTER n 0 9 GEOFILTER place 179 60 900 km SLOP 1 INKEYS 2 1 2 TIMEOUT 5",
        ),
        (
            Verb::Aggregate,
            "* LOAD 1 @n SORTBY 2 @n ASC MAX 3 GROUPBY 1 @tag REDUCE QUANTILE 2 @n 0.5 AS q FILTER @q LIMIT 0 2 WITHCURSOR COUNT 1 MAXIDLE 5",
        ),
        (
            Verb::Hybrid,
            "SEARCH red VSIM @v $v KNN 4 K 2 EF_RUNTIME 3 FILTER @n>0 COMBINE RRF 4 CONSTANT 1 WINDOW 3 LOAD * LIMIT 0 2",
        ),
    ] {
        assert!(is_accepted(store, verb, arguments(line)), "{line}");
        assert!(
            (0..3000)
                .filter(|_| is_accepted(store, verb, damaged(line)))
                .count()
                > 20,
            "{line}"
        );
    }
    let line = format!(
        "PREFIX 1 a STOPWORDS 1 b SCORE 0.5 LANGUAGE german {}",
        definition(true)
    );
    assert!(
        (0..3000)
            .filter(|_| Schema::parse(&slices(&damaged(&line))).is_ok())
            .count()
            > 20
    );
}

#[test]
fn a_parameter_never_becomes_syntax() {
    check(1000, noise(), |noise| {
        // The letters keep it from being trimmed, empty or a stop word.
        let value = [b"x", &noise[..], b"x"].concat();
        let escaped: Vec<_> = value.iter().flat_map(|it| [b'\\', *it]).collect();
        let mut store = Store::new(
            "ON JSON SCHEMA t TAG CASESENSITIVE w TEXT NOSTEM v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2",
        );
        store.put(
            "it",
            Doc(vec![
                ("t", Item::Bytes(value.clone())),
                ("w", Item::Bytes(escaped)),
                ("v", Item::Bytes(blob(&[1.0]))),
            ]),
        );
        store.put("other", Doc::hash(&[("t", "x"), ("w", "x")]));
        let mut run = |verb, query: &str, options: &str| {
            // In a word or a tag, two backslashes stand for one.
            let doubled = Vec::from_iter(value.split(|it| *it == b'\\')).join(&br"\\"[..]);
            let command = with_parameter(
                command(query, options),
                "p",
                if query.starts_with('*') {
                    &value
                } else {
                    &doubled
                },
            );
            store
                .run(verb, &with_parameter(command, "v", &blob(&[0.0])))
                .unwrap()
        };
        for query in ["@t:{$p}", "$p", "@w:($p)"] {
            assert_eq!(keys(&run(Verb::Search, query, "")), ["it"], "{query}");
        }
        assert_eq!(
            table(&run(Verb::Aggregate, "*", "FILTER @t==$p GROUPBY 1 @__key")),
            "__key='it'"
        );
        let found = run(Verb::Search, "*=>[KNN 1 @v $v AS $p]", "");
        assert_eq!(
            found.rows[0].fields[0],
            (value.clone().into(), Value::Number(1.0))
        );
    });
}

#[test]
fn a_mistake_is_answered_with_its_offset() {
    let store = &mut filled();
    for (query, expected) in [
        ("red (car", "offset 8 near the end: expected `)`"),
        ("red) car", "offset 3 near ): expected the end"),
        ("red \"car", "offset 4 near \"car: the quote is not closed"),
        ("red | ", "offset 6 near the end: expected a word"),
        ("@n:[1 x]", "offset 6 near x]: expected a number"),
        ("@n:[1 $p]", "Invalid numeric value (1 2) for parameter `p`"),
        ("@n:[$none 1]", "Parameter not found `none`"),
        ("@tag:{a|}", "offset 8 near }: expected a tag"),
        ("@place:[1 2 3 au]", "unit: expected m, km"),
        ("@place:[1 99 3 km]", "Invalid GeoFilter lat/lon"),
        ("red @nope:x", "Unknown field at offset 4 near nope"),
        ("red @n:{x}", "Expected a TAG field at offset 4 near n"),
        ("red=>{$nope: 1}", "Invalid attribute nope"),
        ("*=>[KNN -1 @v $p]", "offset 8 near -1: expected an integer"),
        (
            "*=>[KNN 1 @v abc]",
            "offset 13 near abc]: expected a vector",
        ),
        (
            "*=>[KNN 1 @v $p]",
            "blob size (3) does not match index's expected size (16)",
        ),
        ("ismissing(@place)", "with 'INDEXMISSING'"),
        ("@tag:{\"\"}", "Use `INDEXEMPTY`"),
    ] {
        let error = store
            .run(
                Verb::Search,
                &with_parameter(command(query, ""), "p", b"1 2"),
            )
            .unwrap_err();
        assert!(error.to_string().contains(expected), "{query}: {error}");
    }
}

#[test]
fn knn_may_follow_any_clause_without_brackets() {
    let (store, vector) = (&mut filled(), blob(&[0.0; 4]));
    for filter in ["*", "red", "ca*", "@tag:{a}", "@n:[0 9]", "@n>=0", "-@n==1"] {
        let mut nearest =
            |filter: &str| store.search_near(&format!("{filter}=>[KNN 3 @v $v]"), "", &vector);
        assert_eq!(nearest(filter), nearest(&format!("({filter})")), "{filter}");
    }
}

#[test]
fn a_wrong_schema_is_refused_with_its_reason() {
    let vector = |options: &str| {
        format!("SCHEMA v VECTOR HNSW 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 {options}")
    };
    for (definition, reason) in [
        ("ON HASH", "No schema found"),
        ("SCHEMA", "Fields arguments are missing"),
        ("SCHEMA a TEXT b AS a TAG", "Duplicate field in schema - a"),
        ("SCHEMA a WORDS", "Invalid field type for field `a`"),
        ("SCHEMA a TAG SEPARATOR ab", "one character"),
        ("SCHEMA a TEXT WEIGHT -1", "not negative"),
        ("PREFIX 9 a SCHEMA a TEXT", "expected 9 arguments"),
        ("TEMPORARY 5 SCHEMA a TEXT", "TEMPORARY is not supported"),
        (
            "LANGUAGE chinese SCHEMA a TEXT",
            "`chinese` is not supported",
        ),
        (
            "SCHEMA v VECTOR FLAT 4 TYPE INT8 DIM 2",
            "without DISTANCE_METRIC",
        ),
        (&vector("DIM 32769"), "from 1 to 32768"),
        (&vector("M 513"), "from 2 to 512"),
        (&vector("EF_RUNTIME 4097"), "from 1 to 4096"),
        (
            &format!(
                "SCHEMA {}",
                String::from_iter((0..1025).map(|it| format!("f{it} TAG ")))
            ),
            "1024 fields",
        ),
        (&format!("SCHEMA {} TAG", "a".repeat(128 << 10)), "128 KB"),
    ] {
        let outcome = Schema::parse(&slices(&arguments(definition)));
        assert!(
            matches!(&outcome, Err(Error::Reply(it)) if it.contains(reason)),
            "{reason}: {:?}",
            outcome.err()
        );
    }
}
