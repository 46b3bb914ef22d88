//! Reads the fields of rows from their documents.

use bytes::Bytes;

use super::matching::Matcher;
use super::run::Run;
use super::{DocId, FieldId};
use crate::error::{Error, Result};
use crate::part::Row;
use crate::request::{KEY, Load, Search};
use crate::schema::{FieldKind, KeyType};
use crate::text;
use crate::value::{Value, parse_number};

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

/// The fields to read for each row.
pub(super) struct Loading {
    pub(super) fields: Vec<(Bytes, Origin)>,
    /// All fields of the document follow.
    pub(super) has_all: bool,
    /// Numeric fields become numbers, instead of keeping their text.
    pub(super) converts_numbers: bool,
    /// A JSON path gives an array of all its matches.
    pub(super) all_matches: bool,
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

    /// Adds the fields that RETURN or LOAD names.
    pub(super) fn plan(&self, loads: &[Load], loading: &mut Loading) {
        for Load { path, name } in loads {
            let is_path = self.index.schema.key_type == KeyType::Hash || path.starts_with(b"$");
            let origin = self
                .property(path)
                .ok()
                .or_else(|| is_path.then(|| Origin::Path(path.clone())));
            loading.fields.extend(origin.map(|it| (name.clone(), it)));
        }
    }

    /// Reads the fields of a row. Those that the document lacks are left out.
    pub(super) fn load(
        &mut self,
        id: DocId,
        loading: &Loading,
        is_use: bool,
        row: &mut Row,
    ) -> Result {
        let schema = &*self.index.schema;
        let mut wanted = Vec::new();
        self.meter
            .spend(loading.fields.len(), 100 + loading.fields.len() as u64)?;
        for (name, origin) in &loading.fields {
            let value = match origin {
                Origin::Key => Value::Text(row.key.clone()),
                Origin::Distance(nth) => self.distances[*nth]
                    .1
                    .get(&id)
                    .map_or(Value::Null, |it| Value::Number(*it)),
                Origin::Field(number) => {
                    let field = &schema.fields[usize::from(*number)];
                    wanted.push((name, &field.path, field.kind == FieldKind::Numeric));
                    Value::Null
                }
                Origin::Path(path) => {
                    wanted.push((name, path, false));
                    Value::Null
                }
            };
            row.set(name, value);
        }
        let value = |text: Bytes, is_numeric: bool| match (is_numeric && loading.converts_numbers)
            .then(|| parse_number(&text))
        {
            Some(Some(number)) => Value::Number(number),
            _ => Value::Text(text),
        };
        if loading.has_all || !wanted.is_empty() {
            let (mut bytes, max_bytes) = (0, self.meter.source.max_bytes());
            let mut count = |text: &Bytes| {
                bytes += 100 + text.len();
                if bytes > max_bytes {
                    Err(Error::too_much_memory())
                } else {
                    Ok(())
                }
            };
            self.meter
                .read(&self.index.docs[id].key, is_use, |document| {
                    for (name, path, is_numeric) in &wanted {
                        if let Some(text) = document.text(path, loading.all_matches)? {
                            count(&text)?;
                            row.set(name, value(text, *is_numeric));
                        }
                    }
                    let named = row.fields.len();
                    let mut add = |name: &[u8], text: Bytes| {
                        count(&text)?;
                        if row.fields[..named].iter().all(|(it, _)| it != name) {
                            let is_numeric = loading.converts_numbers
                                && schema
                                    .field(name)
                                    .is_some_and(|(_, it)| it.kind == FieldKind::Numeric);
                            row.fields
                                .push((Bytes::copy_from_slice(name), value(text, is_numeric)));
                        }
                        Ok(())
                    };
                    if loading.has_all {
                        document.for_each_field(loading.all_matches, &mut add)
                    } else {
                        Ok(())
                    }
                })?;
        }
        row.fields.retain(|(_, value)| *value != Value::Null);
        Ok(())
    }

    /// The value by which FT.SEARCH sorts a document.
    pub(super) fn sort_value(&mut self, id: DocId, origin: &Origin) -> Result<Value> {
        let doc = &self.index.docs[id];
        let number = match origin {
            Origin::Key | Origin::Path(_) => return Ok(Value::text_of(&doc.key)),
            Origin::Distance(nth) => {
                return Ok(self.distances[*nth]
                    .1
                    .get(&id)
                    .map_or(Value::Null, |it| Value::Number(*it)));
            }
            Origin::Field(number) => *number,
        };
        let field = &self.index.schema.fields[usize::from(number)];
        if field.kind == FieldKind::Numeric {
            return Ok(doc
                .numbers(number)
                .next()
                .map_or(Value::Null, Value::Number));
        }
        let ignores_case =
            field.has("SORTABLE") && !field.has("UNF") && !field.has("CASESENSITIVE");
        let text = self
            .meter
            .read(&doc.key, false, |it| it.text(&field.path, false))?;
        Ok(text.map_or(Value::Null, |it| {
            Value::Text(if ignores_case {
                text::lower_case(it.into()).into()
            } else {
                it
            })
        }))
    }
}

impl Run<'_, '_, '_> {
    /// The fields of rows before those that the request names: the distances of its query.
    pub(super) fn loading(&self, has_all: bool, converts_numbers: bool) -> Loading {
        let distances = self.matcher.distances.iter().enumerate();
        let fields = distances
            .map(|(nth, (name, _))| (Bytes::copy_from_slice(name), Origin::Distance(nth)))
            .collect();
        Loading {
            fields,
            has_all,
            converts_numbers,
            all_matches: self.request.dialect >= 3,
        }
    }

    /// The fields that FT.SEARCH returns. `sort` is the origin of its SORTBY.
    pub(super) fn loading_of(&self, search: &Search, sort: Option<Origin>) -> Loading {
        let mut loading = self.loading(search.returned.is_none(), false);
        match (&search.returned, search.sort.as_ref().zip(sort)) {
            (Some(returned), _) => {
                loading.fields.clear();
                self.matcher.plan(returned, &mut loading);
            }
            (None, sort) => loading
                .fields
                .extend(sort.map(|(sort, origin)| (sort.name.clone(), origin))),
        }
        loading
    }
}
