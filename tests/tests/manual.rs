//! The manual against itself and the program: links, commands, directives. Its recipes are run by `tests/suites/manual.sh`.
//!
//! `UPDATE_GOLDENFILES=1 cargo test --test system manual::generated` writes `tinykv.conf` and the reference in `docs/configuration.md` anew.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use base::config::{Config, directives, document, redis_only};
use node::client;
use node::services::registry::{Lookup, Registry};
use ops::admin;

use crate::layout::root;

/// Pages whose words in backticks are what an operator types or reads. Those for developers also name code.
const OPERATORS_PAGES: &[&str] = &[
    "README.md",
    "docs/backups.md",
    "docs/cache.md",
    "docs/clients.md",
    "docs/compatibility.md",
    "docs/configuration.md",
    "docs/durability.md",
    "docs/glossary.md",
    "docs/limits.md",
    "docs/migration.md",
    "docs/operating.md",
    "docs/playground.md",
    "docs/production.md",
    "docs/raft-commands.md",
    "docs/security.md",
    "docs/eviction.md",
    "docs/sharding.md",
    "docs/sizing.md",
    "docs/standby.md",
];

/// Words there that look like directives.
const NO_DIRECTIVES: &[&str] = &[
    "allkeys-lfu",
    "allkeys-lrm",
    "allkeys-lru",
    "allkeys-random",
    "backup",
    "bitmap-default-roaring",
    "chaos",
    "default-config",
    "entries-read",
    "existing-cluster",
    "forkless-policy",
    "idmp-duration",
    "iids-duplicates",
    "import-unfinished",
    "include",
    "next-start",
    "no-writes",
    "omem-shared",
    "omem-unshared",
    "on-marked-down",
    "playground",
    "redis-cli",
    "rename-command",
    "standby",
    "tinykv-server",
    "tot-cmds",
    "unknown-endpoint",
    "version",
    "volatile-lfu",
    "volatile-lrm",
    "volatile-lru",
    "volatile-random",
    "volatile-ttl",
    "web-identity",
];

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Every page with its text, by its path from the top: those of the top folder, and all below `docs` and `benches`.
fn pages() -> BTreeMap<String, String> {
    let mut pages = BTreeMap::new();
    let mut folders = vec![root()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).expect("a folder") {
            let path = entry.expect("an entry").path();
            let name = path.strip_prefix(root()).expect("below the top");
            if path.is_dir() && (name.starts_with("docs") || name.starts_with("benches")) {
                folders.push(path);
            } else if path.extension().is_some_and(|kind| kind == "md") {
                pages.insert(name.display().to_string(), read(&path));
            }
        }
    }
    assert!(pages.contains_key("README.md") && pages.contains_key("docs/operating.md"));
    pages
}

/// A page without its blocks of code.
fn prose(page: &str) -> String {
    let mut is_code = false;
    let lines = page.lines().filter(|line| {
        let is_fence = line.starts_with("```");
        is_code ^= is_fence;
        !is_code && !is_fence
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// What stands in backticks.
fn code(text: &str) -> impl Iterator<Item = &str> {
    text.split("\n\n")
        .flat_map(|paragraph| paragraph.split('`').skip(1).step_by(2))
}

/// The items of the list below this heading, each as its label and the text behind the colon.
fn list<'p>(page: &'p str, heading: &str) -> Vec<(&'p str, &'p str)> {
    let (_, below) = page.split_once(&format!("# {heading}\n")).expect(heading);
    let (_, items) = below.split_once("\n- ").expect("a list");
    let items = items.split("\n\n").next().unwrap_or(items).split("\n- ");
    items
        .map(|item| item.split_once(':').expect("a label"))
        .collect()
}

/// The names by which GitHub finds a page's headings.
fn anchors(page: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for heading in prose(page).lines().filter(|line| line.starts_with('#')) {
        let text = heading.trim_start_matches('#').trim().to_lowercase();
        let kept = text.chars().filter_map(|letter| match letter {
            ' ' => Some('-'),
            '-' | '_' => Some(letter),
            _ => letter.is_alphanumeric().then_some(letter),
        });
        let name: String = kept.collect();
        let again = (1..).map(|count| format!("{name}-{count}"));
        let mut names = std::iter::once(name.clone()).chain(again);
        names.find(|name| found.insert(name.clone()));
    }
    found
}

#[test]
fn no_link_is_broken() {
    let mut count = 0;
    let mut broken = Vec::new();
    for (name, text) in pages() {
        let prose = prose(&text);
        let links = prose
            .split("](")
            .skip(1)
            .filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.contains("://")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let here = root().join(&name);
            let target = match file {
                "" => here,
                file => here.parent().expect("a folder").join(file),
            };
            if !target.exists() {
                broken.push(format!("{name}: {link} does not exist"));
            } else if !anchor.is_empty() && !anchors(&read(&target)).contains(anchor) {
                broken.push(format!("{name}: {link}: no heading has this name"));
            }
            count += 1;
        }
    }
    assert!(count > 50, "only {count} links were seen");
    assert!(broken.is_empty(), "{broken:#?}");
}

/// The phrase hides which number is meant. "This many", or the number's name, is clear.
#[test]
fn nothing_says_so_many() {
    let mut texts = pages();
    texts.insert("tinykv.conf".to_owned(), read(&root().join("tinykv.conf")));
    texts.retain(|_, text| {
        // By words, because a line may break between the two.
        let text = text.to_lowercase();
        let words = text.split(|letter: char| !letter.is_alphanumeric());
        let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
        words.windows(2).any(|pair| pair == ["so", "many"])
    });
    assert!(texts.is_empty(), "\"so many\" is in {:?}", texts.keys());
}

fn registry() -> Registry {
    Registry::new(&client::commands::FAMILIES, &admin::FAMILIES)
}

#[test]
fn the_lists_of_commands_are_complete() {
    let page = &pages()["docs/compatibility.md"];
    let registry = registry();

    let groups = list(page, "Commands");
    let reported = groups.iter().flat_map(|(_, names)| code(names));
    let known = registry
        .commands()
        .map(|entry| entry.spec.name.to_uppercase());
    let count = same(reported.map(str::to_owned), known);
    let sentence = format!("\n{count} commands exist.");
    assert!(page.contains(&sentence), "the page does not say:{sentence}");

    let mut reported = Vec::new();
    for (label, names) in list(page, "Subcommands") {
        let container = code(label).next().expect("a command");
        reported.extend(code(names).map(|name| format!("{container} {name}")));
    }
    let known = registry
        .entries()
        .iter()
        .filter(|entry| entry.spec.name.contains('|') && entry.spec.last_name() != "help");
    same(
        reported,
        known.map(|entry| entry.spec.name.replace('|', " ").to_uppercase()),
    );
}

/// Fails with the names that only one of the two has, or that the page has twice; returns how many there are.
fn same(reported: impl IntoIterator<Item = String>, known: impl Iterator<Item = String>) -> usize {
    let mut known: BTreeSet<_> = known.collect();
    let count = known.len();
    let unknown: Vec<_> = reported
        .into_iter()
        .filter(|name| !known.remove(name))
        .collect();
    assert!(
        known.is_empty() && unknown.is_empty(),
        "the page lacks {known:?}, and has {unknown:?} too much"
    );
    count
}

#[test]
fn commands_in_the_manual_match_the_server() {
    let pages = pages();
    let registry = registry();
    for (_, names) in list(&pages["docs/compatibility.md"], "What does not exist") {
        let is_command = |text: &&str| text.starts_with(|letter: char| letter.is_ascii_uppercase());
        for text in code(names).filter(is_command) {
            let words: Vec<_> = text.split(' ').map(str::as_bytes).collect();
            assert!(
                !matches!(registry.find(&words), Lookup::Command(..)),
                "{text} exists, and the page says that it does not"
            );
        }
    }
    for (name, text) in &pages {
        for rest in text.split("RAFT.").skip(1) {
            let end = rest.find(|letter: char| !letter.is_ascii_uppercase() && letter != '_');
            let command = format!("RAFT.{}", &rest[..end.unwrap_or(rest.len())]);
            assert!(
                command == "RAFT." || registry.by_name(command.as_bytes()).is_some(),
                "{name}: {command} does not exist"
            );
        }
    }
}

/// Whether CONFIG SET can give the directive another value.
fn is_live(name: &str) -> bool {
    const VALUES: &[&str] = &[
        "yes",
        "no",
        "1",
        "2",
        "7",
        "500",
        "64mb",
        "debug",
        "everysec",
        "allkeys-lru",
        "allchannels",
        "hostname",
        "container",
        "normal 1 2 3",
        "900 1",
        "KEA",
        "TFIDF",
        "last",
        "128",
        "max:1s:0",
        "uncompressed",
        "TLSv1.2",
        "TLS_AES_128_GCM_SHA256",
        "ECDHE-RSA-AES128-GCM-SHA256",
    ];
    let value = |config: &Config| config.get(&[name], |_| false)[0].1.clone();
    VALUES.iter().any(|new| {
        let config = Config::default();
        // Certificates and keys are set together.
        let files = [
            ("tls-cert-file", "a.crt"),
            ("tls-key-file", "a.key"),
            ("tls-client-cert-file", "b.crt"),
            ("tls-client-key-file", "b.key"),
        ];
        config.set(&files).expect("files that are not read yet");
        let old = value(&config);
        config.set(&[(name, new)]).is_ok() && value(&config) != old
    })
}

/// Fails if the file differs from `expected`. With `UPDATE_GOLDENFILES=1`, writes the file instead.
fn assert_generated(name: &str, expected: &str) {
    let path = root().join(name);
    let found = read(&path);
    if found == expected {
        return;
    }
    if std::env::var("UPDATE_GOLDENFILES").is_ok_and(|value| value == "1") {
        return fs::write(&path, expected).expect("written");
    }
    let pairs = found.lines().zip(expected.lines());
    let line = 1 + pairs.take_while(|(old, new)| old == new).count();
    panic!(
        "{name} differs from the table of directives at line {line}. Edit the table, and run: \
         UPDATE_GOLDENFILES=1 cargo test --test system manual::generated"
    );
}

#[test]
fn generated_tinykv_conf_matches_the_table() {
    assert_generated("tinykv.conf", &document::default_config());
}

#[test]
fn generated_page_of_directives_matches_the_table() {
    const PAGE: &str = "docs/configuration.md";
    const MARK: &str = "The rest of this page is generated";
    let page = read(&root().join(PAGE));
    let (by_hand, rest) = page.split_once(MARK).expect("a generated part");
    let sentence = rest.lines().next().unwrap_or_default();
    let reference = document::reference();
    assert_generated(PAGE, &format!("{by_hand}{MARK}{sentence}\n\n{reference}"));
}

/// Both texts describe every directive. They give its default, and say truly whether CONFIG SET can change it.
#[test]
fn the_manual_shows_defaults_and_what_config_set_can_change() {
    const LIVE: &str = "CONFIG SET can change it";
    let (config, reference) = (document::default_config(), document::reference());
    for row in directives::all() {
        let (name, is_live) = (row.name, is_live(row.name));

        let line = format!("\n#{name} {}\n", row.default);
        let (above, _) = config.split_once(&line).expect(name);
        let notes = above.lines().next_back().expect(name);
        assert_eq!(notes.contains(LIVE), is_live, "{name}: {notes}");

        let heading = format!("\n#### `{name}`\n\n");
        let (_, below) = reference.split_once(&heading).expect(name);
        let facts = below.lines().next().expect(name);
        let is_marked = facts.contains("Needs restart") || facts.contains("Fixed");
        assert_eq!(is_marked, !is_live, "{name}: {facts}");
        let default = match row.default {
            "\"\"" => "> Default: empty".to_owned(),
            default => format!("> Default: `{default}`"),
        };
        assert!(facts.starts_with(&default), "{name}: {facts}");
    }
}

#[test]
fn directives_in_the_manual_exist() {
    let pages = pages();
    for page in OPERATORS_PAGES {
        let prose = prose(&pages[*page]);
        for text in code(&prose) {
            for name in directives_in(text) {
                let is_known = directives::lookup(name).is_some()
                    || redis_only::find(name, &[]).is_some()
                    || NO_DIRECTIVES.contains(&name);
                assert!(is_known, "{page}: `{text}`: there is no directive {name}");
            }
        }
    }
}

/// The words of a piece of code that must be directives: options of the server, or a first word in their form.
fn directives_in(code: &str) -> Vec<&str> {
    let mut words = code.split_whitespace();
    if code.starts_with("--") || code.starts_with("tinykv-server ") {
        let options = words.filter_map(|word| word.strip_prefix("--"));
        return options.filter_map(|word| word.split('=').next()).collect();
    }
    let first = words.next().filter(|word| word.contains('-'));
    first.filter(|word| is_name(word)).into_iter().collect()
}

/// Whether it has the form of a directive's name.
fn is_name(word: &str) -> bool {
    word.split('-').all(|part| {
        !part.is_empty()
            && part
                .bytes()
                .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
    })
}
