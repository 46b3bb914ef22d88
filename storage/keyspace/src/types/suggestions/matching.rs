//! Finds the strings that begin with a prefix, or almost do.

use std::iter;
use std::ops::Bound;

use super::{Suggestion, Suggestions};

/// A string without case, with one character for each of its own. So `ß` becomes `s`, as in Redis.
///
/// Scripts see what matches, so the result must not change with the compiler's version of Unicode. A test pins it.
pub fn fold(text: &[u8]) -> String {
    String::from_utf8_lossy(text)
        .chars()
        .map(fold_letter)
        .collect()
}

fn fold_letter(letter: char) -> char {
    let lower = |it: char| it.to_lowercase().next().unwrap_or(it);
    match letter {
        _ if letter.is_ascii() => letter.to_ascii_lowercase(),
        // The dotless i is a letter of its own. Unicode still adds pairs of letters in these ranges.
        'ı'
        | '\u{1c89}'..='\u{1c8f}'
        | '\u{a7c0}'..='\u{a7ff}'
        | '\u{ab6c}'..='\u{ab6f}'
        | '\u{10000}'.. => letter,
        // The upper case joins letters with two lower forms, such as sigma.
        _ => lower(lower(letter).to_uppercase().next().unwrap_or(letter)),
    }
}

impl Suggestions {
    /// Each string whose [`fold`] begins with the folded `prefix`, once. If `is_fuzzy`, one character may be wrong, missing or added.
    ///
    /// Each `None` stands for a few lookups, so the number of items measures the work.
    pub fn matches<'a>(
        &'a self,
        prefix: &'a str,
        is_fuzzy: bool,
    ) -> impl Iterator<Item = Option<Suggestion<'a>>> {
        let mut starts = prefix
            .char_indices()
            .map(|(at, _)| at)
            .filter(move |_| is_fuzzy);
        // A mistake in the last character allows any ending.
        let (certain, _) = prefix.split_at(starts.next_back().unwrap_or(prefix.len()));
        let mistaken = starts.flat_map(move |at| self.with_mistake(prefix.split_at(at)));
        self.with_prefix(certain.to_owned())
            .map(Some)
            .chain(mistaken)
    }

    /// The fuzzy matches that begin with `stem`, and then differ from `rest` at once.
    fn with_mistake<'a>(
        &'a self,
        (stem, rest): (&'a str, &'a str),
    ) -> impl Iterator<Item = Option<Suggestion<'a>>> {
        let mut letters = rest.chars();
        let (expected, after) = (letters.next(), letters.as_str());
        let others = self
            .letters_after(stem)
            .filter(move |it| Some(*it) != expected);
        others.flat_map(move |letter| {
            // The letter replaces the expected one, is added before it, or is the next of the prefix.
            let mut endings = vec![after, rest];
            endings.extend(after.strip_prefix(letter));
            endings.sort_unstable();
            endings.dedup_by(|longer, shorter| longer.starts_with(*shorter));
            let found = endings
                .into_iter()
                .flat_map(move |ending| self.with_prefix(format!("{stem}{letter}{ending}")));
            iter::once(None).chain(found.map(Some))
        })
    }

    /// The different characters that follow `stem`, with one lookup for each.
    fn letters_after<'a>(&'a self, stem: &'a str) -> impl Iterator<Item = char> {
        let mut start = stem.as_bytes().to_vec();
        iter::from_fn(move || {
            // The strings that equal the stem come last, because of their separator.
            let rest = self
                .starting_at(&start)
                .next()?
                .folded
                .strip_prefix(stem.as_bytes())?;
            let letter = str::from_utf8(rest).ok()?.chars().next()?;
            start = format!("{stem}{letter}").into_bytes();
            *start.last_mut()? += 1;
            Some(letter)
        })
    }

    fn with_prefix(&self, prefix: String) -> impl Iterator<Item = Suggestion<'_>> {
        self.starting_at(prefix.as_bytes())
            .take_while(move |it| it.folded.starts_with(prefix.as_bytes()))
    }

    fn starting_at<'a>(&'a self, start: &[u8]) -> impl Iterator<Item = Suggestion<'a>> + use<'a> {
        let range = self
            .tree
            .range::<[u8], _>((Bound::Included(start), Bound::Unbounded));
        range.filter_map(|(key, record)| Suggestion::of(key, record))
    }
}
