//! The arguments of BF.RESERVE and BF.INSERT, whose error texts differ.

use keyspace::dataset::Selection;
use keyspace::types::Limits;
use keyspace::types::bloom::{BloomPlan, Seed, TIGHTENING, ValkeyOptions};

use crate::args::Args;
use crate::error::{CommandError, CommandResult};
use crate::needs::{KeyNeeds, at_key};
use crate::number::{parse_f64, parse_i64};

/// Redis's limits. A filter of Valkey's kind is limited only by its size.
const MAX_CAPACITY: u64 = 1 << 30;
const MAX_EXPANSION: u32 = 32768;

/// EXPANSION, its value, and NONSCALING.
const MAX_RESERVE_OPTIONS: usize = 3;

fn is_rate(rate: &f64) -> bool {
    *rate > 0.0 && *rate < 1.0
}

fn or_reply<T>(value: Option<T>, error: &'static str) -> CommandResult<T> {
    value.ok_or(CommandError::reply(error))
}

/// Takes the arguments of BF.RESERVE after the key. Redis ignores unknown words, and passes them on to its replicas.
pub(super) fn reserved(args: &mut Args<'_>) -> CommandResult<BloomPlan> {
    let (error_rate, capacity, options) = (args.bytes()?, args.bytes()?, args.rest());
    if options.len() > MAX_RESERVE_OPTIONS {
        return Err(CommandError::arity("bf.reserve"));
    }
    let error_rate = or_reply(
        Some(or_reply(parse_f64(error_rate), "ERR bad error rate")?).filter(is_rate),
        "ERR error rate must be in the range (0.000000, 1.000000)",
    )?;
    let capacity = u64::try_from(or_reply(parse_i64(capacity), "ERR bad capacity")?).ok();
    let capacity = or_reply(
        capacity.filter(|capacity| (1..=MAX_CAPACITY).contains(capacity)),
        "ERR capacity must be in the range [1, 1073741824]",
    )?;
    let position = |word: &[u8]| options.iter().position(|it| it.eq_ignore_ascii_case(word));
    let mut plan = BloomPlan {
        error_rate,
        capacity,
        is_non_scaling: position(b"NONSCALING").is_some(),
        ..BloomPlan::DEFAULT
    };
    if let Some(at) = position(b"EXPANSION") {
        let expansion = or_reply(options.get(at + 1), "ERR no expansion")?;
        let expansion = or_reply(parse_i64(expansion), "ERR bad expansion")?;
        if expansion != 0 && plan.is_non_scaling {
            return Err(CommandError::reply("Nonscaling filters cannot expand"));
        }
        plan.expansion = or_reply(
            expansion.try_into().ok().filter(|it| *it <= MAX_EXPANSION),
            "ERR expansion must be in the range [0, 32768]",
        )?;
    }
    Ok(plan)
}

/// The parsed arguments of BF.INSERT or BF.MADD.
pub(super) struct Insertion<'a> {
    /// The filter to create if the key does not exist.
    pub(super) plan: BloomPlan,
    pub(super) may_create: bool,
    /// A new filter must be able to take this many items.
    pub(super) scales_to: u64,
    pub(super) items: &'a [&'a [u8]],
}

const BAD_CAPACITY: &str = "Bad capacity";
const BAD_EXPANSION: &str = "Bad expansion";

impl<'a> Insertion<'a> {
    pub(super) fn of_items(items: &'a [&'a [u8]]) -> Self {
        Self {
            plan: BloomPlan::DEFAULT,
            may_create: true,
            scales_to: 0,
            items,
        }
    }

    /// Takes the arguments of BF.INSERT after the key.
    ///
    /// SEED and TIGHTENING ask for a filter of Valkey's kind. A Valkey primary propagates each new filter with both, maybe without items.
    pub(super) fn parse(args: &mut Args<'a>) -> CommandResult<Self> {
        let (mut insertion, mut has_items) = (Self::of_items(&[]), false);
        while !args.is_empty() && !has_items {
            has_items = args.flag("ITEMS");
            if !has_items {
                insertion.take_option(args)?;
            }
        }
        insertion.items = args.rest();
        let BloomPlan {
            capacity,
            expansion,
            valkey,
            ..
        } = insertion.plan;
        if valkey.is_none() {
            or_reply((capacity <= MAX_CAPACITY).then_some(()), BAD_CAPACITY)?;
            or_reply((expansion <= MAX_EXPANSION).then_some(()), BAD_EXPANSION)?;
        }
        if insertion.items.is_empty() && (has_items || valkey.is_none()) {
            return Err(CommandError::arity("bf.insert"));
        }
        Ok(insertion)
    }

    fn take_option(&mut self, args: &mut Args<'_>) -> CommandResult {
        let plan = &mut self.plan;
        if args.flag("CAPACITY") {
            plan.capacity = or_reply(count(args)?, BAD_CAPACITY)?;
        } else if args.flag("ERROR") {
            plan.error_rate = or_reply(rate(args)?, "Bad error rate")?;
        } else if args.flag("EXPANSION") {
            let expansion = parse_i64(value(args)?).and_then(|it| it.try_into().ok());
            plan.expansion = or_reply(expansion, BAD_EXPANSION)?;
        } else if args.flag("NONSCALING") {
            plan.is_non_scaling = true;
        } else if args.flag("NOCREATE") {
            self.may_create = false;
        } else if args.flag("SEED") {
            let seed = Seed::try_from(value(args)?).ok();
            valkey_options(plan).seed = or_reply(seed, "ERR invalid seed")?;
        } else if args.flag("TIGHTENING") {
            valkey_options(plan).tightening = or_reply(rate(args)?, "ERR bad tightening ratio")?;
        } else if args.flag("VALIDATESCALETO") {
            self.scales_to = or_reply(count(args)?, BAD_CAPACITY)?;
        } else {
            return Err(CommandError::reply("Unknown argument received"));
        }
        Ok(())
    }
}

fn valkey_options(plan: &mut BloomPlan) -> &mut ValkeyOptions {
    plan.valkey.get_or_insert(ValkeyOptions {
        tightening: TIGHTENING,
        // The seed's halves must differ. Otherwise both hashes of an item are equal, which causes many false positives.
        seed: std::array::from_fn(|at| at as u8),
    })
}

/// Takes the value of an option of BF.INSERT.
fn value<'a>(args: &mut Args<'a>) -> CommandResult<&'a [u8]> {
    args.bytes().map_err(|_| CommandError::arity("bf.insert"))
}

fn count(args: &mut Args<'_>) -> CommandResult<Option<u64>> {
    let count = parse_i64(value(args)?).filter(|count| *count > 0);
    Ok(count.map(i64::unsigned_abs))
}

fn rate(args: &mut Args<'_>) -> CommandResult<Option<f64>> {
    Ok(parse_f64(value(args)?).filter(is_rate))
}

/// The needs of BF.INSERT. Invalid options are refused whatever the filter holds.
pub(super) fn inserted_items<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    at_key(args, |rest| {
        let count = Insertion::parse(&mut Args::after(args, 1)).map_or(0, |it| it.items.len());
        Some(Selection::Elements(rest[rest.len() - count..].into()))
    })
}
