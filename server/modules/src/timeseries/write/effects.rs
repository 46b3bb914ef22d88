//! New samples for Redis replicas, which have another clock.

use commands::effects::{Effects, Write};
use resp::Frame;
use storage::Result;
use storage::dataset::Txn;

use crate::timeseries::words::Words;

fn resolve<'a>(time: &'a [u8], now: &'a str) -> &'a [u8] {
    if time == b"*" { now.as_bytes() } else { time }
}

pub(crate) fn add(write: &Write<'_>, txn: &mut Txn<'_>, effects: &mut Effects) -> Result<()> {
    let (now, mut args) = (txn.now_ms().to_string(), write.args.to_vec());
    args[2] = resolve(args[2], &now);
    effects.push(txn.db(), &args);
    Ok(())
}

/// Only the samples that were accepted.
pub(crate) fn madd(write: &Write<'_>, txn: &mut Txn<'_>, effects: &mut Effects) -> Result<()> {
    let (now, replies) = (txn.now_ms().to_string(), write.decoded_reply());
    let (mut args, items) = (vec![write.args[0]], write.args[1..].as_chunks().0);
    for ([key, time, value], reply) in items.iter().zip(replies.as_slice().unwrap_or_default()) {
        if matches!(reply, Frame::Integer(_)) {
            args.extend([*key, resolve(time, &now), *value]);
        }
    }
    if args.len() > 1 {
        effects.push(txn.db(), &args);
    }
    Ok(())
}

pub(crate) fn increment(write: &Write<'_>, txn: &mut Txn<'_>, effects: &mut Effects) -> Result<()> {
    let (now, (fixed, options)) = (txn.now_ms().to_string(), write.args.split_at(3));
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
