//! VADD VREM VSETATTR.

use commands::args::Args;
use commands::budget::{self, Budget};
use commands::context::WriteContext;
use commands::error::{CommandError, CommandResult};
use keyspace::dataset::{Txn, View};
use keyspace::types::paged::Paged;
use resp::Writer;

use super::set::{Changes, Header, Id, M_RANGE, Set};
use super::vector::{self, Quantisation, Shape};
use super::{EF_RANGE, KIND, option, projection};
use crate::value;

const DEFAULT_EF: usize = 200;
const DEFAULT_M: usize = 16;

/// The arguments of VADD after the key.
struct Addition<'a> {
    reduced: Option<usize>,
    vector: Vec<f32>,
    name: &'a [u8],
    quantisation: Quantisation,
    attributes: Option<&'a [u8]>,
    ef: usize,
    m: usize,
}

impl<'a> Addition<'a> {
    fn parse(args: &mut Args<'a>) -> CommandResult<Self> {
        let reduced = option(args, "REDUCE", (1, i64::MAX)).or(Err(vector::INVALID))?;
        let vector = vector::parse(args)?;
        if reduced > Some(vector.len()) {
            return Err(vector::INVALID);
        }
        let mut new = Self {
            reduced,
            vector,
            name: args.bytes().map_err(|_| CommandError::arity("vadd"))?,
            quantisation: Quantisation::Bytes,
            attributes: None,
            ef: DEFAULT_EF,
            m: DEFAULT_M,
        };
        while !args.is_empty() {
            if let Some(quantisation) = args.choice(&Quantisation::OPTIONS) {
                new.quantisation = quantisation;
            } else if let Some(ef) = option(args, "EF", EF_RANGE)? {
                new.ef = ef;
            } else if let Some(m) = option(args, "M", M_RANGE)? {
                new.m = m;
            } else if args.remaining() > 1 && args.flag("SETATTR") {
                new.attributes = Some(args.bytes()?);
            } else if !args.flag("CAS") {
                return Err(CommandError::of_text("ERR invalid option after element"));
            }
        }
        Ok(new)
    }

    /// The header of the set that it creates.
    fn header(&self, budget: Budget) -> CommandResult<Header> {
        let dimensions = self.reduced.unwrap_or(self.vector.len());
        let inputs = self.reduced.map_or(0, |_| self.vector.len());
        if inputs * dimensions > projection::MAX_ENTRIES {
            return Err(CommandError::reply(format!(
                "ERR the projection is too large. REDUCE this vector to at most {} dimensions",
                projection::MAX_ENTRIES / inputs
            )));
        }
        // DUMP builds the matrix, and copies it.
        budget.check(2 * size_of::<f32>() * inputs * dimensions)?;
        Ok(Header::new(
            Shape {
                quantisation: self.quantisation,
                dimensions,
            },
            inputs,
            self.m,
        ))
    }

    /// Its record in a set, whose options it must repeat.
    fn record(&self, header: &Header) -> CommandResult<Vec<u8>> {
        let (shape, refuse) = (header.shape, |text| Err(CommandError::of_text(text)));
        if self.quantisation != shape.quantisation {
            return refuse("ERR asked quantization mismatch with existing vector set");
        }
        if self.m != header.m {
            return refuse("ERR asked M value mismatch with existing vector set");
        }
        let fits = self.vector.len() == shape.dimensions;
        match (header.inputs, self.reduced) {
            (0, None) if fits => Ok(shape.encode(&self.vector)),
            (0, Some(_)) if fits => {
                refuse("ERR cannot add projection to existing set without projection")
            }
            (1.., Some(outputs)) if outputs == shape.dimensions => {
                Ok(shape.encode(&projection::reduce(&self.vector, header.inputs, outputs)?))
            }
            _ => Err(shape.mismatch(self.vector.len())),
        }
    }

    /// Also returns whether the element is new.
    fn plan(&self, txn: &Txn<'_>, key: &[u8]) -> CommandResult<(Changes, bool)> {
        let (value, empty) = (value::peek(&txn.view(), key, KIND)?, Paged::default());
        let budget = Budget::of_txn(txn);
        let mut set = match &value {
            Some(value) => Set::open(value.pages(), budget)?,
            None => Set::new(empty.pages(), self.header(budget)?, budget),
        };
        let (record, old) = (self.record(&set.header)?, set.find(self.name)?);
        if old.is_none() && set.header.len == Id::MAX {
            return Err(CommandError::of_text(
                "ERR the vector set is full. Use another key",
            ));
        }
        let id = set.insert(old, self.name, &record, self.ef)?;
        if let Some(attributes) = self.attributes {
            set.set_attributes(id, attributes)?;
        }
        Ok((set.into_changes(), old.is_none()))
    }
}

fn store(txn: &mut Txn<'_>, key: &[u8], changes: Changes) -> CommandResult {
    // The value and the write set each have a copy.
    let bytes = 2 * changes.footprint();
    budget::reserve_in(txn, key, bytes, bytes + 2 * changes.old_footprint)?;
    value::edit(txn, key, KIND, |pages| Ok(changes.store(pages)?))
}

/// VADD key [REDUCE dim] (FP32 blob | VALUES count number…) element [CAS] [NOQUANT | Q8 | BIN] [EF n] [SETATTR json] [M n]
pub(super) fn vadd(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let key = args.bytes()?;
    let (changes, is_new) = Addition::parse(args)?.plan(ctx.txn, key)?;
    store(ctx.txn, key, changes)?;
    out.boolean(is_new);
    Ok(())
}

/// Changes the element that the arguments begin with, and replies whether it exists. `change` also gets the last argument.
fn change_element(
    txn: &mut Txn<'_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
    change: fn(&mut Set<'_>, Id, &[u8]) -> CommandResult,
) -> CommandResult {
    let (key, name, mut changes) = (args.bytes()?, args.bytes()?, None);
    if let Some(value) = value::peek(&txn.view(), key, KIND)? {
        let mut set = Set::open(value.pages(), Budget::of_txn(txn))?;
        if let Some(id) = set.find(name)? {
            change(&mut set, id, args.peek().unwrap_or(name))?;
            changes = Some(set.into_changes());
        }
    }
    let exists = changes.is_some();
    match changes {
        Some(changes) => store(txn, key, changes)?,
        // This removes an expired key. A Redis replica would still find it.
        None => value::edit(txn, key, KIND, |_| Ok(()))?,
    }
    out.boolean(exists);
    Ok(())
}

/// VREM key element
pub(super) fn vrem(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    change_element(ctx.txn, args, out, |set, id, name| {
        set.unlink(id)?;
        Ok(set.swap_remove(id, name)?)
    })
}

/// VSETATTR key element json
pub(super) fn vsetattr(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    change_element(ctx.txn, args, out, |set, id, json| {
        Ok(set.set_attributes(id, json)?)
    })
}

pub(super) fn vadd_cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let new = Addition::parse(&mut Args::after(args, 1))?;
    let linking = super::read::fuel(view, args[1], &|set| {
        Ok(2 * (set.visits(new.ef) * set.header.shape.fuel() + set.linking_fuel()))
    })?;
    Ok(linking + 2 * new.vector.len() as u64)
}

pub(super) fn vrem_cost(view: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    super::read::fuel(view, args[1], &|set| Ok(set.linking_fuel()))
}
