//! `cmsgpack`: Lua values to MessagePack and back, with the types that its version 0.4 supports.

use crate::api::{Function, GLOBALS, Kind, Stack};
use crate::buffer::Buffer;
use crate::numbers;
use std::ffi::{CStr, c_int};

const FUNCTIONS: [(&CStr, Function); 4] = [
    (c"pack", pack),
    (c"unpack", unpack),
    (c"unpack_limit", unpack_limit),
    (c"unpack_one", unpack_one),
];

/// Tables deeper than this are packed as `nil`, so that packing a table that contains itself ends.
const MAX_PACKED_DEPTH: u32 = 16;

/// Deeper values can't be unpacked: each level uses Rust's stack.
const MAX_UNPACKED_DEPTH: u32 = 1000;

pub(super) fn open(lua: Stack) {
    lua.push_table(0, FUNCTIONS.len() + 2);
    crate::globals::add_functions(lua, &FUNCTIONS);
    lua.push(b"cmsgpack");
    lua.set_field(-2, c"_NAME");
    lua.push(b"lua-cmsgpack 0.4.0");
    lua.set_field(-2, c"_VERSION");
    lua.set_field(GLOBALS, c"cmsgpack");
}

extern "C-unwind" fn pack(lua: Stack) -> c_int {
    let count = lua.top();
    if count == 0 {
        lua.fail_argument(0, c"MessagePack pack needs input.");
    }
    let mut packed = Buffer::new(lua);
    for argument in 1..=count {
        lua.push_copy(argument);
        pack_value(lua, &mut packed, 0);
    }
    packed.push();
    1
}

/// Adds a type byte, and the lowest `len` bytes of `value`.
fn add(packed: &mut Buffer, kind: u8, value: u64, len: usize) {
    packed.add(&[kind]);
    packed.add(&value.to_be_bytes()[8 - len..]);
}

/// Packs the value on the top of the stack, and pops it.
fn pack_value(lua: Stack, packed: &mut Buffer, depth: u32) {
    lua.use_fuel(1);
    match lua.kind(-1) {
        Kind::String => pack_string(packed, lua.text(-1).unwrap_or_default()),
        Kind::Boolean => packed.add(if lua.boolean(-1) { &[0xC3] } else { &[0xC2] }),
        Kind::Number => pack_number(packed, lua.number(-1)),
        Kind::Table if depth < MAX_PACKED_DEPTH => pack_table(lua, packed, depth),
        _ => packed.add(&[0xC0]),
    }
    lua.pop(1);
}

fn pack_string(packed: &mut Buffer, text: &[u8]) {
    match text.len() {
        len @ 0..32 => packed.add(&[0xA0 | len as u8]),
        len @ 32..0x100 => add(packed, 0xD9, len as u64, 1),
        len @ 0x100..0x1_0000 => add(packed, 0xDA, len as u64, 2),
        len => add(packed, 0xDB, len as u64, 4),
    }
    packed.add(text);
}

/// Whole numbers get their shortest form. Other numbers become 32-bit floats if that loses nothing.
fn pack_number(packed: &mut Buffer, number: f64) {
    let whole = numbers::whole(number);
    if !number.is_finite() || whole as f64 != number {
        let single = number as f32;
        return if f64::from(single) == number {
            add(packed, 0xCA, single.to_bits().into(), 4)
        } else {
            add(packed, 0xCB, number.to_bits(), 8)
        };
    }
    let (kind, len) = match whole {
        -32..=127 => return packed.add(&[whole as u8]),
        128..=0xFF => (0xCC, 1),
        0x100..=0xFFFF => (0xCD, 2),
        0x1_0000..=0xFFFF_FFFF => (0xCE, 4),
        0x1_0000_0000.. => (0xCF, 8),
        -0x80..-32 => (0xD0, 1),
        -0x8000..-0x80 => (0xD1, 2),
        -0x8000_0000..-0x8000 => (0xD2, 4),
        ..-0x8000_0000 => (0xD3, 8),
    };
    add(packed, kind, whole as u64, len);
}

/// Adds the number of elements: the type byte is `short` for up to 15, else `long` or `long + 1`.
fn pack_length(packed: &mut Buffer, short: u8, long: u8, len: usize) {
    match len {
        0..=15 => packed.add(&[short | len as u8]),
        16..=0xFFFF => add(packed, long, len as u64, 2),
        _ => add(packed, long + 1, len as u64, 4),
    }
}

fn pack_table(lua: Stack, packed: &mut Buffer, depth: u32) {
    if !lua.has_room(6) {
        lua.fail(&[b"stack overflow (in function mp_encode_lua_table_as_map)"]);
    }
    let (len, is_array) = measure(lua);
    if is_array {
        pack_length(packed, 0x90, 0xDC, len);
        for index in 1..=len as c_int {
            lua.raw_get_index(-1, index);
            pack_value(lua, packed, depth + 1);
        }
        return;
    }
    pack_length(packed, 0x80, 0xDE, len);
    lua.push_nil();
    while lua.next(-2) {
        lua.push_copy(-2);
        pack_value(lua, packed, depth + 1);
        pack_value(lua, packed, depth + 1);
    }
}

/// The number of elements in the table on the top of the stack, and whether their keys are 1, 2 … without a gap.
fn measure(lua: Stack) -> (usize, bool) {
    let (mut len, mut highest, mut is_array) = (0, 0.0, true);
    lua.push_nil();
    while lua.next(-2) {
        lua.use_fuel(1);
        lua.pop(1);
        let key = lua.number(-1);
        is_array &= lua.kind(-1) == Kind::Number && key > 0.0 && key.fract() == 0.0;
        highest = f64::max(highest, key);
        len += 1;
    }
    (len, is_array && highest == len as f64)
}

extern "C-unwind" fn unpack(lua: Stack) -> c_int {
    unpack_some(lua, 0, 0)
}

extern "C-unwind" fn unpack_one(lua: Stack) -> c_int {
    let offset = lua.optional_integer(2, 0);
    unpack_some(lua, 1, offset)
}

extern "C-unwind" fn unpack_limit(lua: Stack) -> c_int {
    let limit = lua.check_integer(2);
    let offset = lua.optional_integer(3, 0);
    unpack_some(lua, limit, offset)
}

/// Unpacks up to `limit` values from `offset`. Returns the next offset (-1 at the end), then the values. If both are 0, unpacks all.
fn unpack_some(lua: Stack, limit: i64, offset: i64) -> c_int {
    let is_all = limit == 0 && offset == 0;
    let packed = lua.check_text(1);
    lua.set_top(1);
    let (shown_offset, len) = (offset as c_int, packed.len());
    if offset < 0 || limit < 0 {
        lua.fail_formatted(format_args!(
            "Invalid request to unpack with offset of {shown_offset} and limit of {len}."
        ));
    }
    let Some(rest) = packed.get(offset as usize..) else {
        lua.fail_formatted(format_args!(
            "Start offset {shown_offset} greater than input length {len}."
        ));
    };
    let mut unpacker = Unpacker { lua, rest };
    let mut count = 0;
    while !unpacker.rest.is_empty() && (is_all || i64::from(count) < limit) {
        match unpacker.value(0) {
            Ok(()) => count += 1,
            Err(Fault::Missing) => lua.fail(&[b"Missing bytes in input."]),
            Err(Fault::Unknown) => lua.fail(&[b"Bad data format in input."]),
        }
    }
    if is_all {
        return count;
    }
    let next = match unpacker.rest.len() {
        0 => -1.0,
        left => (packed.len() - left) as f64,
    };
    lua.push_number(next);
    lua.insert(2);
    count + 1
}

enum Fault {
    Missing,
    Unknown,
}

struct Unpacker<'a> {
    lua: Stack,
    rest: &'a [u8],
}

impl<'a> Unpacker<'a> {
    fn take(&mut self, len: usize) -> Result<&'a [u8], Fault> {
        let (taken, rest) = self.rest.split_at_checked(len).ok_or(Fault::Missing)?;
        self.rest = rest;
        Ok(taken)
    }

    fn unsigned(&mut self, len: usize) -> Result<u64, Fault> {
        let bytes = self.take(len)?;
        Ok(bytes
            .iter()
            .fold(0, |value, byte| value << 8 | u64::from(*byte)))
    }

    /// Pushes the next value.
    fn value(&mut self, depth: u32) -> Result<(), Fault> {
        let lua = self.lua;
        lua.use_fuel(1);
        if depth > MAX_UNPACKED_DEPTH || !lua.has_room(4) {
            lua.fail(&[
                b"stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)",
            ]);
        }
        match self.unsigned(1)? as u8 {
            kind @ 0..0x80 => lua.push_number(kind.into()),
            kind @ 0xE0.. => lua.push_number((kind as i8).into()),
            kind @ 0x80..0x90 => self.map(usize::from(kind & 15), depth)?,
            kind @ 0x90..0xA0 => self.array(usize::from(kind & 15), depth)?,
            kind @ 0xA0..0xC0 => self.string(usize::from(kind & 31))?,
            0xC0 => lua.push_nil(),
            0xC2 => lua.push_boolean(false),
            0xC3 => lua.push_boolean(true),
            0xCA => lua.push_number(f32::from_bits(self.unsigned(4)? as u32).into()),
            0xCB => lua.push_number(f64::from_bits(self.unsigned(8)?)),
            kind @ 0xCC..=0xCF => {
                // Like the original, reads the largest values as negative.
                lua.push_number(self.unsigned(1 << (kind - 0xCC))? as i64 as f64);
            }
            kind @ 0xD0..=0xD3 => {
                let len = 1 << (kind - 0xD0);
                let unused_bits = 64 - 8 * len as u32;
                let value = (self.unsigned(len)? << unused_bits) as i64 >> unused_bits;
                lua.push_number(value as f64);
            }
            kind @ 0xD9..=0xDB => {
                let len = self.unsigned(1 << (kind - 0xD9))? as usize;
                self.string(len)?;
            }
            kind @ (0xDC | 0xDD) => {
                let len = self.unsigned(2 << (kind - 0xDC))? as usize;
                self.array(len, depth)?;
            }
            kind @ (0xDE | 0xDF) => {
                let len = self.unsigned(2 << (kind - 0xDE))? as usize;
                self.map(len, depth)?;
            }
            _ => return Err(Fault::Unknown),
        }
        Ok(())
    }

    fn string(&mut self, len: usize) -> Result<(), Fault> {
        let text = self.take(len)?;
        self.lua.push(text);
        Ok(())
    }

    fn array(&mut self, len: usize, depth: u32) -> Result<(), Fault> {
        self.lua.push_table(0, 0);
        for index in 1..=len {
            self.value(depth + 1)?;
            self.lua.raw_set_index(-2, index as c_int);
        }
        Ok(())
    }

    fn map(&mut self, len: usize, depth: u32) -> Result<(), Fault> {
        self.lua.push_table(0, 0);
        for _ in 0..len {
            self.value(depth + 1)?;
            self.value(depth + 1)?;
            self.lua.raw_set(-3);
        }
        Ok(())
    }
}
