//! The shapes of a field. Like points, they are found by their band of latitudes, or of Y.

use std::collections::BTreeMap;

use roaring::RoaringBitmap;

use super::matching::{Matcher, TESTED_ONE_BY_ONE};
use super::ordered::Ordered;
use super::{Column, DocId, FieldId, ordered};
use crate::error::Result;
use crate::schema::FieldKind;
use crate::shape::{Relation, Shape, Target};

/// The memory of a shape's places in the maps.
const ENTRY_BYTES: usize = 60;

#[derive(Default)]
pub(super) struct Shapes {
    of_document: BTreeMap<DocId, Shape>,
    /// Their lowest Y, by the bits of a power of two above their height. So one tall shape does not widen the band for all others.
    by_height: BTreeMap<u64, Ordered>,
    bytes: usize,
}

/// Where a shape is in [`Shapes::by_height`].
fn place(shape: &Shape) -> (u64, u64) {
    const FRACTION: u64 = (1 << (f64::MANTISSA_DIGITS - 1)) - 1;
    (
        (shape.bounds.height().abs().to_bits() | FRACTION) + 1,
        ordered(shape.bounds.min().y),
    )
}

impl Shapes {
    pub(super) fn insert(&mut self, id: DocId, shape: Shape) {
        let (height, y) = place(&shape);
        self.by_height.entry(height).or_default().insert((y, id));
        self.bytes += ENTRY_BYTES + shape.bytes();
        self.of_document.insert(id, shape);
    }

    pub(super) fn remove(&mut self, id: DocId) {
        let shape = self.of_document.remove(&id).expect("it was inserted");
        let (height, y) = place(&shape);
        self.by_height.entry(height).or_default().remove((y, id));
        self.bytes -= ENTRY_BYTES + shape.bytes();
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// At least the documents whose band meets that of a shape.
    fn beside(&self, shape: &Shape) -> impl Iterator<Item = DocId> {
        let (low, high) = (shape.bounds.min().y, shape.bounds.max().y);
        let blocks = self.by_height.iter().flat_map(move |(height, set)| {
            set.range(ordered(low - f64::from_bits(*height)), ordered(high))
        });
        blocks.flatten().copied()
    }
}

impl Matcher<'_, '_> {
    /// The documents whose shape has a relation to the one that `text` spells.
    pub(super) fn shapes(
        &mut self,
        number: FieldId,
        relation: Relation,
        text: &[u8],
        candidates: &RoaringBitmap,
    ) -> Result<RoaringBitmap> {
        let (field, column) = (
            self.index.field(number),
            &self.index.columns[usize::from(number)],
        );
        let (FieldKind::Shape(system), Column::Shapes(shapes)) = (field.kind, column) else {
            unreachable!("the plan has checked its type")
        };
        let (target, mut found) = (
            Target::parse(text, system, self.meter)?,
            RoaringBitmap::new(),
        );
        if field.has("NOINDEX") {
            return Ok(found);
        }
        let candidates = candidates & &self.index.present[usize::from(number)];
        let test = |id| {
            self.meter.spend(1, 200)?;
            if candidates.contains(id)
                && target.meets(&shapes.of_document[&id], relation, self.meter)?
            {
                found.insert(id);
            }
            Result::Ok(())
        };
        match candidates.len() > TESTED_ONE_BY_ONE {
            true => shapes.beside(&target.shape).try_for_each(test)?,
            false => candidates.iter().try_for_each(test)?,
        }
        Ok(if relation == Relation::Disjoint {
            candidates - found
        } else {
            found
        })
    }
}
