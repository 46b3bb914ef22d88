//! Parts of replies that several families write.

use keyspace::types::Item;
use resp::{Protocol, Writer};

/// An element as a bulk string.
pub(crate) fn write_item(item: Item<'_>, out: &mut Writer<'_>) {
    out.bulk(item.bytes(&mut itoa::Buffer::new()));
}

/// Opens an array of members or fields. With their scores or values, RESP3 has pairs and RESP2 a flat list.
pub(crate) fn write_header(count: usize, with_values: bool, out: &mut Writer<'_>) {
    let flat = with_values && out.protocol() == Protocol::Resp2;
    out.array(if flat { 2 * count } else { count });
}

/// A double in RESP3, with more digits than [`Writer::double`] has.
pub(crate) fn write_float(text: &str, out: &mut Writer<'_>) {
    match out.protocol() {
        Protocol::Resp2 => out.bulk(text.as_bytes()),
        Protocol::Resp3 => out.raw(format!(",{text}\r\n").as_bytes()),
    }
}

/// Writes the reply of HELP: the usage of `container`, then two lines for each subcommand: its syntax and its description.
pub fn help_lines(container: &str, lines: &[(&str, &str)], out: &mut Writer<'_>) {
    out.array(1 + 2 * lines.len() + 2);
    out.simple(&format!(
        "{container} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"
    ));
    for (usage, text) in lines.iter().chain(&[("HELP", "Print this help.")]) {
        out.simple(usage);
        out.simple(&format!("    {text}"));
    }
}
