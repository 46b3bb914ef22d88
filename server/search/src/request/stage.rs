//! The stages in which a node asks several indexes.

use prost::Message;

use crate::args::Args;
use crate::error::Result;
use crate::part::Statistics;

/// The option by which a node asks for a [`Part`](crate::Part). Its value is empty for [`Stage::Count`], and otherwise a byte and any [`Statistics`].
const PART: &str = "_PART";

/// What an index is asked for.
#[derive(Clone, Debug, PartialEq)]
pub enum Stage {
    /// It has all documents.
    Whole,
    /// It has some of them, and returns only its [`Statistics`].
    Count,
    /// It has some of them, and scores them by the statistics of all, if there are any.
    Part(Option<Statistics>),
}

impl Stage {
    /// The arguments that ask for this stage. They go right after the index's name.
    pub fn arguments(&self) -> Vec<Vec<u8>> {
        let value = match self {
            Self::Whole => return Vec::new(),
            Self::Count => Vec::new(),
            Self::Part(None) => vec![0],
            Self::Part(Some(statistics)) => [vec![1], statistics.encode_to_vec()].concat(),
        };
        vec![PART.into(), value]
    }

    /// Takes what [`Self::arguments`] has made. A query that is this word, with options, is too rare to matter.
    pub(super) fn parse(args: &mut Args<'_, '_>) -> Result<Self> {
        if args.rest().len() < 2 || args.peek() != Some(PART.as_bytes()) || !args.flag(PART) {
            return Ok(Self::Whole);
        }
        args.parsed("a stage", |value| match value {
            [] => Some(Self::Count),
            [0] => Some(Self::Part(None)),
            [_, statistics @ ..] => Statistics::decode(statistics)
                .ok()
                .map(|it| Self::Part(Some(it))),
        })
    }
}
