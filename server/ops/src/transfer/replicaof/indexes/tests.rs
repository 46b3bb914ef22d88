use super::*;

const OF_KEYS: &str = "key_type HASH prefixes [ a: ] default_score 1";
const NUMBER: &str = "[ identifier n attribute n type NUMERIC ]";
const GRAPH: &str = "identifier $.v attribute v type VECTOR algorithm HNSW data_type FLOAT32 dim 4 distance_metric L2 M 8";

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

/// The copy of a source with the index `i`. It refuses all other commands but those of `replies`.
fn copy(of_keys: &str, attributes: &str, replies: &[(&str, &str)]) -> SearchCopy {
    let info = format!(
        "[ index_name i index_options [ NOHL ] index_definition [ {of_keys} ] attributes [ {attributes} ] num_docs 7 ]"
    );
    let replies = [replies, &[("FT._LIST", "[ i ]"), ("FT.INFO i", &info)]].concat();
    let ask: Ask<'_> = &mut |command| {
        let reply = replies
            .iter()
            .find(|it| it.0.as_bytes() == command.join(&b' '));
        Ok(reply.and_then(|it| frame(&mut it.1.split(' '))))
    };
    SearchCopy::of(ask, &Settings::default(), false).expect("no connection fails")
}

fn commands(copy: &SearchCopy) -> Vec<String> {
    let all = copy
        .batches
        .iter()
        .flat_map(|(_, batch)| framing::iter(batch).flatten());
    all.map(|args| String::from_utf8_lossy(&args.join(&b' ')).into_owned())
        .collect()
}

fn names(copy: &SearchCopy, gap: Gap) -> String {
    list(copy.gaps.get(&gap).into_iter().flatten())
}

#[test]
fn a_definition_is_rebuilt_from_its_description() {
    let attributes = format!(
        "[ identifier $.a attribute a type TAG SEPARATOR \"\" CASESENSITIVE ] \
         [ identifier $.b attribute b type TEXT WEIGHT 2 SORTABLE NOSTEM ] [ {GRAPH} ef_runtime 50 INDEXMISSING ]"
    );
    let expected = "FT.CREATE i ON JSON SCORE 1 PREFIX 2 a: b: NOHL SCHEMA $.a AS a TAG CASESENSITIVE $.b AS b TEXT WEIGHT 2 SORTABLE NOSTEM \
        $.v AS v VECTOR HNSW 10 TYPE FLOAT32 dim 4 distance_metric L2 M 8 ef_runtime 50 INDEXMISSING";
    let copy = copy(
        "key_type JSON prefixes [ a: b: ] default_score 1 indexes_all false",
        &attributes,
        &[],
    );
    assert_eq!(commands(&copy), [expected]);
    assert_eq!(names(&copy, Gap::EfRuntime), "");
}

#[test]
fn an_option_is_copied_or_keeps_its_index_out() {
    let of_keys = "key_type HASH prefixes [ a: ] filter @n>1 language_field __language payload_field p indexes_all true";
    assert_eq!(
        commands(&copy(of_keys, NUMBER, &[])),
        [
            "FT.CREATE i ON HASH FILTER @n>1 LANGUAGE_FIELD __language PAYLOAD_FIELD p SCORE 0 INDEXALL ENABLE PREFIX 1 a: NOHL SCHEMA n AS n NUMERIC"
        ]
    );
    let shape = "[ identifier s attribute s type GEOSHAPE coord_system FLAT ]";
    let copied = commands(&copy(OF_KEYS, shape, &[]));
    assert!(
        copied[0].ends_with("SCHEMA s AS s GEOSHAPE FLAT"),
        "{copied:?}"
    );
    let chinese = format!("{OF_KEYS} default_language chinese");
    let [malay, tagalog] =
        ["malay", "tagalog"].map(|it| format!("{OF_KEYS} default_language {it}"));
    let copied = commands(&copy(&malay, NUMBER, &[]));
    assert!(copied[0].contains(" LANGUAGE malay "), "{copied:?}");
    for (copy, why) in [
        (copy(&tagalog, NUMBER, &[]), "tagalog"),
        (copy(&chinese, NUMBER, &[]), "chinese"),
    ] {
        assert!(
            copy.batches.is_empty() && names(&copy, Gap::Index).contains(why),
            "{:?}",
            copy.gaps
        );
    }
}

#[test]
fn what_the_source_does_not_tell_is_a_gap() {
    let old = copy(OF_KEYS, "[ identifier v attribute v type VECTOR ]", &[]);
    assert_eq!((old.indexes, names(&old, Gap::Vectors).as_str()), (0, "i"));
    let new = copy(OF_KEYS, &format!("[ {GRAPH} ]"), &[]);
    assert_eq!(
        [Gap::EfRuntime, Gap::Aliases].map(|it| names(&new, it)),
        ["i", "i"]
    );
    let vamana = GRAPH
        .replace("HNSW", "SVS-VAMANA")
        .replace("M 8", "graph_max_degree 32 compression NO_COMPRESSION");
    assert_eq!(
        names(
            &copy(OF_KEYS, &format!("[ {vamana} ]"), &[]),
            Gap::EfRuntime
        ),
        "i"
    );
    assert!(names(&new, Gap::Untold).contains("dictionaries, synonyms"));
    assert!(names(&new, Gap::Settings).starts_with("unknown"));
}

#[test]
fn synonyms_and_aliases_follow_their_index() {
    let replies = [
        ("FT.SYNDUMP i", "[ car [ 1 ] coach [ 1 b ] tutor [ b ] ]"),
        ("FT.ALIASLIST i", "[ j ]"),
    ];
    let whole = copy(OF_KEYS, NUMBER, &replies);
    assert_eq!(
        commands(&whole)[1..],
        [
            "FT.ALIASADD j i",
            "FT.SYNUPDATE i 1 car coach",
            "FT.SYNUPDATE i b coach tutor"
        ]
    );
}

#[test]
fn settings_that_change_results_are_named() {
    let differing = |replies| names(&copy(OF_KEYS, NUMBER, replies), Gap::Settings);
    let new = [(
        "CONFIG GET search-*",
        r#"[ search-timeout "500" search-workers "4" search-default-dialect "2" ]"#,
    )];
    assert_eq!(differing(&new), "search-default-dialect 2 (here 1)");
    let old = [
        (
            "FT.CONFIG GET *",
            r#"[ [ MAXAGGREGATERESULTS unlimited ] [ WORKERS "4" ] [ MINPREFIX "3" ] ]"#,
        ),
        ("INFO modules", "module:name=search,ver=21005,api=1"),
    ];
    assert_eq!(
        differing(&old),
        "search-default-scorer TFIDF (here BM25STD), search-min-prefix 3 (here 1)"
    );
}
