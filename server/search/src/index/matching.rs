//! Finds the documents that match a query.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::{Bound, RangeBounds};

use hashbrown::HashMap;
use roaring::RoaringBitmap;

use super::scoring::ScoredWord;
use super::terms::TermId;
use super::{Column, DocId, FieldId, GAP, Index, ordered};
use crate::error::{Error, Result, shown};
use crate::geo::Point;
use crate::query::{Clause, Name, Pattern, PatternKind, Proximity};
use crate::request::Matching;
use crate::schema::Field;
use crate::source::Meter;
use crate::text;

/// The documents that match a clause. `None` if the clause says nothing, as a stop word does.
type Matches = Option<RoaringBitmap>;

/// Up to this many documents are tested one by one, instead of collecting all that are in a range.
const TESTED_ONE_BY_ONE: u64 = 1024;

/// The context of a clause.
#[derive(Clone, Copy)]
struct Scope<'s> {
    /// The text fields in which words count, in order.
    fields: &'s [FieldId],
    /// The weight of its words in scores. `None` below a negation.
    weight: Option<f64>,
    /// No other documents can match the whole query. A clause may still return some.
    candidates: &'s RoaringBitmap,
}

/// The terms that a word of the query stands for.
pub(super) struct Expansion {
    /// In order, each with whether it counts only in fields with stems.
    pub(super) terms: Vec<(TermId, bool)>,
}

impl Expansion {
    fn has(&self, term: TermId, has_stems: bool) -> bool {
        let at = self.terms.binary_search_by_key(&term, |(it, _)| *it);
        at.is_ok_and(|at| has_stems || !self.terms[at].1)
    }
}

/// One run of a query.
pub(super) struct Matcher<'m, 's> {
    pub(super) index: &'m Index,
    pub(super) meter: &'m mut Meter<'s>,
    /// The words that count for scores.
    pub(super) words: Vec<ScoredWord>,
    /// The distances that the query yields, by name.
    pub(super) distances: Vec<(&'m [u8], HashMap<DocId, f64>)>,
    matching: &'m Matching<'m>,
    /// The text of the query.
    text: &'m [u8],
}

impl<'m, 's> Matcher<'m, 's> {
    pub(super) fn new(
        index: &'m Index,
        matching: &'m Matching<'m>,
        text: &'m [u8],
        meter: &'m mut Meter<'s>,
    ) -> Self {
        Self {
            index,
            meter,
            words: Vec::new(),
            distances: Vec::new(),
            matching,
            text,
        }
    }

    /// The documents that match a query's filter.
    pub(super) fn filter(&mut self, filter: &'m Clause<'m>) -> Result<Cow<'m, RoaringBitmap>> {
        let (index, matching) = (self.index, self.matching);
        let named = matching.keys.map(|keys| {
            keys.iter()
                .filter_map(|it| index.id(it))
                .collect::<RoaringBitmap>()
                & &index.live
        });
        let candidates = named.map_or(Cow::Borrowed(&index.live), Cow::Owned);
        if matches!(filter, Clause::All) {
            return Ok(candidates);
        }
        let is_searched = |field: &Field| {
            matching
                .fields
                .is_none_or(|names| names.contains(&&*field.name))
        };
        let of_text = (0..)
            .zip(&index.schema.fields)
            .filter(|(_, it)| it.kind.name() == "TEXT" && is_searched(it));
        let fields: Vec<_> = of_text.map(|(number, _)| number).collect();
        let scope = Scope {
            fields: &fields,
            weight: Some(1.0),
            candidates: &candidates,
        };
        Ok(match self.clause(filter, scope)? {
            Some(found) => Cow::Owned(found & &*candidates),
            // Optional words alone rank all documents.
            None if !self.words.is_empty() => candidates,
            None => Cow::Owned(RoaringBitmap::new()),
        })
    }

    fn clause(&mut self, clause: &'m Clause<'m>, scope: Scope<'_>) -> Result<Matches> {
        self.meter
            .spend(300 + scope.candidates.len() as usize / 64, 1)?;
        Ok(Some(match clause {
            Clause::All => scope.candidates.clone(),
            // SLOP and INORDER hold for each group of words, however deep it is.
            Clause::And(_) if self.matching.proximity != Proximity::default() => {
                return self.near(self.matching.proximity, clause, scope);
            }
            Clause::And(clauses) => return self.all_of(clauses, scope),
            Clause::Or(clauses) => return self.any_of(clauses, scope),
            Clause::Not(clause) => {
                return Ok(self
                    .clause(
                        clause,
                        Scope {
                            weight: None,
                            ..scope
                        },
                    )?
                    .map(|it| scope.candidates - it));
            }
            Clause::Optional(clause) => return self.clause(clause, scope).map(|_| None),
            Clause::Weighted(factor, clause) => {
                return self.clause(
                    clause,
                    Scope {
                        weight: scope.weight.map(|it| it * factor),
                        ..scope
                    },
                );
            }
            Clause::Near(proximity, clause) => return self.near(*proximity, clause, scope),
            Clause::Within(names, clause) => {
                let fields = self.narrowed(names, scope)?;
                return self.clause(
                    clause,
                    Scope {
                        fields: &fields,
                        ..scope
                    },
                );
            }
            Clause::Word(pattern) => {
                return self
                    .expand(pattern)?
                    .map(|it| self.word(it, scope))
                    .transpose();
            }
            Clause::Phrase(text) => {
                return self.phrase(
                    text,
                    Proximity {
                        slop: Some(0),
                        is_ordered: true,
                    },
                    scope,
                );
            }
            Clause::Tags(name, patterns) => self.tags(name, patterns)?,
            Clause::Range(name, least, most) => self.range(name, (*least, *most), scope)?,
            Clause::Radius {
                field,
                centre,
                radius_m,
            } => self.radius(field, *centre, *radius_m)?,
            Clause::VectorRange {
                field,
                radius,
                vector,
                yields,
            } => self.vector_range(field, *radius, vector, yields.as_deref(), scope.candidates)?,
            Clause::Missing(name) => {
                let (number, field) = self.any_field(name)?;
                self.require(field, "INDEXMISSING", "ismissing()")?;
                scope.candidates - &self.index.present[usize::from(number)]
            }
        }))
    }

    fn all_of(&mut self, clauses: &'m [Clause<'m>], scope: Scope<'_>) -> Result<Matches> {
        // Those that cost less with fewer candidates come last.
        let mut clauses: Vec<_> = clauses.iter().collect();
        clauses.sort_by_key(|clause| match clause {
            Clause::Word(_) | Clause::Tags(..) => 0,
            Clause::VectorRange { .. } => 2,
            _ => 1,
        });
        let mut found: Matches = None;
        for clause in clauses {
            let candidates = found.as_ref().unwrap_or(scope.candidates);
            if let Some(matches) = self.clause(
                clause,
                Scope {
                    candidates,
                    ..scope
                },
            )? {
                found = Some(matches & candidates);
            }
        }
        Ok(found)
    }

    fn any_of(&mut self, clauses: &'m [Clause<'m>], scope: Scope<'_>) -> Result<Matches> {
        let mut found: Matches = clauses.is_empty().then(RoaringBitmap::new);
        for clause in clauses {
            if let Some(matches) = self.clause(clause, scope)? {
                *found.get_or_insert_default() |= matches;
            }
        }
        Ok(found)
    }

    fn any_field(&self, name: &Name) -> Result<(FieldId, &'m Field)> {
        let unknown = || {
            Error::Reply(format!(
                "SEARCH_SYNTAX Unknown field at offset {} near {}",
                name.offset,
                shown(&name.text)
            ))
        };
        let (number, field) = self.index.schema.field(&name.text).ok_or_else(unknown)?;
        Ok((number as FieldId, field))
    }

    /// The field of this name, which must be of this type.
    pub(super) fn field(&self, name: &Name, kind: &str) -> Result<(FieldId, &'m Field)> {
        let (number, field) = self.any_field(name)?;
        let reason = match field.kind.name() {
            own if own != kind => format!(
                "this needs a {kind} field, but `{}` is a {own} field",
                shown(&name.text)
            ),

            _ => return Ok((number, field)),
        };
        Err(Error::syntax(self.text, name.offset, reason))
    }

    /// The text fields of a scope that have one of these names.
    fn narrowed(&self, names: &[Name], scope: Scope<'_>) -> Result<Vec<FieldId>> {
        let named: BTreeSet<_> = names
            .iter()
            .map(|it| Ok(self.field(it, "TEXT")?.0))
            .collect::<Result<_>>()?;
        Ok(scope
            .fields
            .iter()
            .copied()
            .filter(|it| named.contains(it))
            .collect())
    }

    fn require(&self, field: &Field, flag: &str, what: &str) -> Result {
        match field.has(flag) {
            true => Ok(()),
            false => Err(Error::Reply(format!(
                "SEARCH_SYNTAX Use `{flag}` in field creation in order to query for {what}: `{}` lacks it",
                shown(&field.name)
            ))),
        }
    }

    /// The terms of a word. `None` for a stop word.
    fn expand(&mut self, pattern: &Pattern<'_>) -> Result<Option<Expansion>> {
        self.meter.spend(pattern.text.len(), 10)?;
        let (words, word) = (&self.index.words, text::lower_case(pattern.text.to_vec()));
        if pattern.kind == PatternKind::Whole && self.index.schema.stop_words.contains(&word) {
            return Ok(None);
        }
        let mut terms: Vec<_> = words
            .matching(&word, pattern.kind, self.meter)?
            .into_iter()
            .map(|it| (it, false))
            .collect();
        if pattern.kind == PatternKind::Whole && !self.matching.is_verbatim {
            let language = self.matching.language.unwrap_or(self.index.schema.language);
            terms.extend(words.with_stem_of(&word, language).map(|it| (it, true)));
        }
        terms.sort_unstable();
        terms.dedup_by_key(|(term, _)| *term);
        self.meter.hold(200 + 64 * terms.len())?;
        Ok(Some(Expansion { terms }))
    }

    fn has_stems(&self, field: FieldId) -> bool {
        !self.index.schema.fields[usize::from(field)].has("NOSTEM")
    }

    /// The documents with one of these terms.
    fn word(&mut self, expansion: Expansion, scope: Scope<'_>) -> Result<RoaringBitmap> {
        let mut found = RoaringBitmap::new();
        let with_stems: Vec<_> = scope
            .fields
            .iter()
            .copied()
            .filter(|it| self.has_stems(*it))
            .collect();
        for &(term, needs_stems) in &expansion.terms {
            let fields = if needs_stems {
                &with_stems
            } else {
                scope.fields
            };
            self.index.words.gather(
                term,
                |field| fields.binary_search(&field).is_ok(),
                &mut found,
                self.meter,
            )?;
        }
        if let Some(weight) = scope.weight {
            self.meter.hold(size_of_val(scope.fields))?;
            self.words.push(ScoredWord {
                expansion,
                fields: scope.fields.to_vec(),
                weight,
                documents: found.len(),
            });
        }
        Ok(found)
    }

    /// The words between quotes, without stems.
    fn phrase(&mut self, text: &[u8], proximity: Proximity, scope: Scope<'_>) -> Result<Matches> {
        let index = self.index;
        if let [field] = scope.fields
            && text.is_empty()
        {
            self.require(
                &index.schema.fields[usize::from(*field)],
                "INDEXEMPTY",
                "empty strings",
            )?;
        }
        let mut words = Vec::new();
        for word in text::words(text)
            .filter(|it| !index.schema.stop_words.contains(it))
            .chain(text.is_empty().then(Vec::new))
        {
            self.meter.hold(200)?;
            words.push(Expansion {
                terms: Vec::from_iter(index.words.id(&word).map(|it| (it, false))),
            });
        }
        let mut found: Matches = None;
        for word in &words {
            let matches = self.word(
                Expansion {
                    terms: word.terms.clone(),
                },
                scope,
            )?;
            found = Some(matches & found.as_ref().unwrap_or(scope.candidates));
        }
        found
            .map(|it| self.keep_near(it, &words, proximity, scope))
            .transpose()
    }

    /// A clause whose words must stand close to each other.
    fn near(
        &mut self,
        proximity: Proximity,
        clause: &'m Clause<'m>,
        scope: Scope<'_>,
    ) -> Result<Matches> {
        let clauses = match clause {
            Clause::Within(names, inner) => {
                let fields = self.narrowed(names, scope)?;
                return self.near(
                    proximity,
                    inner,
                    Scope {
                        fields: &fields,
                        ..scope
                    },
                );
            }
            Clause::And(clauses) => clauses,
            clause => return self.clause(clause, scope),
        };
        let mut words = Vec::new();
        for clause in clauses {
            if let Clause::Word(pattern) = clause {
                words.extend(self.expand(pattern)?);
            }
        }
        self.all_of(clauses, scope)?
            .map(|it| self.keep_near(it, &words, proximity, scope))
            .transpose()
    }

    fn keep_near(
        &mut self,
        found: RoaringBitmap,
        words: &[Expansion],
        proximity: Proximity,
        scope: Scope<'_>,
    ) -> Result<RoaringBitmap> {
        if words.len() < 2 {
            return Ok(found);
        }
        let mut kept = RoaringBitmap::new();
        for id in found {
            let doc = &self.index.docs[id];
            self.meter
                .spend_on_one_value(5 * words.len() as u64 * (u64::from(doc.words) + 1))?;
            let is_near_in = |field: &FieldId| {
                doc.items(*field)
                    .split(|it| *it == GAP)
                    .any(|it| are_near(it, words, self.has_stems(*field), proximity))
            };
            kept.extend(scope.fields.iter().any(is_near_in).then_some(id));
        }
        Ok(kept)
    }

    fn tags(&mut self, name: &Name, patterns: &[Pattern<'_>]) -> Result<RoaringBitmap> {
        let (number, field) = self.field(name, "TAG")?;
        let Column::Tags(tags) = &self.index.columns[usize::from(number)] else {
            unreachable!("it is a TAG field")
        };
        let mut found = RoaringBitmap::new();
        for Pattern { text, kind } in patterns {
            self.meter.spend(30 + text.len(), 10)?;
            if text.is_empty() && *kind == PatternKind::Whole {
                self.require(field, "INDEXEMPTY", "empty strings")?;
            }
            let text = if field.has("CASESENSITIVE") {
                text.to_vec()
            } else {
                text::lower_case(text.to_vec())
            };
            for term in tags.matching(&text, *kind, self.meter)? {
                tags.gather(term, |_| true, &mut found, self.meter)?;
            }
        }
        Ok(found)
    }

    fn range(
        &mut self,
        name: &Name,
        range: (Bound<f64>, Bound<f64>),
        scope: Scope<'_>,
    ) -> Result<RoaringBitmap> {
        let (number, field) = self.field(name, "NUMERIC")?;
        if scope.candidates.len() > TESTED_ONE_BY_ONE || field.has("NOINDEX") {
            return self.in_order(number, range, (|_| true, 2));
        }
        self.meter.spend(scope.candidates.len() as usize, 50)?;
        Ok(scope
            .candidates
            .iter()
            .filter(|id| {
                self.index.docs[*id]
                    .numbers(number)
                    .any(|it| range.contains(&it))
            })
            .collect())
    }

    fn radius(&mut self, name: &Name, centre: Point, radius_m: f64) -> Result<RoaringBitmap> {
        let ((number, _), (south, north), docs) = (
            self.field(name, "GEO")?,
            centre.latitudes_within(radius_m),
            &self.index.docs,
        );
        let is_inside = |id| {
            docs[id]
                .points(number)
                .any(|it| it.distance_m(centre) <= radius_m)
        };
        self.in_order(
            number,
            (Bound::Included(south), Bound::Included(north)),
            (is_inside, 60),
        )
    }

    /// The documents in a range of an ordered column that pass `test`, which takes `test_ns`.
    fn in_order(
        &mut self,
        field: FieldId,
        (least, most): (Bound<f64>, Bound<f64>),
        (test, test_ns): (impl Fn(DocId) -> bool, u64),
    ) -> Result<RoaringBitmap> {
        let Column::Ordered(set) = &self.index.columns[usize::from(field)] else {
            unreachable!("it has numbers or points")
        };
        if self.index.schema.fields[usize::from(field)].has("NOINDEX") {
            return Ok(RoaringBitmap::new());
        }
        let end_of = |bound: Bound<f64>, unbounded: f64, step: i64| match bound {
            Bound::Included(number) => ordered(number),
            Bound::Excluded(number) => ordered(number).wrapping_add_signed(step),
            Bound::Unbounded => ordered(unbounded),
        };
        let (first, last) = (
            end_of(least, f64::NEG_INFINITY, 1),
            end_of(most, f64::INFINITY, -1),
        );
        // Plain bits first: the documents come in no order, which would make a bitmap move its elements.
        let mut bits = vec![0_u8; self.index.live.max().map_or(0, |it| it as usize / 8 + 1)];
        for documents in set.range(first, last) {
            self.meter.spend(documents.len(), test_ns)?;
            for &id in documents {
                bits[id as usize / 8] |= u8::from(test(id)) << (id % 8);
            }
        }
        self.meter.spend(bits.len() / 4, 1)?;
        Ok(RoaringBitmap::from_lsb0_bytes(0, &bits))
    }
}

/// Whether `terms` has all `words` close to each other.
fn are_near(terms: &[TermId], words: &[Expansion], has_stems: bool, proximity: Proximity) -> bool {
    let longest = proximity
        .slop
        .map_or(usize::MAX, |it| it.saturating_add(words.len()));
    // In order: for each word, the latest start of a run that ends with it. Otherwise its latest position.
    let mut starts: Vec<Option<usize>> = vec![None; words.len()];
    terms.iter().enumerate().any(|(at, term)| {
        let is_here = |nth: &usize| words[*nth].has(*term, has_stems);
        if proximity.is_ordered {
            for nth in (0..words.len()).rev().filter(is_here) {
                starts[nth] = if nth == 0 { Some(at) } else { starts[nth - 1] };
            }
            return is_here(&(words.len() - 1))
                && starts[words.len() - 1].is_some_and(|start| at - start < longest);
        }
        // A word that the query has twice needs two positions.
        if let Some(oldest) = (0..words.len())
            .filter(is_here)
            .min_by_key(|nth| starts[*nth])
        {
            starts[oldest] = Some(at);
        }
        starts
            .iter()
            .min()
            .copied()
            .flatten()
            .is_some_and(|start| at - start < longest)
    })
}
