//! All that a command does to series that it does not name: the other ends of rules.
//!
//! A key can go without notice, so a link counts only while both ends name each other. The source forgets a broken one when it next has
//! something for the destination.

use commands::error::CommandResult;
use keyspace::dataset::{Txn, View};
use storage::Result;

use super::rule::{Change, Rule};
use super::store::{Links, Series, SeriesMut};
use super::write::options::Policy;
use super::{KIND, Sample, edit, write};

/// The changes of each destination.
pub(crate) type Changes = Vec<(Vec<u8>, Vec<Change>)>;

/// Looks at the series at `key`. `None` if there is none. It is no use of the key, and neither a hit nor a miss.
pub(crate) fn inspect<R>(
    view: &View<'_>,
    key: &[u8],
    look: impl FnOnce(&Series<'_>) -> R,
) -> Result<Option<R>> {
    let view = view.again(view.db());
    let found = view.peek_pages(key)?;
    view.forget_lookups();
    let pages = found.as_ref().and_then(|it| it.pages(KIND));
    Ok(pages.map(|pages| look(&Series::new(pages))))
}

fn links_at(view: &View<'_>, key: &[u8]) -> Result<Links> {
    inspect(view, key, |series| series.links())?.unwrap_or_else(|| Ok(Links::default()))
}

fn is_fed_by(view: &View<'_>, destination: &[u8], source: &[u8]) -> Result<bool> {
    Ok(links_at(view, destination)?.source.as_deref() == Some(source))
}

/// The rule that fills the series at `key`, which has these links.
fn feeding_rule(view: &View<'_>, key: &[u8], links: &Links) -> Result<Option<Rule>> {
    let Some(source) = &links.source else {
        return Ok(None);
    };
    let mut rules = links_at(view, source)?.rules.into_iter();
    Ok(rules.find(|rule| rule.destination == key))
}

/// The links of the series at `key` that count.
pub(crate) fn live(view: &View<'_>, key: &[u8], series: &Series<'_>) -> Result<Links> {
    let mut links = series.links()?;
    if feeding_rule(view, key, &links)?.is_none() {
        links.source = None;
    }
    for rule in std::mem::take(&mut links.rules) {
        if is_fed_by(view, &rule.destination, key)? {
            links.rules.push(rule);
        }
    }
    Ok(links)
}

/// For LATEST: the open bucket of the rule that fills the series at `key`.
pub(crate) fn latest(view: &View<'_>, key: &[u8], series: &Series<'_>) -> Result<Option<Sample>> {
    Ok(feeding_rule(view, key, &series.links()?)?.and_then(|rule| rule.latest()))
}

/// Tells each rule of a change of its source, and gathers what they return.
pub(crate) fn run_rules(
    source: &mut SeriesMut<'_, '_>,
    run: &dyn Fn(&mut Rule, &Series<'_>) -> Result<Vec<Change>>,
) -> Result<Changes> {
    let mut all = Changes::new();
    if source.header.has_rules {
        let mut links = source.read().links()?;
        for rule in &mut links.rules {
            let changes = run(rule, &source.read())?;
            if !changes.is_empty() {
                all.push((rule.destination.clone(), changes));
            }
        }
        source.set_links(&links);
    }
    Ok(all)
}

/// Changes the destinations of the series at `source`.
pub(crate) fn deliver(txn: &mut Txn<'_>, source: &[u8], all: Changes) -> CommandResult {
    let mut has_broken = false;
    for (key, changes) in all {
        if !is_fed_by(&txn.view(), &key, source)? {
            has_broken = true;
            continue;
        }
        edit(txn, &key, &mut |series| {
            Ok(changes
                .iter()
                .try_for_each(|change| apply(series, *change))?)
        })?;
        if let [Change::Add(_)] = changes[..] {
            txn.notify("ts.add:dest", &key);
        }
    }
    if has_broken {
        let links = live_at(&txn.view(), source)?;
        set(txn, source, &links)?;
    }
    Ok(())
}

/// Replaces the links of the series at `key`.
pub(crate) fn set(txn: &mut Txn<'_>, key: &[u8], links: &Links) -> CommandResult {
    edit(txn, key, &mut |series| {
        series.set_links(links);
        Ok(())
    })
}

/// [`live`] for a write, which refuses a key that has no series.
pub(crate) fn live_at(view: &View<'_>, key: &[u8]) -> CommandResult<Links> {
    Ok(live(
        view,
        key,
        &Series::new(super::peek(view, key)?.pages()),
    )?)
}

fn apply(series: &mut SeriesMut<'_, '_>, change: Change) -> Result<()> {
    match change {
        Change::Add(sample) if sample.time < series.header.oldest_ms() => Ok(()),
        Change::Add(sample) if write::add::is_ignored(&series.header, sample) => Ok(()),
        Change::Add(sample) | Change::Correct(sample) => series
            .put(sample, &|old| Policy::Last.merge(old, sample.value))
            .map(drop),
        Change::Delete(from, to) => series.delete(from, to).map(drop),
    }
}
