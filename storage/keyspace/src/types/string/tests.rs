use proptest::prelude::*;

use super::chunks::CHUNK_BYTES;
use super::*;
use crate::types::table::HashRange;
use crate::types::{Follower, Large, Limits, Missing, TestRecorder};

#[derive(Clone, Debug)]
enum Step {
    Write(usize, Vec<u8>),
    Append(Vec<u8>),
    Grow(usize),
    Replace(Vec<u8>),
}

fn step() -> impl Strategy<Value = Step> {
    let bytes = || {
        prop_oneof![
            3 => proptest::collection::vec(any::<u8>(), 0..60),
            1 => (0usize..60).prop_map(|len| vec![0; len]),
        ]
    };
    prop_oneof![
        6 => (0usize..300, bytes()).prop_map(|(at, bytes)| Step::Write(at, bytes)),
        4 => bytes().prop_map(Step::Append),
        1 => (0usize..300).prop_map(Step::Grow),
        1 => bytes().prop_map(Step::Replace),
    ]
}

fn run(step: &Step, string: &mut StringValue, model: &mut Vec<u8>, edit: &mut Edit<'_>) {
    match step {
        Step::Write(at, bytes) => {
            string.write(*at, bytes, edit);
            let end = at + bytes.len();
            model.resize(model.len().max(end), 0);
            model[*at..end].copy_from_slice(bytes);
        }
        Step::Append(bytes) => {
            string.append(bytes, edit);
            model.extend_from_slice(bytes);
        }
        Step::Grow(len) => {
            string.grow(*len, edit);
            model.resize(model.len().max(*len), 0);
        }
        Step::Replace(bytes) => {
            string.replace(bytes, edit);
            model.clone_from(bytes);
        }
    }
}

fn check(string: StringRef<'_>, model: &[u8], range: Range<usize>) {
    assert_eq!((string.len(), &*string.bytes()), (model.len(), model));
    let end = range.end.min(model.len());
    let expected = model.get(range.start..end).unwrap_or_default();
    assert_eq!(&*string.range(range.clone()), expected);
    let slices: Vec<&[u8]> = string.slices(range.clone()).collect();
    assert_eq!(slices.concat(), expected);
    assert!(slices.iter().all(|slice| !slice.is_empty()));
    assert_eq!(string.byte(range.start), model.get(range.start).copied());
}

fn meta(chunks: &ChunkedString) -> Vec<u8> {
    let mut meta = Vec::new();
    chunks.meta(&mut meta);
    meta
}

proptest! {
    #[test]
    fn behaves_as_a_byte_sequence_and_round_trips_through_records(
        steps in proptest::collection::vec(step(), 0..60), longest in 0usize..100, start in 0usize..400, len in 0usize..80)
    {
        let limits = Limits { string_max_flat_bytes: longest, ..Limits::default() };
        let (mut string, mut recorder, mut model) = (StringValue::default(), TestRecorder::new(), Vec::new());
        let mut follower = Follower::<ChunkedString>::new();
        let mut copies = Vec::new();
        for (nth, step) in steps.iter().enumerate() {
            let is_last = nth % 3 == 0;
            recorder.edit(&limits, |edit| {
                run(step, &mut string, &mut model, edit);
                if let (true, StringValue::Chunks(chunks)) = (is_last, &mut string) {
                    chunks.write_unwritten(edit);
                }
            });
            check(string.as_ref(), &model, start..start + len);
            match &string {
                StringValue::Flat(bytes) => {
                    prop_assert!(bytes.len() <= longest);
                    prop_assert!(recorder.records().is_empty());
                }
                StringValue::Chunks(chunks) => {
                    prop_assert!(chunks.memory_bytes() <= 2 * model.len() + 100 * recorder.records().len() + 200);
                    if is_last {
                        let loaded: ChunkedString = recorder.load(&meta(chunks)).unwrap();
                        check(StringRef::Chunks(&loaded), &model, start..start + len);
                        prop_assert_eq!(loaded.digest(), chunks.digest());
                        check(StringRef::Chunks(follower.catch_up(&recorder, &meta(chunks))), &model, 0..len);
                        copies.push((chunks.clone(), model.clone()));
                    }
                }
            }
        }
        // Changes of the original do not reach a copy.
        for (copy, model) in &copies {
            check(StringRef::Chunks(copy), model, start..start + len);
        }
    }

    #[test]
    fn editing_a_part_matches_editing_the_whole_string(
        before in proptest::collection::vec(any::<u8>(), 100..300), at in 0usize..400, bytes in proptest::collection::vec(any::<u8>(), 1..60))
    {
        let limits = Limits { string_max_flat_bytes: 50, ..Limits::default() };
        let mut recorder = TestRecorder::new();
        let mut whole = StringValue::default();
        recorder.edit(&limits, |edit| {
            whole.replace(&before, edit);
            let StringValue::Chunks(chunks) = &mut whole else { panic!("it is long") };
            chunks.write_unwritten(edit);
        });
        let StringValue::Chunks(chunks) = &whole else { panic!("it is long") };
        let looked_at = numbers(&(at..at + bytes.len()));
        let is_looked_at = |key: &[u8]| looked_at.contains(&(u32::from_be_bytes(key.try_into().unwrap()) as usize));
        let records = recorder.records().into_iter().filter(|(key, _)| is_looked_at(key));
        let missing = Missing {
            complete: vec![HashRange { first: looked_at.start as u32, last: looked_at.end as u32 - 1 }],
            ..Missing::default()
        };
        let mut records = records.map(|(key, value)| Ok((key.into(), value.into())));
        let part = ChunkedString::load_part(&meta(chunks), &mut records, &missing).unwrap().unwrap();
        let mut part = StringValue::Chunks(Box::new(part));
        recorder.edit(&limits, |edit| {
            part.write(at, &bytes, edit);
            let StringValue::Chunks(chunks) = &mut part else { panic!("it stays large") };
            chunks.write_unwritten(edit);
        });
        let StringValue::Chunks(chunks) = &part else { panic!("it stays large") };
        let loaded: ChunkedString = recorder.load(&meta(chunks)).unwrap();
        let mut model = before;
        model.resize(model.len().max(at + bytes.len()), 0);
        model[at..at + bytes.len()].copy_from_slice(&bytes);
        check(StringRef::Chunks(&loaded), &model, 0..500);
    }
}

#[test]
#[should_panic(expected = "only at the bytes that it has named")]
fn reading_outside_the_loaded_part_panics() {
    let limits = Limits {
        string_max_flat_bytes: 0,
        ..Limits::default()
    };
    let mut string = StringValue::default();
    TestRecorder::new().edit(&limits, |edit| string.replace(&[1; 100], edit));
    let StringValue::Chunks(chunks) = &string else {
        panic!("it is long");
    };
    let part =
        ChunkedString::load_part(&meta(chunks), &mut std::iter::empty(), &Missing::default());
    StringRef::Chunks(&part.unwrap().unwrap()).byte(5);
}

#[test]
fn zeros_take_no_memory() {
    let mut string = StringValue::default();
    let mut recorder = TestRecorder::new();
    let limits = Limits::default();
    recorder.edit(&limits, |edit| string.write(500 << 20, b"x", edit));
    let StringValue::Chunks(chunks) = &string else {
        panic!("it is long");
    };
    assert_eq!(chunks.len(), (500 << 20) + 1);
    // A pointer for each chunk.
    let most = 2 * (500 << 20) / CHUNK_BYTES * size_of::<usize>() + 1000;
    assert!(chunks.memory_bytes() < most, "{}", chunks.memory_bytes());
}
