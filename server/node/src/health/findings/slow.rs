//! Explains recent slow commands.

use base::insight::STAGES;
use raftstore::clock::wall_ms;
use storage::proto::insight::{Finding, SlowCommand};

use super::finding;
use crate::services::Shared;
use crate::services::registry::CommandHandler;

/// Older slow commands cause no finding.
const RECENT_MS: u64 = 60_000;

pub(super) fn of_slow_log(shared: &Shared, slow: &[SlowCommand]) -> Option<Finding> {
    // SAVE and other commands of operators are expected to take their time.
    let is_data = |command: &&SlowCommand| {
        let entry = command
            .args
            .first()
            .and_then(|name| shared.registry.by_name(name));
        entry.is_some_and(|entry| matches!(entry.runs, CommandHandler::Data(_)))
    };
    of_slow_commands(slow.iter().filter(is_data), wall_ms())
}

/// Explains the slowest recent command. Its arguments are left out: LATENCY DOCTOR needs no permission to see them.
fn of_slow_commands<'s>(
    slow: impl IntoIterator<Item = &'s SlowCommand>,
    now_ms: u64,
) -> Option<Finding> {
    let recent = slow
        .into_iter()
        .filter(|command| command.unix_ms + RECENT_MS >= now_ms);
    let slowest = recent.max_by_key(|command| command.duration_us)?;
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
        assert_eq!(of_slow_commands(&slow, RECENT_MS + 5), Some(expected));
        assert_eq!(of_slow_commands(&slow, RECENT_MS + 10), None);
    }
}
