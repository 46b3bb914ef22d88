//! The same script with the same input does the same, whatever ran before, in every state and every process.

use crate::host::Server;
use bytes::BytesMut;
use lua::{Lua, Outcome, Run};
use proptest::prelude::*;
use resp::{Protocol, Writer};

/// Everything that can be seen of a run.
#[derive(Debug, PartialEq)]
struct Seen {
    reply: String,
    commands: Vec<String>,
    outcome: Outcome,
}

fn run(lua: &mut Lua, source: &str, fuel: u64) -> Option<Seen> {
    let script = lua.compile(source.as_bytes(), "sha").ok()?;
    let run = Run {
        keys: &[b"k1", b"k2"],
        args: &[b"a1", b"a2"],
        seed: 42,
        fuel,
    };
    let mut reply = BytesMut::new();
    let mut server = Server::default();
    let outcome = lua.run(
        &script,
        &run,
        &mut server,
        &mut Writer::new(&mut reply, Protocol::Resp3),
    );
    Some(Seen {
        reply: reply.escape_ascii().to_string(),
        commands: server.seen,
        outcome,
    })
}

/// A script whose results depend on addresses, the processor or the C library in ordinary Lua.
const SENSITIVE: &str = "
    local t, order = {}, {}
    for i = 1, 40 do t[i % 2 == 0 and {} or function() return i end] = i end
    t[coroutine.create(function() end)] = 41
    t[type] = 42
    for _, i in pairs(t) do order[#order + 1] = i end
    return {table.concat(order, ' '), tostring(t), tostring(type), tostring(0/0), tostring(-(0/0)), tostring(2^0.5), math.sin(1e10) * 1e15,
        tostring(collectgarbage('count')), tostring(math.random()), tostring(os.clock()), 1e300, ('%d %x'):format(1e300, -1e300),
        cjson.encode({sin=math.sin(1), cos=math.cos(1)})}";

const LITTER: &str = "
    local t = {} for i = 1, 1e4 do t[i] = {} end
    cjson.encode_max_depth(1) math.randomseed(5) redis.setresp(3) collectgarbage('stop') setfenv(1, {})
    return #t";

#[test]
fn every_process_answers_alike() {
    const ANSWER: &str = "ALIKE_ANSWER";
    let answer = || {
        let mut lua = Lua::new();
        for _ in 0..std::process::id() % 3 {
            run(&mut lua, LITTER, 1 << 30);
        }
        let first = run(&mut lua, SENSITIVE, 1 << 30).unwrap();
        run(&mut lua, LITTER, 1 << 30);
        assert_eq!(run(&mut lua, SENSITIVE, 1 << 30).unwrap(), first);
        format!("{first:?}")
    };
    if let Ok(expected) = std::env::var(ANSWER) {
        assert_eq!(answer(), expected);
        return;
    }
    for _ in 0..5 {
        let mut other = std::process::Command::new(std::env::current_exe().unwrap());
        other.args(["every_process_answers_alike", "--nocapture"]);
        other.env(ANSWER, answer());
        let output = other.output().unwrap();
        // A name that selects no test would succeed too.
        let report = String::from_utf8_lossy(&output.stdout);
        assert!(report.contains(" 1 passed;"), "{output:?}");
    }
}

#[test]
fn a_script_of_one_state_runs_in_others() {
    let mut first = Lua::new();
    let script = first
        .compile(b"return {KEYS[1], tostring({})}", "sha")
        .unwrap();
    let run = |lua: &mut Lua| {
        let mut reply = BytesMut::new();
        let run = Run {
            keys: &[b"key"],
            args: &[],
            seed: 0,
            fuel: 1 << 20,
        };
        lua.run(
            &script,
            &run,
            &mut Server::default(),
            &mut Writer::new(&mut reply, Protocol::Resp3),
        );
        reply
    };
    let reply = run(&mut first);
    assert_eq!(run(&mut Lua::new()), reply);
    drop(first);
    // These states probably reuse the addresses of the earlier ones.
    for _ in 0..3 {
        assert_eq!(run(&mut Lua::new()), reply);
    }
    let mut moved = Lua::new();
    std::thread::scope(|scope| {
        let thread = scope.spawn(|| run(&mut moved));
        assert_eq!(thread.join().unwrap(), reply);
    });
}

/// Random expressions, simple and nested.
fn expression() -> impl Strategy<Value = String> {
    let leaf = prop_oneof![
        any::<i16>().prop_map(|number| format!("({number})")),
        prop::sample::select(vec![
            "nil",
            "true",
            "''",
            "'text'",
            "'12'",
            "1e300",
            "(0/0)",
            "0.1",
            "{}",
            "a",
            "b",
            "t",
            "KEYS",
            "ARGV[1]",
            "#t",
            "math.random(10)",
            "function() return a end",
            "cjson.null",
            "{1, 2, 3}",
            "{x=1, y={2}}",
        ])
        .prop_map(String::from),
    ];
    leaf.prop_recursive(4, 24, 3, |inner| {
        let function = prop::sample::select(vec![
            "tostring",
            "tonumber",
            "type",
            "next",
            "unpack",
            "select",
            "pcall",
            "cjson.encode",
            "cjson.decode",
            "cmsgpack.pack",
            "cmsgpack.unpack",
            "string.rep",
            "string.format",
            "string.find",
            "string.gsub",
            "string.match",
            "string.sub",
            "string.byte",
            "string.upper",
            "string.reverse",
            "table.concat",
            "table.maxn",
            "table.sort",
            "table.insert",
            "table.remove",
            "math.floor",
            "math.sin",
            "math.max",
            "bit.band",
            "bit.tohex",
            "struct.pack",
            "struct.unpack",
            "redis.sha1hex",
            "redis.error_reply",
            "redis.pcall",
            "setmetatable",
            "getmetatable",
            "rawget",
            "ipairs",
            "pairs",
            "loadstring",
            "collectgarbage",
            "coroutine.wrap",
        ]);
        let operator = prop::sample::select(vec![
            "+", "-", "*", "/", "%", "^", "..", "==", "<", "<=", "~=", "and", "or",
        ]);
        prop_oneof![
            (inner.clone(), operator, inner.clone())
                .prop_map(|(a, operator, b)| format!("({a} {operator} {b})")),
            (function, prop::collection::vec(inner.clone(), 0..4))
                .prop_map(|(function, arguments)| format!("{function}({})", arguments.join(", "))),
            prop::collection::vec(inner.clone(), 0..4)
                .prop_map(|elements| format!("{{{}}}", elements.join(", "))),
            (inner.clone(), inner)
                .prop_map(|(key, value)| format!("{{[{key}]={value}, k={value}}}")),
        ]
    })
}

fn statement() -> impl Strategy<Value = String> {
    let name = prop::sample::select(vec!["a", "b", "t[1]", "t.x", "t[a]", "t[#t+1]"]);
    prop_oneof![
        4 => (name, expression()).prop_map(|(name, value)| format!("{name} = {value}")),
        2 => expression().prop_map(|value| format!("t[#t+1] = {{pcall(function() return {value} end)}}")),
        1 => expression().prop_map(|value| format!("for k, v in pairs({{{value}, t}}) do a = k b = v end")),
        1 => expression().prop_map(|value| format!("while {value} do a = (a or 0) break end")),
        1 => expression().prop_map(|value| format!("redis.call('set', 'k', tostring({value}))")),
        1 => Just("t[#t+1] = redis.call('get', 'k')".into()),
    ]
}

/// Runs a script in two new states and in one that has run many others, and makes sure that all do the same.
fn compare(script: &str, earlier: &str, fuel: u64) -> Result<(), TestCaseError> {
    thread_local! {
        static USED: std::cell::RefCell<Lua> = std::cell::RefCell::new(Lua::new());
    }
    let first = run(&mut Lua::new(), script, fuel);
    prop_assert_eq!(&first, &run(&mut Lua::new(), script, fuel), "{}", script);
    let used = USED.with_borrow_mut(|lua| {
        run(lua, earlier, fuel);
        run(lua, script, fuel)
    });
    prop_assert_eq!(&first, &used, "{}", script);
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn random_scripts_do_the_same_everywhere(
        statements in prop::collection::vec(statement(), 1..8),
        earlier in prop::collection::vec(statement(), 1..8),
        result in expression(),
        fuel in 100u64..100_000,
    ) {
        const NAMES: &str = "local a, b, t = 1, 'x', {}";
        let script = format!("{NAMES} {}\nreturn {result}", statements.join("\n"));
        compare(&script, &format!("{NAMES} {}", earlier.join("\n")), fuel)?;
    }

    #[test]
    fn every_function_survives_arbitrary_arguments(arguments in prop::collection::vec(expression(), 0..5)) {
        let script = format!(
            "local a, b, t, seen = 1, 'x', {{}}, {{}}
            for _, name in ipairs{{'_G', 'string', 'table', 'math', 'bit', 'cjson', 'cmsgpack', 'struct', 'redis', 'coroutine', 'os'}} do
                for function_name, f in pairs(_G[name]) do
                    if type(f) == 'function' then
                        local ok, value = pcall(f, {})
                        seen[#seen + 1] = function_name .. ' ' .. tostring(value)
                    end
                end
            end
            return seen",
            arguments.join(", ")
        );
        compare(&script, LITTER, 2_000_000)?;
    }
}
