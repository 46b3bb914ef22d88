//! FT.SEARCH.

use std::cmp::Ordering;

use super::{Load, MAX_ROWS, Options, keep_nearest};
use crate::aggregate::{SortKey, by_score};
use crate::args::Args;
use crate::error::{Error, Result, shown};
use crate::excerpt::Excerpts;
use crate::part::Found;
use crate::query::{Circle, Clause, Name, Query, parse_bound};
use crate::value::Value;

/// The options of FT.SEARCH that shape its result.
#[derive(Debug)]
pub(crate) struct Search {
    pub(crate) sort: Option<SortKey>,
    pub(crate) offset: usize,
    pub(crate) count: usize,
    /// `None` returns all fields.
    pub(crate) returned: Option<Vec<Load>>,
    pub(crate) columns: Columns,
    pub(crate) excerpts: Option<Box<Excerpts>>,
}

/// What the reply has of each row, besides its key.
#[derive(Clone, Copy, Debug, Default)]
pub struct Columns {
    /// WITHSCORES.
    pub score: bool,
    /// EXPLAINSCORE.
    pub explanation: bool,
    /// WITHPAYLOADS.
    pub payload: bool,
    /// WITHSORTKEYS.
    pub sort_key: bool,
    /// False after NOCONTENT or RETURN 0.
    pub fields: bool,
}

const OPTIONS: &[&str] = &[
    "RETURN",
    "SORTBY",
    "MAX",
    "LIMIT",
    "NOCONTENT",
    "WITHSCORES",
    "EXPLAINSCORE",
    "WITHPAYLOADS",
    "WITHSORTKEYS",
    "FILTER",
    "GEOFILTER",
    "ADDSCORES",
    "HIGHLIGHT",
    "SUMMARIZE",
];

impl Search {
    pub(super) fn parse<'a>(
        args: &mut Args<'a, 'a>,
        options: &mut Options<'a>,
    ) -> Result<(Query<'a>, Self)> {
        let (text, most_rows) = (
            args.parsed("a query", Some)?,
            options.matching.settings.max_search_rows,
        );
        let mut search = Self {
            sort: None,
            offset: 0,
            count: most_rows.min(10),
            returned: None,
            columns: Columns {
                fields: true,
                ..Columns::default()
            },
            excerpts: None,
        };
        let (mut filters, mut has_empty) = (Vec::new(), false);
        while !args.is_empty() {
            match args.any_flag(OPTIONS) {
                Some("RETURN") => {
                    Load::parse_all(args.list()?, false, search.returned.get_or_insert_default())?
                }
                Some("SORTBY") if search.sort.is_some() => {
                    return Err(Error::argument("Multiple SORTBY steps are not allowed"));
                }
                Some("SORTBY") => search.sort = Some(SortKey::parse(args)?),
                Some("MAX") => {
                    return Err(Error::argument("SORTBY MAX is not supported by FT.SEARCH"));
                }
                Some("LIMIT") => (search.offset, search.count) = limit(args, most_rows)?,
                Some("NOCONTENT") => search.columns.fields = false,
                Some("WITHSCORES") => search.columns.score = true,
                Some("EXPLAINSCORE") => search.columns.explanation = true,
                Some("WITHPAYLOADS") => search.columns.payload = true,
                Some("WITHSORTKEYS") => search.columns.sort_key = true,
                Some("FILTER") => filters.push(range(args, &mut has_empty)?),
                Some("GEOFILTER") => filters.push(circle(args, &mut has_empty)?),
                Some("ADDSCORES") => {
                    return Err(Error::argument("ADDSCORES is not supported on FT.SEARCH"));
                }
                Some(option) => search
                    .excerpts
                    .get_or_insert_default()
                    .parse(option, args)?,
                None => options.parse(args)?,
            }
        }
        if search.columns.explanation && !search.columns.score {
            return Err(Error::argument(
                "EXPLAINSCORE must be accompanied with WITHSCORES",
            ));
        }
        if has_empty && options.dialect > 1 {
            return Err(Error::coded(
                "SEARCH_SYNTAX",
                "Numeric/Geo filter value/s cannot be empty",
            ));
        }
        search.columns.fields &= search.returned.as_ref().is_none_or(|it| !it.is_empty());
        let mut query = options.query(text)?;
        if !filters.is_empty() {
            filters.push(query.filter);
            query.filter = Clause::And(filters);
        }
        Ok((query, search))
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

/// The offset and the count of LIMIT.
fn limit(args: &mut Args<'_, '_>, most: usize) -> Result<(usize, usize)> {
    if args.rest().len() < 2 {
        return Err(Error::argument("LIMIT requires two arguments"));
    }
    let mut next = || {
        args.integer(0..=usize::MAX)
            .map_err(|_| Error::argument("LIMIT needs two numeric arguments"))
    };
    match (next()?, next()?) {
        (_, count) if count > most => Err(Error::limit(format!("LIMIT exceeds maximum of {most}"))),
        (offset, _) if offset > most => {
            Err(Error::limit(format!("OFFSET exceeds maximum of {most}")))
        }
        (offset, count) if most < MAX_ROWS => Ok((offset, count.min(most - offset))),
        page => Ok(page),
    }
}

/// Takes an empty argument, which stands for 0 in dialect 1.
fn take_empty(args: &mut Args<'_, '_>, has_empty: &mut bool) -> bool {
    let is_empty = args.flag("");
    *has_empty |= is_empty;
    is_empty
}

fn range<'a>(args: &mut Args<'_, '_>, has_empty: &mut bool) -> Result<Clause<'a>> {
    if args.rest().len() < 3 {
        return Err(Error::argument("FILTER requires 3 arguments"));
    }
    let field = name(args)?;
    let mut bound = |end| {
        let text = if take_empty(args, has_empty) {
            b"0"
        } else {
            args.bytes()?
        };
        parse_bound(text)
            .ok_or_else(|| Error::argument(format!("Bad {end} range: {}", shown(text))))
    };
    Ok(Clause::Range(field, bound("lower")?, bound("upper")?))
}

fn circle<'a>(args: &mut Args<'_, '_>, has_empty: &mut bool) -> Result<Clause<'a>> {
    if args.rest().len() < 5 {
        return Err(Error::argument("GEOFILTER requires 5 arguments"));
    }
    let field = name(args)?;
    let mut number = |name, if_empty| match take_empty(args, has_empty) {
        true => Ok(if_empty),
        false => args.of(name).number(),
    };
    let (longitude, latitude, radius) = (
        number("<lon>", 0.0)?,
        number("<lat>", 0.0)?,
        number("<radius>", f64::NAN)?,
    );
    Ok(Clause::Radius(
        field,
        Circle::new(longitude, latitude, radius, args.bytes()?)?,
    ))
}

fn name(args: &mut Args<'_, '_>) -> Result<Name> {
    Ok(Name {
        text: args.bytes()?.to_vec(),
        offset: None,
    })
}
