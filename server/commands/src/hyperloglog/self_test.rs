//! PFSELFTEST: checks that both encodings hold the right registers, and that estimates are as good as promised.

use keyspace::types::Limits;

use super::{REGISTERS, empty, estimate, hash, merge_into, raise};
use crate::error::{CommandError, CommandResult};

/// Six standard errors.
const TOLERANCE: f64 = 6.0 * 0.0081;

const ELEMENTS: u64 = 1 << 18;

/// Fills a HyperLogLog and a plain array alike, and compares them at each power of two.
pub fn run() -> CommandResult {
    let (mut bytes, mut expected) = (empty(), Box::new([0; REGISTERS]));
    for count in 1..=ELEMENTS {
        let (register, rank) = hash::place(&count.to_le_bytes());
        raise(
            &mut bytes,
            register,
            rank,
            Limits::default().hll_sparse_max_bytes,
        )?;
        expected[register] = rank.max(expected[register]);
        if !count.is_power_of_two() {
            continue;
        }
        let mut ranks = Box::new([0; REGISTERS]);
        merge_into(&mut ranks, &bytes)?;
        let estimate = estimate::cardinality(&ranks);
        if ranks != expected || estimate.abs_diff(count) as f64 > (count as f64 * TOLERANCE).ceil()
        {
            return Err(CommandError::reply(format!(
                "TESTFAILED at {count} elements, estimated as {estimate}"
            )));
        }
    }
    Ok(())
}
