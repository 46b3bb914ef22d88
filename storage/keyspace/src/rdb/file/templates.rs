//! The templates of a file, and the [compact hashes](compact) that refer to them.
//!
//! Such a hash is read as slices of an ordinary hash, which any feature level can store. A key of a few bytes may stand for all names of a
//! large template, so the names are added to one slice at a time.

use std::collections::BTreeMap;
use std::io::BufRead;
use std::sync::Arc;

use super::FileError;
use super::layout::SLICE_BYTES;
use super::source::FileSource;
use crate::rdb::compact;
use crate::types::codec::{self, string};
use crate::types::listpack::ListpackRef;

/// The most memory for all templates, which are kept until the end of the file. A file that needs more is rejected.
const MAX_BYTES: usize = 256 << 20;

/// About the memory of a template without names.
const TEMPLATE_BYTES: usize = 128;

/// The names of the fields of some hashes.
struct Template {
    /// The strings as they are in the file. They stay compressed.
    encoded: Vec<u8>,
    /// Where each name begins in `encoded`, and where the last one ends.
    bounds: Vec<u32>,
}

impl Template {
    fn len(&self) -> usize {
        self.bounds.len() - 1
    }

    fn name(&self, nth: usize) -> Option<&[u8]> {
        let &[start, end] = self.bounds.get(nth..)?.first_chunk()?;
        self.encoded.get(start as usize..end as usize)
    }

    fn memory_bytes(&self) -> usize {
        TEMPLATE_BYTES + self.encoded.len() + size_of_val(self.bounds.as_slice())
    }
}

/// The templates that a file has defined so far.
pub(super) struct Templates {
    by_id: BTreeMap<u64, Arc<Template>>,
    free_bytes: usize,
}

impl Default for Templates {
    fn default() -> Self {
        Self {
            by_id: BTreeMap::new(),
            free_bytes: MAX_BYTES,
        }
    }
}

impl Templates {
    /// Reads a template: its id, the number of its names, and the names as strings.
    pub(super) fn define<R: BufRead>(
        &mut self,
        source: &mut FileSource<R>,
    ) -> Result<(), FileError> {
        let (id, count) = (source.number()?, source.number()?);
        if self.by_id.contains_key(&id) {
            return Err(source.format(format!("hash template {id} is defined twice")));
        }
        if count == 0 {
            return Err(source.format(format!("hash template {id} has no fields")));
        }
        let mut template = Template {
            encoded: Vec::new(),
            bounds: vec![0],
        };
        let mut previous: Option<Vec<u8>> = None;
        for nth in 0..count {
            source.string(&mut template.encoded)?;
            template.bounds.push(template.encoded.len() as u32);
            if template.memory_bytes() > self.free_bytes {
                return Err(source.format(format!(
                    "the hash templates need more than {} MB of memory. {}",
                    MAX_BYTES >> 20,
                    super::AS_COMMANDS
                )));
            }
            let name = template.name(nth as usize);
            let name = name.and_then(|mut encoded| string::read(&mut encoded));
            previous =
                name.filter(|name| previous.is_none_or(|it| compact::are_in_order(&it, name)));
            if previous.is_none() {
                return Err(source.format(format!(
                    "the fields of hash template {id} are damaged or out of order"
                )));
            }
        }
        template.encoded.shrink_to_fit();
        template.bounds.shrink_to_fit();
        self.free_bytes -= template.memory_bytes();
        self.by_id.insert(id, Arc::new(template));
        Ok(())
    }

    /// Reads the beginning of a value of type `kind`, which refers to a template.
    pub(super) fn begin_hash<R: BufRead>(
        &self,
        kind: u8,
        key: &[u8],
        source: &mut FileSource<R>,
    ) -> Result<Fields, FileError> {
        let damaged = |source: &FileSource<R>, what: String| {
            source.format(format!(
                "the compact hash \"{}\" {what}",
                key.escape_ascii()
            ))
        };
        let (id, packed) = match kind {
            compact::PACKED_OF_TEMPLATE => {
                let mut encoded = Vec::new();
                source.string(&mut encoded)?;
                let read = PackedValues::after_id(&encoded);
                let (id, values) = read.ok_or_else(|| damaged(source, "is damaged".to_owned()))?;
                (id, Some(values))
            }
            _ => (source.number()?, None),
        };
        let Some(template) = self.by_id.get(&id) else {
            return Err(damaged(
                source,
                format!("refers to the unknown template {id}"),
            ));
        };
        let fields = template.len();
        if let Some(values) = packed
            .as_ref()
            .map(PackedValues::len)
            .filter(|it| *it != fields)
        {
            return Err(damaged(
                source,
                format!("has {values} values for {fields} fields"),
            ));
        }
        Ok(Fields {
            template: Arc::clone(template),
            next: 0,
            packed,
        })
    }
}

/// The values of a hash in a valid listpack, whose first entry is not a value.
struct PackedValues {
    listpack: Vec<u8>,
    /// The offset of the next value.
    at: usize,
}

impl PackedValues {
    /// Decodes a string of the file. Also returns the template's id.
    fn after_id(mut encoded: &[u8]) -> Option<(u64, Self)> {
        let listpack = compact::read_listpack(&mut encoded)?;
        let mut items = ListpackRef::new(&listpack).iter();
        let id = items.next()?.int()?.try_into().ok()?;
        let at = items.offset();
        Some((id, Self { listpack, at }))
    }

    fn len(&self) -> usize {
        ListpackRef::new(&self.listpack).len() - 1
    }

    /// Appends the next value as a string. Compressing it would take longer than everything else.
    fn copy_next(&mut self, out: &mut Vec<u8>) {
        let mut items = ListpackRef::new(&self.listpack).iter_from(self.at);
        if let Some(item) = items.next() {
            string::write_length(out, item.len());
            out.extend_from_slice(item.bytes(&mut itoa::Buffer::new()));
        }
        self.at = items.offset();
    }
}

/// The fields of a hash that have not been read yet.
pub(super) struct Fields {
    template: Arc<Template>,
    next: usize,
    /// `None` if the values are still in the file.
    packed: Option<PackedValues>,
}

impl Fields {
    /// Reads the next fields, as an ordinary hash of their own.
    pub(super) fn next_slice<R: BufRead>(
        &mut self,
        source: &mut FileSource<R>,
    ) -> Result<Vec<u8>, FileError> {
        let (mut fields, first) = (Vec::new(), self.next);
        while fields.len() < SLICE_BYTES
            && let Some(name) = self.template.name(self.next)
        {
            fields.extend_from_slice(name);
            match &mut self.packed {
                Some(values) => values.copy_next(&mut fields),
                None => source.string(&mut fields)?,
            }
            self.next += 1;
        }
        let mut out = vec![codec::HASH];
        string::write_length(&mut out, self.next - first);
        out.extend_from_slice(&fields);
        Ok(out)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.next == self.template.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_of_all_templates_is_limited() {
        let mut templates = Templates {
            free_bytes: 2 * (TEMPLATE_BYTES + 10),
            ..Templates::default()
        };
        let mut define = |id| templates.define(&mut FileSource::new(&[id, 1, 1, b'f'][..]));
        assert!(define(0).is_ok() && define(1).is_ok());
        let error = define(2).unwrap_err().to_string();
        assert!(error.contains("need more than 256 MB"), "{error}");
    }
}
