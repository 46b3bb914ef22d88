//! The replies with rows, in the shapes of Redis 8.

mod rows;

use resp::{Protocol, Writer};
use search::{Row, Verb};

pub use self::rows::write_rows;
use self::rows::{write_fields, write_results};
use super::Command;

pub(super) fn write(command: &Command<'_>, total: u64, rows: &[Row], out: &mut Writer<'_>) {
    let expands = false;
    match command.verb {
        Verb::Search => write_documents(command, total, rows, expands, out),
        Verb::Aggregate => write_rows(total, rows, expands, out),
        Verb::Hybrid => rows::write_hybrid(total, rows, expands, command.began, out),
        Verb::Info | Verb::TagValues | Verb::Keys => {
            out.set(rows.len());
            rows.iter().for_each(|it| out.bulk(&it.key));
        }
    }
}

/// The reply of FT.SEARCH.
fn write_documents(
    command: &Command<'_>,
    total: u64,
    rows: &[Row],
    expands: bool,
    out: &mut Writer<'_>,
) {
    let (has_scores, has_content) = (command.request.has_scores(), command.request.has_content());
    let (items, is_named) = (
        1 + usize::from(has_scores) + usize::from(has_content),
        out.protocol() == Protocol::Resp3,
    );
    write_results(total, rows, items, expands, out, |row, out| {
        let name = |name: &str, out: &mut Writer<'_>| {
            if is_named {
                out.simple(name);
            }
        };
        name("id", out);
        out.bulk(&row.key);
        if has_scores {
            name("score", out);
            out.double(row.score.unwrap_or(0.0));
        }
        if has_content {
            name("extra_attributes", out);
            write_fields(row, expands, out);
        }
    });
}
