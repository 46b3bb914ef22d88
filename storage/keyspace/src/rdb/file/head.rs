//! The head of an RDB file: the metadata before its keys.

use std::io::{BufReader, Read};

use storage::proto::store::JsonModule;

use super::input::Input;
use super::source::FileSource;
use super::{FileError, SaveFacts};

/// The most metadata fields that are read. No server writes that many.
const MAX_FACTS: usize = 64;

/// The most bytes that are read for a head.
const MAX_BYTES: u64 = 64 << 10;

/// Names the server that wrote a file: [`SaveFacts::writer`] in hexadecimal digits. Other servers ignore it.
pub(super) const WRITER: &[u8] = b"tinykv-writer";

/// The first release of TinyKV did not name itself in its files, but no other server writes these RDB versions under this
/// version of Redis: Redis 7.2 writes version 11.
const UNNAMED: (&[&[u8; 9]], &[u8]) = (&[b"REDIS0010", b"REDIS0012"], b"7.2.4");

/// The metadata at the beginning of a file.
#[derive(Debug)]
pub struct FileHead {
    /// The format's name and version.
    start: [u8; 9],
    facts: Vec<(Vec<u8>, Vec<u8>)>,
}

impl FileHead {
    /// Reads the beginning of a file of any version.
    pub fn read(input: impl Read) -> Result<Self, FileError> {
        let mut source = FileSource::new(Input::open(BufReader::new(input))?.take(MAX_BYTES));
        let start: [u8; 9] = source.array()?;
        if !start.starts_with(super::MAGIC) && !start.starts_with(super::VALKEY_MAGIC) {
            return Err(source.format("this is not an RDB file"));
        }
        let mut facts = Vec::new();
        while facts.len() < MAX_FACTS && source.byte()? == super::AUX {
            facts.push((source.text()?, source.text()?));
        }
        Ok(Self { start, facts })
    }

    /// Whether the file was written by the server named `writer`, or by a release that did not name itself yet.
    pub fn is_written_by(&self, writer: u64) -> bool {
        match self.fact(WRITER) {
            Some(found) => found == name(writer).as_bytes(),
            None => {
                let (versions, redis_version) = UNNAMED;
                versions.contains(&&self.start) && self.fact(b"redis-ver") == Some(redis_version)
            }
        }
    }

    /// The JSON module that ships with the server that wrote the file.
    pub fn json_module(&self) -> Option<JsonModule> {
        let mut facts = self.facts.iter().rev();
        facts.find_map(|(name, value)| JsonModule::of_file(name, value))
    }

    fn fact(&self, name: &[u8]) -> Option<&[u8]> {
        let fact = self.facts.iter().find(|(known, _)| known == name);
        fact.map(|(_, value)| value.as_slice())
    }
}

/// A writer's name as it appears in the file.
pub(super) fn name(writer: u64) -> String {
    format!("{writer:016x}")
}

impl SaveFacts {
    /// Names and values, as they appear in the file.
    pub(super) fn entries(&self) -> [(&'static [u8], String); 6] {
        [
            (b"redis-ver", self.redis_version.clone()),
            (b"redis-bits", usize::BITS.to_string()),
            (
                b"ctime",
                (self.skew.unix_ms(self.now_ms) / 1000).to_string(),
            ),
            (b"used-mem", self.memory_bytes.to_string()),
            (b"aof-base", "0".to_owned()),
            (WRITER, name(self.writer)),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(version: &str, facts: &[(&str, &str)]) -> FileHead {
        let mut bytes = format!("REDIS{version}").into_bytes();
        for (name, value) in facts {
            bytes.push(super::super::AUX);
            for text in [name, value] {
                bytes.push(text.len() as u8);
                bytes.extend_from_slice(text.as_bytes());
            }
        }
        bytes.push(super::super::END);
        FileHead::read(bytes.as_slice()).unwrap()
    }

    #[test]
    fn a_file_reports_who_wrote_it() {
        let named = |writer| file("0010", &[("redis-ver", "7.2.4"), ("tinykv-writer", writer)]);
        assert!(named("000000000000002a").is_written_by(42));
        assert!(!named("000000000000002b").is_written_by(42));
        for version in ["0010", "0012"] {
            assert!(file(version, &[("redis-ver", "7.2.4")]).is_written_by(42));
        }
        for (version, redis) in [("0010", "7.0.15"), ("0011", "7.2.4"), ("0012", "7.4.0")] {
            assert!(!file(version, &[("redis-ver", redis)]).is_written_by(42));
        }
        assert!(!file("0010", &[]).is_written_by(42));
    }

    #[test]
    fn an_invalid_file_has_no_header() {
        for bytes in [
            &b""[..],
            b"REDIS",
            b"VALKEY080\xfa",
            b"REDIS0010\xfa\x09redis",
        ] {
            assert!(FileHead::read(bytes).is_err());
        }
    }
}
