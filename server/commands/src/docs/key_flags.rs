//! What a request does to each of its keys, for COMMAND GETKEYSANDFLAGS and the permissions of users.

use super::KeySpec;

/// The flags of the key at `position` in a request for the command `name`. Empty if none of `specs` covers it.
pub fn key_flags(
    name: &str,
    specs: &'static [KeySpec],
    request: &[&[u8]],
    position: usize,
) -> &'static [&'static str] {
    let spec = specs
        .iter()
        .find(|spec| spans(spec, position, request.len()));
    spec.map_or(&[], |spec| flags_of(name, spec, request))
}

/// What is done to a key, where it depends on the arguments: SET reads its key only when asked to with GET, and BITFIELD
/// writes it only with a subcommand other than that.
fn flags_of(name: &str, spec: &'static KeySpec, request: &[&[u8]]) -> &'static [&'static str] {
    if !spec.flags.contains(&"variable_flags") {
        return spec.flags;
    }
    if name == "bitfield" {
        let writes = request
            .iter()
            .skip(2)
            .any(|arg| arg.eq_ignore_ascii_case(b"set") || arg.eq_ignore_ascii_case(b"incrby"));
        return if writes {
            &["RW", "access", "update"]
        } else {
            &["RO", "access"]
        };
    }
    let reads = request
        .iter()
        .skip(3)
        .any(|arg| arg.eq_ignore_ascii_case(b"get"));
    if reads {
        &["RW", "access", "update"]
    } else {
        &["OW", "update"]
    }
}

/// Whether a key specification covers the argument at `position`.
fn spans(spec: &KeySpec, position: usize, argc: usize) -> bool {
    let first = i64::from(spec.index);
    if spec.unknown || (spec.keyword.is_some() && !spec.is_half()) {
        // Of the keys that only words among the arguments tell, it is the destination or the list at the end that is found.
        return spec.flags.contains(&"OW") || spec.last < 0;
    }
    if spec.counted || spec.is_half() {
        return position as i64 > first;
    }
    let last = match spec.last {
        from_end @ ..0 => argc as i64 + i64::from(from_end),
        from_first => first + i64::from(from_first),
    };
    let position = position as i64;
    (first..=last).contains(&position) && (position - first) % i64::from(spec.step.max(1)) == 0
}
