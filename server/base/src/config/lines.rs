//! The lines of redis.conf: words separated by blanks. `"Double"` quotes allow escapes, and `'single'` quotes do not.

/// Splits a line into words. `None` when a quote is not closed or something follows a closing quote directly.
pub fn split(line: &str) -> Option<Vec<String>> {
    let mut words = Vec::new();
    let mut rest = line.trim_start();
    while !rest.is_empty() {
        let mut word = Vec::new();
        rest = word_of(rest, &mut word)?.trim_start();
        words.push(String::from_utf8(word).ok()?);
    }
    Some(words)
}

/// Reads one word from the start of `text` into `word`, and returns the rest.
fn word_of<'a>(text: &'a str, word: &mut Vec<u8>) -> Option<&'a str> {
    let bytes = text.as_bytes();
    let mut at = 0;
    while let Some(&byte) = bytes.get(at) {
        match byte {
            b'"' | b'\'' => {
                let rest = resp::unquote(&bytes[at..], word)?;
                // The closing quote must end the word.
                let ends_word = rest.first().is_none_or(u8::is_ascii_whitespace);
                return text.get(text.len() - rest.len()..).filter(|_| ends_word);
            }
            _ if byte.is_ascii_whitespace() => break,
            _ => word.push(byte),
        }
        at += 1;
    }
    text.get(at..)
}

/// Writes one value so that [`split`] reads it back: in quotes only when it must be.
pub fn quote(value: &str) -> String {
    let plain = |c: char| c.is_alphanumeric() || "-_./:@,*+=%^~?!&$;()[]{}<>|".contains(c);
    if !value.is_empty() && !value.starts_with('#') && value.chars().all(plain) {
        return value.to_owned();
    }
    let mut text = String::with_capacity(value.len() + 2);
    text.push('"');
    for c in value.chars() {
        match c {
            '"' | '\\' => text.extend(['\\', c]),
            '\n' => text.push_str("\\n"),
            '\r' => text.push_str("\\r"),
            '\t' => text.push_str("\\t"),
            c if c.is_ascii_control() => text.push_str(&format!("\\x{:02x}", c as u32)),
            c => text.push(c),
        }
    }
    text.push('"');
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn words(line: &str) -> Option<Vec<String>> {
        split(line)
    }

    #[test]
    fn words_and_quotes() {
        let cases: [(&str, Option<&[&str]>); 12] = [
            ("", Some(&[])),
            ("  port\t6379  ", Some(&["port", "6379"])),
            (r#"save """#, Some(&["save", ""])),
            (
                r#"requirepass "a b\"c\\\x41\n""#,
                Some(&["requirepass", "a b\"c\\A\n"]),
            ),
            (
                r"requirepass 'a \n b\'c'",
                Some(&["requirepass", r"a \n b'c"]),
            ),
            (r#"a "\xzz""#, Some(&["a", "xzz"])),
            (r#"a "b"#, None),
            ("a 'b", None),
            (r#"a "b"c"#, None),
            (r#"a "\"#, None),
            (
                r#"dir "/var/lib/schlüssel""#,
                Some(&["dir", "/var/lib/schlüssel"]),
            ),
            (r#"a "\xff""#, None),
        ];
        for (line, expected) in cases {
            let expected = expected.map(|words| {
                words
                    .iter()
                    .map(|word| (*word).to_owned())
                    .collect::<Vec<_>>()
            });
            assert_eq!(words(line), expected, "{line}");
        }
    }

    proptest! {
        #[test]
        fn quoted_words_round_trip(value in any::<String>()) {
            prop_assert_eq!(split(&format!("name {}", quote(&value))), Some(vec!["name".to_owned(), value]));
        }

        #[test]
        fn no_line_panics(line in any::<String>()) {
            let _ = split(&line);
        }
    }
}
