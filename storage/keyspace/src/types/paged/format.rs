//! What the data set must know about each paged type.

use storage::Result;
use storage::level::Level;

use super::{ELEMENT_BYTES, Paged, Pages, PagesMut};
use crate::types::codec::module::ModuleReader;
use crate::types::codec::{self, Dialect, Sink};
use crate::types::relations::Relations;
use crate::types::{
    Collection, DigestFn, Encoding, Kind, Large, Layout, ModuleType, Parts, ValueDigest,
};

/// Takes the commands of an import, each with its name first. Returns `None` when the import has ended.
pub type CommandSink<'a> = dyn FnMut(&[&[u8]]) -> Option<()> + 'a;

/// Builds a value at a key that does not exist, by commands of about a megabyte each.
type ImportFn = fn(&[u8], Pages<'_>, &mut CommandSink<'_>) -> Option<()>;

/// How a paged type travels to and from Redis, and what commands on keys of any type must know about it.
pub struct Format {
    /// The type.
    pub kind: Kind,
    /// The ids of the RDB encodings that `read` takes. Empty for arrays, which have an RDB type of their own.
    pub module_types: &'static [ModuleType],
    /// Appends the RDB type and the value, without holding the whole encoding. Returns the RDB version that a reader must know.
    pub write: fn(Pages<'_>, &mut dyn Sink) -> Result<u16>,
    /// Decodes what follows the RDB type into an empty value. `None` if it is damaged. Clients send these bytes, so it checks all that
    /// commands rely on.
    pub read: fn(&mut &[u8], &mut PagesMut<'_>) -> Option<()>,
    /// Imports a large value. `None`: one RESTORE does.
    pub import: Option<ImportFn>,
    /// For DEBUG DIGEST-VALUE. `None`: it hashes the RDB encoding, which is then the same for the same content.
    pub digest: Option<fn(Pages<'_>, DigestFn) -> Result<ValueDigest>>,
    /// `None` if its values have neither labels nor links.
    pub relations: Option<Relations>,
}

/// The formats of a crate above this one, which submits them to [`inventory`]. So they are known from the start of each program that
/// links it.
pub struct Formats(pub &'static [&'static Format]);

inventory::collect!(Formats);

impl Format {
    /// The format of a paged type.
    pub fn of(kind: Kind) -> Option<&'static Self> {
        let mut all = inventory::iter::<Formats>().flat_map(|formats| formats.0);
        all.find(|format| format.kind == kind).copied()
    }

    fn takes(&self, code: u8, mut input: &[u8], level: Level) -> bool {
        match ModuleReader::begin(code, &mut input, level) {
            _ if level < self.kind.level() => false,
            Some(reader) => {
                self.module_types.contains(&reader.module_type)
                    && reader.module_type.level() <= level
            }
            None => (code, self.kind) == (codec::ARRAY, Kind::Array),
        }
    }
}

impl Paged {
    /// The header, also of a part.
    pub(crate) fn header(&self) -> &[u8] {
        &self.header.0
    }
}

/// A paged value that belongs to no key.
#[derive(Clone, Debug, PartialEq)]
pub struct WholePages {
    /// Its type.
    pub kind: Kind,
    /// Its header and pages.
    pub value: Box<Paged>,
}

/// The paged type whose [`Kind`] has this code.
#[derive(Default)]
pub(crate) struct PagedAs<const CODE: u8>(pub(crate) Box<Paged>);

fn write_rdb(code: u8, value: &Paged, out: &mut dyn Sink) -> u16 {
    let format = Kind::from_code(code).and_then(Format::of);
    match format.map(|format| (format.write)(value.pages(), out)) {
        Some(Ok(version)) => version,
        failed => unreachable!("a value in memory can be encoded: {failed:?}"),
    }
}

fn read_rdb(kind: Kind, code: u8, input: &mut &[u8], level: Level) -> Option<WholePages> {
    let format = Format::of(kind).filter(|format| format.takes(code, input, level))?;
    let mut value = Box::<Paged>::default();
    (format.read)(input, &mut value.pages_mut())?;
    Some(WholePages { kind, value })
}

impl<const CODE: u8> Collection for PagedAs<CODE> {
    const LAYOUT: Layout = Layout::Pages;
    type Large = Paged;
    type Ref<'a> = &'a Paged;
    type Decoded = WholePages;

    fn from_flat(_: Encoding, _: Vec<u8>) -> Self {
        unreachable!("a paged value is never flat")
    }

    fn from_large(large: Box<Paged>) -> Self {
        Self(large)
    }

    fn into_parts(self) -> Parts<Paged> {
        Parts::Large(self.0)
    }

    fn flat_ref(_: Encoding, _: &[u8]) -> &Paged {
        unreachable!("a paged value is never flat")
    }

    fn large_ref(large: &Paged) -> &Paged {
        large
    }

    fn is_vacant(&self) -> bool {
        self.0.header.0.is_empty()
    }

    fn element_count(value: &Paged) -> usize {
        value.len()
    }

    fn element_bytes(_: &Paged) -> usize {
        ELEMENT_BYTES
    }

    /// The bounds of pages depend on the order of writes, so they are not hashed.
    fn value_digest(value: &Paged, hash: DigestFn) -> ValueDigest {
        let format = Kind::from_code(CODE).and_then(Format::of);
        if let Some(digest) = format.and_then(|it| it.digest) {
            return digest(value.pages(), hash)
                .unwrap_or_else(|error| unreachable!("a value in memory can be read: {error}"));
        }
        let mut encoded = Vec::new();
        write_rdb(CODE, value, &mut encoded);
        hash(&[&encoded])
    }

    fn write_rdb(value: &Paged, _: Dialect, out: &mut dyn Sink) -> u16 {
        write_rdb(CODE, value, out)
    }

    fn read_rdb(code: u8, input: &mut &[u8], level: Level) -> Option<WholePages> {
        read_rdb(Kind::from_code(CODE)?, code, input, level)
    }
}
