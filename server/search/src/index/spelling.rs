//! One index's share of FT.SPELLCHECK.

use bytes::Bytes;
use roaring::RoaringBitmap;

use super::matching::Matcher;
use super::plan::{Form, TEXT, Word};
use crate::error::{Error, Result, shown};
use crate::part::{Part, Row};
use crate::query::PatternKind;
use crate::request::Spelling;
use crate::source::Words;
use crate::text;
use crate::value::Value;

impl Matcher<'_, '_> {
    /// Checks the whole words of the plan.
    pub(super) fn check_spelling(&mut self, spelling: &Spelling<'_>) -> Result<Part> {
        let (included, excluded) = (
            self.dictionaries(&spelling.included)?,
            self.dictionaries(&spelling.excluded)?,
        );
        let (words, mut rows) = (std::mem::take(&mut self.words).all, Vec::new());
        for word in words.iter().filter(|it| {
            it.column == TEXT && matches!(it.form, Form::Given(kind) if kind.is_whole())
        }) {
            let is_known = word
                .terms
                .iter()
                .any(|(term, _)| self.index.words.is_in(*term, self.live))
                || !self.near_in(&excluded, &word.text, 0)?.is_empty();
            let row = Row {
                key: Bytes::copy_from_slice(&word.text),
                sort: Value::Number(rows.len() as f64),
                score: is_known.then_some(1.0),
                fields: if is_known {
                    Vec::new()
                } else {
                    self.suggestions(word, spelling.distance, &included)?
                },
                ..Row::default()
            };
            self.meter.hold(row.bytes())?;
            rows.push(row);
        }
        Ok(Part {
            total: self.live.len(),
            rows,
            ..Part::default()
        })
    }

    fn dictionaries(&self, names: &[&[u8]]) -> Result<Vec<Words>> {
        let missing = |name| Error::coded("ERR", format!("Dict does not exist: {}", shown(name)));
        names
            .iter()
            .map(|name| {
                self.meter
                    .source
                    .dictionary(name)
                    .ok_or_else(|| missing(name))
            })
            .collect()
    }

    fn suggestions(
        &mut self,
        word: &Word,
        distance: usize,
        dictionaries: &[Words],
    ) -> Result<Vec<(Bytes, Value)>> {
        let (terms, listed) = (
            &self.index.words,
            self.near_in(dictionaries, &word.text, distance)?,
        );
        let mut found = Vec::from_iter(listed.into_iter().map(|it| (it, Value::Number(0.0))));
        for term in terms.matching(&word.text, PatternKind::Fuzzy(distance), self.meter)? {
            let mut documents = RoaringBitmap::new();
            terms.gather(term, |it| word.is_sought_in(it), &mut documents, self.meter)?;
            let sign = if documents.is_disjoint(self.live) {
                -1.0
            } else {
                1.0
            };
            terms.gather(
                term,
                |it| !word.is_sought_in(it),
                &mut documents,
                self.meter,
            )?;
            if let count @ 1.. = documents.intersection_len(self.live)
                && !terms.text(term).is_empty()
            {
                self.meter.hold(100 + terms.text(term).len())?;
                found.push((
                    Bytes::copy_from_slice(terms.text(term)),
                    Value::Number(sign * count as f64),
                ));
            }
        }
        Ok(found)
    }

    /// The words of dictionaries that are within a distance of `word`, in any case.
    fn near_in(
        &mut self,
        dictionaries: &[Words],
        word: &[u8],
        distance: usize,
    ) -> Result<Vec<Bytes>> {
        let (letters, mut found) = (text::letters(word), Vec::new());
        for listed in dictionaries.iter().flat_map(|it| it.iter()) {
            self.meter.spend(10 + (listed.len() << distance), 10)?;
            if text::is_near(
                &letters,
                &text::letters(&text::lower_case(listed.to_vec())),
                distance,
            ) {
                self.meter.hold(100)?;
                found.push(listed.clone());
            }
        }
        Ok(found)
    }
}
