//! Counts the cost of a geo search on a cold sorted set.
//!
//! The part that the command reads holds only the matches. But the cost must count all places that the search checks, as it does in memory.

use std::any::Any;
use std::sync::Arc;

use keyspace::dataset::{KeyNeed, RankSelection, Search, Selection};

/// A search that matches every member that the inner search checks.
#[derive(Debug)]
struct Candidates(Arc<dyn Search>);

impl Search for Candidates {
    fn spans(&self, around: Option<f64>) -> Vec<(f64, f64)> {
        self.0.spans(around)
    }

    fn edge_spans(&self, around: Option<f64>) -> Vec<(f64, f64)> {
        self.0.edge_spans(around)
    }

    fn finds(&self, _: Option<f64>, _: f64) -> bool {
        true
    }

    fn is_same(&self, other: &dyn Search) -> bool {
        let other = (other as &dyn Any).downcast_ref::<Self>();
        other.is_some_and(|other| self.0.is_same(other.0.as_ref()))
    }
}

/// Widens `need` to all members that its search checks.
pub(super) fn of(mut need: KeyNeed<'_>) -> KeyNeed<'_> {
    if let Selection::Ranks(RankSelection::Search(searched)) = &mut need.selection {
        searched.by = Arc::new(Candidates(Arc::clone(&searched.by)));
    }
    need
}
