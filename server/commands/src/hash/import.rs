//! HIMPORT: hashes from a list of field names, a *fieldset*, that the client has sent once.
//!
//! Fieldsets belong to a connection, or to one run of a script. They are never replicated: before `HIMPORT SET` runs or enters the log,
//! [`Fieldsets::resolve`] replaces the name of its fieldset with the fields. So the command needs no state on any other node, and a
//! connection keeps its fieldsets through a failover. They end with the connection, or with RESET.

use std::collections::BTreeMap;
use std::sync::Arc;

use keyspace::types::Kind;
use resp::{Arguments, Writer};

use super::write::set_fields;
use crate::args::Args;
use crate::context::{ReadContext, WriteContext};
use crate::error::{CommandError, CommandResult};
use crate::reply::help_lines;

/// The most memory for the fieldsets of a connection or script. PREPARE is refused beyond it. Changing it needs a new level.
const MAX_BYTES: usize = 64 << 20;

/// The memory of a fieldset besides its name and its fields.
const FIELDSET_BYTES: usize = 96;

/// The position of the fieldset among the arguments of `HIMPORT SET`.
const FIELDSET_POSITION: usize = 3;

/// Precedes each field of an encoded fieldset: the position of its value, and the length of its name, as two little-endian `u32`.
const FIELD_HEADER_BYTES: usize = 8;

/// A subcommand of HIMPORT that changes fieldsets, and no keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldsetCommand {
    /// HIMPORT PREPARE fieldset field [field ...]
    Prepare,
    /// HIMPORT DISCARD fieldset
    Discard,
    /// HIMPORT DISCARDALL
    DiscardAll,
}

impl FieldsetCommand {
    /// The subcommand of this name, in any letter case.
    pub fn named(subcommand: &[u8]) -> Option<Self> {
        let is_named = |command: &Self| {
            let own = command.name().trim_start_matches("himport|");
            subcommand.eq_ignore_ascii_case(own.as_bytes())
        };
        [Self::Prepare, Self::Discard, Self::DiscardAll]
            .into_iter()
            .find(is_named)
    }

    /// See [`crate::spec::Spec::name`].
    pub const fn name(self) -> &'static str {
        match self {
            Self::Prepare => "himport|prepare",
            Self::Discard => "himport|discard",
            Self::DiscardAll => "himport|discardall",
        }
    }

    /// See [`crate::spec::Spec::arity`].
    pub const fn arity(self) -> i32 {
        match self {
            Self::Prepare => -4,
            Self::Discard => 3,
            Self::DiscardAll => 2,
        }
    }
}

/// The encoded fields of each fieldset.
type FieldsetsByName = BTreeMap<Box<[u8]>, Arc<[u8]>>;

/// The fieldsets of a connection or script, by name. A clone is cheap, and is copied when it changes.
#[derive(Clone, Default)]
pub struct Fieldsets {
    by_name: Option<Arc<FieldsetsByName>>,
    memory_bytes: usize,
}

impl Fieldsets {
    /// Runs a subcommand. `args` begins with the command's name, and has the right arity.
    pub fn run(
        &mut self,
        command: FieldsetCommand,
        args: &[&[u8]],
        out: &mut Writer<'_>,
    ) -> CommandResult {
        let args = &mut Args::of_subcommand(args);
        match command {
            FieldsetCommand::Prepare => {
                self.prepare(args.bytes()?, args.rest())?;
                out.ok();
            }
            FieldsetCommand::Discard => out.integer(self.discard(args.bytes()?).into()),
            FieldsetCommand::DiscardAll => {
                let discarded = std::mem::take(self).by_name;
                out.integer(discarded.map_or(0, |it| it.len()) as i64);
            }
        }
        Ok(())
    }

    /// The arguments of an `HIMPORT SET`, with the fields in place of the fieldset's name. An unknown fieldset has no fields.
    pub fn resolve<'a>(&'a self, args: &[&'a [u8]]) -> Arguments<'a> {
        let mut resolved = Arguments::from(args);
        if let Some(fieldset) = resolved.get_mut(FIELDSET_POSITION) {
            *fieldset = self.get(fieldset).unwrap_or_default();
        }
        resolved
    }

    /// Their memory.
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    fn get(&self, name: &[u8]) -> Option<&[u8]> {
        self.by_name.as_ref()?.get(name).map(AsRef::as_ref)
    }

    fn memory_bytes_of(&self, name: &[u8]) -> usize {
        self.get(name)
            .map_or(0, |encoded| FIELDSET_BYTES + name.len() + encoded.len())
    }

    fn prepare(&mut self, name: &[u8], fields: &[&[u8]]) -> CommandResult {
        let encoded_bytes: usize = fields.iter().map(|it| FIELD_HEADER_BYTES + it.len()).sum();
        let others_bytes = self.memory_bytes - self.memory_bytes_of(name);
        let memory_bytes = others_bytes + FIELDSET_BYTES + name.len() + encoded_bytes;
        if memory_bytes > MAX_BYTES {
            return Err(CommandError::reply(format!(
                "ERR fieldsets may use at most {} MB. Remove some with HIMPORT DISCARD",
                MAX_BYTES >> 20
            )));
        }
        let encoded = encode(fields)?;
        Arc::make_mut(self.by_name.get_or_insert_default()).insert(name.into(), encoded.into());
        self.memory_bytes = memory_bytes;
        Ok(())
    }

    fn discard(&mut self, name: &[u8]) -> bool {
        self.memory_bytes -= self.memory_bytes_of(name);
        let by_name = self.by_name.as_mut().filter(|it| it.contains_key(name));
        by_name.is_some_and(|it| Arc::make_mut(it).remove(name).is_some())
    }
}

/// Encodes the fields in the order in which Redis returns those of a compact hash: by length, and then by bytes.
fn encode(fields: &[&[u8]]) -> CommandResult<Vec<u8>> {
    let mut sorted: Vec<_> = (0_u32..).zip(fields).collect();
    sorted.sort_unstable_by_key(|(_, field)| (field.len(), *field));
    if sorted.windows(2).any(|pair| pair[0].1 == pair[1].1) {
        return Err(CommandError::reply("ERR duplicate field name in fieldset"));
    }
    let mut encoded = Vec::new();
    for (position, field) in sorted {
        encoded.extend(position.to_le_bytes());
        encoded.extend((field.len() as u32).to_le_bytes());
        encoded.extend(*field);
    }
    Ok(encoded)
}

/// Returns each field with the position of its value. `None` if there is no field, or this is no encoded fieldset.
fn decode(mut encoded: &[u8]) -> Option<Vec<(&[u8], usize)>> {
    let mut fields = Vec::new();
    while !encoded.is_empty() || fields.is_empty() {
        let (position, rest) = encoded.split_first_chunk()?;
        let (len, rest) = rest.split_first_chunk()?;
        let (field, rest) = rest.split_at_checked(u32::from_le_bytes(*len) as usize)?;
        fields.push((field, u32::from_le_bytes(*position) as usize));
        encoded = rest;
    }
    Some(fields)
}

/// HIMPORT SET key fieldset value [value ...], after [`Fieldsets::resolve`]
pub(super) fn set(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, fieldset, values) = (args.bytes()?, args.bytes()?, args.rest());
    let old = ctx.txn.view().size(key)?;
    if old.is_some_and(|(kind, _)| kind != Kind::Hash) {
        return Err(CommandError::WRONG_TYPE);
    }
    let fields = decode(fieldset).ok_or(CommandError::reply("ERR no such fieldset"))?;
    let pair = |&(field, position): &(_, usize)| Some([field, *values.get(position)?]);
    let pairs: Option<Vec<_>> = fields.iter().map(pair).collect();
    let Some(pairs) = pairs.filter(|pairs| pairs.len() == values.len()) else {
        return Err(CommandError::reply(
            "ERR value count does not match fieldset field count",
        ));
    };
    ctx.txn.remove_value(key, !pairs.is_empty())?;
    set_fields(ctx, key, &pairs)?;
    out.ok();
    Ok(())
}

/// HIMPORT HELP
pub(super) fn help(_: &ReadContext<'_>, _: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let subcommands = [
        (
            "PREPARE <fieldset> <field> [<field> ...]",
            "Name a list of fields, for this connection.",
        ),
        (
            "SET <key> <fieldset> <value> [<value> ...]",
            "Create or replace a hash, with one value for each field.",
        ),
        ("DISCARD <fieldset>", "Remove a fieldset."),
        ("DISCARDALL", "Remove all fieldsets of this connection."),
    ];
    help_lines("HIMPORT", &subcommands, out);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_never_taken_for_encoded_fields() {
        let encoded = encode(&[b"field"]).expect("one field");
        assert_eq!(decode(&encoded), Some(vec![(&b"field"[..], 0)]));
        let none = Fieldsets::default();
        let resolved = none.resolve(&[b"himport", b"set", b"k", &encoded, b"v"]);
        assert_eq!(decode(resolved[FIELDSET_POSITION]), None);
    }

    #[test]
    fn memory_is_counted_and_limited() {
        let (mut fieldsets, field) = (Fieldsets::default(), vec![b'f'; MAX_BYTES / 2]);
        fieldsets.prepare(b"a", &[&field]).expect("it fits");
        fieldsets.prepare(b"a", &[&field]).expect("it replaces");
        let (before, bytes) = (fieldsets.clone(), fieldsets.memory_bytes());
        assert!(fieldsets.prepare(b"b", &[&field]).is_err());
        assert_eq!(
            (fieldsets.memory_bytes(), fieldsets.get(b"b")),
            (bytes, None)
        );
        assert!(fieldsets.discard(b"a") && !fieldsets.discard(b"a"));
        assert_eq!(fieldsets.memory_bytes(), 0);
        assert!(before.get(b"a").is_some());
    }
}
