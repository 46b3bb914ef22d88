//! The state of a Peer that may have lost the end of its log. It holds the answers of the leader, or of the other voters if there is no
//! leader. The module `lost_tail` explains the rule.

use std::collections::BTreeMap;

use storage::proto::command::LogEnd;

/// The time between two rounds of questions. An answer that takes longer does not count.
pub(crate) const ROUND_MS: u64 = 500;

/// How long a Peer with a gap waits for voters that may know more, while there is no leader. Machines that lose power together are back
/// within about a minute of each other. One second of writes does not justify a longer outage.
pub(crate) const TIMEOUT_MS: u64 = 60_000;

/// The term and index of a log's last entry. A greater value means a newer log.
type LastEntry = (u64, u64);

/// The gap that the log may have.
#[derive(Debug, Default)]
pub(crate) struct TailGap {
    /// Nothing of a later term can be missing.
    pub(crate) term: u64,
    /// A random number that tells this gap from earlier ones.
    pub(crate) number: u64,
    /// The term of the leader that reported an index, and that index. The gap closes when the log reaches it.
    pub(crate) until: Option<(u64, u64)>,
    /// For how long no reachable voter has known a leader.
    pub(crate) leaderless_ms: u64,
    pub(crate) round: u64,
    pub(crate) round_ms: u64,
    /// The last answer of each other voter, with its round.
    heard: BTreeMap<u64, (u64, LogEnd)>,
    /// This Peer has stopped waiting for voters that may know more.
    pub(crate) is_settled: bool,
}

impl TailGap {
    pub(crate) fn new(term: u64, number: u64) -> Self {
        Self {
            term,
            number,
            round_ms: ROUND_MS,
            ..Self::default()
        }
    }

    /// Identifies the current round. It differs from the rounds of other gaps.
    pub(crate) fn round_number(&self) -> u64 {
        self.number.wrapping_add(self.round)
    }

    /// Called while a leader is known.
    pub(crate) fn on_leader(&mut self) {
        self.leaderless_ms = 0;
        self.is_settled = false;
        self.heard.clear();
    }

    /// Records an answer from one of the `others`. Returns true if no voter can know more, which needs an answer from each in this round.
    pub(crate) fn on_answer(&mut self, from: u64, end: LogEnd, others: &[u64]) -> bool {
        if end.round != self.round_number() || !others.contains(&from) {
            return false;
        }
        if end.has_leader {
            self.leaderless_ms = 0;
        }
        self.heard.insert(from, (self.round, end));
        let of_round = |voter: &u64| self.heard.get(voter).filter(|(at, _)| *at == self.round);
        let answers: Vec<&LogEnd> = others
            .iter()
            .filter_map(of_round)
            .map(|(_, end)| end)
            .collect();
        answers.len() == others.len()
            && !answers.iter().any(|end| end.has_leader)
            && whole(answers.into_iter()) <= others.len().div_ceil(2)
    }

    /// The answers of this round and of the previous one.
    pub(crate) fn present(&self) -> impl Iterator<Item = &LogEnd> {
        let heard = self.heard.values();
        let present = heard.filter(|(round, _)| round + 1 >= self.round);
        present.map(|(_, end)| end)
    }

    /// The newest log among the voters that are present, or that this Peer still waits for.
    pub(crate) fn newest(&self) -> LastEntry {
        let heard = self.heard.values().map(|(_, end)| end);
        let awaited = heard.filter(|_| self.leaderless_ms < TIMEOUT_MS);
        let ends = self.present().chain(awaited);
        let ends = ends.map(|end| (end.last_term, end.last_index));
        ends.max().unwrap_or_default()
    }

    /// Whether this Peer may vote for a candidate. `end` is the candidate's report.
    pub(crate) fn trusts(&self, candidate: LastEntry, end: &LogEnd) -> bool {
        candidate.0 > self.term
            || end.led_term >= self.term
            || self.is_settled && candidate >= self.newest()
    }
}

/// Counts the logs without a gap.
pub(crate) fn whole<'a>(ends: impl Iterator<Item = &'a LogEnd>) -> usize {
    ends.filter(|end| !end.may_lack_tail).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(last: LastEntry, may_lack_tail: bool) -> LogEnd {
        LogEnd {
            last_term: last.0,
            last_index: last.1,
            may_lack_tail,
            ..LogEnd::default()
        }
    }

    /// A voter's answer in the current round.
    fn answer(gap: &TailGap, last: LastEntry, may_lack_tail: bool) -> LogEnd {
        LogEnd {
            round: gap.round_number(),
            ..end(last, may_lack_tail)
        }
    }

    #[test]
    fn a_vote_goes_only_to_candidates_that_have_the_lost_entries() {
        let mut gap = TailGap::new(5, 77);
        let ordinary = end((5, 100), false);
        assert!(!gap.trusts((5, 100), &ordinary));
        assert!(gap.trusts((6, 1), &ordinary), "of a later term");
        for (led_term, trusted) in [(4, false), (5, true), (6, true)] {
            let led = LogEnd {
                led_term,
                ..ordinary
            };
            assert_eq!(gap.trusts((5, 100), &led), trusted, "{led_term}");
        }
        gap.on_answer(2, answer(&gap, (5, 90), true), &[2, 3]);
        gap.is_settled = true;
        assert!(gap.trusts((5, 90), &ordinary));
        assert!(!gap.trusts((5, 89), &ordinary), "2 has more");
        gap.round += 2;
        assert!(!gap.trusts((5, 89), &ordinary), "2 is waited for");
        gap.leaderless_ms = TIMEOUT_MS;
        assert!(gap.trusts((5, 89), &ordinary), "2 is gone");
    }

    #[test]
    fn a_gap_is_settled_when_all_voters_answer_in_one_round() {
        let mut gap = TailGap::new(5, 77);
        let others = [2, 3];
        assert!(!gap.on_answer(2, answer(&gap, (5, 1), true), &others));
        gap.round += 1;
        assert!(!gap.on_answer(3, answer(&gap, (5, 1), false), &others));
        let late = LogEnd {
            round: gap.number,
            ..end((5, 1), true)
        };
        assert!(!gap.on_answer(2, late, &others), "to the last question");
        assert!(!gap.on_answer(2, answer(&gap, (5, 1), false), &others));
        assert!(gap.on_answer(2, answer(&gap, (5, 1), true), &others));
        let led = LogEnd {
            has_leader: true,
            ..answer(&gap, (5, 1), true)
        };
        assert!(!gap.on_answer(2, led, &others));
    }

    #[test]
    fn with_two_voters_one_answer_settles_the_gap() {
        let mut gap = TailGap::new(5, 77);
        assert!(gap.on_answer(2, answer(&gap, (5, 1), false), &[2]));
    }
}
