//! Scripts reply as in Redis: `examples/ask_redis.rs` has written the files.

use crate::cases;
use crate::host::Server;
use bytes::BytesMut;
use lua::{Lua, Run};
use resp::{FrameDecoder, Protocol, Writer};
use sha1::{Digest, Sha1};
use std::fs;

pub(crate) fn reply_to(lua: &mut Lua, script: &str) -> String {
    let sha = Sha1::digest(script)
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect::<String>();
    let compiled = match lua.compile(script.as_bytes(), &sha) {
        Ok(compiled) => compiled,
        Err(error) => return format!("-{}", cases::text(error.as_bytes())),
    };
    let run = Run {
        keys: &cases::KEYS,
        args: &cases::ARGS,
        seed: 0,
        fuel: 1 << 26,
    };
    let mut reply = BytesMut::new();
    let mut writer = Writer::new(&mut reply, Protocol::Resp3);
    let outcome = lua.run(&compiled, &run, &mut Server::default(), &mut writer);
    let mut decoder = FrameDecoder::new();
    decoder.push(&reply);
    match decoder.next_frame() {
        Ok(Some(frame)) => cases::show(&frame),
        other => format!("{other:?} after {outcome:?}"),
    }
}

#[test]
fn scripts_reply_as_in_redis() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scripts");
    let mut lua = Lua::new();
    let mut differences = String::new();
    for file in fs::read_dir(folder).unwrap() {
        let path = file.unwrap().path();
        for case in cases::read(&fs::read_to_string(&path).unwrap()) {
            let reply = reply_to(&mut lua, &case.script);
            if reply != case.reply {
                let name = path.file_name().unwrap_or_default().to_string_lossy();
                differences += &format!(
                    "{name}: {}\nRedis: {}\nhere:  {reply}\n\n",
                    case.script, case.reply
                );
            }
        }
    }
    assert!(differences.is_empty(), "\n{differences}");
}
