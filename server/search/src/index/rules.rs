//! What a schema says about a whole document: whether it belongs to the index, its score and its language.

use bytes::Bytes;

use super::values;
use crate::args::Grammar;
use crate::error::Result;
use crate::request::KEY;
use crate::schema::{Field, FieldKind, Schema};
use crate::source::{Content, Document};
use crate::text::Language;
use crate::value::Value;

impl Schema {
    /// Whether a document passes FILTER.
    pub(super) fn admits(&self, key: &[u8], document: &dyn Document) -> Result<bool> {
        let Some((condition, properties)) = &self.filter else {
            return Ok(true);
        };
        let property = |name: &Bytes| {
            let value = if name == KEY {
                Some(Value::text_of(key))
            } else {
                self.property(name, document)
            };
            Some((name.clone(), value?))
        };
        condition.holds(properties.iter().filter_map(property).collect())
    }

    fn property(&self, name: &Bytes, document: &dyn Document) -> Option<Value> {
        let field = self
            .fields
            .iter()
            .find(|it| it.name == name || it.path == name);
        let contents = document.contents(field.map_or(name, |it| &it.path)).ok()?;
        Some(match (contents.first()?, field) {
            (Content::Number(number), _) => Value::Number(*number),
            (Content::Bool(it), _) => Value::from(*it),
            (
                content,
                Some(Field {
                    kind: FieldKind::Numeric,
                    ..
                }),
            ) if values::number(content).is_some() => Value::Number(values::number(content)?),
            (Content::Array(_) | Content::Object, _) => Value::from(true),
            (content, _) => Value::text_of(values::string(content)?),
        })
    }

    pub(super) fn score_of(&self, document: &dyn Document) -> f64 {
        let own = || {
            values::number(
                document
                    .contents(self.score_field.as_ref()?)
                    .ok()?
                    .first()?,
            )
        };
        own().unwrap_or(self.score)
    }

    pub(super) fn language_of(&self, document: &dyn Document) -> Language {
        let own = || {
            let contents = document.contents(self.language_field.as_ref()?).ok()?;
            Language::parse(values::string(contents.first()?)?, Grammar::LATEST).ok()
        };
        own().unwrap_or(self.language)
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
