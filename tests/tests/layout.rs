//! The layout that ARCHITECTURE.md promises: what lies where, how large a file may grow, which way dependencies point.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// What may lie in the top folder, besides hidden entries and what a build or a server leaves behind.
const TOP: &[&str] = &[
    "ARCHITECTURE.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "Cargo.lock",
    "Cargo.toml",
    "LICENSE",
    "README.md",
    "SECURITY.md",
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

/// The most fields of the Raft core's `Peer`.
const MAX_PEER_FIELDS: usize = 40;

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

/// The folders of each crate that has several layers, and the folders that each may use. Each stands above all that it uses, so there is no
/// circle. The compiler keeps the order of the crates.
const MAY_USE: &[(&str, &[(&str, &str)])] = &[
    ("server", &[("server", "net"), ("net", "")]),
    (
        "server/ops",
        &[
            ("playground", "temporary cluster"),
            ("temporary", "cluster"),
            ("admin", "standby transfer sharding cluster"),
            ("standby", "transfer cluster"),
            ("transfer", "cluster"),
            ("sharding", ""),
            ("cluster", ""),
        ],
    ),
    (
        "server/node",
        &[
            ("client", "services route region store"),
            ("health", "services route rpc store"),
            ("services", "route region rpc store"),
            ("route", "region rpc store"),
            ("region", "rpc store"),
            ("rpc", "store"),
            ("store", ""),
        ],
    ),
    (
        "server/raftstore",
        &[
            (
                "store",
                "log_writer peer apply config shared time queue threads logger fatal error",
            ),
            ("log_writer", "peer"),
            ("peer", "apply config shared time logger fatal error"),
            ("apply", "config time queue threads fatal error"),
            ("config", "shared"),
            ("shared", "time"),
            ("time", ""),
            ("queue", ""),
            ("threads", "logger"),
            ("logger", ""),
            ("fatal", ""),
            ("error", ""),
        ],
    ),
    (
        "server/base",
        &[
            ("session", "notify acl"),
            ("notify", "config"),
            ("process", "config"),
            ("config", "acl stats spelling"),
            ("acl", "spelling"),
            ("stats", ""),
            ("spelling", ""),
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
    let is_written = |(_, text): &(String, String)| !text.starts_with("// This file is @generated");
    for (name, text) in all().into_iter().filter(is_written) {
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
fn every_file_is_declared_as_a_module() {
    let all: BTreeMap<String, String> = all().into_iter().collect();
    for name in all.keys() {
        let (member, within) = split_at_member(name);
        let found_by_cargo = ["examples/", "benches/", "fuzz/", "proto/", "suites/"]
            .iter()
            .any(|folder| within.starts_with(folder));
        let manifest = fs::read_to_string(root().join(member).join("Cargo.toml"));
        let is_root = [
            "src/lib.rs",
            "src/main.rs",
            "tests/main.rs",
            "tests/process/main.rs",
        ]
        .contains(&within)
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
        // The gate runs the ignored tests of these folders.
        let text = if name.starts_with("server/tests/") || name.starts_with("tests/tests/process/")
        {
            text.replace("ignore = \"needs redis-server 7.0\"", "")
        } else if name.starts_with("tests/tests/sim/") {
            text.replace("ignore = \"a long search, which the gate runs\"", "")
        } else {
            text
        };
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

/// The folders of its own crate that the code of a file names. Comments and tests may look wherever they like.
fn used_by(text: &str) -> Vec<&str> {
    let code = text.split("#[cfg(test)]\nmod").next().unwrap_or_default();
    let lines = code
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"));
    let paths = lines.flat_map(|line| line.split("crate::").skip(1));
    let firsts = paths.flat_map(|path| match path.strip_prefix('{') {
        Some(group) => group.split(", ").collect(),
        None => vec![path],
    });
    let is_end = |next: char| !next.is_alphanumeric() && next != '_';
    firsts
        .filter_map(|first| first.split(is_end).next())
        .collect()
}

#[test]
fn dependencies_point_one_way() {
    let all = all();
    for (member, folders) in MAY_USE {
        for (at, (folder, may_use)) in folders.iter().enumerate() {
            for used in may_use.split_whitespace() {
                let is_below = folders[at + 1..].iter().any(|(below, _)| *below == used);
                assert!(is_below, "{folder} may use {used}, which is not below it");
            }
        }
        for (name, text) in &all {
            let Some(file) = name.strip_prefix(&format!("{member}/src/")) else {
                continue;
            };
            if ["lib.rs", "main.rs"].contains(&file) || file.ends_with("tests.rs") {
                continue;
            }
            let module = file.split(['/', '.']).next();
            let row = folders.iter().find(|(folder, _)| Some(*folder) == module);
            let (folder, may_use) =
                row.unwrap_or_else(|| panic!("{name} lies in no folder of MAY_USE"));
            let is_folder = |used: &&str| folders.iter().any(|(it, _)| it == used);
            for used in used_by(text).into_iter().filter(is_folder) {
                let is_allowed = used == *folder || may_use.split(' ').any(|it| it == used);
                assert!(is_allowed, "{name} uses {used}, which {folder} may not");
            }
        }
    }
}

/// A name that `lib.rs` exports would hide its module from [`dependencies_point_one_way`].
#[test]
fn the_raft_core_imports_each_name_from_its_module() {
    let row = MAY_USE.iter().find(|(it, _)| *it == "server/raftstore");
    let (member, modules) = row.expect("a row");
    for (name, text) in all() {
        if name.starts_with(member) && !name.ends_with("tests.rs") {
            for used in used_by(&text) {
                let is_module = modules.iter().any(|(it, _)| *it == used);
                assert!(is_module, "{name} uses crate::{used}");
            }
        }
    }
}

#[test]
fn only_its_own_module_reaches_into_a_peer() {
    const PEER: &str = "server/raftstore/src/peer/";
    for (name, text) in all() {
        if name.starts_with("server/raftstore/") && !name.starts_with(PEER) {
            assert!(!text.contains("\nimpl Peer {"), "{name} extends Peer");
        }
    }
    let text = fs::read_to_string(root().join(PEER).join("mod.rs")).expect("text");
    let (_, rest) = text.split_once("pub struct Peer {\n").expect("a Peer");
    let lines = rest.lines().take_while(|line| *line != "}").map(str::trim);
    let fields: Vec<_> = lines.filter(|line| !line.starts_with("//")).collect();
    let public = fields.iter().find(|field| field.starts_with("pub"));
    assert_eq!(public, None, "the fields of Peer are private");
    assert!(
        fields.len() <= MAX_PEER_FIELDS,
        "Peer has {} fields: group some by their lifetime",
        fields.len()
    );
}

#[test]
fn only_one_file_can_change_the_state_of_the_raft_crate() {
    let naming = all()
        .into_iter()
        .filter(|(name, text)| name.starts_with("server/") && text.contains("RawNode<"));
    assert_eq!(
        Vec::from_iter(naming.map(|(name, _)| name)),
        ["server/raftstore/src/peer/raft_node.rs"]
    );
}

#[test]
fn the_lower_crates_do_not_know_the_rest() {
    let root = root();
    for (member, strangers) in [
        ("resp", &["storage"][..]),
        ("storage", &["resp", "tokio"][..]),
        ("storage/keyspace", &["resp", "tokio", "raft"][..]),
        ("server/commands", &["tokio", "raft", "libc", "rustix"][..]),
        ("server/modules", &["tokio", "raft", "libc", "rustix"][..]),
        ("server/lua", &["storage", "tokio"][..]),
        ("server/os", &["storage", "keyspace", "commands"][..]),
        (
            "server/transport",
            &["keyspace", "commands", "base", "state_machine", "raftstore"][..],
        ),
        ("server/state_machine", &["transport", "raft"][..]),
        ("server/raftstore", &["transport"][..]),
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

/// The module of the data set that a path below `dataset` lies in. The files in the folder of a topic are modules of their own.
fn module_of(path: &[&str]) -> String {
    /// Folders that group modules.
    const TOPICS: &str = "catalog checkpoint cold format memory sharded unlocked watch";
    let is_topic = TOPICS.split(' ').any(|topic| topic == path[0]);
    let is_module = |name: &&str| {
        let below = root()
            .join("storage/keyspace/src/dataset")
            .join(path[0])
            .join(name);
        below.is_dir() || below.with_extension("rs").exists()
    };
    let second = path.get(1).copied().filter(|_| is_topic);
    second.filter(is_module).unwrap_or(path[0]).to_owned()
}

#[test]
fn the_modules_of_the_data_set_have_no_import_cycle() {
    let mut imports: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (name, text) in all() {
        let file = name.strip_prefix("storage/keyspace/src/dataset/");
        let Some(file) = file.filter(|file| *file != "mod.rs") else {
            continue;
        };
        let own = file.trim_end_matches(".rs").trim_end_matches("/mod");
        let own: Vec<_> = own.split('/').collect();
        let module = module_of(&own);
        for path in text.lines().filter_map(|line| line.strip_prefix("use ")) {
            let path: Vec<_> = path.trim_end_matches(';').split("::").collect();
            let path = match path[..] {
                ["crate", "dataset", ..] => path[2..].to_vec(),
                ["super", ..] => [&own[..own.len() - 1], &path[1..]].concat(),
                ["crate", ..] => continue,
                // A child, or another crate. That counts as the module itself.
                _ => [&own[..], &path[..]].concat(),
            };
            let used = Some(module_of(&path)).filter(|used| *used != module);
            imports.entry(module.clone()).or_default().extend(used);
        }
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
