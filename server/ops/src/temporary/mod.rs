//! Servers that keep no data: their directory, and `tinykv-test-server`.

mod directory;
pub mod test_server;

pub(crate) use directory::Cleaner;
pub use directory::TemporaryDirectory;
