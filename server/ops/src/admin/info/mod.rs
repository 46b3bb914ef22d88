//! INFO: which sections a caller asked for, and their text.

pub mod facts;
pub mod gather;
mod redisraft;
pub mod regions;
mod replication;
mod search;
pub mod sections;
pub mod text;

use commands::args::Args;
use commands::error::CommandResult;
use node::services::{AdminCall, AdminCommand, Shared};
use resp::Writer;

use super::replication::with_current_offset;
use super::{ANY_TIME, row};
use facts::InfoFacts;
use sections::{InfoSection, SECTIONS};
use text::Text;

/// The INFO command.
pub static COMMANDS: &[AdminCommand] = &[row("info", -1, |call| with_current_offset(call, info))
    .counts_keys()
    .flags(ANY_TIME)];

/// INFO [section ...]
fn info(call: &AdminCall, args: &mut Args<'_>, out: &mut Writer<'_>) -> CommandResult {
    let wanted = args
        .rest()
        .iter()
        .map(|name| String::from_utf8_lossy(name))
        .collect::<Vec<_>>();
    let wanted = wanted.iter().map(AsRef::as_ref).collect::<Vec<&str>>();
    out.verbatim("txt", of(&call.shared, &wanted).as_bytes());
    Ok(())
}

/// The text of INFO with these arguments, as of now.
pub fn of(shared: &Shared, wanted: &[&str]) -> String {
    let facts = gather::facts(shared);
    let mut text = of_facts(&facts, wanted);
    search::write(shared, &facts, wanted, &mut text);
    text.finish()
}

/// The text of INFO with these arguments. Without any, it has the default sections. Unknown names are ignored.
pub fn render(facts: &InfoFacts, wanted: &[&str]) -> String {
    of_facts(facts, wanted).finish()
}

fn of_facts(facts: &InfoFacts, wanted: &[&str]) -> Text {
    let mut text = Text::default();
    for section in SECTIONS.iter().filter(|section| is_wanted(section, wanted)) {
        text.section(section.title);
        (section.write)(facts, &mut text);
    }
    text
}

fn is_wanted(section: &InfoSection, wanted: &[&str]) -> bool {
    if wanted.is_empty() {
        return section.is_default;
    }
    wanted
        .iter()
        .any(|name| match name.to_ascii_lowercase().as_str() {
            "all" | "everything" => true,
            "default" => section.is_default,
            name => name.eq_ignore_ascii_case(section.title),
        })
}

#[cfg(test)]
mod tests;
