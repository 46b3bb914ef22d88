//! Files of scripts and their replies.
//!
//! Lines that begin with `> ` are a script. The lines after it, up to the next script or an empty line, are its reply. All scripts get `k1
//! k2` as keys and `a1 a2` as arguments. A line that begins with `#` is a comment.

use resp::Frame;

pub(crate) const KEYS: [&[u8]; 2] = [b"k1", b"k2"];
pub(crate) const ARGS: [&[u8]; 2] = [b"a1", b"a2"];

/// A script, and its recorded reply.
pub(crate) struct Case {
    pub(crate) script: String,
    pub(crate) reply: String,
}

pub(crate) fn read(text: &str) -> Vec<Case> {
    let mut cases: Vec<Case> = Vec::new();
    let mut in_script = false;
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let code = line
            .strip_prefix('>')
            .map(|code| code.strip_prefix(' ').unwrap_or(code));
        match (code, cases.last_mut()) {
            (Some(code), Some(case)) if in_script => {
                case.script.push('\n');
                case.script.push_str(code);
            }
            (Some(code), _) => cases.push(Case {
                script: code.into(),
                reply: String::new(),
            }),
            (None, Some(case)) if !line.is_empty() => case.reply.push_str(line),
            _ => {}
        }
        in_script = code.is_some();
    }
    cases
}

/// Bytes as a text without line ends.
pub(crate) fn text(bytes: &[u8]) -> String {
    bytes.escape_ascii().to_string().replace("\\'", "'")
}

/// A reply in one line.
pub(crate) fn show(frame: &Frame) -> String {
    let list = |frames: &[Frame]| frames.iter().map(show).collect::<Vec<_>>().join(" ");
    let pairs = |pairs: &[(Frame, Frame)]| {
        let pairs = pairs
            .iter()
            .map(|(key, value)| format!("{}={}", show(key), show(value)));
        pairs.collect::<Vec<_>>().join(" ")
    };
    match frame {
        Frame::Simple(status) => format!("+{}", text(status)),
        Frame::Error(error) | Frame::BulkError(error) => format!("-{}", text(error)),
        Frame::Integer(value) => value.to_string(),
        Frame::Bulk(bytes) => format!("\"{}\"", text(bytes)),
        Frame::Null | Frame::NullArray => "nil".into(),
        Frame::Double(value) => format!("double {value}"),
        Frame::Boolean(value) => value.to_string(),
        Frame::BigNumber(digits) => format!("number {}", text(digits)),
        Frame::Verbatim {
            format,
            text: verbatim,
        } => format!("{} \"{}\"", text(format), text(verbatim)),
        Frame::Array(frames) => format!("[{}]", list(frames)),
        Frame::Set(frames) | Frame::Push(frames) => format!("set [{}]", list(frames)),
        Frame::Map(frames) => format!("map [{}]", pairs(frames)),
        Frame::Attribute { reply, .. } => show(reply),
    }
}
