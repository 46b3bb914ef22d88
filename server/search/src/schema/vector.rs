//! The options of a vector field.

use crate::args::Args;
use crate::error::{Error, Result};

const MAX_DIMENSIONS: usize = 32_768;
const MAX_LINKS: usize = 512;
/// The limit of `EF_CONSTRUCTION` and `EF_RUNTIME`.
pub(crate) const MAX_EF: usize = 4096;

/// The options of a vector field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VectorSpec {
    /// The type of the numbers.
    pub element: VectorType,
    /// How many numbers a vector has.
    pub dimensions: usize,
    /// How distances are computed.
    pub metric: Metric,
    /// `None` for FLAT.
    pub graph: Option<Graph>,
}

/// The options of HNSW.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Graph {
    /// `M`: the links of a node on each upper layer. The lowest has twice as many.
    pub links: usize,
    /// The candidates that an insertion keeps.
    pub ef_construction: usize,
    /// The candidates that a search keeps, unless its query says otherwise.
    pub ef_runtime: usize,
}

/// The type of a vector's numbers. In hashes and queries they are little endian.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub enum VectorType {
    Float32,
    Float64,
    Float16,
    BFloat16,
    Int8,
    UInt8,
}

/// A kind of distance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    /// The square of the Euclidean distance.
    L2,
    /// One minus the inner product.
    InnerProduct,
    /// One minus the cosine.
    Cosine,
}

const VECTOR_TYPES: &[(&str, VectorType)] = &[
    ("FLOAT32", VectorType::Float32),
    ("FLOAT64", VectorType::Float64),
    ("FLOAT16", VectorType::Float16),
    ("BFLOAT16", VectorType::BFloat16),
    ("INT8", VectorType::Int8),
    ("UINT8", VectorType::UInt8),
];
const METRICS: &[(&str, Metric)] = &[
    ("L2", Metric::L2),
    ("IP", Metric::InnerProduct),
    ("COSINE", Metric::Cosine),
];

const COMPRESSIONS: [&str; 7] = [
    "LVQ4",
    "LVQ8",
    "LVQ4x4",
    "LVQ4x8",
    "LeanVec4x8",
    "LeanVec8x8",
    "GlobalSQ8",
];

fn name_of<T: PartialEq>(names: &[(&'static str, T)], meaning: T) -> &'static str {
    names
        .iter()
        .find(|(_, it)| *it == meaning)
        .expect("all are listed")
        .0
}

impl VectorType {
    /// Its name in a schema.
    pub fn name(self) -> &'static str {
        name_of(VECTOR_TYPES, self)
    }
}

impl Metric {
    /// Its name in a schema.
    pub fn name(self) -> &'static str {
        name_of(METRICS, self)
    }

    /// A number from 0 to 1 that falls with the distance, for vectors of length 1.
    pub(crate) fn similarity(self, distance: f64) -> f64 {
        match self {
            Self::L2 => 1.0 / (1.0 + distance),
            Self::InnerProduct | Self::Cosine => 1.0 - distance / 2.0,
        }
    }
}

impl VectorSpec {
    pub(super) fn parse(args: &mut Args<'_, '_>) -> Result<Self> {
        args.refuse_below_level(&["SVS-VAMANA"])?;
        // It promises approximate neighbours from a graph over compressed vectors, and so does HNSW here.
        let is_vamana = args.flag("SVS-VAMANA");
        let has_graph = is_vamana
            || args
                .of("vector similarity algorithm")
                .choice(&[("FLAT", false), ("HNSW", true)])?;
        let (mut element, mut dimensions, mut metric) = (None, None, None);
        let mut graph = Graph {
            links: 16,
            ef_construction: 200,
            ef_runtime: 10,
        };
        let mut args = args.of("vector similarity number of parameters").list()?;
        while !args.is_empty() {
            if args.flag("TYPE") {
                element = Some(args.choice(VECTOR_TYPES)?);
            } else if args.flag("DIM") {
                dimensions = Some(args.integer(1..=MAX_DIMENSIONS)?);
            } else if args.flag("DISTANCE_METRIC") {
                metric = Some(args.choice(METRICS)?);
            } else if has_graph && args.flag("M") {
                graph.links = args.integer(2..=MAX_LINKS)?;
            } else if has_graph && args.flag("EF_CONSTRUCTION") {
                graph.ef_construction = args.integer(1..=MAX_EF)?;
            } else if has_graph && args.flag("EF_RUNTIME") {
                graph.ef_runtime = args.integer(1..=MAX_EF)?;
            } else if is_vamana && args.flag("GRAPH_MAX_DEGREE") {
                graph.links = (args.integer(1..=2 * MAX_LINKS)? / 2).max(2);
            } else if is_vamana && args.flag("CONSTRUCTION_WINDOW_SIZE") {
                graph.ef_construction = args.integer(1..=MAX_EF)?;
            } else if is_vamana && args.flag("SEARCH_WINDOW_SIZE") {
                graph.ef_runtime = args.integer(1..=MAX_EF)?;
            } else if is_vamana && args.flag("COMPRESSION") {
                // Redis Open Source takes each of them as 8 bits for a number, and so do all codes here.
                args.choice(&COMPRESSIONS.map(|it| (it, ())))?;
            } else if is_vamana && args.any_flag(&["TRAINING_THRESHOLD", "REDUCE"]).is_some() {
                args.integer(1..=usize::MAX)?;
            } else if args
                .any_flag(&["INITIAL_CAP", "BLOCK_SIZE", "EPSILON"])
                .is_some()
            {
                // Memory grows as needed, and ranges are exact.
                args.number()?;
            } else {
                return Err(args.unknown());
            }
        }
        let missing = |name| {
            Error::argument(format!(
                "Missing mandatory parameter: cannot create a vector field without {name}"
            ))
        };
        Ok(Self {
            element: element.ok_or_else(|| missing("TYPE"))?,
            dimensions: dimensions.ok_or_else(|| missing("DIM"))?,
            metric: metric.ok_or_else(|| missing("DISTANCE_METRIC"))?,
            graph: has_graph.then_some(graph),
        })
    }
}
