//! Sets: members, each once. A member may [expire](Expiring).

mod rdb;
mod table;

use storage::level::Level;

pub(crate) use self::rdb::read_expiring_set;
pub use self::table::SetTable;
use super::arena::Element;
use super::codec::{Dialect, Sink};
use super::edit::Edit;
use super::hash::{HashIter, flat};
use super::intset::{Intset, IntsetRef};
use super::item::Item;
use super::kind::{Encoding, parse_int};
use super::listpack::{self, Listpack, ListpackRef};
use super::table::{Cursors, TableOrder};
use super::{
    Collection, DigestFn, Expiring, Hash, HashRef, Large, Layout, Parts, ValueDigest, mean_bytes,
    unordered,
};

/// A set.
pub enum Set {
    /// Few members, all of them numbers, ascending.
    Intset(Intset),
    /// Few short members, in order of insertion.
    Listpack(Listpack),
    /// Few short members of which some expire or once did, the earliest expiry first.
    ListpackEx(Listpack),
    /// Anything else.
    Table(Box<SetTable>),
}

/// A set to read.
#[derive(Clone, Copy)]
pub enum SetRef<'a> {
    /// Few members, all of them numbers, ascending.
    Intset(IntsetRef<'a>),
    /// Few short members, in order of insertion.
    Listpack(ListpackRef<'a>),
    /// A large set of which no member expires, and the order in which it is iterated.
    Table(&'a SetTable, TableOrder),
    /// A set of any size whose members may expire.
    Expiring(HashRef<'a>),
}

impl Default for Set {
    fn default() -> Self {
        Self::Intset(Intset::default())
    }
}

impl Set {
    /// A view for reading, including expired members.
    #[inline]
    pub fn as_ref(&self) -> SetRef<'_> {
        match self {
            Self::Intset(intset) => SetRef::Intset(intset.as_ref()),
            Self::Listpack(listpack) => SetRef::Listpack(listpack.as_ref()),
            Self::ListpackEx(triples) => {
                Self::flat_ref(Encoding::SetListpackEx, triples.as_ref().bytes())
            }
            Self::Table(table) => Self::large_ref(table),
        }
    }

    /// Announces that these members are about to be added. As in Redis, the set becomes large at once if they would not fit a flat one,
    /// even if some of them are the same member.
    pub fn expect(&mut self, members: &[&[u8]], edit: &mut Edit<'_>) {
        let limits = edit.limits();
        let (numbers, any) = (
            limits.set_max_intset_entries,
            limits.set_max_listpack_entries,
        );
        let count = members.len();
        let is_number = || {
            members
                .first()
                .is_some_and(|first| parse_int(first).is_some())
        };
        match self {
            Self::Intset(intset) if intset.as_ref().is_empty() => {
                if is_number() && count <= numbers {
                    // An intset, until another member comes.
                } else if count <= any {
                    *self = Self::Listpack(Listpack::new());
                } else {
                    self.enlarge(edit);
                }
            }
            Self::Intset(_) if count > numbers => self.enlarge(edit),
            Self::Listpack(_) | Self::ListpackEx(_) if count > any => self.enlarge(edit),
            _ => {}
        }
    }

    /// Adds a member. True if it was not there.
    pub fn insert(&mut self, member: &[u8], edit: &mut Edit<'_>) -> bool {
        let added = match self {
            Self::Intset(intset) => match parse_int(member) {
                Some(number) => {
                    let added = intset.insert(number);
                    if intset.as_ref().len() > edit.limits().set_max_intset_entries {
                        self.enlarge(edit);
                    }
                    added
                }
                None => {
                    self.widen(member, edit);
                    return self.insert(member, edit);
                }
            },
            Self::Listpack(listpack) if listpack.as_ref().find(member, 1).is_some() => false,
            Self::Listpack(listpack) if has_room(listpack.as_ref().len(), member, edit) => {
                listpack.push_back(member);
                true
            }
            Self::ListpackEx(triples)
                if has_room(triples.as_ref().len() / flat::STEP, member, edit)
                    || triples.as_ref().find(member, flat::STEP).is_some() =>
            {
                flat::set(triples, member, b"", true, edit.expiry_ms())
            }
            Self::Listpack(_) | Self::ListpackEx(_) => {
                self.enlarge(edit);
                return self.insert(member, edit);
            }
            Self::Table(table) => table.0.add(member, edit),
        };
        if added {
            edit.changed();
        }
        added
    }

    /// Removes a member. True if it was there.
    pub fn remove(&mut self, member: &[u8], edit: &mut Edit<'_>) -> bool {
        let removed = match self {
            Self::Intset(intset) => parse_int(member).is_some_and(|number| intset.remove(number)),
            Self::Listpack(listpack) => match listpack.as_ref().find(member, 1) {
                Some(at) => {
                    listpack.remove(at, 1);
                    true
                }
                None => false,
            },
            Self::ListpackEx(triples) => flat::remove(triples, member, edit),
            Self::Table(table) => table.0.remove(member, edit),
        };
        if removed {
            edit.changed();
        }
        removed
    }

    /// Converts an intset so that it can hold `member`, which is not a number. The result is flat if it fits.
    fn widen(&mut self, member: &[u8], edit: &mut Edit<'_>) {
        let limits = edit.limits();
        let len = self.as_ref().len();
        let longest = self.as_ref().iter().map(Item::len).max().unwrap_or(0);
        if has_room(len, member, edit) && longest <= limits.set_max_listpack_value {
            let mut listpack = Listpack::new();
            listpack.push_all(self.as_ref().iter());
            *self = Self::Listpack(listpack);
            edit.changed();
        } else {
            self.enlarge(edit);
        }
    }

    /// Becomes large.
    fn enlarge(&mut self, edit: &mut Edit<'_>) {
        let mut table = Box::<SetTable>::default();
        edit.begin();
        let mut buffer = itoa::Buffer::new();
        for (member, expire_at_ms) in self.as_ref().iter_expiring() {
            let member = member.bytes(&mut buffer);
            (table.0).put(edit.hash(member), member, b"", expire_at_ms, edit);
        }
        *self = Self::Table(table);
    }
}

/// Whether a listpack with `len` members can take another one.
#[inline]
fn has_room(len: usize, member: &[u8], edit: &Edit<'_>) -> bool {
    let limits = edit.limits();
    len < limits.set_max_listpack_entries && member.len() <= limits.set_max_listpack_value
}

impl Expiring for Set {
    fn expiry_of(&self, member: &[u8], edit: &Edit<'_>) -> Option<Option<u64>> {
        let members = self.as_ref().at(edit.expiry_ms());
        members.expiry_of(member, |it| edit.hash(it))
    }

    fn set_expiry(
        &mut self,
        member: &[u8],
        expire_at_ms: Option<u64>,
        edit: &mut Edit<'_>,
    ) -> bool {
        match self {
            Self::ListpackEx(triples) => {
                return flat::set_expiry(triples, member, expire_at_ms, edit);
            }
            Self::Table(table) => return table.0.set_expiry(member, expire_at_ms, edit),
            Self::Intset(_) | Self::Listpack(_) => {}
        }
        let members = self.as_ref();
        let is_there = members.contains(member, |it| edit.hash(it));
        if !is_there || expire_at_ms.is_none() {
            return is_there;
        }
        match members.len() <= edit.limits().set_max_listpack_entries {
            true => *self = Self::ListpackEx(flat::from_members(members.iter())),
            false => self.enlarge(edit),
        }
        self.set_expiry(member, expire_at_ms, edit)
    }

    fn remove_element(&mut self, member: &[u8], edit: &mut Edit<'_>) -> bool {
        self.remove(member, edit)
    }

    fn remove_expired(&mut self, limit: usize, edit: &mut Edit<'_>) -> usize {
        match self {
            Self::Intset(_) | Self::Listpack(_) => 0,
            Self::ListpackEx(triples) => flat::remove_over(triples, limit, edit),
            Self::Table(table) => table.0.remove_over(limit, edit),
        }
    }

    fn first_expired(&self, now_ms: u64) -> Option<Vec<u8>> {
        self.as_ref().as_fields()?.first_expired(now_ms)
    }

    fn is_emptied(&self) -> bool {
        self.as_ref().is_empty()
    }
}

impl<'a> SetRef<'a> {
    /// The set with its members iterated in this order.
    #[inline]
    pub fn in_order(self, order: TableOrder) -> Self {
        match self {
            Self::Table(table, _) => Self::Table(table, order),
            Self::Expiring(fields) => Self::Expiring(fields.in_order(order)),
            flat => flat,
        }
    }

    /// The set as of a time: members that expired before it are hidden.
    #[inline]
    pub fn at(self, now_ms: u64) -> Self {
        self.as_fields()
            .map_or(self, |fields| Self::Expiring(fields.at(now_ms)))
    }

    /// The members as fields with empty values, if some may expire.
    #[inline]
    pub fn as_fields(self) -> Option<HashRef<'a>> {
        match self {
            Self::Expiring(fields) => Some(fields),
            _ => None,
        }
    }

    /// Number of members.
    #[inline]
    pub fn len(self) -> usize {
        match self {
            Self::Intset(intset) => intset.len(),
            Self::Listpack(listpack) => listpack.len(),
            Self::Table(table, _) => table.len(),
            Self::Expiring(fields) => fields.len(),
        }
    }

    /// True without members.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// Whether the set is flat: few short members, which have an order.
    #[inline]
    pub fn is_flat(self) -> bool {
        self.as_fields()
            .map_or(!matches!(self, Self::Table(..)), HashRef::is_flat)
    }

    /// Whether `member` is in the set. `hash` is called for its keyed hash only if that is needed.
    #[inline]
    pub fn contains(self, member: &[u8], hash: impl FnOnce(&[u8]) -> u32) -> bool {
        match self {
            Self::Intset(intset) => parse_int(member).is_some_and(|number| intset.contains(number)),
            Self::Listpack(listpack) => listpack.find(member, 1).is_some(),
            Self::Table(table, _) => table.0.fields.find(hash(member), member).is_some(),
            Self::Expiring(fields) => fields.get(member, hash).is_some(),
        }
    }

    /// When `member` expires. `None` if it is missing. See [`Self::contains`].
    pub fn expiry_of(self, member: &[u8], hash: impl FnOnce(&[u8]) -> u32) -> Option<Option<u64>> {
        match self {
            Self::Expiring(fields) => Some(fields.get_expiring(member, hash)?.1),
            _ => self.contains(member, hash).then_some(None),
        }
    }

    /// All members, each once.
    pub fn iter(self) -> SetIter<'a> {
        SetIter(match self {
            Self::Intset(intset) => Source::Intset(intset, 0),
            Self::Listpack(listpack) => Source::Listpack(listpack.iter()),
            Self::Table(table, order) => Source::Table(table.0.fields.iter_in(order)),
            Self::Expiring(fields) => Source::Expiring(fields.iter_expiring()),
        })
    }

    /// All members with their expiries, each once.
    fn iter_expiring(self) -> impl Iterator<Item = (Item<'a>, Option<u64>)> {
        let mut members = self.iter();
        std::iter::from_fn(move || match &mut members.0 {
            Source::Expiring(fields) => fields.next().map(|(member, _, at_ms)| (member, at_ms)),
            _ => Some((members.next()?, None)),
        })
    }

    /// A member drawn with equal chances; the same numbers give the same member on every replica.
    pub fn random(self, random: &mut dyn FnMut() -> u64) -> Option<Item<'a>> {
        let mut nth = || Some(random().checked_rem(self.len() as u64)? as usize);
        match self {
            Self::Intset(intset) => intset.get(nth()?).map(Item::Int),
            Self::Listpack(listpack) => listpack.get(nth()?),
            Self::Table(table, _) => {
                let drawn = table.0.draw(random);
                debug_assert!(drawn.is_ok(), "a part has what is drawn from it");
                let (member, ..) = drawn.ok().flatten()?;
                Some(Item::Bytes(member))
            }
            Self::Expiring(fields) => Some(fields.random(random)?.0),
        }
    }

    /// The members, with their hashes, that [`Self::random`] will draw from each of these seeds if nothing changes in between. They are
    /// looked up together. Empty for a flat set, and if members expire.
    pub(crate) fn drawn_ahead(self, seeds: &[u64]) -> impl Iterator<Item = (u32, &'a [u8])> {
        let drawn = match self {
            Self::Table(table, _) => Some(table.0.draw_ahead(seeds)),
            _ => None,
        };
        let drawn = drawn.into_iter().flatten();
        drawn.map(|(hash, member)| (hash, member.key))
    }

    /// Continues a scan from a cursor (0: from the start) over about `count` members. Returns the next cursor, 0 at the end. A flat set is
    /// returned whole.
    pub fn scan(self, cursor: u64, count: usize, cursors: Cursors) -> (u64, Vec<Item<'a>>) {
        match self {
            Self::Intset(_) | Self::Listpack(_) => (0, self.iter().collect()),
            Self::Table(table, _) => {
                let (next, members) = table.0.fields.scan(cursor, count, cursors);
                (
                    next,
                    members.map(|member| Item::Bytes(member.key)).collect(),
                )
            }
            Self::Expiring(fields) => {
                let (next, fields) = fields.scan(cursor, count, cursors);
                (next, fields.into_iter().map(|(member, _)| member).collect())
            }
        }
    }
}

/// Members, each once. See [`SetRef::iter`].
pub struct SetIter<'a>(Source<'a>);

enum Source<'a> {
    Intset(IntsetRef<'a>, usize),
    Listpack(listpack::Iter<'a>),
    Table(Box<dyn Iterator<Item = Element<'a>> + 'a>),
    Expiring(HashIter<'a>),
}

impl<'a> Iterator for SetIter<'a> {
    type Item = Item<'a>;

    #[inline]
    fn next(&mut self) -> Option<Item<'a>> {
        match &mut self.0 {
            Source::Intset(intset, nth) => {
                let number = intset.get(*nth)?;
                *nth += 1;
                Some(Item::Int(number))
            }
            Source::Listpack(members) => members.next(),
            Source::Table(members) => members.next().map(|member| Item::Bytes(member.key)),
            Source::Expiring(fields) => fields.next().map(|(member, ..)| member),
        }
    }
}

impl Collection for Set {
    const LAYOUT: Layout = Layout::Members;
    type Large = SetTable;
    type Ref<'a> = SetRef<'a>;
    type Decoded = Vec<Vec<u8>>;

    fn from_flat(encoding: Encoding, bytes: Vec<u8>) -> Self {
        match encoding {
            Encoding::Intset => Self::Intset(Intset::from_bytes(bytes)),
            Encoding::SetListpackEx => Self::ListpackEx(Listpack::from_bytes(bytes)),
            _ => Self::Listpack(Listpack::from_bytes(bytes)),
        }
    }

    fn from_large(large: Box<SetTable>) -> Self {
        Self::Table(large)
    }

    fn into_parts(self) -> Parts<SetTable> {
        match self {
            Self::Intset(intset) => Parts::Flat(Encoding::Intset, intset.into_bytes()),
            Self::Listpack(listpack) => Parts::Flat(Encoding::Listpack, listpack.into_bytes()),
            Self::ListpackEx(triples) => Parts::Flat(Encoding::SetListpackEx, triples.into_bytes()),
            Self::Table(table) => Parts::Large(table),
        }
    }

    fn flat_ref(encoding: Encoding, bytes: &[u8]) -> SetRef<'_> {
        match encoding {
            Encoding::Intset => SetRef::Intset(IntsetRef::new(bytes)),
            Encoding::SetListpackEx => SetRef::Expiring(Hash::flat_ref(encoding, bytes)),
            _ => SetRef::Listpack(ListpackRef::new(bytes)),
        }
    }

    #[inline]
    fn large_ref(large: &SetTable) -> SetRef<'_> {
        match large.0.next_expiry() {
            Some(_) => SetRef::Expiring(Hash::large_ref(&large.0)),
            None => SetRef::Table(large, TableOrder::Any),
        }
    }

    fn is_vacant(&self) -> bool {
        self.as_ref().is_empty()
    }

    #[inline]
    fn seen(set: Self::Ref<'_>, now_ms: u64, order: TableOrder) -> Self::Ref<'_> {
        set.at(now_ms).in_order(order)
    }

    fn element_count(set: SetRef<'_>) -> usize {
        set.len()
    }

    fn element_bytes(set: SetRef<'_>) -> usize {
        mean_bytes(set.iter())
    }

    fn value_digest(set: SetRef<'_>, hash: DigestFn) -> ValueDigest {
        unordered(set.iter_expiring().map(|(member, at_ms)| match at_ms {
            None => hash(&[&member.to_vec()]),
            Some(at_ms) => hash(&[&member.to_vec(), &at_ms.to_le_bytes()]),
        }))
    }

    fn write_rdb(set: SetRef<'_>, _: Dialect, out: &mut dyn Sink) -> u16 {
        rdb::write(out, set)
    }

    fn read_rdb(code: u8, input: &mut &[u8], _: Level) -> Option<Self::Decoded> {
        rdb::read(code, input)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::types::{Follower, Limits, TestRecorder};

    type Model = BTreeSet<Vec<u8>>;

    fn contents(set: SetRef<'_>) -> Model {
        let members: Vec<_> = set.iter().collect();
        let model: Model = members.iter().map(|member| member.to_vec()).collect();
        assert_eq!(members.len(), model.len(), "each member once");
        model
    }

    fn member() -> impl Strategy<Value = Vec<u8>> {
        prop_oneof![
            3 => (0i64..30).prop_map(|n| (n * n * n * 1000).to_string().into_bytes()),
            1 => (0u8..20).prop_map(|n| vec![n; usize::from(n)]),
        ]
    }

    proptest! {
        #[test]
        fn behaves_as_a_set_and_round_trips_through_records(
            steps in proptest::collection::vec((member(), 0u8..4), 0..60), intset in 0usize..8, listpack in 0usize..12)
        {
            let limits = Limits {
                set_max_intset_entries: intset, set_max_listpack_entries: listpack, set_max_listpack_value: 12,
                ..Limits::default()
            };
            let (mut set, mut recorder, mut model) = (Set::default(), TestRecorder::new(), Model::new());
            let mut follower = Follower::new();
            for (nth, (member, action)) in steps.into_iter().enumerate() {
                if action == 0 {
                    let removed = recorder.edit(&limits, |edit| set.remove(&member, edit));
                    prop_assert_eq!(removed, model.remove(&member));
                } else {
                    let added = recorder.edit(&limits, |edit| set.insert(&member, edit));
                    prop_assert_eq!(added, model.insert(member.clone()));
                }
                prop_assert_eq!(contents(set.as_ref()), model.clone());
                let found = set.as_ref().contains(&member, |member| recorder.hash(member));
                prop_assert_eq!(found, model.contains(&member));
                match &set {
                    Set::Table(table) => {
                        let mut meta = Vec::new();
                        table.meta(&mut meta);
                        let loaded: SetTable = recorder.load(&meta).unwrap();
                        prop_assert_eq!(contents(SetRef::Table(&loaded, TableOrder::Any)), model.clone());
                        prop_assert_eq!(loaded.digest(), table.digest());
                        if nth % 4 == 0 {
                            let followed: &SetTable = follower.catch_up(&recorder, &meta);
                            prop_assert_eq!(contents(SetRef::Table(followed, TableOrder::Any)), model.clone());
                        }
                    }
                    Set::Intset(set) => prop_assert!(set.as_ref().len() <= intset),
                    Set::Listpack(set) => prop_assert!(set.as_ref().len() <= listpack),
                    Set::ListpackEx(_) => unreachable!("no member expires"),
                }
            }
        }
    }

    #[test]
    fn encodings_match_redis() {
        let limits = Limits::default();
        let mut recorder = TestRecorder::new();
        recorder.edit(&limits, |edit| {
            let mut set = Set::default();
            for n in 0..512 {
                set.insert(n.to_string().as_bytes(), edit);
            }
            assert!(matches!(set, Set::Intset(_)));
            set.insert(b"512", edit);
            assert!(matches!(set, Set::Table(_)), "too many for a listpack, too");

            let mut set = Set::default();
            set.insert(b"1", edit);
            set.insert(b"a", edit);
            assert!(matches!(set, Set::Listpack(_)));
            set.remove(b"a", edit);
            assert!(matches!(set, Set::Listpack(_)), "there is no way back");
            set.insert(&[b'x'; 65], edit);
            assert!(matches!(set, Set::Table(_)));
        });
    }

    /// SADD announces its number of members before it adds them.
    #[test]
    fn the_size_hint_chooses_the_encoding_as_in_redis() {
        let limits = Limits {
            set_max_intset_entries: 4,
            set_max_listpack_entries: 8,
            ..Limits::default()
        };
        let expected = |first: &[u8], count: usize, held: &[&[u8]]| {
            let mut set = Set::default();
            TestRecorder::new().edit(&limits, |edit| {
                for member in held {
                    set.insert(member, edit);
                }
                set.expect(&vec![first; count], edit);
            });
            match set {
                Set::Intset(_) => Encoding::Intset,
                Set::Listpack(_) => Encoding::Listpack,
                Set::ListpackEx(_) => Encoding::SetListpackEx,
                Set::Table(_) => Encoding::Hashtable,
            }
        };
        assert_eq!(expected(b"1", 4, &[]), Encoding::Intset);
        assert_eq!(expected(b"1", 5, &[]), Encoding::Listpack);
        assert_eq!(expected(b"1", 9, &[]), Encoding::Hashtable);
        assert_eq!(expected(b"a", 1, &[]), Encoding::Listpack);
        assert_eq!(expected(b"a", 9, &[]), Encoding::Hashtable);
        assert_eq!(expected(b"a", 4, &[b"1"]), Encoding::Intset);
        assert_eq!(expected(b"1", 5, &[b"1"]), Encoding::Hashtable);
        assert_eq!(expected(b"1", 8, &[b"a"]), Encoding::Listpack);
        assert_eq!(expected(b"1", 9, &[b"a"]), Encoding::Hashtable);
    }
}
