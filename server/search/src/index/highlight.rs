//! Finds the words of a query in the fields of a row, for HIGHLIGHT and SUMMARIZE. The index keeps no offsets, so the text is split again.

use std::collections::BTreeSet;

use super::DocId;
use super::plan::TEXT;
use super::run::Run;
use super::scoring::Notes;
use crate::error::{Error, Result, shown};
use crate::excerpt::{Excerpts, Match};
use crate::part::Row;
use crate::request::Search;
use crate::schema::{Field, FieldKind, KeyType, Schema};
use crate::text;
use crate::value::Value;

/// Refuses what Redis refuses.
pub(super) fn check(schema: &Schema, search: &Search, excerpts: &Excerpts) -> Result {
    let returned = search.returned.iter().flatten().map(|it| &it.name);
    let known = BTreeSet::from_iter(
        schema
            .fields
            .iter()
            .flat_map(|it| [&it.name, &it.path])
            .chain(returned),
    );
    if let Some((name, _)) = excerpts.named.iter().find(|(it, _)| !known.contains(it)) {
        return Err(Error::coded(
            "SEARCH_PROP_NOT_FOUND",
            format!("No such property `{}`", shown(name)),
        ));
    }
    let reason = match schema.key_type {
        KeyType::Json => "HIGHLIGHT/SUMMARIZE is not supported with JSON indexes",
        _ if schema.has("NOHL") || schema.has("NOOFFSETS") => {
            "Cannot use HIGHLIGHT/SUMMARIZE because NOOFSETS was specified at index level"
        }
        _ => return Ok(()),
    };
    Err(Error::coded("SEARCH_QUERY_BAD", reason))
}

impl Run<'_, '_, '_> {
    /// The numbers of the query's words that a document has matched, in order. None unless the request needs scores.
    pub(super) fn matched_words(&mut self, id: DocId) -> Result<Vec<usize>> {
        let mut notes = Notes {
            words: Some(Vec::new()),
            lines: None,
        };
        self.score_noting(id, &mut notes)?;
        Ok(notes.words.unwrap_or_default())
    }

    /// Replaces the fields of a row by their excerpts.
    pub(super) fn highlight(
        &mut self,
        id: DocId,
        search: &Search,
        excerpts: &Excerpts,
        row: &mut Row,
    ) -> Result {
        let (matched, schema) = (self.matched_words(id)?, &*self.matcher.index.schema);
        let names = excerpts.named.len()
            + schema.fields.len()
            + search.returned.as_ref().map_or(0, Vec::len);
        self.matcher
            .meter
            .spend(row.fields.len(), 100 + 10 * names as u64)?;
        if search.returned.is_none() {
            let distances = self.matcher.distances.len().min(row.fields.len());
            row.fields[distances..].sort_by_cached_key(|(name, _)| {
                excerpts
                    .named
                    .iter()
                    .take_while(|(it, _)| it != name)
                    .count()
            });
        }
        for (name, value) in &mut row.fields {
            let path = search
                .returned
                .iter()
                .flatten()
                .find(|it| it.name == *name)
                .map_or(&*name, |it| &it.path);
            let is_it = |it: &&Field| {
                matches!(it.kind, FieldKind::Text { .. }) && (it.name == path || it.path == path)
            };
            let field = schema.fields.iter().find(is_it);
            let (Some(style), Value::Text(text)) = (
                excerpts.style([name, field.map_or(&*name, |it| &it.name)]),
                &*value,
            ) else {
                continue;
            };
            let matches = match field {
                Some(field) if !field.has("NOINDEX") => {
                    self.matches_in(id, field, text, &matched)?
                }
                Some(_) => Vec::new(),
                // Numbers, tags and vectors must not be cut, unless the search names them.
                None if excerpts.named.iter().any(|(it, _)| it == name) => Vec::new(),
                None => continue,
            };
            *value = Value::Text(style.apply(text, &matches, self.matcher.meter)?.into());
            self.matcher.meter.hold(value.bytes())?;
            self.matcher.meter.release(2 * size_of_val(&*matches));
        }
        Ok(())
    }

    fn matches_in(
        &mut self,
        id: DocId,
        field: &Field,
        text: &[u8],
        matched: &[usize],
    ) -> Result<Vec<Match>> {
        let (index, scoring) = (
            self.matcher.index,
            self.scoring.as_ref().expect("excerpts need scores"),
        );
        let (language, mut matches, mut position) = (index.language_of(id), Vec::new(), 0);
        let empty = (text.is_empty() && field.has("INDEXEMPTY")).then(Default::default);
        for (word, bytes) in text::placed_words(text).chain(empty) {
            self.matcher.meter.spend(300 + 5 * word.len(), 1)?;
            // A stop word has no term, and no position.
            let Some(term) = index.words.id(&word) else {
                continue;
            };
            if let Some(word) = scoring
                .words
                .of((TEXT, term), field, language)
                .find(|it| matched.binary_search(it).is_ok())
            {
                self.matcher.meter.hold(2 * size_of::<Match>())?;
                matches.push(Match {
                    bytes,
                    position,
                    word,
                    rarity: scoring.rarity(word),
                });
            }
            position += 1;
        }
        Ok(matches)
    }
}
