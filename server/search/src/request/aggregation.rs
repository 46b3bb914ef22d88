//! FT.AGGREGATE.

use bytes::Bytes;
use hashbrown::HashMap;

use super::{Kind, Load, MAX_ROWS, Options, SCORE, keep_nearest};
use crate::aggregate::{Pipeline, Role};
use crate::args::Args;
use crate::error::{Error, Result};
use crate::part::Found;
use crate::query::Query;
use crate::source::Meter;

/// The options of WITHCURSOR.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cursor {
    /// The rows of each reply.
    pub count: usize,
    /// The cursor ends when it was not read for this long.
    pub max_idle_ms: u64,
    /// The most cursors that its index may have on a node.
    pub most_of_index: usize,
    /// FORMAT EXPAND.
    pub expands: bool,
}

#[derive(Debug)]
struct Column {
    /// As in Redis, fields come in the order in which the command first names them.
    position: usize,
    /// Steps use it before its LOAD, and not afterwards.
    is_loaded_late: bool,
}

/// The fields that an aggregation loads, and its steps.
#[derive(Debug, Default)]
pub(crate) struct Aggregation {
    pub(crate) loads: Vec<Load>,
    /// For each of `loads`, the number of steps before it.
    load_positions: Vec<usize>,
    pub(crate) loads_all: bool,
    /// The properties that steps need from documents, before any LOAD names them.
    pub(crate) inputs: Vec<(Bytes, Role)>,
    /// The properties that the command names, up to its first GROUPBY.
    columns: HashMap<Bytes, Column>,
    max_rows: usize,
    pub(crate) adds_scores: bool,
    /// NOCONTENT.
    pub(super) hides_fields: bool,
    /// A step calls `matched_terms()`.
    pub(crate) needs_words: bool,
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
            args.refuse(&["WITHSORTKEYS"])?;
            if args.flag("ADDSCORES") {
                aggregation.adds_scores = true;
            } else if args.flag("NOCONTENT") {
                aggregation.hides_fields = true;
            } else if args.flag("WITHCURSOR") {
                aggregation.cursor = Some(Cursor::parse(args, options)?);
            } else {
                aggregation.parse_option(args, options)?;
            }
        }
        if aggregation.hides_fields && aggregation.cursor.is_some() {
            return Err(Error::unsupported(b"NOCONTENT with a cursor"));
        }
        let query = options.query(text)?;
        let distances = query.distances.iter().map(|it| Bytes::copy_from_slice(it));
        let score = aggregation.adds_scores.then(|| Bytes::from_static(SCORE));
        aggregation.bind(distances.chain(score).collect(), options)?;
        Ok(Kind::Aggregate(query, aggregation))
    }

    /// Completes it, once all options are known. Rows begin with the fields `given`.
    pub(super) fn bind(&mut self, given: Vec<Bytes>, options: &Options<'_>) -> Result {
        self.pipeline.bind(&options.parameters)?;
        self.needs_words = self.pipeline.needs_words();
        if let Some(cursor) = &mut self.cursor {
            cursor.expands = options.expands;
        }
        self.max_rows = match self.cursor {
            Some(_) => MAX_ROWS,
            None => MAX_ROWS.min(options.matching.settings.max_aggregate_rows),
        };
        let loads = self.load_positions.iter().zip(&self.loads);
        let mut mentions: Vec<_> = given.into_iter().map(|it| (0, it, None)).collect();
        mentions.extend(loads.map(|(step, it)| (*step, it.name.clone(), None)));
        for (step, properties) in self.pipeline.properties().enumerate() {
            mentions.extend(
                properties
                    .into_iter()
                    .map(|(name, role)| (step, name, Some(role))),
            );
        }
        mentions.sort_by_key(|(step, ..)| *step);
        for (position, (_, name, role)) in mentions.into_iter().enumerate() {
            let column = self.columns.entry(name.clone());
            column
                .and_modify(|it| it.is_loaded_late = role.is_none())
                .or_insert_with(|| {
                    self.inputs
                        .extend(role.filter(|it| *it != Role::Output).map(|it| (name, it)));
                    Column {
                        position,
                        is_loaded_late: false,
                    }
                });
        }
        let reduced = self
            .inputs
            .iter()
            .filter(|(_, role)| *role == Role::Reduced && !self.loads_all);
        self.pipeline
            .hide(reduced.map(|(name, _)| name.clone()).collect());
        Ok(())
    }

    /// Takes LOAD, a step, or a common option.
    pub(super) fn parse_option<'a>(
        &mut self,
        args: &mut Args<'a, 'a>,
        options: &mut Options<'a>,
    ) -> Result {
        if !args.flag("LOAD") {
            return if self
                .pipeline
                .parse_step(args, options.matching.settings.max_aggregate_rows)?
            {
                Ok(())
            } else {
                options.parse(args)
            };
        }
        if self.pipeline.has_groups() {
            return Err(Error::coded(
                "SEARCH_QUERY_BAD",
                "LOAD cannot be applied after projectors or reducers",
            ));
        }
        if args.flag("*") {
            self.loads_all = true;
            return Ok(());
        }
        if !args.is_empty() && { *args }.integer(0..=usize::MAX).is_err() {
            return Err(Error::argument(
                "Bad arguments for LOAD: Expected number of fields or `*`",
            ));
        }
        Load::parse_all(args.list()?, true, &mut self.loads)?;
        self.load_positions
            .resize(self.loads.len(), self.pipeline.step_count());
        Ok(())
    }

    /// Whether the command names this property of documents.
    pub(super) fn names(&self, name: &[u8]) -> bool {
        self.columns.contains_key(name)
    }

    pub(crate) fn is_loaded_late(&self, name: &[u8]) -> bool {
        self.columns.get(name).is_some_and(|it| it.is_loaded_late)
    }

    pub(super) fn finish(
        &self,
        query: &Query<'_>,
        mut found: Found,
        meter: &mut Meter<'_>,
    ) -> Result<Found> {
        let found = match &query.nearest {
            Some(nearest) => {
                keep_nearest(&mut found.rows, nearest.count);
                self.pipeline.run_all(found.rows, meter)?
            }
            None => self.pipeline.run_rest(found, meter)?,
        };
        self.present(found, meter)
    }

    /// Checks the size of the result, and puts the fields of its rows in order.
    pub(super) fn present(&self, mut found: Found, meter: &mut Meter<'_>) -> Result<Found> {
        if found.rows.len() > self.max_rows {
            return Err(Error::limit(format!(
                "An aggregation may return {} rows at most. Narrow the query, or add a LIMIT",
                self.max_rows
            )));
        }
        if !self.pipeline.has_groups() {
            for row in &mut found.rows {
                meter.spend(row.fields.len(), 50)?;
                row.fields.sort_by_cached_key(|(name, _)| {
                    self.columns.get(name).map_or(usize::MAX, |it| it.position)
                });
            }
        }
        Ok(found)
    }
}

impl Cursor {
    fn parse(args: &mut Args<'_, '_>, options: &Options<'_>) -> Result<Self> {
        let max_idle_ms = options.matching.settings.cursor_max_idle_ms.max(1);
        let mut cursor = Self {
            count: 1000,
            max_idle_ms,
            most_of_index: options.matching.settings.cursors_of_index,
            expands: false,
        };
        loop {
            if args.flag("COUNT") {
                cursor.count = args.integer(1..=usize::MAX)?;
            } else if args.flag("MAXIDLE") {
                cursor.max_idle_ms = (args.number()? as u64).clamp(1, max_idle_ms);
            } else {
                return Ok(cursor);
            }
        }
    }
}
