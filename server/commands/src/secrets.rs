//! The arguments that MONITOR and the slow log never show.

/// Directives whose values are secret.
const DIRECTIVES: [&str; 10] = [
    "cluster-secret",
    "join-password",
    "masterauth",
    "masteruser",
    "primaryauth",
    "primaryuser",
    "requirepass",
    "sentinel-password",
    "tls-client-key-file-pass",
    "tls-key-file-pass",
];

/// The arguments of the command `name`, with a placeholder for each secret.
pub fn redacted<'a>(name: &str, args: &[&'a [u8]]) -> impl Iterator<Item = &'a [u8]> {
    let is = |at: usize, word: &str| at >= 2 && args[at].eq_ignore_ascii_case(word.as_bytes());
    let is_secret = move |at: usize| match name {
        "auth" => at >= 1,
        _ if at < 2 => false,
        "hello" => is(at - 1, "auth") || is(at - 2, "auth"),
        "migrate" => is(at - 1, "auth") || is(at - 1, "auth2") || is(at - 2, "auth2"),
        "acl|setuser" | "acl|getuser" | "acl|deluser" | "acl|dryrun" => true,
        "config|set" => DIRECTIVES.iter().any(|directive| is(at - 1, directive)),
        _ => false,
    };
    (0..args.len()).map(move |at| {
        if is_secret(at) {
            b"(redacted)"
        } else {
            args[at]
        }
    })
}
