//! Keeps leadership away from a node that has just failed. A node that keeps failing is trusted ever later.

/// The first probation, in election timeouts: 30 s by default.
const FIRST_TIMEOUTS: u64 = 60;

/// A probation doubles this many times at most, to 8 minutes by default.
const MAX_DOUBLINGS: u32 = 4;

/// A Peer's record of its own failures. A restart clears it, so that a planned restart does not keep a preferred node from leading.
#[derive(Debug, Default)]
pub(crate) struct Probation {
    /// The end of the newest probation; 0 before the first.
    until_ns: u64,
    doublings: u32,
}

impl Probation {
    pub(crate) fn is_on(&self, now_ns: u64) -> bool {
        now_ns < self.until_ns
    }

    /// Records a failure, given the election timeout. Returns the length of the probation if one begins. One that is under way starts over.
    pub(crate) fn on_failure(&mut self, timeout_ns: u64, now_ns: u64) -> Option<u64> {
        let (first_ns, begins) = (FIRST_TIMEOUTS * timeout_ns, !self.is_on(now_ns));
        if begins {
            let is_repeated =
                self.until_ns > 0 && now_ns < self.until_ns + (first_ns << MAX_DOUBLINGS);
            self.doublings = u32::from(is_repeated) * MAX_DOUBLINGS.min(self.doublings + 1);
        }
        let length_ns = first_ns << self.doublings;
        self.until_ns = now_ns + length_ns;
        begins.then_some(length_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probation_doubles_with_each_relapse_and_is_forgotten_after_a_long_time() {
        let mut probation = Probation::default();
        for (now, length) in [
            (10, Some(60)),
            (50, None),
            (109, None),
            (200, Some(120)),
            (400, Some(240)),
            (700, Some(480)),
            (1_200, Some(960)),
            (2_200, Some(960)),
            (5_000, Some(60)),
        ] {
            assert_eq!(probation.on_failure(1, now), length, "at {now}");
        }
        assert!(probation.is_on(5_059) && !probation.is_on(5_060));
    }
}
