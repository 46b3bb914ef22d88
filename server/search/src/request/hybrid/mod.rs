//! FT.HYBRID: one ranking from a search for text and one for a vector.

mod parse;

use bytes::Bytes;

use super::{Aggregation, SCORE};
use crate::aggregate;
use crate::error::Result;
use crate::part::{Found, Row};
use crate::query::Query;
use crate::source::Meter;
use crate::value::Value;

/// How two rankings become one score.
#[derive(Clone, Copy, Debug)]
enum Fusion {
    /// The sum of 1 / (constant + rank).
    ReciprocalRank { constant: f64 },
    /// A weighted sum of the score and the similarity.
    Linear { alpha: f64, beta: f64 },
}

/// The arguments of FT.HYBRID besides its query for text.
#[derive(Debug)]
pub(crate) struct Hybrid<'a> {
    /// The filter and the neighbours of VSIM.
    pub(crate) vectors: Query<'a>,
    pub(crate) radius: Option<f64>,
    /// How many documents each ranking has.
    pub(crate) window: usize,
    pub(crate) aggregation: Aggregation,
    fusion: Fusion,
    /// The names of the score for text, the similarity, and their combination.
    yields: [Option<Bytes>; 3],
}

impl Hybrid<'_> {
    /// The fields that [`Self::finish`] adds to rows.
    pub(crate) fn names(&self) -> Vec<Bytes> {
        self.yields
            .iter()
            .flatten()
            .cloned()
            .chain([Bytes::from_static(SCORE)])
            .collect()
    }

    /// Each row has its score for text, or its distance and its similarity, or both.
    pub(super) fn finish(&self, mut rows: Vec<Row>, meter: &mut Meter<'_>) -> Result<Found> {
        let count = self.vectors.nearest.as_ref().map_or(0, |it| it.count);
        // For each row and ranking: its rank, and its score or similarity.
        let mut places = vec![[None; 2]; rows.len()];
        let mut ranked: Vec<_> = (0..rows.len()).collect();
        ranked.sort_by(|a, b| aggregate::first_order(&rows[*a], &rows[*b]));
        for (rank, &at) in (1..).zip(
            ranked
                .iter()
                .filter(|it| rows[**it].score.is_some())
                .take(self.window),
        ) {
            places[at][0] = rows[at].score.map(|it| (f64::from(rank), it));
        }
        ranked.retain(|it| rows[*it].distance.is_some());
        ranked.sort_by(|a, b| {
            rows[*a]
                .distance
                .partial_cmp(&rows[*b].distance)
                .unwrap_or(std::cmp::Ordering::Equal)
                .then(rows[*a].key.cmp(&rows[*b].key))
        });
        for (rank, &at) in (1..).zip(ranked.iter().take(count)) {
            places[at][1] = rows[at].sort.number().map(|it| (f64::from(rank), it));
        }
        let score = Bytes::from_static(SCORE);
        let shows_score = self.aggregation.names(SCORE);
        for (row, places) in rows.iter_mut().zip(places) {
            let of = |nth: usize| match (places[nth], self.fusion) {
                (None, _) => 0.0,
                (Some((rank, _)), Fusion::ReciprocalRank { constant }) => 1.0 / (constant + rank),
                (Some((_, value)), Fusion::Linear { alpha, beta }) => value * [alpha, beta][nth],
            };
            row.score = places.iter().any(Option::is_some).then(|| of(0) + of(1));
            let names = self
                .yields
                .iter()
                .map(Option::as_ref)
                .chain([shows_score.then_some(&score)]);
            for (name, value) in names.zip([
                places[0].map(|it| it.1),
                places[1].map(|it| it.1),
                row.score,
                row.score,
            ]) {
                name.zip(value)
                    .into_iter()
                    .for_each(|(name, value)| row.set(name, Value::Number(value)));
            }
        }
        rows.retain(|it| it.score.is_some());
        rows.sort_by(aggregate::first_order);
        let found = self.aggregation.pipeline.run_all(rows, meter)?;
        self.aggregation.present(found, meter)
    }
}
