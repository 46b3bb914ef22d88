//! What a schema says about a whole document: whether it belongs to the index, its score and its language.

use bytes::Bytes;

use super::values;
use crate::args::Grammar;
use crate::error::{Error, Result};
use crate::request::KEY;
use crate::schema::{Field, FieldKind, Schema};
use crate::source::{Content, Document};
use crate::text::Language;
use crate::value::Value;

/// The contents of a path that the definition may have misspelled, in which case it matches nothing.
fn contents_of<'d>(document: &'d dyn Document, path: Option<&Bytes>) -> Result<Vec<Content<'d>>> {
    match path.map(|it| document.contents(it)) {
        Some(Err(error @ Error::Unreadable(_))) => Err(error),
        Some(Ok(contents)) => Ok(contents),
        Some(Err(_)) | None => Ok(Vec::new()),
    }
}

/// The value of a property in FILTER.
fn property_of(content: &Content<'_>, field: Option<&Field>) -> Option<Value> {
    let is_numeric = field.is_some_and(|it| it.kind == FieldKind::Numeric);
    Some(match content {
        Content::Number(number) => Value::Number(*number),
        Content::Bool(it) => Value::from(*it),
        Content::Array(_) | Content::Object => Value::from(true),
        _ if is_numeric && let Some(number) = values::number(content) => Value::Number(number),
        _ => Value::text_of(values::string(content)?),
    })
}

impl Schema {
    /// Whether a document passes FILTER.
    pub(super) fn admits(&self, key: &[u8], document: &dyn Document) -> Result<bool> {
        let Some((condition, properties)) = &self.filter else {
            return Ok(true);
        };
        let mut fields = Vec::with_capacity(properties.len());
        for name in properties {
            let value = match name == KEY {
                true => Some(Value::text_of(key)),
                false => self.property(name, document)?,
            };
            fields.extend(value.map(|it| (name.clone(), it)));
        }
        condition.holds(fields)
    }

    fn property(&self, name: &Bytes, document: &dyn Document) -> Result<Option<Value>> {
        let field = self
            .fields
            .iter()
            .find(|it| it.name == name || it.path == name);
        let contents = contents_of(document, Some(field.map_or(name, |it| &it.path)))?;
        Ok(contents.first().and_then(|it| property_of(it, field)))
    }

    pub(super) fn score_of(&self, document: &dyn Document) -> Result<f64> {
        let contents = contents_of(document, self.score_field.as_ref())?;
        let own = contents.first().and_then(values::number);
        Ok(own.unwrap_or(self.score))
    }

    pub(super) fn language_of(&self, document: &dyn Document) -> Result<Language> {
        let contents = contents_of(document, self.language_field.as_ref())?;
        let name = contents.first().and_then(values::string);
        let own = name.and_then(|it| Language::parse(it, Grammar::LATEST).ok());
        Ok(own.unwrap_or(self.language))
    }

    pub(super) fn payload_of(&self, document: &dyn Document) -> Option<Bytes> {
        values::string(
            document
                .contents(self.payload_field.as_ref()?)
                .ok()?
                .first()?,
        )
        .map(Bytes::copy_from_slice)
    }

    /// The fields of a hash on which the index depends.
    pub fn paths(&self) -> impl Iterator<Item = &Bytes> {
        let of_filter = self.filter.iter().flat_map(|(_, properties)| properties);
        self.fields
            .iter()
            .map(|it| &it.path)
            .chain(&self.score_field)
            .chain(&self.language_field)
            .chain(of_filter)
    }

    /// Whether a field of a hash has its score, language or payload. A reply has those only if the command names them.
    pub fn hides(&self, name: &[u8]) -> bool {
        [&self.score_field, &self.language_field, &self.payload_field]
            .iter()
            .any(|it| it.as_deref() == Some(name))
    }
}
