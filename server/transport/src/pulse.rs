//! Tracks which process of a node is alive, to detect a second process with the same id.
//!
//! A machine may start with the id of a live node, by mistake or because its data directory is a copy. A restarted node's connections
//! replace the older ones. If a duplicate's connections did so too, the two processes would keep displacing each other.
//!
//! So each process draws a random number at startup and sends it in the handshake. This node's outgoing connection decides which process
//! counts. The process at its other end is alive if it answers a ping that was sent after the newcomer arrived. A process that has ended,
//! or whose machine is gone, never answers, even if its connection still looks open.

use tokio::sync::watch;
use tokio::time::{Duration, timeout};

use crate::auth::ProcessId;

/// Pings and pongs of the raft link to one node.
#[derive(Debug, Default)]
pub(crate) struct Pulse {
    beats: watch::Sender<Beats>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Beats {
    /// `None`: there is no connection, or its process is not known.
    process: Option<ProcessId>,
    asked: u64,
    answered: u64,
}

impl Pulse {
    pub(crate) fn begins(&self, process: Option<ProcessId>) {
        self.beats.send_replace(Beats {
            process,
            ..Beats::default()
        });
    }

    pub(crate) fn ends(&self) {
        self.begins(None);
    }

    /// Notes that a ping is about to be sent.
    pub(crate) fn asked(&self) {
        self.beats.send_modify(|beats| beats.asked += 1);
    }

    /// Notes that a pong has arrived.
    pub(crate) fn answered(&self) {
        self.beats.send_modify(|beats| beats.answered += 1);
    }

    /// Whether a process other than `newcomer` answers a ping that is sent from now on, within `limit`.
    pub(crate) async fn outlives(&self, newcomer: ProcessId, limit: Duration) -> bool {
        let mut beats = self.beats.subscribe();
        let now = *beats.borrow_and_update();
        let Some(older) = now.process.filter(|older| *older != newcomer) else {
            return false;
        };
        let decided =
            beats.wait_for(|beats| beats.process != Some(older) || beats.answered > now.asked);
        let decided = timeout(limit, decided).await;
        matches!(decided, Ok(Ok(beats)) if beats.process == Some(older))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOON: Duration = Duration::from_millis(20);
    const LIMIT: Duration = Duration::from_secs(30);

    #[tokio::test]
    async fn only_an_answer_to_a_later_ping_is_a_sign_of_life() {
        let [older, newer] = [0; 2].map(|_| ProcessId::draw().expect("randomness"));
        let pulse = Pulse::default();
        assert!(!pulse.outlives(newer, LIMIT).await, "there is no other");
        pulse.begins(Some(older));
        assert!(!pulse.outlives(older, LIMIT).await, "it is the same");
        pulse.asked();
        let late = async { pulse.answered() };
        let (lives, ()) = tokio::join!(pulse.outlives(newer, SOON), late);
        assert!(!lives, "that may have been its last word");
        let answers = async {
            pulse.asked();
            pulse.answered();
        };
        let (lives, ()) = tokio::join!(pulse.outlives(newer, LIMIT), answers);
        assert!(lives);
        let (lives, ()) = tokio::join!(pulse.outlives(newer, LIMIT), async { pulse.ends() });
        assert!(!lives, "its connection has broken");
    }
}
