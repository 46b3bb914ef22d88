//! The type `TSDB-TYPE` of RDB files. All its versions are read, and version 9 is written.
//!
//! | items | from version |
//! |---|---|
//! | the key, the retention, the chunk size (in samples before version 2) | 0 |
//! | flags: 1 uncompressed, 2 compressed | 1 |
//! | the last time, the last value, the number of samples | 2 |
//! | the policy for duplicates | 3 |
//! | 0, or 1 and the source | 2 |
//! | the time and the value of IGNORE | 8 |
//! | the labels, the [rules], the [chunks]; each after their number | 0 |

mod chunks;
pub(super) mod import;
mod rules;

use keyspace::types::ModuleType;
use keyspace::types::codec::module::{ModuleReader, Writer};
use keyspace::types::codec::{COMMON, Sink};
use keyspace::types::paged::{Format, Pages, PagesMut};
use storage::Result;

use super::labels::relations::RELATIONS;
use super::store::{Header, Labels, Links, MAX_SECTION_BYTES, Samples, Series, SeriesMut};
use super::write::options::{Policy, nearest_chunk_size};
use super::{KIND, MAX_TIME};

const fn id(version: u16) -> ModuleType {
    ModuleType::new(b"TSDB-TYPE", version)
}

const NEWEST: ModuleType = id(9);

pub(crate) static FORMAT: Format = Format {
    kind: KIND,
    module_types: &[
        id(0),
        id(1),
        id(2),
        id(3),
        id(4),
        id(5),
        id(6),
        id(7),
        id(8),
        NEWEST,
    ],
    write: |pages, out| write(pages, b"", true, out),
    read,
    import: Some(import::steps),
    digest: None,
    relations: Some(RELATIONS),
};

/// Appends the series that has the key `name`.
pub(super) fn write(
    pages: Pages<'_>,
    name: &[u8],
    with_links: bool,
    out: &mut dyn Sink,
) -> Result<u16> {
    let series = Series::new(pages);
    let links = if with_links {
        series.links()?
    } else {
        Links::default()
    };
    let mut samples = series.stored(0, MAX_TIME, false)?;
    write_part(
        &series,
        name,
        &links,
        (&mut samples, series.header.count),
        out,
    )?;
    Ok(COMMON)
}

/// Appends a series with only the next `count` of its samples.
fn write_part(
    series: &Series<'_>,
    name: &[u8],
    links: &Links,
    (samples, count): (&mut Samples<'_>, u64),
    out: &mut dyn Sink,
) -> Result<()> {
    let header = &series.header;
    Writer::value(NEWEST, out, |out| {
        out.string(name);
        out.unsigned(header.retention_ms);
        out.unsigned(header.chunk_size.into());
        out.unsigned(if header.tail.is_uncompressed { 1 } else { 2 });
        out.unsigned(header.tail.last().time);
        out.double(header.tail.last().value);
        out.unsigned(count);
        out.unsigned(header.policy.map_or(0, |policy| policy as u64));
        out.unsigned(links.source.is_some().into());
        links.source.iter().for_each(|source| out.string(source));
        out.unsigned(header.ignore_ms);
        out.double(header.ignore_value);
        out.unsigned(series.labels().count() as u64);
        for (name, value) in series.labels() {
            out.string(name);
            out.string(value);
        }
        out.unsigned(links.rules.len() as u64);
        links.rules.iter().for_each(|rule| rules::write(rule, out));
        chunks::write(header, samples, count, out)
    })
}

/// A time or a duration.
fn time(input: &mut ModuleReader<'_, '_>) -> Option<u64> {
    input.unsigned().filter(|time| *time <= MAX_TIME)
}

/// A number that versions before `version` lack.
fn since(version: u64, default: u64, input: &mut ModuleReader<'_, '_>) -> Option<u64> {
    match input.module_type.version() >= version {
        true => input.unsigned(),
        false => Some(default),
    }
}

fn read(input: &mut &[u8], pages: &mut PagesMut<'_>) -> Option<()> {
    let mut reader = ModuleReader::new(input)?;
    let (version, input) = (reader.module_type.version(), &mut reader);
    let (_name, retention_ms, mut chunk_size) = (input.string()?, time(input)?, input.unsigned()?);
    let mut header = Header::new(since(1, 1, input)? & 1 == 1);
    if version < 2 {
        chunk_size = chunk_size.saturating_mul(16);
    } else {
        // The samples themselves tell the last one, and their number.
        let _ = (input.unsigned()?, input.double()?, input.unsigned()?);
    }
    (header.retention_ms, header.chunk_size) = (retention_ms, nearest_chunk_size(chunk_size));
    header.policy = match since(3, 0, input)? {
        0 => None,
        code => Some(Policy::of_code(code)?),
    };
    let (mut links, mut labels) = (Links::default(), Vec::new());
    if since(2, 0, input)? != 0 {
        links.source = Some(input.string()?);
    }
    if version >= 8 {
        header.ignore_ms = time(input)?;
        header.ignore_value = input.double().filter(|value| *value >= 0.0)?;
    }
    for _ in 0..input.unsigned()?.checked_mul(2)? {
        Labels::push(&input.string()?, &mut labels);
        (labels.len() <= MAX_SECTION_BYTES).then_some(())?;
    }
    // Less than TS.CREATERULE counts, because the state of a rule grows.
    let mut room = MAX_SECTION_BYTES;
    for _ in 0..input.unsigned()? {
        let rule = rules::read(input)?;
        room = room.checked_sub(rule.destination.len() + 16)?;
        links.rules.push(rule);
    }
    let mut series = SeriesMut::create(pages, header, &labels);
    series.set_links(&links);
    chunks::read(input, &mut series)?;
    reader.end()
}
