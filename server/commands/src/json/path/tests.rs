use keyspace::types::json::{self, JsonValue};
use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, any, prop_oneof, proptest};
use proptest::sample::select;
use storage::level::{REDIS_8_10, SEARCH_PAGES};

use super::*;
use crate::error::CommandResult;
use crate::json::Rules;

const DOCUMENT: &str = r#"{"a":[1,2.5,{"a":"x","b":null}],"b":{"a":{"b":true}},"it's":[[]]}"#;

fn parse(text: &[u8]) -> CommandResult<Path<'_>> {
    Path::parse(text, &Rules::default())
}

fn document(text: &str) -> JsonValue {
    JsonValue::parse(text.as_bytes(), None).unwrap()
}

/// The texts of the matches or computed values, or the error.
fn matches(document: &JsonValue, path: &str) -> Result<Vec<String>, String> {
    let (rules, mut texts) = (Rules::default(), Vec::new());
    let selected = Query::parse(path.as_bytes(), &rules).and_then(|query| {
        query.for_each(document.json(), &rules, |value| {
            texts.push(String::from_utf8(json::text(value)).unwrap());
            Ok(())
        })
    });
    selected.map(|_| texts).map_err(|error| error.to_string())
}

/// Texts that are often paths, or nearly.
fn texts() -> impl Strategy<Value = String> {
    let tokens = select(vec![
        "$", ".", "..", "[", "]", "*", ".*", "[*]", ".a", ".b", "[0]", "[-1]", "0", "-1", "2.5",
        ":", ",", "'a'", "\"b\"", "\\", "'", "[?(", ")]", "@", "(", ")", "==", "<", "=~", "&&",
        "||", "true", " ", "é", "[?(@.a)]", "[?(@>1)]", "[0:2]",
    ]);
    vec(tokens, 0..8).prop_map(|tokens| format!("${}", tokens.concat()))
}

/// Texts that are often projections, or paths with expressions.
fn expressions() -> impl Strategy<Value = String> {
    let words = |text: &'static str| select(Vec::from_iter(text.split(' ')));
    let leaf =
        words("$ @ $.a @.a @.* $..* $.b~ 0 -1 2.5 9223372036854775807 'x' true [1,[2]] {'a':1}");
    let functions =
        "abs floor length count value first last index keys append concat match sum stddev";
    leaf.prop_map(String::from)
        .prop_recursive(4, 16, 2, move |inner| {
            let pair = (inner.clone(), inner);
            prop_oneof![
                (pair.clone(), words("+ - * / %"))
                    .prop_map(|((one, other), sign)| format!("({one}) {sign} {other}")),
                (pair.0.clone(), words(functions))
                    .prop_map(|(one, name)| format!("{one}.{name}()")),
                (pair.clone(), words(functions))
                    .prop_map(|((one, other), name)| format!("{one}.{name}({other})")),
                (pair, words("== < in nin anyof subsetof size empty"))
                    .prop_map(|((one, other), test)| format!("$..[?!{one} {test} {other}]")),
            ]
        })
}

fn quoted(name: &str, quote: char) -> String {
    let escaped = name
        .replace('\\', r"\\")
        .replace(quote, &format!("\\{quote}"));
    format!("{quote}{escaped}{quote}")
}

proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(2000))]

    #[test]
    fn any_bytes_are_a_path_or_an_error(bytes in vec(any::<u8>(), 0..12)) {
        if let Err(error) = parse(&bytes) {
            let error = error.to_string();
            assert!(error.starts_with("ERR invalid JSON path") || error.starts_with(&NOT_A_PATH.to_string()));
        }
    }

    #[test]
    fn each_location_resolves_to_its_match(text in texts().prop_filter("a path", |it| parse(it.as_bytes()).is_ok())) {
        let document = document(DOCUMENT);
        let path = parse(text.as_bytes()).expect("a path");
        let mut count = 0;
        let _ = path.select(document.json(), &Rules::default(), &mut |value, way| {
            count += 1;
            assert!(document.json().at(way) == Some(value));
            Ok(())
        });
        assert!(count <= 1 || !path.is_static());
        assert!(path.is_static() || may_search(text.as_bytes()));
    }

    #[test]
    fn legacy_paths_parse_to_the_same_steps(text in texts()) {
        if let Some(older) = text.strip_prefix('$').filter(|it| it.len() > 1 && it.starts_with(['.', '['])) {
            let steps = |text| parse(text).ok().map(|path| path.steps);
            assert_eq!(steps(older.as_bytes()), steps(text.as_bytes()));
        }
    }

    #[test]
    fn an_expression_gives_valid_json_and_releases_its_memory(text in expressions()) {
        let (document, rules) = (document(DOCUMENT), Rules::default());
        if let Ok(query) = Query::parse(format!("({text})").as_bytes(), &rules) {
            let visited = query.for_each(document.json(), &rules, |value| {
                assert_eq!(JsonValue::parse(&json::text(value), None).unwrap().json().len(), value.len());
                assert!(operand::number(value).is_none_or(|it| it.to_float().is_finite()));
                Ok(())
            });
            assert!(visited.is_err() || rules.meter.held_bytes() == 0);
        }
    }

    #[test]
    fn a_path_without_expressions_keeps_its_matches_and_its_fuel(text in texts()) {
        let document = document(DOCUMENT);
        let outcome = |level| {
            let (rules, mut ways) = (Rules::of_search(level), Vec::new());
            let path = Path::parse(text.as_bytes(), &rules).ok()?;
            let fuel = path.select(document.json(), &rules, &mut |_, way| {
                ways.push(way.to_vec());
                Ok(())
            });
            Some((ways, fuel.ok(), path.is_legacy))
        };
        if let Some(older) = outcome(SEARCH_PAGES) {
            assert_eq!(outcome(REDIS_8_10), Some(older));
        }
    }

    #[test]
    fn any_name_can_be_quoted(name in vec(any::<char>(), 0..6), quote in prop_oneof![Just('"'), Just('\'')]) {
        let name = String::from_iter(name);
        let text = format!("$[{}]", quoted(&name, quote));
        assert_eq!(parse(text.as_bytes()).unwrap().steps[..], [Step::Name(name.as_bytes().into())]);
    }
}

#[test]
fn work_is_bounded() {
    let deep = document(&("[".repeat(127) + &"]".repeat(127)));
    assert_eq!(matches(&deep, "$..*").unwrap().len(), 126);
    let nested = |count| format!("${}{}", "..[?($".repeat(count), ")]".repeat(count));
    for path in ["$..*..*..*..*..*", &nested(15)] {
        assert!(
            matches(&deep, path).unwrap_err().contains("too much work"),
            "{path}"
        );
    }
    assert!(
        matches(&deep, &nested(50_000))
            .unwrap_err()
            .contains("at most 32 nested")
    );
    assert!(
        matches(&deep, &".a".repeat(1 << 20))
            .unwrap_err()
            .contains("at most 1 MB")
    );
}

#[test]
fn expressions_are_bounded() {
    let small = document(r#"{"n":1,"s":"text"}"#);
    let error = |path: &str| matches(&small, path).unwrap_err();
    for opening in ["(", "abs(", "$.n.index(", "[", "$[?!(", "{'a':"] {
        let error = error(&format!("({}", opening.repeat(50_000)));
        assert!(error.contains("at most 32 nested"), "{opening}: {error}");
    }
    // Chains take no stack.
    let sum = |count| format!("$.n{}", " + 1".repeat(count));
    assert_eq!(matches(&small, &sum(60_000)).unwrap(), ["60001"]);
    let calls = format!("$.n{}", ".abs()".repeat(60_000));
    assert_eq!(matches(&small, &calls).unwrap(), ["1"]);
    let negations = format!("$[?{}@==1]", "!".repeat(500_001));
    assert_eq!(matches(&small, &negations).unwrap(), ["\"text\""]);
    assert!(error(&sum(70_000)).contains("at most 65536"));
    assert!(error(&format!("([{}1])", "1,".repeat(70_000))).contains("at most 65536"));

    let growing = format!("$.s{}", ".concat($.s)".repeat(10_000));
    assert!(error(&growing).contains("too much work"));
    let members = Vec::from_iter((0..20_000).map(|nth| format!("'{nth}':0"))).join(",");
    assert!(error(&format!("$[?({{{members}}}=={{{members}}})]")).contains("too much work"));
}

#[test]
fn a_function_of_the_root_is_evaluated_once_for_a_filter() {
    let numbers = document(&format!("{:?}", Vec::from_iter(0..5_000)));
    assert_eq!(matches(&numbers, "$[?(@ > avg($))]").unwrap().len(), 2_500);
    let of_each = matches(&numbers, "$[?($.append(@).avg() > 0)]");
    assert!(of_each.unwrap_err().contains("too much work"));
}

#[test]
fn patterns_are_bounded() {
    let texts = document(&format!("[\"{}\"]", "a".repeat(10_000)));
    assert_eq!(matches(&texts, "$[?(@=~'^(a+)+b')]").unwrap().len(), 0);
    assert!(
        matches(&texts, "$[?(@=~'(a{999}){999}')]")
            .unwrap_err()
            .contains("invalid pattern")
    );
    let long = format!("$[?(@=~'{}')]", "a?".repeat(5_000));
    assert!(
        matches(&texts, &long)
            .unwrap_err()
            .contains("too much work")
    );
}
