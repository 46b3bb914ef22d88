//! Ranks the matches of one index, and loads the rows that may be in the result.

use std::cmp::Ordering;

use bytes::Bytes;

use super::load::{Loading, Origin};
use super::matching::Matcher;
use super::scoring::{Notes, Scoring};
use super::{DocId, highlight};
use crate::error::Result;
use crate::part::{Part, Row};
use crate::query::Query;
use crate::request::{Request, Scorer, Search};
use crate::value::Value;

/// A document that was found, before its fields are read.
#[derive(Default)]
pub(super) struct Hit {
    pub(super) id: DocId,
    pub(super) score: Option<f64>,
    pub(super) distance: Option<f64>,
    pub(super) sort: Value,
}

/// A request whose query has matched.
pub(super) struct Run<'r, 'm, 's> {
    pub(super) matcher: Matcher<'m, 's>,
    pub(super) matches: &'r roaring::RoaringBitmap,
    /// `None` if no score is needed.
    pub(super) scoring: Option<Scoring<'r>>,
    /// How many documents got a score.
    pub(super) scored: u64,
    pub(super) request: &'m Request<'m>,
    pub(super) query: &'m Query<'m>,
}

impl Run<'_, '_, '_> {
    pub(super) fn score(&mut self, id: DocId) -> Result<Option<f64>> {
        self.scored += u64::from(self.scoring.is_some());
        match self.scoring.as_ref().and_then(|it| it.known(id)) {
            Some(score) => self.matcher.meter.spend(1, 30).map(|()| Some(score)),
            None => self.score_noting(id, &mut Notes::default()),
        }
    }

    #[inline]
    pub(super) fn score_noting(&mut self, id: DocId, notes: &mut Notes) -> Result<Option<f64>> {
        let Some(scoring) = &mut self.scoring else {
            return self.matcher.meter.spend(1, 30).map(|()| None);
        };
        self.matcher.meter.spend_on_one_value(scoring.cost_ns(id))?;
        let score = scoring.score(id, notes);
        if self.request.matching.scorer != Scorer::Hamming {
            return Ok(Some(score));
        }
        let given = self.request.matching.payload;
        let own = self
            .payload(id)?
            .filter(|it| !it.is_empty() && it.len() == given.len());
        let bits = own.map(|it| {
            it.iter()
                .zip(given)
                .map(|(a, b)| f64::from((a ^ b).count_ones()))
                .sum::<f64>()
        });
        let score = bits.map_or(0.0, |it| 1.0 / (it + 1.0));
        notes.replace(|| match bits {
            Some(bits) => format!(
                "String length is {}. Bit count is {bits}. Result is (1 / count + 1) = {score:.2}",
                given.len()
            ),
            None => "Payloads provided to scorer vary in length".to_owned(),
        });
        Ok(Some(score))
    }

    fn payload(&mut self, id: DocId) -> Result<Option<Bytes>> {
        let (index, meter) = (self.matcher.index, &mut *self.matcher.meter);
        let payload = meter.read(&index.docs[id].key, false, |it| {
            Ok(index.schema.payload_of(it))
        })?;
        meter.spend(payload.as_ref().map_or(0, Bytes::len), 1)?;
        Ok(payload)
    }

    /// The first `count` matches in `order`, and then by key. `sort` gives their values for that.
    pub(super) fn best(
        &mut self,
        count: usize,
        sort: Option<&Origin>,
        order: impl Fn(&Hit, &Hit) -> Ordering,
    ) -> Result<Vec<Hit>> {
        let docs = &self.matcher.index.docs;
        let order =
            |a: &Hit, b: &Hit| order(a, b).then_with(|| docs[a.id].key.cmp(&docs[b.id].key));
        let (mut hits, mut is_cut) = (Vec::<Hit>::new(), false);
        // First, so that a search that must not take long ends before it has wasted any time.
        self.matcher
            .meter
            .spend(self.matches.len() as usize * usize::from(count > 0), 20)?;
        for id in self.matches.iter().take_while(|_| count > 0) {
            let sort = sort.map_or(Ok(Value::Null), |it| self.matcher.sort_value(id, it))?;
            let hit = Hit {
                id,
                score: self.score(id)?,
                distance: None,
                sort,
            };
            if is_cut && order(&hit, &hits[count - 1]).is_gt() {
                continue;
            }
            self.matcher
                .meter
                .hold(size_of::<Hit>() + hit.sort.bytes())?;
            hits.push(hit);
            if hits.len() > 2 * count {
                hits.select_nth_unstable_by(count - 1, order);
                hits.drain(count..).for_each(|it| {
                    self.matcher
                        .meter
                        .release(size_of::<Hit>() + it.sort.bytes())
                });
                is_cut = true;
            }
        }
        self.matcher.meter.spend(hits.len(), 300)?;
        hits.sort_unstable_by(order);
        hits.truncate(count);
        Ok(hits)
    }

    /// The first `count` neighbours of the query's KNN.
    pub(super) fn neighbours(&mut self, count: usize) -> Result<Vec<Hit>> {
        let nearest = self.query.nearest.as_ref().expect("the caller has checked");
        let found = self
            .matcher
            .nearest(nearest, count.min(nearest.count), self.matches)?;
        found
            .into_iter()
            .map(|(id, distance)| {
                Ok(Hit {
                    id,
                    score: self.score(id)?,
                    distance: Some(distance),
                    sort: Value::Null,
                })
            })
            .collect()
    }

    /// A row without fields.
    pub(super) fn row(
        &self,
        Hit {
            id,
            score,
            distance,
            sort,
        }: Hit,
    ) -> Row {
        Row {
            key: Bytes::copy_from_slice(&self.matcher.index.docs[id].key),
            score,
            distance,
            sort,
            fields: Vec::new(),
            ..Row::default()
        }
    }

    /// FT.SEARCH. If no other index has rows, this one `is_alone`.
    pub(super) fn search(&mut self, search: &Search, is_alone: bool) -> Result<Part> {
        if let Some(excerpts) = &search.excerpts {
            highlight::check(&self.matcher.index.schema, search, excerpts)?;
        }
        let (end, is_by_distance) = (
            search.offset + search.count,
            search.is_by_distance(self.query),
        );
        let sort_origin = |run: &Self| {
            search
                .sort
                .as_ref()
                .map(|it| run.matcher.property(&it.name))
                .transpose()
        };
        let (hits, total) = match &self.query.nearest {
            Some(nearest) => {
                // With another order, any of the neighbours may come first.
                let mut hits = self.neighbours(if is_by_distance { end } else { usize::MAX })?;
                if let Some(origin) = sort_origin(self)? {
                    hits.iter_mut().try_for_each(|hit| {
                        self.matcher
                            .sort_value(hit.id, &origin)
                            .map(|it| hit.sort = it)
                    })?;
                }
                (hits, self.matcher.count_with_vector(nearest, self.matches)?)
            }
            None => {
                let order = |a: &Hit, b: &Hit| search.order((a.score, &a.sort), (b.score, &b.sort));
                (
                    self.best(end, sort_origin(self)?.as_ref(), order)?,
                    self.matches.len(),
                )
            }
        };
        self.matcher
            .spend_on_names(search.returned.as_ref().map_or(0, Vec::len))?;
        let loading = self.loading_of(search, sort_origin(self)?);
        let is_final = is_alone && (self.query.nearest.is_none() || is_by_distance);
        let mut rows = Vec::with_capacity(hits.len());
        for hit in hits {
            let (id, mut row) = (hit.id, self.row(hit));
            if !(is_final && rows.len() < search.offset) {
                self.fill(id, search, &loading, &mut row)?;
            }
            self.matcher.meter.hold(2 * row.bytes())?;
            rows.push(row);
        }
        Ok(Part {
            total,
            rows,
            ..Part::default()
        })
    }

    /// Adds to a row what the reply has of it.
    fn fill(&mut self, id: DocId, search: &Search, loading: &Loading, row: &mut Row) -> Result {
        if search.columns.fields {
            self.matcher.load(id, loading, true, row)?;
        }
        if let Some(excerpts) = &search.excerpts {
            self.highlight(id, search, excerpts, row)?;
        }
        if search.columns.payload {
            row.payload = self.payload(id)?;
        }
        if search.columns.explanation {
            let words = self.scoring.iter().flat_map(|it| &it.words.all);
            self.matcher
                .meter
                .spend(words.map(|it| 1 + it.terms.len()).sum(), 50)?;
            let mut notes = Notes {
                lines: Some(Vec::new()),
                words: None,
            };
            self.score_noting(id, &mut notes)?;
            row.explanation = notes.lines.and_then(|mut it| it.pop()).unwrap_or_default();
            self.matcher.meter.spend(row.explanation.bytes(), 10)?;
        }
        Ok(())
    }
}
