//! Converts a command's reply to a Lua value.
//!
//! | reply | Lua |
//! |---|---|
//! | string, integer | string, number |
//! | status, error | table with `ok`, `err` |
//! | array | table |
//! | map, set | table with `map`, `set`, whose keys are the elements of a set |
//! | double, big number | table with `double`, `big_number` |
//! | verbatim string | table with `verbatim_string`, which has `format` and `string` |
//! | boolean | boolean |
//! | null | `false` in RESP2, `nil` in RESP3 |

use crate::api::Stack;
use crate::errors;
use resp::Protocol;

/// No command's reply is nested deeper. It bounds the recursion here.
const MAX_DEPTH: usize = 100;

/// Fuel for an element of a reply: the host has found and written it, and Lua converts it to a value.
const FUEL_PER_ELEMENT: usize = 20;

/// The bytes of a reply that are not yet read.
///
/// The host wrote them, so a malformed reply is the server's fault. It only ends the script with an error.
struct Reader<'a> {
    lua: Stack,
    rest: &'a [u8],
}

/// Pushes the value for `reply`.
pub(crate) fn push(lua: Stack, reply: &[u8]) {
    Reader { lua, rest: reply }.value(0);
}

impl<'a> Reader<'a> {
    fn malformed(&self) -> ! {
        errors::fail(self.lua, b"malformed reply to a command")
    }

    fn take(&mut self, len: usize) -> &'a [u8] {
        let Some((taken, rest)) = self.rest.split_at_checked(len) else {
            self.malformed();
        };
        self.rest = rest;
        taken
    }

    fn line(&mut self) -> &'a [u8] {
        let Some(end) = self.rest.iter().position(|byte| *byte == b'\r') else {
            self.malformed();
        };
        let line = self.take(end);
        self.take(2);
        line
    }

    fn integer(&mut self) -> i64 {
        let line = self.line();
        let (is_negative, digits) = match line {
            [b'-', digits @ ..] => (true, digits),
            digits => (false, digits),
        };
        let value = digits.iter().fold(0i64, |value, digit| {
            value
                .wrapping_mul(10)
                .wrapping_add(i64::from(digit.wrapping_sub(b'0')))
        });
        if is_negative {
            value.wrapping_neg()
        } else {
            value
        }
    }

    /// A string's bytes, or `None` for a null.
    fn bulk(&mut self) -> Option<&'a [u8]> {
        let len = usize::try_from(self.integer()).ok()?;
        let bytes = self.take(len);
        self.take(2);
        Some(bytes)
    }

    /// Pushes one value. RESP3's null is pushed as `nil`.
    fn value(&mut self, depth: usize) {
        let lua = self.lua;
        if depth > MAX_DEPTH || !lua.has_room(8) {
            self.malformed();
        }
        if depth > 0 {
            lua.use_fuel_since_second(FUEL_PER_ELEMENT);
        }
        match self.take(1)[0] {
            b'$' => match self.bulk() {
                Some(bytes) => lua.push(bytes),
                None => lua.push_boolean(false),
            },
            b':' => lua.push_number(self.integer() as f64),
            b'+' => self.field(c"ok", |reader| lua.push(reader.line())),
            b'-' => {
                let line = self.line();
                errors::push_coded_error(lua, line);
                errors::mark_counted(lua);
            }
            b'*' => match usize::try_from(self.integer()) {
                Ok(len) => self.array(len, depth),
                Err(_) => lua.push_boolean(false),
            },
            b'%' => self.field(c"map", |reader| reader.map(depth)),
            b'~' => self.field(c"set", |reader| reader.set(depth)),
            b'_' => {
                self.line();
                lua.push_nil();
            }
            b'#' => lua.push_boolean(self.line() == b"t"),
            b',' => self.field(c"double", |reader| {
                let value = std::str::from_utf8(reader.line())
                    .ok()
                    .and_then(|text| text.parse().ok());
                lua.push_number(value.unwrap_or(f64::NAN));
            }),
            b'(' => self.field(c"big_number", |reader| lua.push(reader.line())),
            b'=' => self.field(c"verbatim_string", Self::verbatim),
            b'|' => {
                // Scripts don't see attributes.
                for _ in 0..self.integer().saturating_mul(2) {
                    self.value(depth + 1);
                    lua.pop(1);
                }
                self.value(depth + 1);
            }
            _ => self.malformed(),
        }
    }

    /// Pushes a table with one field, whose value `push_value` pushes.
    fn field(&mut self, name: &std::ffi::CStr, push_value: impl FnOnce(&mut Self)) {
        self.lua.push_table(0, 1);
        push_value(self);
        self.lua.set_field(-2, name);
    }

    // The size of a new table decides the order of `pairs` and, if there are gaps, the length. So tables grow as in Redis. A RESP2 array
    // has no gaps.

    fn array(&mut self, len: usize, depth: usize) {
        let is_without_gaps = self.lua.call().protocol == Protocol::Resp2;
        let size = if is_without_gaps {
            len.min(self.rest.len())
        } else {
            0
        };
        self.lua.push_table(size, 0);
        for index in 1..=len {
            self.value(depth + 1);
            self.lua.raw_set_index(-2, index as i32);
        }
    }

    fn map(&mut self, depth: usize) {
        let pairs = self.integer() as usize;
        self.lua.push_table(0, 0);
        for _ in 0..pairs {
            self.value(depth + 1);
            self.value(depth + 1);
            self.lua.raw_set(-3);
        }
    }

    fn set(&mut self, depth: usize) {
        let len = self.integer() as usize;
        self.lua.push_table(0, 0);
        for _ in 0..len {
            self.value(depth + 1);
            self.lua.push_boolean(true);
            self.lua.raw_set(-3);
        }
    }

    fn verbatim(&mut self) {
        let text = self.bulk().unwrap_or_default();
        let Some((format, text)) = text.split_at_checked(4) else {
            self.malformed();
        };
        self.lua.push_table(0, 0);
        self.lua.push(text);
        self.lua.set_field(-2, c"string");
        self.lua.push(&format[..3]);
        self.lua.set_field(-2, c"format");
    }
}
