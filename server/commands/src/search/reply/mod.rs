//! The replies with rows, in the shapes of Redis 8.

mod profile;
mod rows;

use prost::Message;
use resp::{Protocol, Writer};
use search::{Error, Found, Part, Profile, Request, Row, Source, Value, Verb};

pub use self::rows::write_rows;
use self::rows::{write_fields, write_results, write_value};
use super::Command;

/// Refuses a format that the client's protocol cannot carry.
pub(super) fn check_format(command: &Command<'_>, out: &Writer<'_>) -> search::Result {
    if command.request.expands && out.protocol() == Protocol::Resp2 {
        return Err(Error::Reply(
            "SEARCH_VALUE_BAD EXPAND format is only supported with RESP3".to_owned(),
        ));
    }
    Ok(())
}

/// Merges the parts of all Regions, and writes the reply.
pub(super) fn finish(
    command: &Command<'_>,
    parts: Vec<Part>,
    source: &mut dyn Source,
    out: &mut Writer<'_>,
) -> search::Result {
    check_format(command, out)?;
    let profiles = parts.iter().flat_map(|it| &it.profiles);
    let profiles = Vec::from_iter(profiles.filter_map(|it| Profile::decode(&it[..]).ok()));
    let Found { total, rows } = command.request.finish(parts, source)?;
    if !command.request.is_profiled {
        write(command, total, &rows, out);
        return Ok(());
    }
    match out.protocol() {
        Protocol::Resp2 => out.array(2),
        Protocol::Resp3 => out.map(2),
    }
    write_name("Results", out);
    write(command, total, &rows, out);
    write_name("Profile", out);
    profile::write(&profiles, command.began, out);
    Ok(())
}

/// Names the next item in RESP3. RESP2 has only its position.
fn write_name(name: &str, out: &mut Writer<'_>) {
    if out.protocol() == Protocol::Resp3 {
        out.simple(name);
    }
}

pub(super) fn write(command: &Command<'_>, total: u64, rows: &[Row], out: &mut Writer<'_>) {
    let request = &command.request;
    let text = || rows.first().map_or(&[][..], |it| &it.key);
    match request.verb {
        Verb::Search | Verb::Profile => write_documents(request, total, rows, out),
        Verb::Aggregate if !request.columns().fields => {
            write_results(total, rows, 0, request.expands, out, |_, _| ())
        }
        Verb::Aggregate => write_rows(total, rows, request.expands, out),
        Verb::Hybrid => rows::write_hybrid(total, rows, request.expands, command.began, out),
        Verb::Explain => out.bulk(text()),
        Verb::ExplainLines => {
            let text = String::from_utf8_lossy(text());
            out.array(text.split(['\r', '\n']).count());
            text.split(['\r', '\n']).for_each(|it| out.simple(it));
        }
        Verb::SpellCheck => write_suggestions(rows, out),
        Verb::Info | Verb::TagValues | Verb::Keys => {
            out.set(rows.len());
            rows.iter().for_each(|it| out.bulk(&it.key));
        }
    }
}

/// The reply of FT.SEARCH.
fn write_documents(request: &Request<'_>, total: u64, rows: &[Row], out: &mut Writer<'_>) {
    let has = request.columns();
    let items = 1 + [has.score, has.payload, has.sort_key, has.fields]
        .into_iter()
        .map(usize::from)
        .sum::<usize>();
    write_results(total, rows, items, request.expands, out, |row, out| {
        write_name("id", out);
        out.bulk(&row.key);
        if has.score {
            write_name("score", out);
            if has.explanation {
                out.array(2);
            }
            out.double(row.score.unwrap_or(0.0));
            if has.explanation {
                write_value(&row.explanation, false, out);
            }
        }
        if has.payload {
            write_name("payload", out);
            write_value(
                &row.payload.clone().map_or(Value::Null, Value::Text),
                false,
                out,
            );
        }
        if has.sort_key {
            write_name("sortkey", out);
            match &row.sort {
                Value::Number(number) => out.bulk(format!("#{number}").as_bytes()),
                Value::Text(text) => out.bulk(&[b"$", &text[..]].concat()),
                _ => out.null(),
            }
        }
        if has.fields {
            write_name("extra_attributes", out);
            write_fields(row, request.expands, out);
        }
    });
}

/// The reply of FT.SPELLCHECK.
fn write_suggestions(rows: &[Row], out: &mut Writer<'_>) {
    let has_maps = out.protocol() == Protocol::Resp3;
    if has_maps {
        out.map(1);
        out.field("results").map(rows.len());
    } else {
        out.array(rows.len());
    }
    for row in rows {
        if !has_maps {
            out.array(3);
            out.simple("TERM");
        }
        out.bulk(&row.key);
        out.array(row.fields.len());
        for (word, share) in &row.fields {
            let share = if let Value::Number(share) = share {
                *share
            } else {
                0.0
            };
            if has_maps {
                out.map(1);
                out.bulk(word);
                out.double(share);
            } else {
                out.array(2);
                out.double(share);
                out.bulk(word);
            }
        }
    }
}
