//! HNSW: its recall, its filters, and what removals do to it.

use std::collections::BTreeMap;
use std::ops::Range;

use search::SavedGraphs;

use crate::allocator::bytes_of;
use crate::random::Random;
use crate::store::{Doc, Store, blob, keys, numbers};
use crate::vectors::distance;

const COUNT: usize = 2500;
const DIMENSIONS: usize = 32;
const QUERIES: usize = 100;

fn definition(metric: &str) -> String {
    format!(
        "SCHEMA n NUMERIC v VECTOR HNSW 12 TYPE FLOAT32 DIM {DIMENSIONS} DISTANCE_METRIC {metric} M 12 EF_CONSTRUCTION 60 EF_RUNTIME 30"
    )
}

/// Clustered vectors. The key and the field `n` of each are its number.
struct Clusters {
    random: Random,
    metric: &'static str,
    centres: Vec<Vec<f64>>,
    vectors: BTreeMap<usize, Vec<f64>>,
    store: Store,
}

impl Clusters {
    /// The vectors are not linked yet.
    fn new(metric: &'static str) -> Self {
        let mut random = Random::new(7);
        let mut clusters = Self {
            centres: (0..20)
                .map(|_| random.floats(DIMENSIONS, -1.0..1.0))
                .collect(),
            random,
            metric,
            vectors: BTreeMap::new(),
            store: Store::new(&definition(metric)),
        };
        (0..COUNT).for_each(|nth| clusters.put(nth));
        clusters
    }

    fn linked(metric: &'static str) -> Self {
        let mut clusters = Self::new(metric);
        clusters.store.settle();
        clusters
    }

    fn vector(&mut self) -> Vec<f64> {
        let centre = &self.centres[self.random.below(self.centres.len())];
        let noise = self.random.floats(DIMENSIONS, -0.7..0.7);
        centre
            .iter()
            .zip(noise)
            .map(|(a, b)| f64::from((a + b) as f32))
            .collect()
    }

    fn put(&mut self, nth: usize) {
        let vector = self.vector();
        self.store
            .put(&nth.to_string(), Doc::of_vector(&vector, nth));
        self.vectors.insert(nth, vector);
    }

    fn remove(&mut self, nth: usize) {
        self.store.remove(&nth.to_string());
        self.vectors.remove(&nth);
    }

    /// Replaces the index by one that gets its keys in another order, and adopts `saved`. Returns the number of adopted vectors.
    fn restart(&mut self, saved: &[u8]) -> u64 {
        self.store = Store::new(&definition(self.metric));
        for (nth, vector) in self.vectors.iter().rev() {
            self.store
                .put(&nth.to_string(), Doc::of_vector(vector, *nth));
        }
        assert!(self.store.index.lacks_graphs());
        self.store
            .index
            .adopt_graphs(&SavedGraphs::from_bytes(saved).unwrap())
    }

    fn saved(&self) -> Vec<u8> {
        self.store.index.save_graphs().into_bytes()
    }

    /// The share of the ten nearest that is found among these numbers. Each result must be full, and have only matches.
    fn recall(&mut self, among: Range<usize>, queries: usize) -> f64 {
        let (mut hits, mut wanted) = (0, 0);
        for _ in 0..queries {
            let query = self.vector();
            let text = format!("@n:[{} ({}]=>[KNN 10 @v $v]", among.start, among.end);
            let found = self.store.search_near(&text, "NOCONTENT", &blob(&query));
            let mut found: Vec<usize> = keys(&found).iter().map(|it| it.parse().unwrap()).collect();
            found.sort_unstable();
            found.dedup();
            assert!(
                found
                    .iter()
                    .all(|it| among.contains(it) && self.vectors.contains_key(it))
            );
            let mut best: Vec<_> = self
                .vectors
                .range(among.clone())
                .map(|(nth, it)| (distance(self.metric, &query, it), *nth))
                .collect();
            best.sort_unstable_by(|a, b| a.0.total_cmp(&b.0));
            best.truncate(10);
            assert_eq!(found.len(), best.len());
            hits += best.iter().filter(|it| found.contains(&it.1)).count();
            wanted += best.len();
        }
        hits as f64 / wanted as f64
    }

    /// The work that searches without a filter report.
    fn work_ns(&mut self, options: &str) -> u64 {
        let before = self.store.keys.spent_ns;
        for _ in 0..20 {
            let query = blob(&self.vector());
            self.store
                .search_near(&format!("*=>[KNN 10 @v $v {options}]"), "NOCONTENT", &query);
        }
        self.store.keys.spent_ns - before
    }

    /// A scan has a perfect recall, so a test of the recall must know that the graph has answered.
    fn assert_walks(&mut self) {
        let (walk_ns, scan_ns) = (self.work_ns(""), self.work_ns("HYBRID_POLICY ADHOC_BF"));
        assert!(walk_ns < scan_ns / 2, "{walk_ns} {scan_ns}");
    }
}

#[test]
fn the_graph_finds_most_neighbours_with_less_work_than_a_scan() {
    for metric in ["L2", "COSINE", "IP"] {
        let mut clusters = Clusters::linked(metric);
        let recall = clusters.recall(0..COUNT, QUERIES);
        assert!(recall >= 0.95, "{metric}: {recall}");
        clusters.assert_walks();
    }
}

#[test]
fn a_filter_gets_as_many_neighbours_as_it_has_matches() {
    let mut clusters = Clusters::linked("L2");
    for matches in [1, 7, 10, 25, 250] {
        assert_eq!(clusters.recall(100..100 + matches, 10), 1.0, "{matches}");
    }
    assert!(clusters.recall(0..COUNT * 4 / 5, QUERIES) >= 0.95);
}

#[test]
fn vectors_are_found_before_they_are_linked() {
    let mut clusters = Clusters::new("COSINE");
    assert_eq!(
        clusters.store.index.summary().unlinked_vectors,
        COUNT as u64
    );
    assert_eq!(clusters.recall(0..COUNT, 20), 1.0);
    for linked in (500..=COUNT).step_by(500) {
        (0..500).for_each(|_| assert!(clusters.store.index.upkeep()));
        assert_eq!(
            clusters.store.index.summary().unlinked_vectors as usize,
            COUNT - linked
        );
        assert!(clusters.recall(0..COUNT, 20) >= 0.95, "{linked}");
    }
}

#[test]
fn results_stay_correct_while_the_graph_is_repaired() {
    let mut clusters = Clusters::linked("L2");
    for round in 0..60 {
        for _ in 0..50 {
            match (clusters.random.below(4), clusters.random.below(COUNT)) {
                (0, nth) => clusters.remove(nth),
                (_, nth) => clusters.put(nth),
            }
        }
        // Too little to finish a pass, so that writes and searches meet one.
        for _ in 0..clusters.random.below(150) {
            clusters.store.index.upkeep();
        }
        assert!(clusters.recall(0..COUNT, 5) >= 0.8, "{round}");
    }
}

#[test]
fn recall_and_memory_hold_after_each_vector_was_replaced_five_times() {
    let (mut fresh, mut worn) = (Clusters::linked("L2"), Clusters::linked("L2"));
    for nth in 0..5 * COUNT {
        worn.put(nth % COUNT);
        worn.store.settle();
    }
    let (before, after) = (
        fresh.recall(0..COUNT, 3 * QUERIES),
        worn.recall(0..COUNT, 3 * QUERIES),
    );
    assert!(after >= before - 0.01, "{before} {after}");
    worn.assert_walks();
    assert_eq!(worn.store.index.bytes(), fresh.store.index.bytes());
    let (before, after) = (bytes_of(fresh.store.index), bytes_of(worn.store.index));
    assert!(after * 10 <= before * 13, "{before} {after}");
}

#[test]
fn recall_holds_after_most_vectors_were_removed_at_once() {
    for removed in [COUNT / 2, COUNT * 7 / 10, COUNT * 9 / 10] {
        let mut clusters = Clusters::linked("L2");
        (0..removed).for_each(|nth| clusters.remove(nth));
        assert!(clusters.recall(0..COUNT, 30) >= 0.95, "{removed}");
        clusters.store.settle();
        (0..removed).for_each(|nth| clusters.put(nth));
        clusters.store.settle();
        let recall = clusters.recall(0..COUNT, QUERIES);
        assert!(recall >= 0.95, "{removed}: {recall}");
    }
}

#[test]
fn many_equal_vectors_do_not_hide_the_others() {
    for metric in ["L2", "COSINE"] {
        // The middle is nearer to each cluster than the other clusters are.
        check_equal_vectors(Clusters::new(metric), vec![1e-3; DIMENSIONS]);
        let mut clusters = Clusters::new(metric);
        let same = clusters.vector();
        check_equal_vectors(clusters, same);
    }
}

fn check_equal_vectors(mut clusters: Clusters, same: Vec<f64>) {
    for nth in (0..COUNT).filter(|it| it % 2 == 0 || *it < 200) {
        clusters
            .store
            .put(&nth.to_string(), Doc::of_vector(&same, nth));
        clusters.vectors.insert(nth, same.clone());
    }
    clusters.store.settle();
    let found = clusters
        .store
        .search_near("*=>[KNN 10 @v $v AS d]", "RETURN 1 d", &blob(&same));
    assert_eq!(numbers(&found, "d"), [0.0; 10]);
    let others: Vec<_> = clusters.vectors.iter().filter(|it| *it.1 != same).collect();
    let is_found = |(nth, vector): &&(&usize, &Vec<f64>)| {
        keys(
            &clusters
                .store
                .search_near("*=>[KNN 1 @v $v]", "NOCONTENT", &blob(vector)),
        ) == [nth.to_string()]
    };
    let found = others.iter().filter(is_found).count();
    assert!(
        found * 100 >= others.len() * 95,
        "{found} of {}",
        others.len()
    );
}

#[test]
fn vectors_that_their_codes_cannot_tell_apart_are_found() {
    let mut clusters = Clusters::new("L2");
    let numbers = clusters.centres.iter_mut().flatten();
    numbers.for_each(|it| *it += 1000.0);
    (0..COUNT).for_each(|nth| clusters.put(nth));
    clusters.store.settle();
    let recall = clusters.recall(0..COUNT, 10);
    assert!(recall > 0.98, "{recall}");
}

#[test]
fn saved_graphs_need_no_relinking() {
    let mut clusters = Clusters::linked("COSINE");
    assert!(clusters.store.index.has_unsaved_graphs(false));
    let saved = clusters.saved();
    assert!(!clusters.store.index.has_unsaved_graphs(true));
    assert_eq!(clusters.restart(&saved), COUNT as u64);
    let index = &clusters.store.index;
    assert!(!index.needs_upkeep() && !index.lacks_graphs() && !index.has_unsaved_graphs(true));
    assert!(clusters.recall(0..COUNT, QUERIES) >= 0.95);
    clusters.assert_walks();
}

#[test]
fn old_graphs_serve_for_the_vectors_that_are_left() {
    for (removed, replaced) in [(50, 50), (600, 500)] {
        let mut clusters = Clusters::linked("L2");
        // Some nodes are dead when it is saved.
        (0..20).for_each(|nth| clusters.remove(nth));
        let saved = clusters.saved();
        (0..removed).for_each(|nth| clusters.remove(nth));
        (removed..removed + replaced).for_each(|nth| clusters.put(nth));
        assert_eq!(
            clusters.restart(&saved) as usize,
            COUNT - removed - replaced
        );
        let before = clusters.recall(0..COUNT, QUERIES);
        clusters.store.settle();
        let after = clusters.recall(0..COUNT, QUERIES);
        assert!(before.min(after) >= 0.95, "{removed}: {before} {after}");
        clusters.assert_walks();
    }
}

#[test]
fn graphs_of_other_vectors_or_options_are_ignored_and_damaged_ones_refused() {
    let mut clusters = Clusters::linked("L2");
    let mut saved = clusters.saved();
    clusters.metric = "IP";
    assert_eq!(clusters.restart(&saved), 0);
    clusters.metric = "L2";
    (0..COUNT * 2 / 3).for_each(|nth| clusters.put(nth));
    assert_eq!(clusters.restart(&saved), 0);
    assert!(SavedGraphs::from_bytes(&saved[..saved.len() - 1]).is_none());
    saved[1000] ^= 1;
    assert!(SavedGraphs::from_bytes(&saved).is_none() && SavedGraphs::from_bytes(&[]).is_none());
}
