//! The layout that ARCHITECTURE.md promises: what lies where, how large a file may grow, which way dependencies point.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// What may lie in the top folder, besides hidden entries and what a build or a server leaves behind.
const TOP: &[&str] = &[
    "ARCHITECTURE.md",
    "CHANGELOG.md",
    "Cargo.lock",
    "Cargo.toml",
    "LICENSE",
    "README.md",
    "benches",
    "docs",
    "packaging",
    "resp",
    "server",
    "storage",
    "tests",
    "tinykv.conf",
];
const GENERATED: &[&str] = &["target", "data"];

/// Lines beyond which a file is split.
const MAX_LINES: usize = 900;

/// Marks of unfinished work, in two parts so that this file does not hold them.
const MARKS: &[(&str, &str)] = &[
    ("TO", "DO"),
    ("FIX", "ME"),
    ("HA", "CK:"),
    ("todo", "!("),
    ("unimplemented", "!("),
    ("#[ig", "nore"),
    ("allow(dead", "_code)"),
    ("dbg", "!("),
];

/// A folder of the server, and what it may not use: dependencies point from the wiring to the data, never back.
const ARROWS: &[(&str, &[&str])] = &[
    (
        "server/src/machine",
        &[
            "net",
            "session",
            "dispatch",
            "admin",
            "raftstore",
            "transport",
        ],
    ),
    (
        "server/src/raftstore",
        &[
            "net",
            "session",
            "dispatch",
            "admin",
            "commands",
            "transport",
        ],
    ),
    (
        "server/src/transport",
        &["net", "session", "dispatch", "admin", "commands", "machine"],
    ),
    (
        "server/src/config",
        &[
            "net",
            "session",
            "dispatch",
            "admin",
            "commands",
            "machine",
            "raftstore",
            "transport",
        ],
    ),
    (
        "server/src/session",
        &[
            "net",
            "connection",
            "admin",
            "dispatch",
            "commands",
            "machine",
            "raftstore",
            "transport",
        ],
    ),
    (
        "server/src/acl",
        &["net", "session", "dispatch", "admin", "machine", "config"],
    ),
    ("server/src/dispatch", &["net", "connection", "admin"]),
    (
        "server/src/connection",
        &["net", "admin", "raftstore", "transport"],
    ),
    ("server/src/admin", &["net"]),
    (
        "server/src/insight",
        &[
            "net",
            "session",
            "dispatch",
            "admin",
            "machine",
            "raftstore",
            "config",
        ],
    ),
];

/// The top folder.
pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .expect("a workspace")
        .to_path_buf()
}

fn sources(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![folder.to_path_buf()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).expect("a folder") {
            let path = entry.expect("an entry").path();
            let name = path
                .file_name()
                .unwrap_or_default()
                .to_string_lossy()
                .into_owned();
            if path.is_dir() && !GENERATED.contains(&name.as_str()) && name != "node_modules" {
                folders.push(path);
            } else if name.ends_with(".rs") {
                found.push(path);
            }
        }
    }
    found.sort();
    found
}

/// All our Rust files with their text, by their path from the top.
fn all() -> Vec<(String, String)> {
    let root = root();
    let files: Vec<_> = ["resp", "storage", "server", "tests", "benches"]
        .iter()
        .flat_map(|member| sources(&root.join(member)))
        .map(|path| {
            let text = fs::read_to_string(&path).expect("text");
            let name = path
                .strip_prefix(&root)
                .expect("below the top")
                .display()
                .to_string();
            (name, text)
        })
        .collect();
    assert!(files.len() > 100, "only {} files were seen", files.len());
    files
}

#[test]
fn the_top_folder_holds_what_it_should() {
    for entry in fs::read_dir(root()).expect("the top folder") {
        let name = entry
            .expect("an entry")
            .file_name()
            .to_string_lossy()
            .into_owned();
        let known = TOP.contains(&name.as_str()) || GENERATED.contains(&name.as_str());
        assert!(
            known || name.starts_with('.') || name.ends_with(".log"),
            "{name} does not belong in the top folder"
        );
    }
}

#[test]
fn no_file_is_too_long() {
    for (name, text) in all() {
        let lines = text.lines().count();
        assert!(lines <= MAX_LINES, "{name} has {lines} lines: split it");
    }
}

/// The files that may declare the module whose file is `name`.
fn declaring(name: &str) -> Vec<String> {
    let file = Path::new(name);
    let folder = match file.ends_with("mod.rs") {
        true => file.parent().and_then(Path::parent),
        false => file.parent(),
    };
    let folder = folder.expect("below a member").display();
    vec![
        format!("{folder}/lib.rs"),
        format!("{folder}/main.rs"),
        format!("{folder}/mod.rs"),
        format!("{folder}.rs"),
    ]
}

/// The innermost folder with a manifest, and the path within it.
fn split_at_member(name: &str) -> (&str, &str) {
    name.rmatch_indices('/')
        .map(|(at, _)| (&name[..at], &name[at + 1..]))
        .find(|(folder, _)| root().join(folder).join("Cargo.toml").exists())
        .expect("below a member")
}

/// A test in a file that no program contains proves nothing.
#[test]
fn no_file_is_forgotten() {
    let all: BTreeMap<String, String> = all().into_iter().collect();
    for name in all.keys() {
        let (member, within) = split_at_member(name);
        let found_by_cargo = ["examples/", "benches/", "fuzz/", "proto/", "suites/"]
            .iter()
            .any(|folder| within.starts_with(folder));
        let manifest = fs::read_to_string(root().join(member).join("Cargo.toml"));
        let is_root = ["src/lib.rs", "src/main.rs"].contains(&within)
            || manifest
                .expect("a manifest")
                .contains(&format!("\"{within}\""));
        if found_by_cargo || is_root || within == "build.rs" {
            continue;
        }
        let module = name.trim_end_matches("/mod.rs").trim_end_matches(".rs");
        let module = module.rsplit('/').next().unwrap_or_default();
        let declared = declaring(name)
            .iter()
            .filter_map(|file| all.get(file))
            .any(|text| {
                text.lines()
                    .any(|line| line.ends_with(&format!("mod {module};")))
            });
        assert!(
            declared,
            "no `mod {module};` stands for {name}: it is not compiled"
        );
    }
}

#[test]
fn nothing_is_left_half_done() {
    for (name, text) in all() {
        for (first, second) in MARKS {
            let mark = format!("{first}{second}");
            assert!(!text.contains(&mark), "{name} contains {mark}");
        }
    }
}

/// A log macro evaluates its arguments only if its level is on. A call that can fail does work, so it must stand outside.
#[test]
fn no_work_depends_on_the_log_level() {
    for (name, text) in all() {
        for level in ["trace", "debug", "info", "warn", "error"] {
            for rest in text.split(&format!("tracing::{level}!(")).skip(1) {
                let mut depth = 1;
                let arguments = rest.split(|next| {
                    depth += i32::from(next == '(') - i32::from(next == ')');
                    depth == 0
                });
                let arguments = arguments.take(1).collect::<String>();
                let works = arguments.contains(")?") || arguments.contains(".await");
                assert!(!works, "{name} does work in a log line: {arguments}");
            }
        }
    }
}

#[test]
fn dependencies_point_one_way() {
    for (folder, forbidden) in ARROWS {
        let within = all()
            .into_iter()
            .filter(|(name, _)| name.starts_with(&format!("{folder}/")));
        for (name, text) in within {
            // Tests may look wherever they like.
            let code = text.split("#[cfg(test)]").next().unwrap_or_default();
            for module in *forbidden {
                let path = match *module {
                    // A crate of its own.
                    "commands" => " commands::".to_owned(),
                    _ => format!("crate::{module}"),
                };
                let used = code.match_indices(&path).any(|(at, _)| {
                    let is_longer_name = code[at + path.len()..]
                        .starts_with(|next: char| next.is_alphanumeric() || next == '_');
                    path.ends_with(':') || !is_longer_name
                });
                assert!(!used, "{name} uses {module}, which is above it");
            }
        }
    }
}

#[test]
fn the_lower_crates_do_not_know_the_rest() {
    let root = root();
    for (member, strangers) in [
        ("resp", &["storage", "server"][..]),
        ("storage", &["resp", "server", "tokio"][..]),
        (
            "server/commands",
            &["server", "tokio", "raft", "libc", "rustix"][..],
        ),
        ("server/lua", &["storage", "server", "tokio"][..]),
    ] {
        let manifest =
            fs::read_to_string(root.join(member).join("Cargo.toml")).expect("a manifest");
        for stranger in strangers {
            let named = manifest.lines().any(|line| {
                line.starts_with(&format!("{stranger}."))
                    || line.starts_with(&format!("{stranger} "))
            });
            assert!(!named, "{member} depends on {stranger}");
        }
    }
}

#[test]
fn the_modules_of_the_data_set_import_each_other_without_a_circle() {
    let mut imports: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (name, text) in all() {
        let Some(file) = name.strip_prefix("storage/src/dataset/") else {
            continue;
        };
        let module = file.split(['/', '.']).next().expect("a name");
        let is_child = !file.contains('/') || file.ends_with("/mod.rs");
        let parent = if is_child {
            "use super::"
        } else {
            "use crate::dataset::"
        };
        let used = text
            .lines()
            .filter_map(|line| line.strip_prefix(parent)?.split([':', ';']).next());
        let used = used.filter(|used| *used != module).map(str::to_owned);
        imports.entry(module.to_owned()).or_default().extend(used);
    }
    assert!(imports["txn"].iter().any(|used| used == "record"));
    while !imports.is_empty() {
        let left = imports.clone();
        imports.retain(|_, used| used.iter().any(|used| left.contains_key(used)));
        assert!(
            imports.len() < left.len(),
            "a circle among {:?}",
            left.keys()
        );
    }
}
