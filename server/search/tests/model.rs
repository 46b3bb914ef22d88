//! Random changes and searches, beside a search by brute force.

use std::collections::BTreeMap;

use crate::random::{Random, Record, definition};
use crate::store::{Store, blob, keys, numbers};

struct Model {
    random: Random,
    is_json: bool,
    key_count: usize,
    records: BTreeMap<String, Record>,
    store: Store,
}

impl Model {
    fn new(seed: u64, key_count: usize) -> Self {
        let is_json = seed % 2 == 1;
        let mut model = Self {
            random: Random::new(seed),
            is_json,
            key_count,
            records: BTreeMap::new(),
            store: Store::new(&definition(is_json)),
        };
        (0..2 * key_count).for_each(|_| model.write());
        model
    }

    fn write(&mut self) {
        let key = format!("k{}", self.random.below(self.key_count));
        match (self.random.below(5), self.records.get_mut(&key)) {
            (0, _) => {
                self.records.remove(&key);
                return self.store.remove(&key);
            }
            (1..=3, Some(record)) => self.random.change(record, self.is_json),
            _ => drop(
                self.records
                    .insert(key.clone(), self.random.record(self.is_json)),
            ),
        }
        self.store.put(&key, self.records[&key].doc(self.is_json));
    }

    fn check_counts(&self) {
        let summary = self.store.index.summary();
        let malformed = self.records.values().filter(|it| it.flaw.is_some()).count();
        assert_eq!(
            (summary.documents as usize, summary.failures as usize),
            (self.records.len() - malformed, malformed)
        );
    }

    /// Compares one random search. Returns whether it has rows.
    fn check_search(&mut self, seed: u64) -> bool {
        let random = &mut self.random;
        let (vector, depth) = (random.vector(), random.below(4));
        let mut query = random.query(depth, &vector);
        let mut expected: Vec<_> = self
            .records
            .iter()
            .filter(|(_, it)| it.flaw.is_none() && (query.test)(it))
            .collect();
        let is_knn = random.below(3) == 0;
        if is_knn {
            let count = random.pick(&[0, 1, 3, 10, 5000]);
            query.text += &format!("=>[KNN {count} @v $v AS d]");
            expected.retain(|(_, it)| it.distance(&vector).is_some());
            expected.sort_by(|a, b| {
                a.1.distance(&vector)
                    .partial_cmp(&b.1.distance(&vector))
                    .unwrap()
            });
            expected.truncate(count);
        }
        let (sort, sign) = random.pick(&[("", 0.0), ("SORTBY n", 1.0), ("SORTBY n DESC", -1.0)]);
        if !sort.is_empty() {
            let place = |(key, record): &(&String, &Record)| {
                (
                    record.numbers.first().map_or(f64::INFINITY, |it| sign * it),
                    (*key).clone(),
                )
            };
            expected.sort_by(|a, b| place(a).partial_cmp(&place(b)).unwrap());
        }
        let (offset, count) = (
            random.pick(&[0, 0, 0, 2, 9]),
            random.pick(&[0, 1, 4, 20, 5000, 5000]),
        );
        // With DOCSCORE all scores tie, so the keys decide.
        let options = format!(
            "{sort} LIMIT {offset} {count} RETURN 1 d SCORER DOCSCORE DIALECT {}",
            1 + random.below(2)
        );
        let found = self
            .store
            .search_near(&query.text, &options, &blob(&vector));
        let context = format!("seed {seed}: {} {options}", query.text);
        assert_eq!(found.total as usize, expected.len(), "{context}");
        let page = || expected.iter().skip(offset).take(count);
        assert_eq!(
            keys(&found),
            Vec::from_iter(page().map(|it| it.0)),
            "{context}"
        );
        if is_knn {
            assert_eq!(
                numbers(&found, "d"),
                Vec::from_iter(page().filter_map(|it| it.1.distance(&vector))),
                "{context}"
            );
        }
        !found.rows.is_empty()
    }
}

fn compare(seed: u64, key_count: usize, searches: usize) {
    let (mut model, mut with_rows) = (Model::new(seed, key_count), 0);
    for _ in 0..searches {
        (0..3).for_each(|_| model.write());
        model.check_counts();
        with_rows += usize::from(model.check_search(seed));
    }
    assert!(
        with_rows > searches / 4,
        "only {with_rows} searches had rows"
    );
}

#[test]
fn searches_agree_with_brute_force_while_documents_change() {
    (0..20).for_each(|seed| compare(seed, 60, 400));
}

/// Above a thousand candidates, ranges use the ordered column. Above 4,096, bitmaps change their form.
#[test]
fn searches_of_a_large_index_agree_with_brute_force() {
    (100..102).for_each(|seed| compare(seed, 7000, 40));
}
