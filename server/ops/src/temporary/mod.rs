//! Servers that keep no data: their directory, and `tinykv-test-server`.

mod directory;
pub mod test_server;

pub use directory::TemporaryDirectory;
