//! An ordered dictionary of words or tags, each with the documents that have it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use hashbrown::HashMap;
use roaring::RoaringBitmap;
use smallvec::SmallVec;

use super::slab::Slab;
use super::{DocId, FieldId};
use crate::error::Result;
use crate::query::PatternKind;
use crate::source::Meter;
use crate::text::{self, Language, Sound};

/// The number of a word or tag.
pub(super) type TermId = u32;

/// The memory of a term besides its text, of a stem, of a sound, and of one document of a term.
const TERM_BYTES: usize = 98;
const STEM_BYTES: usize = 70;
const SOUND_BYTES: usize = 16;
const POSTING_BYTES: usize = 3;
/// The memory of a term for each field that has it.
const FIELD_BYTES: usize = 40;
/// The extra memory of a term that has many documents.
const BITMAP_BYTES: usize = 100;
/// A term with more documents in a field gets a bitmap.
const FEW_DOCUMENTS: usize = 4;

/// The documents of a term in one field. Most terms have very few, and a bitmap has a fixed cost.
enum Postings {
    Few(SmallVec<DocId, FEW_DOCUMENTS>),
    Many(RoaringBitmap),
}

#[derive(Default)]
struct Term {
    text: Arc<[u8]>,
    postings: SmallVec<(FieldId, Postings), 1>,
    /// A bit for each language in which its stem is listed.
    languages: u32,
    /// A PHONETIC field has had it.
    is_phonetic: bool,
}

#[derive(Default)]
pub(super) struct Terms {
    ids: BTreeMap<Arc<[u8]>, TermId>,
    terms: Slab<Term>,
    /// The words of each stem, except for the stem itself.
    stems: HashMap<Box<[u8]>, Inflections>,
    sounds: BTreeSet<(Sound, TermId)>,
    bytes: usize,
    postings: usize,
}

/// Words, each with the language in which it has a certain stem.
type Inflections = SmallVec<(TermId, Language), 2>;

impl Terms {
    pub(super) fn len(&self) -> usize {
        self.terms.len()
    }

    /// The documents of all terms in all fields.
    pub(super) fn postings(&self) -> usize {
        self.postings
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn id(&self, text: &[u8]) -> Option<TermId> {
        self.ids.get(text).copied()
    }

    pub(super) fn text(&self, id: TermId) -> &[u8] {
        &self.terms[id].text
    }

    /// All terms, in order.
    pub(super) fn all(&self) -> impl Iterator<Item = TermId> {
        self.ids.values().copied()
    }

    /// Whether one of these documents has a term.
    pub(super) fn is_in(&self, id: TermId, documents: &RoaringBitmap) -> bool {
        self.terms[id]
            .postings
            .iter()
            .any(|(_, postings)| match postings {
                Postings::Few(few) => few.iter().any(|it| documents.contains(*it)),
                Postings::Many(many) => !many.is_disjoint(documents),
            })
    }

    /// Notes that a document has a term. It may do so several times.
    pub(super) fn add(&mut self, text: &[u8], field: FieldId, document: DocId) -> TermId {
        let id = self.id(text).unwrap_or_else(|| self.create(text));
        let postings = &mut self.terms[id].postings;
        let at = postings
            .iter()
            .position(|(it, _)| *it == field)
            .unwrap_or_else(|| {
                self.bytes += FIELD_BYTES;
                postings.push((field, Postings::Few(SmallVec::new())));
                postings.len() - 1
            });
        let postings = &mut postings[at].1;
        let added = match postings {
            Postings::Few(few) if few.contains(&document) => 0,
            Postings::Few(few) if few.len() < FEW_DOCUMENTS => {
                few.push(document);
                POSTING_BYTES
            }
            Postings::Few(few) => {
                *postings = Postings::Many(few.iter().copied().chain([document]).collect());
                POSTING_BYTES + BITMAP_BYTES
            }
            Postings::Many(many) => POSTING_BYTES * usize::from(many.insert(document)),
        };
        self.bytes += added;
        self.postings += usize::from(added > 0);
        id
    }

    fn create(&mut self, text: &[u8]) -> TermId {
        let text: Arc<[u8]> = text.into();
        let id = self.terms.insert(Term {
            text: Arc::clone(&text),
            postings: SmallVec::new(),
            languages: 0,
            is_phonetic: false,
        });
        self.bytes += TERM_BYTES + text.len();
        self.ids.insert(text, id);
        id
    }

    /// Lets a word be found by its stem in a language.
    pub(super) fn add_stem(&mut self, id: TermId, language: Language) {
        let term = &mut self.terms[id];
        if term.languages & language.bit() == 0
            && let Some(stem) = language.stem(&term.text)
        {
            self.stems.entry(stem).or_default().push((id, language));
            self.bytes += STEM_BYTES;
        }
        term.languages |= language.bit();
    }

    /// Lets a word be found by its sound.
    pub(super) fn add_sound(&mut self, id: TermId) {
        let term = &mut self.terms[id];
        if !std::mem::replace(&mut term.is_phonetic, true) {
            self.sounds
                .extend(text::sound(&term.text).map(|it| (it, id)));
            self.bytes += SOUND_BYTES;
        }
    }

    /// Undoes all additions of a term to one field of a document.
    pub(super) fn remove(&mut self, id: TermId, field: FieldId, document: DocId) {
        let all = &mut self.terms[id].postings;
        let at = all
            .iter()
            .position(|(it, _)| *it == field)
            .expect("the term was added");
        self.bytes -= POSTING_BYTES;
        self.postings -= 1;
        let is_empty = match &mut all[at].1 {
            Postings::Few(few) => {
                few.retain(|it| *it != document);
                few.is_empty()
            }
            Postings::Many(many) => many.remove(document) && many.is_empty(),
        };
        self.bytes -= FIELD_BYTES * usize::from(is_empty);
        if is_empty && let (_, Postings::Many(_)) = all.swap_remove(at) {
            self.bytes -= BITMAP_BYTES;
        }
        if all.is_empty() {
            self.destroy(id);
        }
    }

    fn destroy(&mut self, id: TermId) {
        let Term {
            text,
            languages,
            is_phonetic,
            ..
        } = self.terms.remove(id);
        self.ids.remove(&text);
        if is_phonetic {
            self.sounds
                .remove(&(text::sound(&text).unwrap_or_default(), id));
            self.bytes -= SOUND_BYTES;
        }
        self.bytes -= TERM_BYTES + text.len();
        for (language, stem) in
            Language::of_bits(languages).filter_map(|it| Some((it, it.stem(&text)?)))
        {
            let words = self.stems.get_mut(&stem).expect("the word was listed");
            words.retain(|it| *it != (id, language));
            if words.is_empty() {
                self.stems.remove(&stem);
            }
            if self.stems.len() < self.stems.capacity() / 8 {
                self.stems.shrink_to_fit();
            }
            self.bytes -= STEM_BYTES;
        }
    }

    /// Adds the documents that have a term in the fields that `counts` accepts.
    pub(super) fn gather(
        &self,
        id: TermId,
        counts: impl Fn(FieldId) -> bool,
        found: &mut RoaringBitmap,
        meter: &mut Meter<'_>,
    ) -> Result {
        for (_, postings) in self.terms[id]
            .postings
            .iter()
            .filter(|(field, _)| counts(*field))
        {
            match postings {
                Postings::Few(few) => {
                    meter.spend(few.len(), 100)?;
                    found.extend(few);
                }
                Postings::Many(many) => {
                    meter.spend(
                        1000 + many.len() as usize / 4 + found.len() as usize / 64,
                        1,
                    )?;
                    *found |= many;
                }
            }
        }
        Ok(())
    }

    /// The other words with this stem that have at least `least_bytes`, each with the language in which they have it.
    pub(super) fn inflections(
        &self,
        stem: &[u8],
        least_bytes: usize,
    ) -> impl Iterator<Item = (TermId, Option<Language>)> {
        let words = self.stems.get(stem).into_iter().flatten();
        words
            .filter(move |(id, _)| self.text(*id).len() >= least_bytes)
            .map(|(id, language)| (*id, Some(*language)))
    }

    /// The words with this sound that have at least `least_bytes`.
    pub(super) fn sounding(
        &self,
        sound: Sound,
        least_bytes: usize,
    ) -> impl Iterator<Item = TermId> {
        let words = self.sounds.range((sound, 0)..=(sound, TermId::MAX));
        words
            .map(|(_, id)| *id)
            .filter(move |id| self.text(*id).len() >= least_bytes)
    }

    /// All terms that fit a pattern.
    pub(super) fn matching(
        &self,
        pattern: &[u8],
        kind: PatternKind,
        meter: &mut Meter<'_>,
    ) -> Result<Vec<TermId>> {
        let (prefix, ns_of_byte) = match kind {
            PatternKind::Whole | PatternKind::Exact => return Ok(Vec::from_iter(self.id(pattern))),
            PatternKind::Prefix => (pattern, 0),
            PatternKind::Suffix => (&[][..], 0),
            PatternKind::Infix => (&[][..], 1 + pattern.len() as u64 / 16),
            PatternKind::Wildcard => (
                pattern
                    .split(|it| b"*?".contains(it))
                    .next()
                    .unwrap_or_default(),
                4 + pattern.len() as u64,
            ),
            PatternKind::Fuzzy(changes) => (&[][..], 10 << changes),
        };
        let letters = text::letters(pattern);
        let fits = |term: &[u8]| match kind {
            PatternKind::Whole | PatternKind::Exact | PatternKind::Prefix => true,
            PatternKind::Suffix => term.ends_with(pattern),
            PatternKind::Infix => {
                pattern.is_empty() || term.windows(pattern.len()).any(|it| it == pattern)
            }
            PatternKind::Wildcard => text::fits(&letters, &text::letters(term)),
            PatternKind::Fuzzy(changes) => {
                term.len().abs_diff(pattern.len()) <= 4 * changes
                    && text::is_near(&letters, &text::letters(term), changes)
            }
        };
        let mut found = Vec::new();
        let from_prefix = self
            .ids
            .range::<[u8], _>((Bound::Included(prefix), Bound::Unbounded));
        for (term, id) in from_prefix.take_while(|(term, _)| term.starts_with(prefix)) {
            meter.spend_on_one_value(40 + ns_of_byte * term.len() as u64)?;
            found.extend(fits(term).then_some(*id));
        }
        Ok(found)
    }
}
