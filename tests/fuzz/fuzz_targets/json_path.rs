//! Any bytes as a path or projection, on any document: no panic, an end within the budget, each way leads to its match, and each computed
//! value is valid JSON.
#![no_main]

use commands::json::Rules;
use commands::json::path::Query;
use keyspace::types::json::{self, JsonValue, Number, Shape};
use libfuzzer_sys::fuzz_target;

/// For inputs that bring none.
const DOCUMENT: &[u8] =
    br#"{"a":[1,2.5,{"a":"x","b":null}],"b":{"a":{"b":true}},"":[[]],"n":[-9223372036854775808,1e308,0]}"#;

// The first line is the path, and the rest is the document.
fuzz_target!(|input: &[u8]| {
    let rules = Rules::default();
    let mut lines = input.splitn(2, |byte| *byte == b'\n');
    let Some(Ok(query)) = lines.next().map(|text| Query::parse(text, &rules)) else {
        return;
    };
    let Ok(document) = JsonValue::parse(lines.next().unwrap_or(DOCUMENT), None) else {
        return;
    };
    let root = document.json();
    // A refusal is fine.
    let _ = match &query {
        Query::Path(path) => path.select(root, &rules, &mut |value, way| {
            assert!(root.at(way) == Some(value));
            Ok(())
        }),
        Query::Projection(_) | Query::Either(..) => query.for_each(root, &rules, |value| {
            assert!(!matches!(value.shape(), Shape::Number(Number::Float(it)) if !it.is_finite()));
            assert!(JsonValue::parse(&json::text(value), None).is_ok());
            Ok(())
        }),
    };
});
