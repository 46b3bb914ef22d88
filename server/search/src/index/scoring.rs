//! The scores of documents that have words of the query. Tags, numbers and places add nothing.

use hashbrown::HashMap;
use smallvec::SmallVec;

use super::matching::Expansion;
use super::terms::TermId;
use super::{Doc, FieldId, Index};
use crate::part::Statistics;
use crate::request::Scorer;
use crate::schema::FieldKind;

/// The usual constants of BM25: how soon repeats stop counting, and how much a document's length counts.
const K1: f64 = 1.2;
const B: f64 = 0.75;

/// A word of the query. All its expansions count as that word.
pub(super) struct ScoredWord {
    pub(super) expansion: Expansion,
    /// The fields in which it counts, in order.
    pub(super) fields: Vec<FieldId>,
    pub(super) weight: f64,
    /// How many documents of this index have it.
    pub(super) documents: u64,
}

/// Scores documents for one query.
pub(super) struct Scoring<'s> {
    index: &'s Index,
    scorer: Scorer,
    words: &'s [ScoredWord],
    /// For each term, the words that stand for it, and whether only through their stem.
    words_of: HashMap<TermId, SmallVec<[(usize, bool); 1]>>,
    /// For each word, its weight times its rarity.
    factors: Vec<f64>,
    mean_length: f64,
    /// For each word, how often the present document has it.
    frequencies: Vec<f64>,
}

impl Index {
    /// This index's counts for the words of a query.
    pub(super) fn statistics(&self, words: &[ScoredWord]) -> Statistics {
        Statistics {
            documents: self.live.len(),
            words: self.word_count,
            frequencies: words.iter().map(|it| it.documents).collect(),
        }
    }
}

impl<'s> Scoring<'s> {
    pub(super) fn new(
        index: &'s Index,
        scorer: Scorer,
        words: &'s [ScoredWord],
        statistics: &Statistics,
    ) -> Self {
        let mut words_of = HashMap::<_, SmallVec<_>>::new();
        for (nth, word) in words.iter().enumerate() {
            word.expansion
                .terms
                .iter()
                .for_each(|&(term, needs_stems)| {
                    words_of.entry(term).or_default().push((nth, needs_stems))
                });
        }
        let all = statistics.documents as f64;
        let factor = |(nth, word): (usize, &ScoredWord)| {
            // The counts may be from a moment before a document came.
            let having = statistics
                .frequencies
                .get(nth)
                .map_or(1.0, |it| (*it as f64).max(1.0));
            word.weight
                * match scorer {
                    Scorer::Bm25 => (((all - having).max(0.0) + 0.5) / (having + 0.5)).ln_1p(),
                    Scorer::TfIdf | Scorer::TfIdfByLength => {
                        (1.0 + (all + 1.0) / having).log2().floor()
                    }
                    Scorer::Frequency | Scorer::Document => 1.0,
                }
        };
        Self {
            index,
            scorer,
            words,
            words_of,
            factors: words.iter().enumerate().map(factor).collect(),
            mean_length: (statistics.words as f64).max(1.0) / all.max(1.0),
            frequencies: vec![0.0; words.len()],
        }
    }

    /// The time that [`Self::score`] takes.
    pub(super) fn cost_ns(&self, doc: &Doc) -> u64 {
        match self.words.len() as u64 {
            0 => 20,
            words => 100 + 5 * words + (8 + words / 4) * u64::from(doc.words),
        }
    }

    pub(super) fn score(&mut self, doc: &Doc) -> f64 {
        let own = f64::from(doc.score);
        if self.scorer == Scorer::Document {
            return own;
        }
        if self.words.is_empty() {
            return 0.0;
        }
        self.frequencies.fill(0.0);
        let mut repeats = HashMap::<TermId, f64>::new();
        for stored in &doc.fields {
            let field = &self.index.schema.fields[usize::from(stored.field)];
            let FieldKind::Text { weight } = field.kind else {
                continue;
            };
            let has_stems = !field.has("NOSTEM");
            for term in &stored.items {
                for &(nth, needs_stems) in self.words_of.get(term).into_iter().flatten() {
                    if (has_stems || !needs_stems)
                        && self.words[nth].fields.binary_search(&stored.field).is_ok()
                    {
                        self.frequencies[nth] += weight;
                    }
                }
                if self.scorer == Scorer::TfIdf && *term != super::GAP {
                    *repeats.entry(*term).or_default() += weight;
                }
            }
        }
        let length = f64::from(doc.words);
        let of_frequency = |frequency: f64| match self.scorer {
            Scorer::Bm25 => {
                own * frequency * (K1 + 1.0)
                    / (frequency + K1 * (1.0 - B + B * length / self.mean_length))
            }
            Scorer::TfIdf => {
                own * frequency / repeats.values().fold(frequency, |most, it| most.max(*it))
            }
            Scorer::TfIdfByLength => own * frequency / length,
            Scorer::Frequency | Scorer::Document => frequency,
        };
        let present = self
            .frequencies
            .iter()
            .zip(&self.factors)
            .filter(|(frequency, _)| **frequency > 0.0);
        present.fold(0.0, |sum, (frequency, factor)| {
            sum + factor * of_frequency(*frequency)
        })
    }
}
