//! FT.SEARCH.

use std::cmp::Ordering;

use super::{Kind, Load, MAX_ROWS, Options, keep_nearest};
use crate::aggregate::{SortKey, by_score};
use crate::args::Args;
use crate::error::{Error, Result};
use crate::geo::{Point, UNITS};
use crate::part::Found;
use crate::query::{Clause, Name, Query, parse_bound};
use crate::value::Value;

/// The options of FT.SEARCH that shape its result.
#[derive(Debug)]
pub(crate) struct Search {
    pub(crate) sort: Option<SortKey>,
    pub(crate) offset: usize,
    pub(crate) count: usize,
    /// `None` returns all fields.
    pub(crate) returned: Option<Vec<Load>>,
    pub(super) has_scores: bool,
    has_no_content: bool,
}

impl Search {
    pub(super) fn parse<'a>(
        args: &mut Args<'a, 'a>,
        options: &mut Options<'a>,
    ) -> Result<Kind<'a>> {
        let text = args.parsed("a query", Some)?;
        let mut search = Self {
            sort: None,
            offset: 0,
            count: 10,
            returned: None,
            has_scores: false,
            has_no_content: false,
        };
        let mut filters = Vec::new();
        while !args.is_empty() {
            if args.flag("NOCONTENT") {
                search.has_no_content = true;
            } else if args.flag("WITHSCORES") {
                search.has_scores = true;
            } else if args.flag("RETURN") {
                Load::parse_all(args.list()?, false, search.returned.get_or_insert_default())?;
            } else if args.flag("SORTBY") {
                search.sort = Some(SortKey::parse(args)?);
            } else if args.flag("LIMIT") {
                (search.offset, search.count) =
                    (args.integer(0..=MAX_ROWS)?, args.integer(0..=MAX_ROWS)?);
            } else if args.flag("FILTER") {
                let (field, mut bound) = (name(args)?, || args.parsed("a number", parse_bound));
                filters.push(Clause::Range(field, bound()?, bound()?));
            } else if args.flag("GEOFILTER") {
                let (field, centre) = (name(args)?, Point::new(args.number()?, args.number()?));
                let centre = centre.ok_or_else(|| Error::argument("Invalid GeoFilter lat/lon"))?;
                filters.push(Clause::Radius {
                    field,
                    centre,
                    radius_m: args.number()? * args.choice(UNITS)?,
                });
            } else {
                options.parse(args)?;
            }
        }
        let mut query = options.query(text)?;
        if !filters.is_empty() {
            filters.push(query.filter);
            query.filter = Clause::And(filters);
        }
        Ok(Kind::Search(query, search))
    }

    pub(crate) fn has_content(&self) -> bool {
        !self.has_no_content && self.returned.as_ref().is_none_or(|it| !it.is_empty())
    }

    /// Whether the rows of KNN come in the order of their distances.
    pub(crate) fn is_by_distance(&self, query: &Query<'_>) -> bool {
        let is_distance = |sort: &SortKey| {
            query
                .nearest
                .as_ref()
                .is_some_and(|it| sort.name == *it.yields)
        };
        self.sort
            .as_ref()
            .is_none_or(|it| is_distance(it) && !it.is_descending)
    }

    /// The order of two rows with these scores and values for SORTBY.
    pub(crate) fn order(&self, a: (Option<f64>, &Value), b: (Option<f64>, &Value)) -> Ordering {
        match &self.sort {
            Some(sort) => a.1.sort_order(b.1, sort.is_descending),
            None => by_score(a.0, b.0),
        }
    }

    pub(super) fn finish(
        &self,
        query: &Query<'_>,
        Found {
            mut total,
            mut rows,
        }: Found,
    ) -> Found {
        if let Some(nearest) = &query.nearest {
            keep_nearest(&mut rows, nearest.count);
            total = total.min(nearest.count as u64);
        }
        if query.nearest.is_none() || !self.is_by_distance(query) {
            rows.sort_by(|a, b| {
                self.order((a.score, &a.sort), (b.score, &b.sort))
                    .then_with(|| a.key.cmp(&b.key))
            });
        }
        Found {
            total,
            rows: rows
                .into_iter()
                .skip(self.offset)
                .take(self.count)
                .collect(),
        }
    }
}

fn name(args: &mut Args<'_, '_>) -> Result<Name> {
    Ok(Name {
        text: args.bytes()?.to_vec(),
        offset: 0,
    })
}
