//! `user` lines of Redis's access lists. TinyKV has only the user "default", whose password is `requirepass`. Redis writes a line that says
//! just that on CONFIG REWRITE, which every Sentinel sends.

use sha2::{Digest, Sha256};

/// What a line may say of a user who may do everything.
const EVERYTHING: [&str; 9] = [
    "on",
    "sanitize-payload",
    "nopass",
    "~*",
    "allkeys",
    "&*",
    "allchannels",
    "+@all",
    "allcommands",
];

/// Whether the words after `user` say no more than that "default" may do everything, with this password.
pub(super) fn says_nothing_new(words: &[String], requirepass: &str) -> bool {
    let Some((name, rules)) = words.split_first() else {
        return false;
    };
    let has = |rule: &str| rules.iter().any(|given| given.eq_ignore_ascii_case(rule));
    let is_same = |rule: &String| match rule.split_at_checked(1) {
        Some(("#", hash)) => hash.eq_ignore_ascii_case(&hash_of(requirepass)),
        Some((">", password)) => password == requirepass,
        _ => EVERYTHING
            .iter()
            .any(|known| known.eq_ignore_ascii_case(rule)),
    };
    let has_password = rules.iter().any(|rule| rule.starts_with(['#', '>']));
    name == "default"
        && has("on")
        && (has("~*") || has("allkeys"))
        && (has("+@all") || has("allcommands"))
        && (has("nopass") || has_password)
        && rules.iter().all(is_same)
}

fn hash_of(password: &str) -> String {
    let hash = Sha256::digest(password.as_bytes());
    hash.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_user_who_may_do_everything_is_passed_over() {
        let words = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let hash = hash_of("secret");
        assert_eq!(
            hash,
            "2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b"
        );
        for (line, password, expected) in [
            ("default on nopass ~* &* +@all", "", true),
            ("default on nopass sanitize-payload ~* +@all", "", true),
            (&format!("default on #{hash} ~* &* +@all"), "secret", true),
            (&format!("default on #{hash} ~* &* +@all"), "", false),
            (&format!("default on #{hash} ~* &* +@all"), "other", false),
            ("default off nopass ~* &* +@all", "", false),
            ("default on ~* &* +@all", "", false),
            ("default on nopass ~cache:* &* +@all", "", false),
            ("default on nopass ~* &* +@all -flushall", "", false),
            ("alice on nopass ~* &* +@all", "", false),
            ("default", "", false),
        ] {
            assert_eq!(says_nothing_new(&words(line), password), expected, "{line}");
        }
    }
}
