//! A compressed t-digest in RDB's encoding.
//!
//! | items | kind |
//! |---|---|
//! | compression, minimum, maximum | floats |
//! | capacity, merged centroids, buffered centroids, compressions | integers |
//! | merged weight, buffered weight, the means of the merged centroids, their weights | floats |

use commands::error::CommandResult;
use keyspace::types::codec::module::{ModuleReader, ModuleType, Writer};
use keyspace::types::paged::Format;

use super::TYPE;
use super::digest::{Centroid, Digest, MAX_COMPRESSION};
use crate::sketch::{Draft, rdb};

const MODULE_TYPE: ModuleType = ModuleType::new(b"TDIS-TYPE", 0);

pub(crate) static FORMAT: Format = Format {
    kind: TYPE.kind,
    module_types: &[MODULE_TYPE],
    write: |value, out| rdb::encode(MODULE_TYPE, value, out, save),
    read: |input, value| rdb::decode(input, value, load),
    import: None,
    digest: None,
    relations: None,
};

fn save(draft: &mut Draft<'_>, writer: &mut Writer<'_>) -> CommandResult {
    let digest = Digest::of(draft.fields);
    let centroids = digest.centroids(draft)?;
    let compressions = digest
        .compressions
        .wrapping_add((digest.buffered > 0).into());
    for number in [digest.compression as f64, digest.min, digest.max] {
        writer.double(number);
    }
    for number in [digest.capacity(), centroids.len() as u64, 0, compressions] {
        writer.unsigned(number);
    }
    writer.double(digest.weight() as f64);
    writer.double(0.0);
    centroids.iter().for_each(|it| writer.double(it.mean));
    centroids
        .iter()
        .for_each(|it| writer.double(it.weight as f64));
    Ok(())
}

fn finite(reader: &mut ModuleReader<'_, '_>) -> Option<f64> {
    reader.double().filter(|it| it.is_finite())
}

fn whole(reader: &mut ModuleReader<'_, '_>) -> Option<u64> {
    reader
        .double()
        .filter(|it| *it as u64 as f64 == *it)
        .map(|it| it as u64)
}

fn load(draft: &mut Draft<'_>, reader: &mut ModuleReader<'_, '_>) -> Option<()> {
    let mut digest = Digest::new(whole(reader).filter(|it| (1..=MAX_COMPRESSION).contains(it))?);
    (digest.min, digest.max) = (finite(reader)?, finite(reader)?);
    let capacity = reader.unsigned().filter(|it| *it == digest.capacity())?;
    let (merged, buffered) = (
        reader.unsigned().filter(|it| *it <= capacity)?,
        reader.unsigned()?,
    );
    digest.compressions = reader.unsigned()?;
    // The centroids say the same.
    let _weights = (whole(reader)?, whole(reader)?);
    let means: Vec<_> = (0..merged).map(|_| finite(reader)).collect::<Option<_>>()?;
    let mut previous = f64::MIN;
    for mean in means {
        // Redis leaves a weight of 0 where it has lost an observation: see below.
        if let weight @ 1.. = whole(reader)? {
            previous = (mean >= previous).then_some(mean)?;
            Centroid { mean, weight }.put(draft, digest.merged).ok()?;
            digest.merged += 1;
            digest.merged_weight = digest.merged_weight.checked_add(weight)?;
        }
    }
    match (merged, buffered) {
        (_, 0) => {}
        // Redis does not save the only observation of a digest, but it is also the minimum.
        (0, 1) => digest
            .add(
                draft,
                Centroid {
                    mean: digest.min,
                    weight: 1,
                },
            )
            .ok()?,
        _ => return None,
    }
    draft.fields = digest.fields();
    Some(())
}
