//! Splits the text of a script into Lua's tokens. It accepts any text: the compiler reports errors.

/// A token. Comments have none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Token<'s> {
    /// A name or a keyword.
    Name(&'s [u8]),
    /// A number, or the content of a string with its escapes.
    Literal(&'s [u8]),
    /// An operator or punctuation.
    Sign(&'s [u8]),
}

/// The signs of more than one character, the longest first.
const LONG_SIGNS: [&[u8]; 6] = [b"...", b"..", b"==", b"~=", b"<=", b">="];

/// The tokens of a script or library.
pub(super) fn of(source: &[u8]) -> Vec<Token<'_>> {
    let mut rest = match source.starts_with(b"#!") {
        true => after_line(source),
        false => source,
    };
    let mut tokens = Vec::new();
    while let Some((token, after)) = next(rest.trim_ascii_start()) {
        tokens.extend(token);
        rest = after;
    }
    tokens
}

/// The first token or comment, and the text after it.
fn next(text: &[u8]) -> Option<(Option<Token<'_>>, &[u8])> {
    let is_of_word = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
    let (token, rest) = match *text.first()? {
        b'-' if text.starts_with(b"--") => {
            let rest = long_string(&text[2..]).map_or_else(|| after_line(text), |(_, rest)| rest);
            return Some((None, rest));
        }
        b'\'' | b'"' => quoted(text),
        b'0'..=b'9' => {
            let (number, rest) = leading(text, |byte| is_of_word(byte) || *byte == b'.');
            (Token::Literal(number), rest)
        }
        first if is_of_word(&first) => {
            let (name, rest) = leading(text, is_of_word);
            (Token::Name(name), rest)
        }
        _ => long_string(text).unwrap_or_else(|| {
            let long = LONG_SIGNS.iter().find(|sign| text.starts_with(sign));
            let (sign, rest) = text.split_at(long.map_or(1, |sign| sign.len()));
            (Token::Sign(sign), rest)
        }),
    };
    Some((Some(token), rest))
}

fn leading(text: &[u8], belongs: impl Fn(&u8) -> bool) -> (&[u8], &[u8]) {
    text.split_at(text.iter().take_while(|byte| belongs(byte)).count())
}

fn after_line(text: &[u8]) -> &[u8] {
    leading(text, |byte| !matches!(byte, b'\n' | b'\r')).1
}

fn quoted(text: &[u8]) -> (Token<'_>, &[u8]) {
    let mut end = 1;
    while end < text.len() && text[end] != text[0] {
        end += 1 + usize::from(text[end] == b'\\');
    }
    let rest = text.get(end + 1..).unwrap_or_default();
    (Token::Literal(&text[1..end.min(text.len())]), rest)
}

/// A string such as `[==[text]==]`.
fn long_string(text: &[u8]) -> Option<(Token<'_>, &[u8])> {
    let (level, rest) = leading(text.strip_prefix(b"[")?, |byte| *byte == b'=');
    let (content, close) = (rest.strip_prefix(b"[")?, [b"]", level, b"]"].concat());
    let end = content.windows(close.len()).position(|it| it == close);
    let (content, rest) = content.split_at(end.unwrap_or(content.len()));
    Some((
        Token::Literal(content),
        rest.get(close.len()..).unwrap_or_default(),
    ))
}
