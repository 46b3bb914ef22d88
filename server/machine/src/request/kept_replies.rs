//! Keeps the responses for nodes that have no replica. So such a node learns a request's outcome even if the leader stops responding.
//!
//! It cannot search the log ([`crate::Outstanding`]), so it asks the replicas. Each request names a *forwarding session*, which carries one
//! request at a time, with ascending numbers. So a replica keeps only each session's last response, and needs no acknowledgement.
//!
//! A request that is missing here was not executed, provided that this replica has seen every entry that could hold it. Nothing is
//! persisted: after a start or a snapshot, a replica knows only the later entries.

use std::collections::HashMap;

use parking_lot::Mutex;
use storage::dataset::Dataset;
use storage::ids::LogIndex;
use storage::proto::command::{Origin, RaftCmdResponse};

use crate::Verdict;

/// Beyond this many sessions, all are forgotten. A node has as many sessions as its peak number of concurrent requests.
const MOST_LANES: usize = 1 << 17;
/// Beyond this many bytes of replies, the older half is dropped. The outcome of those requests is unknown then.
const MOST_BYTES: usize = 16 << 20;

/// The last response of each forwarding session.
#[derive(Default)]
pub struct KeptReplies(Mutex<Lanes>);

#[derive(Default)]
struct Lanes {
    last: HashMap<u64, Kept>,
    bytes: usize,
    /// All entries after the one with this index and term were seen.
    seen_after: (LogIndex, u64),
}

struct Kept {
    number: u64,
    /// `None` if it was dropped.
    response: Option<RaftCmdResponse>,
}

impl Kept {
    fn bytes(&self) -> usize {
        self.response.as_ref().map_or(0, |it| it.replies.len())
    }
}

impl KeptReplies {
    /// Restarts after the data set's last entry.
    pub(crate) fn begin_behind(&self, dataset: &Dataset) {
        let applied = dataset.apply_state();
        self.0.lock().seen_after = (LogIndex(applied.applied_index), applied.applied_term);
    }

    /// Keeps the response of a request. The response names the entry that executed it.
    pub(crate) fn keep(&self, origin: &Origin, response: &RaftCmdResponse) {
        let lanes = &mut *self.0.lock();
        // The node has given up on this request, and uses the session for a later one.
        if lanes
            .last
            .get(&origin.lane)
            .is_some_and(|it| it.number > origin.number)
        {
            return;
        }
        if lanes.last.len() >= MOST_LANES {
            *lanes = Lanes {
                seen_after: (LogIndex(response.index), origin.term),
                ..Lanes::default()
            };
        }
        let kept = Kept {
            number: origin.number,
            response: Some(response.clone()),
        };
        lanes.bytes += kept.bytes();
        lanes.bytes -= lanes
            .last
            .insert(origin.lane, kept)
            .map_or(0, |it| it.bytes());
        if lanes.bytes > MOST_BYTES {
            lanes.drop_older_half();
        }
    }

    /// The outcome of a request that was sent after the entry `since`, or `None` while it is undecided. `is_over` means that no entry still
    /// to be executed here can hold the request; then the result is never `None`.
    pub fn verdict(&self, origin: &Origin, since: LogIndex, is_over: bool) -> Option<Verdict> {
        let lanes = self.0.lock();
        let (index, term) = lanes.seen_after;
        match lanes.last.get(&origin.lane) {
            Some(Kept {
                number,
                response: Some(response),
            }) if *number == origin.number => Some(Verdict::Executed(response.clone())),
            Some(kept) if kept.number >= origin.number => Some(Verdict::Unknown),
            _ if !is_over => None,
            _ if index <= since || term < origin.term => Some(Verdict::Lost),
            _ => Some(Verdict::Unknown),
        }
    }
}

impl Lanes {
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

    fn origin(lane: u64, number: u64) -> Origin {
        Origin {
            store_id: 9,
            number,
            term: 2,
            lane,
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
        kept.keep(&origin(1, 7), &response(10, 5));
        let verdict = |number, is_over| kept.verdict(&origin(1, number), LogIndex(9), is_over);
        assert_eq!(verdict(7, false), Some(Verdict::Executed(response(10, 5))));
        assert_eq!(verdict(8, false), None);
        assert_eq!(verdict(8, true), Some(Verdict::Lost));
    }

    #[test]
    fn a_late_request_does_not_hide_the_next_one_of_its_lane() {
        let kept = KeptReplies::default();
        kept.keep(&origin(1, 8), &response(10, 5));
        kept.keep(&origin(1, 7), &response(11, 5));
        let verdict = kept.verdict(&origin(1, 8), LogIndex(9), true);
        assert_eq!(verdict, Some(Verdict::Executed(response(10, 5))));
    }

    #[test]
    fn a_replica_that_has_missed_entries_calls_nothing_lost() {
        let kept = KeptReplies::default();
        let verdict = |seen_after, since| {
            kept.0.lock().seen_after = seen_after;
            kept.verdict(&origin(1, 7), LogIndex(since), true)
        };
        assert_eq!(verdict((LogIndex(10), 2), 9), Some(Verdict::Unknown));
        assert_eq!(verdict((LogIndex(10), 2), 10), Some(Verdict::Lost));
        assert_eq!(
            verdict((LogIndex(10), 1), 9),
            Some(Verdict::Lost),
            "it has the whole term"
        );
    }

    #[test]
    fn a_dropped_reply_is_unknown_and_never_lost() {
        let kept = KeptReplies::default();
        for lane in 1..=3 {
            kept.keep(&origin(lane, 1), &response(lane, MOST_BYTES / 3 + 1));
        }
        let verdict = |lane| kept.verdict(&origin(lane, 1), LogIndex(0), true);
        assert_eq!(verdict(1), Some(Verdict::Unknown));
        assert!(matches!(verdict(3), Some(Verdict::Executed(_))));
    }
}
