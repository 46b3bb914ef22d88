//! Errors as Redis's scripts see them: tables with a field `err`.

use crate::api::{Kind, Stack};
use crate::buffer::Buffer;
use std::ffi::c_int;

/// The field that marks an error which the server has already counted.
const COUNTED: &std::ffi::CStr = c"ignore_error_stats_update";

/// Trims line ends from both ends of a text, as Redis does.
fn trimmed(text: &[u8]) -> &[u8] {
    let is_text = |byte: &u8| !matches!(byte, b'\r' | b'\n');
    let start = text.iter().position(is_text).unwrap_or(text.len());
    let end = text
        .iter()
        .rposition(is_text)
        .map_or(start, |last| last + 1);
    &text[start..end]
}

/// Pushes the table for `text`, to which the code `ERR` is added.
pub(crate) fn push_error(lua: Stack, text: &[u8]) {
    push_error_with_code(lua, b"ERR", text);
}

/// Pushes the table for a text that begins with its code. A text of only one word gets the code `ERR`.
pub(crate) fn push_coded_error(lua: Stack, text: &[u8]) {
    match text.iter().position(|byte| *byte == b' ') {
        Some(end) => push_error_with_code(lua, &text[..end], &text[end + 1..]),
        None => push_error(lua, text),
    }
}

fn push_error_with_code(lua: Stack, code: &[u8], text: &[u8]) {
    lua.push_table(0, 1);
    let mut whole = Buffer::new(lua);
    whole.add(code);
    whole.add(b" ");
    whole.add(trimmed(text));
    whole.push();
    lua.set_field(-2, c"err");
}

/// Marks the table on the top of the stack as an error that the server has counted.
pub(crate) fn mark_counted(lua: Stack) {
    lua.push_boolean(true);
    lua.set_field(-2, COUNTED);
}

/// Raises the table for `text`.
pub(crate) fn fail(lua: Stack, text: &[u8]) -> ! {
    push_error(lua, text);
    lua.raise()
}

/// Lua calls this with each error that ends a script. It converts the error to a table, and adds where it was raised.
pub(crate) extern "C-unwind" fn handler(lua: Stack) -> c_int {
    lua.set_top(1);
    // If a Rust function raised the error, report the position of its caller.
    let place = match lua.place(1) {
        Some(place) if place.is_native => lua.place(2),
        place => place,
    };
    if lua.kind(1) != Kind::Table {
        push_described(lua);
        lua.replace(1);
        lua.set_top(1);
    }
    if let Some(place) = place {
        lua.push(place.source.to_bytes());
        lua.set_field(1, c"source");
        lua.push_number(place.line.into());
        lua.set_field(1, c"line");
    }
    1
}

/// Pushes the table for an error that is not a table.
fn push_described(lua: Stack) {
    lua.set_top(1);
    crate::base::push_description(lua, 1);
    lua.push_table(0, 1);
    let mut whole = Buffer::new(lua);
    whole.add(b"ERR ");
    whole.add(lua.text(2).unwrap_or_default());
    whole.push();
    lua.set_field(3, c"err");
}

/// The text of an error that is a table, and whether the server has counted it.
///
/// The text stays valid while the table is on the stack.
pub(crate) fn read<'a>(lua: Stack, table: c_int) -> (Option<&'a [u8]>, bool) {
    lua.raw_get_field(table, b"err");
    let text = lua.text(-1).map(until_zero);
    lua.pop(1);
    lua.raw_get_field(table, COUNTED.to_bytes());
    let is_counted = lua.kind(-1) == Kind::Boolean && lua.boolean(-1);
    lua.pop(1);
    (text, is_counted)
}

/// `None` unless the top value is an error table. Otherwise, whether the server has counted the error.
pub(crate) fn is_returned(lua: Stack) -> Option<bool> {
    let value = lua.top();
    if lua.kind(value) != Kind::Table || lua.is_plain_array(value) {
        return None;
    }
    lua.raw_get_field(value, b"err");
    let is_error = lua.kind(-1) == Kind::String;
    lua.pop(1);
    is_error.then(|| read(lua, value).1)
}

/// Redis treats these texts as C strings.
pub(crate) fn until_zero(text: &[u8]) -> &[u8] {
    text.split(|byte| *byte == 0).next().unwrap_or_default()
}

/// Writes the reply of a failed script, whose error is on the top of the stack. Returns whether the server has counted the error.
pub(crate) fn write(lua: Stack, name: &[u8], reply: &mut resp::Writer<'_>) -> bool {
    let mut whole = Buffer::new(lua);
    let error = lua.top() - 1;
    if lua.kind(error) != Kind::Table {
        let text = lua
            .text(error)
            .map_or(&b"execution failure"[..], until_zero);
        for chunk in [
            b"ERR Error running script ",
            name,
            b", ",
            &text[..text.len().min(100)],
        ] {
            whole.add(chunk);
        }
        reply.error_bytes(whole.bytes_mut());
        return false;
    }
    let (text, is_counted) = read(lua, error);
    whole.add(text.unwrap_or(b"ERR unknown error"));
    lua.raw_get_field(error, b"source");
    lua.raw_get_field(error, b"line");
    if let (Some(source), Some(line)) = (lua.text(-2), lua.text(-1)) {
        for chunk in [
            b" script: ",
            name,
            b", on ",
            until_zero(source),
            b":",
            until_zero(line),
            b".",
        ] {
            whole.add(chunk);
        }
    }
    reply.error_bytes(whole.bytes_mut());
    is_counted
}
