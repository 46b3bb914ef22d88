//! Checks the encoding and line ends of a file. Comments may be in any encoding. Text that cannot be a configuration line is refused with
//! the reason. Otherwise a file that reads as one long comment would start a server without its password.

use std::borrow::Cow;

const UTF_8_MARK: &[u8] = b"\xef\xbb\xbf";
const UTF_16_MARKS: [&[u8]; 2] = [b"\xff\xfe", b"\xfe\xff"];

/// The lines of a file, without line endings.
pub(super) fn lines(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    let bytes = bytes.strip_prefix(UTF_8_MARK).unwrap_or(bytes);
    let most = if bytes.is_empty() { 0 } else { usize::MAX };
    let bytes = bytes.strip_suffix(b"\n").unwrap_or(bytes);
    let lines = bytes.split(|byte| *byte == b'\n').take(most);
    lines.map(|line| line.strip_suffix(b"\r").unwrap_or(line))
}

/// A file's bytes as text; the error says what is wrong with them and what to do.
pub(super) fn read(bytes: &[u8]) -> Result<String, String> {
    if UTF_16_MARKS.iter().any(|mark| bytes.starts_with(mark)) || bytes.contains(&0) {
        return Err(
            "this looks like UTF-16, as some programs on Windows save text: save it as UTF-8"
                .to_owned(),
        );
    }
    let mut text = String::with_capacity(bytes.len());
    for (position, line) in lines(bytes).enumerate() {
        let number = position + 1;
        if line.contains(&b'\r') {
            return Err(format!(
                "line {number} contains carriage returns (CR), so most of the file would not be read: save it with Unix line \
                 endings (LF)"
            ));
        }
        let line = match String::from_utf8_lossy(line) {
            Cow::Owned(line) if !line.trim_start().starts_with('#') => {
                return Err(format!("line {number} is not UTF-8: '{line}'"));
            }
            line => line,
        };
        text.push_str(&line);
        text.push('\n');
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::read;

    #[test]
    fn file_encodings_are_accepted_or_refused_with_the_cause() {
        let marked = read(b"\xef\xbb\xbfport 1\r\n\r\ntimeout 2");
        assert_eq!(marked.expect("read"), "port 1\n\ntimeout 2\n");
        let comment = read(b"port 1\n # f\xfcr\n").expect("read");
        assert!(comment.starts_with("port 1\n # f"), "{comment}");
        for (bytes, cause) in [
            (&b"\xff\xfep\0o\0r\0t\0"[..], "UTF-16"),
            (b"p\0o\0r\0t\0 \x001\0", "UTF-16"),
            (b"# mine\rrequirepass x\r", "line end"),
            (b"port 1\nlogfile f\xfcr\n", "line 2 is not UTF-8"),
        ] {
            let error = read(bytes).expect_err("refused");
            assert!(error.contains(cause), "{error}");
        }
    }
}
