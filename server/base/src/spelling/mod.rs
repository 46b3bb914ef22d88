//! Finds the word that was meant, for "did you mean".

/// More edits than this make another word.
const MOST_EDITS: usize = 3;

/// The closest of the `known` words, which are in lower case. It is at most one edit away for every three letters.
pub(crate) fn closest<'k>(word: &str, known: impl IntoIterator<Item = &'k str>) -> Option<&'k str> {
    let word = word.to_ascii_lowercase().replace('_', "-");
    let most = (word.len() / 3).min(MOST_EDITS);
    let near = known
        .into_iter()
        .filter(|it| it.len().abs_diff(word.len()) <= most);
    let edits = near.map(|it| (strsim::osa_distance(&word, it), it));
    edits
        .min()
        .filter(|(edits, _)| *edits <= most)
        .map(|(_, it)| it)
}
