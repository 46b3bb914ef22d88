//! The tests of the whole system in one program, so it is compiled and linked once. `cargo test --test system sim::` runs a part.

mod crashes;
mod layout;
mod licences;
mod manual;
mod redisraft_regressions;
mod sim;
mod sweep;

use modules as _;
