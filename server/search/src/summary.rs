//! The figures of an index.

use bytes::Bytes;
use prost::Message;

/// The state of an index, for FT.INFO.
#[derive(Clone, PartialEq, Message)]
pub struct Summary {
    /// The indexed documents.
    #[prost(uint64, tag = "1")]
    pub documents: u64,
    /// The distinct words. A word counts once in each index that is added.
    #[prost(uint64, tag = "2")]
    pub words: u64,
    /// Its memory.
    #[prost(uint64, tag = "3")]
    pub bytes: u64,
    /// The part of its memory for vectors.
    #[prost(uint64, tag = "4")]
    pub vector_bytes: u64,
    /// The vectors that wait for their place in a graph.
    #[prost(uint64, tag = "5")]
    pub unlinked_vectors: u64,
    /// The keys that are left out, because a field is malformed.
    #[prost(uint64, tag = "6")]
    pub failures: u64,
    /// The last key that was left out.
    #[prost(bytes = "bytes", tag = "7")]
    pub failed_key: Bytes,
    /// Why; empty if no key was.
    #[prost(string, tag = "8")]
    pub failure: String,
    /// The hash slots whose keys are still to be indexed. The index's owner sets it.
    #[prost(uint64, tag = "9")]
    pub unscanned_slots: u64,
    /// They wait for memory. The index's owner sets it.
    #[prost(bool, tag = "10")]
    pub lacks_room: bool,
    /// The numbers that documents have, and the free ones between them.
    #[prost(uint64, tag = "11")]
    pub document_numbers: u64,
    /// The part of its memory that is kept by document.
    #[prost(uint64, tag = "12")]
    pub document_bytes: u64,
    /// The distinct words, tags, numbers and points in each field of each document.
    #[prost(uint64, tag = "13")]
    pub records: u64,
    /// The part of its memory that finds documents by these.
    #[prost(uint64, tag = "14")]
    pub record_bytes: u64,
    /// The queries and FT.INFO that this replica has answered.
    #[prost(uint64, tag = "15")]
    pub uses: u64,
    /// Bit `n` is set if one of them had the dialect `n`.
    #[prost(uint32, tag = "16")]
    pub dialects: u32,
    /// Its open cursors on the client's node, which sets it.
    #[prost(uint64, tag = "17")]
    pub cursors: u64,
    /// Those of all indexes there.
    #[prost(uint64, tag = "18")]
    pub cursors_of_node: u64,
    /// In the schema's order.
    #[prost(message, repeated, tag = "19")]
    pub fields: Vec<FieldSummary>,
    /// The part of its memory for shapes.
    #[prost(uint64, tag = "20")]
    pub shape_bytes: u64,
    /// The time in which this replica has indexed keys, without that for graphs.
    #[prost(uint64, tag = "21")]
    pub indexing_micros: u64,
}

impl Summary {
    /// The name of each dialect, with 1 if it was used, or else 0.
    pub fn used_dialects(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let names = ["dialect_1", "dialect_2", "dialect_3", "dialect_4"];
        names
            .into_iter()
            .zip((1..).map(|number: u32| u64::from((self.dialects >> number) & 1)))
    }

    /// Adds that of another index.
    pub fn add(&mut self, other: Self) {
        self.documents += other.documents;
        self.words += other.words;
        self.bytes += other.bytes;
        self.vector_bytes += other.vector_bytes;
        self.unlinked_vectors += other.unlinked_vectors;
        self.failures += other.failures;
        self.unscanned_slots += other.unscanned_slots;
        self.document_numbers += other.document_numbers;
        self.document_bytes += other.document_bytes;
        self.shape_bytes += other.shape_bytes;
        self.indexing_micros += other.indexing_micros;
        self.records += other.records;
        self.record_bytes += other.record_bytes;
        self.cursors += other.cursors;
        self.cursors_of_node += other.cursors_of_node;
        self.lacks_room |= other.lacks_room;
        self.dialects |= other.dialects;
        // Each query goes to all Regions.
        self.uses = self.uses.max(other.uses);
        self.fields.resize_with(
            self.fields.len().max(other.fields.len()),
            FieldSummary::default,
        );
        for (own, other) in self.fields.iter_mut().zip(other.fields) {
            own.add(other);
        }
        if !other.failure.is_empty() {
            (self.failed_key, self.failure) = (other.failed_key, other.failure);
        }
    }
}

/// The state of one field.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct FieldSummary {
    /// The keys that are left out, because this is their first malformed field.
    #[prost(uint64, tag = "1")]
    pub failures: u64,
    /// The last of them.
    #[prost(bytes = "bytes", tag = "2")]
    pub failed_key: Bytes,
    /// Why; empty if no key was left out.
    #[prost(string, tag = "3")]
    pub failure: String,
    /// The memory of its vectors.
    #[prost(uint64, tag = "4")]
    pub bytes: u64,
    /// The vectors that wait for their place in its graph.
    #[prost(uint64, tag = "5")]
    pub unlinked_vectors: u64,
    /// How often this replica has indexed it. For a text, how many new words it has brought.
    #[prost(uint64, tag = "6")]
    pub indexed: u64,
}

impl FieldSummary {
    fn add(&mut self, other: Self) {
        self.failures += other.failures;
        self.indexed += other.indexed;
        self.bytes += other.bytes;
        self.unlinked_vectors += other.unlinked_vectors;
        if !other.failure.is_empty() {
            (self.failed_key, self.failure) = (other.failed_key, other.failure);
        }
    }
}
