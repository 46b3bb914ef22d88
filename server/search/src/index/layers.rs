//! Runs a request on an index, or on an index that lags and a small one with the keys that have changed since.

use bytes::Bytes;
use prost::Message;
use roaring::RoaringBitmap;

use super::matching::Matcher;
use super::run::Run;
use super::scoring::Scoring;
use super::{Column, Index, explain};
use crate::aggregate::by_score;
use crate::error::{Error, Result, shown};
use crate::part::{Part, Row, Statistics};
use crate::profile::{Profile, ProfiledClause};
use crate::query::Query;
use crate::request::{Kind, Request, Scorer, Stage, Verb};
use crate::schema::KeyType;
use crate::source::{Meter, Source};

/// An index, and those of its documents that count.
#[derive(Clone, Copy)]
struct Layer<'l> {
    index: &'l Index,
    live: &'l RoaringBitmap,
}

/// What a layer must know of all layers.
struct Whole {
    /// `None` if its own counts are those of all documents.
    statistics: Option<Statistics>,
    best_score: f64,
    /// Its rows are not merged with any others.
    is_alone: bool,
}

impl Index {
    /// Returns this index's part of the result.
    pub fn run(&self, request: &Request<'_>, source: &mut dyn Source) -> Result<Part> {
        run(&[self.layer()], request, &mut Meter::new(source))
    }

    /// The same, as if the `stale` keys were removed, and then the documents of `newer` put.
    pub fn run_with(
        &self,
        newer: &Self,
        stale: &[&[u8]],
        request: &Request<'_>,
        source: &mut dyn Source,
    ) -> Result<Part> {
        let meter = &mut Meter::new(source);
        meter.spend(stale.len(), 200)?;
        let hidden = RoaringBitmap::from_iter(stale.iter().filter_map(|it| self.id(it)));
        run(
            &[
                Layer {
                    index: self,
                    live: &(&self.live - hidden),
                },
                newer.layer(),
            ],
            request,
            meter,
        )
    }

    fn layer(&self) -> Layer<'_> {
        Layer {
            index: self,
            live: &self.live,
        }
    }
}

fn run(layers: &[Layer<'_>], request: &Request<'_>, meter: &mut Meter<'_>) -> Result<Part> {
    if request.expands && layers[0].index.schema.key_type != KeyType::Json {
        return Err(Error::coded(
            "SEARCH_VALUE_BAD",
            "EXPAND format is only supported with JSON",
        ));
    }
    let statistics = match &request.stage {
        Stage::Count => {
            return Ok(Part {
                statistics: count(layers, request, meter)?,
                ..Part::default()
            });
        }
        Stage::Part(Some(_)) if request.matching.scorer == Scorer::Bm25ByBest => {
            return Err(Error::coded(
                "ERR",
                "BM25STD.NORM is not supported in a sharded cluster. Use BM25STD.TANH",
            ));
        }
        Stage::Part(Some(statistics)) => Some(statistics.clone()),
        _ if layers.len() > 1 && request.needs_statistics() => Some(count(layers, request, meter)?),
        _ => None,
    };
    let mut whole = Whole {
        statistics,
        best_score: 1.0,
        is_alone: layers.len() == 1 && request.stage == Stage::Whole,
    };
    if let Some(query) = request
        .query()
        .filter(|_| request.matching.scorer == Scorer::Bm25ByBest && request.needs_scores())
    {
        let mut best = 0.0;
        for layer in layers {
            let (hits, _) = layer.with_matches(request, query, &whole, meter, |run| {
                run.best(1, None, |a, b| by_score(a.score, b.score))
            })?;
            best = hits.iter().filter_map(|it| it.score).fold(best, f64::max);
        }
        whole.best_score = best;
    }
    let mut all = layers[0].part(request, &whole, meter)?;
    for layer in &layers[1..] {
        let part = layer.part(request, &whole, meter)?;
        all.total += part.total;
        all.rows.extend(part.rows);
        all.profiles.extend(part.profiles);
        all.summary.add(part.summary);
    }
    if request.query().is_some() && !matches!(request.kind, Kind::Explain(_)) {
        layers[0].index.figures.note_use(Some(request.dialect));
    }
    Ok(all)
}

fn count(layers: &[Layer<'_>], request: &Request<'_>, meter: &mut Meter<'_>) -> Result<Statistics> {
    let mut sum = Statistics::default();
    for layer in layers {
        let mut matcher = Matcher::new(layer.index, layer.live, &request.matching, meter);
        request
            .query()
            .map(|it| matcher.plan_query(&it.filter))
            .transpose()?;
        sum.add(&matcher.statistics()?);
    }
    Ok(sum)
}

impl Layer<'_> {
    fn part(self, request: &Request<'_>, whole: &Whole, meter: &mut Meter<'_>) -> Result<Part> {
        let Self { index, live } = self;
        let query = match &request.kind {
            Kind::Search(query, _) | Kind::Aggregate(query, _) | Kind::Hybrid(query, _) => query,
            Kind::Explain(query) | Kind::Spelling(query, _) => {
                let mut matcher = Matcher::new(index, live, &request.matching, meter);
                let root = matcher.plan_query(&query.filter)?;
                if let Kind::Spelling(_, spelling) = &request.kind {
                    return matcher.check_spelling(spelling);
                }
                let text = matcher.explain(query, root.as_ref())?;
                return rows_of_keys(std::iter::once(text.as_bytes()), meter);
            }
            Kind::Info => {
                index.figures.note_use(None);
                let mut summary = index.summary();
                summary.documents = live.len();
                return Ok(Part {
                    summary,
                    ..Part::default()
                });
            }
            Kind::TagValues(name) => return self.tag_values(name, meter),
            Kind::Keys => {
                return rows_of_keys(
                    live.iter()
                        .take(Verb::MOST_KEYS)
                        .map(|id| &*index.docs[id].key),
                    meter,
                );
            }
        };
        let (mut part, profile) =
            self.with_matches(request, query, whole, meter, |run| {
                match &run.request.kind {
                    Kind::Search(_, search) => run.search(search, whole.is_alone),
                    Kind::Aggregate(_, aggregation) => run.aggregate(aggregation),
                    Kind::Hybrid(_, hybrid) => run.hybrid(hybrid),
                    _ => unreachable!("they rank nothing"),
                }
            })?;
        let rows = part.rows.len() as u64;
        part.profiles
            .extend(profile.map(|it| Profile { rows, ..it }.encode_to_vec().into()));
        Ok(part)
    }

    /// Finds the matches of a query, and returns what `rank` makes of them.
    fn with_matches<T>(
        self,
        request: &Request<'_>,
        query: &Query<'_>,
        whole: &Whole,
        meter: &mut Meter<'_>,
        rank: impl FnOnce(&mut Run<'_, '_, '_>) -> Result<T>,
    ) -> Result<(T, Option<Profile>)> {
        let mut matcher = Matcher::new(self.index, self.live, &request.matching, meter);
        matcher.keeps_matches = request.needs_scores();
        let mut root = matcher.plan_query(&query.filter)?;
        let matches = matcher.find(root.as_mut())?;
        let statistics = match &whole.statistics {
            _ if !matcher.keeps_matches => None,
            None => Some(matcher.statistics()?),
            given => given.clone(),
        };
        let words = std::mem::take(&mut matcher.words);
        let mut scoring = root
            .as_ref()
            .zip(statistics)
            .map(|(root, it)| Scoring::new(self.index, &request.matching, root, &words, it));
        scoring.iter_mut().for_each(|it| it.best = whole.best_score);
        let mut run = Run {
            matcher,
            matches: &matches,
            scoring,
            scored: 0,
            request,
            query,
        };
        let ranked = rank(&mut run)?;
        let profile = request.is_profiled.then(|| {
            let mut clauses = Vec::from_iter(query.nearest.as_ref().map(|nearest| {
                ProfiledClause {
                    kind: "VECTOR".to_owned(),
                    term: Some(shown(&nearest.field.text)),
                    matches: run
                        .matcher
                        .distances
                        .first()
                        .map_or(0, |(_, it)| it.len() as u64),
                    children: root.is_some().into(),
                }
            }));
            root.iter()
                .for_each(|it| explain::profile(it, &words, &mut clauses));
            Profile {
                matches: clauses
                    .first()
                    .filter(|_| query.nearest.is_some())
                    .map_or(matches.len(), |it| it.matches),
                clauses,
                scored: run.scored,
                rows: 0,
            }
        });
        Ok((ranked, profile))
    }

    fn tag_values(self, name: &[u8], meter: &mut Meter<'_>) -> Result<Part> {
        let reason = match self
            .index
            .schema
            .field(name)
            .map(|(number, _)| &self.index.columns[number])
        {
            Some(Column::Tags(tags)) => {
                return rows_of_keys(
                    tags.all()
                        .filter(|it| tags.is_in(*it, self.live))
                        .map(|it| tags.text(it)),
                    meter,
                );
            }
            Some(_) => "Not a tag field",
            None => "No such field",
        };
        Err(Error::coded(
            "SEARCH_ATTR_BAD",
            format!("{reason}: `{}`", shown(name)),
        ))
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
