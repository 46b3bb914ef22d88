//! The reply of FT.INFO. Libraries rebuild a schema from it, and in RESP2 some do so by position.

use resp::{Protocol, Writer};
use search::{Field, FieldKind, KeyType, Schema, Summary, number_text};
use storage::ids::SLOT_COUNT;
use storage::proto::shard::IndexDefinition;

/// A value of the reply.
enum Item<'a> {
    Text(&'a [u8]),
    Owned(String),
    Integer(u64),
    Double(f64),
    List(Vec<Item<'a>>),
    Map(Vec<(&'static str, Item<'a>)>),
    /// The pairs of a field, and its flags.
    Field(Vec<(&'static str, Item<'a>)>, &'a [&'static str]),
}

fn word(text: &str) -> Item<'_> {
    Item::Text(text.as_bytes())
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
            Self::Owned(text) => out.bulk(text.as_bytes()),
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
        FieldKind::Text { weight } => pairs.push(("WEIGHT", Item::Owned(number_text(*weight)))),
        FieldKind::Tag { separator } => pairs.push(("SEPARATOR", Item::Text(separator.as_slice()))),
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

pub(super) fn write(
    definition: &IndexDefinition,
    summary: &Summary,
    out: &mut Writer<'_>,
) -> search::Result {
    let schema = Schema::parse(&Vec::from_iter(
        definition.arguments.iter().map(|it| &it[..]),
    ))?;
    let mut of_keys = vec![
        (
            "key_type",
            word(if schema.key_type == KeyType::Hash {
                "HASH"
            } else {
                "JSON"
            }),
        ),
        (
            "prefixes",
            Item::List(schema.prefixes.iter().map(|it| Item::Text(it)).collect()),
        ),
    ];
    of_keys.extend(
        (schema.language() != "english").then(|| ("default_language", word(schema.language()))),
    );
    of_keys.push(("default_score", Item::Double(schema.score)));
    of_keys.extend(
        schema
            .score_field
            .as_ref()
            .map(|it| ("score_field", Item::Text(it))),
    );
    let (megabytes, has_failed) = (
        |bytes: u64| Item::Double(bytes as f64 / f64::from(1 << 20)),
        !summary.failure.is_empty(),
    );
    let errors = vec![
        ("indexing failures", Item::Integer(summary.failures)),
        (
            "last indexing error",
            word(if has_failed { &summary.failure } else { "N/A" }),
        ),
        (
            "last indexing error key",
            Item::Text(if has_failed {
                &summary.failed_key
            } else {
                b"N/A"
            }),
        ),
    ];
    let mut pairs = vec![
        ("index_name", Item::Text(&definition.name)),
        (
            "index_options",
            Item::List(schema.options.iter().copied().map(word).collect()),
        ),
        ("index_definition", Item::Map(of_keys)),
        (
            "attributes",
            Item::List(schema.fields.iter().map(attribute).collect()),
        ),
        ("num_docs", Item::Integer(summary.documents)),
        ("num_terms", Item::Integer(summary.words)),
        ("vector_index_sz_mb", megabytes(summary.vector_bytes)),
        ("total_index_memory_sz_mb", megabytes(summary.bytes)),
        ("unlinked_vectors", Item::Integer(summary.unlinked_vectors)),
        ("hash_indexing_failures", Item::Integer(summary.failures)),
        (
            "indexing",
            Item::Integer((summary.unscanned_slots > 0).into()),
        ),
        (
            "percent_indexed",
            Item::Double(1.0 - summary.unscanned_slots as f64 / f64::from(SLOT_COUNT)),
        ),
    ];
    let stop_words = || {
        (
            "stopwords_list",
            Item::List(schema.stop_words.iter().map(|it| Item::Text(it)).collect()),
        )
    };
    pairs.extend(schema.has_own_stop_words.then(stop_words));
    pairs.push(("Index Errors", Item::Map(errors)));
    Item::Map(pairs).write(out);
    Ok(())
}
