//! Copies the vectors and attributes that a VADD has changed on the source. Only the elements that differ are written, because building
//! the graph of a whole set would take much longer than any pause.

use std::collections::BTreeSet;

use anyhow::{Context, anyhow, bail};
use bytes::Bytes;
use keyspace::rdb::{self, Value};
use keyspace::types::paged::Format;
use resp::Frame;
use storage::level;

use super::{Command, Sides, command, items, text, value_of};

/// The elements in one pipeline.
const PAGE: usize = 256;

/// Vectors count as equal if no number differs by more than this share of the largest one. A copy differs by rounding.
const TOLERANCE: f32 = 1e-5;

pub(super) async fn amend(sides: &mut Sides<'_, '_>, keys: &[Bytes]) -> anyhow::Result<()> {
    for key in keys {
        let amended = amend_set(sides, key).await;
        amended.with_context(|| format!("the vector set \"{}\"", key.escape_ascii()))?;
    }
    Ok(())
}

async fn amend_set(sides: &mut Sides<'_, '_>, key: &[u8]) -> anyhow::Result<()> {
    let info = &sides.here(&[command(&[b"VINFO", key])]).await?[0];
    let Ok(dimensions) = String::from_utf8_lossy(&value_of(info, "vector-dim")).parse() else {
        // The key has been deleted since it was listed.
        return Ok(());
    };
    let m = value_of(info, "hnsw-m");
    let is_reduced = value_of(info, "projection-input-dim") != "0";
    let (mut from, mut reduced) = (b"-".to_vec(), BTreeSet::new());
    loop {
        let range = command(&[b"VRANGE", key, &from, b"+", PAGE.to_string().as_bytes()]);
        let names = Vec::from_iter(items(&sides.here(&[range]).await?[0]).iter().map(text));
        let ask = |name: &Bytes| {
            [
                command(&[b"VEMB", key, name, b"RAW"]),
                command(&[b"VGETATTR", key, name]),
            ]
        };
        let replies = sides
            .both(&Vec::from_iter(names.iter().flat_map(ask)))
            .await?;
        let mut writes = Vec::new();
        for (name, [(there, here), attributes]) in names.iter().zip(replies.as_chunks().0) {
            // The key has expired.
            if items(there).is_empty() || items(here).is_empty() {
                continue;
            }
            let (option, vector) = decode(there, dimensions)?;
            match are_close(&vector, &decode(here, dimensions)?.1) {
                true => {}
                false if is_reduced => drop(reduced.insert(name.clone())),
                false => {
                    let blob = Vec::from_iter(vector.iter().flat_map(|it| it.to_le_bytes()));
                    writes.push(command(&[
                        b"VADD",
                        key,
                        b"FP32",
                        &blob,
                        name,
                        option.as_bytes(),
                        b"M",
                        &m,
                    ]));
                }
            }
            if text(&attributes.0) != text(&attributes.1) {
                writes.push(command(&[b"VSETATTR", key, name, &text(&attributes.0)]));
            }
        }
        sides.correct(&writes).await?;
        match names.get(PAGE - 1) {
            Some(last) => from = [b"(", &last[..]].concat(),
            None => break,
        }
    }
    if !reduced.is_empty() {
        let payload = text(&sides.there(&[command(&[b"DUMP", key])])?[0]);
        sides.correct(&additions(key, &payload, &reduced)?).await?;
    }
    Ok(())
}

/// The commands with which an import would add these elements. VADD needs a vector as it was before REDUCE, which VEMB does not tell.
fn additions(key: &[u8], payload: &[u8], names: &BTreeSet<Bytes>) -> anyhow::Result<Vec<Command>> {
    let unreadable = || anyhow!("its DUMP cannot be read");
    let Ok(Value::Paged(whole)) = rdb::restore(payload, level::NEWEST) else {
        return Err(unreadable());
    };
    let import = Format::of(whole.kind)
        .and_then(|it| it.import)
        .ok_or_else(unreadable)?;
    let mut writes = Vec::new();
    let imported = import(key, whole.value.pages(), &mut |args| {
        if let [_, _, b"REDUCE", _, b"FP32", _, name, ..] = args
            && names.contains(*name)
        {
            writes.push(command(args));
        }
        Some(())
    });
    imported.map(|()| writes).ok_or_else(unreadable)
}

/// Decodes a reply to VEMB with RAW. Returns the option of VADD for its quantisation, and the vector at its original length.
fn decode(reply: &Frame, dimensions: usize) -> anyhow::Result<(&'static str, Vec<f32>)> {
    let [quantisation, code, numbers @ ..] = items(reply) else {
        bail!("VEMB has an unknown reply");
    };
    let number = |it: &Frame| it.as_str()?.parse::<f32>().ok();
    let numbers = numbers.iter().map(number).collect::<Option<Vec<_>>>();
    let code = code.as_bytes().unwrap_or_default();
    Ok(match (quantisation.as_str(), numbers.as_deref()) {
        (Some("f32"), Some([length])) => {
            let unit = code.as_chunks().0.iter().map(|it| f32::from_le_bytes(*it));
            ("NOQUANT", unit.map(|it| it * length).collect())
        }
        (Some("int8"), Some([length, range])) => {
            let step = length * range / f32::from(i8::MAX);
            (
                "Q8",
                code.iter()
                    .map(|it| f32::from(it.cast_signed()) * step)
                    .collect(),
            )
        }
        (Some("bin"), Some([length])) => {
            let size = length / (dimensions as f32).sqrt();
            let bits = code
                .iter()
                .flat_map(|byte| (0..8).map(move |bit| (byte >> bit) & 1));
            let signed = bits.map(|bit| if bit == 1 { size } else { -size });
            ("BIN", signed.take(dimensions).collect())
        }
        _ => bail!("VEMB has an unknown reply"),
    })
}

fn are_close(one: &[f32], other: &[f32]) -> bool {
    let largest = one.iter().fold(0.0, |largest, it| it.abs().max(largest));
    let is_close = |(a, b): (&f32, &f32)| (a - b).abs() <= TOLERANCE * largest;
    one.len() == other.len() && one.iter().zip(other).all(is_close)
}
