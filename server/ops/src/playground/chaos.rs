//! Decides which node `--chaos` kills, and when.
//!
//! It kills only while all nodes are ready. So a majority always survives, even if the user has killed or stopped a node.

use std::time::{Duration, Instant};

/// The delay of the next kill, once all nodes are ready.
const CALM: Duration = Duration::from_secs(3);

/// One kill per round hits a follower. The others hit the leader.
const KILLS_PER_ROUND: usize = 3;

#[derive(Default)]
pub(super) struct Chaos {
    kills: usize,
    /// When all nodes were first seen ready after the last kill.
    calm_since: Option<Instant>,
}

impl Chaos {
    /// The index of the node to kill now. `leader` is `None` unless all nodes are ready.
    pub(super) fn victim(&mut self, leader: Option<usize>, nodes: usize) -> Option<usize> {
        let leader = leader?;
        if self.calm_since.get_or_insert_with(Instant::now).elapsed() < CALM {
            return None;
        }
        self.calm_since = None;
        self.kills += 1;
        Some(match self.kills % KILLS_PER_ROUND {
            0 => (leader + 1 + self.kills / KILLS_PER_ROUND % (nodes - 1)) % nodes,
            _ => leader,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_kills_mostly_the_leader_and_only_while_all_nodes_are_ready() {
        let mut chaos = Chaos::default();
        let mut victims = Vec::new();
        for _ in 0..6 {
            assert_eq!(chaos.victim(Some(1), 3), None, "too early");
            chaos.calm_since = Instant::now().checked_sub(CALM);
            assert_eq!(chaos.victim(None, 3), None, "a node is not ready");
            victims.extend(chaos.victim(Some(1), 3));
        }
        assert_eq!(victims, [1, 1, 0, 1, 1, 2]);
    }
}
