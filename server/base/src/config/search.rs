//! The directives of [`search::Settings`], and the names that FT.CONFIG has for all directives `search-*`.
//!
//! Any node may run a search for the client of another, so CONFIG SET changes all nodes. The directives that only tune the internals of
//! Redis are [inert](super::inert).

use super::directives::{self, Directive};
use super::fields::{LONG_MAX, int_of};
use super::kind::DirectiveKind;

const PREFIX: &str = "search-";
const U32_MAX: u64 = u32::MAX as u64;
/// The highest limit of rows. FT.CONFIG calls it `unlimited`.
pub const UNLIMITED_ROWS: u64 = 1 << 31;

/// The rows.
pub const ROWS: &[Directive] = &[
    Directive::new(
        "search-default-dialect",
        "1",
        int_of!(search.dialect, 1, 4),
        "The query dialect for queries that do not specify `DIALECT`. See docs/search.md.",
    )
    .run_time(),
    Directive::new(
        "search-default-scorer",
        "BM25STD",
        DirectiveKind::Choice {
            names: || search::Settings::SCORERS.into(),
            get: |s| s.search.scorer,
            set: |s, value| {
                let all = search::Settings::SCORERS;
                let known = all.into_iter().find(|it| it.eq_ignore_ascii_case(value));
                s.search.scorer = known.ok_or_else(|| format!("Invalid default scorer value: use one of {}", all.join(", ")))?;
                Ok(())
            },
        },
        "The scoring function for queries that do not specify `SCORER`.",
    )
    .run_time(),
    Directive::new(
        "search-timeout",
        "5000",
        int_of!(search.timeout_ms, 0, LONG_MAX),
        "The timeout, in milliseconds, for searches that do not specify `TIMEOUT`. `0` means no timeout. A search that times out returns \
         an error and never a partial result, regardless of `search-on-timeout`. The default in Redis is 500.",
    )
    .run_time(),
    Directive::new(
        "search-min-prefix",
        "1",
        int_of!(search.min_prefix, 1, LONG_MAX),
        "The minimum length, in bytes, of the text in a prefix, suffix or infix query. Shorter text matches nothing. The default in Redis \
         is 2.",
    )
    .run_time(),
    Directive::new(
        "search-min-stem-len",
        "4",
        int_of!(search.min_stem_length, 2, U32_MAX),
        "The minimum length, in bytes, that a word in a document needs to be matched by its stem.",
    )
    .run_time(),
    Directive::new(
        "search-min-phonetic-term-len",
        "3",
        int_of!(search.min_phonetic_length, 1, i64::MAX as u64),
        "The minimum length, in bytes, that a word in a document needs to be matched phonetically.",
    )
    .run_time(),
    Directive::new(
        "search-max-prefix-expansions",
        "4294967295",
        int_of!(search.max_expansions, 1, LONG_MAX),
        "The maximum number of words or tags to which one pattern in a query may expand. A pattern that matches more causes an error. \
         Redis has a default of 200, and ignores the additional matches instead.",
    )
    .run_time(),
    Directive::new(
        "search-max-search-results",
        "1000000",
        int_of!(search.max_search_rows, 0, UNLIMITED_ROWS),
        "The maximum number of results that an `FT.SEARCH` command may request.",
    )
    .run_time(),
    Directive::new(
        "search-max-aggregate-results",
        "1000000",
        int_of!(search.max_aggregate_rows, 0, UNLIMITED_ROWS),
        "The maximum number of rows that an `FT.AGGREGATE` command may request.",
    )
    .run_time(),
    Directive::new(
        "search-multi-text-slop",
        "100",
        int_of!(search.multi_text_slop, 0, U32_MAX),
        "The distance, in words, between consecutive values of a multi-value text field, such as a JSON array. A query with a smaller \
         `SLOP` matches only within one value.",
    )
    .run_time(),
    Directive::new(
        "search-bm25std-tanh-factor",
        "4",
        int_of!(search.tanh_factor, 1, 10_000),
        "The factor by which the scorer `BM25STD.TANH` divides a score before it applies the tanh function.",
    )
    .run_time(),
    Directive::new(
        "search-cursor-max-idle",
        "300000",
        int_of!(search.cursor_max_idle_ms, 1, LONG_MAX),
        "The maximum time, in milliseconds, that a search cursor may remain idle between reads.",
    )
    .run_time(),
    Directive::new(
        "search-index-cursor-limit",
        "128",
        int_of!(search.cursors_of_index, 0, LONG_MAX),
        "The maximum number of open cursors per search index on each node.",
    )
    .run_time(),
];

/// The options of FT.CONFIG whose names do not follow from those of their directives.
const IRREGULAR: &[(&str, &[&str])] = &[
    ("ext-load", &["EXTLOAD"]),
    ("fork-gc-sleep-before-exit", &["FORKGC_SLEEP_BEFORE_EXIT"]),
    ("friso-ini", &["FRISOINI"]),
    ("gc-scan-size", &["GCSCANSIZE"]),
    ("io-threads", &["SEARCH_IO_THREADS"]),
    ("max-aggregate-results", &["MAXAGGREGATERESULTS"]),
    ("max-doctablesize", &["MAXDOCTABLESIZE"]),
    (
        "max-prefix-expansions",
        &["MAXPREFIXEXPANSIONS", "MAXEXPANSIONS"],
    ),
    ("max-search-results", &["MAXSEARCHRESULTS"]),
    ("min-prefix", &["MINPREFIX"]),
    ("min-stem-len", &["MINSTEMLEN"]),
    ("no-gc", &["NOGC"]),
    ("threads", &["SEARCH_THREADS"]),
    (
        "workers-priority-bias-threshold",
        &["WORKERS_PRIORITY_BIAS_THRESHOLD", "PRIVILEGED_THREADS_NUM"],
    ),
];

/// The options of FT.CONFIG, each with its directive.
pub fn options() -> impl Iterator<Item = (String, &'static Directive)> {
    let rows =
        directives::with_inert().filter_map(|row| Some((row.name.strip_prefix(PREFIX)?, row)));
    rows.flat_map(|(short, row)| {
        let names = match IRREGULAR.iter().find(|it| it.0 == short) {
            Some((_, names)) => names.iter().copied().map(str::to_owned).collect(),
            None => vec![short.to_ascii_uppercase().replace('-', "_")],
        };
        names.into_iter().map(move |name| (name, row))
    })
}

/// Whether the directive is a limit of rows, which FT.CONFIG can lift.
pub fn limits_rows(row: &Directive) -> bool {
    matches!(
        row.kind,
        DirectiveKind::Int {
            max: UNLIMITED_ROWS,
            ..
        }
    )
}
