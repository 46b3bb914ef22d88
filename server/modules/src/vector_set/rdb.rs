//! Vector sets in Redis's RDB encoding. The graph travels with them, in both directions.
//!
//! A value is: dimensions, count, quantisation + 256 × M, flags, and with `REDUCE` the inputs and the matrix. Each element then has its
//! name, its attributes if any element has some, its code, and a counted list of numbers:
//!
//! - its id, and its height + 2²⁴ × the list's version;
//! - for each layer the count of its links, their capacity, their ids, and in version 1 a hint about the longest link;
//! - the head of its [record](super::vector).

use commands::budget::Budget;
use keyspace::types::codec::Sink;
use keyspace::types::codec::module::{ModuleReader, Writer};
use keyspace::types::paged::{CommandSink, Format, Pages, PagesMut};
use keyspace::types::{DigestFn, ModuleType, ValueDigest, unordered};
use storage::Result;

use super::set::{Header, Id, Layers, M_RANGE, MAX_HEIGHT, Set};
use super::vector::{self, HEAD_BYTES, MAX_DIMENSIONS, Quantisation, Shape};
use super::{KIND, projection};

const MODULE_TYPE: ModuleType = ModuleType::new(b"vectorset", 0);
const HAS_MATRIX: u64 = 1;
const HAS_ATTRIBUTES: u64 = 2;
/// The most links in one layer that Redis loads.
const MAX_LINKS: u64 = 4 * M_RANGE.1 as u64;

pub(crate) static FORMAT: Format = Format {
    kind: KIND,
    module_types: &[MODULE_TYPE],
    write,
    read,
    import: Some(import),
    digest: Some(digest),
    relations: None,
};

fn write(pages: Pages<'_>, out: &mut dyn Sink) -> Result<u16> {
    let set = Set::open(pages, Budget::new(usize::MAX))?;
    let Header {
        shape,
        inputs,
        m,
        len,
        entry,
        with_attributes,
        ..
    } = set.header;
    Writer::value(MODULE_TYPE, out, |out| {
        out.unsigned(shape.dimensions as u64);
        out.unsigned(len.into());
        out.unsigned(shape.quantisation as u64 | (m as u64) << 8);
        out.unsigned(
            u64::from(inputs > 0) * HAS_MATRIX + u64::from(with_attributes > 0) * HAS_ATTRIBUTES,
        );
        if inputs > 0 {
            out.unsigned(inputs as u64);
            out.string_from(size_of::<f32>() * inputs * shape.dimensions, &mut |emit| {
                projection::rows(inputs, shape.dimensions).for_each(|row| emit(&row));
            });
        }
        // The reader takes the first of the highest elements as its entry.
        (entry..len)
            .chain(0..entry)
            .try_for_each(|id| write_element(&set, id, out))
    })?;
    Ok(keyspace::types::codec::COMMON)
}

/// Writes version 0, for which Redis computes the hints itself. Its ids begin at 1.
fn write_element(set: &Set<'_>, id: Id, out: &mut Writer<'_>) -> Result<()> {
    if out.is_closed() {
        return Ok(());
    }
    let (record, layers) = (set.record(id)?, set.layers(id)?);
    out.string(&set.name(id)?);
    if set.header.with_attributes > 0 {
        out.string(&set.attributes(id)?);
    }
    out.string(&record[HEAD_BYTES..]);
    let mut numbers = vec![u64::from(id) + 1, layers.len() as u64 - 1];
    for (layer, links) in layers.iter().enumerate() {
        let capacity = links.len().max(set.header.m << usize::from(layer == 0));
        numbers.extend([links.len() as u64, capacity as u64]);
        numbers.extend(links.iter().map(|it| u64::from(*it) + 1));
    }
    numbers.push(u64::from_le_bytes(record.as_chunks().0[0]));
    out.unsigned(numbers.len() as u64);
    numbers.iter().for_each(|it| out.unsigned(*it));
    Ok(())
}

/// Leaves out the links, because they depend on the order of the writes.
fn digest(pages: Pages<'_>, hash: DigestFn) -> Result<ValueDigest> {
    let set = Set::open(pages, Budget::new(usize::MAX))?;
    let Header {
        shape, inputs, m, ..
    } = set.header;
    let options =
        [shape.quantisation as usize, shape.dimensions, inputs, m].map(usize::to_le_bytes);
    let mut all = hash(&[options.as_flattened()]);
    for id in 0..set.header.len {
        let element = hash(&[&set.name(id)?, &set.record(id)?, &set.attributes(id)?]);
        all = unordered([all, element].into_iter());
    }
    Ok(all)
}

/// An element with the ids of its payload.
struct Element {
    id: u64,
    name: Vec<u8>,
    attributes: Vec<u8>,
    record: Vec<u8>,
    layers: Vec<Vec<u64>>,
}

impl Element {
    fn read(input: &mut ModuleReader<'_, '_>, shape: Shape, flags: u64) -> Option<Self> {
        let name = input.string()?;
        let attributes = if flags & HAS_ATTRIBUTES == 0 {
            Vec::new()
        } else {
            input.string()?
        };
        let code = input
            .string()
            .filter(|it| HEAD_BYTES + it.len() == shape.record_bytes())?;
        let mut left = input.unsigned()?;
        let mut next = || {
            left = left.checked_sub(1)?;
            input.unsigned()
        };
        let (id, form, mut layers) = (next()?, next()?, Vec::new());
        let (height, version) = (form as usize & 0xff, form >> 24);
        if height > MAX_HEIGHT || version > 1 {
            return None;
        }
        for _ in 0..=height {
            let (count, _capacity) = (next().filter(|it| *it <= MAX_LINKS)?, next()?);
            layers.push((0..count).map(|_| next()).collect::<Option<_>>()?);
            if version == 1 {
                next()?;
            }
        }
        let mut record = [&next()?.to_le_bytes(), &code[..]].concat();
        if !shape.is_finite(&record) {
            record = shape.encode(&[]);
        }
        (left == 0).then_some(Self {
            id,
            name,
            attributes,
            record,
            layers,
        })
    }
}

/// Also returns the count of elements, and the flags.
fn read_header(input: &mut ModuleReader<'_, '_>) -> Option<(Header, Id, u64)> {
    let dimensions = input.unsigned()? as usize;
    let len = Id::try_from(input.unsigned()?).ok()?;
    let (options, flags) = (input.unsigned()? as usize, input.unsigned()?);
    let (quantisation, m) = (Quantisation::of_number(options & 0xff)?, options >> 8);
    let mut is_valid = (1..=MAX_DIMENSIONS).contains(&dimensions)
        && (M_RANGE.0..=M_RANGE.1).contains(&(m as i64))
        && flags <= HAS_MATRIX + HAS_ATTRIBUTES
        && len > 0;
    let mut inputs = 0;
    if is_valid && flags & HAS_MATRIX != 0 {
        inputs = input.unsigned()? as usize;
        let matrix = input.string()?;
        is_valid = (dimensions..=MAX_DIMENSIONS).contains(&inputs)
            && inputs * dimensions <= projection::MAX_ENTRIES.min(matrix.len() / 4)
            && projection::rows(inputs, dimensions).eq(matrix.chunks(size_of::<f32>() * inputs));
    }
    is_valid.then_some((
        Header::new(
            Shape {
                quantisation,
                dimensions,
            },
            inputs,
            m,
        ),
        len,
        flags,
    ))
}

fn read(input: &mut &[u8], pages: &mut PagesMut<'_>) -> Option<()> {
    let mut input = ModuleReader::new(input)?;
    let (header, len, flags) = read_header(&mut input)?;
    let (mut elements, mut ids, mut entry) = (Vec::new(), Vec::new(), (0, 0));
    for _ in 0..len {
        let element = Element::read(&mut input, header.shape, flags)?;
        if element.layers.len() > entry.0 {
            entry = (element.layers.len(), element.id);
        }
        ids.push(element.id);
        elements.push(element);
    }
    input.end()?;
    ids.sort_unstable();
    ids.is_sorted_by(|a, b| a < b).then_some(())?;
    let own_id = |id: &u64| ids.binary_search(id).ok().map(|nth| nth as Id);
    // Each swap puts one element into its place.
    for nth in 0..elements.len() {
        while elements[nth].id != ids[nth] {
            let place = own_id(&elements[nth].id)?;
            elements.swap(nth, place as usize);
        }
    }
    let mut set = Set::new(pages.read(), header, Budget::new(usize::MAX));
    (set.header.entry, set.header.insertions) = (own_id(&entry.1)?, len);
    let mut graph = Vec::new();
    for element in elements {
        set.find(&element.name).ok()?.is_none().then_some(())?;
        let id = set.push(&element.name, &element.record).ok()?;
        set.set_attributes(id, &element.attributes).ok()?;
        let mut layers = Layers::new();
        for links in &element.layers {
            layers.push(links.iter().map(own_id).collect::<Option<_>>()?);
        }
        set.set_layers(id, &layers);
        layers.iter_mut().for_each(|it| it.sort_unstable());
        graph.push(layers);
    }
    is_mutual(&graph).then_some(())?;
    set.into_changes().store(pages).ok()
}

/// Whether each of these sorted links leads to another element, occurs once, and has its way back.
fn is_mutual(graph: &[Layers]) -> bool {
    graph.iter().zip(0..).all(|(layers, id): (_, Id)| {
        layers.iter().enumerate().all(|(layer, links)| {
            let leads_back = |other: &Id| {
                let theirs = graph[*other as usize].get(layer);
                *other != id && theirs.is_some_and(|it| it.binary_search(&id).is_ok())
            };
            links.is_sorted_by(|a, b| a < b) && links.iter().all(leads_back)
        })
    })
}

/// No command takes links, so VADD builds the graph anew.
fn import(key: &[u8], pages: Pages<'_>, send: &mut CommandSink<'_>) -> Option<()> {
    let set = Set::open(pages, Budget::new(usize::MAX)).ok()?;
    let Header {
        shape,
        inputs,
        m,
        len,
        ..
    } = set.header;
    let (dimensions, m) = (shape.dimensions.to_string(), m.to_string());
    let quantisation = Quantisation::OPTIONS[shape.quantisation as usize]
        .0
        .as_bytes();
    for id in 0..len {
        let (record, name, attributes) = (
            set.record(id).ok()?,
            set.name(id).ok()?,
            set.attributes(id).ok()?,
        );
        let (mut vector, mut args) = (shape.decode(&record), vec![b"VADD", key]);
        if shape.quantisation == Quantisation::Bits {
            let magnitude = vector::head(&record).0 / (shape.dimensions as f32).sqrt();
            vector.iter_mut().for_each(|it| *it *= magnitude);
        }
        if inputs > 0 {
            vector = projection::expand(&vector, inputs);
            args.extend([b"REDUCE", dimensions.as_bytes()]);
        }
        let blob = Vec::from_iter(vector.iter().map(|it| it.to_le_bytes()));
        args.extend([
            b"FP32",
            blob.as_flattened(),
            &name,
            quantisation,
            b"M",
            m.as_bytes(),
        ]);
        if !attributes.is_empty() {
            args.extend([b"SETATTR", &*attributes]);
        }
        send(&args)?;
    }
    Some(())
}
