//! The table `redis`: how scripts reach the server.

use crate::api::{Function, GLOBALS, Kind, Stack};
use crate::call::{Ended, end_script};
use crate::globals::add_functions;
use crate::{Edition, LogLevel, Stop, errors, from_reply};
use resp::{DoubleBuffer, Protocol};
use sha1::{Digest, Sha1};
use std::ffi::{CStr, c_int};

const FUNCTIONS: [(&CStr, Function); 12] = [
    (c"acl_check_cmd", acl_check_cmd),
    (c"breakpoint", breakpoint),
    (c"call", call),
    (c"debug", debug),
    (c"error_reply", error_reply),
    (c"log", log),
    (c"pcall", pcall),
    (c"replicate_commands", replicate_commands),
    (c"set_repl", set_repl),
    (c"setresp", set_resp),
    (c"sha1hex", sha1_hex),
    (c"status_reply", status_reply),
];

const LOG_LEVELS: [(&CStr, i32); 4] = [
    (c"LOG_DEBUG", LogLevel::Debug as i32),
    (c"LOG_VERBOSE", LogLevel::Verbose as i32),
    (c"LOG_NOTICE", LogLevel::Notice as i32),
    (c"LOG_WARNING", LogLevel::Warning as i32),
];

/// Flags for `redis.set_repl`.
const REPLICATION: [(&CStr, i32); 5] = [
    (c"REPL_NONE", 0),
    (c"REPL_AOF", 1),
    (c"REPL_SLAVE", 2),
    (c"REPL_REPLICA", 2),
    (c"REPL_ALL", 3),
];

pub(crate) fn open(lua: Stack) {
    lua.push_table(0, 26);
    add_functions(lua, &FUNCTIONS);
    add_numbers(lua, &REPLICATION);
    add_log_and_version(lua);
    set_names(lua, GLOBALS);
}

/// Pops a table, and makes it `redis` and Valkey's `server` among `globals`.
pub(crate) fn set_names(lua: Stack, globals: c_int) {
    if lua.edition() != Edition::First {
        lua.push_copy(-1);
        lua.set_field(globals, c"server");
    }
    lua.set_field(globals, c"redis");
}

fn add_numbers(lua: Stack, numbers: &[(&CStr, i32)]) {
    for (name, number) in numbers {
        lua.push_number((*number).into());
        lua.set_field(-2, name);
    }
}

/// Adds the fields that a library may also use while it is loading.
pub(crate) fn add_log_and_version(lua: Stack) {
    add_functions(lua, &[(c"log", log)]);
    add_numbers(lua, &LOG_LEVELS);
    let (version, number) = lua.edition().redis_version();
    add_numbers(lua, &[(c"REDIS_VERSION_NUM", number)]);
    lua.push(version.as_bytes());
    lua.set_field(-2, c"REDIS_VERSION");
}

extern "C-unwind" fn call(lua: Stack) -> c_int {
    if execute(lua).is_err() {
        lua.raise();
    }
    1
}

extern "C-unwind" fn pcall(lua: Stack) -> c_int {
    // An error is returned like any other value.
    let _ = execute(lua);
    1
}

/// A failure that has left an error table on the top of the stack.
struct Failed;

/// Gathers the arguments of a command: strings that stay on the stack.
fn gather_arguments(lua: Stack) -> Result<(), Failed> {
    let count = lua.top();
    if count == 0 {
        errors::push_error(
            lua,
            b"Please specify at least one argument for this redis lib call",
        );
        return Err(Failed);
    }
    let arguments = &mut lua.call().buffers.arguments;
    arguments.clear();
    for index in 1..=count {
        if lua.kind(index) == Kind::Number {
            // Lua's own text has 14 digits only.
            lua.push(DoubleBuffer::new().format(lua.number(index)).as_bytes());
            lua.replace(index);
        }
        let Some(text) = lua.string(index) else {
            errors::push_error(
                lua,
                b"Lua redis lib command arguments must be strings or integers",
            );
            return Err(Failed);
        };
        arguments.push(text);
    }
    Ok(())
}

/// The least fuel for a command: the server's time for a short one.
const FUEL_PER_COMMAND: usize = 100;

/// Fuel for a log line.
const FUEL_PER_LOG_LINE: usize = 500;

/// Executes the command on the stack, and pushes its reply.
fn execute(lua: Stack) -> Result<(), Failed> {
    gather_arguments(lua)?;
    let call = lua.call();
    let buffers = &mut *call.buffers;
    buffers.reply.clear();
    let result = call
        .host
        .call(&buffers.arguments, call.protocol, &mut buffers.reply);
    if result == Err(Stop) {
        call.end(Ended::Stopped);
        end_script(lua);
    }
    // The bound keeps the counter from overflowing. It is 40 seconds of work.
    let fuel = call.host.fuel_of_command().min(u32::MAX.into()) as usize;
    lua.use_fuel(FUEL_PER_COMMAND + fuel + (buffers.reply.len() >> 6));
    lua.set_top(0);
    from_reply::push(lua, &buffers.reply);
    match buffers.reply.first() {
        Some(b'-') => Err(Failed),
        _ => Ok(()),
    }
}

extern "C-unwind" fn acl_check_cmd(lua: Stack) -> c_int {
    if gather_arguments(lua).is_err() {
        lua.raise();
    }
    let call = lua.call();
    match call.host.acl_check(&call.buffers.arguments) {
        Some(is_allowed) => lua.push_boolean(is_allowed),
        None => errors::fail(lua, b"Invalid command passed to redis.acl_check_cmd()"),
    }
    1
}

/// There is no debugger.
extern "C-unwind" fn breakpoint(lua: Stack) -> c_int {
    lua.push_boolean(false);
    1
}

extern "C-unwind" fn debug(_: Stack) -> c_int {
    0
}

extern "C-unwind" fn replicate_commands(lua: Stack) -> c_int {
    lua.push_boolean(true);
    1
}

/// Every replica executes the script, so nothing is left to choose.
extern "C-unwind" fn set_repl(lua: Stack) -> c_int {
    if lua.top() != 1 {
        errors::fail(lua, b"redis.set_repl() requires one argument.");
    }
    if lua.integer(1) as i32 & !3 != 0 {
        errors::fail(
            lua,
            b"Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.",
        );
    }
    0
}

extern "C-unwind" fn set_resp(lua: Stack) -> c_int {
    if lua.top() != 1 {
        errors::fail(lua, b"redis.setresp() requires one argument.");
    }
    lua.call().protocol = match lua.integer(1) as i32 {
        2 => Protocol::Resp2,
        3 => Protocol::Resp3,
        _ => errors::fail(lua, b"RESP version must be 2 or 3."),
    };
    0
}

extern "C-unwind" fn sha1_hex(lua: Stack) -> c_int {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    if lua.top() != 1 {
        errors::fail(lua, b"wrong number of arguments");
    }
    let text = lua.text(1).unwrap_or_default();
    lua.use_fuel(text.len() >> 2);
    let mut hex = [0; 40];
    for ([high, low], byte) in hex.as_chunks_mut().0.iter_mut().zip(Sha1::digest(text)) {
        *high = DIGITS[usize::from(byte >> 4)];
        *low = DIGITS[usize::from(byte & 15)];
    }
    lua.push(&hex);
    1
}

/// Whether the only argument is a string. If not, pushes an error table.
fn is_one_string(lua: Stack) -> bool {
    let is_one = lua.top() == 1 && lua.kind(1) == Kind::String;
    if !is_one {
        errors::push_error(lua, b"wrong number or type of arguments");
    }
    is_one
}

extern "C-unwind" fn error_reply(lua: Stack) -> c_int {
    if is_one_string(lua) {
        let text = errors::until_zero(lua.text(1).unwrap_or_default());
        errors::push_coded_error(lua, text.strip_prefix(b"-").unwrap_or(text));
    }
    1
}

extern "C-unwind" fn status_reply(lua: Stack) -> c_int {
    if is_one_string(lua) {
        lua.push_table(0, 1);
        lua.push_copy(1);
        lua.set_field(-2, c"ok");
    }
    1
}

extern "C-unwind" fn log(lua: Stack) -> c_int {
    let count = lua.top();
    if count < 2 {
        errors::fail(lua, b"redis.log() requires two arguments or more.");
    }
    if !lua.is_numeric(1) {
        errors::fail(lua, b"First argument must be a number (log level).");
    }
    let level = match lua.integer(1) as i32 {
        0 => LogLevel::Debug,
        1 => LogLevel::Verbose,
        2 => LogLevel::Notice,
        3 => LogLevel::Warning,
        _ => errors::fail(lua, b"Invalid debug level."),
    };
    let mut line = crate::buffer::Buffer::new(lua);
    for index in 2..=count {
        if let Some(text) = lua.text(index) {
            if index > 2 {
                line.add(b" ");
            }
            line.add(text);
        }
    }
    lua.use_fuel_since_second(FUEL_PER_LOG_LINE + line.bytes_mut().len());
    lua.call().host.log(level, line.bytes_mut());
    0
}
