//! Keeps secrets out of the command line, which every user of the machine can read.
//!
//! A process masks its own secrets as soon as it runs. When it starts this program again, the command line is masked from the beginning,
//! and the real arguments are in the environment, which other users cannot read.

use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::process::Command;
use std::sync::OnceLock;
use std::{env, io};

use os::system;

use crate::config::directives;

/// Holds the real arguments, in hexadecimal and separated by commas.
const VARIABLE: &str = "TINYKV_UNMASKED_ARGUMENTS";

const MASK: u8 = b'*';

/// Directives that have no row, and whose values are secret: the rules of a user have passwords, and a new name can serve as one.
const WITHOUT_ROW: [&str; 2] = ["user", "rename-command"];

/// The program's name and its real arguments. The first call masks them for everyone else, and must precede all other threads.
pub fn own() -> &'static [OsString] {
    static OWN: OnceLock<Vec<OsString>> = OnceLock::new();
    OWN.get_or_init(|| {
        let mut given: Vec<_> = env::args_os().collect();
        system::overwrite_arguments(&given, &masked(&given));
        // The variable may be inherited from an unrelated process.
        if let Some(real) = unmasked().filter(|real| given.get(1..) == Some(&masked(real)[..])) {
            given.truncate(1);
            given.extend(real);
        }
        given
    })
}

/// A command that runs this program with these arguments.
pub fn command(args: &[OsString]) -> io::Result<Command> {
    let (mut command, shown) = (Command::new(env::current_exe()?), masked(args));
    if shown != args {
        let encoded: Vec<_> = args.iter().map(|arg| hex::encode(arg.as_bytes())).collect();
        command.env(VARIABLE, encoded.join(","));
    }
    command.args(shown);
    Ok(command)
}

fn unmasked() -> Option<Vec<OsString>> {
    let decode = |arg| hex::decode(arg).ok().map(OsString::from_vec);
    env::var(VARIABLE).ok()?.split(',').map(decode).collect()
}

/// Masks the values of secret directives, in each form that an option may have. Every argument keeps its length.
fn masked(args: &[OsString]) -> Vec<OsString> {
    let mut is_in_secret = false;
    let mask = |arg: &OsString| {
        let mut bytes = arg.as_bytes().to_vec();
        let mut value_at = 0;
        if let Some(option) = bytes.strip_prefix(b"--").filter(|it| !it.is_empty()) {
            let is_in_name = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'-';
            let start = option.iter().position(is_in_name).unwrap_or(0);
            let name = option[start..].split(|byte| !is_in_name(byte)).next();
            let name = String::from_utf8_lossy(name.unwrap_or_default());
            is_in_secret = is_secret(&name);
            // The dashes, the name and a separator stay.
            value_at = bytes.len().min(2 + start + name.len() + 1);
        }
        if is_in_secret {
            bytes[value_at..].fill(MASK);
        }
        OsString::from_vec(bytes)
    };
    args.iter().map(mask).collect()
}

fn is_secret(name: &str) -> bool {
    WITHOUT_ROW.iter().any(|it| it.eq_ignore_ascii_case(name))
        || directives::with_inert().any(|row| row.is_secret && row.is_named(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_values_of_secret_directives_are_masked() {
        let split = |line: &str| line.split('|').map(OsString::from).collect::<Vec<_>>();
        for (given, shown) in [
            (
                "a.conf|--requirepass|abc|--port|1",
                "a.conf|--requirepass|***|--port|1",
            ),
            ("--RequirePass=abc|--dir=d", "--RequirePass=***|--dir=d"),
            (
                "--masterauth a b|-- join-password ab",
                "--masterauth ***|-- join-password **",
            ),
            (
                "--cluster-secret|--|--cluster-secret-file|f",
                "--cluster-secret|**|--cluster-secret-file|f",
            ),
            ("--user|u|on|>pw|-@all", "--user|*|**|***|*****"),
            ("--rename-command|CONFIG|x", "--rename-command|******|*"),
            (
                "--tls-key-file-pass|ab|--requirepass|",
                "--tls-key-file-pass|**|--requirepass|",
            ),
        ] {
            assert_eq!(masked(&split(given)), split(shown));
            assert_eq!(masked(&split(shown)), split(shown));
        }
    }
}
