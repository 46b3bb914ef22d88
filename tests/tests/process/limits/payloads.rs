//! Payloads for RESTORE that take far more memory than their bytes.

/// `@string:N` and `@library:N` have N megabytes. `@list:N` has N million elements. `@json:N` has N megabytes of deep arrays.
pub(super) fn named(word: &str) -> Option<Vec<u8>> {
    let (kind, millions) = word.strip_prefix('@')?.split_once(':')?;
    let count = millions.parse::<usize>().ok()? * 1_000_000;
    let value = match kind {
        "string" => [vec![0], compressed(b"x", count, b"x")],
        "library" => [vec![245], compressed(b"x", count, b"x")],
        "list" => {
            // One listpack of an unknown number of ones. Each is the byte 1, and the length 1.
            let head = [&(2 * count as u32 + 9).to_le_bytes()[..], &[255, 255, 1, 1]].concat();
            [vec![18, 1, 2], compressed(&head, 2 * count, &[255])]
        }
        "json" => {
            let deep = format!(
                "{}\"{}\"{},",
                "[".repeat(126),
                "x".repeat(2100),
                "]".repeat(126)
            );
            let text = format!("[{}1]", deep.repeat(count / deep.len()));
            let head = b"\x07\x81\x45\xe2\x52\x38\xdf\x91\x2c\x03\x05\x80";
            let length = (text.len() as u32).to_be_bytes();
            [[&head[..], &length, text.as_bytes()].concat(), vec![0]]
        }
        _ => return None,
    };
    let mut payload = value.concat();
    payload.extend(11_u16.to_le_bytes());
    payload.extend(keyspace::rdb::checksum(&payload).to_le_bytes());
    Some(payload)
}

/// A string of `head`, `times` more of its last byte, and `tail`.
fn compressed(head: &[u8], times: usize, tail: &[u8]) -> Vec<u8> {
    const RUN: usize = 250;
    let literal = |bytes: &[u8]| [&[bytes.len() as u8 - 1], bytes].concat();
    let runs = [0xe0, (RUN - 9) as u8, 0].repeat(times / RUN);
    let lzf = [literal(head), runs, literal(tail)].concat();
    let length = |bytes: usize| [&[0x80], &(bytes as u32).to_be_bytes()[..]].concat();
    [
        vec![0xc3],
        length(lzf.len()),
        length(head.len() + times + tail.len()),
        lzf,
    ]
    .concat()
}
