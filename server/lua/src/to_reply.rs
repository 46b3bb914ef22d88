//! Converts the value that a script returns to its reply.
//!
//! | Lua | reply |
//! |---|---|
//! | string | bulk string |
//! | number | integer, without its fraction |
//! | boolean | after `redis.setresp(3)` a boolean, else 1 and null |
//! | table with `err`, `ok` | error, status |
//! | table with `double`, `big_number`, `verbatim_string`, `map`, `set` | that kind |
//! | other table | array of the elements 1, 2 … up to the first `nil` |
//! | everything else | null |
//!
//! Tables may be nested as deep as Lua's stack allows. So unfinished tables are kept in a list, not on the Rust stack.

use crate::api::{Kind, Stack};
use crate::errors;
use resp::{Mark, Protocol, Writer};
use std::ffi::c_int;

/// A longer reply is an error. Otherwise a few tables with many references to each other could fill the memory.
const MAX_BYTES: usize = 512 << 20;

/// A partly written table. It is on the stack. Unless it is an array, its last key lies above it.
#[derive(Clone, Copy)]
pub(crate) enum Open {
    Array {
        next: c_int,
        len: c_int,
    },
    /// A key comes next.
    Map,
    /// The value of the last key comes next. It lies above the key.
    MapValue,
    Set,
}

/// The reply would be longer than [`MAX_BYTES`], or than the host allows.
pub(crate) struct TooLong;

/// A reply that is being written.
pub(crate) struct Answer<'a, 'b> {
    pub(crate) lua: Stack,
    pub(crate) reply: &'a mut Writer<'b>,
    /// Where the reply begins.
    pub(crate) start: Mark,
    /// The limit from [`crate::Host::max_bytes`].
    pub(crate) max_bytes: usize,
    /// The protocol that `redis.setresp` chose.
    pub(crate) protocol: Protocol,
    pub(crate) open: &'a mut Vec<Open>,
}

impl Answer<'_, '_> {
    /// Writes the value on the top of the stack, and pops it.
    pub(crate) fn write(&mut self) -> Result<(), TooLong> {
        let lua = self.lua;
        self.open.clear();
        self.value();
        while let Some(open) = self.open.pop() {
            lua.use_fuel(1);
            if self.reply.since(self.start).len() > MAX_BYTES.min(self.max_bytes) {
                return Err(TooLong);
            }
            match open {
                Open::Array { next, len } if next <= len => {
                    self.open.push(Open::Array {
                        next: next + 1,
                        len,
                    });
                    lua.raw_get_index(-1, next);
                    self.value();
                }
                Open::Map if lua.next(-2) => {
                    self.open.push(Open::MapValue);
                    lua.push_copy(-2);
                    self.value();
                }
                Open::MapValue => {
                    self.open.push(Open::Map);
                    self.value();
                }
                Open::Set if lua.next(-2) => {
                    self.open.push(Open::Set);
                    lua.pop(1);
                    lua.push_copy(-1);
                    self.value();
                }
                // The last key is already gone.
                Open::Array { .. } | Open::Map | Open::Set => lua.pop(1),
            }
        }
        Ok(())
    }

    /// Writes the value on the top of the stack, and pops it. A table with elements stays, and becomes the innermost open table.
    fn value(&mut self) {
        let lua = self.lua;
        if !lua.has_room(5) {
            self.reply.error("ERR reached lua stack limit");
            return lua.pop(1);
        }
        match lua.kind(-1) {
            Kind::String => self.bulk(lua.text(-1).unwrap_or_default()),
            Kind::Number => self.reply.integer(lua.integer(-1)),
            Kind::Boolean => match (self.protocol, lua.boolean(-1)) {
                (Protocol::Resp3, value) => self.reply.boolean(value),
                (Protocol::Resp2, true) => self.reply.integer(1),
                (Protocol::Resp2, false) => self.reply.null(),
            },
            Kind::Table => return self.table(),
            _ => self.reply.null(),
        }
        lua.pop(1);
    }

    fn bulk(&mut self, text: &[u8]) {
        self.lua.use_fuel_for_bytes(text.len());
        self.reply.bulk(text);
    }

    fn table(&mut self) {
        let lua = self.lua;
        let table = lua.top();
        if lua.is_plain_array(table) {
            return self.array(table);
        }
        if self.push_field(table, b"err", Kind::String) {
            self.reply
                .error_bytes(errors::until_zero(lua.text(-1).unwrap_or_default()));
        } else if self.push_field(table, b"ok", Kind::String) {
            self.line(b"+", errors::until_zero(lua.text(-1).unwrap_or_default()));
        } else if self.push_field(table, b"double", Kind::Number) {
            self.reply.double(lua.number(-1));
        } else if self.push_field(table, b"big_number", Kind::String) {
            let digits = lua.text(-1).unwrap_or_default();
            match self.reply.protocol() {
                Protocol::Resp2 => {
                    let lines: Vec<_> = digits.split(is_line_end).collect();
                    self.reply.bulk(&lines.join(&b' '));
                }
                Protocol::Resp3 => self.line(b"(", digits),
            }
        } else if !self.verbatim(table) {
            return self.elements(table);
        }
        lua.set_top(table - 1);
    }

    /// Pushes a field, if it is of that kind.
    fn push_field(&mut self, table: c_int, name: &[u8], kind: Kind) -> bool {
        self.lua.raw_get_field(table, name);
        let is_there = self.lua.kind(-1) == kind;
        if !is_there {
            self.lua.pop(1);
        }
        is_there
    }

    /// Writes a one-line reply of type `kind`. Line ends in the text become spaces.
    fn line(&mut self, kind: &[u8], text: &[u8]) {
        self.reply.raw(kind);
        for (index, chunk) in text.split(is_line_end).enumerate() {
            if index > 0 {
                self.reply.raw(b" ");
            }
            self.reply.raw(chunk);
        }
        self.reply.raw(b"\r\n");
    }

    /// Returns false if the table is not a verbatim string.
    fn verbatim(&mut self, table: c_int) -> bool {
        let lua = self.lua;
        if !self.push_field(table, b"verbatim_string", Kind::Table) {
            return false;
        }
        if self.push_field(table + 1, b"format", Kind::String)
            && self.push_field(table + 1, b"string", Kind::String)
        {
            let format = std::str::from_utf8(lua.text(-2).unwrap_or_default()).unwrap_or_default();
            self.reply
                .verbatim(format, lua.text(-1).unwrap_or_default());
            return true;
        }
        lua.set_top(table);
        false
    }

    /// Writes the number of elements, and leaves the elements to [`Answer::write`].
    fn elements(&mut self, table: c_int) {
        let lua = self.lua;
        for (name, open) in [(b"map", Open::Map), (b"set", Open::Set)] {
            if !self.push_field(table, name, Kind::Table) {
                continue;
            }
            lua.replace(table);
            let mut len = 0;
            lua.push_nil();
            while lua.next(table) {
                lua.pop(1);
                len += 1;
            }
            match open {
                Open::Map => self.reply.map(len),
                _ => self.reply.set(len),
            }
            lua.push_nil();
            return self.open.push(open);
        }
        self.array(table);
    }

    fn array(&mut self, table: c_int) {
        let lua = self.lua;
        let mut len = 0;
        loop {
            lua.use_fuel(1);
            lua.raw_get_index(table, len + 1);
            let is_end = lua.kind(-1) == Kind::Nil;
            lua.pop(1);
            if is_end {
                break;
            }
            len += 1;
        }
        self.reply.array(len as usize);
        self.open.push(Open::Array { next: 1, len });
    }
}

fn is_line_end(byte: &u8) -> bool {
    matches!(byte, b'\r' | b'\n')
}
