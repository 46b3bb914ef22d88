//! Searches for members of a sorted set by the meaning of their scores, such as places near a point.

use std::any::Any;
use std::fmt::Debug;
use std::sync::Arc;

/// A search by score. `around` is the score of the last member that the command names, if that member exists.
pub trait Search: Any + Debug + Send + Sync {
    /// The spans of scores that may hold matches, in the order in which the command searches them. Each includes its start and excludes its
    /// end.
    fn spans(&self, around: Option<f64>) -> Vec<(f64, f64)>;

    /// The spans that the command searches after [`Self::spans`], from [`storage::level::ANTIMERIDIAN`] on. A part holds their matches at
    /// any level, so that it stays valid when the level rises.
    fn edge_spans(&self, _around: Option<f64>) -> Vec<(f64, f64)> {
        Vec::new()
    }

    /// Whether a member with this score matches. The score is in one of the spans.
    fn finds(&self, around: Option<f64>, score: f64) -> bool;

    /// Whether `other` finds the same members.
    fn is_same(&self, other: &dyn Search) -> bool;
}

/// The members that a command needs when it searches a sorted set.
#[derive(Clone, Debug)]
pub struct Searched {
    /// The members that the command names.
    pub members: Vec<Box<[u8]>>,
    /// The search.
    pub by: Arc<dyn Search>,
    /// The search may stop after this many matches. `None` means that the command needs all.
    pub enough: Option<usize>,
}

impl PartialEq for Searched {
    fn eq(&self, other: &Self) -> bool {
        (&self.members, self.enough) == (&other.members, other.enough)
            && self.by.is_same(other.by.as_ref())
    }
}
