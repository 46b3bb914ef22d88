//! An index tells about the memory that it takes, and gives it back.

use crate::allocator::bytes_of;
use crate::random::Random;
use crate::store::{Doc, Item, Store, blob};

const COUNT: usize = 2000;

/// Fields of each type.
const FIELDS: [&str; 6] = [
    "t TEXT",
    "t TAG SEPARATOR ` `",
    "n NUMERIC",
    "place GEO",
    "v VECTOR FLAT 6 TYPE FLOAT32 DIM 64 DISTANCE_METRIC L2",
    "v VECTOR HNSW 8 TYPE FLOAT32 DIM 64 DISTANCE_METRIC L2 EF_CONSTRUCTION 16",
];

fn filled(field: &str) -> Store {
    let (random, mut store) = (&mut Random::new(1), Store::new(&format!("SCHEMA {field}")));
    for nth in 0..COUNT {
        let text = format!("all some{} only{nth}walking", random.below(50));
        let mut doc = Doc::hash(&[
            ("t", &text),
            ("n", &nth.to_string()),
            ("place", &format!("1,{}", random.below(80))),
        ]);
        doc.0
            .push(("v", Item::Bytes(blob(&random.floats(64, -1.0..1.0)))));
        store.put(&format!("key:{nth}"), doc);
    }
    store.settle();
    store
}

#[test]
fn an_index_reports_its_approximate_memory_use() {
    for field in FIELDS {
        let index = filled(field).index;
        let (told, taken) = (index.bytes() as f64, bytes_of(index) as f64);
        assert!(
            (0.75..1.25).contains(&(told / taken)),
            "{field}: {told} {taken}"
        );
    }
}

#[test]
fn memory_returns_when_all_documents_are_removed() {
    for field in FIELDS {
        let mut store = filled(field);
        for nth in 0..COUNT {
            // In no order.
            store.remove(&format!("key:{}", nth * 777 % COUNT));
            store.index.upkeep();
        }
        store.settle();
        let mut summary = store.index.summary();
        assert!(std::mem::take(&mut summary.fields[0].indexed) > 0);
        assert_eq!(
            summary,
            Store::new(&format!("SCHEMA {field}")).index.summary()
        );
        let left = bytes_of(store.index);
        assert!(left < 8000, "{field}: {left}");
    }
}
