//! The links of a graph, apart from the index that made them.
//!
//! A node is known by the hash of its code. So any index with the same vectors can adopt the links, whatever has happened to their keys.
//! Its other vectors stay in the tail. A node whose vector is gone becomes a dead one, with the code of a neighbour.

use std::sync::atomic::Ordering;

use super::Hnsw;
use crate::vector::NodeId;
use crate::vector::nodes::Nodes;

/// The digest of a dead node.
const DEAD: u64 = 0;

/// Nodes are numbered by their position in `digests`.
#[derive(prost::Message)]
pub(crate) struct SavedGraph {
    #[prost(fixed64, repeated, tag = "1")]
    digests: Vec<u64>,
    /// The highest layer of each node.
    #[prost(uint32, repeated, tag = "2")]
    heights: Vec<u32>,
    /// For each layer of each node: the number of its links, and these.
    #[prost(uint32, repeated, tag = "3")]
    links: Vec<u32>,
}

impl SavedGraph {
    /// Each node and layer with its links. It ends early if `links` does.
    fn layers(&self) -> impl Iterator<Item = (usize, usize, &[u32])> {
        let (heights, mut rest) = (self.heights.iter().enumerate(), &self.links[..]);
        let layers = heights
            .flat_map(|(node, height)| (0..=*height as usize).map(move |layer| (node, layer)));
        layers.map_while(move |(node, layer)| {
            let count = *rest.split_off_first()?;
            Some((node, layer, rest.split_off(..count as usize)?))
        })
    }
}

impl Hnsw {
    /// Links that were made with other options match no vector.
    fn digest(&self, nodes: &Nodes, node: NodeId) -> u64 {
        nodes.digest(node, (self.options.links as u64) << 8 | self.metric as u64)
    }

    pub(in crate::vector) fn save(&self, nodes: &Nodes) -> SavedGraph {
        let mut positions = vec![0; self.base.len() / self.stride()];
        (0..)
            .zip(&self.linked)
            .for_each(|(nth, node)| positions[node as usize] = nth);
        let mut saved = SavedGraph::default();
        saved
            .links
            .reserve(self.linked.len() as usize * (self.stride() + 2));
        for node in &self.linked {
            saved.digests.push(if self.dead.contains(node) {
                DEAD
            } else {
                self.digest(nodes, node)
            });
            saved.heights.push(self.height(node) as u32);
            for links in (0..=self.height(node)).map(|layer| self.links(node, layer)) {
                saved.links.push(links.len() as u32);
                saved
                    .links
                    .extend(links.iter().map(|it| positions[*it as usize]));
            }
        }
        self.unsaved.store(0, Ordering::Relaxed);
        saved
    }

    /// Does nothing if this graph has links, or if it lacks half of the saved vectors. Mending those would not pay.
    pub(in crate::vector) fn adopt(&mut self, saved: &SavedGraph, nodes: &mut Nodes) {
        if !self.linked.is_empty() || !self.can_hold(saved) {
            return;
        }
        let found = self.find_in_tail(saved, nodes);
        let Some(any) = found
            .iter()
            .flatten()
            .next()
            .filter(|_| 2 * found.iter().flatten().count() > found.len())
        else {
            return;
        };
        let mut own = Vec::with_capacity(found.len());
        for (nth, _, links) in saved.layers().filter(|(_, layer, _)| *layer == 0) {
            let node = found[nth].unwrap_or_else(|| {
                nodes.duplicate(
                    links
                        .iter()
                        .find_map(|it| found[*it as usize])
                        .unwrap_or(*any),
                )
            });
            if !self.tail.remove(node) {
                self.dead.insert(node);
            }
            self.linked.insert(node);
            self.make_room(node, saved.heights[nth] as usize);
            own.push(node);
        }
        for (nth, layer, links) in saved.layers() {
            self.set_links(
                own[nth],
                layer,
                &Vec::from_iter(links.iter().map(|it| own[*it as usize])),
            );
        }
        self.choose_entry();
    }

    /// Whether a saved graph is whole, and has no link that a walk could not follow.
    fn can_hold(&self, saved: &SavedGraph) -> bool {
        let reaches = |node: &u32, layer| {
            saved
                .heights
                .get(*node as usize)
                .is_some_and(|it| *it as usize >= layer)
        };
        let sound = saved.layers().filter(|(_, layer, links)| {
            links.len() <= self.most_links(*layer) && links.iter().all(|it| reaches(it, *layer))
        });
        saved.digests.len() == saved.heights.len()
            && sound.count() as u64 == saved.heights.iter().map(|it| 1 + u64::from(*it)).sum()
    }

    /// For each saved node, one of the tail that has its code. None is used twice.
    fn find_in_tail(&self, saved: &SavedGraph, nodes: &Nodes) -> Vec<Option<NodeId>> {
        let mut tail = Vec::from_iter(self.tail.iter().map(|it| (self.digest(nodes, it), it)));
        let mut wanted = Vec::from_iter(saved.digests.iter().copied().zip(0_usize..));
        tail.sort_unstable();
        wanted.sort_unstable();
        let (mut tail, mut found) = (tail.into_iter().peekable(), vec![None; wanted.len()]);
        for (digest, nth) in wanted {
            while tail.next_if(|it| it.0 < digest).is_some() {}
            found[nth] = tail.next_if(|it| it.0 == digest).map(|it| it.1);
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop, proptest};

    use super::*;
    use crate::schema::{Graph, Metric};
    use crate::vector::code::{Code, Probe};
    use crate::vector::nodes::Node;

    proptest! {
        #[test]
        fn arbitrary_links_are_refused_or_safe_to_traverse(heights in prop::collection::vec(0..2_u32, 0..5), links in prop::collection::vec(0..3_u32, 0..30)) {
            let (metric, mut nodes) = (Metric::L2, Nodes::new(1));
            let mut graph = Hnsw::new(Graph { links: 2, ef_construction: 4, ef_runtime: 4 }, metric);
            for document in 0..3 {
                graph.add(nodes.insert(Node { code: Code::of(&[document.into()], metric, &mut Vec::new()), document }));
            }
            let digests = (0..heights.len()).map(|it| graph.digest(&nodes, it as NodeId % 3)).collect();
            graph.adopt(&SavedGraph { digests, heights, links }, &mut nodes);
            while graph.upkeep(&mut nodes) {}
            assert_eq!((&graph.linked - &graph.dead).len(), 3);
            graph.search(&nodes, &Probe::of_query(&[1.0], metric), 3, |_| true, 99, |_| Ok(())).unwrap();
        }
    }
}
