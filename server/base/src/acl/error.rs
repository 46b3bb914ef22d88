//! Why a rule is wrong, and why a command is refused. The texts are Redis's.

use commands::error::CommandError;

use super::profile::Profile;
use super::user::User;
use crate::spelling::closest;

/// The rules that are plain words, for "did you mean".
const KEYWORDS: &str = "on off nopass resetpass reset allkeys resetkeys allchannels resetchannels allcommands nocommands alldbs resetdbs \
    clearselectors sanitize-payload skip-sanitize-payload";

/// What is wrong with one rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Mistake {
    #[error("Syntax error")]
    Syntax,
    #[error("Unknown command or category name in ACL")]
    UnknownName,
    #[error(
        "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any effect. Try 'resetkeys' to \
         start with an empty list of patterns"
    )]
    AfterAllKeys,
    #[error(
        "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have any effect. Try \
         'resetchannels' to start with an empty list of channels"
    )]
    AfterAllChannels,
    #[error("The password you are trying to remove from the user does not exist")]
    NoSuchPassword,
    #[error(
        "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters"
    )]
    BadHash,
    #[error("Allowing first-arg of a subcommand is not supported")]
    FirstArgOfSubcommand,
    #[error("The provided database ID is out of range")]
    NoSuchDatabase,
    #[error("The specified ACL role does not exist")]
    NoSuchRole,
}

/// Why the rules of a user are refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RuleError {
    /// A rule, its mistake, and its position among the words, from 1.
    #[error("Error in ACL SETUSER modifier '{0}': {1}")]
    Rule(String, Mistake, usize),
    /// The first word of a selector that is not closed.
    #[error("Unmatched parenthesis in acl selector starting at '{0}'.")]
    Unmatched(String),
    /// The name is empty, or would break a line of rules.
    #[error("Usernames can't contain spaces or null characters, or be empty")]
    BadName,
    /// A file has two lines for this user.
    #[error("Duplicate user '{0}' found. A user can only be defined once in config files")]
    Duplicate(String),
    /// A file has two lines for this role.
    #[error("Duplicate role '{0}' found. A role can only be defined once in config files")]
    DuplicateRole(String),
    /// This role has a password, `nopass` or `on`.
    #[error("The role '{0}' has rules for logging in. Move them to its users")]
    LoginOfRole(String),
}

impl RuleError {
    /// The text for a log. It leaves out a rule that may be a mistyped password.
    pub fn without_secrets(&self) -> String {
        match self {
            Self::Rule(rule, mistake @ Mistake::UnknownName, _) => {
                format!("Error in applying operation '{rule}': {mistake}")
            }
            Self::Rule(rule, mistake, position) => {
                let advice = advice(rule, *mistake);
                format!("{mistake}: see word {position} after the user's name{advice}")
            }
            other => other.to_string(),
        }
    }
}

/// Names a wrong rule if it looks like a keyword or a pattern. Any other word may be a password that lacks its `>`.
fn advice(rule: &str, mistake: Mistake) -> String {
    const SIGNS: &str =
        "a password begins with >, keys with ~, channels with &, and commands with + or -";
    match closest(rule, KEYWORDS.split(' ')) {
        _ if rule == "#" => "; a comment needs a line of its own".to_owned(),
        _ if mistake != Mistake::Syntax => String::new(),
        Some(meant) => format!(", '{}' (did you mean '{meant}'?)", rule.escape_debug()),
        None if rule == "*" || rule.ends_with(":*") => {
            format!(", '{}'; {SIGNS}", rule.escape_debug())
        }
        None => format!("; {SIGNS}"),
    }
}

/// Why a user may not run a request. Where all selectors refuse, the greatest reason is reported: that selector came closest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Denial {
    /// The database at this argument position; `None` for the database that the command works on.
    Database(Option<usize>),
    /// The command itself.
    Command,
    /// The key at this position.
    Key(usize),
    /// The channel at this position.
    Channel(usize),
    /// This option of SORT, which may read any key.
    SortOption(&'static str),
}

impl Denial {
    /// The command, database, key or channel that was refused.
    pub fn object<'a>(self, command: &Profile, args: &[&'a [u8]]) -> &'a [u8] {
        match self {
            Self::Command | Self::SortOption(_) | Self::Database(None) => {
                command.spec.name.as_bytes()
            }
            Self::Key(at) | Self::Channel(at) | Self::Database(Some(at)) => args[at],
        }
    }

    /// The reason for the client. It names no key or channel.
    pub fn message(self, user: &User, command: &Profile) -> String {
        match self {
            Self::Command => format!(
                "User {} has no permissions to run the '{}' command",
                user.display_name(),
                command.spec.name
            ),
            Self::Database(_) => "No permissions to access database".to_owned(),
            Self::Key(_) => "No permissions to access a key".to_owned(),
            Self::Channel(_) => "No permissions to access a channel".to_owned(),
            Self::SortOption(option) => {
                format!("{option} option of SORT denied due to insufficient ACL permissions.")
            }
        }
    }

    /// The reason for an operator: ACL DRYRUN.
    pub fn detailed(self, user: &User, command: &Profile, args: &[&[u8]]) -> String {
        let object = String::from_utf8_lossy(self.object(command, args));
        let object = match self {
            Self::Database(_) => format!("database {object}"),
            Self::Key(_) => format!("the '{object}' key"),
            Self::Channel(_) => format!("the '{object}' channel"),
            _ => return self.message(user, command),
        };
        format!(
            "User {} has no permissions to access {object}",
            user.display_name()
        )
    }

    /// The reply to the command.
    #[cold]
    pub fn error(self, user: &User, command: &Profile) -> CommandError {
        let code = if matches!(self, Self::SortOption(_)) {
            "ERR"
        } else {
            "NOPERM"
        };
        CommandError::reply(format!("{code} {}", self.message(user, command)))
    }

    /// The reply to a command that was allowed when it was queued.
    pub fn error_at_exec(self) -> CommandError {
        let right = match self {
            Self::Database(_) => "access the database",
            Self::Command => "execute the command or subcommand",
            Self::Key(_) | Self::SortOption(_) => "touch the specified keys",
            Self::Channel(_) => "access one of the channels used as arguments",
        };
        CommandError::reply(format!(
            "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This command is no longer \
             allowed for the following reason: no permission to {right}"
        ))
    }
}
