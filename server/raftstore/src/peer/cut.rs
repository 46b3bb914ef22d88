//! Cuts: the ends of all Regions' logs at one moment. A backup that ends at a cut holds the causes of all its writes.
//!
//! Any node may take one, with a [`Cutting`]. It needs no clock, and writes nothing to a log.
//!
//! 1. The node asks all leaders where their logs end. The cut's *moment* is when all have answered.
//! 2. It asks again. Each leader must return the same index and term. So it proposed those entries before the moment, and no others.
//! 3. It reads each Region by ReadIndex. The last executed entry must be of that term, and at or after that index. So the entries are
//!    committed, and no later leader had committed anything at the moment.
//!
//! A busy log would never give the same answer twice, so a leader proposes nothing between the two questions. Safety does not depend on
//! that. If the asking node or its link fails, the leader resumes by itself. If the leader fails, the cut is invalid.

use std::collections::BTreeMap;

use storage::ids::{LogIndex, RegionId, Term};
use storage::proto::command::{RaftCmdResponse, Request};

use crate::error::Error;
use crate::peer::Peer;
use crate::peer::propose::Proposal;
use crate::time::clock::Now;

/// How long leaders wait at most for the second question, in successive tries. The last value suits distant nodes.
pub const STOP_LIMITS_MS: [u32; 3] = [50, 200, 800];

/// Where a log ends, or how far it is executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogMark {
    /// The index of the last entry.
    pub index: LogIndex,
    /// The term of the last entry.
    pub term: Term,
}

impl LogMark {
    /// Decodes a leader's answer to a [`question`].
    pub fn of(response: &RaftCmdResponse) -> Option<Self> {
        let (index, term) = response.replies.split_first_chunk()?;
        Some(Self {
            index: LogIndex(u64::from_le_bytes(*index)),
            term: Term(u64::from_le_bytes(term.try_into().ok()?)),
        })
    }

    fn response(self) -> RaftCmdResponse {
        let numbers = [self.index.get(), self.term.get()].map(u64::to_le_bytes);
        RaftCmdResponse {
            replies: numbers.concat().into(),
            ..RaftCmdResponse::default()
        }
    }
}

/// Asks a Region's leader for its [`LogMark`], as a proposal. `stop_ms` is one of [`STOP_LIMITS_MS`] in step 1, and 0 in step 2.
pub fn question(region: RegionId, stop_ms: u32) -> Request {
    Request {
        region: region.get(),
        stop_ms: Some(stop_ms),
        ..Request::default()
    }
}

/// Whether a cut is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Validity {
    /// The cut is consistent.
    Counts,
    /// Its entries are not all executed yet.
    Open,
    /// The cut is invalid: take another one.
    Void,
}

/// A cut whose leaders have given the same answers twice.
#[derive(Clone, Debug)]
pub struct Cutting {
    marks: BTreeMap<RegionId, LogMark>,
}

impl Cutting {
    /// Compares the answers of steps 1 and 2, given in the order of `regions`. Returns `None` if one is missing or has changed.
    pub fn new(
        regions: &[RegionId],
        first: &[Option<LogMark>],
        second: &[Option<LogMark>],
    ) -> Option<Self> {
        let marks = regions
            .iter()
            .enumerate()
            .map(|(at, id)| Some((*id, (*first.get(at)?)?)));
        let marks = marks.collect::<Option<_>>()?;
        (first == second).then_some(Self { marks })
    }

    /// Step 3. `executed` returns a Region's last executed entry, after a ReadIndex that began after step 1; `None` if the Region is gone.
    ///
    /// The caller must also check that the Root's map has had the same Regions since before step 1.
    pub fn validity(&self, executed: impl Fn(RegionId) -> Option<LogMark>) -> Validity {
        let each = self
            .marks
            .iter()
            .map(|(region, mark)| match executed(*region) {
                Some(done) if done.term == mark.term && done.index >= mark.index => {
                    Validity::Counts
                }
                Some(done) if done.term <= mark.term => Validity::Open,
                _ => Validity::Void,
            });
        each.max().unwrap_or(Validity::Void)
    }

    /// The last entry of each Region.
    pub fn marks(&self) -> impl Iterator<Item = (RegionId, LogMark)> {
        self.marks.iter().map(|(region, mark)| (*region, *mark))
    }
}

/// The cuts in progress. A leader proposes nothing while there are any.
#[derive(Debug, Default)]
pub(crate) struct Stops {
    count: u32,
    until_ns: u64,
}

impl Stops {
    pub(crate) fn are_any(&self, now_ns: u64) -> bool {
        self.count > 0 && now_ns < self.until_ns
    }

    fn note(&mut self, stop_ms: u32, now_ns: u64) {
        if !self.are_any(now_ns) {
            // Later cuts share the deadline of the first, so overlapping cuts cannot keep blocking writers.
            let until_ns = now_ns + u64::from(stop_ms) * 1_000_000;
            *self = Self { count: 0, until_ns };
        }
        self.count = match stop_ms {
            0 => self.count.saturating_sub(1),
            _ => self.count + 1,
        };
    }
}

impl Peer {
    /// Takes each [`question`] out of `proposals`, and answers it.
    pub(crate) fn answer_cuts(&mut self, proposals: &mut Vec<Proposal>, now: Now) {
        for asked in proposals.extract_if(.., |it| it.request.stop_ms.is_some()) {
            if !self.is_leader() || self.stopped {
                (asked.callback)(Err(Error::NotLeader { leader: None }));
                continue;
            }
            self.stops.note(asked.request.stop_ms(), now.monotonic_ns);
            let mark = LogMark {
                index: LogIndex(self.raft.raft_log.last_index()),
                term: self.term(),
            };
            (asked.callback)(Ok(mark.response()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(index: u64, term: u64) -> LogMark {
        LogMark {
            index: LogIndex(index),
            term: Term(term),
        }
    }

    #[test]
    fn a_cut_needs_equal_answers_and_their_entries_executed_in_that_term() {
        let (regions, first) = (
            [RegionId(1), RegionId(2)],
            [Some(mark(5, 2)), Some(mark(9, 2))],
        );
        assert!(Cutting::new(&regions, &first, &[first[0], Some(mark(10, 2))]).is_none());
        assert!(Cutting::new(&regions, &[first[0], None], &[first[0], None]).is_none());
        let cutting = Cutting::new(&regions, &first, &first).expect("equal answers");
        assert_eq!(cutting.validity(|_| Some(mark(8, 2))), Validity::Open);
        assert_eq!(cutting.validity(|_| Some(mark(9, 2))), Validity::Counts);
        assert_eq!(cutting.validity(|_| Some(mark(9, 3))), Validity::Void);
    }

    #[test]
    fn a_leader_resumes_after_the_last_cut_or_a_timeout() {
        let mut stops = Stops::default();
        for stop_ms in [50, 800, 0] {
            stops.note(stop_ms, 0);
        }
        assert!(stops.are_any(49_000_000) && !stops.are_any(50_000_000));
        stops.note(50, 60_000_000);
        stops.note(0, 60_000_000);
        assert!(!stops.are_any(60_000_000));
    }
}
