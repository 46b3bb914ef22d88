//! Vectors as 8-bit codes. A code knows the length of its error, so two codes bound the distance of their vectors.

use super::exact::{LEAST_SQUARES, dot, sum};
use super::processor::product;
use crate::schema::Metric;

/// Widens all bounds by this part of their size, for the rounding of floats.
const SLACK: f64 = 1e-6;

/// A vector, as `scale` times `numbers`. For the cosine, the vector is first scaled to length 1.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scaled<N> {
    pub(super) numbers: N,
    pub(super) scale: f32,
    /// The length of the difference to the vector, at least.
    pub(super) error: f32,
    /// The sum of the squares of `numbers`.
    pub(super) squares: f64,
}

/// The code of an indexed vector. Its bytes are signed.
pub(super) type Code<'c> = Scaled<&'c [u8]>;

/// The code of a query. It is finer, because only one is needed.
pub(super) type Probe = Scaled<Box<[i16]>>;

impl<N> Scaled<N> {
    pub(super) fn with<M>(&self, numbers: M) -> Scaled<M> {
        Scaled {
            numbers,
            scale: self.scale,
            error: self.error,
            squares: self.squares,
        }
    }

    #[inline]
    fn squared_length(&self) -> f64 {
        f64::from(self.scale).powi(2) * self.squares
    }
}

impl Code<'_> {
    /// The code of a vector. `numbers` gets its numbers.
    pub(super) fn of<'c>(vector: &[f64], metric: Metric, numbers: &'c mut Vec<u8>) -> Code<'c> {
        let wide = Probe::with_range(vector, metric, 127.0);
        numbers.clear();
        numbers.extend(wide.numbers.iter().map(|it| *it as u8));
        wide.with(numbers)
    }

    pub(super) fn to_probe(self) -> Probe {
        self.with(self.numbers.iter().map(|it| i16::from(*it as i8)).collect())
    }
}

impl Probe {
    fn with_range(vector: &[f64], metric: Metric, range: f64) -> Self {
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
        let numbers: Box<[i16]> = vector
            .iter()
            .map(|it| (it * step + 0.5_f64.copysign(*it)) as i16)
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
            squares: dot(&floats, &floats),
        }
    }

    pub(super) fn of_query(vector: &[f64], metric: Metric) -> Self {
        // The product with a code must fit 32 bits.
        let range = (i32::MAX as usize / (128 * vector.len()) - 1).min(i16::MAX as usize);
        Self::with_range(vector, metric, range as f64)
    }

    /// A number that grows with the distance of the codes.
    #[inline]
    pub(super) fn estimate(&self, code: Code<'_>, metric: Metric) -> f64 {
        let product = f64::from(self.scale)
            * f64::from(code.scale)
            * f64::from(product(&self.numbers, code.numbers));
        match metric {
            Metric::InnerProduct => 1.0 - product,
            Metric::L2 | Metric::Cosine => {
                self.squared_length() + code.squared_length() - 2.0 * product
            }
        }
    }

    /// Whether the error of a code is large beside its distance, as if all vectors share a large offset.
    pub(super) fn is_imprecise(&self, code: Code<'_>) -> bool {
        4.0 * f64::from(code.error) > self.estimate(code, Metric::L2).max(0.0).sqrt()
    }

    /// The least and the greatest value of the exact distance, given the [estimate](Self::estimate).
    #[inline]
    pub(super) fn bounds(&self, code: Code<'_>, metric: Metric, estimate: f64) -> (f64, f64) {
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

#[cfg(test)]
mod tests {
    use proptest::prelude::{Just, Strategy, any, prop, prop_assert, prop_oneof, proptest};

    use super::{Code, Metric, Probe};
    use crate::schema::{VectorSpec, VectorType};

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
                let numbers = &mut Vec::new();
                let (probe, code) = (Probe::of_query(&query, metric), Code::of(vector, metric, numbers));
                let (least, most) = probe.bounds(code, metric, probe.estimate(code, metric));
                let exact = spec.distance(&query, vector);
                prop_assert!(least <= exact && exact <= most, "{metric:?}: {least} {exact} {most}");
            }
        }
    }
}
