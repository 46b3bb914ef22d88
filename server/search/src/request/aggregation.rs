//! FT.AGGREGATE.

use bytes::Bytes;

use super::{Kind, Load, MAX_ROWS, Options, keep_nearest};
use crate::aggregate::{self, Pipeline};
use crate::args::Args;
use crate::error::{Error, Result};
use crate::part::Found;
use crate::query::Query;
use crate::source::Meter;

const MAX_IDLE_MS: u64 = 300_000;

/// The options of WITHCURSOR.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cursor {
    /// The rows of each reply.
    pub count: usize,
    /// The cursor ends when it was not read for this long.
    pub max_idle_ms: u64,
}

/// The fields that an aggregation loads, and its steps.
#[derive(Debug, Default)]
pub(crate) struct Aggregation {
    pub(crate) loads: Vec<Load>,
    pub(crate) loads_all: bool,
    pub(crate) adds_scores: bool,
    pub(crate) pipeline: Pipeline,
    pub(super) cursor: Option<Cursor>,
}

impl Aggregation {
    pub(super) fn parse<'a>(
        args: &mut Args<'a, 'a>,
        options: &mut Options<'a>,
    ) -> Result<Kind<'a>> {
        let (text, mut aggregation) = (args.parsed("a query", Some)?, Self::default());
        while !args.is_empty() {
            if args.flag("ADDSCORES") {
                aggregation.adds_scores = true;
            } else if args.flag("WITHCURSOR") {
                aggregation.cursor = Some(Cursor::parse(args)?);
            } else {
                aggregation.parse_option(args, options)?;
            }
        }
        aggregation.pipeline.bind(&options.parameters)?;
        Ok(Kind::Aggregate(options.query(text)?, aggregation))
    }

    /// Takes LOAD, a step, or a common option.
    pub(super) fn parse_option<'a>(
        &mut self,
        args: &mut Args<'a, 'a>,
        options: &mut Options<'a>,
    ) -> Result {
        if !args.flag("LOAD") {
            return if self.pipeline.parse_step(args)? {
                Ok(())
            } else {
                options.parse(args)
            };
        }
        if self.pipeline.has_groups() {
            return Err(Error::argument("LOAD cannot follow GROUPBY"));
        }
        if args.flag("*") {
            self.loads_all = true;
            return Ok(());
        }
        Load::parse_all(args.list()?, true, &mut self.loads)
    }

    pub(super) fn loads(&self, name: &Bytes) -> bool {
        self.loads.iter().any(|it| it.name == name)
    }

    pub(super) fn finish(
        &self,
        query: &Query<'_>,
        mut found: Found,
        meter: &mut Meter<'_>,
    ) -> Result<Found> {
        if found.rows.len() > MAX_ROWS {
            return Err(Error::too_many_rows());
        }
        let Some(nearest) = &query.nearest else {
            found.rows.sort_by(aggregate::first_order);
            return self.pipeline.run_rest(found, meter);
        };
        keep_nearest(&mut found.rows, nearest.count);
        self.pipeline.run_all(found.rows, meter)
    }
}

impl Cursor {
    fn parse(args: &mut Args<'_, '_>) -> Result<Self> {
        let mut cursor = Self {
            count: 1000,
            max_idle_ms: MAX_IDLE_MS,
        };
        loop {
            if args.flag("COUNT") {
                cursor.count = args.integer(1..=usize::MAX)?;
            } else if args.flag("MAXIDLE") {
                cursor.max_idle_ms = (args.number()? as u64).clamp(1, MAX_IDLE_MS);
            } else {
                return Ok(cursor);
            }
        }
    }
}
