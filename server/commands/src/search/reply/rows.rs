//! The replies of aggregations, and the values of rows. `expands` stands for FORMAT EXPAND, in which numbers keep their type.

use std::time::Instant;

use bytes::Bytes;
use resp::{Protocol, Writer};
use search::{Row, Value, number_text};

/// The reply of FT.HYBRID.
pub(super) fn write_hybrid(
    total: u64,
    rows: &[Row],
    expands: bool,
    began: Instant,
    out: &mut Writer<'_>,
) {
    out.map(4);
    out.field("total_results").integer(total as i64);
    out.field("results").array(rows.len());
    rows.iter().for_each(|it| write_fields(it, expands, out));
    out.field("warnings").array(0);
    out.field("execution_time")
        .double(began.elapsed().as_secs_f64() * 1000.0);
}

/// The reply of FT.AGGREGATE, and one page of a cursor.
pub fn write_rows(total: u64, rows: &[Row], expands: bool, out: &mut Writer<'_>) {
    write_results(total, rows, 1, expands, out, |row, out| {
        if out.protocol() == Protocol::Resp3 {
            out.simple("extra_attributes");
        }
        write_fields(row, expands, out);
    });
}

/// Writes the frame around rows. `write_row` writes `items` items of each, which in RESP3 have names.
pub(super) fn write_results(
    total: u64,
    rows: &[Row],
    items: usize,
    expands: bool,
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
    out.simple(if expands { "EXPAND" } else { "STRING" });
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

pub(super) fn write_fields(row: &Row, expands: bool, out: &mut Writer<'_>) {
    write_map(&row.fields, expands, out);
}

fn write_map(fields: &[(Bytes, Value)], expands: bool, out: &mut Writer<'_>) {
    out.map(fields.len());
    for (name, value) in fields {
        out.bulk(name);
        write_value(value, expands, out);
    }
}

pub(super) fn write_value(value: &Value, expands: bool, out: &mut Writer<'_>) {
    match value {
        Value::Null => out.null(),
        Value::Number(number) if !expands => out.bulk(number_text(*number).as_bytes()),
        Value::Number(number) if *number as i64 as f64 == *number => out.integer(*number as i64),
        Value::Number(number) => out.double(*number),
        Value::Text(text) => out.bulk(text),
        Value::List(list) => {
            out.array(list.len());
            list.iter().for_each(|it| write_value(it, expands, out));
        }
        Value::Map(map) => write_map(map, expands, out),
        Value::Pair(_) => write_value(value.shown(), expands, out),
    }
}
