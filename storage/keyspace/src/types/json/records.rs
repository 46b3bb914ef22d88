//! The records of a large document.
//!
//! | record | key | value |
//! |---|---|---|
//! | the key's own | | four numbers: elements, the root's id, the next id, the bytes of all pages |
//! | a page | the id's lower half, then its upper half | 0, and the packed children |
//! | a branch | the same | 1 for an array or 2 for an object, and the ids of its pages |
//!
//! Numbers in values have eight bytes, little endian.

use std::collections::BTreeSet;

use storage::{Error, Result};

use super::names::NameIndex;
use super::packed::{self, Container};
use super::paged::{Branch, PAGE_MAX_BYTES, PageRef, Paged};
use super::{ELEMENT_BYTES, JsonValue, print};
use crate::types::{Block, Edit, Elements, Encoding, KeySpan, Large, Missing, digest, split_key};

const PAGE: u8 = 0;
const ARRAY: u8 = 1;
const OBJECT: u8 = 2;

/// What a page or a branch takes in memory besides its content, and what the name of a member takes in [`NameIndex`].
const RECORD_OVERHEAD_BYTES: usize = 96;
const NAME_BYTES: usize = 20;

fn corrupt(why: impl Into<String>) -> Error {
    Error::corrupt("JSON document", why.into())
}

/// The hash and the rest of a record's key.
fn key_of(id: u64) -> (u32, [u8; 4]) {
    (id as u32, ((id >> 32) as u32).to_be_bytes())
}

fn id_of(key: &[u8]) -> Result<u64> {
    let (lower, rest) = split_key(key)?;
    let upper = rest.try_into().map(u32::from_be_bytes);
    let upper = upper.map_err(|_| corrupt(format!("a record has the key {key:02x?}")))?;
    Ok(u64::from(upper) << 32 | u64::from(lower))
}

fn numbers(bytes: &[u8]) -> impl Iterator<Item = u64> {
    let (numbers, _) = bytes.as_chunks();
    numbers.iter().copied().map(u64::from_le_bytes)
}

impl JsonValue {
    /// Its approximate memory in a document, with the index and the page lists. Limits use this figure, so a change needs a new level.
    pub fn memory_bytes(&self) -> usize {
        fn overhead(value: &[u8]) -> usize {
            let large = packed::children(value).filter(|_| value.len() > PAGE_MAX_BYTES);
            let of_child = |(name, child): (&[u8], _)| {
                NAME_BYTES * usize::from(!name.is_empty()) + overhead(child)
            };
            large.map_or(0, |children| {
                2 * RECORD_OVERHEAD_BYTES + children.map(of_child).sum::<usize>()
            })
        }
        self.packed.len() + overhead(&self.packed)
    }
}

impl Paged {
    /// Puts the record with this id. False if there is no such page or branch.
    fn put(&self, id: u64, edit: &mut Edit<'_>) -> bool {
        let (hash, rest) = key_of(id);
        if let Some(page) = self.pages.get(&id) {
            edit.put(hash, &rest, &[&[PAGE], page]);
        } else if let Some(branch) = self.branch(id) {
            let tag = match branch.container {
                Container::Array => ARRAY,
                Container::Object => OBJECT,
            };
            let ids = branch.pages.iter().map(|page| page.id.to_le_bytes());
            edit.put(
                hash,
                &rest,
                &[&[tag], ids.collect::<Vec<_>>().as_flattened()],
            );
        } else {
            return false;
        }
        true
    }

    /// Saves a page or a branch that is about to change, or notes that it is new.
    pub(super) fn save(&self, id: u64, edit: &mut Edit<'_>) {
        edit.save_former(|former| {
            if id >= self.first_new_id || !self.put(id, former) {
                let (hash, rest) = key_of(id);
                former.delete(hash, &rest);
            }
        });
    }

    /// Rebuilds the counts and names from the records.
    fn count(&mut self) -> Result<()> {
        (self.names, self.bytes) = (NameIndex::default(), 0);
        let (mut pages, mut links) = (0, 1);
        for (id, branch) in &mut self.branches {
            let mut start = 0;
            for page in &mut branch.pages {
                let bytes = self.pages.get(&page.id);
                let bytes = bytes.ok_or_else(|| corrupt(format!("page {} is missing", page.id)))?;
                let children = branch.container.children(bytes);
                self.names.add(*id, start, children.clone());
                (page.start, page.len) = (start, 0);
                for (_, value) in children {
                    page.len += 1;
                    links += usize::from(packed::linked(value).is_some());
                }
                self.bytes += bytes.len();
                start += page.len;
            }
            pages += branch.pages.len();
        }
        match (pages, links) == (self.pages.len(), self.branches.len()) {
            true => Ok(()),
            false => Err(corrupt("its pages and links do not match")),
        }
    }
}

impl Large for Paged {
    const ENCODING: Encoding = Encoding::Blocks;

    fn len(&self) -> usize {
        self.bytes / ELEMENT_BYTES + 1
    }

    fn memory_bytes(&self) -> usize {
        let records = self.pages.len() + self.branches.len();
        self.bytes + records * RECORD_OVERHEAD_BYTES + self.names.len() * NAME_BYTES
    }

    /// An element stands for several values, each of which is printed or compared.
    fn work(&self, elements: usize) -> usize {
        const VALUES_IN_ELEMENT: usize = 4;
        elements.min(self.len()) * VALUES_IN_ELEMENT
    }

    fn meta(&self, out: &mut Vec<u8>) {
        let root = packed::linked(&self.root).unwrap_or_default();
        for number in [self.len() as u64, root, self.next_id, self.bytes as u64] {
            out.extend_from_slice(&number.to_le_bytes());
        }
    }

    fn load(meta: &[u8], elements: &mut Elements<'_>) -> Result<Self> {
        let mut paged = Self::default();
        for element in elements {
            let (key, record) = element?;
            paged.set_record(&key, Some(&record))?;
        }
        paged.finish(meta)?;
        Ok(paged)
    }

    /// A part holds nothing, and is never changed.
    fn load_part(_: &[u8], _: &mut Elements<'_>, _: &Missing) -> Result<Option<Self>> {
        Ok(Some(Self::default()))
    }

    fn set_record(&mut self, key: &[u8], record: Option<&[u8]>) -> Result<()> {
        let id = id_of(key)?;
        self.is_stale = true;
        self.pages.remove(&id);
        self.branches.remove(&id);
        match record {
            None => {}
            Some([PAGE, bytes @ ..]) => drop(self.pages.insert(id, bytes.to_vec())),
            Some([tag @ (ARRAY | OBJECT), ids @ ..]) => {
                let branch = Branch {
                    container: match *tag {
                        ARRAY => Container::Array,
                        _ => Container::Object,
                    },
                    pages: numbers(ids)
                        .map(|id| PageRef {
                            id,
                            start: 0,
                            len: 0,
                        })
                        .collect(),
                };
                self.branches.insert(id, branch);
            }
            Some(_) => return Err(corrupt(format!("record {id} is of no known kind"))),
        }
        Ok(())
    }

    fn finish(&mut self, meta: &[u8]) -> Result<()> {
        if std::mem::take(&mut self.is_stale) {
            self.count()?;
        }
        match numbers(meta).collect::<Vec<_>>()[..] {
            [_, root, next_id, bytes]
                if bytes == self.bytes as u64 && self.branch(root).is_some() =>
            {
                (self.root, self.next_id) = (packed::link(root), next_id);
                self.first_new_id = next_id;
                Ok(())
            }
            _ => Err(corrupt(format!(
                "{} bytes where its record says {meta:02x?} (little endian)",
                self.bytes
            ))),
        }
    }

    fn write_all(&self, edit: &mut Edit<'_>) {
        for id in self.branches.keys().chain(self.pages.keys()) {
            self.put(*id, edit);
        }
    }

    fn write_span(&self, span: KeySpan<'_>, edit: &mut Edit<'_>) {
        let [first, last] = span.prefixes().map(u64::from_be_bytes);
        // A key has the halves of its id in the other order.
        let keys = self.branches.keys().chain(self.pages.keys());
        let keys = keys.map(|id| id.rotate_left(u32::BITS));
        let inside = BTreeSet::from_iter(keys.filter(|key| (first..=last).contains(key)));
        for key in span.pick(inside.into_iter()) {
            self.put(key.rotate_right(u32::BITS), edit);
        }
    }

    fn write_unwritten(&mut self, edit: &mut Edit<'_>) {
        while let Some(id) = self.unwritten.pop_first() {
            if !self.put(id, edit) && id < self.first_new_id {
                let (hash, rest) = key_of(id);
                edit.delete(hash, &rest);
            }
        }
        self.first_new_id = self.next_id;
    }

    fn visit_blocks(&self, visit: &mut dyn FnMut(Block)) {
        self.pages
            .values()
            .for_each(|page| visit(Block::of_vec(page)));
    }

    fn digest(&self) -> u64 {
        digest(&print::text(self.root()))
    }
}
