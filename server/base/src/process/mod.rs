//! The server process as it is configured: its start and stop, directories, open files, supervisor and versions.

pub mod arguments;
pub mod bootstrap;
pub mod folders;
pub mod open_files;
pub mod pid_file;
pub mod privacy;
pub mod supervisor;
pub mod version;
