//! Sorting a list, a set or a sorted set: SORT SORT_RO. The table comes first. The files below hold the options, the lookups in other keys,
//! and the ordering.

mod docs;
mod options;
mod order;
mod source;

use keyspace::dataset::{Object, View};
use keyspace::skew::ClockSkew;
use keyspace::types::{End, Kind};
use resp::Writer;
use storage::ids::Slot;
use storage::shard::slot_of;

use super::args::Args;
use super::context::{ReadContext, WriteContext};
use super::cost::Cost;
use super::effects::rules;
use super::error::{CommandError, CommandResult};
use super::key_specs::{KeySpec, OVERWRITE, Place, READ};
use super::positions::Words;
use super::spec::{DataCommand, Group};
use super::work::Work;

use super::budget::{self, Budget};
use options::{Options, Pattern};
use order::Elements;
use source::Source;

const KEY: Group = Group::Generic;

/// The memory that sorting takes for an element, besides its bytes. A list may hold the element in two bytes.
const SORTED_BYTES: usize = 56;

/// Where the destination is.
static STORE: Words = Words {
    from: 2,
    before_key: &["STORE"],
    before_others: &[("LIMIT", 2), ("GET", 1), ("BY", 1)],
};
const STORED: KeySpec = OVERWRITE
    .after(&STORE)
    .notes("STORE may stand anywhere among the options");
const LOOKUPS: KeySpec = READ
    .placed(Place::Lookups)
    .notes("BY and GET look keys up whose names come from the elements");

/// Returns `BY` or `GET` if that option of the request looks up keys that the elements name.
pub fn option_with_lookups(args: &[&[u8]]) -> Option<&'static str> {
    let options = Options::parse(&mut Args::new(args.get(1..)?), true).ok()?;
    if options.by.iter().any(Pattern::names_keys) {
        return Some("BY");
    }
    options.get.iter().any(Pattern::names_keys).then_some("GET")
}

/// Whether BY and GET name only keys of `slot`, for any elements. That needs a hash tag before each star.
pub fn looks_only_into(args: &[&[u8]], slot: Slot) -> bool {
    let Ok(options) = Options::parse(&mut Args::new(&args[1..]), true) else {
        return true;
    };
    let has_tag = |start: &[u8]| {
        let mut tag = start.iter().skip_while(|byte| **byte != b'{');
        tag.position(|byte| *byte == b'}')
            .is_some_and(|end| end > 1)
    };
    options
        .by
        .iter()
        .chain(&options.get)
        .all(|pattern| match pattern {
            Pattern::Key { before, .. } => has_tag(before) && slot_of(before) == slot,
            Pattern::Element | Pattern::Nothing => true,
        })
}

/// How many keys a request looks up for each element.
pub(super) fn key_lookups(args: &[&[u8]]) -> usize {
    let options = |args| Options::parse(&mut Args::new(args), true).ok();
    args.get(1..)
        .and_then(options)
        .map_or(0, |it| it.key_lookups())
}

/// SORT and SORT_RO.
pub static COMMANDS: &[DataCommand] = &[
    DataCommand::write(docs::SORT, -2, KEY, &[READ, LOOKUPS, STORED], sort)
        .effects(rules::second_key)
        .cost(Cost::Sorts(count_stored))
        .work(Work::Some(count_stored))
        .follows_elements()
        .overwrites(1)
        .or_read(may_store, sort_without_store)
        .deny_oom(),
    DataCommand::read(docs::SORT_RO, -2, KEY, &[READ, LOOKUPS], sort_ro)
        .cost(Cost::Sorts(count_stored))
        .follows_elements(),
];

/// Whether a request may ask for its result to be stored.
fn may_store(args: &[&[u8]]) -> bool {
    args.iter()
        .skip(2)
        .any(|arg| arg.eq_ignore_ascii_case(b"store"))
}

/// SORT key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC | DESC] [ALPHA] [STORE destination]
fn sort(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    let mut options = Options::parse(args, true)?;
    let Some(destination) = options.store else {
        return answer(
            &ReadContext::new(ctx.txn.view(), 0, ClockSkew::default()),
            key,
            options,
            out,
        );
    };
    let budget = Budget::of_txn(ctx.txn);
    let object = ctx.txn.lookup(key)?;
    if object
        .as_ref()
        .is_some_and(|object| object.kind() == Kind::Set)
        && !options.sorts
    {
        options.sort_texts();
    }
    let mut elements = collect(object.as_ref(), &options, budget)?;
    let mut source = Source::Txn(ctx.txn);
    if options.sorts {
        elements.order(&options, &mut source)?;
    }
    let results = results(elements, &options, &mut source)?;
    let bytes = results.iter().map(<[u8]>::len).sum();
    budget::reserve(ctx.txn, budget::to_build(Group::List, results.len(), bytes))?;
    let existed = ctx.txn.remove_value(destination, results.len() > 0)?;
    if results.len() > 0 {
        ctx.txn.edit_list(destination, |list, edit| {
            for result in results.iter() {
                list.push(End::Tail, result, edit);
                // Converts the list to the large form if necessary, as Redis does after the last element.
                list.expect(0, 0, edit);
            }
        })?;
        ctx.txn.notify("sortstore", destination);
    } else if existed {
        ctx.txn.notify("del", destination);
    }
    out.integer(results.len() as i64);
    Ok(())
}

/// SORT without STORE, which is a read.
fn sort_without_store(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    answer(ctx, key, Options::parse(args, true)?, out)
}

/// SORT_RO key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC | DESC] [ALPHA]
fn sort_ro(ctx: &ReadContext<'_>, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let key = args.bytes()?;
    answer(ctx, key, Options::parse(args, false)?, out)
}

fn answer(
    ctx: &ReadContext<'_>,
    key: &[u8],
    mut options: Options<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let object = ctx.view.lookup(key)?;
    let is_set = object
        .as_ref()
        .is_some_and(|object| object.kind() == Kind::Set);
    // Redis does this for its replicas, and scripts rely on it.
    if is_set && !options.sorts && ctx.in_script {
        options.sort_texts();
    }
    let options = &options;
    let work = object.as_ref().map_or(0, |it| it.work(count(options)));
    // A read snapshot lacks the keys that patterns name.
    if options.key_lookups() == 0 && ctx.defers(work) {
        return Ok(());
    }
    let mut elements = collect(object.as_ref(), options, Budget::of(&ctx.view))?;
    let mut source = Source::View(&ctx.view);
    if options.sorts {
        elements.order(options, &mut source)?;
    }
    out.array(elements.len() * options.get.len().max(1));
    if options.get.is_empty() {
        for element in elements.iter() {
            out.bulk(element);
        }
        return Ok(());
    }
    source.for_each_value(elements.iter(), &options.get, |value| {
        out.bulk_or_null(value);
        Ok(())
    })
}

/// The most elements that the command visits.
fn count(options: &Options<'_>) -> usize {
    match options.sorts {
        true => usize::MAX,
        false => options.window(isize::MAX as usize).len(),
    }
}

/// Counts the elements that SORT with STORE visits.
fn count_stored(_: &View<'_>, _: &Object<'_>, args: &mut Args<'_>) -> CommandResult<usize> {
    Ok(count(&Options::parse(args, true)?))
}

/// The elements that STORE stores. A missing value becomes an empty element.
fn results(
    elements: Elements,
    options: &Options<'_>,
    source: &mut Source<'_, '_>,
) -> CommandResult<Elements> {
    if options.get.is_empty() {
        return Ok(elements);
    }
    let mut results = Elements::default();
    source.for_each_value(elements.iter(), &options.get, |value| {
        results.push(value.unwrap_or_default());
        Ok(())
    })?;
    Ok(results)
}

/// Collects the elements to sort. If no sorting is asked for, collects only those within LIMIT, in the type's own order or its reverse.
fn collect(
    object: Option<&Object<'_>>,
    options: &Options<'_>,
    budget: Budget,
) -> CommandResult<Elements> {
    let mut elements = Elements::default();
    let Some(object) = object else {
        return Ok(elements);
    };
    if matches!(object.kind(), Kind::List | Kind::Set | Kind::ZSet) {
        budget.check(count(options).min(object.element_count() as usize) * SORTED_BYTES)?;
    }
    let backwards = options.descending && !options.sorts;
    let window = |len| {
        if options.sorts {
            0..len
        } else {
            options.window(len)
        }
    };
    if let Some(list) = object.list() {
        let window = window(list.len());
        match list.len().checked_sub(window.start + 1) {
            Some(first) if backwards => {
                elements.extend(list.iter_back_from(first).take(window.len()));
            }
            _ => elements.extend(list.iter_from(window.start).take(window.len())),
        }
    } else if let Some(set) = object.set() {
        let window = window(set.len());
        elements.extend(set.iter().skip(window.start).take(window.len()));
        if options.store.is_some() {
            // The order of a large set's members differs between replicas, so it must not break ties between equal weights.
            elements.sort();
        }
    } else if let Some(zset) = object.zset() {
        let (len, window) = (zset.len(), window(zset.len()));
        if backwards {
            let ranks = len - window.end..len - window.start;
            elements.extend(zset.range(ranks).rev().map(|(member, _)| member));
        } else {
            elements.extend(zset.range(window).map(|(member, _)| member));
        }
    } else {
        return Err(CommandError::WRONG_TYPE);
    }
    Ok(elements)
}
