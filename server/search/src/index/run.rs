//! Runs a request on one index: matches, ranks, and loads the rows that may be in the result.

use std::cmp::Ordering;

use bytes::Bytes;

use super::load::Origin;
use super::matching::Matcher;
use super::scoring::Scoring;
use super::{Column, DocId, Index};
use crate::error::{Error, Result, shown};
use crate::part::{Part, Row};
use crate::query::Query;
use crate::request::{Kind, Request, Search, Stage, Verb};
use crate::source::{Meter, Source};
use crate::value::Value;

/// A document that was found, before its fields are read.
#[derive(Default)]
pub(super) struct Hit {
    pub(super) id: DocId,
    pub(super) score: Option<f64>,
    pub(super) distance: Option<f64>,
    pub(super) sort: Value,
}

impl Index {
    /// Returns this index's part of the result.
    pub fn run(&self, request: &Request<'_>, source: &mut dyn Source) -> Result<Part> {
        let meter = &mut Meter::new(source);
        let query = match &request.kind {
            Kind::Search(query, _) | Kind::Aggregate(query, _) | Kind::Hybrid(query, _) => query,
            Kind::Info => {
                return Ok(Part {
                    summary: self.summary(),
                    ..Part::default()
                });
            }
            Kind::TagValues(name) => return self.tag_values(name, meter),
            Kind::Keys => return self.keys_to_delete(meter),
        };
        let mut matcher = Matcher::new(self, &request.matching, query.text, meter);
        let matches = matcher.filter(&query.filter)?;
        let words = std::mem::take(&mut matcher.words);
        let own = self.statistics(&words);
        let statistics = match &request.stage {
            Stage::Count => {
                return Ok(Part {
                    statistics: own,
                    ..Part::default()
                });
            }
            Stage::Part(Some(statistics)) => statistics,
            Stage::Part(None) | Stage::Whole => &own,
        };
        let scoring = request
            .needs_scores()
            .then(|| Scoring::new(self, request.matching.scorer, &words, statistics));
        let mut run = Run {
            matcher,
            matches: &matches,
            scoring,
            request,
            query,
        };
        match &request.kind {
            Kind::Search(_, search) => run.search(search),
            Kind::Aggregate(_, aggregation) => run.aggregate(aggregation),
            Kind::Hybrid(_, hybrid) => run.hybrid(hybrid),
            _ => unreachable!("they have no query"),
        }
    }

    fn tag_values(&self, name: &[u8], meter: &mut Meter<'_>) -> Result<Part> {
        let Some(Column::Tags(tags)) = self
            .schema
            .field(name)
            .map(|(number, _)| &self.columns[number])
        else {
            return Err(Error::Reply(format!(
                "SEARCH_ATTR_BAD Not a tag field: `{}`",
                shown(name)
            )));
        };
        rows_of_keys(tags.texts(), meter)
    }

    /// The keys of FT.DROPINDEX DD, as many as are deleted in one round.
    fn keys_to_delete(&self, meter: &mut Meter<'_>) -> Result<Part> {
        rows_of_keys(
            self.live
                .iter()
                .take(Verb::MOST_KEYS)
                .map(|id| &*self.docs[id].key),
            meter,
        )
    }
}

fn rows_of_keys<'k>(keys: impl Iterator<Item = &'k [u8]>, meter: &mut Meter<'_>) -> Result<Part> {
    let row = |key| {
        let row = Row {
            key: Bytes::copy_from_slice(key),
            ..Row::default()
        };
        meter.hold(row.bytes()).map(|()| row)
    };
    Ok(Part {
        rows: keys.map(row).collect::<Result<_>>()?,
        ..Part::default()
    })
}

/// A request whose query has matched.
pub(super) struct Run<'r, 'm, 's> {
    pub(super) matcher: Matcher<'m, 's>,
    pub(super) matches: &'r roaring::RoaringBitmap,
    /// `None` if no score is needed.
    pub(super) scoring: Option<Scoring<'r>>,
    pub(super) request: &'m Request<'m>,
    pub(super) query: &'m Query<'m>,
}

impl Run<'_, '_, '_> {
    pub(super) fn score(&mut self, id: DocId) -> Result<Option<f64>> {
        let doc = &self.matcher.index.docs[id];
        self.matcher
            .meter
            .spend(1, self.scoring.as_ref().map_or(30, |it| it.cost_ns(doc)))?;
        Ok(self.scoring.as_mut().map(|it| it.score(doc)))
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

    fn search(&mut self, search: &Search) -> Result<Part> {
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
        let loading = self.loading_of(search, sort_origin(self)?);
        let is_final =
            self.request.stage == Stage::Whole && (self.query.nearest.is_none() || is_by_distance);
        let mut rows = Vec::with_capacity(hits.len());
        for hit in hits {
            let (id, mut row) = (hit.id, self.row(hit));
            if search.has_content() && !(is_final && rows.len() < search.offset) {
                self.matcher.load(id, &loading, true, &mut row)?;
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
}
