//! All tests of this package's public side in one program: it is compiled and linked once. `cargo test -p tinykv-storage raft_log::` runs a
//! part.

mod damage;
mod engines;
mod lost_files;
mod raft_log;
