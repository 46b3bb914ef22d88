//! Geo commands. Places are members of sorted sets whose scores are 52-bit geohashes. The table is here, the handlers in the modules below.
//!
//! | module | what it holds |
//! |---|---|
//! | `cell` | points, and the cells that geohashes stand for |
//! | `shape` | circles, boxes and polygons on the globe: distances, and the cells that cover a shape |
//! | `polygon` | the centre of a polygon, and what lies within it |
//! | `place` | GEOADD GEOPOS GEODIST GEOHASH |
//! | `options` | arguments of searches |
//! | `search` | GEOSEARCH GEORADIUS and related commands |
//! | `needs` | the members that a search needs, derived from its arguments |

mod cell;
mod docs;
mod needs;
mod options;
mod place;
mod polygon;
mod search;
mod shape;

use keyspace::types::SortedSetRef;

use super::args::{Args, is_one_of};
use super::cost::Cost;
use super::effects::rules;
use super::error::{CommandError, CommandResult};
use super::key_specs::{KeySpec, OVERWRITE, READ, UPDATE};
use super::needs::{all_members, two_members};
use super::number::parse_f64;
use super::positions::Words;
use super::spec::{DataCommand, Group};
use super::traits::Time;
use super::work::Work;
use cell::Point;

const GEO: Group = Group::Geo;

/// Where GEORADIUS has its destination key.
static AFTER_CENTRE: Words = Words {
    from: 6,
    before_key: &["STORE", "STOREDIST"],
    before_others: &[],
};
/// Where GEORADIUSBYMEMBER has its destination key.
static AFTER_MEMBER: Words = Words {
    from: 5,
    ..AFTER_CENTRE
};
const AROUND_CENTRE: &[KeySpec] = &[READ, OVERWRITE.after(&AFTER_CENTRE)];
const AROUND_MEMBER: &[KeySpec] = &[READ, OVERWRITE.after(&AFTER_MEMBER)];

/// The geo commands.
pub static COMMANDS: &[DataCommand] = &[
    DataCommand::read(docs::GEOPOS, -2, GEO, &[READ], place::geopos).selecting(all_members),
    DataCommand::read(docs::GEODIST, -4, GEO, &[READ], place::geodist).selecting(two_members),
    DataCommand::read(docs::GEOHASH, -2, GEO, &[READ], place::geohash).selecting(all_members),
    DataCommand::read(docs::GEOSEARCH, -7, GEO, &[READ], search::geosearch)
        .cost(Cost::Places(search::count_answered))
        .selecting(needs::search),
    DataCommand::read(docs::GEORADIUS_RO, -6, GEO, &[READ], search::georadius_ro)
        .cost(Cost::Places(search::count_around))
        .selecting(needs::radius_read),
    DataCommand::read(
        docs::GEORADIUSBYMEMBER_RO,
        -5,
        GEO,
        &[READ],
        search::georadiusbymember_ro,
    )
    .cost(Cost::Places(search::count_around_member))
    .selecting(needs::radius_by_member_read),
    DataCommand::write(docs::GEOADD, -5, GEO, &[UPDATE], place::geoadd)
        .effects(rules::same)
        .selecting(needs::added)
        .time(Time::Quick)
        .deny_oom(),
    DataCommand::write(
        docs::GEOSEARCHSTORE,
        -8,
        GEO,
        &[OVERWRITE, READ.at(2)],
        search::geosearchstore,
    )
    .effects(rules::first_key)
    .cost(Cost::Places(search::count_searched))
    .work(Work::Some(search::count_searched))
    .selecting(needs::stored_search)
    .overwrites(0)
    .deny_oom(),
    DataCommand::write(docs::GEORADIUS, -6, GEO, AROUND_CENTRE, search::georadius)
        .effects(rules::second_key)
        .cost(Cost::Places(search::count_around))
        .work(Work::Some(search::count_around))
        .selecting(needs::radius)
        .overwrites(1)
        .or_read(stores, search::georadius_read)
        .deny_oom(),
    DataCommand::write(
        docs::GEORADIUSBYMEMBER,
        -5,
        GEO,
        AROUND_MEMBER,
        search::georadiusbymember,
    )
    .effects(rules::second_key)
    .cost(Cost::Places(search::count_around_member))
    .work(Work::Some(search::count_around_member))
    .selecting(needs::radius_by_member)
    .overwrites(1)
    .or_read(stores, search::georadiusbymember_read)
    .deny_oom(),
];

/// Whether a GEORADIUS may store its result.
fn stores(args: &[&[u8]]) -> bool {
    let mut options = args.iter().skip(AFTER_MEMBER.from);
    options.any(|arg| is_one_of(arg, AFTER_CENTRE.before_key))
}

/// Takes a longitude and a latitude.
fn point(args: &mut Args<'_>) -> CommandResult<Point> {
    let longitude = parse_f64(args.bytes()?).ok_or(CommandError::NOT_FLOAT)?;
    let latitude = parse_f64(args.bytes()?).ok_or(CommandError::NOT_FLOAT)?;
    let point = Point {
        longitude,
        latitude,
    };
    if point.is_valid() {
        Ok(point)
    } else {
        Err(CommandError::reply(format!(
            "ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}"
        )))
    }
}

/// The length of a unit in metres.
fn unit(text: &[u8]) -> CommandResult<f64> {
    let units = [("m", 1.0), ("km", 1000.0), ("ft", 0.3048), ("mi", 1609.34)];
    units
        .into_iter()
        .find(|(name, _)| text.eq_ignore_ascii_case(name.as_bytes()))
        .map(|(_, metres)| metres)
        .ok_or_else(|| {
            CommandError::reply("ERR unsupported unit provided. please use M, KM, FT, MI")
        })
}

/// The position of a member.
fn place(set: SortedSetRef<'_>, member: &[u8], hash: impl FnOnce(&[u8]) -> u32) -> Option<Point> {
    set.score(member, hash).map(Point::of_score)
}

/// Formats a distance for a reply, with four decimals.
fn distance_text(distance: f64) -> String {
    let scaled = (distance * 10_000.0).round_ties_even() as i64;
    format!("{}.{:04}", scaled / 10_000, scaled % 10_000)
}

#[cfg(test)]
mod tests {
    use super::{distance_text, stores};

    #[test]
    fn distances_have_four_decimals() {
        for (distance, text) in [
            (0.0, "0.0000"),
            (0.000_06, "0.0001"),
            (0.000_04, "0.0000"),
            (166_274.151_56, "166274.1516"),
            (20_015_086.8, "20015086.8000"),
        ] {
            assert_eq!(distance_text(distance), text);
        }
    }

    #[test]
    fn store_options_are_detected() {
        let args: Vec<&[u8]> = b"georadius k 1 2 3 m asc storedist d"
            .split(|byte| *byte == b' ')
            .collect();
        assert!(stores(&args) && !stores(&args[..7]));
    }
}
