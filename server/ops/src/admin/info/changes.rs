//! The figures of change streams, as this node's replicas have them.

use node::health::changes;
use storage::proto::changes::{ChangeFigures, ChangeRule};

use super::exposition::{Exposition, label};
use super::facts::Facts;
use super::text::Text;

/// Each rule with its figures.
fn rules<'f>(facts: &'f Facts<'_>) -> impl Iterator<Item = (ChangeRule, ChangeFigures)> + use<'f> {
    let rules = facts.root().settings().change_rules.clone();
    rules.into_iter().map(move |rule| {
        let sum = changes::sum(rule.id, facts.changes());
        (rule, sum)
    })
}

/// A stream's name, without the characters that have a meaning in INFO.
fn name_of(rule: &ChangeRule) -> String {
    let escaped = rule.stream.escape_ascii().to_string();
    escaped.replace(',', "\\x2c").replace('=', "\\x3d")
}

/// One line for each rule. A node without the stream's Region knows only its own outboxes.
pub(super) fn fields(facts: &Facts<'_>, text: &mut Text) {
    for (nth, (rule, it)) in rules(facts).enumerate() {
        let mut line = format!(
            "stream={},db={},maxlen={}",
            name_of(&rule),
            rule.db,
            rule.max_len
        );
        if it.has_stream {
            line += &format!(
                ",length={},groups={},lag={},trimmed_unread={},dropped={}",
                it.length, it.groups, it.lag, it.trimmed_unread, it.dropped
            );
        }
        line += &format!(",outbox_bytes={}", it.outbox_bytes);
        text.field(&format!("change_rule{nth}"), line);
    }
}

/// A sample for each rule for which `value` has one.
pub(super) fn samples(
    facts: &Facts<'_>,
    page: &mut Exposition,
    value: fn(&ChangeRule, &ChangeFigures) -> Option<u64>,
) {
    for (rule, figures) in rules(facts) {
        if let Some(value) = value(&rule, &figures) {
            let labels = [label("db", rule.db), label("stream", name_of(&rule))];
            page.labelled(&labels.join(","), value);
        }
    }
}
