//! Encodes a large list as records, and rebuilds it from them.

use storage::Result;

use super::{EMPTY_BYTES, Node, QuickList, id_of};
use crate::types::listpack::Listpack;
use crate::types::{
    Block, Edit, Elements, Encoding, End, KeySpan, Large, Missing, Size, check_len, digest,
};

impl Large for QuickList {
    const ENCODING: Encoding = Encoding::Quicklist;

    fn len(&self) -> usize {
        self.len
    }

    fn memory_bytes(&self) -> usize {
        let counts = self.counts.capacity() * size_of::<u16>();
        size_of::<Self>() + self.nodes.capacity() * size_of::<Node>() + counts + self.bytes
    }

    fn size(&self) -> Option<Size> {
        let here = Size::new(
            self.entry_bytes + self.nodes.len() * EMPTY_BYTES,
            self.nodes.len(),
        );
        Some(self.absent.iter().fold(here, |size, run| size + run.size))
    }

    fn meta(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&(self.len as u64).to_le_bytes());
        let (first, last) = (self.absent_end(End::Head), self.absent_end(End::Tail));
        let first = first.or_else(|| Some(self.nodes.front()?.id));
        let last = last.or_else(|| Some(self.nodes.back()?.id));
        for id in [first, last].into_iter().flatten() {
            out.extend_from_slice(&id.to_le_bytes());
        }
    }

    fn load_part(
        meta: &[u8],
        elements: &mut Elements<'_>,
        missing: &Missing,
    ) -> Result<Option<Self>> {
        let mut list = Self::default();
        list.load_nodes(elements)?;
        list.absent.clone_from(&missing.runs);
        list.len += list.absent();
        list.finish(meta)?;
        Ok(Some(list))
    }

    fn load(meta: &[u8], elements: &mut Elements<'_>) -> Result<Self> {
        let mut list = Self::default();
        list.load_nodes(elements)?;
        list.finish(meta)?;
        Ok(list)
    }

    fn set_record(&mut self, key: &[u8], record: Option<&[u8]>) -> Result<()> {
        let id = id_of(key)?;
        let found = self.nodes.binary_search_by_key(&id, |node| node.id);
        if let Ok(at) = found {
            self.take_node(at);
        }
        if let Some(bytes) = record {
            let (Ok(at) | Err(at)) = found;
            self.account_for(id, at, Listpack::from_bytes(bytes.into()));
        }
        Ok(())
    }

    fn finish(&mut self, meta: &[u8]) -> Result<()> {
        check_len("list", meta.get(..8).unwrap_or(meta), self.len)
    }

    fn write_all(&self, edit: &mut Edit<'_>) {
        for node in &self.nodes {
            node.put(edit);
        }
    }

    fn write_span(&self, span: KeySpan<'_>, edit: &mut Edit<'_>) {
        let [first, last] = span.prefixes().map(u64::from_be_bytes);
        let start = self.nodes.partition_point(|node| node.id < first);
        let end = self.nodes.partition_point(|node| node.id <= last);
        for node in span.pick(self.nodes.range(start..end)) {
            node.put(edit);
        }
    }

    fn write_unwritten(&mut self, edit: &mut Edit<'_>) {
        let Some(id) = self.unwritten.take() else {
            return;
        };
        if let Some(node) = self.node(id) {
            node.put(edit);
        }
    }

    fn visit_blocks(&self, visit: &mut dyn FnMut(Block)) {
        self.nodes
            .iter()
            .for_each(|node| visit(node.listpack.block()));
    }

    fn digest(&self) -> u64 {
        let mut buffer = itoa::Buffer::new();
        let items = self.nodes.iter().flat_map(Node::entries);
        items.fold(0, |sum: u64, item| {
            sum.wrapping_mul(0x9e37_79b9_7f4a_7c15)
                .wrapping_add(digest(item.bytes(&mut buffer)))
        })
    }
}
