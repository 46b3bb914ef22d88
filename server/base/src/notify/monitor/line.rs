//! The line of one command: `+1700000000.123456 [0 127.0.0.1:50000] "SET" "key" "value"`, as Redis writes it.

use std::io::Write as _;
use std::time::UNIX_EPOCH;

use crate::config::secrets;

use super::CommandOrigin;

pub(super) fn of(origin: CommandOrigin<'_>, db: u8, name: &str, args: &[&[u8]]) -> Vec<u8> {
    let now = UNIX_EPOCH.elapsed().unwrap_or_default();
    let origin = match origin {
        CommandOrigin::Client(address) => address,
        CommandOrigin::Script(_) => "lua",
    };
    let mut line = Vec::new();
    // Writing to memory does not fail.
    let _ = write!(
        line,
        "+{}.{:06} [{db} {origin}]",
        now.as_secs(),
        now.subsec_micros()
    );
    for arg in secrets::redacted(name, args) {
        line.extend_from_slice(b" \"");
        escape(arg, &mut line);
        line.push(b'"');
    }
    line.extend_from_slice(b"\r\n");
    line
}

fn escape(arg: &[u8], line: &mut Vec<u8>) {
    for &byte in arg {
        let letter = match byte {
            b'\\' | b'"' => byte,
            b'\n' => b'n',
            b'\r' => b'r',
            b'\t' => b't',
            0x07 => b'a',
            0x08 => b'b',
            b' '..=b'~' => {
                line.push(byte);
                continue;
            }
            _ => {
                let _ = write!(line, "\\x{byte:02x}");
                continue;
            }
        };
        line.extend_from_slice(&[b'\\', letter]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What follows the time.
    fn shown(origin: CommandOrigin<'_>, args: &[&[u8]]) -> String {
        let name = String::from_utf8_lossy(args[0]).to_ascii_lowercase();
        let line = String::from_utf8(of(origin, 3, &name, args)).expect("text");
        let (time, rest) = line.split_once(' ').expect("a time");
        let (seconds, micros) = time.split_once('.').expect("a point");
        assert!(seconds.starts_with('+') && micros.len() == 6, "{time}");
        rest.to_owned()
    }

    #[test]
    fn any_byte_can_be_shown() {
        assert_eq!(
            shown(
                CommandOrigin::Client("127.0.0.1:5"),
                &[b"SET", b"", b"b\x00\n\"q\\\xc3\t\x07\x08\x1f'\r ~\x7f"]
            ),
            "[3 127.0.0.1:5] \"SET\" \"\" \"b\\x00\\n\\\"q\\\\\\xc3\\t\\a\\b\\x1f'\\r ~\\x7f\"\r\n"
        );
    }

    #[test]
    fn passwords_are_not_shown() {
        for (words, expected) in [
            ("AUTH p", "AUTH *"),
            ("auth u p", "auth * *"),
            ("HELLO 3 AUTH u p SETNAME n", "HELLO 3 AUTH * * SETNAME n"),
            (
                "hello 3 setname auth Auth u p",
                "hello 3 setname auth * * *",
            ),
            ("HELLO 3 AUTH p", "HELLO 3 AUTH *"),
            ("HELLO", "HELLO"),
            ("SET AUTH p", "SET AUTH p"),
        ] {
            let args: Vec<&[u8]> = words.split(' ').map(str::as_bytes).collect();
            let expected = expected.replace('*', "(redacted)").replace(' ', "\" \"");
            assert_eq!(
                shown(CommandOrigin::Script(&[]), &args),
                format!("[3 lua] \"{expected}\"\r\n")
            );
        }
    }
}
