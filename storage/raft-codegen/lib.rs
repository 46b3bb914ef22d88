//! Generates the message types of `raft-proto` in pure Rust. It replaces the crate `protobuf-build`, and has only the calls that the
//! build script of `raft-proto` makes.
//!
//! The original runs `protoc`. It fails if the variable `PROTOC` names another version than 3, and on processors for which it has no binary.

use std::path::PathBuf;
use std::{env, fs};

/// Collects `.proto` files, and turns each into a Rust module. A failure panics, as is usual in a build script.
#[derive(Default)]
pub struct Builder {
    files: Vec<PathBuf>,
    includes: Vec<PathBuf>,
}

impl Builder {
    /// A builder without files.
    pub fn new() -> Self {
        Self::default()
    }

    /// Takes all files of a directory.
    pub fn search_dir_for_protos(&mut self, directory: &str) -> &mut Self {
        let entries = fs::read_dir(directory).expect("the directory of .proto files is readable");
        self.files = entries
            .map(|entry| entry.expect("its entries are readable").path())
            .collect();
        self
    }

    /// Sets the directories in which imports are searched.
    pub fn includes(&mut self, directories: &[String]) -> &mut Self {
        self.includes = directories.iter().map(PathBuf::from).collect();
        self
    }

    /// Changes nothing: the generator has the standard imports built in.
    pub fn include_google_protos(&mut self) -> &mut Self {
        self
    }

    /// Writes the modules, and a `mod.rs` that declares them, to `$OUT_DIR/protos`.
    pub fn generate(&self) {
        let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR")).join("protos");
        fs::create_dir_all(&out).expect("OUT_DIR is writable");
        protobuf_codegen_pure::Codegen::new()
            .out_dir(&out)
            .inputs(&self.files)
            .includes(&self.includes)
            .run()
            .expect("the .proto files are valid");
        let modules: String = self
            .files
            .iter()
            .filter_map(|file| file.file_stem())
            .map(|name| format!("pub mod {};\n", name.display()))
            .collect();
        fs::write(out.join("mod.rs"), modules).expect("OUT_DIR is writable");
    }
}
