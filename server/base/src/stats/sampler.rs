//! Samples a thread's commands for the statistics of hot keys.
//!
//! The first commands of each second are all chosen, so a quiet server counts exactly. Then the gaps grow with the number of commands: a
//! million in a second give about 1,200 samples. Gaps are random, or they could fall in step with a client's loop.

use storage::random;

/// The mean gap grows by one after this many commands.
const COMMANDS_PER_STEP: u64 = 128;

const SECOND_NS: u64 = 1_000_000_000;

/// A chosen command.
#[derive(Clone, Copy, Debug)]
pub struct CommandSample {
    /// Its position in its batch.
    pub nth: usize,
    /// How many commands it stands for.
    pub weight: u64,
}

#[derive(Default)]
pub(super) struct Sampler {
    second_ends_ns: u64,
    /// Commands of this second.
    seen: u64,
    /// The number of the next sampled command within this second.
    next: u64,
    /// The distance from the previous sample to the next one.
    gap: u64,
    seed: u64,
}

impl Sampler {
    /// Samples the next `commands` commands into `samples`.
    #[inline]
    pub(super) fn choose(&mut self, commands: u64, now_ns: u64, samples: &mut Vec<CommandSample>) {
        if now_ns >= self.second_ends_ns {
            self.second_ends_ns = now_ns + SECOND_NS;
            (self.seen, self.next, self.gap) = (0, 0, 1);
        }
        while self.next < self.seen + commands {
            samples.push(CommandSample {
                nth: (self.next - self.seen) as usize,
                weight: self.gap,
            });
            self.gap = 1 + random::next(&mut self.seed) % (self.next / COMMANDS_PER_STEP * 2 + 1);
            self.next += self.gap;
        }
        self.seen += commands;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sampling_is_sparse_and_unbiased_across_batch_positions() {
        let (mut sampler, mut samples) = (Sampler::default(), Vec::new());
        // Ten seconds of a million commands each.
        for batch in 0..2_500_000 {
            sampler.choose(4, batch * 4_000, &mut samples);
        }
        assert!(samples.len() < 13_000, "{}", samples.len());
        for nth in 0..4 {
            let at = samples.iter().filter(|sample| sample.nth == nth);
            let weight: u64 = at.map(|sample| sample.weight).sum();
            assert!(weight.abs_diff(2_500_000) < 250_000, "{nth}: {weight}");
        }
        samples.clear();
        sampler.choose(100, 11 * SECOND_NS, &mut samples);
        assert_eq!(samples.len(), 100, "a quiet second is counted exactly");
    }
}
