//! Storing values: JSON.SET JSON.MSET.

use std::borrow::Cow;
use std::collections::BTreeMap;

use keyspace::types::json::{Json, JsonValue, Precision, Shape};
use resp::Writer;

use super::create::Creation;
use super::editor::Editor;
use super::path::{self, NamedWay, Path, Ways};
use super::rules::{PathCreation, Rules, uncertain};
use super::{check_room, document, edit, plan};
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

/// The places where a value is stored. There may be none.
#[derive(Default)]
pub(super) struct Target<'a, W = Ways> {
    /// The existing values that are replaced.
    pub(super) values: W,
    /// The objects that get the value as a new member.
    objects: W,
    name: Cow<'a, [u8]>,
    /// The places whose path is created first.
    pub(super) creation: Option<Creation<'a>>,
}

impl<'a> Target<'a> {
    /// Finds the target, and checks that the document has room for `value` there.
    pub(super) fn find(
        root: Option<Json<'_>>,
        path: &'a [u8],
        value: &JsonValue,
        condition: Condition,
        rules: &Rules,
    ) -> CommandResult<Self> {
        let forbidden = if root.is_some() {
            Condition::IfMissing
        } else {
            Condition::IfPresent
        };
        match root {
            Some(root) if !path::is_root(path) => {
                let parsed = Path::parse(path, rules)?;
                let target = match rules.is_valkey() {
                    true => Self::in_valkey(root, &parsed, value, rules)?,
                    false => Self::in_redis(root, &parsed, value, condition, rules)?,
                };
                rules.check_places(target.places())?;
                target.check_room(root, path.len(), value, condition, rules)?;
                Ok(target)
            }
            _ if condition == forbidden => Ok(Self::default()),
            _ if path::is_root(path) => {
                let mut whole = Self::default();
                whole.values.push(&[]);
                Ok(whole)
            }
            _ if rules.creates_beside(0)
                && let creation @ Some(_) =
                    Creation::of_document(&Path::parse(path, rules)?, value)? =>
            {
                Ok(Self {
                    creation,
                    ..Self::default()
                })
            }
            _ => Err(CommandError::reply(
                "ERR new objects must be created at the root",
            )),
        }
    }

    /// Redis adds a member only if the path names one place.
    fn in_redis(
        root: Json<'_>,
        path: &Path<'a>,
        value: &JsonValue,
        condition: Condition,
        rules: &Rules,
    ) -> CommandResult<Self> {
        let values = path.ways(root, rules)?;
        let replaced = values.len() * usize::from(condition != Condition::IfMissing);
        if condition != Condition::IfPresent && rules.creates_beside(replaced) {
            let size = (value.depth(), value.json().bytes());
            let creation = Creation::find(root, path, size, rules)?;
            if creation.is_some() || !values.is_empty() || rules.is_copied {
                return Ok(Self {
                    values: if replaced > 0 {
                        values
                    } else {
                        Ways::default()
                    },
                    creation,
                    ..Self::default()
                });
            }
        }
        if condition == Condition::IfPresent
            || (condition == Condition::Always && !values.is_empty())
        {
            if rules.has_path_faults() {
                uncertain(values.are_nested(), "matches within each other")?;
                values.check_prefixes(root, rules)?;
            }
            return Ok(Self {
                values,
                ..Self::default()
            });
        }
        match path.last_name() {
            // This is Redis's spelling.
            _ if !path.is_static() => Err(CommandError::reply("Err wrong static path")),
            _ if !values.is_empty() => Ok(Self::default()),
            None => Err(CommandError::reply("ERR array index out of range")),
            Some(name) => Ok(Self {
                values,
                objects: path.lacking(root, &name, rules)?,
                name,
                creation: None,
            }),
        }
    }

    /// Valkey adds a member wherever it is missing. It passes a write on only if NX or XX holds for all places.
    fn in_valkey(
        root: Json<'_>,
        path: &Path<'a>,
        value: &JsonValue,
        rules: &Rules,
    ) -> CommandResult<Self> {
        let values = path.ways(root, rules)?;
        uncertain(
            !value.json().is_empty() && values.are_nested(),
            "matches within each other",
        )?;
        let Some(name) = path.last_name() else {
            return Ok(Self {
                values,
                ..Self::default()
            });
        };
        let objects = path.lacking(root, &name, rules)?;
        if !objects.is_empty() {
            uncertain(
                name.iter().any(|byte| b"/~".contains(byte)),
                "a new name with / or ~",
            )?;
            // In Valkey, the new members get the old, replaced value.
            let replaces_one = values.len() == 1
                && root
                    .at(values.get(0))
                    .is_some_and(|old| value.json() != old);
            uncertain(
                replaces_one,
                "a path that replaces one member and adds others",
            )?;
        }
        Ok(Self {
            values,
            objects,
            name,
            creation: None,
        })
    }

    fn check_room(
        &self,
        root: Json<'_>,
        path_bytes: usize,
        value: &JsonValue,
        condition: Condition,
        rules: &Rules,
    ) -> CommandResult {
        let places = self.places();
        if places == 0 && condition != Condition::IfPresent {
            return Ok(());
        }
        let depths = self
            .values
            .iter()
            .map(<[u32]>::len)
            .chain(self.objects.iter().map(|way| way.len() + 1));
        let depth = depths.max().map_or(0, |depth| depth + value.depth());
        let bytes = places * value.json().bytes() + self.objects.len() * path_bytes;
        // Several matches may overlap, so a replaced value frees room only if it is the only match.
        check_room(root, depth, bytes, || {
            root.at(self.values.iter().next().filter(|_| places == 1)?)
        })?;
        rules
            .meter
            .store_copies(places, value.memory_bytes() + self.name.len())
    }

    fn places(&self) -> usize {
        let existing = self.values.len() + self.objects.len();
        existing.max(self.creation.as_ref().map_or(0, Creation::len))
    }

    /// Stores the value. Returns false if there is no place for it.
    pub(super) fn store(self, editor: &mut Editor<'_, '_>, value: Json<'_>) -> bool {
        let has_place = self.places() > 0;
        if let Some(creation) = &self.creation {
            creation.create(editor, value);
        }
        for way in self.values.outermost().iter() {
            editor.set(way, value);
        }
        for way in self.objects.iter() {
            editor.add_member(way, &self.name, value);
        }
        has_place
    }

    fn named(self, root: Json<'_>, rules: &Rules) -> CommandResult<NamedTarget<'a>> {
        Ok(Target {
            values: self.values.outermost().named(root, &rules.meter)?,
            objects: self.objects.named(root, &rules.meter)?,
            name: self.name,
            creation: None,
        })
    }
}

/// A target that stays valid across other changes of its document.
type NamedTarget<'a> = Target<'a, Vec<NamedWay>>;

impl NamedTarget<'_> {
    /// Stores the value in the places that still exist.
    fn store_by_names(self, editor: &mut Editor<'_, '_>, value: Json<'_>) {
        let find = |editor: &Editor<'_, '_>, named: &NamedWay| named.find(editor.at(&[])?);
        for named in &self.values {
            if let Some(way) = find(editor, named) {
                editor.set(&way, value);
            }
        }
        let lacks = |it: Json<'_>| it.shape() == Shape::Object && it.member(&self.name).is_none();
        for named in &self.objects {
            if let Some(way) = find(editor, named).filter(|way| editor.at(way).is_some_and(lacks)) {
                editor.add_member(&way, &self.name, value);
            }
        }
    }
}

/// Sets a value, and returns whether there was a place for it.
fn set_value(
    ctx: &mut WriteContext<'_, '_>,
    (event, rules): (&'static str, &Rules),
    (key, path): (&[u8], &[u8]),
    value: &JsonValue,
    condition: Condition,
) -> CommandResult<bool> {
    let target = plan(ctx, rules, key, |root| {
        Target::find(root, path, value, condition, rules)
    })?;
    // Valkey makes a new key, without a time to live.
    if rules.is_valkey()
        && path::is_root(path)
        && ctx
            .txn
            .lookup(key)?
            .is_some_and(|object| object.expire_at_ms().is_some())
    {
        ctx.txn.set_expiry(key, None)?;
        if let Some((effects, _)) = ctx.effects {
            effects.borrow_mut().push(ctx.txn.db(), &[b"PERSIST", key]);
        }
    }
    edit(ctx, key, event, |editor| target.store(editor, value.json()))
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
    let rules = &Rules::of_write(ctx);
    let value = rules.parse_value(text, precision)?;
    write_stored(
        set_value(ctx, ("json.set", rules), (key, path), &value, condition)?,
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
    let mut rules = Rules::of_write(ctx);
    if triples.len() > 1 {
        rules = rules.for_several();
    }
    let checked = check_all(ctx, triples, &rules)?;
    // With path creation, a searching path sees the earlier values too. So the checks have not counted its work.
    let is_sequential = rules.path_creation == PathCreation::Always;
    let rules = &if is_sequential {
        rules
    } else {
        rules.unmetered()
    };
    let mut has_stored_all = true;
    for ([key, path, _], (value, named)) in triples.iter().zip(checked) {
        if let Some(named) = named {
            edit(ctx, key, "json.mset", |editor| {
                named.store_by_names(editor, value.json())
            })?;
            continue;
        }
        // As in Redis, a path without a place is skipped. So is a path whose place an earlier value has removed.
        let event = ("json.mset", rules);
        has_stored_all &= match set_value(ctx, event, (key, path), &value, Condition::Always) {
            Err(CommandError::Reply(_)) if rules.module.is_none() => false,
            stored => stored?,
        };
    }
    write_stored(has_stored_all || !is_sequential, out);
    Ok(())
}

/// A value of JSON.MSET, with its target unless the path must be followed again.
type Checked<'a> = (JsonValue, Option<Box<NamedTarget<'a>>>);

/// Checks all values against the documents as they are now, so an error changes nothing.
///
/// Redis finds all places before its first change. So does this function for a searching path on a repeated key, because earlier values
/// could give it any number of matches. A client's path that names one place is followed later, and sees the earlier values.
fn check_all<'a>(
    ctx: &mut WriteContext<'_, '_>,
    triples: &[[&'a [u8]; 3]],
    rules: &Rules,
) -> CommandResult<Vec<Checked<'a>>> {
    let (mut checked, mut added_by_key) = (Vec::with_capacity(triples.len()), BTreeMap::new());
    for &[key, path, text] in triples {
        let object = ctx.txn.lookup(key)?;
        let root = object.as_ref().map(document).transpose()?;
        let is_repeated = added_by_key.contains_key(key);
        if let Some(root) = root.filter(|_| !is_repeated) {
            rules.meter.allow_for(root);
        }
        let value = rules.parse_value(text, None)?;
        if is_repeated && rules.path_creation == PathCreation::Always {
            Path::parse(path, rules)?;
            checked.push((value, None));
            continue;
        }
        let target = Target::find(root, path, &value, Condition::Always, rules)?;
        let added_bytes: &mut usize = added_by_key.entry(key).or_default();
        *added_bytes += target.places() * value.json().bytes() + path.len();
        let mut named = None;
        if let Some(root) = root.filter(|_| is_repeated && rules.is_exact && !path::is_root(path)) {
            check_room(root, 0, *added_bytes, || None)?;
            let searches = !Path::parse(path, rules)?.is_static();
            uncertain(
                searches && rules.is_valkey(),
                "a path that searches a document which the same JSON.MSET has changed",
            )?;
            if searches || rules.is_redis() {
                named = Some(Box::new(target.named(root, rules)?));
            }
        }
        checked.push((value, named));
        let document_bytes = root.map_or(0, Json::document_bytes);
        drop(object);
        rules.meter.reserve(ctx.txn, key, document_bytes)?;
    }
    Ok(checked)
}
