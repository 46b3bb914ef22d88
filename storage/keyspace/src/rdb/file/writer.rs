//! Writes a file, key by key.

use std::io::{self, Seek, SeekFrom, Write};

use crc::{Digest, Table};

use crate::dataset::Object;
use crate::rdb::{CRC64, Dialect};
use crate::skew::ClockSkew;
use crate::types::codec::{Buffered, COMMON, VALKEY_VERSION, WITH_EXPIRING_MEMBERS, string};
use crate::types::{Kind, SetRef};

/// Writes a file. Its RDB version is known only at the end, so the head is rewritten then.
pub struct FileWriter<W> {
    body: Body<W>,
    version: u16,
    buffer: Vec<u8>,
    skew: ClockSkew,
    dialect: Dialect,
    /// The next key is blessed.
    is_blessed: bool,
}

/// The output after the head.
struct Body<W> {
    out: W,
    checksum: Digest<'static, u64, Table<16>>,
    len: u64,
}

impl<W: Write> Body<W> {
    fn put(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.checksum.update(bytes);
        self.len += bytes.len() as u64;
        self.out.write_all(bytes)
    }
}

fn head(version: u16) -> Vec<u8> {
    match version {
        VALKEY_VERSION => [super::VALKEY_MAGIC, format!("{version:03}").as_bytes()].concat(),
        _ => [super::MAGIC, format!("{version:04}").as_bytes()].concat(),
    }
}

impl<W: Write + Seek> FileWriter<W> {
    /// Begins a file at the start of `out`, which should be buffered.
    pub fn new(mut out: W, dialect: Dialect) -> io::Result<Self> {
        out.write_all(&head(COMMON))?;
        Ok(Self {
            body: Body {
                out,
                checksum: CRC64.digest(),
                len: 0,
            },
            version: COMMON,
            buffer: Vec::new(),
            skew: ClockSkew::default(),
            dialect,
            is_blessed: false,
        })
    }

    /// Sets the skew that converts the keys' expiry times to Unix time.
    pub fn set_skew(&mut self, skew: ClockSkew) {
        self.skew = skew;
    }

    /// Writes a metadata field.
    pub fn aux(&mut self, name: &[u8], value: &[u8]) -> io::Result<()> {
        self.buffer.push(super::AUX);
        string::write(&mut self.buffer, name);
        string::write(&mut self.buffer, value);
        self.put()
    }

    /// A library of functions.
    pub fn function(&mut self, source: &[u8]) -> io::Result<()> {
        self.buffer.push(super::FUNCTION);
        string::write(&mut self.buffer, source);
        self.put()
    }

    /// The database of the keys that follow, how many there are, and how many of them expire.
    pub fn database(&mut self, db: u8, keys: u64, expiring: u64) -> io::Result<()> {
        self.buffer.push(super::SELECT_DB);
        string::write_length(&mut self.buffer, usize::from(db));
        self.buffer.push(super::SIZES);
        string::write_length(&mut self.buffer, keys as usize);
        string::write_length(&mut self.buffer, expiring as usize);
        self.put()
    }

    /// Marks the next key as blessed. Valkey has no such keys.
    pub fn blessing(&mut self) {
        if self.dialect == Dialect::Redis {
            self.is_blessed = true;
            self.version = self.version.max(WITH_EXPIRING_MEMBERS);
        }
    }

    /// A key. Its value is written as it is encoded. Fails if the dialect has no encoding for its type, or if its elements were too large to be read.
    pub fn key(&mut self, key: &[u8], object: &Object<'_>) -> io::Result<()> {
        if (self.dialect, object.kind()) == (Dialect::Valkey, Kind::Array) {
            return Err(io::Error::other(format!(
                "key \"{}\" holds an array, which Valkey cannot read. Delete the arrays, or use Redis 8.8 or later",
                key.escape_ascii()
            )));
        }
        let members = object.set().and_then(SetRef::as_fields);
        if self.dialect == Dialect::Valkey
            && members.is_some_and(|it| it.next_expiry_ms().is_some())
        {
            return Err(io::Error::other(format!(
                "the set \"{}\" has members that expire, which Valkey cannot read. Send SPERSIST for them, or use Redis 8.12 or later",
                key.escape_ascii()
            )));
        }
        if object.lacks_elements() {
            return Err(io::Error::other(format!(
                "key \"{}\" takes more than half of the machine's memory, and an RDB file needs each value whole. Use backups instead",
                key.escape_ascii()
            )));
        }
        if let Some(at_ms) = object.expire_at_ms() {
            self.buffer.push(super::EXPIRY_MS);
            self.buffer
                .extend_from_slice(&self.skew.unix_ms(at_ms).to_le_bytes());
            self.put()?;
        }
        if std::mem::take(&mut self.is_blessed) {
            self.body.put(&[super::BLESSED])?;
        }
        let (body, mut unwritten_key, mut written) = (&mut self.body, Some(key), Ok(()));
        let mut drain = |bytes: &[u8]| {
            written = match unwritten_key.take() {
                // The key goes between the type, which depends on the value, and the value.
                Some(key) => {
                    let (kind, value) = bytes.split_at(1);
                    let mut start = Vec::with_capacity(key.len() + 16);
                    start.extend_from_slice(kind);
                    string::write(&mut start, key);
                    body.put(&start).and_then(|()| body.put(value))
                }
                None => body.put(bytes),
            };
            written.is_ok()
        };
        let mut out = Buffered::new(&mut self.buffer, super::SCRATCH_BYTES, &mut drain);
        let version = object.write_rdb_at(key, true, self.dialect, &mut out);
        out.finish();
        self.version = self.version.max(version);
        written
    }

    /// Ends the file, and returns the flushed output.
    pub fn finish(mut self) -> io::Result<W> {
        self.buffer.push(super::END);
        self.put()?;
        // This CRC is linear and begins at 0. So the checksum is that of the body, XOR that of the head with zeros for a body.
        let Body {
            mut out,
            checksum,
            len: mut left,
        } = self.body;
        let (mut of_head, zeros) = (CRC64.digest(), [0; 4096]);
        of_head.update(&head(self.version));
        while left > 0 {
            let some = zeros.get(..left as usize).unwrap_or(&zeros);
            of_head.update(some);
            left -= some.len() as u64;
        }
        let checksum = checksum.finalize() ^ of_head.finalize();
        out.write_all(&checksum.to_le_bytes())?;
        out.seek(SeekFrom::Start(0))?;
        out.write_all(&head(self.version))?;
        out.flush()?;
        Ok(out)
    }

    fn put(&mut self) -> io::Result<()> {
        self.body.put(&self.buffer)?;
        self.buffer.clear();
        Ok(())
    }
}
