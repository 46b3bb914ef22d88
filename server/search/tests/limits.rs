//! A request beyond a limit is refused before it has taken much stack, memory or work.

use search::{Error, Found, Result, Verb};

use crate::allocator::peak_of;
use crate::random::{Random, definition};
use crate::store::{Doc, Store, blob, command, with_parameter};

fn filled(count: usize) -> Store {
    let (random, mut store) = (&mut Random::new(1), Store::new(&definition(false)));
    (0..count).for_each(|nth| store.put(&nth.to_string(), random.record(false).doc(false)));
    store
}

#[track_caller]
fn assert_too_deep(outcome: Result<Found>) {
    let error = outcome.map(|it| it.total).unwrap_err();
    assert!(matches!(error, Error::TooDeep { .. }), "{error}");
    let text = error.to_string();
    assert!(
        text.starts_with("SEARCH_SYNTAX Syntax error at offset ")
            && text.ends_with(": clauses may be nested 128 deep at most"),
        "{text}"
    );
}

#[track_caller]
fn assert_refused(outcome: Result<Found>, reason: &str) {
    let outcome = outcome.map(|it| it.total);
    assert!(
        matches!(&outcome, Err(Error::Reply(it)) if it.contains(reason)),
        "{reason}: {outcome:?}"
    );
}

fn apply(expression: &str) -> Vec<Vec<u8>> {
    command("*", &format!("APPLY `{expression}` AS it"))
}

#[test]
fn the_deepest_nesting_fits_a_stack_of_two_megabytes() {
    let run = || {
        let store = &mut filled(5);
        let nested = |(open, close): (&str, &str), depth: usize| {
            format!("{}1{}", open.repeat(depth), close.repeat(depth))
        };
        for around in [
            ("(", ")"),
            ("- ", ""),
            ("~", ""),
            ("@title:", ""),
            ("(red|dog ", ")=>{$weight:2;$slop:1}"),
        ] {
            for dialect in ["DIALECT 1", "DIALECT 2"] {
                store.search(
                    &nested(around, 127),
                    &format!("{dialect} WITHSCORES EXPLAINSCORE"),
                );
                store
                    .run(Verb::Explain, &command(nested(around, 127), dialect))
                    .unwrap();
                for depth in [128, 100_000] {
                    assert_too_deep(
                        store.run(Verb::Search, &command(nested(around, depth), dialect)),
                    );
                }
            }
        }
        for around in [
            ("(", ")"),
            ("!", ""),
            ("- ", ""),
            ("1^", ""),
            ("abs(0||1&&1==1+1*", ")"),
        ] {
            store
                .run(Verb::Aggregate, &apply(&nested(around, 127)))
                .unwrap();
            for depth in [128, 100_000] {
                assert_too_deep(store.run(Verb::Aggregate, &apply(&nested(around, depth))));
            }
        }
        // A long chain is not deep.
        store
            .run(Verb::Aggregate, &apply(&nested(("1+", ""), 60_000)))
            .unwrap();
        store.search(&nested(("red|", ""), 60_000), "");
    };
    std::thread::Builder::new()
        .stack_size(2 << 20)
        .spawn(run)
        .unwrap()
        .join()
        .unwrap();
}

#[test]
fn too_many_clauses_are_refused() {
    let store = &mut filled(1);
    for (start, each, end) in [
        ("", "x ", ""),
        ("", "x|", "x"),
        ("@tag:{", "x|", "x}"),
        ("@", "title|", "body:x"),
        ("x=>{", "$slop:1;", "}"),
    ] {
        for dialect in ["DIALECT 1", "DIALECT 2"] {
            let query = format!("{start}{}{end}", each.repeat(65_537));
            assert_refused(
                store.run(Verb::Search, &command(query, dialect)),
                "65536 clauses",
            );
        }
    }
    assert_refused(
        store.run(
            Verb::Aggregate,
            &apply(&format!("{}1", "1+".repeat(65_536))),
        ),
        "65536 clauses",
    );
    assert_refused(
        store.run(Verb::Search, &command(vec![b' '; (8 << 20) + 1], "")),
        "8 MB",
    );
}

#[test]
fn too_many_rows_fields_and_steps_are_refused() {
    let store = &mut filled(1);
    for (verb, query, options, reason) in [
        (Verb::Search, "*", "LIMIT 0 1000001", "maximum of 1000000"),
        (Verb::Search, "*", "LIMIT 1000001 1", "maximum of 1000000"),
        (
            Verb::Search,
            "*=>[KNN 1000001 @v $v]",
            "",
            "not exceed 1000000",
        ),
        (
            Verb::Search,
            "*=>[KNN 1 @v $v EF_RUNTIME 4097]",
            "PARAMS 2 v x",
            "from 1 to 4096",
        ),
        (
            Verb::Search,
            "*",
            &format!("RETURN 4097 {}", "n ".repeat(4097)),
            "4096 fields",
        ),
        (
            Verb::Aggregate,
            "*",
            &"FILTER 1 ".repeat(1026),
            "1024 steps",
        ),
        (
            Verb::Aggregate,
            "*",
            &format!("GROUPBY 0 {}", "REDUCE COUNT 0 ".repeat(1025)),
            "1024 steps",
        ),
    ] {
        assert_refused(store.run(verb, &command(query, options)), reason);
    }
}

/// Steps that put one row into the cube of `count` groups.
fn explosion(count: usize) -> String {
    let list = Vec::from_iter((0..count).map(|it| it.to_string())).join(",");
    format!("APPLY split('{list}') AS a APPLY @a AS b APPLY @a AS c GROUPBY 3 @a @b @c")
}

#[test]
fn a_row_for_more_than_a_million_groups_is_refused() {
    assert_refused(
        filled(1).run(Verb::Aggregate, &command("*", &explosion(101))),
        "1000000 rows",
    );
}

#[test]
fn a_search_ends_near_its_limit_of_memory() {
    const MAX_BYTES: usize = 1 << 20;
    let mut store = Store::new("SCHEMA t TEXT");
    for nth in 0..3000 {
        store.put(
            &nth.to_string(),
            Doc::hash(&[("t", &format!("w{nth} {}", ".".repeat(2000)))]),
        );
    }
    store.keys.max_bytes = MAX_BYTES;
    let copies = String::from_iter((0..1300).map(|it| format!("t AS t{it} ")));
    for (verb, query, options) in [
        (Verb::Search, "*", "LIMIT 0 3000"),
        (Verb::Search, "*", "SORTBY t NOCONTENT LIMIT 2990 1"),
        (
            Verb::Search,
            "*",
            &format!("LIMIT 0 1 RETURN 3900 {copies}"),
        ),
        (Verb::Search, &"w* ".repeat(1000), ""),
        (Verb::Aggregate, "*", "LOAD *"),
        (
            Verb::Aggregate,
            "w1",
            &"APPLY format('%s%s',@t,@t) AS t ".repeat(40),
        ),
        (Verb::Aggregate, "w1", &explosion(100)),
    ] {
        let command = command(query, options);
        let (outcome, peak) = peak_of(|| store.run(verb, &command));
        assert_refused(outcome, "command-max-memory");
        assert!(peak < 2 * MAX_BYTES, "{options:.40}: {peak}");
    }
    // These see all documents too, but keep few.
    store.search("*", "SORTBY t DESC");
    store
        .run(Verb::Aggregate, &command("*", "SORTBY 2 @t DESC MAX 10"))
        .unwrap();
}

#[test]
fn a_long_parameter_is_not_copied_or_parsed_without_end() {
    let (store, long) = (&mut filled(1), vec![b'0'; 100_000]);
    for (verb, command) in [
        (Verb::Aggregate, apply(&format!("{}1", "$p+".repeat(1000)))),
        (Verb::Aggregate, command("*", &"FILTER $p ".repeat(1000))),
        (Verb::Search, command("@n:[$p $p] ".repeat(1000), "")),
        (Verb::Search, command("@tag:{$p} ".repeat(1000), "")),
    ] {
        let command = with_parameter(with_parameter(command, "p", &long), "v", &blob(&[0.0; 4]));
        let (outcome, peak) = peak_of(|| store.run(verb, &command));
        assert_refused(outcome, "65536 clauses");
        assert!(peak < 8 << 20, "{peak}");
    }
}

#[test]
fn each_kind_of_work_can_be_interrupted() {
    const MAX_NS: u64 = 1_000_000;
    let store = &mut filled(2000);
    store.keys.max_ns = MAX_NS;
    let many = |clause: &str| format!("{}x", format!("{clause}|").repeat(1000));
    for (verb, query, options) in [
        (Verb::Search, many("%%%running%%%"), "LIMIT 0 0"),
        (Verb::Search, many("\"red car\""), "LIMIT 0 0"),
        (Verb::Search, many("@tag:{*b}"), "LIMIT 0 0"),
        (Verb::Search, many("@n:[-inf inf]"), "LIMIT 0 0"),
        (Verb::Search, many("@place:[179 60 900 km]"), "LIMIT 0 0"),
        (Verb::Search, many("@v:[VECTOR_RANGE 99 $v]"), "LIMIT 0 0"),
        (
            Verb::Search,
            "*=>[KNN 2000 @v $v]".into(),
            "SORTBY n NOCONTENT",
        ),
        (Verb::Search, "*".into(), "SORTBY title"),
        (
            Verb::Aggregate,
            "*".into(),
            &format!("FILTER {}0", "0+".repeat(1000)),
        ),
        (
            Verb::Aggregate,
            "*".into(),
            &format!("LIMIT 0 1 {}", explosion(100)),
        ),
    ] {
        store.keys.spent_ns = 0;
        let outcome = store.run(
            verb,
            &with_parameter(command(&query, options), "v", &blob(&[0.0; 4])),
        );
        assert_eq!(
            outcome.map(|it| it.total),
            Err(Error::Interrupted),
            "{query:.40} {options:.40}"
        );
        assert!(
            store.keys.spent_ns < 2 * MAX_NS,
            "{query:.40} {options:.40}"
        );
    }
}
