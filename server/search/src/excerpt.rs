//! HIGHLIGHT and SUMMARIZE: marks the words of a query in a text, and cuts the text down to the fragments around them.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use crate::args::Args;
use crate::error::{Error, Result};
use crate::request::MAX_LOADS;
use crate::source::Meter;
use crate::text;

/// Matches that are at most this many words apart share a fragment.
const NEAR_WORDS: usize = 8;
/// LEN counts words of this size.
const WORD_BYTES: usize = 6;

/// The options of SUMMARIZE.
#[derive(Clone, Debug)]
struct Summary {
    fragments: usize,
    /// The words of a fragment besides its matches.
    words: usize,
    separator: Bytes,
}

/// What becomes of one field.
#[derive(Clone, Debug, Default)]
pub(crate) struct Style {
    /// What stands before and after each match.
    tags: Option<[Bytes; 2]>,
    summary: Option<Summary>,
}

/// All options HIGHLIGHT and SUMMARIZE of a search.
#[derive(Debug, Default)]
pub(crate) struct Excerpts {
    /// The fields that they name, in order.
    pub(crate) named: Vec<(Bytes, Style)>,
    of_all: Style,
}

/// A word of the query in a text.
pub(crate) struct Match {
    pub(crate) bytes: Range<usize>,
    /// The indexed words before it.
    pub(crate) position: usize,
    /// The number of the query's word.
    pub(crate) word: usize,
    pub(crate) rarity: f64,
}

impl Style {
    /// Its options, and those of `other` that it lacks.
    fn or(&self, other: &Self) -> Self {
        Self {
            tags: self.tags.clone().or(other.tags.clone()),
            summary: self.summary.clone().or(other.summary.clone()),
        }
    }

    fn parse(is_highlight: bool, args: &mut Args<'_, '_>) -> Result<Self> {
        let text = |args: &mut Args<'_, '_>| args.bytes().map(Bytes::copy_from_slice);
        if is_highlight {
            let tags = match args.flag("TAGS") {
                true => [text(args)?, text(args)?],
                false => ["<b>".into(), "</b>".into()],
            };
            return Ok(Self {
                tags: Some(tags),
                summary: None,
            });
        }
        let mut summary = Summary {
            fragments: 3,
            words: 20,
            separator: "... ".into(),
        };
        while let Some(option) = args.any_flag(&["FRAGS", "LEN", "SEPARATOR"]) {
            match option {
                "FRAGS" => summary.fragments = args.integer(0..=u32::MAX as usize)?,
                "LEN" => summary.words = args.integer(0..=u32::MAX as usize)?,
                _ => summary.separator = text(args)?,
            }
        }
        Ok(Self {
            tags: None,
            summary: Some(summary),
        })
    }

    /// The text for the reply. `matches` are in order.
    pub(crate) fn apply(
        &self,
        text: &[u8],
        matches: &[Match],
        meter: &mut Meter<'_>,
    ) -> Result<Vec<u8>> {
        let added = self
            .tags
            .iter()
            .flatten()
            .chain(self.summary.iter().map(|it| &it.separator));
        let most = matches
            .len()
            .saturating_mul(added.map(Bytes::len).sum())
            .saturating_add(3 * text.len());
        meter.hold(most)?;
        meter.release(most);
        Ok(match &self.summary {
            None => self.marked(text, 0..text.len(), matches),
            Some(summary) if matches.is_empty() => summary.beginning(text),
            Some(summary) => {
                let (fragments, mut result) = (summary.best(matches), Vec::new());
                for (nth, fragment) in fragments.iter().enumerate() {
                    let earliest = nth.checked_sub(1).map_or(0, |it| span(fragments[it]).end);
                    let latest = fragments
                        .get(nth + 1)
                        .map_or(text.len(), |it| span(it).start);
                    let bytes = summary.with_context(text, fragment, earliest..latest);
                    result.extend(single_spaced(&self.marked(text, bytes, fragment)));
                    result.extend(&summary.separator);
                }
                result
            }
        })
    }

    /// Some `bytes` of a text, with tags around the matches in them.
    fn marked(&self, text: &[u8], bytes: Range<usize>, matches: &[Match]) -> Vec<u8> {
        let ([open, close], mut at, mut result) = (
            self.tags.clone().unwrap_or_default(),
            bytes.start,
            Vec::new(),
        );
        for Match { bytes, .. } in matches {
            for piece in [&text[at..bytes.start], &open, &text[bytes.clone()], &close] {
                result.extend(piece);
            }
            at = bytes.end;
        }
        result.extend(&text[at..bytes.end]);
        result
    }
}

/// The bytes from the first match to the last.
fn span(fragment: &[Match]) -> Range<usize> {
    fragment[0].bytes.start..fragment[fragment.len() - 1].bytes.end
}

fn single_spaced(text: &[u8]) -> impl Iterator<Item = u8> {
    text.chunk_by(|a, b| a.is_ascii_whitespace() && b.is_ascii_whitespace())
        .map(|it| {
            if it[0].is_ascii_whitespace() {
                b' '
            } else {
                it[0]
            }
        })
}

/// Where a fragment may be cut. As in Redis, the end of a line is no such place.
fn is_boundary(byte: &u8) -> bool {
    !text::is_of_word(*byte) && !b"\\\r\n".contains(byte)
}

impl Summary {
    /// The fragments with the most and rarest different words, in the order of the text.
    fn best<'m>(&self, matches: &'m [Match]) -> Vec<&'m [Match]> {
        let worth = |fragment: &[Match]| -> f64 {
            BTreeMap::from_iter(fragment.iter().map(|it| (it.word, it.rarity)))
                .values()
                .sum()
        };
        let fragments = matches.chunk_by(|a, b| b.position - a.position <= NEAR_WORDS);
        let mut ranked = Vec::from_iter(fragments.map(|it| (worth(it), it)));
        ranked.sort_by(|a, b| b.0.total_cmp(&a.0));
        ranked.truncate(self.fragments);
        ranked.sort_by_key(|(_, it)| it[0].position);
        ranked.into_iter().map(|(_, it)| it).collect()
    }

    /// The bytes of a fragment and of the whole words around it, within `limits`.
    fn with_context(&self, text: &[u8], fragment: &[Match], limits: Range<usize>) -> Range<usize> {
        let between =
            fragment[fragment.len() - 1].position - fragment[0].position + 1 - fragment.len();
        let (Range { start, end }, reach) = (
            span(fragment),
            self.words.saturating_sub(between) / 2 * WORD_BYTES,
        );
        if self.words <= between {
            return start..end;
        }
        // The outermost word on each side may be cut, so it is left out.
        fn whole<'t>(inwards: impl Iterator<Item = &'t u8>) -> usize {
            inwards
                .skip_while(|it| !is_boundary(it))
                .skip_while(|it| is_boundary(it))
                .count()
        }
        let before = &text[start.saturating_sub(reach).max(limits.start)..start];
        let after = &text[end..((end + reach).min(limits.end) + 1).min(text.len())];
        start - whole(before.iter())..end + whole(after.iter().rev()).max(after.len().min(1))
    }

    /// The summary of a text without a match.
    fn beginning(&self, text: &[u8]) -> Vec<u8> {
        let bytes = (self.words * self.fragments + 1).saturating_mul(WORD_BYTES);
        let end = match text.get(..bytes) {
            Some(start) => start.iter().rposition(is_boundary).map_or_else(
                || start.utf8_chunks().next().map_or(0, |it| it.valid().len()),
                |it| it + 1,
            ),
            None => text.len(),
        };
        single_spaced(text[..end].trim_ascii_end()).collect()
    }
}

impl Excerpts {
    /// Takes the arguments after HIGHLIGHT or SUMMARIZE.
    pub(crate) fn parse(&mut self, option: &str, args: &mut Args<'_, '_>) -> Result {
        let bad = |_| Error::argument(format!("Bad arguments for {option}"));
        let names = if args.flag("FIELDS") {
            args.list().map_err(bad)?.rest()
        } else {
            &[]
        };
        let style = Style::parse(option == "HIGHLIGHT", args).map_err(bad)?;
        if self.named.len() + names.len() > MAX_LOADS {
            return Err(Error::too_many_fields());
        }
        if names.is_empty() {
            self.of_all = style.or(&self.of_all);
        }
        self.named.extend(
            names
                .iter()
                .map(|it| (Bytes::copy_from_slice(it), style.clone())),
        );
        Ok(())
    }

    /// The style of a field, which has one name in the reply and one in the schema. `None` if it stays as it is.
    pub(crate) fn style(&self, names: [&Bytes; 2]) -> Option<Style> {
        let own = self.named.iter().filter(|(it, _)| names.contains(&it));
        Some(own.fold(self.of_all.clone(), |before, (_, style)| style.or(&before)))
            .filter(|it| it.tags.is_some() || it.summary.is_some())
    }
}
