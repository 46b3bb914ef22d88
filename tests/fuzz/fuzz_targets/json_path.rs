//! Any bytes as a path, on any document: no panic, an end within the path's budget, and each way leads to its match.
#![no_main]

use commands::json::Rules;
use commands::json::path::Path;
use libfuzzer_sys::fuzz_target;
use keyspace::types::json::JsonValue;

/// For inputs that bring none.
const DOCUMENT: &[u8] = br#"{"a":[1,2.5,{"a":"x","b":null}],"b":{"a":{"b":true}},"":[[]]}"#;

// The first line is the path, and the rest is the document.
fuzz_target!(|input: &[u8]| {
    let rules = Rules::default();
    let mut lines = input.splitn(2, |byte| *byte == b'\n');
    let Some(Ok(path)) = lines.next().map(|text| Path::parse(text, &rules)) else {
        return;
    };
    let Ok(document) = JsonValue::parse(lines.next().unwrap_or(DOCUMENT), None) else {
        return;
    };
    let root = document.json();
    // A refusal is fine.
    let _ = path.select(root, &rules, &mut |value, way| {
        assert!(root.at(way) == Some(value));
        Ok(())
    });
});
