use keyspace::types::json::{self, JsonValue};
use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, any, prop_oneof, proptest};
use proptest::sample::select;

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

/// The texts of the matches, or the error.
fn matches(document: &JsonValue, path: &str) -> Result<Vec<String>, String> {
    let (rules, mut texts) = (Rules::default(), Vec::new());
    let selected = parse(path.as_bytes()).and_then(|path| {
        path.select(document.json(), &rules, &mut |value, _| {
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
            assert!(error.to_string().starts_with("ERR invalid JSON path"));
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
