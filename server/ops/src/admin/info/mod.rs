//! INFO: which sections a caller asked for, and their text.

pub mod facts;
pub mod gather;
mod keysizes;
mod redisraft;
pub mod regions;
mod replication;
mod search;
pub mod sections;
pub mod text;

use bytes::BytesMut;
use commands::error::CommandResult;
use node::services::{AdminCall, AdminCommand, Shared};

use super::answer::encode;
use super::replication::await_current_offset;
use super::{ANY_TIME, row};
use facts::InfoFacts;
use sections::{InfoSection, SECTIONS};
use text::Text;

/// The INFO command.
pub static COMMANDS: &[AdminCommand] = &[row("info", -1, |call| Box::pin(info(call)))
    .counts_keys()
    .flags(ANY_TIME)];

/// INFO [section ...]
async fn info(call: AdminCall) -> CommandResult<BytesMut> {
    await_current_offset(&call.shared).await;
    let wanted = Vec::from_iter(
        call.args[1..]
            .iter()
            .map(|name| str::from_utf8(name).unwrap_or_default()),
    );
    let mut text = quick_sections(&call.shared, &wanted);
    keysizes::write(&call.shared, &wanted, &mut text).await?;
    encode(&call, |out| out.verbatim("txt", text.finish().as_bytes()))
}

/// The text of INFO with these arguments, as of now. It lacks the section Keysizes.
pub fn of(shared: &Shared, wanted: &[&str]) -> String {
    quick_sections(shared, wanted).finish()
}

fn quick_sections(shared: &Shared, wanted: &[&str]) -> Text {
    let facts = gather::facts(shared);
    let mut text = of_facts(&facts, wanted);
    search::write(shared, &facts, wanted, &mut text);
    text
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
