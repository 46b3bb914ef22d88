//! New series. They take the entry's directives `ts-*` for the options that their command does not give.

use commands::budget;
use commands::context::WriteContext;
use commands::error::CommandResult;
use keyspace::dataset::Txn;
use keyspace::types::series::{CHUNK_BYTES, DefaultRule};
use prost::Message;
use storage::proto::command::SeriesDefaults;

use super::effects;
use super::options::{Options, Policy};
use crate::timeseries::KIND;
use crate::timeseries::aggregate::Aggregator;
use crate::timeseries::rule::Rule;
use crate::timeseries::store::{Header, Labels, Links, MAX_SECTION_BYTES, SeriesMut};
use crate::timeseries::words::{check, need};
use crate::value;

/// The memory of an empty series, with its records.
const SERIES_BYTES: usize = 640;

/// The most that the policy adds to the name and to the labels of a destination.
const SUFFIX_BYTES: usize = 128;

/// A series that is about to be stored.
struct Planned {
    key: Vec<u8>,
    header: Header,
    labels: Vec<u8>,
    links: Links,
}

/// Creates a series. `with_rules` adds the rules of `ts-compaction-policy`, and their destinations. Changes nothing if it fails.
pub(super) fn series(
    ctx: &mut WriteContext<'_, '_>,
    key: &[u8],
    options: Options,
    with_rules: bool,
) -> CommandResult {
    let (mut header, defaults) = (
        Header::new(options.is_uncompressed),
        ctx.txn.series_defaults(),
    );
    if let Some(defaults) = defaults {
        header.retention_ms = defaults.retention_ms;
        header.chunk_size = defaults.chunk_bytes.unwrap_or(CHUNK_BYTES);
        header.policy = Some(Policy::of_entry(ctx.txn));
        header.ignore_ms = defaults.ignore_ms;
        header.ignore_value = f64::from_bits(defaults.ignore_value_bits);
    }
    options.apply(&mut header);
    budget::reserve(ctx.txn, SERIES_BYTES)?;
    let mut source = Planned {
        key: key.to_vec(),
        header,
        labels: options.labels.unwrap_or_default(),
        links: Links::default(),
    };
    let destinations = match defaults.filter(|_| with_rules) {
        Some(defaults) => plan_rules(ctx.txn, &mut source, defaults)?,
        None => Vec::new(),
    };
    for new in destinations.iter().chain([&source]) {
        value::edit(ctx.txn, &new.key, KIND, |pages| {
            SeriesMut::create(pages, new.header, &new.labels).set_links(&new.links);
            Ok(())
        })?;
    }
    if let Some((effects, _)) = ctx.effects.filter(|_| defaults.is_some()) {
        effects::created(key, &source.links.rules, ctx.txn, &mut effects.borrow_mut())?;
    }
    Ok(())
}

/// Gives `source` the rules of the policy, and returns their destinations. As in Redis, it skips a rule whose destination exists.
fn plan_rules(
    txn: &mut Txn<'_>,
    source: &mut Planned,
    defaults: &SeriesDefaults,
) -> CommandResult<Vec<Planned>> {
    const INVALID: &str = "Invalid compaction policy";
    let mut destinations: Vec<Planned> = Vec::new();
    for rule in need(DefaultRule::parse_all(&defaults.compaction_policy), INVALID)? {
        // Each is in a value, in the write set and in the index of labels.
        let copied = 2 * source.key.len() + source.labels.len() + SUFFIX_BYTES;
        budget::reserve(txn, SERIES_BYTES + 3 * copied)?;
        let new = destination(source, rule, defaults);
        if txn.exists(&new.key)? || destinations.iter().any(|it| it.key == new.key) {
            continue;
        }
        source.links.rules.push(Rule {
            destination: new.key.clone(),
            aggregator: need(Aggregator::parse(rule.aggregator.as_bytes()), INVALID)?.into(),
            duration_ms: rule.duration_ms,
            align_ms: rule.align_ms,
            ..Rule::default()
        });
        check(
            source.links.encoded_len().max(new.labels.len()) <= MAX_SECTION_BYTES,
            "the name or the labels are too long for the rules of ts-compaction-policy",
        )?;
        destinations.push(new);
    }
    Ok(destinations)
}

fn destination(source: &Planned, rule: DefaultRule, defaults: &SeriesDefaults) -> Planned {
    let (name, duration) = (
        rule.aggregator.to_ascii_uppercase(),
        rule.duration_ms.to_string(),
    );
    let suffix = match rule.align_ms {
        0 => format!("_{name}_{duration}"),
        align_ms => format!("_{name}_{duration}_{align_ms}"),
    };
    let mut labels = source.labels.clone();
    for word in ["aggregation", &name, "time_bucket", &duration] {
        Labels::push(word.as_bytes(), &mut labels);
    }
    let mut header = Header::new(defaults.is_uncompressed);
    header.policy = None;
    header.retention_ms = rule.retention_ms;
    header.chunk_size = defaults.chunk_bytes.unwrap_or(CHUNK_BYTES);
    Planned {
        key: [&source.key, suffix.as_bytes()].concat(),
        header,
        labels,
        links: Links {
            source: Some(source.key.clone()),
            rules: Vec::new(),
        },
    }
}
