//! Reads the source's replies to FT.INFO and FT.SYNDUMP, in RESP2.

use std::collections::BTreeMap;

use resp::Frame;

/// The entries of `index_definition` that are options of FT.CREATE. Old versions tell the third word if the option was not given.
const OPTIONS: [(&str, &str, &str); 6] = [
    ("key_type", "ON", ""),
    ("filter", "FILTER", ""),
    ("default_language", "LANGUAGE", ""),
    ("language_field", "LANGUAGE_FIELD", "__language"),
    ("score_field", "SCORE_FIELD", ""),
    ("payload_field", "PAYLOAD_FIELD", "__payload"),
];

fn word(frame: &Frame) -> Option<Vec<u8>> {
    match frame {
        Frame::Integer(number) => Some(number.to_string().into()),
        frame => frame.as_bytes().map(Vec::from),
    }
}

pub(super) fn words(list: &Frame) -> Option<Vec<Vec<u8>>> {
    list.as_slice()?.iter().map(word).collect()
}

/// The value of `name` in an array of pairs.
pub(super) fn entry<'f>(pairs: &'f Frame, name: &str) -> Option<&'f Frame> {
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

/// The arguments of FT.CREATE after the name.
pub(super) fn of(info: &Frame) -> Option<Vec<Vec<u8>>> {
    let (of_keys, mut args) = (entry(info, "index_definition")?, Vec::new());
    let value = |name| entry(of_keys, name).and_then(word);
    let keeps_defaults = value("key_type")? == b"HASH";
    for (name, option, default) in OPTIONS {
        let given =
            value(name).filter(|it| !it.is_empty() && (keeps_defaults || it != default.as_bytes()));
        args.extend(given.into_iter().flat_map(|it| [option.into(), it]));
    }
    // Redis leaves out a score of 0.
    args.extend([
        b"SCORE".into(),
        value("default_score").unwrap_or(b"0".into()),
    ]);
    if value("indexes_all").is_some_and(|it| it == b"true") {
        args.extend([b"INDEXALL".into(), b"ENABLE".into()]);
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
    // Only TinyKV tells these.
    let phonetic = entry(info, "phonetic").and_then(words).unwrap_or_default();
    for attribute in entry(info, "attributes")?.as_slice()? {
        let field = field(&words(attribute)?)?;
        let matcher = phonetic
            .as_chunks()
            .0
            .iter()
            .find(|[name, _]| *name == field[2]);
        args.extend(field);
        args.extend(
            matcher
                .into_iter()
                .flat_map(|[_, it]| [b"PHONETIC".into(), it.clone()]),
        );
    }
    Some(args)
}

/// A field of a schema. Apart from those of vectors and shapes, FT.INFO spells its options as FT.CREATE does.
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
            let given = pairs.iter().filter(|[_, value]| value != b"NO_COMPRESSION");
            args.extend(counted(algorithm, given.flat_map(renamed).collect()));
            args.extend_from_slice(flags);
        }
        (b"GEOSHAPE", [_, options @ ..]) => args.extend_from_slice(options),
        // A tag of a JSON document needs no separator.
        (b"TAG", [_, separator, flags @ ..]) if separator.is_empty() => {
            args.extend_from_slice(flags)
        }
        _ => args.extend_from_slice(options),
    }
    Some(args)
}

/// What FT.INFO says after the type of each vector field.
fn vector_options(info: &Frame) -> impl Iterator<Item = &[Frame]> {
    let attributes = entry(info, "attributes")
        .and_then(Frame::as_slice)
        .unwrap_or_default();
    attributes.iter().filter_map(|it| match it.as_slice()? {
        [_, _, _, _, _, kind, options @ ..] if kind.as_str() == Some("VECTOR") => Some(options),
        _ => None,
    })
}

fn has(options: &[Frame], word: &str) -> bool {
    options
        .iter()
        .any(|it| it.as_str().is_some_and(|it| it.eq_ignore_ascii_case(word)))
}

/// Before 2.8.10, RediSearch tells only the type of a vector field.
pub(super) fn hides_vectors(info: &Frame) -> bool {
    vector_options(info).any(|it| !has(it, "algorithm"))
}

/// Before 8.10, it does not tell EF_RUNTIME. Nor does it tell the same of SVS-VAMANA, its SEARCH_WINDOW_SIZE.
pub(super) fn hides_ef_runtime(info: &Frame) -> bool {
    vector_options(info).any(|it| !has(it, "FLAT") && !has(it, "ef_runtime"))
}

/// The words of each group. FT.SYNDUMP tells the groups of each word.
pub(super) fn synonym_groups(dump: &Frame) -> Option<BTreeMap<Vec<u8>, Vec<Vec<u8>>>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for [term, ids] in dump.as_slice()?.as_chunks().0 {
        for id in words(ids)? {
            groups.entry(id).or_default().push(word(term)?);
        }
    }
    Some(groups)
}
