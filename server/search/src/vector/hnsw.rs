//! The walks through a hierarchical navigable small world, after Malkov and Yashunin (2016).
//!
//! Indexes and vector sets share them. Each keeps its vectors and links in its own way, and shows them as a [`Graph`].
//!
//! Vector sets walk in log entries. So a change to the nodes that a walk finds, or to their heights, needs a level.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use hashbrown::HashSet;
use xxhash_rust::xxh3::xxh3_64;

/// The number of a vector.
pub type NodeId = u32;

/// A node with its distance from the query, ordered by that and then by the node.
pub trait Neighbour: Copy + Ord {
    /// The node.
    fn node(self) -> NodeId;
    /// Its distance.
    fn distance(self) -> f64;
}

/// The highest layer of the `nth` inserted node. One node in `m` reaches the next layer.
pub fn height(nth: u64, m: usize) -> usize {
    let m = m as u64;
    std::iter::successors(Some(xxh3_64(&nth.to_le_bytes())), |it| Some(it / m))
        .take_while(|it| *it > 0 && it % m == 0)
        .count()
}

/// A graph that has a node, together with the vector to look for.
pub trait Graph {
    /// The result of a comparison.
    type Neighbour: Neighbour;
    /// Why links or vectors cannot be read, or why a walk must end.
    type Error;

    /// The node at which walks begin, and its highest layer.
    fn entry(&self) -> Result<(NodeId, usize), Self::Error>;

    /// An empty set, for a walk that keeps `ef` nodes.
    fn visited(&self, ef: usize) -> Visited;

    /// Replaces `out` by the links of a node.
    fn read_links(
        &self,
        node: NodeId,
        layer: usize,
        out: &mut Vec<NodeId>,
    ) -> Result<(), Self::Error>;

    /// Begins to load the links of a node into the processor's cache.
    fn warm_links(&self, node: NodeId);

    /// Replaces `out` by these nodes with their distances.
    fn compare(&self, nodes: &[NodeId], out: &mut Vec<Self::Neighbour>) -> Result<(), Self::Error>;

    /// Goes greedily through the layers above `layer`, and returns the nearest node found.
    fn descend(&self, layer: usize) -> Result<Self::Neighbour, Self::Error> {
        let ((entry, top), mut links, mut compared) = (self.entry()?, Vec::new(), Vec::new());
        self.compare(&[entry], &mut compared)?;
        let mut nearest = compared[0];
        for layer in (layer + 1..=top).rev() {
            let mut from = None;
            while from.replace(nearest.node()) != Some(nearest.node()) {
                self.read_links(nearest.node(), layer, &mut links)?;
                self.compare(&links, &mut compared)?;
                nearest = compared.iter().copied().fold(nearest, Ord::min);
            }
        }
        Ok(nearest)
    }

    /// The `ef` nearest nodes of one layer that match, in order.
    ///
    /// Each step follows the links of one node. `goes_on` is first told how many links that has, and how many lead to new nodes.
    fn walk(
        &self,
        (start, layer): (Self::Neighbour, usize),
        ef: usize,
        mut is_match: impl FnMut(NodeId) -> Result<bool, Self::Error>,
        mut goes_on: impl FnMut(usize, usize) -> Result<bool, Self::Error>,
    ) -> Result<Vec<Self::Neighbour>, Self::Error> {
        const USUAL_LINKS: usize = 32;
        let (mut visited, mut nearest) = (self.visited(ef), Nearest::new(ef));
        let mut open = BinaryHeap::from([Reverse(start)]);
        let mut links = Vec::with_capacity(USUAL_LINKS);
        let mut compared = Vec::with_capacity(USUAL_LINKS);
        visited.insert(start.node());
        nearest.offer(start, &mut is_match)?;
        while let Some(Reverse(next)) = open.pop().filter(|it| !nearest.is_beyond(it.0)) {
            self.read_links(next.node(), layer, &mut links)?;
            // `retain` has a branch here that the processor cannot predict.
            let mut new = 0;
            for nth in 0..links.len() {
                links[new] = links[nth];
                new += usize::from(visited.insert(links[nth]));
            }
            if !goes_on(links.len(), new)? {
                break;
            }
            if let Some(Reverse(likely)) = open.peek() {
                self.warm_links(likely.node());
            }
            self.compare(&links[..new], &mut compared)?;
            for &neighbour in &compared {
                if nearest.offer(neighbour, &mut is_match)? {
                    open.push(Reverse(neighbour));
                }
            }
        }
        Ok(nearest.into_sorted())
    }

    /// The possible links of a new node of this height: the result of [`Self::walk`] for each layer that exists, the lowest first.
    fn candidates(
        &self,
        height: usize,
        ef: usize,
        mut is_match: impl FnMut(NodeId) -> Result<bool, Self::Error>,
        mut goes_on: impl FnMut(usize, usize) -> Result<bool, Self::Error>,
    ) -> Result<Vec<Vec<Self::Neighbour>>, Self::Error> {
        let (mut start, mut layers) = (self.descend(height)?, Vec::new());
        for layer in (0..=height.min(self.entry()?.1)).rev() {
            let near = self.walk((start, layer), ef, &mut is_match, &mut goes_on)?;
            start = near.first().copied().unwrap_or(start);
            layers.push(near);
        }
        layers.reverse();
        Ok(layers)
    }
}

/// The nearest matches so far.
pub struct Nearest<N> {
    found: BinaryHeap<N>,
    most: usize,
    /// The distance of the farthest, once there are `most`. Until then it is infinite.
    bound: f64,
}

impl<N: Neighbour> Nearest<N> {
    /// Keeps up to `most`, which is not 0.
    pub fn new(most: usize) -> Self {
        Self {
            found: BinaryHeap::with_capacity(most.min(256)),
            most,
            bound: f64::INFINITY,
        }
    }

    fn is_beyond(&self, neighbour: N) -> bool {
        neighbour.distance() > self.bound
    }

    /// Keeps a node if it is near enough and matches. Returns whether it is near enough.
    #[inline(always)]
    pub fn offer<E>(
        &mut self,
        neighbour: N,
        is_match: impl FnOnce(NodeId) -> Result<bool, E>,
    ) -> Result<bool, E> {
        // Equal vectors must not keep a walk going.
        let is_near = neighbour.distance() < self.bound || self.found.len() < self.most;
        if !is_near {
            return Ok(false);
        }
        if !is_match(neighbour.node())? {
            return Ok(true);
        }
        if self.found.len() < self.most {
            self.found.push(neighbour);
        } else if let Some(mut farthest) = self.found.peek_mut() {
            *farthest = neighbour;
        }
        if let Some(farthest) = self.found.peek().filter(|_| self.found.len() == self.most) {
            self.bound = farthest.distance();
        }
        Ok(true)
    }

    /// The matches, the nearest first.
    pub fn into_sorted(self) -> Vec<N> {
        let mut found = self.found.into_vec();
        found.sort_unstable();
        found
    }
}

/// The nodes that a search has seen: a bit for each node, unless clearing these would take longer than the search.
pub enum Visited {
    /// A bit for each node.
    Bits(Vec<u64>),
    /// Only the nodes that were seen.
    Set(HashSet<NodeId>),
}

impl Visited {
    /// For about `visits` of the nodes below `nodes`.
    pub fn for_search(nodes: usize, visits: usize) -> Self {
        match nodes / 1024 < visits {
            true => Self::Bits(vec![0; nodes.div_ceil(64)]),
            false => Self::Set(HashSet::with_capacity(2 * visits)),
        }
    }

    /// Returns whether the node is new.
    #[inline]
    pub fn insert(&mut self, node: NodeId) -> bool {
        match self {
            Self::Bits(words) => {
                let (word, bit) = (&mut words[node as usize / 64], 1 << (node % 64));
                std::mem::replace(word, *word | bit) & bit == 0
            }
            Self::Set(set) => set.insert(node),
        }
    }
}
