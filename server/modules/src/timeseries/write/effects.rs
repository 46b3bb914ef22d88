//! New series and samples for Redis replicas, which have another clock and their own directives.

use commands::effects::{Effects, Write};
use keyspace::dataset::Txn;
use keyspace::rdb;
use resp::Frame;
use storage::Result;

use super::options::Policy;
use crate::timeseries::links::inspect;
use crate::timeseries::rule::Rule;
use crate::timeseries::words::Words;

fn resolve<'a>(time: &'a [u8], now: &'a str) -> &'a [u8] {
    if time == b"*" { now.as_bytes() } else { time }
}

/// A series that depends on directives, and the destinations of its rules, before its first sample.
pub(super) fn created(
    key: &[u8],
    rules: &[Rule],
    txn: &mut Txn<'_>,
    effects: &mut Effects,
) -> Result<()> {
    effects.add_side_effects(txn);
    let (db, view) = (txn.db(), txn.view());
    for key in rules.iter().map(|rule| &rule.destination[..]).chain([key]) {
        if let Some(object) = view.peek(key)? {
            effects.push(
                db,
                &[
                    b"RESTORE",
                    key,
                    b"0",
                    &rdb::dump_key(key, &object),
                    b"REPLACE",
                ],
            );
        }
    }
    view.forget_lookups();
    for rule in rules {
        let [duration, align] = [rule.duration_ms, rule.align_ms].map(|it| it.to_string());
        let options =
            ["AGGREGATION", rule.aggregator().name(), &duration, &align].map(str::as_bytes);
        effects.push(
            db,
            &[&[b"TS.CREATERULE", key, &rule.destination], &options[..]].concat(),
        );
    }
    Ok(())
}

/// With other than the default directives, the handler has called [`created`].
pub(crate) fn create(write: &Write<'_>, txn: &mut Txn<'_>, effects: &mut Effects) -> Result<()> {
    if txn.series_defaults().is_none() {
        effects.push(txn.db(), write.args);
    }
    Ok(())
}

/// The option that replaces `ts-duplicate-policy`, if the series depends on that.
fn on_duplicate(key: &[u8], txn: &Txn<'_>) -> Result<Option<[&'static [u8]; 2]>> {
    let policy = Policy::of_entry(txn);
    let depends = policy != Policy::Block
        && inspect(&txn.view(), key, |it| it.header.policy.is_none())? == Some(true);
    Ok(depends.then(|| [b"ON_DUPLICATE", policy.name().as_bytes()]))
}

pub(crate) fn add(write: &Write<'_>, txn: &mut Txn<'_>, effects: &mut Effects) -> Result<()> {
    let (now, mut args) = (txn.unix_now_ms().to_string(), write.args.to_vec());
    args[2] = resolve(args[2], &now);
    // A new series ignores a wrong ON_DUPLICATE. After `created`, the replica would not.
    if txn.series_defaults().is_some() && Policy::parse(Words(&args[4..]), "ON_DUPLICATE").is_err()
    {
        args.truncate(4);
    }
    // The first ON_DUPLICATE counts.
    args.extend(on_duplicate(args[1], txn)?.into_iter().flatten());
    effects.push(txn.db(), &args);
    Ok(())
}

/// Only the samples that were accepted.
pub(crate) fn madd(write: &Write<'_>, txn: &mut Txn<'_>, effects: &mut Effects) -> Result<()> {
    let (now, replies) = (txn.unix_now_ms().to_string(), write.decoded_reply());
    let (mut args, items) = (vec![write.args[0]], write.args[1..].as_chunks().0);
    for ([key, time, value], reply) in items.iter().zip(replies.as_slice().unwrap_or_default()) {
        if !matches!(reply, Frame::Integer(_)) {
            continue;
        }
        let sample = [*key, resolve(time, &now), *value];
        let Some(option) = on_duplicate(key, txn)? else {
            args.extend(sample);
            continue;
        };
        // An earlier sample may have changed this series through a rule.
        if args.len() > 1 {
            effects.push(txn.db(), &args);
            args.truncate(1);
        }
        effects.push(
            txn.db(),
            &[&[&b"TS.ADD"[..]], &sample[..], &option].concat(),
        );
    }
    if args.len() > 1 {
        effects.push(txn.db(), &args);
    }
    Ok(())
}

pub(crate) fn increment(write: &Write<'_>, txn: &mut Txn<'_>, effects: &mut Effects) -> Result<()> {
    // The reply is later than the clock if the increment has taken the time of the newest sample.
    let replied_ms = write.decoded_reply().as_integer().unwrap_or(0) as u64;
    let now = txn.unix_now_ms().max(replied_ms).to_string();
    let (fixed, options) = write.args.split_at(3);
    let time = Words(options)
        .after("TIMESTAMP")
        .and_then(|rest| rest.get(0));
    // The first TIMESTAMP counts.
    let first: &[&[u8]] = match time {
        None | Some(b"*") => &[b"TIMESTAMP", now.as_bytes()],
        Some(_) => &[],
    };
    effects.push(txn.db(), &[fixed, first, options].concat());
    Ok(())
}
