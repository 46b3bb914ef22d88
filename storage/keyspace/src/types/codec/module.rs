//! Values of Redis's modules in RDB's encoding: type 7, the id of the module's type, and items.
//!
//! Each item follows its tag, and tag 0 ends the value. Ids, tags and integers are written as lengths. So the end of a value can be found
//! without knowing the module. A type names its ids in `Collection::MODULE_TYPES`.

use std::fmt;

use storage::level::{self, Level};

use super::{MODULE, Sink, string};

pub(crate) const END: u64 = 0;
pub(crate) const SIGNED: u64 = 1;
pub(crate) const UNSIGNED: u64 = 2;
pub(crate) const FLOAT: u64 = 3;
pub(crate) const DOUBLE: u64 = 4;
pub(crate) const STRING: u64 = 5;

const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
const LETTER_BITS: u32 = 6;
const NAME_LETTERS: u32 = 9;
const VERSION_BITS: u32 = 10;

/// The id of a module's type: a name of nine letters, and the version of its encoding. It is displayed as its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ModuleType(pub(crate) u64);

impl ModuleType {
    /// Redis 8.12's encoding of Count-Min sketches.
    pub const COUNT_MIN_WITH_CELL_SIZE: Self = Self::new(b"CMSk-TYPE", 1);

    /// The level from which this encoding is read, if its type exists.
    pub(crate) fn level(self) -> Level {
        match self {
            Self::COUNT_MIN_WITH_CELL_SIZE => level::REDIS_8_12,
            _ => level::REDIS_8,
        }
    }

    /// For constants: a wrong letter does not compile.
    #[expect(clippy::indexing_slicing, reason = "the compiler evaluates it")]
    pub const fn new(name: &[u8; NAME_LETTERS as usize], version: u16) -> Self {
        let (mut id, mut nth) = (0, 0);
        while nth < name.len() {
            let mut letter = 0;
            while LETTERS[letter] != name[nth] {
                letter += 1;
            }
            id = id << LETTER_BITS | letter as u64;
            nth += 1;
        }
        Self(id << VERSION_BITS | version as u64)
    }

    /// The version of its encoding.
    pub fn version(self) -> u64 {
        self.0 & ((1 << VERSION_BITS) - 1)
    }

    pub(crate) fn has_name_of(self, other: Self) -> bool {
        self.0 >> VERSION_BITS == other.0 >> VERSION_BITS
    }
}

impl fmt::Display for ModuleType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shifts = (0..NAME_LETTERS).rev();
        let codes = shifts.map(|nth| (self.0 >> (VERSION_BITS + LETTER_BITS * nth)) as usize);
        let mut letters = codes.filter_map(|code| LETTERS.get(code % LETTERS.len()));
        letters.try_for_each(|letter| write!(f, "{}", char::from(*letter)))
    }
}

/// Takes the items of a value one by one. Each method returns `None` if the next item is of another kind, or damaged.
pub struct ModuleReader<'i, 'b> {
    /// The module type of the value.
    pub module_type: ModuleType,
    input: &'i mut &'b [u8],
}

impl<'i, 'b> ModuleReader<'i, 'b> {
    /// Begins a value of the RDB type `code`. `None` if it is not a module's value, or modules do not exist at `level`.
    pub(crate) fn begin(code: u8, input: &'i mut &'b [u8], level: Level) -> Option<Self> {
        if code != MODULE || level < level::REDIS_8 {
            return None;
        }
        Self::new(input)
    }

    /// Begins after the RDB type of a module's value.
    pub fn new(input: &'i mut &'b [u8]) -> Option<Self> {
        let module_type = ModuleType(number(input)?);
        Some(Self { module_type, input })
    }

    /// An integer. Redis writes signed ones with the same tag.
    pub fn unsigned(&mut self) -> Option<u64> {
        self.tag(UNSIGNED)?;
        number(self.input)
    }

    /// A float of 64 bits.
    pub fn double(&mut self) -> Option<f64> {
        self.tag(DOUBLE)?;
        let bytes = self.input.split_off(..size_of::<f64>())?;
        Some(f64::from_le_bytes(*bytes.first_chunk()?))
    }

    /// A string.
    pub fn string(&mut self) -> Option<Vec<u8>> {
        self.tag(STRING)?;
        string::read(self.input)
    }

    /// `None` if more items follow.
    pub fn end(mut self) -> Option<()> {
        self.tag(END)
    }

    fn tag(&mut self, tag: u64) -> Option<()> {
        (number(self.input)? == tag).then_some(())
    }
}

fn number(input: &mut &[u8]) -> Option<u64> {
    string::read_length(input).map(|number| number as u64)
}

/// Appends the items of a value.
pub struct Writer<'o>(&'o mut dyn Sink);

impl Writer<'_> {
    /// Appends a whole value, with its RDB type.
    pub fn value<R>(
        module_type: ModuleType,
        out: &mut dyn Sink,
        items: impl FnOnce(&mut Writer<'_>) -> R,
    ) -> R {
        out.push(MODULE);
        let mut writer = Writer(out);
        writer.number(module_type.0);
        let result = items(&mut writer);
        writer.number(END);
        result
    }

    /// An integer.
    pub fn unsigned(&mut self, value: u64) {
        self.number(UNSIGNED);
        self.number(value);
    }

    /// A float of 64 bits.
    pub fn double(&mut self, value: f64) {
        self.number(DOUBLE);
        self.0.extend_from_slice(&value.to_le_bytes());
    }

    /// A string.
    pub fn string(&mut self, value: &[u8]) {
        self.number(STRING);
        string::write(self.0, value);
    }

    /// Like [`Self::string`], for `len` bytes that are not in one buffer.
    pub fn string_from(&mut self, len: usize, source: &mut string::Source<'_>) {
        self.number(STRING);
        string::write_from(self.0, len, source);
    }

    /// Like [`Self::string_from`], but a long string is always compressed in parts, which is much faster for long runs of zeros.
    pub fn sparse_string(&mut self, len: usize, source: &mut string::Source<'_>) {
        self.number(STRING);
        string::write_parts(self.0, len, source);
    }

    /// See [`Sink::is_closed`].
    pub fn is_closed(&self) -> bool {
        self.0.is_closed()
    }

    fn number(&mut self, number: u64) {
        string::write_length(self.0, number as usize);
    }
}
