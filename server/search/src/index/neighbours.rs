//! Finds the documents near a vector. The codes name candidates, and their keys tell the exact distances.

use std::collections::BTreeSet;

use hashbrown::HashMap;
use roaring::RoaringBitmap;

use super::matching::Matcher;
use super::{Column, DocId, FieldId, ordered, values};
use crate::error::{Error, Result};
use crate::query::{Name, Nearest};
use crate::schema::{Metric, VectorSpec};
use crate::vector::{Candidate, Filter, Vectors, warm_cache};

/// The keys that are announced to the source at a time.
const READ_AHEAD: usize = 16;

impl<'m> Matcher<'m, '_> {
    /// A vector field, and a query's vector for it.
    fn vectors(&self, name: &Name, blob: &[u8]) -> Result<(FieldId, &'m Vectors, Vec<f64>)> {
        let (number, _) = self.field(name, "VECTOR")?;
        let Column::Vectors(vectors) = &self.index.columns[usize::from(number)] else {
            unreachable!("it is a VECTOR field")
        };
        let wrong = |reason| {
            Error::Reply(format!(
                "SEARCH_QUERY_BAD Error parsing vector similarity query: query {reason}."
            ))
        };
        Ok((number, vectors, vectors.spec.decode(blob).map_err(wrong)?))
    }

    /// Tells the source that the vectors of the first of these are about to be read, so that its waits for memory overlap.
    fn announce(&mut self, candidates: &[Candidate], field: FieldId) {
        let docs = candidates
            .iter()
            .take(READ_AHEAD)
            .map(|it| &self.index.docs[it.document]);
        let keys = Vec::from_iter(docs.map(|it| &*it.key).inspect(|it| warm_cache(*it)));
        self.meter
            .source
            .expect(&keys, &self.index.schema.fields[usize::from(field)].path);
    }

    /// The exact distance of a document: that of its nearest vector.
    fn distance(
        &mut self,
        id: DocId,
        field: FieldId,
        spec: &VectorSpec,
        query: &[f64],
    ) -> Result<f64> {
        let (doc, path) = (
            &self.index.docs[id],
            &self.index.schema.fields[usize::from(field)].path,
        );

        let vectors = self.meter.read(&doc.key, false, |it| {
            Ok(values::vectors(spec, &it.contents(path)?).unwrap_or_default())
        })?;
        self.meter.spend(vectors.len() * spec.dimensions, 2)?;
        Ok(vectors
            .iter()
            .map(|it| spec.distance(query, it))
            .fold(f64::INFINITY, f64::min))
    }

    /// The `candidates` that are within a distance of a vector.
    pub(super) fn vector_range(
        &mut self,
        name: &Name,
        radius: f64,
        blob: &[u8],
        yields: Option<&'m [u8]>,
        candidates: &RoaringBitmap,
    ) -> Result<RoaringBitmap> {
        let ((number, vectors, query), docs) = (self.vectors(name, blob)?, &self.index.docs);
        let filter = Filter {
            documents: candidates,
            is_all: candidates.len() == self.index.live.len(),
            nodes_of: &|id| docs[id].items(number),
        };
        let (mut found, mut distances) = (RoaringBitmap::new(), HashMap::new());
        for candidate in vectors.within(&query, radius, filter, self.meter)? {
            let id = candidate.document;
            if yields.is_none() && candidate.most <= radius {
                found.insert(id);
            } else if !found.contains(id)
                && let distance = self.distance(id, number, &vectors.spec, &query)?
                && distance <= radius
            {
                self.meter.hold(32)?;
                found.insert(id);
                distances.insert(id, distance);
            }
        }
        self.distances.extend(yields.map(|name| (name, distances)));
        Ok(found)
    }

    /// The `count` documents among `matches` that are nearest to a vector, in order, with their distances.
    pub(super) fn nearest(
        &mut self,
        nearest: &'m Nearest<'m>,
        count: usize,
        matches: &RoaringBitmap,
    ) -> Result<Vec<(DocId, f64)>> {
        let ((number, vectors, query), docs) = (
            self.vectors(&nearest.field, nearest.vector)?,
            &self.index.docs,
        );
        let graph = vectors.spec.graph.filter(|_| !nearest.is_exact);
        let ef = graph.map(|it| {
            nearest
                .ef_runtime
                .unwrap_or(it.ef_runtime)
                .max(nearest.count)
        });
        let filter = Filter {
            documents: matches,
            is_all: matches.len() == self.index.live.len(),
            nodes_of: &|id| docs[id].items(number),
        };
        let (mut best, mut seen, mut limit) = (BTreeSet::new(), RoaringBitmap::new(), u64::MAX);
        let candidates = vectors.nearest(&query, count, ef, filter, self.meter)?;
        for (nth, candidate) in candidates.iter().enumerate() {
            if count == 0 || ordered(candidate.least) > limit {
                break;
            }
            if nth % READ_AHEAD == 0 {
                self.announce(&candidates[nth..], number);
            }
            let id = candidate.document;
            if seen.insert(id) {
                let distance = self.distance(id, number, &vectors.spec, &query)?;
                best.insert((ordered(distance), &docs[id].key, id, distance.to_bits()));
                if best.len() > count {
                    best.pop_last();
                }
                limit = best
                    .last()
                    .filter(|_| best.len() == count)
                    .map_or(u64::MAX, |it| it.0);
            }
        }
        self.meter.hold(100 * best.len())?;
        let found: Vec<_> = best
            .into_iter()
            .map(|(_, _, id, distance)| (id, f64::from_bits(distance)))
            .collect();
        self.distances
            .insert(0, (&nearest.yields, found.iter().copied().collect()));
        Ok(found)
    }

    pub(super) fn metric(&self, nearest: &Nearest<'_>) -> Result<Metric> {
        Ok(self.vectors(&nearest.field, nearest.vector)?.1.spec.metric)
    }

    /// How many of `matches` have a vector for KNN.
    pub(super) fn count_with_vector(
        &self,
        nearest: &Nearest<'_>,
        matches: &RoaringBitmap,
    ) -> Result<u64> {
        let (number, _) = self.field(&nearest.field, "VECTOR")?;
        Ok(matches.intersection_len(&self.index.present[usize::from(number)]))
    }
}
