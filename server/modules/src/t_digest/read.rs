//! Reads. Unlike in Redis, they compress a copy of the centroids and leave the digest as it is.

use commands::args::Args;
use commands::context::ReadContext;
use commands::error::CommandResult;
use resp::Writer;

use super::TYPE;
use super::curve::Curve;
use super::digest::{CENTROID_BYTES, Digest};
use crate::sketch::{Draft, fields, float, integer, require, write_counts};

/// The overhead that Redis adds to the size of the centroids.
const DIGEST_BYTES: u64 = 80;

/// The rank of any value in an empty digest.
const NO_RANK: i64 = -2;

fn curve(draft: &mut Draft<'_>) -> CommandResult<Option<Curve>> {
    let digest = Digest::of(draft.fields);
    Ok(Curve::new(&digest, &digest.centroids(draft)?))
}

/// Replies with an answer for each argument after the key.
fn answer_each(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
    answer: fn(Option<&Curve>, &[u8], &mut Writer<'_>) -> CommandResult,
) -> CommandResult {
    let questions = &args.all()[2..];
    TYPE.query(ctx, args.all(), &mut |draft| {
        let curve = curve(draft)?;
        out.array(questions.len());
        questions
            .iter()
            .try_for_each(|it| answer(curve.as_ref(), it, out))
    })
}

/// TDIGEST.QUANTILE key quantile [quantile ...]
pub(super) fn quantile(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    answer_each(ctx, args, out, |curve, text, out| {
        let fraction = float(text, "ERR T-Digest: error parsing quantile")?;
        require(
            (0.0..=1.0).contains(&fraction),
            "ERR T-Digest: quantile should be in [0,1]",
        )?;
        out.double(curve.map_or(f64::NAN, |it| it.quantile(fraction)));
        Ok(())
    })
}

/// TDIGEST.CDF key value [value ...]
pub(super) fn cdf(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    answer_each(ctx, args, out, |curve, text, out| {
        let value = float(text, "ERR T-Digest: error parsing cdf")?;
        out.double(curve.map_or(f64::NAN, |it| it.cdf(value)));
        Ok(())
    })
}

/// TDIGEST.RANK key value [value ...], and TDIGEST.REVRANK
pub(super) fn rank<const REVERSE: bool>(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    answer_each(ctx, args, out, |curve, text, out| {
        let value = float(text, "ERR T-Digest: error parsing value")?;
        out.integer(curve.map_or(NO_RANK, |it| it.rank(value, REVERSE)));
        Ok(())
    })
}

/// TDIGEST.BYRANK key rank [rank ...], and TDIGEST.BYREVRANK
pub(super) fn byrank<const REVERSE: bool>(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    answer_each(ctx, args, out, |curve, text, out| {
        let rank = integer(text, "ERR T-Digest: error parsing rank")?;
        require(rank >= 0, "ERR T-Digest: rank needs to be non negative")?;
        out.double(curve.map_or(f64::NAN, |it| it.by_rank(rank as f64, REVERSE)));
        Ok(())
    })
}

/// TDIGEST.TRIMMED_MEAN key low high
pub(super) fn trimmed_mean(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let args = args.all();
    TYPE.query(ctx, args, &mut |draft| {
        let low = float(args[2], "ERR T-Digest: error parsing low_cut_percentile")?;
        let high = float(args[3], "ERR T-Digest: error parsing high_cut_percentile")?;
        require(
            [low, high].iter().all(|it| (0.0..=1.0).contains(it)),
            "ERR T-Digest: low_cut_percentile and high_cut_percentile should be in [0,1]",
        )?;
        require(
            low < high,
            "ERR T-Digest: low_cut_percentile should be lower than high_cut_percentile",
        )?;
        let mean = curve(draft)?.map(|it| it.trimmed_mean(low, high));
        // The sign of a computed NaN depends on the processor.
        out.double(mean.filter(|it| !it.is_nan()).unwrap_or(f64::NAN));
        Ok(())
    })
}

/// TDIGEST.MIN key, and TDIGEST.MAX
pub(super) fn extreme<const MAX: bool>(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let digest = Digest::of(fields(&TYPE.lookup(&ctx.view, args.bytes()?)?));
    out.double(match digest.weight() {
        0 => f64::NAN,
        _ if MAX => digest.max,
        _ => digest.min,
    });
    Ok(())
}

/// TDIGEST.INFO key
pub(super) fn info(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let digest = Digest::of(fields(&TYPE.lookup(&ctx.view, args.bytes()?)?));
    let counts = [
        ("Compression", digest.compression),
        ("Capacity", digest.capacity()),
        ("Merged nodes", digest.merged),
        ("Unmerged nodes", digest.buffered),
        ("Merged weight", digest.merged_weight),
        ("Unmerged weight", digest.buffered_weight),
        ("Observations", digest.weight()),
        ("Total compressions", digest.compressions),
        (
            "Memory usage",
            DIGEST_BYTES + digest.capacity() * CENTROID_BYTES,
        ),
    ];
    out.map(counts.len());
    write_counts(&counts, out);
    Ok(())
}
