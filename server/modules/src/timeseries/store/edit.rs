//! Changes the samples of one series. Rules and policies are the caller's matter.

use keyspace::types::paged::PagesMut;
use prost::Message;
use storage::{Error, Result};

use super::chunk::{self, HEAD_BYTES};
use super::{
    CHUNK_SAMPLES, Deletion, Head, Header, LABELS_AT, Links, Series, offsets, write_words,
};
use crate::timeseries::{MAX_TIME, Sample};

/// The most expired chunks that one write removes. A full tail never makes as many.
const TRIMMED_CHUNKS: usize = 8;

/// A series to change. Each public method leaves it whole.
pub(crate) struct SeriesMut<'s, 'a> {
    pages: &'s mut PagesMut<'a>,
    /// Whoever changes a field calls [`Self::save`].
    pub(crate) header: Header,
}

impl<'s, 'a> SeriesMut<'s, 'a> {
    /// The key must exist.
    pub(crate) fn new(pages: &'s mut PagesMut<'a>) -> Self {
        let header = Header::read(pages.read().header());
        Self { pages, header }
    }

    /// Makes a series without samples at a key that does not exist.
    pub(crate) fn create(pages: &'s mut PagesMut<'a>, header: Header, labels: &[u8]) -> Self {
        pages.header_mut().resize(LABELS_AT + HEAD_BYTES, 0);
        let mut series = Self { pages, header };
        series.set_labels(labels);
        series
    }

    pub(crate) fn read(&self) -> Series<'_> {
        Series {
            pages: self.pages.read(),
            header: self.header,
        }
    }

    pub(crate) fn save(&mut self) {
        self.header.write(self.pages.header_mut());
    }

    /// Takes [encoded labels](super::Labels).
    pub(crate) fn set_labels(&mut self, labels: &[u8]) {
        self.set_sections(Some(labels), None);
    }

    pub(crate) fn set_links(&mut self, links: &Links) {
        self.header.has_rules = !links.rules.is_empty();
        self.header.has_source = links.source.is_some();
        self.set_sections(None, Some(&links.encode_to_vec()));
    }

    fn set_sections(&mut self, labels: Option<&[u8]>, links: Option<&[u8]>) {
        let bytes = self.pages.header_mut();
        let (links_at, tail_at) = offsets(bytes);
        let labels = labels.unwrap_or(&bytes[LABELS_AT..links_at]);
        let links = links.unwrap_or(&bytes[links_at..tail_at]);
        let lengths = labels.len() as u64 | (links.len() as u64) << 32;
        *bytes = [&bytes[..LABELS_AT], labels, links, &bytes[tail_at..]].concat();
        write_words(&[lengths], &mut bytes[LABELS_AT - 8..]);
        self.save();
    }

    /// Adds a sample. If its time has one, `merge` gets the old value and returns the new one. Returns false if `merge` refuses.
    pub(crate) fn put(
        &mut self,
        sample: Sample,
        merge: &dyn Fn(f64) -> Option<f64>,
    ) -> Result<bool> {
        if self
            .header
            .last()
            .is_some_and(|last| sample.time <= last.time)
        {
            return self.put_late(sample, merge);
        }
        if self.read().tail_takes(1) {
            self.header.count += 1;
            self.header.nans += u64::from(sample.value.is_nan());
            self.header.tail.push(sample, self.pages.header_mut());
            self.save();
        } else {
            self.extend(&[sample])?;
            self.trim()?;
        }
        Ok(true)
    }

    fn put_late(&mut self, mut sample: Sample, merge: &dyn Fn(f64) -> Option<f64>) -> Result<bool> {
        let page = self.read().page_of(sample.time)?;
        let mut samples = self.decode(page)?;
        match samples.binary_search_by_key(&sample.time, |it| it.time) {
            Ok(at) => {
                let Some(value) = merge(samples[at].value) else {
                    return Ok(false);
                };
                sample = Sample::new(sample.time, value);
                samples[at] = sample;
            }
            Err(at) => {
                samples.insert(at, sample);
                self.header.count += 1;
            }
        }
        self.header.nans += u64::from(sample.value.is_nan());
        match page {
            Some(page) => self.replace_chunk(page, &samples)?,
            None if self.read().tail_takes(1) => self.set_tail(&samples),
            None => {
                self.join(&samples)?;
                self.trim()?;
            }
        }
        Ok(true)
    }

    /// Appends samples that are in order and later than all others.
    pub(crate) fn extend(&mut self, samples: &[Sample]) -> Result<()> {
        let mut all = self.decode(None)?;
        all.extend_from_slice(samples);
        self.header.count += samples.len() as u64;
        self.header.nans += samples.iter().filter(|it| it.value.is_nan()).count() as u64;
        self.join(&all)
    }

    /// Deletes the samples from `from` to `to`, both included, and returns their number.
    pub(crate) fn delete(&mut self, from: u64, to: u64) -> Result<u64> {
        let deletion = self.read().deletion::<Error>(from, to, || Ok(()))?;
        self.apply(&deletion)
    }

    /// [`Self::delete`] of a range whose chunks are known.
    pub(crate) fn apply(&mut self, deletion: &Deletion) -> Result<u64> {
        let &Deletion { from, to, .. } = deletion;
        let (before, range) = (self.header.count, from..=to);
        self.pages.remove_run(&deletion.whole)?;
        self.header.count -= deletion.whole_samples;
        for head in &deletion.ends {
            let page = Some(head.first_ms).filter(|it| *it < self.header.tail.first_ms);
            let mut kept = Vec::new();
            if head.first_ms < from || to < head.last().time {
                kept = self.decode(page)?;
                kept.retain(|it| !range.contains(&it.time));
            }
            self.header.count -= u64::from(head.count) - kept.len() as u64;
            match page {
                _ if kept.len() == usize::from(head.count) => {}
                Some(page) => self.replace_chunk(page, &kept)?,
                None => self.set_tail(&kept),
            }
        }
        if self.header.count == before {
            return Ok(0);
        }
        self.find_ends()?;
        if self.header.tail.count == 0 && self.header.has_chunks() {
            let mut samples = self.decode(Some(self.header.last_page))?;
            self.set_tail(samples.pop().as_slice());
            self.replace_chunk(self.header.last_page, &samples)?;
            self.find_ends()?;
        }
        Ok(before - self.header.count)
    }

    /// Removes some chunks in which all samples have expired.
    fn trim(&mut self) -> Result<()> {
        let oldest_ms = self.header.oldest_ms();
        if oldest_ms > self.header.first_page {
            let heads = self.oldest_heads(oldest_ms)?;
            if let Some(head) = heads.iter().rfind(|it| it.last().time < oldest_ms) {
                self.delete(0, head.last().time)?;
            }
        }
        Ok(())
    }

    /// The heads of up to [`TRIMMED_CHUNKS`] chunks that begin by `to`.
    fn oldest_heads(&self, to: u64) -> Result<Vec<Head>> {
        let (mut chunks, mut heads) = (self.read().chunks(0, to, false)?, Vec::new());
        while heads.len() < TRIMMED_CHUNKS
            && let Some((head, _)) = chunks.next_head()?
        {
            heads.push(head);
        }
        Ok(heads)
    }

    /// The samples of a chunk, or else of the tail.
    fn decode(&self, page: Option<u64>) -> Result<Vec<Sample>> {
        let series = self.read();
        let page = page.map(|page| series.pages.get(page)).transpose()?;
        let page = page.map(|page| page.expect("the chunk was just found"));
        Ok(chunk::decode(
            page.as_deref().unwrap_or(series.tail()),
            MAX_TIME,
        ))
    }

    fn set_tail(&mut self, samples: &[Sample]) {
        let (bytes, tail) = (self.pages.header_mut(), &mut self.header.tail);
        bytes.truncate(offsets(bytes).1 + HEAD_BYTES);
        *tail = Head::empty(tail.is_uncompressed);
        samples.iter().for_each(|sample| tail.push(*sample, bytes));
        self.save();
    }

    /// Replaces the tail by the last of these samples. The others join the last chunk.
    fn join(&mut self, samples: &[Sample]) -> Result<()> {
        let (mut older, last) = samples.split_at(samples.len().saturating_sub(1));
        if self.header.has_chunks() {
            older = self.fill(self.header.last_page, older)?;
        }
        self.add_chunks(older)?;
        self.set_tail(last);
        Ok(())
    }

    /// Without samples the chunk is removed, and the caller must [find the ends](Self::find_ends).
    fn replace_chunk(&mut self, page: u64, samples: &[Sample]) -> Result<()> {
        self.pages.remove(page)?;
        if let Some(first) = samples.first() {
            if page == self.header.last_page {
                self.header.last_page = first.time;
            }
            // Halves have room for more late samples.
            if !self.fill(first.time, samples)?.is_empty() {
                self.pages.remove(first.time)?;
                for half in samples.chunks(samples.len().div_ceil(2)) {
                    self.add_chunks(half)?;
                }
            }
        }
        self.save();
        Ok(())
    }

    fn add_chunks(&mut self, mut samples: &[Sample]) -> Result<()> {
        while let Some(first) = samples.first() {
            samples = self.fill(first.time, samples)?;
        }
        Ok(())
    }

    /// Appends to a chunk, which may be new. Returns the samples that do not fit.
    fn fill<'r>(&mut self, page: u64, mut samples: &'r [Sample]) -> Result<&'r [Sample]> {
        let header = &mut self.header;
        header.first_page = header.first_page.min(page);
        header.last_page = header.last_page.max(page);
        self.pages.update(page, |bytes| {
            let mut head = Head::empty(header.tail.is_uncompressed);
            match bytes.is_empty() {
                true => bytes.resize(HEAD_BYTES, 0),
                false => head = Head::read(bytes),
            }
            while head.count < CHUNK_SAMPLES
                && bytes.len() < header.chunk_bytes()
                && let Some(sample) = samples.split_off_first()
            {
                head.push(*sample, bytes);
            }
            head.write(bytes);
            // A copy, because the allocator does not shrink a block by less than half.
            *bytes = bytes.to_vec();
            samples
        })
    }

    /// Finds the first and the last chunk after a removal.
    fn find_ends(&mut self) -> Result<()> {
        let (from, to) = (self.header.first_page, self.header.last_page);
        self.header.first_page = self
            .read()
            .first_page_in(from, to, false)?
            .unwrap_or(u64::MAX);
        self.header.last_page = self.read().first_page_in(from, to, true)?.unwrap_or(0);
        self.save();
        Ok(())
    }
}
