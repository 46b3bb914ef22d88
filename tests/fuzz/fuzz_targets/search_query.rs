//! Any bytes as a query and as an expression: no panic, an end within the budget, and errors of one line.
#![no_main]

use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use search::{Content, Document, Error, Form, Index, Request, Result, Schema, Source, Value, Verb};

const SCHEMA: &str = "SCHEMA t TEXT INDEXEMPTY g TAG INDEXMISSING n NUMERIC p GEO v VECTOR FLAT 6 TYPE INT8 DIM 2 DISTANCE_METRIC COSINE";
const MAX_NS: u64 = 20_000_000;
const MAX_BYTES: usize = 16 << 20;

/// The key of each is its position, as one byte.
static HASHES: [Hash; 3] = [
    Hash(&[
        ("t", "red cars run"),
        ("g", "a,b c"),
        ("n", "1"),
        ("p", "1,2"),
        ("v", "ab"),
    ]),
    Hash(&[("t", "the red été"), ("g", "a"), ("n", "-2.5"), ("v", "z!")]),
    Hash(&[("t", "")]),
];

static INDEX: LazyLock<Index> = LazyLock::new(|| {
    let arguments: Vec<_> = SCHEMA.split(' ').map(str::as_bytes).collect();
    let mut index = Index::new(Arc::new(Schema::parse(&arguments).unwrap()));
    for (key, hash) in (0..).zip(&HASHES) {
        index.put(&[key], hash, None);
    }
    index
});

struct Hash(&'static [(&'static str, &'static str)]);

impl Hash {
    fn get(&self, name: &[u8]) -> Option<&'static [u8]> {
        let field = self.0.iter().find(|it| it.0.as_bytes() == name);
        field.map(|it| it.1.as_bytes())
    }
}

impl Document for Hash {
    fn contents(&self, path: &[u8]) -> Result<Vec<Content<'_>>> {
        Ok(Vec::from_iter(
            self.get(path).map(|it| Content::Bytes(it.into())),
        ))
    }

    fn value(&self, path: &[u8], _: Form) -> Result<Option<Value>> {
        Ok(self.get(path).map(|it| Value::Text(it.into())))
    }

    fn for_each_field(&self, _: Form, visit: &mut dyn FnMut(&[u8], Value) -> Result) -> Result {
        self.0
            .iter()
            .try_for_each(|(name, value)| visit(name.as_bytes(), Value::Text(Bytes::from(*value))))
    }
}

struct Budget {
    left_ns: u64,
}

impl Source for Budget {
    fn read(
        &mut self,
        key: &[u8],
        _is_use: bool,
        visit: &mut dyn FnMut(&dyn Document) -> Result,
    ) -> Result {
        visit(&HASHES[usize::from(key[0])])
    }

    fn spend(&mut self, ns: u64) -> Result {
        self.left_ns = self.left_ns.checked_sub(ns).ok_or(Error::Interrupted)?;
        Ok(())
    }

    fn max_bytes(&self) -> usize {
        MAX_BYTES
    }
}

fn run(verb: Verb, arguments: &[&[u8]], parameter: &[u8]) {
    let arguments = [arguments, &[b"PARAMS", b"2", b"p", parameter]].concat();
    let budget = &mut Budget { left_ns: MAX_NS };
    let found = Request::parse(verb, &arguments, &search::Settings::DEFAULT)
        .and_then(|request| request.finish(vec![INDEX.run(&request, budget)?], budget));
    match found {
        Ok(found) => {
            assert!(found.rows.len() as u64 <= found.total && found.total <= HASHES.len() as u64)
        }
        Err(error) => assert!(!error.to_string().contains(['\r', '\n'])),
    }
}

// The first line is the query or expression, and the rest is the parameter `$p`. The default is a number, and also a vector.
fuzz_target!(|input: &[u8]| {
    let mut lines = input.splitn(2, |byte| *byte == b'\n');
    let (text, parameter) = (
        lines.next().unwrap_or_default(),
        lines.next().unwrap_or(b"12"),
    );
    run(Verb::Search, &[text, b"DIALECT", b"1"], parameter);
    run(
        Verb::Search,
        &[text, b"DIALECT", b"2", b"WITHSCORES"],
        parameter,
    );
    run(
        Verb::Aggregate,
        &[b"*", b"APPLY", text, b"AS", b"it", b"SORTBY", b"1", b"@it"],
        parameter,
    );
});
