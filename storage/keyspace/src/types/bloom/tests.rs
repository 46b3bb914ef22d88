use proptest::prelude::*;
use storage::level::{REDIS_8, TRANSACTIONS};

use super::*;
use crate::types::{Follower, Large, Limits, TestRecorder};

fn plan() -> impl Strategy<Value = BloomPlan> {
    let valkey = (0.1..0.9, any::<Seed>());
    let valkey = valkey.prop_map(|(tightening, seed)| ValkeyOptions { tightening, seed });
    let capacity = prop_oneof![1u64..40, 500u64..5000];
    let parts = (1e-9..0.9, capacity, 0u32..4, proptest::option::of(valkey));
    parts.prop_map(|(error_rate, capacity, expansion, valkey)| BloomPlan {
        error_rate,
        capacity,
        expansion,
        is_non_scaling: false,
        valkey,
    })
}

fn item(number: u32) -> Vec<u8> {
    format!("item {number}").into_bytes()
}

fn stored(whole: &WholeBloom, recorder: &mut TestRecorder) -> Bloom {
    let mut filter = Bloom::default();
    recorder.edit(&Limits::default(), |edit| {
        filter.replace(whole.header(), whole.bitmaps(), edit);
    });
    filter
}

fn add(filter: &mut Bloom, item: &[u8], recorder: &mut TestRecorder) -> Result<bool, BloomError> {
    recorder.edit(&Limits::default(), |edit| filter.add(item, edit))
}

fn filled(plan: BloomPlan, items: u32) -> Bloom {
    let recorder = &mut TestRecorder::new();
    let mut filter = stored(&plan.build().unwrap(), recorder);
    for number in 0..items {
        let _may_be_full = add(&mut filter, &item(number), recorder);
    }
    filter
}

fn content(filter: BloomRef<'_>) -> (Vec<u8>, Vec<u8>) {
    let bitmaps = filter.bytes(0..filter.header.bitmap_bytes());
    (filter.header.as_bytes().to_vec(), bitmaps.into_owned())
}

fn encoded(filter: &Bloom) -> Vec<u8> {
    let mut out = Vec::new();
    Bloom::write_rdb(filter.as_ref(), Dialect::Redis, &mut out);
    out
}

fn decoded(bytes: &[u8], level: Level) -> Option<WholeBloom> {
    let (&code, mut input) = bytes.split_first()?;
    Bloom::read_rdb(code, &mut input, level)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn records_match_memory(
        plan in plan(),
        steps in proptest::collection::vec((0u32..400, proptest::option::weighted(0.05, (0usize..300, 0u8..2))), 0..150),
    ) {
        let (recorder, mut follower) = (&mut TestRecorder::new(), Follower::<LargeBloom>::new());
        let mut filter = stored(&plan.build().unwrap(), recorder);
        for (number, chunk) in steps {
            let (header, mut bitmaps) = content(filter.as_ref());
            if let Some((len, byte)) = chunk {
                let at = number as usize * 7 % bitmaps.len();
                let bytes = vec![byte * 0x55; len.min(bitmaps.len() - at)];
                recorder.edit(&Limits::default(), |edit| filter.write(at, &bytes, edit));
                bitmaps[at..at + bytes.len()].copy_from_slice(&bytes);
                prop_assert_eq!(content(filter.as_ref()), (header, bitmaps));
            } else {
                let (item, items) = (item(number), filter.as_ref().header.items());
                let was_found = filter.as_ref().contains(&item);
                match add(&mut filter, &item, recorder) {
                    Ok(true) => {
                        prop_assert!(!was_found && filter.as_ref().contains(&item));
                        prop_assert_eq!(filter.as_ref().header.items(), items + 1);
                    }
                    refused => {
                        prop_assert_eq!(refused, if was_found { Ok(false) } else { Err(BloomError::Full) });
                        prop_assert_eq!(content(filter.as_ref()), (header, bitmaps));
                    }
                }
            }
            if let Bloom::Blocks(large) = &filter {
                let mut meta = Vec::new();
                large.meta(&mut meta);
                let followed = follower.catch_up(recorder, &meta);
                prop_assert_eq!(content(Bloom::large_ref(followed)), content(filter.as_ref()));
                let mut copy = TestRecorder::new();
                copy.edit(&Limits::default(), |edit| large.write_all(edit));
                prop_assert_eq!(copy.records(), recorder.records());
            }
        }
    }

    #[test]
    fn a_filter_round_trips_through_rdb(plan in plan(), items in 0u32..200) {
        let filter = filled(plan, items);
        let bytes = encoded(&filter);
        let back = stored(&decoded(&bytes, REDIS_8).unwrap(), &mut TestRecorder::new());
        prop_assert_eq!(content(back.as_ref()), content(filter.as_ref()));
        prop_assert_eq!(decoded(&bytes, TRANSACTIONS), None);
    }

    /// A damaged filter that is still accepted can be used.
    #[test]
    fn damage_costs_nothing_but_a_refusal(
        plan in plan(),
        changes in proptest::collection::vec((0usize..130, any::<u8>()), 1..4),
    ) {
        let filter = filled(plan, 10);
        let (mut value, mut header) = (encoded(&filter), content(filter.as_ref()).0);
        for (at, byte) in changes {
            for bytes in [&mut value, &mut header] {
                let at = at % bytes.len();
                bytes[at] = byte;
            }
        }
        let of_header = Header::parse(&header).map(|_| WholeBloom { header: header.clone(), bitmaps: Vec::new() });
        for whole in decoded(&value, REDIS_8).into_iter().chain(of_header) {
            let recorder = &mut TestRecorder::new();
            let mut filter = stored(&whole, recorder);
            for item in (0..20).map(item) {
                let is_taken = add(&mut filter, &item, recorder).is_ok();
                prop_assert_eq!(filter.as_ref().contains(&item), is_taken);
            }
            prop_assert!(Header::parse(filter.as_ref().header.as_bytes()).is_some());
        }
    }
}

#[test]
fn a_new_item_of_a_huge_filter_writes_one_block_for_each_hash() {
    let plan = BloomPlan {
        capacity: 80_000_000,
        ..BloomPlan::DEFAULT
    };
    let recorder = &mut TestRecorder::new();
    let mut filter = stored(&plan.build().unwrap(), recorder);
    assert!(filter.as_ref().header.bitmap_bytes() > 100 << 20);
    assert_eq!(recorder.records().len(), 0);
    assert_eq!(add(&mut filter, b"item", recorder), Ok(true));
    let records = recorder.records();
    let sizes: Vec<usize> = records.iter().map(|(_, block)| block.len()).collect();
    assert_eq!(sizes, [BLOCK_BYTES; 8]);
}

#[test]
fn false_positives_stay_near_the_error_rate_while_a_filter_grows() {
    let valkey = ValkeyOptions {
        tightening: TIGHTENING,
        seed: std::array::from_fn(|at| at as u8),
    };
    // Valkey gives the whole rate to the first sub-filter.
    for (valkey, expected) in [(None, 100), (Some(valkey), 200)] {
        let plan = BloomPlan {
            valkey,
            ..BloomPlan::DEFAULT
        };
        let filter = filled(plan, 5000);
        let found = |numbers: Range<u32>| numbers.filter(|it| filter.as_ref().contains(&item(*it)));
        assert_eq!(found(0..5000).count(), 5000);
        let mistakes = found(5000..15_000).count();
        assert!(
            (expected / 2..expected * 3 / 2).contains(&mistakes),
            "{mistakes}"
        );
    }
}

/// The bitmaps are those of the crate `bloomfilter` 3.0.1, which Valkey uses.
#[test]
fn a_valkey_filter_has_the_same_bits_as_in_valkey() {
    let valkey = ValkeyOptions {
        tightening: 0.5,
        seed: *b"0123456789abcdefFEDCBA9876543210",
    };
    let plan = BloomPlan {
        error_rate: 0.1,
        capacity: 2,
        valkey: Some(valkey),
        ..BloomPlan::DEFAULT
    };
    let recorder = &mut TestRecorder::new();
    let mut filter = stored(&plan.build().unwrap(), recorder);
    for number in 0..5 {
        add(&mut filter, format!("item{number}").as_bytes(), recorder).unwrap();
    }
    assert_eq!(content(filter.as_ref()).1, b"\x17\x2a\x14\x15\x54\x55");
}

/// An old filter of Redis, for 10 million items at 1e-7, has 2^29 bits and a capacity of 16,003,208.
#[test]
fn an_old_filter_grows_by_powers_of_two() {
    let plan = BloomPlan {
        capacity: 5_000_000,
        error_rate: 4e-7,
        ..BloomPlan::DEFAULT
    };
    let mut old = header::begin(0, header::WIDE_HASH, 2, None);
    plan.build().unwrap().header().last().append_to(&mut old);
    let next = Header(&old).next_sub_filter().unwrap();
    let facts = (next.log2_bits, next.bits, next.hashes, next.capacity);
    assert_eq!(facts, (29, 1 << 29, 24, 16_003_208));
}
