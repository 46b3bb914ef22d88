//! The scores of documents, by the formulas of Redis. Each clause that a document matches adds to its score.

use std::ops::Range;

use roaring::RoaringBitmap;

use super::matching::Matcher;
use super::plan::{Form, Node, Operator, TEXT, Word, Words};
use super::{DocId, GAP, Index};
use crate::error::Result;
use crate::part::Statistics;
use crate::query::Clause;
use crate::request::{Matching, Scorer};
use crate::schema::FieldKind;
use crate::value::Value;

/// The usual constants of BM25: how soon repeats stop counting, and how much a document's length counts. Redis has them as short floats.
const K1: f64 = 1.2_f32 as f64;
const K1_PLUS_1: f64 = (1.2_f32 + 1.0) as f64;
const B: f64 = 0.75;
/// In a field with a high weight, a word that is found by its stem counts this much less.
const INFLECTION_DIVISOR: f64 = 5.0;

/// Up to this many alternatives are all looked at.
const FEW_CHILDREN: usize = 3;
/// The size of [`Scoring::by_length`].
const KEPT_LENGTHS: usize = 128;

impl Matcher<'_, '_> {
    /// This index's counts for the words of the query.
    pub(super) fn statistics(&mut self) -> Result<Statistics> {
        let (index, live) = (self.index, self.live);
        let hidden = (live.len() < index.live.len()).then(|| &index.live - live);
        let hidden_length: u64 = hidden
            .iter()
            .flatten()
            .map(|id| u64::from(index.docs[id].length))
            .sum();
        let frequencies =
            (0..self.words.all.len()).map(|nth| Ok(self.word(nth, false)?.intersection_len(live)));
        Ok(Statistics {
            documents: live.len(),
            words: index.length - hidden_length,
            frequencies: frequencies.collect::<Result<_>>()?,
        })
    }
}

/// Scores documents for one query.
pub(super) struct Scoring<'s> {
    index: &'s Index,
    matching: &'s Matching<'s>,
    root: &'s Node<'s>,
    pub(super) words: &'s Words,
    statistics: Statistics,
    /// By word.
    rarities: Vec<f64>,
    mean_length: f64,
    /// The clauses that each document needs a look at.
    steps: u64,
    /// The best score of all documents, for `BM25STD.NORM`.
    pub(super) best: f64,
    /// Recent scores, by the length and factor of their documents. Empty unless the query's scores depend on nothing else.
    by_length: Vec<Option<((u32, f32), f64)>>,
    /// The present document.
    id: DocId,
    /// By word: how often the document has it, and whether in its scope.
    frequencies: Vec<(f64, bool)>,
    /// The words that it has, in order.
    present: Vec<usize>,
}

/// What a walk through the tree collects besides the score.
#[derive(Default)]
pub(super) struct Notes {
    /// The explanations of the clauses, for EXPLAINSCORE.
    pub(super) lines: Option<Vec<Value>>,
    /// The words of the clauses that have matched, in order.
    pub(super) words: Option<Vec<usize>>,
}

impl Notes {
    fn mark(&self) -> usize {
        self.lines.as_ref().map_or(0, Vec::len)
    }

    /// Explains a score to which the clauses add nothing.
    pub(super) fn replace(&mut self, text: impl FnOnce() -> String) {
        self.lines.iter_mut().for_each(Vec::clear);
        self.explain(0, text);
    }

    /// Explains a figure that is made of those since the `mark`.
    #[inline]
    fn explain(&mut self, mark: usize, text: impl FnOnce() -> String) {
        if let Some(lines) = &mut self.lines {
            let line = match (Value::Text(text().into()), lines.split_off(mark)) {
                (text, parts) if parts.is_empty() => text,
                (text, parts) => Value::List(vec![text, Value::List(parts)]),
            };
            lines.push(line);
        }
    }
}

/// Whether all its matches match it in the same way, as those of `*` or of one tag do.
fn is_uniform(node: &Node<'_>) -> bool {
    match node.operator {
        Operator::All | Operator::Not | Operator::Test(..) | Operator::Tags(_, [_]) => true,
        Operator::And => node.children.iter().all(is_uniform),
        _ => false,
    }
}

fn steps(node: &Node<'_>) -> u64 {
    match node.operator {
        Operator::Or | Operator::Tags(..)
            if node.needs_word && node.children.len() > FEW_CHILDREN =>
        {
            1 + node.children.iter().map(steps).max().unwrap_or(0)
        }
        Operator::Not => 1,
        _ => 1 + node.children.iter().map(steps).sum::<u64>(),
    }
}

impl<'s> Scoring<'s> {
    pub(super) fn new(
        index: &'s Index,
        matching: &'s Matching<'s>,
        root: &'s Node<'s>,
        words: &'s Words,
        statistics: Statistics,
    ) -> Self {
        let all = statistics.documents as f64;
        let rarity = |nth: usize| {
            // The counts may be from a moment before a document came.
            let having = statistics
                .frequencies
                .get(nth)
                .map_or(1.0, |it| (*it as f64).max(1.0));
            match matching.scorer.is_bm25() {
                true => (1.0 + ((all - having).max(0.0) + 0.5) / (having + 0.5)).ln(),
                false => (1.0 + (all + 1.0) / having).log2().floor(),
            }
        };
        Self {
            index,
            matching,
            root,
            words,
            rarities: (0..words.all.len()).map(rarity).collect(),
            mean_length: statistics.words as f64 / all.max(1.0),
            statistics,
            steps: steps(root),
            best: 1.0,
            by_length: vec![
                None;
                KEPT_LENGTHS
                    * usize::from(matching.scorer.is_bm25() && is_uniform(root))
            ],
            id: 0,
            frequencies: vec![(0.0, false); words.all.len()],
            present: Vec::new(),
        }
    }

    pub(super) fn rarity(&self, word: usize) -> f64 {
        self.rarities[word]
    }

    /// The score of a match, if another of its kind has had one.
    #[inline]
    pub(super) fn known(&self, id: DocId) -> Option<f64> {
        let doc = &self.index.docs[id];
        let (kind, score) = (*self.by_length.get(doc.length as usize % KEPT_LENGTHS)?)?;
        (kind == (doc.length, doc.score)).then_some(score)
    }

    /// The time that [`Self::score`] takes.
    pub(super) fn cost_ns(&self, id: DocId) -> u64 {
        let (of_words, of_clauses) = (
            self.words.cost_ns(self.index, id),
            20 * (self.steps + self.present.len() as u64),
        );
        match self.matching.scorer {
            Scorer::TfIdf | Scorer::TfIdfByLength | Scorer::OldBm25 => {
                of_clauses + 2 * of_words + 20 * self.index.docs[id].items_len() as u64
            }
            _ => of_clauses + of_words,
        }
    }

    /// Counts the words of the query in a document.
    fn count(&mut self, id: DocId) {
        self.id = id;
        self.present
            .drain(..)
            .for_each(|word| self.frequencies[word] = (0.0, false));
        let has_frequencies = !self.index.schema.has("NOFREQS");
        self.words.for_each_in(self.index, id, |it| {
            let (word, (frequency, is_sought)) =
                (&self.words.all[it.word], &mut self.frequencies[it.word]);
            self.present.extend((*frequency == 0.0).then_some(it.word));
            *is_sought |= word.is_sought_in(it.field);
            *frequency = match self.index.field(it.field).kind {
                FieldKind::Text { weight } if has_frequencies => {
                    let share = match word.form {
                        Form::Inflections => {
                            (weight / INFLECTION_DIVISOR).floor().max(weight.min(1.0))
                        }
                        _ => weight,
                    };
                    // Never 0, which stands for a missing word.
                    *frequency + share.max(f64::MIN_POSITIVE)
                }
                _ => 1.0,
            };
        });
        self.present.sort_unstable();
    }

    pub(super) fn score(&mut self, id: DocId, notes: &mut Notes) -> f64 {
        self.count(id);
        let (doc, scorer) = (&self.index.docs[id], self.matching.scorer);
        let (own, sum) = (
            f64::from(doc.score),
            self.of_clause(self.root, 1.0, notes).unwrap_or(0.0),
        );
        match scorer {
            Scorer::Document | Scorer::Hamming => {
                notes.replace(|| format!("Document's score is {own:.2}"));
                own
            }
            Scorer::Frequency => sum,
            Scorer::TfIdf | Scorer::TfIdfByLength => {
                let (norm, name) = match scorer {
                    Scorer::TfIdf => (self.highest_frequency(), "max frequency"),
                    _ => (f64::from(doc.length), "length"),
                };
                if own == 0.0 || norm == 0.0 {
                    notes.replace(|| {
                        format!("Document {} is 0", if own == 0.0 { "score" } else { name })
                    });
                    return 0.0;
                }
                let slop = self.slop();
                notes.explain(0, || format!("Final TFIDF : words TFIDF {sum:.2} * document score {own:.2} / norm {norm} / slop {slop}"));
                own * sum / norm / slop
            }
            Scorer::OldBm25 => {
                let slop = self.slop();
                notes.explain(0, || {
                    format!(
                        "Final BM25 : words BM25 {sum:.2} * document score {own:.2} / slop {slop}"
                    )
                });
                own * sum / slop
            }
            Scorer::Bm25 | Scorer::Bm25ByBest | Scorer::Bm25Tanh => {
                let score = self.of_bm25(own, sum, notes);
                if let Some(kept) = self.by_length.get_mut(doc.length as usize % KEPT_LENGTHS) {
                    *kept = Some(((doc.length, doc.score), score));
                }
                score
            }
        }
    }

    fn of_bm25(&self, own: f64, sum: f64, notes: &mut Notes) -> f64 {
        let (score, best, factor) = (own * sum, self.best, self.matching.settings.tanh_factor);
        if self.matching.scorer == Scorer::Bm25ByBest {
            let share = if best > 0.0 { score / best } else { score };
            notes.explain(0, || format!("Final BM25STD.NORM: {share:.2} = Original Score: {score:.2} / Max Score: {best:.2}"));
            return share;
        }
        notes.explain(0, || {
            format!("Final BM25 : words BM25 {sum:.2} * document score {own:.2}")
        });
        if self.matching.scorer == Scorer::Bm25 {
            return score;
        }
        notes.explain(0, || {
            format!(
                "Final Normalized BM25 : tanh(stretch factor 1/{factor} * Final BM25 {score:.2})"
            )
        });
        (score / factor as f64).tanh()
    }

    /// What a clause adds, with its weight times `factor`. `None` if the document does not match it.
    fn of_clause(&self, node: &Node<'_>, factor: f64, notes: &mut Notes) -> Option<f64> {
        let weight = factor * node.weight;
        match node.operator {
            Operator::All => Some(self.of_other(weight, 1.0, true, notes)),
            Operator::Word => self.of_word(node.words.start, weight, notes),
            Operator::Optional => self
                .of_clause(&node.children[0], weight, notes)
                .or_else(|| Some(self.of_other(0.0, 1.0, false, notes))),
            Operator::Or | Operator::Tags(..) => self.of_children(node, weight, notes),
            _ if !node.found.contains(self.id) => None,
            Operator::And | Operator::Phrase => self.of_children(node, weight, notes),
            Operator::Test(_, Clause::Range(..) | Clause::Radius(..)) => {
                Some(self.of_other(weight, 1.0, false, notes))
            }
            Operator::Not | Operator::Test(..) => Some(self.of_other(weight, 0.0, false, notes)),
        }
    }

    fn of_children(&self, node: &Node<'_>, weight: f64, notes: &mut Notes) -> Option<f64> {
        let is_union = matches!(node.operator, Operator::Or | Operator::Tags(..));
        if notes.lines.is_some()
            && let Some(only) = self.only_child(node)
        {
            return self.of_clause(only, weight, notes);
        }
        let (mark, scorer) = (notes.mark(), self.matching.scorer);
        let parts = self
            .children(node)
            .filter_map(|it| self.of_clause(it, 1.0, notes));
        let sum = parts.reduce(|a, b| {
            if is_union && scorer == Scorer::Frequency {
                a.max(b)
            } else {
                a + b
            }
        })?;
        notes.explain(mark, || match scorer {
            Scorer::Frequency => format!(
                "{:.2} = Weight {weight:.2} * children DISMAX {sum:.2}",
                weight * sum
            ),
            Scorer::TfIdf | Scorer::TfIdfByLength => {
                format!("(Weight {weight:.2} * total children TFIDF {sum:.2})")
            }
            _ => format!("(Weight {weight:.2} * children BM25 {sum:.2})"),
        });
        Some(weight * sum)
    }

    /// The children that the document may match. Of thousands of alternatives, only those with one of its words need a look.
    fn children<'n>(&self, node: &'n Node<'n>) -> impl Iterator<Item = &'n Node<'n>> {
        let skips = node.children.len() > FEW_CHILDREN
            && node.needs_word
            && matches!(node.operator, Operator::Or | Operator::Tags(..));
        let mut rest = &node.children[..];
        std::iter::from_fn(move || {
            if skips {
                let word = *self
                    .present_in(&(rest.first()?.words.start..node.words.end))
                    .first()?;
                rest = &rest[rest.partition_point(|it| it.words.end <= word)..];
            }
            rest.split_off_first()
        })
    }

    fn present_in(&self, words: &Range<usize>) -> &[usize] {
        let before = |word| self.present.partition_point(|it| *it < word);
        &self.present[before(words.start)..before(words.end)]
    }

    /// The one child that any document can match. Most words have no other forms.
    fn only_child<'n>(&self, node: &'n Node<'n>) -> Option<&'n Node<'n>> {
        let exists = |word: usize| {
            self.statistics.frequencies.get(word) != Some(&0) || self.frequencies[word].1
        };
        let mut children = node
            .children
            .iter()
            .filter(|it| !it.needs_word || it.words.clone().any(exists));
        children.next().filter(|_| children.next().is_none())
    }

    fn of_word(&self, nth: usize, weight: f64, notes: &mut Notes) -> Option<f64> {
        let (frequency, true) = self.frequencies[nth] else {
            return None;
        };
        let (word, rarity) = (&self.words.all[nth], self.rarities[nth]);
        let frequency = if frequency < 1e-300 { 0.0 } else { frequency };
        let weight = if word.column != TEXT && self.matching.ignores_tags {
            0.0
        } else {
            weight
        };
        notes.words.iter_mut().for_each(|it| it.push(nth));
        Some(match self.matching.scorer {
            Scorer::TfIdf | Scorer::TfIdfByLength => {
                let score = weight * frequency * rarity;
                notes.explain(notes.mark(), || {
                    format!(
                        "(TFIDF {score:.2} = Weight {weight:.2} * TF {frequency} * IDF {rarity:.2})"
                    )
                });
                score
            }
            Scorer::OldBm25 => self.old_bm25(weight, Some(rarity), frequency, notes),
            scorer if scorer.is_bm25() => {
                let spelled = notes.lines.as_ref().and_then(|_| self.spelling(word));
                self.bm25(
                    spelled.unwrap_or(&word.text),
                    weight,
                    rarity,
                    frequency,
                    notes,
                )
            }
            _ => self.of_other(weight, frequency, false, notes),
        })
    }

    /// The first word of the document that a pattern has found.
    fn spelling(&self, word: &Word) -> Option<&[u8]> {
        let terms = self.index.terms(word.column);
        let only = RoaringBitmap::from_iter([self.id]);
        let mut found = word
            .terms
            .iter()
            .filter(|_| matches!(word.form, Form::Given(_)));
        found
            .find(|(it, _)| terms.is_in(*it, &only))
            .map(|(it, _)| terms.text(*it))
    }

    /// What a clause adds that has no rarity. BM25 counts only `*`.
    fn of_other(&self, weight: f64, frequency: f64, is_star: bool, notes: &mut Notes) -> f64 {
        let (score, mark) = (weight * frequency, notes.mark());
        match self.matching.scorer {
            Scorer::OldBm25 => return self.old_bm25(weight, None, frequency, notes),
            scorer if scorer.is_bm25() && is_star => {
                return self.bm25(b"*", weight, 1.0, 1.0, notes);
            }
            scorer if scorer.is_bm25() => {
                notes.explain(mark, || "Irrelevant token -> score is 0".to_owned());
                return 0.0;
            }
            Scorer::Frequency => notes.explain(mark, || {
                format!("DISMAX {score:.2} = Weight {weight:.2} * Frequency {frequency}")
            }),
            _ => notes.explain(mark, || {
                format!("(TFIDF {score:.2} = Weight {weight:.2} * Frequency {frequency})")
            }),
        }
        score
    }

    fn bm25(
        &self,
        word: &[u8],
        weight: f64,
        rarity: f64,
        frequency: f64,
        notes: &mut Notes,
    ) -> f64 {
        let (length, mean) = (f64::from(self.index.docs[self.id].length), self.mean_length);
        let of_length = if mean > 0.0 { B * length / mean } else { B };
        let score =
            weight * rarity * frequency * K1_PLUS_1 / (frequency + K1 * (1.0 - B + of_length));
        notes.explain(notes.mark(), || {
            format!(
                "{}: ({score:.2} = Weight {weight:.2} * IDF {rarity:.2} * (F {frequency:.2} * (k1 1.2 + 1)) / (F {frequency:.2} + k1 1.2 * \
                 (1 - b 0.75 + b 0.75 * Doc Len {length} / Average Doc Len {mean:.2})))",
                crate::error::shown(word)
            )
        });
        score
    }

    fn old_bm25(&self, weight: f64, rarity: Option<f64>, frequency: f64, notes: &mut Notes) -> f64 {
        let mean = self.mean_length;
        let score =
            weight * rarity.unwrap_or(1.0) * frequency / (frequency + K1 * (0.5 + 0.5 * mean));
        notes.explain(notes.mark(), || {
            let rarity = rarity.map(|it| format!(" * IDF {it:.2}")).unwrap_or_default();
            format!("({score:.2} = Weight {weight:.2}{rarity} * F {frequency} / (F {frequency} + k1 1.2 * (1 - b 0.5 + b 0.5 * Average Len {mean:.2})))")
        });
        score
    }

    /// How often the document has its most frequent word.
    fn highest_frequency(&self) -> f64 {
        let mut frequencies = hashbrown::HashMap::<_, f64>::new();
        for stored in &self.index.docs[self.id].fields {
            if let FieldKind::Text { weight } = self.index.field(stored.field).kind {
                stored
                    .items
                    .iter()
                    .filter(|it| **it != GAP)
                    .for_each(|it| *frequencies.entry(*it).or_default() += weight);
            }
        }
        frequencies.into_values().fold(0.0, f64::max)
    }

    /// How far the outermost clauses stand apart in the document: the root of the squared distances between neighbours.
    fn slop(&self) -> f64 {
        let is_matched = |it: &&Node<'_>| self.of_clause(it, 1.0, &mut Notes::default()).is_some();
        let matched: Vec<_> = self.children(self.root).filter(is_matched).collect();
        let has_text = |it: &&&Node<'_>| {
            self.present_in(&it.words)
                .iter()
                .any(|it| self.words.all[*it].column == TEXT)
        };
        let placed: Vec<_> = matched.iter().filter(has_text).collect();
        // For each of them: its latest position, and its least distance from the one before.
        let mut places = vec![(None, None::<u64>); placed.len() + 1];
        self.words.for_each_in(self.index, self.id, |it| {
            let nth = placed.partition_point(|node| node.words.end <= it.word);
            if it.position.is_none()
                || !placed
                    .get(nth)
                    .is_some_and(|node| node.words.contains(&it.word))
            {
                return;
            }
            places[nth].0 = it.position;
            for later in nth.max(1)..=nth + 1 {
                let distance = places[later - 1]
                    .0
                    .zip(places[later].0)
                    .map(|(a, b)| a.abs_diff(b));
                places[later].1 = places[later].1.into_iter().chain(distance).min();
            }
        });
        match places
            .iter()
            .filter_map(|it| it.1)
            .map(|it| (it as f64).powi(2))
            .sum()
        {
            squares @ 1.0.. if !self.index.schema.has("NOOFFSETS") => f64::sqrt(squares).floor(),
            _ => (matched.len().max(2) - 1) as f64,
        }
    }
}
