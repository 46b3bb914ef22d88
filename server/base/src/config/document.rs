//! The texts that are made from the table: `tinykv.conf`, `--help`, and the reference in `docs/configuration.md`.
//!
//! `packaging/documents.py` makes the man page and the shell completions from `tinykv.conf`, so it depends on the layout of that file.

use std::fmt::Write as _;

use super::directives::{self, Directive, SECTIONS};
use super::fields::INT_MAX;
use super::kind::{DirectiveKind, format_memory};

/// The longest line of `tinykv.conf`.
const CONFIG_WIDTH: usize = 100;

/// The longest line of the manual's pages.
const PAGE_WIDTH: usize = 140;

/// The directives that most deployments need. The reference marks them.
const ESSENTIAL: &[&str] = &[
    "backup-url",
    "cluster-peers",
    "cluster-secret-file",
    "dir",
    "maxmemory",
    "maxmemory-policy",
    "memory-only",
    "metrics-port",
    "node-id",
    "requirepass",
];

const HEADING: &str = "\
# TinyKV configuration file. It lists every directive with its default value, commented out.
# To change a directive, remove the # before its name. Leave the others as they are, so that they
# follow the defaults of later versions.
#
# To use the file, pass its path as the first argument:
#
#     tinykv-server /path/to/tinykv.conf
#     tinykv-server /path/to/tinykv.conf --port 7001 --loglevel verbose
#
# The syntax is the same as in redis.conf: each line contains a directive name and its values.
# Put a value in quotes if it contains spaces. Directive names and units are case-insensitive.
# In sizes, 1k is 1000 bytes and 1kb is 1024 bytes. The units m, mb, g and gb work the same way.
# The line \"include /path/to/other.conf\" reads another file at that point.
#
# A later line overrides an earlier line, and the command line overrides this file.
# In a cluster, CONFIG SET changes all nodes, unless the directive is marked \"per node\". Its value
# survives restarts, and overrides this file until RAFT.CLUSTER UNSET.
#
# tinykv-server --default-config prints this file.
";

/// The text of `tinykv.conf`.
pub fn default_config() -> String {
    let mut text = HEADING.to_owned();
    for section in SECTIONS {
        let _ = write!(text, "\n\n# ---- {} ----\n", section.title);
        for row in section.rows {
            text.push('\n');
            for line in row.doc.replace('`', "").lines() {
                let line = line.strip_prefix("- ").unwrap_or(line);
                wrap(&mut text, line, ["# ", "# "], CONFIG_WIDTH);
            }
            let _ = writeln!(text, "# [{}]", notes(row).join("; "));
            let _ = writeln!(text, "#{} {}", row.name, row.default);
        }
    }
    text
}

/// All directives in Markdown, with a heading for each section and each directive.
pub fn reference() -> String {
    let mut text = String::new();
    for section in SECTIONS {
        let anchor = section.title.to_lowercase().replace(' ', "-");
        let _ = writeln!(text, "- [{}](#{anchor})", section.title);
    }
    for section in SECTIONS {
        let _ = write!(text, "\n### {}\n", section.title);
        section.rows.iter().for_each(|row| entry(&mut text, row));
    }
    text
}

/// Appends one directive of the reference.
fn entry(text: &mut String, row: &Directive) {
    let _ = write!(text, "\n#### `{}`\n\n> {}\n\n", row.name, facts(row));

    let mut lines = row.doc.lines().map(with_links);
    let paragraph = lines.next().unwrap_or_default();
    wrap(text, &paragraph, ["", ""], PAGE_WIDTH);
    for (position, item) in lines.enumerate() {
        if position == 0 {
            text.push('\n');
        }
        wrap(text, &item, ["", "  "], PAGE_WIDTH);
    }
}

/// The line below a directive's heading. The page explains its marks once, so that no entry repeats the usual case.
fn facts(row: &Directive) -> String {
    let mut default = match row.default {
        "\"\"" => "Default: empty".to_owned(),
        default => format!("Default: `{default}`"),
    };
    if let Some(values) = values(&row.kind) {
        let _ = write!(default, " ({values})");
    }
    let change = match row.kind {
        DirectiveKind::Fixed { .. } => Some("Fixed"),
        _ if row.is_cluster_wide() => None,
        _ if row.is_mutable() => Some("Per node"),
        _ => Some("Needs restart"),
    };
    let origin = (!row.of_redis).then_some("TinyKV only");
    let mut facts = vec![default];
    facts.extend(change.into_iter().chain(origin).map(str::to_owned));
    facts.extend(row.aliases.iter().map(|name| format!("Alias: `{name}`")));
    if ESSENTIAL.contains(&row.name) {
        facts.push("**Essential**".to_owned());
    }
    facts.join(". ") + "."
}

/// Says how the directive can be changed, and whether Redis lacks it.
fn notes(row: &Directive) -> Vec<&'static str> {
    let change = match row.kind {
        DirectiveKind::Fixed { .. } => "fixed",
        _ if row.is_cluster_wide() => "CONFIG SET can change it",
        _ if row.is_mutable() => "CONFIG SET can change it, per node",
        _ => "a change needs a restart",
    };
    let origin = (!row.of_redis).then_some("TinyKV only");
    std::iter::once(change).chain(origin).collect()
}

/// The valid values, or `None` if there is no choice, or the default shows them.
fn values(kind: &DirectiveKind) -> Option<String> {
    // An upper bound that only the integer type sets would be noise.
    Some(match kind {
        DirectiveKind::Bool { .. } => return None,
        DirectiveKind::Int { min: 0, max, .. } if *max >= INT_MAX => return None,
        DirectiveKind::Int { min, max, .. } if *max >= INT_MAX => format!("{min} or more"),
        DirectiveKind::Int { min, max, .. } => format!("{min} to {max}"),
        DirectiveKind::Signed { .. } => "an integer".to_owned(),
        DirectiveKind::Memory { min, max, .. } => match (*min, *max >= i64::MAX as u64) {
            (0, true) => "a size".to_owned(),
            (min, true) => format!("`{}` or more", format_memory(min)),
            (min, false) => format!("`{}` to `{}`", format_memory(min), format_memory(*max)),
        },
        DirectiveKind::Octal { .. } => "0 to 777, octal".to_owned(),
        DirectiveKind::Choice { names, .. } => format!("`{}`", names().join("`, `")),
        DirectiveKind::Text { form, .. } | DirectiveKind::Words { form, .. } => (*form).to_owned(),
        DirectiveKind::Inert(_) | DirectiveKind::Fixed { .. } => return None,
    })
}

/// Turns words such as `docs/security.md#users` into links from one page in `docs` to another.
fn with_links(line: &str) -> String {
    let link = |word: &str| {
        let path = word.strip_prefix("docs/")?;
        let target = path.trim_end_matches(['.', ',']);
        let (page, _) = target.split_once(".md")?;
        Some(format!("[{page}]({target}){}", &path[target.len()..]))
    };
    let words = line
        .split(' ')
        .map(|word| link(word).unwrap_or_else(|| word.to_owned()));
    words.collect::<Vec<_>>().join(" ")
}

/// Appends `sentences` in lines of at most `width` bytes. The first line begins with `first`, the others with `later`.
fn wrap(text: &mut String, sentences: &str, [first, later]: [&str; 2], width: usize) {
    let mut words = sentences.split(' ');
    let mut line = format!("{first}{}", words.next().unwrap_or_default());
    for word in words {
        if line.len() + 1 + word.len() > width {
            let _ = writeln!(text, "{line}");
            line = format!("{later}{word}");
        } else {
            line.push(' ');
            line.push_str(word);
        }
    }
    let _ = writeln!(text, "{line}");
}

/// The text of `--help`.
pub fn usage() -> String {
    let mut text = "\
TinyKV is a Redis-compatible server that keeps every acknowledged write.

Usage: tinykv-server [/path/to/tinykv.conf] [--name value...]... [-]
       tinykv-server -                  read the configuration from standard input
       tinykv-server --playground [NODES] [--chaos] [--standby] [--name value...]...
                                        run a temporary cluster on this machine (three nodes by default);
                                        --chaos also sends writes, kills nodes and counts lost writes
                                        --standby adds a second site with as many nodes
       tinykv-server --default-config   print a configuration file that documents every directive
       tinykv-server --backup list | check | export FILE  [/path/to/tinykv.conf] [--name value...]...
                                        list or verify backups, or export a backup as an RDB file
       tinykv-test-server [--name value...]...
                                        through a link of this name: run a disposable node for a test suite
       tinykv-server -v | -V | --version
       tinykv-server -h | --help

A single node needs no configuration, and stores its data in ./data.
To run a persistent three-node cluster on this machine:

  for i in 1 2 3; do tinykv-server --node-id $i --port 700$i --dir data/$i --cluster-secret change-me \\
    --cluster-peers 1@127.0.0.1:7001,2@127.0.0.1:7002,3@127.0.0.1:7003 & done

Directives and their default values (write --name value or --name=value):
"
    .to_owned();
    let names = directives::all().map(|row| row.name.len());
    let width = names.max().unwrap_or_default();
    for row in directives::all() {
        let _ = writeln!(text, "  --{:width$} {}", row.name, row.default);
    }
    text
}
