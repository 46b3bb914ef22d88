//! `struct`: numbers and strings as C keeps them in memory.
//!
//! | option | stands for |
//! |---|---|
//! | `>` `<` | big, little endian |
//! | `!n` | alignment to `n` bytes at most |
//! | `x` | a byte that is not used |
//! | `b` `h` `i` `l`, `B` `H` `I` `L` `T` | signed and unsigned numbers of 1, 2, 4 and 8 bytes; `i` and `I` may be followed by another size |
//! | `f` `d` | floats of 4 and 8 bytes |
//! | `cn` | `n` bytes; `c0` is the whole string, or as many bytes as the previous number says |
//! | `s` | a string up to its zero |

use crate::api::{Function, Stack};
use crate::buffer::Buffer;
use crate::errors::until_zero;
use crate::numbers;
use std::ffi::{CStr, c_int};

pub(super) const FUNCTIONS: [(&CStr, Function); 3] =
    [(c"pack", pack), (c"size", size), (c"unpack", unpack)];

const MAX_NUMBER_SIZE: c_int = 32;
const DEFAULT_ALIGNMENT: c_int = 8;

/// A format that is being read.
struct Format<'a> {
    lua: Stack,
    rest: &'a [u8],
    is_big_endian: bool,
    alignment: usize,
}

/// One option of a format, with its size in bytes.
#[derive(Clone, Copy)]
struct Item {
    option: u8,
    size: usize,
    /// The bytes of padding before it.
    padding: usize,
}

impl<'a> Format<'a> {
    fn new(lua: Stack) -> Self {
        Format {
            lua,
            rest: until_zero(lua.check_text(1)),
            is_big_endian: cfg!(target_endian = "big"),
            alignment: 1,
        }
    }

    /// The next option; `at` is the offset in the structure.
    fn next(&mut self, at: usize) -> Option<Item> {
        let (option, rest) = self.rest.split_first()?;
        self.lua.use_fuel(1);
        self.rest = rest;
        let size = match option {
            b'b' | b'B' | b'x' => 1,
            b'h' | b'H' => 2,
            b'f' => 4,
            b'l' | b'L' | b'T' | b'd' => 8,
            b'c' => self.number(1) as usize,
            b'i' | b'I' => self.integer_size(),
            _ => 0,
        };
        let mut item = Item {
            option: *option,
            size,
            padding: 0,
        };
        if size > 0 && *option != b'c' {
            let boundary = size.min(self.alignment);
            item.padding = (boundary - (at & (boundary - 1))) & (boundary - 1);
        }
        Some(item)
    }

    fn number(&mut self, default: c_int) -> c_int {
        let len = self
            .rest
            .iter()
            .take_while(|byte| byte.is_ascii_digit())
            .count();
        let (digits, rest) = self.rest.split_at(len);
        self.rest = rest;
        if digits.is_empty() {
            return default;
        }
        let number = digits.iter().try_fold(0, |number: c_int, digit| {
            number
                .checked_mul(10)?
                .checked_add(c_int::from(digit - b'0'))
        });
        number.unwrap_or_else(|| self.lua.fail(&[b"integral size overflow"]))
    }

    fn integer_size(&mut self) -> usize {
        let size = self.number(4);
        if size > MAX_NUMBER_SIZE {
            self.lua.fail_formatted(format_args!(
                "integral size {size} is larger than limit of 32"
            ));
        }
        size as usize
    }

    /// Applies an option that stands for no data.
    fn control(&mut self, option: u8) {
        match option {
            b' ' => {}
            b'>' => self.is_big_endian = true,
            b'<' => self.is_big_endian = false,
            b'!' => {
                let alignment = self.number(DEFAULT_ALIGNMENT);
                if alignment <= 0 || alignment & (alignment - 1) != 0 {
                    self.lua
                        .fail_formatted(format_args!("alignment {alignment} is not a power of 2"));
                }
                self.alignment = alignment as usize;
            }
            _ => {
                let mut text = *b"invalid format option '?'\0";
                text[23] = option;
                let text = CStr::from_bytes_until_nul(&text).unwrap_or_default();
                self.lua.fail_argument(1, text)
            }
        }
    }

    /// Adds bytes that are given in little-endian order.
    fn add(&self, packed: &mut Buffer, bytes: &mut [u8]) {
        if self.is_big_endian {
            bytes.reverse();
        }
        packed.add(bytes);
    }

    /// The lowest 8 bytes as a number.
    fn value(&self, bytes: &[u8]) -> u64 {
        let join = |value: u64, byte: &u8| value << 8 | u64::from(*byte);
        if self.is_big_endian {
            bytes.iter().fold(0, join)
        } else {
            bytes.iter().rev().fold(0, join)
        }
    }
}

extern "C-unwind" fn pack(lua: Stack) -> c_int {
    let mut format = Format::new(lua);
    let mut packed = Buffer::new(lua);
    let mut argument = 1;
    while let Some(item) = format.next(packed.len()) {
        packed.add(&[0; MAX_NUMBER_SIZE as usize][..item.padding]);
        match item.option {
            b'b' | b'B' | b'h' | b'H' | b'l' | b'L' | b'T' | b'i' | b'I' => {
                argument += 1;
                let mut bytes = [0; MAX_NUMBER_SIZE as usize];
                let value = match lua.check_number(argument) {
                    number if number < 0.0 => numbers::whole(number) as u64,
                    number => numbers::whole_unsigned(number),
                };
                bytes[..8].copy_from_slice(&value.to_le_bytes());
                format.add(&mut packed, &mut bytes[..item.size]);
            }
            b'x' => packed.add(&[0]),
            b'f' => {
                argument += 1;
                let number = lua.check_number(argument) as f32;
                format.add(&mut packed, &mut number.to_le_bytes());
            }
            b'd' => {
                argument += 1;
                let number = lua.check_number(argument);
                format.add(&mut packed, &mut number.to_le_bytes());
            }
            b'c' | b's' => {
                argument += 1;
                let text = lua.check_text(argument);
                let size = if item.size == 0 {
                    text.len()
                } else {
                    item.size
                };
                if text.len() < size {
                    lua.fail_argument(argument + 1, c"string too short");
                }
                packed.add(&text[..size]);
                if item.option == b's' {
                    packed.add(&[0]);
                }
            }
            option => format.control(option),
        }
    }
    packed.push();
    1
}

extern "C-unwind" fn unpack(lua: Stack) -> c_int {
    let mut format = Format::new(lua);
    let data = lua.check_text(2);
    let Some(mut at) = (lua.optional_integer(3, 1) as usize).checked_sub(1) else {
        lua.fail_argument(3, c"offset must be 1 or greater");
    };
    let mut count = 0;
    while let Some(mut item) = format.next(at) {
        at = at.wrapping_add(item.padding);
        let take = |size: usize| match at.checked_add(size).and_then(|end| data.get(at..end)) {
            Some(bytes) => bytes,
            None => lua.fail_argument(2, c"data string too short"),
        };
        let bytes = take(item.size);
        if !lua.has_room(4) {
            lua.fail(&[b"stack overflow (too many results)"]);
        }
        match item.option {
            b'B' | b'H' | b'L' | b'T' | b'I' => lua.push_number(format.value(bytes) as f64),
            b'b' | b'h' | b'l' | b'i' => {
                let unused_bits = 64 - 8 * item.size.clamp(1, 8) as u32;
                let value = (format.value(bytes) << unused_bits) as i64 >> unused_bits;
                lua.push_number(value as f64);
            }
            b'f' => lua.push_number(f32::from_bits(format.value(bytes) as u32).into()),
            b'd' => lua.push_number(f64::from_bits(format.value(bytes))),
            b'c' if item.size == 0 => {
                if count == 0 || !lua.is_numeric(-1) {
                    lua.fail(&[b"format 'c0' needs a previous size"]);
                }
                item.size = numbers::whole_unsigned(lua.number(-1)) as usize;
                lua.pop(1);
                count -= 1;
                lua.push(take(item.size));
            }
            b'c' => lua.push(bytes),
            b's' => {
                let text = &data[at..];
                let Some(end) = text.iter().position(|byte| *byte == 0) else {
                    lua.fail(&[b"unfinished string in data"]);
                };
                item.size = end + 1;
                lua.push(&text[..end]);
            }
            b'x' => count -= 1,
            option => {
                format.control(option);
                count -= 1;
            }
        }
        count += 1;
        at += item.size;
    }
    lua.push_number((at as i64 + 1) as f64);
    count + 1
}

extern "C-unwind" fn size(lua: Stack) -> c_int {
    let mut format = Format::new(lua);
    let mut total = 0usize;
    while let Some(item) = format.next(total) {
        match item.option {
            b's' => lua.fail_argument(1, c"option 's' has no fixed size"),
            b'c' if item.size == 0 => lua.fail_argument(1, c"option 'c0' has no fixed size"),
            option if !option.is_ascii_alphanumeric() => format.control(option),
            _ => {}
        }
        total += item.padding + item.size;
    }
    lua.push_number(total as f64);
    1
}
