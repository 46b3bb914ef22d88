//! Random documents, and random queries that know their matches. Nothing here uses the crate's code.

use std::ops::Range;

use rand::seq::IndexedRandom;
use rand::{RngExt as _, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::store::{Doc, Item, blob};

/// Words with their stems.
const WORDS: &[(&str, &str)] = &[
    ("run", "run"),
    ("runs", "run"),
    ("running", "run"),
    ("dog", "dog"),
    ("dogs", "dog"),
    ("car", "car"),
    ("cars", "car"),
    ("cart", "cart"),
    ("red", "red"),
    ("read", "read"),
    ("blue", "blue"),
    ("été", "été"),
];
const TAGS: &[&str] = &["a", "ab", "b", "new york", "sci-fi", "ü"];
const FIELDS: [&str; 6] = ["title", "body", "tag", "n", "place", "v"];

/// The arguments of FT.CREATE for [`Record`]s.
pub(crate) fn definition(is_json: bool) -> String {
    format!(
        "ON {} SCHEMA title TEXT WEIGHT 2 INDEXMISSING body TEXT NOSTEM tag TAG INDEXMISSING n NUMERIC INDEXMISSING place GEO \
         v VECTOR FLAT 6 TYPE FLOAT32 DIM 4 DISTANCE_METRIC L2",
        if is_json { "JSON" } else { "HASH" }
    )
}

/// The meaning of a document. A field without values is missing. In a hash, only tags have several.
#[derive(Clone, Debug, Default)]
pub(crate) struct Record {
    /// The values of `title` and of `body`, as words.
    texts: [Vec<Vec<&'static str>>; 2],
    tags: Vec<&'static str>,
    pub(crate) numbers: Vec<f64>,
    points: Vec<(f64, f64)>,
    vectors: Vec<Vec<f64>>,
    /// The field that is malformed.
    pub(crate) flaw: Option<&'static str>,
}

impl Record {
    /// The distance of its nearest vector.
    pub(crate) fn distance(&self, query: &[f64]) -> Option<f64> {
        let distance =
            |vector: &Vec<f64>| vector.iter().zip(query).map(|(a, b)| (a - b).powi(2)).sum();
        self.vectors.iter().map(distance).reduce(f64::min)
    }

    pub(crate) fn doc(&self, is_json: bool) -> Doc {
        let string = |text: String| {
            if is_json {
                Item::String(text)
            } else {
                Item::Bytes(text.into())
            }
        };
        let text = |words: &Vec<&str>| string(words.join(", the ").to_uppercase());
        let number = |it: &f64| {
            if is_json {
                Item::Number(*it)
            } else {
                string(it.to_string())
            }
        };
        let tags = match is_json || self.tags.is_empty() {
            true => self
                .tags
                .iter()
                .map(|it| string(it.to_uppercase()))
                .collect(),
            false => vec![string(self.tags.join(" , ").to_uppercase())],
        };
        let values: [Vec<Item>; 5] = [
            self.texts[0].iter().map(text).collect(),
            self.texts[1].iter().map(text).collect(),
            tags,
            self.numbers.iter().map(number).collect(),
            self.points
                .iter()
                .map(|(x, y)| string(format!("{x},{y}")))
                .collect(),
        ];
        let mut fields = Vec::new();
        for (name, mut items) in FIELDS.into_iter().zip(values) {
            match items.len() {
                0 if is_json && name == "n" => fields.push((name, Item::Null)),
                2 => fields.push((name, Item::Array([vec![Item::Null], items].concat()))),
                _ => fields.extend(items.drain(..).map(|it| (name, it))),
            }
        }
        fields.extend(self.vectors.iter().map(|it| match is_json {
            true => ("v", Item::Array(it.iter().map(number).collect())),
            false => ("v", Item::Bytes(blob(it))),
        }));
        if let Some(name) = self.flaw {
            fields.retain(|it| it.0 != name);
            fields.push((
                name,
                if is_json {
                    Item::Object
                } else {
                    string("wrong".into())
                },
            ));
        }
        Doc(fields)
    }
}

/// Tells whether a record matches.
type Test = Box<dyn Fn(&Record) -> bool>;

/// A query in brackets. It may use `$v`.
pub(crate) struct Query {
    pub(crate) text: String,
    pub(crate) test: Test,
}

fn query(text: String, test: impl Fn(&Record) -> bool + 'static) -> Query {
    Query {
        text: format!("({text})"),
        test: Box::new(test),
    }
}

pub(crate) struct Random(pub(crate) ChaCha8Rng);

impl Random {
    pub(crate) fn new(seed: u64) -> Self {
        Self(ChaCha8Rng::seed_from_u64(seed))
    }

    pub(crate) fn below(&mut self, end: usize) -> usize {
        self.0.random_range(0..end)
    }

    pub(crate) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        *choices.choose(&mut self.0).unwrap()
    }

    pub(crate) fn floats(&mut self, count: usize, range: Range<f64>) -> Vec<f64> {
        (0..count)
            .map(|_| self.0.random_range(range.clone()))
            .collect()
    }

    fn several<T>(&mut self, counts: Range<usize>, make: fn(&mut Self) -> T) -> Vec<T> {
        (0..self.0.random_range(counts))
            .map(|_| make(self))
            .collect()
    }

    fn number(&mut self) -> f64 {
        self.pick(&[-1e9, -2.5, -1.0, -0.0, 0.0, 0.5, 1.0, 2.0, 3.0, 7.0, 1e9])
    }

    /// Near the date line.
    fn point(&mut self) -> (f64, f64) {
        (
            self.pick(&[-1.0, 1.0]) * self.0.random_range(177.0..180.0),
            self.0.random_range(58.0..62.0),
        )
    }

    /// Its numbers are coarse, so distances are exact and often tie.
    pub(crate) fn vector(&mut self) -> Vec<f64> {
        (0..4).map(|_| self.below(7) as f64 / 2.0 - 1.5).collect()
    }

    /// Gives one field of a record new values. Now and then it makes the record malformed.
    pub(crate) fn change(&mut self, record: &mut Record, is_json: bool) {
        let counts = self
            .pick(&[0..1, 1..2, 1..2, 1..if is_json { 4 } else { 2 }].each_ref())
            .clone();
        match self.below(FIELDS.len()) {
            nth @ (0 | 1) => {
                record.texts[nth] =
                    self.several(counts, |it| it.several(1..7, |it| it.pick(WORDS).0))
            }
            2 => record.tags = self.several(0..4, |it| it.pick(TAGS)),
            3 => record.numbers = self.several(counts, Self::number),
            4 => record.points = self.several(counts, Self::point),
            _ => record.vectors = self.several(counts, Self::vector),
        }
        // Any bytes are a text or a tag of a hash.
        record.flaw =
            (self.below(12) == 0).then(|| self.pick(&FIELDS[if is_json { 0 } else { 3 }..]));
    }

    pub(crate) fn record(&mut self, is_json: bool) -> Record {
        let mut record = Record::default();
        (0..15).for_each(|_| self.change(&mut record, is_json));
        record
    }

    /// `vector` is the value of `$v`.
    pub(crate) fn query(&mut self, depth: usize, vector: &[f64]) -> Query {
        if depth == 0 {
            return self.clause(vector);
        }
        let (a, b) = (self.query(depth - 1, vector), self.query(depth - 1, vector));
        match self.below(6) {
            0 | 1 => query(format!("{} {}", a.text, b.text), move |it| {
                (a.test)(it) && (b.test)(it)
            }),
            2 | 3 => query(format!("{}|{}", a.text, b.text), move |it| {
                (a.test)(it) || (b.test)(it)
            }),
            4 => query(format!("{} ~{}", a.text, b.text), a.test),
            _ => query(format!("-{}", a.text), move |it| !(a.test)(it)),
        }
    }

    fn clause(&mut self, vector: &[f64]) -> Query {
        match self.below(14) {
            0..=4 => self.words(),
            5 => {
                let (a, b) = (self.pick(TAGS), self.pick(TAGS));
                query(
                    format!("@tag:{{ {} | \"{b}\" }}", a.replace('-', "\\-")),
                    move |it| it.tags.contains(&a) || it.tags.contains(&b),
                )
            }
            6 => query("@tag:{A*}".into(), |it| {
                it.tags.iter().any(|it| it.starts_with('a'))
            }),
            7 | 8 => self.range(),
            9 => {
                let (centre, radius_km) = (self.point(), self.0.random_range(10.0..300.0));
                query(
                    format!("@place:[{} {} {radius_km} km]", centre.0, centre.1),
                    move |it| {
                        it.points
                            .iter()
                            .any(|it| apart_km(*it, centre) <= radius_km)
                    },
                )
            }
            10 => match self.below(3) {
                0 => query("ismissing(@title)".into(), |it| it.texts[0].is_empty()),
                1 => query("ismissing(@tag)".into(), |it| it.tags.is_empty()),
                _ => query("ismissing(@n)".into(), |it| it.numbers.is_empty()),
            },
            11 | 12 => {
                let (radius, vector) = (self.below(40) as f64 / 4.0, vector.to_vec());
                query(format!("@v:[VECTOR_RANGE {radius} $v]"), move |it| {
                    it.distance(&vector).is_some_and(|it| it <= radius)
                })
            }
            _ => query("*".into(), |_| true),
        }
    }

    fn range(&mut self) -> Query {
        let (a, b) = (self.number(), self.number());
        let (text, test): (_, fn(f64, f64, f64) -> bool) = match self.below(7) {
            0 => (format!("@n:[{a} {b}]"), |it, a, b| a <= it && it <= b),
            1 => (format!("@n:[({a} ({b}]"), |it, a, b| a < it && it < b),
            2 => (format!("@n:[-inf ({b}]"), |it, _, b| it < b),
            3 => (format!("@n:[{a} +inf]"), |it, a, _| it >= a),
            4 => (format!("@n>{a}"), |it, a, _| it > a),
            5 => (format!("@n<={a}"), |it, a, _| it <= a),
            _ => (format!("@n=={a}"), |it, a, _| it == a),
        };
        query(text, move |record| {
            record.numbers.iter().any(|it| test(*it, a, b))
        })
    }

    fn words(&mut self) -> Query {
        /// Takes the words of one value, and whether its field has stems.
        type OfValue = Box<dyn Fn(&[&str], bool) -> bool>;
        let ((word, stem), (next, _)) = (self.pick(WORDS), self.pick(WORDS));
        let start: String = word.chars().take(2).collect();
        let end: String = word.chars().skip(1).collect();
        let (scope, fields) = self.pick(&[
            ("", &[0, 1][..]),
            ("@title:", &[0]),
            ("@body:", &[1]),
            ("@title|body:", &[0, 1]),
        ]);
        // Unless a query names fields, the stem itself is also found in those without stems.
        let forms = [word, if scope.is_empty() { stem } else { word }];
        let (text, test): (_, OfValue) = match self.below(8) {
            0 => (
                format!("{start}*"),
                Box::new(move |all, _| all.iter().any(|it| it.starts_with(&start))),
            ),
            1 => (
                format!("*{end}"),
                Box::new(move |all, _| all.iter().any(|it| it.ends_with(&end))),
            ),
            2 => (
                format!("*{end}*"),
                Box::new(move |all, _| all.iter().any(|it| it.contains(&end))),
            ),
            3 => (
                format!("%{word}%"),
                Box::new(move |all, _| all.iter().any(|it| edits(it, word) <= 1)),
            ),
            4 | 5 => (
                format!("\"{word} {next}\""),
                Box::new(move |all, _| all.windows(2).any(|it| it == [word, next])),
            ),
            _ => (
                word.to_owned(),
                Box::new(move |all, has_stems| {
                    all.iter()
                        .any(|it| forms.contains(it) || (has_stems && WORDS.contains(&(it, stem))))
                }),
            ),
        };
        query(format!("{scope}{text}"), move |record| {
            fields
                .iter()
                .any(|&nth| record.texts[nth].iter().any(|it| test(it, nth == 0)))
        })
    }
}

/// The distance on the earth, from the chord between the points.
fn apart_km(a: (f64, f64), b: (f64, f64)) -> f64 {
    let in_space = |(x, y): (f64, f64)| {
        let (x, y) = (x.to_radians(), y.to_radians());
        [y.cos() * x.cos(), y.cos() * x.sin(), y.sin()]
    };
    let squares = in_space(a)
        .into_iter()
        .zip(in_space(b))
        .map(|(a, b)| (a - b).powi(2));
    2.0 * 6_372.797_560_856 * (squares.sum::<f64>().sqrt() / 2.0).asin()
}

/// The Levenshtein distance.
fn edits(a: &str, b: &str) -> usize {
    let mut row: Vec<_> = (0..=b.chars().count()).collect();
    for letter in a.chars() {
        let mut next = vec![row[0] + 1];
        for (at, other) in b.chars().enumerate() {
            next.push(
                (row[at] + usize::from(letter != other))
                    .min(row[at + 1] + 1)
                    .min(next[at] + 1),
            );
        }
        row = next;
    }
    row[row.len() - 1]
}
