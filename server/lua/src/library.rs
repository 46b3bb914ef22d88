//! Libraries: what FUNCTION LOAD loads and FCALL runs.
//!
//! While a library is loading, it sees only the global `redis`, also named `server`, with `register_function` and logging. Its functions
//! see all globals except `KEYS` and `ARGV`, which they get as arguments.

use crate::api::{GLOBALS, Kind, REGISTRY, Stack};
use crate::arena::Image;
use crate::call::{Call, Ended};
use crate::globals::{add_functions, make_strict, protect, settle};
use crate::images::Images;
use crate::script::without_shebang;
use crate::state::{FUEL_TO_LOAD, Lua, Mute};
use crate::{Edition, Ending, Host, LoadError, Outcome, Run, errors, redis};
use resp::Writer;
use std::ffi::c_int;

/// The slot of the registry that has the first function; the others follow.
const FIRST_SLOT: c_int = 16;

/// A loaded library, for any [`Lua`] of its edition. It is loaded again on its first call in each further state.
pub struct Library {
    edition: Edition,
    images: Images,
    source: Box<[u8]>,
    functions: Vec<Function>,
}

/// A function that a library registered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Function {
    /// Letters, digits and underscores.
    pub name: String,
    /// The description that the library gave it.
    pub description: Option<Vec<u8>>,
    /// The flags that it declares.
    pub flags: Flags,
}

/// The flags that a function declares, or a script in its shebang line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flags {
    /// `no-writes`
    pub no_writes: bool,
    /// `allow-oom`
    pub allow_oom: bool,
    /// `allow-stale`
    pub allow_stale: bool,
    /// `no-cluster`
    pub no_cluster: bool,
    /// `allow-cross-slot-keys`
    pub allow_cross_slot_keys: bool,
}

impl Flags {
    /// All names, in Redis's order.
    const NAMES: [&'static str; 5] = [
        "no-writes",
        "allow-oom",
        "allow-stale",
        "no-cluster",
        "allow-cross-slot-keys",
    ];

    fn fields(&mut self) -> [&mut bool; 5] {
        [
            &mut self.no_writes,
            &mut self.allow_oom,
            &mut self.allow_stale,
            &mut self.no_cluster,
            &mut self.allow_cross_slot_keys,
        ]
    }

    /// Sets a flag by its name, ignoring case. Returns false if there is no such flag.
    #[must_use]
    pub fn set(&mut self, name: &[u8]) -> bool {
        let mut named = Self::NAMES.into_iter().zip(self.fields());
        match named.find(|(known, _)| known.as_bytes().eq_ignore_ascii_case(name)) {
            Some((_, flag)) => {
                *flag = true;
                true
            }
            None => false,
        }
    }

    /// The names of the flags that are set.
    pub fn names(mut self) -> Vec<&'static str> {
        let named = Self::NAMES.into_iter().zip(self.fields());
        named
            .filter(|(_, flag)| **flag)
            .map(|(name, _)| name)
            .collect()
    }
}

impl Library {
    /// The edition of the states that run it.
    pub fn edition(&self) -> Edition {
        self.edition
    }

    /// Its functions, in the order in which they were registered.
    pub fn functions(&self) -> &[Function] {
        &self.functions
    }

    /// The memory that it takes, in bytes.
    pub fn size(&self) -> usize {
        let of_functions = self.functions.iter().map(|function| {
            size_of::<Function>()
                + function.name.len()
                + function.description.as_ref().map_or(0, Vec::len)
        });
        size_of::<Self>() + self.images.size() + self.source.len() + of_functions.sum::<usize>()
    }
}

impl Lua {
    /// Runs the body of a library, which registers its functions. `host` gets its log lines.
    ///
    /// The source may begin with its shebang (`#!lua name=…`), which is for the server.
    ///
    /// # Errors
    ///
    /// The source is not valid Lua, fails, or registers no function.
    pub fn load_library(
        &mut self,
        source: &[u8],
        host: &mut dyn Host,
    ) -> Result<Library, LoadError> {
        let (image, functions) = self.load_image(source, host)?;
        Ok(Library {
            edition: self.edition,
            images: Images::new(&self.arena, image),
            source: source.into(),
            functions,
        })
    }

    pub(crate) fn load_image(
        &mut self,
        source: &[u8],
        host: &mut dyn Host,
    ) -> Result<(Image, Vec<Function>), LoadError> {
        let mut task = Load {
            source: without_shebang(source),
            error: None,
        };
        self.clear();
        let mut buffers = std::mem::take(&mut self.buffers);
        let mut call = Call::new(self.edition, host, &mut buffers, FUEL_TO_LOAD, 0);
        call.registered = Some(Vec::new());
        let is_loaded = self.protected(&mut call, load, &mut task);
        let functions = call.registered.take().unwrap_or_default();
        let error = match (call.ended, task.error) {
            (Some(Ended::UsedUp), _) => Some((REGISTERING, b"ERR FUNCTION LOAD timeout".into())),
            (Some(Ended::Stopped), _) => Some((REGISTERING, b"ERR stopped by the server".into())),
            (None, None) if !is_loaded => Some((REGISTERING, b"ERR not enough memory".into())),
            (None, None) if functions.is_empty() => {
                Some(("ERR ", b"No functions registered".into()))
            }
            (None, error) => error,
        };
        self.buffers = buffers;
        match error {
            Some((what, why)) => Err(LoadError::new(what.as_bytes(), &why)),
            None => Ok((self.changes(), functions)),
        }
    }

    /// Calls a function of a library, and writes its reply. The case of its name doesn't matter.
    ///
    /// # Panics
    ///
    /// If the library belongs to another edition.
    pub fn call(
        &mut self,
        library: &Library,
        function: &str,
        run: &Run<'_>,
        host: &mut dyn Host,
        reply: &mut Writer<'_>,
    ) -> Outcome {
        let mut functions = library.functions.iter();
        let Some(index) = functions.position(|known| known.name.eq_ignore_ascii_case(function))
        else {
            reply.error("ERR Function not found");
            return Outcome {
                ending: Ending::Failed {
                    is_of_command: false,
                },
                fuel: 0,
            };
        };
        assert_eq!(library.edition, self.edition);
        self.restore(&library.images, |lua| {
            let loaded = lua.load_image(&library.source, &mut Mute);
            loaded
                .expect("what one state loaded, the other loads, too")
                .0
        });
        let name = library.functions[index].name.as_bytes();
        self.execute(Some(FIRST_SLOT + index as c_int), name, run, host, reply)
    }
}

/// The prefix of errors in the library's body.
const REGISTERING: &str = "ERR Error registering functions: ";

/// The task of [`load`].
struct Load<'a> {
    source: &'a [u8],
    /// The prefix and the text of the error, if loading failed.
    error: Option<(&'static str, Vec<u8>)>,
}

extern "C-unwind" fn load(lua: Stack) -> c_int {
    // SAFETY: this function is only called with this task.
    let task = unsafe { &mut *lua.userdata(1).cast::<Load<'_>>() };
    lua.set_read_only(GLOBALS, false);
    for name in [c"KEYS", c"ARGV"] {
        lua.push_nil();
        lua.set_field(GLOBALS, name);
    }
    lua.set_read_only(GLOBALS, true);
    // The library gets its own, empty table of globals. Its metatable leads to the globals that the library may see now.
    lua.push_copy(GLOBALS);
    let all = lua.top();
    lua.push_table(0, 0);
    lua.push_table(0, 1);
    let metatable = lua.top();
    push_globals_for_loading(lua);
    lua.set_field(metatable, c"__index");
    lua.push_copy(metatable);
    lua.set_metatable(-3);
    lua.push_copy(-2);
    protect(lua);
    lua.replace(GLOBALS);

    if !lua.compile(task.source, c"@user_function") {
        let text = lua.text(-1).unwrap_or_default();
        task.error = Some(("ERR Error compiling function: ", text.to_vec()));
        return 0;
    }
    if !lua.run_protected(0, 0, 0) {
        if lua.call().ended.is_none() {
            push_reason(lua);
            let text = lua.text(-1).unwrap_or_default();
            task.error = Some((REGISTERING, text.to_vec()));
        }
        return 0;
    }
    lua.set_read_only(metatable, false);
    lua.push_copy(all);
    lua.set_field(metatable, c"__index");
    lua.set_read_only(metatable, true);
    // With the usual globals, the collector visits all objects in the usual order, and so leaves them as they are in an image.
    let own = metatable - 1;
    lua.push_copy(all);
    lua.replace(GLOBALS);
    settle(lua);
    lua.push_copy(own);
    lua.replace(GLOBALS);
    0
}

fn push_globals_for_loading(lua: Stack) {
    lua.push_table(0, 1);
    lua.push_table(0, 8);
    add_functions(lua, &[(c"register_function", register_function)]);
    redis::add_log_and_version(lua);
    make_strict(lua);
    redis::set_names(lua, lua.top() - 1);
    make_strict(lua);
}

/// Pushes the text of the error on the top of the stack.
fn push_reason(lua: Stack) {
    let error = lua.top();
    let mut text = crate::buffer::Buffer::new(lua);
    if lua.kind(error) == Kind::Table {
        text.add(errors::read(lua, error).0.unwrap_or(b"ERR unknown error"));
    } else {
        text.add(b"ERR ");
        text.add(lua.text(error).map_or(b"unknown error", errors::until_zero));
    }
    text.push();
}

/// Where the arguments of `redis.register_function` are on the stack.
const CALLBACK: c_int = 2;
const NAME: c_int = 3;
const DESCRIPTION: c_int = 4;

extern "C-unwind" fn register_function(lua: Stack) -> c_int {
    if lua.call().registered.is_none() {
        errors::fail(
            lua,
            b"redis.register_function can only be called on FUNCTION LOAD command",
        );
    }
    match lua.top() {
        1 => register_named(lua),
        2 => register_positional(lua),
        _ => errors::fail(lua, b"wrong number of arguments to redis.register_function"),
    }
    0
}

fn register_positional(lua: Stack) {
    let Some(name) = lua.text(1) else {
        errors::fail(
            lua,
            b"first argument to redis.register_function must be a string",
        );
    };
    if lua.kind(CALLBACK) != Kind::Function {
        errors::fail(
            lua,
            b"second argument to redis.register_function must be a function",
        );
    }
    register(lua, name, None, Flags::default());
}

/// Registers the function that a table of named arguments describes.
fn register_named(lua: Stack) {
    if lua.kind(1) != Kind::Table {
        errors::fail(
            lua,
            b"calling redis.register_function with a single argument is only applicable to Lua table (representing named arguments).",
        );
    }
    let mut flags = Flags::default();
    lua.set_top(DESCRIPTION);
    lua.push_nil();
    while lua.next(1) {
        let fail = |text: &[u8]| errors::fail(lua, text);
        let Some(key) = lua.string(-2) else {
            match lua.kind(-2) {
                Kind::Number => fail(b"unknown argument given to redis.register_function"),
                _ => fail(b"named argument key given to redis.register_function is not a string"),
            }
        };
        let is = |name: &str| key.eq_ignore_ascii_case(name.as_bytes());
        if is("function_name") {
            if lua.text(-1).is_none() {
                fail(b"function_name argument given to redis.register_function must be a string");
            }
            lua.replace(NAME);
        } else if is("description") {
            if lua.text(-1).is_none() {
                fail(b"description argument given to redis.register_function must be a string");
            }
            lua.replace(DESCRIPTION);
        } else if is("callback") {
            if lua.kind(-1) != Kind::Function {
                fail(b"callback argument given to redis.register_function must be a function");
            }
            lua.replace(CALLBACK);
        } else if is("flags") {
            if lua.kind(-1) != Kind::Table {
                fail(b"flags argument to redis.register_function must be a table representing function flags");
            }
            flags = read_flags(lua).unwrap_or_else(|| fail(b"unknown flag given"));
            lua.pop(1);
        } else {
            fail(b"unknown argument given to redis.register_function");
        }
    }
    let Some(name) = lua.text(NAME) else {
        errors::fail(
            lua,
            b"redis.register_function must get a function name argument",
        );
    };
    if lua.kind(CALLBACK) != Kind::Function {
        errors::fail(lua, b"redis.register_function must get a callback argument");
    }
    register(lua, name, lua.text(DESCRIPTION), flags);
}

/// Reads the flags in the table on the top of the stack. `None` if a flag is unknown.
fn read_flags(lua: Stack) -> Option<Flags> {
    let mut flags = Flags::default();
    for index in 1.. {
        lua.raw_get_index(-1, index);
        let name = lua.text(-1);
        let is_end = lua.kind(-1) == Kind::Nil;
        lua.pop(1);
        if is_end {
            break;
        }
        if !flags.set(name?) {
            return None;
        }
    }
    Some(flags)
}

/// Registers the callback. `name` and `description` point into strings on the stack.
fn register(lua: Stack, name: &[u8], description: Option<&[u8]>, flags: Flags) {
    let is_letter = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
    let name = match std::str::from_utf8(name) {
        Ok(name) if !name.is_empty() && name.as_bytes().iter().all(is_letter) => name,
        _ => errors::fail(
            lua,
            b"Library names can only contain letters, numbers, or underscores(_) and must be at least one character long",
        ),
    };
    let replaces = lua.edition() >= Edition::Fourth;
    let registered = lua.call().registered.get_or_insert_default();
    if !replaces && registered.iter().any(|known| known.name == name) {
        errors::fail(lua, b"Function already exists in the library");
    }
    let replaced =
        (registered.iter()).position(|it| replaces && it.name.eq_ignore_ascii_case(name));
    lua.push_copy(CALLBACK);
    lua.raw_set_index(
        REGISTRY,
        FIRST_SLOT + replaced.unwrap_or(registered.len()) as c_int,
    );
    let function = Function {
        name: name.to_owned(),
        description: description.map(<[u8]>::to_vec),
        flags,
    };
    match replaced {
        Some(at) => registered[at] = function,
        None => registered.push(function),
    }
}
