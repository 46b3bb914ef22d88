//! One index's share of FT.AGGREGATE and FT.HYBRID.

use bytes::Bytes;

use super::load::{Loading, Sortable};
use super::matching::Matcher;
use super::run::{Hit, Run};
use crate::aggregate::{self, Pipeline};
use crate::error::{Error, Result};
use crate::part::{Part, Row};
use crate::request::{Aggregation, Hybrid, MAX_ROWS, SCORE};
use crate::value::Value;

impl<'m> Run<'_, 'm, '_> {
    /// The fields that an aggregation names, and those of the schema that its steps use.
    fn loading_for(&self, aggregation: &Aggregation, given: &[Bytes]) -> Result<Loading> {
        let mut loading = self.loading(aggregation.loads_all, true);
        self.plan_distances(&mut loading);
        loading.names.extend(given.iter().cloned());
        for load in &aggregation.loads {
            self.matcher.plan(load, Sortable::Value, &mut loading);
        }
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
                Ok(origin) => loading.add(&name, origin, Sortable::Key),
                Err(_) if aggregation.loads_all => {}
                Err(error) => return Err(error),
            }
        }
        Ok(loading)
    }

    pub(super) fn aggregate(&mut self, aggregation: &Aggregation) -> Result<Part> {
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
    pub(super) fn hybrid(&mut self, hybrid: &'m Hybrid<'m>) -> Result<Part> {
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
