//! Reads a file, key by key.

use std::io::BufRead;

use storage::ids::SLOT_COUNT;
use storage::level::NEWEST;
use storage::shard::slot_of;

use super::input::Input;
use super::source::FileSource;
use super::templates::Templates;
use super::{AS_COMMANDS, FileError, layout};
use crate::dataset::Object;
use crate::rdb::{
    Dialect, FUTURE_VERSION_MAX, NewerFeature, OF_REDIS_8_12, PayloadError, VERSION_MAX, Value,
    backlen, compact, finish, is_future, is_of_redis_8_12,
};
use crate::types::codec::{self, VALKEY_VERSION, WITH_BITMAPS, module, string};
use crate::types::stream::rdb as stream;
use crate::types::{Kind, ModuleType, read_valkey_hash};

/// From this version on a checksum is at the end.
const CHECKSUM_SINCE: u16 = 5;

/// The Redis version whose format equals Valkey's, except for hashes with expiring fields.
const LIKE_VALKEY: u16 = 11;

/// The longest encoding of a collection without elements.
const VACANT_MAX_BYTES: usize = 32;

/// The error for an append-only file. Without the commands that belong to it, the latest writes would be missing.
const APPEND_ONLY: &str =
    "this is Redis's append-only file or the base of one, which must be imported by its own name";

/// Describes a key in a slot that was being moved to the server. The slot's owner has the current value.
const HALF_MOVED: &str = "a copy from an unfinished slot migration";

/// One item of a file.
#[derive(Debug)]
pub enum FilePart {
    /// Metadata of the file: name and value.
    Aux(Vec<u8>, Vec<u8>),
    /// How many keys follow, and how many of them expire. Only a hint.
    Sizes(u64, u64),
    /// A key.
    Key(FileKey),
    /// The source of a library of functions.
    Function(Vec<u8>),
    /// A description of unsupported data that was skipped.
    Skipped(&'static str),
    /// A key whose value is not supported: its name, and a description of the value.
    Unreadable(Vec<u8>, String),
}

/// A key out of a file, its value not decoded yet. A large list, set, sorted set, hash or array comes as several of these in a row, each
/// with a slice of its elements.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileKey {
    /// Number of the database.
    pub db: u64,
    /// The key.
    pub key: Vec<u8>,
    /// When it expires, in milliseconds of Unix time; `None`: never.
    pub expire_at_ms: Option<u64>,
    /// Seconds since it was last used, if the file has that.
    pub idle_seconds: Option<u64>,
    /// How often it was used, as Redis's LFU counts, if the file has that.
    pub frequency: Option<u8>,
    /// BLESS protects it from eviction.
    pub is_blessed: bool,
    /// No slice of this key came before.
    pub is_first: bool,
    /// No slice of this key follows.
    pub is_last: bool,
    version: u16,
    /// Type and value.
    encoded: Vec<u8>,
}

impl FileKey {
    /// A key encoded as it would be in a file.
    pub fn of(db: u8, key: &[u8], object: &Object<'_>) -> Self {
        let mut encoded = Vec::new();
        let version = match object.string() {
            // Compressing it would take longer than everything else.
            Some(value) => {
                encoded.push(codec::STRING);
                string::write_length(&mut encoded, value.len());
                encoded.extend_from_slice(&value);
                codec::COMMON
            }
            None => object.write_rdb(Dialect::Redis, &mut encoded),
        };
        Self {
            db: db.into(),
            key: key.to_vec(),
            expire_at_ms: object.expire_at_ms(),
            idle_seconds: None,
            frequency: None,
            is_blessed: false,
            is_first: true,
            is_last: true,
            version,
            encoded,
        }
    }

    /// Whether RESTORE takes the value as it is. Other values become commands.
    pub fn has_payload(&self) -> bool {
        match self.encoded.split_first() {
            Some((&kind, mut input)) if stream::is_one(kind) => {
                kind < stream::STREAM_4 && stream::read(kind, &mut input).is_some()
            }
            Some((&kind, _)) => {
                kind != layout::VALKEY_HASH
                    && !compact::has_names(kind)
                    && !OF_REDIS_8_12.contains(&kind)
            }
            None => false,
        }
    }

    /// The value of a string, or of a hash whose fields do not expire: one command can set such a value. `None` for other keys, and if the
    /// file has the key's idle time or frequency.
    pub fn plain_value(&self) -> Option<Value> {
        let (&kind, input) = self.encoded.split_first()?;
        if self.idle_seconds.is_some() || self.frequency.is_some() {
            return None;
        }
        match kind {
            codec::STRING | codec::HASH | codec::HASH_LISTPACK | codec::HASH_ZIPLIST => {
                Value::read(kind, input, NEWEST).filter(|value| !value.is_vacant())
            }
            _ => None,
        }
    }

    /// Whether the key holds a collection without elements. Redis skips such keys.
    fn is_vacant(&self) -> bool {
        self.encoded.len() <= VACANT_MAX_BYTES
            && self.encoded.first() != Some(&codec::STRING)
            && self.value().is_ok_and(|value| value.is_vacant())
    }

    /// The module type of the value, if it is a module's.
    pub fn module_type(&self) -> Option<ModuleType> {
        let (&kind, mut input) = self.encoded.split_first()?;
        module::ModuleReader::begin(kind, &mut input, NEWEST).map(|reader| reader.module_type)
    }

    /// Bytes of the value as it is encoded in the file.
    pub fn encoded_bytes(&self) -> usize {
        self.encoded.len()
    }

    /// The value as RESTORE takes it.
    pub fn payload(&self) -> Vec<u8> {
        let mut payload = self.encoded.clone();
        finish(&mut payload, self.version.min(VERSION_MAX));
        payload
    }

    /// The value.
    pub fn value(&self) -> Result<Value, PayloadError> {
        let (&kind, mut input) = self.encoded.split_first().ok_or(PayloadError::Format)?;
        let value = match kind {
            layout::VALKEY_HASH => read_valkey_hash(&mut input).map(Value::Hash),
            _ if compact::has_names(kind) => compact::read(kind, input).map(Value::Hash),
            _ if OF_REDIS_8_12.contains(&kind) => Value::read_of_8_12(kind, input),
            _ if stream::is_one(kind) => {
                let log = stream::read_counting(kind, &mut input);
                log.map(|log| Value::Stream(Box::new(log)))
            }
            _ => Value::read(kind, input, NEWEST),
        };
        value.ok_or(PayloadError::Format)
    }
}

/// Reads a file of Redis or of Valkey, key by key.
pub struct FileReader<R: BufRead> {
    source: FileSource<Input<R>>,
    version: u16,
    is_of_valkey: bool,
    db: u64,
    at_end: bool,
    /// The file may be the base of an append-only file.
    takes_base: bool,
    is_base: bool,
    /// The key of which more slices follow.
    sliced: Option<(FileKey, layout::Remainder)>,
    next_key: KeyFacts,
    /// By slot: whether it was being moved to the server. Empty if no slot was.
    half_moved: Vec<bool>,
    templates: Templates,
}

/// The metadata read so far for the next key.
#[derive(Default)]
struct KeyFacts {
    expire_at_ms: Option<u64>,
    idle_seconds: Option<u64>,
    frequency: Option<u8>,
    is_blessed: bool,
}

impl<R: BufRead> FileReader<R> {
    /// Reads the beginning.
    pub fn new(input: R) -> Result<Self, FileError> {
        let mut source = FileSource::new(Input::open(input)?);
        let header: [u8; 9] = source.array()?;
        let (version, is_of_valkey) = version(&header).map_err(|why| source.format(why))?;
        Ok(Self {
            source,
            version,
            is_of_valkey,
            db: 0,
            at_end: false,
            takes_base: false,
            is_base: false,
            sliced: None,
            next_key: KeyFacts::default(),
            half_moved: Vec::new(),
            templates: Templates::default(),
        })
    }

    /// Reads the beginning of a file that may be the base of an append-only file. The caller must also read the commands that belong to it.
    /// They may follow in the same file, at [`Self::position`].
    pub fn of_log(input: R) -> Result<Self, FileError> {
        let mut reader = Self::new(input)?;
        reader.takes_base = true;
        Ok(reader)
    }

    /// Whether the file has declared that it is the base of an append-only file.
    pub fn is_base(&self) -> bool {
        self.is_base
    }

    /// The version of the file.
    pub fn version(&self) -> u16 {
        self.version
    }

    /// Bytes of the file read so far. The positions in errors count decompressed bytes instead.
    pub fn position(&self) -> u64 {
        let compressed = self.source.input().compressed_position();
        compressed.unwrap_or_else(|| self.source.position())
    }

    /// The next part. `None` at the end, if the checksum is right. After an error, the reader must not be used again.
    pub fn next_part(&mut self) -> Result<Option<FilePart>, FileError> {
        if let Some((key, remainder)) = self.sliced.take() {
            let slice = remainder.next_slice(&mut self.source)?;
            return Ok(Some(FilePart::Key(self.with_value(key, slice))));
        }
        let mut facts = std::mem::take(&mut self.next_key);
        while !self.at_end {
            let part = match self.source.byte()? {
                super::EXPIRY_MS => {
                    facts.expire_at_ms = Some(u64::from_le_bytes(self.source.array()?));
                    continue;
                }
                super::EXPIRY_SECONDS => {
                    let seconds = u32::from_le_bytes(self.source.array()?);
                    facts.expire_at_ms = Some(u64::from(seconds) * 1000);
                    continue;
                }
                super::IDLE => {
                    facts.idle_seconds = Some(self.source.number()?);
                    continue;
                }
                super::FREQUENCY => {
                    facts.frequency = Some(self.source.byte()?);
                    continue;
                }
                super::BLESSED if (WITH_BITMAPS..VALKEY_VERSION).contains(&self.version) => {
                    facts.is_blessed = true;
                    continue;
                }
                super::SELECT_DB => {
                    self.db = self.source.number()?;
                    continue;
                }
                super::SLOT_INFO => {
                    for _ in 0..3 {
                        self.source.number()?;
                    }
                    continue;
                }
                super::SLOT_IMPORT if self.is_of_valkey => {
                    self.note_slot_import()?;
                    continue;
                }
                super::HASH_TEMPLATE if compact::VERSIONS.contains(&self.version) => {
                    self.templates.define(&mut self.source)?;
                    continue;
                }
                super::KEY_METADATA => {
                    self.skip_key_metadata()?;
                    self.next_key = facts;
                    FilePart::Skipped("data that a module has attached to a key")
                }
                super::END => {
                    self.end()?;
                    break;
                }
                super::AUX => self.fact()?,
                super::SIZES => FilePart::Sizes(self.source.number()?, self.source.number()?),
                super::FUNCTION => FilePart::Function(self.source.text()?),
                super::MODULE_AUX => {
                    let _module_type = self.source.number()?;
                    layout::skip_module_items(&mut self.source)?;
                    FilePart::Skipped("data of a module")
                }
                codec::VALKEY_HASH if self.is_of_valkey => {
                    self.key_part(layout::VALKEY_HASH, facts)?
                }
                codec::MODULE => self.module_key(facts)?,
                kind => match NewerFeature::of_code(self.version, kind) {
                    Some(feature) => return Err(self.newer(feature)),
                    None if self.knows(kind) => self.key_part(kind, facts)?,
                    None => return Err(self.unknown(kind)),
                },
            };
            return Ok(Some(part));
        }
        Ok(None)
    }

    fn fact(&mut self) -> Result<FilePart, FileError> {
        let (name, value) = (self.source.text()?, self.source.text()?);
        // Redis's names from 7.0 on, and before 7.0.
        if matches!(name.as_slice(), b"aof-base" | b"aof-preamble") && value != b"0" {
            self.is_base = true;
            if !self.takes_base {
                return Err(self.source.format(APPEND_ONLY));
            }
        }
        Ok(FilePart::Aux(name, value))
    }

    fn note_slot_import(&mut self) -> Result<(), FileError> {
        let _job = self.source.text()?;
        self.half_moved.resize(SLOT_COUNT.into(), false);
        for _ in 0..self.source.number()? {
            let slots = self.source.number()? as usize..=self.source.number()? as usize;
            match self.half_moved.get_mut(slots) {
                Some(slots) => slots.fill(true),
                None => return Err(self.source.format("a migration names a wrong slot")),
            }
        }
        Ok(())
    }

    fn skip_key_metadata(&mut self) -> Result<(), FileError> {
        for _ in 0..self.source.number()? {
            let _class: [u8; 4] = self.source.array()?;
            layout::skip_module_items(&mut self.source)?;
        }
        Ok(())
    }

    fn knows(&self, kind: u8) -> bool {
        if (compact::PACKED..=compact::LISTED_OF_TEMPLATE).contains(&kind) {
            return compact::VERSIONS.contains(&self.version);
        }
        if OF_REDIS_8_12.contains(&kind) {
            return is_of_redis_8_12(self.version, kind);
        }
        // Valkey and Redis use the numbers after that of Valkey's hash for different types.
        let is_of_valkey_only = self.version > VALKEY_VERSION && kind > codec::VALKEY_HASH;
        (layout::is_known(kind) || layout::unsupported(kind).is_some())
            && kind != layout::VALKEY_HASH
            && !is_of_valkey_only
    }

    /// The error for an unknown type. The value cannot be skipped, because its end is unknown.
    fn unknown(&self, kind: u8) -> FileError {
        let version = self.version;
        self.source.format(match is_future(version) {
            true => format!(
                "an unknown type, {kind}, of the newer RDB version {version}. {AS_COMMANDS}"
            ),
            false => format!("an unknown type, {kind}"),
        })
    }

    /// The error for a type or an opcode of a newer server.
    fn newer(&mut self, feature: NewerFeature) -> FileError {
        if feature == NewerFeature::ForklessSync {
            return self.source.format(feature.explain());
        }
        match self.source.text() {
            Ok(key) => FileError::Newer { key, feature },
            Err(error) => error,
        }
    }

    fn key_part(&mut self, kind: u8, facts: KeyFacts) -> Result<FilePart, FileError> {
        let key = self.source.text()?;
        if let Some(what) = layout::unsupported(kind) {
            return Err(FileError::Unsupported { key, what });
        }
        let value = match kind {
            compact::PACKED_OF_TEMPLATE | compact::LISTED_OF_TEMPLATE => {
                let fields = self.templates.begin_hash(kind, &key, &mut self.source)?;
                layout::Remainder::OfTemplate(fields).next_slice(&mut self.source)?
            }
            compact::PACKED | compact::LISTED => {
                (layout::copy_compact(kind, &mut self.source)?, None)
            }
            _ => layout::copy(kind, &mut self.source)?,
        };
        self.part_of_key(key, facts, value)
    }

    fn module_key(&mut self, facts: KeyFacts) -> Result<FilePart, FileError> {
        let (key, mut encoded) = (self.source.text()?, vec![codec::MODULE]);
        if let Some(what) = foreign(ModuleType(self.source.length(&mut encoded)?)) {
            layout::skip_module_items(&mut self.source)?;
            return Ok(FilePart::Unreadable(key, what));
        }
        layout::copy_module_items(&mut self.source, &mut encoded)?;
        self.part_of_key(key, facts, (encoded, None))
    }

    fn part_of_key(
        &mut self,
        key: Vec<u8>,
        facts: KeyFacts,
        value: layout::Encoded,
    ) -> Result<FilePart, FileError> {
        if let Some(feature) = NewerFeature::of_value(self.version, &value.0) {
            return Err(FileError::Newer { key, feature });
        }
        let key = FileKey {
            db: self.db,
            key,
            expire_at_ms: facts.expire_at_ms,
            idle_seconds: facts.idle_seconds,
            frequency: facts.frequency,
            is_blessed: facts.is_blessed,
            is_first: true,
            is_last: true,
            version: if self.is_of_valkey {
                LIKE_VALKEY
            } else {
                self.version
            },
            encoded: Vec::new(),
        };
        let key = self.with_value(key, value);
        let slot = || usize::from(slot_of(&key.key).get());
        if !self.half_moved.is_empty() && self.half_moved.get(slot()) == Some(&true) {
            let mut remainder = self.sliced.take().map(|(_, remainder)| remainder);
            while let Some(rest) = remainder {
                remainder = rest.next_slice(&mut self.source)?.1;
            }
            return Ok(FilePart::Unreadable(key.key, HALF_MOVED.to_owned()));
        }
        Ok(match key.is_vacant() {
            true => FilePart::Skipped("a collection without elements"),
            false => FilePart::Key(key),
        })
    }

    fn with_value(&mut self, key: FileKey, (encoded, remainder): layout::Encoded) -> FileKey {
        let next_key = || FileKey {
            is_first: false,
            ..key.clone()
        };
        self.sliced = remainder.map(|remainder| (next_key(), remainder));
        FileKey {
            // Converted here, so that the payload needs no feature level.
            encoded: backlen::widen_value(&encoded).unwrap_or(encoded),
            is_last: self.sliced.is_none(),
            ..key
        }
    }

    fn end(&mut self) -> Result<(), FileError> {
        if self.version >= CHECKSUM_SINCE {
            let expected = self.source.checksum();
            let found = u64::from_le_bytes(self.source.array()?);
            if found != 0 && found != expected {
                return Err(self.source.format("the checksum is wrong"));
            }
        }
        let input = self.source.input_mut();
        input.finish()?;
        if !self.takes_base && matches!(input.next_trailing_byte()?, Some(b'*' | b'#')) {
            return Err(self.source.format(APPEND_ONLY));
        }
        self.at_end = true;
        Ok(())
    }
}

/// Describes a module's value, if no TinyKV type can read it.
fn foreign(module_type: ModuleType) -> Option<String> {
    let mut known = Kind::ALL.into_iter().flat_map(Kind::module_types);
    if known.clone().any(|known| *known == module_type) {
        return None;
    }
    let mut what = format!("a value of the module {module_type}");
    if known.any(|known| known.has_name_of(module_type)) {
        what += &format!(" in its encoding {}", module_type.version());
    }
    Some(what)
}

/// The version of a file, and whether it is in Valkey's own format.
fn version(header: &[u8]) -> Result<(u16, bool), String> {
    if header.starts_with(b"*") || header.starts_with(b"#TS:") {
        return Err(APPEND_ONLY.to_owned());
    }
    let (digits, versions) = match header.strip_prefix(super::VALKEY_MAGIC) {
        Some(digits) => (Some(digits), VALKEY_VERSION..=FUTURE_VERSION_MAX),
        None => (header.strip_prefix(super::MAGIC), 1..=VALKEY_VERSION - 1),
    };
    let digits = digits
        .ok_or("this is not an RDB file")?
        .escape_ascii()
        .to_string();
    match digits.parse() {
        Ok(version) if versions.contains(&version) => Ok((version, version >= VALKEY_VERSION)),
        _ => Err(format!(
            "the file has RDB version {digits}, which cannot be read. {AS_COMMANDS}"
        )),
    }
}
