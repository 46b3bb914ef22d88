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
        "The dialect of a query without `DIALECT`. See docs/search.md.",
    )
    .of_leader(),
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
        "The scorer of a query without `SCORER`.",
    )
    .of_leader(),
    Directive::new(
        "search-timeout",
        "5000",
        int_of!(search.timeout_ms, 0, LONG_MAX),
        "The time of a search without `TIMEOUT`, in milliseconds. `0` means no limit. A longer search is an error, never a part of its \
         result, whatever `search-on-timeout` says. Redis has 500.",
    )
    .of_leader(),
    Directive::new(
        "search-min-prefix",
        "1",
        int_of!(search.min_prefix, 1, LONG_MAX),
        "The shortest prefix, suffix or part of a word that finds anything. Redis has 2.",
    )
    .of_leader(),
    Directive::new(
        "search-min-stem-len",
        "4",
        int_of!(search.min_stem_length, 2, U32_MAX),
        "The shortest word of a document that is found by its stem.",
    )
    .of_leader(),
    Directive::new(
        "search-min-phonetic-term-len",
        "3",
        int_of!(search.min_phonetic_length, 1, i64::MAX as u64),
        "The shortest word of a document that is found by its sound.",
    )
    .of_leader(),
    Directive::new(
        "search-max-prefix-expansions",
        "4294967295",
        int_of!(search.max_expansions, 1, LONG_MAX),
        "The most words or tags that one pattern may stand for. More are an error. Redis has 200, and leaves out the others.",
    )
    .of_leader(),
    Directive::new(
        "search-max-search-results",
        "1000000",
        int_of!(search.max_search_rows, 0, UNLIMITED_ROWS),
        "The most rows that `FT.SEARCH` may ask for.",
    )
    .of_leader(),
    Directive::new(
        "search-max-aggregate-results",
        "1000000",
        int_of!(search.max_aggregate_rows, 0, UNLIMITED_ROWS),
        "The most rows that `FT.AGGREGATE` may ask for.",
    )
    .of_leader(),
    Directive::new(
        "search-multi-text-slop",
        "100",
        int_of!(search.multi_text_slop, 0, U32_MAX),
        "The distance in words between two values of one text field, as in a JSON array. A smaller `SLOP` stays within one value.",
    )
    .of_leader(),
    Directive::new(
        "search-bm25std-tanh-factor",
        "4",
        int_of!(search.tanh_factor, 1, 10_000),
        "The number by which the scorer `BM25STD.TANH` first divides a score.",
    )
    .of_leader(),
    Directive::new(
        "search-cursor-max-idle",
        "300000",
        int_of!(search.cursor_max_idle_ms, 1, LONG_MAX),
        "The longest time for which a cursor may stay unread, in milliseconds.",
    )
    .of_leader(),
    Directive::new(
        "search-index-cursor-limit",
        "128",
        int_of!(search.cursors_of_index, 0, LONG_MAX),
        "The most open cursors of one index, on each node.",
    )
    .of_leader(),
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
