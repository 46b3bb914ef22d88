//! Reads samples, one chunk at a time.

use keyspace::types::paged::{Page, PageIter};
use storage::Result;

use super::{Head, Series, chunk};
use crate::timeseries::{MAX_TIME, Sample};

/// Finding a chunk takes as long as decoding this many samples.
const WORK_OF_CHUNK: u64 = 64;

/// The chunks that may have samples of a range, with the tail.
pub(crate) struct Chunks<'a> {
    pages: PageIter<'a>,
    tail: Option<Page<'a>>,
    backwards: bool,
}

impl<'a> Chunks<'a> {
    fn next(&mut self) -> Result<Option<Page<'a>>> {
        if self.backwards && self.tail.is_some() {
            return Ok(self.tail.take());
        }
        let page = self.pages.next().transpose()?.map(|(_, page)| page);
        Ok(page.or_else(|| self.tail.take()))
    }

    /// The head of the next chunk, and the bytes of its samples.
    pub(crate) fn next_head(&mut self) -> Result<Option<(Head, usize)>> {
        Ok(self
            .next()?
            .map(|it| (Head::read(&it), it.len() - chunk::HEAD_BYTES)))
    }
}

/// The samples of a range.
pub(crate) struct Samples<'a> {
    chunks: Chunks<'a>,
    decoded: std::vec::IntoIter<Sample>,
    from: u64,
    to: u64,
}

impl Samples<'_> {
    #[inline]
    pub(crate) fn next(&mut self) -> Result<Option<Sample>> {
        match self.decoded.next() {
            None => self.decode_more(),
            sample => Ok(sample),
        }
    }

    fn decode_more(&mut self) -> Result<Option<Sample>> {
        while self.decoded.len() == 0
            && let Some(page) = self.chunks.next()?
        {
            let mut samples = chunk::decode(&page, self.to);
            samples.drain(..samples.partition_point(|it| it.time < self.from));
            if self.chunks.backwards {
                samples.reverse();
            }
            self.decoded = samples.into_iter();
        }
        Ok(self.decoded.next())
    }

    /// The next sample that is not NaN.
    pub(crate) fn next_number(&mut self) -> Result<Option<Sample>> {
        loop {
            match self.next()? {
                Some(sample) if sample.value.is_nan() => {}
                found => return Ok(found),
            }
        }
    }
}

impl<'a> Series<'a> {
    /// The page of the chunk to which a time belongs. `None` for the tail.
    pub(super) fn page_of(&self, time: u64) -> Result<Option<u64>> {
        let (first, last) = (self.header.first_page, self.header.last_page);
        if !self.header.has_chunks() || time >= self.header.tail.first_ms {
            Ok(None)
        } else if first < time && time < last {
            self.first_page_in(first, time, true)
        } else {
            Ok(Some(time.clamp(first, last)))
        }
    }

    pub(super) fn first_page_in(&self, from: u64, to: u64, backwards: bool) -> Result<Option<u64>> {
        let found = self.pages.range(from, to, backwards).next().transpose()?;
        Ok(found.map(|(key, _)| key.number()))
    }

    pub(crate) fn chunks(&self, from: u64, to: u64, backwards: bool) -> Result<Chunks<'a>> {
        let first = self.page_of(from)?.unwrap_or(u64::MAX);
        Ok(Chunks {
            pages: self
                .pages
                .range(first, to.min(self.header.last_page), backwards),
            tail: (to >= self.header.tail.first_ms).then(|| Page::Held(self.tail())),
            backwards,
        })
    }

    /// The samples from `from` to `to`, both included, that have not expired.
    pub(crate) fn samples(&self, from: u64, to: u64, backwards: bool) -> Result<Samples<'a>> {
        self.stored(from.max(self.header.oldest_ms()), to, backwards)
    }

    /// Like [`Self::samples`], with expired ones.
    pub(crate) fn stored(&self, from: u64, to: u64, backwards: bool) -> Result<Samples<'a>> {
        let (chunks, decoded) = (self.chunks(from, to, backwards)?, Vec::new().into_iter());
        Ok(Samples {
            chunks,
            decoded,
            from,
            to,
        })
    }

    /// The samples from `time` on; or backwards, those before it.
    pub(crate) fn beside(&self, time: u64, backwards: bool) -> Result<Samples<'a>> {
        match (backwards, time) {
            (false, _) => self.samples(time, MAX_TIME, false),
            (true, 0) => self.samples(1, 0, true),
            (true, _) => self.samples(0, time - 1, true),
        }
    }

    /// About the number of samples that a read of a range decodes. Counting stops at `enough`.
    pub(crate) fn work(&self, from: u64, to: u64, enough: u64) -> Result<u64> {
        let (mut chunks, mut work) = (self.chunks(from, to, false)?, 0);
        while work < enough
            && let Some((head, _)) = chunks.next_head()?
        {
            work += WORK_OF_CHUNK + u64::from(head.count);
        }
        Ok(work)
    }

    /// Whether at least `count` samples from `from` on have not expired. Decodes at most one chunk.
    pub(crate) fn has_at_least(&self, from: u64, count: u64) -> Result<bool> {
        let from = from.max(self.header.oldest_ms());
        let span_ms = (self.header.last()).map_or(0, |last| (last.time + 1).saturating_sub(from));
        if count <= 1 || count > span_ms.min(self.header.count) {
            return Ok(count <= span_ms.min(self.header.count));
        }
        let (mut chunks, mut found) = (self.chunks(from, MAX_TIME, false)?, 0);
        while found < count
            && let Some(page) = chunks.next()?
        {
            let head = Head::read(&page);
            found += u64::from(head.count);
            if head.first_ms < from {
                found -= chunk::decode(&page, from - 1).len() as u64;
            }
        }
        Ok(found >= count)
    }

    /// The number of expired samples that are still stored.
    pub(crate) fn expired(&self) -> Result<u64> {
        let Some(until) = self.header.oldest_ms().checked_sub(1) else {
            return Ok(0);
        };
        let (mut chunks, mut count) = (self.chunks(0, until, false)?, 0);
        while let Some(page) = chunks.next()? {
            count += match Head::read(&page) {
                head if head.last().time <= until => head.count.into(),
                _ => chunk::decode(&page, until).len() as u64,
            };
        }
        Ok(count)
    }
}
