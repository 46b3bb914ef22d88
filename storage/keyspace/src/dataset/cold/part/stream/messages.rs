//! The few producers and messages that XADD with IDMP reads.

use bytes::Bytes;
use storage::{Error, Result};

use crate::dataset::cold::part::reader::{ElementReader, PartRecords};
use crate::types::stream::{Idmp, SWEPT, StreamShape};

/// Adds records of a stream's messages to a part.
pub(super) struct MessageReader<'p> {
    pub(super) reader: &'p ElementReader<'p>,
    pub(super) shape: &'p StreamShape,
    pub(super) records: &'p mut PartRecords,
}

/// The records that [`crate::types::stream::Stream::remember`] reads.
impl MessageReader<'_> {
    pub(super) fn message(&mut self, producer: &[u8], name: &[u8]) -> Result<()> {
        let head = self.shape.idmp;
        for key in self.messages(head.swept, u64::MAX, SWEPT)? {
            self.producer(Idmp::producer_in(&key).ok_or_else(damaged)?)?;
        }
        let Some(number) = self.number_of(0, producer)? else {
            return Ok(());
        };
        let (len, from) = self.producer(number)?;
        if len >= head.window.max_size {
            self.messages((number, from), number, 1)?;
        }
        if let Some(message) = self.number_of(number, name)? {
            let key = Idmp::message_key((number, message));
            self.records.extend([self.reader.element(&key)?]);
        }
        Ok(())
    }

    /// Reads up to `count` messages from `from` on, ending with the producer `last`. Returns their keys.
    fn messages(&mut self, from: (u64, u64), last: u64, count: usize) -> Result<Vec<Bytes>> {
        let (from, to) = (Idmp::message_key(from), Idmp::message_key((last, u64::MAX)));
        let found = self.reader.walk(&from, &to, false).take(count);
        let found: Vec<_> = found.collect::<Result<_>>()?;
        self.records.extend(found.iter().cloned());
        Ok(found.into_iter().map(|(key, _)| key).collect())
    }

    /// Reads a producer. Returns its number of messages, and where they begin.
    fn producer(&mut self, number: u64) -> Result<(u64, u64)> {
        let key = Idmp::producer_key(number);
        let value = match self.records.get(&key[..]) {
            Some(value) => value.clone(),
            None => self.reader.element(&key)?.1,
        };
        let extent = Idmp::extent_in(&value).ok_or_else(damaged);
        self.records.insert(key.into(), value);
        extent
    }

    fn number_of(&self, owner: u64, name: &[u8]) -> Result<Option<u64>> {
        let found = self.reader.find(&Idmp::index_key(owner, name))?;
        let number = found.map(|(_, value)| Idmp::number_in(&value).ok_or_else(damaged));
        number.transpose()
    }
}

fn damaged() -> Error {
    Error::corrupt("stream", "a record of its producers is too short")
}
