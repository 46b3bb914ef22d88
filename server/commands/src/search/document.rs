//! A hash or a JSON document, as an index sees it.

use bytes::Bytes;
use keyspace::dataset::{Object, View};
use keyspace::types::json::{Json, Printer, Shape, Style};
use keyspace::types::{HashRef, Item};
use search::{Content, Document, Error, Form, KeyType, Result, Schema, Value, Work};
use storage::level::UNAMBIGUOUS_TILDE;

use crate::budget::Budget;
use crate::error::{CommandError, CommandResult};
use crate::json;

/// The work of finding or making one value, of a unit of a path's fuel, and of parsing or printing one byte.
const VALUE_NS: u64 = 100;
const STEP_NS: u64 = 10;
const BYTE_NS: u64 = 5;
/// The deepest JSON of FORMAT EXPAND. Messages between nodes have a limit on their depth.
const MAX_EXPANDED_DEPTH: usize = 64;
/// The memory of an expanded value, besides its name and text.
const EXPANDED_BYTES: usize = 100;

/// The memory of a value that a path has matched, or of an element of such a value.
const MATCH_BYTES: usize = 64;
/// A path may have this many values whatever `command-max-memory` is.
const LEAST_VALUES: usize = 1 << 20;

/// The value of a key that has the type of an index.
pub(super) struct KeyDocument<'d> {
    view: &'d View<'d>,
    value: Stored<'d>,
    work: Work,
}

#[derive(Clone, Copy)]
enum Stored<'d> {
    Hash(HashRef<'d>),
    Json(Json<'d>),
}

impl<'d> KeyDocument<'d> {
    /// `None` if the object has another type.
    pub(super) fn of(
        view: &'d View<'d>,
        object: &'d Object<'d>,
        key_type: KeyType,
    ) -> Option<Self> {
        let value = match key_type {
            KeyType::Hash => Stored::Hash(object.hash()?),
            KeyType::Json => Stored::Json(object.json()?),
        };
        Some(Self {
            view,
            value,
            work: Work::default(),
        })
    }

    /// A JSON document that is not stored yet.
    pub(super) fn of_json(view: &'d View<'d>, root: Json<'d>) -> Self {
        Self {
            view,
            value: Stored::Json(root),
            work: Work::default(),
        }
    }

    /// When an expiry of fields next changes what the index has of it.
    pub(super) fn next_field_expiry_ms(&self, schema: &Schema) -> Option<u64> {
        let Stored::Hash(hash) = self.value else {
            return None;
        };
        hash.next_expiry_ms()?;
        let paths = schema.paths();
        let of_fields =
            paths.filter_map(|path| hash.get_expiring(path, |it| self.view.element_hash(it))?.1);
        of_fields.chain(hash.last_expiry_ms()).min()
    }

    fn field(&self, hash: HashRef<'d>, name: &[u8]) -> Result<Option<Item<'d>>> {
        self.work.spend(VALUE_NS + name.len() as u64 / 4)?;
        Ok(hash.get(name, |it| self.view.element_hash(it)))
    }

    fn copy(&self, bytes: &[u8]) -> Result<Bytes> {
        self.work.spend(VALUE_NS + bytes.len() as u64 / 4)?;
        Ok(Bytes::copy_from_slice(bytes))
    }

    fn text(&self, item: Item<'_>) -> Result<Value> {
        self.copy(item.bytes(&mut itoa::Buffer::new()))
            .map(Value::Text)
    }

    /// The most values of one path, elements of arrays included.
    fn most_values(&self) -> usize {
        LEAST_VALUES.max(Budget::of(self.view).bytes() / MATCH_BYTES)
    }

    /// Takes one of the values that are `left`.
    fn count(&self, left: &mut usize) -> CommandResult {
        let exceeded = || Budget::of(self.view).exceeded();
        *left = left.checked_sub(1).ok_or_else(exceeded)?;
        Ok(())
    }

    fn matches(&self, root: Json<'d>, path: &[u8]) -> Result<Vec<Json<'d>>> {
        self.work.spend(VALUE_NS + BYTE_NS * path.len() as u64)?;
        let (mut found, mut left) = (Vec::new(), self.most_values());
        let max_steps = usize::try_from(self.work.left_ns() / STEP_NS).unwrap_or(usize::MAX);
        let add = |it| self.count(&mut left).map(|()| found.push(it));
        let level = self.view.dataset().level();
        let steps = json::for_each_match(level, root, path, max_steps, add);
        let steps = steps.map_err(|error| match json::is_query(level, path) {
            true => of_command(error),
            false => Error::Reply(error.to_string()),
        })?;
        self.work
            .spend(steps.map_or(u64::MAX, |it| it as u64 * STEP_NS))?;
        // Redis's search takes `$name` for `$.name`. For the JSON commands it is the member `$name`.
        let is_unambiguous = level >= UNAMBIGUOUS_TILDE;
        match path {
            [b'$'] | [b'$', b'.' | b'[', ..] => Ok(found),
            [b'$', b'~', ..] if is_unambiguous => Ok(found),
            [b'$', name @ ..] if found.is_empty() => self.matches(root, &[b"$.", name].concat()),
            [b'$', name @ ..] if is_unambiguous => Err(ambiguous(name)),
            _ => Ok(found),
        }
    }

    fn content(&self, value: Json<'d>, left: &mut usize) -> Result<Content<'d>> {
        self.count(left).map_err(of_command)?;
        Ok(match value.shape() {
            Shape::Null => Content::Null,
            Shape::Boolean(it) => Content::Bool(it),
            Shape::Number(it) => Content::Number(it.to_float()),
            Shape::String(it) => Content::String(it),
            Shape::Array => {
                self.work.spend(value.len() as u64 * STEP_NS)?;
                let elements = value.children().map(|(_, it)| self.content(it, left));
                Content::Array(elements.collect::<Result<_>>()?)
            }
            Shape::Object => Content::Object,
        })
    }

    /// The JSON text that `write` prints.
    fn print(&self, write: impl FnOnce(&mut Printer<'_>)) -> Result<Value> {
        let budget = Budget::of(self.view);
        let max_bytes = (budget.bytes() as u64).min(self.work.left_ns() / BYTE_NS);
        let mut printer = Printer::new(Style::default(), max_bytes as usize);
        write(&mut printer);
        let text = printer.finish();
        let bytes = text.as_ref().map_or(max_bytes + 1, |it| it.len() as u64);
        self.work.spend(bytes.saturating_mul(BYTE_NS))?;
        text.map(|it| Value::Text(it.into()))
            .ok_or_else(|| of_command(budget.exceeded()))
    }

    /// One match in [`Form::First`].
    fn single(&self, value: Json<'_>) -> Result<Value> {
        Ok(match value.shape() {
            Shape::Null => Value::Null,
            Shape::Boolean(it) => it.into(),
            Shape::String(text) => Value::Text(self.copy(text)?),
            Shape::Number(it) => match Value::unrounded(it.to_float()) {
                Some(number) => number,
                // A stored number keeps all its digits.
                None => Value::pair(
                    &Value::Number(it.to_float()),
                    self.print(|it| it.value(value))?,
                ),
            },
            Shape::Array | Shape::Object => self.print(|it| it.value(value))?,
        })
    }

    /// One match as lists and maps, which may take `room` bytes.
    fn expand(&self, value: Json<'_>, depth: usize, room: &mut usize) -> Result<Value> {
        if depth > MAX_EXPANDED_DEPTH {
            return Err(Error::Reply(format!(
                "SEARCH_LIMIT_OVER FORMAT EXPAND returns {MAX_EXPANDED_DEPTH} levels of JSON at most. Use FORMAT STRING"
            )));
        }
        let take = |room: &mut usize, bytes: usize| {
            let exceeded = || of_command(Budget::of(self.view).exceeded());
            *room = room.checked_sub(bytes).ok_or_else(exceeded)?;
            self.work.spend(VALUE_NS)
        };
        take(room, EXPANDED_BYTES)?;
        match value.shape() {
            Shape::Array => {
                let elements = value
                    .children()
                    .map(|(_, it)| self.expand(it, depth + 1, room));
                elements.collect::<Result<_>>().map(Value::List)
            }
            Shape::Object => {
                let members = value.children().map(|(name, it)| {
                    take(room, name.len())?;
                    Ok((self.copy(name)?, self.expand(it, depth + 1, room)?))
                });
                members.collect::<Result<_>>().map(Value::Map)
            }
            Shape::Number(it) => Ok(Value::Number(it.to_float())),
            Shape::String(text) => take(room, text.len()).and_then(|()| self.single(value)),
            Shape::Null | Shape::Boolean(_) => self.single(value),
        }
    }

    fn value_of(&self, matches: &[Json<'_>], form: Form) -> Result<Option<Value>> {
        let Some(&first) = matches.first() else {
            return Ok(None);
        };
        let first = match first.shape() {
            Shape::Array if form != Form::First => first.child(0),
            _ => Some(first),
        };
        let first = first.map(|it| self.single(it)).transpose()?;
        let all = match form {
            Form::First | Form::Element => return Ok(first),
            Form::All => self.print(|it| it.array(|add| matches.iter().for_each(|it| add(*it))))?,
            Form::Expanded => {
                let room = &mut Budget::of(self.view).bytes();
                Value::List(
                    matches
                        .iter()
                        .map(|it| self.expand(*it, 0, room))
                        .collect::<Result<_>>()?,
                )
            }
        };
        Ok(Some(Value::pair(&first.unwrap_or_default(), all)))
    }
}

fn of_command(error: CommandError) -> Error {
    Error::Unreadable(error.to_string())
}

/// The error for the path that is `$` and then `rest`, in a document that has a member with that `$`.
fn ambiguous(rest: &[u8]) -> Error {
    let rest = String::from_utf8_lossy(rest);
    let (name, steps) = rest.split_at(rest.find(['.', '[']).unwrap_or(rest.len()));
    Error::Unreadable(format!(
        "ERR ambiguous JSON path: it means $.{rest}, but also names a member. For the member, write $[\"${name}\"]{steps}"
    ))
}

impl Document for KeyDocument<'_> {
    fn contents(&self, path: &[u8]) -> Result<Vec<Content<'_>>> {
        match self.value {
            Stored::Hash(hash) => Ok(Vec::from_iter(self.field(hash, path)?.map(
                |item| match item {
                    Item::Bytes(bytes) => Content::Bytes(bytes.into()),
                    Item::Int(_) => Content::Bytes(item.to_vec().into()),
                },
            ))),
            Stored::Json(root) => {
                let mut left = self.most_values();
                self.matches(root, path)?
                    .into_iter()
                    .map(|it| self.content(it, &mut left))
                    .collect()
            }
        }
    }

    fn value(&self, path: &[u8], form: Form) -> Result<Option<Value>> {
        match self.value {
            Stored::Hash(hash) => self.field(hash, path)?.map(|it| self.text(it)).transpose(),
            Stored::Json(root) => self.value_of(&self.matches(root, path)?, form),
        }
    }

    fn for_each_field(&self, form: Form, visit: &mut dyn FnMut(&[u8], Value) -> Result) -> Result {
        match self.value {
            Stored::Hash(hash) => hash.iter().try_for_each(|(name, value)| {
                let digits = &mut itoa::Buffer::new();
                let name = name.bytes(digits);
                self.work.spend(VALUE_NS + name.len() as u64 / 4)?;
                visit(name, self.text(value)?)
            }),
            Stored::Json(root) => visit(
                b"$",
                match form {
                    Form::First | Form::Element => self.print(|it| it.value(root))?,
                    Form::All => self.print(|it| it.array(|add| add(root)))?,
                    Form::Expanded => self.value_of(&[root], form)?.unwrap_or_default(),
                },
            ),
        }
    }

    fn work(&self) -> Option<&Work> {
        Some(&self.work)
    }
}
