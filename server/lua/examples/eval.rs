//! Runs a script: `cargo run -p tinykv-lua --example eval -- "return ARGV[1]" argument …`

#[path = "../tests/host.rs"]
mod host;

use bytes::BytesMut;
use lua::{Lua, Run};
use resp::{Protocol, Writer};
use std::env::args;

fn main() {
    let mut lua = Lua::new();
    let source = args().nth(1).expect("a script");
    let args: Vec<_> = args().skip(2).collect();
    let args: Vec<_> = args.iter().map(|arg| arg.as_bytes()).collect();
    let script = match lua.compile(source.as_bytes(), "SHA") {
        Ok(script) => script,
        Err(error) => return println!("{error}"),
    };
    let run = Run {
        keys: &[],
        args: &args,
        seed: 0,
        fuel: 1 << 32,
    };
    let mut reply = BytesMut::new();
    let outcome = lua.run(
        &script,
        &run,
        &mut host::Server::default(),
        &mut Writer::new(&mut reply, Protocol::Resp3),
    );
    println!("{}{outcome:?}", String::from_utf8_lossy(&reply));
}
