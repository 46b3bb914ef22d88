//! What one index answers to a request, and its encoding between nodes.
//!
//! Nodes of different versions exchange parts, so fields are only ever added.

use bytes::Bytes;
use prost::Message;

use crate::summary::Summary;
use crate::value::Value;

/// The memory of a row, and of each of its fields besides the value.
const ROW_BYTES: usize = 160;
const NAME_BYTES: usize = 48;

/// A document that was found, or a group of them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Row {
    /// Its key; empty for a group.
    pub key: Bytes,
    /// Its score, if it has matched a query.
    pub score: Option<f64>,
    /// Its distance, if it is among the nearest neighbours.
    pub(crate) distance: Option<f64>,
    /// Its value for the SORTBY of FT.SEARCH.
    pub sort: Value,
    /// Its payload, for WITHPAYLOADS.
    pub payload: Option<Bytes>,
    /// How its score came about, for EXPLAINSCORE. In an aggregation, the words that it has matched.
    pub explanation: Value,
    /// It is one index's share of a group. Its fields are the group's keys, and the states of the reducers.
    pub(crate) is_share: bool,
    /// Its fields, by name.
    pub fields: Vec<(Bytes, Value)>,
}

impl Row {
    pub(crate) fn find(&self, name: &[u8]) -> Option<&Value> {
        let field = self.fields.iter().find(|(it, _)| it == name);
        field.map(|(_, value)| value)
    }

    pub(crate) fn get(&self, name: &[u8]) -> &Value {
        self.find(name).unwrap_or(&Value::Null)
    }

    /// The work of finding a field.
    pub(crate) fn lookup_ns(&self, name: &[u8]) -> u64 {
        (self.fields.len() * (3 + name.len() / 16)) as u64
    }

    pub(crate) fn set(&mut self, name: &Bytes, value: Value) {
        match self.fields.iter_mut().find(|(it, _)| it == name) {
            Some((_, old)) => *old = value,
            None => self.fields.push((name.clone(), value)),
        }
    }

    /// About the memory that it takes.
    pub fn bytes(&self) -> usize {
        let fields = self
            .fields
            .iter()
            .map(|(name, value)| NAME_BYTES + name.len() + value.bytes());
        let extras = self.payload.as_ref().map_or(0, Bytes::len) + self.explanation.bytes();
        ROW_BYTES + self.key.len() + self.sort.bytes() + extras + fields.sum::<usize>()
    }
}

/// The counts on which the scores of a query depend.
#[derive(Clone, PartialEq, Message)]
pub struct Statistics {
    /// All documents.
    #[prost(uint64, tag = "1")]
    pub(crate) documents: u64,
    /// The words of all documents.
    #[prost(uint64, tag = "2")]
    pub(crate) words: u64,
    /// For each word of the query, the documents that have it.
    #[prost(uint64, repeated, tag = "3")]
    pub(crate) frequencies: Vec<u64>,
}

impl Statistics {
    /// Adds those of another index.
    pub fn add(&mut self, other: &Self) {
        self.documents += other.documents;
        self.words += other.words;
        self.frequencies
            .resize(self.frequencies.len().max(other.frequencies.len()), 0);
        self.frequencies
            .iter_mut()
            .zip(&other.frequencies)
            .for_each(|(sum, it)| *sum += it);
    }
}

/// The answer of one index.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Part {
    /// Identifies the index's definition. Its owner sets it, and merges only parts that agree.
    pub definition: Bytes,
    /// Its counts, after [`Stage::Count`](crate::Stage::Count).
    pub statistics: Statistics,
    /// Its state, for FT.INFO.
    pub summary: Summary,
    /// What FT.PROFILE tells about it. Its owner sets them.
    pub profiles: Vec<Bytes>,
    pub(crate) total: u64,
    pub(crate) rows: Vec<Row>,
}

/// The result of a request.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Found {
    /// The number of rows without LIMIT.
    pub total: u64,
    /// The rows within it.
    pub rows: Vec<Row>,
}

#[derive(Message)]
struct PartMessage {
    #[prost(bytes = "bytes", tag = "1")]
    definition: Bytes,
    #[prost(message, required, tag = "2")]
    statistics: Statistics,
    #[prost(message, required, tag = "3")]
    summary: Summary,
    #[prost(uint64, tag = "4")]
    total: u64,
    #[prost(message, repeated, tag = "5")]
    rows: Vec<RowMessage>,
    #[prost(bytes = "bytes", repeated, tag = "6")]
    profiles: Vec<Bytes>,
}

#[derive(Message)]
struct RowMessage {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(double, optional, tag = "2")]
    score: Option<f64>,
    #[prost(double, optional, tag = "3")]
    distance: Option<f64>,
    #[prost(message, required, tag = "4")]
    sort: FieldMessage,
    #[prost(message, repeated, tag = "5")]
    fields: Vec<FieldMessage>,
    #[prost(bytes = "bytes", optional, tag = "6")]
    payload: Option<Bytes>,
    #[prost(message, optional, tag = "7")]
    explanation: Option<FieldMessage>,
    #[prost(bool, tag = "8")]
    is_share: bool,
}

#[derive(Message)]
struct FieldMessage {
    #[prost(bytes = "bytes", tag = "1")]
    name: Bytes,
    #[prost(double, optional, tag = "2")]
    number: Option<f64>,
    #[prost(bytes = "bytes", optional, tag = "3")]
    text: Option<Bytes>,
    #[prost(bool, tag = "4")]
    is_list: bool,
    #[prost(message, repeated, tag = "5")]
    list: Vec<FieldMessage>,
    /// `list` has the fields of a map.
    #[prost(bool, tag = "6")]
    is_map: bool,
    /// The other fields are only what replies show.
    #[prost(message, optional, boxed, tag = "7")]
    operand: Option<Box<FieldMessage>>,
}

impl FieldMessage {
    fn of((name, value): (Bytes, Value)) -> Self {
        let mut field = Self {
            name,
            ..Self::default()
        };
        match value {
            Value::Null => {}
            Value::Map(map) => {
                (field.is_map, field.list) = (true, map.into_iter().map(Self::of).collect())
            }
            Value::Pair(pair) => {
                let (operand, shown) = std::sync::Arc::unwrap_or_clone(pair);
                field = Self::of((field.name, shown));
                field.operand = Some(Self::unnamed(operand).into());
            }
            Value::Number(number) => field.number = Some(number),
            Value::Text(text) => field.text = Some(text),
            Value::List(list) => {
                (field.is_list, field.list) = (true, list.into_iter().map(Self::unnamed).collect())
            }
        }
        field
    }

    fn unnamed(value: Value) -> Self {
        Self::of((Bytes::new(), value))
    }

    fn into_field(self) -> (Bytes, Value) {
        (self.name.clone(), self.into_value())
    }

    fn into_value(mut self) -> Value {
        if let Some(operand) = self.operand.take() {
            return Value::pair(&operand.into_value(), self.into_value());
        }
        match (self.number, self.text, self.is_list) {
            (Some(number), ..) => Value::Number(number),
            (_, Some(text), _) => Value::Text(text),
            (.., true) => Value::List(self.list.into_iter().map(Self::into_value).collect()),
            _ if self.is_map => Value::Map(self.list.into_iter().map(Self::into_field).collect()),
            _ => Value::Null,
        }
    }
}

impl Part {
    /// The keys of its rows.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.rows.iter().map(|it| &it.key[..])
    }

    /// Its bytes for another node.
    pub fn encode(self) -> Vec<u8> {
        let row = |row: Row| RowMessage {
            key: row.key,
            score: row.score,
            distance: row.distance,
            sort: FieldMessage::unnamed(row.sort),
            is_share: row.is_share,
            payload: row.payload,
            explanation: Some(row.explanation)
                .filter(|it| *it != Value::Null)
                .map(FieldMessage::unnamed),
            fields: row.fields.into_iter().map(FieldMessage::of).collect(),
        };
        PartMessage {
            definition: self.definition,
            statistics: self.statistics,
            summary: self.summary,
            total: self.total,
            profiles: self.profiles,
            rows: self.rows.into_iter().map(row).collect(),
        }
        .encode_to_vec()
    }

    /// Reads what [`Self::encode`] has written.
    pub fn decode(bytes: Bytes) -> Option<Self> {
        let row = |row: RowMessage| Row {
            key: row.key,
            score: row.score,
            distance: row.distance,
            sort: row.sort.into_value(),
            is_share: row.is_share,
            payload: row.payload,
            explanation: row
                .explanation
                .map_or(Value::Null, FieldMessage::into_value),
            fields: row
                .fields
                .into_iter()
                .map(FieldMessage::into_field)
                .collect(),
        };
        let part = PartMessage::decode(bytes).ok()?;
        Some(Self {
            definition: part.definition,
            statistics: part.statistics,
            summary: part.summary,
            total: part.total,
            profiles: part.profiles,
            rows: part.rows.into_iter().map(row).collect(),
        })
    }
}
