//! The costs of commands that visit many elements. If a command may stop early, most of these functions count the worst case.

use keyspace::dataset::{GroupNeed, ListSearch, Object, Selection, StreamNeed, View};
use keyspace::types::{End, Kind};
use storage::level::{BACKLOGS, REDIS_8};

use super::size::{fuel_to_copy, fuel_to_store, len_at, string_bytes};
use super::{BYTES_READ, BYTES_WRITTEN};
use crate::args::Args;
use crate::error::CommandResult;
use crate::key::bless;
use crate::number::parse_i64;
use crate::scan;
use crate::string::has_digest;
use crate::work::{CountFn, Work};

// Fuel for one element.
const SCANNED: u64 = 10;
const DUMPED: u64 = 10;
const SET_MEMBER: u64 = 15;
const KEY_WALKED: u64 = 25;
const SORTED: u64 = 25;
const SCORED_MEMBER: u64 = 35;
const KEY_LOOKED_UP: u64 = 35;
const PLACE: u64 = 45;
const PENDING_ENTRY_CLAIMED: u64 = 130;

/// Fuel for finding the cells around a shape.
const CELLS: u64 = 200;

/// Cells of the LCS table per unit of fuel, and the most cells that LCS fills.
const LCS_CELLS: u64 = 4;
const MOST_LCS_CELLS: u64 = 128 << 20;

/// Bytes of a BITOP source per unit of fuel.
pub(crate) const BYTES_COMBINED: u64 = 16;

/// A shorter list counts as searched to its end. In a longer one it pays to find out where the search stops.
const SHORT_LIST: u64 = 256;

/// The pending entries that XAUTOCLAIM checks for each entry that it may claim, and its default COUNT.
const CHECKS_PER_CLAIM: u64 = 10;
const DEFAULT_CLAIMS: u64 = 100;

/// The number after the last `word` among the options.
fn option(options: &[&[u8]], word: &str) -> Option<i64> {
    let mut pairs = options.windows(2).rev();
    parse_i64(pairs.find(|pair| pair[0].eq_ignore_ascii_case(word.as_bytes()))?[1])
}

/// The fuel for `count` elements of an object, or for all if it has fewer.
fn elements(object: &Object<'_>, count: u64, each: u64, bytes_per_fuel: u64) -> u64 {
    object.element_count().min(count) * (each + object.element_bytes() / bytes_per_fuel)
}

/// The fuel for storing the value that was just built at `key`.
pub(super) fn storing(view: &View<'_>, key: &[u8]) -> storage::Result<u64> {
    Ok(view.peek(key)?.map_or(0, |object| {
        let each = fuel_to_store(object.kind());
        elements(&object, u64::MAX, each, BYTES_WRITTEN)
    }))
}

/// SINTER, ZUNIONSTORE and related commands.
pub(super) fn combination<'k>(
    view: &View<'_>,
    work: Work,
    keys: impl Iterator<Item = &'k [u8]>,
) -> CommandResult<u64> {
    let fuel = |object: Object<'_>| {
        let each = match object.kind() {
            Kind::ZSet => SCORED_MEMBER,
            _ => SET_MEMBER,
        };
        elements(&object, u64::MAX, each, BYTES_WRITTEN)
    };
    let keys: Vec<_> = keys.collect();
    // Each member of one source is looked for in all others.
    let others = keys.len().saturating_sub(1).max(1) as u64;
    let visited = match work {
        _ if view.dataset().level() < BACKLOGS => keys,
        Work::All => keys,
        Work::Smallest => Vec::from_iter(smallest_set(view, &keys)?),
        Work::First | Work::Some(_) => keys.into_iter().take(1).collect(),
    };
    let sources = visited
        .into_iter()
        .map(|key| Ok(view.peek(key)?.map_or(0, fuel)));
    let sources = sources.collect::<storage::Result<Vec<u64>>>()?;

    let mut sources = sources.into_iter();
    Ok(match work {
        Work::All => sources.fold(0, u64::saturating_add),
        Work::Smallest => sources.min().unwrap_or(0).saturating_mul(others),
        Work::First | Work::Some(_) => sources.next().unwrap_or(0).saturating_mul(others),
    })
}

/// The key with the fewest members. `None` if one has no set or sorted set.
fn smallest_set<'k>(view: &View<'_>, keys: &[&'k [u8]]) -> storage::Result<Option<&'k [u8]>> {
    let mut sizes = Vec::new();
    for &key in keys {
        let Some((Kind::Set | Kind::ZSet, len)) = view.size(key)? else {
            return Ok(None);
        };
        sizes.push((len, key));
    }
    Ok(sizes.into_iter().min().map(|(_, key)| key))
}

/// GEOSEARCH and related commands. `args` is positioned after the key.
pub(super) fn places(
    view: &View<'_>,
    key: &[u8],
    count: CountFn,
    mut args: Args<'_>,
) -> CommandResult<u64> {
    match view.peek(key)? {
        Some(object) => Ok(CELLS + PLACE * count(view, &object, &mut args)? as u64),
        None => Ok(0),
    }
}

/// SORT, which may look up keys for each element. `args` is positioned after the key.
pub(super) fn sorting(
    view: &View<'_>,
    key: &[u8],
    count: CountFn,
    mut args: Args<'_>,
    lookups: usize,
) -> CommandResult<u64> {
    let Some(object) = view.peek(key)? else {
        return Ok(0);
    };
    let count = match object.kind() {
        // In a script, a set is always sorted.
        Kind::Set => u64::MAX,
        _ => count(view, &object, &mut args)? as u64,
    };
    let each = SORTED + lookups as u64 * KEY_LOOKED_UP;
    Ok(elements(&object, count, each, BYTES_WRITTEN))
}

/// The fuel for searching up to `most` elements of a list, until `times` matches are found. With `times` 0, matches never stop it.
fn list_search(
    view: &View<'_>,
    (key, wanted): (&[u8], &[u8]),
    from: End,
    times: u64,
    most: u64,
) -> CommandResult<u64> {
    let Some((Kind::List, len)) = view.size(key)? else {
        return Ok(0);
    };
    let mut compared = most.min(len as u64);
    if compared > SHORT_LIST && (1..compared).contains(&times) {
        let within = compared as usize;
        let object = view.peek_part(key, || {
            Selection::Find(ListSearch {
                within,
                ..ListSearch::new(wanted, from, times as usize)
            })
        })?;
        let mut found = object
            .iter()
            .filter_map(Object::list)
            .flat_map(|list| list.find(wanted, from, within));
        // The list is searched twice: here, and by the command.
        compared = 2 * found
            .nth(times as usize - 1)
            .map_or(compared, |it| it as u64 + 1);
    }
    Ok(compared * (1 + wanted.len() as u64 / BYTES_READ))
}

fn end_by_sign(number: i64) -> End {
    if number < 0 { End::Tail } else { End::Head }
}

/// LREM key count element
pub(crate) fn lrem(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let count = Args::after(args, 1).int()?;
    let (from, times) = (end_by_sign(count), count.unsigned_abs());
    list_search(view, (args[1], args[3]), from, times, u64::MAX)
}

/// LINSERT key BEFORE | AFTER pivot element
pub(crate) fn linsert(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    list_search(view, (args[1], args[3]), End::Head, 1, u64::MAX)
}

/// LPOS key element [RANK rank] [COUNT num-matches] [MAXLEN len]
pub(crate) fn lpos(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let rank = option(&args[3..], "RANK").unwrap_or(1);
    let times = match option(&args[3..], "COUNT").unwrap_or(1).unsigned_abs() {
        0 => 0,
        count => rank.unsigned_abs().saturating_add(count - 1),
    };
    let most = option(&args[3..], "MAXLEN").filter(|most| *most > 0);
    let most = most.map_or(u64::MAX, i64::unsigned_abs);
    list_search(view, (args[1], args[2]), end_by_sign(rank), times, most)
}

/// KEYS pattern
pub(crate) fn keys(view: &View<'_>, _: &[&[u8]]) -> CommandResult<u64> {
    Ok(view.len() * KEY_WALKED)
}

/// SCAN cursor [option ...]
pub(crate) fn key_scan(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let count = scan::key_count(&mut Args::after(args, 1))?;
    Ok(view.len().min(count as u64) * KEY_WALKED)
}

/// BLESS SCAN cursor NO-EVICT [COUNT count]
pub(crate) fn blessed_scan(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let count = bless::scan_count(&mut Args::after(args, 2))?;
    Ok(view.blessed_len().min(count) as u64 * KEY_WALKED)
}

/// HSCAN, SSCAN or ZSCAN key cursor [option ...]
pub(crate) fn element_scan(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let count = scan::element_count(&mut Args::after(args, 2), view.dataset().level())?;
    Ok(len_at(view, args[1])?.min(count as u64) * SCANNED)
}

/// COPY or MOVE key …
pub(crate) fn copy(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let fuel = |object: Object<'_>| object.element_count() * fuel_to_copy(object.kind());
    Ok(view.head(args[1])?.map_or(0, fuel))
}

/// DUMP key
pub(crate) fn dump(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    Ok(len_at(view, args[1])? * DUMPED)
}

/// DIGEST key
pub(crate) fn digest(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    Ok(string_bytes(view, args[1])? / BYTES_READ)
}

/// SET or DELEX, whose options begin at `FROM`.
pub(crate) fn compared_digest<const FROM: usize>(
    view: &View<'_>,
    args: &[&[u8]],
) -> CommandResult<u64> {
    match has_digest(&args[FROM..]) && view.dataset().level() >= REDIS_8 {
        true => digest(view, args),
        false => Ok(0),
    }
}

/// LCS key1 key2 …
pub(crate) fn lcs(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let cells = (string_bytes(view, args[1])? + 1) * (string_bytes(view, args[2])? + 1);
    Ok(cells.min(MOST_LCS_CELLS) / LCS_CELLS)
}

/// The fuel for reading a range of a string: [start [end [BYTE | BIT]]]
fn bit_range(view: &View<'_>, key: &[u8], range: &[&[u8]]) -> CommandResult<u64> {
    let in_bits = range
        .get(2)
        .is_some_and(|it| it.eq_ignore_ascii_case(b"BIT"));
    let per_byte = if in_bits { 8 } else { 1 };
    let len = (string_bytes(view, key)? * per_byte) as i64;
    let place = |nth: usize, default: i64| {
        let given = range.get(nth).and_then(|arg| parse_i64(arg));
        let at = given.map_or(default, |at| if at < 0 { at + len } else { at });
        at.clamp(0, len).unsigned_abs()
    };
    Ok(place(1, len).saturating_sub(place(0, 0)) / per_byte / BYTES_READ)
}

/// BITCOUNT key [range]
pub(crate) fn bitcount(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    bit_range(view, args[1], &args[2..])
}

/// BITPOS key bit [range]
pub(crate) fn bitpos(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    bit_range(view, args[1], &args[3..])
}

/// BITOP operation destination key [key ...]: each source is padded to the longest.
pub(crate) fn bitop(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let mut longest = 0;
    for key in &args[3..] {
        longest = longest.max(string_bytes(view, key)?);
    }
    Ok(longest * args[3..].len() as u64 / BYTES_COMBINED)
}

/// The number of pending entries of a group: name key group …
fn pending(view: &View<'_>, args: &[&[u8]]) -> storage::Result<u64> {
    let object = view.peek_part(args[1], || {
        Selection::Stream(vec![StreamNeed::Group(args[2].into(), GroupNeed::Counts)])
    })?;
    let group = object.as_ref().and_then(|it| it.stream()?.group(args[2]));
    Ok(group.map_or(0, |group| group.pending_len() as u64))
}

/// XPENDING key group [IDLE min-idle-time] …: entries that are not idle are visited and skipped.
pub(crate) fn xpending(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    match args.get(3) {
        Some(word) if word.eq_ignore_ascii_case(b"IDLE") => Ok(pending(view, args)?),
        _ => Ok(0),
    }
}

/// XAUTOCLAIM key group consumer min-idle-time start [COUNT count] …
pub(crate) fn xautoclaim(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let count = option(&args[6..], "COUNT").map_or(DEFAULT_CLAIMS, i64::unsigned_abs);
    let looks = pending(view, args)?.min(count.saturating_mul(CHECKS_PER_CLAIM));
    Ok(looks * PENDING_ENTRY_CLAIMED)
}
