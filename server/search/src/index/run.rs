//! Runs a request on one index: matches, ranks, and loads the rows that may be in the result.

use std::cmp::Ordering;

use bytes::Bytes;

use super::load::{Loading, Origin};
use super::matching::Matcher;
use super::scoring::Scoring;
use super::{Column, DocId, Index};
use crate::aggregate::{self, Pipeline};
use crate::error::{Error, Result, shown};
use crate::part::{Part, Row};
use crate::query::Query;
use crate::request::{Aggregation, Hybrid, Kind, MAX_ROWS, Request, SCORE, Search, Stage, Verb};
use crate::source::{Meter, Source};
use crate::value::Value;

/// A document that was found, before its fields are read.
#[derive(Default)]
struct Hit {
    id: DocId,
    score: Option<f64>,
    distance: Option<f64>,
    sort: Value,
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
struct Run<'r, 'm, 's> {
    matcher: Matcher<'m, 's>,
    matches: &'r roaring::RoaringBitmap,
    /// `None` if no score is needed.
    scoring: Option<Scoring<'r>>,
    request: &'m Request<'m>,
    query: &'m Query<'m>,
}

impl<'m> Run<'_, 'm, '_> {
    fn score(&mut self, id: DocId) -> Result<Option<f64>> {
        let doc = &self.matcher.index.docs[id];
        self.matcher
            .meter
            .spend(1, self.scoring.as_ref().map_or(30, |it| it.cost_ns(doc)))?;
        Ok(self.scoring.as_mut().map(|it| it.score(doc)))
    }

    /// The first `count` matches in `order`, and then by key. `sort` gives their values for that.
    fn best(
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
    fn neighbours(&mut self, count: usize) -> Result<Vec<Hit>> {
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
    fn row(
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
        }
    }

    /// The fields of rows before those that the request names: the distances of its query.
    fn loading(&self, has_all: bool, converts_numbers: bool) -> Loading {
        let distances = self.matcher.distances.iter().enumerate();
        let fields = distances
            .map(|(nth, (name, _))| (Bytes::copy_from_slice(name), Origin::Distance(nth)))
            .collect();
        Loading {
            fields,
            has_all,
            converts_numbers,
            all_matches: self.request.dialect >= 3,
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
        let mut loading = self.loading(search.returned.is_none(), false);
        match (
            &search.returned,
            search.sort.as_ref().zip(sort_origin(self)?),
        ) {
            (Some(returned), _) => {
                loading.fields.clear();
                self.matcher.plan(returned, &mut loading);
            }
            (None, sort) => loading
                .fields
                .extend(sort.map(|(sort, origin)| (sort.name.clone(), origin))),
        }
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

    /// The fields that an aggregation names, and those of the schema that its steps use.
    fn loading_for(&self, aggregation: &Aggregation, given: &[Bytes]) -> Result<Loading> {
        let mut loading = self.loading(aggregation.loads_all, true);
        self.matcher.plan(&aggregation.loads, &mut loading);
        let is_known = |name: &Bytes| {
            given.contains(name) || aggregation.loads.iter().any(|it| it.name == name)
        };
        for name in aggregation
            .pipeline
            .inputs()
            .into_iter()
            .filter(|it| !is_known(it))
        {
            match self.matcher.property(&name) {
                Ok(origin) => loading.fields.push((name, origin)),
                Err(_) if aggregation.loads_all => {}
                Err(error) => return Err(error),
            }
        }
        Ok(loading)
    }

    fn aggregate(&mut self, aggregation: &Aggregation) -> Result<Part> {
        let pipeline = &aggregation.pipeline;
        let hits = match (&self.query.nearest, pipeline.first_rows()) {
            (Some(_), _) => Some(self.neighbours(usize::MAX)?),
            (None, Some(count)) => {
                Some(self.best(count, None, |a, b| aggregate::by_score(a.score, b.score))?)
            }
            (None, None) => None,
        };
        let given = Vec::from_iter(aggregation.adds_scores.then(|| Bytes::from_static(SCORE)));
        let loading = self.loading_for(aggregation, &given)?;
        // The other indexes may have nearer neighbours, so no step may drop any yet.
        let pipeline = Some(pipeline).filter(|_| self.query.nearest.is_none());
        let (mut part, mut bytes) = (Part::default(), 0);
        let is_cut = hits.is_some() && pipeline.is_some();
        let (mut chosen, mut all) = (hits.map(Vec::into_iter), self.matches.iter());
        while let Some(hit) = match &mut chosen {
            Some(hits) => hits.next(),
            None => all
                .next()
                .map(|id| {
                    self.score(id).map(|score| Hit {
                        id,
                        score,
                        ..Hit::default()
                    })
                })
                .transpose()?,
        } {
            let (id, mut row) = (hit.id, self.row(hit));
            row.fields.extend(
                given
                    .iter()
                    .map(|name| (name.clone(), Value::Number(row.score.unwrap_or(0.0)))),
            );
            self.matcher.load(id, &loading, false, &mut row)?;
            if pipeline.map_or(Ok(true), |it| it.run_on_row(&mut row, self.matcher.meter))? {
                part.total += 1;
                bytes += row.bytes();
                self.matcher.meter.hold(2 * row.bytes())?;
                part.rows.push(row);
                self.drop_surplus(pipeline, &mut part.rows, &mut bytes, 2)?;
            }
        }
        self.drop_surplus(pipeline, &mut part.rows, &mut bytes, 1)?;
        if is_cut {
            part.total = self.matches.len();
        }
        Ok(part)
    }

    /// Drops the rows that the next steps would drop, if there are `factor` times as many as they keep.
    fn drop_surplus(
        &mut self,
        pipeline: Option<&Pipeline>,
        rows: &mut Vec<Row>,
        bytes: &mut usize,
        factor: usize,
    ) -> Result {
        if let Some(pipeline) = pipeline.filter(|it| {
            it.kept_rows()
                .is_some_and(|kept| rows.len() > kept.saturating_mul(factor))
        }) {
            self.matcher.meter.spend(rows.len(), 200)?;
            pipeline.keep_first(rows);
            let left = rows.iter().map(Row::bytes).sum();
            self.matcher
                .meter
                .release(2 * (std::mem::replace(bytes, left) - left));
        }
        match rows.len() > MAX_ROWS * factor {
            true => Err(Error::too_many_rows()),
            false => Ok(()),
        }
    }

    /// The best documents by text, and the best by vector. [`Hybrid`] combines them.
    fn hybrid(&mut self, hybrid: &'m Hybrid<'m>) -> Result<Part> {
        let mut hits = self.best(hybrid.window, None, |a, b| {
            aggregate::by_score(a.score, b.score)
        })?;
        let mut matcher = Matcher::new(
            self.matcher.index,
            &self.request.matching,
            hybrid.vectors.text,
            &mut *self.matcher.meter,
        );
        let matches = matcher.filter(&hybrid.vectors.filter)?;
        let nearest = hybrid.vectors.nearest.as_ref().expect("VSIM has made it");
        let (by_text, within) = (hits.len(), hybrid.radius.unwrap_or(f64::INFINITY));
        let metric = matcher.metric(nearest)?;
        for (id, distance) in matcher
            .nearest(nearest, nearest.count.min(hybrid.window), &matches)?
            .into_iter()
            .filter(|it| it.1 <= within)
        {
            matcher.meter.spend(by_text, 1)?;
            let at = hits[..by_text]
                .iter()
                .position(|it| it.id == id)
                .unwrap_or_else(|| {
                    hits.push(Hit {
                        id,
                        ..Hit::default()
                    });
                    hits.len() - 1
                });
            (hits[at].distance, hits[at].sort) =
                (Some(distance), Value::Number(metric.similarity(distance)));
        }
        let loading = self.loading_for(&hybrid.aggregation, &hybrid.names())?;
        let mut rows = Vec::new();
        for hit in hits {
            let (id, mut row) = (hit.id, self.row(hit));
            self.matcher.load(id, &loading, true, &mut row)?;
            self.matcher.meter.hold(2 * row.bytes())?;
            rows.push(row);
        }
        Ok(Part {
            rows,
            ..Part::default()
        })
    }
}
