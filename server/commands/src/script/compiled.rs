//! Compiled scripts, and the Lua states that run them.

use std::cell::RefCell;
use std::sync::atomic::{AtomicUsize, Ordering};

use keyspace::dataset::{Digest, Program};
use lua::{Edition, Flags, Lua, Script};
use sha1::{Digest as _, Sha1};

use super::editions;
use crate::error::{CommandError, CommandResult};

/// A compiled script.
pub struct Compiled {
    /// The code, which any Lua state can run.
    pub script: Script,
    /// The flags in its shebang line. `None` if it has no such line.
    pub declared: Option<Flags>,
}

thread_local! {
    /// Each thread has a state for each edition in which it runs scripts.
    static LUA: RefCell<[Option<Counted>; Edition::ALL.len()]> = RefCell::default();
}

static LUA_BYTES: AtomicUsize = AtomicUsize::new(0);

/// A state, and its share of [`LUA_BYTES`].
struct Counted {
    lua: Lua,
    bytes: usize,
}

impl Counted {
    fn count(&mut self, bytes: usize) {
        if bytes != self.bytes {
            LUA_BYTES.fetch_add(bytes.wrapping_sub(self.bytes), Ordering::Relaxed);
            self.bytes = bytes;
        }
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.count(0);
    }
}

/// Memory of the states of all threads.
pub fn lua_bytes() -> u64 {
    LUA_BYTES.load(Ordering::Relaxed) as u64
}

/// Calls `work` with this thread's Lua state. Calls never nest, because a script cannot call a script.
pub fn with_lua<R>(edition: Edition, work: impl FnOnce(&mut Lua) -> R) -> R {
    LUA.with_borrow_mut(|states| {
        let own = states[edition as usize].get_or_insert_with(|| Counted {
            lua: Lua::of(edition),
            bytes: 0,
        });
        let result = work(&mut own.lua);
        own.count(own.lua.memory_bytes());
        result
    })
}

/// The SHA-1 of a source, by which scripts are known.
pub fn digest(source: &[u8]) -> Digest {
    Sha1::digest(source).into()
}

impl Compiled {
    /// Compiles a source.
    pub fn new(source: &[u8], edition: Edition) -> CommandResult<Self> {
        let declared = declared(source)?;
        let name = hex::encode(digest(source));
        let script = with_lua(edition, |lua| lua.compile(source, &name))
            .map_err(|error| CommandError::Reply(error.as_bytes().to_vec().into()))?;
        Ok(Self { script, declared })
    }

    /// Caches the compiled script in `program`.
    pub fn keep_in(self, program: &Program) {
        editions::keep(program, self.script.edition(), self);
    }
}

/// The compiled form of a script that the Region keeps, for the edition in force.
pub fn of_program(program: &Program, edition: Edition) -> &Compiled {
    editions::compiled(program, edition, Compiled::new)
}

/// The flags of a script's first line: `#!lua flags=no-writes,allow-oom`.
pub fn declared(source: &[u8]) -> CommandResult<Option<Flags>> {
    if !source.starts_with(b"#!") {
        return Ok(None);
    }
    let refused = |what: &[u8], word: &[u8]| CommandError::quoting([b"ERR ", what, word]);
    let end = source.iter().position(|byte| *byte == b'\n');
    let line = &source[..end.ok_or_else(|| refused(b"Invalid script shebang", b""))?];
    let mut words = line
        .split(u8::is_ascii_whitespace)
        .filter(|word| !word.is_empty());
    let engine = words.next().unwrap_or_default();
    if engine != b"#!lua" {
        return Err(refused(b"Unexpected engine in script shebang: ", engine));
    }
    let mut flags = Flags::default();
    for word in words {
        let Some(names) = word.strip_prefix(b"flags=") else {
            return Err(refused(b"Unknown lua shebang option: ", word));
        };
        for name in names.split(|byte| *byte == b',') {
            if name.is_empty() || name.iter().any(u8::is_ascii_uppercase) || !flags.set(name) {
                return Err(refused(b"Unexpected flag in script shebang: ", name));
            }
        }
    }
    Ok(Some(flags))
}

#[cfg(test)]
mod tests {
    use super::declared;

    #[test]
    fn shebang_lines_are_parsed() {
        assert!(declared(b"return 1").expect("sound").is_none());
        let flags = declared(b"#!lua flags=no-writes,allow-oom\nreturn 1");
        let flags = flags.expect("sound").expect("declared");
        assert!(flags.no_writes && flags.allow_oom && !flags.allow_stale);
        assert_eq!(
            declared(b"#!lua\n").expect("sound"),
            Some(Default::default())
        );
        for (source, expected) in [
            ("#!lua", "ERR Invalid script shebang"),
            ("#!js\n", "ERR Unexpected engine in script shebang: #!js"),
            ("#!lua name=a\n", "ERR Unknown lua shebang option: name=a"),
            (
                "#!lua flags=fast\n",
                "ERR Unexpected flag in script shebang: fast",
            ),
        ] {
            let error = declared(source.as_bytes()).expect_err("refused");
            assert_eq!(error.to_string(), expected);
        }
    }
}
