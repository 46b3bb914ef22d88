//! Libraries: what they register, and what their functions see.

use crate::host::Server;
use bytes::BytesMut;
use lua::{Ending, Flags, Library, Lua, Run};
use resp::{Protocol, Writer};

fn load(source: &str) -> Result<Library, String> {
    let loaded = Lua::new().load_library(source.as_bytes(), &mut Server::default());
    loaded.map_err(|error| error.to_string())
}

fn call(library: &Library, function: &str) -> String {
    let run = Run {
        keys: &[b"key"],
        args: &[b"arg"],
        seed: 0,
        fuel: 1 << 20,
    };
    let mut reply = BytesMut::new();
    // Uses a different state from the one that loaded the library.
    let outcome = Lua::new().call(
        library,
        function,
        &run,
        &mut Server::default(),
        &mut Writer::new(&mut reply, Protocol::Resp2),
    );
    assert!(matches!(
        outcome.ending,
        Ending::Replied | Ending::Failed { .. }
    ));
    String::from_utf8_lossy(&reply).into()
}

#[test]
fn functions_are_registered_in_both_forms() {
    let library = load(
        "#!lua name=lib
        local count = 0
        local function both(keys, args) count = count + 1 return keys[1] .. args[1] .. count end
        redis.register_function('first', both)
        redis.register_function{function_name='second', Callback=both, flags={'no-writes', 'allow-stale'},
            description='the same'}",
    )
    .unwrap();
    let [first, second] = library.functions() else {
        panic!("{:?}", library.functions());
    };
    assert_eq!((&*first.name, first.flags), ("first", Flags::default()));
    assert_eq!(second.description.as_deref(), Some(&b"the same"[..]));
    assert_eq!(second.flags.names(), ["no-writes", "allow-stale"]);
    assert_eq!(call(&library, "first"), "$7\r\nkeyarg1\r\n");
    assert_eq!(call(&library, "SECOND"), "$7\r\nkeyarg1\r\n");
    assert_eq!(call(&library, "third"), "-ERR Function not found\r\n");
}

#[test]
fn functions_see_globals_but_neither_keys_nor_registration() {
    for (body, reply) in [
        (
            "return KEYS",
            "-ERR user_function:1: Script attempted to access nonexistent global variable 'KEYS' script: f, on @user_function:1.\r\n",
        ),
        ("return redis.register_function == nil", ":1\r\n"),
        ("return redis.call('ping')", "+PONG\r\n"),
        ("return tostring(math.floor(2.5))", "$1\r\n2\r\n"),
        (
            "x = 1",
            "-ERR user_function:1: Attempt to modify a readonly table script: f, on @user_function:1.\r\n",
        ),
    ] {
        let library = load(&format!(
            "redis.register_function('f', function() {body} end)"
        ))
        .unwrap();
        assert_eq!(call(&library, "f"), reply, "{body}");
    }
}

/// The body of a library, and its error after `ERR Error registering functions: ERR `.
const REFUSED: &[(&str, &str)] = &[
    (
        "redis.call('ping')",
        "user_function:2: Script attempted to access nonexistent global variable 'call'",
    ),
    (
        "redis.setresp(3)",
        "user_function:2: Script attempted to access nonexistent global variable 'setresp'",
    ),
    (
        "math.random()",
        "user_function:2: Script attempted to access nonexistent global variable 'math'",
    ),
    (
        "return _G",
        "user_function:2: Script attempted to access nonexistent global variable '_G'",
    ),
    (
        "x = 1",
        "user_function:2: Attempt to modify a readonly table",
    ),
    (
        "redis.x = 1",
        "user_function:2: Attempt to modify a readonly table",
    ),
    (
        "local a = 1 + nil",
        "user_function:2: attempt to perform arithmetic on a nil value",
    ),
    (
        "redis.log(1)",
        "redis.log() requires two arguments or more.",
    ),
    (
        "redis.register_function('a-b', redis.log)",
        "Library names can only contain letters, numbers, or underscores(_) and must be at least one character long",
    ),
    (
        "redis.register_function()",
        "wrong number of arguments to redis.register_function",
    ),
    (
        "redis.register_function('a')",
        "calling redis.register_function with a single argument is only applicable to Lua table (representing named arguments).",
    ),
    (
        "redis.register_function('f', 1)",
        "second argument to redis.register_function must be a function",
    ),
    (
        "redis.register_function({}, 1)",
        "first argument to redis.register_function must be a string",
    ),
    (
        "redis.register_function{}",
        "redis.register_function must get a function name argument",
    ),
    (
        "redis.register_function{function_name='f'}",
        "redis.register_function must get a callback argument",
    ),
    (
        "redis.register_function{a=1}",
        "unknown argument given to redis.register_function",
    ),
    (
        "redis.register_function{1}",
        "unknown argument given to redis.register_function",
    ),
    (
        "redis.register_function{[true]=1}",
        "named argument key given to redis.register_function is not a string",
    ),
    (
        "redis.register_function{function_name={}}",
        "function_name argument given to redis.register_function must be a string",
    ),
    (
        "redis.register_function{description={}}",
        "description argument given to redis.register_function must be a string",
    ),
    (
        "redis.register_function{callback=1}",
        "callback argument given to redis.register_function must be a function",
    ),
    (
        "redis.register_function{flags=1}",
        "flags argument to redis.register_function must be a table representing function flags",
    ),
    ("redis.register_function{flags={'x'}}", "unknown flag given"),
    ("while true do end", "FUNCTION LOAD timeout"),
];

#[test]
fn errors_match_redis() {
    for (body, error) in REFUSED {
        let loaded = load(&format!("#!lua name=lib\n{body}"));
        let error = format!("ERR Error registering functions: ERR {error}");
        assert_eq!(loaded.err(), Some(error), "{body}");
    }
    assert_eq!(
        load("return 1").err().as_deref(),
        Some("ERR No functions registered")
    );
    let error = "ERR Error compiling function: user_function:1: unexpected symbol near '<eof>'";
    assert_eq!(load("return (").err().as_deref(), Some(error));
}
