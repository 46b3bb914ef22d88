//! The parts of replies that several commands share.

use commands::budget::Budget;
use commands::error::CommandResult;
use resp::{DoubleBuffer, Protocol, Writer};

use super::rows::Rows;
use crate::timeseries::Sample;
use crate::timeseries::store::Labels;

/// A value. In RESP2 the module sends a status, with an exponent below 1: `5E-1`.
pub(super) fn value(value: f64, out: &mut Writer<'_>) {
    match value.abs() {
        _ if out.protocol() == Protocol::Resp3 => out.double(value),
        0.0 => out.simple(DoubleBuffer::new().format(value)),
        1.0..1e16 => match DoubleBuffer::new().format(value) {
            text if text.contains('e') => out.simple(&value.to_string()),
            text => out.simple(text),
        },
        f64::INFINITY if value < 0.0 => out.simple("-Infinity"),
        f64::INFINITY => out.simple("Infinity"),
        _ => out.simple(&format!("{value:E}")),
    }
}

/// A time and its values.
pub(crate) fn row(time: u64, values: &[f64], out: &mut Writer<'_>) {
    out.array(1 + values.len());
    out.integer(time as i64);
    values.iter().for_each(|it| value(*it, out));
}

/// A sample, or an empty array.
pub(crate) fn sample(sample: Option<Sample>, out: &mut Writer<'_>) {
    match sample {
        Some(sample) => row(sample.time, &[sample.value], out),
        None => out.array(0),
    }
}

/// An array of at most `count` rows.
pub(crate) fn rows(
    mut rows: Rows<'_>,
    count: usize,
    budget: Budget,
    out: &mut Writer<'_>,
) -> CommandResult {
    let (start, mut len) = (out.mark(), 0);
    while len < count
        && let Some((time, values)) = rows.next()?
    {
        row(time, values, out);
        budget.check_reply(out, start)?;
        len += 1;
    }
    out.array_since(start, len);
    Ok(())
}

/// Begins a map. In RESP2 it is an array with an array for each entry.
pub(crate) fn entries(len: usize, out: &mut Writer<'_>) {
    match out.protocol() {
        Protocol::Resp2 => out.array(len),
        Protocol::Resp3 => out.map(len),
    }
}

/// Begins one of the [`entries`]. Its `values` follow.
pub(crate) fn entry(name: &[u8], values: usize, out: &mut Writer<'_>) {
    if out.protocol() == Protocol::Resp2 {
        out.array(1 + values);
    }
    out.bulk(name);
    if out.protocol() == Protocol::Resp3 && values > 1 {
        out.array(values);
    }
}

pub(crate) fn labels(labels: Labels<'_>, out: &mut Writer<'_>) {
    entries(labels.clone().count(), out);
    for (name, value) in labels {
        entry(name, 1, out);
        out.bulk(value);
    }
}
