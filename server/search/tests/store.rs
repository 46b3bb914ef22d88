//! An owner of indexes: documents in memory, and commands as lines of text.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use search::{
    Content, Document, Error, Form, Found, Index, Part, Request, Result, Schema, Source, Value,
    Verb, number_text,
};

/// The value of a hash's field, or a JSON value.
#[derive(Clone, Debug)]
pub(crate) enum Item {
    Bytes(Vec<u8>),
    String(String),
    Number(f64),
    Bool(bool),
    Null,
    Array(Vec<Item>),
    Object,
}

impl Item {
    fn content(&self) -> Content<'_> {
        match self {
            Self::Bytes(bytes) => Content::Bytes(bytes.into()),
            Self::String(text) => Content::String(text.as_bytes()),
            Self::Number(number) => Content::Number(*number),
            Self::Bool(it) => Content::Bool(*it),
            Self::Null => Content::Null,
            Self::Array(items) => Content::Array(items.iter().map(Self::content).collect()),
            Self::Object => Content::Object,
        }
    }

    fn value(&self, form: Form) -> Value {
        let text = || Value::Text(format!("{self:?}").into());
        match (self, form) {
            (Self::Bytes(bytes), _) => Value::Text(bytes.clone().into()),
            (_, Form::All | Form::Expanded) => Value::pair(&self.value(Form::Element), text()),
            (Self::Array(items), Form::Element) => items
                .first()
                .map_or(Value::Null, |it| it.value(Form::First)),
            (Self::String(text), _) => Value::Text(text.clone().into()),
            (Self::Number(number), _) => Value::Number(*number),
            _ => text(),
        }
    }
}

/// Paths with their values. A JSON path with several matches is listed once for each.
#[derive(Clone, Debug, Default)]
pub(crate) struct Doc(pub(crate) Vec<(&'static str, Item)>);

impl Doc {
    pub(crate) fn hash(fields: &[(&'static str, &str)]) -> Self {
        let field = |&(name, value): &(_, &str)| (name, Item::Bytes(value.into()));
        Self(fields.iter().map(field).collect())
    }

    /// A hash with a FLOAT32 vector in `v`, and a number in `n`.
    pub(crate) fn of_vector(vector: &[f64], number: usize) -> Self {
        Self(vec![
            ("v", Item::Bytes(blob(vector))),
            ("n", Item::Bytes(number.to_string().into())),
        ])
    }

    fn matches(&self, path: &[u8]) -> impl Iterator<Item = &Item> {
        self.0
            .iter()
            .filter(move |it| it.0.as_bytes() == path)
            .map(|it| &it.1)
    }
}

impl Document for Doc {
    fn contents(&self, path: &[u8]) -> Result<Vec<Content<'_>>> {
        Ok(self.matches(path).map(Item::content).collect())
    }

    fn value(&self, path: &[u8], form: Form) -> Result<Option<Value>> {
        Ok(self.matches(path).next().map(|it| it.value(form)))
    }

    fn for_each_field(&self, form: Form, visit: &mut dyn FnMut(&[u8], Value) -> Result) -> Result {
        self.0
            .iter()
            .try_for_each(|(name, item)| visit(name.as_bytes(), item.value(form)))
    }
}

/// The documents of a [`Store`], with the limits and the costs of its searches.
pub(crate) struct Keys {
    docs: BTreeMap<Vec<u8>, Doc>,
    pub(crate) max_bytes: usize,
    pub(crate) max_ns: u64,
    /// The work that searches have reported. No clock is read.
    pub(crate) spent_ns: u64,
    pub(crate) reads: usize,
}

impl Source for Keys {
    fn read(
        &mut self,
        key: &[u8],
        _is_use: bool,
        visit: &mut dyn FnMut(&dyn Document) -> Result,
    ) -> Result {
        self.reads += 1;
        visit(&self.docs[key])
    }

    fn spend(&mut self, ns: u64) -> Result {
        self.spent_ns += ns;
        match self.spent_ns > self.max_ns {
            true => Err(Error::Interrupted),
            false => Ok(()),
        }
    }

    fn max_bytes(&self) -> usize {
        self.max_bytes
    }
}

/// An index and its documents.
pub(crate) struct Store {
    pub(crate) index: Index,
    pub(crate) keys: Keys,
}

impl Store {
    /// `definition` has the arguments of FT.CREATE after the name.
    pub(crate) fn new(definition: &str) -> Self {
        let schema = Schema::parse(&slices(&arguments(definition))).unwrap();
        Self {
            index: Index::new(Arc::new(schema)),
            keys: Keys {
                docs: BTreeMap::new(),
                max_bytes: usize::MAX,
                max_ns: u64::MAX,
                spent_ns: 0,
                reads: 0,
            },
        }
    }

    pub(crate) fn put(&mut self, key: &str, doc: Doc) {
        self.index.put(key.as_bytes(), &doc, None);
        self.keys.docs.insert(key.into(), doc);
    }

    pub(crate) fn remove(&mut self, key: &str) {
        self.index.remove(key.as_bytes());
        self.keys.docs.remove(key.as_bytes());
    }

    /// Does all the work of the graphs.
    pub(crate) fn settle(&mut self) {
        while self.index.needs_upkeep() {
            assert!(self.index.upkeep());
        }
        assert!(!self.index.upkeep());
    }

    pub(crate) fn part(&mut self, verb: Verb, arguments: &[Vec<u8>]) -> Result<Part> {
        self.index.run(
            &Request::parse(verb, &slices(arguments), &search::Settings::DEFAULT)?,
            &mut self.keys,
        )
    }

    pub(crate) fn run(&mut self, verb: Verb, arguments: &[Vec<u8>]) -> Result<Found> {
        let arguments = slices(arguments);
        let request = Request::parse(verb, &arguments, &search::Settings::DEFAULT)?;
        let part = self.index.run(&request, &mut self.keys)?;
        request.finish(vec![part], &mut self.keys)
    }

    /// FT.SEARCH, which must succeed.
    #[track_caller]
    pub(crate) fn search(&mut self, query: &str, options: &str) -> Found {
        match self.run(Verb::Search, &command(query, options)) {
            Ok(found) => found,
            Err(error) => panic!("{query} {options}: {error}"),
        }
    }

    /// FT.SEARCH with `vector` as the parameter `$v`.
    #[track_caller]
    pub(crate) fn search_near(&mut self, query: &str, options: &str, vector: &[u8]) -> Found {
        match self.run(
            Verb::Search,
            &with_parameter(command(query, options), "v", vector),
        ) {
            Ok(found) => found,
            Err(error) => panic!("{query} {options}: {error}"),
        }
    }
}

/// Splits a line at spaces, except between backticks.
pub(crate) fn arguments(line: &str) -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    for (nth, piece) in line.split('`').enumerate() {
        match nth % 2 {
            0 => all.extend(piece.split_whitespace().map(Vec::from)),
            _ => all.push(piece.into()),
        }
    }
    all
}

/// The arguments of a search in dialect 2, unless `options` names another.
pub(crate) fn command(query: impl AsRef<[u8]>, options: &str) -> Vec<Vec<u8>> {
    [
        vec![query.as_ref().to_vec()],
        arguments("DIALECT 2"),
        arguments(options),
    ]
    .concat()
}

pub(crate) fn with_parameter(mut command: Vec<Vec<u8>>, name: &str, value: &[u8]) -> Vec<Vec<u8>> {
    command.extend([b"PARAMS", &b"2"[..], name.as_bytes(), value].map(Vec::from));
    command
}

pub(crate) fn slices(arguments: &[Vec<u8>]) -> Vec<&[u8]> {
    arguments.iter().map(Vec::as_slice).collect()
}

/// A vector as FLOAT32.
pub(crate) fn blob(vector: &[f64]) -> Vec<u8> {
    vector
        .iter()
        .flat_map(|it| (*it as f32).to_le_bytes())
        .collect()
}

pub(crate) fn keys(found: &Found) -> Vec<&str> {
    found
        .rows
        .iter()
        .map(|it| str::from_utf8(&it.key).unwrap())
        .collect()
}

/// The numbers that all rows have in a field.
#[track_caller]
pub(crate) fn numbers(found: &Found, name: &str) -> Vec<f64> {
    let values = found
        .rows
        .iter()
        .map(|row| row.fields.iter().find(|it| it.0 == name));
    let number = |field: Option<&(Bytes, Value)>| match field {
        Some((_, Value::Number(number))) => *number,
        other => panic!("{name} is {other:?}"),
    };
    values.map(number).collect()
}

/// The fields of all rows, such as `a=1 b='x'; a=2`.
pub(crate) fn table(found: &Found) -> String {
    fn spell(value: &Value) -> String {
        match value {
            Value::Pair(_) => spell(value.shown()),
            Value::Map(map) => format!("{{{}}}", fields(map)),
            Value::Null => "null".to_owned(),
            Value::Number(number) => number_text(*number),
            Value::Text(text) => format!("'{}'", String::from_utf8_lossy(text)),
            Value::List(list) => format!("[{}]", Vec::from_iter(list.iter().map(spell)).join(",")),
        }
    }
    fn fields(fields: &[(Bytes, Value)]) -> String {
        let field =
            |(name, value): &(Bytes, Value)| format!("{}={}", name.escape_ascii(), spell(value));
        Vec::from_iter(fields.iter().map(field)).join(" ")
    }
    let rows = found.rows.iter().map(|it| fields(&it.fields));
    Vec::from_iter(rows).join("; ")
}
