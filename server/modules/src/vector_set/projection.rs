//! `REDUCE`: the product with the first rows of a Hadamard matrix, as in Redis.
//!
//! The fast Walsh-Hadamard transform computes it without the matrix, which only RDB files have.

use commands::error::{CommandError, CommandResult};

/// The most entries of a matrix. It then adds 64 MB to a DUMP payload.
pub(super) const MAX_ENTRIES: usize = 1 << 24;

fn scale(inputs: usize) -> f32 {
    (1.0 / (inputs as f64).sqrt()) as f32
}

/// The rows of the matrix, as `f32` in little endian.
pub(super) fn rows(inputs: usize, outputs: usize) -> impl Iterator<Item = Vec<u8>> {
    let entries = [scale(inputs), -scale(inputs)].map(f32::to_le_bytes);
    (0..outputs).map(move |row| {
        let entry = |column: usize| entries[(row & column).count_ones() as usize % 2];
        Vec::from_iter((0..inputs).map(entry)).into_flattened()
    })
}

/// For each bit, replaces the pairs of numbers whose positions differ only in that bit.
fn butterflies(numbers: &mut [f64], mix: fn(f64, f64) -> (f64, f64)) {
    for bit in (0..numbers.len().next_power_of_two().ilog2()).map(|nth| 1 << nth) {
        for high in (bit..numbers.len()).filter(|at| at & bit != 0) {
            (numbers[high - bit], numbers[high]) = mix(numbers[high - bit], numbers[high]);
        }
    }
}

/// Reduces a vector, which must have `inputs` dimensions.
pub(super) fn reduce(vector: &[f32], inputs: usize, outputs: usize) -> CommandResult<Vec<f32>> {
    if vector.len() != inputs {
        return Err(CommandError::reply(format!(
            "ERR Input dimension mismatch for projection - got {} but projection expects {inputs}",
            vector.len()
        )));
    }
    // The first rows repeat their signs with this period.
    let period = outputs.next_power_of_two();
    let mut sums = vec![0.0; period];
    for (nth, number) in vector.iter().enumerate() {
        sums[nth & (period - 1)] += f64::from(*number);
    }
    butterflies(&mut sums, |low, high| (low + high, low - high));
    Ok(sums[..outputs]
        .iter()
        .map(|it| *it as f32 * scale(inputs))
        .collect())
}

/// A vector that [`reduce`] turns into this one.
///
/// The matrix is `L D Lᵀ`, where `L` sums over the subsets of a position's bits, and `D` is -2 to the power of their count. `L` is
/// triangular, so the first rows and columns can be inverted by themselves.
pub(super) fn expand(reduced: &[f32], inputs: usize) -> Vec<f32> {
    let mut numbers = Vec::from_iter(reduced.iter().map(|it| f64::from(*it)));
    butterflies(&mut numbers, |low, high| (low, (low - high) / 2.0));
    butterflies(&mut numbers, |low, high| (low - high, high));
    numbers.resize(inputs, 0.0);
    numbers
        .iter()
        .map(|it| *it as f32 / scale(inputs))
        .collect()
}
