//! Count-Min sketches (Cormode, Muthukrishnan 2005): counts of items, which may be too high but never too low.
//!
//! The fields are the width, the depth, the sum of all increments, and the bytes of a counter, where 0 stands for 4. The bytes are the
//! counters, row by row, little endian. RDB has the same numbers, and the counters as one string. Its first encoding lacks the fourth number.

mod docs;
mod merge;

use commands::args::Args;
use commands::context::{ReadContext, WriteContext};
use commands::cost::Cost;
use commands::effects::{Effects, Write, rules};
use commands::error::{CommandError, CommandResult};
use commands::key_specs::{INSERT, INSPECT, MODIFY, READ, UPDATE};
use commands::spec::{DataCommand, Group};
use commands::traits::ItemFailure;
use keyspace::dataset::Txn;
use keyspace::types::Kind;
use keyspace::types::codec::module::{self, ModuleReader, ModuleType};
use keyspace::types::paged::Format;
use resp::Writer;
use storage::level::REDIS_8_12;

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

/// The indexes of the last two fields.
const SUM: usize = 2;
const CELL_SIZE: usize = 3;

const USUAL_CELL_BYTES: u64 = 4;

const EXISTS: &str = "CMS: key already exists";

const QUERYING: Cost = Cost::Of(|view, args| TYPE.query_cost(view, args));
/// Half of the arguments are items.
const COUNTING: Cost =
    Cost::Of(|view, args| Ok(TYPE.query_cost(view, args)?.saturating_mul(WRITE_FACTOR) / 2));

pub(crate) static COMMANDS: &[DataCommand] = &[
    DataCommand::write(docs::INITBYDIM, -4, GROUP, &[INSERT], initbydim)
        .effects(rules::same)
        .options_since(REDIS_8_12)
        .deny_oom()
        .fast(),
    DataCommand::write(docs::INITBYPROB, -4, GROUP, &[INSERT], initbyprob)
        .effects(rules::same)
        .options_since(REDIS_8_12)
        .deny_oom()
        .fast(),
    DataCommand::write(docs::INCRBY, -4, GROUP, &[MODIFY], incrby)
        .effects(incrby_effects)
        // An increment that overflows has the same result on every server of one version.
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
    module_types: &[MODULE_TYPE, ModuleType::COUNT_MIN_WITH_CELL_SIZE],
    write: |value, out| match Draft::unlimited(Some(value)).fields[CELL_SIZE] {
        0 => rdb::encode(MODULE_TYPE, value, out, save),
        _ => rdb::encode(ModuleType::COUNT_MIN_WITH_CELL_SIZE, value, out, save),
    },
    read: |input, value| rdb::decode(input, value, load),
    import: None,
    digest: None,
    relations: None,
};

fn grid([width, depth, _, cell_size, ..]: Fields) -> Grid {
    let cell_bytes = if cell_size == 0 {
        USUAL_CELL_BYTES
    } else {
        cell_size
    };
    Grid {
        width,
        depth,
        cell_bytes,
    }
}

/// The field for counters of this size. `None` if the size is not valid.
fn cell_size_field(bytes: u64) -> Option<u64> {
    match bytes {
        USUAL_CELL_BYTES => Some(0),
        1 | 2 | 8 => Some(bytes),
        _ => None,
    }
}

/// The greatest count. It is a signed integer in a reply.
fn max_count(grid: Grid) -> u64 {
    (u64::MAX >> (64 - 8 * grid.cell_bytes)).min(i64::MAX as u64)
}

/// A counter of any size.
fn count_in(cell: &[u8]) -> u64 {
    cell.iter()
        .rfold(0, |count, byte| count << 8 | u64::from(*byte))
}

/// CMS.INITBYDIM key width depth [CELL_SIZE bytes]
fn initbydim(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    require_arity(matches!(args.remaining(), 3 | 5), "cms.initbydim")?;
    let key = args.bytes()?;
    require(!ctx.txn.exists(key)?, EXISTS)?;
    let width = positive(args.bytes()?, u64::MAX, "CMS: invalid width")?;
    let depth = positive(args.bytes()?, u64::MAX, "CMS: invalid depth")?;
    create(ctx.txn, key, width, depth, args).map(|()| out.ok())
}

/// CMS.INITBYPROB key error probability [CELL_SIZE bytes]
fn initbyprob(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    require_arity(matches!(args.remaining(), 3 | 5), "cms.initbyprob")?;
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
    create(ctx.txn, key, width.ceil() as u64, depth.ceil() as u64, args).map(|()| out.ok())
}

fn create(
    txn: &mut Txn<'_>,
    key: &[u8],
    width: u64,
    depth: u64,
    options: &mut Args<'_>,
) -> CommandResult {
    const WRONG_SIZE: &str = "CMS: CELL_SIZE must be 1, 2, 4 or 8";
    let mut fields = [width, depth, 0, 0, 0, 0, 0, 0];
    require(
        width.saturating_mul(depth) as i64 > 0,
        "CMS: invalid init arguments",
    )?;
    if !options.is_empty() {
        require(options.flag("CELL_SIZE"), "CMS: unknown argument")?;
        let field = cell_size_field(positive(options.bytes()?, 8, WRONG_SIZE)?);
        fields[CELL_SIZE] = field.ok_or(CommandError::of_text(WRONG_SIZE))?;
    }
    require(
        grid(fields).is_valid(),
        "CMS: Insufficient memory to create the key: the limit is 512 MB",
    )?;
    TYPE.create(txn, key, "cms.init", fields)
}

/// Gives each counter of an item the result of `change`, and returns the lowest.
fn change_counters(
    draft: &mut Draft<'_>,
    item: &[u8],
    mut change: impl FnMut(u64) -> Option<u64>,
) -> CommandResult<u64> {
    let (grid, mut lowest) = (grid(draft.fields), u64::MAX);
    let size = grid.cell_bytes as usize;
    for at in grid.cells(item) {
        let mut cell = [0; size_of::<u64>()];
        draft.read(at, &mut cell[..size])?;
        let old = u64::from_le_bytes(cell);
        let new = change(old);
        if let Some(new) = new {
            draft.write(at, &new.to_le_bytes()[..size])?;
        }
        lowest = lowest.min(new.unwrap_or(old));
    }
    Ok(lowest)
}

/// An increment before Redis 8.12: a counter stays at its maximum.
fn add_saturating(
    draft: &mut Draft<'_>,
    item: &[u8],
    increment: i64,
) -> CommandResult<Option<u64>> {
    require(increment >= 0, "CMS: Number cannot be negative")?;
    let (most, increment) = (max_count(grid(draft.fields)), increment as u64);
    draft.fields[SUM] = draft.fields[SUM].wrapping_add(increment);
    let add = |old: u64| (increment > 0).then(|| old.saturating_add(increment).min(most));
    Ok(Some(change_counters(draft, item, add)?).filter(|count| *count < most))
}

/// Returns the item's new count. `None`, and no change, if a counter or the sum would leave its range.
fn add_exactly(draft: &mut Draft<'_>, item: &[u8], increment: i64) -> CommandResult<Option<u64>> {
    require(increment != i64::MIN, "CMS: invalid increment")?;
    let add = |old: u64, most: u64| old.checked_add_signed(increment).filter(|it| *it <= most);
    let (most, sum) = (
        max_count(grid(draft.fields)),
        add(draft.fields[SUM], i64::MAX as u64),
    );
    let mut fits = true;
    change_counters(draft, item, |old| {
        fits &= add(old, most).is_some();
        None
    })?;
    let Some(sum) = sum.filter(|_| fits) else {
        return Ok(None);
    };
    draft.fields[SUM] = sum;
    change_counters(draft, item, |old| add(old, most).filter(|_| increment != 0)).map(Some)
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
    let add = if ctx.txn.follows_redis_8_12() {
        add_exactly
    } else {
        add_saturating
    };
    TYPE.change(ctx.txn, key, "cms.incrby", &mut |draft, _| {
        grid(draft.fields).check_work(draft, rest)?;
        out.array(pairs.len());
        for [item, increment] in pairs {
            let increment = integer(increment, "CMS: Cannot parse number")?;
            match add(draft, item, increment)? {
                Some(count) => out.integer(count as i64),
                None if increment < 0 => out.error("CMS: INCRBY underflow"),
                None => out.error("CMS: INCRBY overflow"),
            }
        }
        Ok(())
    })
}

/// The increments that have taken effect. An older replica would saturate a counter for the others.
fn incrby_effects(
    write: &Write<'_>,
    txn: &mut Txn<'_>,
    effects: &mut Effects,
) -> storage::Result<()> {
    if !txn.follows_redis_8_12() {
        return rules::same(write, txn, effects);
    }
    let ((head, pairs), reply) = (write.args.split_at(2), write.decoded_reply());
    let results = pairs.chunks(2).zip(reply.as_slice().unwrap_or_default());
    let accepted = results
        .filter(|(_, it)| it.as_integer().is_some())
        .flat_map(|(pair, _)| pair);
    let args = Vec::from_iter(head.iter().chain(accepted).copied());
    if args.len() > head.len() {
        effects.push(txn.db(), &args);
    }
    Ok(())
}

/// CMS.QUERY key item [item ...]
fn query(ctx: &ReadContext<'_>, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let items = &args.all()[2..];
    TYPE.query(ctx, args.all(), &mut |draft| {
        grid(draft.fields).check_work(draft, items)?;
        out.array(items.len());
        for item in items {
            out.integer(change_counters(draft, item, |_| None)? as i64);
        }
        Ok(())
    })
}

/// CMS.INFO key
fn info(ctx: &ReadContext<'_>, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let fields = fields(&TYPE.lookup(&ctx.view, args.bytes()?)?);
    let Grid {
        width,
        depth,
        cell_bytes,
    } = grid(fields);
    let counts = [
        ("width", width),
        ("depth", depth),
        ("count", fields[SUM]),
        ("cell_size", cell_bytes),
    ];
    let counts = &counts[..if ctx.may_answer_as(REDIS_8_12) { 4 } else { 3 }];
    out.map(counts.len());
    write_counts(counts, out);
    Ok(())
}

fn save(draft: &mut Draft<'_>, writer: &mut module::Writer<'_>) -> CommandResult {
    for field in &draft.fields[..=SUM] {
        writer.unsigned(*field);
    }
    if draft.fields[CELL_SIZE] != 0 {
        writer.unsigned(draft.fields[CELL_SIZE]);
    }
    draft.save(0, grid(draft.fields).bytes(), writer)
}

fn load(draft: &mut Draft<'_>, reader: &mut ModuleReader<'_, '_>) -> Option<()> {
    for field in &mut draft.fields[..=SUM] {
        *field = reader.unsigned()?;
    }
    if reader.module_type == ModuleType::COUNT_MIN_WITH_CELL_SIZE {
        draft.fields[CELL_SIZE] = cell_size_field(reader.unsigned()?)?;
    }
    let grid = Some(grid(draft.fields)).filter(|it| it.is_valid())?;
    draft.load(0, grid.bytes(), reader)
}
