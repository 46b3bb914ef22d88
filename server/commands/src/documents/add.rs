//! FT.ADD.

use std::sync::Arc;

use bytes::Bytes;
use keyspace::dataset::{KeyNeed, SearchIndex, Txn, View};
use keyspace::types::{Kind, Limits};
use resp::Writer;
use search::{Grammar, Schema};
use smallvec::SmallVec;

use super::{condition, covers, find, schema_of};
use crate::args::Args;
use crate::context::WriteContext;
use crate::effects::{Effects, Write};
use crate::error::{CommandError, CommandResult};
use crate::hash::set_fields;
use crate::needs::KeyNeeds;
use crate::number::parse_f64;
use crate::search::grammar;

/// The fields in which FT.ADD stores its options.
const SCORE_FIELD: &[u8] = b"__score";
const LANGUAGE_FIELD: &[u8] = b"__language";
const PAYLOAD_FIELD: &[u8] = b"__payload";

/// The arguments of FT.ADD after the index.
#[derive(Default)]
struct Addition<'a> {
    key: &'a [u8],
    replaces: bool,
    is_partial: bool,
    must_exist: bool,
    condition: Option<&'a [u8]>,
    language: Option<&'a [u8]>,
    has_score: bool,
    has_payload: bool,
    /// The fields with their values, and then those that hold the options.
    pairs: Vec<[&'a [u8]; 2]>,
}

fn invalid(reason: &str) -> CommandError {
    CommandError::reply(format!("SEARCH_ADD_ARGS {reason}"))
}

impl<'a> Addition<'a> {
    fn parse(args: &[&'a [u8]]) -> CommandResult<Self> {
        let [_, _, key, score_text, options @ ..] = args else {
            return Err(CommandError::SYNTAX);
        };
        let score =
            parse_f64(score_text).ok_or_else(|| invalid("Could not parse document score"))?;
        if !(0.0..=1.0).contains(&score) {
            return Err(invalid("Score must be between 0 and 1"));
        }
        let mut this = Self {
            key,
            ..Self::default()
        };
        let (mut options, mut payload) = (options.iter(), None);
        loop {
            let option = options
                .next()
                .ok_or_else(|| invalid("No field list found"))?;
            let mut value = |name: &str| {
                let missing = || {
                    invalid(&format!(
                        "Parsing error for document option {name}: Expected an argument, but none provided"
                    ))
                };
                options.next().copied().ok_or_else(missing)
            };
            match &option.to_ascii_uppercase()[..] {
                b"FIELDS" => break,
                b"REPLACE" => this.replaces = true,
                b"PARTIAL" => this.is_partial = true,
                b"NOCREATE" => this.must_exist = true,
                b"IF" => this.condition = Some(value("IF")?),
                b"LANGUAGE" => this.language = Some(value("LANGUAGE")?),
                b"PAYLOAD" => payload = Some(value("PAYLOAD")?),
                _ => {
                    return Err(CommandError::quoting([
                        b"SEARCH_ADD_ARGS Unknown keyword `",
                        option,
                        b"` provided",
                    ]));
                }
            }
        }
        let (pairs, []) = options.as_slice().as_chunks::<2>() else {
            return Err(invalid("Fields must be specified in FIELD VALUE pairs"));
        };
        // A partial update must overwrite an earlier score.
        let score = (score < 1.0 || this.is_partial).then_some([SCORE_FIELD, score_text]);
        let language = this.language.map(|it| [LANGUAGE_FIELD, it]);
        let payload = payload.map(|it| [PAYLOAD_FIELD, it]);
        (this.has_score, this.has_payload) = (score.is_some(), payload.is_some());
        this.pairs = pairs.to_vec();
        this.pairs
            .extend([score, language, payload].iter().flatten());
        Ok(this)
    }

    fn deletes(&self) -> bool {
        self.replaces && !self.is_partial
    }

    /// The index with the definition that it needs to read the score, language and payload. `None` if it has that.
    fn redefine(
        &self,
        index: &SearchIndex,
        txn: &Txn<'_>,
    ) -> CommandResult<Option<Arc<SearchIndex>>> {
        let schema = schema_of(index);
        let options = [
            (
                self.has_score,
                &schema.score_field,
                "SCORE_FIELD",
                SCORE_FIELD,
            ),
            (
                self.language.is_some(),
                &schema.language_field,
                "LANGUAGE_FIELD",
                LANGUAGE_FIELD,
            ),
            (
                self.has_payload,
                &schema.payload_field,
                "PAYLOAD_FIELD",
                PAYLOAD_FIELD,
            ),
        ];
        let lacking = options
            .iter()
            .filter(|(is_used, own, ..)| *is_used && own.is_none());
        let mut arguments =
            Vec::from_iter(lacking.flat_map(|&(.., option, field)| [option.as_bytes(), field]));
        if arguments.is_empty() || !covers(index, self.key) {
            return Ok(None);
        }
        // Only the Root may change the catalog.
        let dataset = txn.dataset();
        if dataset.shard().is_sharded() || dataset.lent_index(txn.db(), &index.name).is_some() {
            return Err(CommandError::quoting([
                b"ERR In a sharded cluster, this FT.ADD needs an index that was created with ",
                &arguments.join(&b' '),
            ]));
        }
        arguments.extend(index.arguments.iter().map(|it| &it[..]));
        let prefixes = Schema::parse(&arguments)?.prefixes;
        let arguments = arguments.into_iter().map(Bytes::copy_from_slice).collect();
        Ok(Some(SearchIndex::new(
            index.name.clone(),
            arguments,
            prefixes,
        )))
    }
}

fn is_language(name: &[u8], grammar: Grammar) -> bool {
    Schema::check(&[b"LANGUAGE", name, b"SCHEMA", b"any", b"TEXT"], grammar).is_ok()
}

/// FT.ADD index key score [REPLACE] [PARTIAL] [NOCREATE] [LANGUAGE language] [PAYLOAD payload] [IF condition] FIELDS [field value ...]
pub(super) fn add(
    ctx: &mut WriteContext<'_, '_>,
    args: &mut Args<'_>,
    out: &mut Writer<'_>,
) -> CommandResult {
    let index = find(ctx.txn.dataset(), ctx.txn.db(), args.bytes()?)?.clone();
    let addition = Addition::parse(args.all())?;
    if addition
        .language
        .is_some_and(|it| !is_language(it, grammar(ctx.txn.level())))
    {
        return Err(invalid("Unsupported language"));
    }
    let kind = ctx.txn.lookup(addition.key)?.map(|it| it.kind());
    let refusal = match kind {
        None if addition.must_exist => Some("SEARCH_DOC_NOT_FOUND Document does not exist"),
        Some(Kind::Hash) if !addition.replaces => {
            Some("SEARCH_DOCUMENT_EXISTS Document already exists")
        }
        None | Some(Kind::Hash) => None,
        Some(_) => Some("SEARCH_REDIS_KEY_TYPE_BAD Invalid Redis key"),
    };
    if let Some(refusal) = refusal {
        return Err(CommandError::of_text(refusal));
    }
    if let Some(text) = addition.condition.filter(|_| kind.is_some())
        && !condition::holds(text, schema_of(&index), &ctx.txn.view(), addition.key)?
    {
        out.simple("NOADD");
        return Ok(());
    }
    if let Some(index) = addition.redefine(&index, ctx.txn)? {
        ctx.txn.set_index(index);
    }
    if addition.deletes() {
        ctx.delete(addition.key)?;
    }
    if !addition.pairs.is_empty() {
        set_fields(ctx, addition.key, &addition.pairs)?;
    }
    out.ok();
    Ok(())
}

pub(super) fn redefines_index(txn: &Txn<'_>, args: &[&[u8]]) -> bool {
    let redefined = || {
        let index = find(txn.dataset(), txn.db(), args[1])?;
        Addition::parse(args)?.redefine(index, txn)
    };
    redefined().is_ok_and(|index| index.is_some())
}

pub(super) fn has_condition(args: &[&[u8]]) -> bool {
    Addition::parse(args).is_ok_and(|it| it.condition.is_some())
}

/// The fuel for the condition.
pub(super) fn cost(_: &View<'_>, args: &[&[u8]]) -> CommandResult<u64> {
    let text = Addition::parse(args)?.condition.unwrap_or_default();
    Ok(text.len() as u64 * condition::FUEL_OF_BYTE)
}

/// The fields that it sets. Only the index knows those of a condition, so that needs all.
pub(super) fn needs<'a>(args: &[&'a [u8]], _: &Limits) -> Option<KeyNeeds<'a>> {
    let addition = Addition::parse(args).unwrap_or_default();
    let need = KeyNeed::new(args.get(2)?, addition.pairs.iter().map(|[field, _]| *field));
    addition.condition.is_none().then(|| SmallVec::from([need]))
}

/// Redis replicas have no indexes, so they get DEL and HSET.
pub(super) fn effects(
    write: &Write<'_>,
    txn: &mut Txn<'_>,
    effects: &mut Effects,
) -> storage::Result<()> {
    if write.has_event
        && let Ok(addition) = Addition::parse(write.args)
    {
        if addition.deletes() {
            effects.push(txn.db(), &[b"DEL", addition.key]);
        }
        if !addition.pairs.is_empty() {
            let hset: [&[u8]; 2] = [b"HSET", addition.key];
            effects.push(txn.db(), &[&hset, addition.pairs.as_flattened()].concat());
        }
    }
    Ok(())
}
