//! What is wrong, and what to do about it: for the status page, LATENCY DOCTOR and MEMORY DOCTOR.

use storage::proto::insight::{Finding, SlowCommand};

use super::Shared;
use super::backups::BackupFacts;
use super::others::NoAnswer;
use super::registry::Runs;
use super::report::Reports;
use crate::insight::{STAGES, process};
use crate::raftstore::Status;
use crate::raftstore::clock::wall_ms;

/// Older slow commands are no finding any more.
const RECENT_MS: u64 = 60_000;
/// A follower that keeps up lacks a few entries.
const FAR_BEHIND_ENTRIES: u64 = 1_000;
/// Synchronised clocks differ by milliseconds.
const CLOCKS_APART_MS: u64 = 1_000;
/// Buffers of clients are worth a word from here on.
const LARGE_BUFFERS_BYTES: u64 = 256 << 20;

fn finding(problem: impl Into<String>, advice: &str) -> Finding {
    Finding {
        problem: problem.into(),
        advice: advice.to_owned(),
    }
}

/// As text for redis-cli.
pub fn describe(found: &[Finding]) -> String {
    if found.is_empty() {
        return "No problem was found.\n".to_owned();
    }
    let paragraphs = found
        .iter()
        .map(|found| format!("{}\n    {}\n", found.problem, found.advice));
    paragraphs.collect::<Vec<_>>().join("\n")
}

/// Of all Stores. Each names its node.
pub fn of_cluster(reports: &Reports) -> Vec<Finding> {
    let missing = reports.missing.iter().map(|(store, why)| match why {
        NoAnswer::Silent => finding(
            format!("Node {store} does not answer."),
            "Start it, or check the network. If it is gone for good, remove it with RAFT.NODE REMOVE, and let a new node join.",
        ),
        NoAnswer::Older => finding(format!("Node {store} runs an older version, and reports no figures."), "Update it."),
    });
    let reported = reports.answered.iter().flat_map(|report| {
        let findings = report.findings.iter();
        findings.map(|found| {
            finding(
                format!("Node {}: {}", report.store_id, found.problem),
                &found.advice,
            )
        })
    });
    missing.chain(reported).collect()
}

fn of_primary(shared: &Shared) -> Option<Finding> {
    let has_link = shared.machine.has_primary() && shared.router.leader() == Some(shared.store);
    let primary = has_link.then(|| shared.machine.dataset().read().primary().cloned())??;
    if !primary.error.is_empty() {
        let problem = format!("The link of REPLICAOF is down: {}.", primary.error);
        return Some(finding(
            problem,
            "It is tried again. REPLICAOF NO ONE ends that.",
        ));
    }
    (primary.failed_commands > 0).then(|| {
        let problem = format!(
            "{} commands of the primary have failed.",
            primary.failed_commands
        );
        finding(
            problem,
            "The copy differs. The log names the commands: stop their use, then copy again.",
        )
    })
}

/// Of this Store, the gravest first.
pub(super) fn of_store(shared: &Shared, status: &Status, slow: &[SlowCommand]) -> Vec<Finding> {
    let mut found = of_replication(status);
    if shared.reserve.headroom_bytes() == 0 {
        found.push(finding("The disk is nearly full.", "Free space on it, or delete keys. Writes are refused while the leader or a majority has no room."));
    }
    if let Some(problem) = BackupFacts::of(shared).problem {
        let advice = "Check that every node reaches backup-url, and that there is room.";
        found.push(finding(format!("Backups are behind: {problem}."), advice));
    }
    found.extend(of_primary(shared));
    found.extend(of_memory(shared));
    let (clients, most) = (shared.clients.len() as u64, shared.config.load().maxclients);
    if is_nearly(clients, most) {
        found.push(finding(
            format!("{clients} of at most {most} clients are connected."),
            "Raise maxclients, or find their owner with CLIENT LIST.",
        ));
    }
    if shared.pause.mode().is_some() {
        found.push(finding(
            "Clients are paused.",
            "CLIENT UNPAUSE ends the pause.",
        ));
    }
    if shared.saves.facts().failed {
        found.push(finding(
            "The last RDB file could not be written.",
            "The log tells why. Mend that, and send BGSAVE again.",
        ));
    }
    // SAVE and other commands of operators are expected to take their time.
    let is_data = |command: &&SlowCommand| {
        let entry = command
            .args
            .first()
            .and_then(|name| shared.registry.by_name(name));
        entry.is_some_and(|entry| matches!(entry.runs, Runs::Data(_)))
    };
    found.extend(of_slow_commands(slow.iter().filter(is_data), wall_ms()));
    found
}

fn is_nearly(used: u64, limit: u64) -> bool {
    limit > 0 && used >= limit - limit / 10
}

fn of_replication(status: &Status) -> Vec<Finding> {
    let mut found = Vec::new();
    if status.leader.is_none() {
        found.push(finding(
            "There is no leader, so reads and writes fail.",
            "Start a majority of the nodes, and check that they reach each other.",
        ));
    }
    for peer in status
        .peers
        .iter()
        .filter(|peer| peer.active && status.lag_of(peer) >= FAR_BEHIND_ENTRIES)
    {
        let advice = match peer.snapshot {
            true => "It receives a snapshot. Wait, or raise snapshot-max-bytes-per-second.",
            false => "If it does not catch up, check its disk and its network.",
        };
        found.push(finding(
            format!(
                "The log of node {} lacks {} entries.",
                peer.store,
                status.lag_of(peer)
            ),
            advice,
        ));
    }
    for clock in &status.clocks {
        let apart_ms = clock.ahead_ms.unsigned_abs();
        if apart_ms >= CLOCKS_APART_MS + clock.error_ms {
            found.push(finding(
                format!("The clock of node {} differs by {apart_ms} ms.", clock.peer),
                "Run NTP on all machines.",
            ));
        }
    }
    found
}

/// Of this Store's memory.
pub fn of_memory(shared: &Shared) -> Vec<Finding> {
    let mut found = Vec::new();
    if super::eviction::is_out_of_memory(shared) {
        found.push(finding(
            "Memory is full and no key may be evicted, so writes are refused.",
            "Raise maxmemory, or choose another maxmemory-policy.",
        ));
    }
    let memory = process::memory();
    if is_nearly(memory.resident_bytes, memory.system_bytes) {
        found.push(finding(
            format!(
                "The process takes {} of the machine's {} MB.",
                memory.resident_bytes >> 20,
                memory.system_bytes >> 20
            ),
            "Set or lower maxmemory. With noeviction, what does not fit stays on disk.",
        ));
    }
    let buffers_bytes = shared.clients.memory_bytes();
    if buffers_bytes >= LARGE_BUFFERS_BYTES {
        found.push(finding(
            format!("Buffers of clients take {} MB.", buffers_bytes >> 20),
            "CLIENT LIST tells whose they are (tot-mem). maxmemory-clients sets a limit.",
        ));
    }
    found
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
                "If it works on much data, read that in parts, as SCAN does. Otherwise it waited for another slow command, for a leader or for the CPU.",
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
