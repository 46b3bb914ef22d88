//! Regular expressions in paths, and what they cost. A search takes time in proportion to the text and to the pattern's states.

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
/// The states added for a function, which may anchor the pattern at both ends.
const STATES_OF_FUNCTION: usize = 2;

/// Parts of the library's errors for patterns that Redis cannot compile either. Any other error may be about a feature that only Redis has.
const MISTAKES: [&str; 9] = [
    "without",
    "unclosed",
    "no closing bracket",
    "end of pattern",
    "must be applied",
    "min bigger",
    "invalid range",
    "look-around",
    "backreferences",
];

/// What applies a pattern.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Usage {
    /// `=~`
    Operator,
    /// `search()`
    Search,
    /// `match()`, for which the whole text must match.
    Match,
}

impl Usage {
    #[cold]
    fn invalid(self, why: impl std::fmt::Display) -> CommandError {
        let place = match self {
            Self::Operator => "behind '=~'",
            Self::Search => "in search()",
            Self::Match => "in match()",
        };
        CommandError::reply(format!("ERR invalid pattern {place}: {why}"))
    }
}

/// A compiled pattern.
pub(super) struct Pattern {
    text: Box<[u8]>,
    usage: Usage,
    /// `None` if the pattern has a mistake, and matches nothing.
    regex: Option<Regex>,
    /// An upper bound on its states; 0 if the pattern is small. `{0,300}` is unrolled into hundreds.
    large_states: usize,
}

impl Pattern {
    /// The library does not report a pattern's size, so this tries growing limits.
    fn compile(text: &[u8], usage: Usage, ignores_mistakes: bool) -> CommandResult<Self> {
        let source = String::from_utf8_lossy(text);
        let mut builder = match usage {
            Usage::Match => RegexBuilder::new(&format!("^(?:{source})$")),
            Usage::Operator | Usage::Search => RegexBuilder::new(&source),
        };
        let is_mistake = |error: String| MISTAKES.iter().any(|part| error.contains(part));
        let mut limit = SMALL_BYTES;
        let regex = loop {
            match builder.size_limit(limit).build() {
                Ok(regex) => break Some(regex),
                Err(error) if ignores_mistakes && is_mistake(error.to_string()) => break None,
                Err(_) if limit < MAX_BYTES => limit *= 2,
                Err(error) => return Err(usage.invalid(error)),
            }
        };
        Ok(Self {
            text: text.into(),
            usage,
            regex,
            large_states: match limit > SMALL_BYTES {
                true => limit / BYTES_OF_STATE,
                false => 0,
            },
        })
    }
}

impl Walk<'_, '_> {
    /// Whether the pattern is found in the text.
    pub(super) fn matches(
        &mut self,
        text: &[u8],
        pattern: &[u8],
        usage: Usage,
    ) -> CommandResult<bool> {
        let (rules, positions) = (self.rules, text.len() + 1);
        let states = pattern.len()
            + STATES_WITH_COUNTS * usize::from(pattern.contains(&b'{'))
            + STATES_OF_FUNCTION * usize::from(usage != Usage::Operator);
        self.pay(positions.saturating_mul(states) / 4)?;
        if rules.meter.is_on && pattern.len() > MAX_BYTES {
            return Err(usage.invalid("it is longer than 32 KB"));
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
            Some(compiled) if *compiled.text == *pattern && compiled.usage == usage => compiled,
            _ => {
                self.pay(states * STEPS_TO_COMPILE)?;
                let ignores_mistakes = usage != Usage::Operator || rules.is_redis_8_10();
                let compiled = Pattern::compile(pattern, usage, ignores_mistakes)?;
                // Each state has room for all groups.
                let groups = compiled.regex.as_ref().map_or(0, Regex::captures_len);
                rules
                    .meter
                    .search(compiled.large_states * (STEPS_TO_COMPILE + groups))?;
                compiled
            }
        };
        rules.meter.search(positions * compiled.large_states)?;
        // The path's budget assumes that a quarter of the states are active, but all may be.
        rules.meter.work(positions * states)?;
        let regex = self.pattern.insert(compiled).regex.as_ref();
        Ok(regex.is_some_and(|regex| regex.is_match(&String::from_utf8_lossy(text))))
    }
}
