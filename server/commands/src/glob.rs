//! Glob patterns of KEYS, SCAN and CONFIG GET: `*`, `?`, `[a-z]`, `[^x]`, `\x`.

use super::budget::Budget;
use super::error::{CommandError, CommandResult};

/// The most bytes between a star and the next. They may be compared at every position of a text.
const MAX_RUN_BYTES: usize = 4096;

/// Where matching resumes after a mismatch: at the last star. Earlier stars never need to move, so the time is at most quadratic and no
/// memory is used. Redis recurses instead, and gives up at a depth of 1000.
struct Resume {
    pattern: usize,
    text: usize,
}

/// Refuses a pattern that may take very long on a long text.
pub fn check(pattern: &[u8], budget: Budget) -> CommandResult {
    if pattern.len() <= MAX_RUN_BYTES || !budget.is_limited() {
        return Ok(());
    }
    let (mut at, mut run) = (0, None);
    while let Some(byte) = pattern.get(at) {
        at = match byte {
            b'*' => *run.insert(at + 1),
            b'[' => class(pattern, at + 1, 0).1,
            b'\\' => at + 2,
            _ => at + 1,
        };
        if run.is_some_and(|start| at - start > MAX_RUN_BYTES) {
            return Err(CommandError::reply(format!(
                "ERR the pattern would take too long: use at most {MAX_RUN_BYTES} bytes behind each *"
            )));
        }
    }
    Ok(())
}

/// Like [`matches()`], but ignores case.
pub fn matches_in_any_case(pattern: &[u8], text: &[u8]) -> bool {
    matches(&pattern.to_ascii_lowercase(), &text.to_ascii_lowercase())
}

/// True if the whole `text` matches `pattern`.
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    if text.is_empty() {
        // As in Redis's KEYS and SCAN: a lone `*` matches everything, and no other non-empty pattern matches the empty text.
        return pattern.is_empty() || pattern == b"*";
    }
    let (mut p, mut t) = (0, 0);
    let mut resume: Option<Resume> = None;
    loop {
        if let Some(b'*') = pattern.get(p) {
            p += 1;
            // Fast path: `prefix:*` is the usual ACL rule, and is tried on every key.
            if p == pattern.len() {
                return true;
            }
            resume = Some(Resume {
                pattern: p,
                text: t,
            });
            continue;
        }
        if t == text.len() && p == pattern.len() {
            return true;
        }
        let step = text.get(t).and_then(|&byte| one(pattern, p, byte));
        match (step, &mut resume) {
            (Some(next), _) => (p, t) = (next, t + 1),
            (
                None,
                Some(Resume {
                    pattern,
                    text: from,
                }),
            ) if *from < text.len() => {
                *from += 1;
                (p, t) = (*pattern, *from);
            }
            (None, _) => return false,
        }
    }
}

/// Returns where the next item of `pattern` begins, if the item at `at` matches `byte`.
fn one(pattern: &[u8], at: usize, byte: u8) -> Option<usize> {
    match *pattern.get(at)? {
        b'?' => Some(at + 1),
        b'[' => {
            let (is_in, next) = class(pattern, at + 1, byte);
            is_in.then_some(next)
        }
        b'\\' if at + 1 < pattern.len() => (pattern.get(at + 1) == Some(&byte)).then_some(at + 2),
        literal => (literal == byte).then_some(at + 1),
    }
}

/// Whether the class that begins at `at` has `byte`, and where the next item begins. A class that is not closed ends with the pattern.
fn class(pattern: &[u8], mut at: usize, byte: u8) -> (bool, usize) {
    let negated = pattern.get(at) == Some(&b'^');
    at += usize::from(negated);
    let mut found = false;
    loop {
        match (pattern.get(at), pattern.get(at + 1), pattern.get(at + 2)) {
            (None, ..) => break,
            (Some(b']'), ..) => {
                at += 1;
                break;
            }
            (Some(b'\\'), Some(&escaped), _) => {
                found |= escaped == byte;
                at += 2;
            }
            (Some(&low), Some(b'-'), Some(&high)) => {
                found |= (low.min(high)..=low.max(high)).contains(&byte);
                at += 3;
            }
            (Some(&single), ..) => {
                found |= single == byte;
                at += 1;
            }
        }
    }
    (found != negated, at)
}

#[cfg(test)]
mod tests {
    use super::matches;

    #[test]
    fn patterns() {
        for (pattern, text) in [
            ("*", ""),
            ("*", "abc"),
            ("a:*", "a:"),
            ("*b*", "abc"),
            ("h?llo", "hello"),
            ("h*llo", "heeeello"),
            ("h[ae]llo", "hallo"),
            ("h[^e]llo", "hallo"),
            ("h[a-c]llo", "hbllo"),
            ("h[c-a]llo", "hbllo"),
            ("a\\*c", "a*c"),
            ("[\\]]", "]"),
            ("a*b*c", "aXbYbZc"),
            ("[abc", "b"),
            ("", ""),
            ("a\\", "a\\"),
        ] {
            assert!(
                matches(pattern.as_bytes(), text.as_bytes()),
                "{pattern} should match {text}"
            );
        }
        for (pattern, text) in [
            ("", "a"),
            ("**", ""),
            ("a:*", "a"),
            ("a\\*", "ab"),
            ("?", ""),
            ("h[ae]llo", "hillo"),
            ("h[^e]llo", "hello"),
            ("a\\*c", "abc"),
            ("a*b*c", "aXbYbZ"),
            ("[a-c]", "d"),
            ("abc", "ab"),
            ("ab", "abc"),
        ] {
            assert!(
                !matches(pattern.as_bytes(), text.as_bytes()),
                "{pattern} should not match {text}"
            );
        }
    }

    #[test]
    fn a_hostile_pattern_ends() {
        let pattern = "a*".repeat(5_000) + "b";
        assert!(!matches(pattern.as_bytes(), "a".repeat(20_000).as_bytes()));
    }
}
