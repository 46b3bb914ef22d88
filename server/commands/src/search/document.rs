//! A hash or a JSON document, as an index sees it.

use bytes::Bytes;
use search::{Content, Document, Error, KeyType, MAX_VALUES, Result, Schema};
use storage::dataset::{Object, View};
use storage::types::json::{Json, Printer, Shape, Style};
use storage::types::{HashRef, Item};

use crate::budget::Budget;
use crate::error::{CommandError, CommandResult};
use crate::json;

/// The value of a key that has the type of an index.
pub(super) struct KeyDocument<'d> {
    view: &'d View<'d>,
    value: Value<'d>,
}

#[derive(Clone, Copy)]
enum Value<'d> {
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
            KeyType::Hash => Value::Hash(object.hash()?),
            KeyType::Json => Value::Json(object.json()?),
        };
        Some(Self { view, value })
    }

    /// When an expiry of fields next changes what the index has of it.
    pub(super) fn next_field_expiry_ms(&self, schema: &Schema) -> Option<u64> {
        let Value::Hash(hash) = self.value else {
            return None;
        };
        hash.next_expiry_ms()?;
        let paths = schema
            .fields
            .iter()
            .map(|it| &it.path)
            .chain(&schema.score_field);
        let of_fields =
            paths.filter_map(|path| hash.get_expiring(path, |it| self.view.element_hash(it))?.1);
        of_fields.chain(hash.last_expiry_ms()).min()
    }

    fn field(&self, hash: HashRef<'d>, name: &[u8]) -> Option<Item<'d>> {
        hash.get(name, |it| self.view.element_hash(it))
    }

    /// The text of the first value, or of an array of all.
    fn print(&self, values: &[Json<'_>], as_array: bool) -> Result<Bytes> {
        let budget = Budget::of(self.view);
        let mut printer = Printer::new(Style::default(), budget.bytes());
        match as_array {
            true => printer.array(|add| values.iter().for_each(|it| add(*it))),
            false => values.iter().take(1).for_each(|it| printer.value(*it)),
        }
        printer
            .finish()
            .map(Bytes::from)
            .ok_or_else(|| of_command(budget.exceeded()))
    }
}

fn of_command(error: CommandError) -> Error {
    Error::Reply(error.to_string())
}

/// Takes one of the values that are `left`.
fn count(left: &mut usize) -> CommandResult {
    *left = left.checked_sub(1).ok_or_else(|| {
        CommandError::reply(format!("ERR a path has more than {MAX_VALUES} values"))
    })?;
    Ok(())
}

fn matches<'d>(root: Json<'d>, path: &[u8]) -> Result<Vec<Json<'d>>> {
    let (mut found, mut left) = (Vec::new(), MAX_VALUES);
    json::for_each_match(root, path, |it| count(&mut left).map(|()| found.push(it)))
        .map_err(of_command)?;
    Ok(found)
}

fn content<'d>(value: Json<'d>, left: &mut usize) -> CommandResult<Content<'d>> {
    count(left)?;
    Ok(match value.shape() {
        Shape::Null => Content::Null,
        Shape::Boolean(it) => Content::Bool(it),
        Shape::Number(it) => Content::Number(it.to_float()),
        Shape::String(it) => Content::String(it),
        Shape::Array => Content::Array(
            value
                .children()
                .map(|(_, it)| content(it, left))
                .collect::<CommandResult<_>>()?,
        ),
        Shape::Object => Content::Object,
    })
}

impl Document for KeyDocument<'_> {
    fn contents(&self, path: &[u8]) -> Result<Vec<Content<'_>>> {
        match self.value {
            Value::Hash(hash) => Ok(Vec::from_iter(self.field(hash, path).map(
                |item| match item {
                    Item::Bytes(bytes) => Content::Bytes(bytes.into()),
                    Item::Int(_) => Content::Bytes(item.to_vec().into()),
                },
            ))),
            Value::Json(root) => {
                let mut left = MAX_VALUES;
                matches(root, path)?
                    .into_iter()
                    .map(|it| content(it, &mut left).map_err(of_command))
                    .collect()
            }
        }
    }

    fn text(&self, path: &[u8], all_matches: bool) -> Result<Option<Bytes>> {
        let found = match self.value {
            Value::Hash(hash) => return Ok(self.field(hash, path).map(|it| it.to_vec().into())),
            Value::Json(root) => matches(root, path)?,
        };
        Ok(match (found.first().map(|it| it.shape()), all_matches) {
            (None, _) | (Some(Shape::Null), false) => None,
            (Some(Shape::String(text)), false) => Some(Bytes::copy_from_slice(text)),
            (Some(Shape::Boolean(it)), false) => Some(if it { "1" } else { "0" }.into()),
            _ => Some(self.print(&found, all_matches)?),
        })
    }

    fn for_each_field(
        &self,
        all_matches: bool,
        visit: &mut dyn FnMut(&[u8], Bytes) -> Result,
    ) -> Result {
        match self.value {
            Value::Hash(hash) => hash.iter().try_for_each(|(name, value)| {
                visit(name.bytes(&mut itoa::Buffer::new()), value.to_vec().into())
            }),
            Value::Json(root) => visit(b"$", self.print(&[root], all_matches)?),
        }
    }
}
