use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, any, prop_oneof, proptest};

use super::*;
use crate::types::{Follower, Large, Limits, TestRecorder};

/// What a document should hold.
#[derive(Clone, Debug)]
enum Model {
    /// Its text.
    Scalar(String),
    Array(Vec<Model>),
    Object(Vec<(String, Model)>),
}

impl Model {
    fn text(&self) -> String {
        let join = |parts: Vec<String>| parts.join(",");
        let member = |(name, value): &(String, Self)| format!("\"{name}\":{}", value.text());
        match self {
            Self::Scalar(text) => text.clone(),
            Self::Array(all) => format!("[{}]", join(all.iter().map(Self::text).collect())),
            Self::Object(all) => format!("{{{}}}", join(all.iter().map(member).collect())),
        }
    }

    fn value(&self) -> JsonValue {
        JsonValue::parse(self.text().as_bytes(), None).unwrap()
    }

    /// Follows the choices as far as there are children, and notes the way.
    fn descend(&mut self, choices: &[usize], way: &mut Vec<u32>) -> &mut Self {
        let len = match self {
            Self::Scalar(_) => 0,
            Self::Array(all) => all.len(),
            Self::Object(all) => all.len(),
        };
        let Some((choice, rest)) = choices.split_first().filter(|_| len > 0) else {
            return self;
        };
        way.push((choice % len) as u32);
        match self {
            Self::Scalar(_) => unreachable!(),
            Self::Array(all) => all[choice % len].descend(rest, way),
            Self::Object(all) => all[choice % len].1.descend(rest, way),
        }
    }

    /// Every child is found by its position and by its name.
    fn assert_is(&self, json: Json<'_>) {
        match self {
            Self::Scalar(own) => assert_eq!(text(json), own.as_bytes()),
            Self::Array(all) => {
                assert_eq!(
                    (json.len(), json.child(all.len()).is_none()),
                    (all.len(), true)
                );
                for (nth, child) in all.iter().enumerate() {
                    child.assert_is(json.child(nth).unwrap());
                }
            }
            Self::Object(all) => {
                assert_eq!((json.len(), json.member(b"?").is_none()), (all.len(), true));
                for (nth, (name, child)) in all.iter().enumerate() {
                    let (position, found) = json.member(name.as_bytes()).unwrap();
                    assert_eq!(position, nth);
                    child.assert_is(found);
                }
            }
        }
    }
}

fn models() -> impl Strategy<Value = Model> {
    let string = |len: usize| format!("\"{}\"", "x".repeat(len));
    let scalars = prop_oneof![
        2 => Just("null".to_owned()),
        1 => Just(r#""a\"b\n""#.to_owned()),
        4 => (any::<i64>(), 0..64u32).prop_map(|(number, shift)| (number >> shift).to_string()),
        12 => (0..300usize).prop_map(string),
        1 => (1000..5000usize).prop_map(string),
    ];
    scalars
        .prop_map(Model::Scalar)
        .prop_recursive(3, 120, 12, |inner| {
            let named = |all: Vec<Model>| (0..).map(|nth| format!("m{nth}")).zip(all).collect();
            prop_oneof![
                vec(inner.clone(), 0..24).prop_map(Model::Array),
                vec(inner, 0..24).prop_map(move |all| Model::Object(named(all))),
            ]
        })
}

/// One change of both. `pick` chooses among those that suit the value.
fn change(
    (document, edit): (&mut Document, &mut Edit<'_>),
    (model, way): (&mut Model, &[u32]),
    (pick, name, new): (usize, String, Model),
) {
    let value = new.value();
    match model {
        Model::Array(all) if pick % 8 > 5 => {
            // Ranges may overlap, and may end past the array.
            let starts = (0..all.len()).rev().step_by(1 + pick / 8 % 5);
            let ranges: Vec<_> = starts.map(|at| at..at + (pick >> (at % 60)) % 4).collect();
            document.remove_elements(way, &ranges, edit);
            for positions in ranges {
                all.drain(positions.start..positions.end.min(all.len()));
            }
        }
        Model::Array(all) if pick % 8 > 0 => {
            let start = pick / 8 % (all.len() + 1);
            let positions = start..all.len().min(start + pick / 256 % 4 * (pick / 1024 % 5));
            let count = pick / 8192 % 3;
            document.splice(way, positions.clone(), &vec![value; count], edit);
            all.splice(positions, vec![new; count]);
        }
        Model::Object(all) if pick % 8 > 4 && !all.is_empty() => {
            document.remove_member(way, pick / 8 % all.len(), edit);
            all.swap_remove(pick / 8 % all.len());
        }
        Model::Object(all) if pick % 8 > 0 => {
            assert_eq!(
                document.add_member(way, name.as_bytes(), value.json(), edit),
                all.len()
            );
            all.push((name, new));
        }
        _ => {
            document.set(way, value.json(), edit);
            *model = new;
        }
    }
}

proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(24))]

    #[test]
    fn memory_and_records_follow_every_change(
        changes in vec((vec(any::<usize>(), 0..4), any::<usize>(), models()), 1..40),
    ) {
        let (limits, mut recorder, mut follower) = (Limits::default(), TestRecorder::new(), Follower::<Paged>::new());
        let (mut document, mut model) = (Document::default(), Model::Object(Vec::new()));
        recorder.edit(&limits, |edit| document.set(&[], model.value().json(), edit));
        for (nth, (choices, pick, new)) in changes.into_iter().enumerate() {
            let mut way = Vec::new();
            let target = model.descend(&choices, &mut way);
            recorder.edit(&limits, |edit| change((&mut document, edit), (target, &way), (pick, format!("new{nth}"), new)));
            model.assert_is(document.root().unwrap());
            // Several changes may come before their records are written.
            let Document::Paged(paged) = &mut document else {
                assert!(recorder.records().is_empty());
                continue;
            };
            if nth % 3 == 0 {
                continue;
            }
            recorder.edit(&limits, |edit| paged.write_unwritten(edit));
            let mut meta = Vec::new();
            paged.meta(&mut meta);
            let loaded = follower.catch_up(&recorder, &meta);
            assert_eq!(text(loaded.root()), model.text().as_bytes());
            assert_eq!(loaded.memory_bytes(), paged.memory_bytes());
            let mut copy = TestRecorder::new();
            copy.edit(&limits, |edit| paged.write_all(edit));
            assert_eq!(copy.records(), recorder.records());
        }
    }

    #[test]
    fn floats_round_trip_through_text(number in any::<f64>().prop_filter("finite", |it| it.is_finite())) {
        let value = JsonValue::of(Shape::Number(Number::Float(number)));
        assert_eq!(JsonValue::parse(&text(value.json()), None).unwrap(), value);
    }

    #[test]
    fn no_cbor_panics(bytes in vec(any::<u8>(), 0..40)) {
        if let Some(value) = cbor::decode(&bytes) {
            assert_eq!(JsonValue::parse(&text(value.json()), None).unwrap(), value);
        }
    }
}

/// Redis's module writes them with ryu.
#[test]
fn floats_have_the_digits_that_redis_writes() {
    let mut seed = 1;
    let any = (0..20_000).map(|_| f64::from_bits(storage::random::next(&mut seed)));
    let short = (-325..=308).flat_map(|power| [0, 1, -15, 475].map(|it| format!("{it}e{power}")));
    let numbers = any.chain(short.map(|it| it.parse().unwrap()));
    for number in numbers.filter(|number| number.is_finite()) {
        let value = JsonValue::of(Shape::Number(Number::Float(number)));
        assert_eq!(
            text(value.json()),
            ryu::Buffer::new().format(number).as_bytes(),
            "{number:e}"
        );
    }
}

#[test]
fn a_change_in_a_large_document_writes_one_page() {
    let members: Vec<_> = (0..50_000)
        .map(|nth| format!("\"m{nth}\":[{nth}]"))
        .collect();
    let value = JsonValue::parse(format!("{{{}}}", members.join(",")).as_bytes(), None).unwrap();
    let (limits, mut recorder, mut document) =
        (Limits::default(), TestRecorder::new(), Document::default());
    let mut records_after = |way: &[u32], value: &JsonValue| {
        recorder.edit(&limits, |edit| {
            document.set(way, value.json(), edit);
            let Document::Paged(paged) = &mut document else {
                panic!("it is large");
            };
            paged.write_unwritten(edit);
        });
        recorder.records()
    };
    let before = records_after(&[], &value);
    let after = records_after(&[30_000, 0], &JsonValue::of(Shape::Null));
    let changed: Vec<_> = after
        .iter()
        .zip(&before)
        .filter(|(new, old)| new != old)
        .collect();
    assert_eq!((changed.len(), after.len()), (1, before.len()));
    assert!(changed[0].0.1.len() < 2048);
}

#[test]
fn texts_are_read_as_redis_reads_them() {
    let again = |input: &str| {
        let value = JsonValue::parse(input.as_bytes(), None).map_err(|error| error.to_string())?;
        Ok::<_, String>(String::from_utf8(text(value.json())).unwrap())
    };
    assert_eq!(
        again(r#"{"a":1, "b":2, "a":[3]}"#).unwrap(),
        r#"{"a":[3],"b":2}"#
    );
    assert_eq!(
        again("[1.0, 1e2, 1e16, -0, 18446744073709551615]").unwrap(),
        "[1.0,100.0,1e16,-0.0,18446744073709551615]"
    );
    assert_eq!(again(r#""\u0001\/\n\u00e9""#).unwrap(), r#""\u0001/\né""#);
    let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
    assert!(again(&nested(MAX_DEPTH)).is_ok());
    assert!(
        again(&nested(1_000_000))
            .unwrap_err()
            .contains("127 levels")
    );
}

#[test]
fn cbor_has_typed_arrays() {
    // {"v": i8 [1, -2], "h": f16 [1.5], "n": -3}
    let bytes = b"\xa3\x61v\xd8\x48\x42\x01\xfe\x61h\xd8\x54\x42\x00\x3e\x61n\x22";
    assert_eq!(
        text(cbor::decode(bytes).unwrap().json()),
        br#"{"v":[1,-2],"h":[1.5],"n":-3}"#
    );
    assert!((0..bytes.len()).all(|len| cbor::decode(&bytes[..len]).is_none()));
    assert!(cbor::decode(&[0x81; 100_000]).is_none());
}
