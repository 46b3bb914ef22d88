//! Count-Min sketches (Cormode, Muthukrishnan 2005): counts of items, which may be too high but never too low.
//!
//! The fields are the width, the depth, and the sum of all increments. The bytes are the counters, row by row: 32 bits, little endian.
//! RDB has the same three numbers, and the counters as one string.

mod docs;
mod merge;

use commands::args::Args;
use commands::context::{ReadContext, WriteContext};
use commands::cost::Cost;
use commands::effects::rules;
use commands::error::CommandResult;
use commands::key_specs::{INSERT, INSPECT, MODIFY, READ, UPDATE};
use commands::spec::{DataCommand, Group};
use commands::traits::ItemFailure;
use keyspace::dataset::Txn;
use keyspace::types::Kind;
use keyspace::types::codec::module::{self, ModuleReader, ModuleType};
use keyspace::types::paged::Format;
use resp::Writer;

use crate::sketch::{
    Draft, Fields, Grid, SketchType, WRITE_FACTOR, fields, float, integer, positive, rdb, require,
    require_arity, write_counts,
};

const TYPE: SketchType = SketchType {
    kind: Kind::CountMin,
    missing: "CMS: key does not exist",
    query_fuel: |fields, items| grid(fields).fuel(items),
};
const GROUP: Group = Group::Paged(TYPE.kind);
const MODULE_TYPE: ModuleType = ModuleType::new(b"CMSk-TYPE", 0);

/// The index of the last field.
const SUM: usize = 2;
const COUNTER_BYTES: usize = size_of::<u32>();

const EXISTS: &str = "CMS: key already exists";

const QUERYING: Cost = Cost::Of(|view, args| TYPE.query_cost(view, args));
/// Half of the arguments are items.
const COUNTING: Cost =
    Cost::Of(|view, args| Ok(TYPE.query_cost(view, args)?.saturating_mul(WRITE_FACTOR) / 2));

pub(crate) static COMMANDS: &[DataCommand] = &[
    DataCommand::write(docs::INITBYDIM, 4, GROUP, &[INSERT], initbydim)
        .effects(rules::same)
        .deny_oom()
        .fast(),
    DataCommand::write(docs::INITBYPROB, 4, GROUP, &[INSERT], initbyprob)
        .effects(rules::same)
        .deny_oom()
        .fast(),
    DataCommand::write(docs::INCRBY, -4, GROUP, &[MODIFY], incrby)
        .effects(rules::same)
        // A counter that overflows stays at its maximum on every server.
        .item_failure(ItemFailure::Never)
        .cost(COUNTING)
        .deny_oom(),
    // Redis does not declare the sources as keys. Routing and permissions need them.
    DataCommand::write(
        docs::MERGE,
        -4,
        GROUP,
        &[UPDATE, READ.counted(2)],
        merge::merge,
    )
    .effects(rules::same)
    .cost(Cost::Of(merge::cost))
    .deny_oom(),
    DataCommand::read(docs::QUERY, -3, GROUP, &[READ], query).cost(QUERYING),
    DataCommand::read(docs::INFO, 2, GROUP, &[INSPECT], info).fast(),
];

pub(crate) static FORMAT: Format = Format {
    kind: TYPE.kind,
    module_types: &[MODULE_TYPE],
    write: |value, out| rdb::encode(MODULE_TYPE, value, out, save),
    read: |input, value| rdb::decode(input, value, load),
    import: None,
    digest: None,
    relations: None,
};

fn grid([width, depth, ..]: Fields) -> Grid {
    Grid {
        width,
        depth,
        cell_bytes: COUNTER_BYTES as u64,
    }
}

/// CMS.INITBYDIM key width depth
fn initbydim(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    require(!ctx.txn.exists(key)?, EXISTS)?;
    let width = positive(args.bytes()?, u64::MAX, "CMS: invalid width")?;
    let depth = positive(args.bytes()?, u64::MAX, "CMS: invalid depth")?;
    create(ctx.txn, key, width, depth).map(|()| out.ok())
}

/// CMS.INITBYPROB key error probability
fn initbyprob(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    require(!ctx.txn.exists(key)?, EXISTS)?;
    let mut fraction = |error| {
        let number = float(args.bytes()?, error)?;
        require(number > 0.0 && number < 1.0, error).map(|()| number)
    };
    let width = 2.0 / fraction("CMS: invalid overestimation value")?;
    // Each row halves the probability. Redis rounds to 32 bits, which decides the depth near a power of two.
    let log = |number: f64| libm::log10(f64::from(number as f32)) as f32;
    let depth = log(fraction("CMS: invalid prob value")?) / log(0.5);
    create(ctx.txn, key, width.ceil() as u64, depth.ceil() as u64).map(|()| out.ok())
}

fn create(txn: &mut Txn<'_>, key: &[u8], width: u64, depth: u64) -> CommandResult {
    let fields = [width, depth, 0, 0, 0, 0, 0, 0];
    require(
        width.saturating_mul(depth) as i64 > 0,
        "CMS: invalid init arguments",
    )?;
    require(
        grid(fields).is_valid(),
        "CMS: Insufficient memory to create the key: the limit is 512 MB",
    )?;
    TYPE.create(txn, key, "cms.init", fields)
}

/// Adds to each counter of an item, and returns the lowest. A counter stays at its maximum.
fn count(draft: &mut Draft<'_>, item: &[u8], increment: u32) -> CommandResult<u32> {
    let mut lowest = u32::MAX;
    for at in grid(draft.fields).cells(item) {
        let counter = u32::from_le_bytes(draft.array(at)?).saturating_add(increment);
        if increment > 0 {
            draft.write(at, &counter.to_le_bytes())?;
        }
        lowest = lowest.min(counter);
    }
    Ok(lowest)
}

/// CMS.INCRBY key item increment [item increment ...]
fn incrby(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, rest) = (args.bytes()?, args.rest());
    let (pairs, odd) = rest.as_chunks();
    require_arity(odd.is_empty(), "cms.incrby")?;
    TYPE.change(ctx.txn, key, "cms.incrby", &mut |draft, _| {
        grid(draft.fields).check_work(draft, rest)?;
        out.array(pairs.len());
        for [item, increment] in pairs {
            let increment = integer(increment, "CMS: Cannot parse number")?;
            require(increment >= 0, "CMS: Number cannot be negative")?;
            draft.fields[SUM] = draft.fields[SUM].wrapping_add(increment as u64);
            match count(draft, item, increment.try_into().unwrap_or(u32::MAX))? {
                u32::MAX => out.error("CMS: INCRBY overflow"),
                count => out.integer(count.into()),
            }
        }
        Ok(())
    })
}

/// CMS.QUERY key item [item ...]
fn query(ctx: &ReadContext<'_>, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let items = &args.all()[2..];
    TYPE.query(ctx, args.all(), &mut |draft| {
        grid(draft.fields).check_work(draft, items)?;
        out.array(items.len());
        for item in items {
            out.integer(count(draft, item, 0)?.into());
        }
        Ok(())
    })
}

/// CMS.INFO key
fn info(ctx: &ReadContext<'_>, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let [width, depth, sum, ..] = fields(&TYPE.lookup(&ctx.view, args.bytes()?)?);
    out.map(3);
    write_counts(&[("width", width), ("depth", depth), ("count", sum)], out);
    Ok(())
}

fn save(draft: &mut Draft<'_>, writer: &mut module::Writer<'_>) -> CommandResult {
    for field in &draft.fields[..=SUM] {
        writer.unsigned(*field);
    }
    draft.save(0, grid(draft.fields).bytes(), writer)
}

fn load(draft: &mut Draft<'_>, reader: &mut ModuleReader<'_, '_>) -> Option<()> {
    for field in &mut draft.fields[..=SUM] {
        *field = reader.unsigned()?;
    }
    let grid = Some(grid(draft.fields)).filter(|it| it.is_valid())?;
    draft.load(0, grid.bytes(), reader)
}
