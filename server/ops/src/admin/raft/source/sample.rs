//! Parses the lines of MONITOR: `+1700000000.123456 [0 127.0.0.1:50000] "SET" "key" "value"`.

/// A command that the source has executed.
pub(super) struct Sampled {
    pub(super) db: u64,
    /// The name comes first. Never empty.
    args: Vec<Vec<u8>>,
}

impl Sampled {
    pub(super) fn args(&self) -> Vec<&[u8]> {
        self.args.iter().map(Vec::as_slice).collect()
    }
}

/// Parses each complete line. A malformed line yields `None`.
pub(super) fn commands(lines: &[u8]) -> impl Iterator<Item = Option<Sampled>> {
    let lines = lines.split_inclusive(|byte| *byte == b'\n');
    lines
        .filter_map(|line| line.strip_suffix(b"\r\n"))
        .map(parse)
}

fn parse(line: &[u8]) -> Option<Sampled> {
    let (head, mut rest) = line.split_at(line.iter().position(|byte| *byte == b'"')?);
    let (_, origin) = std::str::from_utf8(head).ok()?.split_once('[')?;
    let db = origin.split(' ').next()?.parse().ok()?;
    let mut args = Vec::new();
    while !rest.is_empty() {
        args.push(quoted(&mut rest)?);
        rest = rest.trim_ascii_start();
    }
    Some(Sampled { db, args })
}

/// Takes a quoted argument off the front of `rest`.
fn quoted(rest: &mut &[u8]) -> Option<Vec<u8>> {
    *rest = rest.strip_prefix(b"\"")?;
    let mut arg = Vec::new();
    loop {
        arg.push(match *rest.split_off_first()? {
            b'"' => return Some(arg),
            b'\\' => match *rest.split_off_first()? {
                b'n' => b'\n',
                b'r' => b'\r',
                b't' => b'\t',
                b'a' => 0x07,
                b'b' => 0x08,
                b'x' => {
                    let digits = std::str::from_utf8(rest.split_off(..2)?).ok()?;
                    u8::from_str_radix(digits, 16).ok()?
                }
                byte => byte,
            },
            byte => byte,
        });
    }
}
