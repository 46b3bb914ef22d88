//! Records a redis-server's replies to the scripts of a file. It flushes the server before each script:
//! `cargo run -p tinykv-lua --example ask_redis -- 127.0.0.1:6379 server/lua/tests/scripts/strings.txt`

#[path = "../tests/cases.rs"]
mod cases;

use resp::{Frame, FrameDecoder, encode_command};
use std::io::{Read, Write};
use std::net::TcpStream;

fn main() -> std::io::Result<()> {
    let mut arguments = std::env::args().skip(1);
    let address = arguments.next().expect("the address of a redis-server");
    let mut server = TcpStream::connect(address)?;
    let mut ask = |command: &[&[u8]]| -> std::io::Result<Frame> {
        let mut request = bytes::BytesMut::new();
        encode_command(command, &mut request);
        server.write_all(&request)?;
        let mut decoder = FrameDecoder::new();
        let mut chunk = [0; 1 << 16];
        loop {
            if let Some(frame) = decoder.next_frame().map_err(std::io::Error::other)? {
                return Ok(frame);
            }
            let len = server.read(&mut chunk)?;
            assert_ne!(len, 0, "the server closed the connection");
            decoder.push(&chunk[..len]);
        }
    };
    ask(&[b"hello", b"3"])?;
    for path in arguments {
        let mut text = String::new();
        for line in std::fs::read_to_string(&path)?
            .lines()
            .take_while(|line| line.starts_with('#'))
        {
            text += line;
            text += "\n\n";
        }
        for case in cases::read(&std::fs::read_to_string(&path)?) {
            ask(&[b"flushall"])?;
            ask(&[b"script", b"flush", b"sync"])?; // resets cjson's settings, too
            let eval = [&b"eval"[..], case.script.as_bytes(), b"2"];
            let reply = ask(&[&eval[..], &cases::KEYS, &cases::ARGS].concat())?;
            for line in case.script.lines() {
                text += format!("> {line}").trim_end();
                text += "\n";
            }
            text += &format!("{}\n\n", cases::show(&reply));
        }
        std::fs::write(path, text.trim_end().to_owned() + "\n")?;
    }
    Ok(())
}
