//! All tests of this package in one program: it is compiled and linked once. `cargo test -p tests process::cold` runs a part.

mod layout;
mod licences;
mod manual;
mod process;
#[path = "../../server/tests/redis_server.rs"]
mod redis_server;
mod redisraft_regressions;
mod sim;
