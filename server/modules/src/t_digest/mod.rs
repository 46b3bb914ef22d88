//! t-digests: quantiles and ranks of a stream of numbers.

mod curve;
mod digest;
mod docs;
mod read;
mod transfer;
mod write;

use commands::cost::Cost;
use commands::docs::Doc;
use commands::effects::rules;
use commands::key_specs::{DELETE, INSERT, INSPECT, READ, UPDATE};
use commands::spec::{DataCommand, Group, ReadFn};
use commands::traits::Time;
use keyspace::types::Kind;

use self::digest::Digest;
pub(crate) use self::transfer::FORMAT;
use crate::sketch::SketchType;

const TYPE: SketchType = SketchType {
    kind: Kind::TDigest,
    missing: "ERR T-Digest: key does not exist",
    query_fuel: |fields, questions| {
        (Digest::of(fields).len() + questions.len() as u64) * CENTROID_FUEL
    },
};
const GROUP: Group = Group::Paged(TYPE.kind);

/// Fuel for reading, sorting and merging a centroid.
const CENTROID_FUEL: u64 = 6;

const ALL_CENTROIDS: Cost = Cost::Of(|view, args| TYPE.query_cost(view, args));

pub(crate) static COMMANDS: &[DataCommand] = &[
    DataCommand::write(docs::CREATE, -2, GROUP, &[INSERT], write::create)
        .effects(rules::same)
        .deny_oom()
        .fast(),
    DataCommand::write(docs::RESET, 2, GROUP, &[DELETE], write::reset)
        .effects(rules::same)
        .cost(ALL_CENTROIDS)
        .time(Time::Long)
        .deny_oom()
        .fast(),
    DataCommand::write(docs::ADD, -3, GROUP, &[INSERT], write::add)
        .effects(rules::same)
        .cost(Cost::Of(write::add_cost))
        .deny_oom(),
    DataCommand::write(
        docs::MERGE,
        -4,
        GROUP,
        &[UPDATE, READ.counted(2)],
        write::merge,
    )
    .effects(rules::same)
    .cost(Cost::Of(write::merge_cost))
    .deny_oom(),
    query(docs::QUANTILE, -3, read::quantile).fast(),
    query(docs::CDF, -3, read::cdf).fast(),
    query(docs::RANK, -3, read::rank::<false>).fast(),
    query(docs::REVRANK, -3, read::rank::<true>).fast(),
    query(docs::BYRANK, -3, read::byrank::<false>).fast(),
    query(docs::BYREVRANK, -3, read::byrank::<true>).fast(),
    query(docs::TRIMMED_MEAN, 4, read::trimmed_mean),
    DataCommand::read(docs::MIN, 2, GROUP, &[READ], read::extreme::<false>).fast(),
    DataCommand::read(docs::MAX, 2, GROUP, &[READ], read::extreme::<true>).fast(),
    DataCommand::read(docs::INFO, 2, GROUP, &[INSPECT], read::info).fast(),
];

/// The row of a read that visits all centroids.
const fn query(doc: &'static Doc, arity: i32, handler: ReadFn) -> DataCommand {
    DataCommand::read(doc, arity, GROUP, &[READ], handler)
        .cost(ALL_CENTROIDS)
        .time(Time::Long)
}
