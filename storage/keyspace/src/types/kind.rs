//! The list of all types, and how their values are represented.

use storage::level::{self, Level};

use crate::types::{self, Collection, Large, Layout, ModuleType};

/// Gives the list of all types to the macro `$make`.
///
/// A row has the [`Kind`] with its code on disk, the word of TYPE, the [`Collection`] and its `Ref`. Then come the names of the methods
/// of `Object` that reads it and of `Txn` that edits it. Strings and paged values have their own ways to be edited.
macro_rules! collected {
    ($make:ident) => {
        $make! {
            String = 0, "string", types::StringValue, types::StringRef<'_>, string_ref;
            List = 1, "list", types::List, types::ListRef<'_>, list, edit_list;
            Set = 2, "set", types::Set, types::SetRef<'_>, set, edit_set;
            ZSet = 3, "zset", types::SortedSet, types::SortedSetRef<'_>, zset, edit_zset;
            Hash = 4, "hash", types::Hash, types::HashRef<'_>, hash, edit_hash;
            Stream = 5, "stream", types::stream::Stream, types::stream::StreamRef<'_>, stream, edit_stream;
            Json = 6, "ReJSON-RL", types::json::Document, types::json::Json<'_>, json, edit_json;
            Bloom = 7, "MBbloom--", types::bloom::Bloom, types::bloom::BloomRef<'_>, bloom, edit_bloom;
            Suggestions = 8, "trietype0", types::suggestions::Suggestions, &types::suggestions::Suggestions, suggestions, edit_suggestions;
            TimeSeries = 9, "TSDB-TYPE", types::paged::PagedAs<9>, &types::paged::Paged, timeseries;
            Cuckoo = 10, "MBbloomCF", types::paged::PagedAs<10>, &types::paged::Paged, cuckoo;
            CountMin = 11, "CMSk-TYPE", types::paged::PagedAs<11>, &types::paged::Paged, count_min;
            TopK = 12, "TopK-TYPE", types::paged::PagedAs<12>, &types::paged::Paged, top_k;
            TDigest = 13, "TDIS-TYPE", types::paged::PagedAs<13>, &types::paged::Paged, t_digest;
            VectorSet = 14, "vectorset", types::paged::PagedAs<14>, &types::paged::Paged, vector_set;
            Array = 15, "array", types::paged::PagedAs<15>, &types::paged::Paged, array;
        }
    };
}
pub(crate) use collected;

macro_rules! kinds {
    ($($name:ident = $code:literal, $word:literal, $type:ty, $ref:ty, $read:ident $(, $edit:ident)?;)*) => {
        /// The type of a value, as TYPE names it.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Kind {
            $(#[doc = concat!("TYPE answers `", $word, "`.")] $name = $code,)*
        }

        // Otherwise the type would be written, and could not be read back.
        const _: () = {$(
            assert!(Kind::$name.code() <= Kind::MAX_CODE);
            assert!(Kind::$name.code() <= Kind::MAX_FLAT_CODE || Kind::$name.is_always_large());
            assert!(Encoding::from_code(Kind::$name, <$type as Collection>::Large::ENCODING.code()).is_some());
        )*};

        impl Kind {
            /// Every type.
            pub const ALL: [Self; [$($code),*].len()] = [$(Self::$name),*];

            /// The word of TYPE and of SCAN's TYPE option.
            pub fn name(self) -> &'static str {
                match self { $(Self::$name => $word,)* }
            }

            /// What the records of a large value hold.
            pub(crate) const fn layout(self) -> Layout {
                match self { $(Self::$name => <$type>::LAYOUT,)* }
            }

            /// The types of Redis's and Valkey's modules whose values become this type. Empty for a core Redis type.
            pub fn module_types(self) -> &'static [ModuleType] {
                let own = match self { $(Self::$name => <$type>::MODULE_TYPES,)* };
                types::paged::Format::of(self).map_or(own, |format| format.module_types)
            }
        }
    };
}
collected!(kinds);

impl Kind {
    /// A record has four bits for the code. All are taken, so a further type must also use the bits of the encoding.
    const MAX_CODE: u8 = 0b1111;
    /// A flat value in memory has three.
    pub(crate) const MAX_FLAT_CODE: u8 = 0b111;

    /// The level from which keys may have this type.
    pub const fn level(self) -> Level {
        match self {
            Self::String | Self::List | Self::Set | Self::ZSet | Self::Hash | Self::Stream => {
                level::FIRST
            }
            Self::Json | Self::Bloom => level::REDIS_8,
            Self::Suggestions => level::SEARCH_PAGES,
            Self::TimeSeries
            | Self::Cuckoo
            | Self::CountMin
            | Self::TopK
            | Self::TDigest
            | Self::VectorSet
            | Self::Array => level::PAGED_TYPES,
        }
    }

    /// Whether its values are [paged](types::paged).
    #[inline]
    pub const fn is_paged(self) -> bool {
        matches!(self.layout(), Layout::Pages)
    }

    /// The word of OBJECT ENCODING for a value of this type. Arrays are the only paged type that is not a module's in Redis.
    pub fn encoding_name(self, encoding: Encoding) -> &'static str {
        match self {
            Self::Array => "sliced-array",
            _ => encoding.name(),
        }
    }

    pub(crate) const fn code(self) -> u8 {
        self as u8
    }

    pub(crate) fn from_code(code: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.code() == code)
    }

    /// True for a type that has no flat encoding. The first flat one has the code 0.
    #[inline]
    pub(crate) const fn is_always_large(self) -> bool {
        Encoding::from_code(self, 0).is_none()
    }
}

/// How a value is represented, as OBJECT ENCODING names it. Commands choose it by Redis's rules. It is persisted, so that replay, reload
/// and replicas agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// Any bytes; everything longer than 44, and what was edited in place. Also a flat JSON document or Bloom filter.
    Raw,
    /// A canonical signed 64-bit decimal number.
    Int,
    /// At most 44 bytes, never edited in place.
    Embstr,
    /// A string so long that it is kept in chunks with records of their own. Redis has no such encoding.
    Chunks,
    /// A flat collection.
    Listpack,
    /// A flat hash of which some fields expire.
    ListpackEx,
    /// A flat set of which some members expire.
    SetListpackEx,
    /// A flat set of numbers.
    Intset,
    /// A large set or hash.
    Hashtable,
    /// A large sorted set.
    Skiplist,
    /// A large list.
    Quicklist,
    /// A stream.
    Stream,
    /// A large JSON document or Bloom filter, suggestions, or a paged value. Redis calls every value of a module raw.
    Blocks,
}

/// The longest string that Redis allocates together with its object.
const EMBSTR_MAX_BYTES: usize = 44;
/// The longest decimal form of a signed 64-bit number.
const INT_MAX_BYTES: usize = 20;

impl Encoding {
    /// The word of OBJECT ENCODING.
    pub fn name(self) -> &'static str {
        match self {
            Self::Raw | Self::Chunks | Self::Blocks => "raw",
            Self::Int => "int",
            Self::Embstr => "embstr",
            Self::Listpack => "listpack",
            Self::ListpackEx | Self::SetListpackEx => "listpackex",
            Self::Intset => "intset",
            Self::Hashtable => "hashtable",
            Self::Skiplist => "skiplist",
            Self::Quicklist => "quicklist",
            Self::Stream => "stream",
        }
    }

    /// The encoding that SET and most commands give to `value`.
    #[inline]
    pub fn of(value: &[u8]) -> Self {
        if parse_int(value).is_some() {
            Self::Int
        } else {
            Self::of_text(value)
        }
    }

    /// The encoding of `value` for commands that do not check it for a number, such as INCRBYFLOAT.
    #[inline]
    pub fn of_text(value: &[u8]) -> Self {
        if value.len() <= EMBSTR_MAX_BYTES {
            Self::Embstr
        } else {
            Self::Raw
        }
    }

    /// True for values in one buffer, false for structures with records of their own.
    #[inline]
    pub(crate) fn is_flat(self) -> bool {
        match self {
            Self::Raw | Self::Int | Self::Embstr => true,
            Self::Listpack | Self::ListpackEx | Self::SetListpackEx | Self::Intset => true,
            Self::Chunks | Self::Blocks => false,
            Self::Hashtable | Self::Skiplist | Self::Quicklist | Self::Stream => false,
        }
    }

    /// Two bits that distinguish it from the other encodings of its type.
    #[inline]
    pub(crate) const fn code(self) -> u8 {
        match self {
            Self::Raw | Self::Listpack => 0,
            Self::Int | Self::Intset | Self::ListpackEx => 1,
            Self::Embstr | Self::Hashtable | Self::Skiplist | Self::Quicklist | Self::Stream => 2,
            Self::Chunks | Self::Blocks | Self::SetListpackEx => 3,
        }
    }

    /// The encoding of a type with this code.
    #[inline]
    pub(crate) const fn from_code(kind: Kind, code: u8) -> Option<Self> {
        Some(match (kind, code) {
            (Kind::String, 0) => Self::Raw,
            (Kind::String, 1) => Self::Int,
            (Kind::String, 2) => Self::Embstr,
            (Kind::String, 3) => Self::Chunks,
            (Kind::List | Kind::Set | Kind::ZSet | Kind::Hash, 0) => Self::Listpack,
            (Kind::Set, 1) => Self::Intset,
            (Kind::Hash, 1) => Self::ListpackEx,
            (Kind::Set, 3) => Self::SetListpackEx,
            (Kind::Set | Kind::Hash, 2) => Self::Hashtable,
            (Kind::ZSet, 2) => Self::Skiplist,
            (Kind::List, 2) => Self::Quicklist,
            (Kind::Stream, 2) => Self::Stream,
            (Kind::Json | Kind::Bloom, 0) => Self::Raw,
            (Kind::Json | Kind::Bloom | Kind::Suggestions, 3) => Self::Blocks,
            (_, 3) if kind.is_paged() => Self::Blocks,
            _ => return None,
        })
    }
}

/// The number that `bytes` are the canonical decimal form of: no sign but `-`, no leading zero, no space. Redis treats such a string value
/// as an integer.
#[inline]
pub fn parse_int(bytes: &[u8]) -> Option<i64> {
    if bytes.len() > INT_MAX_BYTES {
        return None;
    }
    let (negative, digits) = match bytes.split_first()? {
        (b'-', digits) => (true, digits),
        _ => (false, bytes),
    };
    match digits {
        [b'0'] if !negative => return Some(0),
        [b'1'..=b'9', ..] => {}
        _ => return None,
    }
    let mut magnitude: u64 = 0;
    for digit in digits {
        let digit = digit.wrapping_sub(b'0');
        if digit > 9 {
            return None;
        }
        magnitude = magnitude.checked_mul(10)?.checked_add(u64::from(digit))?;
    }
    if negative {
        0i64.checked_sub_unsigned(magnitude)
    } else {
        i64::try_from(magnitude).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_are_canonical_decimal_numbers() {
        for number in [
            0,
            1,
            -1,
            9,
            10,
            12345,
            i64::MAX,
            i64::MIN,
            i64::MAX - 1,
            i64::MIN + 1,
        ] {
            assert_eq!(parse_int(number.to_string().as_bytes()), Some(number));
        }
        let not_numbers = [
            "",
            "-",
            "+1",
            "01",
            "-0",
            "-01",
            "1 ",
            " 1",
            "1.0",
            "1e3",
            "0x1",
            "9223372036854775808",
            "-9223372036854775809",
            "18446744073709551616",
            "99999999999999999999",
            "123456789012345678901",
        ];
        for text in not_numbers {
            assert_eq!(parse_int(text.as_bytes()), None, "{text}");
        }
    }

    #[test]
    fn encodings_match_redis() {
        assert_eq!(Encoding::of(b"12"), Encoding::Int);
        assert_eq!(Encoding::of(b"012"), Encoding::Embstr);
        assert_eq!(Encoding::of(&[b'x'; 44]), Encoding::Embstr);
        assert_eq!(Encoding::of(&[b'x'; 45]), Encoding::Raw);
        assert_eq!(Encoding::of_text(b"12"), Encoding::Embstr);
        let mut encodings = 0;
        for (kind, code) in Kind::ALL
            .into_iter()
            .flat_map(|kind| (0..4).map(move |code| (kind, code)))
        {
            if let Some(encoding) = Encoding::from_code(kind, code) {
                assert_eq!(encoding.code(), code);
                encodings += 1;
            }
        }
        assert_eq!(encodings, 28);
    }

    #[test]
    fn kinds_round_trip_through_their_codes() {
        for kind in Kind::ALL {
            assert_eq!(Kind::from_code(kind.code()), Some(kind));
        }
        assert_eq!(Kind::from_code(Kind::MAX_CODE + 1), None);
    }
}
