//! Lists: elements by position.

use storage::level::Level;

use super::codec::{self, Dialect, Sink, old, string};
use super::edit::Edit;
use super::item::Item;
use super::kind::Encoding;
use super::limits::Limits;
use super::listpack::{self, Listpack, ListpackRef};
use super::quicklist::{MIN_ENTRY_BYTES, QuickList};
use super::{Collection, DigestFn, Layout, Parts, ValueDigest, mean_bytes};

/// Kinds of nodes in RDB's encoding.
const PLAIN: usize = 1;
const PACKED: usize = 2;

/// As in Redis, a list above this size is large even if its directive bounds only the number of elements.
const SAFE_BYTES: usize = 8192;

/// An end of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// At the first element.
    Head,
    /// At the last element.
    Tail,
}

/// A list.
pub enum List {
    /// Few short elements.
    Listpack(Listpack),
    /// Anything else.
    Quicklist(Box<QuickList>),
}

/// A list to read.
#[derive(Clone, Copy)]
pub enum ListRef<'a> {
    /// Few short elements.
    Listpack(ListpackRef<'a>),
    /// Anything else.
    Quicklist(&'a QuickList),
}

impl Default for List {
    fn default() -> Self {
        Self::Listpack(Listpack::new())
    }
}

/// The most bytes and elements of a flat list.
struct Bounds {
    bytes: usize,
    elements: usize,
}

/// After removals, a list becomes flat once it is within the bounds of a flat list divided by this.
const SHRUNK: usize = 2;

impl Bounds {
    fn divided(self, divisor: usize) -> Self {
        Self {
            bytes: self.bytes / divisor,
            elements: self.elements / divisor,
        }
    }

    /// Whether a list of this size may be flat.
    fn allow(&self, bytes: usize, elements: usize) -> bool {
        bytes <= self.bytes && elements <= self.elements
    }

    fn of(limits: &Limits) -> Self {
        match limits.list_max_listpack_size {
            size @ 0.. => Self {
                bytes: SAFE_BYTES,
                elements: usize::try_from(size).unwrap_or(usize::MAX).max(1),
            },
            size => Self {
                // -1: 4 KB, -2: 8 KB, and so on to -5.
                bytes: 2048 << size.unsigned_abs().min(5),
                elements: usize::MAX,
            },
        }
    }
}

impl List {
    /// A view for reading.
    #[inline]
    pub fn as_ref(&self) -> ListRef<'_> {
        match self {
            Self::Listpack(listpack) => ListRef::Listpack(listpack.as_ref()),
            Self::Quicklist(quicklist) => ListRef::Quicklist(quicklist),
        }
    }

    /// Announces that `elements` of `bytes` in total are about to be added. A flat list without room for all becomes large first, as in
    /// Redis before a command adds its arguments.
    pub fn expect(&mut self, elements: usize, bytes: usize, edit: &mut Edit<'_>) {
        if let Self::Listpack(listpack) = self {
            let bounds = Bounds::of(edit.limits());
            if listpack.size_bytes() + bytes > bounds.bytes
                || listpack.as_ref().len() + elements > bounds.elements
            {
                let flat = std::mem::take(listpack);
                *self = Self::Quicklist(Box::new(QuickList::of(flat.as_ref(), edit)));
            }
        }
    }

    /// Adds an element at an end. See [`Self::expect`].
    pub fn push(&mut self, end: End, element: &[u8], edit: &mut Edit<'_>) {
        match self {
            Self::Listpack(listpack) => {
                match end {
                    End::Head => listpack.push_front(element),
                    End::Tail => listpack.push_back(element),
                }
                edit.changed();
            }
            Self::Quicklist(quicklist) => quicklist.push(end, element, edit),
        }
    }

    /// Takes the element at an end. Call [`Self::shrink`] after a command's last pop.
    pub fn pop(&mut self, end: End, edit: &mut Edit<'_>) -> Option<Vec<u8>> {
        let last = match end {
            End::Head => 0,
            End::Tail => self.as_ref().len().checked_sub(1)?,
        };
        let element = self.as_ref().get(last)?.to_vec();
        self.remove_range(last, 1, edit);
        Some(element)
    }

    /// Replaces the element at `index`. False if there is no such element.
    pub fn set(&mut self, index: usize, element: &[u8], edit: &mut Edit<'_>) -> bool {
        if index >= self.as_ref().len() {
            return false;
        }
        match self {
            Self::Listpack(listpack) => {
                let at = listpack.as_ref().iter_at(index).offset();
                listpack.replace(at, element);
                edit.changed();
            }
            Self::Quicklist(quicklist) => quicklist.set(index, element, edit),
        }
        true
    }

    /// Inserts an element before the one at `index`, or at the end.
    pub fn insert(&mut self, index: usize, element: &[u8], edit: &mut Edit<'_>) {
        match self {
            Self::Listpack(listpack) => {
                let at = listpack.as_ref().iter_at(index).offset();
                listpack.insert(at, element);
                edit.changed();
            }
            Self::Quicklist(quicklist) => quicklist.insert(index, element, edit),
        }
    }

    /// Removes up to `count` elements from `index` on.
    pub fn remove_range(&mut self, index: usize, count: usize, edit: &mut Edit<'_>) {
        match self {
            Self::Listpack(listpack) => {
                let at = listpack.as_ref().iter_at(index).offset();
                listpack.remove(at, count);
                edit.changed();
            }
            Self::Quicklist(quicklist) => quicklist.remove_range(index, count, edit),
        }
    }

    /// Removes elements that are equal to `element`, at most `limit`, beginning at an end. Returns how many.
    pub fn remove_equal(
        &mut self,
        element: &[u8],
        from: End,
        limit: usize,
        edit: &mut Edit<'_>,
    ) -> usize {
        match self {
            Self::Listpack(listpack) => {
                let removed = remove_equal(listpack, element, from, limit);
                if removed > 0 {
                    edit.changed();
                }
                removed
            }
            Self::Quicklist(quicklist) => quicklist.remove_equal(element, from, limit, edit),
        }
    }

    /// Call it after removing elements. As in Redis, the list becomes flat if it fits into half of a flat list's bounds.
    pub fn shrink(&mut self, edit: &mut Edit<'_>) {
        self.flatten(SHRUNK, edit);
    }

    /// Call it after replacing an element. The list becomes flat if it fits.
    pub fn settle(&mut self, edit: &mut Edit<'_>) {
        self.flatten(1, edit);
    }

    /// Whether a large list certainly stays large after losing `head` and `tail` elements at its ends, judged from a part of it.
    pub(crate) fn stays_large(part: &QuickList, head: usize, tail: usize, limits: &Limits) -> bool {
        let bounds = Bounds::of(limits).divided(SHRUNK);
        !bounds.allow(
            part.flat_bytes_without(head, tail),
            part.len().saturating_sub(head + tail),
        )
    }

    /// How many bytes of a large list of `len` elements have to be known before [`Self::stays_large`] can be true; 0 where the number
    /// of elements is enough.
    pub(crate) fn bytes_to_stay_large(len: usize, limits: &Limits) -> usize {
        let bounds = Bounds::of(limits).divided(SHRUNK);
        // Only half of the elements count, because some are in loaded nodes.
        if bounds.allow(len / 2 * MIN_ENTRY_BYTES, len) {
            bounds.bytes + 1
        } else {
            0
        }
    }

    /// A list whose entries take more bytes never becomes flat.
    pub(crate) fn most_flat_bytes(limits: &Limits) -> usize {
        Bounds::of(limits).bytes
    }

    fn flatten(&mut self, divisor: usize, edit: &mut Edit<'_>) {
        if let Self::Quicklist(quicklist) = self {
            let bounds = Bounds::of(edit.limits()).divided(divisor);
            // A part lacks only nodes of a list that stays large.
            if bounds.allow(quicklist.flat_bytes(), quicklist.len()) && !quicklist.is_part() {
                let flat = quicklist.to_listpack();
                edit.save_whole(&**quicklist);
                *self = Self::Listpack(flat);
                edit.end();
            }
        }
    }
}

/// Removes entries that are equal to `element`, at most `limit`, beginning at an end.
pub(super) fn remove_equal(
    listpack: &mut Listpack,
    element: &[u8],
    from: End,
    limit: usize,
) -> usize {
    let wanted = Item::of(element);
    let mut offsets = Vec::new();
    let mut entries = listpack.as_ref().iter();
    loop {
        let at = entries.offset();
        match entries.next() {
            Some(item) if item == wanted => offsets.push(at),
            Some(_) => {}
            None => break,
        }
    }
    let count = offsets.len().min(limit);
    let chosen = match from {
        End::Head => offsets.get(..count),
        End::Tail => offsets.get(offsets.len() - count..),
    };
    // From the back, so that offsets stay right.
    for &at in chosen.unwrap_or_default().iter().rev() {
        listpack.remove(at, 1);
    }
    count
}

impl<'a> ListRef<'a> {
    /// Number of elements.
    #[inline]
    pub fn len(self) -> usize {
        match self {
            Self::Listpack(listpack) => listpack.len(),
            Self::Quicklist(quicklist) => quicklist.len(),
        }
    }

    /// True without elements.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// The element at `index`.
    pub fn get(self, index: usize) -> Option<Item<'a>> {
        self.iter_from(index).next()
    }

    /// All elements from `index` on.
    pub fn iter_from(self, index: usize) -> ListIter<'a> {
        match self {
            Self::Listpack(listpack) => ListIter {
                entries: listpack.iter_at(index),
                nodes: std::collections::vec_deque::Iter::default(),
            },
            Self::Quicklist(quicklist) => quicklist.iter_from(index),
        }
    }

    /// All elements.
    pub fn iter(self) -> ListIter<'a> {
        self.iter_from(0)
    }

    /// Finds the elements that equal `element` among the `most` nearest to an end. Yields how many elements lie between each and that end.
    pub fn find(self, element: &'a [u8], from: End, most: usize) -> impl Iterator<Item = usize> {
        let len = self.len();
        let mut absent = match self {
            Self::Listpack(_) => Vec::new(),
            Self::Quicklist(quicklist) => quicklist.absent_indexes().collect(),
        };
        let is_match = move |(nth, item): (usize, Item<'_>)| item.is(element).then_some(nth);
        let matches: Box<dyn Iterator<Item = usize>> = match from {
            End::Head => Box::new(self.iter().enumerate().take(most).filter_map(is_match)),
            End::Tail => {
                absent = absent
                    .iter()
                    .rev()
                    .map(|run| len - run.end..len - run.start)
                    .collect();
                Box::new(
                    self.iter_back_from(len.saturating_sub(1))
                        .enumerate()
                        .take(most)
                        .filter_map(is_match),
                )
            }
        };
        let (mut absent, mut passed) = (absent.into_iter().peekable(), 0);
        matches.map_while(move |nth| {
            while let Some(run) = absent.next_if(|run| run.start <= nth + passed) {
                passed += run.len();
            }
            Some(nth + passed).filter(|&distance| distance < most)
        })
    }

    /// The elements from `index` on backwards.
    pub fn iter_back_from(self, index: usize) -> ListBackIter<'a> {
        match self {
            Self::Listpack(listpack) => ListBackIter {
                entries: listpack.iter_through(index),
                nodes: std::collections::vec_deque::Iter::default(),
            },
            Self::Quicklist(quicklist) => quicklist.iter_back_from(index),
        }
    }
}

/// Elements in order. See [`ListRef::iter_from`].
pub struct ListIter<'a> {
    pub(super) entries: listpack::Iter<'a>,
    pub(super) nodes: std::collections::vec_deque::Iter<'a, super::quicklist::Node>,
}

impl<'a> Iterator for ListIter<'a> {
    type Item = Item<'a>;

    #[inline]
    fn next(&mut self) -> Option<Item<'a>> {
        loop {
            if let Some(item) = self.entries.next() {
                return Some(item);
            }
            self.entries = self.nodes.next()?.entries();
        }
    }
}

/// Elements in opposite order. See [`ListRef::iter_back_from`].
pub struct ListBackIter<'a> {
    pub(super) entries: listpack::Iter<'a>,
    pub(super) nodes: std::collections::vec_deque::Iter<'a, super::quicklist::Node>,
}

impl<'a> Iterator for ListBackIter<'a> {
    type Item = Item<'a>;

    #[inline]
    fn next(&mut self) -> Option<Item<'a>> {
        loop {
            if let Some(item) = self.entries.next_back() {
                return Some(item);
            }
            self.entries = self.nodes.next_back()?.entries();
        }
    }
}

impl Collection for List {
    const LAYOUT: Layout = Layout::Nodes;
    type Large = QuickList;
    type Ref<'a> = ListRef<'a>;
    type Decoded = Vec<Vec<u8>>;

    fn from_flat(_: Encoding, bytes: Vec<u8>) -> Self {
        Self::Listpack(Listpack::from_bytes(bytes))
    }

    fn from_large(large: Box<QuickList>) -> Self {
        Self::Quicklist(large)
    }

    fn into_parts(self) -> Parts<QuickList> {
        match self {
            Self::Listpack(listpack) => Parts::Flat(Encoding::Listpack, listpack.into_bytes()),
            Self::Quicklist(quicklist) => Parts::Large(quicklist),
        }
    }

    fn flat_ref(_: Encoding, bytes: &[u8]) -> ListRef<'_> {
        ListRef::Listpack(ListpackRef::new(bytes))
    }

    fn large_ref(large: &QuickList) -> ListRef<'_> {
        ListRef::Quicklist(large)
    }

    fn is_vacant(&self) -> bool {
        self.as_ref().is_empty()
    }

    fn element_count(list: ListRef<'_>) -> usize {
        list.len()
    }

    fn element_bytes(list: ListRef<'_>) -> usize {
        mean_bytes(list.iter())
    }

    fn value_digest(list: ListRef<'_>, hash: DigestFn) -> ValueDigest {
        let chain = |before: ValueDigest, element: Item<'_>| hash(&[&before, &element.to_vec()]);
        list.iter().fold(ValueDigest::default(), chain)
    }

    fn write_rdb(list: ListRef<'_>, _: Dialect, out: &mut dyn Sink) -> u16 {
        out.push(codec::LIST_QUICKLIST_2);
        match list {
            ListRef::Listpack(listpack) => write_nodes(out, std::iter::once(listpack)),
            ListRef::Quicklist(quicklist) => write_nodes(out, quicklist.listpacks()),
        }
        codec::COMMON
    }

    fn read_rdb(code: u8, input: &mut &[u8], _: Level) -> Option<Self::Decoded> {
        match code {
            codec::LIST => codec::strings(input, 1),
            codec::LIST_ZIPLIST => old::ziplist(&string::read(input)?),
            codec::LIST_QUICKLIST | codec::LIST_QUICKLIST_2 => read_nodes(code, input),
            _ => None,
        }
    }
}

fn write_nodes<'a>(out: &mut dyn Sink, nodes: impl ExactSizeIterator<Item = ListpackRef<'a>>) {
    string::write_length(out, nodes.len());
    for listpack in nodes {
        string::write_length(out, PACKED);
        string::write(out, listpack.bytes());
    }
}

/// The elements of a list's nodes.
fn read_nodes(code: u8, input: &mut &[u8]) -> Option<Vec<Vec<u8>>> {
    let count = string::read_length(input)?;
    let mut elements = Vec::new();
    for _ in 0..count {
        if code == codec::LIST_QUICKLIST {
            elements.extend(old::ziplist(&string::read(input)?)?);
            continue;
        }
        match string::read_length(input)? {
            PLAIN => elements.push(string::read(input)?),
            PACKED => elements.extend(codec::listpack(input)?),
            _ => return None,
        }
    }
    Some(elements)
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use proptest::prelude::*;

    use super::*;
    use crate::types::{Follower, Large, TestRecorder};

    #[derive(Clone, Debug)]
    enum Step {
        Push(bool, Vec<Vec<u8>>),
        Pop(bool),
        Set(usize, Vec<u8>),
        Insert(usize, Vec<u8>),
        RemoveRange(usize, usize),
        RemoveEqual(Vec<u8>, bool, usize),
    }

    fn element() -> impl Strategy<Value = Vec<u8>> {
        prop_oneof![
            4 => (0u8..6).prop_map(|n| vec![b'a' + n; usize::from(n) * 20]),
            2 => (-3i64..200).prop_map(|n| (n * n * n).to_string().into_bytes()),
            1 => (0usize..3000).prop_map(|n| vec![b'x'; n]),
        ]
    }

    fn step() -> impl Strategy<Value = Step> {
        let many = proptest::collection::vec(element(), 1..20);
        prop_oneof![
            6 => (any::<bool>(), many).prop_map(|(head, elements)| Step::Push(head, elements)),
            3 => any::<bool>().prop_map(Step::Pop),
            2 => (any::<usize>(), element()).prop_map(|(at, e)| Step::Set(at, e)),
            6 => (any::<usize>(), element()).prop_map(|(at, e)| Step::Insert(at, e)),
            2 => (any::<usize>(), 0usize..60).prop_map(|(at, n)| Step::RemoveRange(at, n)),
            1 => (element(), any::<bool>(), 0usize..5).prop_map(|(e, head, n)| Step::RemoveEqual(e, head, n)),
        ]
    }

    fn end(head: bool) -> End {
        if head { End::Head } else { End::Tail }
    }

    fn run(step: &Step, list: &mut List, model: &mut VecDeque<Vec<u8>>, edit: &mut Edit<'_>) {
        let len = model.len();
        match step {
            Step::Push(head, elements) => {
                let bytes = elements.iter().map(Vec::len).sum();
                list.expect(elements.len(), bytes, edit);
                for element in elements {
                    list.push(end(*head), element, edit);
                    match head {
                        true => model.push_front(element.clone()),
                        false => model.push_back(element.clone()),
                    }
                }
            }
            Step::Pop(head) => {
                let popped = list.pop(end(*head), edit);
                let expected = if *head {
                    model.pop_front()
                } else {
                    model.pop_back()
                };
                assert_eq!(popped, expected);
                list.shrink(edit);
            }
            Step::Set(at, element) if len > 0 => {
                list.expect(1, element.len(), edit);
                assert!(list.set(at % len, element, edit));
                model[at % len] = element.clone();
                list.settle(edit);
            }
            Step::Insert(at, element) => {
                list.expect(1, element.len(), edit);
                list.insert(at % (len + 1), element, edit);
                model.insert(at % (len + 1), element.clone());
            }
            Step::RemoveRange(at, count) => {
                let at = at % (len + 1);
                list.remove_range(at, *count, edit);
                model.drain(at..(at + count).min(len));
                list.shrink(edit);
            }
            Step::RemoveEqual(element, head, limit) => {
                let removed = list.remove_equal(element, end(*head), *limit, edit);
                let equal = model.iter().enumerate().filter(|(_, e)| *e == element);
                let mut places: Vec<usize> = equal.map(|(at, _)| at).collect();
                if !head {
                    places.reverse();
                }
                places.truncate(*limit);
                assert_eq!(removed, places.len());
                places.sort_unstable();
                for at in places.into_iter().rev() {
                    model.remove(at);
                }
                list.shrink(edit);
            }
            Step::Set(..) => {}
        }
    }

    /// As at the end of an entry.
    fn write_unwritten(list: &mut List, edit: &mut Edit<'_>) {
        if let List::Quicklist(quicklist) = list {
            quicklist.write_unwritten(edit);
        }
    }

    fn check(list: &List, model: &VecDeque<Vec<u8>>, recorder: Option<&TestRecorder>) {
        let list = list.as_ref();
        assert_eq!(list.len(), model.len());
        assert!(list.iter().map(Item::to_vec).eq(model.iter().cloned()));
        let last = model.len().saturating_sub(1);
        let backwards = list.iter_back_from(last).map(Item::to_vec);
        assert!(backwards.eq(model.iter().rev().cloned()));
        for at in [0, model.len() / 3, model.len() / 2, last, model.len()] {
            assert_eq!(list.get(at).map(Item::to_vec), model.get(at).cloned());
        }
        match list {
            ListRef::Quicklist(quicklist) => {
                let mut meta = Vec::new();
                quicklist.meta(&mut meta);
                quicklist.check();
                if let Some(recorder) = recorder {
                    let loaded: QuickList = recorder.load(&meta).unwrap();
                    let loaded_elements = ListRef::Quicklist(&loaded).iter().map(Item::to_vec);
                    assert!(loaded_elements.eq(model.iter().cloned()));
                    assert_eq!(loaded.digest(), quicklist.digest());
                }
            }
            ListRef::Listpack(_) => {
                assert!(recorder.is_none_or(|recorder| recorder.records().is_empty()))
            }
        }
    }

    proptest! {
        #[test]
        fn behaves_as_a_sequence_and_round_trips_through_records(
            steps in proptest::collection::vec(step(), 0..80), size in prop_oneof![Just(-2i64), Just(-1), Just(5)])
        {
            let limits = Limits { list_max_listpack_size: size, ..Limits::default() };
            let (mut list, mut recorder, mut model) = (List::default(), TestRecorder::new(), VecDeque::new());
            let mut follower = Follower::<QuickList>::new();
            // Several commands to an entry.
            for (nth, step) in steps.iter().enumerate() {
                let is_last = nth % 3 == 0;
                recorder.edit(&limits, |edit| {
                    run(step, &mut list, &mut model, edit);
                    if is_last {
                        write_unwritten(&mut list, edit);
                    }
                });
                check(&list, &model, is_last.then_some(&recorder));
                if is_last && let List::Quicklist(quicklist) = &list {
                    let mut meta = Vec::new();
                    quicklist.meta(&mut meta);
                    follower.catch_up(&recorder, &meta).check();
                }
            }
        }
    }

    #[test]
    fn repeated_inserts_at_one_position_always_find_room() {
        let limits = Limits::default();
        let (mut list, mut recorder, mut model) =
            (List::default(), TestRecorder::new(), VecDeque::new());
        recorder.edit(&limits, |edit| {
            for n in 0..6000u32 {
                let element = format!("an element of some length, number {n:06}").into_bytes();
                list.expect(1, element.len(), edit);
                let at = model.len() / 2;
                list.insert(at, &element, edit);
                model.insert(at, element);
            }
            write_unwritten(&mut list, edit);
        });
        check(&list, &model, Some(&recorder));
    }

    #[test]
    fn changes_its_encoding_both_ways_when_redis_would() {
        let limits = Limits::default();
        let mut recorder = TestRecorder::new();
        recorder.edit(&limits, |edit| {
            let mut list = List::default();
            for _ in 0..8 {
                list.expect(1, 1000, edit);
                list.push(End::Tail, &[b'x'; 1000], edit);
            }
            assert!(matches!(list, List::Listpack(_)));
            list.expect(1, 1000, edit);
            list.push(End::Tail, &[b'x'; 1000], edit);
            assert!(matches!(list, List::Quicklist(_)));
            for left in [8, 7, 6, 5, 4] {
                list.pop(End::Head, edit);
                list.shrink(edit);
                assert_eq!(matches!(list, List::Listpack(_)), left <= 4, "{left}");
            }
        });
    }
}
