//! Explains recent slow commands.

use std::collections::BTreeSet;

use base::acl::User;
use base::stats::STAGES;
use raftstore::clock::wall_ms;
use storage::ids::DbIndex;
use storage::proto::stats::{Finding, Report, SlowCommand};

use super::finding;
use crate::health::report::Reports;
use crate::services::Shared;
use crate::services::registry::{CommandHandler, RegistryEntry};

/// Older slow commands cause no finding.
const RECENT_MS: u64 = 60_000;

/// Slow commands are frequent if they fall into this many different seconds. One hiccup delays several commands at once.
const FREQUENT_SECONDS: usize = 10;
/// They are also frequent if they nearly fill a report, which may then cover only a moment.
const FREQUENT_COMMANDS: usize = 100;

/// Explains the slowest recent command of each node. It names the key only if `reader` may read the slow log.
pub fn of_slowest_commands(shared: &Shared, reports: &Reports, reader: &User) -> Vec<Finding> {
    let slow_log = shared.registry.by_full_name(b"slowlog|get");
    let may_read = |it: &RegistryEntry| {
        reader
            .check(&it.profile, &[b"slowlog", b"get"], DbIndex(0))
            .is_ok()
    };
    of_nodes(shared, reports, |_| true, slow_log.is_some_and(may_read))
}

/// The same, but only for nodes on which slow commands are frequent. It is for the status page, which shows the slow log anyway.
pub fn of_frequent_slow_commands(shared: &Shared, reports: &Reports) -> Vec<Finding> {
    of_nodes(shared, reports, are_frequent, true)
}

fn are_frequent(recent: &[&SlowCommand]) -> bool {
    let seconds: BTreeSet<_> = recent.iter().map(|it| it.unix_ms / 1000).collect();
    seconds.len() >= FREQUENT_SECONDS || recent.len() >= FREQUENT_COMMANDS
}

fn of_nodes(
    shared: &Shared,
    reports: &Reports,
    matter: fn(&[&SlowCommand]) -> bool,
    names_keys: bool,
) -> Vec<Finding> {
    let entry_of = |command: &SlowCommand| shared.registry.by_name(command.args.first()?);
    // SAVE and other commands of operators are expected to take their time.
    let is_data = |command: &&SlowCommand| {
        entry_of(command).is_some_and(|entry| matches!(entry.runs, CommandHandler::Data(_)))
    };
    let of_node = |report: &Report| {
        let slow: Vec<_> = recent(&report.slow, wall_ms()).filter(is_data).collect();
        let slowest = (slow.iter().max_by_key(|it| it.duration_us)).filter(|_| matter(&slow))?;
        let args: Vec<&[u8]> = slowest.args.iter().map(AsRef::as_ref).collect();
        let first_key = entry_of(slowest)?.spec.keys.positions(&args).next();
        let key = first_key.filter(|_| names_keys).and_then(|at| args.get(at));
        let found = explain(slowest, key.copied())?;
        Some(finding(
            format!("Node {}: {}", report.store_id, found.problem),
            &found.advice,
        ))
    };
    reports.answered.iter().filter_map(of_node).collect()
}

fn recent(slow: &[SlowCommand], now_ms: u64) -> impl Iterator<Item = &SlowCommand> {
    slow.iter()
        .filter(move |it| it.unix_ms + RECENT_MS >= now_ms)
}

fn explain(slowest: &SlowCommand, key: Option<&[u8]>) -> Option<Finding> {
    let ms = |us: u64| us as f64 / 1000.0;
    let on_key = key.map_or_else(String::new, |it| {
        format!(" on the key \"{}\"", it.escape_ascii())
    });
    let client = match &slowest.client_name[..] {
        "" => &slowest.address,
        name => name,
    };
    let problem = format!(
        "{}{on_key} from the client {client} (user {}) took {:.1} ms",
        slowest.args.first()?.to_ascii_uppercase().escape_ascii(),
        slowest.user,
        ms(slowest.duration_us)
    );
    Some(
        match STAGES
            .iter()
            .zip(&slowest.stages_us)
            .max_by_key(|(_, us)| **us)
        {
            Some((stage, us)) => finding(
                format!(
                    "{problem}, and spent {:.1} ms of that {}.",
                    ms(*us),
                    stage.activity
                ),
                stage.advice,
            ),
            None => finding(
                format!("{problem}."),
                "If it reads a lot of data, read it in parts, as SCAN does. Otherwise it waited for another slow command, for a \
                 leader or for the CPU.",
            ),
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_write_is_explained_by_its_longest_stage() {
        let write = SlowCommand {
            unix_ms: 8,
            duration_us: 40_000,
            args: vec!["set".into(), "cart:1".into(), "secret".into()],
            user: "shop".to_owned(),
            client_name: "checkout".to_owned(),
            stages_us: vec![500, 38_000, 1_500, 0, 0],
            ..SlowCommand::default()
        };
        let expected = finding(
            "SET on the key \"cart:1\" from the client checkout (user shop) took 40.0 ms, and spent 38.0 ms of that waiting for the \
             leader's disk.",
            STAGES[1].advice,
        );
        assert_eq!(explain(&write, Some(b"cart:1")), Some(expected));
        let slow = [write];
        assert_eq!(recent(&slow, RECENT_MS + 8).count(), 1);
        assert_eq!(recent(&slow, RECENT_MS + 9).count(), 0);
    }
}
