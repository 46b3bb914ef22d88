//! Explains recent slow commands.

use std::collections::BTreeSet;

use base::stats::STAGES;
use raftstore::clock::wall_ms;
use storage::proto::stats::{Finding, Report, SlowCommand};

use super::finding;
use crate::health::report::Reports;
use crate::services::Shared;
use crate::services::registry::CommandHandler;

/// Older slow commands cause no finding.
const RECENT_MS: u64 = 60_000;

/// Slow commands are frequent if they fall into this many different seconds. One hiccup delays several commands at once.
const FREQUENT_SECONDS: usize = 10;
/// They are also frequent if they nearly fill a report, which may then cover only a moment.
const FREQUENT_COMMANDS: usize = 100;

/// Explains the slowest recent command of each node.
pub fn of_slowest_commands(shared: &Shared, reports: &Reports) -> Vec<Finding> {
    of_nodes(shared, reports, |_| true)
}

/// The same, but only for nodes on which slow commands are frequent.
pub fn of_frequent_slow_commands(shared: &Shared, reports: &Reports) -> Vec<Finding> {
    of_nodes(shared, reports, are_frequent)
}

fn are_frequent(recent: &[&SlowCommand]) -> bool {
    let seconds: BTreeSet<_> = recent.iter().map(|it| it.unix_ms / 1000).collect();
    seconds.len() >= FREQUENT_SECONDS || recent.len() >= FREQUENT_COMMANDS
}

fn of_nodes(
    shared: &Shared,
    reports: &Reports,
    matter: fn(&[&SlowCommand]) -> bool,
) -> Vec<Finding> {
    // SAVE and other commands of operators are expected to take their time.
    let is_data = |command: &&SlowCommand| {
        let entry = command
            .args
            .first()
            .and_then(|name| shared.registry.by_name(name));
        entry.is_some_and(|entry| matches!(entry.runs, CommandHandler::Data(_)))
    };
    let of_node = |report: &Report| {
        let slow: Vec<_> = recent(&report.slow, wall_ms()).filter(is_data).collect();
        let found = of_slowest(slow.iter().copied()).filter(|_| matter(&slow))?;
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

/// Explains the slowest command. Its arguments are left out: LATENCY DOCTOR needs no permission to see them.
fn of_slowest<'s>(slow: impl Iterator<Item = &'s SlowCommand>) -> Option<Finding> {
    let slowest = slow.max_by_key(|command| command.duration_us)?;
    let ms = |us: u64| us as f64 / 1000.0;
    let problem = format!(
        "{} of user {} took {:.1} ms",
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
                    "{problem}, {:.1} of them in the stage {}.",
                    ms(*us),
                    stage.name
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
    fn the_slowest_recent_write_is_explained_by_its_longest_stage() {
        let write = |unix_ms, stages_us: [u64; 5]| SlowCommand {
            unix_ms,
            duration_us: stages_us.iter().sum(),
            args: vec!["set".into(), "secret".into()],
            user: "shop".to_owned(),
            stages_us: stages_us.to_vec(),
            ..SlowCommand::default()
        };
        let slow = [
            write(9, [11_000, 0, 0, 0, 0]),
            write(8, [500, 38_000, 1_500, 0, 0]),
            write(1, [90_000; 5]),
        ];
        let expected = finding(
            "SET of user shop took 40.0 ms, 38.0 of them in the stage append.",
            STAGES[1].advice,
        );
        assert_eq!(of_slowest(recent(&slow, RECENT_MS + 5)), Some(expected));
        assert_eq!(of_slowest(recent(&slow, RECENT_MS + 10)), None);
    }
}
