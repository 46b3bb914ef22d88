//! FLAT is exact for each type and metric, although the index has only codes.

use half::{bf16, f16};

use crate::random::Random;
use crate::store::{Doc, Item, Store, blob, keys, numbers};

const METRICS: [&str; 3] = ["L2", "IP", "COSINE"];

/// A number's bytes in a type, and the value that these have.
fn encode(element: &str, number: f64) -> (Vec<u8>, f64) {
    let (half, brain) = (f16::from_f32(number as f32), bf16::from_f32(number as f32));
    match element {
        "FLOAT64" => (number.to_le_bytes().into(), number),
        "FLOAT32" => ((number as f32).to_le_bytes().into(), (number as f32).into()),
        "FLOAT16" => (half.to_le_bytes().into(), half.into()),
        "BFLOAT16" => (brain.to_le_bytes().into(), brain.into()),
        "INT8" => ((number as i8).to_le_bytes().into(), (number as i8).into()),
        _ => (vec![number as u8], (number as u8).into()),
    }
}

fn encode_all(element: &str, vector: &[f64]) -> (Vec<u8>, Vec<f64>) {
    let (bytes, values): (Vec<_>, _) = vector.iter().map(|it| encode(element, *it)).unzip();
    (bytes.concat(), values)
}

pub(crate) fn distance(metric: &str, a: &[f64], b: &[f64]) -> f64 {
    let dot = |a: &[f64], b: &[f64]| a.iter().zip(b).map(|(a, b)| a * b).sum::<f64>();
    match metric {
        "L2" => a.iter().zip(b).map(|(a, b)| (a - b).powi(2)).sum(),
        "IP" => 1.0 - dot(a, b),
        _ if dot(a, a) == 0.0 || dot(b, b) == 0.0 => 1.0,
        _ => 1.0 - dot(a, b) / dot(a, a).sqrt() / dot(b, b).sqrt(),
    }
}

fn flat(element: &str, dimensions: usize, metric: &str) -> Store {
    Store::new(&format!(
        "SCHEMA v VECTOR FLAT 6 TYPE {element} DIM {dimensions} DISTANCE_METRIC {metric}"
    ))
}

/// Vectors that are hard for codes: close together, of zeros, tiny, or with one number far above the others.
fn awkward(random: &mut Random, dimensions: usize) -> Vec<f64> {
    match random.below(12) {
        0 => vec![0.0; dimensions],
        1..=4 => random.floats(dimensions, 100.0..102.0),
        5 | 6 => random.floats(dimensions, -0.001..0.001),
        7 | 8 => [vec![30_000.0], random.floats(dimensions - 1, -3.0..3.0)].concat(),
        _ => random.floats(dimensions, -128.0..256.0),
    }
}

fn check_exactness(element: &str, dimensions: usize, metric: &str) {
    let (random, context) = (
        &mut Random::new(dimensions as u64),
        format!("{element} {dimensions} {metric}"),
    );
    let (mut store, mut vectors) = (flat(element, dimensions, metric), Vec::new());
    for nth in 0..200 {
        let vector = awkward(random, dimensions);
        let (bytes, values) = encode_all(element, &vector);
        // JSON has floats before their rounding.
        let vector = if element.ends_with("INT8") {
            values.clone()
        } else {
            vector
        };
        let array = Item::Array(vector.into_iter().map(Item::Number).collect());
        store.put(
            &nth.to_string(),
            Doc(vec![(
                "v",
                if nth % 2 == 0 {
                    Item::Bytes(bytes)
                } else {
                    array
                },
            )]),
        );
        vectors.push(values);
    }
    for _ in 0..12 {
        let (bytes, query) = encode_all(element, &awkward(random, dimensions));
        let all = store.search_near("*=>[KNN 200 @v $v AS d]", "RETURN 1 d LIMIT 0 200", &bytes);
        let distances = numbers(&all, "d");
        assert!(distances.len() == 200 && distances.is_sorted(), "{context}");
        for (key, found) in keys(&all).into_iter().zip(&distances) {
            let exact = distance(metric, &query, &vectors[key.parse::<usize>().unwrap()]);
            assert!(
                (found - exact).abs() <= 1e-7 * exact.abs() + 1e-12,
                "{context}: {found} {exact}"
            );
        }
        // These searches skip most keys, by the bounds of their codes.
        let count = 1 + random.below(30);
        let best = store.search_near(
            &format!("*=>[KNN {count} @v $v]"),
            "NOCONTENT LIMIT 0 200",
            &bytes,
        );
        assert_eq!(keys(&best), keys(&all)[..count], "{context}");
        let radius = distances[count].max(0.0);
        let within = store.search_near(
            &format!("@v:[VECTOR_RANGE {radius} $v]"),
            "NOCONTENT LIMIT 0 200",
            &bytes,
        );
        let mut expected = keys(&all)[..distances.partition_point(|it| *it <= radius)].to_vec();
        expected.sort_unstable();
        assert_eq!(keys(&within), expected, "{context}");
    }
}

#[test]
fn a_json_vector_of_integers_takes_no_other_numbers() {
    for (element, number, failures) in [
        ("INT8", -128.0, 0),
        ("INT8", 0.5, 1),
        ("INT8", 128.0, 1),
        ("UINT8", 255.0, 0),
        ("UINT8", -1.0, 1),
    ] {
        let mut store = flat(element, 1, "L2");
        store.put(
            "k",
            Doc(vec![("v", Item::Array(vec![Item::Number(number)]))]),
        );
        assert_eq!(
            store.index.summary().failures,
            failures,
            "{element} {number}"
        );
    }
}

#[test]
fn flat_is_exact_for_each_type_and_metric() {
    for element in ["FLOAT32", "FLOAT64", "FLOAT16", "BFLOAT16", "INT8", "UINT8"] {
        for metric in METRICS {
            for dimensions in [1, 3, 37] {
                check_exactness(element, dimensions, metric);
            }
        }
    }
}

#[test]
fn the_longest_vectors_do_not_overflow_their_products() {
    for metric in METRICS {
        let mut store = flat("FLOAT32", 32_768, metric);
        for (key, number) in [("opposite", -1.0), ("same", 1.0), ("zero", 0.0)] {
            store.put(key, Doc::of_vector(&vec![number; 32_768], 0));
        }
        let found = store.search_near("*=>[KNN 1 @v $v]", "NOCONTENT", &blob(&vec![1.0; 32_768]));
        assert_eq!(keys(&found), ["same"], "{metric}");
    }
}

#[test]
fn the_cosine_of_tiny_vectors_agrees_with_their_codes() {
    let random = &mut Random::new(1);
    let mut vector = |scale: f64| encode_all("FLOAT64", &random.floats(3, -scale..scale)).0;
    let (mut store, scales) = (
        flat("FLOAT64", 3, "COSINE"),
        [1.0, 1e-60, 1e-100, 1e-160, 1e-200],
    );
    for nth in 0..50 {
        store.put(
            &nth.to_string(),
            Doc(vec![("v", Item::Bytes(vector(scales[nth % 5])))]),
        );
    }
    for query in scales.map(vector) {
        let all = store.search_near("*=>[KNN 50 @v $v AS d]", "LIMIT 0 50", &query);
        for radius in [0.3, 0.7, 1.3] {
            let within = store.search_near(&format!("@v:[VECTOR_RANGE {radius} $v]"), "", &query);
            assert_eq!(
                within.total as usize,
                numbers(&all, "d").partition_point(|it| *it <= radius)
            );
        }
    }
}

#[test]
fn an_exact_search_reads_few_keys() {
    for metric in METRICS {
        let (random, mut store) = (&mut Random::new(1), flat("FLOAT32", 64, metric));
        for nth in 0..2000 {
            store.put(
                &nth.to_string(),
                Doc::of_vector(&random.floats(64, -1.0..1.0), nth),
            );
        }
        store.search_near(
            "*=>[KNN 10 @v $v]",
            "NOCONTENT",
            &blob(&random.floats(64, -1.0..1.0)),
        );
        assert!(
            (10..30).contains(&store.keys.reads),
            "{metric}: {}",
            store.keys.reads
        );
    }
}

#[test]
fn a_range_yields_the_distance_of_each_keys_nearest_vector() {
    let mut store = flat("FLOAT32", 1, "L2");
    let vectors = |all: &[f64]| {
        Doc(all
            .iter()
            .map(|it| ("v", Item::Array(vec![Item::Number(*it)])))
            .collect())
    };
    store.put("a", vectors(&[2.0, 1.0, 9.0]));
    store.put("b", vectors(&[-2.0]));
    store.put("c", vectors(&[2.001]));
    let found = store.search_near(
        "@v:[VECTOR_RANGE 4 $v]=>{$YIELD_DISTANCE_AS: d}",
        "SORTBY d DESC",
        &blob(&[0.0]),
    );
    assert_eq!(
        (keys(&found), numbers(&found, "d")),
        (vec!["b", "a"], vec![4.0, 1.0])
    );
}
