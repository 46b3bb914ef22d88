//! A server for scripts. It knows a few commands, and records the calls.

use bytes::BytesMut;
use lua::{Host, LogLevel, Stop};
use resp::{Protocol, Writer};
use std::collections::BTreeMap;

/// A server that holds strings.
#[derive(Default)]
pub(crate) struct Server {
    pub(crate) keys: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Every command that was called, and every line that was logged.
    pub(crate) seen: Vec<String>,
    /// The number of calls and pauses before it stops the script. `None`: it never does.
    pub(crate) timeout: Option<u32>,
}

impl Server {
    fn wait(&mut self) -> Result<(), Stop> {
        match &mut self.timeout {
            None => Ok(()),
            Some(0) => Err(Stop),
            Some(left) => {
                *left -= 1;
                Ok(())
            }
        }
    }
}

impl Host for Server {
    fn call(
        &mut self,
        args: &[&[u8]],
        protocol: Protocol,
        reply: &mut BytesMut,
    ) -> Result<(), Stop> {
        self.seen
            .push(String::from_utf8_lossy(&args.join(&b' ')).into());
        self.wait()?;
        let name = args[0].to_ascii_lowercase();
        let mut reply = Writer::new(reply, protocol);
        match (&name[..], &args[1..]) {
            (b"ping", []) => reply.simple("PONG"),
            (b"echo", [text]) => reply.bulk(text),
            (b"set", [key, value]) => {
                self.keys.insert(key.to_vec(), value.to_vec());
                reply.ok();
            }
            (b"get", [key]) => match self.keys.get(*key) {
                Some(value) => reply.bulk(value),
                None => reply.null(),
            },
            (b"incr", [key]) => {
                let value = self.keys.entry(key.to_vec()).or_insert(b"0".into());
                match std::str::from_utf8(value)
                    .ok()
                    .and_then(|text| text.parse::<i64>().ok())
                {
                    Some(number) => {
                        *value = (number + 1).to_string().into();
                        reply.integer(number + 1);
                    }
                    None => reply.error("ERR value is not an integer or out of range"),
                }
            }
            (b"mget", keys) => {
                reply.array(keys.len());
                for key in keys {
                    match self.keys.get(*key) {
                        Some(value) => reply.bulk(value),
                        None => reply.null(),
                    }
                }
            }
            // As Redis's DEBUG PROTOCOL: one reply of each kind.
            (b"debug", [_, kind]) => match *kind {
                b"string" => reply.bulk(b"Hello World"),
                b"integer" => reply.integer(12345),
                b"double" => reply.double(3141.0 / 1000.0),
                b"null" => reply.null(),
                b"array" => {
                    reply.array(3);
                    (0..3).for_each(|number| reply.integer(number));
                }
                b"set" => {
                    reply.set(3);
                    (0..3).for_each(|number| reply.integer(number));
                }
                b"map" => {
                    reply.map(3);
                    for number in 0..3 {
                        reply.integer(number);
                        reply.boolean(number == 1);
                    }
                }
                b"attrib" => {
                    if reply.attribute(1) {
                        reply.bulk(b"key-popularity");
                        reply.array(2);
                        reply.bulk(b"key:123");
                        reply.integer(90);
                    }
                    reply.bulk(b"Some real reply following the attribute");
                }
                b"bignum" => reply.big_number("1234567999999999999999999999999999999"),
                b"true" => reply.boolean(true),
                b"false" => reply.boolean(false),
                b"verbatim" => reply.verbatim("txt", b"This is a verbatim\nstring"),
                _ => reply.error(
                    "ERR Wrong protocol type name. Please use one of the following: \
                    string|integer|double|bignum|null|array|set|map|attrib|push|verbatim|true|false",
                ),
            },
            (b"ping" | b"echo" | b"set" | b"get" | b"incr", _) => {
                reply.error("ERR Wrong number of args calling Redis command from script");
            }
            _ => reply.error("ERR Unknown Redis command called from script"),
        }
        Ok(())
    }

    fn pause(&mut self) -> Result<(), Stop> {
        self.wait()
    }

    fn log(&mut self, level: LogLevel, text: &[u8]) {
        self.seen
            .push(format!("{level:?} {}", String::from_utf8_lossy(text)));
    }

    fn acl_check(&mut self, args: &[&[u8]]) -> Option<bool> {
        match args[0] {
            b"set" => Some(true),
            b"keys" => Some(false),
            _ => None,
        }
    }
}
