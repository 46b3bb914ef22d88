//! The vectors of one field. The index keeps their [codes](code), and exact values stay in the documents.
//!
//! A search gives [`Candidate`]s with bounds of their distances. The caller reads only those that may be among the best. So a scan is
//! exact, with a quarter of the memory. HNSW adds a [graph](graph), which chooses the vectors to look at.

mod code;
mod exact;
mod graph;
pub mod hnsw;
mod nodes;
mod processor;

use std::collections::BinaryHeap;

use roaring::RoaringBitmap;

use self::code::{Code, Probe};
pub(crate) use self::graph::SavedGraph;
use self::graph::{Hnsw, Scored};
pub(crate) use self::hnsw::NodeId;
use self::nodes::{Node, Nodes};
pub use self::processor::{differing_bits, float_product, product, warm_all, warm_cache};
use crate::error::Result;
use crate::index::DocId;
use crate::schema::VectorSpec;
use crate::source::Meter;

/// A scan reports its work after this many vectors.
const SCAN_STEP: usize = 128;
/// The errors of a code's numbers are independent, so their sum rarely exceeds this many standard deviations.
const DEVIATIONS: f64 = 4.0;

/// A document that may be near a query.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate {
    pub(crate) document: DocId,
    /// The bounds of the distance of one of its vectors.
    pub(crate) least: f64,
    pub(crate) most: f64,
}

impl Candidate {
    /// The same, with bounds that are only this part as far apart.
    fn narrowed(self, part: f64) -> Self {
        let cut = (self.most - self.least) * (1.0 - part) / 2.0;
        Self {
            least: self.least + cut,
            most: self.most - cut,
            ..self
        }
    }
}

/// Which vectors a search may find.
#[derive(Clone, Copy)]
pub(crate) struct Filter<'f> {
    pub(crate) documents: &'f RoaringBitmap,
    /// These are all documents of the index.
    pub(crate) is_all: bool,
    /// The vectors of a document.
    pub(crate) nodes_of: &'f dyn Fn(DocId) -> &'f [NodeId],
}

impl Filter<'_> {
    #[inline]
    fn passes(&self, node: Node<'_>) -> bool {
        self.is_all || self.documents.contains(node.document)
    }
}

pub(crate) struct Vectors {
    pub(crate) spec: VectorSpec,
    /// A removed vector stays here until the graph has no link to it.
    nodes: Nodes,
    live: RoaringBitmap,
    graph: Option<Hnsw>,
    /// The most vectors that one document has had.
    most_of_document: usize,
}

impl Vectors {
    pub(crate) fn new(spec: VectorSpec) -> Self {
        Self {
            spec,
            nodes: Nodes::new(spec.dimensions),
            live: RoaringBitmap::new(),
            graph: spec.graph.map(|it| Hnsw::new(it, spec.metric)),
            most_of_document: 1,
        }
    }

    /// Adds the vectors of a document. They are found at once, and linked later.
    pub(crate) fn add(
        &mut self,
        document: DocId,
        vectors: &[Vec<f64>],
    ) -> impl Iterator<Item = NodeId> {
        self.most_of_document = self.most_of_document.max(vectors.len());
        vectors.iter().map(move |vector| {
            let node = self.nodes.insert(Node {
                code: Code::of(vector, self.spec.metric, &mut Vec::new()),
                document,
            });
            self.live.insert(node);
            self.graph.iter_mut().for_each(|it| it.add(node));
            node
        })
    }

    pub(crate) fn remove(&mut self, node: NodeId) {
        self.live.remove(node);
        if !self.graph.as_mut().is_some_and(|it| it.remove(node)) {
            self.nodes.remove(node);
        }
    }

    /// Does a little of the graph's work. False if there was none.
    pub(crate) fn upkeep(&mut self) -> bool {
        self.graph
            .as_mut()
            .is_some_and(|it| it.upkeep(&mut self.nodes))
    }

    pub(crate) fn needs_upkeep(&self) -> bool {
        self.graph.as_ref().is_some_and(Hnsw::needs_upkeep)
    }

    /// The vectors that are not in the graph yet.
    pub(crate) fn unlinked(&self) -> u64 {
        self.graph.as_ref().map_or(0, |it| it.tail.len())
    }

    /// The vectors that are in the graph, and those that have come or gone since it was [saved](Self::save).
    pub(crate) fn linked_and_unsaved(&self) -> (u64, u64) {
        self.graph.as_ref().map_or((0, 0), Hnsw::linked_and_unsaved)
    }

    pub(crate) fn save(&self) -> Option<SavedGraph> {
        self.graph.as_ref().map(|it| it.save(&self.nodes))
    }

    /// Takes over the links of a saved graph, if its own has none and most of the vectors are the same.
    pub(crate) fn adopt(&mut self, saved: &SavedGraph) {
        self.graph
            .iter_mut()
            .for_each(|it| it.adopt(saved, &mut self.nodes));
    }

    /// Its memory. Removed vectors count as freed, or a cache would evict further keys for them.
    pub(crate) fn bytes(&self) -> usize {
        let links = self.graph.as_ref().map_or(0, Hnsw::bytes_of_node);
        self.live.len() as usize * (self.nodes.record_bytes + links)
    }

    /// The time to compare two codes.
    fn comparison_ns(&self) -> u64 {
        15 + self.spec.dimensions as u64 / 8
    }

    /// The candidates for the `count` nearest documents, by their least distances. With `ef`, the graph chooses them if that is faster.
    pub(crate) fn nearest(
        &self,
        query: &[f64],
        count: usize,
        ef: Option<usize>,
        filter: Filter<'_>,
        meter: &mut Meter<'_>,
    ) -> Result<Vec<Candidate>> {
        let probe = Probe::of_query(query, self.spec.metric);
        // This many vectors belong to at least `count` documents.
        let count = count.saturating_mul(self.most_of_document);
        let mut best = Best {
            count,
            limit: f64::INFINITY,
            greatest: BinaryHeap::new(),
            found: Vec::new(),
        };
        match self.walk(&probe, count, ef, filter, meter)? {
            Some((graph, found)) => {
                // The graph's choice is approximate anyway. So narrower bounds may spare the reading of keys that are hardly among the best.
                let narrowing = (DEVIATIONS / (self.spec.dimensions as f64).sqrt()).min(1.0);
                for Scored(estimate, node) in found {
                    best.offer(
                        self.candidate(&probe, self.nodes.get(node), estimate)
                            .narrowed(narrowing),
                    );
                }
                let tail = graph
                    .tail
                    .iter()
                    .filter(|it| filter.passes(self.nodes.get(*it)));
                meter.spend(graph.tail.len() as usize, 10)?;
                self.scan(&probe, tail, meter, |it| best.offer(it))?;
            }
            None => self.scan_all(&probe, filter, meter, |it| best.offer(it))?,
        }
        best.found.retain(|it| it.least <= best.limit);
        best.found
            .sort_unstable_by(|a, b| a.least.total_cmp(&b.least));
        Ok(best.found)
    }

    /// The candidates for a distance of at most `radius`. This always scans, so none is missed.
    pub(crate) fn within(
        &self,
        query: &[f64],
        radius: f64,
        filter: Filter<'_>,
        meter: &mut Meter<'_>,
    ) -> Result<Vec<Candidate>> {
        let mut found = Vec::new();
        let probe = Probe::of_query(query, self.spec.metric);
        self.scan_all(&probe, filter, meter, |it| {
            found.extend((it.least <= radius).then_some(it))
        })?;
        Ok(found)
    }

    /// What the graph finds. `None` if a scan is faster, if the graph finds fewer than `count` vectors, or if their codes are too
    /// coarse to have shown it the way.
    fn walk(
        &self,
        probe: &Probe,
        count: usize,
        ef: Option<usize>,
        filter: Filter<'_>,
        meter: &mut Meter<'_>,
    ) -> Result<Option<(&Hnsw, Vec<Scored>)>> {
        let Some((graph, ef)) = self.graph.as_ref().zip(ef.map(|it| it.max(count))) else {
            return Ok(None);
        };
        // The walk goes through all nodes, and keeps those that match. Each costs about twice as much as in a scan.
        let matches = filter.documents.len().clamp(1, self.live.len().max(1)) as usize;
        let expected = graph.visits(ef).saturating_mul(self.live.len() as usize) / matches;
        if expected > matches / 2 {
            return Ok(None);
        }
        let is_match = |node: Node<'_>| filter.passes(node);
        let found = graph.search(&self.nodes, probe, ef, is_match, matches, |visits| {
            meter.spend(visits, 2 * self.comparison_ns())
        })?;
        let is_precise = |it: &Scored| !probe.is_imprecise(self.nodes.get(it.1).code);
        let found = found.filter(|it| it.len() >= count && it.iter().any(is_precise));
        Ok(found.map(|it| (graph, it)))
    }

    fn scan_all(
        &self,
        probe: &Probe,
        filter: Filter<'_>,
        meter: &mut Meter<'_>,
        visit: impl FnMut(Candidate),
    ) -> Result {
        let matches = filter.documents.len();
        // All at once, so that a search that must not take long ends before it has wasted any time.
        meter.spend(
            matches.min(self.live.len()) as usize,
            self.comparison_ns() / 2,
        )?;
        if filter.is_all {
            return self.scan(probe, self.all(), meter, visit);
        }
        if matches < self.live.len() / 4 {
            return self.scan(
                probe,
                filter.documents.iter().flat_map(filter.nodes_of).copied(),
                meter,
                visit,
            );
        }
        self.scan(
            probe,
            self.all().filter(|it| filter.passes(self.nodes.get(*it))),
            meter,
            visit,
        )
    }

    /// The live nodes. They come in long runs, which are faster to go through than bits.
    fn all(&self) -> impl Iterator<Item = NodeId> {
        let mut live = self.live.iter();
        std::iter::from_fn(move || live.next_range()).flatten()
    }

    fn scan(
        &self,
        probe: &Probe,
        mut nodes: impl Iterator<Item = NodeId>,
        meter: &mut Meter<'_>,
        mut visit: impl FnMut(Candidate),
    ) -> Result {
        let (mut step, mut estimates) =
            (Vec::with_capacity(SCAN_STEP), Vec::with_capacity(SCAN_STEP));
        loop {
            step.clear();
            step.extend(nodes.by_ref().take(SCAN_STEP));
            self.nodes
                .compare(probe, self.spec.metric, &step, |_, node, estimate| {
                    estimates.push((node, estimate))
                });
            // In a loop of their own, the slow square roots overlap.
            for (node, estimate) in estimates.drain(..) {
                visit(self.candidate(probe, node, estimate));
            }
            meter.spend(step.len(), self.comparison_ns() / 2)?;
            if step.len() < SCAN_STEP {
                return Ok(());
            }
        }
    }

    #[inline]
    fn candidate(&self, probe: &Probe, node: Node<'_>, estimate: f64) -> Candidate {
        let (least, most) = probe.bounds(node.code, self.spec.metric, estimate);
        Candidate {
            document: node.document,
            least,
            most,
        }
    }
}

/// Gathers the candidates that may be among the `count` nearest.
struct Best {
    count: usize,
    /// At least `count` candidates are as near as this.
    limit: f64,
    /// The `count` smallest upper bounds.
    greatest: BinaryHeap<Scored>,
    found: Vec<Candidate>,
}

impl Best {
    #[inline]
    fn offer(&mut self, candidate: Candidate) {
        if candidate.least > self.limit {
            return;
        }
        self.found.push(candidate);
        self.greatest.push(Scored(candidate.most, 0));
        if self.greatest.len() > self.count {
            self.greatest.pop();
            self.limit = self.greatest.peek().map_or(f64::NEG_INFINITY, |it| it.0);
        }
    }
}
