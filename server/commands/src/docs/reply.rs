//! The replies of COMMAND INFO and COMMAND DOCS, for commands of any kind of handler.

use keyspace::types::Kind;
use resp::{MapFields, Writer};

use super::{Argument, Doc, of};
use crate::key_specs::{KeySpec, Place};
use crate::spec::{Flags, Group, Spec};

/// All ACL categories, in Redis's order.
pub const CATEGORIES: [&str; 30] = [
    "@keyspace",
    "@read",
    "@write",
    "@set",
    "@sortedset",
    "@list",
    "@hash",
    "@string",
    "@array",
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
    "@cuckoo",
    "@cms",
    "@topk",
    "@tdigest",
    "@json",
    "@search",
    "@timeseries",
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
        Group::Search | Group::Suggestions => &["@search"],
        Group::Paged(Kind::TimeSeries) => &["@timeseries"],
        Group::Paged(Kind::Cuckoo) => &["@cuckoo"],
        Group::Paged(Kind::CountMin) => &["@cms"],
        Group::Paged(Kind::TopK) => &["@topk"],
        Group::Paged(Kind::TDigest) => &["@tdigest"],
        Group::Paged(Kind::Array) => &["@array"],
        Group::Paged(_) => &[],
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
        Place::After(words) => words.before_key.len(),
        _ => 1,
    }
}

fn write_key_spec(key: &KeySpec, nth: usize, out: &mut Writer<'_>) {
    out.map(3 + usize::from(key.notes.is_some()));
    if let Some(notes) = key.notes {
        out.field("notes").bulk(notes.as_bytes());
    }
    let variable = key.variable.map(|_| "variable_flags");
    write_words(
        key.flags.iter().copied().chain(variable),
        out.field("flags"),
    );
    out.bulk(b"begin_search");
    match key.place {
        Place::Range { first, last, step } => {
            write_search("index", &[("index", first)], out);
            write_range(if last < 0 { last } else { last - first }, step, 0, out);
        }
        Place::Counted { at, step } => {
            write_search("index", &[("index", at)], out);
            let numbers = [("keynumidx", 0), ("firstkey", 1), ("keystep", step)];
            write_search("keynum", &numbers, out.field("find_keys"));
        }
        // Otherwise a client's search could mistake the argument of another option for the word.
        Place::After(words) if words.before_others.is_empty() => {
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
        Place::After(_) | Place::Lookups => {
            write_search("unknown", &[], out);
            write_search("unknown", &[], out.field("find_keys"));
        }
    }
}

fn write_keyword(keyword: &str, from: i32, out: &mut Writer<'_>) {
    out.map(2);
    out.field("type").bulk(b"keyword");
    out.field("spec").map(2);
    out.field("keyword").bulk(keyword.as_bytes());
    out.field("startfrom").integer(from.into());
}

/// `last` counts from the first key, or from the end if negative. A `limit` of 2 stands for half of the arguments.
fn write_range(last: i32, step: i32, limit: i32, out: &mut Writer<'_>) {
    let numbers = [("lastkey", last), ("keystep", step), ("limit", limit)];
    write_search("range", &numbers, out.field("find_keys"));
}

fn write_search(kind: &str, numbers: &[(&str, i32)], out: &mut Writer<'_>) {
    out.map(2);
    out.field("type").bulk(kind.as_bytes());
    out.field("spec").map(numbers.len());
    for (name, number) in numbers {
        out.field(name).integer((*number).into());
    }
}

/// One value of COMMAND DOCS's map: the documentation of a command, with that of its subcommands.
pub fn write_docs(spec: &Spec, subcommands: &[&Spec], out: &mut Writer<'_>) {
    let doc = of(spec.name);
    out.map_of(|map| {
        if let Some(doc) = doc {
            map.text("summary", doc.summary);
            map.text("since", doc.since);
        }
        map.text("group", spec.group.name());
        write_optional("module", spec.group.module(), map);
        if let Some(doc) = doc {
            write_details(doc, map);
        }
        if !subcommands.is_empty() {
            let out = map.field("subcommands");
            out.map(subcommands.len());
            for subcommand in subcommands {
                write_docs(subcommand, &[], out.field(subcommand.name));
            }
        }
    });
}

/// Writes the fields after the group.
fn write_details(doc: &Doc, map: &mut MapFields<'_, '_>) {
    write_optional("complexity", doc.complexity, map);
    let flags = [
        (doc.deprecated.is_some(), "deprecated"),
        (doc.system, "syscmd"),
    ];
    write_flags("doc_flags", &flags, map);
    if let Some((since, replaced_by)) = doc.deprecated {
        map.text("deprecated_since", since);
        map.text("replaced_by", replaced_by);
    }
    write_arguments(doc.arguments, map);
}

fn write_optional(name: &str, text: Option<&str>, map: &mut MapFields<'_, '_>) {
    if let Some(text) = text {
        map.text(name, text);
    }
}

/// Writes the field `name` with the flags that are set, if there are any.
fn write_flags(name: &str, flags: &[(bool, &'static str)], map: &mut MapFields<'_, '_>) {
    let mut set = flags.iter().filter(|(is_set, _)| *is_set).peekable();
    if set.peek().is_some() {
        write_words(set.map(|(_, word)| *word), map.field(name));
    }
}

fn write_arguments(arguments: &[Argument], map: &mut MapFields<'_, '_>) {
    if !arguments.is_empty() {
        let out = map.field("arguments");
        out.array(arguments.len());
        for argument in arguments {
            out.map_of(|map| write_argument(argument, map));
        }
    }
}

fn write_argument(argument: &Argument, map: &mut MapFields<'_, '_>) {
    map.text("name", argument.name);
    map.text("type", argument.kind.name());
    let own_name = argument.nested().is_empty().then_some(argument.name);
    write_optional("display_text", argument.shown_as.or(own_name), map);
    if let Some(spec) = argument.key_spec() {
        map.field("key_spec_index").integer(spec as i64);
    }
    write_optional("token", argument.token, map);
    write_optional("since", argument.since, map);
    write_optional("deprecated_since", argument.deprecated_since, map);
    let flags = [
        (argument.optional, "optional"),
        (argument.multiple, "multiple"),
        (argument.token_each, "multiple_token"),
    ];
    write_flags("flags", &flags, map);
    write_arguments(argument.nested(), map);
}
