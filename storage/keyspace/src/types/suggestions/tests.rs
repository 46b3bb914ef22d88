use proptest::collection::{btree_set, vec};
use proptest::prelude::*;

use super::*;
use crate::types::codec::module::Writer;
use crate::types::{Follower, Limits, TestRecorder};

/// The fewest edits that turn `prefix` into a beginning of `text`.
fn mistakes(prefix: &[char], text: &[char]) -> usize {
    match (prefix, text) {
        ([a, after_a @ ..], [b, after_b @ ..]) => (usize::from(a != b)
            + mistakes(after_a, after_b))
        .min(1 + mistakes(after_a, text))
        .min(1 + mistakes(prefix, after_b)),
        _ => prefix.len(),
    }
}

fn of_texts(texts: impl IntoIterator<Item = String>) -> Suggestions {
    let mut all = Suggestions::default();
    TestRecorder::new().edit(&Limits::default(), |edit| {
        texts
            .into_iter()
            .for_each(|it| all.set(it.as_bytes(), 1.0, b"", edit));
    });
    all
}

fn decoded(value: &[u8], level: Level) -> Option<Vec<DecodedSuggestion>> {
    Suggestions::read_rdb(value[0], &mut &value[1..], level)
}

proptest! {
    #[test]
    fn matches_are_those_of_a_search_by_brute_force(texts in btree_set("[aAbäÿ\0]{1,5}", 0..60), prefix in "[abäÿ]{0,4}", is_fuzzy: bool) {
        let letters = |text: &str| Vec::from_iter(text.to_lowercase().chars());
        let expected = texts.iter().filter(|it| mistakes(&letters(&prefix), &letters(it)) <= is_fuzzy.into());
        let all = of_texts(texts.clone());
        let mut found = Vec::from_iter(all.matches(&prefix, is_fuzzy).flatten().map(|it| it.text));
        found.sort_unstable();
        prop_assert_eq!(found, Vec::from_iter(expected.map(String::as_bytes)));
    }

    #[test]
    fn records_rebuild_the_value(steps in vec(("[aAb]{1,2}", 0..4_u8, "x{0,2}"), 1..20)) {
        let (mut all, mut recorder, mut follower) = (Suggestions::default(), TestRecorder::new(), Follower::<Suggestions>::new());
        for (text, score, payload) in steps {
            recorder.edit(&Limits::default(), |edit| match score {
                0 => _ = all.remove(text.as_bytes(), edit),
                _ => all.set(text.as_bytes(), score.into(), payload.as_bytes(), edit),
            });
            let mut meta = Vec::new();
            all.meta(&mut meta);
            prop_assert_eq!(&follower.catch_up(&recorder, &meta).tree, &all.tree);
            let loaded: Suggestions = recorder.load(&meta).unwrap();
            prop_assert_eq!((loaded.size(), loaded.memory_bytes()), (all.size(), all.memory_bytes()));
        }
    }
}

#[test]
fn the_work_follows_the_matches() {
    let all = of_texts((0..10_000).map(|it| format!("{it:04}")));
    assert_eq!(all.matches("123", false).count(), 10);
    assert!(all.matches("1234", true).count() < 100);
}

/// If a new compiler fails this, exclude the new letters in `fold_letter`.
#[test]
fn folding_never_changes() {
    assert_eq!(fold("ÄßẞİıΣςЖ".as_bytes()), "ässiıσσж");
    let letters = String::from_iter('\0'..='\u{ffff}');
    assert_eq!(
        digest(fold(letters.as_bytes()).as_bytes()),
        14_446_336_755_300_623_007
    );
}

#[test]
fn both_encodings_are_read_from_their_level_on() {
    let (mut plain, mut with_counts) = (Vec::new(), Vec::new());
    rdb::write(&of_texts(["b".into(), "a".into()]), &mut plain);
    Writer::value(rdb::WITH_COUNTS, &mut with_counts, |writer| {
        writer.unsigned(2);
        for text in [b"b\0", b"a\0"] {
            writer.string(text);
            writer.double(1.0);
            writer.string(b"\0");
            writer.unsigned(0);
        }
    });
    let expected = [b"b", b"a"].map(|it| (it.to_vec(), 1.0, Vec::new()));
    for value in [plain, with_counts] {
        assert_eq!(decoded(&value, level::SEARCH_PAGES).unwrap(), expected);
        assert_eq!(decoded(&value, level::SEARCH), None);
        assert!((1..value.len()).all(|end| decoded(&value[..end], level::NEWEST).is_none()));
    }
}
