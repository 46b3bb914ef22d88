//! Documents that are spread over several indexes give the results of one index.

use bytes::Bytes;
use search::{Found, Part, Request, Stage, Statistics, Summary, Verb};

use crate::random::{Random, definition};
use crate::store::{Store, arguments, blob, command, slices, with_parameter};

/// The same documents in one index, and in several.
struct Twins {
    whole: Store,
    shards: Vec<Store>,
}

impl Twins {
    fn new(random: &mut Random, is_json: bool) -> Self {
        let new = || Store::new(&definition(is_json));
        let mut twins = Self {
            whole: new(),
            shards: (0..5).map(|_| new()).collect(),
        };
        let docs: Vec<_> = (0..150)
            .map(|nth| (format!("k{nth}"), random.record(is_json).doc(is_json)))
            .collect();
        for (key, doc) in &docs {
            twins.whole.put(key, doc.clone());
        }
        // The order differs, and so do the sizes. One index stays empty.
        for (key, doc) in docs.into_iter().rev() {
            twins.shards[random.pick(&[0, 0, 0, 0, 1, 1, 2, 3])].put(&key, doc);
        }
        twins
    }

    /// Asks all shards, as a node asks others.
    fn parts(&mut self, verb: Verb, stage: &Stage, command: &[Vec<u8>]) -> Vec<Part> {
        let command = [&stage.arguments(), command].concat();
        let ask = |shard: &mut Store| {
            Part::decode(shard.part(verb, &command).unwrap().encode().into()).unwrap()
        };
        self.shards.iter_mut().map(ask).collect()
    }

    fn merged(&mut self, verb: Verb, command: &[Vec<u8>]) -> Found {
        let slices = slices(command);
        let request = Request::parse(verb, &slices, &search::Settings::DEFAULT).unwrap();
        let statistics = request.needs_statistics().then(|| {
            let mut sum = Statistics::default();
            for part in self.parts(verb, &Stage::Count, command) {
                sum.add(&part.statistics);
            }
            sum
        });
        let parts = self.parts(verb, &Stage::Part(statistics), command);
        request.finish(parts, &mut self.whole.keys).unwrap()
    }

    /// Returns whether the result has rows.
    fn compare(&mut self, verb: Verb, command: &[Vec<u8>]) -> bool {
        let context = command.join(&b' ').escape_ascii().to_string();
        // As text, because NaN differs from itself.
        let seen = |found: &Found| {
            format!(
                "{} {:?}",
                found.total,
                Vec::from_iter(found.rows.iter().map(|it| (&it.key, it.score, &it.fields)))
            )
        };
        let whole = self.whole.run(verb, command).expect(&context);
        assert_eq!(seen(&self.merged(verb, command)), seen(&whole), "{context}");
        !whole.rows.is_empty()
    }
}

/// Compares the commands that `make` builds around random queries.
fn compare_random(verb: Verb, make: fn(&mut Random, String) -> Vec<Vec<u8>>) {
    let mut with_rows = 0;
    for seed in 0..4 {
        let random = &mut Random::new(seed);
        let mut twins = Twins::new(random, seed % 2 == 1);
        for _ in 0..200 {
            let (vector, depth) = (random.vector(), random.below(3));
            let query = random.query(depth, &vector).text;
            with_rows += usize::from(twins.compare(
                verb,
                &with_parameter(make(random, query), "v", &blob(&vector)),
            ));
        }
    }
    assert!(with_rows > 300, "only {with_rows} results had rows");
}

fn now_and_then_knn(random: &mut Random, query: String) -> String {
    query + random.pick(&["", "", "=>[KNN 12 @v $v AS d]"])
}

#[test]
fn merged_searches_have_the_same_rows_and_scores() {
    compare_random(Verb::Search, |random, query| {
        let options = [
            random.pick(&["", "WITHSCORES"]),
            random.pick(&[
                "",
                "",
                "SCORER TFIDF",
                "SCORER TFIDF.DOCNORM",
                "SCORER DISMAX",
            ]),
            random.pick(&["", "", "SORTBY n DESC", "SORTBY title", "SORTBY tag DESC"]),
            random.pick(&["", "LIMIT 0 0", "LIMIT 3 4", "LIMIT 0 1000"]),
            random.pick(&["", "NOCONTENT", "RETURN 4 n tag AS t"]),
        ];
        command(now_and_then_knn(random, query), &options.join(" "))
    });
}

#[test]
fn merged_aggregations_have_the_same_rows() {
    compare_random(Verb::Aggregate, |random, query| {
        let steps = [
            random.pick(&["LOAD 1 @__key", "LOAD *", "ADDSCORES LOAD 2 @n @__key"]),
            random.pick(&["", "APPLY strlen(@title) AS length", "FILTER ceil(@n)>0"]),
            random.pick(&["", "", "LIMIT 2 5", "SORTBY 2 @n DESC MAX 7", "SORTBY 2 @tag @n LIMIT 3 30"]),
            random.pick(&[
                "",
                "FILTER exists(@body) LIMIT 1 3",
                "GROUPBY 1 @tag REDUCE COUNT 0 AS c REDUCE AVG 1 @n REDUCE TOLIST 1 @__key SORTBY 2 @c DESC",
                "GROUPBY 0 REDUCE STDDEV 1 @n REDUCE QUANTILE 2 @n 0.5 REDUCE COUNT_DISTINCT 1 @tag",
                "GROUPBY 1 @n REDUCE FIRST_VALUE 1 @__key REDUCE RANDOM_SAMPLE 2 @__key 3",
                "APPLY exp(abs(@n))/7 AS x GROUPBY 0 REDUCE SUM 1 @x REDUCE STDDEV 1 @x REDUCE MIN 1 @x REDUCE MAX 1 @x",
                "GROUPBY 1 @tag REDUCE COLLECT 9 FIELDS * SORTBY 2 @n DESC LIMIT 1 3 REDUCE COLLECT 3 FIELDS 1 @__key",
                "GROUPBY 0 REDUCE COLLECT 11 FIELDS 1 @tag DISTINCT SORTBY 2 @n DESC LIMIT 1 2 REDUCE COLLECT 4 FIELDS 1 @n DISTINCT",
                "GROUPBY 1 @n REDUCE TOLIST 1 @tag REDUCE SUM 1 @n DIALECT 3",
            ]),
        ];
        command(now_and_then_knn(random, query), &steps.join(" "))
    });
}

#[test]
fn merged_hybrid_searches_have_the_same_ranking() {
    compare_random(Verb::Hybrid, |random, query| {
        let options = [
            random.pick(&["", "KNN 2 K 4", "RANGE 2 RADIUS 2"]),
            random.pick(&["", "FILTER @n>0"]),
            random.pick(&[
                "",
                "COMBINE RRF 2 WINDOW 5",
                "COMBINE LINEAR 4 ALPHA 0.5 BETA 2",
            ]),
            random.pick(&["", "LIMIT 2 30", "LOAD 2 @n @__score SORTBY 1 @n"]),
        ];
        arguments(&format!(
            "SEARCH `{query}` YIELD_SCORE_AS text VSIM @v $v {}",
            options.join(" ")
        ))
    });
}

#[test]
fn merged_tags_keys_and_counts_are_those_of_one_index() {
    let mut twins = Twins::new(&mut Random::new(1), true);
    assert!(twins.compare(Verb::TagValues, &arguments("tag")));
    assert!(twins.compare(Verb::Keys, &[]));
    let (mut sum, whole) = (Summary::default(), twins.whole.index.summary());
    for part in twins.parts(Verb::Info, &Stage::Part(None), &[]) {
        sum.add(part.summary);
    }
    assert_eq!(
        (sum.documents, sum.failures, sum.vector_bytes),
        (whole.documents, whole.failures, whole.vector_bytes)
    );
}

#[test]
fn partial_results_round_trip_and_truncated_ones_are_refused() {
    let mut twins = Twins::new(&mut Random::new(2), false);
    let steps = "ADDSCORES LOAD 1 @n APPLY split(@tag) AS list APPLY split('') AS none APPLY '' AS empty APPLY NULL AS null";
    let part = twins
        .whole
        .part(Verb::Aggregate, &command("run", steps))
        .unwrap();
    let bytes = Bytes::from(part.clone().encode());
    assert_eq!(Part::decode(bytes.slice(..bytes.len() - 1)), None);
    assert_eq!(Part::decode(bytes), Some(part));
}
