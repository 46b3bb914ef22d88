//! Projections: expressions in the place of a path, which compute values instead of selecting them.

use keyspace::types::json::Json;

use super::operand::{Item, Operand};
use super::select::Walk;
use super::{Path, Term};
use crate::error::CommandResult;
use crate::json::rules::Rules;

/// What JSON.GET, JSON.MGET and JSON.RESP accept as a path.
#[derive(Debug, PartialEq)]
pub enum Query<'a> {
    /// Selects values of the document.
    Path(Path<'a>),
    /// Computes values.
    Projection(Projection<'a>),
}

/// An expression such as `$.price * 2` or `$.tags.length()`.
#[derive(Debug, PartialEq)]
pub struct Projection<'a>(pub(super) Term<'a>);

impl Query<'_> {
    /// Whether the reply describes one value. That of a projection is always a list.
    pub(in crate::json) fn is_legacy(&self) -> bool {
        matches!(self, Self::Path(path) if path.is_legacy)
    }

    /// Calls `visit` for each match or computed value, and returns the fuel used.
    pub fn for_each(
        &self,
        root: Json<'_>,
        rules: &Rules,
        mut visit: impl FnMut(Json<'_>) -> CommandResult,
    ) -> CommandResult<u64> {
        match self {
            Self::Path(path) => path.select(root, rules, &mut |value, _| visit(value)),
            Self::Projection(projection) => {
                let (items, steps) = projection.compute(root, rules)?;
                items.iter().try_for_each(|item| visit(item.json()))?;
                Ok(steps)
            }
        }
    }
}

impl Projection<'_> {
    /// Returns the values, and the fuel used. A caller that keeps the values counts their memory.
    pub(in crate::json) fn compute<'d>(
        &self,
        root: Json<'d>,
        rules: &Rules,
    ) -> CommandResult<(Vec<Item<'d>>, u64)> {
        let (mut walk, held_bytes) = (Walk::new(root, rules), rules.meter.held_bytes());
        let items = match walk.evaluate(root, &self.0)? {
            Operand::List(items) => items,
            other => Vec::from_iter(walk.as_one_item(other)?),
        };
        rules.meter.release_to(held_bytes);
        rules.meter.search(walk.steps_taken())?;
        Ok((items, walk.steps_taken() as u64))
    }
}
