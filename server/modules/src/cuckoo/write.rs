//! Writes: CF.RESERVE CF.ADD CF.ADDNX CF.INSERT CF.INSERTNX CF.DEL CF.COMPACT.

use commands::args::Args;
use commands::context::WriteContext;
use commands::effects::{Effects, Write, rules};
use commands::error::{CommandError, CommandResult};
use commands::number::parse_i64;
use keyspace::dataset::Txn;
use resp::{Frame, Protocol, Writer};

use super::filter::{Effort, Filter, MAX_BUCKET_SIZE, MAX_EXPANSION, MAX_ITERATIONS, Print};
use super::{EXISTS, TYPE, found};
use crate::sketch::{integer, require, require_arity};
use crate::value;

const MAX_CAPACITY: i64 = 1 << 30;

/// A filter with this many sub-filters takes no more items: Redis's default for `cf-max-expansions`.
const MAX_EXPANSIONS: u64 = 32;

pub(super) const FULL: &str = "Filter is full";

const TOO_LARGE: &str = "ERR Insufficient memory to create filter: the limit is 512 MB";

/// CF.RESERVE key capacity [BUCKETSIZE size] [MAXITERATIONS iterations] [EXPANSION expansion]
pub(super) fn reserve(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, capacity, options) = (args.bytes()?, args.bytes()?, args.rest());
    require_arity(options.len().is_multiple_of(2), "cf.reserve")?;
    let (capacity, mut filter) = (integer(capacity, "Bad capacity")?, Filter::DEFAULT);
    // Redis ignores other words, and passes them on to its replicas.
    for (name, field, least, most) in [
        ("MAXITERATIONS", &mut filter.iterations, 1, MAX_ITERATIONS),
        ("BUCKETSIZE", &mut filter.bucket_size, 1, MAX_BUCKET_SIZE),
        ("EXPANSION", &mut filter.expansion, 0, MAX_EXPANSION),
    ] {
        if let Some(at) = options
            .iter()
            .position(|it| it.eq_ignore_ascii_case(name.as_bytes()))
        {
            let number = options.get(at + 1).and_then(|text| parse_i64(text));
            *field =
                number.ok_or_else(|| CommandError::reply(format!("Couldn't parse {name}")))? as u64;
            if !(least..=most).contains(field) {
                return Err(CommandError::reply(format!(
                    "{name}: value must be in the range [{least}, {most}]"
                )));
            }
        }
    }
    if filter.expansion > 0 {
        filter.expansion = filter.expansion.next_power_of_two();
    }
    set_capacity(
        &mut filter,
        capacity,
        "Capacity must be in the range [2 * BUCKETSIZE, 1073741824]",
    )?;
    require(
        value::peek(&ctx.txn.view(), key, TYPE.kind)?.is_none(),
        EXISTS,
    )?;
    require(filter.is_valid(), TOO_LARGE)?;
    TYPE.create(ctx.txn, key, "cf.reserve", filter.fields())?;
    out.ok();
    Ok(())
}

fn set_capacity(filter: &mut Filter, capacity: i64, error: &'static str) -> CommandResult {
    require(
        (2 * filter.bucket_size as i64..=MAX_CAPACITY).contains(&capacity),
        error,
    )?;
    filter.buckets = (capacity as u64 / filter.bucket_size).next_power_of_two();
    Ok(())
}

/// What becomes of an item, as CF.INSERTNX reports it.
#[derive(Clone, Copy, PartialEq)]
enum Outcome {
    Full = -1,
    Found = 0,
    Added = 1,
}

struct Insertion<'a> {
    key: &'a [u8],
    /// For a missing key. `None` with NOCREATE.
    new: Option<Filter>,
    items: &'a [&'a [u8]],
    skips_found: bool,
}

impl<'a> Insertion<'a> {
    /// As in Redis, only the first letter of an option counts.
    fn parse(args: &mut Args<'a>, skips_found: bool) -> CommandResult<Self> {
        let name = if skips_found {
            "cf.insertnx"
        } else {
            "cf.insert"
        };
        let (key, mut new, mut may_create) = (args.bytes()?, Filter::DEFAULT, true);
        loop {
            let letter = args.bytes()?.first().map(u8::to_ascii_lowercase);
            match letter {
                Some(b'c') if !args.is_empty() => {
                    let capacity = integer(args.bytes()?, "Bad capacity")?;
                    set_capacity(
                        &mut new,
                        capacity,
                        "Capacity must be in the range [cf-bucket-size * 2, 1073741824]",
                    )?;
                }
                Some(b'n') => may_create = false,
                Some(b'c' | b'i') => {}
                _ => return Err(CommandError::of_text("Unknown argument received")),
            }
            require_arity(!args.is_empty(), name)?;
            if letter == Some(b'i') {
                return Ok(Self {
                    key,
                    new: may_create.then_some(new),
                    items: args.rest(),
                    skips_found,
                });
            }
        }
    }

    fn run(&self, txn: &mut Txn<'_>, report: &mut dyn FnMut(Outcome)) -> CommandResult {
        TYPE.change_or_create(txn, self.key, "cf.add", &mut |draft, _| {
            let old = draft.exists().then(|| Filter::of(draft.fields));
            let mut filter = old
                .or(self.new)
                .ok_or(CommandError::of_text(TYPE.missing))?;
            require(filter.is_valid(), TOO_LARGE)?;
            require(
                filter.sub_filters < MAX_EXPANSIONS,
                "Maximum expansions reached",
            )?;
            for item in self.items {
                let print = Print::of(item);
                report(if self.skips_found && filter.count(draft, print, 1)? > 0 {
                    Outcome::Found
                } else if filter.insert(draft, print)? {
                    Outcome::Added
                } else {
                    Outcome::Full
                });
            }
            draft.fields = filter.fields();
            Ok(())
        })
    }
}

/// CF.ADD key item, and CF.ADDNX
pub(super) fn add<const NX: bool>(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let insertion = Insertion {
        key: args.bytes()?,
        new: Some(Filter::DEFAULT),
        items: args.rest(),
        skips_found: NX,
    };
    let mut outcome = Outcome::Full;
    insertion.run(ctx.txn, &mut |it| outcome = it)?;
    require(outcome != Outcome::Full, FULL)?;
    out.boolean(outcome == Outcome::Added);
    Ok(())
}

/// CF.INSERT key [CAPACITY capacity] \[NOCREATE\] ITEMS item [item ...], and CF.INSERTNX
pub(super) fn insert<const NX: bool>(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let insertion = Insertion::parse(args, NX)?;
    out.array(insertion.items.len());
    insertion.run(ctx.txn, &mut |outcome| match out.protocol() {
        Protocol::Resp3 if !NX => out.boolean(outcome == Outcome::Added),
        _ => out.integer(outcome as i64),
    })
}

/// The effects of CF.INSERT and CF.INSERTNX.
pub(super) fn insert_effects(
    write: &Write<'_>,
    txn: &mut Txn<'_>,
    effects: &mut Effects,
) -> storage::Result<()> {
    let count = Insertion::parse(&mut Args::new(write.args), false).map_or(0, |it| it.items.len());
    rules::accepted_items(write, txn, effects, count, |result| {
        !matches!(result, Frame::Boolean(false) | Frame::Integer(-1))
    })
}

/// CF.DEL key item
pub(super) fn del(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (key, print) = (args.bytes()?, Print::of(args.bytes()?));
    require(
        found(TYPE.peek(&ctx.txn.view(), key))?.is_some(),
        "Not found",
    )?;
    TYPE.change(ctx.txn, key, "cf.del", &mut |draft, _| {
        let mut filter = Filter::of(draft.fields);
        let is_removed = filter.remove(draft, print)?;
        if is_removed && filter.needs_compaction() {
            filter.compact(draft, Effort::Bounded)?;
        }
        draft.fields = filter.fields();
        out.boolean(is_removed);
        Ok(())
    })
}

/// CF.COMPACT key
pub(super) fn compact(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    require(
        found(TYPE.peek(&ctx.txn.view(), key))?.is_some(),
        "Cuckoo filter was not found",
    )?;
    TYPE.change(ctx.txn, key, "cf.compact", &mut |draft, _| {
        let mut filter = Filter::of(draft.fields);
        filter.compact(draft, Effort::Full)?;
        draft.fields = filter.fields();
        out.ok();
        Ok(())
    })
}
