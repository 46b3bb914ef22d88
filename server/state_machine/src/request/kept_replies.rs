//! Keeps the responses for nodes that have no replica. So such a node learns a request's outcome even if the leader stops responding.
//!
//! It cannot search the log ([`crate::PendingRequests`]), so it asks the replicas. Each request names a *forwarding session*, which carries one
//! request at a time, with ascending numbers. So a replica keeps only each session's last response, and needs no acknowledgement.
//!
//! A request that is missing here was not executed, provided that this replica has seen every entry that could hold it. Nothing is
//! persisted: after a start or a snapshot, a replica knows only the later entries.
//!
//! A node with a replica asks only for the pops of its blocked clients, and only if a snapshot has replaced their entries. It was cut off
//! then, so these pops are among the last requests that it has sent. A replica therefore keeps the newest pops of each node.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use keyspace::dataset::Dataset;
use parking_lot::Mutex;
use storage::ids::LogIndex;
use storage::proto::command::{Origin, RaftCmdResponse};

use crate::Outcome;

/// Beyond this many sessions, all are forgotten. A node has as many sessions as its peak number of concurrent requests.
const MOST_FORWARD_SESSIONS: usize = 1 << 17;
/// Beyond this many bytes of replies, the older half is dropped. The outcome of those requests is unknown then.
const MOST_BYTES: usize = 16 << 20;

/// Beyond this many pops of one node, or this many bytes of their replies, the oldest are dropped. The newest always stays.
const MOST_POPS: usize = 4 << 10;
const MOST_BYTES_OF_POPS: usize = 4 << 20;

/// The last response of each forwarding session, and the newest pops of each node.
#[derive(Default)]
pub struct KeptReplies {
    forward_sessions: Mutex<ForwardSessions>,
    pops: Mutex<HashMap<u64, Pops>>,
}

#[derive(Default)]
struct Pops {
    /// The number of each request with its reply, oldest first.
    replies: VecDeque<(u64, Bytes)>,
    bytes: usize,
    has_dropped: bool,
}

#[derive(Default)]
struct ForwardSessions {
    last: HashMap<u64, KeptReply>,
    bytes: usize,
    /// All entries after the one with this index and term were seen.
    seen_after: (LogIndex, u64),
}

struct KeptReply {
    number: u64,
    /// `None` if it was dropped.
    response: Option<RaftCmdResponse>,
}

impl KeptReply {
    fn bytes(&self) -> usize {
        self.response.as_ref().map_or(0, |it| it.replies.len())
    }
}

impl KeptReplies {
    /// Restarts after the data set's last entry.
    pub(crate) fn begin_after(&self, dataset: &Dataset) {
        let applied = dataset.apply_state();
        self.forward_sessions.lock().seen_after =
            (LogIndex(applied.applied_index), applied.applied_term);
    }

    /// Keeps the response of a request. The response names the entry that executed it, whose term is `term`. An origin in the log has none.
    pub(crate) fn keep(&self, origin: &Origin, term: u64, response: &RaftCmdResponse) {
        let forward_sessions = &mut *self.forward_sessions.lock();
        // The node has given up on this request, and uses the session for a later one.
        if forward_sessions
            .last
            .get(&origin.forward_session)
            .is_some_and(|it| it.number > origin.number)
        {
            return;
        }
        if forward_sessions.last.len() >= MOST_FORWARD_SESSIONS {
            *forward_sessions = ForwardSessions {
                seen_after: (LogIndex(response.index), term),
                ..ForwardSessions::default()
            };
        }
        let kept = KeptReply {
            number: origin.number,
            response: Some(response.clone()),
        };
        forward_sessions.bytes += kept.bytes();
        forward_sessions.bytes -= forward_sessions
            .last
            .insert(origin.forward_session, kept)
            .map_or(0, |it| it.bytes());
        if forward_sessions.bytes > MOST_BYTES {
            forward_sessions.drop_older_half();
        }
    }

    /// Keeps the reply to a pop from a node that has a replica.
    pub(crate) fn keep_pop(&self, origin: &Origin, reply: &[u8]) {
        let mut all = self.pops.lock();
        let pops = all.entry(origin.store_id).or_default();
        pops.bytes += reply.len();
        while (pops.replies.len() >= MOST_POPS || pops.bytes > MOST_BYTES_OF_POPS)
            && let Some((_, oldest)) = pops.replies.pop_front()
        {
            pops.bytes -= oldest.len();
            pops.has_dropped = true;
        }
        // A copy, because the reply shares its buffer with those of the whole entry.
        pops.replies
            .push_back((origin.number, Bytes::copy_from_slice(reply)));
    }

    /// The outcome of a pop, if it is kept, or may have been dropped.
    fn outcome_of_pop(&self, origin: &Origin, is_over: bool) -> Option<Outcome> {
        let all = self.pops.lock();
        let pops = all.get(&origin.store_id)?;
        match pops
            .replies
            .iter()
            .rfind(|(number, _)| *number == origin.number)
        {
            Some((_, reply)) => Some(Outcome::Executed(RaftCmdResponse {
                replies: reply.clone(),
                ..RaftCmdResponse::default()
            })),
            None => (is_over && pops.has_dropped).then_some(Outcome::Unknown),
        }
    }

    /// The outcome of a request that was sent after the entry `since`, or `None` while it is undecided. `is_over` means that no entry still
    /// to be executed here can hold the request; then the result is never `None`.
    pub fn outcome(&self, origin: &Origin, since: LogIndex, is_over: bool) -> Option<Outcome> {
        if origin.forward_session == 0
            && let Some(outcome) = self.outcome_of_pop(origin, is_over)
        {
            return Some(outcome);
        }
        let forward_sessions = self.forward_sessions.lock();
        let (index, term) = forward_sessions.seen_after;
        match forward_sessions.last.get(&origin.forward_session) {
            Some(KeptReply {
                number,
                response: Some(response),
            }) if *number == origin.number => Some(Outcome::Executed(response.clone())),
            Some(kept) if kept.number >= origin.number => Some(Outcome::Unknown),
            _ if !is_over => None,
            _ if index <= since || term < origin.term => Some(Outcome::Lost),
            _ => Some(Outcome::Unknown),
        }
    }
}

impl ForwardSessions {
    fn drop_older_half(&mut self) {
        let mut all: Vec<_> = self.last.values_mut().collect();
        all.sort_unstable_by_key(|kept| kept.response.as_ref().map(|it| it.index));
        for kept in all {
            if self.bytes <= MOST_BYTES / 2 {
                return;
            }
            self.bytes -= kept.bytes();
            kept.response = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TERM: u64 = 2;

    fn origin(forward_session: u64, number: u64) -> Origin {
        Origin {
            store_id: 9,
            number,
            term: TERM,
            forward_session,
        }
    }

    fn response(index: u64, bytes: usize) -> RaftCmdResponse {
        RaftCmdResponse {
            index,
            replies: vec![b'+'; bytes].into(),
            ..RaftCmdResponse::default()
        }
    }

    #[test]
    fn a_request_is_lost_only_when_it_cannot_come_any_more() {
        let kept = KeptReplies::default();
        kept.keep(&origin(1, 7), TERM, &response(10, 5));
        let outcome = |number, is_over| kept.outcome(&origin(1, number), LogIndex(9), is_over);
        assert_eq!(outcome(7, false), Some(Outcome::Executed(response(10, 5))));
        assert_eq!(outcome(8, false), None);
        assert_eq!(outcome(8, true), Some(Outcome::Lost));
    }

    #[test]
    fn a_late_request_does_not_hide_the_next_one_of_its_forward_session() {
        let kept = KeptReplies::default();
        kept.keep(&origin(1, 8), TERM, &response(10, 5));
        kept.keep(&origin(1, 7), TERM, &response(11, 5));
        let outcome = kept.outcome(&origin(1, 8), LogIndex(9), true);
        assert_eq!(outcome, Some(Outcome::Executed(response(10, 5))));
    }

    #[test]
    fn a_replica_that_missed_entries_reports_no_request_as_lost() {
        let kept = KeptReplies::default();
        let outcome = |seen_after, since| {
            kept.forward_sessions.lock().seen_after = seen_after;
            kept.outcome(&origin(1, 7), LogIndex(since), true)
        };
        assert_eq!(outcome((LogIndex(10), 2), 9), Some(Outcome::Unknown));
        assert_eq!(outcome((LogIndex(10), 2), 10), Some(Outcome::Lost));
        assert_eq!(
            outcome((LogIndex(10), 1), 9),
            Some(Outcome::Lost),
            "it has the whole term"
        );
    }

    #[test]
    fn a_forgotten_session_is_unknown_and_never_lost() {
        let kept = KeptReplies::default();
        for session in 1..=MOST_FORWARD_SESSIONS as u64 + 1 {
            let logged = Origin {
                term: 0,
                ..origin(session, 1)
            };
            kept.keep(&logged, TERM, &response(10 + session, 0));
        }
        let outcome = kept.outcome(&origin(1, 1), LogIndex(10), true);
        assert_eq!(outcome, Some(Outcome::Unknown));
    }

    #[test]
    fn the_pops_of_a_node_are_displaced_only_by_its_own() {
        let kept = KeptReplies::default();
        let of = |store_id, number| Origin {
            store_id,
            ..origin(0, number)
        };
        let outcome = |origin| kept.outcome(&origin, LogIndex(0), true);
        kept.keep_pop(&of(1, 0), b"+++");
        for number in 0..=MOST_POPS as u64 {
            kept.keep_pop(&of(2, number), b"+");
        }
        assert_eq!(outcome(of(1, 0)), Some(Outcome::Executed(response(0, 3))));
        assert_eq!(outcome(of(1, 1)), Some(Outcome::Lost));
        assert_eq!(outcome(of(2, 0)), Some(Outcome::Unknown));
        assert_eq!(outcome(of(2, 1)), Some(Outcome::Executed(response(0, 1))));
    }

    #[test]
    fn a_dropped_reply_is_unknown_and_never_lost() {
        let kept = KeptReplies::default();
        for forward_session in 1..=3 {
            kept.keep(
                &origin(forward_session, 1),
                TERM,
                &response(forward_session, MOST_BYTES / 3 + 1),
            );
        }
        let outcome =
            |forward_session| kept.outcome(&origin(forward_session, 1), LogIndex(0), true);
        assert_eq!(outcome(1), Some(Outcome::Unknown));
        assert!(matches!(outcome(3), Some(Outcome::Executed(_))));
    }
}
