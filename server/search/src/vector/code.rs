//! Vectors as 8-bit codes. A code knows the length of its error, so two codes bound the distance of their vectors.

use half::{bf16, f16};

use crate::schema::{Metric, VectorSpec, VectorType};

/// Widens all bounds by this part of their size, for the rounding of floats.
const SLACK: f64 = 1e-6;
/// For the cosine, a vector with a smaller sum of squares counts as zeros. The product of two such sums would lose its precision.
const LEAST_SQUARES: f64 = 1e-150;

impl VectorType {
    fn bytes(self) -> usize {
        match self {
            Self::Int8 | Self::UInt8 => 1,
            Self::Float16 | Self::BFloat16 => 2,
            Self::Float32 => 4,
            Self::Float64 => 8,
        }
    }

    /// The nearest number that this type has.
    pub(crate) fn round(self, number: f64) -> f64 {
        match self {
            Self::Float64 => number,
            Self::Float32 => (number as f32).into(),
            Self::Float16 => f16::from_f64(number).into(),
            Self::BFloat16 => bf16::from_f64(number).into(),
            Self::Int8 => (number as i8).into(),
            Self::UInt8 => (number as u8).into(),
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
                "the vector has {} numbers instead of {}",
                vector.len(),
                self.dimensions
            ));
        }
        match vector
            .iter()
            .fold(true, |all, it| all & (it.abs() <= f32::MAX.into()))
        {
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

/// Sums in several lanes, so that the compiler can use vector instructions.
#[inline]
fn sum(a: &[f64], b: &[f64], term: impl Fn(f64, f64) -> f64) -> f64 {
    let ((a_chunks, a_rest), (b_chunks, b_rest)) = (a.as_chunks::<8>(), b.as_chunks::<8>());
    let mut lanes = [0.0; 8];
    for (a, b) in a_chunks.iter().zip(b_chunks) {
        (0..8).for_each(|lane| lanes[lane] += term(a[lane], b[lane]));
    }
    lanes.iter().sum::<f64>()
        + a_rest
            .iter()
            .zip(b_rest)
            .map(|(a, b)| term(*a, *b))
            .sum::<f64>()
}

fn dot(a: &[f64], b: &[f64]) -> f64 {
    sum(a, b, |a, b| a * b)
}

/// A vector, as `scale` times `numbers`. For the cosine, the vector is first scaled to length 1.
#[derive(Clone, Debug, Default)]
pub(super) struct Code<T> {
    pub(super) numbers: Box<[T]>,
    scale: f32,
    /// The length of the difference to the vector, at least.
    error: f32,
    /// The sum of the squares of `numbers`.
    squares: u64,
}

/// The code of a query. It is finer, because only one is needed.
pub(super) type Probe = Code<i16>;

impl<T: Copy + Into<f64>> Code<T> {
    fn with_range(vector: &[f64], metric: Metric, range: f64, convert: impl Fn(f64) -> T) -> Self {
        let squares = dot(vector, vector);
        let has_no_direction = metric == Metric::Cosine && squares < LEAST_SQUARES;
        let factor = match metric {
            Metric::Cosine if !has_no_direction => 1.0 / squares.sqrt(),
            _ => 1.0,
        };
        let largest = vector.iter().fold(
            0.0,
            |most: f64, it| if it.abs() > most { it.abs() } else { most },
        );
        let scale = ((largest * factor / range) as f32).next_up();
        let step = factor / f64::from(scale);
        // `as` cuts off the fraction, and is much faster than `round`.
        let numbers: Box<[T]> = vector
            .iter()
            .map(|it| convert(it * step + 0.5_f64.copysign(*it)))
            .collect();
        let floats: Vec<f64> = numbers.iter().map(|it| (*it).into()).collect();
        let error = sum(vector, &floats, |exact, number| {
            (exact * factor - number * f64::from(scale)).powi(2)
        })
        .sqrt();
        Self {
            numbers,
            scale,
            error: if has_no_direction {
                2.0
            } else {
                (error as f32).next_up()
            },
            squares: dot(&floats, &floats) as u64,
        }
    }

    fn squared_length(&self) -> f64 {
        f64::from(self.scale).powi(2) * self.squares as f64
    }
}

impl Code<i8> {
    pub(super) fn of(vector: &[f64], metric: Metric) -> Self {
        Self::with_range(vector, metric, 127.0, |it| it as i8)
    }

    pub(super) fn to_probe(&self) -> Probe {
        Code {
            numbers: self.numbers.iter().map(|it| i16::from(*it)).collect(),
            scale: self.scale,
            error: self.error,
            squares: self.squares,
        }
    }

    /// Begins to load the numbers into the processor's cache.
    #[inline]
    pub(super) fn prefetch(&self) {
        self.numbers
            .chunks(64)
            .take(8)
            .for_each(|line| prefetch(&line[0]));
    }
}

impl Probe {
    pub(super) fn of_query(vector: &[f64], metric: Metric) -> Self {
        // The product with a code must fit 32 bits.
        let range = (i32::MAX as usize / (128 * vector.len()) - 1).min(i16::MAX as usize);
        Self::with_range(vector, metric, range as f64, |it| it as i16)
    }

    /// A number that grows with the distance of the codes.
    #[inline]
    pub(super) fn estimate(&self, code: &Code<i8>, metric: Metric) -> f64 {
        let product = f64::from(self.scale)
            * f64::from(code.scale)
            * f64::from(product(&self.numbers, &code.numbers));
        match metric {
            Metric::InnerProduct => 1.0 - product,
            Metric::L2 | Metric::Cosine => {
                self.squared_length() + code.squared_length() - 2.0 * product
            }
        }
    }

    /// Whether the error of a code is large beside its distance, as if all vectors share a large offset.
    pub(super) fn is_blurred(&self, code: &Code<i8>) -> bool {
        4.0 * f64::from(code.error) > self.estimate(code, Metric::L2).max(0.0).sqrt()
    }

    /// The least and the greatest value of [`VectorSpec::distance`], given the [estimate](Self::estimate).
    #[inline]
    pub(super) fn bounds(&self, code: &Code<i8>, metric: Metric, estimate: f64) -> (f64, f64) {
        let (own_error, error) = (f64::from(self.error), f64::from(code.error));
        let (least, most) = match metric {
            Metric::InnerProduct => {
                let error = (self.squared_length().sqrt() + own_error) * error
                    + code.squared_length().sqrt() * own_error;
                (estimate - error, estimate + error)
            }
            Metric::L2 | Metric::Cosine => {
                // The triangle inequality. Between vectors of length 1, the distance by the cosine is half the square.
                let (apart, factor) = (
                    estimate.max(0.0).sqrt(),
                    if metric == Metric::L2 { 1.0 } else { 0.5 },
                );
                (
                    (apart - own_error - error).max(0.0).powi(2) * factor,
                    (apart + own_error + error).powi(2) * factor,
                )
            }
        };
        let slack = SLACK
            * (least.abs() + most.abs() + SLACK * (self.squared_length() + code.squared_length()))
            + f64::from(f32::MIN_POSITIVE);
        (least - slack, most + slack)
    }
}

/// The compiler turns this into multiplications of pairs: with SSE2, AVX2 or NEON.
#[inline(always)]
fn plain_product(a: &[i16], b: &[i8]) -> i32 {
    a.iter().zip(b).fold(0, |sum: i32, (a, b)| {
        sum.wrapping_add(i32::from(*a).wrapping_mul(i32::from(*b)))
    })
}

#[inline]
fn product(a: &[i16], b: &[i8]) -> i32 {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("avx2") {
        #[target_feature(enable = "avx2")]
        fn with_avx2(a: &[i16], b: &[i8]) -> i32 {
            plain_product(a, b)
        }
        #[expect(unsafe_code, reason = "the instructions are chosen at run time")]
        // SAFETY: the processor has AVX2.
        return unsafe { with_avx2(a, b) };
    }
    plain_product(a, b)
}

/// Begins to load the start of a value into the processor's cache.
#[inline(always)]
pub(super) fn prefetch<T>(value: &T) {
    #[cfg(target_arch = "x86_64")]
    #[expect(unsafe_code, reason = "the standard library has no safe prefetch")]
    // SAFETY: a prefetch reads nothing, and every x86-64 processor has it.
    unsafe {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        _mm_prefetch::<_MM_HINT_T0>(std::ptr::from_ref(value).cast());
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = value;
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{Just, Strategy, any, prop, prop_assert, prop_oneof, proptest};

    use super::{Code, Metric, Probe, VectorSpec, VectorType};

    fn number() -> impl Strategy<Value = f64> {
        let finite = any::<f32>().prop_filter("finite", |it| it.is_finite());
        prop_oneof![Just(0.0), -1.0..1.0_f32, 1000.0..1001.0_f32, finite].prop_map(f64::from)
    }

    proptest! {
        #[test]
        fn the_bounds_hold_the_exact_distance(pairs in prop::collection::vec((number(), number()), 1..12), is_same in any::<bool>()) {
            let (query, other): (Vec<_>, Vec<_>) = pairs.into_iter().unzip();
            let vector = if is_same { &query } else { &other };
            for metric in [Metric::L2, Metric::InnerProduct, Metric::Cosine] {
                let spec = VectorSpec { element: VectorType::Float32, dimensions: query.len(), metric, graph: None };
                let (probe, code) = (Probe::of_query(&query, metric), Code::of(vector, metric));
                let (least, most) = probe.bounds(&code, metric, probe.estimate(&code, metric));
                let exact = spec.distance(&query, vector);
                prop_assert!(least <= exact && exact <= most, "{metric:?}: {least} {exact} {most}");
            }
        }
    }
}
