//! The directives about users, and the `user` lines or the `aclfile` that define users.

use super::directives::Directive;
use super::fields::{LONG_MAX, choice_of, int_of, text_of};
use super::kind::{Choice, DirectiveKind};
use super::lines::quote;
use super::settings::Settings;
use super::source::Assignment;
use crate::acl::{AclReplace, ChannelsDefault, PasswordHash, Users};

impl Choice for ChannelsDefault {
    const NAMES: &'static [(&'static str, Self)] =
        &[("allchannels", Self::All), ("resetchannels", Self::None)];
}

impl Choice for AclReplace {
    const NAMES: &'static [(&'static str, Self)] =
        &[("no", Self::No), ("yes", Self::Yes), ("open", Self::Open)];
}

/// The rows.
pub(super) const ROWS: &[Directive] = &[
    Directive::new(
        "aclfile",
        "\"\"",
        text_of!(aclfile, "a path"),
        "The ACL file that `ACL LOAD` reads and `ACL SAVE` writes. Each line has the form `user NAME RULE ...`. At startup, a node \
         applies what was edited in this file, or in its `user` lines, since its last start. The change applies to all nodes. \
         See docs/security.md#users.",
    ),
    Directive::new(
        "acl-replace",
        "no",
        choice_of!(acl_replace, AclReplace),
        "Replaces all users of the cluster with the users in this node's configuration. Use it to regain access when you are locked out. \
         It takes effect only once, and the server logs the names of the users that it deletes. See docs/security.md#locked-out.\n\
         - `yes`: replaces the users, unless clients without a password would gain access. In that case nothing changes.\n\
         - `open`: replaces the users even if clients without a password gain access.",
    )
    .own(),
    Directive::new(
        "acl-reset-password",
        "\"\"",
        DirectiveKind::Words { form: "`USER FILE`", get: get_reset, set: set_reset, repeats: false },
        "Replaces the passwords of one user with the first line of a file. Use it to regain access when you are locked out. It takes \
         effect only once, requires no login, and changes nothing else. See docs/security.md#locked-out.",
    )
    .own(),
    Directive::new(
        "acl-pubsub-default",
        "resetchannels",
        choice_of!(acl_pubsub_default, ChannelsDefault),
        "The Pub/Sub channels that a new user can access by default. `resetchannels` allows no channels, and `allchannels` allows all \
         channels.",
    )
    .run_time(),
    Directive::new(
        "acllog-max-len",
        "128",
        int_of!(acllog_max_len, 0, LONG_MAX),
        "The maximum number of entries in `ACL LOG`, which records rejected commands and failed logins.",
    )
    .run_time(),
];

fn get_reset(settings: &Settings) -> String {
    let reset = settings.acl_reset_password.as_ref();
    reset.map_or_else(String::new, |(user, file)| {
        format!("{} {}", quote(user), quote(file))
    })
}

fn set_reset(settings: &mut Settings, words: &[String]) -> Result<(), String> {
    settings.acl_reset_password = match words {
        [none] if none.is_empty() => None,
        [user, file] => Some((user.clone(), file.clone())),
        _ => return Err("give the name of a user, and a file with the new password".to_owned()),
    };
    Ok(())
}

/// The users that a configuration names, or its wrong lines with their mistakes.
pub(super) fn configured<'a>(
    assignments: &'a [Assignment],
    settings: &Settings,
) -> Result<Users, Vec<(&'a Assignment, String)>> {
    let mut lines: Vec<_> = assignments.iter().filter(|line| line.is("user")).collect();
    // Redis's CONFIG REWRITE leaves such a line. It is ignored, so `requirepass` stays in charge.
    if lines
        .iter()
        .all(|line| says_nothing_new(&line.words, settings.requirepass.expose()))
    {
        lines.clear();
    }
    let file = assignments.iter().rfind(|line| line.is("aclfile"));
    if let Some(file) = file.filter(|_| !settings.aclfile.is_empty()) {
        let users = match lines.is_empty() {
            true => Users::of_file(&settings.aclfile, settings.acl_pubsub_default),
            false => {
                Err("the configuration also has user lines; move them into this file".to_owned())
            }
        };
        return users.map_err(|reason| vec![(file, reason)]);
    }
    let lines = lines
        .into_iter()
        .map(|line| (line, line.words.iter().map(String::as_bytes).collect()));
    Users::of_lines(lines, settings.acl_pubsub_default).map_err(|wrong| {
        wrong
            .into_iter()
            .map(|(line, error)| (line, error.without_secrets()))
            .collect()
    })
}

/// The rules that may appear in the line of an unrestricted user.
const EVERYTHING: [&str; 10] = [
    "on",
    "sanitize-payload",
    "nopass",
    "~*",
    "allkeys",
    "&*",
    "allchannels",
    "alldbs",
    "+@all",
    "allcommands",
];

/// Whether the words after `user` say no more than that "default" may do everything, with this password.
fn says_nothing_new(words: &[String], requirepass: &str) -> bool {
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
    String::from_utf8_lossy(PasswordHash::of(password.as_bytes()).as_bytes()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unrestricted_default_user_line_is_ignored() {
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
            ("default on nopass ~* &* alldbs +@all", "", true),
            ("default on nopass ~* &* db=0 +@all", "", false),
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
