//! Measures the cost of a call, and Lua's speed with fuel counting: `cargo run -p tinykv-lua --release --example speed`

use bytes::BytesMut;
use lua::{Host, LogLevel, Lua, Run, Script, Stop};
use resp::{Protocol, Writer};
use std::time::Instant;

/// Answers every command with the same string.
struct Constant;

impl Host for Constant {
    fn call(&mut self, _: &[&[u8]], _: Protocol, reply: &mut BytesMut) -> Result<(), Stop> {
        reply.extend_from_slice(b"$5\r\nvalue\r\n");
        Ok(())
    }

    fn log(&mut self, _: LogLevel, _: &[u8]) {}
}

const RUN: Run<'static> = Run {
    keys: &[b"key"],
    args: &[b"argument"],
    seed: 1,
    fuel: 1 << 40,
};

/// Shows the mean time of many calls.
fn measure(what: &str, mut call: impl FnMut(usize, &mut Writer<'_>)) {
    const CALLS: usize = 500_000;
    let mut reply = BytesMut::new();
    let start = Instant::now();
    for number in 0..CALLS {
        reply.clear();
        call(number, &mut Writer::new(&mut reply, Protocol::Resp2));
    }
    println!(
        "{:6.2} µs: {what}",
        start.elapsed().as_secs_f64() * 1e6 / CALLS as f64
    );
}

fn main() {
    let mut lua = Lua::new();
    let source = |number| format!("return redis.call('GET', KEYS[1]) .. {number}");
    let start = Instant::now();
    let scripts: Vec<Script> = (0..1000)
        .map(|number| lua.compile(source(number).as_bytes(), "sha").expect("Lua"))
        .collect();
    println!(
        "{:6.2} µs: compile a script",
        start.elapsed().as_secs_f64() * 1e3
    );
    println!("{} bytes for a script", scripts[0].size());
    measure(
        "call a script with one key and one redis.call",
        |_, reply| {
            lua.run(&scripts[0], &RUN, &mut Constant, reply);
        },
    );
    measure("the same with 1,000 scripts by turns", |number, reply| {
        lua.run(&scripts[number % scripts.len()], &RUN, &mut Constant, reply);
    });
    let library =
        b"redis.register_function('f', function(keys) return redis.call('GET', keys[1]) .. 1 end)";
    let library = lua.load_library(library, &mut Constant).expect("a library");
    measure("the same as a function of a library", |_, reply| {
        lua.call(&library, "f", &RUN, &mut Constant, reply);
    });
    for source in [
        "return 1",
        "return {KEYS[1], ARGV[1], 1}",
        "return {ok='fine'}",
        "return redis.call('GET')",
    ] {
        let script = lua.compile(source.as_bytes(), "sha").expect("Lua");
        measure(source, |_, reply| {
            lua.run(&script, &RUN, &mut Constant, reply);
        });
    }
    for source in [
        "local x=0 for i=1,5e7 do x=x+i%7 end return x",
        "local function f(n) if n<2 then return n end return f(n-1)+f(n-2) end return f(32)",
        "local t={a=1,b=2,c=3} for i=1,1e7 do t.a=t.b+t.c t.b=t.a%10 end return t.a",
        "local t={} for i=1,3e5 do t[#t+1]='k'..i end return #table.concat(t)",
        "local t={} for i=1,1e5 do t[i]={id=i, name='n'..i} end for i=1,5 do t=cjson.decode(cjson.encode(t)) end return #t",
        "local n=0 for i=1,2e5 do n=n+#(('key:'..i..':value'):gsub('%d+', 'x')) end return n",
    ] {
        let script = lua.compile(source.as_bytes(), "sha").expect("Lua");
        let mut reply = BytesMut::new();
        let start = Instant::now();
        let outcome = lua.run(
            &script,
            &RUN,
            &mut Constant,
            &mut Writer::new(&mut reply, Protocol::Resp2),
        );
        let time = start.elapsed().as_secs_f64();
        println!(
            "{time:6.2} s, {:.1} ns a step: {source}",
            time * 1e9 / outcome.fuel as f64
        );
    }
}
