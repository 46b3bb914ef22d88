use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;
use storage::Result;

use super::{PageKey, PageSource, Paged, Pages};
use crate::types::{Discard, Elements, Large, Limits, TestRecorder};

impl PageSource for TestRecorder {
    fn page(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let found = self.pages(key, key, false).next().transpose()?;
        Ok(found.map(|(_, page)| page))
    }

    fn pages(&self, first: &[u8], last: &[u8], backwards: bool) -> Box<Elements<'_>> {
        let mut all = self.records();
        all.retain(|(key, _)| (first..=last).contains(&&key[..]));
        if backwards {
            all.reverse();
        }
        Box::new(
            all.into_iter()
                .map(|(key, page)| Ok((key.into(), page.into()))),
        )
    }

    fn discard(&self, _: Discard) -> bool {
        false
    }
}

fn key() -> impl Strategy<Value = PageKey> {
    let number = prop::sample::select(&[0, 1, 256, 1 << 32, u64::MAX][..]);
    let any =
        (number, "[ab]{0,2}").prop_map(|(number, name)| PageKey::named(number, name.as_bytes()));
    prop_oneof![1 => any, 2 => (0..6_u64).prop_map(PageKey::from)]
}

fn meta(value: &Paged) -> Vec<u8> {
    let mut meta = Vec::new();
    value.meta(&mut meta);
    meta
}

fn assert_shows(
    pages: Pages<'_>,
    model: &BTreeMap<PageKey, Vec<u8>>,
    first: &PageKey,
    last: &PageKey,
) {
    assert_eq!(pages.count(), model.len());
    assert_eq!(
        pages.get(first.clone()).unwrap().as_deref(),
        model.get(first).map(Vec::as_slice)
    );
    let numbers = PageKey::from(first.number())..=last.number().into();
    let lowest = model.iter().find(|(key, _)| numbers.contains(key));
    let found = pages.first(first.number(), last.number()).unwrap();
    assert_eq!(
        found.map(|(number, page)| (number, page.to_vec())),
        lowest.map(|(key, page)| (key.number(), page.clone()))
    );
    let mut expected = Vec::from_iter(model.clone());
    expected.retain(|(key, _)| (first..=last).contains(&key));
    for backwards in [false, true] {
        let found = pages
            .range(first.clone(), last.clone(), backwards)
            .map(Result::unwrap);
        assert_eq!(
            Vec::from_iter(found.map(|(key, page)| (key.into_owned(), page.to_vec()))),
            expected
        );
        expected.reverse();
    }
}

proptest! {
    #[test]
    fn a_part_above_the_records_acts_as_the_whole_value(
        commands in prop::collection::vec(prop::collection::vec((key(), any::<Option<u8>>(), key()), 0..12), 1..8),
    ) {
        let (mut model, mut whole, mut disk) = (BTreeMap::<_, Vec<u8>>::new(), Paged::default(), TestRecorder::new());
        for changes in commands {
            let mut part = Paged::part(&meta(&whole)).unwrap();
            for (key, byte, other) in changes {
                let change = |page: &mut Vec<u8>| match byte {
                    Some(byte) => page.push(byte),
                    None => page.clear(),
                };
                change(model.entry(key.clone()).or_default());
                model.retain(|_, page| !page.is_empty());
                for mut pages in [whole.pages_mut(), part.pages_mut_above(Some(&disk))] {
                    pages.update(key.clone(), change).unwrap();
                    assert_shows(pages.read(), &model, &key, &other);
                    assert_shows(pages.read(), &model, &other, &key);
                }
            }
            // Unlike a write set, the recorder refuses to delete what it does not have.
            part.removed.retain(|key| disk.page(&key.to_record()).unwrap().is_some());
            disk.edit(&Limits::default(), |edit| part.write_unwritten(edit));
            prop_assert_eq!(meta(&part), meta(&whole));
            prop_assert_eq!(disk.load::<Paged>(&meta(&part)).unwrap().digest(), whole.digest());
            prop_assert!(whole.memory_bytes() >= whole.footprint());
            prop_assert_eq!(whole.allocated == 0, model.is_empty());
        }
    }
}
