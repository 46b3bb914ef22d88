//! Vectors as their keys have them, and their exact distances.

use half::{bf16, f16};

use super::processor::{vectorized, warm_all};
use crate::schema::{Metric, VectorSpec, VectorType};

/// For the cosine, a vector with a smaller sum of squares counts as zeros. The product of two such sums would lose its precision.
pub(super) const LEAST_SQUARES: f64 = 1e-150;

impl VectorType {
    pub(crate) fn bytes(self) -> usize {
        match self {
            Self::Int8 | Self::UInt8 => 1,
            Self::Float16 | Self::BFloat16 => 2,
            Self::Float32 => 4,
            Self::Float64 => 8,
        }
    }

    /// The nearest number that this type has. `None` if it is a type of integers without this one.
    pub(crate) fn round(self, number: f64) -> Option<f64> {
        match self {
            Self::Float64 => Some(number),
            Self::Float32 => Some((number as f32).into()),
            // In two steps, as Redis does. `from_f64` rounds differently on different processors.
            Self::Float16 => Some(f16::from_f32(number as f32).into()),
            Self::BFloat16 => Some(bf16::from_f32(number as f32).into()),
            Self::Int8 => Some((number as i8).into()).filter(|it| *it == number),
            Self::UInt8 => Some((number as u8).into()).filter(|it| *it == number),
        }
    }
}

impl VectorSpec {
    /// The numbers of a vector in its binary form, or what is wrong with it.
    pub(crate) fn decode(&self, blob: &[u8]) -> Result<Vec<f64>, String> {
        fn each<const N: usize, T: Into<f64>>(
            blob: &[u8],
            decode: impl Fn([u8; N]) -> T,
        ) -> Vec<f64> {
            warm_all(blob);
            blob.as_chunks()
                .0
                .iter()
                .map(|it| decode(*it).into())
                .collect()
        }
        let expected = self.dimensions * self.element.bytes();
        if blob.len() != expected {
            return Err(format!(
                "vector blob size ({}) does not match index's expected size ({expected})",
                blob.len()
            ));
        }
        self.check(match self.element {
            VectorType::Float32 => each(blob, f32::from_le_bytes),
            VectorType::Float64 => each(blob, f64::from_le_bytes),
            VectorType::Float16 => each(blob, f16::from_le_bytes),
            VectorType::BFloat16 => each(blob, bf16::from_le_bytes),
            VectorType::Int8 => each(blob, i8::from_le_bytes),
            VectorType::UInt8 => each(blob, u8::from_le_bytes),
        })
    }

    /// Refuses a vector that has no distances. The bound keeps all squares finite.
    pub(crate) fn check(&self, vector: Vec<f64>) -> Result<Vec<f64>, String> {
        if vector.len() != self.dimensions {
            return Err(format!(
                "SEARCH_VECTOR_LEN_BAD Invalid vector length. Expected {}, got {}",
                self.dimensions,
                vector.len()
            ));
        }
        match vectorized(|| {
            vector
                .iter()
                .fold(true, |all, it| all & (it.abs() <= f32::MAX.into()))
        }) {
            true => Ok(vector),
            false => Err("vector has NaN, or a number beyond the range of FLOAT32".to_owned()),
        }
    }

    /// The exact distance, with the precision of the field's type. The cosine with a vector of zeros is 0.
    pub(crate) fn distance(&self, a: &[f64], b: &[f64]) -> f64 {
        let distance = match self.metric {
            Metric::L2 => sum(a, b, |a, b| (a - b) * (a - b)),
            Metric::InnerProduct => 1.0 - dot(a, b),
            Metric::Cosine => match (dot(a, a), dot(b, b)) {
                (of_a, of_b) if of_a.min(of_b) < LEAST_SQUARES => 1.0,
                (of_a, of_b) => (1.0 - dot(a, b) / (of_a * of_b).sqrt()).clamp(0.0, 2.0),
            },
        };
        match distance as f32 {
            short if short.is_finite() && self.element != VectorType::Float64 => short.into(),
            _ => distance,
        }
    }
}

/// Sums in several lanes, so that the compiler can use vector instructions. All processors get the same result.
#[inline]
pub(super) fn sum(a: &[f64], b: &[f64], term: impl Fn(f64, f64) -> f64) -> f64 {
    let ((a_chunks, a_rest), (b_chunks, b_rest)) = (a.as_chunks::<8>(), b.as_chunks::<8>());
    let lanes = vectorized(|| {
        let mut lanes = [0.0; 8];
        for (a, b) in a_chunks.iter().zip(b_chunks) {
            (0..8).for_each(|lane| lanes[lane] += term(a[lane], b[lane]));
        }
        lanes
    });
    lanes.iter().sum::<f64>()
        + a_rest
            .iter()
            .zip(b_rest)
            .map(|(a, b)| term(*a, *b))
            .sum::<f64>()
}

pub(super) fn dot(a: &[f64], b: &[f64]) -> f64 {
    sum(a, b, |a, b| a * b)
}
