//! LCS: the longest common subsequence of two strings.

use std::borrow::Cow;
use std::ops::Range;

use keyspace::dataset::Object;
use keyspace::types::Kind;
use resp::Writer;

use super::super::args::Args;
use super::super::context::ReadContext;
use super::super::error::{CommandError, CommandResult};
use crate::budget::Budget;

/// The most cells of the table, one for each pair of prefixes. Redis takes 4 bytes a cell, up to `proto-max-bulk-len` (512 MB by default).
const MAX_CELLS: u64 = 128 << 20;

/// The cells that count as one unit of [work](Object::work), which is the time to visit a small element of a collection.
const CELLS_PER_WORK: u64 = 64;

/// A common substring, with its range in each string.
struct Run {
    left: Range<usize>,
    right: Range<usize>,
}

/// LCS key1 key2 [LEN] [IDX] [MINMATCHLEN min-match-len] [WITHMATCHLEN]
pub(super) fn lcs(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (left, right) = (args.bytes()?, args.bytes()?);
    let objects = [ctx.view.lookup(left)?, ctx.view.lookup(right)?];
    if objects
        .iter()
        .flatten()
        .any(|object| object.kind() != Kind::String)
    {
        return Err(CommandError::reply(
            "ERR The specified keys must contain string values",
        ));
    }
    let (mut len_only, mut indexes, mut with_len, mut min_len) = (false, false, false, 0);
    while !args.is_empty() {
        if args.flag("IDX") {
            indexes = true;
        } else if args.flag("LEN") {
            len_only = true;
        } else if args.flag("WITHMATCHLEN") {
            with_len = true;
        } else if args.remaining() > 1 && args.flag("MINMATCHLEN") {
            min_len = args.int()?.max(0) as usize;
        } else {
            return Err(CommandError::SYNTAX);
        }
    }
    if len_only && indexes {
        return Err(CommandError::reply(
            "ERR If you want both the length and indexes, please just use IDX.",
        ));
    }
    let len = |object: &Option<Object<'_>>| {
        let string = object.as_ref().and_then(Object::string_ref);
        string.map_or(0, |string| string.len()) as u64 + 1
    };
    let cells: u64 = objects.iter().map(len).product();
    if cells > MAX_CELLS {
        return Err(CommandError::reply(
            "ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len",
        ));
    }
    // A bit for each cell. For each byte of the strings, its copy and a `u16` length.
    let bytes = cells / 8 + 3 * objects.iter().map(len).sum::<u64>();
    Budget::of(&ctx.view).check(bytes as usize)?;
    // A long LCS runs again without the lock, and replies then.
    if ctx.defers(cells / CELLS_PER_WORK) {
        return Ok(());
    }
    let texts = objects
        .each_ref()
        .map(|object| object.as_ref().and_then(|object| object.string()));
    let [left, right] = texts.map(|text| text.unwrap_or(Cow::Borrowed(b"")));
    let table = Table::fill(&left, &right);
    if len_only {
        out.integer(table.longest.into());
    } else if indexes {
        let runs = table.runs(&left, &right);
        write_runs(
            runs.iter().filter(|run| run.left.len() >= min_len),
            with_len,
            table.longest,
            out,
        );
    } else {
        let common: Vec<u8> = table
            .runs(&left, &right)
            .iter()
            .rev()
            .flat_map(|run| left[run.left.clone()].to_vec())
            .collect();
        out.bulk(&common);
    }
    Ok(())
}

fn write_runs<'r>(
    runs: impl Iterator<Item = &'r Run>,
    with_len: bool,
    longest: u16,
    out: &mut Writer<'_>,
) {
    let runs: Vec<&Run> = runs.collect();
    out.map(2);
    out.field("matches").array(runs.len());
    for run in runs {
        out.array(2 + usize::from(with_len));
        for range in [&run.left, &run.right] {
            out.array(2);
            out.integer(range.start as i64);
            out.integer(range.end as i64 - 1);
        }
        if with_len {
            out.integer(run.left.len() as i64);
        }
    }
    out.field("len").integer(longest.into());
}

/// The table for backtracking, with one bit for each pair of prefixes.
struct Table {
    /// Set where the last bytes differ, and dropping the left one leaves a longer subsequence than dropping the right one.
    drops_left: Vec<u64>,
    width: usize,
    /// The length of the result. It is at most the square root of [`MAX_CELLS`].
    longest: u16,
}

impl Table {
    fn fill(left: &[u8], right: &[u8]) -> Self {
        let width = right.len();
        let mut drops_left = vec![0; (left.len() * width).div_ceil(64)];
        // The length of the longest common subsequence with each prefix of `right`.
        let mut lengths = vec![0_u16; width];
        for (i, a) in left.iter().enumerate() {
            let (mut without_both, mut without_right) = (0, 0);
            for ((cell, b), length) in (i * width..).zip(right).zip(&mut lengths) {
                let without_left = *length;
                if a == b {
                    *length = without_both + 1;
                } else {
                    *length = without_left.max(without_right);
                    drops_left[cell / 64] |= u64::from(without_left > without_right) << (cell % 64);
                }
                (without_both, without_right) = (without_left, *length);
            }
        }
        Self {
            drops_left,
            width,
            longest: lengths.last().copied().unwrap_or(0),
        }
    }

    fn drops_left(&self, i: usize, j: usize) -> bool {
        let cell = i * self.width + j;
        self.drops_left[cell / 64] >> (cell % 64) & 1 == 1
    }

    /// The runs of one longest common subsequence, the last one first, in Redis's order.
    fn runs(&self, left: &[u8], right: &[u8]) -> Vec<Run> {
        let (mut i, mut j) = (left.len(), right.len());
        let mut runs: Vec<Run> = Vec::new();
        while i > 0 && j > 0 {
            if left[i - 1] == right[j - 1] {
                match runs.last_mut() {
                    Some(run) if run.left.start == i && run.right.start == j => {
                        (run.left.start, run.right.start) = (i - 1, j - 1);
                    }
                    _ => runs.push(Run {
                        left: i - 1..i,
                        right: j - 1..j,
                    }),
                }
                (i, j) = (i - 1, j - 1);
            } else if self.drops_left(i - 1, j - 1) {
                i -= 1;
            } else {
                j -= 1;
            }
        }
        runs
    }
}
