//! Places around a point: GEOSEARCH GEOSEARCHSTORE GEORADIUS GEORADIUSBYMEMBER GEORADIUS_RO GEORADIUSBYMEMBER_RO.

use std::ops::{Bound, Range};

use keyspace::dataset::{Object, View};
use keyspace::types::SortedSetRef;
use resp::Writer;
use storage::level::{Level, REDIS_8};

use super::super::args::Args;
use super::super::context::{ReadContext, WriteContext};
use super::super::error::CommandResult;
use super::super::zset::{store, zset};
use super::cell::{Cell, Point};
use super::options::{Command, Options, Order, Store, Within};
use super::place::write_point;
use super::shape::{Form, Shape};
use super::{distance_text, place};

/// A place that was found.
struct FoundMember {
    member: Vec<u8>,
    score: f64,
    point: Point,
    distance_m: f64,
}

/// GEOSEARCH key (FROMMEMBER member | FROMLONLAT longitude latitude) (BYRADIUS radius unit | BYBOX width height unit) |
/// BYPOLYGON count longitude latitude ... [ASC | DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]
pub(super) fn geosearch(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    answer(ctx, args, out, Command::Search)
}

/// GEORADIUS_RO key longitude latitude radius unit [option ...]
pub(super) fn georadius_ro(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    answer(ctx, args, out, Command::RadiusRead)
}

/// GEORADIUSBYMEMBER_RO key member radius unit [option ...]
pub(super) fn georadiusbymember_ro(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    answer(ctx, args, out, Command::RadiusByMemberRead)
}

/// GEORADIUS where nothing is stored.
pub(super) fn georadius_read(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    answer(ctx, args, out, Command::Radius)
}

/// GEORADIUSBYMEMBER where nothing is stored.
pub(super) fn georadiusbymember_read(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    answer(ctx, args, out, Command::RadiusByMember)
}

/// GEOSEARCHSTORE destination source FROMMEMBER … [STOREDIST]
pub(super) fn geosearchstore(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    // The destination, which `Options::parse` finds by its position.
    args.bytes()?;
    answer_or_store(ctx, args, out, "geosearchstore", Command::SearchStore)
}

/// GEORADIUS key longitude latitude radius unit [option ...] [STORE key | STOREDIST key]
pub(super) fn georadius(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    answer_or_store(ctx, args, out, "georadiusstore", Command::Radius)
}

/// GEORADIUSBYMEMBER key member radius unit [option ...] [STORE key | STOREDIST key]
pub(super) fn georadiusbymember(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    answer_or_store(ctx, args, out, "georadiusstore", Command::RadiusByMember)
}

fn answer(
    ctx: &ReadContext<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
    command: Command,
) -> CommandResult {
    let object = ctx.view.lookup(args.bytes()?)?;
    let (is_newer, level) = (ctx.may_answer_as(REDIS_8), ctx.view.dataset().level());
    let options = options_of(&ctx.view, object.as_ref(), args, command, is_newer)?;
    if let Some(object) = &object
        && ctx.is_too_long(object.all_work())
        && ctx.defers(object.work(count_candidates(object, &options, level)))
    {
        return Ok(());
    }
    let found = search(object.as_ref(), &options, level);
    write(&options, found, is_newer, out);
    Ok(())
}

fn answer_or_store(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
    event: &'static str,
    command: Command,
) -> CommandResult {
    let key = args.bytes()?;
    // Removes the key if it has expired, and otherwise loads it into memory for the view.
    ctx.txn.lookup(key)?;
    let (options, found) = {
        let view = ctx.txn.view();
        let object = view.peek(key)?;
        let is_newer = view.dataset().level() >= REDIS_8;
        let options = options_of(&view, object.as_ref(), args, command, is_newer)?;
        let found = search(object.as_ref(), &options, view.dataset().level());
        (options, found)
    };
    let Some(Store { key, distances }) = options.store else {
        write(&options, found, ctx.txn.level() >= REDIS_8, out);
        return Ok(());
    };
    let unit_m = options.shape().map_or(1.0, |shape| shape.unit_m);
    let score = |place: &FoundMember| match distances {
        true => place.distance_m / unit_m,
        false => place.score,
    };
    let members: Vec<(f64, Vec<u8>)> = found
        .into_iter()
        .map(|place| (score(&place), place.member))
        .collect();
    store(ctx, key, &members, event, out)
}

/// Counts the members that GEOSEARCH checks.
pub(super) fn count_answered(
    view: &View<'_>,
    object: &Object<'_>,
    args: &mut Args<'_>,
) -> CommandResult<usize> {
    count(view, object, args, Command::Search)
}

/// Counts the members that GEOSEARCHSTORE checks.
pub(super) fn count_searched(
    view: &View<'_>,
    object: &Object<'_>,
    args: &mut Args<'_>,
) -> CommandResult<usize> {
    count(view, object, args, Command::SearchStore)
}

/// Counts the members that GEORADIUS checks.
pub(super) fn count_around(
    view: &View<'_>,
    object: &Object<'_>,
    args: &mut Args<'_>,
) -> CommandResult<usize> {
    count(view, object, args, Command::Radius)
}

/// Counts the members that GEORADIUSBYMEMBER checks.
pub(super) fn count_around_member(
    view: &View<'_>,
    object: &Object<'_>,
    args: &mut Args<'_>,
) -> CommandResult<usize> {
    count(view, object, args, Command::RadiusByMember)
}

fn count(
    view: &View<'_>,
    object: &Object<'_>,
    args: &mut Args<'_>,
    command: Command,
) -> CommandResult<usize> {
    let is_newer = view.dataset().level() >= REDIS_8;
    let options = options_of(view, Some(object), args, command, is_newer)?;
    Ok(count_candidates(object, &options, view.dataset().level()))
}

/// Counts the members in the cells around the shape, up to the limit of ANY. For a polygon of many edges, each counts several times.
fn count_candidates(object: &Object<'_>, options: &Options<'_>, level: Level) -> usize {
    let (Some(set), Some(shape)) = (object.zset(), options.shape()) else {
        return 0;
    };
    let cells = shape.cells_at(level).into_iter();
    let members: usize = cells.map(|cell| ranks_in(set, cell).len()).sum();
    match shape.form {
        // Any number of members may lie outside the polygon, so ANY sets no limit.
        Form::Polygon(polygon) => members * polygon.weight(),
        _ => members.min(options.enough().unwrap_or(usize::MAX)),
    }
}

fn ranks_in(set: SortedSetRef<'_>, cell: Cell) -> Range<usize> {
    let (min, max) = cell.scores();
    set.ranks_by_score(Bound::Included(min), Bound::Excluded(max))
}

/// Parses the arguments after the key.
fn options_of<'a>(
    view: &View<'_>,
    object: Option<&Object<'_>>,
    args: &mut Args<'a>,
    command: Command,
    knows_polygons: bool,
) -> CommandResult<Options<'a>> {
    let set = object.map(zset).transpose()?;
    let hash = |member: &[u8]| view.element_hash(member);
    let within = Within {
        exists: set.is_some(),
        knows_polygons,
        place: &|member| place(set?, member, hash),
    };
    Options::parse(args, within, command)
}

fn search(object: Option<&Object<'_>>, options: &Options<'_>, level: Level) -> Vec<FoundMember> {
    match (object.and_then(Object::zset), options.shape()) {
        (Some(set), Some(shape)) => find(set, &shape, options, level),
        _ => Vec::new(),
    }
}

fn find(
    set: SortedSetRef<'_>,
    shape: &Shape,
    options: &Options<'_>,
    level: Level,
) -> Vec<FoundMember> {
    let enough = options.enough().unwrap_or(usize::MAX);
    let mut found = Vec::new();
    for cell in shape.cells_at(level) {
        if found.len() >= enough {
            break;
        }
        find_in_cell(set, cell, shape, enough, &mut found);
    }
    let order = match options.order {
        // COUNT without ANY asks for the nearest places.
        Order::Any if options.count > 0 && !options.any => Order::NearestFirst,
        order => order,
    };
    match order {
        Order::Any => {}
        Order::NearestFirst => found.sort_by(|a, b| a.distance_m.total_cmp(&b.distance_m)),
        Order::FarthestFirst => found.sort_by(|a, b| b.distance_m.total_cmp(&a.distance_m)),
    }
    if options.count > 0 {
        found.truncate(options.count);
    }
    found
}

fn find_in_cell(
    set: SortedSetRef<'_>,
    cell: Cell,
    shape: &Shape,
    enough: usize,
    found: &mut Vec<FoundMember>,
) {
    for (member, score) in set.range(ranks_in(set, cell)) {
        let point = Point::of_score(score);
        if let Some(distance_m) = shape.distance_within_m(point) {
            found.push(FoundMember {
                member: member.to_vec(),
                score,
                point,
                distance_m,
            });
        }
        if found.len() >= enough {
            return;
        }
    }
}

fn write(
    options: &Options<'_>,
    found: Vec<FoundMember>,
    has_short_points: bool,
    out: &mut Writer<'_>,
) {
    let unit_m = options.shape().map_or(1.0, |shape| shape.unit_m);
    let details = [options.with_distance, options.with_hash, options.with_point];
    let details = details.into_iter().filter(|asked| *asked).count();
    out.array(found.len());
    for place in found {
        if details > 0 {
            out.array(1 + details);
        }
        out.bulk(&place.member);
        if options.with_distance {
            out.bulk(distance_text(place.distance_m / unit_m).as_bytes());
        }
        if options.with_hash {
            out.integer(place.score as i64);
        }
        if options.with_point {
            write_point(place.point, has_short_points, out);
        }
    }
}
