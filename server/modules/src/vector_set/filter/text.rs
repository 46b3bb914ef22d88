//! Reads values from the text of attributes and expressions.
//!
//! Redis stores any string as attributes, and reads it only up to the field that it needs. So this is no strict parser of JSON.

use std::borrow::Cow;

use super::Value;

/// The rest of a text.
#[derive(Clone, Copy)]
pub(super) struct Text<'a>(pub(super) &'a [u8]);

impl<'a> Text<'a> {
    /// Skips spaces, and returns the next byte.
    pub(super) fn peek(&mut self) -> Option<u8> {
        self.0 = self.0.trim_ascii_start();
        self.0.first().copied()
    }

    /// Takes `word` if it comes next.
    pub(super) fn take(&mut self, word: &str) -> bool {
        self.peek();
        self.0
            .strip_prefix(word.as_bytes())
            .map(|rest| self.0 = rest)
            .is_some()
    }

    /// Takes letters, digits and `others`.
    pub(super) fn word(&mut self, others: &[u8]) -> &'a [u8] {
        let len = self
            .0
            .iter()
            .take_while(|it| it.is_ascii_alphanumeric() || others.contains(it))
            .count();
        self.0.split_off(..len).unwrap_or_default()
    }

    /// Takes a string from its opening quote on. Its escapes stay.
    fn quoted(&mut self) -> Option<&'a [u8]> {
        let (quote, mut len) = (self.0.split_off_first()?, 0);
        while self.0.get(len)? != quote {
            len += 1 + usize::from(self.0[len] == b'\\');
        }
        Some(&self.0.split_off(..=len)?[..len])
    }

    fn number(&mut self) -> Option<f64> {
        let is_part = |at: &usize| match self.0[*at] {
            b'+' | b'-' => *at == 0 || matches!(self.0[at - 1], b'e' | b'E'),
            byte => matches!(byte, b'0'..=b'9' | b'.' | b'e' | b'E'),
        };
        let len = (0..self.0.len()).take_while(is_part).count();
        str::from_utf8(self.0.split_off(..len)?).ok()?.parse().ok()
    }

    /// Takes a string, a number, `true`, `false` or `null`.
    pub(super) fn scalar(&mut self) -> Option<Value<'a>> {
        match self.peek()? {
            b'"' | b'\'' => Some(Value::String(unescape(self.quoted()?))),
            b'-' | b'0'..=b'9' => self.number().map(Value::Number),
            _ => match self.word(&[]) {
                b"true" => Some(Value::Number(1.0)),
                b"false" => Some(Value::Number(0.0)),
                b"null" => Some(Value::Null),
                _ => None,
            },
        }
    }

    /// Skips a value of any depth. Returns whether it has an object.
    fn skip(&mut self) -> Option<bool> {
        let (mut depth, mut has_object) = (0_usize, false);
        loop {
            match *self.0.first()? {
                b',' | b']' | b'}' if depth == 0 => return Some(has_object),
                b'"' => {
                    self.quoted()?;
                    continue;
                }
                b'[' => depth += 1,
                b'{' => (depth, has_object) = (depth + 1, true),
                b']' | b'}' => depth -= 1,
                _ => {}
            }
            self.0 = &self.0[1..];
        }
    }

    /// Takes a value of JSON. Expressions cannot use objects.
    fn value(&mut self) -> Option<Value<'a>> {
        if self.peek()? != b'[' {
            return self.scalar();
        }
        let all = self.0;
        (!self.skip()?).then(|| Value::Array(Self(&all[1..all.len() - self.0.len()])))
    }

    /// The items of an array whose bracket was taken.
    pub(super) fn items(mut self) -> impl Iterator<Item = Value<'a>> {
        std::iter::from_fn(move || {
            self.take(",");
            self.value()
        })
    }

    /// The first field of an object that has this name.
    pub(super) fn field(mut self, name: &[u8]) -> Option<Value<'a>> {
        let mut goes_on = self.take("{");
        while goes_on && self.peek()? == b'"' {
            if self.quoted().filter(|_| self.take(":"))? == name {
                return self.value();
            }
            self.skip()?;
            goes_on = self.take(",");
        }
        None
    }
}

/// Takes `\uXXXX`.
fn code_unit(text: &mut &[u8]) -> Option<u16> {
    let (digits, rest) = text.strip_prefix(b"\\u")?.split_at_checked(4)?;
    let unit = u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()?;
    *text = rest;
    Some(unit)
}

/// Resolves the escapes of JSON, and `\'`. Any other backslash stands for itself.
fn unescape(mut text: &[u8]) -> Cow<'_, [u8]> {
    if !text.contains(&b'\\') {
        return Cow::Borrowed(text);
    }
    let mut plain = Vec::with_capacity(text.len());
    loop {
        for letter in char::decode_utf16(std::iter::from_fn(|| code_unit(&mut text))) {
            let letter = letter.unwrap_or(char::REPLACEMENT_CHARACTER);
            plain.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
        }
        let (byte, len) = match *text {
            [] => return Cow::Owned(plain),
            [b'\\', b'b', ..] => (0x08, 2),
            [b'\\', b'f', ..] => (0x0c, 2),
            [b'\\', b'n', ..] => (b'\n', 2),
            [b'\\', b'r', ..] => (b'\r', 2),
            [b'\\', b't', ..] => (b'\t', 2),
            [b'\\', byte @ (b'\\' | b'/' | b'"' | b'\''), ..] => (byte, 2),
            [byte, ..] => (byte, 1),
        };
        plain.push(byte);
        text = &text[len..];
    }
}
