//! Some consecutive entries of a stream, in Redis's own layout, in one listpack.
//!
//! The master entry comes first: number of entries, number of deleted entries, number of fields, the field names, 0.
//!
//! Each entry starts with flags (1: deleted, 2: has the master's fields), then its milliseconds and count relative to the node's first id.
//! An entry with the master's fields continues with the values. Any other entry continues with the number of fields, then names and values
//! in turn. Each entry ends with its number of listpack elements.

use super::id::StreamId;
use crate::types::Item;
use crate::types::listpack::{self, Listpack, ListpackRef};

const DELETED: i64 = 1;
const SAME_FIELDS: i64 = 2;

/// The byte offset of a listpack's first element, the count of live entries. It and the next count are single bytes at first.
const LIVE_AT: usize = 6;

/// Entries from `first` on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Node {
    first: StreamId,
    listpack: Listpack,
}

/// The master entry, which comes before the entries.
struct MasterEntry<'a> {
    live: usize,
    deleted: usize,
    fields: usize,
    /// At the first field's name.
    names: listpack::Iter<'a>,
    /// At the first entry.
    entries: listpack::Iter<'a>,
}

/// An entry of a stream.
#[derive(Clone, Debug)]
pub struct Entry<'a> {
    /// Its id.
    pub id: StreamId,
    /// Number of fields.
    pub len: usize,
    /// The master's field names. `None` if the entry has its own names among its values.
    names: Option<listpack::Iter<'a>>,
    values: listpack::Iter<'a>,
}

impl<'a> Entry<'a> {
    /// Names and values.
    pub fn fields(self) -> impl Iterator<Item = (Item<'a>, Item<'a>)> {
        let (mut names, mut values) = (self.names, self.values);
        (0..self.len).map_while(move |_| {
            let name = match &mut names {
                Some(names) => names.next()?,
                None => values.next()?,
            };
            Some((name, values.next()?))
        })
    }
}

/// The position of an entry that is to be deleted.
#[derive(Clone, Copy)]
pub(super) struct DeletionMark {
    at: usize,
    flags: i64,
}

/// An entry and where it is.
struct Placed<'a> {
    at: usize,
    flags: i64,
    entry: Entry<'a>,
}

impl Node {
    pub(super) fn block(&self) -> crate::types::Block {
        self.listpack.block()
    }

    /// A node whose first entry will have this id and these fields.
    pub(super) fn new<'f>(first: StreamId, names: impl ExactSizeIterator<Item = &'f [u8]>) -> Self {
        let mut listpack = Listpack::new();
        listpack.append(|tail| {
            tail.push_int(0);
            tail.push_int(0);
            tail.push_int(names.len() as i64);
            names.for_each(|name| tail.push(name));
            tail.push_int(0);
        });
        Self { first, listpack }
    }

    /// Wraps bytes that a node wrote.
    pub(super) fn from_bytes(first: StreamId, bytes: Vec<u8>) -> Self {
        Self {
            first,
            listpack: Listpack::from_bytes(bytes),
        }
    }

    /// Validates bytes from elsewhere. `None` unless they are a valid node for this first id.
    pub(super) fn checked(first: StreamId, bytes: Vec<u8>) -> Option<Self> {
        let (node, live, deleted) = Self::counted(first, bytes)?;
        let master = node.master()?;
        ((live, deleted) == (master.live, master.deleted)).then_some(node)
    }

    /// Like [`Self::checked`], but corrects the node's entry counts instead of checking them.
    pub(super) fn recounted(first: StreamId, bytes: Vec<u8>) -> Option<Self> {
        let (mut node, live, deleted) = Self::counted(first, bytes)?;
        node.set_counts(live, Some(deleted));
        Some(node)
    }

    /// Validates the bytes. Returns the node, and its numbers of live and of deleted entries.
    fn counted(first: StreamId, bytes: Vec<u8>) -> Option<(Self, usize, usize)> {
        ListpackRef::validate(&bytes)?;
        let node = Self::from_bytes(first, bytes);
        let master = node.master()?;
        let (mut live, mut deleted) = (0, 0);
        let (mut end, mut last) = (master.entries.offset(), None);
        for placed in node.placed() {
            let entry = placed.entry;
            // Flags are overwritten in place; ids ascend.
            let flag = node.listpack.as_ref().bytes().get(placed.at);
            if !flag.is_some_and(|flag| i64::from(*flag) == placed.flags && *flag <= 3)
                || entry.id < first
                || last.is_some_and(|last| entry.id <= last)
            {
                return None;
            }
            last = Some(entry.id);
            if placed.flags & DELETED == 0 {
                live += 1;
            } else {
                deleted += 1;
            }
            // `placed` yields only complete entries, so the number of fields is bounded by the node's size.
            let mut rest = entry.values;
            for _ in 0..=(entry.len * (2 - usize::from(entry.names.is_some()))) {
                rest.next();
            }
            end = rest.offset();
        }
        let is_whole = end + 1 == node.listpack.as_ref().bytes().len();
        (last.is_some() && is_whole).then_some((node, live, deleted))
    }

    pub(super) fn first(&self) -> StreamId {
        self.first
    }

    pub(super) fn listpack(&self) -> ListpackRef<'_> {
        self.listpack.as_ref()
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.listpack.size_bytes()
    }

    pub(super) fn capacity(&self) -> usize {
        self.listpack.capacity()
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.listpack.shrink_to_fit();
    }

    fn master(&self) -> Option<MasterEntry<'_>> {
        let mut entries = self.listpack.as_ref().iter();
        let mut number = || usize::try_from(entries.next()?.int()?).ok();
        let (live, deleted, fields) = (number()?, number()?, number()?);
        let names = entries.clone();
        for _ in 0..=fields {
            entries.next()?;
        }
        Some(MasterEntry {
            live,
            deleted,
            fields,
            names,
            entries,
        })
    }

    /// The numbers of live and of deleted entries.
    fn counts(&self) -> [usize; 2] {
        let mut numbers = self.listpack.as_ref().iter();
        [(); 2].map(|()| numbers.next().and_then(Item::int).unwrap_or(0) as usize)
    }

    /// The number of live entries.
    pub(super) fn live(&self) -> usize {
        self.counts()[0]
    }

    /// True if an entry of this size should go into another node.
    pub(super) fn is_full_for(&self, bytes: usize, max_bytes: usize, max_entries: usize) -> bool {
        let [live, deleted] = self.counts();
        (max_bytes > 0 && self.listpack.size_bytes() + bytes >= max_bytes)
            || (max_entries > 0 && live + deleted >= max_entries)
    }

    /// Adds an entry, whose id is the greatest.
    pub(super) fn append(&mut self, id: StreamId, fields: &[[&[u8]; 2]]) {
        let mut master = self.listpack.as_ref().iter();
        let [live, _, names] = [(); 3].map(|()| master.next().and_then(Item::int).unwrap_or(0));
        let same = names == fields.len() as i64
            && (fields.iter().zip(master)).all(|([name, _], known)| known.is(name));
        self.listpack.append(|tail| {
            tail.push_int(if same { SAME_FIELDS } else { 0 });
            tail.push_int(id.ms.wrapping_sub(self.first.ms) as i64);
            tail.push_int(id.seq.wrapping_sub(self.first.seq) as i64);
            let len = fields.len() as i64;
            if !same {
                tail.push_int(len);
            }
            for [name, value] in fields {
                if !same {
                    tail.push(name);
                }
                tail.push(value);
            }
            tail.push_int(if same { len + 3 } else { len * 2 + 4 });
        });
        self.set_counts(live as usize + 1, None);
    }

    fn set_counts(&mut self, live: usize, deleted: Option<usize>) {
        let next = self.listpack.replace_item(LIVE_AT, Item::Int(live as i64));
        if let Some(deleted) = deleted {
            self.listpack.replace_item(next, Item::Int(deleted as i64));
        }
    }

    fn placed(&self) -> impl Iterator<Item = Placed<'_>> {
        let first = self.first;
        let mut master = self.master();
        std::iter::from_fn(move || {
            let master = master.as_mut()?;
            let entries = &mut master.entries;
            let at = entries.offset();
            let flags = entries.next()?.int()?;
            let (ms, seq) = (entries.next()?.int()?, entries.next()?.int()?);
            let id = StreamId {
                ms: first.ms.wrapping_add(ms as u64),
                seq: first.seq.wrapping_add(seq as u64),
            };
            let same = flags & SAME_FIELDS != 0;
            let len = if same {
                master.fields
            } else {
                usize::try_from(entries.next()?.int()?).ok()?
            };
            let entry = Entry {
                id,
                len,
                names: same.then(|| master.names.clone()),
                values: entries.clone(),
            };
            let elements = if same { len } else { len.checked_mul(2)? };
            for _ in 0..=elements {
                entries.next()?;
            }
            Some(Placed { at, flags, entry })
        })
    }

    /// The entries that are there, in order.
    pub(super) fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        let live = self.placed().filter(|placed| placed.flags & DELETED == 0);
        live.map(|placed| placed.entry)
    }

    /// The last entry's id, deleted or not.
    pub(super) fn last(&self) -> StreamId {
        let ids = self.placed().map(|placed| placed.entry.id);
        ids.last().unwrap_or(self.first)
    }

    /// The entry of this id, if it is there.
    pub(super) fn mark_of(&self, id: StreamId) -> Option<DeletionMark> {
        let mut placed = self.placed();
        let found = placed.find(|placed| placed.entry.id >= id)?;
        (found.entry.id == id && found.flags & DELETED == 0).then_some(DeletionMark {
            at: found.at,
            flags: found.flags,
        })
    }

    /// Marks the entries as deleted for which `goes` returns true, until it returns `None`. Returns their number.
    pub(super) fn delete(&mut self, mut goes: impl FnMut(StreamId) -> Option<bool>) -> usize {
        let mut marks = Vec::new();
        for Placed { at, flags, entry } in self.placed() {
            if flags & DELETED != 0 {
                continue;
            }
            match goes(entry.id) {
                Some(true) => marks.push(DeletionMark { at, flags }),
                Some(false) => {}
                None => break,
            }
        }
        self.delete_marked(&marks);
        marks.len()
    }

    /// Marks live entries as deleted.
    pub(super) fn delete_marked(&mut self, marks: &[DeletionMark]) {
        let mut buffer = itoa::Buffer::new();
        for &DeletionMark { at, flags } in marks {
            // A flag is a single byte: offsets stay.
            self.listpack
                .replace(at, buffer.format(flags | DELETED).as_bytes());
        }
        let counts = self.master().map(|master| (master.live, master.deleted));
        if let (Some((live, deleted)), false) = (counts, marks.is_empty()) {
            self.set_counts(live - marks.len(), Some(deleted + marks.len()));
        }
    }
}
