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
    /// A text such as `$.name~`. It is the path if that has a match, and otherwise the projection. From
    /// [`UNAMBIGUOUS_TILDE`](storage::level::UNAMBIGUOUS_TILDE) on, the path fails instead of matching.
    Either(Path<'a>, Projection<'a>),
}

/// An expression such as `$.price * 2` or `$.tags.length()`.
#[derive(Debug, PartialEq)]
pub struct Projection<'a>(pub(super) Term<'a>);

impl<'a> Query<'a> {
    /// The path to follow.
    pub(in crate::json) fn path(&self) -> Option<&Path<'a>> {
        match self {
            Self::Path(path) | Self::Either(path, _) => Some(path),
            Self::Projection(_) => None,
        }
    }

    /// The projection to compute if no path has a match.
    pub(in crate::json) fn projection(&self) -> Option<&Projection<'a>> {
        match self {
            Self::Projection(projection) | Self::Either(_, projection) => Some(projection),
            Self::Path(_) => None,
        }
    }

    /// Calls `visit` for each match or computed value, and returns the fuel used.
    pub fn for_each(
        &self,
        root: Json<'_>,
        rules: &Rules,
        mut visit: impl FnMut(Json<'_>) -> CommandResult,
    ) -> CommandResult<u64> {
        let (mut fuel, mut has_match) = (0, false);
        if let Some(path) = self.path() {
            fuel = path.select(root, rules, &mut |value, _| {
                has_match = true;
                visit(value)
            })?;
        }
        if !has_match && let Some(projection) = self.projection() {
            let (items, steps) = projection.compute(root, rules)?;
            items.iter().try_for_each(|item| visit(item.json()))?;
            fuel += steps;
        }
        Ok(fuel)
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
