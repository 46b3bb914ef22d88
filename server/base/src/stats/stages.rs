//! The five stages of a write. They follow each other, and add up to the time that the client's node has measured.

use storage::proto::stats::WriteTimes;

/// One stage, as shown to operators.
pub struct WriteStage {
    /// In replies and metrics.
    pub name: &'static str,
    /// What a command does meanwhile, in the manual's words.
    pub activity: &'static str,
    /// What to look at when it is slow.
    pub advice: &'static str,
}

/// In the order in which a write passes them.
pub const STAGES: [WriteStage; 5] = [
    WriteStage {
        name: "queue",
        activity: "waiting for its turn",
        advice: "The command waited its turn: behind an earlier fsync, for an election, for a collection to be loaded, or for the slots \
                 of a transaction across shards. Look at the other slow commands of that moment, and at the disk and the CPU of the leader.",
    },
    WriteStage {
        name: "append",
        activity: "waiting for the leader's disk",
        advice: "The leader was slow to write and fsync its log. Give it a faster disk, or one that nobody else writes to.",
    },
    WriteStage {
        name: "replicate",
        activity: "waiting for the followers",
        advice: "The followers were slow to confirm. Check their disks, their CPU and the network between the nodes.",
    },
    WriteStage {
        name: "apply",
        activity: "being executed",
        advice: "This command, or one before it, was slow to execute. Look for scripts and for commands on large values, and split them.",
    },
    WriteStage {
        name: "reply",
        activity: "on the way back to the client",
        advice: "The answer was slow to reach the client's connection. Check the CPU of its node, and the network to the leader.",
    },
];

/// Microseconds in each of [`STAGES`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stages(pub [u64; STAGES.len()]);

impl Stages {
    /// The stages of a write that a connection began at `started_ns`, and that took `took_ns` in all.
    #[inline]
    pub fn of(times: WriteTimes, started_ns: u64, took_ns: u64) -> Self {
        // The times come from two machines, so each stage is capped at the remaining total.
        let mut left_us = took_ns / 1000;
        let mut take = |us: u64| {
            let taken = us.min(left_us);
            left_us -= taken;
            taken
        };
        Self([
            take(times.proposed_ns.saturating_sub(started_ns) / 1000),
            take(times.append_us.into()),
            take(times.replicate_us.into()),
            take(times.apply_us.into()),
            take(u64::MAX),
        ])
    }

    /// The stage in which the commands are executed.
    pub fn apply_us(self) -> u64 {
        let [_, _, _, apply_us, _] = self.0;
        apply_us
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stages_add_up_to_the_whole() {
        let times = WriteTimes {
            proposed_ns: 7_000,
            append_us: 30,
            replicate_us: 40,
            apply_us: 5,
        };
        assert_eq!(Stages::of(times, 5_000, 100_000).0, [2, 30, 40, 5, 23]);
        assert_eq!(Stages::of(times, 9_000, 50_000).0, [0, 30, 20, 0, 0]);
    }
}
