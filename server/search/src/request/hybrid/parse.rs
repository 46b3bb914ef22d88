//! The arguments of FT.HYBRID.

use bytes::Bytes;

use super::{Fusion, Hybrid};
use crate::args::Args;
use crate::error::{Error, Result, shown};
use crate::query::{Name, Nearest, Query};
use crate::request::{Aggregation, KEY, Kind, Load, MAX_ROWS, Options, SCORE, Scorer};
use crate::schema::MAX_EF;

fn syntax(reason: impl std::fmt::Display) -> Error {
    Error::coded("SEARCH_SYNTAX", reason)
}

/// The error for the next argument of a clause.
fn unknown_in(clause: &str, args: &Args<'_, '_>) -> Error {
    let word = shown(args.peek().unwrap_or_default());
    if word.eq_ignore_ascii_case("DIALECT") {
        return Error::argument(
            "DIALECT is not supported in FT.HYBRID or any of its subqueries. Set search-default-dialect",
        );
    }
    Error::coded(
        "SEARCH_ARG_UNRECOGNIZED",
        format!("Unknown argument `{word}` in {clause}"),
    )
}

fn has_count(args: &Args<'_, '_>) -> bool {
    args.peek()
        .is_some_and(|it| !it.is_empty() && it.iter().all(u8::is_ascii_digit))
}

/// Takes `YIELD_SCORE_AS name`, if that follows.
fn yields(args: &mut Args<'_, '_>, name: &mut Option<Bytes>) -> Result<bool> {
    if !args.flag("YIELD_SCORE_AS") {
        return Ok(false);
    }
    check_option("YIELD_SCORE_AS", name.is_some(), args)?;
    *name = Some(Bytes::copy_from_slice(args.bytes()?));
    Ok(true)
}

/// Checks that the option that was just taken is new, and has a value.
fn check_option(word: &str, is_repeated: bool, args: &Args<'_, '_>) -> Result {
    match (is_repeated, args.is_empty()) {
        (true, _) => Err(Error::coded(
            "SEARCH_PARAM_DUP",
            format!("Duplicate {word} argument"),
        )),
        (_, true) => Err(Error::argument(format!(
            "Missing argument value for {word}"
        ))),
        _ => Ok(()),
    }
}

/// The arguments of VSIM.
struct Similarity<'a> {
    field: &'a [u8],
    vector: &'a [u8],
    count: usize,
    ef_runtime: Option<usize>,
    radius: Option<f64>,
    filter: &'a [u8],
    /// POLICY ADHOC.
    scans: bool,
    yields: Option<Bytes>,
}

impl<'a> Similarity<'a> {
    fn parse(args: &mut Args<'a, 'a>) -> Result<Self> {
        let field = args
            .bytes()
            .map_err(|_| syntax("Missing vector field name"))?;
        let mut it = Self {
            field: field
                .strip_prefix(b"@")
                .ok_or_else(|| syntax("Missing @ prefix for vector field name"))?,
            vector: args
                .bytes()
                .map_err(|_| syntax("Missing vector argument"))?,
            count: 10,
            ef_runtime: None,
            radius: None,
            filter: b"*",
            scans: false,
            yields: None,
        };
        if let Some(clause) = args.any_flag(&["KNN", "RANGE"]) {
            it.parse_method(clause, args)?;
        }
        if args.flag("FILTER") {
            it.parse_filter(args)?;
        }
        while yields(args, &mut it.yields)? {}
        Ok(it)
    }

    /// Takes the options of KNN or RANGE.
    fn parse_method(&mut self, clause: &str, args: &mut Args<'a, 'a>) -> Result {
        let count = match args.integer(0..=usize::MAX) {
            Ok(count) if count.is_multiple_of(2) => count,
            Ok(count) => {
                return Err(syntax(format!(
                    "Invalid argument count: {count} (must be a positive even number for key/value pairs)"
                )));
            }
            Err(_) if args.is_empty() => return Err(Error::argument("Missing argument count")),
            Err(_) => {
                return Err(Error::argument(
                    "Invalid argument count: expected an unsigned integer",
                ));
            }
        };
        let mut seen = Vec::new();
        for taken in (0..count).step_by(2) {
            if args.is_empty() {
                return Err(syntax(format!(
                    "Expected arguments {count}, but {taken} were provided"
                )));
            }
            if yields(args, &mut self.yields)? {
                continue;
            }
            let word = args.any_flag(&["K", "EF_RUNTIME", "SHARD_K_RATIO", "RADIUS", "EPSILON"]);
            let word = word.ok_or_else(|| unknown_in(clause, args))?;
            check_option(word, seen.contains(&word), args)?;
            seen.push(word);
            self.parse_value(word, args).ok_or_else(|| match word {
                "SHARD_K_RATIO" => Error::coded(
                    "SEARCH_QUERY_BAD",
                    "Invalid shard k ratio value. It must be above 0, and at most 1",
                ),
                _ => syntax(format!("Invalid {word} value")),
            })?;
        }
        match clause == "RANGE" && self.radius.is_none() {
            true => Err(Error::argument("Missing required argument RADIUS")),
            false => Ok(()),
        }
    }

    fn parse_value(&mut self, word: &str, args: &mut Args<'a, 'a>) -> Option<()> {
        match word {
            "K" => self.count = args.integer(1..=usize::MAX).ok()?,
            "EF_RUNTIME" => self.ef_runtime = Some(args.integer(1..=MAX_EF).ok()?),
            "RADIUS" => {
                (self.radius, self.count) =
                    (Some(args.number().ok().filter(|it| *it >= 0.0)?), MAX_ROWS)
            }
            // These two allow Redis to miss matches. Here ranges are exact, and each Region returns all its neighbours.
            "EPSILON" => _ = args.number().ok().filter(|it| *it > 0.0)?,
            _ => _ = args.number().ok().filter(|it| *it > 0.0 && *it <= 1.0)?,
        }
        Some(())
    }

    /// Takes a query, or a list of a query and its options.
    fn parse_filter(&mut self, args: &mut Args<'a, 'a>) -> Result {
        if !has_count(args) {
            self.filter = args
                .bytes()
                .map_err(|_| Error::argument("Missing argument count for FILTER"))?;
            return Ok(());
        }
        let (count, left) = ({ *args }.integer(0..=usize::MAX)?, args.rest().len() - 1);
        let list = args.list().map_err(|_| {
            syntax(format!(
                "Not enough arguments in FILTER, specified {count} but provided only {left}"
            ))
        })?;
        let (mut list, mut has_batch_size) = (list, false);
        let has_options = count > 1;
        self.filter = list
            .bytes()
            .map_err(|_| Error::argument("Missing filter-expression for FILTER"))?;
        while let Some(word) = list.peek() {
            let bad = |reason| Error::argument(format!("{}: {reason}", shown(word)));
            if list.flag("POLICY") {
                let policy = list.any_flag(&["ADHOC", "BATCHES"]);
                self.scans = policy.ok_or_else(|| bad("Invalid value for argument"))? != "BATCHES";
            } else if list.flag("BATCH_SIZE") {
                list.integer(1..=usize::MAX)
                    .map_err(|_| bad("Invalid value was given"))?;
                has_batch_size = true;
            } else {
                return Err(bad("Unknown argument"));
            }
        }
        let (code, reason) = match self.radius {
            Some(_) if has_options => (
                "SEARCH_HYBRID_ATTR_NON_HYBRID",
                "hybrid query attributes were sent for a non-hybrid query",
            ),
            None if self.scans && has_batch_size => (
                "SEARCH_ADHOC_BATCH_SIZE_IRRELEVANT",
                "'batch size' is irrelevant for the selected policy",
            ),
            _ => return Ok(()),
        };
        Err(Error::coded(
            code,
            format!("{reason} (Error parsing vector similarity parameters)"),
        ))
    }

    fn query(&self, window: usize, options: &Options<'a>) -> Result<Query<'a>> {
        let name = self.vector.strip_prefix(b"$");
        let parameter = name.and_then(|name| options.parameters.get(name));
        let mut query = options.query(self.filter)?;
        if query.has_weights {
            return Err(Error::coded(
                "SEARCH_WEIGHT_NOT_ALLOWED",
                "Weight attributes are not allowed in FT.HYBRID VSIM FILTER",
            ));
        }
        if query.nearest.is_some() {
            return Err(no_vectors("VSIM FILTER"));
        }
        query.nearest = Some(Nearest {
            count: self.count.min(window),
            field: Name {
                text: self.field.to_vec(),
                offset: Some(0),
            },
            vector: parameter.copied().unwrap_or(self.vector),
            ef_runtime: self.ef_runtime,
            is_exact: self.scans || self.radius.is_some(),
            yields: Default::default(),
        });
        Ok(query)
    }
}

fn no_vectors(clause: &str) -> Error {
    Error::coded(
        "SEARCH_VECTOR_NOT_ALLOWED",
        format!("Vector expressions are not allowed in FT.HYBRID {clause}"),
    )
}

/// The arguments of COMBINE.
struct Combination {
    fusion: Fusion,
    window: usize,
    yields: Option<Bytes>,
}

impl Combination {
    const DEFAULT: Self = Self {
        fusion: Fusion::ReciprocalRank { constant: 60.0 },
        window: 20,
        yields: None,
    };

    fn parse(args: &mut Args<'_, '_>) -> Result<Self> {
        let (mut it, linear) = (
            Self::DEFAULT,
            Fusion::Linear {
                alpha: 0.3,
                beta: 0.7,
            },
        );
        it.fusion = args.choice(&[("RRF", it.fusion), ("LINEAR", linear)])?;
        let mut list = match has_count(args) {
            true => args.list()?,
            false => Args::new(&[], "COMBINE"),
        };
        while !list.is_empty() {
            match &mut it.fusion {
                Fusion::ReciprocalRank { constant } if list.flag("CONSTANT") => {
                    *constant = list.number()?
                }
                Fusion::Linear { alpha, .. } if list.flag("ALPHA") => *alpha = list.number()?,
                Fusion::Linear { beta, .. } if list.flag("BETA") => *beta = list.number()?,
                _ if list.flag("WINDOW") => it.window = list.integer(1..=MAX_ROWS)?,
                _ if yields(&mut list, &mut it.yields)? => {}
                _ => return Err(unknown_in("COMBINE", &list)),
            }
        }
        yields(args, &mut it.yields)?;
        Ok(it)
    }
}

/// Takes all up to VSIM. Returns the query, and the name of its score.
fn parse_search<'a>(
    args: &mut Args<'a, 'a>,
    options: &mut Options<'a>,
) -> Result<(&'a [u8], Option<Bytes>)> {
    match (args.integer(1..=usize::MAX).ok(), args.flag("SEARCH")) {
        (None | Some(2), true) => {}
        (Some(2), false) => return Err(syntax("SEARCH keyword is required")),
        (Some(_), _) => {
            return Err(Error::argument(
                "FT.HYBRID currently supports only two subqueries",
            ));
        }
        (None, false) => {
            return Err(syntax(
                "Invalid subqueries count: expected an unsigned integer",
            ));
        }
    }
    let text = args
        .bytes()
        .map_err(|_| Error::argument("No query string provided for SEARCH"))?;
    let mut name = None;
    while !args.flag("VSIM") {
        if args.is_empty() {
            return Err(syntax("VSIM argument is required"));
        } else if args.flag("SCORER") {
            options.matching.scorer = Scorer::parse(args)?;
        } else if !yields(args, &mut name)? {
            return Err(unknown_in("SEARCH", args));
        }
    }
    Ok((text, name))
}

impl<'a> Hybrid<'a> {
    pub(in crate::request) fn parse(
        args: &mut Args<'a, 'a>,
        options: &mut Options<'a>,
    ) -> Result<Kind<'a>> {
        let (text, of_text) = parse_search(args, options)?;
        let similarity = Similarity::parse(args)?;
        let (mut aggregation, mut combination, mut sorts) = (Aggregation::default(), None, true);
        while !args.is_empty() {
            args.refuse(&["WITHCURSOR", "EXPLAINSCORE"])?;
            if args.flag("COMBINE") {
                check_option("COMBINE", combination.is_some(), args)?;
                combination = Some(Combination::parse(args)?);
            } else if args.flag("NOSORT") {
                sorts = false;
            } else {
                aggregation.parse_option(args, options)?;
            }
        }
        if !sorts && aggregation.pipeline.sorts() {
            return Err(Error::argument("NOSORT is not allowed with SORTBY"));
        }
        let Combination {
            fusion,
            window,
            yields: combined,
        } = combination.unwrap_or(Combination::DEFAULT);
        if aggregation.loads.is_empty() && !aggregation.loads_all {
            let names = [KEY].into_iter().chain(combined.is_none().then_some(SCORE));
            let load = |name: Bytes| Load {
                path: name.clone(),
                name,
            };
            aggregation
                .loads
                .extend(names.map(Bytes::from_static).map(load));
        }
        let loaded = aggregation.loads.iter().map(|it| &it.name);
        let given = of_text
            .iter()
            .chain(loaded)
            .chain(&similarity.yields)
            .chain(&combined);
        aggregation.bind(given.cloned().collect(), options)?;
        if sorts {
            aggregation.pipeline.limit_by_default();
        }
        let query = options.query(text)?;
        if !query.distances.is_empty() {
            return Err(no_vectors("SEARCH"));
        }
        let hybrid = Self {
            vectors: similarity.query(window, options)?,
            radius: similarity.radius,
            window,
            aggregation,
            fusion,
            yields: [of_text, similarity.yields, combined],
        };
        Ok(Kind::Hybrid(query, hybrid.into()))
    }
}
