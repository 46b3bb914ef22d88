//! Findings about backups and RDB files.

use storage::proto::stats::Finding;

use super::finding;
use crate::services::Shared;
use crate::services::backups::BackupFacts;

pub(super) fn of_backups(shared: &Shared) -> Vec<Finding> {
    let (facts, mut found) = (BackupFacts::of(shared), Vec::new());
    if let Some(problem) = facts.problem {
        let advice = "Check that all nodes reach the same backup-url with the same key, and that there is room. RAFT.BACKUP tries again at once.";
        found.push(finding(format!("Backups are behind: {problem}."), advice));
    }
    for warning in facts.warnings {
        found.push(finding(warning.problem, &warning.advice));
    }
    if shared.saves.facts().failed {
        found.push(finding(
            "The last RDB file could not be written.",
            "The log shows the cause. Fix it, and send BGSAVE again.",
        ));
    }
    found
}
