//! `cjson.decode`.

use super::settings::Settings;
use super::{IS_ARRAY, MAX_DEPTH, push_null};
use crate::api::Stack;
use crate::buffer::Buffer;
use crate::numbers;
use std::ffi::c_int;

#[derive(Clone, Copy, PartialEq)]
enum Token {
    ObjectBegin,
    ObjectEnd,
    ArrayBegin,
    ArrayEnd,
    /// Its value is on the top of the stack.
    String,
    Number(f64),
    Boolean(bool),
    Null,
    Colon,
    Comma,
    End,
    /// An invalid token, with the reason.
    Error(&'static str),
}

struct Decoder<'a> {
    lua: Stack,
    settings: &'a Settings,
    /// A Lua string, so a zero byte follows it.
    json: &'a [u8],
    at: usize,
    /// The position of the last token, or of its error.
    token_at: usize,
    depth: c_int,
}

pub(super) extern "C-unwind" fn decode(lua: Stack) -> c_int {
    if lua.top() != 1 {
        lua.fail_argument(1, c"expected 1 argument");
    }
    let json = lua.check_text(1);
    if json.len() >= 2 && json[..2].contains(&0) {
        lua.fail(&[b"JSON parser does not support UTF-16 or UTF-32"]);
    }
    let mut decoder = Decoder {
        lua,
        settings: Settings::of(lua),
        json,
        at: 0,
        token_at: 0,
        depth: 0,
    };
    let token = decoder.next();
    decoder.value(token);
    match decoder.next() {
        Token::End => 1,
        token => decoder.fail("the end", token),
    }
}

impl Decoder<'_> {
    fn fail(&self, expected: &str, found: Token) -> ! {
        let (found, place) = (found.name(), self.token_at + 1);
        self.lua.fail_formatted(format_args!(
            "Expected {expected} but found {found} at character {place}"
        ))
    }

    fn byte(&self, at: usize) -> u8 {
        self.json.get(at).copied().unwrap_or(0)
    }

    fn next(&mut self) -> Token {
        self.lua.use_fuel(1);
        self.token_at = self.at;
        while matches!(self.byte(self.at), b' ' | b'\t' | b'\n' | b'\r') {
            self.at += 1;
        }
        self.lua.use_fuel((self.at - self.token_at) >> 2);
        self.token_at = self.at;
        let single = match self.byte(self.at) {
            b'{' => Token::ObjectBegin,
            b'}' => Token::ObjectEnd,
            b'[' => Token::ArrayBegin,
            b']' => Token::ArrayEnd,
            b',' => Token::Comma,
            b':' => Token::Colon,
            0 => return Token::End,
            b'"' => return self.string(),
            b'-' | b'0'..=b'9' => {
                if !self.settings.decode_invalid_numbers && self.is_invalid_number() {
                    return Token::Error("invalid number");
                }
                return self.number();
            }
            b'f' | b'i' | b'I' | b'n' | b'N' | b't' | b'+' => return self.word(),
            _ => return Token::Error("invalid token"),
        };
        self.at += 1;
        single
    }

    fn word(&mut self) -> Token {
        for (word, token) in [
            ("true", Token::Boolean(true)),
            ("false", Token::Boolean(false)),
            ("null", Token::Null),
        ] {
            if self.json[self.at..].starts_with(word.as_bytes()) {
                self.at += word.len();
                return token;
            }
        }
        if self.settings.decode_invalid_numbers && self.is_invalid_number() {
            return self.number();
        }
        Token::Error("invalid token")
    }

    /// Whether this is a number for C, but not for JSON.
    fn is_invalid_number(&self) -> bool {
        let number = &self.json[self.at..];
        if number.starts_with(b"+") {
            return true;
        }
        match number.strip_prefix(b"-").unwrap_or(number) {
            [b'0', next, ..] => matches!(next, b'x' | b'X' | b'0'..=b'9'),
            [b'1'..=b'9', ..] => false,
            word => {
                let start = word.get(..3).unwrap_or_default();
                start.eq_ignore_ascii_case(b"inf") || start.eq_ignore_ascii_case(b"nan")
            }
        }
    }

    fn number(&mut self) -> Token {
        // SAFETY: the slice ends where a Lua string ends.
        match unsafe { numbers::parse(&self.json[self.at..]) } {
            (_, 0) => Token::Error("invalid number"),
            (number, len) => {
                self.lua.use_fuel_for_bytes(len * 8);
                self.at += len;
                Token::Number(number)
            }
        }
    }

    fn string(&mut self) -> Token {
        self.at += 1;
        let mut text = Buffer::new(self.lua);
        loop {
            let rest = &self.json[self.at..];
            let plain = rest
                .iter()
                .position(|byte| matches!(byte, b'"' | b'\\' | 0));
            let plain = plain.unwrap_or(rest.len());
            self.lua.use_fuel_for_bytes(plain);
            text.add(&rest[..plain]);
            self.at += plain;
            match self.byte(self.at) {
                b'"' => break,
                b'\\' => {}
                _ => return self.fault("unexpected end of string"),
            }
            let escaped = match self.byte(self.at + 1) {
                byte @ (b'"' | b'\\' | b'/') => byte,
                b'b' => 8,
                b't' => b'\t',
                b'n' => b'\n',
                b'f' => 12,
                b'r' => b'\r',
                b'u' => match self.unicode() {
                    Some(character) => {
                        text.add(character.encode_utf8(&mut [0; 4]).as_bytes());
                        continue;
                    }
                    None => return self.fault("invalid unicode escape code"),
                },
                _ => return self.fault("invalid escape code"),
            };
            text.add(&[escaped]);
            self.at += 2;
        }
        self.at += 1;
        text.push();
        Token::String
    }

    fn fault(&mut self, what: &'static str) -> Token {
        self.token_at = self.at;
        Token::Error(what)
    }

    /// Reads `\u1234`, or a surrogate pair of two such escapes.
    fn unicode(&mut self) -> Option<char> {
        let unit = |at: usize| {
            let digits = self.json.get(at..at + 6)?.strip_prefix(b"\\u")?;
            digits.iter().try_fold(0, |unit, digit| {
                Some(unit << 4 | char::from(*digit).to_digit(16)?)
            })
        };
        let first = unit(self.at)?;
        let (code, len) = match first {
            0xD800..0xDC00 => {
                let second = unit(self.at + 6).filter(|unit| (0xDC00..0xE000).contains(unit))?;
                (0x10000 + ((first & 0x3FF) << 10 | second & 0x3FF), 12)
            }
            _ => (first, 6),
        };
        let character = char::from_u32(code)?;
        self.at += len;
        Some(character)
    }

    /// Pushes the value that begins with `token`.
    fn value(&mut self, token: Token) {
        let lua = self.lua;
        match token {
            Token::String => {}
            Token::Number(number) => lua.push_number(number),
            Token::Boolean(value) => lua.push_boolean(value),
            Token::Null => push_null(lua),
            Token::ObjectBegin => self.object(),
            Token::ArrayBegin => self.array(),
            _ => self.fail("value", token),
        }
    }

    fn descend(&mut self) {
        self.depth += 1;
        if self.depth > self.settings.decode_max_depth.min(MAX_DEPTH) || !self.lua.has_room(6) {
            let (depth, place) = (self.depth, self.at);
            self.lua.fail_formatted(format_args!(
                "Found too many nested data structures ({depth}) at character {place}"
            ));
        }
        self.lua.push_table(0, 0);
    }

    fn object(&mut self) {
        self.descend();
        let mut token = self.next();
        while token != Token::ObjectEnd {
            if token != Token::String {
                self.fail("object key string", token);
            }
            match self.next() {
                Token::Colon => {}
                token => self.fail("colon", token),
            }
            let value = self.next();
            self.value(value);
            self.lua.raw_set(-3);
            token = match self.next() {
                Token::ObjectEnd => break,
                Token::Comma => self.next(),
                token => self.fail("comma or object end", token),
            };
            if token == Token::ObjectEnd {
                self.fail("object key string", token);
            }
        }
        self.depth -= 1;
    }

    /// Gives the table on the top of the stack the metatable of arrays.
    fn mark_as_array(&self) {
        let lua = self.lua;
        lua.push_table(0, 1);
        lua.push_boolean(true);
        lua.set_field(-2, IS_ARRAY);
        lua.set_read_only(-1, true);
        lua.set_metatable(-2);
    }

    fn array(&mut self) {
        self.descend();
        if self.settings.marks_arrays {
            self.mark_as_array();
        }
        let mut token = self.next();
        let mut index = 0;
        while token != Token::ArrayEnd {
            self.value(token);
            index += 1;
            self.lua.raw_set_index(-2, index);
            token = match self.next() {
                Token::ArrayEnd => break,
                Token::Comma => self.next(),
                token => self.fail("comma or array end", token),
            };
            if token == Token::ArrayEnd {
                self.fail("value", token);
            }
        }
        self.depth -= 1;
    }
}

impl Token {
    /// The token's name in error messages.
    fn name(self) -> &'static str {
        match self {
            Token::ObjectBegin => "T_OBJ_BEGIN",
            Token::ObjectEnd => "T_OBJ_END",
            Token::ArrayBegin => "T_ARR_BEGIN",
            Token::ArrayEnd => "T_ARR_END",
            Token::String => "T_STRING",
            Token::Number(_) => "T_NUMBER",
            Token::Boolean(_) => "T_BOOLEAN",
            Token::Null => "T_NULL",
            Token::Colon => "T_COLON",
            Token::Comma => "T_COMMA",
            Token::End => "T_END",
            Token::Error(why) => why,
        }
    }
}
