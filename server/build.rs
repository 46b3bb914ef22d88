//! Tells the program which commit it is made from (`TINYKV_COMMIT`), in the form of `redis-server --version`: eight digits, a colon,
//! and 1 if the sources differ from the commit. Without a repository, or without git, the digits are zeros.

use std::path::Path;
use std::process::Command;

const UNKNOWN: &str = "00000000:0";

/// What the program is made from. When it changes, the program is compiled anew in any case, and this script runs again.
const SOURCES: &[&str] = &[
    "build.rs",
    "Cargo.toml",
    "src",
    "base/src",
    "commands/src",
    "lua/src",
    "modules/src",
    "node/src",
    "ops/src",
    "os/src",
    "raftstore/src",
    "search/src",
    "state_machine/src",
    "transport/src",
    "../Cargo.lock",
    "../resp/src",
    "../storage/keyspace/src",
    "../storage/proto",
    "../storage/src",
];

fn main() {
    for path in SOURCES.iter().filter(|path| Path::new(path).exists()) {
        println!("cargo:rerun-if-changed={path}");
    }
    let commit = of_package().or_else(of_checkout);
    let commit = commit.unwrap_or_else(|| UNKNOWN.to_owned());
    println!("cargo:rustc-env=TINYKV_COMMIT={commit}");
}

fn shown(hash: &str, is_changed: bool) -> Option<String> {
    let digits = hash.get(..8)?;
    Some(format!("{digits}:{}", u8::from(is_changed)))
}

/// `cargo package` leaves a note of the commit.
fn of_package() -> Option<String> {
    let note = std::fs::read_to_string(".cargo_vcs_info.json").ok()?;
    let (_, hash) = note.split_once("\"sha1\"")?;
    shown(hash.split('"').nth(1)?, note.contains("\"dirty\": true"))
}

fn of_checkout() -> Option<String> {
    // Sources that were unpacked somewhere may lie within another project's repository.
    git(&["ls-files", "--error-unmatch", "build.rs"])?;
    // A commit alone changes no source. For a development build it is no reason to compile.
    if std::env::var("PROFILE").is_ok_and(|profile| profile == "release") {
        for name in ["HEAD", "logs/HEAD"] {
            let file = git(&["rev-parse", "--git-path", name])?;
            if Path::new(&file).exists() {
                println!("cargo:rerun-if-changed={file}");
            }
        }
    }
    let comparison = [&["diff", "--quiet", "HEAD", "--"], SOURCES].concat();
    shown(&git(&["rev-parse", "HEAD"])?, git(&comparison).is_none())
}

/// What git prints; `None` if it fails or does not exist.
fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git")
        .arg("--no-optional-locks")
        .args(args)
        .output()
        .ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim_end().to_owned())
}
