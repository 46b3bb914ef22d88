//! The statistics of a node, and the command INFO.
//!
//! | file | what it holds |
//! |---|---|
//! | `table`, `row` | every field of INFO and every metric of Prometheus, one row each |
//! | `facts`, [`regions`] | the state that rows read |
//! | `fields`, `replication` | groups of fields whose number varies |
//! | `samples` | metrics with labels, and histograms |
//! | `search`, `keysizes` | sections that look into every index or key |
//! | [`text`], `exposition` | the text formats of INFO and of Prometheus |

mod changes;
pub(super) mod exposition;
pub(super) mod facts;
mod fields;
mod keysizes;
pub mod regions;
mod replication;
mod row;
mod samples;
mod search;
pub(super) mod table;
pub mod text;

use bytes::BytesMut;
use commands::error::CommandResult;
use node::services::{AdminCall, AdminCommand, Shared};

use super::answer::encode;
use super::replication::await_current_offset;
use super::{ANY_TIME, row};
use facts::Facts;
use row::Section;
use table::SECTIONS;
use text::Text;

/// The INFO command.
pub static COMMANDS: &[AdminCommand] = &[row("info", -1, |call| Box::pin(info(call)))
    .counts_keys()
    .flags(ANY_TIME)];

/// INFO [section ...]
async fn info(call: AdminCall) -> CommandResult<BytesMut> {
    let wanted = Vec::from_iter(
        call.args[1..]
            .iter()
            .map(|name| str::from_utf8(name).unwrap_or_default()),
    );
    if sections(&wanted).any(|section| section.title == "Replication") {
        await_current_offset(&call.shared).await;
    }
    let mut text = quick_sections(&call.shared, &wanted);
    keysizes::write(&call.shared, &wanted, &mut text).await?;
    encode(&call, |out| out.verbatim("txt", text.finish().as_bytes()))
}

/// The text of INFO with these arguments, as of now. It lacks the section Keysizes.
pub fn of(shared: &Shared, wanted: &[&str]) -> String {
    quick_sections(shared, wanted).finish()
}

fn quick_sections(shared: &Shared, wanted: &[&str]) -> Text {
    let (facts, mut text) = (Facts::of(shared), Text::default());
    for section in sections(wanted) {
        text.section(section.title);
        for row in section.rows {
            row.write_field(&facts, &mut text);
        }
    }
    search::write(&facts, wanted, &mut text);
    text
}

/// The sections that these arguments of INFO select. Unknown names are ignored.
fn sections(wanted: &[&str]) -> impl Iterator<Item = &'static Section> {
    let names = |word: &str| wanted.iter().any(|name| name.eq_ignore_ascii_case(word));
    let wants_all = names("all") || names("everything");
    let wants_default = wanted.is_empty() || names("default");
    SECTIONS
        .iter()
        .filter(move |it| wants_all || (wants_default && it.is_default) || names(it.title))
}

#[cfg(test)]
mod tests;
