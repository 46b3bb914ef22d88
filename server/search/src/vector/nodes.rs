//! The codes of a field's vectors, side by side in pages. A node's number tells its address, so loading it is one wait for memory.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::NodeId;
use super::code::{Code, Probe};
use super::processor::{warm_all, warm_cache};
use crate::index::DocId;
use crate::index::slab::Slab;
use crate::schema::Metric;

/// A page is at most this large, unless one record is larger. It is freed with its last node.
const PAGE_BYTES: usize = 64 << 10;
/// A record begins with four numbers of four bytes: the document, and the code's scale, error and squares.
const HEAD_BYTES: usize = 16;
/// A record is loaded into the cache this many comparisons ahead.
const AHEAD: usize = 6;

#[derive(Default)]
struct Page {
    records: Vec<u8>,
    used: usize,
}

/// A vector of a document.
#[derive(Clone, Copy)]
pub(super) struct Node<'n> {
    pub(super) code: Code<'n>,
    pub(super) document: DocId,
}

pub(super) struct Nodes {
    pub(super) record_bytes: usize,
    /// A page has two to the power of this many records.
    shift: u32,
    pages: Vec<Page>,
    numbers: Slab<()>,
}

impl Nodes {
    pub(super) fn new(dimensions: usize) -> Self {
        let record_bytes = HEAD_BYTES + dimensions;
        Self {
            record_bytes,
            shift: (PAGE_BYTES / record_bytes).max(1).ilog2(),
            pages: Vec::new(),
            numbers: Slab::default(),
        }
    }

    /// The page of a node, and where its record begins there.
    #[inline]
    fn place(&self, node: NodeId) -> (usize, usize) {
        let nth = node as usize & ((1 << self.shift) - 1);
        (node as usize >> self.shift, nth * self.record_bytes)
    }

    pub(super) fn insert(&mut self, Node { code, document }: Node<'_>) -> NodeId {
        let node = self.numbers.insert(());
        let (page, start) = self.place(node);
        self.pages
            .resize_with(self.pages.len().max(page + 1), Page::default);
        let (Page { records, used }, end) = (&mut self.pages[page], start + self.record_bytes);
        if records.len() < end {
            // A small index must not take a whole page.
            let bytes = (2 * start).clamp(end, self.record_bytes << self.shift);
            records.reserve_exact(bytes - records.len());
            records.resize(bytes, 0);
        }
        let head = [
            document,
            code.scale.to_bits(),
            code.error.to_bits(),
            code.squares as u32,
        ];
        records[start..][..HEAD_BYTES].copy_from_slice(head.map(u32::to_le_bytes).as_flattened());
        records[start + HEAD_BYTES..end].copy_from_slice(code.numbers);
        *used += 1;
        node
    }

    /// Adds a node with the code of another one.
    pub(super) fn duplicate(&mut self, node: NodeId) -> NodeId {
        let record = self.record(node).to_vec();
        self.insert(decode(&record))
    }

    pub(super) fn remove(&mut self, node: NodeId) {
        self.numbers.remove(node);
        let page = &mut self.pages[node as usize >> self.shift];
        page.used -= 1;
        if page.used == 0 {
            *page = Page::default();
        }
        while self.pages.pop_if(|it| it.used == 0).is_some() {}
    }

    #[inline]
    fn record(&self, node: NodeId) -> &[u8] {
        let (page, start) = self.place(node);
        &self.pages[page].records[start..][..self.record_bytes]
    }

    #[inline]
    pub(super) fn get(&self, node: NodeId) -> Node<'_> {
        decode(self.record(node))
    }

    /// A hash of a node's code.
    pub(super) fn digest(&self, node: NodeId, seed: u64) -> u64 {
        xxh3_64_with_seed(&self.record(node)[size_of::<DocId>()..], seed)
    }

    /// Calls `visit` with each of these nodes and its [estimate](Probe::estimate). Their waits for memory overlap.
    #[inline]
    pub(super) fn compare<'n>(
        &'n self,
        probe: &Probe,
        metric: Metric,
        ids: &[NodeId],
        mut visit: impl FnMut(NodeId, Node<'n>, f64),
    ) {
        // Scattered records also wait for the translation of their addresses, so that begins at once.
        if ids
            .first()
            .zip(ids.last())
            .is_some_and(|(a, b)| a.abs_diff(*b) as usize > 4 * ids.len())
        {
            ids.iter().for_each(|it| warm_cache(self.record(*it)));
        }
        ids.iter()
            .take(AHEAD)
            .for_each(|it| warm_all(self.record(*it)));
        for (nth, &id) in ids.iter().enumerate() {
            if let Some(ahead) = ids.get(nth + AHEAD) {
                warm_all(self.record(*ahead));
            }
            let node = self.get(id);
            visit(id, node, probe.estimate(node.code, metric));
        }
    }
}

#[inline]
fn decode(record: &[u8]) -> Node<'_> {
    let (head, numbers) = record.split_at(HEAD_BYTES);
    let word = |nth: usize| u32::from_le_bytes(head.as_chunks().0[nth]);
    Node {
        document: word(0),
        code: Code {
            numbers,
            scale: f32::from_bits(word(1)),
            error: f32::from_bits(word(2)),
            squares: word(3).into(),
        },
    }
}
