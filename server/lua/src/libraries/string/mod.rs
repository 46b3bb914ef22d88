//! `string`.

mod format;
mod pattern;

use crate::api::{Function, Kind, Stack, upvalue};
use crate::buffer::Buffer;
use crate::errors::until_zero;
use pattern::Matcher;
use std::ffi::{CStr, c_int};

pub(super) const FUNCTIONS: [(&CStr, Function); 14] = [
    (c"byte", byte),
    (c"char", char),
    (c"dump", dump),
    (c"find", find),
    (c"format", format::format),
    (c"gmatch", gmatch),
    (c"gsub", gsub),
    (c"len", len),
    (c"lower", lower),
    (c"match", match_),
    (c"rep", rep),
    (c"reverse", reverse),
    (c"sub", sub),
    (c"upper", upper),
];

/// Adds an old name of `gmatch` to the table on the top of the stack, and makes that table the methods of strings.
pub(super) fn finish(lua: Stack) {
    lua.get_field(-1, c"gmatch");
    lua.set_field(-2, c"gfind");
    lua.push(b"");
    lua.push_table(0, 1);
    lua.push_copy(-3);
    lua.set_field(-2, c"__index");
    lua.set_metatable(-2);
    lua.pop(1);
}

/// A position in a string. A negative one counts from the end.
fn place(argument: i64, len: usize) -> i64 {
    if argument < 0 {
        (argument + len as i64 + 1).max(0)
    } else {
        argument
    }
}

extern "C-unwind" fn len(lua: Stack) -> c_int {
    lua.push_number(lua.check_text(1).len() as f64);
    1
}

extern "C-unwind" fn sub(lua: Stack) -> c_int {
    let text = lua.check_text(1);
    let start = place(lua.check_integer(2), text.len()).max(1);
    let end = place(lua.optional_integer(3, -1), text.len()).min(text.len() as i64);
    lua.push(if start <= end {
        &text[start as usize - 1..end as usize]
    } else {
        b""
    });
    1
}

/// Pushes the first argument after `change` has changed its bytes.
fn push_changed(lua: Stack, change: fn(&mut [u8])) -> c_int {
    let mut text = Buffer::new(lua);
    text.add(lua.check_text(1));
    lua.use_fuel_for_bytes(text.len());
    change(text.bytes_mut());
    text.push();
    1
}

extern "C-unwind" fn reverse(lua: Stack) -> c_int {
    push_changed(lua, <[u8]>::reverse)
}

extern "C-unwind" fn lower(lua: Stack) -> c_int {
    push_changed(lua, <[u8]>::make_ascii_lowercase)
}

extern "C-unwind" fn upper(lua: Stack) -> c_int {
    push_changed(lua, <[u8]>::make_ascii_uppercase)
}

extern "C-unwind" fn rep(lua: Stack) -> c_int {
    let text = lua.check_text(1);
    let count = lua.check_int(2).max(0) as usize;
    let mut whole = Buffer::new(lua);
    if !text.is_empty() && count > 0 {
        let len = text.len() * count;
        whole.reserve(len);
        whole.add(text);
        whole.repeat(len);
    }
    whole.push();
    1
}

extern "C-unwind" fn byte(lua: Stack) -> c_int {
    let text = lua.check_text(1);
    let start = place(lua.optional_integer(2, 1), text.len());
    let end = place(lua.optional_integer(3, start), text.len()).min(text.len() as i64);
    let start = start.max(1);
    if start > end {
        return 0;
    }
    let bytes = &text[start as usize - 1..end as usize];
    if bytes.len() > 8000 || !lua.has_room(bytes.len() as c_int) {
        lua.fail(&[b"stack overflow (string slice too long)"]);
    }
    for byte in bytes {
        lua.push_number((*byte).into());
    }
    bytes.len() as c_int
}

extern "C-unwind" fn char(lua: Stack) -> c_int {
    let count = lua.top();
    let mut text = Buffer::new(lua);
    for argument in 1..=count {
        match u8::try_from(lua.check_int(argument)) {
            Ok(byte) => text.add(&[byte]),
            Err(_) => lua.fail_argument(argument, c"invalid value"),
        }
    }
    text.push();
    1
}

/// Binary chunks are never loaded, so the result holds only the start of one.
extern "C-unwind" fn dump(lua: Stack) -> c_int {
    lua.check_function(1);
    lua.push(b"\x1bLua");
    1
}

extern "C-unwind" fn find(lua: Stack) -> c_int {
    search(lua, true)
}

extern "C-unwind" fn match_(lua: Stack) -> c_int {
    search(lua, false)
}

/// `find` returns the position of the first match and its captures. `match` returns only the captures.
fn search(lua: Stack, is_find: bool) -> c_int {
    let subject = lua.check_text(1);
    let pattern = lua.check_text(2);
    let start = (place(lua.optional_integer(3, 1), subject.len()) - 1)
        .clamp(0, subject.len() as i64) as usize;
    let is_special = |byte: &u8| b"^$*+?.([%-".contains(byte);
    if is_find && (lua.boolean(4) || !until_zero(pattern).iter().any(is_special)) {
        return find_plain(lua, subject, pattern, start);
    }
    let anchored = pattern.strip_prefix(b"^");
    let mut matcher = Matcher::new(lua, subject, anchored.unwrap_or(pattern));
    for at in start..=subject.len() {
        if let Some(end) = matcher.match_at(at) {
            if !is_find {
                return matcher.push_captures(at, end, true);
            }
            lua.push_number((at + 1) as f64);
            lua.push_number(end as f64);
            return 2 + matcher.push_captures(at, end, false);
        }
        if anchored.is_some() {
            break;
        }
    }
    lua.push_nil();
    1
}

fn find_plain(lua: Stack, subject: &[u8], wanted: &[u8], start: usize) -> c_int {
    let found = match wanted.split_first() {
        None => Some(start),
        Some((first, _)) => {
            let mut at = start;
            loop {
                lua.use_fuel(1);
                let Some(next) = subject[at..].iter().position(|byte| byte == first) else {
                    lua.use_fuel_for_bytes(subject.len() - at);
                    break None;
                };
                lua.use_fuel_for_bytes(next + wanted.len());
                at += next;
                if subject[at..].starts_with(wanted) {
                    break Some(at);
                }
                at += 1;
            }
        }
    };
    let Some(at) = found else {
        lua.push_nil();
        return 1;
    };
    lua.push_number((at + 1) as f64);
    lua.push_number((at + wanted.len()) as f64);
    2
}

extern "C-unwind" fn gmatch(lua: Stack) -> c_int {
    lua.check_text(1);
    lua.check_text(2);
    lua.set_top(2);
    lua.push_number(0.0);
    lua.push_closure(next_match, 3);
    1
}

/// The iterator that `gmatch` returns. Its upvalues are the subject, the pattern and the next position.
extern "C-unwind" fn next_match(lua: Stack) -> c_int {
    let subject = lua.text(upvalue(1)).unwrap_or_default();
    let pattern = lua.text(upvalue(2)).unwrap_or_default();
    let mut matcher = Matcher::new(lua, subject, pattern);
    for start in lua.integer(upvalue(3)) as usize..=subject.len() {
        if let Some(end) = matcher.match_at(start) {
            // After an empty match, the next one starts at least a byte later.
            lua.push_number((end + usize::from(end == start)) as f64);
            lua.replace(upvalue(3));
            return matcher.push_captures(start, end, true);
        }
    }
    0
}

extern "C-unwind" fn gsub(lua: Stack) -> c_int {
    let subject = lua.check_text(1);
    let pattern = lua.check_text(2);
    if !matches!(
        lua.kind(3),
        Kind::Number | Kind::String | Kind::Function | Kind::Table
    ) {
        lua.fail_argument(3, c"string/function/table expected");
    }
    let most = lua.optional_integer(4, subject.len() as i64 + 1) as c_int;
    let anchored = pattern.strip_prefix(b"^");
    let mut matcher = Matcher::new(lua, subject, anchored.unwrap_or(pattern));
    let mut whole = Buffer::new(lua);
    let (mut at, mut count) = (0, 0);
    while count < most {
        let end = matcher.match_at(at);
        if let Some(end) = end {
            count += 1;
            add_replacement(lua, &matcher, &mut whole, at, end);
        }
        match end {
            Some(end) if end > at => at = end,
            _ if at < subject.len() => {
                whole.add(&subject[at..at + 1]);
                at += 1;
            }
            _ => break,
        }
        if anchored.is_some() {
            break;
        }
    }
    whole.add(&subject[at..]);
    whole.push();
    lua.push_number(count.into());
    2
}

/// Adds the replacement for a match, as the third argument of `gsub` defines it.
fn add_replacement(
    lua: Stack,
    matcher: &Matcher<'_>,
    whole: &mut Buffer,
    start: usize,
    end: usize,
) {
    match lua.kind(3) {
        Kind::Function => {
            lua.push_copy(3);
            let captures = matcher.push_captures(start, end, true);
            lua.run(captures, 1);
        }
        Kind::Table => {
            matcher.push_capture(0, start, end);
            lua.get(3);
        }
        _ => return add_template(lua, matcher, whole, start, end),
    }
    if !lua.boolean(-1) {
        lua.pop(1);
        whole.add(matcher.part(start, end));
        return;
    }
    match lua.text(-1) {
        Some(text) => whole.add(text),
        None => lua.fail(&[
            b"invalid replacement value (a ",
            lua.kind(-1).name().as_bytes(),
            b")",
        ]),
    }
    lua.pop(1);
}

/// Adds a text in which `%1` stands for a capture.
fn add_template(lua: Stack, matcher: &Matcher<'_>, whole: &mut Buffer, start: usize, end: usize) {
    let mut rest = lua.text(3).unwrap_or_default();
    while let Some(at) = rest.iter().position(|byte| *byte == b'%') {
        whole.add(&rest[..at]);
        match rest.get(at + 1).copied().unwrap_or(0) {
            b'0' => whole.add(matcher.part(start, end)),
            digit @ b'1'..=b'9' => {
                matcher.push_capture(usize::from(digit - b'1'), start, end);
                whole.add(lua.text(-1).unwrap_or_default());
                lua.pop(1);
            }
            other => whole.add(&[other]),
        }
        rest = rest.get(at + 2..).unwrap_or_default();
    }
    whole.add(rest);
}
