//! The links of an index's [HNSW graph](super::hnsw), over the codes of vectors.
//!
//! **Adding** puts a node into the *tail*, which every search scans. [`Hnsw::upkeep`] links it later, so no writer waits for the graph.
//!
//! **Removing** only marks a node as dead: searches still walk through it. When a tenth of the nodes are dead, a *pass* gives their
//! neighbours other links, and then frees them. If most are dead, there is too little to mend, and the graph is built anew.

mod saved;

use std::cmp::Ordering;
use std::sync::atomic::{self, AtomicU64};

use hashbrown::HashMap;
use roaring::RoaringBitmap;

pub(crate) use self::saved::SavedGraph;
use super::NodeId;
use super::code::Probe;
use super::hnsw::{self, Graph as _, Neighbour, Visited};
use super::nodes::{Node, Nodes};
use super::processor::warm_all;
use crate::error::{Error, Result};
use crate::schema::{Graph, Metric};

/// A pass begins when one node in this many is dead.
const DEAD_PARTS: u64 = 10;
/// The nodes that a pass looks at in one step, and how many of them it mends at most.
const PASS_STEP: usize = 256;
const REPAIRS_PER_STEP: usize = 8;

/// A node with its estimated distance.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Scored(pub(super) f64, pub(super) NodeId);

impl Eq for Scored {}

impl Ord for Scored {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.total_cmp(&other.0).then(self.1.cmp(&other.1))
    }
}

impl PartialOrd for Scored {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Neighbour for Scored {
    fn node(self) -> NodeId {
        self.1
    }

    fn distance(self) -> f64 {
        self.0
    }
}

/// The graph with a vector to look for.
struct Query<'q> {
    graph: &'q Hnsw,
    nodes: &'q Nodes,
    probe: &'q Probe,
    entry: NodeId,
}

impl hnsw::Graph for Query<'_> {
    type Neighbour = Scored;
    type Error = Error;

    fn entry(&self) -> Result<(NodeId, usize)> {
        Ok((self.entry, self.graph.height(self.entry)))
    }

    fn visited(&self, ef: usize) -> Visited {
        let graph = self.graph;
        Visited::for_search(graph.base.len() / graph.stride(), graph.visits(ef))
    }

    #[inline]
    fn read_links(&self, node: NodeId, layer: usize, out: &mut Vec<NodeId>) -> Result {
        self.graph.links(node, layer).clone_into(out);
        Ok(())
    }

    #[inline]
    fn warm_links(&self, node: NodeId) {
        let stride = self.graph.stride();
        warm_all(&self.graph.base[node as usize * stride..][..stride]);
    }

    #[inline]
    fn compare(&self, nodes: &[NodeId], out: &mut Vec<Scored>) -> Result {
        out.clear();
        self.nodes
            .compare(self.probe, self.graph.metric, nodes, |id, _, estimate| {
                out.push(Scored(estimate, id))
            });
        Ok(())
    }
}

impl Query<'_> {
    /// Whether a walk may keep a near node. The walk is likely to follow its links, so their loading begins.
    #[inline]
    fn is_live(&self, node: NodeId) -> bool {
        self.warm_links(node);
        !self.graph.dead.contains(node)
    }
}

/// The mending of links to dead nodes.
struct Pass {
    /// The nodes that were dead when it began.
    condemned: RoaringBitmap,
    next: NodeId,
}

pub(super) struct Hnsw {
    options: Graph,
    metric: Metric,
    /// The lowest layer: for each node its number of links, and room for all.
    base: Vec<NodeId>,
    /// The further layers of the nodes that have any.
    upper: HashMap<NodeId, Vec<Vec<NodeId>>>,
    /// A node of the highest layer.
    entry: Option<NodeId>,
    /// The nodes in the graph, dead ones included.
    linked: RoaringBitmap,
    dead: RoaringBitmap,
    pub(super) tail: RoaringBitmap,
    pass: Option<Pass>,
    /// Seeds the height of the next node.
    insertions: u64,
    /// The nodes that were linked or freed since it was last saved.
    unsaved: AtomicU64,
}

impl Hnsw {
    pub(super) fn new(options: Graph, metric: Metric) -> Self {
        Self {
            options,
            metric,
            base: Vec::new(),
            upper: HashMap::new(),
            entry: None,
            linked: RoaringBitmap::new(),
            dead: RoaringBitmap::new(),
            tail: RoaringBitmap::new(),
            pass: None,
            insertions: 0,
            unsaved: AtomicU64::new(0),
        }
    }

    pub(super) fn add(&mut self, node: NodeId) {
        self.tail.insert(node);
    }

    /// Returns whether the graph still needs the node's code.
    pub(super) fn remove(&mut self, node: NodeId) -> bool {
        !self.tail.remove(node) && self.dead.insert(node)
    }

    pub(super) fn linked_and_unsaved(&self) -> (u64, u64) {
        (
            self.linked.len(),
            self.unsaved.load(atomic::Ordering::Relaxed),
        )
    }

    /// The mean memory of a node's links.
    pub(super) fn bytes_of_node(&self) -> usize {
        size_of::<NodeId>() * self.stride() + 12
    }

    /// About how many nodes a search looks at, to find `ef`.
    pub(super) fn visits(&self, ef: usize) -> usize {
        ef.saturating_add(20).saturating_mul(self.options.links) / 2
    }

    fn stride(&self) -> usize {
        1 + self.most_links(0)
    }

    fn most_links(&self, layer: usize) -> usize {
        self.options.links << usize::from(layer == 0)
    }

    /// The highest layer of a node.
    fn height(&self, node: NodeId) -> usize {
        self.upper.get(&node).map_or(0, Vec::len)
    }

    #[inline]
    fn links(&self, node: NodeId, layer: usize) -> &[NodeId] {
        if layer > 0 {
            return &self.upper[&node][layer - 1];
        }
        let room = &self.base[node as usize * self.stride()..];
        &room[1..=room[0] as usize]
    }

    fn set_links(&mut self, node: NodeId, layer: usize, links: &[NodeId]) {
        assert!(links.len() <= self.most_links(layer));
        if layer > 0 {
            return links
                .clone_into(&mut self.upper.get_mut(&node).expect("it is that high")[layer - 1]);
        }
        let start = node as usize * self.stride();
        self.base[start] = links.len() as NodeId;
        self.base[start + 1..][..links.len()].copy_from_slice(links);
    }

    /// The `ef` nearest live nodes that match. `None` if that takes more than `most_visits`. `spend` is told of the visits.
    pub(super) fn search(
        &self,
        nodes: &Nodes,
        probe: &Probe,
        ef: usize,
        is_match: impl Fn(Node<'_>) -> bool,
        most_visits: usize,
        mut spend: impl FnMut(usize) -> Result,
    ) -> Result<Option<Vec<Scored>>> {
        let Some(query) = self.query(nodes, probe) else {
            return Ok(None);
        };
        let mut visits = 0;
        let found = query.walk(
            (query.descend(0)?, 0),
            ef,
            |node| Ok(query.is_live(node) && is_match(nodes.get(node))),
            |_, new| {
                visits += new;
                spend(new).map(|()| visits <= most_visits)
            },
        )?;
        Ok((visits <= most_visits).then_some(found))
    }

    /// `None` if the graph is empty.
    fn query<'q>(&'q self, nodes: &'q Nodes, probe: &'q Probe) -> Option<Query<'q>> {
        self.entry.map(|entry| Query {
            graph: self,
            nodes,
            probe,
            entry,
        })
    }

    pub(super) fn needs_upkeep(&self) -> bool {
        !self.tail.is_empty() || self.pass.is_some() || self.has_many_dead()
    }

    fn has_many_dead(&self) -> bool {
        self.dead.len() > self.linked.len() / DEAD_PARTS
    }

    /// Links one node, or mends a few. False if there is nothing to do.
    pub(super) fn upkeep(&mut self, nodes: &mut Nodes) -> bool {
        if self.dead.len() > self.linked.len() * 3 / 4 {
            self.dead.iter().for_each(|it| nodes.remove(it));
            let tail = (&self.linked - &self.dead) | &self.tail;
            *self = Self {
                tail,
                unsaved: self.linked.len().into(),
                ..Self::new(self.options, self.metric)
            };
        } else if let Some(pass) = self.pass.take() {
            self.go_on(pass, nodes);
        } else if self.has_many_dead() {
            self.pass = Some(Pass {
                condemned: self.dead.clone(),
                next: 0,
            });
        } else if let Some(node) = self.tail.min() {
            self.tail.remove(node);
            self.link(node, nodes);
        } else {
            return false;
        }
        true
    }

    /// Makes room for the links of a node, which has none yet.
    fn make_room(&mut self, node: NodeId, height: usize) {
        let end = (node as usize + 1) * self.stride();
        if end > self.base.capacity() {
            // Doubling would waste up to half of the links' memory.
            self.base.reserve_exact(end + end / 8 - self.base.len());
        }
        self.base.resize(self.base.len().max(end), 0);
        self.set_links(node, 0, &[]);
        if height > 0 {
            self.upper.insert(node, vec![Vec::new(); height]);
        }
    }

    fn link(&mut self, node: NodeId, nodes: &Nodes) {
        self.insertions += 1;
        let height = hnsw::height(self.insertions, self.options.links);
        self.make_room(node, height);
        let probe = nodes.get(node).code.to_probe();
        let ef = self.options.ef_construction.max(self.options.links);
        let candidates = self.query(nodes, &probe).map_or(Vec::new(), |query| {
            query
                .candidates(height, ef, |it| Ok(query.is_live(it)), |_, _| Ok(true))
                .expect("nothing limits this walk")
        });
        for (layer, near) in candidates.iter().enumerate() {
            let links = self.choose(nodes, Vec::new(), near, self.options.links);
            self.set_links(node, layer, &links);
            links
                .iter()
                .for_each(|it| self.add_link(nodes, *it, layer, node));
        }
        if candidates.len() <= height {
            self.entry = Some(node);
        }
        self.linked.insert(node);
        *self.unsaved.get_mut() += 1;
    }

    /// Adds `candidates` to `chosen`, the nearest first, up to `most`. One is left out if a chosen node is nearer to it: that node leads there.
    fn choose(
        &self,
        nodes: &Nodes,
        mut chosen: Vec<NodeId>,
        candidates: &[Scored],
        most: usize,
    ) -> Vec<NodeId> {
        let mut probes: Vec<_> = chosen
            .iter()
            .map(|it| nodes.get(*it).code.to_probe())
            .collect();
        let mut last_distance = None;
        for &Scored(distance, node) in candidates {
            if chosen.len() >= most {
                break;
            }
            let code = nodes.get(node).code;
            // Equal vectors get only a few links, and they hide no other node. Otherwise no link would lead away from them.
            let is_repeat = last_distance == Some(distance) && chosen.len() >= most / 4;
            let leads_there = |it: &Probe| match it.estimate(code, self.metric) {
                apart if is_repeat => apart <= distance,
                apart => apart < distance,
            };
            if !probes.iter().any(leads_there) {
                last_distance = Some(distance);
                chosen.push(node);
                probes.push(code.to_probe());
            }
        }
        chosen
    }

    /// These nodes by their distance from `from`.
    fn ranked(
        &self,
        nodes: &Nodes,
        from: NodeId,
        others: impl Iterator<Item = NodeId>,
    ) -> Vec<Scored> {
        let (probe, mut ranked) = (nodes.get(from).code.to_probe(), Vec::new());
        nodes.compare(
            &probe,
            self.metric,
            &Vec::from_iter(others),
            |id, _, estimate| ranked.push(Scored(estimate, id)),
        );
        ranked.sort_unstable();
        ranked
    }

    fn add_link(&mut self, nodes: &Nodes, from: NodeId, layer: usize, to: NodeId) {
        let mut links = self.links(from, layer).to_vec();
        if links.contains(&to) {
            return;
        }
        links.push(to);
        if links.len() > self.most_links(layer) {
            let ranked = self.ranked(
                nodes,
                from,
                links.into_iter().filter(|it| !self.dead.contains(*it)),
            );
            links = self.choose(nodes, Vec::new(), &ranked, self.most_links(layer));
        }
        self.set_links(from, layer, &links);
    }

    /// Does a step of a pass.
    fn go_on(&mut self, mut pass: Pass, nodes: &mut Nodes) {
        let step: Vec<_> = self.linked.range(pass.next..).take(PASS_STEP).collect();
        if step.is_empty() {
            return self.free(&pass.condemned, nodes);
        }
        let mut repaired = 0;
        for node in step {
            for layer in (0..=self.height(node)).filter(|_| !pass.condemned.contains(node)) {
                if self
                    .links(node, layer)
                    .iter()
                    .any(|it| pass.condemned.contains(*it))
                {
                    self.repair(nodes, node, layer);
                    repaired += 1;
                }
            }
            pass.next = node + 1;
            if repaired >= REPAIRS_PER_STEP {
                break;
            }
        }
        self.pass = Some(pass);
    }

    /// Replaces a node's links to dead nodes by links to their neighbours.
    fn repair(&mut self, nodes: &Nodes, node: NodeId, layer: usize) {
        let (dead, kept): (Vec<NodeId>, Vec<NodeId>) = self
            .links(node, layer)
            .iter()
            .partition(|it| self.dead.contains(**it));
        let after = dead.iter().flat_map(|it| self.links(*it, layer)).copied();
        let mut candidates: Vec<_> = after
            .filter(|it| *it != node && !self.dead.contains(*it) && !kept.contains(it))
            .collect();
        candidates.sort_unstable();
        candidates.dedup();
        let (before, ranked) = (kept.len(), self.ranked(nodes, node, candidates.into_iter()));
        let mut links = self.choose(nodes, kept, &ranked, before + dead.len());
        if let Some(nearest) = ranked.first().filter(|_| links.len() == before) {
            links.push(nearest.1);
        }
        self.set_links(node, layer, &links);
        if !self.dead.contains(node) {
            // The dead node may have been the only way to this one.
            links[before..]
                .iter()
                .for_each(|it| self.add_link(nodes, *it, layer, node));
        }
    }

    /// Ends a pass: no other node has a link to these any more.
    fn free(&mut self, condemned: &RoaringBitmap, nodes: &mut Nodes) {
        for node in condemned {
            self.upper.remove(&node);
            nodes.remove(node);
        }
        self.linked -= condemned;
        self.dead -= condemned;
        *self.unsaved.get_mut() += condemned.len();
        if self.entry.is_some_and(|it| condemned.contains(it)) {
            self.choose_entry();
        }
    }

    fn choose_entry(&mut self) {
        let highest = self
            .upper
            .iter()
            .map(|(node, layers)| (layers.len(), *node))
            .max();
        self.entry = highest.map(|(_, node)| node).or(self.linked.min());
    }
}
