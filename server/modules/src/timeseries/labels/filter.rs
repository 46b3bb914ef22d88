//! Conditions on labels, and the search for the series that meet them.

use commands::budget::Budget;
use commands::error::CommandResult;
use keyspace::dataset::View;

use crate::timeseries::store::Labels;
use crate::timeseries::words::{check, need};

/// A series must meet all conditions. If there are any, at least one is a *matcher*, which names values that a label must have.
pub(super) struct Filter<'a>(Vec<Condition<'a>>);

struct Condition<'a> {
    name: &'a [u8],
    /// In order. `None` stands for any value.
    values: Option<Vec<&'a [u8]>>,
    /// Whether a series must have such a label, or must lack it.
    is_required: bool,
}

impl<'a> Condition<'a> {
    /// A name, `=` or `!=`, and then a value, a list in parentheses, or nothing.
    fn parse(word: &'a [u8]) -> Option<Self> {
        let at = word.iter().position(|byte| *byte == b'=')?;
        let negated = word[..at].strip_suffix(b"!");
        let name = Some(negated.unwrap_or(&word[..at])).filter(|it| !it.is_empty())?;
        let values = match &word[at + 1..] {
            [] => None,
            b"()" => Some(Vec::new()),
            [b'(', list @ ..] => {
                let mut values = Vec::new();
                for value in list.strip_suffix(b")")?.split(|byte| *byte == b',') {
                    value.first()?;
                    values.push(value);
                }
                Some(distinct(values))
            }
            value => Some(vec![value]),
        };
        Some(Self {
            name,
            is_required: negated.is_some() == values.is_none(),
            values,
        })
    }

    fn holds(&self, mut labels: Labels<'_>) -> bool {
        let is_listed = |value| {
            self.values
                .as_ref()
                .is_none_or(|all| all.binary_search(&value).is_ok())
        };
        labels.any(|(name, value)| name == self.name && is_listed(value)) == self.is_required
    }

    fn is_matcher(&self) -> bool {
        self.is_required && self.values.is_some()
    }
}

fn distinct(mut words: Vec<&[u8]>) -> Vec<&[u8]> {
    words.sort_unstable();
    words.dedup();
    words
}

impl<'a> Filter<'a> {
    /// Matches all series that have labels.
    pub(super) const ALL: Self = Self(Vec::new());

    pub(super) fn parse(words: &[&'a [u8]]) -> CommandResult<Self> {
        /// A parsed list takes up to eight times its text.
        const MAX_BYTES: usize = 1 << 20;
        let bytes: usize = words.iter().map(|word| word.len()).sum();
        check(
            bytes <= MAX_BYTES,
            "the filter is longer than 1 MB. Divide it among several commands",
        )?;
        let mut all = Vec::new();
        for word in words {
            all.push(need(Condition::parse(word), "failed parsing labels")?);
        }
        check(
            all.iter().any(Condition::is_matcher),
            "please provide at least one matcher",
        )?;
        Ok(Self(all))
    }

    /// Visits the series of the matcher that has the fewest, each with its labels.
    fn each_candidate<'v>(&self, view: &View<'v>, visit: &mut dyn FnMut(&'v [u8], &'v [u8])) {
        let (dataset, db) = (view.dataset(), view.db());
        let count = |it: &&Condition<'_>| -> usize {
            it.values
                .iter()
                .flatten()
                .map(|value| dataset.count_labelled(db, it.name, value))
                .sum()
        };
        let Some(matcher) = self.0.iter().filter(|it| it.is_matcher()).min_by_key(count) else {
            let all = dataset.all_labelled(db);
            return all.for_each(|(key, labels)| visit(key, labels));
        };
        for value in matcher.values.iter().flatten() {
            dataset
                .labelled(db, matcher.name, value)
                .for_each(|(key, labels)| visit(key, labels));
        }
    }

    /// The fuel for the lookups in the index. Each hashes a name.
    fn lookups(&self) -> usize {
        self.0
            .iter()
            .map(|it| it.values.as_ref().map_or(0, Vec::len) * (20 + it.name.len() / 16))
            .sum()
    }

    /// The fuel for [`Self::keys`].
    pub(super) fn work(&self, view: &View<'_>) -> usize {
        let mut fuel = self.lookups();
        if Budget::of(view).check_work(fuel, 1).is_ok() {
            self.each_candidate(view, &mut |_, labels| {
                fuel = fuel.saturating_add(self.0.len().max(1) * (4 + labels.len() / 4));
            });
        }
        fuel
    }

    /// Visits the series that match according to the index, in any order and perhaps repeatedly, until `visit` fails.
    pub(super) fn each_match<'v>(
        &self,
        view: &View<'v>,
        visit: &mut dyn FnMut(&'v [u8], Labels<'v>) -> CommandResult,
    ) -> CommandResult {
        Budget::of(view).check_work(self.work(view), 1)?;
        let mut result = Ok(());
        self.each_candidate(view, &mut |key, labels| {
            if result.is_ok() && self.0.iter().all(|it| it.holds(Labels(labels))) {
                result = visit(key, Labels(labels));
            }
        });
        result
    }

    /// The keys that match according to the index, in order. Reads no key, so some may have expired.
    pub(super) fn matches<'v>(&self, view: &View<'v>) -> CommandResult<Vec<&'v [u8]>> {
        let mut keys = Vec::new();
        self.each_match(view, &mut |key, _| {
            keys.push(key);
            Ok(())
        })?;
        Ok(distinct(keys))
    }

    /// The keys of the series that match, in order.
    pub(super) fn keys<'v>(&self, view: &View<'v>) -> CommandResult<Vec<&'v [u8]>> {
        unexpired(view, self.matches(view)?)
    }
}

/// Removes the expired keys from a list.
pub(super) fn unexpired<'k>(
    view: &View<'_>,
    mut keys: Vec<&'k [u8]>,
) -> CommandResult<Vec<&'k [u8]>> {
    if view.expires_len() > 0 {
        let unseen = view.again(view.db());
        for key in std::mem::take(&mut keys) {
            keys.extend(unseen.exists(key)?.then_some(key));
        }
        unseen.forget_lookups();
    }
    Ok(keys)
}
