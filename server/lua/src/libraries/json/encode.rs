//! `cjson.encode`.

use super::settings::{InvalidNumbers, Settings};
use super::{IS_ARRAY, MAX_DEPTH};
use crate::Edition;
use crate::api::{Kind, Stack};
use crate::buffer::Buffer;
use crate::numbers;
use std::ffi::c_int;

struct Encoder<'a> {
    lua: Stack,
    settings: &'a Settings,
    json: Buffer,
    depth: c_int,
}

pub(super) extern "C-unwind" fn encode(lua: Stack) -> c_int {
    if lua.top() != 1 {
        lua.fail_argument(1, c"expected 1 argument");
    }
    let mut encoder = Encoder {
        lua,
        settings: Settings::of(lua),
        json: Buffer::new(lua),
        depth: 0,
    };
    lua.push_copy(1);
    encoder.value();
    encoder.json.push();
    1
}

impl Encoder<'_> {
    fn fail(&self, index: c_int, why: &str) -> ! {
        let (lua, kind) = (self.lua, self.lua.kind(index).name());
        lua.fail_formatted(format_args!("Cannot serialise {kind}: {why}"))
    }

    /// Encodes the value on the top of the stack, and pops it.
    fn value(&mut self) {
        let lua = self.lua;
        lua.use_fuel(1);
        match lua.kind(-1) {
            Kind::String => self.string(-1),
            Kind::Number => self.number(-1),
            Kind::Boolean if lua.boolean(-1) => self.json.add(b"true"),
            Kind::Boolean => self.json.add(b"false"),
            Kind::Table => self.table(),
            Kind::Nil => self.json.add(b"null"),
            Kind::LightUserdata if lua.userdata(-1).is_null() => self.json.add(b"null"),
            _ => self.fail(-1, "type not supported"),
        }
        lua.pop(1);
    }

    fn string(&mut self, index: c_int) {
        let text = self.lua.text(index).unwrap_or_default();
        self.lua.use_fuel_for_bytes(text.len() * 4);
        self.json.add(b"\"");
        let mut rest = text;
        while let Some(at) = rest.iter().position(|byte| escape(*byte).is_some()) {
            self.json.add(&rest[..at]);
            match escape(rest[at]) {
                Some(b'u') => {
                    let digit = |value: u8| b"0123456789abcdef"[usize::from(value)];
                    self.json.add(b"\\u00");
                    self.json.add(&[digit(rest[at] >> 4), digit(rest[at] & 15)]);
                }
                letter => self.json.add(&[b'\\', letter.unwrap_or_default()]),
            }
            rest = &rest[at + 1..];
        }
        self.json.add(rest);
        self.json.add(b"\"");
    }

    fn number(&mut self, index: c_int) {
        let number = self.lua.number(index);
        if !number.is_finite() {
            match self.settings.encode_invalid_numbers {
                InvalidNumbers::Refused => self.fail(index, "must not be NaN or Inf"),
                InvalidNumbers::Null => return self.json.add(b"null"),
                InvalidNumbers::Written if number.is_nan() => return self.json.add(b"nan"),
                InvalidNumbers::Written => {}
            }
        }
        let text = numbers::Text::new(number, self.settings.number_precision.into());
        self.json.add(text.as_bytes());
    }

    fn table(&mut self) {
        self.depth += 1;
        if self.depth > self.settings.encode_max_depth.min(MAX_DEPTH) || !self.lua.has_room(6) {
            let depth = self.depth;
            self.lua.fail_formatted(format_args!(
                "Cannot serialise, excessive nesting ({depth})"
            ));
        }
        if self.is_marked_as_array() {
            self.array(self.lua.length(-1) as c_int);
        } else {
            match self.array_length() {
                Some(len) if len > 0 => self.array(len),
                _ => self.object(),
            }
        }
        self.depth -= 1;
    }

    /// Whether the metatable of the table on the top of the stack marks it as an array. The field is read raw: a metamethod could encode
    /// again, and so nest deeper than [`MAX_DEPTH`].
    fn is_marked_as_array(&self) -> bool {
        let lua = self.lua;
        if lua.edition() < Edition::Third || !lua.get_metafield(-1, IS_ARRAY) {
            return false;
        }
        let is_marked = lua.boolean(-1);
        lua.pop(1);
        is_marked
    }

    /// The highest index of the table on the top of the stack; `None` if it has other keys.
    fn array_length(&self) -> Option<c_int> {
        let lua = self.lua;
        let (mut highest, mut count) = (0.0, 0.0);
        lua.push_nil();
        while lua.next(-2) {
            lua.use_fuel(1);
            lua.pop(1);
            let key = lua.number(-1);
            if lua.kind(-1) != Kind::Number || key < 1.0 || key.fract() != 0.0 {
                lua.pop(1);
                return None;
            }
            highest = f64::max(highest, key);
            count += 1.0;
        }
        let ratio = f64::from(self.settings.sparse_ratio);
        if ratio > 0.0 && highest > count * ratio && highest > f64::from(self.settings.sparse_safe)
        {
            if !self.settings.sparse_convert {
                self.fail(-1, "excessively sparse array");
            }
            return None;
        }
        Some(highest as c_int)
    }

    fn array(&mut self, len: c_int) {
        self.json.add(b"[");
        for index in 1..=len {
            if index > 1 {
                self.json.add(b",");
            }
            self.lua.raw_get_index(-1, index);
            self.value();
        }
        self.json.add(b"]");
    }

    fn object(&mut self) {
        let lua = self.lua;
        self.json.add(b"{");
        let mut is_first = true;
        lua.push_nil();
        while lua.next(-2) {
            if !is_first {
                self.json.add(b",");
            }
            is_first = false;
            match lua.kind(-2) {
                Kind::Number => {
                    self.json.add(b"\"");
                    self.number(-2);
                    self.json.add(b"\"");
                }
                Kind::String => self.string(-2),
                _ => self.fail(-2, "table key must be a number or string"),
            }
            self.json.add(b":");
            self.value();
        }
        self.json.add(b"}");
    }
}

/// The character after the backslash, if `byte` must be escaped.
fn escape(byte: u8) -> Option<u8> {
    match byte {
        b'"' | b'\\' | b'/' => Some(byte),
        8 => Some(b'b'),
        b'\t' => Some(b't'),
        b'\n' => Some(b'n'),
        12 => Some(b'f'),
        b'\r' => Some(b'r'),
        0..32 | 127 => Some(b'u'),
        _ => None,
    }
}
