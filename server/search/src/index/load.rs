//! Reads the fields of rows from their documents.

use bytes::Bytes;
use hashbrown::HashSet;

use super::matching::Matcher;
use super::run::Run;
use super::values::OnlyTag;
use super::{DocId, FieldId};
use crate::error::{Error, Result};
use crate::part::Row;
use crate::request::{KEY, Load, Search};
use crate::schema::{Field, FieldKind, KeyType, Schema};
use crate::source::{Content, Document, Form};
use crate::text;
use crate::value::Value;

/// After this much work on the fields of one document, the search reports it, and so lets writers in.
const SLICE_NS: u64 = 2_000_000;
/// The memory of a row's field, besides its name and value.
const FIELD_BYTES: usize = 64;

/// Where the value of a row's field comes from.
pub(super) enum Origin {
    Key,
    /// One of [`Matcher::distances`].
    Distance(usize),
    /// A field of the schema.
    Field(FieldId),
    /// Any other field of a hash, or JSON path.
    Path(Bytes),
}

/// Whether a SORTABLE field gives its value, or its sort key: the first element in JSON, and a text without case in a hash.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sortable {
    Value,
    Key,
    /// Steps see the sort key, and the reply has the value.
    Both,
}

/// The fields to read for each row.
pub(super) struct Loading {
    fields: Vec<(Bytes, Origin, Sortable)>,
    /// The names that are taken.
    pub(super) names: HashSet<Bytes>,
    /// All other fields of the document follow.
    has_all: bool,
    /// The fields of the schema whose texts become numbers.
    numeric: HashSet<Bytes>,
    form: Form,
}

impl Loading {
    /// Adds a field, unless its name is taken.
    pub(super) fn add(&mut self, name: &Bytes, origin: Origin, sortable: Sortable) {
        if self.names.insert(name.clone()) {
            self.fields.push((name.clone(), origin, sortable));
        }
    }

    fn convert(&self, is_numeric: bool, value: Value) -> Value {
        let number = is_numeric.then(|| value.shown().number());
        number.flatten().map_or(value, Value::Number)
    }

    fn read_field(
        &self,
        document: &dyn Document,
        field: &Field,
        key_type: KeyType,
        sortable: Sortable,
    ) -> Result<Option<Value>> {
        let is_numeric = self.numeric.contains(&field.name);
        let read = |form| {
            Ok(document
                .value(&field.path, form)?
                .map(|it| self.convert(is_numeric, it)))
        };
        let value = || read(self.form);
        let key = match key_type {
            _ if sortable == Sortable::Value || !field.has("SORTABLE") => return value(),
            KeyType::Hash if ignores_case(field) => value()?.map(without_case),
            KeyType::Json if self.form == Form::First => read(Form::Element)?,
            // As in Redis, a single value gets no array around it.
            KeyType::Json
                if self.form == Form::All && is_single(&document.contents(&field.path)?) =>
            {
                read(Form::Element)?
            }
            KeyType::Hash | KeyType::Json => return value(),
        };
        Ok(match sortable {
            Sortable::Both => {
                value()?.map(|it| Value::pair(&key.unwrap_or_default(), it.shown().clone()))
            }
            Sortable::Value | Sortable::Key => key,
        })
    }
}

fn is_single(contents: &[Content<'_>]) -> bool {
    matches!(contents, [it] if !matches!(it, Content::Array(_)))
}

/// Whether a hash's field is sorted without regard to case.
fn ignores_case(field: &Field) -> bool {
    field.has("SORTABLE") && !field.has("UNF") && !field.has("CASESENSITIVE")
}

/// Folds the case of a text. The way through upper case makes `ß` equal to `ss`, and `ς` to `σ`.
fn without_case(value: Value) -> Value {
    let Value::Text(bytes) = value else {
        return value;
    };
    let Some(text) = str::from_utf8(&bytes).ok().filter(|it| !it.is_ascii()) else {
        return Value::Text(bytes.to_ascii_lowercase().into());
    };
    let mut folded = String::with_capacity(text.len());
    for letter in text.chars().flat_map(char::to_lowercase) {
        match letter {
            // It shares its upper case with `i`, but is another letter.
            'ı' => folded.push(letter),
            _ => folded.extend(letter.to_uppercase().flat_map(char::to_lowercase)),
        }
    }
    Value::Text(folded.into())
}

impl Matcher<'_, '_> {
    /// The distance or the field of the schema that has this name.
    pub(super) fn property(&self, name: &[u8]) -> Result<Origin> {
        let distance = self
            .distances
            .iter()
            .position(|(it, _)| *it == name)
            .map(Origin::Distance);
        let field = || {
            self.index
                .schema
                .field(name)
                .map(|(number, _)| Origin::Field(number as FieldId))
        };
        distance
            .or_else(field)
            .or_else(|| (name == KEY).then_some(Origin::Key))
            .ok_or_else(|| Error::unknown_property(name))
    }

    /// Counts the work of looking up `count` properties.
    pub(super) fn spend_on_names(&mut self, count: usize) -> Result {
        let known = self.index.schema.fields.len() + self.distances.len();
        self.meter.spend(count, 300 + 3 * known as u64)
    }

    /// Adds a field that RETURN or LOAD names.
    pub(super) fn plan(
        &self,
        Load { path, name }: &Load,
        sortable: Sortable,
        loading: &mut Loading,
    ) {
        let schema = &self.index.schema;
        let is_path = schema.key_type == KeyType::Hash || path.starts_with(b"$");
        match self.property(path) {
            Ok(origin) => loading.add(name, origin, sortable),
            Err(_) if is_path => loading.add(name, Origin::Path(path.clone()), sortable),
            Err(_) => {}
        }
    }

    fn distance_value(&self, nth: usize, id: DocId) -> Option<Value> {
        self.distances[nth].1.get(&id).copied().map(Value::Number)
    }

    /// The value of a field, or its absence, if the index knows it. So most facets and sums read no keys, and no write disturbs them.
    fn indexed_value(
        &mut self,
        id: DocId,
        number: FieldId,
        sortable: Sortable,
        form: Form,
    ) -> Result<Option<Option<Value>>> {
        let (index, doc) = (self.index, &self.index.docs[id]);
        let (field, is_hash) = (index.field(number), index.schema.key_type == KeyType::Hash);
        let Some(stored) = doc.stored(number) else {
            // JSON may have a null there.
            return Ok(is_hash.then_some(None));
        };
        let folds = is_hash && ignores_case(field) && sortable != Sortable::Value;
        let tag = || Value::text_of(index.terms(number).text(stored.items[0]));
        let value = match (stored.only_tag, folds) {
            _ if is_hash && field.kind == FieldKind::Numeric => {
                doc.numbers(number).next().map(Value::Number)
            }
            (Some(_), true) if sortable == Sortable::Key => Some(without_case(tag())),
            (Some(OnlyTag::Exact), false) if is_hash || form == Form::First => Some(tag()),
            _ => None,
        };
        self.meter
            .spend(value.as_ref().map_or(0, Value::bytes), 1)?;
        Ok(value.map(Some))
    }

    /// Reads the fields of a row. Those that the document lacks are left out.
    pub(super) fn load(
        &mut self,
        id: DocId,
        loading: &Loading,
        is_use: bool,
        row: &mut Row,
    ) -> Result {
        let (schema, doc) = (&*self.index.schema, &self.index.docs[id]);
        let field = |number: &FieldId| &schema.fields[usize::from(*number)];
        self.meter.spend(loading.fields.len(), 100)?;
        let (mut values, mut unread) = (Vec::with_capacity(loading.fields.len()), Vec::new());
        for (nth, (_, origin, sortable)) in loading.fields.iter().enumerate() {
            let known = match origin {
                Origin::Key => Some(Some(Value::Text(row.key.clone()))),
                Origin::Distance(nth) => Some(self.distance_value(*nth, id)),
                Origin::Field(it) if !is_use => {
                    self.indexed_value(id, *it, *sortable, loading.form)?
                }
                Origin::Field(_) | Origin::Path(_) => None,
            };
            unread.extend(known.is_none().then_some(nth));
            values.push(known.flatten());
        }
        let (mut unread, mut others) = (&unread[..], Vec::new());
        let mut room = self.meter.room_bytes();
        let mut has_more = loading.has_all || !unread.is_empty();
        while has_more {
            has_more = self.meter.read(&doc.key, is_use, |document| {
                while let [nth, rest @ ..] = unread {
                    if document.work().is_some_and(|it| it.spent_ns() > SLICE_NS) {
                        return Ok(true);
                    }
                    values[*nth] = match &loading.fields[*nth] {
                        (_, Origin::Field(it), sortable) => {
                            loading.read_field(document, field(it), schema.key_type, *sortable)?
                        }
                        (_, Origin::Path(path), _) => document
                            .value(path, loading.form)?
                            .map(|it| loading.convert(false, it)),
                        _ => unreachable!("the index has the others"),
                    };
                    take(&mut room, values[*nth].as_ref().map_or(0, Value::bytes))?;
                    unread = rest;
                }
                if loading.has_all {
                    others = other_fields(document, schema, loading, &values, room)?;
                }
                Ok(false)
            })?;
        }
        row.fields
            .reserve_exact(values.iter().flatten().count() + others.len());
        let named = loading.fields.iter().zip(values);
        let named = named.filter_map(|((name, ..), value)| Some((name.clone(), value?)));
        row.fields.extend(named.chain(others));
        Ok(())
    }

    /// The value by which FT.SEARCH sorts a document.
    pub(super) fn sort_value(&mut self, id: DocId, origin: &Origin) -> Result<Value> {
        let (schema, doc) = (&*self.index.schema, &self.index.docs[id]);
        let number = match origin {
            Origin::Key | Origin::Path(_) => {
                self.meter.spend(50 + doc.key.len(), 1)?;
                return Ok(Value::text_of(&doc.key));
            }
            Origin::Distance(nth) => return Ok(self.distance_value(*nth, id).unwrap_or_default()),
            Origin::Field(number) => *number,
        };
        let field = &schema.fields[usize::from(number)];
        if field.kind == FieldKind::Numeric {
            return Ok(doc
                .numbers(number)
                .next()
                .map_or(Value::Null, Value::Number));
        }
        let has_old_order = self.meter.source.has_old_order();
        let form = if has_old_order {
            Form::First
        } else {
            Form::Element
        };
        let value = self
            .meter
            .read(&doc.key, false, |it| it.value(&field.path, form))?;
        let Some(text) = value.and_then(|it| it.text()) else {
            return Ok(Value::Null);
        };
        self.meter
            .spend(text.len(), if text.is_ascii() { 1 } else { 20 })?;
        Ok(match ignores_case(field) {
            true if has_old_order => Value::Text(text::lower_case(text.into()).into()),
            true if schema.key_type == KeyType::Hash => without_case(Value::Text(text)),
            _ => Value::Text(text),
        })
    }
}

/// Takes the memory of a field from `room`.
fn take(room: &mut usize, bytes: usize) -> Result {
    *room = room
        .checked_sub(FIELD_BYTES + bytes)
        .ok_or_else(Error::too_much_memory)?;
    Ok(())
}

/// The fields of a document whose names are free. `values` are those of the fields that `loading` names.
fn other_fields(
    document: &dyn Document,
    schema: &Schema,
    loading: &Loading,
    values: &[Option<Value>],
    mut room: usize,
) -> Result<Vec<(Bytes, Value)>> {
    let named = loading.fields.iter().zip(values);
    let absent: HashSet<_> = named
        .filter(|it| it.1.is_none())
        .map(|((name, ..), _)| &name[..])
        .collect();
    let mut fields = Vec::new();
    document.for_each_field(loading.form, &mut |name, value| {
        if (!loading.names.contains(name) || absent.contains(name)) && !schema.hides(name) {
            take(&mut room, name.len() + value.bytes())?;
            fields.push((
                Bytes::copy_from_slice(name),
                loading.convert(loading.numeric.contains(name), value),
            ));
        }
        Ok(())
    })?;
    Ok(fields)
}

impl Run<'_, '_, '_> {
    /// A loading that names no field yet.
    pub(super) fn loading(&self, has_all: bool, converts_numbers: bool) -> Loading {
        let fields = self.matcher.index.schema.fields.iter();
        let numeric = fields.filter(|it| converts_numbers && it.kind == FieldKind::Numeric);
        Loading {
            fields: Vec::new(),
            names: HashSet::new(),
            has_all,
            numeric: numeric.map(|it| it.name.clone()).collect(),
            form: match self.request.dialect {
                _ if self.request.expands => Form::Expanded,
                ..3 => Form::First,
                _ => Form::All,
            },
        }
    }

    /// Adds the distances that the query yields.
    pub(super) fn plan_distances(&self, loading: &mut Loading) {
        for (nth, (name, _)) in self.matcher.distances.iter().enumerate() {
            loading.add(
                &Bytes::copy_from_slice(name),
                Origin::Distance(nth),
                Sortable::Value,
            );
        }
    }

    /// The fields that FT.SEARCH returns. `sort` is the origin of its SORTBY.
    pub(super) fn loading_of(&self, search: &Search, sort: Option<Origin>) -> Loading {
        let mut loading = self.loading(search.returned.is_none(), false);
        let Some(returned) = &search.returned else {
            self.plan_distances(&mut loading);
            if let Some((sort, origin)) = search.sort.as_ref().zip(sort) {
                // Under another name than its own, the field of a hash shows its sort key.
                let schema = &self.matcher.index.schema;
                let sortable = match schema.field(&sort.name) {
                    Some((_, it)) if schema.key_type == KeyType::Hash && it.path != it.name => {
                        Sortable::Key
                    }
                    _ => Sortable::Value,
                };
                loading.add(&sort.name, origin, sortable);
            }
            return loading;
        };
        for load in returned {
            self.matcher.plan(load, Sortable::Value, &mut loading);
        }
        // As in Redis, distances come first, and then the field of SORTBY.
        loading
            .fields
            .sort_by_key(|(name, origin, _)| match origin {
                Origin::Distance(nth) if name == self.matcher.distances[*nth].0 => (0, *nth),
                _ if search.sort.as_ref().is_some_and(|it| it.name == name) => (1, 0),
                _ => (2, 0),
            });
        loading
    }
}
