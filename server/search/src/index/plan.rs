//! A query for one index: its fields are looked up, its stop words are gone, and each word stands for the terms that it finds.
//!
//! Matching, scores, highlights, FT.EXPLAIN and FT.PROFILE all walk this tree. Its shape depends only on the query, the schema and the
//! synonyms, so the indexes of several Regions can add up their counts word by word.

use std::ops::Range;
use std::rc::Rc;

use hashbrown::HashMap;
use roaring::RoaringBitmap;
use smallvec::SmallVec;

use super::matching::Matcher;
use super::terms::TermId;
use super::{DocId, FieldId, GAP, Index};
use crate::error::{Error, Result, shown};
use crate::query::{Clause, Name, Pattern, PatternKind, Proximity, Tag};
use crate::schema::{Field, FieldKind};
use crate::text::{self, Language};

/// Stands for all text fields, which share their terms.
pub(super) const TEXT: FieldId = FieldId::MAX;

/// The text fields in which words count, in order. `None` for all.
pub(super) type Scope = Option<Rc<[FieldId]>>;

/// A clause.
pub(super) struct Node<'q> {
    pub(super) operator: Operator<'q>,
    pub(super) children: Vec<Node<'q>>,
    pub(super) scope: Scope,
    pub(super) weight: f64,
    pub(super) proximity: Proximity,
    /// Its words, as positions in [`Words::all`].
    pub(super) words: Range<usize>,
    /// It matches only documents with one of its words.
    pub(super) needs_word: bool,
    /// Its matches among the candidates, where scores need them.
    pub(super) found: RoaringBitmap,
    /// Their number.
    pub(super) matches: u64,
}

#[derive(Clone, Copy)]
pub(super) enum Operator<'q> {
    All,
    And,
    Phrase,
    Or,
    /// Like `Or`, with the tags of this field.
    Tags(FieldId, &'q [Tag<'q>]),
    Not,
    Optional,
    Word,
    /// A clause about the numbers, points, shapes or vectors of a field, or about its absence.
    Test(FieldId, &'q Clause<'q>),
}

/// How a word comes into the plan.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// The query has it.
    Given(PatternKind),
    /// All longer words with the stem of a given word.
    Inflections,
    /// That stem, as a word.
    Stem,
    /// A group of synonyms.
    Synonyms,
    /// The words that sound like a given word.
    Sounds,
}

/// A word or a tag. All its terms count as that word.
pub(super) struct Word {
    pub(super) text: Vec<u8>,
    pub(super) form: Form,
    /// A tag field, or [`TEXT`].
    pub(super) column: FieldId,
    pub(super) scope: Scope,
    /// An inflection counts only in documents of its language.
    pub(super) terms: Vec<(TermId, Option<Language>)>,
}

impl Word {
    pub(super) fn is_sought_in(&self, field: FieldId) -> bool {
        self.scope
            .as_ref()
            .is_none_or(|it| it.binary_search(&field).is_ok())
    }

    /// Whether a field can have it at all.
    pub(super) fn counts_in(&self, field: &Field) -> bool {
        match self.form {
            Form::Inflections => !field.has("NOSTEM"),
            Form::Sounds => field.phonetic.is_some(),
            Form::Given(_) | Form::Stem | Form::Synonyms => true,
        }
    }
}

/// A word of the query in a document.
#[derive(Clone, Copy)]
pub(super) struct Occurrence {
    pub(super) word: usize,
    pub(super) field: FieldId,
    /// Counts the words of all text fields. `None` for a tag.
    pub(super) position: Option<u64>,
}

const SIEVE_WORDS: usize = 32;

/// The place of a term in [`Words::sieve`].
fn sieve_bit(term: TermId) -> (usize, u64) {
    (term as usize / 64 % SIEVE_WORDS, 1 << (term % 64))
}

type WordsOfTerm = SmallVec<(usize, Option<Language>), 1>;

/// The words of a query.
#[derive(Default)]
pub(super) struct Words {
    /// In the order of the tree.
    pub(super) all: Vec<Word>,
    of_term: HashMap<(FieldId, TermId), WordsOfTerm>,
    /// A bit for the last digits of each of those terms. It rules out most words of a document without a lookup.
    sieve: [u64; SIEVE_WORDS],
    /// The columns that they are in.
    columns: Vec<FieldId>,
    /// The most words that stand for one term.
    most_of_term: usize,
    /// The positions that are left out between two values of a field.
    pub(super) gap: u64,
}

impl Words {
    /// The words that stand for a term in a field of a document.
    pub(super) fn of(
        &self,
        term: (FieldId, TermId),
        field: &Field,
        language: Language,
    ) -> impl Iterator<Item = usize> {
        let words = self.of_term.get(&term).into_iter().flatten();
        words
            .filter(move |(word, only)| {
                only.is_none_or(|it| it == language) && self.all[*word].counts_in(field)
            })
            .map(|(word, _)| *word)
    }

    /// The time that [`Self::for_each_in`] takes.
    pub(super) fn cost_ns(&self, index: &Index, id: DocId) -> u64 {
        match self.columns.is_empty() {
            true => 0,
            false => (index.docs[id].items_len() * (7 + self.most_of_term)) as u64,
        }
    }

    /// Calls `visit` for each of their occurrences in a document, in order. That includes fields outside their scope.
    pub(super) fn for_each_in(&self, index: &Index, id: DocId, mut visit: impl FnMut(Occurrence)) {
        if self.columns.is_empty() {
            return;
        }
        let (language, mut position) = (index.language_of(id), 0);
        for stored in &index.docs[id].fields {
            let field = index.field(stored.field);
            let is_text = matches!(field.kind, FieldKind::Text { .. });
            let column = if is_text { TEXT } else { stored.field };
            if !self.columns.contains(&column) {
                continue;
            }
            for &term in &stored.items {
                position += if term == GAP {
                    self.gap
                } else {
                    u64::from(is_text)
                };
                let (at, bit) = sieve_bit(term);
                if self.sieve[at] & bit == 0 {
                    continue;
                }
                for word in self.of((column, term), field, language) {
                    visit(Occurrence {
                        word,
                        field: stored.field,
                        position: is_text.then_some(position),
                    });
                }
            }
        }
    }
}

impl<'m> Matcher<'m, '_> {
    /// The tree of a query's filter. `None` if it has only stop words.
    pub(super) fn plan_query(&mut self, filter: &'m Clause<'m>) -> Result<Option<Node<'m>>> {
        let names = self.matching.fields;
        self.meter.spend(
            names.map_or(0, <[_]>::len),
            3 * self.index.schema.fields.len() as u64,
        )?;
        let scope = names.map(|names| self.text_fields(&None, |_, it| names.contains(&&*it.name)));
        self.plan_clause(filter, &scope)
    }

    /// `None` if the clause says nothing, as a stop word does.
    fn plan_clause(&mut self, clause: &'m Clause<'m>, scope: &Scope) -> Result<Option<Node<'m>>> {
        self.meter.hold(size_of::<Node<'_>>())?;
        self.meter.spend(100 + self.index.schema.fields.len(), 3)?;
        let (operator, clauses) = match clause {
            Clause::And(clauses) => (Operator::And, &clauses[..]),
            Clause::Or(clauses) => (Operator::Or, &clauses[..]),
            Clause::Not(clause) => (Operator::Not, std::slice::from_ref(&**clause)),
            Clause::Optional(clause) => (Operator::Optional, std::slice::from_ref(&**clause)),
            Clause::Weighted(weight, clause) => {
                return Ok(self.plan_clause(clause, scope)?.map(|it| Node {
                    weight: *weight,
                    ..it
                }));
            }
            Clause::Near(proximity, clause) => {
                return Ok(self.plan_clause(clause, scope)?.map(|it| Node {
                    proximity: *proximity,
                    ..it
                }));
            }
            Clause::Phonetic(is_on, clause) => {
                let outer = self.phonetic.replace(*is_on);
                let node = self.plan_clause(clause, scope);
                self.phonetic = outer;
                return node;
            }
            Clause::Within(names, clause) => {
                let scope = self.narrowed(names, scope)?;
                return self.plan_clause(clause, &scope);
            }
            clause => return self.plan_leaf(clause, scope),
        };
        let mut children = Vec::new();
        for clause in clauses {
            children.extend(self.plan_clause(clause, scope)?);
        }
        Ok(match (operator, children.len()) {
            (_, 0) | (Operator::And | Operator::Or, 1) => children.pop(),
            _ => Some(self.node(operator, children, scope)),
        })
    }

    fn plan_leaf(&mut self, clause: &'m Clause<'m>, scope: &Scope) -> Result<Option<Node<'m>>> {
        let (number, _) = match clause {
            Clause::Tags(name, _) | Clause::Range(name, ..) | Clause::Radius(name, _)
                if self.skips(name) =>
            {
                return Ok(Some(self.node(Operator::Or, Vec::new(), &None)));
            }
            Clause::Word(pattern) => return self.plan_word(pattern, scope),
            Clause::Phrase(text) => return self.plan_phrase(text, scope),
            Clause::Tags(name, patterns) => return self.plan_tags(name, patterns).map(Some),
            Clause::Range(name, ..) => self.field(name, "NUMERIC")?,
            Clause::Radius(name, _) => self.field(name, "GEO")?,
            Clause::Shape(name, ..) => self.field(name, "GEOSHAPE")?,
            Clause::VectorRange { field, .. } => self.field(field, "VECTOR")?,
            Clause::Missing(name) => Some(self.any_field(name)?)
                .filter(|(_, it)| it.has("INDEXMISSING"))
                .ok_or_else(|| {
                    name.error("'ismissing' requires defining the field with 'INDEXMISSING'")
                })?,
            _ => return Ok(Some(self.node(Operator::All, Vec::new(), &None))),
        };
        Ok(Some(self.node(
            Operator::Test(number, clause),
            Vec::new(),
            &None,
        )))
    }

    /// A node whose words were added last.
    fn node(&self, operator: Operator<'m>, children: Vec<Node<'m>>, scope: &Scope) -> Node<'m> {
        let (end, is_word) = (self.words.all.len(), matches!(operator, Operator::Word));
        Node {
            words: children
                .first()
                .map_or(end - usize::from(is_word), |it| it.words.start)..end,
            needs_word: match operator {
                Operator::And | Operator::Phrase => children.iter().any(|it| it.needs_word),
                Operator::Or | Operator::Tags(..) => children.iter().all(|it| it.needs_word),
                _ => is_word,
            },
            operator,
            children,
            scope: scope.clone(),
            weight: 1.0,
            proximity: Proximity::default(),
            found: RoaringBitmap::new(),
            matches: 0,
        }
    }

    /// Whether a field is unknown, and that is no error.
    fn skips(&self, name: &Name) -> bool {
        self.matching.is_dialect_1 && self.index.schema.field(&name.text).is_none()
    }

    fn any_field(&self, name: &Name) -> Result<(FieldId, &'m Field)> {
        let found = self.index.schema.field(&name.text);
        found
            .map(|(number, it)| (number as FieldId, it))
            .ok_or_else(|| name.unknown())
    }

    /// The field of this name, which must be of this type.
    pub(super) fn field(&self, name: &Name, kind: &str) -> Result<(FieldId, &'m Field)> {
        Some(self.any_field(name)?)
            .filter(|(_, it)| it.kind.name() == kind)
            .ok_or_else(|| name.not_of(kind))
    }

    /// The text fields of a scope that pass a test.
    fn text_fields(
        &self,
        scope: &Scope,
        passes: impl Fn(FieldId, &Field) -> bool,
    ) -> Rc<[FieldId]> {
        let is_kept = |number: &FieldId| {
            let field = self.index.field(*number);
            matches!(field.kind, FieldKind::Text { .. }) && passes(*number, field)
        };
        match scope {
            Some(fields) => fields.iter().copied().filter(is_kept).collect(),
            None => (0..self.index.schema.fields.len() as FieldId)
                .filter(is_kept)
                .collect(),
        }
    }

    fn narrowed(&mut self, names: &[Name], scope: &Scope) -> Result<Scope> {
        self.meter
            .spend(names.len(), 5 * self.index.schema.fields.len() as u64)?;
        let named: Vec<_> = names
            .iter()
            .filter(|it| !self.skips(it))
            .map(|it| Ok(self.field(it, "TEXT")?.0))
            .collect::<Result<_>>()?;
        Ok(Some(
            self.text_fields(scope, |number, _| named.contains(&number)),
        ))
    }

    /// A word with its synonyms, its sound and its stem.
    fn plan_word(&mut self, pattern: &Pattern<'_>, scope: &Scope) -> Result<Option<Node<'m>>> {
        let (schema, terms) = (&self.index.schema, &self.index.words);
        let word = text::lower_case(pattern.text.to_vec());
        if pattern.kind.is_whole()
            && !self.matching.keeps_stop_words
            && schema.stop_words.contains(&word)
        {
            return Ok(None);
        }
        if let (true, Some([field])) =
            (word.is_empty() && pattern.kind.is_whole(), scope.as_deref())
        {
            require_empty_strings(self.index.field(*field))?;
        }
        let mut forms = vec![self.given(word.clone(), pattern.kind, TEXT, scope)?];
        if pattern.kind != PatternKind::Whole {
            return Ok(forms.pop());
        }
        let groups = self
            .matching
            .finds_synonyms
            .then(|| self.meter.source.synonyms(&word));
        for (id, group) in groups.into_iter().flatten() {
            self.meter.spend(group.len(), 300)?;
            let found = group
                .iter()
                .filter_map(|it| Some((terms.id(it)?, None)))
                .collect();
            forms.push(self.add_word(
                [b"~", &id[..]].concat(),
                Form::Synonyms,
                TEXT,
                scope,
                found,
            )?);
        }
        forms.extend(self.plan_sound(&word, scope)?);
        let with_stems = scope
            .as_ref()
            .map(|_| self.text_fields(scope, |_, it| !it.has("NOSTEM")));
        if self.matching.finds_stems && with_stems.as_ref().is_none_or(|it| !it.is_empty()) {
            let stem = self
                .matching
                .language
                .unwrap_or(schema.language)
                .stem(&word);
            let text = stem.as_deref().unwrap_or(&word);
            let found = terms
                .inflections(text, self.matching.settings.min_stem_length)
                .collect();
            forms.push(self.add_word(
                [b"+", text].concat(),
                Form::Inflections,
                TEXT,
                &with_stems,
                found,
            )?);
            if stem.is_some() {
                let found = Vec::from_iter(terms.id(text).map(|it| (it, None)));
                forms.push(self.add_word(text.to_vec(), Form::Stem, TEXT, &with_stems, found)?);
            }
        }
        Ok(match forms.len() {
            1 => forms.pop(),
            _ => Some(self.node(Operator::Or, forms, scope)),
        })
    }

    /// The words that sound alike, if a field of the scope is PHONETIC.
    fn plan_sound(&mut self, word: &[u8], scope: &Scope) -> Result<Option<Node<'m>>> {
        let (index, matching) = (self.index, self.matching);
        let is_phonetic = match scope {
            Some(fields) => fields.iter().any(|it| index.field(*it).phonetic.is_some()),
            None => index.schema.fields.iter().any(|it| it.phonetic.is_some()),
        };
        if self.phonetic.is_some() && !is_phonetic {
            return Err(Error::coded(
                "SEARCH_QUERY_BAD",
                "field does not support phonetics",
            ));
        }
        let is_wanted = is_phonetic && matching.finds_sounds && self.phonetic != Some(false);
        let Some(sound) = is_wanted.then(|| text::sound(word)).flatten() else {
            return Ok(None);
        };
        self.meter.spend(1, 3000)?;
        let found = index
            .words
            .sounding(sound, matching.settings.min_phonetic_length);
        let name = std::iter::once(b'<').chain(sound).filter(|it| *it != 0);
        self.add_word(
            name.collect(),
            Form::Sounds,
            TEXT,
            scope,
            found.map(|it| (it, None)).collect(),
        )
        .map(Some)
    }

    /// The words between quotes, without stems.
    fn plan_phrase(&mut self, text: &[u8], scope: &Scope) -> Result<Option<Node<'m>>> {
        let exact = |word: Vec<u8>| Pattern {
            text: word.into(),
            kind: PatternKind::Exact,
        };
        if text.is_empty() {
            return self.plan_word(&exact(Vec::new()), scope);
        }
        self.meter.spend(text.len(), 20)?;
        let mut words = Vec::new();
        for word in text::words(text) {
            words.extend(self.plan_word(&exact(word), scope)?);
        }
        Ok((!words.is_empty()).then(|| self.node(Operator::Phrase, words, scope)))
    }

    fn plan_tags(&mut self, name: &Name, given: &'m [Tag<'m>]) -> Result<Node<'m>> {
        let ((number, field), mut tags) = (self.field(name, "TAG")?, Vec::new());
        for Tag {
            pattern: Pattern { text, kind },
            written,
        } in given
        {
            // As in Redis, an empty parameter is no error.
            if text.is_empty() && kind.is_whole() && !written.starts_with(b"$") {
                require_empty_strings(field)?;
            }
            let text = match field.has("CASESENSITIVE") {
                true => text.to_vec(),
                false => text::lower_case(text.to_vec()),
            };
            tags.push(self.given(text, *kind, number, &None)?);
        }
        Ok(self.node(Operator::Tags(number, given), tags, &None))
    }

    /// A word or a tag, as the query has it.
    fn given(
        &mut self,
        text: Vec<u8>,
        kind: PatternKind,
        column: FieldId,
        scope: &Scope,
    ) -> Result<Node<'m>> {
        let settings = &self.matching.settings;
        let terms = match kind {
            PatternKind::Prefix | PatternKind::Suffix | PatternKind::Infix
                if text.len().max(1) < settings.min_prefix =>
            {
                Vec::new()
            }
            _ => self.index.terms(column).matching(&text, kind, self.meter)?,
        };
        if terms.len() > settings.max_expansions {
            return Err(Error::limit(format!(
                "Max prefix expansions limit was reached by `{}`. Lengthen it, or raise search-max-prefix-expansions",
                shown(&text)
            )));
        }
        // Dialect 1 knows no empty strings, unless the query names one.
        let counts = |it: &TermId| {
            kind.is_whole()
                || !self.matching.is_dialect_1
                || !self.index.terms(column).text(*it).is_empty()
        };
        let terms = terms
            .into_iter()
            .filter(counts)
            .map(|it| (it, None))
            .collect();
        self.add_word(text, Form::Given(kind), column, scope, terms)
    }

    fn add_word(
        &mut self,
        text: Vec<u8>,
        form: Form,
        column: FieldId,
        scope: &Scope,
        terms: Vec<(TermId, Option<Language>)>,
    ) -> Result<Node<'m>> {
        self.meter.spend(50 + text.len() + 5 * terms.len(), 10)?;
        self.meter
            .hold(300 + text.len() + 64 * terms.len() + scope.as_deref().map_or(0, size_of_val))?;
        let words = &mut self.words;
        for (term, language) in &terms {
            let of_term = words.of_term.entry((column, *term)).or_default();
            let (at, bit) = sieve_bit(*term);
            words.sieve[at] |= bit;
            of_term.push((words.all.len(), *language));
            words.most_of_term = words.most_of_term.max(of_term.len());
        }
        if !words.columns.contains(&column) {
            words.columns.push(column);
        }
        words.all.push(Word {
            text,
            form,
            column,
            scope: scope.clone(),
            terms,
        });
        Ok(self.node(Operator::Word, Vec::new(), scope))
    }
}

fn require_empty_strings(field: &Field) -> Result {
    match field.has("INDEXEMPTY") {
        true => Ok(()),
        false => Err(Error::coded(
            "SEARCH_SYNTAX",
            "Use `INDEXEMPTY` in field creation in order to index and query for empty strings",
        )),
    }
}
