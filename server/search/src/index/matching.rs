//! Finds the documents that match a query.

use std::borrow::Cow;
use std::ops::{Bound, RangeBounds};

use hashbrown::HashMap;
use roaring::RoaringBitmap;

use super::plan::{Node, Operator, Words};
use super::{Column, DocId, FieldId, Index, floats, ordered};
use crate::error::Result;
use crate::query::{Circle, Clause, Proximity};
use crate::request::Matching;
use crate::source::Meter;

/// Up to this many documents are tested one by one, instead of collecting all that are in a range.
pub(super) const TESTED_ONE_BY_ONE: u64 = 1024;

/// One run of a query.
pub(super) struct Matcher<'m, 's> {
    pub(super) index: &'m Index,
    /// The documents of the index that count.
    pub(super) live: &'m RoaringBitmap,
    pub(super) meter: &'m mut Meter<'s>,
    pub(super) matching: &'m Matching<'m>,
    pub(super) words: Words,
    /// The distances that the query yields, by name.
    pub(super) distances: Vec<(&'m [u8], HashMap<DocId, f64>)>,
    /// Whether clauses keep their matches, for scores.
    pub(super) keeps_matches: bool,
    /// The attribute `$phonetic` around the clause that is being planned.
    pub(super) phonetic: Option<bool>,
}

impl<'m, 's> Matcher<'m, 's> {
    pub(super) fn new(
        index: &'m Index,
        live: &'m RoaringBitmap,
        matching: &'m Matching<'m>,
        meter: &'m mut Meter<'s>,
    ) -> Self {
        let mut words = Words::default();
        words.gap = matching.settings.multi_text_slop.saturating_sub(1) as u64;
        Self {
            index,
            live,
            meter,
            matching,
            words,
            distances: Vec::new(),
            keeps_matches: false,
            phonetic: None,
        }
    }

    /// A run of another query on the same documents.
    pub(super) fn sibling(&mut self) -> Matcher<'_, 's> {
        Matcher::new(self.index, self.live, self.matching, self.meter)
    }

    /// The documents that match a query's filter.
    pub(super) fn filter(&mut self, filter: &'m Clause<'m>) -> Result<Cow<'m, RoaringBitmap>> {
        let mut root = self.plan_query(filter)?;
        self.find(root.as_mut())
    }

    /// The documents that match a plan.
    pub(super) fn find(&mut self, root: Option<&mut Node<'m>>) -> Result<Cow<'m, RoaringBitmap>> {
        let Some(root) = root else {
            return Ok(Cow::default());
        };
        let candidates = match self.matching.keys {
            Some(keys) => {
                self.meter.spend(keys.len(), 200)?;
                Cow::Owned(
                    RoaringBitmap::from_iter(keys.iter().filter_map(|it| self.index.id(it)))
                        & self.live,
                )
            }
            None => Cow::Borrowed(self.live),
        };
        if matches!(root.operator, Operator::All) {
            root.matches = candidates.len();
            return Ok(candidates);
        }
        Ok(Cow::Owned(self.clause(root, &candidates)? & &*candidates))
    }

    /// The matches of a clause. Only `candidates` can match the whole query, so others may be left out.
    fn clause(&mut self, node: &mut Node<'m>, candidates: &RoaringBitmap) -> Result<RoaringBitmap> {
        let is_union = matches!(
            node.operator,
            Operator::Word | Operator::Or | Operator::Tags(..)
        );
        self.meter.spend(
            300 + usize::from(!is_union) * candidates.len() as usize / 64,
            1,
        )?;
        let found = match node.operator {
            Operator::All => candidates.clone(),
            Operator::And | Operator::Phrase => self.all_of(node, candidates)?,
            Operator::Or | Operator::Tags(..) => self.any_of(node, candidates)?,
            Operator::Not => candidates - self.any_of(node, candidates)?,
            Operator::Optional => self.any_of(node, candidates).map(|_| candidates.clone())?,
            Operator::Word => self.word(node.words.start, true)?,
            Operator::Test(field, clause) => self.test(field, clause, candidates)?,
        };
        node.matches = found.len();
        if self.keeps_matches && !is_union {
            self.meter.hold(found.serialized_size())?;
            node.found = found.clone();
        }
        Ok(found)
    }

    fn all_of(&mut self, node: &mut Node<'m>, candidates: &RoaringBitmap) -> Result<RoaringBitmap> {
        // Those that cost less with fewer candidates come last.
        let mut children: Vec<_> = node.children.iter_mut().collect();
        children.sort_by_key(|child| match child.operator {
            Operator::Word | Operator::Or | Operator::Tags(..) if child.needs_word => 0,
            Operator::Test(_, Clause::VectorRange { .. } | Clause::Shape(..))
            | Operator::Optional => 2,
            _ => 1,
        });
        let mut found = Cow::Borrowed(candidates);
        for child in children {
            found = Cow::Owned(self.clause(child, &found)? & &*found);
        }
        // SLOP and INORDER hold for each group of words, however deep it is.
        let (own, common) = (node.proximity, self.matching.proximity);
        let proximity = match node.operator {
            Operator::Phrase => Proximity {
                slop: Some(0),
                is_ordered: true,
            },
            _ => Proximity {
                slop: own.slop.or(common.slop),
                is_ordered: own.is_ordered || common.is_ordered,
            },
        };
        match proximity == Proximity::default() || node.children.len() < 2 {
            true => Ok(found.into_owned()),
            false => self.keep_near(&found, node, proximity),
        }
    }

    fn any_of(&mut self, node: &mut Node<'m>, candidates: &RoaringBitmap) -> Result<RoaringBitmap> {
        let mut found = RoaringBitmap::new();
        for child in &mut node.children {
            match self.clause(child, candidates)? {
                // A union would copy all others for each of these.
                few if few.len() <= 4 => found.extend(few),
                many => {
                    self.meter.spend(1000 + found.len() as usize / 64, 1)?;
                    found |= many;
                }
            }
        }
        Ok(found)
    }

    /// The documents with a word of the query: in its scope, or in any field.
    pub(super) fn word(&mut self, nth: usize, keeps_scope: bool) -> Result<RoaringBitmap> {
        let (index, word, mut found) = (self.index, &self.words.all[nth], RoaringBitmap::new());
        let counts = |field| {
            (!keeps_scope || word.is_sought_in(field)) && word.counts_in(index.field(field))
        };
        let terms = index.terms(word.column);
        for &(term, language) in &word.terms {
            match language.filter(|_| index.schema.language_field.is_some()) {
                None => terms.gather(term, counts, &mut found, self.meter)?,
                Some(language) => {
                    let mut of_term = RoaringBitmap::new();
                    terms.gather(term, counts, &mut of_term, self.meter)?;
                    found |= index
                        .languages
                        .get(&language)
                        .map(|it| of_term & it)
                        .unwrap_or_default();
                }
            }
        }
        Ok(found)
    }

    /// The documents in which the words of a node's children stand close to each other.
    fn keep_near(
        &mut self,
        found: &RoaringBitmap,
        node: &Node<'_>,
        proximity: Proximity,
    ) -> Result<RoaringBitmap> {
        let (mut kept, mut places) = (RoaringBitmap::new(), Vec::new());
        // No phrase goes across fields.
        let field_distance = u64::from(matches!(node.operator, Operator::Phrase));
        for id in found {
            let pairs = node.children.len() * (self.index.docs[id].items_len() + 1);
            self.meter
                .spend_on_one_value((5 * pairs as u64).max(self.words.cost_ns(self.index, id)))?;
            let most = self.meter.source.max_bytes() / 32;
            places.clear();
            self.words.for_each_in(self.index, id, |it| {
                let Some(position) = it
                    .position
                    .filter(|_| node.words.contains(&it.word) && places.len() <= most)
                else {
                    return;
                };
                let child = node
                    .children
                    .partition_point(|child| child.words.end <= it.word);
                if self.words.all[it.word].is_sought_in(it.field)
                    && !matches!(node.children[child].operator, Operator::Not)
                {
                    places.push((position + field_distance * u64::from(it.field), child));
                }
            });
            self.meter.hold(32 * places.len())?;
            self.meter.release(32 * places.len());
            kept.extend(are_near(&places, proximity).then_some(id));
        }
        Ok(kept)
    }

    fn test(
        &mut self,
        field: FieldId,
        clause: &'m Clause<'m>,
        candidates: &RoaringBitmap,
    ) -> Result<RoaringBitmap> {
        match clause {
            Clause::Range(_, least, most) => self.range(field, (*least, *most), candidates),
            Clause::Radius(_, circle) => self.radius(field, circle),
            Clause::Shape(_, relation, text) => self.shapes(field, *relation, text, candidates),
            Clause::VectorRange {
                field,
                radius,
                vector,
                yields,
            } => self.vector_range(field, *radius, vector.blob, yields.as_deref(), candidates),
            _ => Ok(candidates - &self.index.present[usize::from(field)]),
        }
    }

    fn range(
        &mut self,
        field: FieldId,
        range: (Bound<f64>, Bound<f64>),
        candidates: &RoaringBitmap,
    ) -> Result<RoaringBitmap> {
        if candidates.len() > TESTED_ONE_BY_ONE || self.index.field(field).has("NOINDEX") {
            return self.in_order(field, range);
        }
        let mut found = Vec::new();
        for id in candidates {
            let items = self.index.docs[id].items(field);
            self.meter.spend(50 + items.len(), 1)?;
            if floats(items).any(|it| range.contains(&it)) {
                found.push(id);
            }
        }
        Ok(RoaringBitmap::from_sorted_iter(found).expect("the candidates are in order"))
    }

    fn radius(&mut self, field: FieldId, circle: &Circle) -> Result<RoaringBitmap> {
        let (radius_m, mut found) = (circle.radius * circle.unit.1, RoaringBitmap::new());
        let (south, north) = circle.centre.latitudes_within(radius_m);
        for id in self.in_order(field, (Bound::Included(south), Bound::Included(north)))? {
            let doc = &self.index.docs[id];
            self.meter.spend(doc.items(field).len(), 15)?;
            found.extend(
                doc.points(field)
                    .any(|it| it.distance_m(circle.centre) <= radius_m)
                    .then_some(id),
            );
        }
        Ok(found)
    }

    /// The documents in a range of an ordered column.
    fn in_order(
        &mut self,
        field: FieldId,
        (least, most): (Bound<f64>, Bound<f64>),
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
            self.meter.spend(documents.len(), 2)?;
            for &id in documents {
                bits[id as usize / 8] |= 1 << (id % 8);
            }
        }
        self.meter.spend(bits.len() / 4, 1)?;
        Ok(RoaringBitmap::from_lsb0_bytes(0, &bits))
    }
}

/// Whether all clauses that have `places` have some close to each other. A place is a position and the number of a clause, in order.
fn are_near(places: &[(u64, usize)], proximity: Proximity) -> bool {
    let mut clauses = Vec::from_iter(places.iter().map(|it| it.1));
    clauses.sort_unstable();
    clauses.dedup();
    let longest = proximity
        .slop
        .map_or(u64::MAX, |it| it.saturating_add(clauses.len()) as u64);
    // In order: for each clause, the latest start of a run that ends with it. Otherwise its latest position.
    let mut starts: Vec<Option<u64>> = vec![None; clauses.len()];
    let ends_run = |here: &[(u64, usize)]| {
        let (at, here) = (
            here[0].0,
            here.iter()
                .map(|it| clauses.partition_point(|clause| *clause < it.1)),
        );
        let start = if proximity.is_ordered {
            here.rev()
                .for_each(|nth| starts[nth] = if nth == 0 { Some(at) } else { starts[nth - 1] });
            starts.last()
        } else {
            // A word that the query has twice needs two positions.
            let oldest = here
                .min_by_key(|nth| starts[*nth])
                .expect("no chunk is empty");
            starts[oldest] = Some(at);
            starts.iter().min()
        };
        start
            .copied()
            .flatten()
            .is_some_and(|start| at - start < longest)
    };
    places.is_empty() || places.chunk_by(|a, b| a.0 == b.0).any(ends_run)
}
