//! What to do about a wrong line or option. It repeats no value that may be a password. CONFIG SET keeps Redis's texts instead.

use std::path::Path;

use super::directives;
use super::kind::{NOT_MEMORY, WRONG_COUNT, format_memory, memory_bytes};
use super::source::{Assignment, ConfigOrigin};
use crate::spelling::closest;

pub(super) const COMMENT: &str = "a comment needs a line of its own";

/// Directives without a row in the table.
const WITHOUT_ROW: [&str; 3] = ["include", "rename-command", "user"];

/// Options that are no directives, each with its place on the command line.
const FLAGS: [(&str, &str); 7] = [
    ("help", "alone"),
    ("version", "alone"),
    ("default-config", "alone"),
    ("backup", "first"),
    ("playground", "once"),
    ("chaos", "once"),
    ("standby", "once"),
];

/// For a name that no directive has.
pub(super) fn for_name(given: &Assignment) -> String {
    let (dashes, flags) = match given.origin {
        ConfigOrigin::CommandLine => ("--", &FLAGS[..]),
        _ => ("", &[][..]),
    };
    if let Some((flag, place)) = flags.iter().find(|(flag, _)| given.name == *flag) {
        return format!("give --{flag} {place}");
    }
    let rows =
        directives::with_inert().flat_map(|row| row.aliases.iter().copied().chain([row.name]));
    let known = rows
        .chain(WITHOUT_ROW)
        .chain(flags.iter().map(|(flag, _)| *flag));
    let name = given.name.trim_start_matches('-');
    let before_sign = name.split_once(['=', ':']).map(|(name, _)| name);
    match closest(before_sign.unwrap_or(name), known) {
        Some(meant) if before_sign.is_some() => format!("did you mean '{dashes}{meant} VALUE'?"),
        Some(meant) => format!("did you mean '{dashes}{meant}'?"),
        None => "--help lists them".to_owned(),
    }
}

/// The `reason` why a value was refused, followed by advice if the mistake is a common one.
pub(super) fn with_advice(given: &Assignment, reason: String) -> String {
    let is_option = given.origin == ConfigOrigin::CommandLine;
    let is_file = |word: &str| word.ends_with(".conf") || Path::new(word).is_file();
    let advice = match given.words.as_slice() {
        [_, rest @ ..] if rest.iter().any(|word| word.starts_with('#')) => COMMENT,
        [_, .., last] if is_option && is_file(last) => {
            "the configuration file comes first, before all options"
        }
        [_, next, ..] if is_option && next.starts_with('-') && reason == WRONG_COUNT => {
            "an option begins with two dashes"
        }
        [sign, _, ..] if sign == "=" => "leave out the equals sign",
        [size] if reason == NOT_MEMORY => {
            let example = whole_size(size).unwrap_or_else(|| "512mb".to_owned());
            return format!(
                "{reason}; give a whole number of bytes, kb, mb or gb, such as {example}"
            );
        }
        _ if reason != WRONG_COUNT => return reason,
        _ if given.is("rename-command") => "give a command and its new name, or \"\" to disable it",
        [] => "give a value",
        [number, unit]
            if unit.ends_with(char::is_alphabetic)
                && memory_bytes(&format!("{number}{unit}")).is_some() =>
        {
            "leave out the space before the unit"
        }
        _ => "give one value, in quotes if it has spaces",
    };
    format!("{reason}; {advice}")
}

/// Rewrites a size with a fraction, or with a unit of Kubernetes: `1.5gb` and `1.5Gi` are `1536mb`.
fn whole_size(size: &str) -> Option<String> {
    let (number, unit) = size.split_at(size.find(char::is_alphabetic)?);
    let unit = unit
        .to_ascii_lowercase()
        .replace("ib", "b")
        .replace('i', "b");
    let bytes =
        (number.trim().parse::<f64>().ok()? * memory_bytes(&format!("1{unit}"))? as f64) as u64;
    // A large size reads better in whole megabytes.
    let step = if bytes < 100 << 20 { 1 } else { 1 << 20 };
    (bytes > 0).then(|| format_memory(bytes - bytes % step))
}
