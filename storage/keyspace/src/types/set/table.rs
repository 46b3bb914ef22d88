//! Large sets: the table of a hash whose values are empty.

use storage::Result;

use crate::types::table::{HashRange, LookupStage};
use crate::types::{
    Block, Draw, Edit, Elements, Encoding, HashTable, KeySpan, Large, Missing, Size,
};

/// A large set.
#[derive(Clone)]
pub struct SetTable(pub(super) HashTable);

impl SetTable {
    fn of(mut table: HashTable) -> Self {
        table.is_of_set = true;
        Self(table)
    }
}

impl Default for SetTable {
    fn default() -> Self {
        Self::of(HashTable::default())
    }
}

impl Large for SetTable {
    const ENCODING: Encoding = Encoding::Hashtable;

    fn len(&self) -> usize {
        self.0.len()
    }

    fn memory_bytes(&self) -> usize {
        self.0.memory_bytes()
    }

    fn size(&self) -> Option<Size> {
        self.0.size()
    }

    fn content_bytes(&self) -> usize {
        self.0.content_bytes()
    }

    fn meta(&self, out: &mut Vec<u8>) {
        self.0.meta(out);
    }

    fn load(meta: &[u8], elements: &mut Elements<'_>) -> Result<Self> {
        HashTable::load(meta, elements).map(Self::of)
    }

    fn load_part(
        meta: &[u8],
        elements: &mut Elements<'_>,
        missing: &Missing,
    ) -> Result<Option<Self>> {
        Ok(HashTable::load_part(meta, elements, missing)?.map(Self::of))
    }

    fn missing_for(&self, draw: Draw) -> Vec<HashRange> {
        self.0.missing_for(draw)
    }

    fn set_record(&mut self, key: &[u8], record: Option<&[u8]>) -> Result<()> {
        self.0.set_record(key, record)
    }

    fn finish(&mut self, meta: &[u8]) -> Result<()> {
        self.0.finish(meta)
    }

    fn write_all(&self, edit: &mut Edit<'_>) {
        self.0.write_all(edit);
    }

    fn write_span(&self, span: KeySpan<'_>, edit: &mut Edit<'_>) {
        self.0.write_span(span, edit);
    }

    fn write_expiries(&self, span: KeySpan<'_>, edit: &mut Edit<'_>) {
        self.0.write_expiries(span, edit);
    }

    fn tidy(&mut self, edit: &Edit<'_>) {
        self.0.tidy(edit);
    }

    #[inline]
    fn warm_cache(&self, step: LookupStage, hash: u32) {
        self.0.warm_cache(step, hash);
    }

    fn visit_blocks(&self, visit: &mut dyn FnMut(Block)) {
        self.0.visit_blocks(visit);
    }

    fn digest(&self) -> u64 {
        self.0.digest()
    }
}
