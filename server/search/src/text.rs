//! Words: how a text is split, and the stems, sounds and patterns that find them.

use std::ops::Range;

use frostem::{Algorithm, Stemmer};
use rphonetic::DoubleMetaphone;

use crate::args::Grammar;
use crate::error::{Error, Result, shown};

/// The words that are not indexed, unless the schema names others.
pub(crate) const STOP_WORDS: &str = "a an and are as at be but by for if in into is it no not of on or such that the their then there these they this to was will with";

/// Longer words are their own stems.
const MOST_STEMMED_BYTES: usize = 128;

const LANGUAGES: &[(&str, Algorithm)] = &[
    ("english", Algorithm::English),
    ("arabic", Algorithm::Arabic),
    ("armenian", Algorithm::Armenian),
    ("basque", Algorithm::Basque),
    ("catalan", Algorithm::Catalan),
    ("danish", Algorithm::Danish),
    ("dutch", Algorithm::Dutch),
    ("finnish", Algorithm::Finnish),
    ("french", Algorithm::French),
    ("german", Algorithm::German),
    ("greek", Algorithm::Greek),
    ("hindi", Algorithm::Hindi),
    ("hungarian", Algorithm::Hungarian),
    ("indonesian", Algorithm::Indonesian),
    ("irish", Algorithm::Irish),
    ("italian", Algorithm::Italian),
    ("lithuanian", Algorithm::Lithuanian),
    ("nepali", Algorithm::Nepali),
    ("norwegian", Algorithm::Norwegian),
    ("portuguese", Algorithm::Portuguese),
    ("romanian", Algorithm::Romanian),
    ("russian", Algorithm::Russian),
    ("serbian", Algorithm::Serbian),
    ("spanish", Algorithm::Spanish),
    ("swedish", Algorithm::Swedish),
    ("tamil", Algorithm::Tamil),
    ("turkish", Algorithm::Turkish),
    ("yiddish", Algorithm::Yiddish),
    // Snowball has no stemmer for Malay. Redis also uses that of its closest relative.
    ("malay", Algorithm::Indonesian),
];

/// A language that has a stemmer. The default is English.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Language(u8);

impl Language {
    pub(crate) fn parse(name: &[u8], grammar: Grammar) -> Result<Self> {
        let known = LANGUAGES
            .iter()
            .position(|(it, _)| name.eq_ignore_ascii_case(it.as_bytes()));
        known
            .map(|it| Self(it as u8))
            .filter(|it| grammar >= Grammar::Level17 || it.name() != "malay")
            .ok_or_else(|| Error::unsupported(format!("The language `{}`", shown(name)).as_bytes()))
    }

    pub(crate) fn name(self) -> &'static str {
        LANGUAGES[usize::from(self.0)].0
    }

    /// Its bit in a set of languages.
    pub(crate) fn bit(self) -> u32 {
        const { assert!(LANGUAGES.len() <= 32) };
        1 << self.0
    }

    pub(crate) fn of_bits(bits: u32) -> impl Iterator<Item = Self> {
        (0..LANGUAGES.len() as u8)
            .map(Self)
            .filter(move |it| bits & it.bit() != 0)
    }

    /// The stem of a word in lower case. `None` if that is the word itself.
    pub(crate) fn stem(self, word: &[u8]) -> Option<Box<[u8]>> {
        let word = str::from_utf8(word)
            .ok()
            .filter(|it| it.len() <= MOST_STEMMED_BYTES)?;
        let stem = Stemmer::new(LANGUAGES[usize::from(self.0)].1).stem(word);
        (stem != word && !stem.is_empty()).then(|| stem.as_bytes().into())
    }
}

/// The primary code of Double Metaphone, filled up with zeros.
pub(crate) type Sound = [u8; 4];

/// How a word sounds. `None` if it has no letters that count.
pub(crate) fn sound(word: &[u8]) -> Option<Sound> {
    // As in Redis, only ASCII letters count. The library panics at some others.
    let bytes = word.iter().take(MOST_STEMMED_BYTES);
    let letters =
        String::from_iter(bytes.map(|it| if it.is_ascii() { char::from(*it) } else { '_' }));
    let code = DoubleMetaphone::default()
        .double_metaphone(&letters)
        .primary()
        .into_bytes();
    (!code.is_empty()).then(|| std::array::from_fn(|at| code.get(at).copied().unwrap_or(0)))
}

/// Whether a byte belongs to a word without a backslash before it.
pub(crate) fn is_of_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

/// Takes the word at the start of `text`, without its backslashes. It is empty if `text` begins with a separator.
pub(crate) fn take_word(text: &mut &[u8]) -> Vec<u8> {
    let mut word = Vec::new();
    loop {
        *text = match **text {
            [b'\\', byte, ref rest @ ..] => {
                word.push(byte);
                rest
            }
            [byte, ref rest @ ..] if is_of_word(byte) => {
                word.push(byte);
                rest
            }
            _ => return word,
        };
    }
}

/// The words of a text, in lower case.
pub(crate) fn words(text: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    placed_words(text).map(|(word, _)| word)
}

/// The same, each with the bytes of the text that spell it.
pub(crate) fn placed_words(text: &[u8]) -> impl Iterator<Item = (Vec<u8>, Range<usize>)> {
    let mut rest = text;
    std::iter::from_fn(move || {
        loop {
            let start = text.len() - rest.len();
            match take_word(&mut rest) {
                word if word.is_empty() => rest = rest.get(1..)?,
                word => return Some((lower_case(word), start..text.len() - rest.len())),
            }
        }
    })
}

/// Unicode's lower case, letter by letter, so that a prefix stays a prefix. Of other encodings only ASCII changes.
pub fn lower_case(mut text: Vec<u8>) -> Vec<u8> {
    match str::from_utf8(&text) {
        Ok(letters) if !letters.is_ascii() => letters
            .chars()
            .flat_map(char::to_lowercase)
            // The small sigma has two forms, and the capital one.
            .map(|it| if it == 'ς' { 'σ' } else { it })
            .collect::<String>()
            .into_bytes(),
        _ => {
            text.make_ascii_lowercase();
            text
        }
    }
}

/// The letters of a word. Bytes that are not UTF-8 are all one letter.
pub(crate) fn letters(word: &[u8]) -> Vec<char> {
    String::from_utf8_lossy(word).chars().collect()
}

/// Whether at most `most` insertions, deletions and replacements turn one word into the other.
pub(crate) fn is_near(a: &[char], b: &[char], most: usize) -> bool {
    let common = a.iter().zip(b).take_while(|(a, b)| a == b).count();
    match (&a[common..], &b[common..]) {
        (a, b) if a.len().abs_diff(b.len()) > most => false,
        ([], _) | (_, []) => true,
        (a, b) => {
            most > 0
                && [(1, 1), (1, 0), (0, 1)]
                    .iter()
                    .any(|&(in_a, in_b)| is_near(&a[in_a..], &b[in_b..], most - 1))
        }
    }
}

/// Whether a word fits a pattern in which `*` stands for any letters, and `?` for one.
pub(crate) fn fits(pattern: &[char], word: &[char]) -> bool {
    let (mut at, mut in_word, mut last_star) = (0, 0, None);
    while in_word < word.len() {
        match (pattern.get(at), last_star) {
            (Some('*'), _) => (at, last_star) = (at + 1, Some((at + 1, in_word))),
            (Some(&letter), _) if letter == '?' || letter == word[in_word] => {
                (at, in_word) = (at + 1, in_word + 1)
            }
            (_, Some((after, from))) => {
                (at, in_word, last_star) = (after, from + 1, Some((after, from + 1)))
            }
            (_, None) => return false,
        }
    }
    pattern[at..].iter().all(|letter| *letter == '*')
}
