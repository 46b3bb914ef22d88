//! FT.HYBRID: one ranking from a search for text and one for a vector.

use bytes::Bytes;

use super::{Aggregation, KEY, Kind, Load, MAX_ROWS, Options, SCORE, Scorer};
use crate::aggregate;
use crate::args::Args;
use crate::error::{Error, Result, shown};
use crate::part::{Found, Row};
use crate::query::{Name, Nearest, Query};
use crate::schema::MAX_EF;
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

/// The arguments of VSIM.
struct Similarity<'a> {
    field: &'a [u8],
    vector: &'a [u8],
    count: usize,
    ef_runtime: Option<usize>,
    radius: Option<f64>,
    filter: &'a [u8],
    yields: Option<Bytes>,
}

/// Takes `YIELD_SCORE_AS name`, if that follows.
fn yields(args: &mut Args<'_, '_>, name: &mut Option<Bytes>) -> Result<bool> {
    let follows = args.flag("YIELD_SCORE_AS");
    if follows {
        *name = Some(Bytes::copy_from_slice(args.bytes()?));
    }
    Ok(follows)
}

fn expect(args: &mut Args<'_, '_>, word: &'static str) -> Result {
    args.choice(&[(word, ())])
}

impl<'a> Similarity<'a> {
    fn parse(args: &mut Args<'a, 'a>) -> Result<Self> {
        expect(args, "VSIM")?;
        let field = args.parsed("a field with @", |it| it.strip_prefix(b"@"))?;
        let mut it = Self {
            field,
            vector: args.bytes()?,
            count: 10,
            ef_runtime: None,
            radius: None,
            filter: b"*",
            yields: None,
        };
        if args.any_flag(&["KNN", "RANGE"]).is_some() {
            let mut list = args.list()?;
            while !list.is_empty() {
                match list.any_flag(&["K", "EF_RUNTIME", "RADIUS", "EPSILON"]) {
                    Some("K") => it.count = list.integer(1..=MAX_ROWS)?,
                    Some("EF_RUNTIME") => it.ef_runtime = Some(list.integer(1..=MAX_EF)?),
                    Some("RADIUS") => (it.radius, it.count) = (Some(list.number()?), MAX_ROWS),
                    Some(_) => drop(list.number()?),
                    None if yields(&mut list, &mut it.yields)? => {}
                    None => return Err(list.unknown()),
                }
            }
        }
        if args.flag("FILTER") {
            it.parse_filter(args)?;
        }
        yields(args, &mut it.yields)?;
        Ok(it)
    }

    /// Takes a query, or a list of a query and options that only tune Redis.
    fn parse_filter(&mut self, args: &mut Args<'a, 'a>) -> Result {
        if !args
            .peek()
            .is_some_and(|it| it.iter().all(u8::is_ascii_digit))
        {
            self.filter = args.bytes()?;
            return Ok(());
        }
        let mut list = args.list()?;
        self.filter = list.bytes()?;
        while list.any_flag(&["POLICY", "BATCH_SIZE"]).is_some() {
            list.bytes()?;
        }
        match list.is_empty() {
            true => Ok(()),
            false => Err(list.unknown()),
        }
    }
}

impl<'a> Hybrid<'a> {
    pub(super) fn parse(args: &mut Args<'a, 'a>, options: &mut Options<'a>) -> Result<Kind<'a>> {
        expect(args, "SEARCH")?;
        let (text, mut of_text, mut combined) = (args.bytes()?, None, None);
        loop {
            if args.flag("SCORER") {
                options.matching.scorer = Scorer::parse(args)?;
            } else if !yields(args, &mut of_text)? {
                break;
            }
        }
        let similarity = Similarity::parse(args)?;
        let (fusion, window) = Self::parse_fusion(args, &mut combined)?;
        let mut aggregation = Aggregation::default();
        while !args.is_empty() {
            args.refuse(&["WITHCURSOR"])?;
            if !args.flag("NOSORT") {
                aggregation.parse_option(args, options)?;
            }
        }
        aggregation.pipeline.bind(&options.parameters)?;
        aggregation.pipeline.limit_by_default();
        if aggregation.loads.is_empty() && !aggregation.loads_all {
            let names = [KEY].into_iter().chain(combined.is_none().then_some(SCORE));
            aggregation
                .loads
                .extend(names.map(Bytes::from_static).map(|it| Load {
                    path: it.clone(),
                    name: it,
                }));
        }
        let vector = match similarity
            .vector
            .strip_prefix(b"$")
            .and_then(|name| options.parameters.get(name))
        {
            Some(vector) => vector,
            None => similarity.vector,
        };
        let mut vectors = options.query(similarity.filter)?;
        if vectors.nearest.is_some() {
            return Err(Error::argument(format!(
                "The FILTER of VSIM may not have KNN: `{}`",
                shown(similarity.filter)
            )));
        }
        vectors.nearest = Some(Nearest {
            count: similarity.count.min(window),
            field: Name {
                text: similarity.field.to_vec(),
                offset: 0,
            },
            vector,
            ef_runtime: similarity.ef_runtime,
            is_exact: similarity.radius.is_some(),
            yields: Default::default(),
        });
        let query = options.query(text)?;
        if !query.distances.is_empty() {
            return Err(Error::argument(
                "The query of SEARCH may not search for vectors: use VSIM",
            ));
        }
        let yields = [of_text, similarity.yields, combined];
        Ok(Kind::Hybrid(
            query,
            Self {
                vectors,
                radius: similarity.radius,
                window,
                aggregation,
                fusion,
                yields,
            }
            .into(),
        ))
    }

    /// Takes COMBINE, if that follows. Also returns the window.
    fn parse_fusion(args: &mut Args<'_, '_>, name: &mut Option<Bytes>) -> Result<(Fusion, usize)> {
        let (mut fusion, mut window) = (Fusion::ReciprocalRank { constant: 60.0 }, 20);
        if !args.flag("COMBINE") {
            return Ok((fusion, window));
        }
        fusion = args.choice(&[
            ("RRF", fusion),
            (
                "LINEAR",
                Fusion::Linear {
                    alpha: 0.3,
                    beta: 0.7,
                },
            ),
        ])?;
        let has_list = args
            .peek()
            .is_some_and(|it| it.first().is_some_and(u8::is_ascii_digit));
        let mut list = if has_list {
            args.list()?
        } else {
            Args::new(&[], "COMBINE")
        };
        while !list.is_empty() {
            match &mut fusion {
                Fusion::ReciprocalRank { constant } if list.flag("CONSTANT") => {
                    *constant = list.number()?
                }
                Fusion::Linear { alpha, .. } if list.flag("ALPHA") => *alpha = list.number()?,
                Fusion::Linear { beta, .. } if list.flag("BETA") => *beta = list.number()?,
                _ if list.flag("WINDOW") => window = list.integer(1..=MAX_ROWS)?,
                _ if yields(&mut list, name)? => {}
                _ => return Err(list.unknown()),
            }
        }
        yields(args, name)?;
        Ok((fusion, window))
    }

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
        let shows_score =
            self.aggregation.loads(&score) || self.aggregation.pipeline.inputs().contains(&score);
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
        self.aggregation.pipeline.run_all(rows, meter)
    }
}
