//! The arguments that MONITOR and the slow log never show.

use super::directives;

/// The arguments of the command `name`, with a placeholder for each secret.
pub fn redacted<'a>(name: &str, args: &[&'a [u8]]) -> impl Iterator<Item = &'a [u8]> {
    let is = |at: usize, word: &str| at >= 2 && args[at].eq_ignore_ascii_case(word.as_bytes());
    let is_secret = move |at: usize| match name {
        "auth" => at >= 1,
        _ if at < 2 => false,
        "hello" => is(at - 1, "auth") || is(at - 2, "auth"),
        "migrate" => is(at - 1, "auth") || is(at - 1, "auth2") || is(at - 2, "auth2"),
        "acl|setuser" | "acl|getuser" | "acl|deluser" | "acl|dryrun" => true,
        "raft.recover" => !args[1].eq_ignore_ascii_case(b"region") || is(at - 1, "secret"),
        "config|set" => is_secret_directive(args[at - 1]),
        "raft.cluster" => args[1].eq_ignore_ascii_case(b"set") && is_secret_directive(args[at - 1]),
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

/// Whether the value of the directive with this name or alias is a secret.
pub fn is_secret_directive(name: &[u8]) -> bool {
    let name = String::from_utf8_lossy(name);
    directives::with_inert().any(|row| row.is_secret && row.is_named(&name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Settings;

    const VALUE: &str = "canary";

    /// [`Secret`](crate::config::Secret) hides its value from `Debug`, which reveals the rows that store one.
    #[test]
    fn every_directive_that_stores_a_secret_is_marked() {
        let mut found = 0;
        for row in directives::with_inert() {
            let mut settings = Settings::default();
            let is_set = row.kind.set(&mut settings, &[VALUE.to_owned()]).is_ok();
            let has_new_secret = format!("{settings:?}").contains("(redacted)");
            let sounds_secret = ["pass", "password", "secret", "auth"]
                .iter()
                .any(|it| row.name.ends_with(it));
            if is_set && (has_new_secret || sounds_secret) {
                assert!(row.is_secret, "{}", row.name);
                found += 1;
            }
        }
        assert!(found >= 5);
    }

    #[test]
    fn every_secret_directive_is_redacted_in_every_command_that_sets_it() {
        for row in directives::with_inert().filter(|row| row.is_secret) {
            for directive in row.aliases.iter().chain([&row.name]) {
                for (name, first) in [("config|set", "CONFIG"), ("raft.cluster", "RAFT.CLUSTER")] {
                    let directive = directive.to_uppercase();
                    let args = [first, "SET", "port", "1", &directive, VALUE].map(str::as_bytes);
                    let shown: Vec<_> = redacted(name, &args).collect();
                    assert_eq!(shown, [&args[..5], &[b"(redacted)"]].concat());
                }
            }
        }
    }
}
