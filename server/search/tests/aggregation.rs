//! The expressions, reducers and steps of FT.AGGREGATE, with their results.

use search::{Condition, Request, Settings, Value, Verb};

use crate::allocator::peak_of;
use crate::store::{Doc, Store, arguments, command, keys, slices, table};

fn shop() -> Store {
    let mut store = Store::new("SCHEMA kind TAG n NUMERIC tags TAG");
    store.put(
        "a",
        Doc::hash(&[("kind", "x"), ("n", "4"), ("tags", "p, q"), ("other", "7")]),
    );
    store.put("b", Doc::hash(&[("kind", "y"), ("n", "10"), ("tags", "q")]));
    store.put("c", Doc::hash(&[("kind", "x"), ("n", "1")]));
    store.put("d", Doc::hash(&[("kind", "x"), ("n", "4")]));
    store.put("e", Doc::hash(&[("kind", "y")]));
    store
}

/// The rows of an aggregation, or its error.
fn outcome(query: &str, steps: &str) -> String {
    shop()
        .run(Verb::Aggregate, &command(query, steps))
        .map_or_else(|it| it.to_string(), |it| table(&it))
}

fn check_expressions(cases: &[(&str, &str)]) {
    for (expression, expected) in cases {
        let steps = format!(
            "LOAD 2 @other @absent APPLY `{expression}` AS it GROUPBY 0 REDUCE FIRST_VALUE 1 @it AS it"
        );
        assert_eq!(
            outcome("@tags:{p}", &steps),
            format!("it={expected}"),
            "{expression}"
        );
    }
}

#[test]
fn operators_have_the_usual_precedence() {
    check_expressions(&[
        ("1 + 2 * 3", "7"),
        ("(1 + 2) * 3", "9"),
        ("10 - 3 - 2", "5"),
        ("12 / 2 / 4", "1.5"),
        ("7 % 4", "3"),
        ("2 ^ 3 ^ 2", "512"),
        ("-2 ^ 2", "4"),
        ("-@n ^ 2", "-16"),
        ("!@n == 3", "1"),
        ("case(1, 2, 'x' + 1)", "2"),
        ("2 ^ -1", "0.5"),
        ("1e-2 + .5", "0.51"),
        ("@n-1", "3"),
        ("@n * @other", "28"),
        ("1 / 0", "inf"),
        ("1 + 1 == 2", "1"),
        ("1 || 0 && 0", "1"),
        ("!0 && !''", "1"),
        ("0 && 'x' + 1", "0"),
        ("1 || 'x' + 1", "1"),
    ]);
}

#[test]
fn comparisons_convert_text_only_beside_a_number() {
    check_expressions(&[
        ("'10' < '9'", "1"),
        ("'10' < 9", "0"),
        ("@other >= 7", "1"),
        ("@n <= 3", "0"),
        ("@kind == \"x\"", "1"),
        ("@kind != 1", "1"),
    ]);
}

#[test]
fn a_missing_value_is_null() {
    check_expressions(&[
        ("@absent + 1", "null"),
        ("upper(@absent)", "null"),
        ("@absent < 1", "0"),
        ("@absent >= 1", "0"),
        ("@absent == NULL", "1"),
        ("exists(@absent)", "0"),
        ("exists(@n)", "1"),
        ("case(@absent, 1, 2)", "2"),
        ("format('%s', @absent)", "'(null)'"),
    ]);
}

#[test]
fn functions_of_numbers_and_texts_give_their_values() {
    check_expressions(&[
        ("abs(-2)", "2"),
        ("ceil(1.2)", "2"),
        ("floor(-1.2)", "-2"),
        ("exp(1)", "2.71828182846"),
        ("log(exp(2))", "2"),
        ("log2(8)", "3"),
        ("SQRT(@n)", "2"),
        ("sqrt(-1)", "nan"),
        ("to_number('1.50')", "1.5"),
        ("to_str(1.50)", "'1.5'"),
        ("lower('ÄB')", "'äb'"),
        ("upper(1)", "null"),
        ("upper('äb')", "'ÄB'"),
        ("strlen('it\\'s')", "4"),
        ("startswith('abc', 'ab')", "1"),
        ("startswith('abc', 'b')", "0"),
        ("contains('banana', 'an')", "2"),
        ("substr('hello', 1, 3)", "'ell'"),
        ("substr('hello', -3, -1)", "'ll'"),
        ("contains('aabaabaa', 'aabaa')", "2"),
        ("contains('ab', '')", "3"),
        ("substr('hello', 9, 1e30)", "''"),
        ("substr('hello', -1e30, -1e30)", "''"),
        ("split(@tags)", "['p','q']"),
        ("split('a;-b-;', ';', '-')", "['a','b']"),
        ("format('%s: %s%%', @kind, @n)", "'x: 4%'"),
        ("geodistance('0,0', '0,1')", "111226.3"),
        ("geodistance(0, 0, '0,1')", "111226.3"),
        ("geodistance('0,0', 0, 1)", "111226.3"),
        ("geodistance(0, 0, 0, 1)", "111226.3"),
        ("geodistance('x', '0,1')", "nan"),
    ]);
}

/// 1709214330 is Thursday, 29 February 2024, at 13:45:30.
#[test]
fn functions_of_times_use_utc() {
    check_expressions(&[
        ("minute(1709214330)", "1709214300"),
        ("hour(1709214330)", "1709211600"),
        ("day(1709214330)", "1709164800"),
        ("month(1709214330)", "1706745600"),
        ("dayofweek(1709214330)", "4"),
        ("dayofmonth(1709214330)", "29"),
        ("dayofyear(1709214330)", "59"),
        ("monthofyear(1709214330)", "1"),
        ("year(1709214330)", "2024"),
        ("day(-1)", "-86400"),
        ("year(1e300)", "null"),
        ("timefmt(1709214330)", "'2024-02-29T13:45:30Z'"),
        ("timefmt(0, '%Y')", "'1970'"),
        ("parsetime('2024-02-29T13:45:30Z', '%FT%TZ')", "1709214330"),
        ("parsetime('2024-02-29', '%F')", "1709164800"),
        ("parsetime('2024-02', '%Y-%m')", "1706745600"),
        ("parsetime('2024-02-29 13h', '%F %H')", "1709211600"),
        ("parsetime('never', '%F')", "null"),
    ]);
}

#[test]
fn reducers_skip_missing_values() {
    for (reducer, of_x, of_y) in [
        ("COUNT 0", "3", "2"),
        ("COUNT_DISTINCT 1 @n", "2", "1"),
        ("COUNT_DISTINCTISH 1 @n", "2", "1"),
        ("SUM 1 @n", "9", "10"),
        ("MIN 1 @n", "1", "10"),
        ("MAX 1 @n", "4", "10"),
        ("AVG 1 @n", "3", "10"),
        ("STDDEV 1 @n", "1.73205080757", "0"),
        ("QUANTILE 2 @n 0", "1", "10"),
        ("QUANTILE 2 @n 0.5", "4", "10"),
        ("TOLIST 1 @n", "[1,4]", "[10]"),
        ("FIRST_VALUE 1 @__key", "'a'", "'b'"),
        ("FIRST_VALUE 3 @__key BY @n", "'c'", "'b'"),
        ("FIRST_VALUE 4 @__key BY @n DESC", "'a'", "'b'"),
        ("SUM 1 @kind", "nan", "nan"),
        (
            "COLLECT 3 FIELDS 1 @n",
            "[{n=4},{n=1},{n=4}]",
            "[{n=10},{}]",
        ),
        (
            "COLLECT 10 FIELDS 1 @__key SORTBY 2 @n DESC LIMIT 1 1",
            "[{__key='d'}]",
            "[{__key='e'}]",
        ),
        (
            "COLLECT 8 FIELDS * SORTBY 1 @n LIMIT 0 1",
            "[{kind='x'}]",
            "[{kind='y'}]",
        ),
        (
            "COLLECT 4 FIELDS 1 @n DISTINCT",
            "[{n=4},{n=1}]",
            "[{n=10},{}]",
        ),
        // The row that ranks best stands for its duplicates: `d` for `a`.
        (
            "COLLECT 8 FIELDS 1 @n SORTBY 2 @__key DESC DISTINCT",
            "[{n=4},{n=1}]",
            "[{},{n=10}]",
        ),
        (
            "COLLECT 11 FIELDS 1 @n DISTINCT SORTBY 2 @n DESC LIMIT 1 1",
            "[{n=1}]",
            "[{}]",
        ),
        ("RANDOM_SAMPLE 2 @kind 2", "['x','x']", "['y','y']"),
    ] {
        let expected = format!("kind='x' it={of_x}; kind='y' it={of_y}");
        assert_eq!(
            outcome("*", &format!("GROUPBY 1 @kind REDUCE {reducer} AS it")),
            expected,
            "{reducer}"
        );
    }
}

#[test]
fn distinct_rows_are_compared_by_their_fields_in_any_order() {
    let mut store = Store::new("SCHEMA a TAG");
    store.put("1", Doc::hash(&[("a", "x"), ("b", "y")]));
    store.put("2", Doc::hash(&[("b", "y"), ("a", "x")]));
    store.put("3", Doc::hash(&[("a", "y"), ("b", "x")]));
    store.put("4", Doc::hash(&[("a", "x")]));
    let steps = "LOAD * GROUPBY 0 REDUCE COLLECT 3 FIELDS * DISTINCT AS it";
    assert_eq!(
        table(&store.run(Verb::Aggregate, &command("*", steps)).unwrap()),
        "it=[{a='x' b='y'},{a='y' b='x'},{a='x'}]"
    );
}

#[test]
fn steps_run_in_their_order() {
    for (steps, expected) in [
        ("LOAD 1 @n", "n=4; n=10; n=1; n=4; "),
        ("LOAD 3 @n AS m LIMIT 1 2", "m=10; m=1"),
        ("LOAD * LIMIT 0 1", "kind='x' n=4 tags='p, q' other='7'"),
        ("SORTBY 2 @n DESC", "n=10; n=4; n=4; n=1; "),
        (
            "APPLY 7 AS a SORTBY 1 @n MAX 1 LOAD 1 @kind",
            "a=7 n=1 kind='x'",
        ),
        ("SORTBY 1 @n MAX 2", "n=1; n=4"),
        (
            "SORTBY 4 @kind DESC @n ASC LIMIT 1 2",
            "kind='y'; kind='x' n=1",
        ),
        ("LIMIT 0 2 SORTBY 2 @n DESC", "n=10; n=4"),
        ("FILTER @n>1 LIMIT 1 2", "n=10; n=4"),
        ("LIMIT 1 2 FILTER @n>1", "n=10"),
        ("APPLY @n*2 AS n APPLY @n+1 FILTER @n==2", "n=2 @n+1=3"),
        ("FILTER @kind==$k PARAMS 2 k y", "kind='y'; kind='y'"),
        ("GROUPBY 0 REDUCE SUM 1 @n", "__generated_aliassumn=19"),
        (
            "GROUPBY 2 @kind @n",
            "kind='x' n=1; kind='x' n=4; kind='y' n=10; kind='y' n=null",
        ),
        (
            "APPLY split(@tags) AS t GROUPBY 1 @t REDUCE COUNT 0 AS c",
            "t='p' c=1; t='q' c=2; t=null c=3",
        ),
        (
            "GROUPBY 1 @n REDUCE COUNT 0 AS c GROUPBY 1 @c REDUCE COUNT 0 AS d",
            "c=1 d=3; c=2 d=1",
        ),
        (
            "GROUPBY 1 @kind REDUCE AVG 1 @n AS m FILTER @m>5",
            "kind='y' m=10",
        ),
    ] {
        assert_eq!(outcome("*", steps), expected, "{steps}");
    }
}

/// NaN has a sign, which differs between processors.
#[test]
fn nan_is_one_value_and_sorts_after_all_numbers() {
    let apply = "FILTER exists(@n) APPLY `case(@n == 1, 1, case(@n == 10, 0 / 0, sqrt(-@n)))` AS r";
    assert_eq!(
        outcome("*", &format!("{apply} GROUPBY 1 @r REDUCE COUNT 0 AS c")),
        "r=1 c=1; r=nan c=3"
    );
    assert_eq!(
        outcome("*", &format!("{apply} GROUPBY 0 REDUCE TOLIST 1 @r AS l")),
        "l=[1,nan]"
    );
}

#[test]
fn the_total_counts_rows_before_their_limit() {
    for (steps, total) in [
        ("LIMIT 0 1", 5),
        ("FILTER @n>1 SORTBY 1 @n MAX 1", 3),
        ("GROUPBY 1 @kind LIMIT 0 0", 2),
    ] {
        assert_eq!(
            shop()
                .run(Verb::Aggregate, &command("*", steps))
                .unwrap()
                .total,
            total,
            "{steps}"
        );
    }
}

#[test]
fn a_wrong_step_is_refused_with_its_reason() {
    for (steps, reason) in [
        ("APPLY @other AS o", "not loaded nor in pipeline: `other`"),
        ("GROUPBY 1 @other", "No such property `other`"),
        ("GROUPBY 1 @n REDUCE COUNT 0 AS n", "more than once"),
        ("SORTBY 1 @n SORTBY 1 @kind", "Multiple SORTBY"),
        ("FILTER @kind>1", "Error converting string"),
        ("APPLY format(1)", "Invalid type"),
        ("APPLY to_number(@kind)", "cannot convert string 'x'"),
        ("APPLY strlen(split(@kind))", "Invalid type"),
        (
            "GROUPBY 0 REDUCE COLLECT 5 FIELDS * LIMIT 0 0",
            "a positive integer",
        ),
        (
            &"GROUPBY 0 REDUCE COLLECT 2 FIELDS * ".repeat(17),
            "16 steps",
        ),
        (
            "GROUPBY 0 REDUCE COLLECT 4 FIELDS * DISTINCT DISTINCT",
            "multiple times",
        ),
        ("GROUPBY 1 @kind SORTBY 1 @n", "Property `n` not loaded"),
        ("GROUPBY 1 @kind LOAD 1 @n", "LOAD cannot be applied after"),
        ("APPLY @kind+1", "Invalid numeric value `x`"),
        ("APPLY `1 + nope(1)`", "Unknown function name 'nope'"),
        ("APPLY abs(1,2)", "'abs' expects 1 arguments, but got 2"),
        ("APPLY `1 2`", "offset 2 near 2: expected an operator"),
        ("APPLY format('%s')", "Not enough arguments"),
        ("APPLY timefmt(0,'%Q')", "Bad format"),
        ("GROUPBY 0 REDUCE QUANTILE 2 @n 2", "between 0.0 and 1.0"),
        ("GROUPBY 0 REDUCE HLL 1 @n", "HLL is not supported"),
    ] {
        let error = outcome("*", steps);
        assert!(error.contains(reason), "{steps}: {error}");
    }
}

#[test]
fn a_sortable_field_has_no_case_until_it_is_loaded() {
    let mut store = Store::new("SCHEMA t TAG SORTABLE t AS raw TAG SORTABLE UNF");
    for (key, text) in [("a", "Maße"), ("b", "MASSE"), ("c", "elm")] {
        store.put(key, Doc::hash(&[("t", text)]));
    }
    for (steps, expected) in [
        ("GROUPBY 1 @t", "t='elm'; t='masse'"),
        ("GROUPBY 1 @raw", "raw='MASSE'; raw='Maße'; raw='elm'"),
        ("LOAD 1 @t SORTBY 1 @t", "t='MASSE'; t='Maße'; t='elm'"),
        ("LOAD * SORTBY 1 @t", "t='MASSE'; t='Maße'; t='elm'"),
        ("SORTBY 1 @t LOAD 1 @t", "t='elm'; t='Maße'; t='MASSE'"),
    ] {
        let found = store.run(Verb::Aggregate, &command("*", steps)).unwrap();
        assert_eq!(table(&found), expected, "{steps}");
    }
    assert_eq!(keys(&store.search("*", "SORTBY t")), ["c", "a", "b"]);
}

#[test]
fn facets_take_the_memory_of_their_groups() {
    const MAX_BYTES: usize = 32 << 10;
    let mut store = Store::new("SCHEMA kind TAG n NUMERIC");
    for nth in 0..3000 {
        let n = nth.to_string();
        store.put(&n, Doc::hash(&[("kind", ["x", "y"][nth % 2]), ("n", &n)]));
    }
    store.keys.max_bytes = MAX_BYTES;
    let steps = "APPLY @n%3 AS m GROUPBY 1 @kind REDUCE COUNT 0 AS c REDUCE SUM 1 @n AS s REDUCE TOLIST 1 @m AS l \
        REDUCE FIRST_VALUE 4 @n BY @n DESC AS f REDUCE STDDEV 1 @n REDUCE RANDOM_SAMPLE 2 @n 3 REDUCE COLLECT 4 FIELDS 1 @m DISTINCT";
    let (found, peak) = peak_of(|| store.run(Verb::Aggregate, &command("*", steps)));
    let rows = table(&found.unwrap());
    assert!(
        rows.starts_with("kind='x' c=1500 s=2248500 l=[0,1,2] f=2998"),
        "{rows}"
    );
    assert!(peak < MAX_BYTES, "{peak}");
    for reducer in ["TOLIST 1 @n", "QUANTILE 2 @n 0.5", "COLLECT 3 FIELDS 1 @n"] {
        store.keys.reads = 0;
        let steps = command("*", &format!("GROUPBY 0 REDUCE {reducer}"));
        let error = store.run(Verb::Aggregate, &steps).unwrap_err();
        assert!(error.to_string().contains("command-max-memory"), "{error}");
        assert_eq!(store.keys.reads, 0, "the index has the numbers");
    }
}

#[test]
fn more_rows_than_the_setting_allows_are_an_error() {
    let settings = Settings {
        max_aggregate_rows: 3,
        ..Settings::DEFAULT
    };
    for (steps, rows) in [
        ("", None),
        ("GROUPBY 0 LIMIT 0 4", None),
        ("LIMIT 0 3", Some(3)),
        ("GROUPBY 1 @kind", Some(2)),
        ("WITHCURSOR", Some(5)),
    ] {
        let (mut store, command) = (shop(), command("*", steps));
        let found = Request::parse(Verb::Aggregate, &slices(&command), &settings).and_then(|it| {
            it.finish(
                vec![store.index.run(&it, &mut store.keys)?],
                &mut store.keys,
            )
        });
        assert_eq!(found.ok().map(|it| it.rows.len()), rows, "{steps}");
    }
}

#[test]
fn a_condition_tells_a_missing_property_from_null() {
    for (text, holds, holds_strictly) in [
        ("@n == 1 || @absent", Some(true), Some(true)),
        ("!exists(@absent)", Some(true), Some(true)),
        ("@absent != 1", Some(false), None),
        ("@absent || @n", Some(true), None),
        ("@absent + 1", None, None),
    ] {
        let condition = Condition::parse(text.as_bytes()).unwrap();
        let fields = || vec![("n".into(), Value::Number(1.0))];
        assert_eq!(condition.holds(fields()).ok(), holds, "{text}");
        assert_eq!(
            condition.holds_strictly(fields()).ok(),
            holds_strictly,
            "{text}"
        );
    }
}

#[test]
fn the_options_of_a_hybrid_search_have_their_effect_or_are_refused() {
    let mut store = Store::new("SCHEMA t TEXT v VECTOR FLAT 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2");
    for key in ('a'..='l').map(String::from) {
        store.put(&key, Doc::hash(&[("t", "oak"), ("v", &key)]));
    }
    for (count, options, expected) in [
        (2, "", "10 of 12"),
        (3, "", "only two subqueries"),
        (2, "NOSORT", "12 of 12"),
        (2, "NOSORT SORTBY 1 @t", "NOSORT is not allowed"),
        (
            2,
            "YIELD_SCORE_AS near LIMIT 0 5 COMBINE RRF 4 WINDOW 1 CONSTANT 1",
            "1 of 1: __key='a' __score=1 near=1",
        ),
        (2, "FILTER oak=>{$weight:2}", "Weight attributes"),
        (2, "KNN 4 K 1 K 2", "Duplicate K"),
        (2, "KNN 4 K 1 SHARD_K_RATIO 2", "Invalid shard k ratio"),
        (2, "RANGE 2 EPSILON 1", "Missing required argument RADIUS"),
        (2, "FILTER 3 oak POLICY NONE", "POLICY: Invalid value"),
    ] {
        let line = format!("{count} SEARCH oak VSIM @v $v {options} PARAMS 2 v a");
        let outcome = store.run(Verb::Hybrid, &arguments(&line)).map_or_else(
            |it| it.to_string(),
            |it| format!("{} of {}: {}", it.rows.len(), it.total, table(&it)),
        );
        assert!(outcome.contains(expected), "{line}: {outcome}");
    }
}

#[test]
fn matched_terms_lists_the_words_of_the_query_and_keeps_the_order_of_rows() {
    let mut store = Store::new("SCHEMA t TEXT");
    store.put("a", Doc::hash(&[("t", "oak ash")]));
    store.put("b", Doc::hash(&[("t", "oak elm")]));
    for (query, most, expected) in [
        ("oak|elm", "", "w=['oak']; w=['oak','elm']"),
        ("oak elm", "1", "w=['oak']"),
        ("*", "", "w=null; w=null"),
    ] {
        let steps = command(
            query,
            &format!("APPLY matched_terms({most}) AS w LIMIT 0 2"),
        );
        assert_eq!(
            table(&store.run(Verb::Aggregate, &steps).unwrap()),
            expected
        );
    }
}

#[test]
fn a_search_loses_no_field_to_an_alias_and_no_digit_of_a_number() {
    let mut store = Store::new("SCHEMA t AS name TAG SORTABLE n NUMERIC");
    store.put("a", Doc::hash(&[("t", "Oak"), ("n", "2.50")]));
    store.put("b", Doc::hash(&[("name", "Elm"), ("n", "0.1234567890123")]));
    for (options, expected) in [
        (
            "SORTBY name",
            "name='oak' t='Oak' n='2.50'; name='Elm' n='0.1234567890123'",
        ),
        (
            "RETURN 2 name n",
            "name='Oak' n='2.50'; n='0.1234567890123'",
        ),
    ] {
        assert_eq!(table(&store.search("*", options)), expected);
    }
}
