//! One index's share of FT.AGGREGATE and FT.HYBRID.

use bytes::Bytes;
use hashbrown::{HashMap, HashSet};

use super::DocId;
use super::load::{Loading, Sortable};
use super::run::{Hit, Run};
use crate::aggregate::{self, Pipeline};
use crate::error::Result;
use crate::part::Part;
use crate::request::{Aggregation, Hybrid, SCORE};
use crate::schema::KeyType;
use crate::value::Value;

impl<'m> Run<'_, 'm, '_> {
    /// The fields that an aggregation names, and those of the schema that its steps use.
    fn loading_for(&mut self, aggregation: &Aggregation, given: &[Bytes]) -> Result<Loading> {
        let mut loading = self.loading(aggregation.loads_all, true);
        self.plan_distances(&mut loading);
        loading.names.extend(given.iter().cloned());
        self.matcher
            .spend_on_names(aggregation.loads.len() + aggregation.inputs.len())?;
        for load in &aggregation.loads {
            let sortable = match aggregation.is_loaded_late(&load.name) {
                true => Sortable::Both,
                false => Sortable::Value,
            };
            self.matcher.plan(load, sortable, &mut loading);
        }
        let schema = &self.matcher.index.schema;
        let sortable = match aggregation.loads_all && schema.key_type == KeyType::Hash {
            true => Sortable::Value,
            false => Sortable::Key,
        };
        let loaded: HashSet<_> = aggregation
            .loads
            .iter()
            .map(|it| &it.name)
            .chain(given)
            .collect();
        for (name, role) in aggregation
            .inputs
            .iter()
            .filter(|it| !loaded.contains(&it.0))
        {
            match self.matcher.property(name) {
                Ok(origin) => loading.add(name, origin, sortable),
                Err(_)
                    if aggregation.loads_all
                        && (schema.key_type == KeyType::Hash || name == "$") => {}
                Err(_) => return Err(role.unknown(name)),
            }
        }
        Ok(loading)
    }

    /// The words of the query that a document has.
    fn words_of(&mut self, id: DocId) -> Result<Value> {
        let matched = self.matched_words(id)?;
        let all = &self.scoring.as_ref().expect("words need scores").words.all;
        let words = Value::List(
            matched
                .into_iter()
                .map(|it| Value::text_of(&all[it].text))
                .collect(),
        );
        self.matcher.meter.spend(words.bytes(), 1)?;
        Ok(words)
    }

    pub(super) fn aggregate(&mut self, aggregation: &Aggregation) -> Result<Part> {
        let (no_steps, first_rows) = (Pipeline::default(), aggregation.pipeline.first_rows());
        // Scores that only `matched_terms()` has asked for do not rank.
        let shown = |score: Option<f64>| score.filter(|_| aggregation.adds_scores);
        let (pipeline, hits) = match (&self.query.nearest, first_rows) {
            // The other indexes may have nearer neighbours, so no step may run yet.
            (Some(_), _) => (&no_steps, Some(self.neighbours(usize::MAX)?)),
            (None, Some(count)) => (
                &aggregation.pipeline,
                Some(self.best(count, None, |a, b| {
                    aggregate::by_score(shown(a.score), shown(b.score))
                })?),
            ),
            (None, None) => (&aggregation.pipeline, None),
        };
        let score = aggregation.adds_scores.then(|| Bytes::from_static(SCORE));
        let loading = self.loading_for(aggregation, score.as_slice())?;
        let mut intake = pipeline.intake();
        let mut add = |run: &mut Self, hit: Hit| {
            let (id, mut row) = (hit.id, run.row(hit));
            row.score = shown(row.score);
            if aggregation.needs_words {
                row.explanation = run.words_of(id)?;
            }
            if let Some(name) = &score {
                row.set(name, Value::Number(row.score.unwrap_or(0.0)));
            }
            run.matcher.load(id, &loading, false, &mut row)?;
            intake.add(row, run.matcher.meter)
        };
        match hits {
            Some(hits) => hits.into_iter().try_for_each(|hit| add(self, hit))?,
            None => {
                for id in self.matches {
                    let score = self.score(id)?;
                    add(
                        self,
                        Hit {
                            id,
                            score,
                            ..Hit::default()
                        },
                    )?;
                }
            }
        }
        let mut part = intake.finish(self.matcher.meter)?;
        if first_rows.is_some() && self.query.nearest.is_none() {
            part.total = self.matches.len();
        }
        Ok(part)
    }

    /// The best documents by text, and the best by vector. [`Hybrid`] combines them.
    pub(super) fn hybrid(&mut self, hybrid: &'m Hybrid<'m>) -> Result<Part> {
        let mut hits = self.best(hybrid.window, None, |a, b| {
            aggregate::by_score(a.score, b.score)
        })?;
        let mut matcher = self.matcher.sibling();
        let matches = matcher.filter(&hybrid.vectors.filter)?;
        let nearest = hybrid.vectors.nearest.as_ref().expect("VSIM has made it");
        let within = hybrid.radius.unwrap_or(f64::INFINITY);
        let by_text: HashMap<_, _> = hits.iter().map(|it| it.id).zip(0..).collect();
        let metric = matcher.metric(nearest)?;
        for (id, distance) in matcher
            .nearest(nearest, nearest.count.min(hybrid.window), &matches)?
            .into_iter()
            .filter(|it| it.1 <= within)
        {
            let at = by_text.get(&id).copied().unwrap_or_else(|| {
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
            if hybrid.aggregation.needs_words && row.score.is_some() {
                row.explanation = self.words_of(id)?;
            }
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
