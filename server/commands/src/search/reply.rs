//! The replies with rows, in the shapes of Redis 8.

use resp::{Protocol, Writer};
use search::{Row, Value, Verb, number_text};

use super::Command;

pub(super) fn write(command: &Command<'_>, total: u64, rows: &[Row], out: &mut Writer<'_>) {
    match command.verb {
        Verb::Search => write_documents(command, total, rows, out),
        Verb::Aggregate => write_rows(total, rows, out),
        Verb::Hybrid => {
            out.map(4);
            out.field("total_results").integer(total as i64);
            out.field("results").array(rows.len());
            rows.iter().for_each(|it| write_fields(it, out));
            out.field("warnings").array(0);

            out.field("execution_time")
                .double(command.began.elapsed().as_secs_f64() * 1000.0);
        }
        Verb::Info | Verb::TagValues | Verb::Keys => {
            out.set(rows.len());
            rows.iter().for_each(|it| out.bulk(&it.key));
        }
    }
}

/// The reply of FT.SEARCH.
fn write_documents(command: &Command<'_>, total: u64, rows: &[Row], out: &mut Writer<'_>) {
    let (has_scores, has_content) = (command.request.has_scores(), command.request.has_content());
    let (items, is_named) = (
        1 + usize::from(has_scores) + usize::from(has_content),
        out.protocol() == Protocol::Resp3,
    );
    write_results(total, rows, items, out, |row, out| {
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
            write_fields(row, out);
        }
    });
}

/// The reply of FT.AGGREGATE, and one page of a cursor.
pub fn write_rows(total: u64, rows: &[Row], out: &mut Writer<'_>) {
    write_results(total, rows, 1, out, |row, out| {
        if out.protocol() == Protocol::Resp3 {
            out.simple("extra_attributes");
        }
        write_fields(row, out);
    });
}

/// Writes the frame around rows. `write_row` writes `items` items of each, which in RESP3 have names.
fn write_results(
    total: u64,
    rows: &[Row],
    items: usize,
    out: &mut Writer<'_>,
    write_row: impl Fn(&Row, &mut Writer<'_>),
) {
    if out.protocol() == Protocol::Resp2 {
        out.array(1 + items * rows.len());
        out.integer(total as i64);
        return rows.iter().for_each(|it| write_row(it, out));
    }
    out.map(5);
    out.simple("attributes");
    out.array(0);
    out.simple("format");
    out.simple("STRING");
    out.simple("results");
    out.array(rows.len());
    for row in rows {
        out.map(items + 1);
        write_row(row, out);
        out.simple("values");
        out.array(0);
    }
    out.simple("total_results");
    out.integer(total as i64);
    out.simple("warning");
    out.array(0);
}

fn write_fields(row: &Row, out: &mut Writer<'_>) {
    out.map(row.fields.len());
    for (name, value) in &row.fields {
        out.bulk(name);
        write_value(value, out);
    }
}

fn write_value(value: &Value, out: &mut Writer<'_>) {
    match value {
        Value::Null => out.null(),
        Value::Number(number) => out.bulk(number_text(*number).as_bytes()),
        Value::Text(text) => out.bulk(text),
        Value::List(list) => {
            out.array(list.len());
            list.iter().for_each(|it| write_value(it, out));
        }
    }
}
