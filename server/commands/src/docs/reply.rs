//! The replies of COMMAND INFO and COMMAND DOCS, for commands of any kind of handler.

use resp::Writer;

use super::{Argument, Doc, of};
use crate::key_specs::{KeySpec, Place};
use crate::spec::{Flags, Group, Spec};

/// All ACL categories, in Redis's order.
pub const CATEGORIES: [&str; 24] = [
    "@keyspace",
    "@read",
    "@write",
    "@set",
    "@sortedset",
    "@list",
    "@hash",
    "@string",
    "@bitmap",
    "@hyperloglog",
    "@geo",
    "@stream",
    "@pubsub",
    "@admin",
    "@fast",
    "@slow",
    "@blocking",
    "@dangerous",
    "@connection",
    "@transaction",
    "@scripting",
    "@bloom",
    "@json",
    "@search",
];

/// The ACL categories of a command: those of its documentation, and those that follow from its flags.
pub fn categories(spec: &Spec) -> impl Iterator<Item = &'static str> {
    let own = of(spec.name).and_then(|doc| doc.categories);
    let own = own.unwrap_or(of_group(spec.group));
    let flags = spec.flags;
    let follows = move |category: &str| match category {
        "@write" => flags.has(Flags::WRITE),
        "@read" => flags.has(Flags::READONLY) && !own.contains(&"@scripting"),
        "@admin" | "@dangerous" => flags.has(Flags::ADMIN),
        "@pubsub" => flags.has(Flags::PUBSUB),
        "@fast" => flags.has(Flags::FAST),
        "@slow" => !flags.has(Flags::FAST),
        "@blocking" => flags.has(Flags::BLOCKING),
        _ => false,
    };
    CATEGORIES
        .into_iter()
        .filter(move |category| own.contains(category) || follows(category))
}

/// The ACL category of a group's commands, unless their documentation names others.
fn of_group(group: Group) -> &'static [&'static str] {
    match group {
        Group::String => &["@string"],
        Group::Hash => &["@hash"],
        Group::List => &["@list"],
        Group::Stream => &["@stream"],
        Group::Set => &["@set"],
        Group::SortedSet => &["@sortedset"],
        Group::Geo => &["@geo"],
        Group::Bitmap => &["@bitmap"],
        Group::HyperLogLog => &["@hyperloglog"],
        Group::Json => &["@json"],
        Group::Bloom => &["@bloom"],
        Group::Search => &["@search"],
        Group::Generic => &["@keyspace"],
        Group::Scripting => &["@scripting"],
        Group::Connection | Group::Server | Group::Cluster => &[],
        Group::Transactions | Group::PubSub => &[],
    }
}

/// One element of COMMAND INFO's reply: ten fields, the last its subcommands in the same form.
pub fn write_info(spec: &Spec, subcommands: &[&Spec], out: &mut Writer<'_>) {
    let doc = of(spec.name);
    out.array(10);
    out.bulk(spec.name.as_bytes());
    out.integer(spec.arity.into());
    write_words(spec.flags.names(), out);
    out.integer(spec.keys.first.into());
    out.integer(spec.keys.last.into());
    out.integer(spec.keys.step.into());
    write_words(categories(spec), out);
    let tips = doc.map_or(&[][..], |doc| doc.tips);
    out.set(tips.len());
    for tip in tips {
        out.bulk(tip.as_bytes());
    }
    out.set(spec.key_specs.iter().map(times_shown).sum());
    for key in spec.key_specs {
        for nth in 0..times_shown(key) {
            write_key_spec(key, nth, out);
        }
    }
    match subcommands.len() {
        // Redis is inconsistent here, which is visible in RESP3.
        0 => out.set(0),
        count => out.array(count),
    }
    for subcommand in subcommands {
        write_info(subcommand, &[], out);
    }
}

fn write_words(words: impl Iterator<Item = &'static str>, out: &mut Writer<'_>) {
    let start = out.mark();
    let mut count = 0;
    for word in words {
        out.simple(word);
        count += 1;
    }
    out.set_since(start, count);
}

/// Redis has a key spec for each word that a key may follow.
pub(super) fn times_shown(key: &KeySpec) -> usize {
    match key.place {
        Place::Behind(words) => words.before_key.len(),
        _ => 1,
    }
}

fn write_key_spec(key: &KeySpec, nth: usize, out: &mut Writer<'_>) {
    out.map(3 + usize::from(key.notes.is_some()));
    if let Some(notes) = key.notes {
        write_text("notes", notes, out);
    }
    out.bulk(b"flags");
    let variable = key.variable.map(|_| "variable_flags");
    write_words(key.flags.iter().copied().chain(variable), out);
    out.bulk(b"begin_search");
    match key.place {
        Place::Range { first, last, step } => {
            write_search("index", &[("index", first)], out);
            write_range(if last < 0 { last } else { last - first }, step, 0, out);
        }
        Place::Counted { at, step } => {
            write_search("index", &[("index", at)], out);
            out.bulk(b"find_keys");
            let numbers = [("keynumidx", 0), ("firstkey", 1), ("keystep", step)];
            write_search("keynum", &numbers, out);
        }
        // Otherwise a client's search could mistake the argument of another option for the word.
        Place::Behind(words) if words.before_others.is_empty() => {
            write_keyword(words.before_key[nth], words.from as i32, out);
            write_range(0, 1, 0, out);
        }
        Place::Streams(from) => {
            write_keyword("STREAMS", from, out);
            write_range(-1, 1, 2, out);
        }
        Place::Listed => {
            write_keyword("KEYS", -2, out);
            write_range(-1, 1, 0, out);
        }
        Place::Behind(_) | Place::Lookups => {
            write_search("unknown", &[], out);
            out.bulk(b"find_keys");
            write_search("unknown", &[], out);
        }
    }
}

fn write_keyword(keyword: &str, from: i32, out: &mut Writer<'_>) {
    out.map(2);
    write_text("type", "keyword", out);
    out.bulk(b"spec");
    out.map(2);
    write_text("keyword", keyword, out);
    out.bulk(b"startfrom");
    out.integer(from.into());
}

/// `last` counts from the first key, or from the end if negative. A `limit` of 2 stands for half of the arguments.
fn write_range(last: i32, step: i32, limit: i32, out: &mut Writer<'_>) {
    out.bulk(b"find_keys");
    let numbers = [("lastkey", last), ("keystep", step), ("limit", limit)];
    write_search("range", &numbers, out);
}

fn write_search(kind: &str, numbers: &[(&str, i32)], out: &mut Writer<'_>) {
    out.map(2);
    write_text("type", kind, out);
    out.bulk(b"spec");
    out.map(numbers.len());
    for (name, number) in numbers {
        out.bulk(name.as_bytes());
        out.integer((*number).into());
    }
}

fn write_text(name: &str, text: &str, out: &mut Writer<'_>) {
    out.bulk(name.as_bytes());
    out.bulk(text.as_bytes());
}

/// One value of COMMAND DOCS's map: the documentation of a command, with that of its subcommands.
pub fn write_docs(spec: &Spec, subcommands: &[&Spec], out: &mut Writer<'_>) {
    let start = out.mark();
    let doc = of(spec.name);
    let mut fields = 0;
    if let Some(doc) = doc {
        write_text("summary", doc.summary, out);
        write_text("since", doc.since, out);
        fields += 2;
    }
    write_text("group", spec.group.name(), out);
    fields += 1;
    if let Some(module) = spec.group.module() {
        write_text("module", module, out);
        fields += 1;
    }
    fields += doc.map_or(0, |doc| write_details(doc, out));
    if !subcommands.is_empty() {
        out.bulk(b"subcommands");
        out.map(subcommands.len());
        for subcommand in subcommands {
            out.bulk(subcommand.name.as_bytes());
            write_docs(subcommand, &[], out);
        }
        fields += 1;
    }
    out.map_since(start, fields);
}

/// Writes the fields after the group, and returns their number.
fn write_details(doc: &Doc, out: &mut Writer<'_>) -> usize {
    let mut fields = 0;
    if let Some(complexity) = doc.complexity {
        write_text("complexity", complexity, out);
        fields += 1;
    }
    let flags = [
        (doc.deprecated.is_some(), "deprecated"),
        (doc.system, "syscmd"),
    ];
    fields += write_flags("doc_flags", &flags, out);
    if let Some((since, replaced_by)) = doc.deprecated {
        write_text("deprecated_since", since, out);
        write_text("replaced_by", replaced_by, out);
        fields += 2;
    }
    if !doc.arguments.is_empty() {
        out.bulk(b"arguments");
        write_arguments(doc.arguments, out);
        fields += 1;
    }
    fields
}

/// Writes the field `name` with the flags that are set, if there are any. Returns the number of fields written.
fn write_flags(name: &str, flags: &[(bool, &'static str)], out: &mut Writer<'_>) -> usize {
    let mut set = flags.iter().filter(|(is_set, _)| *is_set).peekable();
    if set.peek().is_none() {
        return 0;
    }
    out.bulk(name.as_bytes());
    write_words(set.map(|(_, word)| *word), out);
    1
}

fn write_arguments(arguments: &[Argument], out: &mut Writer<'_>) {
    out.array(arguments.len());
    for argument in arguments {
        write_argument(argument, out);
    }
}

fn write_argument(argument: &Argument, out: &mut Writer<'_>) {
    let start = out.mark();
    let mut fields = 0;
    let mut text = |name: &str, text: Option<&str>, out: &mut Writer<'_>| {
        if let Some(text) = text {
            write_text(name, text, out);
            fields += 1;
        }
    };
    text("name", Some(argument.name), out);
    text("type", Some(argument.kind.name()), out);
    let nested = argument.nested();
    let shown_as = argument
        .shown_as
        .or(nested.is_empty().then_some(argument.name));
    text("display_text", shown_as, out);
    if let Some(spec) = argument.key_spec() {
        out.bulk(b"key_spec_index");
        out.integer(spec as i64);
    }
    text("token", argument.token, out);
    text("since", argument.since, out);
    text("deprecated_since", argument.deprecated_since, out);
    fields += usize::from(argument.key_spec().is_some());
    let flags = [
        (argument.optional, "optional"),
        (argument.multiple, "multiple"),
        (argument.token_each, "multiple_token"),
    ];
    fields += write_flags("flags", &flags, out);
    if !nested.is_empty() {
        out.bulk(b"arguments");
        write_arguments(nested, out);
        fields += 1;
    }
    out.map_since(start, fields);
}
