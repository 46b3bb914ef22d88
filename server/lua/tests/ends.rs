//! Scripts that try to run for ever, to fill the memory or to end the process. Each of them ends soon, and harms nothing else.

use crate::host::Server;
use bytes::BytesMut;
use lua::{Ending, Lua, Outcome, Run};
use resp::{Protocol, Writer};
use std::time::Duration;

/// Enough for two pauses.
const FUEL: u64 = 5 << 19;

/// CPU time in a debug build; a server needs a hundredth of it.
const LONG: Duration = Duration::from_secs(20);

/// The CPU time of this thread. Unlike the wall clock, it does not depend on the load of the machine.
#[expect(unsafe_code, reason = "the standard library has no clock for CPU time")]
fn thread_cpu() -> Duration {
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: `time` is valid for the write.
    let result = unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut time) };
    assert_eq!(result, 0);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

fn run(lua: &mut Lua, source: &str, server: &mut Server) -> (Outcome, BytesMut) {
    let script = lua.compile(source.as_bytes(), "sha").expect(source);
    let mut reply = BytesMut::new();
    let run = Run {
        keys: &[],
        args: &[],
        seed: 0,
        fuel: FUEL,
    };
    let start = thread_cpu();
    let outcome = lua.run(
        &script,
        &run,
        server,
        &mut Writer::new(&mut reply, Protocol::Resp3),
    );
    let took = thread_cpu() - start;
    println!("{:6} ms: {source}", took.as_millis());
    assert!(took < LONG, "{took:?}: {source}");
    (outcome, reply)
}

/// These run until their fuel is used up, and then leave no reply.
const ENDLESS: &[&str] = &[
    "while true do end",
    "while true do pcall(function() while true do end end) end",
    "local f=function() while true do end end while true do xpcall(f, f) end",
    "local function f() return pcall(f) end while true do f() end",
    "local function f() return f() end return f()",
    "local f=function() end for i=1,60 do local g=f f=function() g() g() end end f()",
    "while true do coroutine.wrap(function() for i=1,10 do end end)() end",
    "while true do coroutine.wrap(function() while true do pcall(error) end end)() end",
    "while true do pcall(coroutine.wrap(function() while true do end end)) end",
    // Work within one instruction.
    "local s=('x'):rep(4e6) while true do local y=s..'a' end",
    "local s=('x'):rep(4e6) local a,b=s..'a',s..'b' while true do local y=a<b end",
    "local t={} for i=1,2e4 do t['k'..i]=1 end for i=1,2e4 do t['k'..i]=nil end while true do next(t) end",
    "local t={} for i=1,1e5 do t[i]=1 end for i=1,1e5 do t[i]=nil end while true do next(t) end",
    "local t,i={},2^14 for i=1,i do t['k'..i]=1 end while true do t['k'..i]=nil i=i+1 t['k'..i]=1 end",
    "local t={} for i=1,4e4 do t[i]={} end while true do collectgarbage() end",
    "local t={} for i=1,90 do t=setmetatable({},{__index=t}) end while true do local x=t.x end",
    "while true do pcall(function() local t={} while true do t[#t+1]=('x'):rep(1000)..#t end end) end",
    // Functions of the libraries.
    "while true do string.rep('x', 1e7) end",
    "local s=('a'):rep(1e5) while true do s:find('.-b') end",
    "return ('a'):rep(1e5):find(('.-'):rep(20)..'b')",
    "local s=('x'):rep(1e6) while true do s:upper() end",
    "local s=('x'):rep(1e6) while true do s:find('xy', 1, true) end",
    "local s=('x'):rep(1e6) while true do redis.sha1hex(s) end",
    "return ('x'):rep(1e6):find('['..('a'):rep(1e6)..']')",
    "local s=('%'):rep(1e6) while true do s:gsub('%%', '') end",
    "local t={} for i=1,1e5 do t[i]=i end while true do table.insert(t, 1, 0) end",
    "local t={} for i=1,1e5 do t[i]=i end while true do table.remove(t, 1) end",
    "local t={} for i=1,1e5 do t[i]=i end while true do table.concat(t) end",
    "local t={} for i=1,1e5 do t[i]=i end while true do table.sort(t) end",
    "local t={} for i=1,1e4 do t[i]=i end while true do table.maxn(t) cjson.encode(t) cmsgpack.pack(t) end",
    "local s=('x'):rep(1e5) while true do cjson.encode(s) end",
    "local s='['..('1,'):rep(1e5)..'1]' while true do cjson.decode(s) end",
    "local s=cmsgpack.pack(('x'):rep(1e5)) while true do cmsgpack.unpack(s) end",
    "local s=(' '):rep(1e6) while true do cjson.decode(s..'1') end",
    "local s=('x'):rep(1e5) while true do struct.unpack('s', s..'\\0') end",
    "local s=('i'):rep(7000) while true do pcall(struct.size, s) end",
    "return unpack({}, -1e9, 1e9) or (function() while true do end end)()",
    // Compiling.
    "local s='return '..('a or '):rep(1e4)..'a' while true do loadstring(s) end",
    "local s=('x '):rep(1e6) while true do loadstring(s) end",
    "load(function() return ' ' end)",
    // Replies that grow as they are written.
    "local t={} for i=1,60 do t={t,t} end return t",
    "local t={} for i=1,60 do t={map={a=t,b=t}} end return t",
    "while true do tostring(setmetatable({},{__tostring=function() return 'x' end})) end",
];

#[test]
fn endless_scripts_end() {
    let mut lua = Lua::new();
    for source in ENDLESS {
        let (outcome, reply) = run(&mut lua, source, &mut Server::default());
        let is_error = matches!(outcome.ending, Ending::Failed { .. });
        assert!(
            outcome.ending == Ending::UsedUp || is_error,
            "{outcome:?}: {source}"
        );
        assert_eq!(reply.is_empty(), !is_error, "{source}");
        let (outcome, reply) = run(&mut lua, "return 'fine'", &mut Server::default());
        assert_eq!(
            (outcome.ending, &reply[..]),
            (Ending::Replied, &b"$4\r\nfine\r\n"[..])
        );
    }
}

/// These would use up the memory, the stack of C or a limit of Lua. They get an error.
const TOO_MUCH: &[&str] = &[
    "local t={} while true do t[#t+1]=('x'):rep(1e6)..#t end",
    "return ('x'):rep(1e9)",
    "return ('x'):rep(2^31-1)",
    "local s='x' while true do s=s..s end",
    "return ('x'):rep(1e8):gsub('x', '%0%0%0%0')",
    "local function f() return f() + 1 end return f()",
    "return unpack({}, 0, 2147483647)",
    "return unpack({}, -2147483648, 2147483647)",
    "return ('x'):rep(1e6):byte(1, -1)",
    "return ('a'):rep(1e6):find(('a?'):rep(1e6))",
    "return ('a'):rep(300):find(('a?'):rep(300))",
    "return loadstring(('('):rep(1e5))()",
    "return loadstring('return '..('{'):rep(1e4))()",
    "return loadstring('return '..('- '):rep(1e5)..'1')()",
    "return loadstring('x = '..('a.'):rep(1e5)..'a'..' = ')()",
    "error({})",
    "local t={} t.err=t error(t)",
    "error(setmetatable({}, {__index=function() error('again') end}))",
    "error(setmetatable({}, {__tostring=function() error('again') end}))",
    "cjson.encode_max_depth(2^31-1) local t={} t[1]=t return cjson.encode(t)",
    "cjson.decode_max_depth(2^31-1) return cjson.decode(('['):rep(1e6))",
    "cjson.decode_max_depth(2^31-1) return cjson.decode(('{\"a\":'):rep(1e5))",
    "return cmsgpack.unpack(('\\145'):rep(1e6))",
    "return cmsgpack.unpack(('\\129'):rep(1e6))",
    "return cmsgpack.unpack('\\221\\255\\255\\255\\255')",
    "return cmsgpack.unpack(('\\1'):rep(1e5))",
    "return struct.unpack(('b'):rep(1e5), ('x'):rep(1e5))",
    "return struct.pack('!1073741824d', 1) .. nil",
    "local f f=function(s) return (s:gsub('x', f)) end return f('x')",
    "local f f=function() return table.sort({2,1}, f) end return f()",
    "local f f=coroutine.wrap(function() return f() end) return f()",
    "local function f() return coroutine.wrap(f)() end return f()",
    "local t=setmetatable({}, {}) getmetatable(t).__index=t return t.x.y",
    "local t=setmetatable({}, {}) getmetatable(t).__newindex=t t.x=1",
    "redis.call(unpack({}, 1, 7000))",
    "string.rep = nil",
];

#[test]
fn exceeding_a_limit_is_an_error() {
    let mut lua = Lua::new();
    for source in TOO_MUCH {
        let (outcome, reply) = run(&mut lua, source, &mut Server::default());
        let is_error = matches!(outcome.ending, Ending::Failed { .. }) && reply.starts_with(b"-");
        assert!(
            is_error || outcome.ending == Ending::UsedUp,
            "{outcome:?} {reply:?}: {source}"
        );
    }
}

#[test]
fn self_referencing_tables_give_a_finite_reply() {
    let mut lua = Lua::new();
    for source in [
        "local t={} t[1]=t return t",
        "local t={} t.map={a=t} return t",
        "local t={} t.set={[t]=true} return t",
    ] {
        let (outcome, reply) = run(&mut lua, source, &mut Server::default());
        assert_eq!(outcome.ending, Ending::Replied);
        assert!(
            reply.ends_with(b"-ERR reached lua stack limit\r\n"),
            "{source}"
        );
    }
}

#[test]
fn the_host_stops_scripts_that_catch_errors() {
    let mut lua = Lua::new();
    for source in [
        "while true do pcall(redis.call, 'ping') end",
        "while true do redis.pcall('ping') end",
        "while true do coroutine.wrap(function() pcall(redis.call, 'ping') end)() end",
        "while true do xpcall(function() redis.call('ping') end, function() redis.call('ping') end) end",
        "while true do end",
    ] {
        let mut server = Server {
            timeout: Some(1),
            ..Server::default()
        };
        let (outcome, reply) = run(&mut lua, source, &mut server);
        assert_eq!(outcome.ending, Ending::Stopped, "{source}");
        assert!(reply.is_empty());
        assert!(server.seen.len() <= 2, "{:?}", server.seen);
    }
}

#[test]
fn a_small_stack_is_enough() {
    let deep = [
        "cjson.decode_max_depth(1e6) return cjson.decode(('['):rep(1e6))",
        "cjson.encode_max_depth(1e6) local t={} t[1]=t return cjson.encode(t)",
        "return cmsgpack.unpack(('\\145'):rep(1e6))",
        "return ('a'):rep(300):find(('a?'):rep(300))",
        "local f f=function(s) return (s:gsub('x', f)) end return f('x')",
        "local t={} t[1]=t return t",
        "local f local function deep() f() return '' end f=function() if not pcall(string.gsub, 'x', 'x', deep) then
            pcall(cmsgpack.unpack, ('\\145'):rep(1e6)) pcall(cjson.decode, ('['):rep(1e6)) end end f()",
    ];
    let thread = std::thread::Builder::new()
        .stack_size(1 << 20)
        .spawn(move || {
            let mut lua = Lua::new();
            for source in deep {
                run(&mut lua, source, &mut Server::default());
            }
        });
    thread.expect("a thread").join().expect("no panic");
}
