//! Scripts: what EVAL runs.

use crate::api::{REGISTRY, Stack};
use crate::arena::Image;
use crate::call::{Call, Ended};
use crate::globals::{ERROR_HANDLER, SCRIPT, push_list, set_list, settle};
use crate::images::Images;
use crate::state::{FUEL_TO_LOAD, Lua, Mute};
use crate::to_reply::Answer;
use crate::{Edition, Ending, Host, LoadError, Outcome, Run, errors};
use resp::Writer;
use std::ffi::c_int;

/// A compiled script, for any [`Lua`] of its edition. It is compiled again on its first run in each further state.
pub struct Script {
    edition: Edition,
    images: Images,
    source: Box<[u8]>,
    sha: Box<str>,
}

impl Script {
    /// The edition of the states that run it.
    pub fn edition(&self) -> Edition {
        self.edition
    }

    /// The memory that it takes, in bytes.
    pub fn size(&self) -> usize {
        size_of::<Self>() + self.images.size() + self.source.len() + self.sha.len()
    }
}

impl Lua {
    /// Compiles a script. A shebang (`#!lua flags=…`) is for the server, and counts as an empty line here.
    ///
    /// `sha` is the name that errors show.
    ///
    /// # Errors
    ///
    /// The source is not valid Lua.
    pub fn compile(&mut self, source: &[u8], sha: &str) -> Result<Script, LoadError> {
        let image = self.compile_image(source)?;
        Ok(Script {
            edition: self.edition,
            images: Images::new(&self.arena, image),
            source: source.into(),
            sha: sha.into(),
        })
    }

    pub(crate) fn compile_image(&mut self, source: &[u8]) -> Result<Image, LoadError> {
        let mut task = Compilation {
            source: without_shebang(source),
            error: Vec::new(),
        };
        self.clear();
        let mut buffers = std::mem::take(&mut self.buffers);
        let mut host = Mute;
        let mut call = Call::new(self.edition, &mut host, &mut buffers, FUEL_TO_LOAD, 0);
        let is_compiled = self.protected(&mut call, compile, &mut task);
        self.buffers = buffers;
        if !is_compiled {
            task.error = b"the script is too large".into();
        }
        if task.error.is_empty() {
            Ok(self.changes())
        } else {
            Err(LoadError::new(
                b"ERR Error compiling script (new function): ",
                &task.error,
            ))
        }
    }

    /// Runs a script, and writes its reply.
    ///
    /// # Panics
    ///
    /// If the script belongs to another edition.
    pub fn run(
        &mut self,
        script: &Script,
        run: &Run<'_>,
        host: &mut dyn Host,
        reply: &mut Writer<'_>,
    ) -> Outcome {
        assert_eq!(script.edition, self.edition);
        self.restore(&script.images, |lua| {
            let image = lua.compile_image(&script.source);
            image.expect("what one state compiled, the other compiles, too")
        });
        self.execute(None, script.sha.as_bytes(), run, host, reply)
    }

    /// Runs the script, or the function at `slot` of the registry, that the state holds.
    pub(crate) fn execute(
        &mut self,
        slot: Option<c_int>,
        name: &[u8],
        run: &Run<'_>,
        host: &mut dyn Host,
        reply: &mut Writer<'_>,
    ) -> Outcome {
        let start = reply.mark();
        let mut task = Execution {
            slot,
            name,
            run,
            reply,
            ending: Ending::Replied,
        };
        let mut buffers = std::mem::take(&mut self.buffers);
        let mut call = Call::new(self.edition, host, &mut buffers, run.fuel, run.seed);
        let is_done = self.protected(&mut call, execute, &mut task);
        let mut ending = task.ending;
        if let Some(ended) = call.ended {
            reply.truncate(start);
            ending = match ended {
                Ended::Stopped => Ending::Stopped,
                Ended::UsedUp => Ending::UsedUp,
            };
        } else if !is_done {
            reply.truncate(start);
            reply.error_bytes(
                &[b"ERR Error running script ", name, b", not enough memory"].concat(),
            );
            ending = Ending::Failed {
                is_of_command: false,
            };
        }
        let fuel = call.fuel();
        self.buffers = buffers;
        self.arena.trim();
        Outcome { ending, fuel }
    }
}

/// The source with its first line empty, if that is a shebang, so that errors show the right lines.
pub(crate) fn without_shebang(source: &[u8]) -> &[u8] {
    match source.iter().position(|byte| *byte == b'\n') {
        Some(end) if source.starts_with(b"#!") => &source[end..],
        _ => source,
    }
}

/// The task of [`compile`].
struct Compilation<'a> {
    source: &'a [u8],
    error: Vec<u8>,
}

extern "C-unwind" fn compile(lua: Stack) -> c_int {
    // SAFETY: this function is only called with this task.
    let task = unsafe { &mut *lua.userdata(1).cast::<Compilation<'_>>() };
    if lua.compile(task.source, c"@user_script") {
        lua.raw_set_index(REGISTRY, SCRIPT);
        settle(lua);
    } else {
        let text = lua.text(-1).unwrap_or(b"not enough memory");
        task.error.extend_from_slice(text);
    }
    0
}

/// The task of [`execute`].
struct Execution<'a, 'b> {
    slot: Option<c_int>,
    name: &'a [u8],
    run: &'a Run<'a>,
    reply: &'a mut Writer<'b>,
    ending: Ending,
}

extern "C-unwind" fn execute(lua: Stack) -> c_int {
    // SAFETY: this function is only called with this task.
    let task = unsafe { &mut *lua.userdata(1).cast::<Execution<'_, '_>>() };
    lua.raw_get_index(REGISTRY, ERROR_HANDLER);
    let handler = lua.top();
    let arguments = match task.slot {
        None => {
            set_list(lua, c"KEYS", task.run.keys);
            set_list(lua, c"ARGV", task.run.args);
            lua.raw_get_index(REGISTRY, SCRIPT);
            0
        }
        Some(slot) => {
            lua.raw_get_index(REGISTRY, slot);
            push_list(lua, task.run.keys);
            push_list(lua, task.run.args);
            2
        }
    };
    let is_ok = lua.run_protected(arguments, 1, handler);
    let call = lua.call();
    if call.ended.is_some() {
        return 0;
    }
    if !is_ok {
        let is_of_command = errors::write(lua, task.name, task.reply);
        task.ending = Ending::Failed { is_of_command };
        return 0;
    }
    if let Some(is_of_command) = errors::is_returned(lua) {
        task.ending = Ending::Failed { is_of_command };
    }
    let start = task.reply.mark();
    let mut answer = Answer {
        lua,
        start,
        reply: task.reply,
        max_bytes: call.host.max_bytes(),
        protocol: call.protocol,
        open: &mut call.buffers.open,
    };
    if answer.write().is_err() {
        task.reply.truncate(start);
        const TOO_LONG: &str = "ERR the script's reply is too long";
        task.reply.error(TOO_LONG);
        call.host.note_limit(TOO_LONG);
        task.ending = Ending::Failed {
            is_of_command: false,
        };
    }
    0
}
