//! The graphs of an index's vector fields: their upkeep, and the form in which they outlive it.

use bytes::Bytes;
use prost::Message;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Column, Index};
use crate::vector::{SavedGraph, Vectors};

/// Fewer changes than this are made again in less than a second.
const LEAST_UNSAVED: u64 = 1000;
/// Graphs are saved when one of this many nodes has changed. That takes far less time than the changes did.
const UNSAVED_PARTS: u64 = 10;
/// Seeds the checksum, so that bytes of another format count as damaged.
const FORMAT: u64 = 1;

#[derive(prost::Message)]
struct SavedField {
    #[prost(bytes = "bytes", tag = "1")]
    name: Bytes,
    #[prost(message, required, tag = "2")]
    graph: SavedGraph,
}

/// The links of all graphs of an index. They hold no keys and no vectors, and can only save time: no result depends on them.
#[derive(prost::Message)]
pub struct SavedGraphs {
    #[prost(message, repeated, tag = "1")]
    fields: Vec<SavedField>,
}

impl SavedGraphs {
    /// Its bytes, with a checksum.
    pub fn into_bytes(self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.encoded_len() + size_of::<u64>());
        self.encode(&mut bytes).expect("a vector grows");
        bytes.extend(xxh3_64_with_seed(&bytes, FORMAT).to_le_bytes());
        bytes
    }

    /// `None` if the bytes are damaged.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (body, checksum) = bytes.split_last_chunk()?;
        let is_whole = xxh3_64_with_seed(body, FORMAT).to_le_bytes() == *checksum;
        is_whole.then(|| Self::decode(body).ok())?
    }
}

impl Index {
    /// Each vector field, with its name.
    pub(super) fn vectors(&self) -> impl Iterator<Item = (&Bytes, &Vectors)> {
        self.schema
            .fields
            .iter()
            .zip(&self.columns)
            .filter_map(|(field, column)| match column {
                Column::Vectors(vectors) => Some((&field.name, &**vectors)),
                _ => None,
            })
    }

    /// Whether [`Self::upkeep`] has work.
    pub fn needs_upkeep(&self) -> bool {
        self.vectors().any(|(_, it)| it.needs_upkeep())
    }

    /// Links a new vector into its graph, or mends the graph after removals. That takes about a millisecond. It makes searches faster,
    /// and none has to wait for it. False if there was nothing to do.
    pub fn upkeep(&mut self) -> bool {
        self.columns.iter_mut().any(|column| match column {
            Column::Vectors(vectors) => vectors.upkeep(),
            _ => false,
        })
    }

    /// Whether so much has changed that [saving](Self::save_graphs) pays. Less is enough if this `is_last_chance`.
    pub fn has_unsaved_graphs(&self, is_last_chance: bool) -> bool {
        let counts = self.vectors().map(|(_, it)| it.linked_and_unsaved());
        let (linked, unsaved) = counts.fold((0, 0), |sum, it| (sum.0 + it.0, sum.1 + it.1));
        unsaved >= LEAST_UNSAVED && (is_last_chance || unsaved > linked / UNSAVED_PARTS)
    }

    /// Whether saving pays if no saved graphs are left.
    pub fn has_large_graphs(&self) -> bool {
        self.vectors()
            .map(|(_, it)| it.linked_and_unsaved().0)
            .sum::<u64>()
            >= LEAST_UNSAVED
    }

    /// Copies the links of its graphs.
    pub fn save_graphs(&self) -> SavedGraphs {
        let field = |(name, vectors): (&Bytes, &Vectors)| {
            Some(SavedField {
                name: name.clone(),
                graph: vectors.save()?,
            })
        };
        SavedGraphs {
            fields: self.vectors().filter_map(field).collect(),
        }
    }

    /// Whether many vectors wait, and none is linked yet. That is the time to [adopt](Self::adopt_graphs) saved graphs.
    pub fn lacks_graphs(&self) -> bool {
        self.vectors().all(|(_, it)| it.linked_and_unsaved().0 == 0)
            && self.vectors().map(|(_, it)| it.unlinked()).sum::<u64>() >= LEAST_UNSAVED / 2
    }

    /// Links the vectors that saved graphs know as they were linked there. Returns their number.
    pub fn adopt_graphs(&mut self, saved: &SavedGraphs) -> u64 {
        let mut adopted = 0;
        for SavedField { name, graph } in &saved.fields {
            if let Some((number, _)) = self.schema.field(name)
                && let Column::Vectors(vectors) = &mut self.columns[number]
            {
                let before = vectors.unlinked();
                vectors.adopt(graph);
                adopted += before - vectors.unlinked();
            }
        }
        adopted
    }
}
