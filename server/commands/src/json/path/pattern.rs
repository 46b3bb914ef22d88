//! Regular expressions in filters, and what they cost. A search takes time in proportion to the text and to the pattern's states.

use regex_lite::{Regex, RegexBuilder};

use super::select::Walk;
use crate::error::{CommandError, CommandResult};
use crate::json::rules::uncertain;

/// The most bytes of a pattern, as text and compiled.
const MAX_BYTES: usize = 32 << 10;
/// Up to this compiled size, the number of states is estimated from the pattern's text.
const SMALL_BYTES: usize = 4 << 10;
/// The size of one state of a compiled pattern.
const BYTES_OF_STATE: usize = 32;
/// The fuel for compiling one state of a pattern.
const STEPS_TO_COMPILE: usize = 16;
/// The number of states assumed for a small pattern with counted repetitions.
const STATES_WITH_COUNTS: usize = 64;

/// A compiled pattern.
pub(super) struct Pattern {
    regex: Regex,
    /// An upper bound on its states; 0 if the pattern is small. `{0,300}` is unrolled into hundreds.
    large_states: usize,
}

impl Pattern {
    /// The library does not report a pattern's size, so this tries growing limits.
    fn compile(text: &[u8]) -> CommandResult<Self> {
        let (mut builder, mut limit) = (
            RegexBuilder::new(&String::from_utf8_lossy(text)),
            SMALL_BYTES,
        );
        loop {
            match builder.size_limit(limit).build() {
                Ok(regex) => {
                    let large_states = if limit > SMALL_BYTES {
                        limit / BYTES_OF_STATE
                    } else {
                        0
                    };
                    return Ok(Self {
                        regex,
                        large_states,
                    });
                }
                Err(_) if limit < MAX_BYTES => limit *= 2,
                Err(error) => return Err(invalid(error)),
            }
        }
    }
}

fn invalid(why: impl std::fmt::Display) -> CommandError {
    CommandError::reply(format!("ERR invalid pattern behind '=~': {why}"))
}

impl Walk<'_, '_> {
    /// Whether the pattern is found in the text.
    pub(super) fn matches(&mut self, text: &[u8], pattern: &[u8]) -> CommandResult<bool> {
        let (rules, positions) = (self.rules, text.len() + 1);
        let states = pattern.len() + STATES_WITH_COUNTS * usize::from(pattern.contains(&b'{'));
        self.pay(positions.saturating_mul(states) / 4)?;
        if rules.meter.is_on && pattern.len() > MAX_BYTES {
            return Err(invalid("it is longer than 32 KB"));
        }
        if rules.is_redis() {
            // Redis supports Unicode classes and cases.
            let has = |part: &[u8]| pattern.windows(2).any(|pair| pair == part);
            let is_ascii = text.is_ascii() && pattern.is_ascii();
            uncertain(
                !is_ascii && (has(b"(?") || pattern.contains(&b'\\')),
                "a pattern with flags or classes on text beyond ASCII",
            )?;
        }
        let compiled = match self.pattern.take() {
            Some(compiled) if compiled.regex.as_str().as_bytes() == pattern => compiled,
            _ => {
                self.pay(states * STEPS_TO_COMPILE)?;
                let compiled = Pattern::compile(pattern)?;
                // Each state has room for all groups.
                rules.meter.search(
                    compiled.large_states * (STEPS_TO_COMPILE + compiled.regex.captures_len()),
                )?;
                compiled
            }
        };
        rules.meter.search(positions * compiled.large_states)?;
        // The path's budget assumes that a quarter of the states are active, but all may be.
        rules.meter.work(positions * states)?;
        Ok(self
            .pattern
            .insert(compiled)
            .regex
            .is_match(&String::from_utf8_lossy(text)))
    }
}
