//! The reply of FT.INFO. Libraries read it by position, so it has all fields of Redis 8.8 in their order. TinyKV's own come last.

use resp::{Protocol, Writer};
use search::{Field, FieldKind, FieldSummary, KeyType, Schema, Settings, Summary};
use storage::ids::SLOT_COUNT;
use storage::proto::shard::IndexDefinition;

/// The figures of Redis's garbage collector. There is none here.
const OF_COLLECTOR: [&str; 7] = [
    "bytes_collected",
    "total_ms_run",
    "total_cycles",
    "average_cycle_time_ms",
    "last_run_time_ms",
    "gc_numeric_trees_missed",
    "gc_blocks_denied",
];

type Pairs<'a> = Vec<(&'static str, Item<'a>)>;

/// A value of the reply.
enum Item<'a> {
    Text(&'a [u8]),
    Integer(u64),
    Double(f64),
    List(Vec<Item<'a>>),
    Map(Pairs<'a>),
    /// The pairs of a field, and its flags.
    Field(Pairs<'a>, &'a [&'static str]),
}

fn word(text: &str) -> Item<'_> {
    Item::Text(text.as_bytes())
}

fn texts<'a, T: AsRef<[u8]> + 'a>(all: impl IntoIterator<Item = &'a T>) -> Item<'a> {
    Item::List(all.into_iter().map(|it| Item::Text(it.as_ref())).collect())
}

fn integers<'a>(all: impl IntoIterator<Item = (&'static str, u64)>) -> Pairs<'a> {
    all.into_iter()
        .map(|(name, it)| (name, Item::Integer(it)))
        .collect()
}

impl Item<'_> {
    fn write(&self, out: &mut Writer<'_>) {
        let write_pairs = |pairs: &[(&str, Self)], out: &mut Writer<'_>| {
            for (name, value) in pairs {
                out.simple(name);
                value.write(out);
            }
        };
        match self {
            Self::Text(text) => out.bulk(text),
            Self::Integer(number) => out.integer(*number as i64),
            Self::Double(number) => out.double(*number),
            Self::List(items) => {
                out.array(items.len());
                items.iter().for_each(|it| it.write(out));
            }
            Self::Map(pairs) => {
                out.map(pairs.len());
                write_pairs(pairs, out);
            }
            Self::Field(pairs, flags) => {
                match out.protocol() {
                    Protocol::Resp2 => out.array(2 * pairs.len() + flags.len()),
                    Protocol::Resp3 => out.map(pairs.len() + 1),
                }
                write_pairs(pairs, out);
                if out.protocol() == Protocol::Resp3 {
                    out.simple("flags");
                    out.array(flags.len());
                }
                flags.iter().for_each(|it| out.simple(it));
            }
        }
    }
}

fn attribute(field: &Field) -> Item<'_> {
    let mut pairs = vec![
        ("identifier", Item::Text(&field.path)),
        ("attribute", Item::Text(&field.name)),
        ("type", word(field.kind.name())),
    ];
    match &field.kind {
        FieldKind::Text { weight } => pairs.push(("WEIGHT", Item::Double(*weight))),
        FieldKind::Tag { separator } => pairs.push(("SEPARATOR", Item::Text(separator.as_slice()))),
        FieldKind::Shape(system) => pairs.push(("coord_system", word(system.name()))),
        FieldKind::Numeric | FieldKind::Geo => {}
        FieldKind::Vector(spec) => {
            pairs.extend([
                (
                    "algorithm",
                    word(if spec.graph.is_some() { "HNSW" } else { "FLAT" }),
                ),
                ("data_type", word(spec.element.name())),
                ("dim", Item::Integer(spec.dimensions as u64)),
                ("distance_metric", word(spec.metric.name())),
            ]);
            let of_graph = spec.graph.iter().flat_map(|it| {
                [
                    ("M", it.links),
                    ("ef_construction", it.ef_construction),
                    ("ef_runtime", it.ef_runtime),
                ]
            });
            pairs.extend(of_graph.map(|(name, number)| (name, Item::Integer(number as u64))));
        }
    }
    Item::Field(pairs, &field.flags)
}

fn definition_of_keys(schema: &Schema) -> Item<'_> {
    let key_type = match schema.key_type {
        KeyType::Hash => "HASH",
        KeyType::Json => "JSON",
    };
    let pairs = [
        ("key_type", Some(word(key_type))),
        ("prefixes", Some(texts(&schema.prefixes))),
        ("filter", schema.filter_text.as_deref().map(Item::Text)),
        (
            "default_language",
            (schema.language() != "english").then(|| word(schema.language())),
        ),
        (
            "language_field",
            schema.language_field.as_deref().map(Item::Text),
        ),
        ("default_score", Some(Item::Double(schema.score))),
        ("score_field", schema.score_field.as_deref().map(Item::Text)),
        (
            "payload_field",
            schema.payload_field.as_deref().map(Item::Text),
        ),
        (
            "indexes_all",
            Some(word(if schema.indexes_all { "true" } else { "false" })),
        ),
    ];
    Item::Map(
        pairs
            .into_iter()
            .filter_map(|(name, it)| Some((name, it?)))
            .collect(),
    )
}

fn errors<'a>(count: u64, reason: &'a str, key: &'a [u8]) -> Pairs<'a> {
    let (reason, key) = if reason.is_empty() {
        ("N/A", &b"N/A"[..])
    } else {
        (reason, key)
    };
    vec![
        ("indexing failures", Item::Integer(count)),
        ("last indexing error", word(reason)),
        ("last indexing error key", Item::Text(key)),
    ]
}

fn field_statistics<'a>((field, state): (&'a Field, &'a FieldSummary)) -> Item<'a> {
    let mut pairs = vec![
        ("identifier", Item::Text(&field.path)),
        ("attribute", Item::Text(&field.name)),
        (
            "Index Errors",
            Item::Map(errors(state.failures, &state.failure, &state.failed_key)),
        ),
    ];
    if let FieldKind::Vector(_) = field.kind {
        pairs.extend(integers([
            ("memory", state.bytes),
            ("marked_deleted", 0),
            ("direct_hnsw_insertions", 0),
            ("flat_buffer_size", state.unlinked_vectors),
        ]));
    }
    Item::Map(pairs)
}

/// The figures from `num_docs` to `cursor_stats`. Those of structures that only Redis has are 0.
fn figures(summary: &Summary) -> Pairs<'static> {
    use Item::{Double, Integer, Map};
    let ratio = |total: u64, count: u64| {
        Double(if count == 0 {
            0.0
        } else {
            total as f64 / count as f64
        })
    };
    let megabytes = |bytes| ratio(bytes, 1 << 20);
    let cursors = integers([
        ("global_idle", summary.cursors_of_node),
        ("global_total", summary.cursors_of_node),
        (
            "index_capacity",
            Settings::in_force().cursors_of_index as u64,
        ),
        ("index_total", summary.cursors),
    ]);
    vec![
        ("num_docs", Integer(summary.documents)),
        ("max_doc_id", Integer(summary.document_numbers)),
        ("num_terms", Integer(summary.words)),
        ("num_records", Integer(summary.records)),
        ("inverted_sz_mb", megabytes(summary.record_bytes)),
        ("vector_index_sz_mb", megabytes(summary.vector_bytes)),
        ("total_inverted_index_blocks", Integer(0)),
        ("offset_vectors_sz_mb", Double(0.0)),
        ("doc_table_size_mb", megabytes(summary.document_bytes)),
        ("sortable_values_size_mb", Double(0.0)),
        ("key_table_size_mb", Double(0.0)),
        ("tag_overhead_sz_mb", Double(0.0)),
        ("text_overhead_sz_mb", Double(0.0)),
        ("total_index_memory_sz_mb", megabytes(summary.bytes)),
        ("geoshapes_sz_mb", megabytes(summary.shape_bytes)),
        (
            "records_per_doc_avg",
            ratio(summary.records, summary.documents),
        ),
        (
            "bytes_per_record_avg",
            ratio(summary.record_bytes, summary.records),
        ),
        ("offsets_per_term_avg", Double(0.0)),
        ("offset_bits_per_record_avg", Double(0.0)),
        ("hash_indexing_failures", Integer(summary.failures)),
        ("total_indexing_time", ratio(summary.indexing_micros, 1000)),
        ("indexing", Integer((summary.unscanned_slots > 0).into())),
        (
            "percent_indexed",
            Double(1.0 - summary.unscanned_slots as f64 / f64::from(SLOT_COUNT)),
        ),
        ("number_of_uses", Integer(summary.uses)),
        ("cleaning", Integer(0)),
        (
            "gc_stats",
            Map(OF_COLLECTOR.map(|name| (name, Double(0.0))).into()),
        ),
        ("cursor_stats", Map(cursors)),
    ]
}

pub(super) fn write(
    definition: &IndexDefinition,
    summary: &Summary,
    out: &mut Writer<'_>,
) -> search::Result {
    let schema = Schema::parse(&Vec::from_iter(
        definition.arguments.iter().map(|it| &it[..]),
    ))?;
    let mut pairs = vec![
        ("index_name", Item::Text(&definition.name)),
        ("index_options", texts(&schema.options)),
        ("index_definition", definition_of_keys(&schema)),
        (
            "attributes",
            Item::List(schema.fields.iter().map(attribute).collect()),
        ),
    ];
    pairs.extend(figures(summary));
    if schema.has_own_stop_words {
        pairs.push(("stopwords_list", texts(&schema.stop_words)));
    }
    let mut errors = errors(summary.failures, &summary.failure, &summary.failed_key);
    errors.push((
        "background indexing status",
        word(if summary.lacks_room {
            "OOM failure"
        } else {
            "OK"
        }),
    ));
    pairs.extend([
        (
            "dialect_stats",
            Item::Map(integers(summary.used_dialects())),
        ),
        ("Index Errors", Item::Map(errors)),
        (
            "field statistics",
            Item::List(
                schema
                    .fields
                    .iter()
                    .zip(&summary.fields)
                    .map(field_statistics)
                    .collect(),
            ),
        ),
        ("unlinked_vectors", Item::Integer(summary.unlinked_vectors)),
        ("aliases", texts(&definition.aliases)),
    ]);
    // Redis does not tell these, but a copy needs them.
    let phonetic = schema
        .fields
        .iter()
        .filter_map(|it| Some([Item::Text(&it.name), word(it.phonetic?)]));
    let phonetic = Vec::from_iter(phonetic.flatten());
    if !phonetic.is_empty() {
        pairs.push(("phonetic", Item::List(phonetic)));
    }
    Item::Map(pairs).write(out);
    Ok(())
}
