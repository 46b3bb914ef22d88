//! Writes: TDIGEST.CREATE TDIGEST.RESET TDIGEST.ADD TDIGEST.MERGE.

use commands::args::{Args, is_one_of};
use commands::context::WriteContext;
use commands::error::CommandResult;
use keyspace::dataset::View;
use resp::Writer;

use super::digest::{Centroid, Digest, MAX_COMPRESSION};
use super::{CENTROID_FUEL, TYPE};
use crate::sketch::{Draft, fields, float, integer, require, require_arity};
use crate::value;

const DEFAULT_COMPRESSION: u64 = 100;

const WRONG_KEYWORD: &str = "ERR T-Digest: wrong keyword";

fn parse_compression(text: &[u8]) -> CommandResult<u64> {
    let number = integer(text, "ERR T-Digest: error parsing compression parameter")?;
    require(
        number > 0,
        "ERR T-Digest: compression parameter needs to be a positive integer",
    )?;
    require(
        number as u64 <= MAX_COMPRESSION,
        "ERR T-Digest: allocation failed: the highest compression is 100000",
    )?;
    Ok(number as u64)
}

/// TDIGEST.CREATE key [COMPRESSION compression]
pub(super) fn create(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    require_arity(matches!(args.remaining(), 0 | 2), "tdigest.create")?;
    require(
        value::peek(&ctx.txn.view(), key, TYPE.kind)?.is_none(),
        "ERR T-Digest: key already exists",
    )?;
    require(args.is_empty() || args.flag("COMPRESSION"), WRONG_KEYWORD)?;
    let compression = args
        .peek()
        .map_or(Ok(DEFAULT_COMPRESSION), parse_compression)?;
    TYPE.create(
        ctx.txn,
        key,
        "tdigest.create",
        Digest::new(compression).fields(),
    )?;
    out.ok();
    Ok(())
}

/// TDIGEST.RESET key
pub(super) fn reset(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    TYPE.change(ctx.txn, args.bytes()?, "tdigest.reset", &mut |draft, _| {
        let old = Digest::of(draft.fields);
        draft.fields = Digest::new(old.compression).fields();
        old.truncate(draft, 0)
    })?;
    out.ok();
    Ok(())
}

/// TDIGEST.ADD key value [value ...]
pub(super) fn add(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, values) = (args.bytes()?, args.rest());
    TYPE.change(ctx.txn, key, "tdigest.add", &mut |draft, _| {
        let mut digest = Digest::of(draft.fields);
        for value in values {
            let mean = float(value, "ERR T-Digest: error parsing val parameter")?;
            require(
                mean.is_finite(),
                "ERR T-Digest: val parameter needs to be a finite number",
            )?;
            digest.add(draft, Centroid { mean, weight: 1 })?;
        }
        draft.fields = digest.fields();
        Ok(())
    })?;
    out.ok();
    Ok(())
}

pub(super) fn add_cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let (digest, count) = (
        Digest::of(fields(&TYPE.peek(view, args[1])?)),
        args.len() as u64 - 2,
    );
    let compressed = if digest.fills_up(count) {
        digest.len()
    } else {
        0
    };
    Ok((count + compressed) * CENTROID_FUEL)
}

/// What TDIGEST.MERGE will do.
struct Merge<'a> {
    /// They begin with the destination, if its observations stay.
    sources: Vec<&'a [u8]>,
    compression: u64,
    /// The most centroids that it visits: the result is compressed before each source.
    visits: u64,
}

impl<'a> Merge<'a> {
    /// Like Redis, this ignores other words beside an option.
    fn plan(view: &View<'_>, args: &[&'a [u8]]) -> CommandResult<Self> {
        let old = value::peek(view, args[1], TYPE.kind)?.map(|it| Digest::of(fields(&it)));
        let count = integer(args[2], "ERR T-Digest: error parsing numkeys")?;
        require(
            count > 0,
            "ERR T-Digest: numkeys needs to be a positive integer",
        )?;
        require_arity(count as usize <= args.len() - 3, "tdigest.merge")?;
        let (named, options) = args[3..].split_at(count as usize);
        let find = |word| options.iter().position(|arg| is_one_of(arg, &[word]));
        let (given, overrides) = (find("COMPRESSION"), find("OVERRIDE").is_some());
        require(
            options.is_empty() || given.is_some() || overrides,
            WRONG_KEYWORD,
        )?;
        require_arity(
            given.is_none_or(|at| at + 1 < options.len()),
            "tdigest.merge",
        )?;
        let given = given
            .map(|at| parse_compression(options[at + 1]))
            .transpose()?;
        let kept = old.filter(|_| !overrides);
        let sources = [kept.map(|_| args[1]).as_slice(), named].concat();
        let (mut highest, mut centroids) = (0, 0);
        for key in &sources {
            let source = Digest::of(fields(&TYPE.peek(view, key)?));
            (highest, centroids) = (source.compression.max(highest), centroids + source.len());
        }
        let compression = given.or(kept.map(|it| it.compression)).unwrap_or(highest);
        let visits = old.map_or(0, |it| it.len())
            + centroids
            + sources.len() as u64 * centroids.min(compression);
        Ok(Self {
            sources,
            compression,
            visits,
        })
    }
}

pub(super) fn merge_cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    Ok(Merge::plan(view, args)?.visits * CENTROID_FUEL)
}

/// TDIGEST.MERGE destination numkeys source [source ...] [COMPRESSION compression] \[OVERRIDE\]
pub(super) fn merge(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, plan) = (args.bytes()?, Merge::plan(&ctx.txn.view(), args.all())?);
    TYPE.change_or_create(ctx.txn, key, "tdigest.merge", &mut |draft, view| {
        draft.expect_steps(plan.visits as usize)?;
        Digest::of(draft.fields).truncate(draft, 0)?;
        let mut digest = Digest::new(plan.compression);
        for key in &plan.sources {
            let value = TYPE.peek(view, key)?;
            let mut source = Draft::new(Some(value.pages()), draft.budget());
            digest.compress(draft)?;
            for centroid in Digest::of(source.fields).centroids(&mut source)? {
                digest.add(draft, centroid)?;
            }
        }
        draft.fields = digest.fields();
        Ok(())
    })?;
    // Redis replaces the key, so its expiry ends.
    let view = ctx.txn.view();
    let expires = view
        .head(key)?
        .is_some_and(|it| it.expire_at_ms().is_some());
    view.forget_lookups();
    drop(view);
    if expires {
        ctx.txn.set_expiry(key, None)?;
        ctx.txn.notify("persist", key);
    }
    out.ok();
    Ok(())
}
