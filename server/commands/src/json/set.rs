//! Storing values: JSON.SET JSON.MSET.

use resp::Writer;
use smallvec::SmallVec;
use storage::types::Edit;
use storage::types::json::{Document, Json, JsonValue, Precision};

use super::path::{self, Last, Path, Way};
use super::{check_room, document, edit, outermost, parse_value};
use crate::args::Args;
use crate::context::WriteContext;
use crate::error::{CommandError, CommandResult};

/// NX, XX or neither.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Condition {
    Always,
    IfMissing,
    IfPresent,
}

/// Where a value goes.
pub(super) enum Target<'a> {
    /// In the place of these values. There may be none.
    Values(SmallVec<[Way; 1]>),
    /// Into an object, under a new name.
    NewMember(Way, Path<'a>),
}

impl<'a> Target<'a> {
    /// Finds the target, and checks that the document has room for `value` there.
    pub(super) fn find(
        root: Option<Json<'_>>,
        path: &'a [u8],
        value: &JsonValue,
        condition: Condition,
    ) -> CommandResult<Self> {
        let only_if = |holds: bool, mut ways: SmallVec<[Way; 1]>| {
            ways.truncate(if holds { usize::MAX } else { 0 });
            Ok(Self::Values(ways))
        };
        let whole = || SmallVec::from_buf([Way::new()]);
        let root = match root {
            Some(_) if path::is_root(path) => {
                return only_if(condition != Condition::IfMissing, whole());
            }
            Some(root) => root,
            None if path::is_root(path) || condition == Condition::IfPresent => {
                return only_if(condition != Condition::IfPresent, whole());
            }
            None => {
                return Err(CommandError::reply(
                    "ERR new objects must be created at the root",
                ));
            }
        };
        let (path_bytes, path) = (path.len(), Path::parse(path)?);
        let ways = path.ways(root)?;
        let bytes = value.json().bytes();
        if condition == Condition::IfPresent || (condition == Condition::Always && !ways.is_empty())
        {
            let deepest = ways.iter().map(|way| way.len() + value.depth()).max();
            // Several matches may overlap, so only a single one counts as room.
            let replaced = || {
                ways.first()
                    .filter(|_| ways.len() == 1)
                    .and_then(|way| root.at(way))
            };
            check_room(root, deepest.unwrap_or(0), ways.len() * bytes, replaced)?;
            return Ok(Self::Values(ways));
        }
        match path.last() {
            // Redis spells it so.
            None => Err(CommandError::reply("Err wrong static path")),
            Some(_) if !ways.is_empty() => only_if(false, ways),
            Some(Last::Index) => Err(CommandError::reply("ERR array index out of range")),
            Some(Last::Name(_)) => match path.parent_object(root)? {
                None => only_if(false, ways),
                Some(way) => {
                    check_room(
                        root,
                        way.len() + 1 + value.depth(),
                        path_bytes + bytes,
                        || None,
                    )?;
                    Ok(Self::NewMember(way, path))
                }
            },
        }
    }

    /// Stores the value. False if there is no place for it.
    pub(super) fn store(
        self,
        document: &mut Document,
        value: Json<'_>,
        edit: &mut Edit<'_>,
    ) -> bool {
        match self {
            Self::Values(ways) => {
                let ways = outermost(ways);
                ways.iter().for_each(|way| document.set(way, value, edit));
                !ways.is_empty()
            }
            Self::NewMember(way, path) => {
                let Some(Last::Name(name)) = path.last() else {
                    unreachable!("a new member has a name");
                };
                document.add_member(&way, name, value, edit);
                true
            }
        }
    }
}

/// Sets a value, and tells whether there was a place for it.
fn set_value(
    ctx: &mut WriteContext<'_, '_>,
    event: &'static str,
    (key, path): (&[u8], &[u8]),
    value: &JsonValue,
    condition: Condition,
) -> CommandResult<bool> {
    edit(ctx, key, event, |document, edit| {
        let target = Target::find(document.root(), path, value, condition)?;
        Ok(target.store(document, value.json(), edit))
    })
}

pub(super) fn write_stored(is_stored: bool, out: &mut Writer<'_>) {
    match is_stored {
        true => out.ok(),
        false => out.null(),
    }
}

/// Takes `FORMAT JSON` or `FORMAT STRING`, if that comes next. Both say that the value is JSON text.
pub(super) fn takes_format(args: &mut Args<'_>, command: &str) -> CommandResult<bool> {
    match args.flag("FORMAT") {
        false => Ok(false),
        true if args.flag("JSON") || args.flag("STRING") => Ok(true),
        true if args.is_empty() => Err(CommandError::arity(command)),
        true => Err(CommandError::reply("ERR wrong format")),
    }
}

/// JSON.SET key path value [NX | XX] [FPHA FP16 | BF16 | FP32 | FP64]
pub(super) fn set(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, path, text) = (args.bytes()?, args.bytes()?, args.bytes()?);
    let (mut condition, mut precision) = (Condition::Always, None);
    while !args.is_empty() {
        if condition == Condition::Always && args.flag("NX") {
            condition = Condition::IfMissing;
        } else if condition == Condition::Always && args.flag("XX") {
            condition = Condition::IfPresent;
        } else if args.flag("FPHA") {
            let name = args.bytes().map_err(|_| CommandError::arity("json.set"))?;
            precision = Some(match &name.to_ascii_uppercase()[..] {
                b"BF16" => Precision::Bf16,
                b"FP16" => Precision::F16,
                b"FP32" => Precision::F32,
                b"FP64" => Precision::F64,
                _ => return Err(CommandError::reply("ERR invalid FPHA type")),
            });
        } else if !takes_format(args, "json.set")? {
            return Err(CommandError::SYNTAX);
        }
    }
    let value = parse_value(text, precision)?;
    write_stored(
        set_value(ctx, "json.set", (key, path), &value, condition)?,
        out,
    );
    Ok(())
}

/// JSON.MSET key path value [key path value ...]
pub(super) fn mset(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (triples, []) = args.rest().as_chunks::<3>() else {
        return Err(CommandError::arity("json.mset"));
    };
    // All are checked against the documents as they are now, so an error changes nothing.
    let mut values = Vec::with_capacity(triples.len());
    for [key, path, text] in triples {
        let object = ctx.txn.lookup(key)?;
        let root = object.as_ref().map(document).transpose()?;
        let value = parse_value(text, None)?;
        Target::find(root, path, &value, Condition::Always)?;
        values.push(value);
    }
    for ([key, path, _], value) in triples.iter().zip(&values) {
        // As in Redis, a path without a place is passed over. So is one whose place an earlier value has taken away.
        match set_value(ctx, "json.mset", (key, path), value, Condition::Always) {
            Ok(_) | Err(CommandError::Reply(_)) => {}
            Err(failure) => return Err(failure),
        }
    }
    out.ok();
    Ok(())
}
