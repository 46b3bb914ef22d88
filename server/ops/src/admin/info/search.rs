//! The sections that the search module of Redis adds to INFO. They look into every index, so only their names, `search`, `modules` and
//! `everything` ask for them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use commands::search::{catch_up_quickly, contents};
use node::services::Shared;
use search::{Field, FieldKind, FieldSummary, Schema, Settings, Summary};

use super::facts::Facts;
use super::text::Text;

/// How long INFO waits for all locks together. After that it has `search_indexes_busy` instead of the sections, because their sums would be wrong.
const LOCK_TIMEOUT: Duration = Duration::from_millis(50);

/// How long it indexes the changed keys of a Region.
const CATCH_UP_TIME: Duration = Duration::from_millis(1);

type Index = (Arc<Schema>, Summary);
type Lines = Vec<(String, String)>;

/// Appends the sections that are wanted.
pub(super) fn write(facts: &Facts<'_>, wanted: &[&str], text: &mut Text) {
    let is_wanted = |name: &str| wanted.iter().any(|it| it.eq_ignore_ascii_case(name));
    let wants_all = ["search", "modules", "everything"]
        .into_iter()
        .any(is_wanted);
    if !wants_all
        && !wanted
            .iter()
            .any(|it| it.to_ascii_lowercase().starts_with("search_"))
    {
        return;
    }
    let mut sections = match gather(facts.shared) {
        Some(indexes) => of_indexes(facts, &indexes),
        None => vec![("search_indexes", lines([("indexes_busy", 1)]))],
    };
    sections.extend(of_queries(facts));
    sections.push((
        "search_runtime_configurations",
        settings(&facts.settings.search),
    ));
    for (title, lines) in sections
        .into_iter()
        .filter(|it| wants_all || is_wanted(it.0))
    {
        text.section(title);
        for (name, value) in lines {
            // The section `Search` has some of them.
            text.field_once(&format!("search_{name}"), value);
        }
    }
}

/// Each index, summed over this node's Regions.
fn gather(shared: &Shared) -> Option<Vec<Index>> {
    let (deadline, mut all) = (Instant::now() + LOCK_TIMEOUT, BTreeMap::new());
    for region in shared.regions.each() {
        let dataset = region.try_memory(deadline.saturating_duration_since(Instant::now()))?;
        let indexes = Vec::from_iter(
            dataset
                .all_indexes()
                .map(|(db, it)| (db.get(), Arc::clone(it))),
        );
        // So the figures count a client's last writes. The indexer reports any error.
        let began = Instant::now();
        for (db, stored) in dataset
            .all_indexes()
            .take_while(|_| began.elapsed() < CATCH_UP_TIME)
        {
            let _ = catch_up_quickly(stored, &dataset.view(db, dataset.now_ms()), None);
        }
        drop(dataset);
        for (db, stored) in indexes {
            let derived = contents::of(&stored);
            let summary = loop {
                match derived.contents.try_read() {
                    Some(contents) => break contents.index.summary(),
                    None if Instant::now() > deadline => return None,
                    None => std::thread::sleep(LOCK_TIMEOUT / 100),
                }
            };
            let (_, sum) = all
                .entry((db, stored.name.clone()))
                .or_insert_with(|| (Arc::clone(&derived.schema), Summary::default()));
            sum.add(summary);
        }
    }
    Some(all.into_values().collect())
}

fn lines<T: ToString>(pairs: impl IntoIterator<Item = (&'static str, T)>) -> Lines {
    pairs
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value.to_string()))
        .collect()
}

fn of_indexes(facts: &Facts<'_>, indexes: &[Index]) -> Vec<(&'static str, Lines)> {
    let each = |figure: fn(&Summary) -> u64| indexes.iter().map(move |it| figure(&it.1));
    let mut sum = Summary::default();
    indexes.iter().for_each(|it| sum.add(it.1.clone()));
    let counts = [
        ("number_of_indexes", indexes.len() as u64),
        (
            "number_of_active_indexes_indexing",
            facts.indexing().backfills,
        ),
        ("total_num_docs_in_indexes", sum.documents),
    ];
    let memory = [
        ("used_memory_indexes", sum.bytes),
        (
            "smallest_memory_index",
            each(|it| it.bytes).min().unwrap_or(0),
        ),
        (
            "largest_memory_index",
            each(|it| it.bytes).max().unwrap_or(0),
        ),
    ];
    let errors = [
        ("errors_indexing_failures", sum.failures),
        (
            "errors_for_index_with_max_failures",
            each(|it| it.failures).max().unwrap_or(0),
        ),
    ];
    let kinds = ["Text", "Numeric", "Tag", "Geo", "Vector", "Geoshape"].into_iter();
    let operations = kinds.clone().map(|kind| {
        let count: u64 = fields_of(kind, indexes).map(|it| it.1.indexed).sum();
        (
            format!("total_indexing_ops_{}_fields", kind.to_ascii_lowercase()),
            count.to_string(),
        )
    });
    vec![
        ("search_indexes", lines(counts)),
        (
            "search_fields_statistics",
            kinds
                .filter_map(|it| fields(it, indexes))
                .chain(operations)
                .collect(),
        ),
        ("search_memory", lines(memory)),
        (
            "search_vector_index",
            lines([("used_memory_vector_index", sum.vector_bytes)]),
        ),
        ("search_warnings_and_errors", lines(errors)),
        ("search_dialect_statistics", lines(sum.used_dialects())),
    ]
}

/// The queries of this node's clients, from the statistics of commands and errors.
fn of_queries(facts: &Facts<'_>) -> [(&'static str, Lines); 2] {
    let (mut queries, mut commands, mut micros) = (0, 0, 0);
    for command in facts.commands() {
        let is_query = ["ft.search", "ft.aggregate", "ft.hybrid"].contains(&command.name);
        if is_query || command.name == "ft.cursor" {
            let answered = command.calls.saturating_sub(command.failed);
            queries += answered * u64::from(is_query);
            commands += answered;
            micros += command.micros;
        }
    }
    let by_code = facts.errors();
    let count = |codes: &[&str]| -> u64 { codes.iter().filter_map(|it| by_code.get(*it)).sum() };
    let totals = [
        ("total_queries_processed", queries),
        ("total_query_commands", commands),
        ("total_query_execution_time_ms", micros / 1000),
    ];
    let errors = [
        ("coord_total_query_errors_syntax", count(&["SEARCH_SYNTAX"])),
        (
            "coord_total_query_errors_arguments",
            count(&["SEARCH_PARSE_ARGS", "SEARCH_ARG_UNRECOGNIZED"]),
        ),
        (
            "coord_total_query_errors_timeout",
            count(&["SEARCH_TIMEOUT"]),
        ),
    ];
    [
        ("search_queries", lines(totals)),
        ("search_coordinator_warnings_and_errors", lines(errors)),
    ]
}

fn fields_of<'a>(
    kind: &str,
    indexes: &'a [Index],
) -> impl Iterator<Item = (&'a Field, &'a FieldSummary)> {
    let all = indexes
        .iter()
        .flat_map(|(schema, summary)| schema.fields.iter().zip(&summary.fields));
    all.filter(move |it| it.0.kind.name().eq_ignore_ascii_case(kind))
}

/// The line about all fields of a type, if there are any.
fn fields(kind: &str, indexes: &[Index]) -> Option<(String, String)> {
    let all = Vec::from_iter(fields_of(kind, indexes));
    let has = |field: &Field, option: &str| match field.kind {
        FieldKind::Vector(spec) => option == spec.graph.map_or("Flat", |_| "HNSW"),
        _ => field.flags.iter().any(|it| it.eq_ignore_ascii_case(option)),
    };
    let mut parts = vec![format!("{kind}={}", all.len())];
    for option in ["Sortable", "NoIndex", "CaseSensitive", "Flat", "HNSW"] {
        let count = all.iter().filter(|it| has(it.0, option)).count();
        parts.extend((count > 0).then(|| format!("{option}={count}")));
    }
    parts.push(format!(
        "IndexErrors={}",
        all.iter().map(|it| it.1.failures).sum::<u64>()
    ));
    (!all.is_empty()).then(|| {
        (
            format!("fields_{}", kind.to_ascii_lowercase()),
            parts.join(","),
        )
    })
}

fn settings(settings: &Settings) -> Lines {
    lines([
        ("default_scorer", &settings.scorer as &dyn std::fmt::Display),
        ("minimal_term_prefix", &settings.min_prefix),
        ("minimal_stem_length", &settings.min_stem_length),
        ("maximal_prefix_expansions", &settings.max_expansions),
        ("query_timeout_ms", &settings.timeout_ms),
        // What happens, whatever `search-on-timeout` and `search-on-oom` say.
        ("timeout_policy", &"fail"),
        ("oom_policy", &"fail"),
        ("cursor_max_idle_time", &settings.cursor_max_idle_ms),
        ("max_search_results", &settings.max_search_rows),
        ("max_aggregate_results", &settings.max_aggregate_rows),
        ("bm25std_tanh_factor", &settings.tanh_factor),
    ])
}
