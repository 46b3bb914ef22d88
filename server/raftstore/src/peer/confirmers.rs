//! Chooses the voters that confirm a leader's reads.
//!
//! Each round of confirmation wakes every voter that it asks. So a busy leader asks only the fastest majority. The first round after each
//! tick asks all voters. It finds the fastest ones anew, and confirms the earlier rounds if one of them has stalled.

use std::collections::VecDeque;

use raft::eraftpb::Message;

use crate::peer::Peer;

/// What a leader knows about its rounds of confirmation.
#[derive(Default)]
pub(super) struct Confirmers {
    /// The voters whose responses have last arrived in time to count, newest first. With the leader they are a majority.
    fastest: VecDeque<u64>,
    /// A round has begun since the last tick.
    pub(super) is_busy: bool,
    /// The newest round has left out some voters.
    pub(super) is_partial: bool,
}

impl Peer {
    /// Has Raft begin a round of ReadIndex.
    pub(super) fn begin_read_round(&mut self, context: Vec<u8>) {
        let (roles, raft) = (&self.roles, &mut self.raft);
        raft.read_index(context.clone());
        let Some(confirmers) = self.leader.as_mut().map(|it| &mut it.confirmers) else {
            return;
        };
        let fastest = &confirmers.fastest;
        confirmers.is_partial = std::mem::replace(&mut confirmers.is_busy, true)
            && roles.outgoing.is_empty()
            && fastest.len() == roles.voters.len() / 2
            && fastest.iter().all(|id| roles.voters.contains(id));
        if confirmers.is_partial {
            raft.drop_messages(|it| it.context == context && !fastest.contains(&it.to));
        }
    }

    /// Notes a heartbeat response of this leader's term. Call it before Raft sees the response.
    pub(super) fn note_confirmation(&mut self, response: &Message) {
        let rounds = &self.raft.read_only.pending_read_index;
        if let Some(leader) = &mut self.leader
            && rounds.contains_key(&response.context[..])
            && self.roles.voters.contains(&response.from)
        {
            let fastest = &mut leader.confirmers.fastest;
            fastest.retain(|id| *id != response.from);
            fastest.push_front(response.from);
            fastest.truncate(self.roles.voters.len() / 2);
        }
    }

    /// Whether this leader has begun a round since its last tick. It then needs the next tick.
    pub(super) fn is_confirming(&self) -> bool {
        (self.leader.as_ref()).is_some_and(|it| it.confirmers.is_busy)
    }
}
