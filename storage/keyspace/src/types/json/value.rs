//! Reading JSON values, wherever they are kept.

use std::cmp::Ordering;

use super::packed::{self, Container};
use super::paged::{Branch, PageRef, Paged};

/// Searching through this many packed bytes is one step of work.
const BYTES_PER_STEP: usize = 32;
/// The steps for finding a page, and for searching in it.
const STEPS_OF_PAGE: usize = 64;

/// A number. Integers and floats stay apart: `1` is not `1.0`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Number {
    /// An integer with a sign.
    Integer(i64),
    /// An integer above `i64::MAX`.
    Unsigned(u64),
    /// A finite float.
    Float(f64),
}

impl Number {
    /// An integer without a sign.
    pub fn of_unsigned(number: u64) -> Self {
        i64::try_from(number).map_or(Self::Unsigned(number), Self::Integer)
    }

    /// The nearest float.
    pub fn to_float(self) -> f64 {
        match self {
            Self::Integer(number) => number as f64,
            Self::Unsigned(number) => number as f64,
            Self::Float(number) => number,
        }
    }

    /// Compares by value: here `1` equals `1.0`.
    pub fn compare(self, other: Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Integer(one), Self::Integer(other)) => Some(one.cmp(&other)),
            (Self::Unsigned(one), Self::Unsigned(other)) => Some(one.cmp(&other)),
            _ => self.to_float().partial_cmp(&other.to_float()),
        }
    }
}

/// A value without its children.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Shape<'a> {
    /// `null`.
    Null,
    /// `true` or `false`.
    Boolean(bool),
    /// A number.
    Number(Number),
    /// A string, in UTF-8.
    String(&'a [u8]),
    /// An array.
    Array,
    /// An object. Its members have an order.
    Object,
}

/// A JSON value, to be read.
#[derive(Clone, Copy)]
pub struct Json<'a> {
    /// The value, or a link to it.
    pub(super) packed: &'a [u8],
    /// Where links lead.
    pub(super) paged: Option<&'a Paged>,
}

impl<'a> Json<'a> {
    /// A value without links.
    pub(super) fn flat(packed: &'a [u8]) -> Self {
        Self {
            packed,
            paged: None,
        }
    }

    #[inline]
    fn branch(self) -> Option<&'a Branch> {
        let id = packed::linked(self.packed)?;
        self.paged?.branch(id)
    }

    /// The value's shape: its type, and its content unless it has children.
    #[inline(always)]
    pub fn shape(self) -> Shape<'a> {
        packed::shape(self.packed).unwrap_or_else(|| match self.branch().map(|it| it.container) {
            Some(Container::Array) => Shape::Array,
            Some(Container::Object) => Shape::Object,
            None => Shape::Null,
        })
    }

    /// Whether it is an array or object of more than a few KB.
    #[inline]
    pub fn is_paged(self) -> bool {
        packed::linked(self.packed).is_some()
    }

    /// The bytes that it takes, packed. It goes through the pages of a large one.
    pub fn bytes(self) -> usize {
        match self.is_paged() {
            true => (self.children())
                .map(|(name, child)| name.len() + child.bytes())
                .sum(),
            false => self.packed.len(),
        }
    }

    /// The number of its children.
    pub fn len(self) -> usize {
        match self.branch() {
            Some(branch) => branch.len(),
            None => self.children().count(),
        }
    }

    /// True unless it has a child.
    pub fn is_empty(self) -> bool {
        self.children().next().is_none()
    }

    /// Its children, with their names. Those of an array have empty names.
    #[inline]
    pub fn children(self) -> Children<'a> {
        match packed::children(self.packed) {
            Some(in_page) => Children {
                in_page,
                later_pages: &[],
                paged: self.paged,
            },
            None => self.children_from(0),
        }
    }

    /// Its children from a position on, with their names.
    #[inline]
    pub fn children_from(self, first: usize) -> Children<'a> {
        let (children, later_pages, skipped) = match (self.branch(), self.paged) {
            (Some(branch), Some(paged)) => {
                let (nth, skipped) = branch.locate(first);
                let mut pages = branch.pages.iter().skip(nth);
                let page = pages.next().map_or(&[][..], |page| paged.page(page.id));
                let later = branch.pages.get(nth + 1..).unwrap_or_default();
                (Some(branch.container.children(page)), later, skipped)
            }
            _ => (packed::children(self.packed), &[][..], first),
        };
        let mut in_page = children.unwrap_or(Container::Array.children(&[]));
        in_page.by_ref().take(skipped).for_each(drop);
        Children {
            in_page,
            later_pages,
            paged: self.paged,
        }
    }

    /// The child at a position.
    pub fn child(self, nth: usize) -> Option<Self> {
        self.children_from(nth).next().map(|(_, child)| child)
    }

    /// The value at the end of a way, which has the position of a child for each level.
    pub fn at(self, way: &[u32]) -> Option<Self> {
        way.iter()
            .try_fold(self, |value, nth| value.child(*nth as usize))
    }

    /// The member of an object with this name, and its position.
    #[inline]
    pub fn member(self, name: &[u8]) -> Option<(usize, Self)> {
        let (nth, packed) = match packed::linked(self.packed) {
            Some(id) => self.paged?.member(id, name)?,
            None => find_member(packed::children(self.packed)?, name)?,
        };
        Some((nth, Self { packed, ..self }))
    }

    /// The work of [`Self::child`], [`Self::member`] and [`Self::len`], in steps of about 10 ns. It is equal on all replicas.
    #[inline]
    pub fn search_steps(self) -> usize {
        match packed::children(self.packed) {
            Some(_) => 1 + self.packed.len() / BYTES_PER_STEP,
            None if self.is_paged() => STEPS_OF_PAGE,
            None => 1,
        }
    }
}

/// The position and the packed value of a member.
#[inline]
fn find_member<'a>(children: packed::PackedChildren<'a>, name: &[u8]) -> Option<(usize, &'a [u8])> {
    if children.container != Container::Object {
        return None;
    }
    // Names often share their beginning, so the last byte saves most calls of `memcmp`.
    let is_named = |own: &[u8]| own.last() == name.last() && own == name;
    let mut members = children.enumerate();
    members.find_map(|(nth, (own, value))| is_named(packed::string(own)).then_some((nth, value)))
}

/// Equal values have the same types. The order of an object's members makes no difference.
impl PartialEq for Json<'_> {
    fn eq(&self, other: &Self) -> bool {
        let shape = self.shape();
        if shape != other.shape() {
            return false;
        }
        let values = |json: &Self| json.children().map(|(_, value)| value);
        let is_in_other = |(name, value)| other.member(name).is_some_and(|(_, own)| own == value);
        match shape {
            Shape::Array => values(self).eq(values(other)),
            // In this order, a large object is not counted for each small one.
            Shape::Object => self.children().all(is_in_other) && self.len() == other.len(),
            _ => true,
        }
    }
}

/// An iterator over a value's children and their names. See [`Json::children`].
#[derive(Clone)]
pub struct Children<'a> {
    in_page: packed::PackedChildren<'a>,
    later_pages: &'a [PageRef],
    paged: Option<&'a Paged>,
}

impl<'a> Children<'a> {
    /// The next child, with its name as it is packed.
    #[inline(always)]
    pub(super) fn next_packed(&mut self) -> Option<(&'a [u8], Json<'a>)> {
        if self.in_page.rest.is_empty() {
            self.in_page.rest = self.paged?.page(self.later_pages.split_off_first()?.id);
        }
        let (name, packed) = self.in_page.next()?;
        let paged = self.paged;
        Some((name, Json { packed, paged }))
    }
}

impl<'a> Iterator for Children<'a> {
    type Item = (&'a [u8], Json<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let (name, value) = self.next_packed()?;
        Some((packed::string(name), value))
    }
}
