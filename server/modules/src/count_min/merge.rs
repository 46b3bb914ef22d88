//! CMS.MERGE: a weighted sum of sketches, page by page.

use commands::args::{Args, is_one_of};
use commands::context::WriteContext;
use commands::error::{CommandError, CommandResult};
use keyspace::dataset::View;
use resp::Writer;

use super::{CELL_SIZE, SUM, TYPE, count_in, grid, max_count};
use crate::sketch::{
    Draft, LOOKUP_STEPS, PAGE_BYTES, PAGE_FUEL, WRITE_FACTOR, fields, integer, is_zero, require,
};

/// The memory of an open source: a cold one holds its header, and the block of its last page.
const SOURCE_BYTES: usize = 8 << 10;

const OVERFLOW: CommandError = CommandError::of_text("CMS: MERGE overflow");

pub(super) fn cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let pages = grid(fields(&TYPE.peek(view, args[1])?))
        .bytes()
        .div_ceil(PAGE_BYTES as u64);
    Ok(pages * (args.len() as u64 - 2) * PAGE_FUEL * WRITE_FACTOR)
}

/// CMS.MERGE destination numkeys source [source ...] [WEIGHTS weight [weight ...]]
pub(super) fn merge(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, count, rest) = (args.bytes()?, args.bytes()?, args.rest());
    TYPE.change(ctx.txn, key, "cms.merge", &mut |draft, view| {
        let count = source_count(count, rest)?;
        draft.budget().check(count * SOURCE_BYTES)?;
        let mut values = Vec::new();
        for (nth, key) in rest[..count].iter().enumerate() {
            let weight = rest
                .get(count + 1 + nth)
                .map_or(Ok(1), |it| integer(it, "CMS: invalid weight value"))?;
            let value = TYPE.peek(view, key)?;
            require(
                fields(&value)[..SUM] == draft.fields[..SUM],
                "CMS: width/depth is not equal",
            )?;
            require(
                fields(&value)[CELL_SIZE] == draft.fields[CELL_SIZE],
                "CMS: cell size is not equal",
            )?;
            values.push((value, weight));
        }
        let sources = values
            .iter()
            .map(|(value, weight)| (Draft::unlimited(Some(value.pages())), *weight));
        set_to_sum(draft, &mut Vec::from_iter(sources))
    })?;
    out.ok();
    Ok(())
}

/// Parses the number of sources, and checks it against the arguments after it.
fn source_count(text: &[u8], rest: &[&[u8]]) -> CommandResult<usize> {
    let count = integer(text, "CMS: invalid numkeys")?;
    require(count > 0, "CMS: Number of keys must be positive")?;
    let count = count as usize;
    match rest.iter().position(|arg| is_one_of(arg, &["WEIGHTS"])) {
        None => require(rest.len() == count, "CMS: wrong number of keys")?,
        Some(at) => require(
            at == count && rest.len() == 2 * at + 1,
            "CMS: wrong number of keys/weights",
        )?,
    }
    Ok(count)
}

/// A weight may be negative, but no result.
fn set_to_sum(draft: &mut Draft<'_>, sources: &mut [(Draft<'_>, i64)]) -> CommandResult {
    let grid = grid(draft.fields);
    let (bytes, cell_bytes) = (grid.bytes(), grid.cell_bytes as usize);
    draft.spend(sources.len() * (bytes as usize).div_ceil(PAGE_BYTES) * (1 + LOOKUP_STEPS))?;
    let mut total = 0;
    for (source, weight) in &*sources {
        total = add_product(total, source.fields[SUM], *weight).ok_or(OVERFLOW)?;
    }
    draft.fields[SUM] = total.try_into().or(Err(OVERFLOW))?;
    for at in (0..bytes).step_by(PAGE_BYTES) {
        let (mut page, mut sums) = ([0; PAGE_BYTES], None);
        for (source, weight) in &mut *sources {
            source.copy(at, &mut page)?;
            if !is_zero(&page) {
                let sums = sums.get_or_insert_with(|| vec![0; PAGE_BYTES / cell_bytes]);
                for (sum, counter) in sums.iter_mut().zip(page.chunks_exact(cell_bytes)) {
                    *sum = add_product(*sum, count_in(counter), *weight).ok_or(OVERFLOW)?;
                }
            }
        }
        for (sum, counter) in sums.iter().flatten().zip(page.chunks_exact_mut(cell_bytes)) {
            let sum = u64::try_from(*sum).ok().filter(|it| *it <= max_count(grid));
            counter.copy_from_slice(&sum.ok_or(OVERFLOW)?.to_le_bytes()[..cell_bytes]);
        }
        draft.write(at, &page)?;
    }
    Ok(())
}

fn add_product(sum: i64, count: u64, weight: i64) -> Option<i64> {
    sum.checked_add((i128::from(count) * i128::from(weight)).try_into().ok()?)
}
