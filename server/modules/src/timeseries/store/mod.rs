//! How a series is stored.
//!
//! The header has nine words in little endian, the [`Labels`], the [`Links`], and the *tail*: a short [chunk] with the newest samples.
//! Each other chunk is a page, at the time of its first sample.
//!
//! | word | content |
//! |---|---|
//! | 0 | bytes: the version (1), the policy for duplicates, has rules, has a source, the chunk size (4) |
//! | 1, 2, 3 | the retention; the time and the value of IGNORE |
//! | 4, 5 | the number of samples; of NaNs that were ever written |
//! | 6, 7 | the pages of the first and the last chunk |
//! | 8 | the lengths of the labels and of the links, four bytes each |
//!
//! The tail is empty only if the series is. Most writes change only the header. A full tail joins the last chunk.

pub(crate) mod bits;
mod chunk;
mod deletion;
mod edit;
mod samples;

use keyspace::types::paged::Pages;
use keyspace::types::series;
use prost::Message;
use storage::{Error, Result};

pub(crate) use self::chunk::Head;
pub(crate) use self::deletion::Deletion;
pub(crate) use self::edit::SeriesMut;
pub(crate) use self::samples::Samples;
use super::Sample;
use super::rule::Rule;
use super::write::options::Policy;

const VERSION: u8 = 1;
const LABELS_AT: usize = 72;

/// The most bytes of the labels, and of the links. Each write copies them.
pub(crate) const MAX_SECTION_BYTES: usize = 1 << 20;

/// The tail is full at one of these limits. Each write copies it.
pub(crate) const TAIL_SAMPLES: u16 = 64;
const TAIL_BYTES: usize = 192;

/// A chunk is full at one of these limits, whatever CHUNK_SIZE says. A late sample rewrites it.
pub(crate) const CHUNK_SAMPLES: u16 = 4096;
const CHUNK_BYTES: usize = 16 << 10;

/// The most that one sample adds to a chunk.
pub(crate) const SAMPLE_BYTES: usize = 19;

fn read_words<const N: usize>(bytes: &[u8]) -> [u64; N] {
    let words = &bytes.as_chunks().0[..N];
    std::array::from_fn(|nth| u64::from_le_bytes(words[nth]))
}

fn write_words(words: &[u64], bytes: &mut [u8]) {
    for (word, bytes) in words.iter().zip(bytes.as_chunks_mut().0) {
        *bytes = word.to_le_bytes();
    }
}

/// Encoded labels: names and values in turn, each after its length as a varint. Several may have one name.
#[derive(Clone)]
pub(crate) struct Labels<'a>(pub(crate) &'a [u8]);

impl<'a> Labels<'a> {
    /// Appends a name or a value.
    pub(crate) fn push(word: &[u8], encoded: &mut Vec<u8>) {
        prost::encode_length_delimiter(word.len(), encoded).expect("a vector grows");
        encoded.extend_from_slice(word);
    }

    fn word(&mut self) -> Option<&'a [u8]> {
        self.0.first()?;
        let len = prost::decode_length_delimiter(&mut self.0).ok()?;
        self.0.split_off(..len)
    }
}

impl<'a> Iterator for Labels<'a> {
    type Item = (&'a [u8], &'a [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        Some((self.word()?, self.word()?))
    }
}

/// Where the links and the tail begin in a header.
fn offsets(header: &[u8]) -> (usize, usize) {
    let [lengths] = read_words(&header[LABELS_AT - 8..]);
    let links_at = LABELS_AT + lengths as u32 as usize;
    (links_at, links_at + (lengths >> 32) as usize)
}

/// The [`Labels`] in a header.
pub(crate) fn label_bytes(header: &[u8]) -> &[u8] {
    &header[LABELS_AT..offsets(header).0]
}

/// The links in a header, with those whose other end is gone.
pub(crate) fn links_of(header: &[u8]) -> Result<Links> {
    let (start, end) = offsets(header);
    Links::decode(&header[start..end])
        .map_err(|error| Error::corrupt("time series", error.to_string()))
}

/// The other series that this one names. A [link](super::links) counts only if both ends name each other.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Links {
    #[prost(bytes = "vec", optional, tag = "1")]
    pub(crate) source: Option<Vec<u8>>,
    #[prost(message, repeated, tag = "2")]
    pub(crate) rules: Vec<Rule>,
}

/// The numbers of the header.
#[derive(Clone, Copy)]
pub(crate) struct Header {
    /// `None` follows `ts-duplicate-policy`: in series from old versions of Redis, and in those of `ts-compaction-policy`.
    pub(crate) policy: Option<Policy>,
    pub(crate) has_rules: bool,
    pub(crate) has_source: bool,
    pub(crate) chunk_size: u32,
    /// 0 keeps all samples.
    pub(crate) retention_ms: u64,
    pub(crate) ignore_ms: u64,
    pub(crate) ignore_value: f64,
    /// With the expired samples that are still stored.
    pub(crate) count: u64,
    /// Never falls. It bounds the search for the nearest number.
    pub(crate) nans: u64,
    /// Walks stay between these pages, and so pass no records of expired chunks. Without chunks the first is the greater.
    first_page: u64,
    last_page: u64,
    pub(crate) tail: Head,
}

impl Header {
    /// An empty series with Redis's defaults.
    pub(crate) fn new(is_uncompressed: bool) -> Self {
        Self {
            policy: Some(Policy::Block),
            has_rules: false,
            has_source: false,
            chunk_size: series::CHUNK_BYTES,
            retention_ms: 0,
            ignore_ms: 0,
            ignore_value: 0.0,
            count: 0,
            nans: 0,
            first_page: u64::MAX,
            last_page: 0,
            tail: Head::empty(is_uncompressed),
        }
    }

    fn read(bytes: &[u8]) -> Self {
        let [
            small,
            retention_ms,
            ignore_ms,
            ignore_value,
            count,
            nans,
            first_page,
            last_page,
        ] = read_words(bytes);
        let [_, policy, has_rules, has_source, ..] = small.to_le_bytes();
        Self {
            policy: Policy::of_code(policy.into()),
            has_rules: has_rules != 0,
            has_source: has_source != 0,
            chunk_size: (small >> 32) as u32,
            retention_ms,
            ignore_ms,
            ignore_value: f64::from_bits(ignore_value),
            count,
            nans,
            first_page,
            last_page,
            tail: Head::read(&bytes[offsets(bytes).1..]),
        }
    }

    fn write(&self, bytes: &mut [u8]) {
        let policy = self.policy.map_or(0, |policy| policy as u8);
        let small = [
            VERSION,
            policy,
            self.has_rules.into(),
            self.has_source.into(),
        ];
        let words = [
            u64::from(u32::from_le_bytes(small)) | u64::from(self.chunk_size) << 32,
            self.retention_ms,
            self.ignore_ms,
            self.ignore_value.to_bits(),
            self.count,
            self.nans,
            self.first_page,
            self.last_page,
        ];
        write_words(&words, bytes);
        let (_, tail_at) = offsets(bytes);
        self.tail.write(&mut bytes[tail_at..]);
    }

    /// The newest sample.
    pub(crate) fn last(&self) -> Option<Sample> {
        (self.count > 0).then(|| self.tail.last())
    }

    /// Samples before this time have expired.
    pub(crate) fn oldest_ms(&self) -> u64 {
        match self.retention_ms {
            0 => 0,
            retention_ms => self.tail.last().time.saturating_sub(retention_ms),
        }
    }

    /// The length of a full chunk.
    pub(crate) fn chunk_bytes(&self) -> usize {
        chunk::HEAD_BYTES + CHUNK_BYTES.min(self.chunk_size as usize)
    }

    fn has_chunks(&self) -> bool {
        self.first_page <= self.last_page
    }
}

/// A series to read.
#[derive(Clone, Copy)]
pub(crate) struct Series<'a> {
    pub(crate) pages: Pages<'a>,
    pub(crate) header: Header,
}

impl<'a> Series<'a> {
    /// The key must exist.
    pub(crate) fn new(pages: Pages<'a>) -> Self {
        let header = Header::read(pages.header());
        Self { pages, header }
    }

    pub(crate) fn labels(&self) -> Labels<'a> {
        Labels(label_bytes(self.pages.header()))
    }

    /// See [`links_of`].
    pub(crate) fn links(&self) -> Result<Links> {
        links_of(self.pages.header())
    }

    fn tail(&self) -> &'a [u8] {
        let header = self.pages.header();
        &header[offsets(header).1..]
    }

    /// Whether the tail certainly takes `count` more samples, which is at least 1.
    pub(crate) fn tail_takes(&self, count: usize) -> bool {
        usize::from(self.header.tail.count) + count <= TAIL_SAMPLES.into()
            && self.tail().len() + (count - 1) * SAMPLE_BYTES < chunk::HEAD_BYTES + TAIL_BYTES
    }
}
