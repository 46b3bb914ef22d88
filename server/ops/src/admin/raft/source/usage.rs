//! Checks that this cluster accepts the commands of the source's clients. The source's statistics list all commands since its start, but
//! not their options. The options come from a MONITOR sample.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use commands::spec::{Flags, Spec};
use node::services::registry::Lookup;
use resp::Frame;
use state_machine::Call;
use storage::ids::DB_COUNT;

use super::Check;
use super::connection::{SourceConnection, SourceError, SourceResult, count, shown};
use super::data::own_databases;
use super::report::listed;
use super::sample::{self, Sampled};
use super::support::SupportCheck;

/// MONITOR slows the source, so the sample ends at this number of commands.
const MAX_SAMPLED: usize = 20_000;

/// The most options that the report shows for one command.
const MAX_OPTIONS: usize = 12;

#[derive(Clone, Copy, Default)]
pub(super) struct Calls {
    pub(super) all: u64,
    pub(super) failed: u64,
}

/// Call counts by lower-case command name. A subcommand is `container|name`.
type Statistics = BTreeMap<String, Calls>;

pub(super) fn statistics(source: &mut SourceConnection<'_>) -> SourceResult<Statistics> {
    let info = source.info(&["INFO", "commandstats"])?;
    if !info.has_section("Commandstats") {
        return Err(SourceError::Other(
            "the source's INFO has no commandstats".into(),
        ));
    }
    let commands = info.fields().filter_map(|(name, value)| {
        let calls = Calls {
            all: count(value, "calls"),
            failed: count(value, "failed_calls"),
        };
        Some((name.strip_prefix("cmdstat_")?.to_ascii_lowercase(), calls))
    });
    Ok(commands.collect())
}

/// A command's name as the manual writes it: `CLIENT LIST`.
pub(super) fn title(name: &str) -> String {
    shown(name).replace('|', " ").to_ascii_uppercase()
}

pub(super) fn commands(check: &mut Check<'_>) -> SourceResult<()> {
    let mut used = statistics(&mut check.source)?;
    used.retain(|_, calls| calls.all > calls.failed);
    let (mut on_data, mut others) = (Vec::new(), Vec::new());
    for (name, calls) in &used {
        let words: Vec<_> = name.split('|').map(str::as_bytes).collect();
        let found = check.shared.registry.find(&words);
        if !matches!(found, Lookup::Command(entry, _) if entry.spec.level <= check.level()) {
            let missing = match may_use_data(&mut check.source, name) {
                true => &mut on_data,
                false => &mut others,
            };
            missing.push(format!("{} ({})", title(name), calls.all));
        }
    }
    if !on_data.is_empty() {
        check.report.obstacle(
            format!("used on the source, and missing here: {}", listed(on_data)),
            "Change the programs that send them: such a write stops the copy. If they are no longer used, send CONFIG RESETSTAT to \
             the source, and check again later.",
        );
    }
    if !others.is_empty() {
        check.report.warning(
            format!("missing here, but not about data: {}", listed(others)),
            "Make sure that the tools and client libraries that send them continue after an error.",
        );
    }
    let text = format!(
        "all {} commands in the source's statistics exist here",
        used.len()
    );
    check.report.otherwise_fine(text);
    Ok(())
}

/// False only if the source reports that the command neither reads nor writes keys.
fn may_use_data(source: &mut SourceConnection<'_>, name: &str) -> bool {
    // Every Redis Cluster was set up with these commands.
    if name.starts_with("cluster|") {
        return false;
    }
    let reply = source.list(&["COMMAND", "INFO", name]).unwrap_or_default();
    let facts = reply.first().and_then(Frame::as_slice);
    let Some(flags) = facts.and_then(|facts| facts.get(2)?.as_slice()) else {
        return true;
    };
    let mut flags = flags.iter().filter_map(Frame::as_str);
    flags.any(|flag| matches!(flag, "write" | "readonly" | "module"))
}

#[derive(Default)]
struct Judged {
    data_commands: usize,
    /// Commands that exist here but refuse the sampled arguments, by name.
    refused: BTreeMap<&'static str, (&'static Spec, Vec<Sampled>)>,
    /// Names that do not exist here, in lower case.
    unknown: BTreeSet<String>,
    highest_db: u64,
}

pub(super) fn options(check: &mut Check<'_>) -> SourceResult<()> {
    if check.sample.is_zero() {
        return Err(SourceError::Other(
            "SAMPLE 0 has turned the sample off".into(),
        ));
    }
    let before = statistics(&mut check.source).unwrap_or_default();
    let started = Instant::now();
    let lines = check.source.monitor(check.sample, MAX_SAMPLED)?;
    let seconds = started.elapsed().as_secs_f64();
    let after = statistics(&mut check.source).unwrap_or_default();
    let mut judged = Judged::default();
    let judging = judge(check, &lines, &mut judged);
    for (name, (spec, refused)) in &judged.refused {
        let failed = |all: &Statistics| all.get(*name).map(|calls| calls.failed);
        let failed_there = match (before.is_empty(), failed(&after)) {
            (false, Some(after)) => after.saturating_sub(failed(&before).unwrap_or(0)),
            _ => 0,
        };
        report_refused(check, spec, refused, failed_there);
    }
    // The step `commands` reports the unknown commands that the statistics list.
    let is_counted = |name: &str| after.keys().any(|it| it.split('|').next() == Some(name));
    if judged.unknown.iter().any(|name| !is_counted(name)) {
        check.report.obstacle(
            "clients send commands that are missing here, and in the source's statistics too. Their names may be secret",
            "Find them with MONITOR on the source, and compare its rename-command lines. A renamed write stops the copy.",
        );
    }
    let (highest, own) = (judged.highest_db, own_databases(check));
    if highest >= own {
        check.report.obstacle(
            format!("clients use database {highest}, and this cluster has {own} databases"),
            format!("Give those clients a database below {own}."),
        );
    }
    judging?;
    match judged.data_commands {
        0 => Err(SourceError::Other(format!(
            "the sample of {seconds:.1} s has no commands on data"
        ))),
        count => {
            let text =
                format!("sampled for {seconds:.1} s; commands on data: {count}, all accepted");
            check.report.otherwise_fine(text);
            Ok(())
        }
    }
}

/// Fills `judged` from the sample, until the deadline.
fn judge(check: &Check<'_>, lines: &[u8], judged: &mut Judged) -> SourceResult<()> {
    let mut support = SupportCheck::new(check.shared)?;
    for sampled in sample::commands(lines).take(MAX_SAMPLED) {
        check.source.has_time()?;
        let sampled = sampled.ok_or_else(|| SourceError::unexpected_reply("MONITOR"))?;
        judged.highest_db = judged.highest_db.max(sampled.db);
        let args = sampled.args();
        let Lookup::Command(entry, _) = check.shared.registry.find(&args) else {
            let name = String::from_utf8_lossy(args[0]);
            judged.unknown.insert(name.to_ascii_lowercase());
            continue;
        };
        let (spec, call) = (entry.spec, Call::find(&args));
        judged.data_commands += usize::from(call.is_some());
        // A database that is missing here is reported separately.
        let db = sampled.db.min(u64::from(DB_COUNT) - 1) as u32;
        let is_accepted = spec.accepts(args.len())
            && call.is_none_or(|call| call.command.needs_level(&args) <= check.level())
            && call.map_or(Ok(true), |call| support.accepts(call, db))?;
        if !is_accepted {
            let refused = judged.refused.entry(spec.name);
            refused.or_insert((spec, Vec::new())).1.push(sampled);
        }
    }
    Ok(())
}

/// `failed_there` counts the command's failures on the source during the sample.
fn report_refused(check: &mut Check<'_>, spec: &Spec, refused: &[Sampled], failed_there: u64) {
    let mut options = BTreeSet::new();
    if let Ok(docs) = check.source.ask(&["COMMAND", "DOCS", spec.name]) {
        gather_options(&docs, &mut options);
    }
    let mut forms = BTreeMap::<String, usize>::new();
    for sampled in refused {
        *forms
            .entry(form(spec, &sampled.args(), &options))
            .or_default() += 1;
    }
    let forms = listed(
        forms
            .iter()
            .map(|(form, count)| format!("{form} ({count})")),
    );
    let name = title(spec.name);
    if failed_there >= refused.len() as u64 {
        check.report.warning(
            format!("refused here, and probably on the source too: {forms}"),
            format!("Find out why {name} fails on the source, and check again."),
        );
        return;
    }
    let outcome = match spec.flags.has(Flags::WRITE) {
        true => "Such a write can stop the copy",
        false => "They would get an error here",
    };
    check.report.obstacle(
        format!("refused here: {forms}"),
        format!("Change the programs that send {name} in this form. {outcome}. docs/compatibility.md lists the missing options."),
    );
}

/// Collects the option names from a reply to COMMAND DOCS.
fn gather_options(docs: &Frame, options: &mut BTreeSet<String>) {
    let items = docs.as_slice().unwrap_or_default();
    for [name, value] in items.as_chunks().0 {
        if let (Some("token"), Some(word)) = (name.as_str(), value.as_str()) {
            options.insert(shown(word).to_ascii_uppercase());
        }
    }
    items.iter().for_each(|item| gather_options(item, options));
}

/// Formats a command with its `options`, and dots for all other arguments: `SET ... IFEQ ...`.
fn form(spec: &Spec, args: &[&[u8]], options: &BTreeSet<String>) -> String {
    const DOTS: &str = "...";
    let keys: BTreeSet<_> = spec.keys.positions(args).collect();
    let arguments = args.iter().enumerate().skip(spec.name.split('|').count());
    let mut words: Vec<&str> = arguments
        .map(|(at, arg)| {
            let is_it = |option: &&String| arg.eq_ignore_ascii_case(option.as_bytes());
            let option = options.iter().find(is_it).filter(|_| !keys.contains(&at));
            option.map_or(DOTS, String::as_str)
        })
        .collect();
    words.dedup();
    words.truncate(2 * MAX_OPTIONS);
    format!("{} {}", title(spec.name), words.join(" "))
}
