//! Turns lines into values: first the defaults, then every line in order. Reports all errors and all ignored lines.

use std::collections::HashMap;

use super::directives::{self, Directive};
use super::redis_only::{self, LineHandling};
use super::settings::{AppendFsync, Settings};
use super::source::{Assignment, Complaint, ConfigOrigin};
use super::{advice, inert, kind, users};

/// Renames or disables a command.
const RENAME_COMMAND: &str = "rename-command";

/// The result of applying the lines.
#[derive(Default)]
pub(super) struct ResolvedConfig {
    pub(super) settings: Settings,
    pub(super) complaints: Vec<Complaint>,
    /// For the log.
    pub(super) notices: Vec<String>,
    /// The directives that the complaints are about.
    wrong: Vec<String>,
}

impl ResolvedConfig {
    /// Reports values that contradict each other, at the line of a directive that the reason names. `None` if such a line is wrong by
    /// itself, because that is already reported.
    pub(super) fn contradiction(&self, assignments: &[Assignment]) -> Option<Complaint> {
        let reason = self.settings.check().err()?;
        let words = reason.split(|c: char| !c.is_ascii_alphanumeric() && c != '-');
        let is_named = |name: &String| words.clone().any(|word| word.eq_ignore_ascii_case(name));
        if self.wrong.iter().any(is_named) {
            return None;
        }
        let last = |word: &str| assignments.iter().rfind(|assignment| assignment.is(word));
        let line = words.clone().find_map(last);
        Some(match line {
            Some(assignment) => assignment.complain(&reason),
            None => ConfigOrigin::Together.error(reason),
        })
    }
}

impl Assignment {
    pub(super) fn is(&self, name: &str) -> bool {
        self.name.eq_ignore_ascii_case(name)
    }

    /// Whether an unsupported value may be ignored. `--daemonize yes` is refused, because the caller would wait for the process to exit.
    fn may_be_passed_over(&self) -> bool {
        self.origin != ConfigOrigin::CommandLine || !self.is("daemonize")
    }

    fn complain(&self, reason: &str) -> Complaint {
        match &self.origin {
            ConfigOrigin::CommandLine => {
                ConfigOrigin::CommandLine.error(format!("--{}: {reason}", self.name))
            }
            origin => origin.clone().error(reason),
        }
    }

    /// The notice for an ignored line. It omits the value, which may be a password.
    fn has_no_effect(&self, reason: &str) -> String {
        match &self.origin {
            ConfigOrigin::CommandLine => format!("--{} has no effect: {reason}", self.name),
            origin => format!("{origin} has no effect: {reason}"),
        }
    }
}

/// Ignored lines, for the log: the values that an operator may rely on, and only the names of all others.
#[derive(Default)]
struct PassedOver<'a> {
    values: Vec<(&'a Assignment, String)>,
    names: Vec<&'a str>,
}

impl<'a> PassedOver<'a> {
    /// Records why a value has no effect, if there is a `reason`. The last line of a directive counts.
    fn value(&mut self, assignment: &'a Assignment, reason: Option<&str>) {
        self.values
            .retain(|(earlier, _)| !earlier.is(&assignment.name));
        if let Some(reason) = reason {
            self.values.push((assignment, reason.to_owned()));
        }
    }

    fn name(&mut self, assignment: &'a Assignment) {
        if !self.names.iter().any(|name| assignment.is(name)) {
            self.names.push(&assignment.name);
        }
    }

    fn notices(self) -> Vec<String> {
        let values = self.values.iter();
        let values = values.map(|(assignment, reason)| assignment.has_no_effect(reason));
        let names = (!self.names.is_empty()).then(|| {
            let names = self.names.join(", ");
            format!("ignored, because these directives of Redis have no meaning here: {names}")
        });
        values.chain(names).collect()
    }
}

/// Defaults, then every assignment in order.
pub(super) fn settle(assignments: &[Assignment], is_disposable: bool) -> ResolvedConfig {
    let mut settled = ResolvedConfig::default();
    settled.settings.is_disposable = is_disposable;
    let mut passed_over = PassedOver::default();
    let mut repeated = HashMap::new();
    for assignment in assignments {
        let advise = |reason| advice::with_advice(assignment, reason);
        let done = match directives::lookup(&assignment.name) {
            _ if assignment.is(RENAME_COMMAND) => {
                rename(assignment, &mut settled.settings).map_err(advise)
            }
            // Read below, once the directives that it depends on are known.
            _ if assignment.is("user") => Ok(()),
            Some(directive) => {
                let words = gather(directive, assignment, &mut repeated);
                let settings = &mut settled.settings;
                set(directive, assignment, &words, settings, &mut passed_over).map_err(advise)
            }
            None => not_ours(assignment, &mut settled.settings, &mut passed_over),
        };
        if let Err(reason) = done {
            settled.complaints.push(assignment.complain(&reason));
            settled.wrong.push(assignment.name.clone());
        }
    }
    settle_fsync(assignments, &mut settled.settings, &mut passed_over);
    match users::configured(assignments, &settled.settings) {
        Ok(users) => settled.settings.users = users,
        Err(wrong) => {
            let complaints = wrong.iter().map(|(line, reason)| line.complain(reason));
            settled.complaints.extend(complaints);
        }
    }
    settled.notices = passed_over.notices();
    settled
}

/// Gives `appendfsync` the default of the node's mode, unless a line sets it. As in Redis, that line has no effect beside `appendonly no`.
/// Every stock redis.conf has both `appendonly no` and `appendfsync everysec`, which nobody has chosen.
fn settle_fsync<'a>(
    assignments: &'a [Assignment],
    settings: &mut Settings,
    passed_over: &mut PassedOver<'a>,
) {
    let last = |name| assignments.iter().rfind(|it| it.is(name));
    let is_no =
        |it: &Assignment| matches!(&it.words[..], [word] if word.eq_ignore_ascii_case("no"));
    let default = match settings {
        // Data that is never kept needs no fsync.
        _ if settings.is_disposable => AppendFsync::No,
        _ if settings.memory_only => AppendFsync::EverySecond,
        _ => AppendFsync::Always,
    };
    if let Some(line) = last("appendfsync") {
        if !last("appendonly").is_some_and(is_no) {
            return;
        }
        let reason =
            "as in Redis, it does not apply beside appendonly no. To use it, delete appendonly no";
        passed_over.value(line, (settings.appendfsync != default).then_some(reason));
    }
    settings.appendfsync = default;
}

fn rename(assignment: &Assignment, settings: &mut Settings) -> Result<(), String> {
    let [command, name] = assignment.words.as_slice() else {
        return Err(kind::WRONG_COUNT.to_owned());
    };
    let renamed = (command.clone(), name.clone());
    settings.renamed_commands.push(renamed);
    Ok(())
}

fn set<'a>(
    directive: &Directive,
    assignment: &'a Assignment,
    words: &[String],
    settings: &mut Settings,
    passed_over: &mut PassedOver<'a>,
) -> Result<(), String> {
    match directive.kind.set(settings, words) {
        Ok(()) => {
            passed_over.value(assignment, redis_only::unmet(&assignment.name, words));
            Ok(())
        }
        Err(reason) if assignment.may_be_passed_over() && directive.kind.passes_over(words) => {
            passed_over.value(assignment, Some(&reason));
            Ok(())
        }
        Err(reason) => Err(reason),
    }
}

/// Handles a Redis directive that has no row in the table.
fn not_ours<'a>(
    assignment: &'a Assignment,
    settings: &mut Settings,
    passed_over: &mut PassedOver<'a>,
) -> Result<(), String> {
    match redis_only::find(&assignment.name, &assignment.words) {
        Some(LineHandling::Refused(advice)) => Err(advice.to_owned()),
        Some(LineHandling::Ignored) => {
            if let Some(row) = inert::lookup(&assignment.name) {
                // Other versions accept other values. Such a line is still ignored.
                let _ = row.kind.set(settings, &[assignment.words.join(" ")]);
            }
            match redis_only::unmet(&assignment.name, &assignment.words) {
                None => passed_over.name(assignment),
                unmet => passed_over.value(assignment, unmet),
            }
            Ok(())
        }
        None => Err(format!(
            "no directive has this name; {}",
            advice::for_name(assignment)
        )),
    }
}

/// The words of a directive so far, for directives whose lines add up. The command line starts anew.
fn gather(
    directive: &'static Directive,
    assignment: &Assignment,
    repeated: &mut HashMap<&'static str, (bool, Vec<String>)>,
) -> Vec<String> {
    // On a command line an empty value is easily lost: `--save` means `--save ""`.
    let no_words = assignment.words.is_empty() && assignment.origin == ConfigOrigin::CommandLine;
    let words = match assignment.words.as_slice() {
        [] if no_words && directive.kind.repeats() => vec![String::new()],
        // As one word, in quotes: `save "900 1"`.
        [all] if directive.kind.has_words() && all.contains(' ') => {
            all.split_ascii_whitespace().map(str::to_owned).collect()
        }
        words => words.to_vec(),
    };
    if !directive.kind.repeats() {
        return words;
    }
    let on_command_line = assignment.origin == ConfigOrigin::CommandLine;
    let (was_on_command_line, all) = repeated.entry(directive.name).or_default();
    if on_command_line && !*was_on_command_line {
        all.clear();
        *was_on_command_line = true;
    }
    if words.iter().all(String::is_empty) {
        all.clear();
    }
    all.extend(words.into_iter().filter(|word| !word.is_empty()));
    all.clone()
}
