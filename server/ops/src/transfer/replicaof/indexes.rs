//! Copies the definitions of the source's search indexes. Its RDB file has them in a module's private format, so they are rebuilt from
//! FT.INFO instead.
//!
//! An index that cannot be copied does not stop the copy of the keys. The log names it, and so does RAFT.SOURCE CHECK beforehand.

use base::os::outbound::Outbound;
use bytes::BytesMut;
use machine::framing;
use resp::Frame;
use storage::level::{Level, SEARCH};

use super::precheck::Precheck;

/// A longer reply is an error.
const MAX_REPLY_BYTES: usize = 16 << 20;

/// The entries of `index_definition` that are options of FT.CREATE, each with the value that it has if the option was not given.
const OPTIONS: [(&str, &str, &str); 8] = [
    ("key_type", "ON", ""),
    ("filter", "FILTER", ""),
    ("default_language", "LANGUAGE", ""),
    ("language_field", "LANGUAGE_FIELD", "__language"),
    ("default_score", "SCORE", ""),
    ("score_field", "SCORE_FIELD", ""),
    ("payload_field", "PAYLOAD_FIELD", "__payload"),
    ("indexes_all", "INDEXALL", "false"),
];

/// The commands that create the indexes of `server`.
pub(super) fn ask(server: &mut Outbound<'_>, level: Level) -> anyhow::Result<BytesMut> {
    let (names, mut commands) = (
        server.exchange(&["FT._LIST"], MAX_REPLY_BYTES)?,
        BytesMut::new(),
    );
    let Some(names) = names.as_slice() else {
        tracing::warn!(
            "REPLICAOF: search indexes are not copied, because FT._LIST is refused. Allow it and FT.INFO for masteruser"
        );
        return Ok(commands);
    };
    for name in names.iter().filter_map(Frame::as_bytes) {
        let info = server.exchange(&[&b"FT.INFO"[..], name], MAX_REPLY_BYTES)?;
        match creation(name, &info, level) {
            Ok(command) => commands.unsplit(command),
            Err(why) => tracing::warn!(
                "REPLICAOF: the search index {} is not copied: {why}",
                name.escape_ascii()
            ),
        }
    }
    Ok(commands)
}

/// The command that creates an index with this reply to FT.INFO, or why there is none.
pub(crate) fn creation(name: &[u8], info: &Frame, level: Level) -> Result<BytesMut, String> {
    if level < SEARCH {
        return Err("search needs a version that not all nodes here run yet".to_owned());
    }
    let definition = definition(info).ok_or("FT.INFO is refused, or not understood")?;
    let (mut command, start) = (BytesMut::new(), [&b"FT.CREATE"[..], name]);
    let args = start
        .into_iter()
        .chain(definition.iter().map(Vec::as_slice));
    framing::push(&mut command, &Vec::from_iter(args));
    match Precheck::first_error(command.clone().freeze()) {
        Ok(None) => Ok(command),
        Ok(Some(error)) => Err(error),
        Err(error) => Err(error.to_string()),
    }
}

fn word(frame: &Frame) -> Option<Vec<u8>> {
    match frame {
        Frame::Integer(number) => Some(number.to_string().into()),
        frame => frame.as_bytes().map(Vec::from),
    }
}

fn words(list: &Frame) -> Option<Vec<Vec<u8>>> {
    list.as_slice()?.iter().map(word).collect()
}

/// The value of `name` in an array of pairs.
fn entry<'f>(pairs: &'f Frame, name: &str) -> Option<&'f Frame> {
    let mut pairs = pairs.as_slice()?.as_chunks().0.iter();
    let [_, value] = pairs.find(|[key, _]| key.as_str() == Some(name))?;
    Some(value)
}

/// `head`, the number of `items`, and these.
fn counted(head: &[u8], items: Vec<Vec<u8>>) -> impl Iterator<Item = Vec<u8>> + use<> {
    [head.to_vec(), items.len().to_string().into()]
        .into_iter()
        .chain(items)
}

/// The arguments of FT.CREATE after the name, from a reply to FT.INFO in RESP2.
fn definition(info: &Frame) -> Option<Vec<Vec<u8>>> {
    let (of_keys, mut args) = (entry(info, "index_definition")?, Vec::new());
    for (name, option, default) in OPTIONS {
        let value = entry(of_keys, name).and_then(word);
        let value = value.filter(|it| it != default.as_bytes());
        args.extend(value.into_iter().flat_map(|it| [option.into(), it]));
    }
    args.extend(counted(b"PREFIX", words(entry(of_keys, "prefixes")?)?));
    args.extend(
        entry(info, "index_options")
            .and_then(words)
            .unwrap_or_default(),
    );
    if let Some(list) = entry(info, "stopwords_list") {
        args.extend(counted(b"STOPWORDS", words(list)?));
    }
    args.push(b"SCHEMA".into());
    for attribute in entry(info, "attributes")?.as_slice()? {
        args.extend(field(&words(attribute)?)?);
    }
    Some(args)
}

/// A field of a schema. Apart from those of vectors, FT.INFO spells its options as FT.CREATE does.
fn field(attribute: &[Vec<u8>]) -> Option<Vec<Vec<u8>>> {
    let [_, path, _, name, _, kind, options @ ..] = attribute else {
        return None;
    };
    let mut args = vec![path.clone(), b"AS".into(), name.clone(), kind.clone()];
    match (&kind[..], options) {
        (b"VECTOR", [_, algorithm, options @ ..]) => {
            let (pairs, flags) = options.as_chunks();
            let renamed = |[name, value]: &[Vec<u8>; 2]| {
                [
                    if name == b"data_type" {
                        b"TYPE".into()
                    } else {
                        name.clone()
                    },
                    value.clone(),
                ]
            };
            args.extend(counted(algorithm, pairs.iter().flat_map(renamed).collect()));
            args.extend_from_slice(flags);
        }
        // A tag of a JSON document needs no separator.
        (b"TAG", [_, separator, flags @ ..]) if separator.is_empty() => {
            args.extend_from_slice(flags)
        }
        _ => args.extend_from_slice(options),
    }
    Some(args)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Words between spaces, with brackets for arrays and `""` for an empty string.
    fn frame(words: &mut std::str::Split<'_, char>) -> Option<Frame> {
        match words.next()? {
            "]" => None,
            "[" => Some(Frame::Array(std::iter::from_fn(|| frame(words)).collect())),
            word => Some(word.parse().map_or_else(
                |_| Frame::Bulk(word.replace('"', "").into()),
                Frame::Integer,
            )),
        }
    }

    fn created(of_keys: &str, attributes: &str) -> Result<String, String> {
        let info = format!(
            "[ index_name i index_options [ NOHL ] index_definition [ {of_keys} ] attributes [ {attributes} ] num_docs 7 ]"
        );
        let command = creation(
            b"i",
            &frame(&mut info.split(' ')).expect("an array"),
            SEARCH,
        )?;
        let args = framing::iter(&command).flatten().next().expect("a command");
        Ok(String::from_utf8_lossy(&args.join(&b' ')).into_owned())
    }

    #[test]
    fn a_definition_is_rebuilt_from_its_description() {
        let attributes = "[ identifier $.a attribute a type TAG SEPARATOR \"\" CASESENSITIVE ] \
            [ identifier $.b attribute b type TEXT WEIGHT 2 SORTABLE NOSTEM ] \
            [ identifier $.v attribute v type VECTOR algorithm HNSW data_type FLOAT32 dim 4 distance_metric L2 M 8 ef_construction 50 INDEXMISSING ]";
        let expected = "FT.CREATE i ON JSON SCORE 1 PREFIX 2 a: b: NOHL SCHEMA $.a AS a TAG CASESENSITIVE $.b AS b TEXT WEIGHT 2 SORTABLE NOSTEM \
            $.v AS v VECTOR HNSW 10 TYPE FLOAT32 dim 4 distance_metric L2 M 8 ef_construction 50 INDEXMISSING";
        let of_keys = "key_type JSON prefixes [ a: b: ] default_score 1 indexes_all false";
        assert_eq!(created(of_keys, attributes).as_deref(), Ok(expected));
    }

    #[test]
    fn an_option_that_is_missing_here_is_never_dropped() {
        let error = created(
            "key_type HASH prefixes [ \"\" ] filter @a>1",
            "[ identifier a attribute a type NUMERIC ]",
        );
        assert!(error.is_err_and(|it| it.contains("FILTER is not supported")));
    }
}
