//! The server program that tests start.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

/// The variable that names another program to test.
const OVERRIDE: &str = "TINYKV_BIN";

/// The program, and its package.
const NAME: &str = "tinykv-server";

/// `target/PROFILE`. Cargo puts tests below its folder `build`, and examples into its folder `examples`.
fn profile_folder() -> PathBuf {
    let running = std::env::current_exe().expect("a path");
    let mut folders = running.ancestors().skip(1);
    folders.find(|it| it.ends_with("build") || it.ends_with("examples"));
    folders.next().expect("a profile's folder").to_owned()
}

/// The program that `TINYKV_BIN` names, or else the one that was built with the tests.
pub fn program() -> &'static Path {
    static PROGRAM: LazyLock<PathBuf> = LazyLock::new(|| {
        std::env::var_os(OVERRIDE).map_or_else(|| profile_folder().join(NAME), PathBuf::from)
    });
    &PROGRAM
}

/// Builds the server, unless `TINYKV_BIN` names one. Examples call it; for tests, Cargo has built it.
pub fn build_program() {
    if std::env::var_os(OVERRIDE).is_some() {
        return;
    }
    let folder = profile_folder();
    let profile = match folder.file_name().expect("a profile") {
        name if name == "debug" => "dev".as_ref(),
        name => name,
    };
    let built = Command::new(env!("CARGO"))
        .args(["build", "--package", NAME, "--bin", NAME, "--profile"])
        .arg(profile)
        .arg("--target-dir")
        .arg(folder.parent().expect("a target folder"))
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .status();
    assert!(built.expect("cargo runs").success(), "the server builds");
}
